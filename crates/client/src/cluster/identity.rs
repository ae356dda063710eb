//! Tracks the client's authenticated user name, and transfers its claims when a credential refresh
//! changes that name.
//!
//! A claim belongs to a user name. On some clusters the name includes a session and changes with
//! each login, such as `…:assumed-role/dev/botocore-session-1795262400` on EKS. The server cannot
//! tell whether two sessions belong to the same user, but the holder has credentials for both. So
//! before it switches, it uses the old credentials to transfer its claims to the new name. Only the
//! owner of a claim can do that, so no other user gains access to it.
//!
//! Limitation: credentials that were rejected before new ones were obtained cannot transfer
//! anything. Tested in `tests/it/sdk/identity.rs`.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::Method;
use kube::Client;
use kube::core::ObjectList;
use serde_json::{Value, json};
use tracing::{info, warn};

use super::apiserver::{JSON, JSON_PATCH};
use super::connect::{BeforeRenewal, Door, Proof};
use super::requests::call;
use crate::data::locked;
use crate::store::StoreError;
use sluice_api::{SlotClaim, names};

/// Maximum time for which the claim transfer may delay the use of new credentials.
const HANDED_OVER_WITHIN: Duration = Duration::from_secs(10);

/// Maximum interval between checks of credential expiry. It is short because the clock may jump.
const LOOK_EVERY: Duration = Duration::from_secs(60);
/// Minimum interval between those checks, which applies while a refresh is due.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// The user name and credentials of a client.
pub(crate) struct Identity {
    /// The authenticating client, or `None` if the caller supplied the kube client.
    door: Option<Arc<Door>>,
    client: Client,
    /// API path of the claims in the client's namespace.
    claims: String,
    /// This client's sessions, which identify its claims.
    sessions: Mutex<BTreeSet<String>>,
    names: tokio::sync::Mutex<Names>,
}

#[derive(Default)]
struct Names {
    now: Option<Named>,
    /// The previous user, whose credentials may still be valid.
    former: Option<Named>,
}

#[derive(Clone)]
struct Named {
    /// `None` if the caller supplied the kube client.
    proof: Option<Arc<Proof>>,
    name: String,
}

impl Identity {
    pub(crate) fn new(client: Client, door: Option<Arc<Door>>, claims: String) -> Arc<Self> {
        let identity = Arc::new(Self {
            door,
            client,
            claims,
            sessions: Mutex::default(),
            names: tokio::sync::Mutex::default(),
        });
        if let Some(door) = &identity.door {
            let listener = Arc::downgrade(&identity);
            door.credentials().tell(listener);
        }
        identity
    }

    /// Records a session, so that its claims are transferred too.
    pub(crate) fn note_session(&self, session: &str) {
        let mut sessions = locked(&self.sessions);
        sessions.insert(session.to_owned());
    }

    /// Keeps the credentials fresh, even while no requests are sent. Never returns.
    pub(crate) async fn keep_up<T>(&self) -> T {
        let Some(door) = &self.door else {
            return std::future::pending().await;
        };
        loop {
            let due = door.credentials().due_in().unwrap_or(LOOK_EVERY);
            tokio::time::sleep(due.clamp(LOOK_AGAIN, LOOK_EVERY)).await;
            // Ignore failures; the next request reports them.
            let _ = door.credentials().current().await;
        }
    }

    /// Returns the authenticated user name. Queries the server once per set of credentials.
    pub(crate) async fn name(&self) -> Result<String, StoreError> {
        let proof = match &self.door {
            Some(door) => {
                let proof = door.credentials().current().await;
                Some(proof.map_err(|error| StoreError::Unknown(error.to_string()))?)
            }
            None => None,
        };
        let mut names = self.names.lock().await;
        if let Some(now) = &names.now
            && same(now.proof.as_ref(), proof.as_ref())
        {
            return Ok(now.name.clone());
        }
        let name = ask(&self.client_of(proof.as_ref())).await?;
        names.now = Some(Named {
            proof,
            name: name.clone(),
        });
        Ok(name)
    }

    /// Transfers a claim from the previous user name to the current one. Returns `false` if there
    /// is no previous name or the transfer fails.
    pub(crate) async fn take_over(&self, claim: &str) -> bool {
        let (former, now) = {
            let names = self.names.lock().await;
            match (&names.former, &names.now) {
                (Some(former), Some(now)) if former.name != now.name => {
                    (former.clone(), now.name.clone())
                }
                _ => return false,
            }
        };
        self.hand_over(&former, claim, &now).await
    }

    async fn hand_over(&self, former: &Named, claim: &str, to: &str) -> bool {
        let body = json!([
            {"op": "test", "path": "/spec/user", "value": former.name},
            {"op": "replace", "path": "/spec/user", "value": to},
        ]);
        let path = format!(
            "{}/{claim}?fieldManager={}",
            self.claims,
            names::FIELD_MANAGER
        );
        let client = self.client_of(former.proof.as_ref());
        let handed: Result<SlotClaim, _> =
            call(&client, Method::PATCH, &path, JSON_PATCH, Some(&body)).await;
        match handed {
            Ok(_) => true,
            Err(error) => {
                warn!(target: "sluice::client", claim, from = former.name, to, %error, "failed to transfer claim to the new user name");
                false
            }
        }
    }

    fn client_of(&self, proof: Option<&Arc<Proof>>) -> Client {
        match (&self.door, proof) {
            (Some(door), Some(proof)) => door.as_who(proof),
            _ => self.client.clone(),
        }
    }

    async fn hand_all_over(&self, before: Arc<Proof>, next: Arc<Proof>) -> Result<(), StoreError> {
        let sessions: Vec<String> = {
            let sessions = locked(&self.sessions);
            sessions.iter().cloned().collect()
        };
        if sessions.is_empty() {
            return Ok(());
        }
        let mut names = self.names.lock().await;
        let known = names.now.take();
        let known = known.filter(|now| same(now.proof.as_ref(), Some(&before)));
        let former = match known {
            Some(named) => named,
            None => Named {
                name: ask(&self.client_of(Some(&before))).await?,
                proof: Some(before),
            },
        };
        let name = ask(&self.client_of(Some(&next))).await?;
        let now = Named {
            proof: Some(next),
            name: name.clone(),
        };
        *names = Names {
            now: Some(now),
            former: Some(former.clone()),
        };
        drop(names);
        if name == former.name {
            return Ok(());
        }
        info!(target: "sluice::client", from = former.name, to = name, "user name changed after a credential refresh");
        let client = self.client_of(former.proof.as_ref());
        let sessions = sessions.join(",");
        let path = format!(
            "{}?labelSelector={}+in+({sessions})",
            self.claims,
            names::SESSION
        );
        let held: ObjectList<SlotClaim> =
            call::<Value, _>(&client, Method::GET, &path, JSON, None).await?;
        let held = held
            .items
            .iter()
            .filter(|claim| claim.spec.user == former.name);
        let held = held.filter_map(|claim| claim.metadata.name.as_deref());
        let handed = held.map(|claim| self.hand_over(&former, claim, &name));
        futures::future::join_all(handed).await;
        Ok(())
    }
}

impl BeforeRenewal for Identity {
    fn renewed(self: Arc<Self>, before: Arc<Proof>, next: Arc<Proof>) -> BoxFuture<'static, ()> {
        async move {
            let handed = self.hand_all_over(before, next);
            match tokio::time::timeout(HANDED_OVER_WITHIN, handed).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    warn!(target: "sluice::client", %error, "failed to determine which claims to transfer to the new user name");
                }
                Err(_) => warn!(target: "sluice::client", "timed out transferring claims to the new user name"),
            }
        }
        .boxed()
    }
}

/// Returns whether both are the same credentials, and so have the same user name.
fn same(one: Option<&Arc<Proof>>, other: Option<&Arc<Proof>>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => one.is_same(other),
        (None, None) => true,
        _ => false,
    }
}

async fn ask(client: &Client) -> Result<String, StoreError> {
    let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
    let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    let answer: Value = call(client, Method::POST, path, JSON, Some(&review)).await?;
    let name = answer["status"]["userInfo"]["username"].as_str();
    let name = name.filter(|name| !name.is_empty()).map(str::to_owned);
    name.ok_or_else(|| StoreError::Refused("the server did not report a user name".to_owned()))
}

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

use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use http::Method;
use kube::Client;
use kube::core::ObjectList;
use serde_json::{Value, json};
use tracing::{info, warn};

use super::apiserver::{JSON, JSON_PATCH};
use super::connect::{AuthClient, BeforeRenewal, CachedCredentials, Credentials};
use super::requests::call;
use crate::data::locked;
use crate::store::StoreError;
use sluice_api::claim::ClaimPhase;
use sluice_api::{SlotClaim, names};

/// Maximum time for which the claim transfer may delay the use of new credentials.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of transfers in flight. They take no permit, because the requests that hold the
/// permits may be waiting for the new credentials.
const TRANSFERS_MAX: usize = 32;

/// Maximum interval between checks of credential expiry. It is short because the clock may jump.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Minimum interval between those checks, which applies while a refresh is due.
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The user name and credentials of a client.
pub(crate) struct Identity {
    /// The authenticating client, or `None` if the caller supplied the kube client.
    auth: Option<Arc<AuthClient>>,
    client: Client,
    /// API path of the claims in the client's namespace.
    claims: String,
    /// This client's sessions, which identify its claims.
    sessions: Mutex<BTreeSet<String>>,
    names: tokio::sync::Mutex<UserHistory>,
}

#[derive(Default)]
struct UserHistory {
    current: Option<AuthenticatedUser>,
    /// The previous user, whose credentials may still be valid.
    previous: Option<AuthenticatedUser>,
}

#[derive(Clone)]
struct AuthenticatedUser {
    /// `None` if the caller supplied the kube client.
    cached: Option<Arc<CachedCredentials>>,
    name: String,
}

impl Identity {
    pub(crate) fn new(client: Client, auth: Option<Arc<AuthClient>>, claims: String) -> Arc<Self> {
        let identity = Arc::new(Self {
            auth,
            client,
            claims,
            sessions: Mutex::default(),
            names: tokio::sync::Mutex::default(),
        });

        if let Some(auth) = &identity.auth {
            let listener = Arc::downgrade(&identity);
            auth.credentials().subscribe(listener);
        }
        identity
    }

    /// Returns the credentials, unless the caller supplied the kube client.
    pub(crate) fn credentials(&self) -> Option<&Credentials> {
        Some(self.auth.as_ref()?.credentials())
    }

    /// Records a session, so that its claims are transferred too.
    pub(crate) fn record_session(&self, session: &str) {
        let mut sessions = locked(&self.sessions);
        sessions.insert(session.to_owned());
    }

    /// Keeps the credentials fresh, even while no requests are sent. Never returns.
    pub(crate) async fn keep_refreshed<T>(&self) -> T {
        let Some(auth) = &self.auth else {
            return std::future::pending().await;
        };

        loop {
            let due = auth.credentials().due_in().unwrap_or(POLL_INTERVAL_MAX);
            tokio::time::sleep(due.clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
            // Ignore failures; the next request reports them.
            let _ = auth.credentials().current().await;
        }
    }

    /// Returns the authenticated user name. Queries the server once per set of credentials.
    pub(crate) async fn name(&self) -> Result<String, StoreError> {
        let cached = match &self.auth {
            Some(auth) => {
                let cached = auth.credentials().current().await;
                Some(cached.map_err(|error| StoreError::NoCredentials(error.to_string()))?)
            }
            None => None,
        };

        let mut names = self.names.lock().await;
        if let Some(current) = &names.current
            && same(current.cached.as_ref(), cached.as_ref())
        {
            return Ok(current.name.clone());
        }

        let name = query_user_name(&self.client_of(cached.as_ref())).await?;
        names.current = Some(AuthenticatedUser {
            cached,
            name: name.clone(),
        });
        Ok(name)
    }

    /// Transfers a claim from the previous user name to the current one. Returns `false` if there
    /// is no previous name or the transfer fails.
    pub(crate) async fn take_over(&self, claim: &str) -> bool {
        let (previous, current) = {
            let names = self.names.lock().await;
            match (&names.previous, &names.current) {
                (Some(previous), Some(current)) if previous.name != current.name => {
                    (previous.clone(), current.name.clone())
                }
                _ => return false,
            }
        };

        self.transfer(&previous, claim, &current).await
    }

    async fn transfer(&self, previous: &AuthenticatedUser, claim: &str, to: &str) -> bool {
        let body = json!([
            {"op": "test", "path": "/spec/user", "value": previous.name},
            {"op": "replace", "path": "/spec/user", "value": to},
        ]);
        let path = format!(
            "{}/{claim}?fieldManager={}",
            self.claims,
            names::FIELD_MANAGER
        );

        let client = self.client_of(previous.cached.as_ref());
        let transferred: Result<SlotClaim, _> =
            call(&client, Method::PATCH, &path, JSON_PATCH, Some(&body)).await;
        match transferred {
            Ok(_) => true,
            Err(error) => {
                warn!(target: "sluice::client", claim, from = previous.name, to, %error, "failed to transfer claim to \
                     the new user name");
                false
            }
        }
    }

    fn client_of(&self, cached: Option<&Arc<CachedCredentials>>) -> Client {
        match (&self.auth, cached) {
            (Some(auth), Some(cached)) => auth.pinned_client(cached),
            _ => self.client.clone(),
        }
    }

    async fn transfer_all(
        &self,
        before: Arc<CachedCredentials>,
        next: Arc<CachedCredentials>,
    ) -> Result<(), StoreError> {
        let sessions: Vec<String> = {
            let sessions = locked(&self.sessions);
            sessions.iter().cloned().collect()
        };
        if sessions.is_empty() {
            return Ok(());
        }

        let mut names = self.names.lock().await;
        let known = names
            .current
            .take()
            .filter(|current| same(current.cached.as_ref(), Some(&before)));
        let previous = match known {
            Some(named) => named,
            None => AuthenticatedUser {
                name: query_user_name(&self.client_of(Some(&before))).await?,
                cached: Some(before),
            },
        };

        let name = query_user_name(&self.client_of(Some(&next))).await?;
        let current = AuthenticatedUser {
            cached: Some(next),
            name: name.clone(),
        };
        *names = UserHistory {
            current: Some(current),
            previous: Some(previous.clone()),
        };
        drop(names);

        if name == previous.name {
            return Ok(());
        }
        info!(target: "sluice::client", from = previous.name, to = name, "user name changed after a \
             credential refresh");

        let client = self.client_of(previous.cached.as_ref());
        let sessions = sessions.join(",");
        let path = format!(
            "{}?labelSelector={}+in+({sessions})",
            self.claims,
            names::SESSION
        );
        let mut held: ObjectList<SlotClaim> =
            call::<Value, _>(&client, Method::GET, &path, JSON, None).await?;

        // Holders come first, in case the time runs out.
        held.items.sort_by_key(|claim| {
            let phase = claim.status.as_ref().map(|status| status.phase);
            phase != Some(ClaimPhase::Granted)
        });
        let transfers: Vec<_> = held
            .items
            .iter()
            .filter(|claim| claim.spec.user == previous.name)
            .filter_map(|claim| claim.metadata.name.as_deref())
            .map(|claim| self.transfer(&previous, claim, &name).map(drop))
            .collect();
        futures::stream::iter(transfers)
            .for_each_concurrent(TRANSFERS_MAX, std::convert::identity)
            .await;
        Ok(())
    }
}

impl BeforeRenewal for Identity {
    fn renewed(
        self: Arc<Self>,
        before: Arc<CachedCredentials>,
        next: Arc<CachedCredentials>,
    ) -> BoxFuture<'static, ()> {
        async move {
            let transferred = self.transfer_all(before, next);
            match tokio::time::timeout(TRANSFER_TIMEOUT, transferred).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    warn!(target: "sluice::client", %error, "failed to determine which claims \
                         to transfer to the new user name");
                }
                Err(_) => warn!(target: "sluice::client", "timed out transferring claims to the \
                     new user name"),
            }
        }
        .boxed()
    }
}

/// Returns whether both are the same credentials, and so have the same user name.
fn same(one: Option<&Arc<CachedCredentials>>, other: Option<&Arc<CachedCredentials>>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => one.is_same(other),
        (None, None) => true,
        _ => false,
    }
}

async fn query_user_name(client: &Client) -> Result<String, StoreError> {
    let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
    let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    let response: Value = call(client, Method::POST, path, JSON, Some(&review)).await?;

    response["status"]["userInfo"]["username"]
        .as_str()
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .ok_or_else(|| StoreError::Unknown("the server did not report a user name".to_owned()))
}

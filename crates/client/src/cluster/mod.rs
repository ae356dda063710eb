//! The [`Store`] implementation for a Kubernetes API server. A request that may have been applied
//! is never reported as rejected.
//!
//! Renewals use dedicated connections, unless the caller supplied the kube client. Tested against a
//! real server in `tests/it/sdk`.
//!
//! | module | purpose |
//! |---|---|
//! | `requests`, `apiserver` | single requests and error classification (shared with the controller) |
//! | `identity`, `host` | the user name that owns the claims; the host name and addresses that they record |
//! | `warnings` | logs when a priority is lowered |
//! | `watch`, `polls`, `limits` | the watches of claims and locks; the list of pending claims; the state of limits and locks |
//! | `connect`, `server_clock` | connections, and the server's time (shared with the controller) |

pub mod apiserver;
pub(crate) mod connect;
mod host;
mod identity;
mod limits;
#[cfg(test)]
mod mock;
mod polls;
mod requests;
mod server_clock;
mod warnings;
mod watch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use http::Method;
use k8s_openapi::jiff::Timestamp;
use kube::api::GetParams;
use kube::core::{ObjectList, TypeMeta};
use kube::{Api, Client, Config, Resource as _};
use serde::Serialize;
use serde_json::{Value, json};

use crate::data::{ConnectError, LimitStatus, LoginFailure, Wanted};
use crate::store::{
    ClaimAt, ClaimVersion, InProcessStore, NameStatus, NewClaim, Priority, RequestLimiter,
    ServerStartup, Store, StoreError, Swap, Watched, limiter, with_timeout,
};
use sluice_api::key::QualifiedKey;
use sluice_api::limit::{ConcurrencyLimit, ConcurrencyLimitSpec};
use sluice_api::lock::{Lock, LockSpec};
use sluice_api::names;
use sluice_api::{SlotClaim, claim, slot_names};

use apiserver::{JSON, JSON_PATCH, MERGE_PATCH};
use connect::{AuthClient, Credentials, PoolBounds};
use identity::Identity;
use polls::Polls;
use requests::{call, store_error};
pub use server_clock::ServerClock;
use warnings::PriorityWarnings;

/// A store that keeps claims on a Kubernetes API server.
///
/// ```
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use sluice::client::{Client, Cluster};
///
/// let cluster = Cluster::of(kube::Client::try_default().await?, Some("team".to_owned()));
/// let client = Client::builder().store(std::sync::Arc::new(cluster)).connect().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Cluster {
    client: Client,
    renewals: Client,
    namespace: String,
    /// The server's address, or `None` if the caller supplied the kube client.
    server: Option<String>,
    /// API path of the claims.
    claims: String,
    identity: Arc<Identity>,
    warnings: Arc<PriorityWarnings>,
    /// The annotations that identify this host.
    host: Arc<Value>,
    /// Has no reading if the caller supplied the kube client.
    clock: ServerClock,
    limiter: Arc<RequestLimiter>,
    startup: ServerStartup,
    polls: Arc<Polls>,
}

impl Cluster {
    /// Connects, with dedicated connections for renewals.
    ///
    /// The connections are bound to the current runtime. Blocks if a credential plugin has not run
    /// yet.
    pub fn connect(config: Config, namespace: Option<String>) -> Result<Self, ConnectError> {
        pollster::block_on(connect::wait_for_credentials(&config, None))?;
        Self::connect_before_login(config, namespace)
    }

    /// Like [`Cluster::connect`], but leaves the credential plugin to [`Store::log_in`].
    pub(crate) fn connect_before_login(
        config: Config,
        namespace: Option<String>,
    ) -> Result<Self, ConnectError> {
        let namespace = namespace.unwrap_or_else(|| config.default_namespace.clone());
        let server = config.cluster_url.to_string();
        let host = host::annotations();

        let credentials = Credentials::of(&config.auth_info);
        let open = || connect::open(credentials.clone(), config.clone(), None, PoolBounds::SDK);
        let (client, clock, auth) = open()?;
        let (renewals, _, _) = open()?;
        let cluster = Self::new(client, renewals, namespace, Some(auth), host);
        Ok(Self {
            server: Some(server),
            clock,
            ..cluster
        })
    }

    /// Wraps an existing kube client, which is also used for renewals.
    pub fn of(client: Client, namespace: Option<String>) -> Self {
        let namespace = namespace.unwrap_or_else(|| client.default_namespace().to_owned());
        Self::new(client.clone(), client, namespace, None, host::annotations())
    }

    fn new(
        client: Client,
        renewals: Client,
        namespace: String,
        auth: Option<Arc<AuthClient>>,
        host: Value,
    ) -> Self {
        let claims = SlotClaim::url_path(&(), Some(&namespace));
        Self {
            identity: Identity::new(client.clone(), auth, claims.clone()),
            client,
            renewals,
            namespace,
            server: None,
            warnings: Arc::default(),
            host: Arc::new(host),
            clock: ServerClock::default(),
            claims,
            limiter: Arc::default(),
            startup: ServerStartup::default(),
            polls: Arc::default(),
        }
    }

    /// Shares `startup` with the other connections of a command.
    #[doc(hidden)]
    pub fn with_startup(self, startup: ServerStartup) -> Self {
        Self { startup, ..self }
    }

    /// Renews a hold and sets its end time, provided that its renewal number equals `last`.
    #[doc(hidden)]
    pub async fn renew_until(
        &self,
        at: &ClaimAt,
        last: i64,
        until: Timestamp,
    ) -> Result<ClaimVersion, StoreError> {
        let mut renew = renewal(last.saturating_add(1));
        renew["until"] = json!(until.to_string());
        let change = json!({"op": "replace", "path": "/spec/renew", "value": renew});
        self.change(&self.renewals, at, Some(last), vec![change])
            .await
    }

    fn claim(&self, name: &str) -> String {
        format!("{}/{name}", self.claims)
    }

    /// Lists the claims that have this label, bypassing any cache.
    async fn list(&self, label: &str, value: &str) -> Result<Vec<ClaimVersion>, StoreError> {
        let path = format!("{}?labelSelector={label}%3D{value}", self.claims);
        let found: ObjectList<SlotClaim> =
            call::<Value, _>(&self.client, Method::GET, &path, JSON, None).await?;
        Ok(found.items.into_iter().map(Into::into).collect())
    }

    /// Creates a claim. `priority` is used only to log the server's warnings.
    async fn post(&self, claim: &Value, priority: Option<i32>) -> Result<SlotClaim, StoreError> {
        let path = create_path(&self.claims);
        let created = async {
            let response =
                apiserver::send(&self.client, Method::POST, &path, JSON, Some(claim)).await?;
            self.warnings.log(priority, response.headers());
            apiserver::read(response).await
        };
        let error = match created.await {
            Ok(claim) => return Ok(claim),
            Err(error) => error,
        };

        let error = apiserver::verify(&self.client, &path, error).await;
        Err(store_error(&error, true))
    }

    /// Creates the limit or lock with this key. `build` constructs the object from its name, and
    /// `options` is appended to the query string. Returns the server's version of the object.
    async fn create_for<K>(
        &self,
        key: &str,
        build: impl FnOnce(&str) -> K,
    ) -> Result<Value, StoreError>
    where
        K: kube::Resource<DynamicType = ()> + Serialize + Send + Sync,
    {
        let parsed =
            QualifiedKey::parse(key).map_err(|why| StoreError::Invalid(why.to_string()))?;

        let namespace = parsed.namespace.as_ref().unwrap_or(&self.namespace);
        let path = K::url_path(&(), Some(namespace));
        let path = create_path(&path);
        let object = build(&parsed.key.object_name());
        call(&self.client, Method::POST, &path, JSON, Some(&object)).await
    }

    /// Patches a claim, provided that its UID and session match and its renewal number equals
    /// `last`, if given.
    async fn change(
        &self,
        client: &Client,
        at: &ClaimAt,
        last: Option<i64>,
        changes: Vec<Value>,
    ) -> Result<ClaimVersion, StoreError> {
        let mut body = vec![
            json!({"op": "test", "path": "/metadata/uid", "value": at.uid}),
            json!({"op": "test", "path": "/spec/session", "value": at.session}),
        ];
        body.extend(last.map(|seq| json!({"op": "test", "path": "/spec/renew/seq", "value": seq})));
        body.extend(changes);

        self.patch(client, &at.name, JSON_PATCH, &json!(body)).await
    }

    async fn patch(
        &self,
        client: &Client,
        name: &str,
        kind: &str,
        body: &Value,
    ) -> Result<ClaimVersion, StoreError> {
        let path = format!("{}?fieldManager={}", self.claim(name), names::FIELD_MANAGER);
        let mut patched = call(client, Method::PATCH, &path, kind, Some(body)).await;
        if matches!(patched, Err(StoreError::Forbidden(_))) && self.identity.take_over(name).await {
            patched = call(client, Method::PATCH, &path, kind, Some(body)).await;
        }
        patched.map(|claim: SlotClaim| claim.into())
    }
}

#[async_trait]
impl Store for Cluster {
    fn namespace(&self) -> &str {
        &self.namespace
    }

    fn address(&self) -> Option<String> {
        let server = self.server.as_ref()?;
        Some(format!("{server}{}", self.claims))
    }

    fn server(&self) -> Option<&str> {
        self.server.as_deref()
    }

    fn pending_login(&self) -> Option<&str> {
        self.identity.credentials()?.pending_plugin()
    }

    async fn log_in(&self) -> Result<(), StoreError> {
        let Some(credentials) = self.identity.credentials() else {
            return Ok(());
        };
        match credentials.refresh(true).await {
            Ok(_) => Ok(()),
            Err(error) => Err(StoreError::NoCredentials(error.to_string())),
        }
    }

    fn login_failure(&self) -> Option<LoginFailure> {
        self.identity.credentials()?.failure()
    }

    async fn close(&self) {
        if let Some(credentials) = self.identity.credentials() {
            credentials.close().await;
        }
    }

    fn has_logged_in(&self) -> bool {
        self.identity
            .credentials()
            .is_none_or(|credentials| credentials.last().is_some())
    }

    async fn user(&self) -> Result<String, StoreError> {
        self.identity.name().await
    }

    fn server_time(&self) -> Option<Duration> {
        let micros = self.clock.agreed_micros();
        (micros > 0).then(|| Duration::from_micros(micros))
    }

    async fn create(&self, claim: &NewClaim) -> Result<ClaimVersion, StoreError> {
        let mut labels = json!({(names::SESSION): claim.spec.session});
        if let Some(pod) = &claim.spec.pod_ref {
            labels[names::POD_UID] = json!(pod.uid);
        }

        let annotations: BTreeMap<_, _> = self
            .host
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(_, value)| !value.is_null())
            .collect();
        let mut body = json!({
            "apiVersion": names::API_VERSION,
            "kind": "SlotClaim",
            "metadata": {
                "name": claim.name, "namespace": self.namespace, "labels": labels, "annotations": annotations,
            },
            "spec": claim.spec,
        });

        let mut created = self.post(&body, claim.spec.priority).await;
        if matches!(created, Err(StoreError::Forbidden(_)))
            && let Ok(user) = self.identity.name().await
            && user != claim.spec.user
        {
            // A credential refresh changed the user name after the spec was built.
            body["spec"]["user"] = json!(user);
            created = self.post(&body, claim.spec.priority).await;
        }
        created.map(Into::into)
    }

    async fn get(&self, name: &str) -> Result<Option<ClaimVersion>, StoreError> {
        let path = self.claim(name);
        match call::<Value, SlotClaim>(&self.client, Method::GET, &path, JSON, None).await {
            Ok(claim) => Ok(Some(claim.into())),
            Err(StoreError::NotFound(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn poll(&self, session: &str, name: &str) -> Result<Option<ClaimVersion>, StoreError> {
        let store = self.clone();
        let session = session.to_owned();
        let list = async move {
            let listed = store.list(names::SESSION, &session);
            with_timeout(store.request_timeout(), listed).await
        };

        match self.polls.find(name, list).await {
            Ok(Some(claim)) => Ok(Some(claim)),
            // A custom role may lack the permission to list.
            Ok(None) | Err(StoreError::Forbidden(_)) => {
                limiter::send(self, Priority::Release, self.get(name)).await
            }
            Err(error) => Err(error),
        }
    }

    async fn of_pod(&self, uid: &str) -> Result<Vec<ClaimVersion>, StoreError> {
        self.list(names::POD_UID, uid).await
    }

    async fn renew(
        &self,
        at: &ClaimAt,
        last: i64,
        seq: i64,
        copies: Option<i32>,
    ) -> Result<ClaimVersion, StoreError> {
        self.change(&self.renewals, at, Some(last), renewing(seq, copies))
            .await
    }

    async fn adopt(&self, swap: &Swap) -> Result<ClaimVersion, StoreError> {
        // The resource version precondition covers everything that was read: the session, the
        // renewal number and the release flag.
        let body = json!({
            "metadata": {
                "uid": swap.at.uid,
                "resourceVersion": swap.version.to_string(),
                "labels": {(names::SESSION): swap.session},
                "annotations": self.host.as_ref(),
            },
            "spec": {"session": swap.session, "renew": renewal(swap.new_seq)},
        });
        self.patch(&self.client, &swap.at.name, MERGE_PATCH, &body)
            .await
    }

    async fn release(&self, at: &ClaimAt, last: Option<i64>) -> Result<ClaimVersion, StoreError> {
        let release = json!({"op": "add", "path": "/spec/release", "value": true});
        self.change(&self.client, at, last, vec![release]).await
    }

    async fn delete(&self, name: &str, uid: &str) -> Result<(), StoreError> {
        let options =
            json!({"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": {"uid": uid}});
        let path = self.claim(name);
        let _: TypeMeta = call(&self.client, Method::DELETE, &path, JSON, Some(&options)).await?;
        Ok(())
    }

    fn watch(&self, session: &str) -> BoxStream<'static, Watched> {
        self.identity.record_session(session);
        let claims: Api<SlotClaim> = Api::namespaced(self.client.clone(), &self.namespace);
        let labels = format!("{}={session}", names::SESSION);

        let identity = Arc::clone(&self.identity);
        let renewing = futures::stream::once(async move { identity.keep_refreshed().await });
        futures::stream::select(watch::watch(claims, labels), renewing).boxed()
    }

    async fn create_limit(&self, key: &str, spec: &ConcurrencyLimitSpec) -> Result<(), StoreError> {
        let limit = |name: &str| ConcurrencyLimit::new(name, spec.clone());
        spec.checked_names()
            .and_then(|names| names.map_or(Ok(()), |_| slot_names::check_key(key)))
            .map_err(|why| StoreError::Invalid(format!("limit {key}: {why}")))?;

        self.create_for(key, limit).await.map(drop)
    }

    async fn create_lock(
        &self,
        key: &str,
        name: Option<&str>,
        spec: &LockSpec,
    ) -> Result<(), StoreError> {
        let lock = |object_name: &str| {
            let mut lock = Lock::new(object_name, spec.clone());
            let annotations = |name: &str| [(names::LOCK_NAME.to_owned(), name.to_owned())].into();
            lock.metadata.annotations = name.map(annotations);
            lock
        };
        self.create_for(key, lock).await.map(drop)
    }

    async fn read_limit(&self, wanted: &Wanted) -> Result<(LimitStatus, NameStatus), StoreError> {
        limits::status(&self.client, &self.namespace, wanted, &GetParams::default()).await
    }

    // From Kubernetes 1.38, a consistent read can wait 100 ms for the server's cache. One that follows the
    // controller's read of the same kind usually does.
    async fn read_cached_limit(
        &self,
        wanted: &Wanted,
    ) -> Result<(LimitStatus, NameStatus), StoreError> {
        limits::status(&self.client, &self.namespace, wanted, &GetParams::any()).await
    }

    async fn watch_lock(&self, key: &str) -> Result<BoxStream<'static, Vec<i64>>, StoreError> {
        watch::watch_lock(&self.client, &self.namespace, key).await
    }

    fn direct(&self) -> Option<&dyn InProcessStore> {
        None
    }

    fn limiter(&self) -> Option<&RequestLimiter> {
        Some(&self.limiter)
    }

    fn startup(&self) -> &ServerStartup {
        &self.startup
    }
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster")
            .field("namespace", &self.namespace)
            .finish_non_exhaustive()
    }
}

/// Returns the patch operations that renew a claim.
fn renewing(seq: i64, copies: Option<i32>) -> Vec<Value> {
    let mut changes = vec![json!({"op": "replace", "path": "/spec/renew", "value": renewal(seq)})];
    changes.extend(
        copies.map(|copies| json!({"op": "replace", "path": "/spec/copies", "value": copies})),
    );
    changes
}

/// Builds a renewal with this sequence number. The timestamp is informational.
fn renewal(seq: i64) -> Value {
    let renewal = claim::Renewal {
        seq,
        time: Some(format!("{:.6}", Timestamp::now())),
        until: None,
    };
    serde_json::to_value(renewal).unwrap_or_default()
}

/// Returns the path that creates an object in a collection. Outdated CRDs then reject a field that
/// they lack, instead of pruning it.
fn create_path(collection: &str) -> String {
    let manager = names::FIELD_MANAGER;
    format!("{collection}?fieldManager={manager}&fieldValidation=Strict")
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::cluster::mock::mock_client;
    use crate::store::explain;

    /// Returns the queue position that the SDK reports for a claim with this status.
    async fn reported_position(status: Value) -> Option<u32> {
        let claim = json!({
            "apiVersion": names::API_VERSION, "kind": "SlotClaim",
            "metadata": {"name": "c"}, "spec": {"holder": "h"}, "status": status,
        });
        let store = Cluster::of(mock_client(move |_| (200, claim.clone())), None);
        let (_, obstacles) =
            explain::explain(&store, &[], &[], Default::default(), Some("c")).await;
        obstacles.ahead
    }

    #[tokio::test]
    async fn position_is_read_from_status_ahead_and_never_from_the_message() {
        let mut status = json!({
            "reason": "WaitingForSlots",
            "message": "limit gpu is full; 2 of 2 slots are held, 1 ahead",
        });
        assert_eq!(reported_position(status.clone()).await, None);
        status["ahead"] = json!(7);
        assert_eq!(reported_position(status).await, Some(7));
        assert_eq!(reported_position(Value::Null).await, None);
    }

    #[tokio::test]
    async fn only_an_explanation_reads_a_limit_from_the_cache() {
        let client = mock_client(|request| {
            let is_cached = request.uri().to_string().ends_with("resourceVersion=0");
            let limit = json!({
                "apiVersion": names::API_VERSION, "kind": "ConcurrencyLimit",
                "metadata": {"name": "db"}, "spec": {"slots": if is_cached { 1 } else { 2 }},
            });
            (200, limit)
        });
        let store = Cluster::of(client, None);
        let wanted = [Wanted {
            lock: false,
            key: "db".to_owned(),
        }];
        let slots = |status: &LimitStatus| status.found.as_ref().unwrap().slots;

        let (_, obstacles) = explain::explain(&store, &wanted, &[], Default::default(), None).await;
        assert_eq!(slots(&obstacles.limits[0]), Some(1));
        assert_eq!(
            slots(&crate::store::limit_state::look_up(&store, &wanted).await[0].status),
            Some(2)
        );
    }
}

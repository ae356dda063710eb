//! The SDK's [`Store`] on the simulated cluster. It sends the same conditional patches as the store for an API server.

use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use serde_json::{Value, json};
use sluice::api::claim::ClaimSpecExtension;
use sluice::api::key::QualifiedKey;
use sluice::api::limit::ConcurrencyLimitSpec;
use sluice::api::lock::LockSpec;
use sluice::controller::transport::{Address, Failure, Kind, PatchOperation, Subresource};
use sluice::ledger::{Level, LimitKey, LimitKind, LimitSpec, Mode};
use sluice_client::convert::{api_decay, limit_spec, lock_spec};
use sluice_client::store::{
    ClaimAt, ClaimVersion, Found, LimitStatus, NameStatus, NewClaim, Store, StoreError, Swap,
    Wanted, Watched,
};
use sluice_sim::server::{Change, SeenClaim, Server, Writer};

use crate::cluster::{Cluster, GUEST_NAMESPACE};
use crate::limit_spec::NAMESPACE;
use crate::workload::Process;

/// When the real transport sends a copy of a request.
const HEDGE_AFTER: Duration = Duration::from_secs(1);

/// The connection of one process to the simulated cluster.
#[derive(Debug)]
pub(crate) struct Connection {
    cluster: Cluster,
    writer: Writer,
    namespace: &'static str,
    reads_limits: bool,
    stalled: Option<(Duration, Duration)>,
    /// Processes with the same address find each other's idle-claims files.
    address: String,
    is_cut: AtomicBool,
    is_refused: AtomicBool,
    degradation: Mutex<Degradation>,
    /// Watches that started before the latest increment deliver nothing.
    watch_epoch: Arc<AtomicUsize>,
    reads: AtomicUsize,
    requests: AtomicUsize,
    creates: AtomicUsize,
    plugin: Mutex<Plugin>,
}

/// A simulated credential plugin.
#[derive(Debug, Default)]
pub(crate) struct Plugin {
    /// The duration and result of each future run.
    pub(crate) runs: VecDeque<(Duration, Result<(), StoreError>)>,
    /// Whether there are no valid credentials. Requests wait until there are.
    pub(crate) is_needed: bool,
}

/// How a working connection is impaired.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Degradation {
    /// The additional delay of each request.
    pub(crate) delay: Duration,
    /// If set, every request gets a 429 with this `Retry-After`.
    pub(crate) retry_after: Option<Duration>,
    /// The number of the one request that fails, counting from 0, and its fault.
    pub(crate) fault: Option<(usize, Fault)>,
}

/// How one request fails.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// The response is a 429.
    Throttled,
    /// The credential plugin fails.
    NoCredentials,
    /// The response is a 503 or a proxy's 404, or the connection closes before the request is applied.
    NotApplied,
    /// The response is a 503 with `Retry-After`.
    Unavailable,
    /// The connection closes after the request is applied.
    ResponseLost,
    /// The transport's copy gets the response, and the original is delivered after this long.
    Late(Duration),
}

impl Connection {
    pub(crate) fn new(
        cluster: &Cluster,
        index: usize,
        process: &Process,
        run_id: impl Display,
    ) -> Arc<Self> {
        let namespace = if process.is_guest {
            GUEST_NAMESPACE
        } else {
            NAMESPACE
        };
        Arc::new(Self {
            cluster: cluster.clone(),
            writer: Writer::Holder(index),
            namespace,
            reads_limits: process.reads_limits,
            stalled: process.stalled,
            address: format!("{run_id}/{namespace}/{}", process.host),
            is_cut: AtomicBool::new(false),
            is_refused: AtomicBool::new(false),
            degradation: Mutex::default(),
            watch_epoch: Arc::default(),
            reads: AtomicUsize::new(0),
            requests: AtomicUsize::new(0),
            creates: AtomicUsize::new(0),
            plugin: Mutex::default(),
        })
    }

    pub(crate) fn degradation(&self) -> MutexGuard<'_, Degradation> {
        self.degradation
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn plugin(&self) -> MutexGuard<'_, Plugin> {
        self.plugin.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops all further requests.
    pub(crate) fn cut(&self) {
        self.is_cut.store(true, Ordering::Relaxed);
    }

    /// Sets whether requests fail immediately, as while the API server restarts.
    pub(crate) fn set_refused(&self, is_refused: bool) {
        self.is_refused.store(is_refused, Ordering::Relaxed);
    }

    /// Stops the open watches without an error, as if the server's end of the connection were closed.
    pub(crate) fn silence_watches(&self) {
        self.watch_epoch.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of reads that were sent.
    pub(crate) fn reads(&self) -> usize {
        self.reads.load(Ordering::Relaxed)
    }

    /// Returns the number of requests that were sent.
    pub(crate) fn requests(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }

    /// Returns the number of creates that were sent for claims.
    pub(crate) fn creates(&self) -> usize {
        self.creates.load(Ordering::Relaxed)
    }

    /// Sends a request, and injects the fault that is planned for it.
    async fn send<T: Send + 'static>(
        &self,
        is_write: bool,
        handle: impl FnOnce(&mut Server) -> Result<T, StoreError> + Clone + Send + 'static,
    ) -> Result<T, StoreError> {
        while self.plugin().is_needed {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }

        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        let planned = self.degradation().fault;
        let Some((_, fault)) = planned.filter(|(target, _)| *target == number) else {
            return self.deliver(is_write, handle).await;
        };

        let why = format!("{fault:?}");
        match fault {
            Fault::Throttled => Err(StoreError::Busy {
                why,
                pause: Duration::from_secs(1),
            }),
            Fault::Unavailable => Err(StoreError::Unavailable {
                why,
                pause: Duration::from_secs(1),
            }),
            Fault::NoCredentials => Err(StoreError::NoCredentials(why)),
            Fault::NotApplied => Err(StoreError::Unknown(why)),
            Fault::ResponseLost => {
                let _ = self.deliver(is_write, handle).await;
                Err(StoreError::Unknown(why))
            }
            Fault::Late(delay) => {
                let cluster = self.cluster.clone();
                let original = handle.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    cluster.request(is_write, original).await
                });
                tokio::time::sleep(HEDGE_AFTER).await;
                self.deliver(is_write, handle).await
            }
        }
    }

    async fn deliver<T: Send + 'static>(
        &self,
        is_write: bool,
        handle: impl FnOnce(&mut Server) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        if self.is_cut.load(Ordering::Relaxed) {
            return Err(StoreError::Unknown("the process was killed".to_owned()));
        }
        if self.is_refused.load(Ordering::Relaxed) {
            return Err(StoreError::Unknown("connection refused".to_owned()));
        }
        let degradation = *self.degradation();
        if let Some(pause) = degradation.retry_after {
            let why = "too many requests".to_owned();
            return Err(StoreError::Busy { why, pause });
        }
        self.reads
            .fetch_add(usize::from(!is_write), Ordering::Relaxed);
        let (cluster, stalled) = (self.cluster.clone(), self.stalled);
        let delay = cluster.reordering() + degradation.delay;
        if delay.is_zero() && stalled.is_none() {
            return cluster.request(is_write, handle).await;
        }
        // A delayed request still arrives if its caller has given up.
        let response = tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            cluster.unstalled(stalled).await;
            let response = cluster.request(is_write, handle).await;
            cluster.unstalled(stalled).await;
            response
        });
        response
            .await
            .map_err(|error| StoreError::Unknown(error.to_string()))?
    }

    async fn create_object(
        &self,
        kind: LimitKind,
        key: &str,
        spec: Result<LimitSpec, String>,
    ) -> Result<(), StoreError> {
        let (key, spec) = (
            resolve(kind, key, self.namespace)?,
            spec.map_err(StoreError::Invalid)?,
        );
        self.send(true, move |server| {
            if server.create_limit(&key, spec) {
                Ok(())
            } else {
                Err(StoreError::Exists(key.to_string()))
            }
        })
        .await
    }

    async fn patch(
        &self,
        at: &ClaimAt,
        last: Option<i64>,
        changes: Vec<(&str, Value)>,
    ) -> Result<ClaimVersion, StoreError> {
        let mut operations = preconditions(at);
        operations.extend(last.map(|seq| test("/spec/renew/seq", json!(seq))));
        operations.extend(changes.into_iter().map(|(path, value)| add(path, value)));
        self.send_patch(at, operations).await
    }

    async fn send_patch(
        &self,
        at: &ClaimAt,
        operations: Vec<PatchOperation>,
    ) -> Result<ClaimVersion, StoreError> {
        let address = Address {
            kind: Kind::Claim,
            namespace: Some(self.namespace.into()),
            name: at.name.as_str().into(),
        };
        let writer = self.writer;
        self.send(true, move |server| {
            match server.patch_claim(writer, &address, Subresource::Main, &operations) {
                Ok(claim) => Ok(version(&claim)),
                Err(Failure::NotFound(name)) => Err(StoreError::NotFound(name)),
                Err(failure) => Err(StoreError::Refused(failure.to_string())),
            }
        })
        .await
    }
}

#[async_trait]
impl Store for Connection {
    fn namespace(&self) -> &str {
        self.namespace
    }

    fn pending_login(&self) -> Option<&str> {
        self.plugin().is_needed.then_some("login")
    }

    async fn log_in(&self) -> Result<(), StoreError> {
        let run = self.plugin().runs.pop_front();
        if let Some((duration, result)) = run {
            tokio::time::sleep(duration).await;
            result?;
        }
        self.plugin().is_needed = false;
        Ok(())
    }

    fn has_logged_in(&self) -> bool {
        self.requests.load(Ordering::Relaxed) > 0
    }

    fn address(&self) -> Option<String> {
        Some(self.address.clone())
    }

    async fn user(&self) -> Result<String, StoreError> {
        Ok("user".to_owned())
    }

    fn server_time(&self) -> Option<Duration> {
        let now = self.cluster.with(|server| server.clock());
        Some(Duration::from_micros(now.0))
    }

    async fn create(&self, claim: &NewClaim) -> Result<ClaimVersion, StoreError> {
        self.create_extended(claim, &ClaimSpecExtension::default())
            .await
    }

    async fn create_extended(
        &self,
        claim: &NewClaim,
        extension: &ClaimSpecExtension,
    ) -> Result<ClaimVersion, StoreError> {
        let (writer, claim, extension) = (self.writer, claim.clone(), extension.clone());
        let namespace = self.namespace;
        let sent = self.cluster.elapsed();
        self.creates.fetch_add(1, Ordering::Relaxed);
        let created = self.send(true, move |server| {
            let (namespace, name) = (namespace.into(), (&*claim.name).into());
            match server.create_extended_claim(writer, &namespace, &name, &claim.spec, &extension) {
                Ok(claim) => Ok(version(&claim)),
                Err(failure) => Err(StoreError::Exists(failure.to_string())),
            }
        });
        let created = created.await;
        if created.is_err() || self.cluster.elapsed() >= sent + HEDGE_AFTER {
            self.cluster.record_doubtful_create();
        }
        created
    }

    async fn get(&self, name: &str) -> Result<Option<ClaimVersion>, StoreError> {
        let (namespace, name) = (self.namespace.into(), name.into());
        self.send(false, move |server| {
            let claim = server.claim_at(&namespace, &name);
            Ok(claim.map(|claim| version(claim)))
        })
        .await
    }

    async fn renew(
        &self,
        at: &ClaimAt,
        seq: i64,
        copies: Option<i32>,
    ) -> Result<ClaimVersion, StoreError> {
        self.patch(at, None, renewal(seq, copies)).await
    }

    async fn renew_after(
        &self,
        at: &ClaimAt,
        last: i64,
        seq: i64,
        copies: Option<i32>,
    ) -> Result<ClaimVersion, StoreError> {
        self.patch(at, Some(last), renewal(seq, copies)).await
    }

    async fn adopt(&self, swap: &Swap) -> Result<ClaimVersion, StoreError> {
        let operations = vec![
            test("/metadata/uid", json!(swap.at.uid)),
            test("/metadata/resourceVersion", json!(swap.version.to_string())),
            add("/spec/session", json!(swap.session)),
            add("/spec/renew", json!({"seq": swap.new_seq})),
        ];
        self.send_patch(&swap.at, operations).await
    }

    async fn release(&self, at: &ClaimAt) -> Result<ClaimVersion, StoreError> {
        self.patch(at, None, vec![("/spec/release", json!(true))])
            .await
    }

    async fn release_after(&self, at: &ClaimAt, last: i64) -> Result<ClaimVersion, StoreError> {
        self.patch(at, Some(last), vec![("/spec/release", json!(true))])
            .await
    }

    async fn delete(&self, name: &str, uid: &str) -> Result<(), StoreError> {
        let (writer, name, uid) = (self.writer, name.to_owned(), uid.into());
        self.send(true, move |server| {
            let existed = server.remove_claim(writer, &uid);
            existed.then_some(()).ok_or(StoreError::NotFound(name))
        })
        .await
    }

    fn watch(&self, session: &str) -> BoxStream<'static, Watched> {
        let session = session.to_owned();
        let existing: Vec<Watched> = self.cluster.with(|server| {
            let own = server
                .claims()
                .filter(|it| it.claim.spec.session == session);
            own.map(|it| Watched::Version(Box::new(version(it))))
                .collect()
        });
        let changes = self.cluster.changes(move |_, change| {
            let Change::Claim { before, now } = change else {
                return None;
            };
            // A claim that another session takes over leaves the watch's selection, as if it were deleted.
            let is_own = |it: &&Arc<SeenClaim>| it.claim.spec.session == session;
            match now.as_ref().filter(is_own) {
                Some(now) => Some(Watched::Version(Box::new(version(now)))),
                None => before.as_ref().filter(is_own).map(|last| Watched::Gone {
                    name: last.claim.name.to_string(),
                    uid: last.claim.uid.to_string(),
                }),
            }
        });
        let list = existing.into_iter().chain([Watched::Caught]);
        let (cluster, stalled) = (self.cluster.clone(), self.stalled);
        let deliver = move |event| {
            let cluster = cluster.clone();
            async move {
                cluster.unstalled(stalled).await;
                event
            }
        };
        let epoch = Arc::clone(&self.watch_epoch);
        let started_in = epoch.load(Ordering::Relaxed);
        futures::stream::iter(list)
            .chain(changes)
            .filter(move |_| std::future::ready(epoch.load(Ordering::Relaxed) == started_in))
            .then(deliver)
            .boxed()
    }

    async fn create_limit(&self, key: &str, spec: &ConcurrencyLimitSpec) -> Result<(), StoreError> {
        self.create_object(LimitKind::Limit, key, limit_spec(spec.clone()))
            .await
    }

    async fn create_lock(&self, key: &str, spec: &LockSpec) -> Result<(), StoreError> {
        self.create_object(LimitKind::Lock, key, lock_spec(spec.clone()))
            .await
    }

    async fn limit_statuses(&self, wanted: &[Wanted]) -> Vec<LimitStatus> {
        let reads = wanted
            .iter()
            .map(|wanted| async { self.read_limit(wanted).await.unwrap_or_default().0 });
        futures::future::join_all(reads).await
    }

    async fn read_limit(&self, wanted: &Wanted) -> Result<(LimitStatus, NameStatus), StoreError> {
        let wanted = wanted.clone();
        let namespace = self.namespace;
        let reads_limits = self.reads_limits;
        let status = self.send(false, move |server| {
            status(server, &wanted, namespace, reads_limits)
        });
        Ok((status.await?, NameStatus::default()))
    }
}

fn test(path: &str, value: Value) -> PatchOperation {
    let path = path.to_owned();
    PatchOperation::Test { path, value }
}

fn add(path: &str, value: Value) -> PatchOperation {
    let path = path.to_owned();
    PatchOperation::Add { path, value }
}

fn preconditions(at: &ClaimAt) -> Vec<PatchOperation> {
    vec![
        test("/metadata/uid", json!(at.uid)),
        test("/spec/session", json!(at.session)),
    ]
}

fn renewal(seq: i64, copies: Option<i32>) -> Vec<(&'static str, Value)> {
    let mut changes = vec![("/spec/renew", json!({"seq": seq}))];
    changes.extend(copies.map(|copies| ("/spec/copies", json!(copies))));
    changes
}

fn version(seen: &SeenClaim) -> ClaimVersion {
    let claim = &seen.claim;
    ClaimVersion {
        name: claim.name.to_string(),
        uid: claim.uid.to_string(),
        version: u64::try_from(claim.version).unwrap_or(u64::MAX),
        deleting: false,
        spec: claim.spec.clone(),
        status: claim.status.clone(),
    }
}

/// Returns the ledger's key for a key that a client in this namespace wrote.
fn resolve(kind: LimitKind, key: &str, namespace: &str) -> Result<LimitKey, StoreError> {
    let key = QualifiedKey::parse(key).map_err(|why| StoreError::Invalid(why.to_string()))?;
    let (namespace, name) = (
        key.namespace.as_deref().unwrap_or(namespace),
        key.key.object_name(),
    );
    Ok(LimitKey::new(kind, namespace.into(), name.as_str().into()))
}

fn status(
    server: &Server,
    wanted: &Wanted,
    namespace: &str,
    reads_limits: bool,
) -> Result<LimitStatus, StoreError> {
    let (kind, what) = if wanted.lock {
        (LimitKind::Lock, "lock")
    } else {
        (LimitKind::Limit, "limit")
    };
    let key = resolve(kind, &wanted.key, namespace)?;
    let is_readable = reads_limits || key.namespace.as_str() == namespace;
    let found = server
        .limit(&key)
        .filter(|_| is_readable)
        .and_then(|limit| {
            let (spec, status) = (limit.spec.read()?, limit.status.read()?);
            let level = status.level.map_or(0, Level::slots);
            let tokens = status.entries().filter_map(|it| it.token.0.try_into().ok());
            Some(Found {
                slots: i64::try_from(spec.capacity).ok().filter(|_| !wanted.lock),
                held: status.in_use,
                waiting: status.waiting,
                coming_back: i64::try_from(level).unwrap_or(i64::MAX),
                decay: spec.decay.map(api_decay),
                idle: match spec.mode {
                    Mode::Paused => "is paused".to_owned(),
                    _ => String::new(),
                },
                tokens: tokens.collect(),
                ..Found::default()
            })
        });
    Ok(LimitStatus {
        what: format!("{what} {}", wanted.key),
        missing: is_readable && found.is_none(),
        found,
    })
}

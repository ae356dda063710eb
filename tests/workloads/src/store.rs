//! The SDK's [`Store`] on the simulated cluster. It sends the same conditional patches as the store for an API server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use serde_json::{Value, json};
use sluice::api::claim::ClaimSpecExtension;
use sluice::api::limit::ConcurrencyLimitSpec;
use sluice::api::lock::LockSpec;
use sluice::controller::transport::{Address, Failure, Kind, PatchOperation, Subresource};
use sluice::ledger::{Level, LimitKey, LimitKind, Mode};
use sluice_client::convert::api_decay;
use sluice_client::store::{
    ClaimAt, ClaimVersion, Found, LimitStatus, NewClaim, Store, StoreError, Swap, Wanted, Watched,
};
use sluice_sim::server::{Change, SeenClaim, Server, Writer};

use crate::cluster::{Cluster, NAMESPACE};

/// The connection of one process to the simulated cluster.
#[derive(Debug)]
pub(crate) struct Connection {
    cluster: Cluster,
    writer: Writer,
    /// Processes with the same address find each other's idle-claims files.
    address: String,
    is_cut: AtomicBool,
    reads: AtomicUsize,
}

impl Connection {
    pub(crate) fn new(cluster: &Cluster, process: usize, address: String) -> Arc<Self> {
        Arc::new(Self {
            cluster: cluster.clone(),
            writer: Writer::Holder(process),
            address,
            is_cut: AtomicBool::new(false),
            reads: AtomicUsize::new(0),
        })
    }

    /// Drops all further requests.
    pub(crate) fn cut(&self) {
        self.is_cut.store(true, Ordering::Relaxed);
    }

    /// Returns the number of reads that were sent.
    pub(crate) fn reads(&self) -> usize {
        self.reads.load(Ordering::Relaxed)
    }

    async fn send<T: Send + 'static>(
        &self,
        is_write: bool,
        handle: impl FnOnce(&mut Server) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        if self.is_cut.load(Ordering::Relaxed) {
            return Err(StoreError::Unknown("the process was killed".to_owned()));
        }
        self.reads
            .fetch_add(usize::from(!is_write), Ordering::Relaxed);
        self.cluster.request(is_write, handle).await
    }

    async fn patch(
        &self,
        at: &ClaimAt,
        last: Option<i64>,
        changes: Vec<(&str, Value)>,
    ) -> Result<ClaimVersion, StoreError> {
        let test = |path: &str, value| PatchOperation::Test {
            path: path.to_owned(),
            value,
        };
        let mut operations = vec![
            test("/metadata/uid", json!(at.uid)),
            test("/spec/session", json!(at.session)),
        ];
        operations.extend(last.map(|seq| test("/spec/renew/seq", json!(seq))));
        operations.extend(changes.into_iter().map(|(path, value)| {
            let path = path.to_owned();
            PatchOperation::Add { path, value }
        }));
        let address = Address {
            kind: Kind::Claim,
            namespace: Some(NAMESPACE.into()),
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
        NAMESPACE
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
        self.send(true, move |server| {
            let (namespace, name) = (NAMESPACE.into(), (&*claim.name).into());
            match server.create_extended_claim(writer, &namespace, &name, &claim.spec, &extension) {
                Ok(claim) => Ok(version(&claim)),
                Err(failure) => Err(StoreError::Exists(failure.to_string())),
            }
        })
        .await
    }

    async fn get(&self, name: &str) -> Result<Option<ClaimVersion>, StoreError> {
        let name = name.into();
        self.send(false, move |server| {
            let claim = server.claim_at(&NAMESPACE.into(), &name);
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

    async fn adopt(&self, _: &Swap) -> Result<ClaimVersion, StoreError> {
        Err(unsupported("take over a claim"))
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
            let last = now.as_ref().or(before.as_ref())?;
            (last.claim.spec.session == session).then(|| match now {
                Some(now) => Watched::Version(Box::new(version(now))),
                None => Watched::Gone {
                    name: last.claim.name.to_string(),
                    uid: last.claim.uid.to_string(),
                },
            })
        });
        let list = existing.into_iter().chain([Watched::Caught]);
        futures::stream::iter(list).chain(changes).boxed()
    }

    async fn create_limit(&self, _: &str, _: &ConcurrencyLimitSpec) -> Result<(), StoreError> {
        Err(unsupported("create a limit"))
    }

    async fn create_lock(&self, _: &str, _: &LockSpec) -> Result<(), StoreError> {
        Err(unsupported("create a lock"))
    }

    async fn limit_statuses(&self, wanted: &[Wanted]) -> Vec<LimitStatus> {
        let reads = wanted.iter().map(|wanted| async {
            let wanted = wanted.clone();
            let status = self.send(false, move |server| Ok(status(server, &wanted)));
            status.await.unwrap_or_default()
        });
        futures::future::join_all(reads).await
    }
}

fn unsupported(operation: &str) -> StoreError {
    StoreError::Invalid(format!("workloads never {operation}"))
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

fn status(server: &Server, wanted: &Wanted) -> LimitStatus {
    let (kind, what) = match wanted.lock {
        true => (LimitKind::Lock, "lock"),
        false => (LimitKind::Limit, "limit"),
    };
    let key = LimitKey::new(kind, NAMESPACE.into(), wanted.key.as_str().into());
    let found = server.limit(&key).and_then(|limit| {
        let (spec, status) = (limit.spec.read()?, limit.status.read()?);
        let level = status.level.map_or(0, Level::slots);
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
            ..Found::default()
        })
    });
    LimitStatus {
        what: format!("{what} {}", wanted.key),
        missing: found.is_none(),
        found,
    }
}

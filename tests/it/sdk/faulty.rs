//! A fault-injecting wrapper around the real store that drops responses, delays requests and counts
//! calls.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use sluice::api::{ConcurrencyLimitSpec, LockSpec};
use sluice::client::in_process::InProcessStore;
use sluice::client::store::{
    ClaimAt, ClaimVersion, LimitStatus, LoginFailure, NameStatus, NewClaim, RequestLimiter,
    ServerStartup, Store, StoreError, Swap, Wanted, Watched,
};
use sluice::client::{Client, ClientBuilder, Cluster};
use tokio::sync::watch;

use super::helpers::LEASE;
use crate::support::Fixture;

/// The kind of a store call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Call {
    User,
    Create,
    Get,
    Renew,
    Adopt,
    Release,
    Delete,
}

/// A store with injectable faults.
#[derive(Debug)]
pub(super) struct FaultyStore {
    inner: Cluster,
    /// Set when the watch must stop delivering events.
    watch_muted: Arc<AtomicBool>,
    /// Set when a delayed create has created its claim.
    pub(super) late_arrived: Arc<AtomicBool>,
    /// Calls of these kinds are not sent.
    cut: Mutex<HashSet<Call>>,
    /// Releases of these claims are not sent.
    stuck: Mutex<HashSet<String>>,
    /// Number of create responses that are still to be dropped.
    pub(super) creates_lost: AtomicU32,
    /// How many creates are still to be delayed, and by how long. They get no response.
    pub(super) creates_late: Mutex<(u32, Duration)>,
    /// Counts call starts and completions.
    steps: watch::Sender<usize>,
    /// Renewals sent.
    pub(super) renewals: AtomicUsize,
}

impl FaultyStore {
    pub(super) fn new(fixture: &Fixture) -> Arc<Self> {
        let namespace = Some(fixture.namespace().to_owned());
        Arc::new(Self {
            inner: Cluster::connect(fixture.plane().config(), namespace).unwrap(),
            watch_muted: Arc::default(),
            late_arrived: Arc::default(),
            cut: Mutex::default(),
            stuck: Mutex::default(),
            creates_lost: AtomicU32::new(0),
            creates_late: Mutex::default(),
            steps: watch::Sender::new(0),
            renewals: AtomicUsize::new(0),
        })
    }

    /// Returns a builder for clients that use this store.
    pub(super) fn builder(self: &Arc<Self>) -> ClientBuilder {
        Client::builder().store(self.clone()).lease(LEASE)
    }

    /// Drops all further watch events.
    pub(super) fn mute_watch(&self) {
        self.watch_muted.store(true, Ordering::Relaxed);
    }

    /// Drops all further calls of this kind, so they get no response.
    pub(super) fn cut(&self, call: Call) {
        self.cut.lock().unwrap().insert(call);
    }

    /// Drops all further releases of this claim, so they get no response.
    pub(super) fn drop_releases_of(&self, claim: &str) {
        self.stuck.lock().unwrap().insert(claim.to_owned());
    }

    /// Stops dropping calls.
    pub(super) fn heal(&self) {
        self.cut.lock().unwrap().clear();
        self.stuck.lock().unwrap().clear();
    }

    /// Waits until this many call starts and completions have been counted.
    pub(super) async fn wait_for_step(&self, number: usize) {
        let mut steps = self.steps.subscribe();
        steps.wait_for(|now| *now >= number).await.unwrap();
    }

    async fn intercept<T>(
        &self,
        call: Call,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        self.steps.send_modify(|count| *count += 1);
        if self.cut.lock().unwrap().contains(&call) {
            return Err(StoreError::Unknown(format!("{call:?} was dropped")));
        }
        let response = request.await;
        self.steps.send_modify(|count| *count += 1);
        response
    }
}

#[async_trait]
impl Store for FaultyStore {
    fn namespace(&self) -> &str {
        self.inner.namespace()
    }

    fn address(&self) -> Option<String> {
        self.inner.address()
    }

    fn server(&self) -> Option<&str> {
        self.inner.server()
    }

    fn server_time(&self) -> Option<Duration> {
        self.inner.server_time()
    }

    fn pending_login(&self) -> Option<&str> {
        self.inner.pending_login()
    }

    async fn log_in(&self) -> Result<(), StoreError> {
        self.inner.log_in().await
    }

    fn login_failure(&self) -> Option<LoginFailure> {
        self.inner.login_failure()
    }

    async fn close(&self) {
        self.inner.close().await;
    }

    fn has_logged_in(&self) -> bool {
        self.inner.has_logged_in()
    }

    async fn user(&self) -> Result<String, StoreError> {
        self.intercept(Call::User, self.inner.user()).await
    }

    async fn create(&self, claim: &NewClaim) -> Result<ClaimVersion, StoreError> {
        let late = {
            let mut late = self.creates_late.lock().unwrap();
            let (left, after) = *late;
            late.0 = left.saturating_sub(1);
            (left > 0).then_some(after)
        };
        if let Some(after) = late {
            let (inner, claim) = (self.inner.clone(), claim.clone());
            let arrived = Arc::clone(&self.late_arrived);
            tokio::spawn(async move {
                tokio::time::sleep(after).await;
                if inner.create(&claim).await.is_ok() {
                    arrived.store(true, Ordering::Relaxed);
                }
            });
            return Err(StoreError::Unknown("the request was delayed".to_owned()));
        }
        let response = self.intercept(Call::Create, self.inner.create(claim)).await;
        let lost = |left: u32| left.checked_sub(1);
        let lost = self
            .creates_lost
            .try_update(Ordering::Relaxed, Ordering::Relaxed, lost);
        match lost {
            Ok(_) => Err(StoreError::Unknown("the response was lost".to_owned())),
            Err(_) => response,
        }
    }

    async fn get(&self, name: &str) -> Result<Option<ClaimVersion>, StoreError> {
        self.intercept(Call::Get, self.inner.get(name)).await
    }

    async fn poll(&self, session: &str, name: &str) -> Result<Option<ClaimVersion>, StoreError> {
        self.intercept(Call::Get, self.inner.poll(session, name))
            .await
    }

    async fn of_pod(&self, uid: &str) -> Result<Vec<ClaimVersion>, StoreError> {
        self.intercept(Call::Get, self.inner.of_pod(uid)).await
    }

    async fn renew(
        &self,
        at: &ClaimAt,
        last: i64,
        seq: i64,
        copies: Option<i32>,
    ) -> Result<ClaimVersion, StoreError> {
        self.renewals.fetch_add(1, Ordering::Relaxed);
        let renewed = self.inner.renew(at, last, seq, copies);
        self.intercept(Call::Renew, renewed).await
    }

    async fn adopt(&self, swap: &Swap) -> Result<ClaimVersion, StoreError> {
        self.intercept(Call::Adopt, self.inner.adopt(swap)).await
    }

    async fn release(&self, at: &ClaimAt, last: Option<i64>) -> Result<ClaimVersion, StoreError> {
        if self.stuck.lock().unwrap().contains(&at.name) {
            return Err(StoreError::Unknown("this release was dropped".to_owned()));
        }
        self.intercept(Call::Release, self.inner.release(at, last))
            .await
    }

    async fn delete(&self, name: &str, uid: &str) -> Result<(), StoreError> {
        self.intercept(Call::Delete, self.inner.delete(name, uid))
            .await
    }

    fn startup(&self) -> &ServerStartup {
        self.inner.startup()
    }

    fn watch(&self, session: &str) -> BoxStream<'static, Watched> {
        let watch_muted = Arc::clone(&self.watch_muted);
        let events = self.inner.watch(session);
        events
            .filter(move |_| std::future::ready(!watch_muted.load(Ordering::Relaxed)))
            .boxed()
    }

    async fn watch_lock(&self, key: &str) -> Result<BoxStream<'static, Vec<i64>>, StoreError> {
        self.inner.watch_lock(key).await
    }

    async fn create_lock(
        &self,
        key: &str,
        name: Option<&str>,
        spec: &LockSpec,
    ) -> Result<(), StoreError> {
        self.inner.create_lock(key, name, spec).await
    }

    async fn create_limit(&self, key: &str, spec: &ConcurrencyLimitSpec) -> Result<(), StoreError> {
        self.inner.create_limit(key, spec).await
    }

    async fn read_limit(&self, wanted: &Wanted) -> Result<(LimitStatus, NameStatus), StoreError> {
        self.inner.read_limit(wanted).await
    }

    fn direct(&self) -> Option<&dyn InProcessStore> {
        self.inner.direct()
    }

    fn limiter(&self) -> Option<&RequestLimiter> {
        self.inner.limiter()
    }
}

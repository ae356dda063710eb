//! The [`Client`] handle, the entry point of the SDK.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::data::{Draft, Health, OnDemandLock, Pod, Wanted, resolved_key};
use crate::engine::{DrainReport, Engine};
use crate::rate_account::{BackOffs, RateDebt};
use crate::reuse::ReuseCache;
use crate::store::{Pace, Store, explain};
use tokio::sync::Notify;

/// A handle for acquiring slots and locks.
///
/// Create one with `Client::try_default` for a cluster, [`Client::embedded`] for limits within this
/// process, or [`Client::builder`] to set options. Cloning is cheap: all clones share one I/O
/// thread, one watch and one session.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// let everywhere = client.clone();    // one thread, one watch, one session
/// let slots = everywhere.concurrency("matlab").acquire().await?;
/// assert_eq!(slots.check(), Ok(()));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Client {
    reuse_cache: Arc<ReuseCache>,
    defaults: Arc<Defaults>,
    rate_debt: Arc<Mutex<RateDebt>>,
    debt_changed: Arc<Notify>,
    back_offs: Arc<Mutex<BackOffs>>,
    _last: Arc<LastHandle>,
}

/// Client-wide defaults for requests and guards.
#[derive(Debug)]
pub(crate) struct Defaults {
    /// The initial settings of each request.
    pub(crate) draft: Draft,
    /// Default timeout of a [`DrainGuard`](crate::DrainGuard).
    pub(crate) drain: Duration,
}

/// Releases idle claims when the last handle to a client is dropped.
#[derive(Debug)]
struct LastHandle(Arc<ReuseCache>);

impl Drop for LastHandle {
    fn drop(&mut self) {
        self.0.release_idle_now();
    }
}

impl Client {
    /// Creates a client from a running engine.
    pub(crate) fn new(engine: Arc<Engine>, defaults: Defaults) -> Self {
        let reuse_cache = ReuseCache::new(engine);
        Self {
            _last: Arc::new(LastHandle(Arc::clone(&reuse_cache))),
            reuse_cache,
            defaults: Arc::new(defaults),
            rate_debt: Arc::default(),
            debt_changed: Arc::default(),
            back_offs: Arc::default(),
        }
    }

    /// Gracefully shuts down the client and all its clones.
    ///
    /// Waiting and future acquisitions fail with
    /// [`AcquireError::Closed`](crate::AcquireError::Closed). This method then waits, for at most
    /// `within`, until all guards have been dropped and their releases acknowledged.
    ///
    /// A guard that is still alive then reports a loss, but is not released, because its work may be
    /// running. Its slots stay held until the claim expires. A warning names them, and the report
    /// lists their claims. So drop your own guards first, or use [`Client::end`].
    pub async fn close(self, within: Duration) -> DrainReport {
        self.reuse_cache.drain(within).await
    }

    /// Like [`Client::close`], but first releases the slots of all remaining guards, which then
    /// report a loss.
    ///
    /// Use this before exiting a process that will not drop its guards, such as a guard stored in a
    /// static. Stop the work first: others can acquire the slots immediately.
    pub async fn end(self, within: Duration) -> DrainReport {
        self.engine().release_all();
        self.reuse_cache.drain(within).await
    }

    /// Closes the locks that a forked child inherited from this client.
    ///
    /// Call this in the child before it connects a new client. The inherited descriptors lock the
    /// names of the parent's pod-bound claims and its idle-claims file. Without this call, they
    /// stay locked until the child exits, even if the parent exits first. The parent is unaffected.
    /// The inherited client itself cannot be used in the child.
    ///
    /// # Examples
    ///
    /// ```
    /// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
    /// // fork(), and in the child:
    /// client.after_fork();
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn after_fork(&self) {
        self.engine().claim_names.abandon();
        self.engine().idle_claims.abandon();
    }

    /// Returns the outage during which requests with
    /// [`IfUnavailable::Proceed`](crate::IfUnavailable) succeed without slots, if there is one.
    ///
    /// Only such requests, and those with a timeout below 5 s, detect an outage. An overdue login is reported as
    /// [`Health::ServerUnreachable`]. This sends no request.
    pub fn health(&self) -> Health {
        self.engine().reported_health()
    }

    /// Returns whether the client has no credentials because its plugin has failed.
    #[doc(hidden)]
    pub fn has_login_failed(&self) -> bool {
        self.engine().needs_login() && self.engine().store().login_failure().is_some()
    }

    /// Returns whether the latest request for a claim got a response, so that its release is worth
    /// waiting for.
    #[doc(hidden)]
    pub fn is_server_responding(&self) -> bool {
        self.engine().responsiveness().is_responding()
    }

    /// Returns the state that a command's other connections share with this client.
    #[doc(hidden)]
    pub fn server_startup(&self) -> &crate::store::ServerStartup {
        self.engine().store().startup()
    }

    /// Returns the namespace of the client's claims, which is `embedded` for an in-process client.
    pub fn namespace(&self) -> &str {
        self.engine().store().namespace()
    }

    /// Returns a one-line explanation of why a request for `wanted` is still waiting after
    /// `waited`.
    #[doc(hidden)]
    pub async fn obstacles(&self, wanted: Vec<Wanted>, waited: Duration) -> String {
        self.obstacles_of(wanted, Vec::new(), waited, None).await
    }

    /// Like [`Client::obstacles`], for `claim` if this client does not manage the request's claim.
    #[doc(hidden)]
    pub async fn obstacles_of(
        &self,
        wanted: Vec<Wanted>,
        on_demand: Vec<OnDemandLock>,
        waited: Duration,
        claim: Option<String>,
    ) -> String {
        let claim = claim.or_else(|| self.engine().claim_for(&wanted));
        let waited = self.engine().waited_for_controller(waited);
        let query = |store: Arc<dyn Store>| async move {
            explain::explain(
                store.as_ref(),
                &wanted,
                &on_demand,
                waited,
                claim.as_deref(),
            )
            .await
        };
        self.engine().call_store(query).await.unwrap_or_default().0
    }

    /// Like [`Client::obstacles`], but shorter: a holder that has a description is identified by
    /// that description alone, without its claim name.
    #[doc(hidden)]
    pub async fn brief_obstacles(&self, wanted: Vec<Wanted>, waited: Duration) -> String {
        self.brief_obstacles_of(wanted, Vec::new(), waited, None)
            .await
    }

    /// Like [`Client::obstacles_of`], but as short as [`Client::brief_obstacles`].
    #[doc(hidden)]
    pub async fn brief_obstacles_of(
        &self,
        wanted: Vec<Wanted>,
        on_demand: Vec<OnDemandLock>,
        waited: Duration,
        claim: Option<String>,
    ) -> String {
        if let Some(plugin) = self.engine().store().pending_login() {
            return format!("credential plugin {plugin} is still running");
        }

        let claim = claim.or_else(|| self.engine().claim_for(&wanted));
        let waited = self.engine().waited_for_controller(waited);
        let query = |store: Arc<dyn Store>| async move {
            explain::brief(
                store.as_ref(),
                &wanted,
                &on_demand,
                waited,
                claim.as_deref(),
            )
            .await
        };
        self.engine().call_store(query).await.unwrap_or_default()
    }

    /// Returns the pod that the client runs in, if one was configured.
    pub(crate) fn pod(&self) -> Option<&Pod> {
        self.defaults.draft.pod.as_ref()
    }

    /// Returns the client's debts and refunds on rate limits.
    pub(crate) fn rate_debt(&self) -> &Mutex<RateDebt> {
        &self.rate_debt
    }

    /// Returns the notification for calls that are waiting for a debt to be paid.
    pub(crate) fn debt_changed(&self) -> &Notify {
        &self.debt_changed
    }

    /// Returns the deadlines of the client's back-offs.
    pub(crate) fn back_offs(&self) -> &Mutex<BackOffs> {
        &self.back_offs
    }

    /// Resolves the keys of a request.
    pub(crate) fn resolve(&self, draft: &mut Draft) {
        draft.resolve(self.namespace());
    }

    /// Returns the resolved key of a limit, or of one of its workers.
    pub(crate) fn key(&self, limit: &str, worker: Option<&str>) -> String {
        let limit = resolved_key(limit, self.namespace());
        match worker {
            Some(worker) => format!("{limit}:{worker}"),
            None => limit.to_owned(),
        }
    }

    /// Returns how a limit paces requests larger than its burst, if it accepts them.
    pub(crate) fn pace(&self, limit: &str) -> Option<Pace> {
        self.engine().store().direct()?.pace(limit)
    }

    /// Returns the engine, which owns the I/O thread.
    pub(crate) fn engine(&self) -> &Arc<Engine> {
        self.reuse_cache.engine()
    }

    /// Returns the cache of pooled claims and rate allotments.
    pub(crate) fn reuse_cache(&self) -> &Arc<ReuseCache> {
        &self.reuse_cache
    }

    /// Returns the client-wide defaults.
    pub(crate) fn defaults(&self) -> &Defaults {
        &self.defaults
    }
}

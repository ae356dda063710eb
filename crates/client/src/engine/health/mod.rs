//! The health state of a client, and the task that probes the controller while calls depend on it.
//!
//! A waiting call cannot tell a full limit from a missing controller, so the monitor sends a claim
//! that any controller grants (`store/probe_controller.rs`). `waiters` decides when, and
//! `state` what its result proves.

mod state;
mod waiters;

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::Engine;
use super::login::{REFRESH_OVERDUE_AFTER, is_logging_in};
use crate::data::{AcquireError, DeniedRequest, Health, locked};
use crate::store::probe_server::NO_CLAIM;
use crate::store::{ControllerProbe, Store, StoreError, with_timeout};
use state::{HealthState, Observation, QUEUED_OUTAGE_FOR};

/// How often the monitor checks its deadlines, and polls a new probe.
const TICK: Duration = Duration::from_millis(100);
/// A probe of this age is polled at [`SLOW_POLL_INTERVAL`].
const SLOW_POLL_AFTER: Duration = Duration::from_secs(2);
/// The poll interval of a probe during an outage.
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The number of rejections that end an outage. A starting API server briefly denies everything.
const REJECTIONS_MAX: u32 = 5;

/// The health state, shared by all tasks of a client.
#[derive(Debug, Default)]
pub(crate) struct HealthMonitor {
    state: Mutex<HealthState>,
    /// Whether the monitor task is running. Changes only while `state` is locked.
    is_running: AtomicBool,
    /// Wakes the waiting calls after each observation during an outage, and when a probe or the task ends.
    probes: watch::Sender<Probes>,
}

/// The probes that found no outage.
#[derive(Debug, Default)]
struct Probes {
    count: u64,
    /// Why the last one could not read claims.
    denial: Option<DeniedRequest>,
    /// Since when the running probe has been waiting for a login.
    login_since: Option<Instant>,
}

/// Keeps the monitor running for one waiting call.
pub(crate) struct HealthWatch {
    engine: Arc<Engine>,
    started: Duration,
}

impl HealthMonitor {
    fn state(&self) -> MutexGuard<'_, HealthState> {
        locked(&self.state)
    }

    /// Returns whether an outage of the API server or the controller is proven.
    pub(crate) fn is_outage(&self) -> bool {
        self.state().health() != Health::Healthy
    }

    /// Waits until an outage is proven, and returns its kind. Requests no probe.
    pub(crate) async fn outage(&self) -> Health {
        self.wait_for(|health| health != Health::Healthy).await
    }

    /// Waits until no outage is proven.
    pub(crate) async fn recovered(&self) {
        self.wait_for(|health| health == Health::Healthy).await;
    }

    async fn wait_for(&self, is_awaited: impl Fn(Health) -> bool) -> Health {
        let mut probes = self.probes.subscribe();
        loop {
            let health = self.state().health();
            if is_awaited(health) {
                return health;
            }
            // `self` owns the sender, so this cannot fail.
            let _ = probes.changed().await;
        }
    }

    /// Records that a call proceeds without slots, and warns once per outage.
    pub(crate) fn record_proceeding(&self) {
        let first = self.state().on_proceeding();
        if let Some(health) = first {
            warn!(
                target: "sluice::client", outage = "began",
                "{health}; proceeding without slots until it responds (a queued request waits for 30 s first)"
            );
        }
    }

    /// Returns true once per outage, so that the caller may log a warning about it.
    pub(crate) fn take_warning(&self) -> bool {
        self.state().take_warning()
    }
}

impl Engine {
    /// Probes the controller soon, unless a later call succeeds first.
    pub(crate) fn request_probe(self: &Arc<Self>) {
        // A call stays unexplained after it has stopped waiting.
        drop(HealthWatch::start(self));
    }

    /// Returns the proven outage, which includes an overdue login.
    pub(crate) fn reported_health(&self) -> Health {
        match self.overdue_login_age() {
            Some(_) => Health::ServerUnreachable,
            None => self.health.state().health(),
        }
    }

    /// Records the outcome of a request to the API server.
    pub(crate) fn record_request<T>(&self, result: &Result<T, StoreError>) {
        self.store.startup().observe(result);
        let has_response = !result.as_ref().is_err_and(StoreError::is_outage);
        self.health
            .state()
            .on_request(has_response, self.now().monotonic);
        if !has_response {
            self.watch.on_request_failure();
        }
    }

    /// Returns the end of a wait of this length during which the API server responded. Only that
    /// part says anything about the controller.
    pub(crate) fn responsive_part(&self, waited: Duration) -> Duration {
        self.health
            .state()
            .responsive_part(waited, self.now().monotonic)
    }
}

impl HealthWatch {
    pub(crate) fn start(engine: &Arc<Engine>) -> Self {
        let mut state = engine.health.state();
        let started = engine.now().monotonic;
        state.waiters.add(started);

        if !engine.health.is_running.swap(true, Ordering::Relaxed) {
            engine.spawn(monitor(Arc::downgrade(engine), Arc::clone(engine.store())));
        }
        let engine = Arc::clone(engine);
        Self { engine, started }
    }

    /// Waits until the call may proceed without slots. Fails if the client has lost its access.
    pub(crate) async fn outage(&self) -> Result<(), AcquireError> {
        while !self.next_result().await? {}
        Ok(())
    }

    /// Requests a probe, and returns whether the call may proceed without slots.
    pub(crate) async fn confirms_outage(&self) -> Result<bool, AcquireError> {
        let now = self.engine.now().monotonic;
        self.engine.health.state().waiters.require_probe(now);
        self.next_result().await
    }

    async fn next_result(&self) -> Result<bool, AcquireError> {
        let health = &self.engine.health;
        let mut probes = health.probes.subscribe();
        let before = probes.borrow().count;

        while !health.state().may_proceed(self.started) {
            if self.engine.is_closed() || probes.changed().await.is_err() {
                return Err(AcquireError::Closed);
            }

            let allowed = if self.is_queued() {
                QUEUED_OUTAGE_FOR
            } else {
                REFRESH_OVERDUE_AFTER
            };
            let probes = probes.borrow();
            if let Some(since) = probes.login_since
                && since.elapsed() >= allowed
                && is_logging_in(&*self.engine.store)
            {
                self.engine.mark_login_overdue(since);
                return Ok(true);
            }
            if probes.count != before {
                return probes
                    .denial
                    .clone()
                    .map(AcquireError::Forbidden)
                    .map_or(Ok(false), Err);
            }
        }
        health.record_proceeding();
        Ok(true)
    }

    /// Returns whether a controller has queued the call.
    pub(crate) fn is_queued(&self) -> bool {
        self.engine.health.state().waiters.is_queued(self.started)
    }

    /// Records that the call was granted.
    pub(crate) fn record_grant(&self) {
        let now = self.engine.now().monotonic;
        self.engine
            .health
            .state()
            .waiters
            .on_grant(self.started, now);
    }
}

impl Drop for HealthWatch {
    fn drop(&mut self) {
        self.engine.health.state().waiters.remove();
    }
}

/// Returns the engine, unless it was closed or dropped. The monitor must not keep it alive.
fn open(engine: &Weak<Engine>) -> Option<Arc<Engine>> {
    let engine = engine.upgrade()?;
    if engine.is_closed() {
        let state = engine.health.state();
        engine.health.is_running.store(false, Ordering::Relaxed);
        drop(state);
        engine.health.probes.send_modify(|_| {});
        return None;
    }
    Some(engine)
}

/// Probes the controller whenever that is due, until no call depends on the result.
async fn monitor(weak: Weak<Engine>, store: Arc<dyn Store>) {
    loop {
        sleep(TICK).await;
        let Some(engine) = open(&weak) else { return };

        let is_due = {
            let state = engine.health.state();
            if state.waiters.is_idle() {
                return engine.health.is_running.store(false, Ordering::Relaxed);
            }
            state.waiters.is_probe_due(engine.now().monotonic)
        };
        drop(engine);

        if is_due {
            let mut probe = ControllerProbe::new();
            let retry_after = run_probe(&weak, store.as_ref(), &mut probe).await;
            sleep(retry_after.unwrap_or_default()).await;
            tokio::spawn(delete_probe(Weak::clone(&weak), Arc::clone(&store), probe));
            if retry_after.is_none() {
                return;
            }
        }
    }
}

/// Deletes a probe, with retries while the client is open. A controller deletes any that remain.
async fn delete_probe(weak: Weak<Engine>, store: Arc<dyn Store>, probe: ControllerProbe) {
    while let Some(retry_after) = probe.delete(store.as_ref()).await
        && weak.upgrade().is_some_and(|engine| !engine.is_closed())
    {
        sleep(retry_after.max(SLOW_POLL_INTERVAL)).await;
    }
}

/// Runs a probe until it disproves an outage. Returns the delay that the server requested, or `None`
/// if the client is closed first.
async fn run_probe(
    weak: &Weak<Engine>,
    store: &dyn Store,
    probe: &mut ControllerProbe,
) -> Option<Duration> {
    let started = open(weak)?.now().monotonic;
    let observed = Mutex::new(Observation::Nothing);
    let mut responds = std::pin::pin!(poll_until_response(store, probe, &observed));
    let result = loop {
        if let Ok(result) = timeout(TICK, &mut responds).await {
            break result;
        }

        let engine = open(weak)?;
        let observation = std::mem::replace(&mut *locked(&observed), Observation::Nothing);
        // A request that is waiting for a login is no evidence about the API server.
        if is_logging_in(store) {
            engine.health.probes.send_modify(|probes| {
                probes.login_since.get_or_insert_with(Instant::now);
            });
            continue;
        }
        if let Some(plugin) = store.pending_login() {
            break Err(StoreError::NoCredentials(format!("{plugin} has failed")));
        }

        let mut state = engine.health.state();
        state.observe(observation, engine.now().monotonic);
        let health = state.health();
        drop(state);
        engine.health.probes.send_if_modified(|probes| {
            probes.login_since = None;
            health != Health::Healthy
        });
    };

    let engine = open(weak)?;
    let now = engine.now().monotonic;
    if result.is_ok() {
        engine.health.state().waiters.on_grant(started, now);
    }
    let has_proceeded = engine.health.state().has_proceeded();
    if engine.health.state().on_no_outage(now) && has_proceeded {
        tracing::info!(target: "sluice::client", outage = "ended", "the outage has ended; limits apply again");
    }

    let (denial, retry_after) = match result {
        Err(StoreError::Forbidden(denied)) => (Some(denied), Duration::ZERO),
        result => (
            None,
            result.err().map(|error| error.pause()).unwrap_or_default(),
        ),
    };
    engine.health.probes.send_modify(|probes| {
        probes.count += 1;
        probes.denial = denial;
        probes.login_since = None;
    });
    Some(retry_after)
}

/// Polls a probe until a controller processes it, or the server throttles or keeps rejecting it.
async fn poll_until_response(
    store: &dyn Store,
    probe: &mut ControllerProbe,
    observed: &Mutex<Observation>,
) -> Result<(), StoreError> {
    let started = Instant::now();
    let mut rejections = 0;
    loop {
        let response = tokio::select! {
            biased;
            response = with_timeout(store.request_timeout(), probe.poll(store)) => response,
            never = observe_reads(store, observed) => match never {},
        };
        store.startup().observe(&response);

        match response {
            Ok(true) => return Ok(()),
            Ok(false) => *locked(observed) = Observation::Pending,
            // The probe ignores the `Retry-After` of a 5xx, or it could not time an outage.
            Err(error) if error.is_outage() => *locked(observed) = Observation::Failed,
            Err(error @ StoreError::Busy { .. }) => return Err(error),
            Err(error) if rejections == REJECTIONS_MAX => return Err(error),
            Err(_) => {
                rejections += 1;
                *locked(observed) = Observation::Rejected;
            }
        }

        let is_new = started.elapsed() < SLOW_POLL_AFTER && rejections == 0;
        sleep(if is_new { TICK } else { SLOW_POLL_INTERVAL }).await;
    }
}

/// Sends reads while a request of the probe is overdue, so that slow writes are not mistaken for silence.
async fn observe_reads(store: &dyn Store, observed: &Mutex<Observation>) -> Infallible {
    loop {
        sleep(SLOW_POLL_AFTER).await;
        if store.get(NO_CLAIM).await.is_ok() {
            *locked(observed) = Observation::Slow;
        }
    }
}

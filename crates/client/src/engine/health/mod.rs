//! The health state of a client, and the task that probes the controller while calls depend on it.
//!
//! A waiting call cannot tell a full limit from a missing controller, so the monitor sends a claim
//! that any controller grants (`store/probe_controller.rs`). `state` decides when.

mod state;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::Engine;
use crate::data::{Health, locked};
use crate::store::{ControllerProbe, Store, StoreError};
use state::HealthState;

/// How often the monitor checks its deadlines, and polls a new probe.
const TICK: Duration = Duration::from_millis(100);
/// The timeout of one request of a probe. A probe of this age is polled at [`SLOW_POLL_INTERVAL`].
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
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
    /// Notified when an outage begins, a probe succeeds or the task stops.
    changed: Notify,
}

/// Keeps the monitor running for one waiting call.
pub(crate) struct HealthWatch(Arc<Engine>);

impl HealthMonitor {
    fn state(&self) -> MutexGuard<'_, HealthState> {
        locked(&self.state)
    }

    /// Returns the current health.
    pub(crate) fn current(&self) -> Health {
        self.state().health()
    }

    /// Returns true once per outage, so that the caller may log a warning about it.
    pub(crate) fn take_warning(&self) -> bool {
        self.state().take_warning()
    }

    async fn wait_until(&self, is_met: impl Fn(&HealthState) -> bool) {
        loop {
            let changed = self.changed.notified();
            if is_met(&self.state()) {
                return;
            }
            changed.await;
        }
    }
}

impl Engine {
    /// Records the outcome of a request to the API server.
    pub(crate) fn record_request<T>(&self, result: &Result<T, StoreError>) {
        let has_response = !matches!(result, Err(StoreError::Unknown(_)));
        self.health.state().on_request(has_response, self.now());
        if !has_response {
            self.watch.on_request_failure();
        }
    }

    /// Returns the end of a wait of this length during which the API server responded. Only that
    /// part says anything about the controller.
    pub(crate) fn responsive_part(&self, waited: Duration) -> Duration {
        self.health.state().responsive_part(waited, self.now())
    }
}

impl HealthWatch {
    pub(crate) fn start(engine: &Arc<Engine>) -> Self {
        let mut state = engine.health.state();
        state.add_waiter(engine.now());
        if !engine.health.is_running.swap(true, Ordering::Relaxed) {
            engine.spawn(monitor(Arc::downgrade(engine), Arc::clone(engine.store())));
        }
        Self(Arc::clone(engine))
    }

    /// Waits for an outage.
    pub(crate) async fn outage(&self) {
        let health = &self.0.health;
        health.wait_until(|it| it.health() != Health::Healthy).await;
    }

    /// Waits for the result of a probe, and returns whether there is an outage.
    pub(crate) async fn confirms_outage(&self) -> bool {
        let health = &self.0.health;
        let before = {
            let mut state = health.state();
            state.require_probe(self.0.now());
            state.successes()
        };
        let is_decided = |it: &HealthState| {
            it.health() != Health::Healthy || it.successes() != before || self.0.is_closed()
        };
        health.wait_until(is_decided).await;
        health.current() != Health::Healthy
    }

    /// Records that the call was granted.
    pub(crate) fn record_progress(&self) {
        self.0.health.state().on_progress();
    }
}

impl Drop for HealthWatch {
    fn drop(&mut self) {
        self.0.health.state().remove_waiter();
    }
}

/// Returns the engine, unless it was closed or dropped. The monitor must not keep it alive.
fn open(engine: &Weak<Engine>) -> Option<Arc<Engine>> {
    let engine = engine.upgrade()?;
    if engine.is_closed() {
        let state = engine.health.state();
        engine.health.is_running.store(false, Ordering::Relaxed);
        drop(state);
        engine.health.changed.notify_waiters();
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
            if state.is_idle() {
                return engine.health.is_running.store(false, Ordering::Relaxed);
            }
            state.is_probe_due(engine.now())
        };
        drop(engine);
        if is_due {
            let mut probe = ControllerProbe::new();
            let is_open = run_probe(&weak, store.as_ref(), &mut probe).await.is_some();
            let store = Arc::clone(&store);
            tokio::spawn(async move { probe.delete(store.as_ref()).await });
            if !is_open {
                return;
            }
        }
    }
}

/// Runs a probe until it succeeds, declaring an outage if that takes too long. Returns `None` if
/// the client is closed first.
async fn run_probe(
    weak: &Weak<Engine>,
    store: &dyn Store,
    probe: &mut ControllerProbe,
) -> Option<()> {
    let started = open(weak)?.now();
    let observed = Mutex::new(Health::ServerUnreachable);
    let mut responds = std::pin::pin!(poll_until_response(store, probe, &observed));
    while timeout(TICK, &mut responds).await.is_err() {
        let (engine, outage) = (open(weak)?, *locked(&observed));
        let begins = (engine.health.state()).on_probe_pending(outage, started, engine.now());
        if begins {
            warn!(
                target: "sluice::client", outage = "began",
                "{outage}; proceeding without slots until it responds"
            );
            engine.health.changed.notify_waiters();
        }
    }
    let engine = open(weak)?;
    if engine.health.state().on_probe_success(engine.now()) {
        tracing::info!(target: "sluice::client", outage = "ended", "a controller is responding; limits apply again");
    }
    engine.health.changed.notify_waiters();
    Some(())
}

/// Polls a probe until a controller responds, and records in `observed` what fails meanwhile. A
/// server that keeps rejecting the probe is no outage: calls report that rejection themselves.
async fn poll_until_response(
    store: &dyn Store,
    probe: &mut ControllerProbe,
    observed: &Mutex<Health>,
) {
    let (started, mut rejections) = (Instant::now(), 0);
    while rejections < REJECTIONS_MAX {
        let polled = timeout(ATTEMPT_TIMEOUT, probe.poll(store)).await;
        *locked(observed) = match polled {
            Ok(Ok(true)) => return,
            Ok(Ok(false)) => Health::NoController,
            Ok(Err(StoreError::Unknown(_) | StoreError::Busy { .. })) | Err(_) => {
                Health::ServerUnreachable
            }
            Ok(Err(_)) => {
                rejections += 1;
                Health::ServerUnreachable
            }
        };
        let is_new = started.elapsed() < ATTEMPT_TIMEOUT;
        sleep(if is_new { TICK } else { SLOW_POLL_INTERVAL }).await;
    }
}

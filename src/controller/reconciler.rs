//! The reconciler of `ConcurrencyLimit` and `Lock`: the event loop that owns the ledger.
//!
//! One pod takes this path, and a `Lock` is handled like a limit:
//!
//! 1. The pod is created with a scheduling gate. `watches` delivers it as a [`Command`], and the
//!    ledger queues it (`crates/core/src/ledger/reconcile.rs`).
//! 2. Once the pod fits, the ledger returns a status write for each of its limits. `execute` sends
//!    them, which records the pod's **leases**.
//! 3. The responses arrive as commands too. Once all leases are durable, the ledger returns the
//!    patch that removes the **gate**, and the scheduler binds the pod.
//! 4. When the watch reports that the pod has terminated, one write replaces its lease with the
//!    next pod's.
//!
//! kube's `Controller` is not used, because it reconciles objects separately and from a cache. A pod
//! needs all its limits or none, in an order that spans those limits, and each decision depends on
//! the writes in flight. One task therefore owns all state, and makes decisions only in the ledger.
//!
//! Queued messages are handled as a batch before effects are polled, so a burst costs one pass and
//! one status write.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::{Receiver, Sender};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, trace};

use super::config::BATCH_MAX;
use super::execute::Executor;
use super::history::HistorySender;
use super::kube_transport::SharedTransport;
use super::metrics::Metrics;
use super::middleware::faults;
use super::watches::context::ReconcilerMessage;
use crate::election::{Heartbeat, MandateSeen};
use crate::ledger::{Command, Epoch, Ledger, Micros, Now, Span, Tick};

/// Maximum sleep between passes, and so between heartbeats.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// Number of passes between audits in debug builds. An audit costs more than a pass, and corrupt
/// state usually persists for several passes.
const AUDIT_INTERVAL_PASSES: u64 = 8;
/// Audits are skipped at or above this number of requests.
const AUDIT_REQUESTS_MAX: usize = 500;

/// State of the event loop.
pub(super) struct Reconciler {
    pub(super) ledger: Ledger,
    pub(super) transport: SharedTransport,
    pub(super) executor: Executor,
    pub(super) metrics: Metrics,
    pub(super) inbox: Receiver<ReconcilerMessage>,
    /// Number of scopes that have not synced yet. The ledger makes no decisions until all have.
    pub(super) pending_scopes: usize,
    /// True once all initial lists have arrived.
    pub(super) ready: Arc<watch::Sender<bool>>,
    pub(super) stop: watch::Receiver<bool>,
    /// Updated after each pass.
    pub(super) heartbeat: Heartbeat,
    /// The permission to write. `None` if leader election is disabled.
    pub(super) mandate: Option<MandateSeen>,
    /// Publishes to the election the lowest epoch in which this controller can write every status.
    pub(super) required_epoch: watch::Sender<u64>,
    /// New terms to announce as events. Has no receiver if leader election is disabled.
    pub(super) terms: Sender<Epoch>,
    /// When the first term started.
    pub(super) leader_since: watch::Sender<Option<Instant>>,
    /// `None` if the history is disabled.
    pub(super) history: Option<HistorySender>,
}

impl Reconciler {
    /// Runs until shutdown is requested, then waits for in-flight requests.
    pub(super) async fn run(mut self) {
        let start = Instant::now();
        let mut scrapes = self.metrics.gauge_requests();
        let mut batch = Vec::with_capacity(BATCH_MAX);
        let mut passes: u64 = 0;
        self.ledger.enable_timings();
        if self.history.is_some() {
            self.ledger.enable_history();
        }

        loop {
            let wake = start + self.next_wake(start);
            batch.clear();
            tokio::select! {
                biased;
                _ = self.stop.wait_for(|stop| *stop) => break,
                received = self.inbox.recv_many(&mut batch, BATCH_MAX) => {
                    if received == 0 {
                        break;
                    }
                }
                () = mandate_changed(&mut self.mandate) => {}
                _ = scrapes.changed() => {}
                () = sleep_until(wake) => {}
            }

            let now = self.now(start);
            self.ledger
                .set_event_backlog(self.executor.has_event_backlog());
            if batch.is_empty() {
                self.ledger.handle(now, Command::Tick);
            }
            for message in batch.drain(..) {
                self.on_message(now, message);
            }

            // Read first, so that a new mandate is never used with the previous term or grace.
            let had_mandate = self.has_mandate();
            self.update_leadership(now);
            self.update_grace(now);
            // Without a mandate, a write would wait for the next one. A lease that expired during
            // an outage would then be revoked before its holder could renew it.
            if had_mandate || self.ledger.epoch().is_none() {
                while let Some(effect) = self.ledger.poll_effect() {
                    self.executor.start(effect, &self.ledger);
                }
                passes = passes.wrapping_add(1);
                self.audit(passes);
            }

            self.metrics.record_stats(&mut self.ledger);
            let has_mandate = self.has_mandate();
            self.metrics
                .update_gauges_if_requested(&self.ledger, has_mandate);
            if let Some(history) = &mut self.history {
                history.send_pass(&mut self.ledger, has_mandate, now);
            }
            self.heartbeat.beat();
        }

        if let Some(history) = self.history.take() {
            history.stop(self.now(start));
        }
        info!("shutting down: waiting for requests in flight");

        // Keep receiving responses, or their senders would block.
        let drain = self.executor.drain();
        tokio::pin!(drain);
        loop {
            self.heartbeat.beat();
            tokio::select! {
                biased;
                () = &mut drain => break,
                received = self.inbox.recv() => if received.is_none() { break },
                () = sleep(SLEEP_MAX) => {}
            }
        }
    }

    /// Returns whether this controller is currently allowed to write.
    fn has_mandate(&self) -> bool {
        self.mandate
            .as_ref()
            .is_none_or(|mandate| mandate.left().is_some())
    }

    fn on_message(&mut self, now: Now, message: ReconcilerMessage) {
        match message {
            ReconcilerMessage::Command(command) => {
                trace!(tick = now.tick.0, ?command, "received command");
                faults::hang_at(&command);
                self.ledger.handle(now, command);
            }
            ReconcilerMessage::ScopeSynced => {
                self.pending_scopes = self.pending_scopes.saturating_sub(1);
                if self.pending_scopes == 0 && !*self.ready.borrow() {
                    info!(
                        requests = self.ledger.requests_len(),
                        "initial sync of all watches complete"
                    );
                    self.ready.send_replace(true);
                }
            }
        }
    }

    /// Publishes the epoch that the ledger requires, and notifies the ledger when this controller
    /// becomes leader.
    fn update_leadership(&mut self, now: Now) {
        let required_epoch = self.ledger.epoch_needed();
        self.required_epoch.send_if_modified(|known| {
            let changed = *known != required_epoch.0;
            *known = required_epoch.0;
            changed
        });

        // Tokens are derived from the server's clock, so leading requires a reading of that clock.
        if !*self.ready.borrow() || now.server == Micros(0) {
            return;
        }

        let epoch = match &self.mandate {
            Some(mandate) => mandate.epoch().map(Epoch),
            None => Some(required_epoch),
        };
        if let Some(epoch) = epoch
            && self.ledger.epoch() < Some(epoch)
        {
            info!(epoch = epoch.0, "started reconciling as leader");
            let was_follower = self.ledger.epoch().is_none();
            self.ledger.handle(now, Command::Lead { epoch });
            if was_follower {
                self.ledger.handle(now, Command::RefreshRequests);
                self.leader_since.send_replace(Some(Instant::now()));
            }
            self.metrics
                .set_leadership(&self.ledger, self.has_mandate());
            // The announcement is best effort: skip it if the channel is full or closed.
            let _ = self.terms.try_send(epoch);
        }
    }

    /// Suspends the expiry of claims during the grace period that follows an outage.
    fn update_grace(&mut self, now: Now) {
        if let Some(left) = self.mandate.as_ref().and_then(MandateSeen::grace_left) {
            let left = Span(u64::try_from(left.as_millis()).unwrap_or(u64::MAX));
            let until = now.tick.after(left);
            self.ledger.handle(now, Command::SuspendExpiry { until });
        }
    }

    fn next_wake(&self, start: Instant) -> Duration {
        let idle = start.elapsed() + SLEEP_MAX;
        match self.ledger.poll_deadline() {
            Some(Tick(milliseconds)) => idle.min(Duration::from_millis(milliseconds)),
            None => idle,
        }
    }

    fn now(&self, start: Instant) -> Now {
        let tick = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
        // Tick 0 means "never" in some places, so start at 1. The 1 ms error is harmless.
        Now {
            tick: Tick(tick.max(1)),
            server: Micros(self.transport.server_micros()),
        }
    }

    /// In debug builds, checks the ledger's invariants every few passes. A violation is a bug and
    /// terminates the process.
    fn audit(&self, pass: u64) {
        if cfg!(debug_assertions)
            && pass.is_multiple_of(AUDIT_INTERVAL_PASSES)
            && self.ledger.requests_len() < AUDIT_REQUESTS_MAX
        {
            let violations = crate::ledger::audit::audit(&self.ledger);
            debug_assert!(violations.is_empty(), "audit: {violations:?}");
        }
    }
}

async fn mandate_changed(mandate: &mut Option<MandateSeen>) {
    match mandate {
        Some(mandate) => mandate.changed().await,
        None => std::future::pending().await,
    }
}

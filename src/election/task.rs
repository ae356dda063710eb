//! The task that drives [`decide`]: watches the Lease, executes each step and publishes the
//! mandate.
//!
//! It never polls, and wakes only on an update or at the deadline from the last decision. Its only
//! policy is the request timeout. Tested in `task_tests` with an in-memory store and a paused
//! clock.

use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, error, info, warn};

use super::decide::{Answer, Instants, Loss, Reconciler, State, Step, decide};
use super::heartbeat::Heartbeat;
use super::mandate::{Mandate, changed};
use super::record::{LeaseObject, Record};
use super::timing::{Mono, Timing};

/// Timeout for a Lease request. With a latency of three seconds, a request on a new connection
/// takes six.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// An error from a Lease request.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LeaseFailure {
    /// The Lease was concurrently modified, created or deleted.
    #[error("conflict: {0}")]
    Conflict(String),
    /// Any other error. A write may or may not have been applied.
    #[error("{0}")]
    Failed(String),
}

/// A watch event for the Lease.
#[derive(Clone, PartialEq, Debug)]
pub enum LeaseNews {
    /// A version of the Lease.
    Seen(LeaseObject),
    /// The known state may be stale (the Lease was deleted, or the watch relisted), so the Lease
    /// must be read.
    Doubt,
}

/// Storage for the election's Lease. Each call makes one request and is never retried.
#[async_trait]
pub trait LeaseStore: Send + Sync + 'static {
    /// Reads the Lease, bypassing caches.
    async fn get(&self) -> Result<Option<LeaseObject>, LeaseFailure>;
    /// Creates the Lease. Fails with a conflict if it already exists.
    async fn create(&self, record: &Record) -> Result<LeaseObject, LeaseFailure>;
    /// Replaces the Lease if it is still at the version of `base`.
    async fn replace(
        &self,
        base: &LeaseObject,
        record: &Record,
    ) -> Result<LeaseObject, LeaseFailure>;
    /// Watches the Lease. The stream should not end; if it does, the watch is restarted.
    fn watch(&self) -> BoxStream<'static, LeaseNews>;
    /// Returns the time to record in the Lease, in microseconds since the Unix epoch.
    /// Informational.
    fn wall_micros(&self) -> i64;
}

/// The identity, settings and channels of a candidate.
pub struct Candidate {
    /// The process's identity, which must be unique.
    pub identity: String,
    /// Lease duration, renew deadline and retry period.
    pub timing: Timing,
    /// True once the caches are synced, which allows the candidate to become leader.
    pub warm: watch::Receiver<bool>,
    /// Lowest epoch in which every status can be written.
    pub needed: watch::Receiver<u64>,
    /// True once the candidate must release the Lease and leave the election.
    pub leave: watch::Receiver<bool>,
    /// Indicates whether the reconciler is hung.
    pub heartbeat: Heartbeat,
    /// The channel on which the mandate is published.
    pub mandate: watch::Sender<Option<Mandate>>,
}

/// Runs the leader election: acquires and renews the Lease until the candidate loses it or leaves.
///
/// The mandate is cleared before this returns.
pub async fn stand(store: impl LeaseStore, mut candidate: Candidate) -> Loss {
    let start = Instant::now();
    let clock = || Instants {
        mono: Mono(start.elapsed()),
        wall_micros: store.wall_micros(),
    };
    let mut state = State::new(candidate.identity.clone(), candidate.timing);
    let mut updates = store.watch();
    let mut was_responsive = true;
    loop {
        let is_responsive = candidate.heartbeat.is_fresh();
        if was_responsive && !is_responsive {
            let age = candidate.heartbeat.age();
            error!(
                ?age,
                "the reconciler is hung; this process will not renew or acquire the Lease until it recovers"
            );
        }
        was_responsive = is_responsive;
        state.set_reconciler(if is_responsive {
            Reconciler::Responsive
        } else {
            Reconciler::Hung
        });
        state.need_epoch(*candidate.needed.borrow_and_update());
        if *candidate.warm.borrow_and_update() {
            state.on_caches_synced();
        }
        if *candidate.leave.borrow_and_update() {
            state.leave();
        }
        let now = clock();
        let until = match decide(now, &state) {
            Step::StandDown(loss) => {
                candidate.mandate.send_replace(None);
                return loss;
            }
            Step::Wait(until) => until,
            step => {
                let response = execute(&store, step).await;
                state.on_response(now.mono, clock().mono, response);
                publish_mandate(&candidate.mandate, &state, start);
                continue;
            }
        };
        // Treat a deadline that overflows the clock as no deadline.
        let wake = until.and_then(|Mono(until)| start.checked_add(until));
        tokio::select! {
            biased;
            update = updates.next() => match update {
                Some(LeaseNews::Seen(lease)) => state.seen(clock().mono, lease),
                Some(LeaseNews::Doubt) => state.on_watch_gap(),
                None => {
                    warn!("Lease watch ended; restarting it");
                    updates = store.watch();
                    state.on_watch_gap();
                    tokio::time::sleep(candidate.timing.retry_period).await;
                }
            },
            () = changed(&mut candidate.leave) => {}
            () = changed(&mut candidate.warm) => {}
            () = changed(&mut candidate.needed) => {}
            () = sleep_until_optional(wake) => {}
        }
    }
}

async fn sleep_until_optional(wake: Option<Instant>) {
    match wake {
        Some(wake) => sleep_until(wake).await,
        None => std::future::pending().await,
    }
}

async fn execute(store: &impl LeaseStore, step: Step) -> Answer {
    let request = async {
        match &step {
            Step::Read => store.get().await.map(Answer::Found),
            Step::Create(record) => store.create(record).await.map(Answer::Written),
            Step::Write(base, record) => store.replace(base, record).await.map(Answer::Written),
            Step::Wait(_) | Step::StandDown(_) => Ok(Answer::Failed),
        }
    };
    match timeout(REQUEST_TIMEOUT, request).await {
        Ok(Ok(response)) => response,
        Ok(Err(LeaseFailure::Conflict(message))) => {
            debug!(error = %message, "Lease was modified concurrently");
            Answer::Conflict
        }
        Ok(Err(LeaseFailure::Failed(message))) => {
            warn!(error = %message, "Lease request failed; if it was denied, grant this account \
                 get, create and update permission on the Lease");
            Answer::Failed
        }
        Err(_) => {
            warn!(timeout = ?REQUEST_TIMEOUT, "Lease request timed out");
            Answer::Failed
        }
    }
}

fn publish_mandate(mandate: &watch::Sender<Option<Mandate>>, state: &State, start: Instant) {
    let next = state.mandate().and_then(|(epoch, Mono(until))| {
        let until = start.checked_add(until)?;
        let grace_until = start.checked_add(state.grace_until().0)?;
        Some(Mandate {
            epoch,
            until,
            grace_until,
        })
    });
    let before = mandate.send_replace(next).map(|before| before.epoch);
    if let Some(next) = next
        && before != Some(next.epoch)
    {
        info!(epoch = next.epoch, "elected as leader");
    }
}

//! The task around [`decide`]: it watches the Lease, carries out steps, and publishes the mandate. It wakes up when there
//! is news, and at the moment that the last decision named. It never polls.
//!
//! The only decision here is how long a request may take. Tested in `task_tests` with a store in memory and a paused clock.

use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, error, info, warn};

use super::decide::{Answer, Instants, Loss, Mono, State, Step, decide};
use super::heartbeat::Heartbeat;
use super::mandate::{Mandate, changed};
use super::record::{LeaseObject, Record};
use super::timing::Timing;

/// How long a request about the Lease may take. If every answer takes three seconds, a request over a new connection takes
/// six.
const PATIENCE: Duration = Duration::from_secs(7);

/// How a request about the Lease failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LeaseFailure {
    /// It changed meanwhile, or was created or deleted.
    #[error("conflict: {0}")]
    Conflict(String),
    /// Anything else; it may or may not be applied.
    #[error("{0}")]
    Failed(String),
}

/// What a watch of the Lease shows.
#[derive(Clone, PartialEq, Debug)]
pub enum LeaseNews {
    /// A version of it.
    Seen(LeaseObject),
    /// The Lease may have changed in a way that the watch does not show (deleted, or listed again), so it has to be read.
    Doubt,
}

/// The one Lease of an election. Each call is one request, never repeated.
#[async_trait]
pub trait LeaseStore: Send + Sync + 'static {
    /// Reads it from the server itself.
    async fn get(&self) -> Result<Option<LeaseObject>, LeaseFailure>;
    /// Creates it; a conflict if it exists.
    async fn create(&self, record: &Record) -> Result<LeaseObject, LeaseFailure>;
    /// Replaces exactly this version of it.
    async fn replace(
        &self,
        base: &LeaseObject,
        record: &Record,
    ) -> Result<LeaseObject, LeaseFailure>;
    /// Watches it. The stream should not end; if it does, the watch is started again.
    fn watch(&self) -> BoxStream<'static, LeaseNews>;
    /// Microseconds since 1970, for people who read the Lease.
    fn wall_micros(&self) -> i64;
}

/// The identity, settings and channels of a candidate.
pub struct Candidate {
    /// Identity of the process. No two processes may have the same one.
    pub identity: String,
    /// The times of the election.
    pub timing: Timing,
    /// Its caches are complete: it may lead.
    pub warm: watch::Receiver<bool>,
    /// Least epoch with which every status can be written.
    pub needed: watch::Receiver<u64>,
    /// True once the candidate has to release the Lease and leave.
    pub leave: watch::Receiver<bool>,
    /// Shows whether its driver works or is hung.
    pub heartbeat: Heartbeat,
    /// The channel to which its mandate is sent.
    pub mandate: watch::Sender<Option<Mandate>>,
}

/// Stands for election, leads and renews, until it has lost or left. When this returns the mandate is gone.
pub async fn stand(store: impl LeaseStore, mut candidate: Candidate) -> Loss {
    let start = Instant::now();
    let clock = || Instants {
        mono: Mono(start.elapsed()),
        wall_micros: store.wall_micros(),
    };
    let mut state = State::new(candidate.identity.clone(), candidate.timing);
    let mut news = store.watch();
    let mut worked = true;
    loop {
        let works = candidate.heartbeat.is_fresh();
        if worked && !works {
            let age = candidate.heartbeat.age();
            error!(
                ?age,
                "the driver is hung: this process neither renews the Lease nor stands for election"
            );
        }
        worked = works;
        state.works(works);
        state.need_epoch(*candidate.needed.borrow_and_update());
        if *candidate.warm.borrow_and_update() {
            state.warmed();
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
                let answer = carry_out(&store, step).await;
                state.answered(now.mono, clock().mono, answer);
                show(&candidate.mandate, &state, start);
                continue;
            }
        };
        // A moment too far to be represented is as good as none.
        let wake = until.and_then(|Mono(until)| start.checked_add(until));
        tokio::select! {
            biased;
            shown = news.next() => match shown {
                Some(LeaseNews::Seen(lease)) => state.seen(clock().mono, lease),
                Some(LeaseNews::Doubt) => state.lost_sight(),
                None => {
                    warn!("the watch of the Lease ended, and is begun anew");
                    news = store.watch();
                    state.lost_sight();
                    tokio::time::sleep(candidate.timing.retry_period).await;
                }
            },
            () = changed(&mut candidate.leave) => {}
            () = changed(&mut candidate.warm) => {}
            () = changed(&mut candidate.needed) => {}
            () = sleep_or_not(wake) => {}
        }
    }
}

async fn sleep_or_not(wake: Option<Instant>) {
    match wake {
        Some(wake) => sleep_until(wake).await,
        None => std::future::pending().await,
    }
}

async fn carry_out(store: &impl LeaseStore, step: Step) -> Answer {
    let request = async {
        match &step {
            Step::Read => store.get().await.map(Answer::Found),
            Step::Create(record) => store.create(record).await.map(Answer::Written),
            Step::Write(base, record) => store.replace(base, record).await.map(Answer::Written),
            Step::Wait(_) | Step::StandDown(_) => Ok(Answer::Failed),
        }
    };
    match timeout(PATIENCE, request).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(LeaseFailure::Conflict(message))) => {
            debug!(error = %message, "the Lease changed meanwhile");
            Answer::Conflict
        }
        Ok(Err(LeaseFailure::Failed(message))) => {
            warn!(error = %message, "a request about the Lease failed; may this account get, create and update it?");
            Answer::Failed
        }
        Err(_) => {
            warn!("a request about the Lease was not answered within {PATIENCE:?}");
            Answer::Failed
        }
    }
}

fn show(mandate: &watch::Sender<Option<Mandate>>, state: &State, start: Instant) {
    let next = state.mandate().and_then(|(epoch, Mono(until))| {
        let until = start.checked_add(until)?;
        Some(Mandate { epoch, until })
    });
    let before = mandate.send_replace(next).map(|before| before.epoch);
    if let Some(next) = next
        && before != Some(next.epoch)
    {
        info!(epoch = next.epoch, "this process leads");
    }
}

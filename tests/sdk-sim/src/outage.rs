//! Seeded outages for `on_loss(Continue)` and `if_unavailable(Proceed)`.
//!
//! Both options give up the limit during an outage, so the checks are absolute: work is never lost, `Held` is never
//! reported beside another holder, calls are bypassed promptly and only during the outage, and nothing leaks.

use std::cell::Cell;
use std::time::Duration;

use sluice_client::{AcquireError, Client, IfUnavailable, LeaseState, OnLoss, random};
use sluice_sim::rng::Rng;
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::run::{Options, connect, leaked};
use crate::workload::{LEASE, Limit, Process, Workload};

const SECOND: Duration = Duration::from_secs(1);
/// How long an outage must last before a queued call proceeds.
const QUEUED_PROCEEDS_AFTER: Duration = Duration::from_secs(30);
/// The time after an outage from which limits apply again.
const RESUMES_WITHIN: Duration = Duration::from_secs(5);
/// How long the competitor of the continuing work holds the slot.
const RIVAL_WORK: Duration = Duration::from_secs(10);

/// What fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutageKind {
    /// The API server and the controller are down.
    ControlPlane,
    /// Only the controller is down.
    Controller,
    /// One client's requests are delayed until the outage ends.
    Partition,
}

impl OutageKind {
    /// Returns the longest wait of a new call that proceeds.
    fn proceeds_within(self) -> Duration {
        match self {
            Self::ControlPlane => 2 * SECOND,
            Self::Partition => 6 * SECOND,
            Self::Controller => 12 * SECOND,
        }
    }
}

/// One generated outage.
#[derive(Clone, Copy, Debug)]
pub struct Outage {
    seed: u64,
    /// What fails.
    pub kind: OutageKind,
    from: Duration,
    until: Duration,
    /// Whether the calls that proceed take from a rate limit, instead of holding a slot.
    takes: bool,
    call_timeout: Option<Duration>,
    call_interval: Duration,
    /// The `id` of the continuing work.
    id: Option<&'static str>,
    /// Whether an outage of the control plane leaves the clients' watches open but dead.
    silences_watches: bool,
}

impl Outage {
    /// Returns the outage of a seed.
    pub fn generate(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let from = Duration::from_millis(rng.between(3_000, 20_000));
        let kinds = [
            OutageKind::ControlPlane,
            OutageKind::Controller,
            OutageKind::Partition,
        ];
        let longest = rng.one_of(&[10_000, 60_000, 420_000]);
        Self {
            seed,
            kind: rng.one_of(&kinds),
            from,
            until: from + Duration::from_millis(rng.between(500, longest)),
            takes: rng.one_in(2),
            call_timeout: rng.one_of(&[None, Some(SECOND), Some(30 * SECOND)]),
            call_interval: Duration::from_millis(rng.one_of(&[100, 700, 3_000])),
            id: rng.one_of(&[None, Some("simulation")]),
            silences_watches: rng.one_in(2),
        }
    }

    /// Runs the outage, and returns the first violated guarantee.
    pub fn check(self) -> Result<(), String> {
        fastrand::seed(self.seed);
        let mut runtime = Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build();
        let deadline = self.end() + 2 * LEASE + 300 * SECOND;
        let run = async { timeout(deadline, self.run()).await };
        let finished = runtime.map_err(|error| error.to_string())?.block_on(run);
        finished.map_err(|_| "the run stalled".to_owned())?
    }

    /// Returns the time by which everything has recovered.
    fn end(self) -> Duration {
        self.until + 2 * LEASE + RIVAL_WORK + 2 * RESUMES_WITHIN
    }

    fn workload(self) -> Workload {
        let slots = |slots| Limit::Slots {
            slots,
            lock_delay: Duration::ZERO,
            named: false,
        };
        let rate = Limit::Rate {
            slots: 40,
            refill: 40,
            period: SECOND,
        };
        let partitioned = Process {
            stalled: (self.kind == OutageKind::Partition).then_some((self.from, self.until)),
            ..Process::default()
        };
        Workload {
            seed: self.seed,
            latency: Duration::from_millis(10),
            limits: vec![slots(1), if self.takes { rate } else { slots(40) }],
            processes: vec![partitioned.clone(), partitioned, Process::default()],
            ..Workload::default()
        }
    }

    async fn run(self) -> Result<(), String> {
        let (workload, run_id) = (self.workload(), random::bits());
        let cluster = Cluster::start(&workload, None);
        let processes = workload.processes.iter().enumerate();
        let connections: Vec<_> = processes
            .map(|(index, it)| Connection::new(&cluster, index, it, run_id))
            .collect();
        let client = |index: usize| connect(&connections[index], Options::default());
        let (worker, caller, rival) = (client(0)?, client(1)?, client(2)?);
        let fail = async {
            let set_refused = |is_down: bool| {
                let is_refused = is_down && self.kind == OutageKind::ControlPlane;
                connections.iter().for_each(|it| it.set_refused(is_refused));
            };
            if self.kind != OutageKind::Partition {
                cluster.sleep_until(self.from).await;
                cluster.kill_controller();
                set_refused(true);
                if self.kind == OutageKind::ControlPlane && self.silences_watches {
                    connections.iter().for_each(|it| it.silence_watches());
                }
                cluster.sleep_until(self.until).await;
                set_refused(false);
                cluster.start_controller(&workload, None);
            }
            Ok(())
        };
        let rival_holds = Cell::new(false);
        futures::try_join!(
            fail,
            self.continue_work(&cluster, &worker, &rival_holds),
            compete(&rival, &rival_holds),
            self.call(&cluster, &caller),
            self.wait_for_full_limit(&cluster, &caller),
        )?;
        match leaked(&cluster, &workload).await {
            leaked if leaked.is_empty() => Ok(()),
            leaked => Err(format!("leaked {leaked:?}")),
        }
    }

    /// Holds the only slot of the first limit throughout the outage.
    async fn continue_work(
        self,
        cluster: &Cluster,
        client: &Client,
        rival_holds: &Cell<bool>,
    ) -> Result<(), String> {
        let mut request = client
            .concurrency(Workload::name(0))
            .on_loss(OnLoss::Continue);
        if let Some(id) = self.id {
            request = request.id(id).timeout(10 * SECOND);
        }
        let slots = request.acquire().await.map_err(|error| error.to_string())?;
        let first_uid = slots.uid();
        while cluster.elapsed() < self.end() {
            let now = cluster.elapsed();
            slots
                .check()
                .map_err(|loss| format!("the work was lost at {now:?}: {loss}"))?;
            if slots.state() == LeaseState::Held && rival_holds.get() {
                return Err(format!(
                    "the state is Held beside another holder at {now:?}"
                ));
            }
            sleep(SECOND / 4).await;
        }
        if slots.state() != LeaseState::Held {
            return Err("the work was not counted again".to_owned());
        }
        // A new leader restarts every lease.
        if self.kind != OutageKind::Partition && slots.uid() != first_uid {
            return Err("the work lost its claim, although it was still granted".to_owned());
        }
        slots.release().await.map_err(|error| error.to_string())
    }

    /// Calls the second limit, which is never full.
    async fn call(self, cluster: &Cluster, client: &Client) -> Result<(), String> {
        let mut slow_calls = 0;
        sleep(SECOND).await;
        while cluster.elapsed() < self.end() {
            let started = cluster.elapsed();
            let is_bypassed = self.call_once(client).await;
            let is_bypassed =
                is_bypassed.map_err(|error| format!("the call at {started:?} failed: {error}"))?;
            let (now, waited) = (cluster.elapsed(), cluster.elapsed().saturating_sub(started));
            slow_calls += u32::from(is_bypassed && !waited.is_zero());
            let allowed = if is_bypassed {
                self.kind.proceeds_within()
            } else {
                RESUMES_WITHIN + self.kind.proceeds_within().saturating_sub(2 * SECOND)
            };
            if waited > allowed || slow_calls > 1 {
                return Err(format!("the call at {started:?} waited {waited:?}"));
            }
            if is_bypassed && !(self.from..self.until + RESUMES_WITHIN).contains(&now) {
                return Err(format!("a call was bypassed at {now:?}"));
            }
            sleep(self.call_interval).await;
        }
        Ok(())
    }

    /// Returns whether the call proceeded without slots.
    async fn call_once(self, client: &Client) -> Result<bool, AcquireError> {
        let (key, time) = (
            Workload::name(1),
            self.call_timeout.unwrap_or(3_600 * SECOND),
        );
        if self.takes {
            let take = client
                .rate_limit(key)
                .if_unavailable(IfUnavailable::Proceed);
            take.timeout(time).acquire().await?;
            return Ok(client.health() != sluice_client::Health::Healthy);
        }
        let request = client
            .concurrency(key)
            .if_unavailable(IfUnavailable::Proceed);
        Ok(request.timeout(time).acquire().await?.is_bypassed())
    }

    /// Waits for the first limit, which is full, so that only the outage can let the call proceed.
    async fn wait_for_full_limit(self, cluster: &Cluster, client: &Client) -> Result<(), String> {
        sleep(2 * SECOND).await;
        let request = client
            .concurrency(Workload::name(0))
            .if_unavailable(IfUnavailable::Proceed);
        let left = (self.from + QUEUED_PROCEEDS_AFTER + 2 * RESUMES_WITHIN)
            .saturating_sub(cluster.elapsed());
        let result = timeout(left, request.acquire()).await;
        let now = cluster.elapsed();
        match result {
            Ok(Ok(slots))
                if now < self.from
                    || slots.is_bypassed() && now + SECOND < self.from + QUEUED_PROCEEDS_AFTER =>
            {
                Err(format!("a full limit was bypassed at {now:?}"))
            }
            Ok(Err(error)) => Err(format!("the waiting call failed: {error}")),
            Err(_) if now < self.until => Err("the waiting call did not proceed".to_owned()),
            Ok(Ok(_)) | Err(_) => Ok(()),
        }
    }
}

/// Waits for the slot of the continuing work, and holds it for a while.
async fn compete(client: &Client, holds: &Cell<bool>) -> Result<(), String> {
    sleep(SECOND).await;
    let slots = client
        .concurrency(Workload::name(0))
        .own_claim()
        .acquire()
        .await;
    let slots = slots.map_err(|error| format!("the rival failed: {error}"))?;
    holds.set(true);
    sleep(RIVAL_WORK).await;
    holds.set(false);
    slots.release().await.map_err(|error| error.to_string())
}

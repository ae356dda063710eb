//! Pairs of request options under conditions that resemble an outage, but are none.
//!
//! No call may proceed without slots, lose its slots or wait indefinitely, whatever its options.

use std::cell::Cell;
use std::time::Duration;

use futures::future::try_join_all;
use sluice_client::{AcquireError, Client, IfUnavailable, OnLoss, Request, random};
use sluice_sim::rng::Rng;
use tokio::runtime::Builder;
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::connection::{Connection, Degradation};
use crate::run::{Options, connect, leaked};
use crate::workload::{Limit, Process, Workload};

const SECOND: Duration = Duration::from_secs(1);
const SLOTS: u32 = 2;
const CALLS: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Failover,
    SlowLink,
    DroppedConnections,
    Throttling,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallOption {
    Proceed,
    Continue,
    Id,
    OnlyLatest,
    OwnClaim,
    MaxHold,
    Priority,
    ShortTimeout,
    LongTimeout,
    TryOnce,
    Retries,
}

impl CallOption {
    const ALL: [Self; 11] = [
        Self::Proceed,
        Self::Continue,
        Self::Id,
        Self::OnlyLatest,
        Self::OwnClaim,
        Self::MaxHold,
        Self::Priority,
        Self::ShortTimeout,
        Self::LongTimeout,
        Self::TryOnce,
        Self::Retries,
    ];

    fn apply(self, request: Request, call: usize) -> Request {
        match self {
            Self::Proceed => request.if_unavailable(IfUnavailable::Proceed),
            Self::Continue => request.on_loss(OnLoss::Continue),
            Self::Id => request.id(format!("call-{call}")),
            Self::OnlyLatest => request.only_latest(format!("group-{call}")),
            Self::OwnClaim => request.own_claim(),
            Self::MaxHold => request.max_hold(60 * SECOND),
            Self::Priority => request.priority(-1),
            Self::ShortTimeout => request.timeout(SECOND),
            Self::LongTimeout => request.timeout(500 * SECOND),
            Self::TryOnce => request.timeout(Duration::ZERO),
            Self::Retries => request.max_retries(3),
        }
    }

    fn may_give_up(self) -> bool {
        matches!(self, Self::ShortTimeout | Self::TryOnce | Self::Retries)
    }
}

/// One pair of options under one condition.
#[derive(Clone, Copy, Debug)]
pub struct Disturbance {
    seed: u64,
    condition: Condition,
    options: [CallOption; 2],
}

impl Disturbance {
    /// Returns every combination. The seed determines the timing.
    pub fn all(seed: u64) -> Vec<Self> {
        let conditions = [
            Condition::Failover,
            Condition::SlowLink,
            Condition::DroppedConnections,
            Condition::Throttling,
        ];
        let mut all = Vec::new();
        for (index, first) in CallOption::ALL.into_iter().enumerate() {
            for second in CallOption::ALL.into_iter().skip(index) {
                all.extend(conditions.map(|condition| Self {
                    seed,
                    condition,
                    options: [first, second],
                }));
            }
        }
        all
    }

    /// Runs the calls, and returns the first violated guarantee.
    pub fn check(self) -> Result<(), String> {
        fastrand::seed(self.seed);
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build();
        let run = async { timeout(300 * SECOND, self.run()).await };
        let finished = runtime.map_err(|error| error.to_string())?.block_on(run);
        finished.map_err(|_| "the run stalled".to_owned())?
    }

    async fn run(self) -> Result<(), String> {
        let workload = Workload {
            seed: self.seed,
            latency: Duration::from_millis(10),
            limits: vec![Limit::Slots {
                slots: SLOTS,
                lock_delay: Duration::ZERO,
                named: false,
            }],
            ..Workload::default()
        };
        let cluster = Cluster::start(&workload, None);
        let connection = Connection::new(&cluster, 0, &Process::default(), random::bits());
        let client = connect(&connection, Options::default())?;
        let (mut rng, running) = (Rng::new(self.seed), Cell::new(0));
        let mut time = |most| Duration::from_millis(rng.between(500, most));
        let disturbance = self.disturb(&cluster, &workload, &connection, time(6_000));
        let calls =
            (0..CALLS).map(|it| self.call(&client, it, (time(12_000), time(12_000)), &running));
        futures::join!(disturbance, try_join_all(calls)).1?;
        match leaked(&cluster, &workload).await {
            leaked if leaked.is_empty() => Ok(()),
            leaked => Err(format!("leaked {leaked:?}")),
        }
    }

    async fn disturb(
        self,
        cluster: &Cluster,
        workload: &Workload,
        connection: &Connection,
        from: Duration,
    ) {
        sleep(from).await;
        match self.condition {
            Condition::Failover => {
                cluster.kill_controller();
                sleep(5 * SECOND).await;
                cluster.start_controller(workload, None);
            }
            Condition::SlowLink => {
                // A new connection takes three round trips.
                connection.degradation().delay = Duration::from_millis(1_800);
                sleep(2 * SECOND).await;
                connection.degradation().delay = Duration::from_millis(600);
                return;
            }
            Condition::DroppedConnections => {
                connection.silence_watches();
                // The transport repeats a request after a second, and then replaces its pool.
                connection.degradation().delay = SECOND;
                sleep(3 * SECOND).await;
            }
            Condition::Throttling => {
                connection.degradation().retry_after = Some(2 * SECOND);
                sleep(6 * SECOND).await;
            }
        }
        *connection.degradation() = Degradation::default();
    }

    async fn call(
        self,
        client: &Client,
        call: usize,
        (arrival, work): (Duration, Duration),
        running: &Cell<u32>,
    ) -> Result<(), String> {
        sleep(arrival).await;
        let [first, second] = self.options;
        let request = first.apply(client.concurrency(Workload::name(0)), call);
        let may_give_up = first.may_give_up() || second.may_give_up();
        let slots = match second.apply(request, call).acquire().await {
            Err(AcquireError::Timeout { .. } | AcquireError::Unavailable(_)) if may_give_up => {
                return Ok(());
            }
            result => result.map_err(|error| format!("call {call} failed: {error}"))?,
        };
        if slots.is_bypassed() || running.replace(running.get() + 1) >= SLOTS {
            return Err(format!("call {call} exceeded the limit"));
        }
        sleep(work).await;
        slots
            .check()
            .map_err(|loss| format!("call {call} was stopped: {loss}"))?;
        running.set(running.get() - 1);
        slots.release().await.map_err(|error| error.to_string())
    }
}

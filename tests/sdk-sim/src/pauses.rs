//! Checks the leader election and the documented timers on an API server that pauses.
//!
//! Assumes that a pause affects every replica and client alike, and that watches survive it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;
use sluice::api::names;
use sluice::ledger::{FamilySpec, LOCK_SLOTS, LimitKey, LimitKind, LimitSpec, Span, Uid};
use sluice_client::{OnLoss, random};
use sluice_sim::rng::Rng;
use sluice_sim::server::{Pod, Server, Writer};
use tokio::runtime::Builder;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::impairment::Impairment;
use crate::limit_spec::NAMESPACE;
use crate::run::{Options, connect};
use crate::workload::{Limit, Process, Workload};

const SECOND: Duration = Duration::from_secs(1);
const RUN_FOR: Duration = Duration::from_secs(260);
/// The documented pause of grants after the leader fails.
const FAILOVER: Duration = Duration::from_secs(5);
/// Covers the writes that start and end a timer, and the polling for its result.
const MARGIN: Duration = Duration::from_secs(2);

/// The controllers of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replicas {
    /// A leader without a standby.
    One,
    /// A leader and a standby.
    Two,
    /// A standby, and a leader that is killed while the timers are running.
    LeaderKilled,
}

/// One run. The seed selects the length of the timers, and their offset from the pauses.
#[derive(Clone, Copy, Debug)]
pub struct PauseRun {
    /// The seed.
    pub seed: u64,
    /// What the API server does.
    pub impairment: Impairment,
    /// The controllers.
    pub replicas: Replicas,
}

/// A documented timer. Each has its own limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Lease,
    MaxHold,
    Startup,
    Terminating,
    IdleLock,
    IdleWorker,
}

impl PauseRun {
    /// Executes the run, and returns the first violated guarantee.
    pub fn check(self) -> Result<(), String> {
        fastrand::seed(self.seed);
        let mut runtime = Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build();
        runtime
            .map_err(|error| error.to_string())?
            .block_on(self.run())
    }

    fn workload(self) -> Workload {
        let slots = Limit::Slots {
            slots: 1,
            lock_delay: Duration::ZERO,
            named: false,
        };
        let rate = Limit::Rate {
            slots: 10,
            refill: 10,
            period: SECOND,
        };
        Workload {
            seed: self.seed,
            latency: Duration::from_millis(10),
            limits: vec![slots, rate],
            ..Workload::default()
        }
    }

    async fn run(self) -> Result<(), String> {
        let mut rng = Rng::new(self.seed);
        let workload = self.workload();
        let cluster = Cluster::start(&workload, None);
        cluster.kill_controller();
        sleep(Duration::from_millis(rng.between(0, 5_000))).await;
        let leader = cluster.start_replica(&workload, "first");
        sleep(SECOND).await;
        if self.replicas != Replicas::One {
            cluster.start_replica(&workload, "second");
        }

        let connection = Connection::new(&cluster, 0, &Process::default(), random::bits());
        let client = connect(&connection, Options::default())?;
        let request = client
            .concurrency(Workload::name(0))
            .on_loss(OnLoss::Continue);
        let slots = request.acquire().await.map_err(|it| it.to_string())?;
        let renewed_claim = slots.uid();
        client.back_off(Workload::name(1), 2 * RUN_FOR);
        sleep(SECOND).await;
        let suspended =
            cluster.with(|it| create_pod(it, names::RATE_LIMITS, &Workload::name(1)))?;

        let timeout = Duration::from_secs(rng.between(30, 160));
        let kill_at = cluster.elapsed() + timeout - Duration::from_millis(rng.between(0, 20_000));
        let timers = start_timers(&cluster, timeout).await?;
        let pod_lists = cluster.pod_lists();
        cluster.set_impairment(self.impairment);
        let kill = async {
            if self.replicas == Replicas::LeaderKilled {
                cluster.sleep_until(kill_at).await;
                leader.abort();
            }
        };
        let (fired, ()) = tokio::join!(self.check_timers(&cluster, timers), kill);
        cluster.sleep_until(RUN_FOR).await;

        self.check_leader(&cluster, pod_lists).await?;
        if slots.uid() != renewed_claim {
            return Err("a claim that kept renewing was revoked".to_owned());
        }
        if !cluster.with(|server| server.is_gated(&suspended)) {
            return Err("a pod started during a back-off".to_owned());
        }
        fired
    }

    /// Waits until every timer has fired. `pending` has the time at which each is due.
    async fn check_timers(
        self,
        cluster: &Cluster,
        mut pending: BTreeMap<Timer, Duration>,
    ) -> Result<(), String> {
        let mut late_max = 2 * self.impairment.longest_delay() + MARGIN;
        if self.replicas == Replicas::LeaderKilled {
            // A pause can double the standby's wait, and the grace is as long as the whole gap.
            late_max = 2 * (late_max + FAILOVER);
        }

        while !pending.is_empty() {
            let now = cluster.elapsed();
            for (timer, due) in pending.clone() {
                let has_fired = cluster.with(|server| timer.has_fired(server));
                if has_fired && now < due || now > due + late_max {
                    return Err(format!(
                        "{timer:?} is due at {due:?}; fired at {now:?}: {has_fired}"
                    ));
                }
                if has_fired {
                    pending.remove(&timer);
                }
            }
            sleep(SECOND / 4).await;
        }
        Ok(())
    }

    async fn check_leader(self, cluster: &Cluster, pod_lists: usize) -> Result<(), String> {
        // After a new term, a new limit would need another list.
        cluster
            .with(|server| server.create_limit(&key(LimitKind::Limit, "new"), LimitSpec::new(1)));
        sleep(5 * SECOND).await;

        let record = cluster.with(|server| server.lease().map(|it| it.record.clone()));
        let record = record.unwrap_or_default();
        let further_lists = cluster.pod_lists() - pod_lists;
        let is_expected = match self.replicas {
            Replicas::LeaderKilled => record.holder == "second",
            Replicas::One | Replicas::Two => record.epoch == 1 && further_lists == 0,
        };
        if !is_expected {
            return Err(format!("{record:?} after {further_lists} further lists"));
        }
        Ok(())
    }
}

/// Starts every timer with this timeout, and returns the earliest time at which each may fire.
async fn start_timers(
    cluster: &Cluster,
    timeout: Duration,
) -> Result<BTreeMap<Timer, Duration>, String> {
    let mut due = BTreeMap::new();
    for timer in Timer::ALL {
        due.insert(timer, cluster.elapsed() + timeout);
        cluster.with(|server| server.create_limit(&timer.key(), timer.spec(timeout)));
        timer.start(cluster, timeout).await?;
    }
    // The controller allows a twentieth of a lease for clock drift.
    due.entry(Timer::Lease).and_modify(|it| *it += timeout / 20);
    Ok(due)
}

impl Timer {
    const ALL: [Self; 6] = [
        Self::Lease,
        Self::MaxHold,
        Self::Startup,
        Self::Terminating,
        Self::IdleLock,
        Self::IdleWorker,
    ];

    fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    fn key(self) -> LimitKey {
        if self == Self::IdleLock {
            return key(LimitKind::Lock, &self.name());
        }
        key(LimitKind::Limit, &self.name())
    }

    fn spec(self, timeout: Duration) -> LimitSpec {
        let timeout = Span::seconds(timeout.as_secs());
        let mut spec = LimitSpec::new(1);
        match self {
            Self::Lease | Self::MaxHold => {}
            Self::Startup => spec.startup_timeout = Some(timeout),
            Self::Terminating => spec.terminating_timeout = Some(timeout),
            Self::IdleLock => {
                spec.capacity = LOCK_SLOTS;
                spec.idle = Some(timeout);
            }
            Self::IdleWorker => {
                spec.family = Some(FamilySpec {
                    label: "worker".into(),
                    overrides: BTreeMap::new(),
                    paused: Default::default(),
                    workers_max: 1,
                    idle: timeout,
                });
            }
        }
        spec
    }

    async fn start(self, cluster: &Cluster, timeout: Duration) -> Result<(), String> {
        let name = self.name();
        let seconds = timeout.as_secs();
        let slots = match self {
            Self::IdleLock => return Ok(()),
            Self::Lease => return create_claim(cluster, &name, seconds, None).await,
            Self::MaxHold => return create_claim(cluster, &name, 3_600, Some(seconds)).await,
            Self::Startup | Self::Terminating => name,
            Self::IdleWorker => format!("{name}:a"),
        };

        let pod = cluster.with(|server| create_pod(server, names::SLOTS, &slots))?;
        sleep(SECOND / 2).await;
        if self == Self::Terminating {
            cluster
                .with(|server| server.edit_pod_as_node(&pod, |it| it.node = Some("lost".into())));
        }
        if self != Self::Startup {
            cluster.with(|server| server.delete_pod(&pod));
        }
        Ok(())
    }

    fn has_fired(self, server: &Server) -> bool {
        match self {
            Self::Lease | Self::MaxHold => {
                let claim = server.claim_at(&NAMESPACE.into(), &self.name().into());
                !claim.is_some_and(|it| it.claim.is_granted())
            }
            Self::Startup | Self::Terminating => {
                let status = server.limit(&self.key()).and_then(|it| it.status.read());
                status.is_none_or(|it| it.leases.is_empty())
            }
            Self::IdleLock => server.limit(&self.key()).is_none(),
            Self::IdleWorker => server.limit(&self.key().child(&"a".into())).is_none(),
        }
    }
}

fn key(kind: LimitKind, name: &str) -> LimitKey {
    LimitKey::new(kind, NAMESPACE.into(), name.into())
}

fn create_pod(server: &mut Server, annotation: &str, request: &str) -> Result<Uid, String> {
    let mut pod = Pod::new(NAMESPACE.into(), request.replace(':', "-").into());
    pod.annotate(annotation, request);
    server
        .create_pod(pod, false)
        .ok_or_else(|| format!("failed to create a pod for {request}"))
}

/// Creates a claim that is never renewed, and leaves time for its grant.
async fn create_claim(
    cluster: &Cluster,
    limit: &str,
    lease_seconds: u64,
    max_hold_seconds: Option<u64>,
) -> Result<(), String> {
    let spec = json!({
        "slots": [{"limit": limit}],
        "leaseDurationSeconds": lease_seconds,
        "maxHoldSeconds": max_hold_seconds,
    });
    let spec = serde_json::from_value(spec).map_err(|error| error.to_string())?;
    let created = cluster.with(|server| {
        server.create_claim(Writer::Holder(1), &NAMESPACE.into(), &limit.into(), &spec)
    });
    created.map_err(|error| error.to_string())?;
    sleep(SECOND / 2).await;
    Ok(())
}

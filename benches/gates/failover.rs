//! Part `failover`: failover between two controllers. The leader is killed or stopped while many pods wait and hold slots.
//!
//! Measured from the signal to the first gate that the next leader opens, and after SIGKILL also from the moment when the
//! Lease expires. The slot for this gate is added only after the old leader has exited, so that the old leader cannot
//! grant it. The time includes everything that a new leader reads before it grants.

use std::time::{Duration, Instant};

use super::Result;
use super::cluster::BenchCluster;
use super::controller::Controller;
use super::lease::LeaseWatch;
use super::observer::Observer;
use super::report::{Goal, Report, median};

const WAITING: usize = 10_000;
/// Pods that hold slots: a status fits 1,000 leases, and each takeover adds one.
const HOLDING: usize = 990;
/// Takeovers per signal.
const ROUNDS: usize = 3;
/// The default duration of a lease, and the extra time allowed for a takeover.
const LEASE_SECONDS: f64 = 3.0;
const BEYOND_SECONDS: f64 = 2.0;
/// Time allowed for the first grant after the Lease expires.
const AFTER_LEASE_SECONDS: f64 = 0.3;
/// Live reads of pods that a takeover may cost: one for each holder whose state is unknown, and here there is none.
const READS_MAX: f64 = 10.0;

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let namespace = cluster.plane.namespace("takeover").await?;
    let mut leader = Controller::start_candidate(cluster, &namespace)?;
    leader.leads().await?;
    let mut slots = HOLDING;
    cluster.create_limit(&namespace, slots).await?;
    let created = cluster.create_pods(&namespace, WAITING + HOLDING).await?;
    leader.waits_for(WAITING).await?;
    let mut follower = Controller::start_candidate(cluster, &namespace)?;
    follower.ready().await?;
    for (signal, goal) in [
        ("SIGKILL", LEASE_SECONDS + BEYOND_SECONDS),
        ("SIGTERM", BEYOND_SECONDS),
    ] {
        let mut took = Vec::new();
        let mut reads = Vec::new();
        let mut after_lease = Vec::new();
        for _ in 0..ROUNDS {
            let before = pod_reads(cluster).await?;
            let lease = LeaseWatch::start(cluster, &namespace).await?;
            // The leader renews once per second.
            tokio::time::sleep(Duration::from_secs(2)).await;
            let mut observer = Observer::start(cluster, &namespace).await?;
            let start = Instant::now();
            match signal {
                "SIGKILL" => leader.kill().await?,
                _ => leader.stop().await?,
            }
            slots += 1;
            cluster.resize(&namespace, slots).await?;
            let first = observer.next().await?.at;
            took.push((first - start).as_secs_f64());
            if signal == "SIGKILL" {
                after_lease.push((first - lease.expired_at()?).as_secs_f64());
            }
            leader = follower;
            leader.leads().await?;
            follower = Controller::start_candidate(cluster, &namespace)?;
            follower.ready().await?;
            // By then, the new leader renews its Lease regularly, as in normal operation.
            tokio::time::sleep(Duration::from_secs(3)).await;
            reads.push((pod_reads(cluster).await? - before) as f64);
        }
        let what = format!("{WAITING} waiting, {HOLDING} holding: {signal} to first grant");
        let most = took.iter().copied().fold(0.0, f64::max);
        report.add(format!("{what}, p50"), median(took), "s", Goal::None);
        report.add(format!("{what}, max"), most, "s", Goal::AtMost(goal));
        if signal == "SIGKILL" {
            let goal = Goal::AtMost(AFTER_LEASE_SECONDS);
            let what = format!("{signal}: Lease expiry to first grant, p50");
            report.add(what, median(after_lease), "s", goal);
        }
        let most = reads.iter().copied().fold(0.0, f64::max);
        let what = format!("{signal}: live reads of pods by the next leader, max");
        report.add(what, most, "", Goal::AtMost(READS_MAX));
    }
    follower.kill().await?;
    leader.kill().await?;
    cluster.delete_pods(&namespace, created).await
}

/// Reads of single pods that the API server has served; only the controllers send any.
async fn pod_reads(cluster: &BenchCluster) -> Result<u64> {
    let requests = cluster.plane.api_requests().await?;
    let counts = requests
        .iter()
        .filter(|(kind, _)| kind.verb == "GET" && kind.resource == "pods");
    Ok(counts.map(|(_, count)| count).sum())
}

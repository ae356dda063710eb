//! Part `throughput`, the other half: how many writes a grant costs, by the API server's own count.
//!
//! Counts every write to pods, limits, locks and events from the creation of the first pod until writes stop, minus the
//! benchmark's own. The controller does not have permission to write anything else.

use std::time::Duration;

use super::Result;
use super::cluster::BenchCluster;
use super::controller::Controller;
use super::observer::Observer;
use super::report::{Goal, Report};

const PODS: usize = 1_000;
/// Kinds of objects that the controller may write.
const RESOURCES: &[&str] = &["pods", "concurrencylimits", "locks", "events"];

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    for (what, events, goal) in [("without events", false, 1.1), ("with events", true, 1.3)] {
        let writes = limit_first(cluster, events).await?;
        let what = format!("(b) writes per grant, {what}");
        report.add(what, writes, "", Goal::AtMost(goal));
    }
    let late = pods_first(cluster).await?;
    let what = "(b) writes per grant, limit after its pods";
    report.add(what, late, "", Goal::AtMost(2.1));
    Ok(())
}

/// The limit exists first. Its pods are created and wait for three seconds, and then slots open.
async fn limit_first(cluster: &BenchCluster, events: bool) -> Result<f64> {
    let namespace = cluster.plane.namespace("writes").await?;
    let controller = Controller::start(cluster, &namespace, events).await?;
    cluster.create_limit(&namespace, 0).await?;
    cluster.wait_for_no_writes(RESOURCES).await?;
    let mut observer = Observer::start(cluster, &namespace).await?;
    let before = cluster.writes(RESOURCES).await?;
    let pods = cluster.create_pods(&namespace, PODS).await?;
    controller.waits_for(PODS).await?;
    // A waiting pod gets an event after two seconds.
    tokio::time::sleep(Duration::from_secs(3)).await;
    cluster.resize(&namespace, PODS).await?;
    observer.next_many(PODS).await?;
    let after = cluster.wait_for_no_writes(RESOURCES).await?;
    let own = PODS as u64 + 1;
    controller.kill().await?;
    cluster.delete_pods(&namespace, pods).await?;
    Ok((after - before - own) as f64 / PODS as f64)
}

/// The pods exist before the limit. So the controller first raises the attempt of each pod, in case an earlier limit of
/// that name has a grant in flight.
async fn pods_first(cluster: &BenchCluster) -> Result<f64> {
    let namespace = cluster.plane.namespace("writes").await?;
    let controller = Controller::start(cluster, &namespace, false).await?;
    let pods = cluster.create_pods(&namespace, PODS).await?;
    let mut observer = Observer::start(cluster, &namespace).await?;
    let before = cluster.wait_for_no_writes(RESOURCES).await?;
    cluster.create_limit(&namespace, PODS).await?;
    observer.next_many(PODS).await?;
    let after = cluster.wait_for_no_writes(RESOURCES).await?;
    controller.kill().await?;
    cluster.delete_pods(&namespace, pods).await?;
    Ok((after - before - 1) as f64 / PODS as f64)
}

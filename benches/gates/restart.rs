//! Part `restart`: restart time and memory use of a controller that is killed while many pods are waiting.

use std::time::Instant;

use super::Result;
use super::cluster::BenchCluster;
use super::controller::Controller;
use super::observer::Observer;
use super::report::{Goal, Report, median};

/// Waiting pods, and the goal for the controller's peak memory in MiB.
const FEW: (usize, f64) = (1_000, 60.0);
const MANY: (usize, f64) = (10_000, 200.0);
const RESTARTS: usize = 5;
const FIRST_GRANT_SECONDS: f64 = 5.0;

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    for (pods, memory) in [FEW, MANY] {
        restart(cluster, report, pods, memory).await?;
    }
    Ok(())
}

async fn restart(
    cluster: &BenchCluster,
    report: &mut Report,
    pods: usize,
    memory: f64,
) -> Result<()> {
    let namespace = cluster.plane.namespace("restart").await?;
    let mut controller = Controller::start(cluster, &namespace, true).await?;
    cluster.create_limit(&namespace, 0).await?;
    let created = cluster.create_pods(&namespace, pods).await?;
    controller.waits_for(pods).await?;
    let (_, grown) = controller.memory()?;
    let mut first_grants = Vec::new();
    let mut most = grown;
    for restart in 1..=RESTARTS {
        controller.kill().await?;
        // Add a slot while no controller is running to grant it.
        cluster.resize(&namespace, restart).await?;
        let mut observer = Observer::start(cluster, &namespace).await?;
        let start = Instant::now();
        controller = Controller::spawn(cluster, &namespace, true)?;
        let first = observer.next().await?.at;
        first_grants.push((first - start).as_secs_f64());
        controller.waits_for(pods - restart).await?;
        most = most.max(controller.memory()?.1);
    }
    let mut report = report.about(format!("{pods} waiting: "));
    let goal = Goal::AtMost(FIRST_GRANT_SECONDS);
    report.add("start to first grant, p50", median(first_grants), "s", goal);
    report.note("idle memory", controller.memory()?.0, "MiB");
    report.add("peak memory", most, "MiB", Goal::AtMost(memory));
    controller.kill().await?;
    cluster.delete_pods(&namespace, created).await
}

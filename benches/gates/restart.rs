//! Part (d): restart time and memory use of a controller that is killed while many pods are waiting.

use std::time::Instant;

use super::Result;
use super::controller::Controller;
use super::observer::Observer;
use super::report::{Goal, Report, median};
use super::stage::Stage;

/// Waiting pods, and the goal for the controller's peak memory in MiB.
const FEW: (usize, f64) = (1_000, 60.0);
const MANY: (usize, f64) = (10_000, 200.0);
const RESTARTS: usize = 5;
const FIRST_GRANT_SECONDS: f64 = 5.0;

pub(super) async fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    for (pods, memory) in [FEW, MANY] {
        restart(stage, report, pods, memory).await?;
    }
    Ok(())
}

async fn restart(stage: &Stage, report: &mut Report, pods: usize, memory: f64) -> Result<()> {
    let namespace = stage.plane.namespace("restart").await?;
    let mut controller = Controller::start(stage, &namespace, true).await?;
    stage.create_limit(&namespace, 0).await?;
    let created = stage.create_pods(&namespace, pods).await?;
    controller.waits_for(pods).await?;
    let (_, grown) = controller.memory()?;
    let mut first_grants = Vec::new();
    let mut most = grown;
    for restart in 1..=RESTARTS {
        controller.kill().await?;
        // Add a slot while no controller is running to grant it.
        stage.resize(&namespace, restart).await?;
        let mut observer = Observer::start(stage, &namespace).await?;
        let start = Instant::now();
        controller = Controller::spawn(stage, &namespace, true)?;
        let first = observer.next().await?.at;
        first_grants.push((first - start).as_secs_f64());
        controller.waits_for(pods - restart).await?;
        most = most.max(controller.memory()?.1);
    }
    let mut report = report.about(format!("(d) {pods} waiting: "));
    let goal = Goal::AtMost(FIRST_GRANT_SECONDS);
    report.add("start to first grant, p50", median(first_grants), "s", goal);
    report.note("idle memory", controller.memory()?.0, "MiB");
    report.add("peak memory", most, "MiB", Goal::AtMost(memory));
    controller.kill().await?;
    stage.delete_pods(&namespace, created).await
}

//! Part (r): the cost of an idle controller, whose watches reconnect every few seconds.

use std::time::Duration;

use super::Result;
use super::controller::Controller;
use super::report::Report;
use super::stage::Stage;

const DURATION: Duration = Duration::from_secs(25);

pub(super) async fn run(stage: &Stage, report: &mut Report) -> Result<()> {
    let mut namespaces = Vec::new();
    for _ in 0..50 {
        namespaces.push(stage.plane.namespace("idle").await?);
    }
    let [baseline, ..] = measure(stage, None).await?;
    report
        .about("(r) no controller: ")
        .note("API server CPU", baseline * 100.0, "%");
    // A cluster-wide controller has as many watches as one that serves a single namespace.
    for count in [1, namespaces.len()] {
        let flags = ["--leader-elect=false"];
        let controller = Controller::launch(stage, &namespaces[..count].join(","), &flags)?;
        controller.ready().await?;
        let [server, own, watches] = measure(stage, Some(&controller)).await?;
        let mut report = report.about(format!("(r) {count} namespaces: "));
        report.note("API server CPU", server * 100.0, "%");
        report.note(
            "API server CPU / without a controller",
            server / baseline,
            "",
        );
        report.note("controller CPU", own * 100.0, "%");
        report.note("watch requests per second", watches, "");
        controller.kill().await?;
    }
    Ok(())
}

/// Returns the CPU seconds of the API server and the controller, and the watches, per second.
async fn measure(stage: &Stage, controller: Option<&Controller>) -> Result<[f64; 3]> {
    let watches = async || -> Result<f64> {
        let requests = stage.plane.api_requests().await?.into_iter();
        Ok(requests
            .filter(|it| it.0.verb == "WATCH")
            .map(|it| it.1 as f64)
            .sum())
    };
    let cpu = || -> Result<[f64; 2]> {
        Ok([
            stage.server_cpu_seconds()?,
            controller.map_or(Ok(0.0), Controller::cpu_seconds)?,
        ])
    };
    // The first watches end only after their timeout.
    tokio::time::sleep(Duration::from_secs(9)).await;
    // Reading the metrics costs CPU time, so it stays outside the measured interval.
    let (count, before) = (watches().await?, cpu()?);
    tokio::time::sleep(DURATION).await;
    let after = cpu()?;
    let totals = [
        after[0] - before[0],
        after[1] - before[1],
        watches().await? - count,
    ];
    Ok(totals.map(|it| it / DURATION.as_secs_f64()))
}

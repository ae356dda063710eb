//! Part `idle`: the cost of an idle controller, whose watches reconnect periodically.

use std::time::Duration;

use super::Result;
use super::cluster::BenchCluster;
use super::controller::Controller;
use super::report::Report;

/// The measured interval. The API server counts a watch when it ends, so the interval must span the
/// end of every watch.
#[derive(Clone, Copy)]
struct Window {
    delay: Duration,
    duration: Duration,
}

/// For watches that last about 8 s.
const SHORT: Window = Window {
    delay: Duration::from_secs(9),
    duration: Duration::from_secs(25),
};
/// For the watches of 50 namespaces, which last 219 to 281 s.
const LONG: Window = Window {
    delay: Duration::from_secs(40),
    duration: Duration::from_secs(250),
};

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let mut namespaces = Vec::new();
    for _ in 0..50 {
        namespaces.push(cluster.plane.namespace("idle").await?);
    }
    let [baseline, ..] = measure(cluster, None, SHORT).await?;
    report
        .about("no controller: ")
        .note("API server CPU", baseline * 100.0, "%");
    // A cluster-wide controller has as many watches as one that serves a single namespace.
    for (count, window) in [(1, SHORT), (namespaces.len(), LONG)] {
        let flags = ["--leader-elect=false"];
        let controller = Controller::launch(cluster, &namespaces[..count].join(","), &flags)?;
        controller.ready().await?;
        let [server, own, watches] = measure(cluster, Some(&controller), window).await?;
        let mut report = report.about(format!("{count} namespaces: "));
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
async fn measure(
    cluster: &BenchCluster,
    controller: Option<&Controller>,
    window: Window,
) -> Result<[f64; 3]> {
    let watches = async || -> Result<f64> {
        let requests = cluster.plane.api_requests().await?.into_iter();
        Ok(requests
            .filter(|it| it.0.verb == "WATCH")
            .map(|it| it.1 as f64)
            .sum())
    };
    let cpu = || -> Result<[f64; 2]> {
        Ok([
            cluster.server_cpu_seconds()?,
            controller.map_or(Ok(0.0), Controller::cpu_seconds)?,
        ])
    };
    tokio::time::sleep(window.delay).await;
    // Reading the metrics costs CPU time, so it stays outside the measured interval.
    let (count, before) = (watches().await?, cpu()?);
    tokio::time::sleep(window.duration).await;
    let after = cpu()?;
    let totals = [
        after[0] - before[0],
        after[1] - before[1],
        watches().await? - count,
    ];
    Ok(totals.map(|it| it / window.duration.as_secs_f64()))
}

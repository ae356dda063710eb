//! Starvation: a pod that needs all slots, beside an endless stream of pods that need one.

use std::time::{Duration, Instant};

use super::Result;
use super::cluster::BenchCluster;
use super::limiter::{Limiter, Tool};
use super::progress::Bindings;
use super::report::Report;

const SLOTS: usize = 4;
/// Small pods that are waiting at any time.
const BACKLOG: usize = 4;
/// Run times of the small pods. They differ, so that the pods do not finish together by chance.
const RUN_TIMES: [&str; 3] = ["700ms", "1100ms", "1700ms"];
/// The time after which the large pod counts as starved.
const TIMEOUT: Duration = Duration::from_secs(30);
const LARGE: &str = "large";

/// Reports how long the large pod waits with each tool, and how many pods overtake it.
pub(super) async fn compare(
    cluster: &BenchCluster,
    rates: &str,
    report: &mut Report,
) -> Result<()> {
    for tool in [Tool::Sluice, Tool::Dra] {
        let mut limiter = Limiter::create(cluster, tool, SLOTS).await?;
        let mut bindings = Bindings::watch(cluster, &limiter.namespace);
        limiter.open().await?;
        for number in 0..SLOTS {
            create_small(&mut limiter, number).await?;
        }
        for _ in 0..SLOTS {
            bindings.next().await?;
        }
        limiter.create_pod(LARGE, SLOTS, "0s").await?;
        let start = Instant::now();
        for number in SLOTS..SLOTS + BACKLOG {
            create_small(&mut limiter, number).await?;
        }
        let mut overtaken_by = 0;
        let mut outcome = "started after";
        while bindings.next().await? != LARGE {
            create_small(&mut limiter, SLOTS + BACKLOG + overtaken_by).await?;
            overtaken_by += 1;
            if start.elapsed() > TIMEOUT {
                outcome = "NOT started after";
                break;
            }
        }
        let mut report = report.about(format!("{rates}, pod that needs all slots: {tool}, "));
        report.note(outcome, start.elapsed().as_secs_f64(), "s");
        report.note("overtaken by", overtaken_by as f64, "pods");
        limiter.remove().await?;
    }
    Ok(())
}

async fn create_small(limiter: &mut Limiter<'_>, number: usize) -> Result<()> {
    let run_for = RUN_TIMES[number % RUN_TIMES.len()];
    let name = format!("small-{number:04}");
    limiter.create_pod(&name, 1, run_for).await
}

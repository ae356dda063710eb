//! Part `history`: the cost of history logging, as JSON to a file.

use super::Result;
use super::cluster::BenchCluster;
use super::controller::{binary, log_path};
use super::load::{Load, compare};
use super::report::{Goal, Report};

pub(super) async fn run(cluster: &BenchCluster, report: &mut Report) -> Result<()> {
    let loads = [
        Load::with_log_filter(cluster, &binary(), "info,sluice::history=off").await?,
        Load::with_log_filter(cluster, &binary(), "info").await?,
    ];
    let labels = ["without history", "with history"];
    let goals = [Goal::AtLeast(0.95), Goal::None, Goal::None];
    compare(report, "(o) ", labels, &loads, goals).await?;
    let (off, on) = (lines(cluster, &loads[0])?, lines(cluster, &loads[1])?);
    if off > 0 || on == 0 {
        let counts = format!("{off} history lines with logging off, and {on} with logging on");
        return Err(format!("part o compared nothing: found {counts}").into());
    }
    report.about("(o) ").note("history lines", on as f64, "");
    Ok(())
}

/// Counts the history lines that a controller has logged.
fn lines(cluster: &BenchCluster, load: &Load<'_>) -> Result<usize> {
    let log = std::fs::read_to_string(log_path(cluster, &load.namespace))?;
    Ok(log.matches(r#""target":"sluice::history""#).count())
}

//! Throughput, API writes and order, while a backlog of pods passes through a few slots.
//!
//! All pods are created, one after the other, before the slots become available, and each finishes as soon as it is bound.
//! Throughput is measured from then until the last binding. Writes are counted over the pods' whole life, and include
//! those that any pod causes: creation, binding, status and events.

use std::time::Instant;

use super::Result;
use super::limiter::{Limiter, Tool};
use super::progress::Bindings;
use super::report::{Goal, Report, median, rate};
use super::stage::Stage;

/// Pods and slots.
const SIZES: [(usize, usize); 2] = [(40, 1), (300, 10)];
/// The kinds whose writes are counted.
const RESOURCES: &[&str] = &["pods", "events", "concurrencylimits", "resourceclaims"];

/// The result of one round.
struct Round {
    pods_per_second: f64,
    writes_per_pod: f64,
    /// Pods that were bound more than twice the number of slots ahead of their queue position.
    out_of_turn: usize,
}

/// Runs alternating rounds of both tools. `goal` applies to the ratio of their throughputs.
pub(super) async fn compare(
    stage: &Stage,
    rates: &str,
    rounds: usize,
    goal: Goal,
    report: &mut Report,
) -> Result<()> {
    for (pods, slots) in SIZES {
        let (mut sluice, mut dra) = (Vec::new(), Vec::new());
        for _ in 0..rounds {
            sluice.push(round(stage, Tool::Sluice, pods, slots).await?);
            dra.push(round(stage, Tool::Dra, pods, slots).await?);
        }
        let throughput = |rounds: &[Round]| median(rounds.iter().map(|it| it.pods_per_second));
        let mut report = report.about(format!("{rates}, {pods} pods, {slots} slots: "));
        for (tool, rounds, order_goal) in [
            (Tool::Sluice, &sluice, Goal::AtMost(0.0)),
            (Tool::Dra, &dra, Goal::None),
        ] {
            report.note(&tool.to_string(), throughput(rounds), "pods/s");
            let writes = median(rounds.iter().map(|it| it.writes_per_pod));
            report.note(&format!("{tool}, writes per pod"), writes, "");
            let worst = rounds.iter().map(|it| it.out_of_turn).max().unwrap_or(0);
            let label = format!("{tool}, out of turn, worst round");
            report.add(&label, worst as f64, "pods", order_goal);
        }
        let ratio = throughput(&sluice) / throughput(&dra);
        report.add("Sluice / DRA", ratio, "", goal);
    }
    Ok(())
}

async fn round(stage: &Stage, tool: Tool, pods: usize, slots: usize) -> Result<Round> {
    let limiter = Limiter::create(stage, tool, slots).await?;
    let mut bindings = Bindings::watch(stage, &limiter.namespace);
    let before = stage.writes(RESOURCES).await?;
    let names: Vec<String> = (0..pods).map(|number| format!("pod-{number:04}")).collect();
    for name in &names {
        limiter.create_pod(name, 1, "0s").await?;
    }
    stage.quiet(RESOURCES).await?;

    let start = Instant::now();
    limiter.open().await?;
    let mut out_of_turn = 0;
    for turn in 0..pods {
        let name = bindings.next().await?;
        let position = names.binary_search(&name).map_err(|_| "unknown pod")?;
        out_of_turn += usize::from(position > turn + 2 * slots);
    }
    let pods_per_second = rate(pods, start.elapsed());

    let writes = stage.quiet(RESOURCES).await? - before;
    limiter.remove().await?;
    Ok(Round {
        pods_per_second,
        writes_per_pod: writes as f64 / pods as f64,
        out_of_turn,
    })
}

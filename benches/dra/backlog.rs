//! Throughput, API writes and order, while a backlog of pods passes through a few slots.
//!
//! All pods are created, one after the other, before the slots become available, and each finishes as soon as it is bound.
//! Throughput is measured from then until the last binding. Writes are counted over the pods' whole life, and include
//! those that any pod causes: creation, binding, status and events.

use std::time::Instant;

use super::Result;
use super::cluster::BenchCluster;
use super::limiter::{Limiter, Tool};
use super::profile::{self, PROCESSES};
use super::progress::Bindings;
use super::report::{About, Goal, Report, median, rate};

const TOOLS: [Tool; 3] = [Tool::Sluice, Tool::Dra, Tool::BareLoop];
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
    /// CPU time of each process while throughput is measured, in milliseconds.
    cpu_per_pod: [f64; PROCESSES.len()],
}

/// Runs alternating rounds of all tools. `goal` applies to the ratio of Sluice's throughput to DRA's.
pub(super) async fn compare(
    cluster: &BenchCluster,
    rates: &str,
    rounds: usize,
    goal: Goal,
    report: &mut Report,
) -> Result<()> {
    for (pods, slots) in SIZES {
        let mut results = [const { Vec::new() }; TOOLS.len()];
        for _ in 0..rounds {
            for (tool, results) in TOOLS.into_iter().zip(&mut results) {
                results.push(round(cluster, tool, pods, slots).await?);
            }
        }
        let mut report = report.about(format!("{rates}, {pods} pods, {slots} slots: "));
        for (tool, results) in TOOLS.into_iter().zip(&results) {
            report_tool(&mut report, tool, results);
        }
        // Each ratio compares adjacent rounds, because the speed of a shared machine drifts.
        let [sluice, dra, bare_loop] = &results;
        let against_dra = |rounds: &[Round]| {
            let pairs = rounds.iter().zip(dra);
            median(pairs.map(|(it, dra)| it.pods_per_second / dra.pods_per_second))
        };
        report.add("Sluice / DRA", against_dra(sluice), "", goal);
        report.note("bare loop / DRA", against_dra(bare_loop), "");
    }
    Ok(())
}

fn report_tool(report: &mut About<'_>, tool: Tool, rounds: &[Round]) {
    let throughput = median(rounds.iter().map(|it| it.pods_per_second));
    report.note(&tool.to_string(), throughput, "pods/s");
    let writes = median(rounds.iter().map(|it| it.writes_per_pod));
    report.note(&format!("{tool}, writes per pod"), writes, "");
    let out_of_turn = median(rounds.iter().map(|it| it.out_of_turn as f64));
    report.note(&format!("{tool}, out of turn"), out_of_turn, "pods");
    let worst = rounds.iter().map(|it| it.out_of_turn).max().unwrap_or(0);
    let goal = match tool {
        Tool::Sluice => Goal::AtMost(0.0),
        Tool::Dra | Tool::BareLoop => Goal::None,
    };
    let label = format!("{tool}, out of turn, worst round");
    report.add(&label, worst as f64, "pods", goal);
    for (index, process) in PROCESSES.into_iter().enumerate() {
        let cpu = median(rounds.iter().map(|it| it.cpu_per_pod[index]));
        report.note(&format!("{tool}, CPU, {process}"), cpu, "ms/pod");
    }
}

async fn round(cluster: &BenchCluster, tool: Tool, pods: usize, slots: usize) -> Result<Round> {
    let mut limiter = Limiter::create(cluster, tool, slots).await?;
    let mut bindings = Bindings::watch(cluster, &limiter.namespace);
    let before = cluster.writes(RESOURCES).await?;
    let names: Vec<String> = (0..pods).map(|number| format!("pod-{number:04}")).collect();
    for name in &names {
        limiter.create_pod(name, 1, "0s").await?;
    }
    cluster.wait_for_no_writes(RESOURCES).await?;

    let cpu_before = profile::sample(cluster, &limiter)?;
    let start = Instant::now();
    limiter.open().await?;
    let mut out_of_turn = 0;
    for turn in 0..pods {
        let name = bindings.next().await?;
        let position = names.binary_search(&name).map_err(|_| "unknown pod")?;
        out_of_turn += usize::from(position > turn + 2 * slots);
    }
    let pods_per_second = rate(pods, start.elapsed());
    let cpu = profile::sample(cluster, &limiter)?;
    let cpu_per_pod = std::array::from_fn(|it| (cpu[it] - cpu_before[it]) * 1_000.0 / pods as f64);

    let writes = cluster.wait_for_no_writes(RESOURCES).await? - before;
    limiter.remove().await?;
    Ok(Round {
        pods_per_second,
        writes_per_pod: writes as f64 / pods as f64,
        out_of_turn,
        cpu_per_pod,
    })
}

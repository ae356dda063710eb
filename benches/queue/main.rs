//! Replays a job trace through the ledger in virtual time, beside FIFO, first-fit and EASY backfill.
//!
//! `cargo bench --bench queue` generates a trace, and `cargo bench --bench queue -- TRACE.csv` reads
//! one. The results are deterministic, and do not depend on the machine or the profile.

mod policy;
mod scenario;
mod trace;
mod weights;

use std::process::ExitCode;

use sluice::ledger::testing::replay::{Cluster, HOUR, idle_percent};

use policy::Policy;
use scenario::Scenario;

fn main() -> ExitCode {
    // Cargo passes `--bench`.
    let paths: Vec<String> = std::env::args()
        .skip(1)
        .filter(|it| it != "--bench")
        .collect();
    let rows = match &paths[..] {
        [] => Ok(trace::generate()),
        [path] => trace::read(path).map_err(|cause| format!("failed to read {path}: {cause}")),
        _ => Err("usage: cargo bench --bench queue -- [TRACE.csv]".to_owned()),
    };
    match rows {
        Ok(rows) => {
            println!("{} jobs at 90% load. Waits are in hours.", rows.len());
            scenario::all(&rows).iter().for_each(report);
            weights::report(&rows);
            ExitCode::SUCCESS
        }
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn report(scenario: &Scenario) {
    let (workload, class) = (&scenario.workload, scenario.class);
    let baselines = [Policy::Fifo, Policy::FirstFit, Policy::Easy];
    let [fifo, first_fit, easy] = baselines.map(|policy| policy.run(workload));
    let starts = [
        Cluster::new(workload, None).run(workload),
        fifo,
        first_fit,
        easy,
    ];
    let waits = |starts: &[u64], only_class: bool| -> Vec<f64> {
        let jobs = workload.jobs.iter().zip(starts).zip(&scenario.is_in_class);
        jobs.filter(|(_, is_in_class)| **is_in_class || !only_class)
            .map(|((job, start), _)| (start - job.arrival) as f64 / HOUR as f64)
            .collect()
    };
    let mean = |waits: Vec<f64>| waits.iter().sum::<f64>() / waits.len().max(1) as f64;
    let row = |label: &str, measure: &dyn Fn(&[u64]) -> f64| {
        let [sluice, fifo, first_fit, easy] = starts.each_ref().map(|it| measure(it));
        let ratio = (fifo > 0.0).then(|| format!("{:.2}", sluice / fifo));
        let ratio = ratio.as_deref().unwrap_or("-");
        println!("  {label:54}{sluice:8.1}{fifo:8.1}{first_fit:11.1}{easy:8.1}{ratio:>15}");
    };
    println!(
        "\n{:56}  Sluice    FIFO  first-fit    EASY  Sluice / FIFO",
        scenario.title
    );
    row("mean wait of all jobs", &|it| mean(waits(it, false)));
    row(&format!("mean wait of {class}"), &|it| {
        mean(waits(it, true))
    });
    row(&format!("longest wait of {class}"), &|it| {
        waits(it, true).into_iter().fold(0.0, f64::max)
    });
    row("% of slot-time idle although a waiting job fits", &|it| {
        idle_percent(workload, it)
    });
}

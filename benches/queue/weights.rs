//! Compares a weight of 3 with equal weights, for two teams that share 40 slots.

use sluice::ledger::testing::replay::{Cluster, Workload};

use super::scenario::two_teams;
use super::trace::Row;

pub(super) fn report(rows: &[Row]) {
    println!(
        "\n{:56}  weight 1  weight 3",
        "Two teams on 40 slots; the first team / the second"
    );
    for (jobs, largest) in [("1 slot", 1), ("up to 10 slots", 10)] {
        let [equal, weighted] = [1, 3].map(|weight| {
            let workload = two_teams(rows, weight, largest);
            let starts = Cluster::new(&workload, None).run(&workload);
            [
                held_while_both_wait(&workload, &starts),
                mean_waits(&workload, &starts),
            ]
            .map(|[first, second]| first / second)
        });
        for (index, measure) in ["slots held while both wait", "mean wait"]
            .iter()
            .enumerate()
        {
            let label = format!("jobs of {jobs}: {measure}");
            println!("  {label:54}{:10.2}{:10.2}", equal[index], weighted[index]);
        }
    }
}

/// Returns each team's slot-time during which both teams have a waiting job.
fn held_while_both_wait(workload: &Workload, starts: &[u64]) -> [f64; 2] {
    // The time, the team, and the change of its waiting jobs and of its held slots.
    let mut changes: Vec<(u64, usize, i64, i64)> = Vec::new();
    for (job, &start) in workload.jobs.iter().zip(starts) {
        let (team, slots) = (job.namespace as usize, job.demand[0].1.slots() as i64);
        changes.extend([
            (job.arrival, team, 1, 0),
            (start, team, -1, slots),
            (start + job.duration, team, 0, -slots),
        ]);
    }
    changes.sort_unstable();

    let (mut waiting, mut held, mut totals, mut since) = ([0; 2], [0; 2], [0.0; 2], 0);
    for (at, team, jobs, slots) in changes {
        if waiting.iter().all(|count| *count > 0) {
            totals = [0, 1].map(|it| totals[it] + held[it] as f64 * (at - since) as f64);
        }
        waiting[team] += jobs;
        held[team] += slots;
        since = at;
    }
    totals
}

fn mean_waits(workload: &Workload, starts: &[u64]) -> [f64; 2] {
    [0, 1].map(|team| {
        let jobs = workload.jobs.iter().zip(starts);
        let jobs = jobs.filter(|(job, _)| job.namespace == team);
        let total: u64 = jobs.clone().map(|(job, start)| start - job.arrival).sum();
        total as f64 / jobs.count() as f64
    })
}

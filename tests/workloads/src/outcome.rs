//! Observations recorded by the tasks and the API server during one run.

use std::time::Duration;

use sluice_sim::server::{Change, Entry};

/// A use of one limit, as its task recorded it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Use {
    /// The index of the process, and of the task in it.
    pub task: (usize, usize),
    /// The index of the limit.
    pub limit: usize,
    /// The slots used. For a rate limit, without those that were refunded later.
    pub amount: u32,
    /// The slot names that the guard reported, if the limit has names.
    pub names: Vec<String>,
    /// When the acquisition returned.
    pub from: Duration,
    /// When the work finished; `None` if the process was killed first.
    pub until: Option<Duration>,
}

/// The observations of one run.
#[derive(Debug, Default)]
pub struct Outcome {
    /// When the last task finished; `None` if the run stalled.
    pub duration: Option<Duration>,
    /// All uses, in chronological order.
    pub uses: Vec<Use>,
    /// The tasks whose first attempt at a step gave up, and when.
    pub gave_up: Vec<((usize, usize), Duration)>,
    /// Errors that the workload did not provoke.
    pub errors: Vec<String>,
    /// Every change on the API server.
    pub log: Vec<Entry>,
    /// The number of reads that clients sent.
    pub reads: usize,
    /// The claims and leases that remained after the workload, while the clients were still open.
    pub leaked: Vec<String>,
}

impl Outcome {
    /// Formats the uses and every version of every claim, in chronological order.
    pub fn history(&self) -> String {
        let uses = self.uses.iter().map(|it| (it.from, format!("{it:?}")));
        let versions = self.log.iter().filter_map(|entry| {
            let Change::Claim { now, .. } = &entry.change else {
                return None;
            };
            let claim = &now.as_ref()?.claim;
            let (spec, status) = (&claim.spec, &claim.status);
            let line = format!(
                "{:?} writes {} {:?}: {:?} {:?}, priority {:?}, reusable {}, allowed copies {:?}, released {}",
                entry.by,
                claim.uid,
                status.phase,
                spec.slots,
                spec.locks,
                spec.priority,
                spec.reusable,
                status.allowed_copies,
                spec.release
            );
            Some((Duration::from_micros(entry.at), line))
        });
        let mut lines: Vec<(Duration, String)> = versions.chain(uses).collect();
        lines.sort_by_key(|(at, _)| *at);
        let lines = lines.iter().map(|(at, line)| format!("{at:>9.3?} {line}"));
        lines.collect::<Vec<_>>().join("\n")
    }
}

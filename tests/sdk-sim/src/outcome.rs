//! Observations recorded by the tasks and the API server during one run.

use std::time::Duration;

use sluice_client::AcquireError;
use sluice_sim::server::{Change, Entry};

/// A use of one limit, as its task recorded it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Use {
    /// The index of the process, and of the task in it.
    pub task: (usize, usize),
    /// The index in [`Outcome::calls`].
    pub call: usize,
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

/// One execution of a step, including all its attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    /// The index of the process, and of the task in it.
    pub task: (usize, usize),
    /// The index of the step in the task.
    pub step: usize,
    /// When the first attempt started.
    pub from: Duration,
    /// When an attempt succeeded.
    pub granted: Option<Duration>,
    /// When the work finished.
    pub finished: Option<Duration>,
}

/// An attempt that timed out, or found a limit missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The index in [`Outcome::calls`].
    pub call: usize,
    /// When the attempt started.
    pub from: Duration,
    /// When it failed.
    pub until: Duration,
    /// The error.
    pub error: AcquireError,
}

/// A call of `back_off`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackOff {
    /// The index of the process.
    pub process: usize,
    /// The index of the limit.
    pub limit: usize,
    /// The number of earlier uses, which orders the events of one instant.
    pub uses_before: usize,
    /// When it was called.
    pub from: Duration,
    /// When the back-off expires.
    pub until: Duration,
}

/// The observations of one run.
#[derive(Debug, Default)]
pub struct Outcome {
    /// When the last task finished; `None` if the run stalled.
    pub duration: Option<Duration>,
    /// When the last task finished, or the stalled run was stopped.
    pub stopped_at: Duration,
    /// All calls, in the order in which they started.
    pub calls: Vec<Call>,
    /// The failed attempts, whose errors must match the state of their limits.
    pub failures: Vec<Failure>,
    /// All back-offs, in chronological order.
    pub back_offs: Vec<BackOff>,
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
    /// Formats the tasks' records and every version of every claim, in chronological order.
    pub fn history(&self) -> String {
        let uses = self.uses.iter().map(|it| (it.from, format!("{it:?}")));
        let calls = self.calls.iter().map(|it| (it.from, format!("{it:?}")));
        let failures = self.failures.iter().map(|it| (it.until, format!("{it:?}")));
        let back_offs = self.back_offs.iter().map(|it| (it.from, format!("{it:?}")));
        let records = calls.chain(failures).chain(uses).chain(back_offs);
        let versions = self.log.iter().filter_map(|entry| {
            let Change::Claim { now, .. } = &entry.change else {
                return None;
            };
            let claim = &now.as_ref()?.claim;
            let (spec, status) = (&claim.spec, &claim.status);
            let line = format!(
                "{:?} writes {} {:?}: {:?} {:?}, priority {:?}, reusable {}, allowed copies {:?}, released {}, timeout {:?} {}",
                entry.by,
                claim.uid,
                status.phase,
                spec.slots,
                spec.locks,
                spec.priority,
                spec.reusable,
                status.allowed_copies,
                spec.release,
 spec.timeout_seconds,
 status.reason
            );
            Some((Duration::from_micros(entry.at), line))
        });
        let mut lines: Vec<(Duration, String)> = versions.chain(records).collect();
        lines.sort_by_key(|(at, _)| *at);
        let lines = lines.iter().map(|(at, line)| format!("{at:>9.3?} {line}"));
        lines.collect::<Vec<_>>().join("\n")
    }
}

//! Counts injected faults by kind and logs each with a timestamp.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use sluice_testenv::{Error, Result};

/// A kind of injected fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// A request or its response was delayed.
    Delayed,
    /// A request was dropped before it reached the server.
    DroppedBefore,
    /// A request was executed, and its response was dropped.
    DroppedAfter,
    /// The client got no response, and the request was executed later.
    ExecutedLate,
    /// A request was executed twice in a row.
    Duplicated,
    /// A request was executed, and again later.
    DuplicatedLate,
    /// The proxy rejected a request with this status code, without forwarding it.
    Rejected(u16),
    /// A response had a `Date` that was wrong by hours.
    WrongDate,
    /// A response was truncated.
    Truncated,
    /// A watch ended.
    WatchEnded,
    /// A watch broke, in the middle of an event.
    WatchBroken,
    /// A watch went silent for a while, and then delivered everything.
    WatchPaused,
    /// One watch event was dropped.
    WatchEventDropped,
    /// A watch returned 410 Gone, which forces a relist.
    WatchGone,
    /// A request, watch or connection of a controller that was cut off.
    CutOff,
    /// A controller was killed (SIGKILL).
    Kill,
    /// A controller was stopped for longer than a lease (SIGSTOP, SIGCONT).
    Stop,
    /// A controller was cut off from the API server for a while.
    Partition,
    /// The API server was killed and started again.
    ServerRestart,
    /// etcd was killed and started again.
    EtcdKill,
    /// The store was compacted up to its current revision.
    Compaction,
    /// The store was restored from a backup.
    Restore,
}

impl FaultKind {
    /// Whether this is a fault of a single request, response or watch.
    #[must_use]
    pub fn is_request_fault(self) -> bool {
        self <= Self::CutOff
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = match self {
            Self::Delayed => "delayed",
            Self::DroppedBefore => "dropped before the server",
            Self::DroppedAfter => "dropped after the server",
            Self::ExecutedLate => "dropped and executed late",
            Self::Duplicated => "duplicated",
            Self::DuplicatedLate => "duplicated late",
            Self::Rejected(code) => return write!(formatter, "rejected with {code}"),
            Self::WrongDate => "response with a wrong Date",
            Self::Truncated => "truncated",
            Self::WatchEnded => "watch ended",
            Self::WatchBroken => "watch broken",
            Self::WatchPaused => "watch paused",
            Self::WatchEventDropped => "watch event dropped",
            Self::WatchGone => "watch gone",
            Self::CutOff => "cut off",
            Self::Kill => "controller killed",
            Self::Stop => "controller stopped",
            Self::Partition => "controller cut off",
            Self::ServerRestart => "API server restarted",
            Self::EtcdKill => "etcd killed",
            Self::Compaction => "store compacted",
            Self::Restore => "backup restored",
        };
        formatter.write_str(words)
    }
}

/// How often each fault happened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Requests that controllers sent, watches included.
    pub requests: u64,
    /// The number of faults of each kind.
    pub faults: BTreeMap<FaultKind, u64>,
}

impl Counts {
    /// How often this fault happened.
    #[must_use]
    pub fn of(&self, kind: FaultKind) -> u64 {
        self.faults.get(&kind).copied().unwrap_or_default()
    }

    /// How many requests, responses and watches had a fault.
    #[must_use]
    pub fn request_faults(&self) -> u64 {
        let faults = self
            .faults
            .iter()
            .filter(|(kind, _)| kind.is_request_fault());
        faults.map(|(_, count)| count).sum()
    }

    /// Adds the numbers of another round.
    pub fn add(&mut self, other: &Self) {
        self.requests = self.requests.saturating_add(other.requests);
        for (kind, count) in &other.faults {
            let sum = self.faults.entry(*kind).or_default();
            *sum = sum.saturating_add(*count);
        }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} requests, {} request faults",
            self.requests,
            self.request_faults()
        )?;
        for (kind, count) in &self.faults {
            write!(formatter, "\n  {count:>7}  {kind}")?;
        }
        Ok(())
    }
}

/// Counts faults and writes them to a log. Clones share the numbers and the log.
#[derive(Clone, Debug)]
pub(crate) struct FaultLog(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    started: Instant,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    counts: Counts,
    log: File,
}

impl FaultLog {
    /// Logs to `chaos.log` in this directory.
    pub(crate) fn new(directory: &Path) -> Result<Self> {
        let path = directory.join("chaos.log");
        let log = File::create(&path).map_err(Error::io(format!("create {}", path.display())))?;
        let counts = Counts::default();
        Ok(Self(Arc::new(Inner {
            started: Instant::now(),
            state: Mutex::new(State { counts, log }),
        })))
    }

    /// Counts a request from a controller.
    pub(crate) fn request(&self) {
        let mut state = self.state();
        state.counts.requests = state.counts.requests.saturating_add(1);
    }

    /// Counts and logs a fault, with its target and the request or another detail.
    pub(crate) fn record(&self, kind: FaultKind, target: &str, detail: &str) {
        let mut state = self.state();
        let count = state.counts.faults.entry(kind).or_default();
        *count = count.saturating_add(1);
        self.write(&mut state, &format!("{target}: {kind}: {detail}"));
    }

    /// Logs a line without counting a fault.
    pub(crate) fn message(&self, line: &str) {
        self.write(&mut self.state(), line);
    }

    pub(crate) fn counts(&self) -> Counts {
        self.state().counts.clone()
    }

    fn write(&self, state: &mut State, line: &str) {
        let seconds = self.0.started.elapsed().as_secs_f64();
        // The round continues if the log cannot be written.
        let _ = writeln!(state.log, "{seconds:9.3} {line}");
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_faults_are_counted_separately() {
        let mut counts = Counts::default();
        counts.faults.insert(FaultKind::Rejected(409), 3);
        counts.faults.insert(FaultKind::CutOff, 1);
        counts.faults.insert(FaultKind::Kill, 5);
        assert_eq!(counts.request_faults(), 4);
        counts.add(&counts.clone());
        assert_eq!(
            (counts.request_faults(), counts.of(FaultKind::Kill)),
            (8, 10)
        );
        assert!(counts.to_string().contains("6  rejected with 409"));
    }
}

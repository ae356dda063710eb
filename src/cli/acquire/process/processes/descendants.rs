//! Tracks a command's processes: the descendants of a root process, and those with the claim name
//! in their environment.
//!
//! Without a subreaper, a process stops being a descendant when its parent exits, and macOS may
//! hide the environment of system programs. Once found, a process is therefore tracked until it
//! exits.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::{Identity, Pid, Process, ProcessTable, descendants_of, table};
use crate::cli::acquire::process::platform;

/// Interval between scans on systems without a subreaper. Each scan spawns `ps`.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);

/// The direct and indirect children of a root process.
pub(crate) struct Descendants {
    table: &'static dyn ProcessTable,
    root: Pid,
    /// The claim name to search environments for. Empty to disable the search.
    claim: String,
    known: BTreeSet<Identity>,
    scanned_at: Instant,
}

impl Descendants {
    /// Starts tracking the descendants of `root`, and the processes that run under `claim`.
    pub(crate) fn new(root: Pid, claim: &str) -> Self {
        Self {
            table: table(),
            root,
            claim: claim.to_owned(),
            known: BTreeSet::new(),
            scanned_at: Instant::now(),
        }
    }

    /// Returns the processes that are still running, excluding the root.
    pub(crate) fn running(&mut self) -> Vec<Pid> {
        let marked = match self.claim.as_str() {
            "" => Vec::new(),
            claim => self.table.with_variable(&format!("SLUICE_CLAIM={claim}")),
        };
        self.scan(&marked)
    }

    /// Records new descendants before they can become orphans. Does nothing where orphans are adopted.
    pub(crate) fn record(&mut self) {
        if !platform::is_linux() {
            self.scan(&[]);
        }
    }

    /// Calls [`Self::record`] if the periodic scan is due.
    pub(crate) fn refresh(&mut self) {
        if self.scanned_at.elapsed() >= SCAN_INTERVAL {
            self.record();
        }
    }

    fn scan(&mut self, marked: &[Pid]) -> Vec<Pid> {
        let mut all = self.table.processes();
        // The interval starts after the scan, so that a slow `ps` leaves time to enforce deadlines.
        self.scanned_at = Instant::now();
        if all.is_empty() {
            // The table was unreadable, which does not prove that anything exited.
            return Vec::new();
        }

        let is_ours = |process: &&Process| {
            marked.contains(&process.pid) || self.known.contains(&process.identity())
        };
        let mut found: Vec<Pid> = all
            .iter()
            .filter(is_ours)
            .map(|process| process.pid)
            .collect();
        found.push(self.root);
        found.extend(descendants_of(&all, &found));

        all.retain(|process| {
            process.pid != self.root && found.contains(&process.pid) && !process.has_exited()
        });
        self.known = all.iter().map(Process::identity).collect();
        self.known.iter().map(|process| process.pid()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::process::{Command, Stdio};

    use super::super::ps::Ps;
    use super::super::{force_kill, terminate};
    use super::*;

    fn tracked_by_ps(root: Pid) -> Descendants {
        Descendants {
            table: &Ps,
            ..Descendants::new(root, "")
        }
    }

    #[test]
    #[ignore = "needs ps; tests/run runs it"]
    fn orphan_ignoring_sigterm_is_still_tracked() {
        let script = r#"sh -c 'trap "" TERM; echo $$; exec sleep 60' & wait"#;
        let mut shell = Command::new("sh");
        let shell = shell.args(["-c", script]).stdout(Stdio::piped());
        let mut shell = shell.spawn().unwrap();
        let root = Pid::from_raw(i32::try_from(shell.id()).unwrap());
        let mut lines = BufReader::new(shell.stdout.take().unwrap()).lines();
        let orphan = Pid::from_raw(lines.next().unwrap().unwrap().parse().unwrap());
        let mut descendants = tracked_by_ps(root);
        assert_eq!(descendants.running(), [orphan]);

        terminate(&[root, orphan]);
        shell.wait().unwrap();
        assert_eq!(tracked_by_ps(root).running(), []);
        assert_eq!(descendants.running(), [orphan]);

        force_kill(&descendants.running());
        let deadline = Instant::now() + Duration::from_secs(30);
        while !descendants.running().is_empty() {
            assert!(Instant::now() < deadline, "the orphan is still running");
        }
    }

    #[test]
    #[ignore = "needs ps; tests/run runs it"]
    fn reused_process_id_is_not_a_descendant() {
        let mut descendants = tracked_by_ps(Pid::from_raw(i32::MAX));
        descendants
            .known
            .insert(Identity(Pid::this().as_raw(), Some(1)));
        assert_eq!(descendants.running(), []);
    }
}

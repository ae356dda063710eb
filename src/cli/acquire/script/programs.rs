//! Tracks the programs that a script starts while it holds slots, so that the slots stay held if they outlive it.
//!
//! The keeper is not an ancestor of these programs, and the kernel forgets a process's parent when that parent exits. So
//! the keeper polls the script's session. A process that starts its own session is a daemon, and is not tracked. Linux
//! only. Tested in `tests/it/cli/acquire/outlive.rs`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use nix::unistd::{Pid, getpgid, getsid};

use crate::cli::acquire::process::processes::{self, Identity, Process};

/// A script and the programs it has started since the grant.
pub(super) struct Programs {
    script: Pid,
    session: Option<Pid>,
    group: Option<Pid>,
    /// `SLUICE_CLAIM=NAME`, which the programs inherit if the script exported it.
    variable: Vec<u8>,
    lease: Duration,
    /// The processes in the session at the previous poll.
    seen: BTreeSet<Identity>,
    /// The script and those of its programs that are still running.
    running: BTreeSet<Identity>,
    /// Orphans that appeared when the script or one of its programs exited, with their discovery
    /// time. They may belong to another script that is waiting for the same slots, so they count
    /// for at most one lease and are never signalled.
    suspects: Vec<(Identity, Instant)>,
}

impl Programs {
    /// Starts tracking. Must be called before the script is notified of the grant.
    pub(super) fn track(script: Pid, claim: &str, lease: Duration) -> Self {
        let session = getsid(Some(script)).ok();
        let table = session.map(processes::in_session).unwrap_or_default();
        // A subshell that called `sluice acquire` predates the grant, but does the work.
        let ancestors = processes::ancestors();
        let depth = ancestors
            .iter()
            .position(|ancestor| *ancestor == script)
            .unwrap_or(0);
        let callers: Vec<Pid> = ancestors.into_iter().take(depth).chain([script]).collect();
        let running = table
            .iter()
            .filter(|process| callers.contains(&process.pid));

        Self {
            script,
            session,
            group: getpgid(Some(script)).ok(),
            variable: format!("SLUICE_CLAIM={claim}").into_bytes(),
            lease,
            seen: table.iter().map(Process::identity).collect(),
            running: running.map(Process::identity).collect(),
            suspects: Vec::new(),
        }
    }

    /// Returns the programs that were running at the last poll, excluding the script.
    pub(super) fn running(&self) -> Vec<Identity> {
        self.running
            .iter()
            .filter(|process| process.pid() != self.script)
            .copied()
            .collect()
    }

    /// Returns `true` if no process that might be using the slots was running at the last poll.
    pub(super) fn have_exited(&self) -> bool {
        self.running.is_empty() && self.suspects.is_empty()
    }

    /// Adds the programs that have started since the last poll, and removes those that have exited.
    pub(super) fn poll(&mut self) {
        let table = self.snapshot();
        let present: BTreeSet<Identity> = table.iter().map(Process::identity).collect();
        let has_exit = !self.running.is_subset(&present);
        self.running.retain(|process| present.contains(process));
        self.suspects
            .retain(|(suspect, since)| present.contains(suspect) && since.elapsed() < self.lease);

        let is_script_gone = !self
            .running
            .iter()
            .any(|process| process.pid() == self.script);
        let mut new = table.clone();
        new.retain(|process| !self.seen.contains(&process.identity()));
        // The keeper is also an orphan of the script, so its parent is the process that adopts the
        // script's orphans.
        let reaper = Pid::parent();
        for orphan in new.iter().filter(|process| process.parent == reaper) {
            if self.owns(orphan) {
                self.running.insert(orphan.identity());
            } else if has_exit && is_script_gone && self.may_own(orphan, reaper) {
                self.suspects.push((orphan.identity(), Instant::now()));
            }
        }

        let roots: Vec<Pid> = self.running.iter().map(|process| process.pid()).collect();
        let descendants = processes::descendants_of(&table, &roots);
        let started = new
            .iter()
            .filter(|process| descendants.contains(&process.pid));
        self.running.extend(started.map(Process::identity));
        self.seen = present;
    }

    /// Lists the processes in the session. Retries if a tracked process exits during the scan,
    /// since the list could then contain both the process and its orphaned children, or miss the
    /// children. Each retry requires another exit, so the loop terminates.
    fn snapshot(&self) -> Vec<Process> {
        let alive = || {
            self.running
                .iter()
                .filter(|process| process.is_running())
                .count()
        };
        loop {
            let before = alive();
            let table = self.session.map(processes::in_session);
            if alive() == before {
                return table.unwrap_or_default();
            }
        }
    }

    /// Returns `true` if `orphan` is known to descend from the script.
    fn owns(&self, orphan: &Process) -> bool {
        self.session == Some(self.script)
            || orphan.group == self.script
            || processes::environment(orphan.pid).contains(&self.variable)
    }

    /// Returns `true` if a child of the reaper was adopted rather than spawned by it. PID 1 of a
    /// container is often a shell, whose next command must not delay the release.
    fn may_own(&self, orphan: &Process, reaper: Pid) -> bool {
        getsid(Some(reaper)).ok() != self.session
            || (Some(orphan.group) == self.group && getpgid(Some(reaper)).ok() != self.group)
    }
}

//! Crashes, hangs and partitions of processes that hold or are waiting for a claim.
//!
//! A process that exits without releasing may leave idle slots retained for its next acquisition.
//! Another process on the same host detects the exit and releases them. A hung process is equally
//! silent but resumes later, so silence alone must not free slots.

use super::processes::{Holder, HolderState};
use super::{SECOND, Simulation};
use crate::bugs::client_bugs::SILENCE_IS_EXIT;

impl Simulation {
    /// Injects a fault into a process that holds or is waiting for a claim.
    pub(super) fn inject_holder_fault(&mut self) {
        let numbers: Vec<usize> = self.processes.all.keys().copied().collect();
        let Some(number) = self.rng.pick(&numbers).copied() else {
            return;
        };
        let lasts = self.rng.between(SECOND, 60 * SECOND);
        match self.rng.roll(5) {
            0 => self.crash_holder(number),
            1 | 2 => self.hang(number, lasts),
            _ => self.partition(number, lasts),
        }
    }

    /// Crashes a process.
    fn crash_holder(&mut self, number: usize) {
        let ended = self.processes.get(number).cloned();
        self.kill_holder(number);
        self.fault("process: dies", || format!("process {number}"));
        if let Some(ended) = ended {
            self.release_idle(&ended);
        }
    }

    /// Stops a process temporarily.
    pub(crate) fn hang(&mut self, number: usize, lasts: u64) {
        let until = self.now.saturating_add(lasts);
        let Some(holder) = self.processes.all.get_mut(&number) else {
            return;
        };
        holder.frozen_until = until;
        let silent = holder.clone();
        self.fault("process: hangs", || {
            format!("process {number} until {until} us")
        });
        if self.has_bug(&SILENCE_IS_EXIT) {
            self.release_idle(&silent);
        }
    }

    /// Partitions a process from the server temporarily.
    pub(crate) fn partition(&mut self, number: usize, lasts: u64) {
        let until = self.now.saturating_add(lasts);
        if let Some(holder) = self.processes.all.get_mut(&number) {
            holder.cut_until = until;
            self.fault("process: partitioned", || {
                format!("process {number} until {until} us")
            });
        }
    }

    /// If an exited process had only idle slots, another process on its host releases them.
    fn release_idle(&mut self, holder: &Holder) {
        if holder.state == HolderState::Idle
            && let Some(seen) = &holder.seen
            && self.release_for(holder.number, seen)
        {
            self.reach("claim: an exited process's idle slots were released");
        }
    }

    /// Returns the first process with idle slots.
    pub(crate) fn idle_holder(&self) -> Option<usize> {
        let mut all = self.processes.all.values();
        let idle_holder = all.find(|it| it.state == HolderState::Idle);
        idle_holder.map(|it| it.number)
    }
}

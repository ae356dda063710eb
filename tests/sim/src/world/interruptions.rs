//! Crashes, hangs and partitions of processes that hold or are waiting for a claim.
//!
//! A process that exits without releasing may leave idle slots retained for its next acquisition.
//! Another process on the same host detects the exit and releases them. A hung process is equally
//! silent but resumes later, so silence alone must not free slots.

use super::processes::{Holder, Stage};
use super::{SECOND, World};
use crate::bugs::client_bugs::SILENCE_IS_END;

impl World {
    /// A fault hits a process that holds a claim or waits for one.
    pub(super) fn strike_holder(&mut self) {
        let numbers: Vec<usize> = self.processes.all.keys().copied().collect();
        let Some(number) = self.rng.pick(&numbers).copied() else {
            return;
        };
        let lasts = self.rng.between(SECOND, 60 * SECOND);
        match self.rng.roll(5) {
            0 => self.end_holder(number),
            1 | 2 => self.hang(number, lasts),
            _ => self.cut_off(number, lasts),
        }
    }

    /// A process dies.
    fn end_holder(&mut self, number: usize) {
        let ended = self.processes.get(number).cloned();
        self.kill_holder(number);
        self.fault("process: dies", || format!("process {number}"));
        if let Some(ended) = ended {
            self.release_kept(&ended);
        }
    }

    /// A process is stopped, and goes on later.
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
        if self.has_bug(&SILENCE_IS_END) {
            self.release_kept(&silent);
        }
    }

    /// The network of a process is down for a while.
    pub(crate) fn cut_off(&mut self, number: usize, lasts: u64) {
        let until = self.now.saturating_add(lasts);
        if let Some(holder) = self.processes.all.get_mut(&number) {
            holder.cut_until = until;
            self.fault("process: cut off", || {
                format!("process {number} until {until} us")
            });
        }
    }

    /// A process has ended. If it used nothing, another process of its machine releases what it kept.
    fn release_kept(&mut self, holder: &Holder) {
        let kept = holder
            .seen
            .as_ref()
            .filter(|_| holder.stage == Stage::Keeping);
        if kept.is_some_and(|seen| self.release_for(holder.number, seen)) {
            self.reach("claim: what an ended process kept was released");
        }
    }

    /// The first process that keeps slots without using them.
    pub(crate) fn keeper(&self) -> Option<usize> {
        let mut all = self.processes.all.values();
        let keeper = all.find(|it| it.stage == Stage::Keeping);
        keeper.map(|it| it.number)
    }
}

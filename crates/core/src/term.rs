//! Leadership and epoch fencing: the ledger makes decisions only while it is the leader and has
//! observed no later term.
//!
//! A follower applies events, so that its state is current when it becomes the leader, and drops
//! finished requests. A status with a higher epoch, or with the same epoch and a different leader,
//! means that this process may have been deposed. The ledger then stays idle until its caller has
//! read the Lease, confirmed that this process is still the leader, and supplied a higher epoch.
//!
//! These rules are not what prevents a slot from being granted twice. They prevent a deposed leader
//! from undoing its successor's work.

use super::Ledger;
use super::data::bounds::EPOCH_AHEAD_MAX;
use super::data::{Epoch, LimitKey, LimitState, Name, Uid};

/// This process's leadership term, and the terms observed from other leaders.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Term {
    /// The current epoch, or `None` for a follower.
    epoch: Option<Epoch>,
    /// The lowest epoch that may overwrite every status observed so far.
    needed: Epoch,
}

impl Default for Term {
    fn default() -> Self {
        Self {
            epoch: None,
            needed: Epoch(1),
        }
    }
}

impl Term {
    /// Returns the lowest epoch that no leader can have reached.
    pub(super) fn horizon(&self) -> Epoch {
        let known = self.needed.max(self.epoch.unwrap_or_default());
        Epoch(known.0.saturating_add(EPOCH_AHEAD_MAX)).min(Epoch::MAX)
    }

    /// Records the epoch of a status. The caller must have checked that it is plausible.
    fn note(&mut self, status: &LimitState, process: &Name) {
        let (epoch, leader) = (status.epoch, status.leader.as_ref());
        let ours = epoch == Epoch(0) || leader == Some(process);
        let needed = Epoch(epoch.0.saturating_add(u64::from(!ours)));
        self.needed = self.needed.max(needed);
    }
}

impl Ledger {
    /// Returns the epoch of the current leadership term, or `None` for a follower.
    pub fn epoch(&self) -> Option<Epoch> {
        self.term.epoch
    }

    /// Returns the lowest epoch in which this process may overwrite every status it has observed.
    pub fn epoch_needed(&self) -> Epoch {
        self.term.needed
    }

    /// Returns `true` if this process was made leader and has observed no evidence of a later
    /// leader.
    pub fn leads(&self) -> bool {
        self.term.epoch >= Some(self.term.needed)
    }

    /// Starts a leadership term, or raises the epoch of the current one.
    pub(super) fn lead(&mut self, epoch: Epoch) {
        if self.term.epoch >= Some(epoch) {
            return;
        }
        // Another controller may have been the leader in the meantime.
        self.recounts.forget_list();
        let begins = self.term.epoch.is_none();
        self.term.epoch = Some(epoch);
        self.believe_more_epochs();
        if !begins {
            return;
        }
        self.context.vacant.begin(self.context.now);
        self.work.forget_timers();
        let all: Vec<Uid> = self.requests.keys().cloned().collect();
        for uid in &all {
            if self
                .requests
                .get(uid)
                .is_some_and(|it| !it.view().is_gate_open())
            {
                self.notice_soon(uid);
            }
        }
        self.tell_quarantines();
        self.work.requests(all);
        for key in self.context.limits.keys() {
            self.work.limit(key);
        }
    }

    /// Records the epoch in a limit's status, unless it is implausible.
    pub(super) fn note_epoch(&mut self, key: &LimitKey) {
        let limit = self.context.limits.get(key);
        let possible = limit.filter(|limit| !limit.is_epoch_absurd());
        if let Some(status) = possible.and_then(|limit| limit.status()) {
            self.term.note(status, &self.options.process);
        }
    }

    /// Rechecks implausible epochs, since raising our own epoch also raises the horizon.
    fn believe_more_epochs(&mut self) {
        let all = self.context.limits.iter();
        let absurd = all.filter(|(_, limit)| limit.is_epoch_absurd());
        let absurd: Vec<LimitKey> = absurd.map(|(key, _)| key.clone()).collect();
        for key in absurd {
            let horizon = self.term.horizon();
            if let Some(limit) = self.context.limits.get_mut(&key) {
                limit.judge_epoch(horizon);
            }
            self.note_epoch(&key);
            self.work.limit(&key);
            self.look_at_requests_of(&key);
        }
    }

    /// Drains the work queue as a follower, only dropping finished requests that no status names.
    /// This bounds a follower's memory by the objects that exist.
    pub(super) fn follow(&mut self) {
        for uid in self.work.drop_all() {
            if self.requests.get(&uid).is_some_and(|it| it.is_over()) {
                self.forget(&uid);
            }
        }
    }
}

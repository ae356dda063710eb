//! Leadership and epoch fencing: the ledger makes decisions only while it is the leader and has
//! observed no later term.
//!
//! A follower applies events, so that its state and timers are current when it leads, and drops
//! finished requests. A status with a higher epoch, or with the same epoch and a different leader,
//! means that this process may have been deposed. The ledger then stays idle until its caller has
//! read the Lease, confirmed that this process is still the leader, and supplied a higher epoch.
//!
//! These rules are not what prevents a slot from being granted twice. They prevent a deposed leader
//! from undoing its successor's work.

use super::Ledger;
use crate::data::bounds::EPOCH_AHEAD_MAX;
use crate::data::{Epoch, LimitKey, LimitState, Name, Now, Tick, Uid};

/// This process's leadership term, and the terms observed from other leaders.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Leadership {
    /// The current epoch, or `None` for a follower.
    epoch: Option<Epoch>,
    /// The lowest epoch that may overwrite every status observed so far.
    needed: Epoch,
    /// When this process became the leader.
    since: Tick,
}

impl Default for Leadership {
    fn default() -> Self {
        Self {
            epoch: None,
            needed: Epoch(1),
            since: Tick(0),
        }
    }
}

impl Leadership {
    /// Returns when this process became the leader.
    pub(super) fn since(&self) -> Tick {
        self.since
    }

    /// Returns the lowest epoch that no leader can have reached.
    pub(super) fn horizon(&self) -> Epoch {
        let known = self.needed.max(self.epoch.unwrap_or_default());
        Epoch(known.0.saturating_add(EPOCH_AHEAD_MAX)).min(Epoch::MAX)
    }

    /// Records the epoch of a status. The caller must have checked that it is plausible.
    fn observe(&mut self, status: &LimitState, process: &Name) {
        let epoch = status.epoch;
        let leader = status.leader.as_ref();
        let ours = epoch == Epoch(0) || leader == Some(process);
        let needed = Epoch(epoch.0.saturating_add(u64::from(!ours)));
        self.needed = self.needed.max(needed);
    }
}

impl Ledger {
    /// Returns the epoch of the current leadership term, or `None` for a follower.
    pub fn epoch(&self) -> Option<Epoch> {
        self.leadership.epoch
    }

    /// Returns the lowest epoch in which this process may overwrite every status it has observed.
    pub fn epoch_needed(&self) -> Epoch {
        self.leadership.needed
    }

    /// Returns `true` if this process was made leader and has observed no evidence of a later
    /// leader.
    pub fn leads(&self) -> bool {
        self.leadership.epoch >= Some(self.leadership.needed)
    }

    /// Stops treating the pods that were waiting at the start of this term as replacements. A ledger
    /// that explains the decisions of an established leader calls this before it polls for effects.
    pub fn revoke_initial_credit(&mut self) {
        self.context
            .replacement_credits
            .on_term_start(Now::default());
    }

    /// Starts a leadership term, or raises the epoch of the current one.
    pub(super) fn become_leader(&mut self, epoch: Epoch) {
        if self.leadership.epoch >= Some(epoch) {
            return;
        }
        // Another controller may have been the leader in the meantime.
        self.recounts.invalidate_list();
        let was_follower = self.leadership.epoch.is_none();
        self.leadership.epoch = Some(epoch);
        self.recheck_epochs();
        if !was_follower {
            return;
        }

        self.leadership.since = self.context.now.tick;
        self.context
            .replacement_credits
            .on_term_start(self.context.now);
        self.work_queue.clear_timers();
        let all: Vec<Uid> = self.requests.keys().cloned().collect();
        for uid in &all {
            if let Some(request) = self.requests.get_mut(uid) {
                request.record_wait_for_leader();
            }
        }
        self.schedule_all_wait_events();
        self.emit_quarantines();
        self.work_queue.enqueue_requests(all);
        for key in self.context.limits.keys() {
            self.work_queue.enqueue_limit(key);
        }
    }

    /// Records the epoch in a limit's status, unless it is implausible.
    pub(super) fn observe_epoch(&mut self, key: &LimitKey) {
        let plausible = self
            .context
            .limits
            .get(key)
            .filter(|limit| !limit.is_epoch_implausible());
        if let Some(status) = plausible.and_then(|limit| limit.status()) {
            self.leadership.observe(status, &self.options.process);
        }
    }

    /// Rechecks implausible epochs, since raising our own epoch also raises the horizon.
    fn recheck_epochs(&mut self) {
        let implausible: Vec<LimitKey> = self
            .context
            .limits
            .iter()
            .filter(|(_, limit)| limit.is_epoch_implausible())
            .map(|(key, _)| key.clone())
            .collect();
        for key in implausible {
            let horizon = self.leadership.horizon();
            if let Some(limit) = self.context.limits.get_mut(&key) {
                limit.validate_epoch(horizon);
            }
            self.observe_epoch(&key);
            self.work_queue.enqueue_limit(&key);
            self.enqueue_requests_of(&key);
        }
    }

    /// Drains the work queue as a follower: starts timers, and drops finished requests that no status
    /// names. This bounds a follower's memory by the objects that exist.
    pub(super) fn drain_as_follower(&mut self) {
        for uid in self.work_queue.drop_all() {
            self.record_demand_as_follower(&uid);
            let Some(request) = self.requests.get_mut(&uid) else {
                continue;
            };
            request.start_timers(self.context.now.tick);
            if request.can_forget() {
                self.forget(&uid);
            }
        }
    }

    /// Restarts the idle times of a request's limits. Their statuses need not count the request.
    fn record_demand_as_follower(&mut self, uid: &Uid) {
        let Some(view) = self.requests.get(uid).map(|request| request.view()) else {
            return;
        };
        let Ok(wants) = &view.parsed else {
            return;
        };

        let limits = &mut self.context.limits;
        for mention in wants.mentions.iter() {
            let family = limits.family(&mention.limit);
            let key = match family.and_then(|family| view.worker(family.label.as_str())) {
                Some(worker) => mention.limit.child(&worker.into()),
                None => mention.limit.clone(),
            };
            if let Some(limit) = limits.get_mut(&key) {
                limit.record_activity(self.context.now.tick);
            }
        }
    }
}

//! Records grants, adoptions and releases for the history log. No decision depends on it.
//!
//! The history is disabled by default, and then costs one comparison per transition. Tested in
//! `ledger/tests/history.rs` and the simulation.

use std::collections::BTreeMap;

use super::Ledger;
use crate::data::{
    HistoryEntry, Lease, LimitKey, LimitKind, ReleaseCause, RequestView, Span, Token, Transition,
    TransitionKind, Uid, Units, sum,
};
use crate::limit::Limit;
use crate::request::{PhaseKind, Release, ReleaseReason};

impl Ledger {
    /// Starts recording the history. Call [`take_history`](Self::take_history) whenever
    /// [`poll_effect`](Self::poll_effect) has returned `None`.
    pub fn enable_history(&mut self) {
        self.history.get_or_insert_default();
    }

    /// Returns the entries recorded since the last call, in order.
    pub fn take_history(&mut self) -> Vec<HistoryEntry> {
        let entries = self.history.as_mut().map(std::mem::take);
        let mut entries = entries.unwrap_or_default();
        // Count each limit's holders once, and derive the earlier usage from the transitions.
        let mut usage: BTreeMap<LimitKey, Units> = BTreeMap::new();
        for entry in entries.iter_mut().rev() {
            let HistoryEntry::Lease(transition) = entry else {
                continue;
            };
            let in_use = usage.entry(transition.limit.clone());
            let in_use = in_use.or_insert_with_key(|key| self.slots_granted(key));
            transition.in_use = *in_use;
            *in_use = match transition.kind {
                TransitionKind::Released(_) => in_use.saturating_add(transition.slots()),
                TransitionKind::Granted | TransitionKind::Adopted => {
                    in_use.saturating_sub(transition.slots())
                }
            };
        }
        entries
    }

    /// Returns the slots of a limit's holders, without grants in progress and pending releases.
    fn slots_granted(&self, key: &LimitKey) -> Units {
        let is_granted = |uid: &Uid| {
            let request = self.requests.get(uid);
            request.is_some_and(|it| it.is_unresolved() || it.phase_kind() == PhaseKind::Held)
        };
        let limit = self.context.limits.get(key);
        let leases = limit.into_iter().flat_map(Limit::retained);
        let granted = leases.filter(|(uid, _)| is_granted(uid));
        sum(granted.map(|(_, amount)| amount.slots_held()))
    }

    /// Records the leases of a request whose gate has opened.
    pub(super) fn record_grant(&mut self, uid: &Uid) {
        let request = self.history.as_ref().and_then(|_| self.requests.get(uid));
        let Some(granted) = request.and_then(|request| request.view().granted.clone()) else {
            return;
        };
        for recorded in granted.leases.iter() {
            let limit = self.context.limits.get(&recorded.limit);
            let lease = limit.and_then(|limit| limit.lease(uid));
            if lease.is_some_and(|lease| lease.token == recorded.token) {
                self.record_transition(TransitionKind::Granted, &recorded.limit, uid);
            }
        }
    }

    /// Records the leases of holders that were found running.
    pub(super) fn record_adoptions(&mut self, key: &LimitKey, uids: &[Uid]) {
        for uid in uids {
            self.record_transition(TransitionKind::Adopted, key, uid);
        }
    }

    /// Records the release of a lease, unless its holder was never granted the lease.
    pub(super) fn record_release(&mut self, key: &LimitKey, uid: &Uid, release: Release) {
        let cause = match release.reason {
            ReleaseReason::Void | ReleaseReason::Rate => return,
            ReleaseReason::Confirmed => ReleaseCause::Confirmed,
            ReleaseReason::Presumed => ReleaseCause::Presumed,
            ReleaseReason::Forced => ReleaseCause::Forced,
            ReleaseReason::Ready => ReleaseCause::Ready,
            ReleaseReason::StartupTimeout(_) => ReleaseCause::Timeout,
        };
        if release.used {
            self.record_transition(TransitionKind::Released(cause), key, uid);
        }
    }

    /// Records that a limit's leases have disappeared with it.
    pub(super) fn record_deletion(&mut self, key: &LimitKey) {
        if self.leads()
            && let Some(history) = &mut self.history
        {
            history.push(HistoryEntry::Deleted(self.context.now.server, key.clone()));
        }
    }

    /// Records a transition of the durable lease of `uid`, unless the lease is for a rate.
    fn record_transition(&mut self, kind: TransitionKind, key: &LimitKey, uid: &Uid) {
        let Some(history) = &mut self.history else {
            return;
        };
        let Some(limit) = self.context.limits.get(key) else {
            return;
        };
        let Some(lease) = limit.lease(uid).filter(|lease| !lease.amount.is_rate()) else {
            return;
        };
        let view = self.requests.get(uid).map(|request| request.view());
        let claim = view.and_then(|view| view.claim.as_ref());
        let waiter = view.filter(|_| kind != TransitionKind::Adopted);
        history.push(HistoryEntry::Lease(Box::new(Transition {
            kind,
            at: self.context.now.server,
            limit: key.clone(),
            lease: lease.clone(),
            user: claim.and_then(|claim| claim.user.clone()),
            description: claim.and_then(|claim| claim.description.clone()),
            waited: waiter.and_then(|view| waited(view, limit, lease)),
            capacity: match key.kind {
                LimitKind::Limit => limit.capacity(),
                LimitKind::Lock => 1,
            },
            // `take_history` fills this in.
            in_use: 0,
        })));
    }
}

/// Returns how long a holder waited for `lease`, or `None` if the lease was written by an adoption,
/// which replaces the grant time.
fn waited(view: &RequestView, limit: &Limit, lease: &Lease) -> Option<Span> {
    let incarnation = &limit.object()?.uid;
    let mut recorded = view.granted.as_ref()?.leases.iter();
    let is_recorded = recorded.any(|it| it.limit_uid == *incarnation && it.token == lease.token);
    // A single token is issued above the server's clock, and an adoption retains the older token.
    let is_original = lease.uses > 1 || lease.token >= Token(lease.granted_at.0);
    (is_recorded && is_original).then(|| lease.granted_at.since(view.arrival))
}

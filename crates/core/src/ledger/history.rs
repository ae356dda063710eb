//! Records grants, adoptions, releases, long-lived holders and ungranted requests for the history
//! log. No decision depends on it.
//!
//! The history is disabled by default, and then costs one comparison per transition. Tested in
//! `ledger/tests/history.rs` and the simulation.
//!
//! A release line describes the whole grant, because a crash can lose the line of the grant. `held`
//! lines repeat each lease periodically, so that a short log still identifies the current holders.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Ledger;
use super::history_index::{Capacity, HistoryIndex, IndexedLease};
use crate::data::{
    HistoryEntry, Lease, LimitKey, LimitKind, ReleaseCause, RequestView, SlotCount, Span, Token,
    Transition, TransitionKind, Uid,
};
use crate::limit::Limit;
use crate::request::{PhaseKind, Release, ReleaseReason};

/// How many ungranted requests are remembered. A watch that lags further repeats their lines.
const RECENT_UNGRANTED_MAX: usize = 1_024;

/// The state of an enabled history.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct History {
    /// The entries that the caller has not taken yet.
    entries: Vec<HistoryEntry>,
    /// The requests whose leases may differ from the index.
    changed: BTreeSet<Uid>,
    index: HistoryIndex,
    /// The response to a request's last patch lets the ledger forget it. A lagging watch then
    /// delivers the pod as still waiting, so it ends a second time.
    recent_ungranted: VecDeque<Uid>,
}

impl History {
    /// Returns the granted slots of a limit, or `None` while changes are outstanding.
    pub(super) fn in_use(&self, key: &LimitKey) -> Option<SlotCount> {
        self.changed.is_empty().then(|| self.index.in_use(key))
    }
}

impl Ledger {
    /// Starts recording the history. Call it before [`Command::Lead`](crate::Command::Lead), and
    /// then call [`take_history`](Self::take_history) whenever [`poll_effect`](Self::poll_effect)
    /// has returned `None`.
    pub fn enable_history(&mut self) {
        self.history.get_or_insert_default();
    }

    /// Returns the entries recorded since the last call, in order.
    pub fn take_history(&mut self) -> Vec<HistoryEntry> {
        self.update_history_index();
        self.record_due_holders();
        let Some(history) = &mut self.history else {
            return Vec::new();
        };

        let mut entries = std::mem::take(&mut history.entries);
        // The index has the final usage, and the transitions give the earlier values.
        let mut usage: BTreeMap<LimitKey, SlotCount> = BTreeMap::new();
        for entry in entries.iter_mut().rev() {
            let HistoryEntry::Lease(transition) = entry else {
                continue;
            };
            let in_use = usage
                .entry(transition.limit.clone())
                .or_insert_with_key(|key| history.index.in_use(key));
            transition.in_use = *in_use;
            *in_use = match transition.kind {
                TransitionKind::Released(_) => in_use.saturating_add(transition.slots()),
                TransitionKind::Granted | TransitionKind::Adopted => {
                    in_use.saturating_sub(transition.slots())
                }
                TransitionKind::Held => *in_use,
            };
        }
        entries
    }

    /// Records that a request was reconciled or dropped, so its granted leases may have changed.
    pub(super) fn mark_history_changed(&mut self, uid: &Uid) {
        let has_leases = || {
            self.requests
                .get(uid)
                .is_some_and(|request| !request.held().is_empty())
        };
        if let Some(history) = &mut self.history
            && (has_leases() || history.index.contains(uid))
        {
            history.changed.insert(uid.clone());
        }
    }

    fn update_history_index(&mut self) {
        let Some(mut history) = self.history.take() else {
            return;
        };
        let logged = history.entries.iter().filter_map(|entry| match entry {
            HistoryEntry::Lease(transition) => Some(&transition.lease.uid),
            HistoryEntry::Started(_)
            | HistoryEntry::Alive(_)
            | HistoryEntry::Stopped(_)
            | HistoryEntry::Deleted(..)
            | HistoryEntry::Ungranted(_)
            | HistoryEntry::Omitted(..) => None,
        });
        let logged: BTreeSet<&Uid> = logged.collect();
        while let Some(uid) = history.changed.pop_first() {
            let leases = self.granted_leases(&uid);
            let now = self.context.now.tick;
            let is_logged = logged.contains(&uid);
            history.index.update(&uid, &leases, is_logged, now);
        }
        self.history = Some(history);
    }

    /// Returns a request's leases, without grants in progress, pending releases and takes.
    fn granted_leases(&self, uid: &Uid) -> Vec<IndexedLease> {
        let granted = self
            .requests
            .get(uid)
            .filter(|request| request.is_lease_only() || request.phase_kind() == PhaseKind::Held);
        let keys = granted.into_iter().flat_map(|request| request.held());
        let leases = keys.filter_map(|key| {
            let limit = self.context.limits.get(key)?;
            Some(IndexedLease {
                limit: key.clone(),
                slots: limit.retained_amount(uid)?.slots_held(),
                capacity: capacity(key, limit),
            })
        });
        leases.filter(|lease| lease.slots > 0).collect()
    }

    /// Records the leases of the holders that were inherited or have not been logged for long.
    fn record_due_holders(&mut self) {
        let now = self.context.now.tick;
        while self.leads()
            && let Some((uid, limits)) = self
                .history
                .as_mut()
                .and_then(|history| history.index.pop_due(now))
        {
            for key in limits {
                self.record_transition(TransitionKind::Held, &key, &uid);
            }
        }
    }

    /// Records the leases of a request whose gate has opened.
    pub(super) fn record_grant(&mut self, uid: &Uid) {
        let request = self.history.as_ref().and_then(|_| self.requests.get(uid));
        let Some(granted) = request.and_then(|request| request.view().granted.clone()) else {
            return;
        };
        for recorded in granted.leases.iter() {
            if self
                .context
                .limits
                .get(&recorded.limit)
                .and_then(|limit| limit.lease(uid))
                .is_some_and(|lease| lease.token == recorded.token)
            {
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

    /// Records a request that has ended without a grant. Call it before the request is reconciled.
    pub(super) fn record_ungranted(&mut self, uid: &Uid) {
        if let Some(history) = &mut self.history
            && let Some(request) = self.requests.get(uid)
            && let Some(ungranted) = request.as_ungranted(&self.context)
            && !history.recent_ungranted.contains(uid)
        {
            history.recent_ungranted.push_front(uid.clone());
            history.recent_ungranted.truncate(RECENT_UNGRANTED_MAX);
            let entry = HistoryEntry::Ungranted(Box::new(ungranted));
            history.entries.push(entry);
        }
    }

    /// Records that a limit's leases have disappeared with it.
    pub(super) fn record_deletion(&mut self, key: &LimitKey) {
        if self.leads()
            && let Some(history) = &mut self.history
        {
            let entry = HistoryEntry::Deleted(self.context.now.server, key.clone());
            history.entries.push(entry);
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
        let waiter = if kind == TransitionKind::Adopted {
            None
        } else {
            view
        };
        let capacity = capacity(key, limit);
        history
            .entries
            .push(HistoryEntry::Lease(Box::new(Transition {
                kind,
                at: self.context.now.server,
                limit: key.clone(),
                lease: lease.clone(),
                user: claim.and_then(|claim| claim.user.clone()),
                description: claim.and_then(|claim| claim.description.clone()),
                waited: waiter.and_then(|view| waited(view, limit, lease)),
                capacity: capacity.slots,
                paused: capacity.paused,
                // `take_history` fills this in.
                in_use: 0,
            })));
    }
}

fn capacity(key: &LimitKey, limit: &Limit) -> Capacity {
    Capacity {
        slots: match key.kind {
            LimitKind::Limit => limit.capacity(),
            LimitKind::Lock => 1,
        },
        paused: limit.paused_slots(),
    }
}

/// Returns how long a holder waited for `lease`, or `None` if the lease was written by an adoption,
/// which replaces the grant time.
fn waited(view: &RequestView, limit: &Limit, lease: &Lease) -> Option<Span> {
    let incarnation = &limit.object()?.uid;
    let mut recorded = view.granted.as_ref()?.leases.iter();
    let is_recorded = recorded
        .any(|recorded| recorded.limit_uid == *incarnation && recorded.token == lease.token);
    // A single token is issued above the server's clock, and an adoption retains the older token.
    let is_original = lease.uses > 1 || lease.token >= Token(lease.granted_at.0);
    (is_recorded && is_original).then(|| lease.granted_at.since(view.arrival))
}

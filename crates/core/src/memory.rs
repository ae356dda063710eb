//! Memory quotas for requests, per namespace and in total.
//!
//! The weight of a request approximates its size in kilobytes: the limits it names, its labels and
//! its annotations. A request is tracked if the ledger keeps it in memory. Once either quota is
//! reached, new waiting requests are not tracked: their gates stay closed, an event reports why,
//! and all requests are relisted when memory becomes available.
//!
//! Holders are always tracked, whatever their weight, because they occupy slots. This module makes
//! no decisions about slots. Tested in `ledger/tests/bounds.rs`.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use super::data::{About, Name, RequestView, Uid};
use super::messages::{Cause, Notice};

/// The total weight of tracked requests, in kilobytes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Tenants {
    weights: BTreeMap<Name, usize>,
    total: usize,
    /// Namespaces in which a request was rejected for exceeding a quota.
    turned_away: BTreeSet<Name>,
}

impl Tenants {
    /// Records a change in the weight of a request in `namespace`. An untracked request weighs 0.
    pub(super) fn change(&mut self, namespace: &Name, before: usize, now: usize) {
        if before == now {
            return;
        }
        self.total = self.total.saturating_sub(before).saturating_add(now);
        let Some(sum) = self.weights.get_mut(namespace) else {
            self.weights.insert(namespace.clone(), now);
            return;
        };
        *sum = sum.saturating_sub(before).saturating_add(now);
        if *sum == 0 {
            self.weights.remove(namespace);
        }
    }

    fn of(&self, namespace: &Name) -> usize {
        self.weights.get(namespace).copied().unwrap_or_default()
    }
}

impl Ledger {
    /// Returns whether a waiting request fits in the quota, and emits an event if it does not.
    pub(super) fn may_follow(&mut self, view: &RequestView) -> bool {
        if self.has_room_for(&view.namespace, view.weight()) {
            return true;
        }
        self.stats.requests_beyond_bound = self.stats.requests_beyond_bound.saturating_add(1);
        // If the request is tracked later, it will appear newer than it is, so recounts can no
        // longer use the last list.
        self.recounts.forget_list();
        self.tenants.turned_away.insert(view.namespace.clone());
        if self.leads() {
            let about = About::Request {
                kind: view.kind(),
                uid: view.uid.clone(),
                namespace: view.namespace.clone(),
                name: view.name.clone(),
            };
            let cause = Cause::TooManyRequests;
            let note = cause.sentence();
            self.tell(about, Notice::Waits(cause, note));
        }
        false
    }

    fn has_room_for(&self, namespace: &Name, weight: usize) -> bool {
        let own = self.tenants.of(namespace).saturating_add(weight);
        let all = self.tenants.total.saturating_add(weight);
        let most = self.options.memory;
        own <= most.namespace && all <= most.total
    }

    /// Drops the parsed contents of a waiting request if an edit has pushed it over the quota.
    pub(super) fn lighten_if_too_heavy(&self, uid: &Uid, view: &mut RequestView) {
        let Some(known) = self.requests.get(uid) else {
            return;
        };
        let more = view.weight().saturating_sub(known.weight());
        if more > 0 && !view.is_gate_open() && !self.has_room_for(&view.namespace, more) {
            view.lighten(Cause::TooManyRequests.sentence());
        }
    }

    /// Returns `true` if rejected requests may now fit in the quota, in which case the caller must
    /// relist all requests.
    pub(super) fn has_room_again(&mut self) -> bool {
        let tenants = &self.tenants;
        let most = self.options.memory;
        let is_free = |namespace: &Name| tenants.of(namespace) <= nine_tenths(most.namespace);
        let has_room =
            tenants.total <= nine_tenths(most.total) && tenants.turned_away.iter().any(is_free);
        if has_room {
            self.tenants.turned_away.clear();
        }
        has_room
    }
}

/// Returns the low watermark for a quota. Waiting until a tenth of the quota is free prevents
/// back-to-back lists.
fn nine_tenths(most: usize) -> usize {
    most.saturating_sub(most / 10)
}

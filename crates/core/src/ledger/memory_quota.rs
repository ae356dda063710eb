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
use crate::data::{About, Name, RequestView, Uid};
use crate::messages::{Cause, EventMessage};

/// The total weight of tracked requests, in kilobytes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct MemoryQuota {
    weights: BTreeMap<Name, usize>,
    total: usize,
    /// Namespaces in which a request was rejected for exceeding a quota.
    rejected: BTreeSet<Name>,
}

impl MemoryQuota {
    /// Records a change in the weight of a request in `namespace`. An untracked request weighs 0.
    pub(super) fn update(&mut self, namespace: &Name, old: usize, new: usize) {
        if old == new {
            return;
        }
        self.total = self.total.saturating_sub(old).saturating_add(new);
        let Some(sum) = self.weights.get_mut(namespace) else {
            self.weights.insert(namespace.clone(), new);
            return;
        };
        *sum = sum.saturating_sub(old).saturating_add(new);
        if *sum == 0 {
            self.weights.remove(namespace);
        }
    }

    fn weight_of(&self, namespace: &Name) -> usize {
        self.weights.get(namespace).copied().unwrap_or_default()
    }
}

impl Ledger {
    /// Returns whether a waiting request fits in the quota, and emits an event if it does not.
    pub(super) fn admit_request(&mut self, view: &RequestView) -> bool {
        if self.fits_quota(&view.namespace, view.weight()) {
            return true;
        }
        self.stats.requests_beyond_bound = self.stats.requests_beyond_bound.saturating_add(1);
        // If the request is tracked later, it will appear newer than it is, so recounts can no
        // longer use the last list.
        self.recounts.invalidate_list();
        self.memory_quota.rejected.insert(view.namespace.clone());
        if self.leads() {
            let about = About::Request {
                kind: view.kind(),
                uid: view.uid.clone(),
                namespace: view.namespace.clone(),
                name: view.name.clone(),
            };
            let cause = Cause::TooManyRequests;
            let note = cause.sentence();
            self.emit(about, EventMessage::Waiting(cause, note));
        }
        false
    }

    fn fits_quota(&self, namespace: &Name, weight: usize) -> bool {
        let namespace_total = self
            .memory_quota
            .weight_of(namespace)
            .saturating_add(weight);
        let total = self.memory_quota.total.saturating_add(weight);
        let max = self.options.memory;
        namespace_total <= max.namespace && total <= max.total
    }

    /// Drops the parsed contents of a waiting request if an edit has pushed it over the quota.
    pub(super) fn truncate_if_over_quota(&self, uid: &Uid, view: &mut RequestView) {
        let Some(tracked) = self.requests.get(uid) else {
            return;
        };
        let growth = view.weight().saturating_sub(tracked.weight());
        if growth > 0 && !view.is_gate_open() && !self.fits_quota(&view.namespace, growth) {
            view.discard_contents(Cause::TooManyRequests.sentence());
        }
    }

    /// Returns `true` if rejected requests may now fit in the quota, in which case the caller must
    /// relist all requests.
    pub(super) fn take_relist_needed(&mut self) -> bool {
        let quota = &self.memory_quota;
        let max = self.options.memory;
        let is_free = |namespace: &Name| quota.weight_of(namespace) <= low_watermark(max.namespace);
        let has_capacity =
            quota.total <= low_watermark(max.total) && quota.rejected.iter().any(is_free);
        if has_capacity {
            self.memory_quota.rejected.clear();
        }
        has_capacity
    }
}

/// Returns the low watermark for a quota. Waiting until a tenth of the quota is free prevents
/// back-to-back lists.
fn low_watermark(max: usize) -> usize {
    max.saturating_sub(max / 10)
}

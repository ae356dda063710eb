//! Memory quotas for requests, per namespace and in total.
//!
//! Each request that the ledger tracks is charged its [`Footprint`]. Once a quota is
//! reached, new waiting requests are not tracked: their gates stay closed, an event reports why,
//! and all requests are relisted when memory becomes available.
//!
//! A namespace has two quotas. The nominal one is the configured number of requests. The real one
//! leaves memory for other namespaces, however large its requests are.
//!
//! Holders are always tracked, whatever their size, because they occupy slots. This module makes
//! no decisions about slots. Tested in `ledger/tests/bounds.rs`.
//!
//! When a family appears or its `podLabel` changes, its requests are charged again, oldest first,
//! and waiting ones that no longer fit are not tracked.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use crate::data::bounds::{REQUEST_KB, TYPICAL_REQUEST_BYTES};
use crate::data::{About, LimitKey, MemoryBounds, Name, RequestView, Uid};
use crate::messages::{Cause, EventMessage};
use crate::request::{Footprint, PhaseKind, Request};

/// The sums of the footprints of all tracked requests.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct MemoryQuota {
    nominal_kb: BTreeMap<Name, usize>,
    namespace_bytes: BTreeMap<Name, usize>,
    total_bytes: usize,
    /// The number of requests that share each queue.
    queues: BTreeMap<u64, usize>,
    /// Namespaces in which a request was rejected for exceeding a quota.
    rejected: BTreeSet<Name>,
    /// Limits whose pod label the current command has added, changed or removed.
    relabelled: BTreeSet<LimitKey>,
}

impl MemoryQuota {
    fn charge(&mut self, namespace: &Name, footprint: Footprint) {
        let bytes = self.added_bytes(footprint);
        self.total_bytes = self.total_bytes.saturating_add(bytes);
        add(&mut self.namespace_bytes, namespace.clone(), bytes);
        add(
            &mut self.nominal_kb,
            namespace.clone(),
            footprint.nominal_kb,
        );
        add(&mut self.queues, footprint.queue, 1);
    }

    /// Reverts a charge.
    pub(super) fn refund(&mut self, namespace: &Name, footprint: Footprint) {
        subtract(&mut self.nominal_kb, namespace, footprint.nominal_kb);
        subtract(&mut self.queues, &footprint.queue, 1);
        let bytes = self.added_bytes(footprint);
        self.total_bytes = self.total_bytes.saturating_sub(bytes);
        subtract(&mut self.namespace_bytes, namespace, bytes);
    }

    /// Returns the memory that one more request would need.
    fn added_bytes(&self, footprint: Footprint) -> usize {
        if self.queues.contains_key(&footprint.queue) {
            return footprint.bytes;
        }
        footprint.bytes.saturating_add(footprint.queue_bytes)
    }

    fn fits(&self, namespace: &Name, footprint: Footprint, max: MemoryBounds) -> bool {
        let nominal_kb = self
            .nominal_kb(namespace)
            .saturating_add(footprint.nominal_kb);
        let added = self.added_bytes(footprint);
        let namespace_bytes = self.namespace_bytes(namespace).saturating_add(added);
        let total_bytes = self.total_bytes.saturating_add(added);
        nominal_kb <= max.namespace
            && namespace_bytes.div_ceil(1024) <= namespace_real_kb(max)
            && total_bytes.div_ceil(1024) <= max.total
    }

    fn nominal_kb(&self, namespace: &Name) -> usize {
        self.nominal_kb.get(namespace).copied().unwrap_or_default()
    }

    fn namespace_bytes(&self, namespace: &Name) -> usize {
        self.namespace_bytes
            .get(namespace)
            .copied()
            .unwrap_or_default()
    }
}

/// Returns the quota for the real size of one namespace's requests, in kilobytes.
///
/// It is half of the total, unless the configured number of typical requests needs more, as on a
/// cluster with a single tenant. Even then, a twentieth remains for other namespaces.
fn namespace_real_kb(max: MemoryBounds) -> usize {
    let requests = max.namespace / REQUEST_KB;
    let configured = requests.saturating_mul(TYPICAL_REQUEST_BYTES) / 1024;
    let most = max.total.saturating_sub(max.total / 20);
    configured.max(max.total / 2).min(most)
}

fn add<K: Ord>(sums: &mut BTreeMap<K, usize>, key: K, amount: usize) {
    let sum = sums.entry(key).or_default();
    *sum = sum.saturating_add(amount);
}

fn subtract<K: Ord>(sums: &mut BTreeMap<K, usize>, key: &K, amount: usize) {
    let Some(sum) = sums.get_mut(key) else {
        return;
    };
    *sum = sum.saturating_sub(amount);
    if *sum == 0 {
        sums.remove(key);
    }
}

/// Returns `true` if the request mentions one of these limits.
fn mentions_any(view: &RequestView, keys: &BTreeSet<LimitKey>) -> bool {
    match &view.parsed {
        Ok(wants) => wants
            .mentions
            .iter()
            .any(|mention| keys.contains(&mention.limit)),
        Err(_) => false,
    }
}

/// Returns `true` if the request has no lease, and no grant or abort in progress.
fn can_untrack(request: &Request) -> bool {
    request.is_waiting() && request.phase_kind() == PhaseKind::Waiting && request.held().is_empty()
}

impl Ledger {
    /// Replaces a request's charge with that for its latest version.
    pub(super) fn charge_memory(&mut self, uid: &Uid) {
        if self.has_quota()
            && let Some(request) = self.requests.get_mut(uid)
        {
            let view = request.view();
            let footprint = Footprint::of(view, &self.context.limits);
            self.memory_quota
                .refund(&view.namespace, request.footprint());
            self.memory_quota.charge(&view.namespace, footprint);
            request.set_footprint(footprint);
        }
    }

    /// Records that a limit's pod label has changed, which determines the queues of its requests.
    pub(super) fn record_pod_label_change(&mut self, key: &LimitKey) {
        if self.has_quota() {
            self.memory_quota.relabelled.insert(key.clone());
        }
    }

    /// Charges the requests for limits whose pod label has changed as if they arrived now, oldest
    /// first. Those that no longer fit are not tracked.
    ///
    /// This scans all requests once per command, because a follower has no index of them.
    pub(super) fn recharge_memory(&mut self) {
        if self.memory_quota.relabelled.is_empty() {
            return;
        }
        let relabelled = std::mem::take(&mut self.memory_quota.relabelled);

        let mut refunded = Vec::new();
        for (uid, request) in &mut self.requests {
            let view = request.view();
            if mentions_any(view, &relabelled) {
                // Requests that must remain tracked are charged first.
                refunded.push((can_untrack(request), view.arrival, uid.clone()));
                self.memory_quota
                    .refund(&view.namespace, request.footprint());
                request.set_footprint(Footprint::default());
            }
        }
        refunded.sort();

        for (is_optional, _, uid) in refunded {
            let view = self
                .requests
                .get(&uid)
                .map(|request| request.view().clone());
            if is_optional && view.is_some_and(|view| !self.admit_request(&view)) {
                self.forget(&uid);
            } else {
                self.charge_memory(&uid);
            }
        }
    }

    fn has_quota(&self) -> bool {
        self.options.memory != MemoryBounds::NONE
    }

    /// Returns whether a waiting request fits in the quota, and emits an event if it does not.
    pub(super) fn admit_request(&mut self, view: &RequestView) -> bool {
        if !self.has_quota() {
            return true;
        }
        let footprint = Footprint::of(view, &self.context.limits);
        if self
            .memory_quota
            .fits(&view.namespace, footprint, self.options.memory)
        {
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
            self.emit(about, EventMessage::Waiting(cause, note, None));
        }
        false
    }

    /// Drops the parsed contents of a waiting request if an edit has pushed it over the quota.
    pub(super) fn truncate_if_over_quota(&self, uid: &Uid, view: &mut RequestView) {
        let Some(tracked) = self.requests.get(uid) else {
            return;
        };
        if !self.has_quota() || view.is_gate_open() {
            return;
        }

        let old = tracked.footprint();
        let new = Footprint::of(view, &self.context.limits);
        let growth = Footprint {
            nominal_kb: new.nominal_kb.saturating_sub(old.nominal_kb),
            bytes: new.bytes.saturating_sub(old.bytes),
            ..new
        };

        // Small edits are exempt, because other controllers make them too.
        if growth.nominal_kb > 0
            && !self
                .memory_quota
                .fits(&view.namespace, growth, self.options.memory)
        {
            view.discard_contents(Cause::TooManyRequests.sentence());
        }
    }

    /// Returns `true` if rejected requests may now fit in the quota, in which case the caller must
    /// relist all requests.
    pub(super) fn take_relist_needed(&mut self) -> bool {
        let quota = &self.memory_quota;
        let max = self.options.memory;
        let is_free = |namespace: &Name| {
            quota.nominal_kb(namespace) <= low_watermark(max.namespace)
                && quota.namespace_bytes(namespace) / 1024 <= low_watermark(namespace_real_kb(max))
        };
        let has_capacity = quota.total_bytes / 1024 <= low_watermark(max.total)
            && quota.rejected.iter().any(is_free);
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

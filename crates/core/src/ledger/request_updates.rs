//! Handles watch events, live reads and patch responses for pods, claims and Jobs.
//!
//! The watch delivers almost every version, straight to `observe_request`. The other sources repair
//! what the watch can miss, and each proves something different:
//!
//! | source | when it runs | handlers |
//! |---|---|---|
//! | relist | a watch starts or restarts | `on_relist_item`, `on_relist_complete` |
//! | audit | periodically, beside a healthy watch | `on_relist_item`, `on_audit_complete` |
//! | recount's list | a new limit counts its running holders | `on_recount_item` |
//! | sweep | requests may lack the label that the watch selects | `on_sweep_item` |
//! | live read | one object is in question; only this proves that it is gone | `on_request_read` |
//!
//! `request/observe.rs` updates the request itself. This module also bounds the number of concurrent
//! live reads.

use std::collections::{BTreeSet, VecDeque};

use super::Ledger;
use crate::data::bounds::READS_IN_FLIGHT;
use crate::data::{
    End, Found, HolderKind, JobPods, Name, PatchKind, PatchOutcome, RequestView, Uid,
};
use crate::queue::QueueState;
use crate::request::{DeletionEvidence, Request, classify};

/// Pending and in-flight live reads of requests.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct RequestReads {
    pending: BTreeSet<Uid>,
    /// The order of arrival, so that repeated reads cannot starve a release. It can include requests
    /// that are no longer pending.
    order: VecDeque<Uid>,
    in_flight: usize,
}

impl RequestReads {
    pub(super) fn enqueue(&mut self, uid: &Uid) {
        if self.pending.insert(uid.clone()) {
            self.order.push_back(uid.clone());
        }
    }

    fn pop(&mut self) -> Option<Uid> {
        while let Some(uid) = self.order.pop_front() {
            if self.pending.remove(&uid) {
                return Some(uid);
            }
        }
        None
    }

    pub(super) fn forget(&mut self, uid: &Uid) {
        self.pending.remove(uid);
    }
}

impl Ledger {
    /// Starts pending live reads, up to the concurrency bound. Returns `true` if any were started.
    pub(super) fn start_reads(&mut self) -> bool {
        let mut started = false;
        while self.reads.in_flight < READS_IN_FLIGHT {
            let Some(uid) = self.reads.pop() else {
                break;
            };
            if let Some(effect) = self
                .requests
                .get_mut(&uid)
                .and_then(|request| request.begin_read())
            {
                self.reads.in_flight = self.reads.in_flight.saturating_add(1);
                self.work_queue.enqueue_effect(effect);
                started = true;
            }
        }
        started
    }

    /// Records a version from any source, and starts tracking the request if it is new.
    pub(super) fn observe_request(&mut self, mut view: Box<RequestView>) {
        let now = self.context.now.tick;
        let uid = view.uid.clone();
        let is_waiting = !view.is_gate_open();
        self.truncate_if_over_quota(&uid, &mut view);
        if let Some(request) = self.requests.get_mut(&uid) {
            let was_lease_only = request.is_lease_only();
            if !request.observe(view, now) {
                return;
            }
            if was_lease_only {
                // From now on the pod or claim, not the lease's linger time, determines when the
                // holder has terminated.
                for key in request.held() {
                    if let Some(limit) = self.context.limits.get_mut(key) {
                        limit.clear_settling(&uid);
                    }
                }
                self.reads.forget(&uid);
                if is_waiting {
                    self.schedule_wait_event(&uid);
                }
            }
            self.charge_memory(&uid);
            self.work_queue.enqueue_request(&uid);
            return;
        }

        // A lease would have made the request known, so nothing remains to be released.
        if view.end() == End::Confirmed && !view.needs_cleanup() {
            return;
        }
        if is_waiting {
            if !self.admit_request(&view) {
                return;
            }
            self.schedule_wait_event(&uid);
        }

        let request = Box::new(Request::new(view, now));
        self.requests.insert(uid.clone(), request);
        self.charge_memory(&uid);
        self.work_queue.enqueue_request(&uid);
    }

    /// Returns `true` if the request's object has been observed, not just its leases.
    fn is_observed(&self, uid: &Uid) -> bool {
        self.requests
            .get(uid)
            .is_some_and(|request| !request.is_lease_only())
    }

    /// Handles a request from a relist or an audit.
    pub(super) fn on_relist_item(&mut self, view: Box<RequestView>) {
        let now = self.context.now;
        let uid = view.uid.clone();
        if self
            .requests
            .get(&uid)
            .is_some_and(|request| request.is_contradicted_by(&view))
        {
            self.with_request(&uid, Request::on_contradicted);
        }

        let is_new = !self.is_observed(&uid);
        self.observe_request(view);
        if is_new && let Some(request) = self.requests.get_mut(&uid) {
            request.record_prior_wait(now);
        }
    }

    /// Handles a request from a recount's consistent list.
    pub(super) fn on_recount_item(&mut self, view: Box<RequestView>) {
        let uid = view.uid.clone();
        let is_new = !self.is_observed(&uid);
        self.observe_request(view);
        if is_new && let Some(request) = self.requests.get_mut(&uid) {
            request.on_discovered_by_list(self.context.now.tick);
        }
    }

    /// Handles an unlabelled request from a sweep. It is polled until it has the label.
    pub(super) fn on_sweep_item(&mut self, view: Box<RequestView>) {
        let uid = view.uid.clone();
        if self.is_observed(&uid) {
            return;
        }

        self.observe_request(view);
        if let Some(request) = self.requests.get_mut(&uid) {
            request.schedule_presence_read(self.context.now.tick);
        }
    }

    /// Handles a request that has disappeared from a watch. `view` is its last observed state.
    pub(super) fn on_request_vanished(&mut self, view: Box<RequestView>) {
        let uid = view.uid.clone();
        let version = view.version;
        let terminated = classify(&view, Some(DeletionEvidence::Watched)) == End::Confirmed;
        // Claims only: a pod may have merely lost its label and still exist.
        if view.claim.is_some() && !view.is_gate_open() {
            self.recounts.on_waiting_claim_deleted(&uid);
        }
        if terminated && !self.requests.contains_key(&uid) {
            return;
        }

        self.observe_request(view);
        if let Some(request) = self.requests.get_mut(&uid) {
            request.on_left_watch(version, self.context.now.tick);
            self.work_queue.enqueue_request(&uid);
        }
    }

    /// Handles the end of a relist. `present` contains every request in the list.
    pub(super) fn on_relist_complete(
        &mut self,
        kind: HolderKind,
        scope: Option<&Name>,
        present: &BTreeSet<Uid>,
    ) {
        for (uid, request) in &mut self.requests {
            let missing = is_listed_by(request.view(), kind, scope) && !present.contains(uid);
            if missing && request.on_missing_from_list(self.context.now.tick) {
                self.work_queue.enqueue_request(uid);
            }
        }
    }

    /// Handles the end of an audit. The watch still covers the requests that
    /// `present` lacks, so one live read of each is enough.
    pub(super) fn on_audit_complete(
        &mut self,
        kind: HolderKind,
        scope: Option<&Name>,
        present: &BTreeSet<Uid>,
    ) {
        for (uid, request) in &mut self.requests {
            if is_listed_by(request.view(), kind, scope)
                && !present.contains(uid)
                && request.schedule_presence_read(self.context.now.tick)
            {
                self.work_queue.enqueue_request(uid);
            }
        }
    }

    pub(super) fn on_request_read(&mut self, uid: &Uid, found: Found<Box<RequestView>>) {
        let now = self.context.now.tick;
        self.reads.in_flight = self.reads.in_flight.saturating_sub(1);
        let Some(request) = self.requests.get_mut(uid) else {
            return;
        };

        match found {
            Found::Present(view) if view.uid == *uid => {
                let token = request.on_read_found(&view, now);
                if request.is_restored_to(&view) {
                    self.on_request_restored(view);
                } else {
                    self.observe_request(view.clone());
                    self.with_request(uid, |request, _, actions| {
                        request.apply_live_read(view, token, now, actions);
                    });
                }
            }
            Found::Present(_) | Found::Absent => request.on_read_not_found(),
            Found::Unknown => request.on_read_failed(now),
        }
        self.work_queue.enqueue_request(uid);
    }

    /// Replaces the cached request with the result of a live read, after a backup was restored.
    fn on_request_restored(&mut self, view: Box<RequestView>) {
        let uid = view.uid.clone();
        self.recounts.invalidate_list();
        self.stats.restored_from_backup = self.stats.restored_from_backup.saturating_add(1);
        self.with_request(&uid, |request, _, actions| request.cancel_queued(actions));
        self.set_queue_state_and_enqueue(&uid, QueueState::NotWaiting);
        self.unblock_recounts(&uid);
        if let Some(request) = self.requests.get_mut(&uid) {
            request.restore(view, self.context.now.tick);
        }
        self.charge_memory(&uid);
        self.schedule_wait_event(&uid);
    }

    pub(super) fn on_request_patched(
        &mut self,
        uid: &Uid,
        patch: PatchKind,
        outcome: PatchOutcome,
    ) {
        if matches!(patch, PatchKind::OpenGate | PatchKind::RaiseAttempt) {
            let stats = &mut self.stats;
            match outcome {
                PatchOutcome::Refused(_) => {
                    stats.patches_rejected = stats.patches_rejected.saturating_add(1);
                }
                PatchOutcome::Unknown => stats.unknown = stats.unknown.saturating_add(1),
                PatchOutcome::Applied(_) | PatchOutcome::Gone | PatchOutcome::Busy => {}
            }
        }
        self.with_request(uid, |request, context, actions| {
            request.on_patch_response(patch, outcome, context, actions);
        });
        self.work_queue.enqueue_request(uid);
    }

    /// Handles the response to deleting a finished claim.
    pub(super) fn on_claim_deleted(&mut self, uid: &Uid, outcome: &PatchOutcome) {
        self.with_request(uid, |request, context, actions| {
            request.on_delete_response(outcome, context, actions);
        });
        self.work_queue.enqueue_request(uid);
    }

    /// Handles a read of the pod in a claim's `spec.podRef`.
    pub(super) fn on_holder_pod_read(&mut self, uid: &Uid, found: &Found<End>) {
        if let Some(request) = self.requests.get_mut(uid) {
            request.on_holder_pod_read(found, self.context.now.tick);
            self.work_queue.enqueue_request(uid);
        }
    }

    /// Handles a list of a Job's pods.
    pub(super) fn on_job_pods_read(&mut self, job: &Uid, pods: Option<JobPods>) {
        if let Some(request) = self.requests.get_mut(job) {
            request.on_job_pods_read(pods, self.context.now.tick);
            self.work_queue.enqueue_request(job);
        }
    }

    pub(super) fn on_node_read(&mut self, node: &Name, out_of_service: Option<bool>) {
        if out_of_service != Some(true) {
            return;
        }
        for (uid, request) in &mut self.requests {
            if request.on_node_out_of_service(node) {
                self.work_queue.enqueue_request(uid);
            }
        }
    }
}

/// Returns `true` if a list of this kind and namespace covers the request.
fn is_listed_by(view: &RequestView, kind: HolderKind, scope: Option<&Name>) -> bool {
    view.kind() == kind && scope.is_none_or(|scope| view.namespace == *scope)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_start_in_order_of_arrival() {
        let mut reads = RequestReads::default();
        for uid in ["c", "a", "forgotten", "c", "b"] {
            reads.enqueue(&uid.into());
        }
        reads.forget(&"forgotten".into());
        let started: Vec<Uid> = std::iter::from_fn(|| reads.pop()).collect();
        assert_eq!(started, ["c", "a", "b"].map(Uid::from));
    }
}

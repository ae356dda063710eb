//! Handles watch events, live reads and patch responses for pods, claims and Jobs.
//!
//! `request/observe.rs` updates the request itself. This module only bounds the number of
//! concurrent live reads.

use std::collections::BTreeSet;

use super::Ledger;
use super::data::bounds::READS_IN_FLIGHT;
use super::data::{End, Found, HolderKind, Name, PatchKind, PatchOutcome, RequestView, Uid};
use super::queue::Place;
use super::request::{Gone, Request, judge};

/// Pending and in-flight live reads of requests.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Reads {
    wanted: BTreeSet<Uid>,
    under_way: usize,
}

impl Reads {
    pub(super) fn want(&mut self, uid: &Uid) {
        self.wanted.insert(uid.clone());
    }

    pub(super) fn forget(&mut self, uid: &Uid) {
        self.wanted.remove(uid);
    }
}

impl Ledger {
    /// Starts pending live reads, up to the concurrency bound. Returns `true` if any were started.
    pub(super) fn start_reads(&mut self) -> bool {
        let mut started = false;
        while self.reads.under_way < READS_IN_FLIGHT {
            let Some(uid) = self.reads.wanted.pop_first() else {
                break;
            };
            let request = self.requests.get_mut(&uid);
            if let Some(effect) = request.and_then(|request| request.begin_read()) {
                self.reads.under_way = self.reads.under_way.saturating_add(1);
                self.work.effect(effect);
                started = true;
            }
        }
        started
    }

    pub(super) fn request_seen(&mut self, mut view: Box<RequestView>) {
        let now = self.context.now.tick;
        let uid = view.uid.clone();
        let waits = !view.is_gate_open();
        self.lighten_if_too_heavy(&uid, &mut view);
        if let Some(request) = self.requests.get_mut(&uid) {
            let was_unresolved = request.is_unresolved();
            let weighed = request.weight();
            if !request.see(view, now) {
                return;
            }
            let weighs = request.weigh();
            let namespace = &request.view().namespace;
            self.tenants.change(namespace, weighed, weighs);
            if was_unresolved {
                // From now on the pod or claim, not the lease's linger time, determines when the
                // holder has terminated.
                for key in request.held() {
                    if let Some(limit) = self.context.limits.get_mut(key) {
                        limit.forget_settling(&uid);
                    }
                }
                self.reads.forget(&uid);
                if waits {
                    self.notice_soon(&uid);
                }
            }
            self.work.request(&uid);
            return;
        }
        if waits {
            if !self.may_follow(&view) {
                return;
            }
            self.notice_soon(&uid);
        }
        let request = Box::new(Request::new(view, now));
        let namespace = &request.view().namespace;
        self.tenants.change(namespace, 0, request.weight());
        self.requests.insert(uid.clone(), request);
        self.work.request(&uid);
    }

    /// Returns `true` if the request's object has been observed, not just its leases.
    fn is_known(&self, uid: &Uid) -> bool {
        let request = self.requests.get(uid);
        request.is_some_and(|request| !request.is_unresolved())
    }

    /// Handles a request from a watch's relist.
    pub(super) fn request_relisted(&mut self, view: Box<RequestView>) {
        let now = self.context.now;
        let uid = view.uid.clone();
        let request = self.requests.get_mut(&uid);
        if request.is_some_and(|request| request.is_doubted_by(&view, now.tick)) {
            self.ask(&uid, |request, context, actions| {
                request.read_soon(context, actions);
            });
        }
        let is_new = !self.is_known(&uid);
        self.request_seen(view);
        if is_new && let Some(request) = self.requests.get_mut(&uid) {
            request.waited_before(now);
        }
    }

    /// Handles a request from a recount's consistent list.
    pub(super) fn request_listed(&mut self, view: Box<RequestView>) {
        let uid = view.uid.clone();
        let is_new = !self.is_known(&uid);
        self.request_seen(view);
        if is_new && let Some(request) = self.requests.get_mut(&uid) {
            request.doubt_listed(self.context.now.tick);
        }
    }

    /// Handles a request that has disappeared from a watch. `view` is its last observed state.
    pub(super) fn request_vanished(&mut self, view: Box<RequestView>) {
        let (uid, version) = (view.uid.clone(), view.version);
        let ended = judge(&view, Some(Gone::Watched)) == End::Confirmed;
        // Claims only: a pod may have merely lost its label and still exist.
        if view.claim.is_some() && !view.is_gate_open() {
            self.recounts.note_gone(&uid);
        }
        if ended && !self.requests.contains_key(&uid) {
            return;
        }
        self.request_seen(view);
        if let Some(request) = self.requests.get_mut(&uid) {
            request.vanish(version, self.context.now.tick);
            self.work.request(&uid);
        }
    }

    /// Handles the end of a relist. `present` contains every request in the list.
    pub(super) fn requests_relisted(
        &mut self,
        kind: HolderKind,
        scope: Option<&Name>,
        present: &BTreeSet<Uid>,
    ) {
        for (uid, request) in &mut self.requests {
            let view = request.view();
            let in_scope = scope.is_none_or(|scope| view.namespace == *scope);
            let missing = view.kind() == kind && in_scope && !present.contains(uid);
            if missing && request.miss(self.context.now.tick) {
                self.work.request(uid);
            }
        }
    }

    pub(super) fn request_read(&mut self, uid: &Uid, found: Found<Box<RequestView>>) {
        let now = self.context.now.tick;
        self.reads.under_way = self.reads.under_way.saturating_sub(1);
        let Some(request) = self.requests.get_mut(uid) else {
            return;
        };
        match found {
            Found::Present(view) if view.uid == *uid => {
                if request.is_there(&view, now) {
                    self.request_restored(view);
                } else {
                    let unwatched = request.is_unwatched();
                    self.request_seen(view.clone());
                    self.ask(uid, |request, _, actions| {
                        request.found_alive(view, unwatched, now, actions);
                    });
                }
            }
            Found::Present(_) | Found::Absent => request.is_not_there(),
            Found::Unknown => request.read_failed(now),
        }
        self.work.request(uid);
    }

    /// Replaces the cached request with the result of a live read, after a backup was restored.
    fn request_restored(&mut self, view: Box<RequestView>) {
        let uid = view.uid.clone();
        self.recounts.forget_list();
        self.stats.pasts_restored = self.stats.pasts_restored.saturating_add(1);
        self.ask(&uid, |request, _, actions| request.cancel_queued(actions));
        self.move_to(&uid, Place::NotWaiting);
        self.free_recount(&uid);
        if let Some(request) = self.requests.get_mut(&uid) {
            let weighed = request.weight();
            request.restore(view, self.context.now.tick);
            let namespace = &request.view().namespace;
            self.tenants.change(namespace, weighed, request.weight());
        }
        self.notice_soon(&uid);
    }

    pub(super) fn request_patched(&mut self, uid: &Uid, patch: PatchKind, outcome: PatchOutcome) {
        if matches!(patch, PatchKind::OpenGate | PatchKind::RaiseAttempt) {
            let stats = &mut self.stats;
            match outcome {
                PatchOutcome::Refused(_) => {
                    stats.reveals_refused = stats.reveals_refused.saturating_add(1);
                }
                PatchOutcome::Unknown => stats.unknown = stats.unknown.saturating_add(1),
                PatchOutcome::Applied(_) | PatchOutcome::Gone | PatchOutcome::Busy => {}
            }
        }
        self.ask(uid, |request, context, actions| {
            request.patched(patch, outcome, context, actions);
        });
        self.work.request(uid);
    }

    /// Handles the response to deleting a finished claim.
    pub(super) fn claim_deleted(&mut self, uid: &Uid, outcome: &PatchOutcome) {
        self.ask(uid, |request, context, actions| {
            request.claim_deleted(outcome, context, actions);
        });
        self.work.request(uid);
    }

    /// Handles a read of the pod in a claim's `spec.podRef`.
    pub(super) fn holder_pod_read(&mut self, uid: &Uid, found: &Found<End>) {
        if let Some(request) = self.requests.get_mut(uid) {
            request.holder_pod_read(found, self.context.now.tick);
            self.work.request(uid);
        }
    }

    /// Handles a list of the pods left behind by a deleted Job.
    pub(super) fn job_pods_read(&mut self, job: &Uid, running: Option<bool>) {
        if let Some(request) = self.requests.get_mut(job) {
            request.job_pods_read(running, self.context.now.tick);
            self.work.request(job);
        }
    }

    pub(super) fn node_read(&mut self, node: &Name, out_of_service: Option<bool>) {
        if out_of_service != Some(true) {
            return;
        }
        for (uid, request) in &mut self.requests {
            if request.note_node_out(node) {
                self.work.request(uid);
            }
        }
    }
}

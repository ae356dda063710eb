//! The grant protocol: write all leases, then open the gate (docs/internals/design.md 5.1).
//!
//! An ordinary grant takes four steps:
//!
//! 1. A scheduling pass selects the request. [`Request::start_grant`] records a [`Plan`] with one
//!    entry per limit, and queues a lease on each.
//! 2. Each limit writes its status (`limit/write.rs`). Once the server has acknowledged that write,
//!    the lease is *durable*.
//! 3. After each response, [`Request::continue_grant`] checks that the plan is still valid.
//! 4. Once the whole plan is durable, one patch *opens the gate*: it ungates the pod, resumes the
//!    Job or grants the claim. That patch tests every input that the plan was based on.
//!
//! The leases and the patch carry the request's *attempt*, a generation number. A grant that cannot
//! complete is rolled back by raising it, which voids both (`abort.rs`).
//!
//! A limit that is missing or `Disabled` gets no lease, so no conditional write protects the grant
//! against a stale cache. A live read that started after the plan was made must confirm that state.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::abort::AbortReason;
use super::linger::Linger;
use super::patch_retry::{PatchRetry, PatchState};
use super::plan::{DurableLease, Plan, PlanEntry, PlannedLease};
use super::{Action, Actions, Phase, Request};
use crate::data::bounds::{OPEN_GATE_REJECTION_TIMEOUT, OPEN_GATE_RESPONSE_TIMEOUT};
use crate::data::{
    Amount, Attempt, ClaimAction, ClaimView, GrantedLease, Lease, LeaseTerms, LimitKey, Micros,
    OpenGate, ReleasePolicy, RequestAction, ReusePurpose, Tick, Token, Uid,
};
use crate::limit::{ConfirmedState, Limit, NewLease};
use crate::messages::Cause;
use crate::queue::{Context, QueueState, Shape, ShapeId};

/// Who must confirm that a pod has terminated before its slots are freed.
///
/// Our finalizer retains the pod until then. The variants are ordered by strictness, and a pod
/// needs the strictest of its limits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum TerminationProof {
    /// The limit presumes that a vanished pod has terminated, so the pod needs no finalizer.
    NotNeeded,
    /// The kubelet's last status write may remove the finalizer, even while no controller is
    /// running. The lease records that the pod's absence then proves its termination.
    ByKubelet,
    /// Only a controller may remove the finalizer, because no lease records that. The limit is
    /// `Disabled`, or started to require proof after the lease was written.
    ByController,
}

impl Request {
    /// Starts a grant by queueing a lease on every limit that the request needs, as listed in its
    /// [`Shape`]. The caller has checked the capacity.
    pub(crate) fn start_grant(&mut self, id: ShapeId, context: &Context, actions: &mut Actions) {
        let Some(shape) = context.queues.shape(id) else {
            return;
        };
        let Some(attempt) = self.view.attempt else {
            return;
        };

        let terms = self.terms_for(shape, context);
        let mut entries = BTreeMap::new();
        self.claim.planned_for.clear();
        for (key, &amount) in &shape.demand {
            let entry = match context.limits.requestable(key) {
                // A back-off claim only suspends its limits, and takes nothing from them.
                _ if self.is_back_off() => PlanEntry::BackOff,
                Some(limit) if !limit.is_disabled() => {
                    let planned = PlannedLease::new(amount, attempt, terms, limit);
                    self.plan_lease(key, limit, planned, context, actions)
                }
                Some(_) => plan_pass_through(key, amount, actions),
                None => plan_absence(key, actions),
            };
            entries.insert(key.clone(), entry);
        }

        // The outcome of a write reconciles the requests whose leases it contains. Any other entry
        // may already be complete, so that no event would follow.
        let awaits_only_writes = !entries.is_empty()
            && entries
                .values()
                .all(|entry| matches!(entry, PlanEntry::Lease { durable: None, .. }));
        self.phase = Phase::Acquiring(Plan {
            attempt,
            text: Arc::clone(&self.view.text),
            labels: self.worker_labels.clone(),
            entries,
            terms,
        });
        self.retry_after = None;
        actions.push(Action::StartGrant(id));
        if !awaits_only_writes {
            actions.push(Action::Requeue);
        }
    }

    /// Queues the planned lease on a limit, unless an interrupted grant has already sent it.
    fn plan_lease(
        &mut self,
        key: &LimitKey,
        limit: &Limit,
        planned: PlannedLease,
        context: &Context,
        actions: &mut Actions,
    ) -> PlanEntry {
        let durable = planned.find_durable(self.uid(), limit);
        if durable.is_none() && !limit.has_lease_in_flight(self.uid()) {
            let lease = Lease {
                linger: planned.linger,
                ..self.new_lease(planned.amount, planned.attempt)
            };
            let new = NewLease {
                reuse: self.reuse_purpose(context),
                ..NewLease::of(lease)
            };
            self.record_spec_generation(key, limit);
            actions.push(Action::QueueLease(key.clone(), new));
        } else {
            // The limit already counts this lease, and the scheduling pass has subtracted it again.
            // Another pass finds the capacity that is really free.
            actions.push(Action::EnqueueLimit(key.clone()));
        }
        PlanEntry::Lease { planned, durable }
    }

    /// Returns why this claim's leases may serve several acquisitions, if they may. A takeover needs
    /// its range of tokens even if the controller has disabled reuse.
    fn reuse_purpose(&self, context: &Context) -> Option<ReusePurpose> {
        self.view
            .claim
            .as_ref()
            .and_then(ClaimView::purpose)
            .filter(|purpose| context.claims.reuse || *purpose == ReusePurpose::Takeover)
    }

    /// Creates a lease for this request. The status write fills in its token and grant time.
    pub(super) fn new_lease(&self, amount: Amount, attempt: Attempt) -> Lease {
        Lease {
            uid: self.uid().clone(),
            kind: self.view.kind(),
            namespace: self.view.namespace.clone(),
            name: self.view.name.clone(),
            amount,
            token: Token(0),
            uses: 1,
            refills: None,
            attempt,
            granted_at: Micros(0),
            linger: None,
            slot_names: None,
            extra: None,
        }
    }

    /// Advances the grant in progress if its inputs still hold, and rolls it back otherwise.
    pub(super) fn continue_grant(&mut self, context: &Context, actions: &mut Actions) {
        self.update_plan(context, actions);
        let Some(plan) = self.plan() else { return };

        if self.view.attempt != Some(plan.attempt) {
            self.discard_plan(actions);
        } else if let Some(reason) = self.abort_reason(plan, context) {
            self.stop(reason, context, actions);
        } else {
            self.open_gate_when_ready(context, actions);
        }
    }

    /// Marks the plan's leases that appear in an acknowledged status as durable, and requests the
    /// live reads that its other entries still need.
    fn update_plan(&mut self, context: &Context, actions: &mut Actions) {
        let uid = self.view.uid.clone();
        let Some(plan) = self.plan_mut() else { return };
        for (key, entry) in &mut plan.entries {
            actions.extend(entry.unread().cloned().map(Action::ConfirmOnce));
            let Some(limit) = context.limits.get(key) else {
                continue;
            };
            match entry {
                // A lease that is queued for removal is about to vanish, so the grant cannot use it.
                PlanEntry::Lease { planned, durable }
                    if durable.is_none() && !limit.is_releasing(&uid) =>
                {
                    *durable = planned.find_durable(&uid, limit);
                }
                // A read is useful only once the status write for the pass-through has completed,
                // or the limit is gone.
                PlanEntry::PassThrough {
                    confirmed: false, ..
                } if limit.records_pass_through() || !limit.exists() => {
                    actions.push(Action::ConfirmOnce(key.clone()));
                }
                PlanEntry::Lease { .. }
                | PlanEntry::PassThrough { .. }
                | PlanEntry::Absent { .. }
                | PlanEntry::BackOff => {}
            }
        }
    }

    /// Returns why the grant must be rolled back, if it must.
    fn abort_reason(&self, plan: &Plan, context: &Context) -> Option<AbortReason> {
        let shape = self
            .queue_state
            .shape()
            .and_then(|id| context.queues.shape(id));
        let is_unedited =
            self.view.text == plan.text && shape.is_some_and(|shape| plan.matches(shape));

        if self.view.deleting {
            Some(AbortReason::Deleting)
        } else if !is_unedited {
            Some(AbortReason::Edited)
        } else if !plan.can_complete(self.uid(), context)
            || self.released_while_gated(context).is_some()
        {
            Some(AbortReason::NoLongerFits)
        } else if self.timed_out(context) {
            Some(AbortReason::TimedOut)
        } else {
            None
        }
    }

    /// Opens the gate once the whole plan is durable, and retries until the patch succeeds or times
    /// out.
    fn open_gate_when_ready(&mut self, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        if matches!(&self.phase, Phase::Acquiring(plan) if plan.is_durable())
            && let Phase::Acquiring(plan) = std::mem::replace(&mut self.phase, Phase::Waiting)
        {
            self.phase = Phase::OpeningGate(plan, PatchRetry::new(now));
            self.wait_report.granted_at = Some(context.now.server);
        }
        let Phase::OpeningGate(_, retry) = &mut self.phase else {
            return;
        };

        let deadline = retry_deadline(retry);
        match retry.state {
            PatchState::InFlight => {}
            // The patch keeps failing, as when another product's webhook rejects it. The leases
            // must not block other requests indefinitely.
            PatchState::Due(_) | PatchState::InDoubt if deadline.is_some_and(|at| at <= now) => {
                self.stop(AbortReason::GateRejected, context, actions);
            }
            PatchState::Due(at) if at <= now => {
                retry.state = PatchState::InFlight;
                self.open_gate(context, actions);
            }
            PatchState::Due(at) => {
                actions.push(Action::WakeAt(
                    deadline.map_or(at, |deadline| deadline.min(at)),
                ));
            }
            // The patch failed or got no response. Only a read reveals whether the gate is open.
            PatchState::InDoubt => self.request_read(context, actions),
        }
    }

    /// Sends the patch that ungates the pod, resumes the Job or grants the claim.
    fn open_gate(&mut self, context: &Context, actions: &mut Actions) {
        let Phase::OpeningGate(plan, _) = &self.phase else {
            return;
        };

        // Only the plan of a claim has lease terms.
        let patch = match plan.terms {
            None => self.gate_patch(plan, context),
            Some(terms) => {
                let patch = self.claim_patch(plan, terms, context);
                self.on_open_gate_sent(terms, context);
                patch
            }
        };
        actions.push(Action::Patch(patch));
    }

    /// Returns the patch for a pod or Job.
    fn gate_patch(&self, plan: &Plan, context: &Context) -> RequestAction {
        let mut leases = self.granted_leases(plan, context);
        // The grant record lists what the pod holds, which excludes slots consumed for a rate.
        leases.retain(|lease| !lease.amount.is_rate());

        let proof = self.termination_proof(&leases, context);
        let adds_finalizer = proof != TerminationProof::NotNeeded && !self.view.finalizer;
        let inherited_labels = self
            .view
            .worker_labels
            .iter()
            .flat_map(|labels| &labels.inherited)
            .cloned()
            .collect();
        RequestAction::OpenGate(Box::new(OpenGate {
            text: Arc::clone(&plan.text),
            labels: plan.labels.clone(),
            inherited_labels,
            job_size: self.view.job.map(|job| job.size),
            attempt: plan.attempt,
            leases,
            finalizers: adds_finalizer.then(|| Arc::clone(&self.view.finalizers)),
            is_confirmed_by_kubelet: proof == TerminationProof::ByKubelet,
        }))
    }

    /// Returns the patch for a claim.
    fn claim_patch(&self, plan: &Plan, terms: LeaseTerms, context: &Context) -> RequestAction {
        let leases = plan
            .entries
            .keys()
            .map(|key| context.limits.get(key)?.lease(self.uid()));
        // A pooled claim serves as many acquisitions as all of its leases have tokens for. A limit
        // that grants without a lease now may start counting later, so it allows only one.
        let uses = leases
            .clone()
            .map(|lease| lease.map_or(1, |lease| lease.uses))
            .min()
            .unwrap_or(1);
        // Only the lease of an allotment has a refill rate.
        let refills = leases.flatten().find_map(|lease| lease.refills);

        RequestAction::Claim(ClaimAction::Grant {
            attempt: plan.attempt,
            leases: self.granted_leases(plan, context),
            terms,
            at: context.now.server,
            uses,
            copies: self.copies(),
            refills,
            is_hold: self.is_hold(),
        })
    }

    /// Returns the leases that the patch records on the holder.
    fn granted_leases(&self, plan: &Plan, context: &Context) -> Vec<GrantedLease> {
        let mut leases = Vec::with_capacity(plan.entries.len());
        for (key, entry) in &plan.entries {
            let limit = context.limits.get(key);
            let (amount, limit_uid, token) = match entry {
                PlanEntry::Lease {
                    planned,
                    durable: Some(DurableLease { limit_uid, token }),
                } => (planned.amount, limit_uid, *token),
                // The holder is not counted now. Record the limit anyway, without a token, so that
                // the holder is adopted once the limit is no longer `Disabled`.
                PlanEntry::PassThrough { amount, .. } => match limit.and_then(Limit::object) {
                    Some(object) => (*amount, &object.uid, Token(0)),
                    None => continue,
                },
                PlanEntry::Lease { .. } | PlanEntry::Absent { .. } | PlanEntry::BackOff => continue,
            };

            let lease = limit.and_then(|limit| limit.lease(self.uid()));
            leases.push(GrantedLease {
                limit: key.clone(),
                limit_uid: limit_uid.clone(),
                amount,
                token,
                slot_names: lease.and_then(|lease| lease.slot_names.clone()),
                via: self.via(key, context),
            });
        }
        leases
    }

    /// Returns the proof of termination that the limits of `leases` need. A Job gets no finalizer.
    fn termination_proof(&self, leases: &[GrantedLease], context: &Context) -> TerminationProof {
        if self.is_job() {
            return TerminationProof::NotNeeded;
        }
        leases
            .iter()
            .filter_map(|lease| context.limits.get(&lease.limit))
            .map(|limit| TerminationProof::of(self.uid(), limit))
            .max()
            .unwrap_or(TerminationProof::NotNeeded)
    }
}

/// The rare cases: a limit without a lease, a raised attempt, and an interrupted grant.
impl Request {
    /// Records the state of a limit that a live read has confirmed for this request.
    pub(crate) fn on_limit_confirmed(&mut self, key: &LimitKey, state: ConfirmedState) {
        // A rollback and the denial of a claim wait for such reads too.
        if let Phase::Aborting(abort) = &mut self.phase {
            abort.unconfirmed.remove(key);
        }
        if self.is_claim() && !self.view.is_gate_open() {
            self.claim.confirmed.insert(key.clone());
        }

        let Some(plan) = self.plan_mut() else { return };
        for (planned, entry) in &mut plan.entries {
            match entry {
                PlanEntry::PassThrough { confirmed, .. }
                    if planned == key && state != ConfirmedState::Absent =>
                {
                    *confirmed = state == ConfirmedState::PassThrough;
                }
                // The read has updated the cache, against which `Plan::can_complete` checks the absence.
                PlanEntry::Absent { unread } => {
                    unread.remove(key);
                }
                PlanEntry::PassThrough { .. } | PlanEntry::Lease { .. } | PlanEntry::BackOff => {}
            }
        }
    }

    /// Returns to waiting after another writer raised the attempt: another controller, or the
    /// admission policy after an edit. That has voided the plan's leases, so no rollback is needed.
    fn discard_plan(&mut self, actions: &mut Actions) {
        self.cancel_queued(actions);
        self.phase = Phase::Waiting;
        actions.push(Action::Requeue);
    }

    /// Cancels the leases queued for the current plan.
    pub(crate) fn cancel_queued(&self, actions: &mut Actions) {
        if let Some(plan) = self.plan() {
            actions.extend(plan.entries.keys().cloned().map(Action::Cancel));
        }
    }

    /// Returns `true` if a grant started by an earlier leader can be completed: its leases match
    /// the request, and the remaining limits have capacity.
    pub(super) fn can_resume_grant(&self, id: ShapeId, context: &Context) -> bool {
        let Some(shape) = context.queues.shape(id) else {
            return false;
        };
        self.held
            .iter()
            .all(|key| self.usable_lease(key, shape, context).is_some())
            && context.obstacle(shape, Some(self.uid())).is_none()
            && shape.demand.iter().all(|(key, amount)| {
                self.held.contains(key) || has_capacity(key, *amount, shape, context)
            })
    }

    /// Returns the request's lease on a limit, if a grant of `shape` would have written the same one.
    fn usable_lease<'a>(
        &self,
        key: &LimitKey,
        shape: &Shape,
        context: &'a Context,
    ) -> Option<&'a Lease> {
        let limit = context.limits.get(key)?;
        let amount = *shape.demand.get(key)?;
        let terms = self.terms_for(shape, context);
        let lease =
            PlannedLease::new(amount, self.view.attempt?, terms, limit).find(self.uid(), limit)?;

        // A Job that was started manually and then suspended was never granted its slots, so it
        // waits like a new one.
        let was_granted = !self.is_job() || lease.token != Token(0);
        (was_granted && limit.has_exclusive_names(lease)).then_some(lease)
    }

    /// Resumes a grant that an earlier leader started, without waiting for a scheduling pass.
    pub(super) fn resume_grant(&mut self, id: ShapeId, context: &Context, actions: &mut Actions) {
        self.start_grant(id, context, actions);
        // The request may have reserved slots that other requests are waiting for.
        if let Some(shape) = context.queues.shape(id) {
            actions.extend(shape.demand.keys().cloned().map(Action::EnqueueLimit));
        }
    }

    /// Returns the queue state for a request that was just resolved: granting if it has a plan, and
    /// otherwise ineligible until it is reconciled.
    pub(crate) fn queue_state_for(&self, id: ShapeId) -> QueueState {
        match self.plan() {
            Some(_) => QueueState::Granting(id),
            None => QueueState::Ineligible(id, Cause::Unsettled),
        }
    }
}

impl TerminationProof {
    /// Returns the proof that one limit needs for this pod.
    fn of(pod: &Uid, limit: &Limit) -> Self {
        if limit
            .lease(pod)
            .is_some_and(|lease| Linger::of(lease) == Linger::VanishesTerminated)
        {
            Self::ByKubelet
        } else if limit
            .spec()
            .is_some_and(|spec| spec.release == ReleasePolicy::Confirmed)
        {
            Self::ByController
        } else {
            Self::NotNeeded
        }
    }
}

/// Plans to pass through a `Disabled` limit without a lease. Its status must record that first, so
/// that it counts the running holders before it grants again.
fn plan_pass_through(key: &LimitKey, amount: Amount, actions: &mut Actions) -> PlanEntry {
    actions.push(Action::RecordPassThrough(key.clone()));
    PlanEntry::PassThrough {
        amount,
        confirmed: false,
    }
}

/// Plans to run without a missing limit, as `if-missing: Ignore` allows. The watch may not have
/// delivered its creation yet, so a live read must confirm the absence.
fn plan_absence(key: &LimitKey, actions: &mut Actions) -> PlanEntry {
    let entry = PlanEntry::absent(key);
    actions.extend(entry.unread().cloned().map(Action::ConfirmFresh));
    entry
}

/// Returns when to stop retrying the patch that opens the gate, or `None` if it has not failed.
fn retry_deadline(retry: &PatchRetry) -> Option<Tick> {
    let timeout = if retry.rejected {
        OPEN_GATE_REJECTION_TIMEOUT
    } else {
        OPEN_GATE_RESPONSE_TIMEOUT
    };
    Some(retry.failing_since?.after(timeout))
}

/// Returns `true` if a limit can grant `amount` to a request of `shape` now, or needs no lease.
fn has_capacity(key: &LimitKey, amount: Amount, shape: &Shape, context: &Context) -> bool {
    match context.limits.requestable(key) {
        Some(limit) if !limit.is_disabled() => {
            limit.free(context.now.tick) >= amount.slots()
                && limit.share_left(&shape.namespace) >= amount.held()
                && limit.lease_capacity_left() > 0
        }
        Some(_) | None => true,
    }
}

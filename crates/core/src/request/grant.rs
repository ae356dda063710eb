//! The grant protocol: write all leases, then open the gate (docs/internals/design.md 5.1).
//!
//! The patch that opens the gate is sent only when every entry of the plan is durable, and it tests
//! every input that the plan was based on. If the plan takes no lease from a limit because the
//! limit is absent or `Disabled`, a live read that started after the plan was made must confirm
//! that.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::abort::AbortReason;
use super::linger::Linger;
use super::patch_retry::{PatchRetry, PatchState};
use super::plan::{DurableLease, Plan, PlanEntry, PlannedLease};
use super::{Action, Actions, Phase, Request};
use crate::data::bounds::{OPEN_GATE_REJECTION_TIMEOUT, OPEN_GATE_RESPONSE_TIMEOUT};
use crate::data::{
    Amount, Attempt, ClaimAction, ClaimView, GrantedLease, Lease, LimitKey, Micros, OpenGate,
    ReleasePolicy, RequestAction, ReusePurpose, Token,
};
use crate::limit::{ConfirmedState, Limit, NewLease};
use crate::queue::{Context, QueueState, ShapeId};

impl Request {
    /// Starts a grant by queueing a lease on every limit of the shape. The caller has checked the
    /// capacity.
    pub(crate) fn start_grant(&mut self, id: ShapeId, context: &Context, actions: &mut Actions) {
        let Some(shape) = context.queues.shape(id) else {
            return;
        };
        let Some(attempt) = self.view.attempt else {
            return;
        };

        let terms = self.terms_for(shape, context);
        let purpose = self.view.claim.as_ref().and_then(ClaimView::purpose);
        let purpose = purpose.filter(|it| *it == ReusePurpose::Takeover || context.claims.reuse);
        let mut entries = BTreeMap::new();
        self.claim.planned_for.clear();
        for (key, amount) in &shape.demand {
            let amount = *amount;
            let entry = match context.limits.requestable(key) {
                _ if self.is_back_off() => PlanEntry::BackOff,
                None => {
                    let entry = PlanEntry::absent(key);
                    actions.extend(entry.unread().cloned().map(Action::ConfirmFresh));
                    entry
                }
                Some(limit) if limit.is_disabled() => {
                    actions.push(Action::RecordPassThrough(key.clone()));
                    PlanEntry::PassThrough {
                        amount,
                        confirmed: false,
                    }
                }
                Some(limit) => {
                    let planned = PlannedLease::new(amount, attempt, terms, limit);
                    let durable = self.durable(planned, limit);
                    if durable.is_some() || limit.has_lease_in_flight(self.uid()) {
                        // This lease was already counted, so more capacity is free than the pass
                        // assumes.
                        actions.push(Action::EnqueueLimit(key.clone()));
                    } else {
                        let lease = Lease {
                            linger: planned.linger,
                            ..self.new_lease(amount, attempt)
                        };
                        let new = NewLease {
                            reuse: purpose,
                            ..NewLease::of(lease)
                        };
                        self.record_spec_generation(key, limit);
                        actions.push(Action::QueueLease(key.clone(), new));
                    }
                    PlanEntry::Lease { planned, durable }
                }
            };
            entries.insert(key.clone(), entry);
        }

        // If all leases are queued, the request is reconciled again when they become durable or are
        // dropped.
        let is_queued = |entry: &PlanEntry| matches!(entry, PlanEntry::Lease { durable: None, .. });
        let all_queued = !entries.is_empty() && entries.values().all(is_queued);
        self.phase = Phase::Acquiring(Plan {
            attempt,
            text: Arc::clone(&self.view.text),
            labels: self.worker_labels.clone(),
            entries,
            terms,
        });
        self.retry_after = None;
        actions.push(Action::StartGrant(id));
        if !all_queued {
            actions.push(Action::Requeue);
        }
    }

    /// Returns the limit's UID and the token, if the request has the planned lease.
    fn durable(&self, planned: PlannedLease, limit: &Limit) -> Option<DurableLease> {
        let lease = planned.find(self.uid(), limit)?;
        Some(DurableLease {
            limit_uid: limit.object()?.uid.clone(),
            token: lease.token,
        })
    }

    /// Creates a lease for this request, without a token.
    pub(super) fn new_lease(&self, amount: Amount, attempt: Attempt) -> Lease {
        Lease {
            uid: self.uid().clone(),
            kind: self.view.kind(),
            namespace: self.view.namespace.clone(),
            name: self.view.name.clone(),
            amount,
            token: Token(0),
            uses: 1,
            comes_back: None,
            attempt,
            granted_at: Micros(0),
            linger: None,
            slot_names: None,
            extra: None,
        }
    }

    /// Returns `true` if a grant started by an earlier leader can be completed: its leases match
    /// the request, and the remaining limits have capacity.
    pub(super) fn can_resume_grant(&self, id: ShapeId, context: &Context) -> bool {
        let Some(shape) = context.queues.shape(id) else {
            return false;
        };
        let terms = self.terms_for(shape, context);
        let is_usable = |key: &LimitKey| {
            let limit = context.limits.get(key)?;
            let amount = *shape.demand.get(key)?;
            let planned = PlannedLease::new(amount, self.view.attempt?, terms, limit);
            let lease = planned.find(self.uid(), limit)?;
            // A Job that was started manually and then suspended was never granted its slots, so
            // it waits like a new one.
            let was_granted = !self.is_job() || lease.token != Token(0);
            Some(was_granted && limit.has_exclusive_names(lease))
        };

        let leases_match = self.held.iter().all(|key| is_usable(key) == Some(true));
        let has_capacity = |(key, amount): (&LimitKey, &Amount)| {
            let limit = context.limits.requestable(key);
            self.held.contains(key)
                || limit.is_none_or(|limit| {
                    limit.is_disabled()
                        || limit.free(context.now.tick) >= amount.units()
                            && limit.share_left(&shape.namespace) >= amount.held()
                            && limit.lease_capacity_left() > 0
                })
        };
        leases_match
            && context.obstacle(shape, Some(self.uid())).is_none()
            && shape.demand.iter().all(has_capacity)
    }

    /// Resumes a grant that an earlier leader started.
    pub(super) fn resume_grant(&mut self, id: ShapeId, context: &Context, actions: &mut Actions) {
        self.start_grant(id, context, actions);
        // The request may have reserved slots that other requests are waiting for.
        let shape = context.queues.shape(id);
        let keys = shape.into_iter().flat_map(|shape| shape.demand.keys());
        actions.extend(keys.cloned().map(Action::EnqueueLimit));
    }

    /// Advances the grant in progress if its inputs still hold, and stops it otherwise.
    pub(super) fn continue_grant(&mut self, context: &Context, actions: &mut Actions) {
        self.update_durable(context, actions);
        let Some(plan) = self.plan() else { return };
        if self.view.attempt != Some(plan.attempt) {
            // Another writer raised the attempt (another controller, or the admission policy after
            // an edit), which invalidates the plan.
            self.cancel_queued(actions);
            self.phase = Phase::Waiting;
            actions.push(Action::Requeue);
            return;
        }

        let shape = self
            .queue_state
            .shape()
            .and_then(|id| context.queues.shape(id));
        let is_same = self.view.text == plan.text && shape.is_some_and(|it| plan.matches(it));
        let reason = if self.view.deleting {
            Some(AbortReason::Deleting)
        } else if !is_same {
            Some(AbortReason::Edited)
        } else if !plan.is_backed(self.uid(), context)
            || self.released_while_gated(context).is_some()
        {
            Some(AbortReason::NoLongerFits)
        } else if self.timed_out(context) {
            Some(AbortReason::TimedOut)
        } else {
            None
        };
        match reason {
            Some(reason) => self.stop(reason, context, actions),
            None => self.advance(context, actions),
        }
    }

    /// Marks the plan's leases that appear in an acknowledged status as durable, and requests any
    /// outstanding live reads.
    fn update_durable(&mut self, context: &Context, actions: &mut Actions) {
        let uid = self.view.uid.clone();
        let Some(plan) = self.plan_mut() else { return };
        for (key, entry) in &mut plan.entries {
            actions.extend(entry.unread().cloned().map(Action::ConfirmOnce));
            let Some(limit) = context.limits.get(key) else {
                continue;
            };
            match entry {
                PlanEntry::Lease { planned, durable } if durable.is_none() => {
                    if let Some(lease) = planned.find(&uid, limit)
                        && let Some(object) = limit.object()
                        && !limit.is_releasing(&uid)
                    {
                        *durable = Some(DurableLease {
                            limit_uid: object.uid.clone(),
                            token: lease.token,
                        });
                    }
                }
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

    /// Records the state of a limit that a live read has confirmed for this request.
    pub(crate) fn on_limit_confirmed(&mut self, key: &LimitKey, state: ConfirmedState) {
        if let Phase::Aborting(abort) = &mut self.phase {
            abort.unconfirmed.remove(key);
        }
        if self.is_claim() && !self.view.is_gate_open() {
            self.claim.confirmed.insert(key.clone());
        }

        let Some(plan) = self.plan_mut() else { return };
        for (planned, entry) in &mut plan.entries {
            match (entry, state) {
                (
                    PlanEntry::PassThrough { confirmed, .. },
                    ConfirmedState::Present | ConfirmedState::PassThrough,
                ) if planned == key => {
                    *confirmed = state == ConfirmedState::PassThrough;
                }
                // The read has updated the cache, against which `Plan::is_backed` checks the absence.
                (PlanEntry::Absent { unread }, _) => {
                    unread.remove(key);
                }
                (
                    PlanEntry::PassThrough { .. } | PlanEntry::Lease { .. } | PlanEntry::BackOff,
                    _,
                ) => {}
            }
        }
    }

    /// Opens the gate once the whole plan is durable, and retries until the patch succeeds or times
    /// out.
    fn advance(&mut self, context: &Context, actions: &mut Actions) {
        let now = context.now.tick;
        if let Phase::Acquiring(plan) = &self.phase {
            if !plan.is_durable() {
                return;
            }
            if let Phase::Acquiring(plan) = std::mem::replace(&mut self.phase, Phase::Waiting) {
                self.phase = Phase::OpeningGate(plan, PatchRetry::new(now));
            }
        }
        let Phase::OpeningGate(_, retry) = &mut self.phase else {
            return;
        };

        let timeout = if retry.rejected {
            OPEN_GATE_REJECTION_TIMEOUT
        } else {
            OPEN_GATE_RESPONSE_TIMEOUT
        };
        let deadline = retry.failing_since.map(|it| it.after(timeout));
        if deadline.is_some_and(|at| at <= now) && retry.state != PatchState::InFlight {
            self.stop(AbortReason::GateRejected, context, actions);
            return;
        }

        match retry.state {
            PatchState::InFlight => {}
            PatchState::InDoubt => self.request_read(context, actions),
            PatchState::Due(at) if at > now => {
                actions.push(Action::WakeAt(deadline.map_or(at, |end| end.min(at))));
            }
            PatchState::Due(_) => {
                retry.state = PatchState::InFlight;
                self.open_gate(context, actions);
            }
        }
    }

    /// Sends the patch that opens the gate or grants the claim.
    fn open_gate(&mut self, context: &Context, actions: &mut Actions) {
        let Phase::OpeningGate(plan, _) = &self.phase else {
            return;
        };
        let mut leases = Vec::with_capacity(plan.entries.len());
        let mut needs_proof = false;
        let mut vanishes_unproven = false;

        // A limit that grants without a lease now may start counting later, so a claim with such a
        // limit is single-use.
        let keys = plan.entries.keys();
        let held = keys.map(|key| context.limits.get(key)?.lease(self.uid()));
        let uses = |lease: Option<&Lease>| lease.map_or(1, |lease| lease.uses);
        let uses = held.clone().map(uses).min().unwrap_or(1);
        let refill = held.flatten().find_map(|lease| lease.comes_back);
        for (key, entry) in &plan.entries {
            let limit = context.limits.get(key);
            let object = limit.and_then(Limit::object);
            let (amount, limit_uid, token) = match (entry, object) {
                (
                    PlanEntry::Lease {
                        planned,
                        durable: Some(DurableLease { limit_uid, token }),
                    },
                    _,
                ) => (planned.amount, limit_uid.clone(), *token),
                // The pod is not counted now. Record the limit anyway, so that the pod is adopted
                // once the limit is no longer `Disabled`.
                (PlanEntry::PassThrough { amount, .. }, Some(object)) => {
                    (*amount, object.uid.clone(), Token(0))
                }
                (
                    PlanEntry::Lease { .. }
                    | PlanEntry::PassThrough { .. }
                    | PlanEntry::Absent { .. }
                    | PlanEntry::BackOff,
                    _,
                ) => continue,
            };

            let is_rate = amount.is_rate();
            if is_rate && plan.terms.is_none() {
                // A pod's record lists only what it holds, which excludes slots consumed for a
                // rate.
                continue;
            }

            let lease = limit.and_then(|limit| limit.lease(self.uid()));
            leases.push(GrantedLease {
                limit: key.clone(),
                limit_uid,
                amount,
                token,
                slot_names: lease.and_then(|lease| lease.slot_names.clone()),
                via: self.via(key, context),
            });
            let is_flagged =
                lease.is_some_and(|lease| Linger::of(lease) == Linger::VanishesTerminated);
            let policy = limit.and_then(Limit::spec).map(|spec| spec.release);
            let is_pod = !self.is_claim() && !self.is_job();
            let requires_proof =
                policy == Some(ReleasePolicy::Confirmed) && !is_rate && !self.is_job();
            needs_proof |= requires_proof || is_flagged && is_pod;
            vanishes_unproven |= requires_proof && !is_flagged;
        }

        let attempt = plan.attempt;
        let action = if let Some(terms) = plan.terms {
            self.on_open_gate_sent(terms, context);
            RequestAction::Claim(ClaimAction::Grant {
                attempt,
                leases,
                terms,
                at: context.now.server,
                uses,
                copies: self.copies(),
                comes_back: refill,
                is_hold: self.is_hold(),
            })
        } else {
            let adds_finalizer = needs_proof && !self.view.finalizer;
            let inherited = self.view.worker_labels.iter().flat_map(|it| &it.inherited);
            RequestAction::OpenGate(Box::new(OpenGate {
                text: Arc::clone(&plan.text),
                labels: plan.labels.clone(),
                inherited_labels: inherited.cloned().collect(),
                attempt,
                leases,
                finalizers: adds_finalizer.then(|| Arc::clone(&self.view.finalizers)),
                is_confirmed_by_kubelet: needs_proof && !vanishes_unproven,
            }))
        };
        actions.push(Action::Patch(action));
    }

    /// Cancels the leases queued for the current plan.
    pub(crate) fn cancel_queued(&self, actions: &mut Actions) {
        let plan = self.plan().into_iter();
        let keys = plan.flat_map(|plan| plan.entries.keys());
        actions.extend(keys.cloned().map(Action::Cancel));
    }

    /// Returns the queue state for a request that is not queued: granting if it has a plan, and
    /// ineligible otherwise.
    pub(crate) fn queue_state_for(&self, id: ShapeId) -> QueueState {
        match self.plan() {
            Some(_) => QueueState::Granting(id),
            None => QueueState::Ineligible(id, crate::messages::Cause::Unsettled),
        }
    }
}

//! Invariant checks for one request. They deliberately share no code with the decision logic.

use super::plan::PlanEntry;
use super::{Phase, Request};
use crate::data::{End, LimitKey, Mode};
use crate::limit::Violation;
use crate::queue::{Context, QueueState};

impl Request {
    /// Returns all violated invariants. The request must have been reconciled since the last
    /// command.
    pub(crate) fn audit(&self, context: &Context) -> Vec<Violation> {
        let mut violations = Vec::new();
        let uid = self.uid();
        if let Phase::OpeningGate(plan, _) = &self.phase {
            for (key, entry) in &plan.entries {
                if !self.can_complete(key, entry, context) {
                    let message = format!("{uid} is being opened without {key}: {entry:?}");
                    violations.push((3, message));
                }
            }
        }

        let granting = matches!(self.queue_state, QueueState::Granting(_));
        let planning = matches!(self.phase, Phase::Acquiring(_) | Phase::OpeningGate(..));
        if planning != granting {
            let message = format!("{uid} is in {:?} while {:?}", self.queue_state, self.phase);
            violations.push((0, message));
        }
        if self.view.is_gate_open() && matches!(self.queue_state, QueueState::Queued(..)) {
            violations.push((6, format!("{uid} is queued after its gate was removed")));
        }
        violations
    }

    /// Checks that a holder references every limit in which it counts, so that a recount finds it.
    pub(crate) fn audit_references(&self, context: &Context) -> Option<Violation> {
        let may_run = self.view.is_gate_open() && self.termination() != End::Confirmed;
        if !may_run || self.is_lease_only() || self.is_back_off() {
            return None;
        }
        let keys = self.held_limits(context).keys;
        let missing = keys.iter().find(|key| !self.referenced.contains(*key))?;
        Some((0, format!("{} does not reference {missing}", self.uid())))
    }

    /// Returns `true` if this plan entry is durable for the current attempt, as required before the
    /// gate opens.
    fn can_complete(&self, key: &LimitKey, entry: &PlanEntry, context: &Context) -> bool {
        let object = context.limits.get(key).and_then(|limit| limit.object());
        match (entry, object) {
            (PlanEntry::Absent { unread }, _) => {
                unread.is_empty() && context.limits.requestable(key).is_none()
            }
            (PlanEntry::PassThrough { confirmed, .. }, Some(object)) => {
                let status = object.status.read();
                let disabled = object.spec.read().map(|spec| spec.mode) == Some(Mode::Disabled);
                *confirmed && disabled && status.is_some_and(|status| status.open && !status.fenced)
            }
            (PlanEntry::Lease { planned, .. }, Some(object)) => {
                // Include `adopted`, because a recount may have moved all leases there.
                let leases = object
                    .status
                    .read()
                    .into_iter()
                    .flat_map(|status| status.leases.iter().chain(&status.adopted));
                let attempt = self.plan().map(|plan| plan.attempt);
                let is_named = object.spec.read().is_some_and(|spec| spec.names.is_some());
                leases
                    .filter(|lease| lease.uid == self.view.uid)
                    .filter(|lease| !is_named || lease.slot_names.is_some())
                    .any(|lease| Some(lease.attempt) == attempt && lease.amount == planned.amount)
            }
            (PlanEntry::BackOff, _) => true,
            (PlanEntry::PassThrough { .. } | PlanEntry::Lease { .. }, None) => false,
        }
    }
}

//! Invariant checks for one request. They deliberately share no code with the decision logic.

use super::plan::Item;
use super::{Phase, Request};
use crate::data::{LimitKey, Mode};
use crate::limit::Violation;
use crate::queue::{Context, Place};

impl Request {
    /// Returns all violated invariants. The request must have been reconciled since the last
    /// command.
    pub(crate) fn audit(&self, context: &Context) -> Vec<Violation> {
        let mut found = Vec::new();
        let uid = self.uid();
        if let Phase::OpeningGate(plan, _) = &self.phase {
            for (key, item) in &plan.items {
                if !self.is_backed(key, item, context) {
                    let what = format!("{uid} is being opened without {key}: {item:?}");
                    found.push((3, what));
                }
            }
        }
        let granting = matches!(self.place, Place::Granting(_));
        let planning = matches!(self.phase, Phase::Acquiring(_) | Phase::OpeningGate(..));
        if planning != granting {
            let what = format!("{uid} is in {:?} while {:?}", self.place, self.phase);
            found.push((0, what));
        }
        if self.view.is_gate_open() && matches!(self.place, Place::Queued(..)) {
            found.push((6, format!("{uid} is queued after its gate was removed")));
        }
        found
    }

    /// Returns `true` if this plan entry is durable for the current attempt, as required before the
    /// gate opens.
    fn is_backed(&self, key: &LimitKey, item: &Item, context: &Context) -> bool {
        let seen = context.limits.get(key).and_then(|limit| limit.object());
        match (item, seen) {
            (Item::Absent { confirmed }, None) => *confirmed,
            (Item::Open { confirmed, .. }, Some(seen)) => {
                let status = seen.status.read();
                let disabled = seen.spec.read().map(|spec| spec.mode) == Some(Mode::Disabled);
                *confirmed && disabled && status.is_some_and(|it| it.open && !it.fenced)
            }
            (Item::Lease { amount, .. }, Some(seen)) => {
                // Include `adopted`, because a recount may have moved all leases there.
                let status = seen.status.read().into_iter();
                let leases = status.flat_map(|status| status.leases.iter().chain(&status.adopted));
                let attempt = self.plan().map(|plan| plan.attempt);
                leases
                    .filter(|lease| lease.uid == self.view.uid)
                    .any(|lease| Some(lease.attempt) == attempt && lease.amount == *amount)
            }
            (Item::Absent { .. }, Some(_)) | (Item::Open { .. } | Item::Lease { .. }, None) => {
                false
            }
        }
    }
}

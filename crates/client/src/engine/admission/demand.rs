//! What a claim requests, reduced to the parts that decide whether it can be granted.

use std::collections::BTreeMap;

use sluice_api::claim::ClaimIfMissing;
use sluice_api::status::LockMode;

use crate::data::{Plan, Wanted};

/// The limits and locks of a claim, with the amount of each.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Demand {
    pub(super) amounts: BTreeMap<String, i32>,
    pub(super) terms: Terms,
}

/// Options that change how the controller treats a claim. Claims with different terms are not comparable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Terms {
    pub(super) tries_once: bool,
    is_take: bool,
    is_reusable: bool,
    ignores_missing: bool,
    waits_for_missing: bool,
    creates_missing: bool,
}

/// Returns the key of the window that `plan` uses for one of its limits and locks.
pub(super) fn window_key(wanted: &Wanted, plan: &Plan) -> String {
    // Try-once claims have separate windows, so that they never wait behind claims that may be pending for hours.
    let window = if plan.may_wait() { "" } else { "try " };
    let kind = if wanted.lock { "lock" } else { "limit" };
    format!("{window}{kind} {}", wanted.key)
}

impl Demand {
    /// Returns the demand of `plan`.
    pub(super) fn of(plan: &Plan) -> Self {
        let spec = &plan.spec;
        let is_take = plan.is_take();
        let tries_once = !plan.may_wait();

        // On a rate limit, a small take never overtakes a large one that is waiting, so the size makes no difference.
        let slots = spec.slots.iter().map(|entry| {
            if is_take && !tries_once {
                1
            } else {
                entry.slots
            }
        });
        let locks = spec
            .locks
            .iter()
            .map(|entry| i32::from(entry.mode == LockMode::Exclusive));

        let wanted = plan.wanted();
        let keys = wanted.iter().map(|wanted| window_key(wanted, plan));

        Self {
            amounts: keys.zip(slots.chain(locks)).collect(),
            terms: Terms {
                tries_once,
                is_take,
                is_reusable: spec.reusable,
                ignores_missing: spec.if_missing == ClaimIfMissing::Ignore,
                waits_for_missing: spec.if_missing == ClaimIfMissing::Wait,
                creates_missing: plan.template.is_some(),
            },
        }
    }

    /// Returns whether a claim with this demand can be granted whenever one with the `other` demand
    /// can.
    ///
    /// A try-once claim needs its own response from the controller, so no other claim can
    /// substitute for it.
    pub(super) fn is_within(&self, other: &Self) -> bool {
        let fits = |(key, amount)| other.amounts.get(key).is_some_and(|limit| limit >= amount);
        self.terms == other.terms && !self.terms.tries_once && self.amounts.iter().all(fits)
    }
}

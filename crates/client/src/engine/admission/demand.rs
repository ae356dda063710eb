//! What a claim requests, reduced to the parts that decide whether it can be granted.

use std::collections::BTreeMap;

use sluice_api::claim::{ClaimIfMissing, ClaimKind};
use sluice_api::status::LockMode;

use crate::data::Plan;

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

impl Demand {
    /// Returns the demand of `plan`, for a client in `namespace`.
    pub(super) fn of(plan: &Plan, namespace: &str) -> Self {
        let spec = &plan.spec;
        let is_take = spec.kind == ClaimKind::RateLimit;
        // On a rate limit, a small take never overtakes a large one, so the size makes no difference.
        let slots = spec.slots.iter();
        let slots = slots.map(|it| if is_take { 1 } else { it.slots });
        let locks = spec.locks.iter();
        let locks = locks.map(|it| i32::from(it.mode == LockMode::Exclusive));
        let own = format!("{namespace}/");
        let keys = plan.wanted().into_iter().map(|wanted| {
            let kind = if wanted.lock { "lock" } else { "limit" };
            let key = wanted.key.strip_prefix(&own).unwrap_or(&wanted.key);
            format!("{kind} {key}")
        });
        Self {
            amounts: keys.zip(slots.chain(locks)).collect(),
            terms: Terms {
                tries_once: !plan.may_wait(),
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
        let fits = |(key, amount)| other.amounts.get(key).is_some_and(|it| it >= amount);
        self.terms == other.terms && !self.terms.tries_once && self.amounts.iter().all(fits)
    }
}

//! Replacement credit: slots that a workload released with one pod and may take again with the
//! next.
//!
//! The pods of a Deployment, StatefulSet or DaemonSet run until they are replaced. If a large
//! request has reserved the free slots, a rollout could deadlock: the replacement pod waits for
//! that request, which waits for the workload's other pods, which Kubernetes replaces only after
//! the first replacement is ready. A replacement therefore bypasses reservations as long as its
//! workload holds no more slots than before. Job pods run to completion, and get no credit.
//!
//! Credit is not persisted. For a while after a leader change, any pod of such a workload that was
//! already waiting counts as a replacement. Tested in `ledger/tests/long_running.rs`.

use std::collections::BTreeMap;

use crate::data::bounds::{RECHECK_EVERY, REPLACED_WITHIN};
use crate::data::{LimitKey, Name, Now, RequestView, Tick, Units};

use super::{SortKey, workload_of};

/// A workload in a limit.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct CreditKey {
    limit: LimitKey,
    namespace: Name,
    workload: Name,
}

impl CreditKey {
    pub(crate) fn limit(&self) -> &LimitKey {
        &self.limit
    }

    /// Returns `true` if a pod belongs to this workload.
    pub(crate) fn owns(&self, pod: &RequestView) -> bool {
        pod.namespace == self.namespace && workload_of(pod).as_ref() == Some(&self.workload)
    }
}

/// The credit of one workload in one limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Credit {
    units: Units,
    expires_at: Tick,
}

/// The units that each workload has recently released.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReplacementCredits {
    units: BTreeMap<CreditKey, Credit>,
    /// The time of the next sweep for expired entries.
    next_sweep_at: Tick,
    /// The time at which this process became the leader.
    leader_since: Now,
}

impl ReplacementCredits {
    /// Records the start of a leadership term. Credit from before the term is unknown.
    pub(crate) fn on_term_start(&mut self, now: Now) {
        self.leader_since = now;
    }

    /// Credits a pod's workload with the units that the pod released.
    pub(crate) fn credit(&mut self, limit: &LimitKey, pod: &RequestView, units: Units, now: Tick) {
        let Some(workload) = workload_of(pod) else {
            return;
        };
        let key = CreditKey {
            limit: limit.clone(),
            namespace: pod.namespace.clone(),
            workload,
        };
        let credit = self.units.entry(key).or_insert(Credit {
            units: 0,
            expires_at: now,
        });
        credit.units = credit.units.saturating_add(units);
        credit.expires_at = now.after(REPLACED_WITHIN);
    }

    /// Drops expired credit, unless its workload still holds the limit and so could deadlock.
    pub(crate) fn expire(&mut self, now: Tick, is_holding: impl Fn(&CreditKey) -> bool) {
        if now < self.next_sweep_at {
            return;
        }
        self.next_sweep_at = now.after(RECHECK_EVERY);
        self.units.retain(|key, credit| {
            if credit.expires_at <= now && is_holding(key) {
                credit.expires_at = now.after(REPLACED_WITHIN);
            }
            credit.expires_at > now
        });
    }

    /// Deducts the units granted to a pod from its workload's credit.
    pub(crate) fn debit(&mut self, limit: &LimitKey, pod: &RequestView, units: Units) {
        let Some(workload) = workload_of(pod) else {
            return;
        };
        let key = CreditKey {
            limit: limit.clone(),
            namespace: pod.namespace.clone(),
            workload,
        };
        if let Some(credit) = self.units.get_mut(&key) {
            credit.units = credit.units.saturating_sub(units);
            if credit.units == 0 {
                self.units.remove(&key);
            }
        }
    }

    /// Returns the units of a limit for which a workload's next pods may bypass reservations.
    pub(super) fn balance(
        &self,
        limit: &LimitKey,
        namespace: &Name,
        workload: &Name,
        sort_key: &SortKey,
        now: Tick,
    ) -> Units {
        let term_start = self.leader_since;
        if sort_key.rank.arrival < term_start.server && now < term_start.tick.after(REPLACED_WITHIN)
        {
            return Units::MAX;
        }

        let key = CreditKey {
            limit: limit.clone(),
            namespace: namespace.clone(),
            workload: workload.clone(),
        };
        let known = self.units.get(&key);
        known.map_or(0, |credit| credit.units)
    }
}

//! Replacement credit: slots that a workload released with one pod and may take again with the
//! next.
//!
//! The pods of a Deployment, StatefulSet or DaemonSet run until they are replaced. If a large
//! request has reserved the free slots, a rollout could deadlock: the replacement pod waits for
//! that request, which waits for the workload's other pods, which Kubernetes replaces only after
//! the first replacement is ready. A replacement therefore bypasses reservations as long as its
//! workload holds no more slots than before. Job pods run to completion, and get no credit.
//!
//! Credit that no pod has requested within [`REPLACED_WITHIN`] is suspended, because the workload
//! was probably scaled down. Only a rollout resumes it. It ends with the workload's last holder.
//!
//! Credit is not persisted. For a while after a leader change, any pod of such a workload that was
//! already waiting counts as a replacement. Tested in `ledger/tests/long_running.rs`.

use std::collections::BTreeMap;
use std::mem;

use crate::data::bounds::{RECHECK_EVERY, REPLACED_WITHIN};
use crate::data::{LimitKey, Name, Now, RequestView, SlotCount, Tick};

use super::{Queues, SortKey, workload_of};

/// A workload in a limit.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct CreditKey {
    limit: LimitKey,
    namespace: Name,
    workload: Name,
}

impl CreditKey {
    /// Returns the key of a pod's workload, if that is long-running.
    pub(crate) fn of(limit: &LimitKey, pod: &RequestView) -> Option<Self> {
        Some(Self {
            workload: workload_of(pod)?,
            limit: limit.clone(),
            namespace: pod.namespace.clone(),
        })
    }

    fn has_waiting_pod(&self, queues: &Queues) -> bool {
        queues
            .by_limit
            .get(&self.limit)
            .into_iter()
            .flatten()
            .filter_map(|id| queues.shape(*id))
            .any(|shape| {
                shape.namespace == self.namespace && shape.workload.as_ref() == Some(&self.workload)
            })
    }

    pub(crate) fn limit(&self) -> &LimitKey {
        &self.limit
    }

    /// Returns `true` if a pod belongs to this workload.
    pub(crate) fn owns(&self, pod: &RequestView) -> bool {
        pod.namespace == self.namespace && workload_of(pod).as_ref() == Some(&self.workload)
    }
}

/// The credit of one workload in one limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Credit {
    /// The slots for which pods may bypass reservations.
    slots: SlotCount,
    /// The slots that only a rollout can use.
    suspended: SlotCount,
    expires_at: Tick,
}

/// The slots that each workload has recently released.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReplacementCredits {
    slots: BTreeMap<CreditKey, Credit>,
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

    /// Credits a pod's workload with the slots that the pod released.
    pub(crate) fn credit(
        &mut self,
        limit: &LimitKey,
        pod: &RequestView,
        slots: SlotCount,
        now: Tick,
    ) {
        let Some(key) = CreditKey::of(limit, pod) else {
            return;
        };
        let credit = self.slots.entry(key).or_default();
        credit.slots = credit.slots.saturating_add(slots);
        credit.expires_at = now.after(REPLACED_WITHIN);
    }

    /// Drops expired credit whose workload holds nothing, and suspends it if no pod is waiting.
    pub(crate) fn expire(
        &mut self,
        now: Tick,
        queues: &Queues,
        is_holding: impl Fn(&CreditKey) -> bool,
    ) {
        if now < self.next_sweep_at {
            return;
        }
        self.next_sweep_at = now.after(RECHECK_EVERY);
        self.slots.retain(|key, credit| {
            if credit.expires_at > now {
                return true;
            }
            if !key.has_waiting_pod(queues) {
                credit.suspended = credit
                    .suspended
                    .saturating_add(mem::take(&mut credit.slots));
            }
            credit.expires_at = now.after(REPLACED_WITHIN);
            is_holding(key)
        });
    }

    /// Resumes suspended credit if `is_rollout` returns `true`.
    pub(crate) fn resume_if(&mut self, key: &CreditKey, is_rollout: impl FnOnce() -> bool) {
        if let Some(credit) = self.slots.get_mut(key)
            && credit.suspended > 0
            && is_rollout()
        {
            credit.slots = credit
                .slots
                .saturating_add(mem::take(&mut credit.suspended));
        }
    }

    /// Deducts the slots granted to a pod from its workload's credit.
    pub(crate) fn debit(&mut self, limit: &LimitKey, pod: &RequestView, slots: SlotCount) {
        let Some(key) = CreditKey::of(limit, pod) else {
            return;
        };
        if let Some(credit) = self.slots.get_mut(&key) {
            let remainder = slots.saturating_sub(credit.slots);
            credit.slots = credit.slots.saturating_sub(slots);
            credit.suspended = credit.suspended.saturating_sub(remainder);
            if credit.slots == 0 && credit.suspended == 0 {
                self.slots.remove(&key);
            }
        }
    }

    /// Returns the slots of a limit for which a workload's next pods may bypass reservations.
    pub(super) fn balance(
        &self,
        limit: &LimitKey,
        namespace: &Name,
        workload: &Name,
        sort_key: &SortKey,
        now: Tick,
    ) -> SlotCount {
        let term_start = self.leader_since;
        if sort_key.rank.arrival < term_start.server && now < term_start.tick.after(REPLACED_WITHIN)
        {
            return SlotCount::MAX;
        }

        let key = CreditKey {
            limit: limit.clone(),
            namespace: namespace.clone(),
            workload: workload.clone(),
        };
        self.slots.get(&key).map_or(0, |credit| credit.slots)
    }
}

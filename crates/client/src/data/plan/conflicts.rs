//! What one request's state proves about another request of the same client.

use sluice_api::claim::{ClaimKind, ClaimLock, ClaimSlots};
use sluice_api::status::LockMode;

use super::Plan;

impl Plan {
    /// Returns whether `other` must wait while this request is held: for a lock, or for the refill
    /// of this allotment.
    pub(crate) fn excludes(&self, other: &Self) -> bool {
        let conflicts =
            |own: &ClaimLock| {
                other.spec.locks.iter().any(|lock| {
                    lock.lock == own.lock && lock.mode.max(own.mode) == LockMode::Exclusive
                })
            };
        let serves = |own: &ClaimSlots| other.slots_of(own).is_some();
        let serves_takes = self.is_allotment() && other.is_take();

        self.spec.locks.iter().any(conflicts)
            || (serves_takes && self.spec.slots.iter().any(serves))
    }

    /// Returns whether `other` is blocked whenever this request is.
    pub(crate) fn needs_no_more_than(&self, other: &Self) -> bool {
        // A higher priority can pass the requests that this one is waiting behind.
        if other.spec.priority.unwrap_or(0) > self.spec.priority.unwrap_or(0) {
            return false;
        }

        let has_lock = |own: &ClaimLock| {
            other
                .spec
                .locks
                .iter()
                .any(|lock| lock.lock == own.lock && lock.mode >= own.mode)
        };
        let has_slots = |own: &ClaimSlots| {
            other
                .slots_of(own)
                .is_some_and(|slots| slots >= own.slots || self.is_allotment())
        };

        self.spec.locks.iter().all(has_lock) && self.spec.slots.iter().all(has_slots)
    }

    /// Returns whether the request consumes slots of rate limits.
    pub(crate) fn is_take(&self) -> bool {
        self.spec.kind == ClaimKind::RateLimit
    }

    fn is_allotment(&self) -> bool {
        self.is_take() && self.spec.reusable
    }

    /// Returns the slots that this request needs of the limit in `entry`.
    fn slots_of(&self, entry: &ClaimSlots) -> Option<i32> {
        Some(
            self.spec
                .slots
                .iter()
                .find(|candidate| {
                    candidate.limit == entry.limit && candidate.worker == entry.worker
                })?
                .slots,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::{Draft, limit_entries, lock_entries};

    /// Parses `lock KEY` or a list of limits.
    fn plan(text: &str) -> Plan {
        let mut draft = Draft::default();
        match text.strip_prefix("lock ") {
            Some(lock) => draft.locks = lock_entries(lock.to_owned(), LockMode::Exclusive),
            None => draft.slots = limit_entries(text.to_owned(), 1),
        }
        draft.plan().unwrap().unwrap()
    }

    #[test]
    fn blocked_request_is_no_evidence_for_a_higher_priority() {
        let mut urgent = plan("gpu");
        urgent.spec.priority = Some(1);
        assert!(!plan("gpu").needs_no_more_than(&urgent));
        assert!(urgent.needs_no_more_than(&plan("gpu")));
    }

    #[test]
    fn only_certain_conflicts_count_as_evidence() {
        // The first request, the second, and whether the first blocks it when held and when blocked.
        for (first, second, when_held, when_blocked) in [
            ("lock a", "lock a", true, true),
            ("lock a", "lock b", false, false),
            ("lock a", "lock a:shared", true, false),
            ("lock a:shared", "lock a", true, true),
            ("lock a:shared", "lock a:shared", false, true),
            ("gpu", "gpu=2,db", false, true),
            ("gpu=2", "gpu", false, false),
            ("gpu,db", "gpu", false, false),
        ] {
            let found = (
                plan(first).excludes(&plan(second)),
                plan(first).needs_no_more_than(&plan(second)),
            );
            assert_eq!(found, (when_held, when_blocked), "{first}, {second}");
        }
    }
}

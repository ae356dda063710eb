//! Mutual exclusion: the holders of a semaphore or lock never exceed its capacity, or their namespace's quota.

use std::time::Duration;

use super::timeline::{capacity, weight};
use super::{Run, Violation};
use crate::outcome::Use;
use crate::workload::{LEASE, Limit, Workload};

pub(super) fn check(run: Run<'_>) -> Result<(), Violation> {
    let limits = run.workload.limits.iter().enumerate();
    limits
        .filter(|(_, it)| !it.is_rate())
        .try_for_each(|(index, limit)| check_limit(run, index, *limit))
}

fn check_limit(run: Run<'_>, index: usize, limit: Limit) -> Result<(), Violation> {
    let workload = run.workload;
    let lock_delay = match limit {
        Limit::Slots { lock_delay, .. } => lock_delay,
        _ => Duration::ZERO,
    };
    let is_guest = |it: &Use| workload.processes[it.task.0].is_guest;
    let manager_holder = |it: &Use| run.step_of(it.call).manager_holder;
    let mut active: Vec<&Use> = Vec::new();
    for current in run.outcome.uses.iter().filter(|it| it.limit == index) {
        // Processes that pass the same holder to the lock manager count as one.
        let is_same = |it: &Use| {
            manager_holder(it).is_some() && manager_holder(it) == manager_holder(current)
        };
        active.retain(|it| end_of(workload, it, lock_delay) > current.from && !is_same(it));
        active.push(current);
        let in_use = active.iter().map(|it| weight(limit, it.amount)).sum();
        let capacity = capacity(workload, current);
        if in_use > capacity {
            return Err(Violation::Overlap(current.clone(), in_use, capacity));
        }
        let own = active.iter().filter(|it| is_guest(it) == is_guest(current));
        let quota = workload.settings(index).quota;
        if quota.is_some_and(|quota| own.map(|it| it.amount).sum::<u32>() > quota) {
            return Err(Violation::Quota(current.clone()));
        }
    }
    Ok(())
}

/// Returns when the slots of a use are no longer needed.
pub(super) fn end_of(workload: &Workload, current: &Use, lock_delay: Duration) -> Duration {
    // The children of a killed process keep working. Its last renewal was at most a third of the lease ago.
    let killed_at = workload.processes[current.task.0].killed_at;
    let orphaned = killed_at.map(|at| at + LEASE.mul_f64(0.6) + lock_delay);
    current.until.or(orphaned).unwrap_or(Duration::MAX)
}

//! The rate bound: in any window, calls start with at most one burst plus the refill.

use std::collections::BTreeMap;
use std::time::Duration;

use super::timeline::{DELIVERY_WITHIN, RECALL_WITHIN, Spec, acquired_since, specs};
use super::{Run, Violation};
use crate::outcome::{Call, Use};
use crate::workload::{Edit, Workload};

/// The error in the age of a grant that the network delayed. Timestamps in the API have whole seconds.
const AGE_ERROR: Duration = Duration::from_secs(2);

pub(super) fn check(run: Run<'_>) -> Result<(), Violation> {
    rate_limits(run.workload).try_for_each(|index| check_bucket(run, index))
}

pub(super) fn check_debt(run: Run<'_>) -> Result<(), Violation> {
    if run.workload.steps().any(|it| it.debt > 0) {
        rate_limits(run.workload).try_for_each(|index| check_windows(run, index))
    } else {
        Ok(())
    }
}

fn rate_limits(workload: &Workload) -> impl Iterator<Item = usize> {
    (0..workload.limits.len()).filter(|index| workload.limits[*index].is_rate())
}

/// Returns the largest burst and refill per second between these times, and the slots that late delivery may add.
fn bound(workload: &Workload, index: usize, from: Duration, until: Duration) -> (f64, f64, f64) {
    let specs = specs(workload, index, from, until);
    let slots = specs.iter().map(|it| it.slots).max().unwrap_or(0);
    let per_second = specs.iter().map(|it| it.per_second).fold(0.0, f64::max);
    let has_stalled = |stalled: (Duration, Duration)| stalled.0 <= until;
    let is_late = workload
        .processes
        .iter()
        .filter_map(|it| it.stalled)
        .any(has_stalled);
    let delivery = DELIVERY_WITHIN + AGE_ERROR * u32::from(is_late);
    (
        slots as f64,
        per_second,
        (per_second * delivery.as_secs_f64()).max(1.0),
    )
}

/// Replays the uses through a leaky bucket, which overflows exactly if some window contains too much.
fn check_bucket(run: Run<'_>, index: usize) -> Result<(), Violation> {
    let workload = run.workload;
    let (mut level, mut previous) = (0.0_f64, Duration::ZERO);
    for current in run.outcome.uses.iter().filter(|it| it.limit == index) {
        let since = previous.min(acquired_since(workload, current));
        let (slots, per_second, tolerance) = bound(workload, index, since, current.from);
        if let Some(at) = emptied_at(run, index, previous, current.from) {
            (level, previous) = (slots - f64::from(most_held(workload, index)), at);
        }
        let refilled = per_second * (current.from - previous).as_secs_f64();
        level = (level - refilled).max(0.0) + f64::from(current.amount);
        if is_recreated(workload, index, since, current.from) {
            level = 0.0;
        }
        // A level from before the limit shrank may exceed its slots.
        if specs(workload, index, since, current.from)
            .windows(2)
            .any(|it| it[1].slots < it[0].slots)
        {
            let slots = specs(workload, index, current.from, current.from)
                .last()
                .map_or(0, |it| it.slots);
            level = level.min(slots as f64);
        }
        previous = current.from;
        if level > slots + tolerance {
            return Err(Violation::Rate(current.clone(), level - slots));
        }
    }
    Ok(())
}

/// Returns the end of a back-off between these times, after which the limit refills from empty.
fn emptied_at(run: Run<'_>, index: usize, from: Duration, until: Duration) -> Option<Duration> {
    // With a quota, a back-off suspends one namespace and leaves the level unchanged.
    let is_total = run.workload.settings(index).quota.is_none();
    let back_offs = run
        .outcome
        .back_offs
        .iter()
        .filter(|it| it.limit == index && is_total);
    back_offs
        .map(|it| it.until)
        .filter(|at| from < *at && *at <= until)
        .max()
}

/// Returns whether a new incarnation of the limit, which starts full, may have granted beside the old one.
fn is_recreated(workload: &Workload, index: usize, from: Duration, until: Duration) -> bool {
    let mut changes = workload.changes.iter().filter(|it| it.limit == index);
    changes
        .any(|it| matches!(it.edit, Edit::Create) && it.at <= until && it.at + RECALL_WITHIN > from)
}

/// Returns the most slots of a rate limit that are held concurrently.
fn most_held(workload: &Workload, index: usize) -> u32 {
    let demands = workload
        .steps()
        .filter(|it| it.holds_rate)
        .flat_map(|it| &it.demand);
    demands
        .filter(|(limit, _)| *limit == index)
        .map(|(_, amount)| amount)
        .sum()
}

/// Checks every window, counting the debts that were both reported and certainly charged within it.
fn check_windows(run: Run<'_>, index: usize) -> Result<(), Violation> {
    let uses: Vec<&Use> = run
        .outcome
        .uses
        .iter()
        .filter(|it| it.limit == index)
        .collect();
    let charged = least_charged(run, index, &uses);
    let (slots, per_second, tolerance) = bound(run.workload, index, Duration::ZERO, Duration::MAX);
    for (first, start) in uses.iter().enumerate() {
        // A process's charges may be for its older debts, which it may have paid before the window.
        let mut older: BTreeMap<usize, u32> = BTreeMap::new();
        for (earlier, charged) in uses[..first].iter().zip(&charged) {
            let debt = older.entry(earlier.task.0).or_default();
            *debt = debt.saturating_sub(*charged) + run.step_of(earlier.call).debt;
        }
        let mut total = 0;
        for (current, charged) in uses.iter().zip(&charged).skip(first) {
            let debt = older.entry(current.task.0).or_default();
            total += current.amount + charged.saturating_sub(*debt);
            *debt = debt.saturating_sub(*charged);
            let excess =
                f64::from(total) - slots - per_second * (current.from - start.from).as_secs_f64();
            if excess > tolerance {
                return Err(Violation::Debt((*current).clone(), start.from, excess));
            }
        }
    }
    Ok(())
}

/// Returns the debt that each take is charged if the client pays as late as it may.
fn least_charged(run: Run<'_>, index: usize, uses: &[&Use]) -> Vec<u32> {
    let specs = specs(run.workload, index, Duration::ZERO, Duration::MAX);
    let slots = specs
        .into_iter()
        .map(|it: Spec| it.slots)
        .min()
        .unwrap_or(0);
    let free = u32::try_from(slots)
        .unwrap_or(0)
        .saturating_sub(most_held(run.workload, index));
    let mut debts: BTreeMap<usize, u32> = BTreeMap::new();
    let charge = |current: &&Use| {
        let (call, step) = (&run.outcome.calls[current.call], run.step_of(current.call));
        // A concurrent call of the same process may carry the debt instead, or not have reported its own yet.
        let is_concurrent = |it: &Call| {
            it.task.0 == call.task.0
                && it.task != call.task
                && run.workload.is_take(run.step(it))
                && it.from <= current.from
                && it.finished.is_none_or(|at| at >= call.from)
        };
        let pays = !step.holds_rate && !run.outcome.calls.iter().any(is_concurrent);
        let debt = debts.entry(call.task.0).or_default();
        let charged = (*debt).min(free.saturating_sub(current.amount)) * u32::from(pays);
        *debt = *debt - charged + step.debt;
        charged
    };
    uses.iter().map(charge).collect()
}

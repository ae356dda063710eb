//! The spec of a limit over time, and which versions of it a use may rely on.

use std::time::Duration;

use super::{Run, Violation};
use crate::outcome::Use;
use crate::workload::{Edit, Limit, Workload};

/// A client may use pooled claims and allotments for this long after their limit changed.
pub(super) const RECALL_WITHIN: Duration = Duration::from_secs(2);
/// A take may reach its caller this long after it was granted: the SDK's tolerance, plus the network.
pub(super) const DELIVERY_WITHIN: Duration = Duration::from_millis(300);
/// The capacity of a lock, and the weight of an exclusive holder.
const EXCLUSIVE: u64 = 1_000_000;

/// One version of a limit.
#[derive(Clone, Copy)]
pub(super) struct Spec {
    pub(super) slots: u64,
    /// The refill of a rate limit.
    pub(super) per_second: f64,
    pub(super) is_paused: bool,
    pub(super) exists: bool,
}

impl Spec {
    pub(super) fn initial(limit: Limit) -> Self {
        let (slots, per_second) = match limit {
            Limit::Lock => (EXCLUSIVE, 0.0),
            Limit::Slots { slots, .. } => (slots.into(), 0.0),
            Limit::Rate {
                slots,
                refill,
                period,
            } => (slots.into(), f64::from(refill) / period.as_secs_f64()),
        };
        Self {
            slots,
            per_second,
            is_paused: false,
            exists: true,
        }
    }

    /// Returns the slots that can be granted.
    pub(super) fn capacity(self) -> u64 {
        if self.exists && !self.is_paused {
            self.slots
        } else {
            0
        }
    }
}

/// Returns how much of a limit's capacity an amount occupies.
pub(super) fn weight(limit: Limit, amount: u32) -> u64 {
    match (limit, amount) {
        (Limit::Lock, 0) => 1,
        (Limit::Lock, _) => EXCLUSIVE,
        _ => amount.into(),
    }
}

/// Returns the versions of a limit that a client may have observed between these times.
pub(super) fn specs(
    workload: &Workload,
    index: usize,
    from: Duration,
    until: Duration,
) -> Vec<Spec> {
    let limit = workload.limits[index];
    let (mut current, mut specs) = (Spec::initial(limit), Vec::new());
    let changes = workload.changes.iter().take_while(|it| it.at <= until);
    for change in changes.filter(|it| it.limit == index) {
        if change.at + RECALL_WITHIN > from {
            specs.push(current);
        }
        match (change.edit, limit) {
            (Edit::Resize(slots), _) => current.slots = slots.into(),
            (Edit::Pause, _) => current.is_paused = true,
            (Edit::Resume, _) => current.is_paused = false,
            (Edit::Refill(refill), Limit::Rate { period, .. }) => {
                current.per_second = f64::from(refill) / period.as_secs_f64();
            }
            // The next request creates an on-demand limit again.
            (Edit::Delete, _) => current.exists = workload.settings(index).is_on_demand,
            (Edit::Create, _) => current = Spec::initial(limit),
            (Edit::Refill(_) | Edit::PauseName(_) | Edit::ResumeName(_), _) => {}
        }
    }
    specs.push(current);
    specs
}

/// Returns the earliest time at which the client may have acquired the slots of a use.
pub(super) fn acquired_since(workload: &Workload, current: &Use) -> Duration {
    let (process, at) = (&workload.processes[current.task.0], current.from);
    // A task learns of a grant only when its event loop runs again.
    let blocked = process
        .blocked
        .filter(|(_, until)| at.abs_diff(*until) < DELIVERY_WITHIN);
    // A recall does not reach a disconnected client.
    let stalled = process
        .stalled
        .filter(|(_, until)| at < *until + DELIVERY_WITHIN);
    blocked
        .into_iter()
        .chain(stalled)
        .fold(at, |since, (from, _)| since.min(from))
}

/// Returns the largest capacity that a use may rely on.
pub(super) fn capacity(workload: &Workload, current: &Use) -> u64 {
    let specs = specs(
        workload,
        current.limit,
        acquired_since(workload, current),
        current.from,
    );
    specs.into_iter().map(Spec::capacity).max().unwrap_or(0)
}

/// Checks that no use starts on a paused or deleted limit.
pub(super) fn check_open(run: Run<'_>) -> Result<(), Violation> {
    let closed = run
        .outcome
        .uses
        .iter()
        .find(|it| capacity(run.workload, it) == 0);
    closed.map_or(Ok(()), |it| Err(Violation::Closed(it.clone())))
}

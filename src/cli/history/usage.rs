//! The number of leased slots of one limit over time, as a step function.
//!
//! It is built from the `in_use` field rather than from the holders, so it includes holders that
//! the input does not name. It is defined only within runs that have a line about the limit.

use super::coverage::{Coverage, Position, Run};
use crate::ledger::Micros;

/// The use of a limit after one line.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Sample {
    pub(super) position: Position,
    pub(super) at: Micros,
    pub(super) in_use: u64,
    pub(super) capacity: Option<Capacity>,
    pub(super) delta: Delta,
}

/// The size of a limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Capacity {
    pub(super) slots: u64,
    /// Slots without a holder whose names are paused.
    pub(super) paused: u64,
}

/// The effect of a line on the use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Delta {
    Added(u64),
    Removed(u64),
    /// The previous use cannot be derived: an adopted holder was running before its line.
    Unknown,
}

/// A period of constant use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Step {
    pub(super) from: Micros,
    pub(super) until: Micros,
    pub(super) in_use: u64,
    pub(super) capacity: Option<Capacity>,
}

impl Step {
    /// Returns `true` if the limit has holders, and no slot that could be granted.
    pub(super) fn is_full(&self) -> bool {
        let available = self
            .capacity
            .map(|capacity| capacity.slots.saturating_sub(capacity.paused));
        available.is_some_and(|slots| self.in_use >= slots.max(1))
    }
}

/// Steps in chronological order, without overlap.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(super) struct Usage(pub(super) Vec<Step>);

impl Usage {
    pub(super) fn new(mut samples: Vec<Sample>, coverage: &Coverage) -> Self {
        samples.sort_unstable();
        samples.dedup_by_key(|sample| sample.position);

        let run_of = |sample: &Sample| coverage.run_of(sample.position);
        let mut runs: Vec<(&Run, &[Sample])> = samples
            .chunk_by(|a, b| run_of(a) == run_of(b))
            .filter_map(|samples| Some((run_of(samples.first()?)?, samples)))
            .collect();
        runs.sort_by_key(|(run, _)| (run.from, run.until));

        let mut steps = Vec::with_capacity(samples.len());
        for (index, (run, samples)) in runs.iter().enumerate() {
            // If two terms overlap, the newer leader is right.
            let next = runs.get(index + 1).map(|(next, _)| next.from);
            let until = next.map_or(run.until, |next| next.min(run.until));
            push_steps(&mut steps, samples, run.from, until);
        }
        Self(steps)
    }

    /// Returns the use at a time, or `None` if the input does not show it.
    pub(super) fn at(&self, time: Micros) -> Option<&Step> {
        let after = self.0.partition_point(|step| step.from <= time);
        let step = self.0.get(after.checked_sub(1)?)?;
        (time <= step.until).then_some(step)
    }

    /// Returns a function from a time to the microseconds before it for which the use is known.
    pub(super) fn known_before(&self) -> impl Fn(Micros) -> u64 {
        let mut totals = vec![0];
        totals.extend(self.0.iter().scan(0, |total, step| {
            *total += step.until.0 - step.from.0;
            Some(*total)
        }));
        move |time| {
            let ended = self.0.partition_point(|step| step.until <= time);
            let current = self.0.get(ended);
            totals[ended] + current.map_or(0, |step| time.0.saturating_sub(step.from.0))
        }
    }
}

/// Appends the steps of one run, which lasts from `from` to `until`.
fn push_steps(steps: &mut Vec<Step>, samples: &[Sample], mut from: Micros, until: Micros) {
    let mut current = use_before(samples);
    let changes = samples
        .iter()
        .map(|sample| (sample.at, Some((sample.in_use, sample.capacity))));
    for (at, next) in changes.chain([(until, None)]) {
        let at = at.clamp(from, until);
        steps.extend(current.map(|(in_use, capacity)| Step {
            from,
            until: at,
            in_use,
            capacity,
        }));
        from = at;
        current = next;
    }
}

/// Returns the use and the capacity before the first sample.
fn use_before(samples: &[Sample]) -> Option<(u64, Option<Capacity>)> {
    let first = samples.first()?;
    let in_use = match first.delta {
        Delta::Unknown => return None,
        Delta::Removed(slots) => first.in_use.saturating_add(slots),
        Delta::Added(slots) => first.in_use.saturating_sub(slots),
    };
    Some((in_use, first.capacity))
}

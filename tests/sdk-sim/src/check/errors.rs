//! Errors are expected, match the state of the limits, and are returned promptly.

use std::time::Duration;

use sluice_client::AcquireError;
use sluice_sim::server::{Change, Entry};

use super::timeline::{Spec, specs, weight};
use super::{Run, Violation};
use crate::outcome::{Call, Failure};
use crate::workload::{GiveUp, Workload};

/// A try-once request may wait 3.5 s for pooled slots to be recalled, and the ledger polls its timeout every 0.2 s.
const RECALL_WAIT: Duration = Duration::from_millis(3_700);
/// An unused allotment is released within this time, and then counts as fully used.
const ALLOTMENT_IDLE: Duration = Duration::from_secs(7);
/// The time that the API server needs for the writes of one claim.
const CLAIM_WRITE_TIME: Duration = Duration::from_millis(3);

/// Checks for errors that no workload provokes, such as a denial, a lost lease or an unavailable server.
pub(super) fn check_unexpected(run: Run<'_>) -> Result<(), Violation> {
    run.outcome
        .errors
        .first()
        .map_or(Ok(()), |error| Err(Violation::Error(error.clone())))
}

/// Checks that a missing limit does not exist, and that a request that times out is blocked.
pub(super) fn check_truth(run: Run<'_>) -> Result<(), Violation> {
    for failure in &run.outcome.failures {
        let call = &run.outcome.calls[failure.call];
        let mut demand = run.step(call).demand.iter();
        let is_true = match failure.error {
            AcquireError::Missing { .. } => demand.any(|(limit, _)| {
                let specs = specs(run.workload, *limit, failure.from, failure.until);
                specs.iter().any(|it| !it.exists)
            }),
            _ => {
                is_disrupted(run, failure)
                    || demand.any(|&(limit, amount)| {
                        may_be_full(run, failure, limit, amount)
                            || follows_wasted_take(run, failure, limit)
                    })
            }
        };
        if !is_true {
            return Err(Violation::FalseError(Box::new(failure.clone()), *call));
        }
    }
    Ok(())
}

/// Checks that an attempt returns soon after its timeout.
pub(super) fn check_promptness(run: Run<'_>) -> Result<(), Violation> {
    let overshoot = RECALL_WAIT + round_trips(run.workload) * 2;
    for failure in &run.outcome.failures {
        let call = &run.outcome.calls[failure.call];
        let process = &run.workload.processes[call.task.0];
        let mut outages = process.blocked.iter().chain(&process.stalled);
        if let (Some(GiveUp::Timeout(timeout)), AcquireError::Timeout { .. }) =
            (run.step(call).give_up, &failure.error)
            && failure.until > failure.from + timeout + overshoot
            && !outages.any(|(from, until)| *from <= failure.until && *until >= failure.from)
        {
            return Err(Violation::LateError(Box::new(failure.clone())));
        }
    }
    Ok(())
}

/// Returns the time in which a claim is created, decided and released, even if every task has one.
fn round_trips(workload: &Workload) -> Duration {
    let tasks: usize = workload
        .processes
        .iter()
        .map(|it| it.tasks.len() + it.loops.len())
        .sum();
    let backlog = CLAIM_WRITE_TIME * u32::try_from(tasks).unwrap_or(u32::MAX);
    workload.latency * 12 + workload.reordering * 2 + backlog
}

/// Returns whether something other than a competing call may have blocked an attempt.
fn is_disrupted(run: Run<'_>, failure: &Failure) -> bool {
    let workload = run.workload;
    let changed = workload.changes.first().zip(workload.changes.last());
    let changed = changed.map(|(first, last)| (first.at, last.at));
    let outages = workload
        .processes
        .iter()
        .flat_map(|it| it.blocked.into_iter().chain(it.stalled));
    // The claims of a killed process remain until they expire.
    let kills = workload
        .processes
        .iter()
        .filter_map(|it| Some((it.killed_at?, failure.until)));
    let back_offs = run
        .outcome
        .back_offs
        .iter()
        .map(|it| (it.from, it.until + ALLOTMENT_IDLE));
    let mut all = outages.chain(changed).chain(kills).chain(back_offs);
    all.any(|(from, until)| from <= failure.until && until + round_trips(workload) >= failure.from)
}

/// Returns whether a rate is still refilling a take that was granted while this call was withdrawing it.
/// docs/internals/design.md 5.6 allows that waste.
fn follows_wasted_take(run: Run<'_>, failure: &Failure, index: usize) -> bool {
    let limit = run.workload.limits[index];
    if !limit.is_rate() {
        return false;
    }
    let spec = Spec::initial(limit);
    let refill = Duration::from_secs_f64(spec.slots as f64 / spec.per_second);
    let withdrawal = round_trips(run.workload);

    let name = format!("l{index}");
    let grants_take = |entry: &&Entry| match &entry.change {
        Change::Claim {
            before: Some(before),
            now: Some(now),
        } => {
            let names_limit = now.claim.spec.slots.iter().any(|slots| slots.limit == name);
            names_limit && now.claim.is_taken() && !before.claim.is_taken()
        }
        _ => false,
    };
    run.outcome.log.iter().filter(grants_take).any(|entry| {
        let granted = Duration::from_micros(entry.at);
        let was_being_withdrawn = run.outcome.failures.iter().any(|earlier| {
            let is_earlier_attempt = earlier.call == failure.call && earlier.until <= failure.from;
            is_earlier_attempt && (earlier.from..earlier.until + withdrawal).contains(&granted)
        });
        was_being_withdrawn
            && granted <= failure.until
            && failure.from < granted + refill + withdrawal
    })
}

/// Returns whether the calls that overlap an attempt may have left too little of a limit for it.
fn may_be_full(run: Run<'_>, failure: &Failure, index: usize, amount: u32) -> bool {
    let (limit, own) = (run.workload.limits[index], &run.outcome.calls[failure.call]);
    let spec = Spec::initial(limit);
    let quota = run
        .workload
        .settings(index)
        .quota
        .map_or(spec.slots, u64::from);
    let released_within = round_trips(run.workload);
    let lingers = |other: &Call| {
        if limit.is_rate() {
            ALLOTMENT_IDLE + Duration::from_secs_f64(spec.slots as f64 / spec.per_second)
        } else if other.task.0 == own.task.0 {
            // A client sends its attempt after its own releases.
            Duration::ZERO
        } else {
            released_within
        }
    };
    let mut in_use = weight(limit, amount);
    let others = run
        .outcome
        .calls
        .iter()
        .take_while(|it| it.from <= failure.until);
    others.enumerate().any(|(number, other)| {
        let overlaps = number != failure.call
            && other
                .finished
                .is_none_or(|at| at + lingers(other) > failure.from);
        let demand = run
            .step(other)
            .demand
            .iter()
            .find(|(limit, _)| overlaps && *limit == index);
        // A take may have used an allotment, which is larger than its amount.
        demand.is_some_and(|(_, amount)| {
            in_use += weight(limit, *amount);
            limit.is_rate() || in_use > quota
        })
    })
}

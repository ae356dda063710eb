//! The optimisations starve no request and waste no rate, compared with dedicated claims.

use std::collections::BTreeSet;
use std::time::Duration;

use super::cost::PENDING_MAX;
use super::timeline::Spec;
use super::{Run, Violation};
use crate::outcome::Call;

/// Three times the interval after which a blocked request recalls pooled claims.
const WAIT_MARGIN: Duration = Duration::from_secs(6);
/// Blocked requests beyond a client's bound on pending claims take turns at this interval.
const ROTATION_INTERVAL: Duration = Duration::from_secs(1);
/// The share of its refill that a saturated rate limit must deliver.
const THROUGHPUT_MIN: f64 = 0.75;

/// Checks that no call waits longer than twice its longest wait in the baseline, plus [`WAIT_MARGIN`].
pub(super) fn check(run: Run<'_>, baseline: Run<'_>) -> Result<(), Violation> {
    if run.workload.has_kills() {
        return Ok(());
    }
    for call in run
        .outcome
        .calls
        .iter()
        .filter(|it| waited(run, it) > WAIT_MARGIN)
    {
        let (step, waited) = (run.step(call), waited(run, call));
        // Concurrent equal requests are queued in a random order, so any of them may be the last.
        let is_equal = |it: &Call| baseline.step(it).demand == step.demand;
        // So are the dedicated claims that a process creates in one instant.
        let is_simultaneous = |it: &Call| it.task.0 == call.task.0 && it.from == call.from;
        let is_peer = |it: &&Call| it.task == call.task || is_equal(it) || is_simultaneous(it);
        let peers = baseline.outcome.calls.iter().filter(is_peer);
        let longest = peers
            .map(|it| self::waited(baseline, it))
            .max()
            .unwrap_or_default();
        let allowed = longest * 2 + WAIT_MARGIN;
        // A request that polls has no queue position.
        if waited > allowed
            && waited > allowed + disrupted(run, call) + rotation(run, call)
            && step.retry_after.is_none()
            && !is_outranked(run, call)
        {
            return Err(Violation::Wait(*call, waited, longest));
        }
    }
    Ok(())
}

/// Checks that a saturated rate limit delivers most of its refill, or of the baseline's throughput if that is lower.
pub(super) fn check_throughput(run: Run<'_>, baseline: Run<'_>) -> Result<(), Violation> {
    let Some(from) = run
        .workload
        .steady_from
        .filter(|_| run.workload.limits[0].is_rate())
    else {
        return Ok(());
    };
    let steady = from..run.workload.loops_until;
    let throughput = |run: Run<'_>| {
        let uses = run
            .outcome
            .uses
            .iter()
            .filter(|it| it.limit == 0 && steady.contains(&it.from));
        f64::from(uses.map(|it| it.amount).sum::<u32>()) / (steady.end - from).as_secs_f64()
    };
    let possible = Spec::initial(run.workload.limits[0])
        .per_second
        .min(throughput(baseline));
    match throughput(run) {
        delivered if delivered < possible * THROUGHPUT_MIN => {
            Err(Violation::Throughput(delivered, possible))
        }
        _ => Ok(()),
    }
}

fn end(run: Run<'_>, call: &Call) -> Duration {
    call.granted.unwrap_or(run.outcome.stopped_at)
}

fn waited(run: Run<'_>, call: &Call) -> Duration {
    end(run, call).saturating_sub(call.from)
}

/// Returns how much of a wait was spent in disruptions, which the same call may have escaped in the baseline.
fn disrupted(run: Run<'_>, call: &Call) -> Duration {
    let workload = run.workload;
    let changed = workload.changes.first().zip(workload.changes.last());
    let changed = changed.map(|(first, last)| (first.at, last.at));
    let outages = workload
        .processes
        .iter()
        .flat_map(|it| it.blocked.into_iter().chain(it.stalled));
    let back_offs = run.outcome.back_offs.iter().map(|it| (it.from, it.until));
    let overlap = |(from, until): (Duration, Duration)| {
        until
            .min(end(run, call))
            .saturating_sub(from.max(call.from))
    };
    outages.chain(changed).chain(back_offs).map(overlap).sum()
}

/// Returns the other calls that waited for one of a call's limits at the same time.
fn competitors<'a>(run: Run<'a>, call: &'a Call) -> impl Iterator<Item = &'a Call> {
    let is_shared =
        move |(limit, _): &(usize, u32)| run.step(call).demand.iter().any(|it| it.0 == *limit);
    let is_concurrent = move |it: &&Call| {
        it.task != call.task && it.from < end(run, call) && end(run, it) > call.from
    };
    let concurrent = run.outcome.calls.iter().filter(is_concurrent);
    concurrent.filter(move |it| run.step(it).demand.iter().any(is_shared))
}

/// Returns how long a call may wait for admission, if its process has more different requests than pending claims.
fn rotation(run: Run<'_>, call: &Call) -> Duration {
    let own = competitors(run, call).filter(|it| it.task.0 == call.task.0);
    let demands: BTreeSet<_> = own.map(|it| &run.step(it).demand).collect();
    let turns = (demands.len() + 1).saturating_sub(PENDING_MAX);
    ROTATION_INTERVAL * u32::try_from(turns).unwrap_or(u32::MAX)
}

/// Returns whether a request of higher priority competed with a call. Such requests may delay it indefinitely.
fn is_outranked(run: Run<'_>, call: &Call) -> bool {
    competitors(run, call).any(|it| run.step(it).priority > run.step(call).priority)
}

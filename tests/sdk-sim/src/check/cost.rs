//! The load on the API server: the number of claims and writes, and what remains afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sluice::api::claim::{ClaimKind, ClaimPhase};
use sluice_sim::server::{Change, Claim, Writer};

use super::{Run, Violation};
use crate::run::DEDICATED;

/// The maximum number of waiting claims of one process on one limit, and separately of its try-once claims.
pub(super) const PENDING_MAX: usize = 32;
/// The claims that a process may have regardless of its number of tasks, such as those being deleted.
const CLAIMS_BASE: usize = 64;
/// The maximum number of allotments of one process on one limit.
const ALLOTMENTS_MAX: usize = 128;
/// The maximum number of writes for each call of a busy client.
const WRITES_PER_CALL_MAX: f64 = 0.5;

pub(super) fn check_leaks(run: Run<'_>) -> Result<(), Violation> {
    if run.outcome.duration.is_none() || run.outcome.leaked.is_empty() {
        Ok(())
    } else {
        Err(Violation::Leak(run.outcome.leaked.clone()))
    }
}

pub(super) fn check_pending(run: Run<'_>) -> Result<(), Violation> {
    let mut pending: BTreeMap<(&str, &str, bool), usize> = BTreeMap::new();
    // A claim stops counting for a limit once another one has been reported to block it.
    let mut blockers: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
    for entry in &run.outcome.log {
        let Change::Claim { before, now } = &entry.change else {
            continue;
        };
        let Some(seen) = now.as_ref().or(before.as_ref()) else {
            continue;
        };
        let blockers = blockers.entry(&seen.claim.uid).or_default();
        for key in before.iter().flat_map(|it| pending_on(&it.claim, blockers)) {
            *pending.entry(key).or_default() -= 1;
        }

        let blocker = seen.claim.status.limit.as_ref();
        blockers.extend(blocker.and_then(|limit| limit.key.split(':').next()));
        for key in now.iter().flat_map(|it| pending_on(&it.claim, blockers)) {
            let count = pending.entry(key).or_default();
            *count += 1;
            if *count > PENDING_MAX {
                let at = Duration::from_micros(entry.at);
                return Err(Violation::Cost(key.1.to_owned(), at));
            }
        }
    }
    Ok(())
}

/// Returns the session, each limit on which a claim counts as pending, and whether it tries once.
fn pending_on<'a>(claim: &'a Claim, blockers: &BTreeSet<&str>) -> Vec<(&'a str, &'a str, bool)> {
    let spec = &claim.spec;
    let counts =
        claim.status.phase == ClaimPhase::Pending && !spec.release && spec.holder != DEDICATED;
    let limits = spec.slots.iter().map(|it| it.limit.as_str());
    let keys = limits.chain(spec.locks.iter().map(|it| it.lock.as_str()));
    let names = keys.filter_map(|key| key.rsplit('/').next());
    names
        .filter(|name| {
            counts
                && blockers
                    .iter()
                    .all(|blocker| name.split(':').next() == Some(blocker))
        })
        .map(|name| (spec.session.as_str(), name, spec.timeout_seconds == Some(0)))
        .collect()
}

/// Checks that the claims of a process, in all phases, depend on its number of tasks and not on its number of calls.
pub(super) fn check_claims(run: Run<'_>) -> Result<(), Violation> {
    let (mut creators, mut counts) = (BTreeMap::new(), vec![[0; 2]; run.workload.processes.len()]);
    for entry in &run.outcome.log {
        match (&entry.change, entry.by) {
            (
                Change::Claim {
                    before: None,
                    now: Some(now),
                },
                Writer::Holder(index),
            ) => {
                let spec = &now.claim.spec;
                let class = usize::from(spec.reusable && spec.kind == ClaimKind::RateLimit);
                creators.insert(&now.claim.uid, (index, class));
                counts[index][class] += 1;
                // Each task may have one claim that it gave up, or released, beside its current one.
                let process = &run.workload.processes[index];
                let others = CLAIMS_BASE + 2 * (process.tasks.len() + process.loops.len());
                let allotments = ALLOTMENTS_MAX * run.workload.limits.len();
                if counts[index][class] > [others, allotments][class] {
                    return Err(Violation::Claims(
                        index,
                        counts[index][class],
                        Duration::from_micros(entry.at),
                    ));
                }
            }
            (
                Change::Claim {
                    before: Some(last),
                    now: None,
                },
                _,
            ) => {
                if let Some((index, class)) = creators.remove(&last.claim.uid) {
                    counts[index][class] -= 1;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks the writes of a busy client that has a limit to itself.
pub(super) fn check_writes(run: Run<'_>) -> Result<(), Violation> {
    let workload = run.workload;
    let mut looping = workload.processes.iter().filter(|it| !it.loops.is_empty());
    let (Some(from), Some(busy), None) = (workload.steady_from, looping.next(), looping.next())
    else {
        return Ok(());
    };
    // Allotments are sized from a read of the limit, and cannot exceed a quota.
    if workload.limits[0].is_rate() && (busy.is_guest || workload.settings(0).quota.is_some()) {
        return Ok(());
    }
    let steady = from..workload.loops_until;
    let writes = run
        .outcome
        .log
        .iter()
        .filter(|it| steady.contains(&Duration::from_micros(it.at)));
    let calls = run
        .outcome
        .calls
        .iter()
        .filter(|it| it.granted.is_some_and(|at| steady.contains(&at)));
    match writes.count() as f64 / calls.count().max(1) as f64 {
        per_call if per_call >= WRITES_PER_CALL_MAX => Err(Violation::Writes(per_call)),
        _ => Ok(()),
    }
}

//! Invariant 10 (liveness): the required final state once faults have stopped and the controller
//! has had time to converge.
//!
//! The other invariants are safety properties that hold at every revision; this one can only be
//! checked at the end of a run. A waiting request is reported only if nothing explains the wait: it
//! fits, and no waiting request that shares a limit is ahead of it. Namespaces selected by label
//! are skipped, because histories do not include namespace labels.

use super::assumptions::Assumptions;
use super::candidate::{Candidate, Claimant};
use super::checker::Report;
use super::claim::Phase;
use super::cluster_state::{ClusterState, Holder};
use super::evidence::{End, has_ended, was_released};
use super::limit::{Limit, Mode};
use super::request::Entry;
use super::rules::hold;
use super::slot_names::is_complete;
use super::version::{History, Kind, ObjectRef};
use super::violation::{Invariant, Violation};
use super::waiters::{LEASES_MAX, grantable};

/// How late a controller may handle a claim, in seconds.
const OVERDUE_SECONDS: i64 = 10;
/// The time of an event before the first timestamp in the history.
const UNKNOWN_MS: i64 = 0;

/// Checks the final state: no terminated holder is counted, every live one is, and no grantable request is waiting.
#[must_use]
pub fn check_quiescent(history: &History, assumptions: &Assumptions) -> Vec<Violation> {
    let mut cluster = ClusterState::default();
    for version in history.versions() {
        cluster.apply(version);
    }

    let mut report = Report::new(assumptions);
    report.revision = history.revision();
    let read = history.read_seconds();
    let now_ms = read.map_or(cluster.now, |it| it.saturating_mul(1000));
    for (object_ref, at) in &cluster.limits {
        let Some(limit) = at.current.as_deref().filter(|limit| counts(limit)) else {
            continue;
        };
        let mut add = |message| report.add(Invariant::Quiescence, object_ref, message);
        leftovers(&cluster, object_ref, limit, now_ms)
            .into_iter()
            .for_each(&mut add);
        uncounted_holders(&cluster, object_ref, limit)
            .into_iter()
            .for_each(&mut add);
        if !limit.status.fenced && limit.status.adopted.len() < LEASES_MAX {
            add("it has not finished its recount".into());
        }
    }

    for claimant in cluster.claims.values() {
        if let Some(message) = overdue(claimant, now_ms, assumptions) {
            let claim = &claimant.last;
            let object_ref =
                ObjectRef::new(Kind::Claim, claim.namespace.clone(), claim.name.clone());
            report.add(Invariant::Quiescence, &object_ref, message);
        }
    }

    for (object_ref, message) in grantable(&cluster) {
        report.add(Invariant::Quiescence, &object_ref, message);
    }
    report.violations
}

/// Returns `true` if the limit must count holders: it is neither a family nor Disabled.
fn counts(limit: &Limit) -> bool {
    limit.family_label.is_none() && limit.mode != Mode::Disabled
}

/// Reports entries of terminated holders, of abandoned attempts, or with outdated names.
fn leftovers(
    cluster: &ClusterState,
    object_ref: &ObjectRef,
    limit: &Limit,
    now_ms: i64,
) -> Vec<String> {
    let reason = |entry: &Entry| match cluster.candidate(&entry.uid) {
        None => Some("which never existed"),
        Some(holder) if is_over(holder, limit) => Some("which has terminated"),
        Some(_) if was_released(cluster, object_ref, limit, &entry.uid) => {
            Some("which an operator released")
        }
        Some(Candidate::Pod(pod)) if entry.kind == "Pod" && has_started(pod, limit, now_ms) => {
            Some("which is Ready or has timed out")
        }
        Some(Candidate::Claim(claim)) if claim.gone || claim.last.phase.is_final() => {
            (!lingers(cluster, object_ref, claim, now_ms)).then_some("which is gone or was revoked")
        }
        Some(holder) if abandoned_attempt(holder, entry) => {
            Some("whose request abandoned that attempt")
        }
        Some(holder) if limit.is_named() && lacks_names(holder, object_ref, entry) => {
            Some("whose record has other names")
        }
        Some(_) => None,
    };

    let entries = limit.status.entries();
    entries
        .filter_map(|entry| {
            Some(format!(
                "it still has a lease of {}, {}",
                entry.holder(),
                reason(entry)?
            ))
        })
        .collect()
}

/// Returns `true` if a startup limit should have released this pod by now. A failover restarts the
/// timeout, so this assumes that the leader has been stable for that long.
fn has_started(pod: &Holder, limit: &Limit, now_ms: i64) -> bool {
    let timeout = limit.startup_seconds.zip(pod.granted_at);
    timeout.is_some_and(|(seconds, since_ms)| {
        let is_overdue =
            since_ms > UNKNOWN_MS && seconds_between(since_ms, now_ms) > seconds + OVERDUE_SECONDS;
        pod.end == End::Live && (pod.last.ready || is_overdue)
    })
}

/// Returns `true` if a deleted or revoked hold still has to occupy its slots.
fn lingers(
    cluster: &ClusterState,
    object_ref: &ObjectRef,
    claimant: &Claimant,
    now_ms: i64,
) -> bool {
    if !claimant.may_consider_valid() {
        return false;
    }
    let since_ms = claimant.revoked_at.or(claimant.gone_at);
    since_ms.is_some_and(|since_ms| {
        let linger_ms = hold::linger_ms(cluster, object_ref, claimant, since_ms);
        linger_ms.is_some_and(|linger_ms| now_ms.saturating_sub(since_ms) < linger_ms)
    })
}

/// Returns `true` if the holder no longer needs its lease.
fn is_over(holder: Candidate<'_>, limit: &Limit) -> bool {
    match holder {
        Candidate::Pod(pod) => has_ended(pod, limit),
        Candidate::Claim(claim) => {
            claim.last.release
                || matches!(
                    claim.last.phase,
                    Phase::Denied | Phase::TimedOut | Phase::Released
                )
        }
    }
}

/// Returns `true` if the holder is waiting with a later attempt than the entry's.
fn abandoned_attempt(holder: Candidate<'_>, entry: &Entry) -> bool {
    let (waits, attempt) = match holder {
        Candidate::Pod(pod) => (pod.last.gated, pod.last.attempt),
        Candidate::Claim(claim) => (claim.last.phase == Phase::Pending, claim.last.attempt),
    };
    waits && attempt.is_some_and(|it| it > entry.attempt)
}

/// Returns `true` if the holder's record names all its slots, and the entry has other names or none.
fn lacks_names(holder: Candidate<'_>, object_ref: &ObjectRef, entry: &Entry) -> bool {
    let lease = holder.record().and_then(|it| it.lease_on(object_ref));
    lease.is_some_and(|lease| {
        is_complete(&lease.slot_names, lease.amount.slots()) && lease.slot_names != entry.slot_names
    })
}

/// Reports live holders that the limit does not count, although their grant record names it.
fn uncounted_holders(cluster: &ClusterState, object_ref: &ObjectRef, limit: &Limit) -> Vec<String> {
    let is_live = |holder: Candidate<'_>| match holder {
        Candidate::Pod(pod) => {
            holder.may_work(limit) && !pod.last.is_terminal() && pod.end == End::Live
        }
        Candidate::Claim(claim) => claim.holds(),
    };
    let uncounted = cluster.candidates().filter(|(uid, holder)| {
        let lease = holder.record().and_then(|it| it.lease_on(object_ref));
        is_live(*holder)
            && holder.is_adopted_by(limit)
            && limit.serves(object_ref, holder.namespace())
            && lease.is_some_and(|it| !it.rate)
            && limit.status.entry(uid).is_none()
            && !was_released(cluster, object_ref, limit, uid)
    });
    uncounted
        .map(|(uid, _)| {
            format!("it does not count {uid}, which runs with a record of a lease here")
        })
        .collect()
}

/// Reports a claim that a controller should have revoked, released or deleted by now.
fn overdue(claimant: &Claimant, now_ms: i64, assumptions: &Assumptions) -> Option<String> {
    let claim = &claimant.last;
    if claimant.gone {
        return None;
    }
    if claim.release && !claim.phase.is_final() {
        return Some("its holder released it, and it is neither gone nor Released".into());
    }

    let unrenewed_seconds = seconds_between(claimant.renewed_at, now_ms);
    if claimant.holds() && !claim.follows_pod && claimant.renewed_at > UNKNOWN_MS {
        // A hold gets 15 s after its last renewal, even if that was after its end.
        let observed_seconds = hold::OBSERVED_MS / 1000;
        if let Some(late_seconds) = claim
            .until_ms
            .map(|until_ms| seconds_between(until_ms, now_ms))
            && late_seconds > observed_seconds
            && unrenewed_seconds > observed_seconds + OVERDUE_SECONDS
        {
            return Some(format!(
                "its hold ended {late_seconds} s ago, but is still Granted"
            ));
        }

        // A take is never revoked. If its client does not release it, it is deleted like a finished claim.
        let is_take = claim.rate && !claim.is_reusable;
        let lifetime_seconds = if is_take {
            assumptions.ended_claims_seconds()
        } else {
            claim.expiry_ms() / 1000
        };
        if unrenewed_seconds > lifetime_seconds + OVERDUE_SECONDS {
            return Some(format!(
                "it was not renewed for {unrenewed_seconds} s, but is still Granted"
            ));
        }
        return None;
    }

    let finished_ms = claimant.ended_at.filter(|it| *it > UNKNOWN_MS)?;
    let retained_seconds = seconds_between(finished_ms, now_ms);
    if claim.phase.is_final()
        && retained_seconds > assumptions.ended_claims_seconds() + OVERDUE_SECONDS
    {
        return Some(format!(
            "it finished {retained_seconds} s ago, but is still retained"
        ));
    }
    None
}

/// Returns the whole seconds between two times.
fn seconds_between(from_ms: i64, to_ms: i64) -> i64 {
    to_ms.saturating_sub(from_ms) / 1000
}

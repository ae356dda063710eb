//! Invariants 6, 8 and 12 for claims: the claim lifecycle.
//!
//! Phases only advance, and final phases never change. The attempt, `seq` and `release` are
//! monotonic. The terms of a grant are immutable, and no claim is revoked before its lease allows.
//!
//! A claim may expire 1.05 lease durations after its last renewal. A grant may lapse after 15 s,
//! but only if the claim waited for more than half its lease and was never renewed. All times are
//! server timestamps. [`hold`] has the earlier expiry of holds.

use super::{Rule, hold};
use crate::candidate::Claimant;
use crate::change::Change;
use crate::checker::Report;
use crate::claim::{Claim, Phase};
use crate::cluster_state::ClusterState;
use crate::violation::Invariant;

/// How soon a grant may lapse if its holder has not renewed it, in milliseconds.
const LAPSE_MS: i64 = 15_000;
/// The same after another claim of its session has expired.
const EXPIRED_SESSION_LAPSE_MS: i64 = 250;

/// Checks each version of a claim against the previous one.
pub(super) struct ClaimLifecycle;

impl Rule for ClaimLifecycle {
    fn check(&mut self, cluster: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Claim(change) = change else {
            return;
        };
        let Some(new) = change.new.as_deref() else {
            return;
        };
        let Some(old) = change.old.as_deref() else {
            return;
        };

        let mut add = |invariant, message| report.add(invariant, &change.object_ref, message);
        if old.attempt > new.attempt {
            let attempt = |claim: &Claim| claim.attempt.map_or("none".into(), |it| it.to_string());
            let message = format!("{} decreased to {}", attempt(old), attempt(new));
            add(Invariant::Recount, message);
        }

        if old.seq > new.seq {
            let message = format!("seq decreased from {} to {}", old.seq, new.seq);
            add(Invariant::ClaimLife, message);
        }

        if old.release && !new.release {
            add(Invariant::ClaimLife, "its release was reverted".into());
        }
        if old.mentions != new.mentions {
            add(Invariant::ClaimLife, "its request was changed".into());
        }

        if !may_follow(old.phase, new.phase) {
            let message = format!("{:?} became {:?}", old.phase, new.phase);
            add(Invariant::ClaimLife, message);
        }

        let was_granted = matches!(old.phase, Phase::Granted | Phase::Revoked);
        if was_granted && new.record.is_some() && terms(old) != terms(new) {
            let message = "the terms of its grant were changed".into();
            add(Invariant::OpenGateOnce, message);
        }

        if was_granted && old.copies < new.copies {
            let message = format!("{} acquisitions use it, not {}", new.copies, old.copies);
            add(Invariant::OpenGateOnce, message);
        }

        if old.phase == Phase::Granted && new.phase == Phase::Revoked && new.reason == "Expired" {
            let message = cluster
                .claims
                .get(&change.uid)
                .and_then(|claimant| revoked_early(cluster, claimant, old));
            if let Some(message) = message {
                add(Invariant::ClaimLife, message);
            }
        }

        if new.phase == Phase::Released && !new.release {
            let message = "it is Released, and its holder did not release it".into();
            add(Invariant::ClaimLife, message);
        }
    }
}

/// The terms of a grant, which never change.
fn terms(claim: &Claim) -> impl PartialEq {
    // The client may retain fewer copies, and the record shrinks accordingly. So compare the share of one acquisition.
    let mut record = claim.record.clone();
    for lease in record.iter_mut().flatten().flat_map(|it| &mut it.leases) {
        lease.amount = lease.amount.shared_by(claim.copies);
    }
    (record, claim.lease_seconds, claim.lock_delay_seconds)
}

fn may_follow(old: Phase, new: Phase) -> bool {
    let advances = match old {
        Phase::Pending => true,
        Phase::Granted => matches!(new, Phase::Revoked | Phase::Released),
        _ => false,
    };
    old == new || advances && new != Phase::Unknown
}

/// Reports a claim that was revoked as expired too early.
fn revoked_early(cluster: &ClusterState, claimant: &Claimant, old: &Claim) -> Option<String> {
    if old.follows_pod {
        return Some("a claim that lives as long as a pod has expired".into());
    }
    let renewed_at = Some(claimant.renewed_at).filter(|it| *it > 0)?;
    let passed = cluster.passed_ms(renewed_at);
    let waited = cluster.longest_ms(claimant.created_at, claimant.granted_at?);

    // The controller measures the wait with its own clock.
    let half_lease = cluster.at_least(old.lease_seconds.saturating_mul(500));
    let unconfirmed = old.seq == claimant.granted_seq && waited > half_lease;
    let has_expired_before = |other: &Claimant| {
        let other = &other.last;
        (&other.namespace, &other.session) == (&old.namespace, &old.session)
            && other.uid != old.uid
            && other.has_expired()
    };
    let at_least = if unconfirmed && cluster.claims.values().any(has_expired_before) {
        EXPIRED_SESSION_LAPSE_MS
    } else if unconfirmed {
        LAPSE_MS.min(old.expiry_ms())
    } else {
        old.expiry_ms()
    };
    if passed >= cluster.at_least(at_least) || hold::has_ended(cluster, claimant) {
        return None;
    }

    let seq = old.seq;
    let revoked = format!("it was revoked {passed} ms after its last renewal, seq {seq}");
    let left = |end: i64| end.saturating_sub(cluster.now);
    Some(match cluster.hold_end(claimant).map(left) {
        None => format!("{revoked}, and its lease lasts {at_least} ms"),
        Some(left @ 1..) => format!("{revoked}, and {left} ms before the end of its hold"),
        Some(_) => format!("{revoked}, and a hold lasts at least 15 s"),
    })
}

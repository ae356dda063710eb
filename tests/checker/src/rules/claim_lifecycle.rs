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

/// Judges each version of a claim against the one before.
pub(super) struct ClaimLifecycle;

impl Rule for ClaimLifecycle {
    fn check(&mut self, world: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Claim(change) = change else {
            return;
        };
        let Some(new) = change.new.as_deref() else {
            return;
        };
        let Some(old) = change.old.as_deref() else {
            return;
        };
        let mut add = |invariant, message| report.add(invariant, &change.place, message);
        if old.attempt > new.attempt {
            let attempt = |claim: &Claim| claim.attempt.map_or("none".into(), |it| it.to_string());
            let message = format!("{} went back to {}", attempt(old), attempt(new));
            add(Invariant::Recount, message);
        }
        if old.seq > new.seq {
            let message = format!("seq went back from {} to {}", old.seq, new.seq);
            add(Invariant::ClaimLife, message);
        }
        if old.release && !new.release {
            add(Invariant::ClaimLife, "its release was taken back".into());
        }
        if old.mentions != new.mentions {
            add(Invariant::ClaimLife, "what it asks for was changed".into());
        }
        if !may_follow(old.phase, new.phase) {
            let message = format!("{:?} became {:?}", old.phase, new.phase);
            add(Invariant::ClaimLife, message);
        }
        let told = matches!(old.phase, Phase::Granted | Phase::Revoked);
        if told && new.record.is_some() && terms(old) != terms(new) {
            let message = "what it was told was changed".into();
            add(Invariant::OpenGateOnce, message);
        }
        if told && old.copies < new.copies {
            let message = format!("{} acquisitions use it, not {}", new.copies, old.copies);
            add(Invariant::OpenGateOnce, message);
        }
        if old.phase == Phase::Granted && new.phase == Phase::Revoked && new.reason == "Expired" {
            let message = world
                .claims
                .get(&change.uid)
                .and_then(|claimant| revoked_early(world, claimant, old));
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
    // The program may keep less of the claim, and the record follows. So compare what one acquisition has.
    let mut told = claim.record.clone();
    for lease in told.iter_mut().flatten().flat_map(|it| &mut it.leases) {
        lease.amount = lease.amount.shared_by(claim.copies);
    }
    (told, claim.lease_seconds, claim.lock_delay_seconds)
}

fn may_follow(old: Phase, new: Phase) -> bool {
    let goes_on = match old {
        Phase::Pending => true,
        Phase::Granted => matches!(new, Phase::Revoked | Phase::Released),
        _ => false,
    };
    old == new || goes_on && new != Phase::Unknown
}

/// What is wrong with the time of a revoke by expiry.
fn revoked_early(world: &ClusterState, claimant: &Claimant, old: &Claim) -> Option<String> {
    if old.follows_pod {
        return Some("a claim that lives as long as a pod has expired".into());
    }
    let renewed_at = Some(claimant.renewed_at).filter(|it| *it > 0)?;
    let passed = world.passed_ms(renewed_at);
    let waited = world.longest_ms(claimant.created_at, claimant.granted_at?);
    let unconfirmed =
        old.seq == claimant.granted_seq && waited > old.lease_seconds.saturating_mul(500);
    let at_least = if unconfirmed {
        LAPSE_MS.min(old.expiry_ms())
    } else {
        old.expiry_ms()
    };
    if passed >= world.at_least(at_least) || hold::has_ended(world, claimant) {
        return None;
    }
    let seq = old.seq;
    let revoked = format!("it was revoked {passed} ms after its last renewal, seq {seq}");
    let left = |end: i64| end.saturating_sub(world.now);
    Some(match world.hold_end(claimant).map(left) {
        None => format!("{revoked}, and its lease lasts {at_least} ms"),
        Some(left @ 1..) => format!("{revoked}, and {left} ms before the end of its hold"),
        Some(_) => format!("{revoked}, and a hold lasts at least 15 s"),
    })
}

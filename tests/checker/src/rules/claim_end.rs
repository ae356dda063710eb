//! Invariant 4 for claims: the conditions under which a claim's lease may be removed.
//!
//! A waiting claim must abandon its attempt first. A granted claim either releases its slots
//! (`release`) or loses them through a durable `Revoked`. If the holder may be unaware of the
//! revocation, or the claim is deleted, the slots stay reserved until no holder can still consider
//! its lease valid. Server timestamps are never later than the real time, so a reported lease
//! really was removed too early. [`hold`] has the shorter time for holds.

use super::hold;
use crate::candidate::Claimant;
use crate::change::LimitChange;
use crate::claim::Phase;
use crate::cluster_state::ClusterState;
use crate::evidence::was_released;
use crate::limit::Limit;
use crate::request::Entry;

/// Checks the removal of a claim's entry.
pub(super) fn claim_loss(
    cluster: &ClusterState,
    change: &LimitChange,
    new: &Limit,
    entry: &Entry,
    claimant: &Claimant,
) -> Option<String> {
    let claim = &claimant.last;
    let by_operator = was_released(cluster, &change.object_ref, new, &entry.uid);
    if entry.rate || claim.release && claim.phase != Phase::Pending {
        return None;
    }

    let is_void = claim.record().is_some_and(|record| {
        record.lease_on(&change.object_ref).is_none() && entry.attempt < record.attempt
    });
    let linger_after = |since: Option<i64>| {
        let of_hold =
            since.and_then(|it| hold::linger_ms(cluster, &change.object_ref, claimant, it));
        of_hold.unwrap_or_else(|| linger_ms(entry, claimant))
    };

    match claim.phase {
        Phase::Denied | Phase::TimedOut | Phase::Released => None,
        Phase::Granted | Phase::Revoked if is_void => None,
        Phase::Pending => {
            let is_current = claim.attempt.is_none_or(|it| it <= entry.attempt);
            (is_current && !claimant.gone && !by_operator).then(|| {
                let attempt = entry.attempt;
                format!(
                    "the lease of claim {} for {attempt} was removed, but that attempt may still be granted",
                    entry.holder()
                )
            })
        }
        Phase::Granted | Phase::Unknown if !claimant.gone => Some(format!(
            "the lease of claim {} was removed while it is {:?}, neither released nor revoked",
            entry.holder(),
            claim.phase
        )),
        Phase::Granted | Phase::Unknown | Phase::Revoked if by_operator => None,
        Phase::Granted | Phase::Unknown => too_early(
            cluster,
            claimant.gone_at,
            linger_after(claimant.gone_at),
            "its object was deleted",
            entry,
        ),
        Phase::Revoked if claim.has_expired() => {
            // The entry's linger time is the lease plus its limit's lock delay. The lease has expired, so only the
            // delay remains.
            let delay = linger_ms(entry, claimant).saturating_sub(claim.expiry_ms());
            too_early(
                cluster,
                claimant.revoked_at,
                delay,
                "its lease expired",
                entry,
            )
        }
        Phase::Revoked => too_early(
            cluster,
            claimant.revoked_at,
            linger_after(claimant.revoked_at),
            "it was revoked by force",
            entry,
        ),
    }
}

/// Returns how long a lease stays when its holder may be unaware that it lost it, in milliseconds.
fn linger_ms(entry: &Entry, claimant: &Claimant) -> i64 {
    let written = entry.linger_seconds.map(|it| it.saturating_mul(1000));
    written.unwrap_or_else(|| claimant.last.linger_ms())
}

/// Reports a lease that was removed sooner than `at_least_ms` after `since`.
fn too_early(
    cluster: &ClusterState,
    since: Option<i64>,
    at_least_ms: i64,
    what: &str,
    entry: &Entry,
) -> Option<String> {
    let since = since.filter(|it| *it > 0)?;
    let passed = cluster.passed_ms(since);
    (passed < cluster.at_least(at_least_ms)).then(|| {
        format!(
            "the lease of claim {} was removed {passed} ms after {what}, but its holder may consider it valid for {at_least_ms} ms",
            entry.holder()
        )
    })
}

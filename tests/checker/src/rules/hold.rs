//! Invariants 4 and 12 for holds, which are claims with `renew.until`.
//!
//! `until` changes only with a renewal, and only ever shortens the lease. A hold may expire once
//! the server's clock has reached `until` and its last renewal is 15 s old. The lease of a deleted
//! hold stays until `until` plus the lock delay, and its `lingerSeconds` may be shortened to that
//! time but no further. Only a hold may exceed the default maximum lease of one hour.

use super::Rule;
use crate::candidate::Claimant;
use crate::change::{Change, HolderChange, LimitChange};
use crate::checker::Report;
use crate::claim::Claim;
use crate::cluster_state::ClusterState;
use crate::request::Entry;
use crate::version::ObjectRef;
use crate::violation::Invariant;

/// How long a controller must observe a hold's last renewal before it acts on `until`, in milliseconds.
pub(crate) const OBSERVED_MS: i64 = 15_000;
/// Maximum lease on limits that set none, in seconds.
const LEASE_MAX_SECONDS: i64 = 3_600;
/// The same for a hold.
const HOLD_LEASE_MAX_SECONDS: i64 = 86_400;

/// Checks `until`, the granted lease, and changes of `lingerSeconds`.
pub(super) struct Hold;

impl Rule for Hold {
    fn check(&mut self, cluster: &ClusterState, change: &Change, report: &mut Report<'_>) {
        match change {
            Change::Claim(change) => {
                let found = [moved_end(change), excessive_lease(cluster, change)];
                for message in found.into_iter().flatten() {
                    report.add(Invariant::ClaimLife, &change.object_ref, message);
                }
            }
            Change::Limit(change) => {
                let entries = change.new.iter().flat_map(|new| new.status.entries());
                for message in entries.filter_map(|it| short_linger(cluster, change, it)) {
                    report.add(Invariant::Release, &change.object_ref, message);
                }
            }
            Change::Pod(_) | Change::Node => {}
        }
    }
}

fn moved_end(change: &HolderChange<Claim>) -> Option<String> {
    let old = change.old.as_deref()?;
    let new = change.new.as_deref()?;
    (old.until_ms != new.until_ms && old.seq == new.seq)
        .then(|| "its `until` changed without a higher seq".to_owned())
}

/// Reports a grant with a longer lease than any version of its limits allowed.
fn excessive_lease(cluster: &ClusterState, change: &HolderChange<Claim>) -> Option<String> {
    // A grant of a rate has no lease duration.
    let claim = change.became(Claim::is_granted).filter(|it| !it.rate)?;
    let default = if cluster.claims.get(&change.uid)?.was_hold {
        HOLD_LEASE_MAX_SECONDS
    } else {
        LEASE_MAX_SECONDS
    };
    let leases = claim.record()?.leases.iter();
    let limits = leases.filter_map(|lease| cluster.limits.get(&lease.limit));
    let always_capped = limits.clone().filter(|it| !it.had_default_lease);
    let longest = limits.map(|it| it.longest_lease_seconds);
    let lowest_cap = always_capped.map(|it| it.longest_lease_seconds).min();
    let most = lowest_cap.unwrap_or_else(|| longest.fold(default, i64::max));
    let lease = claim.lease_seconds;
    (lease > most).then(|| format!("it was granted a lease of {lease} s; the maximum is {most} s"))
}

/// Reports a `lingerSeconds` that would let the next leader free a hold's slots too early.
fn short_linger(cluster: &ClusterState, change: &LimitChange, entry: &Entry) -> Option<String> {
    let claimant = cluster.claims.get(&entry.uid)?;
    cluster.hold_end(claimant)?;
    let before = change.old.as_ref()?.status.entry(&entry.uid)?;
    let is_shortened = entry.linger_seconds < before.linger_seconds && entry.token == before.token;
    if !is_shortened || claimant.last.release || cluster.exempt_holders.contains(&entry.uid) {
        return None;
    }

    let holder = entry.holder();
    let seconds = entry.linger_seconds.unwrap_or(0);
    if claimant.holds() {
        return (seconds < claimant.last.lease_seconds).then(|| {
            format!("the linger of hold {holder} was cut to {seconds} s while it can be extended")
        });
    }

    let since = claimant.revoked_at.or(claimant.gone_at);
    let since = since.filter(|it| *it > 0 && claimant.may_consider_valid())?;
    let required = linger_ms(cluster, &change.object_ref, claimant, since)?;
    let covered = cluster.passed_ms(since);
    let covered = covered.saturating_add(seconds.saturating_mul(1000));
    (covered < cluster.at_least(required))
        .then(|| format!("the linger of hold {holder} was cut to {seconds} s, before its end"))
}

/// Returns `true` if the claim is a hold that a controller may revoke because of its `until`.
pub(super) fn has_ended(cluster: &ClusterState, claimant: &Claimant) -> bool {
    let is_past = |end| cluster.passed_ms(end) > 0;
    cluster.hold_end(claimant).is_some_and(is_past)
        && cluster.passed_ms(claimant.renewed_at) >= cluster.at_least(OBSERVED_MS)
}

/// Returns how long a hold's lease at `object_ref` must stay after it was deleted or revoked at `since`,
/// in milliseconds. `None` if the claim is not a hold.
pub(crate) fn linger_ms(
    cluster: &ClusterState,
    object_ref: &ObjectRef,
    claimant: &Claimant,
    since: i64,
) -> Option<i64> {
    let end = cluster.hold_end(claimant)?;
    let claim = &claimant.last;
    let held = cluster.incarnation(object_ref, &cluster.limit(object_ref)?.uid)?;
    let written = held.held.get(&claim.uid)?.longest_linger_seconds;
    let whole = written.map_or(claim.linger_ms(), |it| it.saturating_mul(1000));
    // `lingerSeconds` is the expiry plus this limit's lock delay, rounded up to seconds.
    let lock_delay = whole.saturating_sub(claim.expiry_ms()).max(0) / 1000 * 1000;
    // An adoption writes the limit's current delay, but only the delay at grant time is promised.
    let lock_delay = lock_delay.min(claim.lock_delay_seconds.saturating_mul(1000));
    Some(whole.min(end.saturating_add(lock_delay).saturating_sub(since)))
}

//! Checks on every version of a claim, following docs/internals/design.md 5.2 (invariants 4, 7, 8)
//! and 5.5.
//!
//! [`holding`] checks leases and the holders' lease state, and [`super::invariants`] checks phases.
//! Controller clocks drift by up to 5% in either direction, so a required wait lasts at least 95%
//! of its nominal duration.

mod holding;
mod holds;

use std::sync::Arc;

use sluice::api::claim::{ClaimKind, ClaimPhase, SlotClaimStatus};
use sluice::ledger::{LimitKey, ParsedRequest};

pub(super) use self::holding::Capacity;
pub use self::holds::Stability;
use super::{Checker, GroundTruth, Violation, is_take, violation_of};
use crate::server::{Entry, SeenClaim, Server, Writer};
use crate::simulation::processes::Processes;
use crate::simulation::{Counts, SECOND, reach};

/// A wait by a controller's clock lasts at least this percentage in true time, including a margin for rounding to
/// milliseconds.
pub(super) const CLOCK_PERCENT: u64 = 94;
/// How long a finished claim remains readable, unless its holder released it.
const KEPT_SECONDS: u64 = 300;

/// The times of a claim's transitions, in microseconds of true time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClaimTimes {
    created: u64,
    granted: u64,
    renewed: u64,
    ended: u64,
    gone: Option<u64>,
}

fn claim_violation(rule: &'static str, seen: &SeenClaim, what: &str) -> Result<(), Violation> {
    let name = seen.claim.name.to_string();
    let uid = &seen.claim.uid;
    let what = format!("{name} ({uid}): {what}");
    violation_of(rule, what, vec![name, uid.to_string()])
}

fn seconds(of: Option<i32>) -> u64 {
    of.map_or(0, |it| u64::try_from(it).unwrap_or(0))
}

/// Returns the minimum true time, in microseconds, of a wait of this many seconds by a controller's clock.
fn at_least(seconds: u64) -> u64 {
    seconds.saturating_mul(SECOND).saturating_mul(CLOCK_PERCENT) / 100
}

/// Returns `true` if the claim was revoked because its lease expired or its pod terminated.
fn is_expired(status: &SlotClaimStatus) -> bool {
    matches!(status.reason.as_str(), "Expired" | "PodEnded")
}

impl Checker {
    /// Checks a version of a claim.
    pub(super) fn claim(
        &mut self,
        before: Option<&SeenClaim>,
        now: Option<&Arc<SeenClaim>>,
        entry: &Entry,
        truth: GroundTruth<'_>,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let by_controller = matches!(entry.by, Writer::Controller(_));
        let Some(now) = now else {
            let Some(last) = before else { return Ok(()) };
            let uid = &last.claim.uid;
            if let Some(seen) = self.claims.remove(uid) {
                self.gone_claims.insert(uid.clone(), seen);
            }
            let times = self.claim_times.entry(uid.clone()).or_default();
            times.gone = Some(entry.at);
            let times = *times;
            if by_controller {
                reach(counts, "claim: deleted by a controller");
                return self.claim_deletion(last, times, entry.at);
            }
            return Ok(());
        };
        let uid = now.claim.uid.clone();
        self.claims.insert(uid.clone(), Arc::clone(now));

        let times = self.claim_times.entry(uid.clone()).or_default();
        let Some(before) = before else {
            times.created = entry.at;
            return Ok(());
        };

        let was = &before.claim;
        let is = &now.claim;
        if was.spec.renew.seq != is.spec.renew.seq {
            times.renewed = entry.at;
        }

        if was.status == is.status {
            return Ok(());
        }
        if is.status.phase != was.status.phase {
            match is.status.phase {
                ClaimPhase::Granted => {
                    times.granted = entry.at;
                    times.ended = entry.at;
                }
                _ => times.ended = entry.at,
            }
        }

        let times = *times;
        if is.is_granted() {
            self.opened.insert(uid.clone());
        }

        let step = (was.status.phase, is.status.phase);
        match step {
            (ClaimPhase::Pending, ClaimPhase::Pending) => {
                reach(counts, "claim: attempt raised");
                Ok(())
            }
            (ClaimPhase::Pending, ClaimPhase::Granted) => {
                reach(counts, "claim: granted");
                let is_named = is.status.grants.iter().any(|it| !it.slot_names.is_empty());
                if is.spec.is_hold() && is_named {
                    reach(counts, "hold: granted a named slot");
                }
                self.claim_grant(now, entry, truth)
            }
            (ClaimPhase::Pending, ClaimPhase::Denied) => {
                reach(counts, "claim: denied");
                self.claim_denial(now, times, entry.at)
            }
            (ClaimPhase::Pending, ClaimPhase::TimedOut) => {
                reach(counts, "claim: timed out");
                Self::claim_timeout(now, times, entry.at, truth.server)
            }
            (ClaimPhase::Granted, ClaimPhase::Revoked) => {
                self.claim_revoke(now, times, entry.at, truth.processes, counts)
            }
            _ => Ok(()),
        }
    }

    /// Checks that a controller deletes a claim only after its release, or once it has finished and been retained for long
    /// enough.
    fn claim_deletion(
        &self,
        last: &SeenClaim,
        times: ClaimTimes,
        at: u64,
    ) -> Result<(), Violation> {
        let claim = &last.claim;
        if self.exempted.contains(&claim.uid) {
            // After a restore, a claim can finish a second time. It was readable after each of the two.
            return Ok(());
        }
        let lasted = at.saturating_sub(times.ended) >= at_least(KEPT_SECONDS);
        // A claim that took slots from a rate limit has nothing to release, so it counts as finished.
        let over = claim.status.phase.is_final() || claim.is_taken();
        if claim.spec.release || over && lasted {
            return Ok(());
        }
        let what = format!("is deleted, {:?}, not released", claim.status.phase);
        claim_violation("claim: deleted too early", last, &what)
    }

    /// Checks that all running holders fit into the limits of a newly granted claim.
    fn claim_grant(
        &self,
        now: &Arc<SeenClaim>,
        entry: &Entry,
        truth: GroundTruth<'_>,
    ) -> Result<(), Violation> {
        if self.exempted.contains(&now.claim.uid) {
            return Ok(());
        }
        let name = now.claim.name.to_string();
        let leases = now.view.granted.iter().flat_map(|it| it.leases.iter());
        for lease in leases {
            self.physical(lease, &name, truth, entry.at)?;
        }
        Ok(())
    }

    /// Returns the slots requested from each limit.
    fn demand(wants: &ParsedRequest) -> std::collections::BTreeMap<LimitKey, u64> {
        let mut demand = std::collections::BTreeMap::new();
        for mention in wants.mentions.iter() {
            let sum: &mut u64 = demand.entry(mention.limit.clone()).or_default();
            *sum = sum.saturating_add(mention.amount.slots());
        }
        demand
    }

    /// A claim may be denied only for a cause that existed at some moment since its creation: a limit was missing or too
    /// small, for example. A limit that was scaled to 0 is no cause.
    fn claim_denial(&self, now: &SeenClaim, times: ClaimTimes, at: u64) -> Result<(), Violation> {
        let Ok(wants) = &now.view.parsed else {
            return Ok(());
        };
        let is_for_rate = now.claim.spec.kind == ClaimKind::RateLimit;
        let mentions = wants.mentions.iter();
        let rates = mentions.filter(|it| is_for_rate || is_take(it.amount));
        let without_decay = rates.into_iter().any(|mention| {
            let family = mention.limit.parent().map(|(family, _)| family);
            let keys = [Some(mention.limit.clone()), family];
            keys.into_iter().flatten().any(|key| {
                self.was(&key, times.created, at, |capacity| {
                    capacity.is_some_and(|it| !it.decays)
                })
            })
        });
        if without_decay {
            return Ok(());
        }

        let evidence = Self::demand(wants).into_iter().any(|(key, slots)| {
            let family = key.parent().map(|(family, _)| family);
            let keys = [Some(key), family];
            keys.into_iter().flatten().any(|key| {
                self.was(&key, times.created, at, |capacity| match capacity {
                    None => wants.deny_missing,
                    Some(Capacity {
                        is_family: true, ..
                    }) => true,
                    Some(capacity) => capacity.slots > 0 && capacity.slots < slots,
                })
            })
        });
        if (wants.deny_missing || wants.ignore_missing) && evidence
            || self.exempted.contains(&now.claim.uid)
        {
            return Ok(());
        }

        claim_violation(
            "claim: denied without cause",
            now,
            &now.claim.status.message,
        )
    }

    /// A claim may time out only after its timeout has passed, by a controller's clock or by the server's.
    fn claim_timeout(
        now: &SeenClaim,
        times: ClaimTimes,
        at: u64,
        server: &Server,
    ) -> Result<(), Violation> {
        let Some(timeout) = now.claim.spec.timeout_seconds else {
            return claim_violation("claim: timed out too early", now, "it has no timeout");
        };
        let least = at_least(seconds(Some(timeout)));
        let waited = at.saturating_sub(times.created);
        let stamped = server.clock().0.saturating_sub(now.claim.created.0);
        if waited.max(stamped) >= least {
            return Ok(());
        }
        let what = format!("after {waited} us of {timeout} s");
        claim_violation("claim: timed out too early", now, &what)
    }

    /// Checks that a claim expires only when no process considers it valid, and that any other revocation is justified.
    fn claim_revoke(
        &self,
        now: &SeenClaim,
        times: ClaimTimes,
        at: u64,
        processes: &Processes,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let claim = &now.claim;
        if self.exempted.contains(&claim.uid) {
            return Ok(());
        }

        match claim.status.reason.as_str() {
            "Expired" if claim.spec.is_hold() => reach(counts, "hold: expired"),
            "Expired" => {
                reach(counts, "claim: expired");
                // [`super::invariants`] checks that the expiry is due.
                let lease = seconds(claim.status.lease_duration_seconds);
                let silent = at.saturating_sub(times.renewed.max(times.granted));
                // A controller waits for 1.05 times the lease. If its clock is 5 % too fast, that is one lease of true time.
                if silent < lease.saturating_mul(SECOND) / 100 * 99 {
                    reach(counts, "claim: lapsed");
                }
            }
            "MaxHold" => {
                reach(counts, "claim: reached maxHoldSeconds");
                let held = at.saturating_sub(times.granted);
                if held < at_least(seconds(claim.spec.max_hold_seconds)) {
                    return claim_violation(
                        "claim: revoked before maxHoldSeconds",
                        now,
                        "too early",
                    );
                }
                return Ok(());
            }
            "ReleasedByOperator" => {
                reach(counts, "claim: revoked by an operator");
                let by_operator = self.released.iter().any(|(_, uid)| *uid == claim.uid);
                return if by_operator {
                    Ok(())
                } else {
                    claim_violation(
                        "claim: revoked without a release annotation",
                        now,
                        "no operator released it",
                    )
                };
            }
            other => return claim_violation("claim: revoked for no reason", now, other),
        }

        match processes.active_holder(&claim.uid, at) {
            Some(process) => {
                let what = format!("revoked by expiry while process {process} still relies on it");
                claim_violation("8: a process relies on an expired claim", now, &what)
            }
            None => Ok(()),
        }
    }
}

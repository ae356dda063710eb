//! Simulated users of `sluice hold`, written from the claim protocol independently of the CLI.
//!
//! A user creates a claim whose `until` is now, waits for the grant, and then writes the real end.
//! Afterwards the user extends the hold, possibly just as it expires, releases it, deletes it, or
//! never returns. Some users die while they are waiting.

use serde_json::json;
use sluice::api::claim::{ClaimKind, ClaimPhase, MAX_HOLD_SECONDS, Renewal, SlotClaimSpec};
use sluice::controller::transport::{Address, Kind, PatchOperation, Subresource};
use sluice::ledger::{Micros, Span, Uid};

use super::claimants::CLAIMS_MAX;
use super::holders::{add, test};
use super::probes::SETTLED_AFTER;
use super::{Event, SECOND, Simulation, main_namespace};
use crate::check::Stability;
use crate::server::pod::time_text;
use crate::server::{Claim, Writer};

/// Users of holds have no process number.
const USER: Writer = Writer::Holder(0);
/// The longest `--for`, in seconds. Longer than a controller sleeps between two checks of a hold.
const FOR_SECONDS_MAX: u64 = 90;

/// The next action of a hold's user.
#[derive(Debug)]
pub(super) enum Step {
    /// Reads the claim and, once it is granted, sends an extension.
    Read,
    /// The extension reaches the server.
    Extend(Vec<PatchOperation>),
    /// Runs `sluice release`.
    Release,
    /// Runs `kubectl delete`.
    Delete,
}

impl Simulation {
    /// A user runs `sluice hold` for a random request.
    pub(super) fn start_hold(&mut self) {
        if self.server.claims().count() >= CLAIMS_MAX {
            return;
        }
        let spec = self.random_request();
        let uid = self.create_hold(&format!("hold-{}", self.server.log.len()), spec);
        if self.rng.one_in(5) {
            self.reach("hold: a waiter died");
        } else {
            self.schedule(0, Event::Hold(uid, Step::Read));
        }
    }

    /// Creates a hold with the slots and locks of `spec`. It ends now, until its user extends it.
    pub(crate) fn create_hold(&mut self, name: &str, spec: SlotClaimSpec) -> Uid {
        let spec = SlotClaimSpec {
            kind: ClaimKind::Concurrency,
            session: name.to_owned(),
            lease_duration_seconds: Some(MAX_HOLD_SECONDS),
            max_hold_seconds: None,
            reusable: false,
            takeover: false,
            copies: None,
            renew: renewal(0, self.server.clock()),
            ..spec
        };

        match self
            .server
            .create_claim(USER, &main_namespace(), &name.into(), &spec)
        {
            Ok(seen) => seen.claim.uid.clone(),
            Err(failure) => crate::bug(&format!("failed to create {name}: {failure:?}")),
        }
    }

    /// Extends a hold to this many seconds from now, without latency. Returns `false` if that is rejected.
    pub(crate) fn extend_hold(&mut self, uid: &Uid, seconds: u64) -> bool {
        let claim = self.server.claim(uid).map(|it| it.claim.clone());
        claim.is_some_and(|claim| self.patch_hold(&claim, &self.extension(&claim, seconds)))
    }

    pub(super) fn hold_user_acts(&mut self, uid: &Uid, step: Step) {
        let Some(claim) = self.server.claim(uid).map(|it| it.claim.clone()) else {
            return;
        };
        let next = match step {
            Step::Read => self.read_hold(&claim),
            Step::Extend(patch) => self.apply_extension(&claim, &patch),
            Step::Release => {
                if self.patch_hold(&claim, &[add("/spec/release", json!(true))]) {
                    self.reach("hold: released");
                }
                None
            }
            Step::Delete => {
                self.server.remove_claim(Writer::User, uid);
                self.reach("hold: deleted");
                None
            }
        };
        if let Some((delay, step)) = next {
            self.schedule(delay, Event::Hold(uid.clone(), step));
        }
    }

    fn read_hold(&mut self, claim: &Claim) -> Option<(u64, Step)> {
        if claim.status.phase == ClaimPhase::Pending {
            return Some((self.about_ms(1_000), Step::Read));
        }
        let lease = claim.status.lease_duration_seconds?;
        let most = u64::try_from(lease).ok()?.min(FOR_SECONDS_MAX);
        let seconds = self.rng.between(1, most);
        let is_delayed = !self.calm && self.rng.per_mille(self.plan.faulty_per_mille);
        let latency = if is_delayed {
            self.about_ms(15_000)
        } else {
            self.latency()
        };
        Some((latency, Step::Extend(self.extension(claim, seconds))))
    }

    /// Applies an extension, and picks the user's next action.
    fn apply_extension(&mut self, claim: &Claim, patch: &[PatchOperation]) -> Option<(u64, Step)> {
        if !self.patch_hold(claim, patch) {
            if claim.status.reason == "Expired" {
                self.reach("hold: an extension came after the expiry");
            }
            return None;
        }

        self.reach("hold: extended");
        if claim.spec.renew.seq > 0 && until(claim) <= self.server.clock() {
            self.reach("hold: an extension came between the end and the expiry");
        }

        let end = until(&self.server.claim(&claim.uid)?.claim);
        let left = end.0.saturating_sub(self.server.clock().0);
        let before_end = self.rng.between(0, left);
        let at_expiry = left.max(15 * SECOND) + self.rng.roll(SECOND);
        match self.rng.roll(8) {
            0 | 1 if !self.calm => Some((before_end, Step::Read)),
            2 | 3 if !self.calm => Some((at_expiry, Step::Read)),
            4 => Some((before_end, Step::Release)),
            5 => Some((before_end, Step::Delete)),
            _ => None,
        }
    }

    /// Returns the patch that extends a hold. It never moves the end backwards.
    fn extension(&self, claim: &Claim, seconds: u64) -> Vec<PatchOperation> {
        let end = self.server.clock().after(Span::seconds(seconds));
        let seq = claim.spec.renew.seq;
        vec![
            test("/metadata/uid", json!(claim.uid.as_str())),
            test("/spec/renew/seq", json!(seq)),
            add(
                "/spec/renew",
                json!(renewal(seq + 1, end.max(until(claim)))),
            ),
        ]
    }

    fn patch_hold(&mut self, claim: &Claim, patch: &[PatchOperation]) -> bool {
        let at = Address {
            kind: Kind::Claim,
            namespace: Some(claim.namespace.clone()),
            name: claim.name.clone(),
        };
        let patched = self.server.patch_claim(USER, &at, Subresource::Main, patch);
        patched.is_ok()
    }

    /// Returns since when holds must end on time.
    pub(super) fn stability(&self) -> Stability {
        let replicas = self.replicas.iter();
        let running_since = replicas.map(|it| match it.process {
            Some(_) => it.started_at.max(it.frozen_until),
            None => self.now,
        });
        let election = if self.plan.elects { 5 * SECOND } else { 0 };
        Stability {
            // A watch that lost an event of an older hold may stay stale until the next audit.
            created_after: self.disturbed_at.map_or(0, |at| at + SETTLED_AFTER),
            leader_since: running_since.fold(self.unavailable_until, u64::max) + election,
            reaction: 2 * SECOND + 2 * self.plan.lag_max_us,
        }
    }
}

fn renewal(seq: i64, until: Micros) -> Renewal {
    Renewal {
        seq,
        time: None,
        until: Some(time_text(until)),
    }
}

fn until(claim: &Claim) -> Micros {
    claim.until().unwrap_or_default()
}

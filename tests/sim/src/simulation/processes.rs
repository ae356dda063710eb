//! The local state of claim-holding processes, including lease validity by each process's clock.
//!
//! [`Processes`] is the ground truth for claims, as [`super::nodes::Nodes`] is for pods: it tracks
//! which processes are working under a slot, regardless of API objects. The holder rules
//! (docs/internals/design.md 5.5; tests/protocol-models/README.md, "What claims rely on") are implemented
//! here independently of the SDK. Messaging and randomness are in [`super::holders`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sluice::api::claim::{ClaimPhase, Renewal, SlotClaimSpec};
use sluice::ledger::{Name, Uid};

use super::SECOND;
use super::tokens::Tokens;
use crate::server::SeenClaim;

/// The state of a claim-holding process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HolderState {
    /// It does not know yet that its claim exists and is its own.
    Creating,
    /// It is waiting for its grant, or for the response to its takeover.
    Waiting,
    /// It is working, and considers its lease valid until its deadline.
    Holding,
    /// It is not working, and retains its slots for its next acquisition.
    Idle,
    /// It has stopped working and releases its claim.
    Releasing,
    /// Nothing is left to do.
    Done,
}

/// The process from which another one takes over a claim.
#[derive(Clone, Debug)]
pub(super) struct PreviousHolder {
    /// The session that the claim had when it was read.
    pub(super) session: String,
    /// Whether the new holder knows that all previous holders have exited.
    pub(super) is_dead: bool,
}

/// A process that holds a claim, or waits for one.
#[derive(Clone, Debug)]
pub struct Holder {
    /// The process number.
    pub(super) number: usize,
    pub(super) namespace: Name,
    pub(super) name: Name,
    pub(super) session: String,
    pub(super) spec: SlotClaimSpec,
    /// Speed of its clock, in millionths of true time.
    pub(super) rate: u64,
    /// For how much true time its clock has stood still.
    pub(super) asleep: u64,
    /// The process that it was cloned from, or itself.
    pub(super) original: usize,
    /// When the last clone of the process started, in true time.
    pub(super) cloned_at: Option<u64>,
    /// It is stopped until then, in true time.
    pub(super) frozen_until: u64,
    /// The network between it and the server is down until then, in true time.
    pub(super) cut_until: u64,
    /// Whether it ignores the loss of its claim, and considers its lease valid until its own deadline.
    pub(super) ignores_revocation: bool,
    pub(super) state: HolderState,
    /// The process from which it takes over a claim, if it does not create one.
    pub(super) adopts: Option<PreviousHolder>,
    /// The last observed version of the claim.
    pub(super) seen: Option<Arc<SeenClaim>>,
    /// The highest sequence number that it has sent, and all its renewals.
    pub(super) seq: i64,
    pub(super) sent: Vec<Renewal>,
    /// Whether a create or takeover timed out, and may have been applied.
    pub(super) is_outcome_unknown: bool,
    /// When it sent its first create, by its own clock.
    pub(super) first_sent: Option<u64>,
    /// Whether it must wait for an acknowledged renewal before it trusts its lease.
    pub(super) renews_first: bool,
    /// It must not trust its lease before this time, by its own clock.
    pub(super) trusts_from: u64,
    /// When it sent the last create or renewal that was acknowledged, by its own clock.
    pub(super) proven: Option<u64>,
    /// When it sent its last renewal, and whether the response is pending.
    pub(super) renewed_at: Option<u64>,
    pub(super) is_renewing: bool,
    /// Whether a call other than a renewal is in flight.
    pub(super) is_busy: bool,
    pub(super) attempts: u32,
    /// The earliest time for a retry, by its own clock.
    pub(super) retry_after: u64,
    /// When it stops waiting for a grant, by its own clock.
    pub(super) gives_up_at: Option<u64>,
    /// How long it works, and until when.
    pub(super) works_for: u64,
    pub(super) works_until: u64,
    /// How many of its acquisitions use the claim now.
    pub(super) uses: u32,
}

/// The maximum number of attempts at a create, takeover or release.
const ATTEMPTS_MAX: u32 = 20;

/// How long before the end of its lease a holder stops working: two seconds or a tenth of the lease, whichever is longer.
fn guard(lease: u64) -> u64 {
    (lease / 10).max(2 * SECOND)
}

impl Holder {
    /// Counts an attempt. After too many, the process exits and the result is false.
    pub(super) fn count_attempt(&mut self) -> bool {
        self.attempts = self.attempts.saturating_add(1);
        if self.attempts > ATTEMPTS_MAX {
            self.state = HolderState::Done;
            return false;
        }
        true
    }

    /// Reads the process's clock.
    pub(super) fn clock(&self, now: u64) -> u64 {
        let awake = u128::from(now.saturating_sub(self.asleep));
        let reading = awake.saturating_mul(u128::from(self.rate)) / 1_000_000;
        u64::try_from(reading).unwrap_or(u64::MAX)
    }

    /// The uid of its claim.
    pub(super) fn uid(&self) -> Option<&Uid> {
        self.seen.as_ref().map(|seen| &seen.claim.uid)
    }

    /// Returns the granted lease duration, in microseconds.
    pub(super) fn lease(&self) -> Option<u64> {
        let seconds = self.seen.as_ref()?.claim.status.lease_duration_seconds?;
        Some(u64::try_from(seconds).unwrap_or(0).saturating_mul(SECOND))
    }

    /// Returns until when the lease is valid, by the process's clock. The lease counts from when the last acknowledged
    /// request was sent.
    pub(super) fn deadline(&self) -> Option<u64> {
        let lease = self.lease()?;
        Some(
            self.proven?
                .saturating_add(lease.saturating_sub(guard(lease))),
        )
    }

    /// Whether it works under the protection of its claim.
    pub fn is_active(&self, now: u64) -> bool {
        let in_time = self.deadline().is_some_and(|at| self.clock(now) < at);
        self.state == HolderState::Holding && in_time
    }

    /// Returns `true` if its lease state may be wrong. Clones are initially unaware of each other: all but one work without
    /// a valid lease, for at most one lease duration after the last clone started.
    fn is_recent_clone(&self, now: u64) -> bool {
        let lease = self.lease().unwrap_or(0);
        let cloned_at = self.cloned_at;
        cloned_at.is_some_and(|at| now < at.saturating_add(lease))
    }

    /// Returns `true` if this version results from its own create or takeover, whose response was lost.
    pub(super) fn is_own_write(&self, observed: &SeenClaim) -> bool {
        let is = &observed.claim.spec;
        let own = &self.spec;
        let is_same_request = is.slots == own.slots && is.locks == own.locks && is.kind == own.kind;
        let is_new = is.renew.seq == 0 || self.sent.contains(&is.renew);
        self.is_outcome_unknown && is.session == self.session && is_same_request && is_new
    }

    /// Returns `true` if its claim is granted and not released, in the last observed version.
    pub(super) fn is_granted(&self) -> bool {
        let seen = self.seen.as_ref();
        seen.is_some_and(|seen| seen.claim.is_granted() && !seen.claim.spec.release)
    }

    /// Returns `true` if its take from a rate limit was granted.
    pub(super) fn has_taken(&self) -> bool {
        let seen = self.seen.as_ref();
        self.state == HolderState::Waiting && seen.is_some_and(|seen| seen.claim.is_taken())
    }

    /// Processes a version of its claim. If the claim has finished or belongs to another session, the process stops working,
    /// unless it ignores revocations. A renewal that it did not send is from a clone, which has won the claim.
    pub(super) fn observe(&mut self, observed: &Arc<SeenClaim>) {
        if self.uid().is_some_and(|uid| *uid != observed.claim.uid) {
            self.lose();
            return;
        }

        let older = self.seen.as_ref();
        if older.is_some_and(|seen| seen.claim.version > observed.claim.version) {
            return;
        }

        let renewal = &observed.claim.spec.renew;
        let is_new = older.is_some_and(|seen| seen.claim.spec.renew != *renewal);
        let of_copy = is_new && !self.sent.contains(renewal);
        let theirs = observed.claim.spec.session != self.session || of_copy;
        let over = observed.claim.status.phase.is_final();
        if (theirs || over) && self.state != HolderState::Creating {
            if self.ignores_revocation && self.has_begun() {
                return;
            }
            let revoked = observed.claim.status.phase == ClaimPhase::Revoked && !theirs;
            self.lose();
            if revoked && self.works_for.is_multiple_of(2) {
                // The process confirms the revoke by releasing the claim.
                self.state = HolderState::Releasing;
            }
        }
        self.seen = Some(Arc::clone(observed));
    }

    /// The process learns that its claim is gone.
    pub(super) fn miss(&mut self) {
        if !(self.ignores_revocation && self.has_begun()) {
            self.lose();
        }
    }

    /// Returns `true` if it is working or retains idle slots.
    pub(super) fn has_begun(&self) -> bool {
        matches!(self.state, HolderState::Holding | HolderState::Idle)
    }

    /// Records that the process owns a claim. `sent` is when it sent the takeover patch, if known. All times are by its own
    /// clock.
    pub(super) fn take(&mut self, seen: &Arc<SeenClaim>, sent: Option<u64>, clock: u64) {
        self.seen = Some(Arc::clone(seen));
        self.attempts = 0;
        let Some(previous) = &self.adopts else {
            return;
        };

        let is_dead = previous.is_dead && previous.session != self.session;
        self.first_sent = None;
        self.renews_first = true;
        if !seen.claim.is_granted() {
            return;
        }

        if is_dead {
            sent.into_iter().for_each(|sent| self.prove(sent));
        } else {
            let lease = self.lease().unwrap_or(u64::MAX);
            self.trusts_from = clock.saturating_add(lease);
            self.proven = sent.or(self.proven);
        }
    }

    /// Starts releasing the claim.
    pub(super) fn leave(&mut self) {
        self.state = HolderState::Releasing;
        self.attempts = 0;
    }

    /// Exits without a release.
    pub(super) fn lose(&mut self) {
        self.state = HolderState::Done;
    }

    /// A renewal was acknowledged. `sent`: when the process sent it, by its own clock.
    pub(super) fn prove(&mut self, sent: u64) {
        self.proven = Some(self.proven.map_or(sent, |proven| proven.max(sent)));
        self.renews_first = false;
    }

    /// Returns how many concurrent acquisitions the controller allows on the claim. A process that ignores revocations also
    /// ignores this.
    pub(super) fn allowed(&self) -> u32 {
        if self.ignores_revocation {
            return u32::MAX;
        }
        let seen = self.seen.as_ref();
        let allowed = seen.and_then(|seen| seen.claim.status.allowed_copies);
        let allowed = allowed.and_then(|copies| u32::try_from(copies).ok());
        allowed.unwrap_or(u32::MAX)
    }

    /// Returns `true` if fewer acquisitions use the claim than it declares.
    pub(super) fn needs_fewer(&self) -> bool {
        let seen = self.seen.as_ref();
        self.state == HolderState::Holding
            && seen.is_some_and(|seen| self.uses < seen.claim.spec.copies_in(&seen.claim.status))
    }

    /// Starts working if the lease is still valid. Returns whether it did.
    pub(super) fn begin(&mut self, now: u64) -> bool {
        let clock = self.clock(now);
        let ready = self.state == HolderState::Waiting
            && self.is_granted()
            && !self.renews_first
            && clock >= self.trusts_from
            && self.deadline().is_some_and(|at| clock < at);
        if ready {
            self.state = HolderState::Holding;
            let seen = self.seen.as_ref();
            self.uses = seen.map_or(1, |seen| seen.claim.spec.copies_in(&seen.claim.status));
            self.works_until = clock.saturating_add(self.works_for);
        }
        ready
    }

    /// Decides, once the grant is observed, whether a renewal must confirm it. That is the case if more than 0.4 of the
    /// lease has passed since the process sent its first create, and always if it did not create the claim itself.
    pub(super) fn notice_grant(&mut self, now: u64) {
        if self.state != HolderState::Waiting || !self.is_granted() || self.proven.is_some() {
            return;
        }
        let (Some(lease), clock) = (self.lease(), self.clock(now)) else {
            return;
        };
        match self.first_sent {
            Some(sent) if !self.renews_first => {
                let waited = clock.saturating_sub(sent);
                if waited.saturating_mul(10) > lease.saturating_mul(4) {
                    self.renews_first = true;
                } else {
                    self.proven = Some(sent);
                }
            }
            _ => self.renews_first = true,
        }
    }
}

/// All processes that hold claims.
#[derive(Clone, Debug, Default)]
pub struct Processes {
    pub(super) all: BTreeMap<usize, Holder>,
    /// Sessions of processes that have exited.
    pub(super) dead: BTreeSet<String>,
    /// Every session that a claim ever had.
    pub(super) guards: BTreeMap<Uid, BTreeSet<String>>,
    /// The fencing tokens with which processes held claims.
    pub tokens: Tokens,
    /// Processes that started working, or had a renewal acknowledged, since the last check.
    pub(super) begun: Vec<usize>,
}

impl Processes {
    /// Returns all processes that are working under a claim, except recent clones.
    pub fn active_holders(&self, now: u64) -> impl Iterator<Item = (usize, &Arc<SeenClaim>)> {
        self.all.iter().filter_map(move |(number, holder)| {
            let seen = holder.seen.as_ref()?;
            let counts = holder.is_active(now) && !holder.is_recent_clone(now);
            counts.then_some((*number, seen))
        })
    }

    /// A process that works under the protection of this claim now.
    pub fn active_holder(&self, uid: &Uid, now: u64) -> Option<usize> {
        self.active_holders(now)
            .find(|(_, seen)| seen.claim.uid == *uid)
            .map(|(number, _)| number)
    }

    /// Records that a clone of this process started. Its clones may be unaware of each other.
    pub(super) fn record_clone(&mut self, original: usize, now: u64) {
        let copies = self.all.values_mut().filter(|it| it.original == original);
        copies.for_each(|it| it.cloned_at = Some(now));
    }

    /// How many acquisitions use this claim now, if any does.
    pub fn uses(&self, uid: &Uid, now: u64) -> Option<u32> {
        let number = self.active_holder(uid, now)?;
        self.all.get(&number).map(|holder| holder.uses)
    }

    /// Returns `true` if all processes that ever had this claim have exited. The last one is not enough: it may have just
    /// taken over the claim, and its predecessor may still consider its lease valid.
    pub(super) fn are_all_dead(&self, uid: &Uid) -> bool {
        let guards = self.guards.get(uid).into_iter().flatten();
        guards
            .into_iter()
            .all(|session| self.dead.contains(session))
    }

    /// Returns the processes that started or continued working since the last call.
    pub(super) fn take_begun(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.begun)
    }

    /// The process of this number.
    pub fn get(&self, number: usize) -> Option<&Holder> {
        self.all.get(&number)
    }

    /// Describes all processes, one per line.
    pub fn describe(&self, now: u64) -> String {
        let line = |(number, holder): (&usize, &Holder)| {
            format!(
                "process {number} of {} ({:?}), session {}: {:?}, active {}, clock {} deadline {:?}, frozen until {}, cut until {}",
                holder.name,
                holder.uid(),
                holder.session,
                holder.state,
                holder.is_active(now),
                holder.clock(now),
                holder.deadline(),
                holder.frozen_until,
                holder.cut_until,
            )
        };
        let lines: Vec<String> = self.all.iter().map(line).collect();
        lines.join("\n")
    }
}

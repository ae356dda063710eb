//! The local state of claim-holding processes, including lease validity by each process's clock.
//!
//! [`Processes`] is the ground truth for claims, as [`super::nodes::Nodes`] is for pods: it tracks
//! which processes are working under a slot, regardless of API objects. The holder rules
//! (docs/internals/design.md 5.5; tests/models/README.md, "What claims rely on") are implemented
//! here independently of the SDK. Messaging and randomness are in [`super::holders`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sluice::api::claim::{ClaimPhase, Renewal, SlotClaimSpec};
use sluice::ledger::{Name, Uid};

use super::SECOND;
use super::tokens::Tokens;
use crate::server::SeenClaim;

/// What a process is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// It does not know yet that its claim exists and is its own.
    Asking,
    /// It waits for its grant, or for the answer to its takeover.
    Waiting,
    /// It works, and believes to hold until its deadline.
    Holding,
    /// It does not work, and keeps its slots for its next acquisition.
    Keeping,
    /// It has stopped working and releases its claim.
    Leaving,
    /// Nothing is left to do.
    Over,
}

/// The process from which another one takes over a claim.
#[derive(Clone, Debug)]
pub(super) struct Former {
    /// The session that the claim had when it was read.
    pub(super) session: String,
    /// All processes that had the claim have ended, and the new one knows it.
    pub(super) is_dead: bool,
}

/// A process that holds a claim, or waits for one.
#[derive(Clone, Debug)]
pub struct Holder {
    /// Which.
    pub(super) number: usize,
    pub(super) namespace: Name,
    pub(super) name: Name,
    pub(super) session: String,
    pub(super) spec: SlotClaimSpec,
    /// Speed of its clock, in millionths of true time.
    pub(super) rate: u64,
    /// For how much true time its clock has stood still.
    pub(super) asleep: u64,
    /// The process of which it is a copy, or itself.
    pub(super) original: usize,
    /// When the last copy of the process began to run, in true time.
    pub(super) copied_at: Option<u64>,
    /// It is stopped until then, in true time.
    pub(super) frozen_until: u64,
    /// The network between it and the server is down until then, in true time.
    pub(super) cut_until: u64,
    /// It ignores bad news, and believes to hold until its own deadline.
    pub(super) is_stubborn: bool,
    pub(super) stage: Stage,
    /// The process from which it takes over a claim, if it does not create one.
    pub(super) adopts: Option<Former>,
    /// The claim as it was seen last.
    pub(super) seen: Option<Arc<SeenClaim>>,
    /// The highest number of a renewal that it has sent, and all its renewals.
    pub(super) seq: i64,
    pub(super) sent: Vec<Renewal>,
    /// It got no answer to a create or a takeover, which may have been applied.
    pub(super) is_unanswered: bool,
    /// When it sent its first create, by its own clock.
    pub(super) first_sent: Option<u64>,
    /// It may believe to hold only after a renewal was acknowledged.
    pub(super) renews_first: bool,
    /// It may not believe to hold before then, by its own clock.
    pub(super) believes_from: u64,
    /// When it sent the last create or renewal that was acknowledged, by its own clock.
    pub(super) proven: Option<u64>,
    /// When it sent its last renewal, and whether the answer is still awaited.
    pub(super) renewed_at: Option<u64>,
    pub(super) is_renewing: bool,
    /// Another call than a renewal is on its way.
    pub(super) is_busy: bool,
    pub(super) tries: u32,
    /// Nothing is tried again before then, by its own clock.
    pub(super) retry_after: u64,
    /// When it stops waiting for a grant, by its own clock.
    pub(super) gives_up_at: Option<u64>,
    /// How long it works, and until when.
    pub(super) works_for: u64,
    pub(super) works_until: u64,
    /// How many of its acquisitions use the claim now.
    pub(super) uses: u32,
}

/// The most tries of a create, a takeover or a release.
const TRIES_MAX: u32 = 20;

/// How long before the end of its lease a holder stops working: two seconds or a tenth of the lease, whichever is longer.
fn guard(lease: u64) -> u64 {
    (lease / 10).max(2 * SECOND)
}

impl Holder {
    /// Counts a try. After too many tries the process ends, and the result is false.
    pub(super) fn tries_again(&mut self) -> bool {
        self.tries = self.tries.saturating_add(1);
        if self.tries > TRIES_MAX {
            self.stage = Stage::Over;
            return false;
        }
        true
    }

    /// What the clock of the process shows.
    pub(super) fn clock(&self, now: u64) -> u64 {
        let awake = u128::from(now.saturating_sub(self.asleep));
        let shown = awake.saturating_mul(u128::from(self.rate)) / 1_000_000;
        u64::try_from(shown).unwrap_or(u64::MAX)
    }

    /// The uid of its claim.
    pub(super) fn uid(&self) -> Option<&Uid> {
        self.seen.as_ref().map(|seen| &seen.claim.uid)
    }

    /// How long the lease of its claim is, in microseconds, as the grant says.
    pub(super) fn lease(&self) -> Option<u64> {
        let seconds = self.seen.as_ref()?.claim.status.lease_duration_seconds?;
        Some(u64::try_from(seconds).unwrap_or(0).saturating_mul(SECOND))
    }

    /// Until when it may believe to hold, by its own clock. The lease counts from the sending of the last acknowledged
    /// request.
    pub(super) fn deadline(&self) -> Option<u64> {
        let lease = self.lease()?;
        Some(
            self.proven?
                .saturating_add(lease.saturating_sub(guard(lease))),
        )
    }

    /// Whether it works under the protection of its claim.
    pub fn believes(&self, now: u64) -> bool {
        let in_time = self.deadline().is_some_and(|at| self.clock(now) < at);
        self.stage == Stage::Holding && in_time
    }

    /// Whether it may be wrong in what it believes. Copies of a process do not know of each other at first: all but one of
    /// them work without a right to it, for at most one lease after the last copy began to run.
    fn may_be_wrong(&self, now: u64) -> bool {
        let lease = self.lease().unwrap_or(0);
        let copied_at = self.copied_at;
        copied_at.is_some_and(|at| now < at.saturating_add(lease))
    }

    /// Whether its own create or takeover, which got no answer, has made what is shown.
    pub(super) fn has_made(&self, shown: &SeenClaim) -> bool {
        let (is, own) = (&shown.claim.spec, &self.spec);
        let asks_the_same = is.slots == own.slots && is.locks == own.locks && is.kind == own.kind;
        let is_new = is.renew.seq == 0 || self.sent.contains(&is.renew);
        self.is_unanswered && is.session == self.session && asks_the_same && is_new
    }

    /// Whether its claim is granted and not released, in the last version that it has seen.
    pub(super) fn is_granted(&self) -> bool {
        let seen = self.seen.as_ref();
        seen.is_some_and(|seen| seen.claim.is_granted() && !seen.claim.spec.release)
    }

    /// Whether it was granted the units for a rate that it asked for.
    pub(super) fn has_taken(&self) -> bool {
        let seen = self.seen.as_ref();
        self.stage == Stage::Waiting && seen.is_some_and(|seen| seen.claim.is_taken())
    }

    /// Reads a version of its claim. If the claim has ended or belongs to another session, the process stops working, unless
    /// it is stubborn. A renewal that it has not sent is that of a copy, which has won the claim.
    pub(super) fn look(&mut self, shown: &Arc<SeenClaim>) {
        if self.uid().is_some_and(|uid| *uid != shown.claim.uid) {
            self.lose();
            return;
        }
        let older = self.seen.as_ref();
        if older.is_some_and(|seen| seen.claim.version > shown.claim.version) {
            return;
        }
        let renewal = &shown.claim.spec.renew;
        let is_new = older.is_some_and(|seen| seen.claim.spec.renew != *renewal);
        let of_copy = is_new && !self.sent.contains(renewal);
        let theirs = shown.claim.spec.session != self.session || of_copy;
        let over = shown.claim.status.phase.is_final();
        if (theirs || over) && self.stage != Stage::Asking {
            if self.is_stubborn && self.has_begun() {
                return;
            }
            let revoked = shown.claim.status.phase == ClaimPhase::Revoked && !theirs;
            self.lose();
            if revoked && self.works_for.is_multiple_of(2) {
                // The process confirms the revoke by releasing the claim.
                self.stage = Stage::Leaving;
            }
        }
        self.seen = Some(Arc::clone(shown));
    }

    /// The process learns that its claim is gone.
    pub(super) fn miss(&mut self) {
        if !(self.is_stubborn && self.has_begun()) {
            self.lose();
        }
    }

    /// Whether it works, or keeps the slots of its work.
    pub(super) fn has_begun(&self) -> bool {
        matches!(self.stage, Stage::Holding | Stage::Keeping)
    }

    /// The process has got a claim. `sent`: when it sent the patch that took the claim over, if it knows that. All times are
    /// by its own clock.
    pub(super) fn take(&mut self, seen: &Arc<SeenClaim>, sent: Option<u64>, clock: u64) {
        self.seen = Some(Arc::clone(seen));
        self.tries = 0;
        let Some(former) = &self.adopts else {
            return;
        };
        let is_dead = former.is_dead && former.session != self.session;
        self.first_sent = None;
        self.renews_first = true;
        if !seen.claim.is_granted() {
            return;
        }
        if is_dead {
            sent.into_iter().for_each(|sent| self.prove(sent));
        } else {
            let lease = self.lease().unwrap_or(u64::MAX);
            self.believes_from = clock.saturating_add(lease);
            self.proven = sent.or(self.proven);
        }
    }

    /// The process begins to release its claim.
    pub(super) fn leave(&mut self) {
        self.stage = Stage::Leaving;
        self.tries = 0;
    }

    /// The process ends without a release.
    pub(super) fn lose(&mut self) {
        self.stage = Stage::Over;
    }

    /// A renewal was acknowledged. `sent`: when the process sent it, by its own clock.
    pub(super) fn prove(&mut self, sent: u64) {
        self.proven = Some(self.proven.map_or(sent, |proven| proven.max(sent)));
        self.renews_first = false;
    }

    /// How many acquisitions may use the claim at the same time, as the controller says. A stubborn process ignores that.
    pub(super) fn allowed(&self) -> u32 {
        let seen = self.seen.as_ref().filter(|_| !self.is_stubborn);
        let allowed = seen.and_then(|seen| seen.claim.status.allowed_copies);
        let allowed = allowed.and_then(|copies| u32::try_from(copies).ok());
        allowed.unwrap_or(u32::MAX)
    }

    /// Whether fewer acquisitions use the claim than it says.
    pub(super) fn needs_fewer(&self) -> bool {
        let seen = self.seen.as_ref();
        self.stage == Stage::Holding
            && seen.is_some_and(|seen| self.uses < seen.claim.spec.copies_in(&seen.claim.status))
    }

    /// Begins to work, if its lease still protects it. Returns whether it does.
    pub(super) fn begin(&mut self, now: u64) -> bool {
        let clock = self.clock(now);
        let ready = self.stage == Stage::Waiting
            && self.is_granted()
            && !self.renews_first
            && clock >= self.believes_from
            && self.deadline().is_some_and(|at| clock < at);
        if ready {
            self.stage = Stage::Holding;
            let seen = self.seen.as_ref();
            self.uses = seen.map_or(1, |seen| seen.claim.spec.copies_in(&seen.claim.status));
            self.works_until = clock.saturating_add(self.works_for);
        }
        ready
    }

    /// Decides, once it has seen its grant, whether a renewal has to confirm the grant. That is so if more than 0.4 of the
    /// lease has passed since the process sent its first create, and always if it did not create the claim itself.
    pub(super) fn notice_grant(&mut self, now: u64) {
        if self.stage != Stage::Waiting || !self.is_granted() || self.proven.is_some() {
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
    /// Sessions of processes that have ended.
    pub(super) dead: BTreeSet<String>,
    /// Every session that a claim ever had.
    pub(super) guards: BTreeMap<Uid, BTreeSet<String>>,
    /// With which fencing tokens processes held claims.
    pub tokens: Tokens,
    /// Processes that began to work, or saw a renewal acknowledged, and were not judged since.
    pub(super) begun: Vec<usize>,
}

impl Processes {
    /// All processes that work under the protection of a claim now, except those that may be wrong.
    pub fn believers(&self, now: u64) -> impl Iterator<Item = (usize, &Arc<SeenClaim>)> {
        self.all.iter().filter_map(move |(number, holder)| {
            let seen = holder.seen.as_ref()?;
            let counts = holder.believes(now) && !holder.may_be_wrong(now);
            counts.then_some((*number, seen))
        })
    }

    /// A process that works under the protection of this claim now.
    pub fn believer(&self, uid: &Uid, now: u64) -> Option<usize> {
        self.believers(now)
            .find(|(_, seen)| seen.claim.uid == *uid)
            .map(|(number, _)| number)
    }

    /// A copy of this process began to run. It and all other copies may not know of each other.
    pub(super) fn note_copy(&mut self, original: usize, now: u64) {
        let copies = self.all.values_mut().filter(|it| it.original == original);
        copies.for_each(|it| it.copied_at = Some(now));
    }

    /// How many acquisitions use this claim now, if any does.
    pub fn uses(&self, uid: &Uid, now: u64) -> Option<u32> {
        let number = self.believer(uid, now)?;
        self.all.get(&number).map(|holder| holder.uses)
    }

    /// Whether all processes that ever had this claim have ended. It is not enough that the last one has: it may have just
    /// taken the claim over, and the process before it may still believe to hold.
    pub(super) fn are_all_dead(&self, uid: &Uid) -> bool {
        let guards = self.guards.get(uid).into_iter().flatten();
        guards
            .into_iter()
            .all(|session| self.dead.contains(session))
    }

    /// Processes that began to work, or went on, since the last call.
    pub(super) fn take_begun(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.begun)
    }

    /// The process of this number.
    pub fn get(&self, number: usize) -> Option<&Holder> {
        self.all.get(&number)
    }

    /// All processes, a line each.
    pub fn told(&self, now: u64) -> String {
        let line = |(number, holder): (&usize, &Holder)| {
            format!(
                "process {number} of {} ({:?}), session {}: {:?}, believes {}, clock {} deadline {:?}, frozen until {}, cut until {}",
                holder.name,
                holder.uid(),
                holder.session,
                holder.stage,
                holder.believes(now),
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

//! The holder's side of the lease protocol: a pure state machine that decides when a lease is valid
//! and when to renew it.
//!
//! The holder measures the lease from when the create, or the last acknowledged renewal, was
//! *sent*, and subtracts a safety margin. The controller measures from when it observes the same
//! write, and adds a margin. So regardless of clock offset, the holder gives up first
//! (tests/protocol-models/README.md, "What claims rely on").
//!
//! - A claim that waited a long time, or was taken over while pending, is renewed first. Its lease
//!   is valid only once that renewal is acknowledged.
//! - After a takeover of a granted claim, the lease is valid only once the predecessor's must have
//!   expired: one full lease after the takeover was acknowledged. The new holder renews the claim
//!   in the meantime. There is no wait if the predecessor is known to have stopped.
//! - Each renewal attempt has its own sequence number. If the response is lost and the number is
//!   observed later, the lease is still measured from when that attempt was sent. A rejected
//!   attempt does not affect the lease.
//! - If two clones of a process renew the same claim, one of them observes a sequence number that
//!   it did not send, and loses the claim ([`RenewalSequence`]).
//! - A loss is permanent. A lease that [outlives its expiry](ClaimLease::outlive_expiry) is not lost
//!   by time alone: it is suspect until a renewal is acknowledged or the claim has ended.
//! - A claim may be [retained](ClaimLease::is_retained) after its lease has expired. Its renewals
//!   keep other holders out, but do not undo the loss.
//!
//! This module never reads a clock or performs I/O. `lease_tests.rs` checks it exhaustively over
//! all short histories.

use std::time::Duration;

use crate::data::{LeaseState, Loss, Stamp};
use crate::store::ClaimVersion;
use sluice_api::claim::ClaimPhase;

mod sequence;

pub(crate) use sequence::RenewalSequence;

/// Minimum safety margin: the holder treats the lease as expired at least this long before it ends.
const SAFETY_MARGIN_MIN: Duration = Duration::from_secs(2);
/// Number of consecutive failed renewals after which the lease is suspect.
const SUSPECT_MISSES: u32 = 2;
/// Maximum timeout for one renewal attempt.
const ATTEMPT_TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// Minimum delay after a failed renewal.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
/// Maximum delay after a failed renewal.
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// How a holder obtained its claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The holder created the claim.
    Created {
        /// When the first create was sent.
        first_sent: Stamp,
    },
    /// The holder took over a pending claim by writing its own session.
    AdoptedWaiting {
        /// When the takeover was sent.
        sent: Stamp,
    },
    /// The holder took over a granted claim by writing its own session.
    AdoptedGranted {
        /// When the takeover was sent.
        sent: Stamp,
        /// When the takeover was acknowledged, or an earlier one whose wait this client resumes.
        acknowledged: Stamp,
        /// Whether the previous holder is known to have stopped.
        predecessor_stopped: bool,
    },
}

impl Origin {
    /// Returns whether a previous holder may still consider its lease valid at the time of the
    /// takeover.
    pub(crate) fn predecessor_may_hold(self) -> bool {
        matches!(
            self,
            Self::AdoptedGranted {
                predecessor_stopped: false,
                ..
            }
        )
    }
}

/// The lease of a granted claim, as tracked by its holder.
#[derive(Clone, Debug)]
pub(crate) struct ClaimLease {
    duration: Duration,
    /// When the last acknowledged write was sent.
    since: Stamp,
    /// Sequence number of the last acknowledged renewal.
    acknowledged: i64,
    sequence: RenewalSequence,
    misses: u32,
    /// Why the latest renewal failed, until one is acknowledged.
    last_error: Option<String>,
    /// Whether a renewal must be acknowledged before the lease becomes valid.
    unconfirmed: bool,
    /// When the grant was observed.
    granted_at: Stamp,
    /// The previous holder may consider its lease valid for one lease duration from this time.
    predecessor_since: Option<Stamp>,
    /// Start and length of the delay until the next renewal.
    next: (Stamp, Duration),
    /// When the lease first became valid.
    valid_since: Option<Stamp>,
    lost: Option<Loss>,
    /// Whether the loss is due to missed renewals, rather than to a decision by someone else.
    is_lost_by_expiry: bool,
    outlives_expiry: bool,
    /// Whether work may be using the slots that would not have stopped for a loss.
    needs_protection: bool,
    /// Whether the claim was revoked, released, deleted or taken over, even after an earlier loss.
    has_claim_ended: bool,
    is_renewed_after_loss: bool,
    /// Whether the lease had expired when it was last checked.
    is_overdue: bool,
    /// The number of concurrent uses that the controller allows. Other requests are waiting for the
    /// remaining copies.
    allowed: u32,
    /// The number of copies still needed, if fewer than were granted.
    copies: Option<i32>,
    /// The lowest number of copies observed on the claim.
    copies_observed: i32,
    /// Whether a renewal is due immediately, to write `copies`.
    is_urgent: bool,
}

impl ClaimLease {
    /// Starts tracking a claim whose grant was just observed. `seq` is its last renewal sequence
    /// number, and `jitter` a random number from 0 to 1.
    pub(crate) fn granted(
        origin: Origin,
        duration: Duration,
        seq: i64,
        now: Stamp,
        jitter: f64,
    ) -> Self {
        let (since, unconfirmed, predecessor_since) = match origin {
            Origin::Created { first_sent } => {
                let long = now.at_most_since(first_sent) > duration.mul_f64(0.4);
                (first_sent, long, None)
            }
            Origin::AdoptedWaiting { sent } => (sent, true, None),
            Origin::AdoptedGranted {
                sent,
                acknowledged,
                predecessor_stopped,
            } => (sent, false, (!predecessor_stopped).then_some(acknowledged)),
        };

        let mut lease = Self {
            duration,
            since,
            acknowledged: seq,
            sequence: RenewalSequence::new(seq),
            misses: 0,
            last_error: None,
            unconfirmed,
            granted_at: now,
            predecessor_since,
            next: (since, Duration::ZERO),
            valid_since: None,
            lost: None,
            is_lost_by_expiry: false,
            outlives_expiry: false,
            needs_protection: false,
            has_claim_ended: false,
            is_renewed_after_loss: false,
            is_overdue: false,
            allowed: u32::MAX,
            copies: None,
            copies_observed: i32::MAX,
            is_urgent: false,
        };

        if !unconfirmed {
            lease.next = (since, lease.interval(jitter));
        }
        lease
    }

    /// Returns the state of the lease, or `None` if it is not valid yet.
    pub(crate) fn state(&mut self, now: Stamp) -> Option<LeaseState> {
        let expired = if self.unconfirmed {
            now.at_most_since(self.granted_at) >= self.duration
        } else {
            self.elapsed(now) >= self.validity()
        };
        self.is_overdue = expired;
        if expired && !self.outlives_expiry && self.lost.is_none() {
            self.lose_by_expiry(Loss::Expired, true);
            // A holder that is waiting for the loss observes it first, so its claim is not retained.
            self.next = (now, renewal_backoff(self.duration));
        }

        if self.lost.is_some() {
            return Some(LeaseState::Lost);
        }
        if self.unconfirmed || self.predecessor_may_hold(now) {
            return None;
        }

        self.valid_since.get_or_insert(now);
        // A starved thread has no failed renewals, but its renewals are still late.
        let late = self.elapsed(now) >= self.duration.mul_f64(0.75);
        if self.misses >= SUSPECT_MISSES || late {
            Some(LeaseState::Suspect)
        } else {
            Some(LeaseState::Held)
        }
    }

    /// Keeps the lease renewable after it has expired. A renewal is acknowledged only while the claim
    /// is granted, so the lease is then valid again.
    pub(crate) fn outlive_expiry(&mut self) {
        self.outlives_expiry = true;
    }

    /// Records whether work may be using the slots that would not have stopped for a loss.
    pub(crate) fn set_needs_protection(&mut self, needs_protection: bool) {
        self.needs_protection = needs_protection;
    }

    /// Returns whether the lease has expired, but the claim may still exist and must be renewed.
    pub(crate) fn is_retained(&self) -> bool {
        self.lost.is_some() && self.needs_protection && self.was_valid() && !self.has_claim_ended
    }

    /// Returns whether a renewal of the retained claim has been acknowledged.
    pub(crate) fn is_renewed_after_loss(&self) -> bool {
        self.is_renewed_after_loss
    }

    /// Returns whether the lease had expired when its state was last checked.
    pub(crate) fn is_overdue(&self) -> bool {
        self.is_overdue
    }

    /// Returns whether the claim was lost because it was not renewed in time.
    pub(crate) fn is_lost_by_expiry(&self) -> bool {
        self.is_lost_by_expiry
    }

    fn lose_by_expiry(&mut self, loss: Loss, is_expiry: bool) {
        self.is_lost_by_expiry |= self.lost.is_none() && is_expiry;
        self.lose(loss);
    }

    /// Returns the last observed sequence number and the start of the wait for the predecessor, if
    /// that wait is in progress.
    pub(crate) fn predecessor_wait(&self, now: Stamp) -> Option<(i64, Stamp)> {
        let since = self.predecessor_since?;
        if !self.predecessor_may_hold(now) || self.lost.is_some() {
            return None;
        }
        Some((self.sequence.observed(), since))
    }

    /// Returns the lease duration.
    pub(crate) fn duration(&self) -> Duration {
        self.duration
    }

    /// Returns how the claim was lost, if it was.
    pub(crate) fn loss(&self) -> Option<&Loss> {
        self.lost.as_ref()
    }

    /// Returns the number of concurrent uses that the controller allows. Any further copies have
    /// been recalled, and are released after their current uses.
    pub(crate) fn allowed(&self) -> u32 {
        self.allowed
    }

    /// Reduces the claim to this many copies, and schedules an immediate renewal to write that.
    pub(crate) fn reduce_copies(&mut self, copies: u32) {
        let copies = i32::try_from(copies).unwrap_or(i32::MAX);
        self.copies = Some(self.copies.unwrap_or(copies).min(copies));
        self.is_urgent = true;
    }

    /// Returns the number of copies that renewals write to the claim.
    pub(crate) fn copies(&self) -> Option<i32> {
        self.copies
    }

    /// Returns the renewal sequence.
    pub(crate) fn sequence(&self) -> &RenewalSequence {
        &self.sequence
    }

    /// Returns whether a reduction of copies has not yet been observed on the claim.
    pub(crate) fn has_pending_reduction(&self) -> bool {
        self.copies
            .is_some_and(|copies| copies < self.copies_observed)
    }

    /// Returns whether the lease has ever been valid.
    pub(crate) fn was_valid(&self) -> bool {
        self.valid_since.is_some()
    }

    /// Returns the time since the lease first became valid.
    pub(crate) fn held_for(&self, now: Stamp) -> Duration {
        self.valid_since
            .map(|since| now.at_most_since(since))
            .unwrap_or_default()
    }

    /// Returns whether a previous holder may still consider its lease valid. Until then, this
    /// holder must neither use nor release the claim.
    pub(crate) fn predecessor_may_hold(&self, now: Stamp) -> bool {
        // Use the slower clock, so that the wait can be too long but never too short.
        self.predecessor_since
            .is_some_and(|since| now.at_least_since(since) < self.duration)
    }

    /// Marks the claim as lost. The first cause wins.
    pub(crate) fn lose(&mut self, loss: Loss) {
        self.has_claim_ended |= loss != Loss::Expired;
        self.lost.get_or_insert(loss);
    }

    /// Returns the time until the next renewal is due.
    pub(crate) fn due_in(&self, now: Stamp) -> Duration {
        if self.is_urgent {
            return Duration::ZERO;
        }
        let (since, after) = self.next;
        after.saturating_sub(now.at_most_since(since))
    }

    /// Returns the time until the lease expires or the wait for a previous holder is over,
    /// whichever comes first.
    pub(crate) fn changes_in(&self, now: Stamp) -> Duration {
        let end = if self.unconfirmed {
            self.duration
                .saturating_sub(now.at_most_since(self.granted_at))
        } else {
            self.validity().saturating_sub(self.elapsed(now))
        };

        let predecessor_may_hold = self
            .predecessor_since
            .map(|since| self.duration.saturating_sub(now.at_least_since(since)))
            .filter(|left| !left.is_zero());
        predecessor_may_hold.map_or(end, |predecessor_may_hold| predecessor_may_hold.min(end))
    }

    /// Returns the timeout for one renewal attempt. With the shortest lease, it covers a write of three
    /// seconds, and leaves time for a second attempt.
    pub(crate) fn attempt_timeout(&self) -> Duration {
        renewal_timeout(self.duration)
    }

    /// Records that a renewal is being sent, and returns its sequence number.
    pub(crate) fn send(&mut self, now: Stamp) -> i64 {
        self.is_urgent = false;
        // No other renewal is due until this one completes or times out.
        self.next = (now, self.attempt_timeout());
        self.sequence.send(now)
    }

    /// Records that an attempt was rejected or timed out.
    pub(crate) fn on_failure(&mut self, now: Stamp, jitter: f64) {
        self.misses = self.misses.saturating_add(1);
        let delay = renewal_backoff(self.duration);
        let delay = if self.unconfirmed {
            BACKOFF_MIN.saturating_mul(2)
        } else {
            delay
        };
        self.next = (now, delay.mul_f64(0.8 + 0.4 * unit(jitter)));
    }

    /// Records why the latest attempt failed.
    pub(crate) fn record_error(&mut self, error: String) {
        self.last_error = Some(error);
    }

    /// Returns why the latest renewal failed, unless one has been acknowledged since.
    pub(crate) fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    /// Records that the server rejected this attempt. If its number later appears on the claim, a
    /// clone of this process sent it.
    pub(crate) fn on_rejected(&mut self, number: i64) {
        self.sequence.reject(number);
    }

    /// Handles the result of a read that was sent in place of renewal `number`.
    ///
    /// For a pod-bound claim, a read that returns `Granted` counts as a renewal, because the claim
    /// was granted at or after the time the read was sent. If the controller later revokes the
    /// claim while its holder may be alive, it waits at least 1.05 leases before freeing the slots.
    /// (An administrator who releases slots manually can free them sooner.)
    pub(crate) fn on_read(
        &mut self,
        number: i64,
        claim: &ClaimVersion,
        session: &str,
        now: Stamp,
        jitter: f64,
    ) {
        self.observe(claim, session, now, jitter);
        if claim.status.phase == ClaimPhase::Granted {
            self.acknowledge(number, now, jitter);
        }
    }

    /// Records that the claim was deleted or replaced by another with the same name.
    pub(crate) fn on_deleted(&mut self) {
        // The controller deletes an expired claim after a while.
        self.lose_by_expiry(Loss::Gone, self.is_overdue);
    }

    /// Records the number of concurrent uses that this version of the claim allows.
    pub(crate) fn record_recall(&mut self, claim: &ClaimVersion) {
        let allowed = claim
            .status
            .allowed_copies
            .and_then(|copies| u32::try_from(copies).ok());
        self.allowed = self.allowed.min(allowed.unwrap_or(u32::MAX));
    }

    /// Applies a version of the claim from a response or the watch.
    pub(crate) fn observe(&mut self, claim: &ClaimVersion, session: &str, now: Stamp, jitter: f64) {
        self.record_recall(claim);
        self.copies_observed = self.copies_observed.min(claim.spec.copies.unwrap_or(1));

        // A clone of this process, in a cloned machine, has the same session.
        if claim.spec.session != session || !self.sequence.observe(claim.spec.renew.seq) {
            self.lose(Loss::Adopted);
        } else if claim.spec.release {
            self.lose(Loss::ReleasedByAnother);
        } else if claim.status.phase == ClaimPhase::Revoked {
            let status = &claim.status;
            let loss = Loss::Revoked(format!("{}: {}", status.reason, status.message));
            self.lose_by_expiry(loss, claim.has_expired());
        } else if claim.status.phase == ClaimPhase::Granted {
            self.acknowledge(claim.spec.renew.seq, now, jitter);
        } else if claim.status.phase.is_final() {
            self.lose(Loss::Revoked(format!(
                "the claim is {:?}",
                claim.status.phase
            )));
        }
    }

    fn acknowledge(&mut self, seq: i64, now: Stamp, jitter: f64) {
        self.state(now);
        if seq <= self.acknowledged {
            return;
        }
        let Some(sent) = self.sequence.sent_at(seq) else {
            return;
        };

        self.acknowledged = seq;
        self.next = (sent, self.interval(jitter));
        // A late response must not revive an expired lease.
        if self.lost.is_some() {
            self.is_renewed_after_loss = true;
            return;
        }

        self.since = sent;
        self.misses = 0;
        self.last_error = None;
        self.unconfirmed = false;
    }

    fn elapsed(&self, now: Stamp) -> Duration {
        now.at_most_since(self.since)
    }

    /// Returns how long the holder may treat the lease as valid, measured from when the last
    /// acknowledged write was sent.
    fn validity(&self) -> Duration {
        lease_validity(self.duration)
    }

    /// Returns the renewal interval: a third of the lease, with up to 10% jitter.
    fn interval(&self, jitter: f64) -> Duration {
        renewal_interval(self.duration).mul_f64(0.9 + 0.2 * unit(jitter))
    }
}

fn unit(jitter: f64) -> f64 {
    if jitter.is_finite() {
        jitter.clamp(0.0, 1.0)
    } else {
        0.5
    }
}

/// Returns the interval between the renewals of a lease of this duration.
pub(crate) fn renewal_interval(duration: Duration) -> Duration {
    duration / 3
}

/// Returns the timeout for one renewal of a lease of this duration.
pub(crate) fn renewal_timeout(duration: Duration) -> Duration {
    renewal_interval(duration).min(ATTEMPT_TIMEOUT_MAX)
}

/// Returns the delay after a failed renewal of a lease of this duration.
pub(crate) fn renewal_backoff(duration: Duration) -> Duration {
    (duration / 30).clamp(BACKOFF_MIN, BACKOFF_MAX)
}

/// Returns how long a holder may rely on a lease of this duration, after its safety margin.
pub(crate) fn lease_validity(duration: Duration) -> Duration {
    let margin = (duration / 10).max(SAFETY_MARGIN_MIN);
    duration.saturating_sub(margin)
}

#[cfg(test)]
#[path = "lease_tests.rs"]
mod tests;

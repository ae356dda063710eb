//! Renewal sequence numbers, and which of them this process has sent.
//!
//! A machine can be cloned while a process holds a claim. Both clones have the same session, so
//! only these numbers distinguish them: the server applies a renewal or release only if the claim
//! still has the last number that the sender observed.

use std::collections::BTreeMap;

use super::ClaimLease;
use crate::data::Stamp;

/// Maximum number of outstanding sequence numbers to track.
const SENT_MAX: usize = 64;

/// The sequence numbers that a holder has sent, and the last one observed on the claim.
#[derive(Clone, Debug, Default)]
pub(crate) struct RenewalSequence {
    observed: i64,
    last: i64,
    /// Numbers that may still appear on the claim, and when each was sent.
    sent: BTreeMap<i64, Stamp>,
    /// The highest number evicted from `sent`. Nothing is known about numbers up to this one.
    evicted: i64,
}

impl RenewalSequence {
    /// Starts from the claim's current sequence number.
    pub(crate) fn new(observed: i64) -> Self {
        Self {
            observed,
            last: observed,
            ..Self::default()
        }
    }

    /// Returns the last number observed on the claim.
    pub(crate) fn observed(&self) -> i64 {
        self.observed
    }

    /// Records that a renewal is being sent, and returns its number.
    pub(super) fn send(&mut self, now: Stamp) -> i64 {
        self.last = self.last.saturating_add(1);
        self.sent.insert(self.last, now);
        while self.sent.len() > SENT_MAX {
            self.evicted = self.sent.pop_first().map_or(0, |(number, _)| number);
        }
        self.last
    }

    /// Returns when the renewal with this number was sent.
    pub(super) fn sent_at(&self, number: i64) -> Option<Stamp> {
        self.sent.get(&number).copied()
    }

    /// Records that the server rejected this renewal, so its number can no longer appear on the
    /// claim as ours.
    pub(super) fn reject(&mut self, number: i64) {
        self.sent.remove(&number);
    }

    /// Records the number observed on the claim. Returns false if this process did not send it,
    /// which means that a clone did.
    pub(crate) fn observe(&mut self, number: i64) -> bool {
        if number <= self.observed {
            return true;
        }
        if number > self.evicted && !self.sent.contains_key(&number) {
            return false;
        }

        self.observed = number;
        self.sent = self.sent.split_off(&number);
        true
    }
}

impl ClaimLease {
    /// Records that the renewal with this number has waited in this process until `now`, and has not
    /// been passed to the store yet. If it is acknowledged, the lease is measured from `now`.
    pub(crate) fn on_dequeued(&mut self, number: i64, now: Stamp) {
        if let Some(sent) = self.sequence.sent.get_mut(&number) {
            *sent = now;
        }
    }
}

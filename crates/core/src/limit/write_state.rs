//! The write state of one limit: the write in flight, and how earlier outcomes affect the next one.

use std::sync::Arc;

use super::InFlightWrite;
use crate::data::backoff::{retry_delay, retry_delay_after_timeout};
use crate::data::bounds::{BACKOFF_MIN, BATCH_CHANGES_MAX, CONFLICTS_BEFORE_TESTED_WRITE};
use crate::data::{Batch, Guard, Name, Tick, Uid, Version};

/// The spec and the status from which a write was computed.
#[derive(Clone, PartialEq, Eq, Debug)]
struct WriteBase {
    generation: i64,
    batch: Option<Batch>,
}

/// At most one write is in flight. The `name` of the limit determines the jitter of its backoff.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct WriteState {
    in_flight: Option<InFlightWrite>,
    /// Whether a reconcile was deferred until the in-flight write completes.
    is_reconcile_deferred: bool,
    /// When the last write was applied.
    applied_at: Tick,
    /// When the limit may make a cosmetic write, if one is scheduled.
    paced_at: Option<Tick>,
    /// The earliest time for the next write.
    not_before: Tick,
    /// The number of consecutive rejected writes.
    rejections: u32,
    /// The last rejection message, reported in the condition.
    last_rejection: Option<Arc<str>>,
    /// The maximum number of changes in the next write.
    batch_max: usize,
    /// The base of the last write, if that conflicted.
    conflict_base: Option<WriteBase>,
    /// The number of consecutive conflicts in which the base had not changed.
    spurious_conflicts: u32,
}

impl WriteState {
    pub(super) fn new() -> Self {
        Self {
            in_flight: None,
            is_reconcile_deferred: false,
            applied_at: Tick(0),
            paced_at: None,
            not_before: Tick(0),
            rejections: 0,
            last_rejection: None,
            batch_max: BATCH_CHANGES_MAX,
            conflict_base: None,
            spurious_conflicts: 0,
        }
    }

    /// Returns the precondition for a write that is based on this version, generation and batch.
    pub(super) fn next_guard(
        &mut self,
        version: Version,
        generation: i64,
        batch: Option<Batch>,
    ) -> Guard {
        if self
            .conflict_base
            .take()
            .is_some_and(|base| base.generation == generation && base.batch == batch)
        {
            self.spurious_conflicts = self.spurious_conflicts.saturating_add(1);
        } else {
            self.spurious_conflicts = 0;
        }

        if self.spurious_conflicts >= CONFLICTS_BEFORE_TESTED_WRITE {
            Guard::Tested { generation, batch }
        } else {
            Guard::Version(version)
        }
    }

    pub(super) fn on_sent(&mut self, write: InFlightWrite) {
        self.paced_at = None;
        self.in_flight = Some(write);
    }

    /// Removes the write in flight, whose outcome is known.
    pub(super) fn finish(&mut self) -> Option<InFlightWrite> {
        self.in_flight.take()
    }

    pub(super) fn on_applied(&mut self, now: Tick) {
        self.rejections = 0;
        self.last_rejection = None;
        self.spurious_conflicts = 0;
        self.batch_max = BATCH_CHANGES_MAX;
        self.applied_at = now;
    }

    /// Records the base of the write in flight, for [`Self::next_guard`].
    pub(super) fn on_conflict(&mut self) {
        self.conflict_base = self.in_flight.as_ref().map(|sent| WriteBase {
            generation: sent.write.status.observed_generation,
            batch: sent.write.status.previous_batch.clone(),
        });
    }

    pub(super) fn on_overloaded(&mut self, now: Tick) {
        self.not_before = now.after(BACKOFF_MIN);
    }

    /// Delays further writes, with a backoff that grows with each consecutive rejection.
    pub(super) fn on_rejected(&mut self, name: &Name, message: &str, now: Tick) {
        self.rejections = self.rejections.saturating_add(1);
        self.report(message);
        self.not_before = now.after(retry_delay(self.rejections, name.as_str()));
    }

    /// Delays further writes briefly after a call got no response.
    pub(super) fn on_timeout(&mut self, name: &Name, now: Tick) {
        self.rejections = self.rejections.saturating_add(1);
        self.not_before = now.after(retry_delay_after_timeout(self.rejections, name.as_str()));
    }

    /// Handles a write that failed validation. Returns the holder whose lease is invalid, once that
    /// is known, and removes the lease from the write.
    ///
    /// A single rejection may be a race with a spec change. From the second rejection on, the batch
    /// is halved until it contains only the offending change.
    pub(super) fn on_invalid(&mut self, name: &Name, message: &str, now: Tick) -> Option<Uid> {
        self.rejections = self.rejections.saturating_add(1);
        self.report(message);
        if self.rejections < 2 {
            return None;
        }

        let in_flight = self.in_flight.as_mut()?;
        let changes = in_flight.adds.len().max(in_flight.removes.len());
        self.not_before = now.after(retry_delay(self.rejections, name.as_str()));
        self.batch_max = (changes / 2).max(1);
        if changes != 1 {
            return None;
        }

        let (uid, _) = in_flight.adds.pop_first()?;
        self.rejections = 0;
        self.batch_max = BATCH_CHANGES_MAX;
        Some(uid)
    }

    /// Forgets the outcomes for an object that was replaced or deleted. Returns its write in flight.
    pub(super) fn reset(&mut self) -> Option<InFlightWrite> {
        self.conflict_base = None;
        self.rejections = 0;
        self.last_rejection = None;
        self.in_flight.take()
    }

    /// Records why the limit cannot be written, for its condition.
    pub(super) fn report(&mut self, message: &str) {
        self.last_rejection = Some(message.into());
    }

    pub(super) fn defer_reconcile_if_in_flight(&mut self) {
        self.is_reconcile_deferred = self.in_flight.is_some();
    }

    pub(super) fn delay(&mut self, until: Tick) {
        self.not_before = self.not_before.max(until);
    }

    pub(super) fn schedule_paced(&mut self, at: Tick) {
        self.paced_at = Some(at);
    }

    pub(super) fn cancel_paced(&mut self) {
        self.paced_at = None;
    }

    /// Returns the time until which writes are delayed, if it is in the future.
    pub(super) fn delayed_until(&self, now: Tick) -> Option<Tick> {
        (self.not_before > now).then_some(self.not_before)
    }

    pub(super) fn in_flight(&self) -> Option<&InFlightWrite> {
        self.in_flight.as_ref()
    }

    pub(super) fn in_flight_mut(&mut self) -> Option<&mut InFlightWrite> {
        self.in_flight.as_mut()
    }

    pub(super) fn is_reconcile_deferred(&self) -> bool {
        self.is_reconcile_deferred
    }

    pub(super) fn applied_at(&self) -> Tick {
        self.applied_at
    }

    pub(super) fn paced_at(&self) -> Option<Tick> {
        self.paced_at
    }

    pub(super) fn rejections(&self) -> u32 {
        self.rejections
    }

    pub(super) fn last_rejection(&self) -> Option<&Arc<str>> {
        self.last_rejection.as_ref()
    }

    pub(super) fn batch_max(&self) -> usize {
        self.batch_max
    }
}

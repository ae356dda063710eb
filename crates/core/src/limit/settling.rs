//! Settle deadlines for vanished holders that the next controller knows only through their leases.
//!
//! The remaining time is periodically checkpointed in the status (`lingerSeconds`). The next
//! controller resumes from there, so the slots are freed even if no single controller runs for the
//! whole period. `request/release.rs` decides when such a lease is removed.

use super::{Limit, NextWrite, WriteContext};
use crate::data::bounds::{SETTLING_LAG_MAX, SETTLING_WRITE_INTERVAL_MIN};
use crate::data::{LimitState, Span, Tick, Uid};

/// The checkpoint interval is the shortest remaining time divided by this number.
const CHECKPOINT_DIVISOR: u64 = 8;

impl Limit {
    /// Sets the removal deadline for the lease of a vanished holder.
    ///
    /// The remaining time is checkpointed in the status for the next controller.
    pub(crate) fn settle_until(&mut self, uid: &Uid, at: Tick) {
        self.settling.insert(uid.clone(), at);
    }

    /// Returns the removal deadline of this holder's lease, if it is settling.
    pub(crate) fn settles_at(&self, uid: &Uid) -> Option<Tick> {
        self.settling.get(uid).copied()
    }

    /// Clears the deadline once the holder's object has been observed after all.
    pub(crate) fn clear_settling(&mut self, uid: &Uid) {
        self.settling.remove(uid);
    }

    /// Returns `true` if a lease overstates its remaining time by much, as that of a hold does when
    /// the hold is deleted.
    fn has_outdated_linger(&self, now: Tick) -> bool {
        self.settling.iter().any(|(uid, at)| {
            let written = self.lease(uid).and_then(|lease| lease.linger);
            written.is_some_and(|written| written > at.since(now).plus(SETTLING_LAG_MAX))
        })
    }

    /// Records the remaining settle times in the next status if a checkpoint is due.
    pub(super) fn add_settling(
        &mut self,
        context: &WriteContext<'_>,
        next: &mut LimitState,
        result: &mut NextWrite,
    ) {
        let now = context.now.tick;
        self.settling.retain(|uid, _| self.held.contains_key(uid));
        let Some(first) = self.settling.values().min() else {
            self.settling_written_at = None;
            return;
        };

        let interval =
            Span(first.since(now).0 / CHECKPOINT_DIVISOR).max(SETTLING_WRITE_INTERVAL_MIN);
        let due = self.settling_written_at.get_or_insert(now).after(interval);
        if due > now && !self.has_outdated_linger(now) {
            result.wakes.push(due);
            return;
        }

        self.settling_written_at = Some(now);
        for lease in next.leases.iter_mut().chain(&mut next.adopted) {
            if let Some(at) = self.settling.get(&lease.uid) {
                let remaining = Span::seconds(at.since(now).0.div_ceil(1000));
                lease.linger = Some(
                    lease
                        .linger
                        .map_or(remaining, |linger| linger.min(remaining)),
                );
            }
        }
    }
}

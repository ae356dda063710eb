//! Settle deadlines for vanished holders that the next controller knows only through their leases.
//!
//! The remaining time is periodically checkpointed in the status (`lingerSeconds`). The next
//! controller resumes from there, so the slots are freed even if no single controller runs for the
//! whole period. `request/release.rs` decides when such a lease is removed. A checkpoint only lowers
//! the time; `request/grace.rs` sets it for a pod that is being deleted.

use super::{Limit, NextWrite, WriteContext};
use crate::data::bounds::{SETTLING_LAG_MAX, SETTLING_WRITE_INTERVAL_MIN};
use crate::data::{HolderKind, LimitState, ReleasePolicy, Span, Tick, Uid};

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

    /// Replaces the linger time of a lease in the next status, and clears its deadline.
    pub(crate) fn set_linger(&mut self, uid: &Uid, linger: Option<Span>) {
        self.clear_settling(uid);
        self.lingers.insert(uid.clone(), linger);
    }

    /// Forgets the linger times that the status has, or whose lease is gone.
    pub(super) fn drop_written_lingers(&mut self) {
        self.lingers.retain(|uid, linger| {
            self.held
                .get(uid)
                .is_some_and(|lease| lease.linger != *linger)
        });
    }

    /// Returns `true` if a lease overstates its remaining time by much, as that of a hold does when
    /// the hold is deleted.
    fn has_outdated_linger(&self, now: Tick) -> bool {
        self.settling.iter().any(|(uid, at)| {
            let written = self.lease(uid).and_then(|lease| lease.linger);
            written.is_some_and(|written| written > at.since(now).plus(SETTLING_LAG_MAX))
        })
    }

    /// Updates the linger times in the next status.
    pub(super) fn add_settling(
        &mut self,
        context: &WriteContext<'_>,
        next: &mut LimitState,
        result: &mut NextWrite,
    ) {
        self.add_checkpoint(context, next, result);

        self.drop_written_lingers();
        if self.lingers.is_empty() {
            return;
        }
        for lease in next.leases.iter_mut().chain(&mut next.adopted) {
            if let Some(linger) = self.lingers.get(&lease.uid) {
                lease.linger = *linger;
            }
        }
    }

    /// Records the remaining settle times in the next status if a checkpoint is due.
    fn add_checkpoint(
        &mut self,
        context: &WriteContext<'_>,
        next: &mut LimitState,
        result: &mut NextWrite,
    ) {
        let now = context.now.tick;
        // On a limit that now requires proof, a pod's time must not reach zero, which would be proof.
        let requires_proof = self
            .spec()
            .is_some_and(|spec| spec.release == ReleasePolicy::Confirmed);
        self.settling.retain(|uid, _| {
            self.held
                .get(uid)
                .is_some_and(|lease| lease.kind == HolderKind::Claim || !requires_proof)
        });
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
                let remaining = at.since(now).rounded_up();
                lease.linger = Some(
                    lease
                        .linger
                        .map_or(remaining, |linger| linger.min(remaining)),
                );
            }
        }
    }
}

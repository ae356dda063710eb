//! Decides how urgently a status must be written, based on how it differs from the last one.
//!
//! - Changes to the holders are written immediately.
//! - Cosmetic changes are written after 250 ms if this process wrote the last status, and otherwise
//!   every few seconds, so that two controllers with different views do not keep overwriting each
//!   other.
//! - A waiting count that stays above zero is also written only every few seconds.
//! - Refilled slots are written only once enough of them have accumulated.
//!
//! All cosmetic writes are paced, so that a thousand limits send the API server at most twenty per
//! second. Tested by the golden scenarios, which count writes, and in `write_outcome.rs`.

use super::status_diff::StatusDiff;
use super::{Limit, NextWrite, WriteContext};
use crate::data::bounds::WAITING_WRITE_AFTER;
use crate::data::{Batch, LimitState, Name, Tick};

/// How urgently a status must be written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteUrgency {
    Nothing,
    /// The change is cosmetic, and is written when the pacer allows.
    Paced,
    Now,
}

impl Limit {
    /// Returns how urgently `next` must be written, based on how it differs from the last status.
    pub(super) fn urgency(
        &self,
        next: &LimitState,
        context: &WriteContext<'_>,
        result: &mut NextWrite,
    ) -> WriteUrgency {
        let Some(base) = self.status() else {
            return WriteUrgency::Nothing;
        };
        let now = context.now.tick;
        let ours = base
            .batch
            .as_ref()
            .is_some_and(|batch| is_written_by(batch, context.process));
        let decays = self.spec().is_some_and(|spec| spec.decay.is_some());
        let mut diff = StatusDiff::between(base, next, decays);

        let is_taken_outdated = match base.taken {
            // A family's `taken` changes without its level.
            Some(_) => context.totals.is_some() && base.taken != next.taken,
            // An earlier version omitted it. If our own write lacks it, an old CRD prunes it.
            None => next.taken.is_some() && !ours,
        };
        if diff == StatusDiff::Nothing && is_taken_outdated {
            diff = StatusDiff::Cosmetic;
        }

        let is_used = next.level.is_some() || base.level.is_some();
        let crosses_zero = next.waiting == 0 || base.waiting == 0;
        let due = self.write.applied_at().after(WAITING_WRITE_AFTER);
        let is_due = due <= now || self.write.applied_at() == Tick(0);
        let write_cosmetic = match diff {
            StatusDiff::Holders => return WriteUrgency::Now,
            StatusDiff::Nothing => false,
            StatusDiff::Cosmetic => ours || is_due,
            StatusDiff::WaitingCount => (ours && crosses_zero) || is_due,
        };
        if write_cosmetic {
            return self.paced_urgency(now);
        }

        if diff != StatusDiff::Nothing {
            result.wakes.push(due);
        }
        // The level drains continuously, which alone does not justify a write. But users read the
        // usage, and a new leader would count refilled slots as used again.
        if !is_used {
            return WriteUrgency::Nothing;
        }
        let Some(refresh_at) = self.next_refresh_at(base.level) else {
            return WriteUrgency::Nothing;
        };

        let due = due.max(refresh_at);
        if due > now {
            result.wakes.push(due);
            return WriteUrgency::Nothing;
        }
        match next.level {
            None => WriteUrgency::Now,
            Some(_) => self.paced_urgency(now),
        }
    }

    fn paced_urgency(&self, now: Tick) -> WriteUrgency {
        if self.write.paced_at().is_some_and(|at| at <= now) {
            WriteUrgency::Now
        } else {
            WriteUrgency::Paced
        }
    }
}

/// Returns `true` if `process` wrote the batch.
fn is_written_by(batch: &Batch, process: &Name) -> bool {
    let name = batch.as_str().rsplit_once('-').map(|(name, _)| name);
    name == Some(process.as_str())
}

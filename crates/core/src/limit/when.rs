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

use super::change::Change;
use super::{Limit, NextWrite, WriteContext};
use crate::data::bounds::WAITING_WRITE_AFTER;
use crate::data::{Batch, LimitState, Name, Tick};

/// How urgently a status must be written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Worth {
    Nothing,
    /// The change is cosmetic, and is written when the pacer allows.
    InTurn,
    Now,
}

impl Limit {
    /// Returns how urgently `next` must be written, based on how it differs from the last status.
    pub(super) fn worth_of(
        &self,
        next: &LimitState,
        context: &WriteContext<'_>,
        result: &mut NextWrite,
    ) -> Worth {
        let Some(base) = self.status() else {
            return Worth::Nothing;
        };
        let now = context.now.tick;
        let change = Change::between(base, next);
        let is_used = next.level.is_some() || base.level.is_some();
        let crosses_zero = next.waiting == 0 || base.waiting == 0;
        let ours = base
            .batch
            .as_ref()
            .is_some_and(|batch| is_of(batch, context.process));
        let due = self.written_at.after(WAITING_WRITE_AFTER);
        let is_due = due <= now || self.written_at == Tick(0);
        let is_shown = match change {
            Change::Holders => return Worth::Now,
            Change::Nothing => false,
            Change::Shown => ours || is_due,
            Change::Count => ours && crosses_zero || is_due,
        };
        if is_shown {
            return self.in_turn(now);
        }
        if change != Change::Nothing {
            result.wakes.push(due);
        }
        // The level drains continuously, which alone does not justify a write. But users read the
        // usage, and a new leader would count refilled slots as used again.
        let (true, Some(shown_at)) = (is_used, self.shown_again_at(base.level)) else {
            return Worth::Nothing;
        };
        let due = due.max(shown_at);
        if due > now {
            result.wakes.push(due);
            return Worth::Nothing;
        }
        match next.level {
            None => Worth::Now,
            Some(_) => self.in_turn(now),
        }
    }

    fn in_turn(&self, now: Tick) -> Worth {
        match self.turn.is_some_and(|turn| turn <= now) {
            true => Worth::Now,
            false => Worth::InTurn,
        }
    }
}

/// Returns `true` if `process` wrote the batch.
fn is_of(batch: &Batch, process: &Name) -> bool {
    let name = batch.as_str().rsplit_once('-').map(|(name, _)| name);
    name == Some(process.as_str())
}

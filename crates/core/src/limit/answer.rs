//! Handles the outcome of a status write.
//!
//! | outcome | handling |
//! |---|---|
//! | applied | observe the returned object like any other update |
//! | conflict | requeue the changes for the newer version |
//! | invalid | requeue after a live read; on repeated rejections, bisect the batch down to one change |
//! | not found | requeue after a live read |
//! | rejected | requeue with backoff |
//! | overloaded | requeue; nothing was applied, and the delay that the server requested has passed |
//! | no response | resend the same bytes once, then use a live read to check whether the batch was applied |
//!
//! A missing response is a distinct outcome. The write may have been applied or may be applied
//! later, so nothing can be inferred from it.

use super::{Answered, Applied, Doubt, Limit, Purpose};
use crate::data::backoff::{back_off, back_off_unanswered};
use crate::data::bounds::{BACKOFF_MIN, BATCH_CHANGES_MAX, UNKNOWN_RESENDS_MAX};
use crate::data::{Batch, LimitObject, Tick, WriteOutcome};

impl Limit {
    /// Handles the outcome of the status write for `batch`.
    pub(crate) fn answered(&mut self, batch: &Batch, outcome: WriteOutcome, now: Tick) -> Answered {
        let flight = self.flight.as_ref();
        let Some(flight) = flight.filter(|it| it.write.batch == *batch) else {
            return Answered::Nothing;
        };
        match outcome {
            WriteOutcome::Applied(object) => return Answered::Applied(object),
            WriteOutcome::Unknown => return self.send_again(),
            // The write was sent twice, so the first attempt may have been applied.
            WriteOutcome::Conflict if flight.resends > 0 => return self.doubt_flight(),
            WriteOutcome::Conflict => {
                let base = flight.base;
                // `next_write` compares this with the current object to detect whether the spec or
                // the last batch has changed.
                let status = &flight.write.status;
                let of = (status.observed_generation, status.previous_batch.clone());
                self.conflict_base = Some(of);
                let newer = |seen: &LimitObject| seen.version != base;
                if !self.seen.as_ref().is_some_and(newer) {
                    self.doubt(Doubt::Conflict);
                }
            }
            WriteOutcome::Invalid(message) => return self.refused_by_rule(&message, now),
            WriteOutcome::NotFound => self.doubt(Doubt::NotFound),
            WriteOutcome::Refused(message) => self.note_refusal(&message, now),
            WriteOutcome::Busy => self.no_write_before = now.after(BACKOFF_MIN),
        }
        self.requeue();
        Answered::Requeued
    }

    /// Delays further writes, with a backoff that grows with each consecutive rejection.
    pub(super) fn note_refusal(&mut self, message: &str, now: Tick) {
        self.refusals = self.refusals.saturating_add(1);
        self.refusal = Some(message.into());
        self.no_write_before = now.after(back_off(self.refusals, self.key.name.as_str()));
    }

    /// Delays further writes briefly after a call got no response.
    pub(super) fn note_no_answer(&mut self, now: Tick) {
        self.refusals = self.refusals.saturating_add(1);
        let pause = back_off_unanswered(self.refusals, self.key.name.as_str());
        self.no_write_before = now.after(pause);
    }

    /// Completes the in-flight write, which the server applied. `object` is the response.
    pub(crate) fn applied(&mut self, object: &LimitObject, now: Tick) -> Option<Applied> {
        let flight = self.flight.take()?;
        let settled = self.is_confirmed_by(&flight, object);
        self.refusals = 0;
        self.refusal = None;
        self.idle_conflicts = 0;
        self.batch_max = BATCH_CHANGES_MAX;
        self.written_at = now;
        self.open_wanted &= !flight.write.status.open;
        // The caller observes the object next. If it is already cached, only the usage has changed.
        if !self.is_news(object) {
            self.sum_up();
        }
        Some(Applied {
            purpose: flight.purpose,
            opened: flight.write.status.open,
            settled,
            holders: flight
                .adds
                .into_keys()
                .chain(flight.removes.into_keys())
                .collect(),
        })
    }

    fn send_again(&mut self) -> Answered {
        match &mut self.flight {
            Some(flight) if flight.resends < UNKNOWN_RESENDS_MAX => {
                flight.resends = flight.resends.saturating_add(1);
                Answered::Again(Box::new(flight.write.clone()))
            }
            _ => self.doubt_flight(),
        }
    }

    fn doubt_flight(&mut self) -> Answered {
        if let Some(flight) = &mut self.flight {
            flight.doubtful = true;
        }
        self.doubt(Doubt::Unanswered);
        Answered::Read
    }

    /// Returns whether an in-doubt write was applied, given the object from a live read, or `None`
    /// if no write is in doubt.
    ///
    /// The write was applied if the status carries its batch.
    pub(crate) fn was_applied(&self, object: &LimitObject) -> Option<bool> {
        let flight = self.flight.as_ref().filter(|flight| flight.doubtful)?;
        let batch = object.status.read().and_then(|it| it.batch.as_ref());
        Some(batch == Some(&flight.write.batch))
    }

    /// Handles a write that failed validation.
    ///
    /// A single rejection may be a race with a spec change. From the second rejection on, the batch
    /// is halved until it contains only the offending change.
    fn refused_by_rule(&mut self, message: &str, now: Tick) -> Answered {
        self.refusals = self.refusals.saturating_add(1);
        self.refusal = Some(message.into());
        self.doubt(Doubt::Invalid);
        let mut rejected = None;
        if let Some(flight) = &mut self.flight
            && self.refusals >= 2
        {
            let changes = flight.adds.len().max(flight.removes.len());
            self.no_write_before = now.after(back_off(self.refusals, self.key.name.as_str()));
            self.batch_max = (changes / 2).max(1);
            if changes == 1
                && let Some((uid, _)) = flight.adds.pop_first()
            {
                self.refusals = 0;
                self.batch_max = BATCH_CHANGES_MAX;
                rejected = Some(uid);
            }
        }
        self.requeue();
        rejected.map_or(Answered::Requeued, |uid| {
            Answered::Rejected(uid, message.to_owned())
        })
    }

    /// Requeues the changes of an in-flight write that is known not to have been applied.
    pub(crate) fn requeue(&mut self) {
        if let Some(flight) = self.flight.take() {
            for (uid, lease) in flight.adds {
                self.adds.entry(uid).or_insert(lease);
            }
            for (uid, leaving) in flight.removes {
                // Another controller may have replaced the lease with one that is not void.
                if self.held.get(&uid) == Some(&leaving.lease) {
                    self.removes.insert(uid, leaving);
                }
            }
        }
        self.sum_up();
    }

    /// Returns `true` if the limit needs no reconcile before the next event: the server stored the
    /// status exactly as sent, nothing is queued, and no status field depends on time.
    fn is_confirmed_by(&self, flight: &super::Flight, object: &LimitObject) -> bool {
        let status = &flight.write.status;
        let sent = object.status.read() == Some(status);
        let told = !self.look_again && self.refusals == 0 && flight.purpose == Purpose::Plain;
        let queued = !self.adds.is_empty() || !self.removes.is_empty();
        let level = self.decay().is_some() || status.level.is_some();
        let spec = self.spec();
        let stays = spec.is_some_and(|it| it.family.is_none() && it.idle.is_none());
        sent && told && !queued && !level && object.owner.is_none() && stays
    }
}

#[cfg(test)]
#[path = "news_tests.rs"]
mod tests;

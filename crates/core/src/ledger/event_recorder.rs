//! Emits Kubernetes events, with rate limiting and deduplication. Events never delay a grant.
//!
//! One token bucket limits all events except renewals and failures. Suppressed events are summarised
//! in an event on the limit. A request fails only once, at the cost of two patches, and its event may
//! be the only record of the cause.
//!
//! `wait_events.rs` and `event_renewal.rs` decide when a waiting request gets an event.
//! The messages are in `messages/events.rs`.

use std::collections::BTreeMap;

use super::Ledger;
use super::timers::Timer;
use crate::data::bounds::{EVENT_SUMMARY_EVERY, EVENTS_BURST, EVENTS_PER_SECOND};
use crate::data::{About, Effect, Event, LimitKey, Micros, Tick, Uid};
use crate::limit::Limit;
use crate::messages::EventMessage;
use crate::request::LatestEvent;

/// Maximum length of an event note, in bytes. The API server rejects notes over 1 kB.
const NOTE_BYTES_MAX: usize = 1_000;
/// Tokens that an event about a waiting request leaves for other events.
pub(super) const RESERVED_FROM_WAITS: u64 = 1;
/// Tokens that an update or renewal leaves, so that it never displaces a request's first event.
pub(super) const RESERVED_FROM_UPDATES: u64 = EVENTS_BURST / 2;

/// Rate-limiting state for events.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct EventRecorder {
    bucket: TokenBucket,
    /// Number of suppressed events per limit.
    suppressed: BTreeMap<LimitKey, u64>,
}

/// A token bucket driven by the ledger's ticks.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct TokenBucket {
    /// Remaining tokens, in thousandths, or `None` if the bucket is full.
    level: Option<u64>,
    at: Tick,
}

impl TokenBucket {
    /// Takes a token. Returns `false` if none is available.
    fn take(&mut self, now: Tick) -> bool {
        let gained = now.since(self.at).0.saturating_mul(EVENTS_PER_SECOND);
        let max = EVENTS_BURST.saturating_mul(1000);
        let level = self
            .level
            .map_or(max, |level| level.saturating_add(gained).min(max));
        self.at = now;
        self.level = Some(level.saturating_sub(if level >= 1000 { 1000 } else { 0 }));
        level >= 1000
    }

    /// Returns whether a token is available beyond the last `reserved` ones.
    fn has_spare_token(&self, reserved: u64, now: Tick) -> bool {
        let mut copy = self.clone();
        (0..=reserved).all(|_| copy.take(now))
    }
}

impl Ledger {
    /// Returns when an event that this ledger has just emitted occurred, on the server's clock.
    ///
    /// A grant is reported after its gate has opened, when the scheduler may already have reported on
    /// the pod. It occurred before that patch was sent, and so is listed before the scheduler's event.
    pub fn event_time(&self, event: &Event) -> Micros {
        let granted_at = match &event.about {
            About::Request { uid, .. } if event.reason == EventMessage::GRANTED_REASON => self
                .requests
                .get(uid)
                .and_then(|request| request.granted_at()),
            About::Request { .. } | About::Limit { .. } => None,
        };
        granted_at.unwrap_or(self.context.now.server)
    }

    /// Returns whether an event can be emitted without using the last `reserved` tokens.
    pub(super) fn has_spare_event_token(&self, reserved: u64) -> bool {
        let bucket = &self.event_recorder.bucket;
        bucket.has_spare_token(reserved, self.context.now.tick)
    }

    /// Emits an event if the rate limit allows it. Returns `true` if it was emitted.
    pub(super) fn emit(&mut self, about: About, message: EventMessage) -> bool {
        let is_allowed = self.options.events
            && (message.is_failure() || self.event_recorder.bucket.take(self.context.now.tick));
        if !is_allowed {
            self.stats.events_held_back = self.stats.events_held_back.saturating_add(1);
            return false;
        }
        self.enqueue_event(about, message);
        true
    }

    /// Emits an event regardless of the token bucket.
    pub(super) fn enqueue_event(&mut self, about: About, message: EventMessage) {
        if let About::Request { uid, .. } = &about
            && let Some(request) = self.requests.get_mut(uid)
            && let Some(latest) = LatestEvent::of(&message, self.context.now.tick)
        {
            request.record_event(latest);
            self.renewals.remove(uid);
        }

        let warning = message.is_warning();
        let is_failure = message.is_failure();
        let reason = message.reason();
        let limit = message.limit().cloned();
        let old_pods = message.old_pods().cloned();
        let mut note = message.note();
        note.truncate(note.floor_char_boundary(NOTE_BYTES_MAX));
        self.work_queue
            .enqueue_effect(Effect::Event(Box::new(Event {
                about,
                warning,
                reason,
                note,
                limit,
                old_pods,
                is_failure,
            })));
    }

    /// Emits an event about a limit, if the limit exists.
    pub(super) fn emit_for_limit(&mut self, key: &LimitKey, message: EventMessage) -> bool {
        let Some(uid) = self.context.limits.uid(key).cloned() else {
            return false;
        };
        let key = key.clone();
        self.emit(About::Limit { key, uid }, message)
    }

    /// Emits an event about a pod, Job or claim.
    pub(super) fn emit_for_request(&mut self, uid: &Uid, message: EventMessage) -> bool {
        self.event_target(uid)
            .is_some_and(|about| self.emit(about, message))
    }

    /// Returns the reference to a request that its events contain.
    pub(super) fn event_target(&self, uid: &Uid) -> Option<About> {
        let view = self.requests.get(uid)?.view();
        Some(About::Request {
            kind: view.kind(),
            uid: uid.clone(),
            namespace: view.namespace.clone(),
            name: view.name.clone(),
        })
    }

    /// Counts a suppressed event towards the summary of its limit.
    pub(super) fn record_suppressed(&mut self, limit: Option<LimitKey>) {
        let Some(key) = limit else { return };
        let count = self.event_recorder.suppressed.entry(key).or_default();
        if *count == 0 {
            let at = self.context.now.tick.after(EVENT_SUMMARY_EVERY);
            self.work_queue.set_timer(at, Timer::Summary);
        }
        *count = count.saturating_add(1);
    }

    /// Emits one summary event on each limit whose waiting requests had their events suppressed.
    pub(super) fn emit_summaries(&mut self) {
        let limits = &self.context.limits;
        let suppressed = &mut self.event_recorder.suppressed;
        suppressed.retain(|key, _| limits.get(key).is_some());
        let keys: Vec<LimitKey> = suppressed.keys().cloned().collect();
        for key in keys {
            if self.context.limits.requestable(&key).is_none() {
                continue;
            }
            let waiting = self.context.queues.waiting(&key);
            if self.emit_for_limit(&key, EventMessage::ManyWaiting(key.clone(), waiting)) {
                self.event_recorder.suppressed.remove(&key);
            } else {
                let at = self.context.now.tick.after(EVENT_SUMMARY_EVERY);
                self.work_queue.set_timer(at, Timer::Summary);
            }
        }
    }

    /// Emits an event for each limit that is already quarantined at the start of a leadership term.
    pub(super) fn emit_quarantines(&mut self) {
        let keys: Vec<LimitKey> = self
            .context
            .limits
            .iter()
            .filter(|(_, limit)| limit.quarantine().is_some())
            .map(|(key, _)| key.clone())
            .collect();
        for key in keys {
            self.emit_quarantine(&key);
        }
    }

    /// Emits an event for the start or end of a quarantine, since the status may not be writable.
    pub(super) fn emit_quarantine(&mut self, key: &LimitKey) {
        let message = self
            .context
            .limits
            .get(key)
            .and_then(Limit::quarantine)
            .map_or(EventMessage::QuarantineEnded, EventMessage::Quarantined);
        self.emit_for_limit(key, message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_allows_a_burst_and_then_a_fixed_rate() {
        let mut bucket = TokenBucket::default();
        let burst = (0..1000).filter(|_| bucket.take(Tick(0))).count();
        assert_eq!(u64::try_from(burst), Ok(EVENTS_BURST));
        let second = (1..=1000).filter(|ms| bucket.take(Tick(*ms))).count();
        assert_eq!(u64::try_from(second), Ok(EVENTS_PER_SECOND));
    }
}

//! Tracks which waiting calls are known to be queued, and when a probe is due. No I/O.
//!
//! A call is identified by its start time. It is *queued* once a later call or probe was granted, which
//! proves that its limit was full. Until then, its wait may be an outage.
//!
//! Invariants:
//! - `queued_before` only increases, so a queued call stays queued.
//! - Every call is covered by `unconfirmed` from its start, until it is queued or a probe finishes at
//!   least [`PROBE_AFTER`] later. That holds even if it gives up, because the next may give up as early.

use std::time::Duration;

/// How long a call waits, while no other call succeeds, before the controller is probed.
const PROBE_AFTER: Duration = Duration::from_millis(300);
/// The interval between probes while all waiting calls are queued.
const QUEUED_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// The start times of the calls that are not known to be queued.
#[derive(Clone, Copy, Debug)]
struct Unconfirmed {
    first: Duration,
    last: Duration,
}

/// The waiting calls that proceed in an outage.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    count: usize,
    unconfirmed: Option<Unconfirmed>,
    /// A call that started before this time and is still waiting is queued.
    queued_before: Duration,
    /// When a probe last finished, or the first call started waiting.
    probed_at: Duration,
}

impl Waiters {
    /// Returns whether a controller was running while the call was waiting, so its limit was full.
    pub(super) fn is_queued(&self, started: Duration) -> bool {
        started < self.queued_before
    }

    /// Records that a call has started waiting.
    pub(super) fn add(&mut self, now: Duration) {
        if self.count == 0 {
            self.probed_at = now;
        }
        self.count += 1;
        self.require_probe(now);
    }

    /// Requests a probe, unless a later call succeeds first.
    pub(super) fn require_probe(&mut self, now: Duration) {
        let first = self
            .unconfirmed
            .map_or(now, |unconfirmed| unconfirmed.first);
        self.unconfirmed = Some(Unconfirmed { first, last: now });
    }

    pub(super) fn remove(&mut self) {
        self.count = self.count.saturating_sub(1);
    }

    /// Records that a call or probe was granted. Older calls would have been granted too, if they fit.
    pub(super) fn on_grant(&mut self, started: Duration, now: Duration) {
        let before = started.max(now.saturating_sub(PROBE_AFTER));
        self.queued_before = self.queued_before.max(before);
        match &mut self.unconfirmed {
            Some(calls) if calls.last > before => calls.first = calls.last,
            _ => self.unconfirmed = None,
        }
    }

    pub(super) fn on_probe_finished(&mut self, now: Duration) {
        self.probed_at = now;
        if self
            .unconfirmed
            .is_some_and(|calls| now >= calls.last + PROBE_AFTER)
        {
            self.unconfirmed = None;
        }
    }

    /// Returns whether nothing is left to monitor.
    pub(super) fn is_idle(&self) -> bool {
        self.count == 0 && self.unconfirmed.is_none()
    }

    pub(super) fn is_probe_due(&self, now: Duration) -> bool {
        let has_unexplained_wait = self
            .unconfirmed
            .is_some_and(|calls| now >= calls.first + PROBE_AFTER);
        has_unexplained_wait || now >= self.probed_at + QUEUED_PROBE_INTERVAL
    }
}

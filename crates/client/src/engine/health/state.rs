//! Decides when to probe the controller, and when a missing response is an outage. No I/O.

use std::time::Duration;

use crate::data::{Health, Stamp};

/// How long a call waits, while no other call succeeds, before the controller is probed.
const PROBE_AFTER: Duration = Duration::from_millis(300);
/// How long a call waits, while no other call or probe succeeds, before an outage is declared.
const OUTAGE_AFTER: Duration = Duration::from_millis(1_700);
/// The interval and timeout of probes for calls that are known to be queued. Such a call is in no
/// hurry, and a false alarm would let the whole queue proceed.
const QUEUED_PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// The health of one client.
#[derive(Debug, Default)]
pub(super) struct HealthState {
    health: Health,
    /// The number of waiting calls that proceed in an outage.
    waiters: usize,
    /// The start of the first call since a call or probe last succeeded.
    stalled_since: Option<Stamp>,
    /// When a probe last succeeded, or the first call started waiting.
    probed_at: Stamp,
    /// The number of probes that succeeded.
    successes: u64,
    /// When a request last got no response.
    failed_at: Option<Stamp>,
    /// Whether a warning has reported the current outage.
    has_warned: bool,
}

impl HealthState {
    pub(super) fn health(&self) -> Health {
        self.health
    }

    pub(super) fn successes(&self) -> u64 {
        self.successes
    }

    /// Records that a call has started waiting.
    pub(super) fn add_waiter(&mut self, now: Stamp) {
        if self.waiters == 0 {
            self.probed_at = now;
        }
        self.waiters += 1;
        self.require_probe(now);
    }

    /// Requests a probe, unless a call succeeds first.
    pub(super) fn require_probe(&mut self, now: Stamp) {
        self.stalled_since.get_or_insert(now);
    }

    pub(super) fn remove_waiter(&mut self) {
        self.waiters = self.waiters.saturating_sub(1);
    }

    /// Records that a call was granted.
    pub(super) fn on_progress(&mut self) {
        self.stalled_since = None;
    }

    /// Returns whether nothing is left to monitor. Calls that gave up still get their probe, because
    /// the next ones may give up just as early.
    pub(super) fn is_idle(&self) -> bool {
        self.waiters == 0 && self.stalled_since.is_none()
    }

    pub(super) fn is_probe_due(&self, now: Stamp) -> bool {
        self.has_stalled_for(PROBE_AFTER, now)
            || now.at_least_since(self.probed_at) >= QUEUED_PROBE_INTERVAL
    }

    /// Handles a probe that started at `started` and has so far only found `observed`. Returns
    /// whether an outage begins.
    pub(super) fn on_probe_pending(
        &mut self,
        observed: Health,
        started: Stamp,
        now: Stamp,
    ) -> bool {
        let was_healthy = self.health == Health::Healthy;
        let elapsed = now.at_least_since(started);
        // A process that was stopped gives the probe its time too.
        let is_overdue = self.has_stalled_for(OUTAGE_AFTER, now) && elapsed >= OUTAGE_AFTER / 2
            || elapsed >= QUEUED_PROBE_INTERVAL;
        if is_overdue || !was_healthy {
            (self.health, self.has_warned) = (observed, true);
        }
        was_healthy && is_overdue
    }

    /// Handles a successful probe. Returns whether an outage ends.
    pub(super) fn on_probe_success(&mut self, now: Stamp) -> bool {
        (self.stalled_since, self.probed_at) = (None, now);
        (self.successes, self.has_warned) = (self.successes.wrapping_add(1), false);
        std::mem::take(&mut self.health) != Health::Healthy
    }

    /// Records whether a request of any call got a response.
    pub(super) fn on_request(&mut self, has_response: bool, now: Stamp) {
        match has_response {
            true => self.has_warned &= self.health != Health::Healthy,
            false => self.failed_at = Some(now),
        }
    }

    /// Returns true once per outage.
    pub(super) fn take_warning(&mut self) -> bool {
        !std::mem::replace(&mut self.has_warned, true)
    }

    /// Returns the end of a wait of this length during which the API server responded.
    pub(super) fn responsive_part(&self, waited: Duration, now: Stamp) -> Duration {
        let since_failure = self.failed_at.map(|at| now.at_least_since(at));
        since_failure.map_or(waited, |it| it.min(waited))
    }

    fn has_stalled_for(&self, time: Duration, now: Stamp) -> bool {
        self.stalled_since
            .is_some_and(|since| now.at_least_since(since) >= time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Stamp {
        let time = Duration::from_millis(millis);
        Stamp {
            monotonic: time,
            wall: time,
        }
    }

    #[test]
    fn new_call_detects_an_outage_once_within_two_seconds() {
        let mut state = HealthState::default();
        state.add_waiter(at(0));
        assert!(!state.is_probe_due(at(200)) && state.is_probe_due(at(300)));
        let mut check = |now| state.on_probe_pending(Health::NoController, at(300), at(now));
        assert_eq!([1_600, 1_700, 1_800].map(&mut check), [false, true, false]);
        assert_eq!(state.health(), Health::NoController);
        assert!(!state.take_warning());
        assert!(state.on_probe_success(at(9_000)));
        assert_eq!(state.health(), Health::Healthy);
    }

    #[test]
    fn queued_call_probes_rarely_and_tolerates_a_slow_response() {
        let mut state = HealthState::default();
        state.add_waiter(at(0));
        assert!(!state.on_probe_success(at(400)));
        assert!(!state.is_probe_due(at(5_300)) && state.is_probe_due(at(5_400)));
        let mut check = |now| state.on_probe_pending(Health::NoController, at(5_400), at(now));
        assert_eq!([10_300, 10_400].map(&mut check), [false, true]);
    }

    #[test]
    fn time_without_an_api_server_does_not_count_against_the_controller() {
        let mut state = HealthState::default();
        let waited = Duration::from_secs(120);
        assert_eq!(state.responsive_part(waited, at(120_000)), waited);
        state.on_request(false, at(118_000));
        assert_eq!(state.responsive_part(waited, at(120_000)).as_secs(), 2);
        assert!(state.take_warning() && !state.take_warning());
        state.on_request(true, at(119_000));
        assert!(state.take_warning());
    }
}

//! Decides when to probe the controller, and which observations prove an outage. No I/O.
//!
//! docs/outages.md has the rules. Times are readings of the monotonic clock.

use std::time::Duration;

use crate::data::Health;

/// How long a call waits, while no other call succeeds, before the controller is probed.
const PROBE_AFTER: Duration = Duration::from_millis(300);
/// The interval between probes while all waiting calls are queued.
const QUEUED_PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// How long every request must fail, which fits into two seconds after the start of a call.
const FAILING_FOR: Duration = Duration::from_millis(1_200);
/// How long no request may get a response. The transport tries two new connections in that time.
const SILENT_FOR: Duration = Duration::from_secs(5);
/// How long a probe must stay pending, which outlasts a failover.
const PENDING_FOR: Duration = Duration::from_secs(10);
/// How long an outage must last for queued calls, because a whole queue proceeds together.
pub(super) const QUEUED_OUTAGE_FOR: Duration = Duration::from_secs(30);
/// A gap between observations that means that this process was not running.
const SUSPENDED_AFTER: Duration = Duration::from_secs(2);

/// The state of a probe that no controller has processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Observation {
    /// There is no new response.
    Nothing,
    /// The connection failed, or the response was a 5xx.
    Failed,
    /// The write has no response yet, but the API server has responded to a read.
    Slow,
    /// The API server returned the pending claim.
    Pending,
    /// The request was rejected, which is no symptom of an outage.
    Rejected,
}

/// Since when each symptom has lasted without evidence to the contrary.
#[derive(Debug, Default)]
struct Symptoms {
    silent: Option<Duration>,
    failing: Option<Duration>,
    pending: Option<Duration>,
}

/// A proven outage.
#[derive(Clone, Copy, Debug)]
struct Outage {
    kind: Health,
    /// The time of its first symptom.
    since: Duration,
}

/// The start times of the calls that are not known to be queued.
#[derive(Clone, Copy, Debug)]
struct Unconfirmed {
    first: Duration,
    last: Duration,
}

/// The health of one client.
#[derive(Debug, Default)]
pub(super) struct HealthState {
    outage: Option<Outage>,
    symptoms: Symptoms,
    observed_at: Duration,
    /// The number of waiting calls that proceed in an outage.
    waiters: usize,
    unconfirmed: Option<Unconfirmed>,
    /// A call that started before this time and is still waiting is queued.
    queued_before: Duration,
    /// When a probe last finished, or the first call started waiting.
    probed_at: Duration,
    /// When a request last got no response.
    failed_at: Option<Duration>,
    /// Whether a warning has reported the current outage.
    has_warned: bool,
}

impl HealthState {
    pub(super) fn health(&self) -> Health {
        self.outage.map(|it| it.kind).unwrap_or_default()
    }

    /// Returns whether a controller was running while the call was waiting, so its limit was full.
    pub(super) fn is_queued(&self, started: Duration) -> bool {
        started < self.queued_before
    }

    /// Returns whether the call may proceed without slots.
    pub(super) fn may_proceed(&self, started: Duration) -> bool {
        self.outage.is_some_and(|outage| {
            !self.is_queued(started) || self.observed_at >= outage.since + QUEUED_OUTAGE_FOR
        })
    }

    /// Records that a call has started waiting.
    pub(super) fn add_waiter(&mut self, now: Duration) {
        if self.waiters == 0 {
            self.probed_at = now;
        }
        self.waiters += 1;
        self.require_probe(now);
    }

    /// Requests a probe, unless a later call succeeds first.
    pub(super) fn require_probe(&mut self, now: Duration) {
        let first = self.unconfirmed.map_or(now, |it| it.first);
        self.unconfirmed = Some(Unconfirmed { first, last: now });
    }

    pub(super) fn remove_waiter(&mut self) {
        self.waiters = self.waiters.saturating_sub(1);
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

    /// Returns whether nothing is left to monitor. Calls that gave up still get their probe, because
    /// the next ones may give up just as early.
    pub(super) fn is_idle(&self) -> bool {
        self.waiters == 0 && self.unconfirmed.is_none()
    }

    pub(super) fn is_probe_due(&self, now: Duration) -> bool {
        self.unconfirmed
            .is_some_and(|it| now >= it.first + PROBE_AFTER)
            || now >= self.probed_at + QUEUED_PROBE_INTERVAL
    }

    /// Handles an observation of the running probe. Returns whether an outage begins.
    pub(super) fn observe(&mut self, observation: Observation, now: Duration) -> bool {
        if now > self.observed_at + SUSPENDED_AFTER {
            self.symptoms = Symptoms::default();
        }
        self.observed_at = now;
        if matches!(observation, Observation::Pending | Observation::Rejected) {
            self.on_request(true, now);
        }

        let symptoms = &mut self.symptoms;
        let (since, threshold, kind) = match observation {
            Observation::Nothing => (&mut symptoms.silent, SILENT_FOR, Health::ServerUnreachable),
            Observation::Failed => (
                &mut symptoms.failing,
                FAILING_FOR,
                Health::ServerUnreachable,
            ),
            Observation::Pending => (&mut symptoms.pending, PENDING_FOR, Health::NoController),
            Observation::Slow => {
                symptoms.silent = None;
                return false;
            }
            Observation::Rejected => return false,
        };
        let since = *since.get_or_insert(now);
        let is_proven = now >= since + threshold;

        if let Some(outage) = &mut self.outage {
            if is_proven || observation != Observation::Nothing {
                outage.kind = kind;
            }
            return false;
        }
        if is_proven {
            self.outage = Some(Outage { kind, since });
            self.has_warned = true;
        }
        is_proven
    }

    /// Handles a probe that was granted, throttled or rejected. Returns whether an outage ends.
    pub(super) fn on_no_outage(&mut self, now: Duration) -> bool {
        self.symptoms = Symptoms::default();
        self.probed_at = now;
        self.has_warned = false;
        self.unconfirmed.take_if(|it| now >= it.last + PROBE_AFTER);
        self.outage.take().is_some()
    }

    /// Records whether a request of any call got a response.
    pub(super) fn on_request(&mut self, has_response: bool, now: Duration) {
        if has_response {
            self.symptoms.silent = None;
            self.symptoms.failing = None;
            self.has_warned &= self.outage.is_some();
        } else {
            self.failed_at = Some(now);
        }
    }

    /// Returns true once per outage.
    pub(super) fn take_warning(&mut self) -> bool {
        !std::mem::replace(&mut self.has_warned, true)
    }

    /// Returns the end of a wait of this length during which the API server responded.
    pub(super) fn responsive_part(&self, waited: Duration, now: Duration) -> Duration {
        let since_failure = self.failed_at.map(|at| now.saturating_sub(at));
        since_failure.map_or(waited, |it| it.min(waited))
    }
}

#[cfg(test)]
mod tests {
    use super::Observation::{Failed, Nothing, Pending};
    use super::*;

    fn at(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// Repeats an observation from `from`, and returns when the call that started at `started` proceeds.
    fn proceeds_at(
        state: &mut HealthState,
        observed: Observation,
        from: u64,
        started: u64,
    ) -> Option<u64> {
        (from..60_000).step_by(100).find(|now| {
            state.observe(observed, at(*now));
            state.may_proceed(at(started))
        })
    }

    #[test]
    fn each_symptom_has_its_threshold() {
        for (observed, expected, health) in [
            (Failed, 1_500, Health::ServerUnreachable),
            (Nothing, 5_300, Health::ServerUnreachable),
            (Pending, 10_300, Health::NoController),
        ] {
            let mut state = HealthState::default();
            state.add_waiter(at(0));
            assert!(!state.is_probe_due(at(200)) && state.is_probe_due(at(300)));
            assert_eq!(proceeds_at(&mut state, observed, 300, 0), Some(expected));
            assert_eq!(state.health(), health);
            assert!(!state.observe(observed, at(expected + 100)) && !state.take_warning());
            assert!(state.on_no_outage(at(20_000)));
            assert_eq!(state.health(), Health::Healthy);
        }
    }

    #[test]
    fn queued_call_waits_for_thirty_seconds_while_new_calls_proceed() {
        let mut state = HealthState::default();
        state.add_waiter(at(0));
        state.on_grant(at(300), at(400));
        assert!(!state.on_no_outage(at(400)));
        assert!(!state.is_probe_due(at(5_300)) && state.is_probe_due(at(5_400)));
        state.add_waiter(at(1_000));
        assert_eq!(proceeds_at(&mut state, Failed, 1_300, 1_000), Some(2_500));
        assert_eq!(proceeds_at(&mut state, Failed, 2_600, 0), Some(31_300));
    }

    #[test]
    fn responses_to_other_requests_disprove_an_outage() {
        for (observed, interval) in [(Failed, 1_000), (Nothing, 4_000)] {
            let mut state = HealthState::default();
            for now in (0..60_000).step_by(100) {
                if now % interval == 0 {
                    state.on_request(true, at(now));
                }
                assert!(!state.observe(observed, at(now)));
            }
        }
    }

    #[test]
    fn suspended_process_observes_no_outage() {
        let mut state = HealthState::default();
        state.observe(Nothing, at(300));
        assert_eq!(proceeds_at(&mut state, Nothing, 20_000, 0), Some(25_000));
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

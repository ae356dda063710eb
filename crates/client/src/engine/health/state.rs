//! Decides which observations of a probe prove an outage. No I/O.
//!
//! docs/failures.md has the rules. Times are readings of the monotonic clock.
//!
//! Invariants:
//! - Only a symptom that lasts for its threshold, while this process is running, starts an outage.
//! - A response to any request resets the symptoms of an unreachable server, but only a finished probe
//!   ends an outage.
//! - One warning is logged between two visits to [`Phase::Healthy`], besides the one for the first call that proceeds.

use std::time::Duration;

use super::waiters::Waiters;
use crate::data::Health;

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

/// What the client knows about the API server and the controller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Healthy,
    /// A warning has reported a failed request, and none has succeeded since. Limits still apply.
    Suspected,
    /// An outage is proven. `since` is the time of its first symptom.
    Outage {
        kind: Health,
        since: Duration,
        has_proceeded: bool,
    },
}

/// The health of one client.
#[derive(Debug, Default)]
pub(super) struct HealthState {
    pub(super) waiters: Waiters,
    phase: Phase,
    symptoms: Symptoms,
    observed_at: Duration,
    /// When a request last got no response.
    failed_at: Option<Duration>,
}

impl HealthState {
    pub(super) fn health(&self) -> Health {
        match self.phase {
            Phase::Healthy | Phase::Suspected => Health::Healthy,
            Phase::Outage { kind, .. } => kind,
        }
    }

    /// Returns whether the call may proceed without slots.
    pub(super) fn may_proceed(&self, started: Duration) -> bool {
        let Phase::Outage { since, .. } = self.phase else {
            return false;
        };
        let is_long_outage = self.observed_at >= since + QUEUED_OUTAGE_FOR;
        is_long_outage || !self.waiters.is_queued(started)
    }

    /// Returns whether a call has proceeded without slots during this outage.
    pub(super) fn has_proceeded(&self) -> bool {
        matches!(
            self.phase,
            Phase::Outage {
                has_proceeded: true,
                ..
            }
        )
    }

    /// Records that a call proceeds. Returns the outage if the call is its first.
    pub(super) fn on_proceeding(&mut self) -> Option<Health> {
        let Phase::Outage {
            kind,
            has_proceeded,
            ..
        } = &mut self.phase
        else {
            return None;
        };
        let is_first = !std::mem::replace(has_proceeded, true);
        is_first.then_some(*kind)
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

        if let Phase::Outage { kind: reported, .. } = &mut self.phase {
            // The gap between two polls is no evidence of another kind of outage.
            let is_evidence = is_proven || observation != Observation::Nothing;
            if is_evidence {
                *reported = kind;
            }
            return false;
        }
        if is_proven {
            self.phase = Phase::Outage {
                kind,
                since,
                has_proceeded: false,
            };
        }
        is_proven
    }

    /// Handles a probe that was granted, throttled or rejected. Returns whether an outage ends.
    pub(super) fn on_no_outage(&mut self, now: Duration) -> bool {
        let was_outage = matches!(self.phase, Phase::Outage { .. });
        self.phase = Phase::Healthy;
        self.symptoms = Symptoms::default();
        self.waiters.on_probe_finished(now);
        was_outage
    }

    /// Records whether a request of any call got a response.
    pub(super) fn on_request(&mut self, has_response: bool, now: Duration) {
        if !has_response {
            self.failed_at = Some(now);
            return;
        }

        self.symptoms.silent = None;
        self.symptoms.failing = None;
        if self.phase == Phase::Suspected {
            self.phase = Phase::Healthy;
        }
    }

    /// Returns true once per outage.
    pub(super) fn take_warning(&mut self) -> bool {
        let is_first = self.phase == Phase::Healthy;
        if is_first {
            self.phase = Phase::Suspected;
        }
        is_first
    }

    /// Returns the end of a wait of this length during which the API server responded.
    pub(super) fn responsive_part(&self, waited: Duration, now: Duration) -> Duration {
        let since_failure = self.failed_at.map(|at| now.saturating_sub(at));
        since_failure.map_or(waited, |elapsed| elapsed.min(waited))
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
            state.waiters.add(at(0));
            assert!(!state.waiters.is_probe_due(at(200)) && state.waiters.is_probe_due(at(300)));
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
        state.waiters.add(at(0));
        state.waiters.on_grant(at(300), at(400));
        assert!(!state.on_no_outage(at(400)));
        assert!(!state.waiters.is_probe_due(at(5_300)) && state.waiters.is_probe_due(at(5_400)));
        state.waiters.add(at(1_000));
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

//! How the API server and the controller have responded to the latest requests of a client's claims. No I/O.

use std::time::Duration;

/// The writes from the start of an acquisition until a limit's status counts it.
const WRITES_UNTIL_COUNTED: u32 = 5;
/// How long a report on any claim of the client proves that a controller is running.
const REPORT_VALID_FOR: Duration = Duration::from_secs(15);

/// Times are readings of the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct Responsiveness {
    is_responding: bool,
    /// When the latest create was sent, for as long as it is in flight.
    create_sent_at: Option<Duration>,
    create_latency: Duration,
    /// When a controller's write to a pending claim was last observed.
    reported_at: Option<Duration>,
}

impl Responsiveness {
    pub(crate) fn on_create_sent(&mut self, now: Duration) {
        self.create_sent_at = Some(now);
    }

    pub(crate) fn on_create_finished(&mut self, latency: Duration) {
        self.create_sent_at = None;
        self.create_latency = latency;
    }

    pub(crate) fn on_request_finished(&mut self, has_response: bool) {
        self.is_responding = has_response;
    }

    pub(crate) fn on_controller_report(&mut self, now: Duration) {
        self.reported_at = Some(now);
    }

    /// Returns whether a controller has reported on a claim recently, and during a wait of this length.
    pub(super) fn has_recent_report(&self, waited: Duration, now: Duration) -> bool {
        self.reported_at
            .is_some_and(|at| now.saturating_sub(at) < waited.min(REPORT_VALID_FOR))
    }

    /// Returns whether the latest request got a response.
    pub(crate) fn is_responding(&self) -> bool {
        self.is_responding
    }

    /// Returns the part of a wait that slow writes do not explain.
    pub(super) fn unexplained_part(&self, waited: Duration, now: Duration) -> Duration {
        let in_flight_for = now.saturating_sub(self.create_sent_at.unwrap_or(now));
        waited.saturating_sub(self.create_latency.max(in_flight_for) * WRITES_UNTIL_COUNTED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_report_during_the_wait_proves_that_a_controller_runs() {
        let seconds = Duration::from_secs;
        let mut server = Responsiveness::default();
        assert!(!server.has_recent_report(seconds(60), seconds(100)));
        server.on_controller_report(seconds(100));
        assert!(server.has_recent_report(seconds(60), seconds(110)));
        assert!(!server.has_recent_report(seconds(7), seconds(110)));
        assert!(!server.has_recent_report(seconds(60), seconds(120)));
    }

    #[test]
    fn slow_writes_do_not_count_against_the_controller() {
        let seconds = Duration::from_secs;
        let mut server = Responsiveness::default();
        server.on_create_sent(seconds(0));
        assert_eq!(server.unexplained_part(seconds(2), seconds(2)), seconds(0));
        server.on_create_finished(seconds(3));
        assert_eq!(
            server.unexplained_part(seconds(20), seconds(20)),
            seconds(5)
        );
    }
}

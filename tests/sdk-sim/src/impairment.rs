//! The ways in which a working API server delays or fails requests.

use std::time::Duration;

/// When the first pause starts, from the start of the run.
const FIRST_PAUSE: Duration = Duration::from_secs(30);

/// A pattern of delays or failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Impairment {
    /// The server is healthy.
    None,
    /// One write in a hundred waits 1.5 s before it is applied.
    SlowWrites,
    /// One write in a hundred waits 1.5 s after it is applied.
    SlowResponses,
    /// Requests, responses and watch events stop periodically.
    Pauses {
        /// The length of each pause.
        seconds: u64,
        /// The time from the start of one pause to that of the next.
        every_seconds: u64,
    },
    /// A tenth of the controllers' requests fail.
    FailedRequests,
}

impl Impairment {
    pub(crate) const SLOW_WRITE: Duration = Duration::from_millis(1_500);

    /// Returns the end of the pause that is in progress at `now`, if any.
    pub(crate) fn pause_end(self, now: Duration) -> Option<Duration> {
        let Self::Pauses {
            seconds,
            every_seconds,
        } = self
        else {
            return None;
        };
        let periods = now.checked_sub(FIRST_PAUSE)?.as_secs() / every_seconds;
        let end = FIRST_PAUSE + Duration::from_secs(periods * every_seconds + seconds);
        (now < end).then_some(end)
    }

    /// Returns the longest delay of one write.
    pub(crate) fn longest_delay(self) -> Duration {
        match self {
            Self::None => Duration::ZERO,
            Self::SlowWrites | Self::SlowResponses => Self::SLOW_WRITE,
            Self::Pauses { seconds, .. } => Duration::from_secs(seconds),
            // Two retries of a revocation.
            Self::FailedRequests => Duration::from_secs(20),
        }
    }
}

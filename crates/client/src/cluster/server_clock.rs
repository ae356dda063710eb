//! Estimates the API server's clock from the `Date` header of its responses.
//!
//! Tokens start at the server's time in microseconds, so they keep increasing when a limit is
//! deleted and recreated, regardless of the local clock. `Date` has whole seconds and is stale by
//! the response latency, so the estimate is a lower bound. Between responses it advances with the
//! local monotonic clock.
//!
//! One of several API servers, or a proxy, may have a wrong clock. The first estimate therefore
//! requires two consecutive responses that agree. A time that differs from the estimate by more
//! than [`TOLERANCE`] is accepted only after all responses have agreed on it for
//! [`STEP_CONFIRMATION`]. The estimate can therefore move backwards.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use http::HeaderMap;
use k8s_openapi::jiff;

use crate::data::locked;

/// Maximum difference between two readings that agree. It allows for slow responses.
const TOLERANCE: Duration = Duration::from_secs(20);
/// After this many conflicting responses the latest is accepted, because any estimate is better
/// than none.
const CONFLICTS_MAX: u32 = 8;
/// How long all responses must agree on a different time before it is accepted.
const STEP_CONFIRMATION: Duration = Duration::from_secs(10);

/// A shared estimate of the API server's clock.
///
/// ```
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let (client, clock) = sluice::client::connect().await?;
/// client.apiserver_version().await?;      // every response carries the time
/// assert!(clock.micros() > 0);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct ServerClock(Arc<Mutex<ClockState>>);

#[derive(Clone, Copy, Debug, Default)]
struct ClockState {
    /// The accepted estimate.
    reading: Option<Reading>,
    /// A competing estimate, and since when responses have agreed on it.
    other: Option<(Reading, Instant)>,
    /// Number of consecutive responses that disagreed with their predecessor.
    conflicts: u32,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    micros: u64,
    at: Instant,
}

impl Reading {
    fn at(self, now: Instant) -> u64 {
        let passed = now.saturating_duration_since(self.at).as_micros();
        let passed = u64::try_from(passed).unwrap_or(u64::MAX);
        self.micros.saturating_add(passed)
    }

    /// Merges two readings if they agree within [`TOLERANCE`]. Keeps the later time, because a
    /// response is never early.
    fn merged(self, sample: Self) -> Option<Self> {
        let expected = self.at(sample.at);
        let apart = Duration::from_micros(expected.abs_diff(sample.micros));
        (apart <= TOLERANCE).then_some(if sample.micros > expected {
            sample
        } else {
            self
        })
    }
}

impl ClockState {
    fn observe(&mut self, sample: Reading) {
        if let Some(merged) = self.reading.and_then(|reading| reading.merged(sample)) {
            *self = Self::accepting(merged);
            return;
        }

        let agreed = self.other.and_then(|(other, since)| {
            let merged = other.merged(sample)?;
            Some((merged, since))
        });
        let lasted = |since| sample.at.saturating_duration_since(since) >= STEP_CONFIRMATION;
        match agreed {
            Some((other, since)) if self.reading.is_none() || lasted(since) => {
                *self = Self::accepting(other);
            }
            Some(other) => self.other = Some(other),
            None if self.reading.is_none() && self.conflicts >= CONFLICTS_MAX => {
                *self = Self::accepting(sample);
            }
            None => {
                self.other = Some((sample, sample.at));
                self.conflicts = self.conflicts.saturating_add(1);
            }
        }
    }

    fn accepting(reading: Reading) -> Self {
        Self {
            reading: Some(reading),
            ..Self::default()
        }
    }
}

impl ServerClock {
    /// Returns microseconds since the Unix epoch, for display; 0 until the first response.
    pub fn micros(&self) -> u64 {
        let state = self.state();
        let best = state.reading.or(state.other.map(|(other, _)| other));
        best.map_or(0, |reading| reading.at(now()))
    }

    /// Returns microseconds since the Unix epoch, for tokens; 0 until two consecutive responses
    /// have agreed.
    #[doc(hidden)]
    pub fn agreed_micros(&self) -> u64 {
        self.state().reading.map_or(0, |reading| reading.at(now()))
    }

    fn state(&self) -> ClockState {
        *locked(&self.0)
    }

    /// Records the `Date` header of a response.
    pub(crate) fn observe(&self, headers: &HeaderMap) {
        let Some(micros) = headers
            .get(http::header::DATE)
            .and_then(|date| date.to_str().ok())
            .and_then(parse)
        else {
            return;
        };
        self.hear_at(micros, now());
    }

    /// Records a server time, in microseconds since the Unix epoch, that was received at `at`.
    /// Returns the agreed time, or 0 if there is none.
    #[doc(hidden)]
    pub fn hear_at(&self, micros: u64, at: Instant) -> u64 {
        let mut state = locked(&self.0);
        state.observe(Reading { micros, at });
        state.reading.map_or(0, |reading| reading.at(at))
    }
}

/// Reads tokio's clock, which a test can pause.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Parses an HTTP date (RFC 9110) into microseconds since the Unix epoch.
fn parse(text: &str) -> Option<u64> {
    let time = jiff::fmt::rfc2822::parse(text).ok()?;
    u64::try_from(time.timestamp().as_microsecond()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000;
    /// Noon, 21 November 2026.
    const NOON: u64 = 1_795_262_400 * SECOND;
    const TWO_HOURS: u64 = 7_200 * SECOND;

    /// Records each sample (seconds since the start, skew in microseconds), and returns the skew of
    /// the final estimate.
    fn ahead(samples: &[(u64, u64)]) -> u64 {
        let start = Instant::now();
        let mut state = ClockState::default();
        let mut last = start;
        for (seconds, ahead) in samples {
            last = start + Duration::from_secs(*seconds);
            let micros = NOON + seconds * SECOND + ahead;
            state.observe(Reading { micros, at: last });
        }
        let truth = NOON + u64::try_from(last.duration_since(start).as_micros()).unwrap();
        state.reading.unwrap().at(last) - truth
    }

    #[test]
    fn date_header_sets_the_clock() {
        let clock = ServerClock::default();
        assert_eq!(clock.micros(), 0);
        let mut headers = HeaderMap::new();
        headers.insert("date", "Sat, 21 Nov 2026 12:00:00 GMT".parse().unwrap());
        clock.observe(&headers);
        assert!(clock.micros() >= NOON && clock.micros() < NOON + 60 * SECOND);
        assert_eq!(clock.agreed_micros(), 0);
        clock.observe(&headers);
        assert!(clock.agreed_micros() >= NOON);
    }

    #[test]
    fn stale_response_does_not_rewind_the_clock() {
        let start = Instant::now();
        let mut state = ClockState::default();
        state.observe(Reading {
            micros: NOON,
            at: start,
        });
        state.observe(Reading {
            micros: NOON - 3 * SECOND,
            at: start,
        });
        assert_eq!(state.reading.unwrap().at(start), NOON);
    }

    #[test]
    fn wrong_early_sample_is_ignored() {
        assert_eq!(ahead(&[(0, TWO_HOURS), (0, 0), (0, 0)]), 0);
        assert_eq!(ahead(&[(0, 0), (0, TWO_HOURS), (0, 0), (0, 0)]), 0);
    }

    #[test]
    fn disagreeing_servers_still_yield_a_time() {
        let samples: Vec<(u64, u64)> = (0..9).map(|at| (0, TWO_HOURS * (at % 2))).collect();
        assert_eq!(ahead(&samples), 0);
    }

    #[test]
    fn one_skewed_server_of_several_is_ignored() {
        let samples: Vec<(u64, u64)> = (0..60)
            .map(|at| (at, if at % 3 == 2 { TWO_HOURS } else { 0 }))
            .collect();
        assert_eq!(ahead(&samples), 0);
    }

    #[test]
    fn persistent_clock_change_is_accepted_in_both_directions() {
        let wrong = |from: u64, to: u64| (from..to).map(|at| (at, TWO_HOURS));
        let right = |from: u64, to: u64| (from..to).map(|at| (at, 0));
        let short: Vec<(u64, u64)> = right(0, 2).chain(wrong(2, 5)).collect();
        assert_eq!(ahead(&short), 0);
        let long: Vec<(u64, u64)> = right(0, 2).chain(wrong(2, 15)).collect();
        assert_eq!(ahead(&long), TWO_HOURS);
        let back: Vec<(u64, u64)> = long.into_iter().chain(right(15, 28)).collect();
        assert_eq!(ahead(&back), 0);
    }
}

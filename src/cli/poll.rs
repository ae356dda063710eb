//! Polling with a deadline, and the periodic output of a waiting command.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::cli::error::CliError;
use crate::cli::output;
use crate::client::backoff::Backoff;
use crate::client::store::{Retry, Retryable as _};

/// The longest interval between polls.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(400);
/// The longest that a waiting command stays silent. CI systems kill jobs that print nothing for a
/// few minutes.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Returns the instant `seconds` from now, capped at 136 years to prevent overflow.
pub(super) fn deadline(seconds: u64) -> Instant {
    Instant::now() + Duration::from_secs(seconds.min(u64::from(u32::MAX)))
}

/// The delays between polls for a change that usually takes the controller a few writes.
pub(super) struct PollDelays(Backoff);

impl PollDelays {
    pub(super) fn new() -> Self {
        Self(Backoff::for_polls(POLL_INTERVAL_MAX))
    }

    /// Sleeps until the next poll is due.
    pub(super) async fn sleep(&mut self) {
        tokio::time::sleep(self.0.pause(fastrand::f64())).await;
    }
}

/// Calls `poll` until it returns a value. Returns `None` if the deadline passes first.
pub(super) async fn poll_until<T, E>(
    deadline: Instant,
    poll: impl AsyncFn() -> Result<Option<T>, E>,
) -> Result<Option<T>, E> {
    let since = Instant::now();
    let mut log = WaitLog::default();
    let mut delays = PollDelays::new();
    loop {
        let value = poll().await?;
        if value.is_some() || Instant::now() > deadline {
            return Ok(value);
        }

        if let Some(line) = log.reminder("waiting for a controller", since.elapsed()) {
            output::print_stderr(line);
        }
        delays.sleep().await;
    }
}

/// Retries `request` until the deadline, and prints its first transient error.
pub(super) async fn retry<T>(
    deadline: Instant,
    request: impl AsyncFn() -> Result<T, CliError>,
) -> Result<T, CliError> {
    let remaining = || deadline.saturating_duration_since(Instant::now());
    let is_reported = Cell::new(false);
    let report = |error: &CliError| {
        if error.is_transient() && !remaining().is_zero() && !is_reported.replace(true) {
            let error = output::table::printable(&error.to_string());
            output::print_stderr(format_args!(
                "{error}; retrying for {} s",
                remaining().as_secs()
            ));
        }
    };

    let attempt = || async { request().await.inspect_err(report) };
    Retry::for_all_of(remaining()).run(attempt).await
}

/// Decides which lines a waiting command appends to a log.
#[derive(Debug, Default)]
pub(super) struct WaitLog {
    reason: String,
    /// How long the command had waited when the last line was printed.
    printed_after: Duration,
}

impl WaitLog {
    /// Returns a line if the reason has changed or a reminder is due. An empty reason is not known
    /// yet.
    pub(super) fn line(&mut self, reason: &str, waited: Duration) -> Option<String> {
        if reason.is_empty() {
            return None;
        }
        if reason == self.reason {
            return self.reminder(reason, waited);
        }

        reason.clone_into(&mut self.reason);
        self.printed_after = waited;
        Some(reason.to_owned())
    }

    /// Returns a line if none was printed for [`SILENCE_MAX`].
    fn reminder(&mut self, reason: &str, waited: Duration) -> Option<String> {
        (waited.saturating_sub(self.printed_after) >= SILENCE_MAX).then(|| {
            self.printed_after = waited;
            format!("after {} min, still {reason}", waited.as_secs() / 60)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns after how long, and with how many polls, `poll_until` observes a change at `after`.
    async fn observe_change(after: Duration) -> (Duration, u32) {
        let started = tokio::time::Instant::now();
        let polls = Cell::new(0);
        let poll = async || {
            polls.set(polls.get() + 1);
            Ok::<_, ()>((started.elapsed() >= after).then_some(()))
        };
        assert_eq!(poll_until(deadline(60), poll).await, Ok(Some(())));
        (started.elapsed(), polls.get())
    }

    #[tokio::test(start_paused = true)]
    async fn polls_are_frequent_only_at_first() {
        let (waited, _) = observe_change(Duration::from_millis(10)).await;
        assert!(waited < Duration::from_millis(50), "{waited:?}");
        let (_, polls) = observe_change(Duration::from_secs(60)).await;
        assert!(polls <= 3 * 60, "{polls}");
    }

    #[test]
    fn wait_reason_is_printed_on_change_and_every_minute() {
        let mut log = WaitLog::default();
        for (seconds, reason, expected) in [
            (1, "", None),
            (2, "waiting for a", Some("waiting for a")),
            (61, "waiting for a", None),
            (
                62,
                "waiting for a",
                Some("after 1 min, still waiting for a"),
            ),
            (67, "waiting for a", None),
            (100, "waiting for b", Some("waiting for b")),
            (159, "waiting for b", None),
            (
                160,
                "waiting for b",
                Some("after 2 min, still waiting for b"),
            ),
        ] {
            let line = log.line(reason, Duration::from_secs(seconds));
            assert_eq!(line.as_deref(), expected, "{seconds}");
        }
    }
}

//! Polling with a deadline, and the periodic output of a waiting command.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::cli::error::CliError;
use crate::cli::output;
use crate::client::store::{Retry, Retryable as _};

/// Interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The longest that a waiting command stays silent. CI systems kill jobs that print nothing for a
/// few minutes.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Returns the instant `seconds` from now, capped at 136 years to prevent overflow.
pub(super) fn deadline(seconds: u64) -> Instant {
    Instant::now() + Duration::from_secs(seconds.min(u64::from(u32::MAX)))
}

/// Calls `poll` until it returns a value. Returns `None` if the deadline passes first.
pub(super) async fn poll_until<T, E>(
    deadline: Instant,
    poll: impl AsyncFn() -> Result<Option<T>, E>,
) -> Result<Option<T>, E> {
    let since = Instant::now();
    let mut log = WaitLog::default();
    loop {
        let value = poll().await?;
        if value.is_some() || Instant::now() > deadline {
            return Ok(value);
        }

        if let Some(line) = log.reminder("waiting for a controller", since.elapsed()) {
            output::print_stderr(line);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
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

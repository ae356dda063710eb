//! Polling with a deadline, used to wait for a controller to act.

use std::time::{Duration, Instant};

/// Interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Returns the instant `seconds` from now, capped at 136 years to prevent overflow.
pub(super) fn deadline(seconds: u64) -> Instant {
    Instant::now() + Duration::from_secs(seconds.min(u64::from(u32::MAX)))
}

/// Calls `poll` until it returns a value. Returns `None` if the deadline passes first.
pub(super) async fn poll_until<T, E>(
    deadline: Instant,
    poll: impl AsyncFn() -> Result<Option<T>, E>,
) -> Result<Option<T>, E> {
    loop {
        let value = poll().await?;
        if value.is_some() || Instant::now() > deadline {
            return Ok(value);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

//! Polling with a deadline, used to wait for a controller to act.

use std::time::{Duration, Instant};

/// Interval between polls.
const LOOK_EVERY: Duration = Duration::from_millis(300);

/// Returns the instant `seconds` from now, capped at 136 years to prevent overflow.
pub(super) fn deadline(seconds: u64) -> Instant {
    Instant::now() + Duration::from_secs(seconds.min(u64::from(u32::MAX)))
}

/// Calls `poll` until it returns a value. Returns `None` if the deadline passes first.
pub(super) async fn seen<T, E>(
    deadline: Instant,
    look: impl AsyncFn() -> Result<Option<T>, E>,
) -> Result<Option<T>, E> {
    loop {
        let seen = look().await?;
        if seen.is_some() || Instant::now() > deadline {
            return Ok(seen);
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

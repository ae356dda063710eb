//! Waits until a controller has acted, at most for as long as the caller wants.

use std::time::{Duration, Instant};

/// Pause between two looks at the server.
const LOOK_EVERY: Duration = Duration::from_millis(300);

/// Returns the moment after this many seconds. More than 136 years are cut to that, so that the sum cannot overflow.
pub(super) fn deadline(seconds: u64) -> Instant {
    Instant::now() + Duration::from_secs(seconds.min(u64::from(u32::MAX)))
}

/// Calls `look` until it returns a value. `None` if the deadline passes first.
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

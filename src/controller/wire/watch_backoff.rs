//! Exponential backoff for failed watches: short after an outage, longer if the watch is forbidden
//! or throttled.

use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use kube::core::Status;
use kube::runtime::watcher::{self, Error, Event};
use tokio::time::Instant;

use crate::apiserver::retry_after;
use crate::backoff::Backoff;

/// Initial backoff, doubled after each further failure.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// Maximum backoff. Grants may resume up to this long after an API server outage ends.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// Maximum backoff after a 403, which persists until an administrator changes a role.
const FORBIDDEN_BACKOFF_MAX: Duration = Duration::from_secs(10);

/// Backoff range after a 429 without a `Retry-After`.
const THROTTLED_BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(16));
/// A watch that reports no error for this long has recovered, even if it has no events.
const RESET_AFTER: Duration = Duration::from_secs(5);

/// Backoff state of a failing watch. There is no jitter because only one controller is active.
struct WatchBackoff {
    failed: Backoff,
    forbidden: Backoff,
    throttled: Backoff,
}

impl WatchBackoff {
    fn new() -> Self {
        Self {
            failed: Backoff::new(BACKOFF_MIN, BACKOFF_MAX),
            forbidden: Backoff::new(BACKOFF_MIN, FORBIDDEN_BACKOFF_MAX),
            throttled: Backoff::new(THROTTLED_BACKOFF.0, THROTTLED_BACKOFF.1),
        }
    }

    fn next_delay(&mut self, error: &Error) -> Duration {
        let status = status(error);
        if let Some(retry_delay) = status
            .filter(|status| status.details.is_some())
            .and_then(retry_after)
        {
            return retry_delay;
        }
        match status {
            Some(status) if status.code == 403 => self.forbidden.pause(0.5),
            Some(status) if status.code == 429 => self.throttled.pause(0.5),
            _ => self.failed.pause(0.5),
        }
    }
}

/// Returns the API server's response, if the error has one.
pub(in crate::controller) fn status(error: &Error) -> Option<&Status> {
    match error {
        Error::InitialListFailed(kube::Error::Api(status))
        | Error::WatchStartFailed(kube::Error::Api(status))
        | Error::WatchFailed(kube::Error::Api(status))
        | Error::WatchError(status) => Some(status),
        _ => None,
    }
}

/// Adds a delay after each error, which grows until an attempt succeeds.
pub(in crate::controller) fn with_backoff<K: Send>(
    events: impl Stream<Item = watcher::Result<Event<K>>> + Send,
) -> impl Stream<Item = watcher::Result<Event<K>>> + Send {
    let initial = (Box::pin(events), WatchBackoff::new(), Duration::ZERO);
    stream::unfold(initial, async |(mut events, mut backoff, delay)| {
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        let started = Instant::now();
        let event = events.next().await?;
        if started.elapsed() >= RESET_AFTER {
            backoff = WatchBackoff::new();
        }
        let delay = match &event {
            Err(error) => backoff.next_delay(error),
            // A new attempt has started but not yet succeeded, so do not reset the backoff.
            Ok(Event::Init) => Duration::ZERO,
            Ok(_) => {
                backoff = WatchBackoff::new();
                Duration::ZERO
            }
        };
        Some((event, (events, backoff, delay)))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn failed_with(code: u16) -> watcher::Result<Event<()>> {
        let mut status = json!({"code": code});
        if code == 429 {
            status["details"] = json!({"retryAfterSeconds": 7});
        }
        let status = serde_json::from_value(status).unwrap();
        Err(Error::InitialListFailed(kube::Error::Api(status)))
    }

    /// Returns the delay before each event, in milliseconds.
    async fn delays(events: Vec<watcher::Result<Event<()>>>) -> Vec<u128> {
        let mut events = std::pin::pin!(with_backoff(stream::iter(events)));
        let mut delays = Vec::new();
        let mut last = Instant::now();
        while events.next().await.is_some() {
            delays.push(last.elapsed().as_millis());
            last = Instant::now();
        }
        delays
    }

    /// Returns the delays, in milliseconds, for a watch whose attempts all fail with `code`.
    async fn after_attempts(code: u16) -> Vec<u128> {
        let attempts = (0..8).flat_map(|_| [Ok(Event::Init), failed_with(code)]);
        let all = delays(attempts.collect()).await;
        all.into_iter().step_by(2).skip(1).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn watch_backoff_depends_on_status_code() {
        let failed = after_attempts(500).await;
        assert_eq!(failed, [100, 200, 400, 800, 1000, 1000, 1000]);
        let forbidden = after_attempts(403).await;
        assert_eq!(forbidden, [100, 200, 400, 800, 1600, 3200, 6400]);
        assert_eq!(after_attempts(429).await, [7000; 7]);
        let plain = || kube::Error::Api(serde_json::from_value(json!({"code": 429})).unwrap());
        let throttled = (0..5).map(|_| Err(Error::WatchFailed(plain())));
        assert_eq!(
            delays(throttled.collect()).await,
            [0, 1000, 2000, 4000, 8000]
        );
        let success = vec![
            failed_with(500),
            failed_with(500),
            Ok(Event::InitDone),
            failed_with(500),
            Ok(Event::Init),
        ];
        assert_eq!(delays(success).await, [0, 100, 200, 0, 100]);
    }
}

//! Exponential backoff for failed watches: short after an outage, longer if the watch is forbidden,
//! and never shorter than the server's `Retry-After`.

use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use kube::core::Status;
use kube::runtime::watcher::{self, Error, Event};

use crate::apiserver::retry_after;
use crate::backoff::Backoff;

/// Initial backoff, doubled after each further failure.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Maximum backoff. Grants may resume up to this long after an API server outage ends.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Maximum backoff after a 403, which persists until an operator changes a role.
const FORBIDDEN_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Backoff state of a failing watch. There is no jitter because only one controller is active.
struct Pauses {
    failed: Backoff,
    forbidden: Backoff,
}

impl Pauses {
    fn new() -> Self {
        Self {
            failed: Backoff::new(PAUSE_MIN, PAUSE_MAX),
            forbidden: Backoff::new(PAUSE_MIN, FORBIDDEN_PAUSE_MAX),
        }
    }

    fn after(&mut self, error: &Error) -> Duration {
        let status = status(error);
        if let Some(asked) = status.and_then(retry_after) {
            return asked;
        }
        match status {
            Some(status) if status.code == 403 => self.forbidden.pause(0.5),
            _ => self.failed.pause(0.5),
        }
    }
}

fn status(error: &Error) -> Option<&Status> {
    match error {
        Error::InitialListFailed(kube::Error::Api(status))
        | Error::WatchStartFailed(kube::Error::Api(status))
        | Error::WatchFailed(kube::Error::Api(status))
        | Error::WatchError(status) => Some(status),
        _ => None,
    }
}

/// Adds a delay after each error, which grows until an attempt succeeds. kube's own backoff resets
/// at the start of every attempt.
pub(super) fn paced<K: Send>(
    events: impl Stream<Item = watcher::Result<Event<K>>> + Send,
) -> impl Stream<Item = watcher::Result<Event<K>>> + Send {
    let begin = (Box::pin(events), Pauses::new(), Duration::ZERO);
    stream::unfold(begin, async |(mut events, mut pauses, pause)| {
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        let event = events.next().await?;
        let pause = match &event {
            Err(error) => pauses.after(error),
            // A new attempt has started but not yet succeeded, so do not reset the backoff.
            Ok(Event::Init) => Duration::ZERO,
            Ok(_) => {
                pauses = Pauses::new();
                Duration::ZERO
            }
        };
        Some((event, (events, pauses, pause)))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::time::Instant;

    use super::*;

    fn answered(code: u16) -> watcher::Result<Event<()>> {
        let status = json!({"code": code, "details": {"retryAfterSeconds": 7}});
        let status = serde_json::from_value(status).unwrap();
        Err(Error::InitialListFailed(kube::Error::Api(status)))
    }

    /// Returns the delay before each event, in milliseconds.
    async fn pauses(events: Vec<watcher::Result<Event<()>>>) -> Vec<u128> {
        let mut events = std::pin::pin!(paced(stream::iter(events)));
        let mut pauses = Vec::new();
        let mut last = Instant::now();
        while events.next().await.is_some() {
            pauses.push(last.elapsed().as_millis());
            last = Instant::now();
        }
        pauses
    }

    /// Returns the delays, in milliseconds, for a watch whose attempts all fail with `code`.
    async fn after_attempts(code: u16) -> Vec<u128> {
        let attempts = (0..8).flat_map(|_| [Ok(Event::Init), answered(code)]);
        let all = pauses(attempts.collect()).await;
        all.into_iter().step_by(2).skip(1).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_watch_is_tried_again_within_a_second_unless_refused() {
        let failed = after_attempts(500).await;
        assert_eq!(failed, [100, 200, 400, 800, 1000, 1000, 1000]);
        let forbidden = after_attempts(403).await;
        assert_eq!(forbidden, [100, 200, 400, 800, 1600, 3200, 6400]);
        assert_eq!(after_attempts(429).await, [7000; 7]);
        let success = vec![
            answered(500),
            answered(500),
            Ok(Event::InitDone),
            answered(500),
            Ok(Event::Init),
        ];
        assert_eq!(pauses(success).await, [0, 100, 200, 0, 100]);
    }
}

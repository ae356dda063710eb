//! Polls a condition until a deadline.

use std::path::Path;
use std::time::Duration;

use crate::error::{Error, Result};

/// The polling interval of [`until`].
const POLL: Duration = Duration::from_millis(50);

/// The error returned when [`eventually`] times out.
#[derive(Debug, thiserror::Error)]
#[error("timed out after {timeout:?} waiting for {what}")]
pub struct TimedOut {
    what: String,
    timeout: Duration,
}

/// Calls `attempt` until it returns a value, and sleeps for `interval` between attempts.
///
/// # Errors
/// When `timeout` elapses, even if an attempt is hanging. `what` describes the awaited condition in the message.
pub async fn eventually<T, F>(
    what: &str,
    timeout: Duration,
    interval: Duration,
    mut attempt: impl FnMut() -> F,
) -> Result<T, TimedOut>
where
    // Not `AsyncFnMut`: tests wait inside spawned tasks, and the compiler could not prove that the future is `Send`.
    F: Future<Output = Option<T>>,
{
    let attempts = async {
        loop {
            if let Some(value) = attempt().await {
                return value;
            }
            tokio::time::sleep(interval).await;
        }
    };
    let result = tokio::time::timeout(timeout, attempts).await;
    result.map_err(|_| TimedOut {
        what: what.to_owned(),
        timeout,
    })
}

/// Waits until `condition` returns true or an error. On timeout, the error points to the log directory.
pub(crate) async fn until<F>(
    what: &str,
    timeout: Duration,
    logs: &Path,
    condition: impl Fn() -> F,
) -> Result<()>
where
    F: Future<Output = Result<bool>>,
{
    let attempt = || async { condition().await.map(|it| it.then_some(())).transpose() };
    let result = eventually(what, timeout, POLL, attempt).await;
    result.map_err(|_| Error::Deadline {
        what: what.to_owned(),
        seconds: timeout.as_secs(),
        directory: logs.to_owned(),
    })?
}

//! Retries for the requests that no claim's state machine sends. Shared by the SDK and the CLI.
//!
//! A retried write must be safe to repeat after a lost response: it has a fixed name or a
//! precondition. `tests/sdk-sim/src/sweep` fails each request of each operation once.

use std::time::Duration;

use tokio::time::Instant;

use super::{DENIAL_DELAY, Priority, RequestPermit, ServerStartup, Store, StoreError, limiter};
use crate::data::{Backoff, Denial};

/// How long a request is retried by default, which outlasts the restart of an API server.
pub(crate) const RETRY_WINDOW: Duration = Duration::from_secs(30);
/// The window of a caller with a shorter timeout, which covers one `Retry-After` of a second.
const RETRY_WINDOW_MIN: Duration = Duration::from_secs(2);
/// The time that any request gets for its response, which covers a write of three seconds.
pub const RESPONSE_TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// The delays between attempts.
pub(crate) const RETRY_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// An error after which a retry may succeed.
pub trait Retryable {
    /// Returns the minimum delay before a retry, or `None` if the error is final.
    fn retry_after(&self) -> Option<Duration>;

    /// Returns whether a retry may succeed.
    fn is_transient(&self) -> bool {
        self.retry_after().is_some()
    }

    /// Returns whether the server is out of reach or failing.
    fn is_outage(&self) -> bool;

    /// Returns whether the server denied a request of an authenticated caller. Rejected credentials
    /// have had their refresh, and a retry would run the credential plugin again.
    fn is_denial(&self) -> bool;
}

impl Retryable for StoreError {
    fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Busy { pause, .. } | Self::Unavailable { pause, .. } => Some(*pause),
            Self::Unknown(_) | Self::NoCredentials(_) | Self::Queued => Some(Duration::ZERO),
            Self::Exists(_)
            | Self::NotFound(_)
            | Self::Refused(_)
            | Self::Invalid(_)
            | Self::Forbidden(_) => None,
        }
    }

    fn is_outage(&self) -> bool {
        StoreError::is_outage(self)
    }

    fn is_denial(&self) -> bool {
        matches!(self, Self::Forbidden(denied) if denied.denial != Denial::Unauthenticated)
    }
}

/// A retry policy: the time from the first attempt in which further ones may start.
#[derive(Clone, Copy, Debug)]
pub struct Retry {
    window: Duration,
    priority: Priority,
    deadline: CallerDeadline,
}

/// When the caller's timeout expires, which ends the wait for a [`RequestPermit`].
#[derive(Clone, Copy, Debug)]
enum CallerDeadline {
    Never,
    At(Instant),
    Expired,
}

impl CallerDeadline {
    fn after(timeout: Duration) -> Self {
        Instant::now()
            .checked_add(timeout)
            .map_or(Self::Never, Self::At)
    }

    fn left(self) -> Duration {
        match self {
            Self::Never => Duration::MAX,
            Self::At(deadline) => deadline.saturating_duration_since(Instant::now()),
            Self::Expired => Duration::ZERO,
        }
    }
}

impl Retry {
    /// For a caller without a timeout.
    pub const DEFAULT: Self = Self::with_window(RETRY_WINDOW).without_deadline();
    /// For a caller that tries once, or that can continue without the response.
    pub const SHORT: Self = Self::with_window(RETRY_WINDOW_MIN);
    /// For the explanation of an error, which must not delay it noticeably.
    pub const IMMEDIATE: Self = Self::with_window(Duration::from_millis(300));

    const fn with_window(window: Duration) -> Self {
        Self {
            window,
            priority: Priority::Ordinary,
            deadline: CallerDeadline::Expired,
        }
    }

    /// Returns this policy for a caller that waits for a permit indefinitely.
    pub(crate) const fn without_deadline(self) -> Self {
        Self {
            deadline: CallerDeadline::Never,
            ..self
        }
    }

    /// Returns this policy for a request with another priority.
    pub(crate) const fn with_priority(self, priority: Priority) -> Self {
        Self { priority, ..self }
    }

    /// Returns the policy for a caller with this much of its timeout left.
    pub fn within(timeout: Option<Duration>) -> Self {
        timeout.map_or(Self::DEFAULT, |timeout| Self {
            window: timeout.clamp(RETRY_WINDOW_MIN, RETRY_WINDOW),
            ..Self::for_all_of(timeout)
        })
    }

    /// Like [`Retry::within`], for a wait that must outlast an outage.
    pub fn for_all_of(timeout: Duration) -> Self {
        Self {
            deadline: CallerDeadline::after(timeout),
            ..Self::with_window(timeout.max(RETRY_WINDOW_MIN))
        }
    }

    /// Returns the time from the first attempt in which further ones may start.
    pub(crate) fn window(self) -> Duration {
        self.window
    }

    /// Returns how long a request may wait behind the client's other requests.
    pub(crate) fn queue_timeout(self) -> Duration {
        self.deadline.left().max(RESPONSE_TIMEOUT_MIN)
    }

    /// Calls `request` until it has a final result, or the window has passed.
    pub async fn run<T, E: Retryable, F>(self, request: impl FnMut() -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        self.run_with(&ServerStartup::default(), request).await
    }

    /// Like [`Retry::run`], for a request that shares `startup` with earlier or later ones.
    pub async fn run_with<T, E: Retryable, F>(
        self,
        startup: &ServerStartup,
        mut request: impl FnMut() -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        let started = Instant::now();
        let mut backoff = RETRY_BACKOFF;
        let mut is_first_attempt = true;

        loop {
            let result = request().await;
            startup.observe(&result);
            let error = match result {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };

            let delay = if let Some(retry_after) = error.retry_after() {
                backoff.pause(fastrand::f64()).max(retry_after)
            } else if error.is_denial() && startup.is_starting() {
                DENIAL_DELAY
            } else {
                return Err(error);
            };

            let mut elapsed = started.elapsed();
            // A slow server must not use up a short window with its first response.
            if is_first_attempt && elapsed < RESPONSE_TIMEOUT_MIN {
                elapsed = Duration::ZERO;
            }
            if elapsed + delay > self.window {
                return Err(error);
            }

            is_first_attempt = false;
            tokio::time::sleep(delay).await;
        }
    }

    /// Like [`Retry::run`], with one permit of the store's limiter, and a timeout for each attempt.
    pub async fn send<T, F>(
        self,
        store: &dyn Store,
        mut request: impl FnMut() -> F,
    ) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let started = Instant::now();
        let permit = tokio::time::timeout(
            self.queue_timeout(),
            RequestPermit::acquire(store, self.priority),
        )
        .await
        .map_err(|_| limiter::queue_error(store))?;

        let retry = self.after_queueing(started.elapsed());
        let timeout = retry
            .window
            .max(RESPONSE_TIMEOUT_MIN)
            .min(store.request_timeout());
        let attempt = || permit.send(timeout, request());
        retry.run_with(store.startup(), attempt).await
    }

    /// Shortens the window as far as the wait for a permit has moved its end beyond the caller's deadline.
    fn after_queueing(self, queued: Duration) -> Self {
        let overrun = self.window.saturating_sub(self.deadline.left());
        Self {
            window: self.window.saturating_sub(overrun.min(queued)),
            ..self
        }
    }
}

/// Waits for a response. After `timeout`, the outcome of the request is unknown.
pub(crate) async fn with_timeout<T>(
    timeout: Duration,
    request: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    tokio::time::timeout(timeout, request)
        .await
        .unwrap_or_else(|_| Err(StoreError::Unknown(format!("timed out after {timeout:?}"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn retries_respect_the_timeout_and_the_requested_delay() {
        let seconds = Duration::from_secs;
        let busy = |pause| StoreError::Busy {
            why: String::new(),
            pause: seconds(pause),
        };
        for (timeout, error, attempts, elapsed) in [
            (None, StoreError::Refused(String::new()), 1, 0),
            (None, busy(4), 8, 28),
            (Some(3_600), busy(4), 8, 28),
            (Some(10), busy(4), 3, 8),
            (Some(0), busy(4), 1, 0),
        ] {
            let started = Instant::now();
            let mut count = 0;
            let result = Retry::within(timeout.map(seconds)).run(|| {
                count += 1;
                std::future::ready(Err::<(), _>(error.clone()))
            });
            assert_eq!(result.await, Err(error));
            assert_eq!((count, started.elapsed().as_secs()), (attempts, elapsed));
        }
    }
}

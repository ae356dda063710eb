//! Errors from acquiring slots, releasing them and running a body.
//!
//! A message names the request and the cause, including the usage and holders of each limit if they
//! are readable. If the user can fix the problem, the message explains how. Text that another user
//! may have written is escaped, line breaks included.

use std::io;
use std::time::Duration;

use super::printable::printable;
use super::{Advice, DeniedRequest, Loss, advice};

/// The error returned by a blocking wait on a client's I/O thread, which would deadlock.
///
/// ```
/// use sluice::client::{AcquireError, Client, Wait as _};
///
/// let client = Client::embedded([("matlab", 2)])?;
/// match client.concurrency("matlab").acquire().wait() {
///     Err(AcquireError::WouldDeadlock(error)) => eprintln!("{error}"),
///     acquired => drop(acquired?),
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot block on a client's I/O thread, which would wait for itself; await the future, or wait on another thread"
)]
#[non_exhaustive]
pub struct WouldDeadlock;

/// An error acquiring slots.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// use sluice::client::AcquireError;
///
/// match client.concurrency("matlab").acquire().await {
///     Ok(slots) => drop(slots),
///     Err(AcquireError::Timeout { detail, .. }) => println!("later: {detail}"),
///     Err(error) if error.is_retryable() => println!("try again: {error}"),
///     Err(error) => return Err(std::io::Error::from(error).into()),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AcquireError {
    /// The request was not granted in time.
    #[error("{request} was not granted within {}: {}", seconds(*.waited), printable(.detail))]
    #[non_exhaustive]
    Timeout {
        /// A summary of the request.
        request: String,
        /// How long the request waited.
        waited: Duration,
        /// A description of what blocked the request.
        detail: String,
    },
    /// A limit or lock does not exist.
    #[error("{request}: {}{}", printable(.detail), advice::if_missing(*.advice))]
    #[non_exhaustive]
    Missing {
        /// A summary of the request.
        request: String,
        /// A description of the missing object.
        detail: String,
        /// The change to the request that can make it succeed, if one is known.
        advice: Option<Advice>,
    },
    /// The controller can never grant this request.
    #[error("{request} was denied ({reason}): {}", printable(.detail))]
    #[non_exhaustive]
    Denied {
        /// A summary of the request.
        request: String,
        /// The controller's CamelCase reason.
        reason: String,
        /// The controller's message.
        detail: String,
    },
    /// The request is invalid.
    #[error("invalid request: {}", printable(.0))]
    Invalid(String),
    /// A claim with this id already exists for a different request or user.
    #[error(
        "claim {id} belongs to another request: {}; use a different id, or repeat the original request",
        printable(.detail)
    )]
    #[non_exhaustive]
    IdConflict {
        /// The conflicting id.
        id: String,
        /// How the existing claim differs.
        detail: String,
    },
    /// The API server denied the request. [`AcquireError::denial`] returns why.
    #[error("permission denied: {}", .0.with_advice())]
    Forbidden(DeniedRequest),
    /// The server or the controller was unreachable or did not respond in time, or the login failed.
    #[error("failed to acquire: {0}")]
    Unavailable(String),
    /// The caller's [`CancellationToken`](crate::CancellationToken) was cancelled.
    #[error("{request}: cancelled while waiting")]
    #[non_exhaustive]
    Cancelled {
        /// A summary of the request.
        request: String,
    },
    /// The client was closed.
    #[error("the client is closed")]
    Closed,
    /// A blocking wait was attempted on a client's I/O thread.
    #[error(transparent)]
    WouldDeadlock(#[from] WouldDeadlock),
}

impl AcquireError {
    /// Returns whether retrying the same request may succeed without user intervention. True for
    /// `Timeout` and `Unavailable`.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Timeout { .. } | Self::Unavailable(_))
    }

    /// Returns the timeout of a caller that writes its own claim.
    #[doc(hidden)]
    pub fn timeout(request: String, waited: Duration, detail: String) -> Self {
        Self::Timeout {
            request,
            waited,
            detail,
        }
    }

    /// Returns the error of a caller that cancels its own wait.
    #[doc(hidden)]
    pub fn cancelled(request: String) -> Self {
        Self::Cancelled { request }
    }

    /// Adds the time that the request had spent before this attempt to a timeout.
    #[doc(hidden)]
    pub fn after_waiting(mut self, spent: Duration) -> Self {
        if let Self::Timeout { waited, .. } = &mut self {
            *waited = waited.saturating_add(spent);
        }
        self
    }
}

impl From<AcquireError> for io::Error {
    fn from(error: AcquireError) -> Self {
        let kind = match &error {
            AcquireError::Timeout { .. } => io::ErrorKind::TimedOut,
            AcquireError::Missing { .. } => io::ErrorKind::NotFound,
            AcquireError::Denied { .. } | AcquireError::Invalid(_) => io::ErrorKind::InvalidInput,
            AcquireError::IdConflict { .. } => io::ErrorKind::AlreadyExists,
            AcquireError::Forbidden(_) => io::ErrorKind::PermissionDenied,
            AcquireError::Unavailable(_) => io::ErrorKind::NotConnected,
            AcquireError::Cancelled { .. } => io::ErrorKind::Interrupted,
            AcquireError::Closed => io::ErrorKind::BrokenPipe,
            AcquireError::WouldDeadlock(_) => io::ErrorKind::Deadlock,
        };
        Self::new(kind, error)
    }
}

/// An error acquiring slots without waiting.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// use sluice::client::TryAcquireError;
///
/// let all = client.concurrency("matlab").occupy(2).acquire().await?;
/// let full = client.concurrency("matlab").try_acquire().await;
/// assert!(matches!(full, Err(TryAcquireError::Full { .. })));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TryAcquireError {
    /// The slots are in use.
    #[error("{request} is not free: {}", printable(.detail))]
    #[non_exhaustive]
    Full {
        /// A summary of the request.
        request: String,
        /// A description of what blocks the request.
        detail: String,
    },
    /// The acquisition failed for another reason.
    #[error(transparent)]
    Acquire(#[from] AcquireError),
}

impl TryAcquireError {
    /// Returns the error of a caller that found the slots in use.
    #[doc(hidden)]
    pub fn full(request: String, detail: String) -> Self {
        Self::Full { request, detail }
    }
}

impl From<WouldDeadlock> for TryAcquireError {
    fn from(error: WouldDeadlock) -> Self {
        Self::Acquire(error.into())
    }
}

impl From<TryAcquireError> for io::Error {
    fn from(error: TryAcquireError) -> Self {
        match error {
            TryAcquireError::Acquire(error) => error.into(),
            full @ TryAcquireError::Full { .. } => Self::new(io::ErrorKind::WouldBlock, full),
        }
    }
}

/// An error releasing slots.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let slots = sluice::client::Client::embedded([("matlab", 2)])?.concurrency("matlab").acquire().await?;
/// use sluice::client::ReleaseError;
///
/// if let Err(ReleaseError::Lost { loss, .. }) = slots.release().await {
///     eprintln!("recent work may have been done twice: {loss}");
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReleaseError {
    /// The slots had already been lost, so there was nothing to release.
    #[error("claim {claim} was lost before it was released: {loss}")]
    #[non_exhaustive]
    Lost {
        /// Name of the claim.
        claim: String,
        /// How the slots were lost.
        loss: Loss,
    },
    /// The server did not respond for a whole lease, so the claim has expired or is about to. A
    /// pod-bound claim lasts until the pod terminates, or until the pod's next request for the same
    /// slots takes it over.
    #[error(
        "the release of claim {claim} was not acknowledged: {detail}; the slots are freed when \
         its lease expires or its pod terminates"
    )]
    #[non_exhaustive]
    Unavailable {
        /// Name of the claim.
        claim: String,
        /// The last error.
        detail: String,
    },
    /// A blocking wait was attempted on a client's I/O thread. The slots are still released, but
    /// the call did not wait for confirmation.
    #[error(transparent)]
    WouldDeadlock(#[from] WouldDeadlock),
}

impl From<ReleaseError> for io::Error {
    fn from(error: ReleaseError) -> Self {
        Self::other(error)
    }
}

impl From<Loss> for io::Error {
    fn from(loss: Loss) -> Self {
        Self::other(loss)
    }
}

/// An error from running a body while holding slots.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// use sluice::client::RunError;
///
/// let failed = client.concurrency("matlab").run(async |_| Err::<(), _>("no data")).await;
/// assert!(matches!(failed, Err(RunError::Body("no data"))));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RunError<E> {
    /// The slots were not acquired, so the body did not start.
    #[error(transparent)]
    Acquire(#[from] AcquireError),
    /// The body was cancelled because its slots were lost.
    #[error("cancelled: {0}")]
    Lost(Loss),
    /// The body returned an error.
    ///
    /// The message includes the causes of an `anyhow` or `eyre` error. `source` cannot return the
    /// error, which may have any type, so match on this variant to downcast it or to walk its causes.
    #[error("{0:#}")]
    Body(E),
}

impl<E> From<WouldDeadlock> for RunError<E> {
    fn from(error: WouldDeadlock) -> Self {
        Self::Acquire(error.into())
    }
}

/// Formats a duration as human-readable seconds.
pub(crate) fn seconds(duration: Duration) -> String {
    if duration.subsec_millis() == 0 {
        format!("{} s", duration.as_secs())
    } else {
        format!("{:.1} s", duration.as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn body_error_is_displayed_with_its_causes() {
        /// Like `anyhow::Error`, this prints its causes only in the alternate form.
        struct Context;

        impl std::fmt::Display for Context {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(if f.alternate() {
                    "context: cause"
                } else {
                    "context"
                })
            }
        }

        assert_eq!(RunError::Body(Context).to_string(), "context: cause");
    }

    #[test]
    fn errors_name_the_request_and_become_io_errors() {
        let error = AcquireError::Timeout {
            request: "gpu=2".to_owned(),
            waited: Duration::from_millis(1500),
            detail: "limit gpu: 3 of 3 slots are held, by pod a".to_owned(),
        };
        assert!(error.is_retryable());
        assert_eq!(
            error.to_string(),
            "gpu=2 was not granted within 1.5 s: limit gpu: 3 of 3 slots are held, by pod a"
        );
        let error = io::Error::from(error);
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert!(!AcquireError::Closed.is_retryable());
        let full = TryAcquireError::Full {
            request: "lock a".to_owned(),
            detail: "held by pod b".to_owned(),
        };
        assert_eq!(full.to_string(), "lock a is not free: held by pod b");
    }
}

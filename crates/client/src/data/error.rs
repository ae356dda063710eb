//! The errors of the SDK: why there is no connection, why slots were not acquired or not released, and why a body did
//! not finish.
//!
//! A message says what was asked for and why that failed: how much of which limit is held, and by whom if that may be
//! read. If a person can do something about it, the message says what.

use std::io;
use std::time::Duration;

use super::Loss;

/// This thread does the I/O of a client, so it would wait for itself.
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
    "this thread does the I/O of a client and would wait for itself: await the future, or wait on another thread"
)]
#[non_exhaustive]
pub struct WouldDeadlock;

/// Why slots were not acquired.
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
    #[error("{request} was not granted within {}: {detail}", seconds(*.waited))]
    Timeout {
        /// What was asked for.
        request: String,
        /// For how long the request waited.
        waited: Duration,
        /// What blocked the request.
        detail: String,
    },
    /// A limit or lock does not exist.
    #[error("{request}: {detail}")]
    Missing {
        /// What was asked for.
        request: String,
        /// What does not exist.
        detail: String,
    },
    /// The controller can never grant the request as it is.
    #[error("{request} was denied ({reason}): {detail}")]
    Denied {
        /// What was asked for.
        request: String,
        /// The controller's reason, in one word.
        reason: String,
        /// What blocks the request.
        detail: String,
    },
    /// The request is not valid.
    #[error("invalid request: {0}")]
    Invalid(String),
    /// A claim with this id exists, and it is another request or belongs to another user.
    #[error("claim {id} belongs to another request: {detail}; use another id, or ask for the same")]
    IdConflict {
        /// The id.
        id: String,
        /// What differs.
        detail: String,
    },
    /// The server does not allow this user to do it.
    #[error("the API server does not allow it: {0}")]
    Forbidden(String),
    /// The server or the controller could not be reached, or did not answer in time.
    #[error("not acquired: {0}")]
    Unavailable(String),
    /// The caller's [`CancellationToken`](crate::CancellationToken) was cancelled.
    #[error("{request}: cancelled while it waited")]
    Cancelled {
        /// What was asked for.
        request: String,
    },
    /// The client was closed.
    #[error("the client is closed: it acquires nothing any more")]
    Closed,
    /// The thread that does the client's I/O may not wait for the client.
    #[error(transparent)]
    WouldDeadlock(#[from] WouldDeadlock),
}

impl AcquireError {
    /// Whether the same request may succeed later without a person changing anything: after `Timeout` and `Unavailable`.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Timeout { .. } | Self::Unavailable(_))
    }

    /// Returns whether the API server rejected the credentials (401) rather than the operation
    /// (403).
    ///
    /// [`Self::Forbidden`] covers both and ends with the server's message, which for a 401 is
    /// always `Unauthorized`.
    #[doc(hidden)]
    pub fn is_unauthenticated(&self) -> bool {
        matches!(self, Self::Forbidden(message) if message.ends_with("Unauthorized"))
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

/// Why slots were not granted immediately.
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
    /// The slots are taken.
    #[error("{request} is not free: {detail}")]
    Full {
        /// What was asked for.
        request: String,
        /// What blocks the request.
        detail: String,
    },
    /// The acquisition failed for another reason.
    #[error(transparent)]
    Acquire(#[from] AcquireError),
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

/// Why a release was not confirmed.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let slots = sluice::client::Client::embedded([("matlab", 2)])?.concurrency("matlab").acquire().await?;
/// use sluice::client::ReleaseError;
///
/// if let Err(ReleaseError::Lost { loss, .. }) = slots.release().await {
///     eprintln!("whatever was done lately may have been done twice: {loss}");
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReleaseError {
    /// The slots were lost before, so there was nothing to release.
    #[error("claim {claim} was lost before it was released: {loss}")]
    Lost {
        /// Name of the claim.
        claim: String,
        /// How the slots were lost.
        loss: Loss,
    },
    /// The server did not answer for a whole lease: the claim has expired, or is about to. A claim that lives as long
    /// as a pod ends with that pod, or the next request for the same slots in the pod takes it over.
    #[error(
        "the release of claim {claim} was not acknowledged: {detail}; it ends by itself, with its lease or its pod"
    )]
    Unavailable {
        /// Name of the claim.
        claim: String,
        /// The last error.
        detail: String,
    },
    /// The thread that does the client's I/O may not wait for the client. The slots are released, but the call did not
    /// wait for that.
    #[error(transparent)]
    WouldDeadlock(#[from] WouldDeadlock),
}

impl From<ReleaseError> for io::Error {
    fn from(error: ReleaseError) -> Self {
        Self::other(error)
    }
}

/// Why a body did not finish, or with which error it ended.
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
    /// The body was cancelled, because its slots were lost.
    #[error("cancelled: {0}")]
    Lost(Loss),
    /// The body ended with an error of its own.
    #[error("{0}")]
    Body(E),
}

impl<E> From<WouldDeadlock> for RunError<E> {
    fn from(error: WouldDeadlock) -> Self {
        Self::Acquire(error.into())
    }
}

/// Writes a duration for people to read.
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
    }
}

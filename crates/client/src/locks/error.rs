//! Lock manager errors.

use crate::data::printable::printable;
use crate::data::{AcquireError, WouldDeadlock};
use crate::store::StoreError;

/// An error returned by a [`LockManager`](crate::LockManager).
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// use sluice::client::{LockError, LockManager as _};
///
/// match client.lock_manager().release("report", "run-7").await {
///     Err(LockError::NotHolder { held_by: None, .. }) => println!("the lock is free"),
///     Err(LockError::NotHolder { detail, .. }) => println!("not the holder: {detail}"),
///     other => other?,
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// The given holder does not hold the lock. Nothing was changed.
    #[error("lock {} is not held by {}: {detail}", printable(.key), printable(.holder))]
    #[non_exhaustive]
    NotHolder {
        /// The key of the lock.
        key: String,
        /// The holder that was passed to the call.
        holder: String,
        /// A human-readable explanation.
        detail: String,
        /// The current holder, such as `claim build-7`. `None` if the lock is free or could not be
        /// read.
        held_by: Option<String>,
    },
    /// The request was denied, or the server could not be reached.
    #[error("lock {}: {error}", printable(.key))]
    #[non_exhaustive]
    Acquire {
        /// The key of the lock.
        key: String,
        /// The underlying error.
        error: AcquireError,
    },
    /// The state of the lock could not be determined.
    #[error("failed to determine the state of lock {}: {detail}", printable(.key))]
    #[non_exhaustive]
    Unknown {
        /// The key of the lock.
        key: String,
        /// The cause of the failure.
        detail: String,
    },
    /// The release was sent, but the controller has not freed the lock in time.
    #[error(
        "failed to release lock {}: it is still held, and is freed when a controller processes the release; \
         run `sluice check` for details",
        printable(.key)
    )]
    #[non_exhaustive]
    StillHeld {
        /// The key of the lock.
        key: String,
    },
    /// The call was made on a client's I/O thread and would have deadlocked.
    #[error(transparent)]
    WouldDeadlock(#[from] WouldDeadlock),
}

/// Returns a [`LockError::Unknown`] for this key.
pub(super) fn unknown(key: &str, detail: impl ToString) -> LockError {
    LockError::Unknown {
        key: key.to_owned(),
        detail: detail.to_string(),
    }
}

/// Converts the error of a request about this key. Only an outage leaves the cause open.
pub(super) fn read_failed(key: &str, error: StoreError) -> LockError {
    match error.clone().for_request("failed to read its state") {
        AcquireError::Unavailable(_) => unknown(key, error),
        error => LockError::Acquire {
            key: key.to_owned(),
            error,
        },
    }
}

//! The state of a holder's lease, and the ways in which it can be lost.

use std::fmt;

use super::printable::printable;

/// The state of a lease, as far as its holder knows.
///
/// ```
/// # use sluice::client::{Client, Wait as _};
/// # let slots = Client::embedded([("matlab", 2)])?.concurrency("matlab").acquire().wait()?;
/// if slots.state() == sluice::client::LeaseState::Suspect {
///     println!("not starting new work");
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseState {
    /// The slots are held.
    Held,
    /// The slots are held, but renewals are failing. Do not start new work.
    Suspect,
    /// The slots are permanently lost.
    Lost,
}

/// The reason why slots were lost.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// # let slots = client.concurrency("matlab").acquire().await?;
/// client.close(std::time::Duration::ZERO).await;      // does not wait for guards
/// assert_eq!(slots.lost().await, sluice::client::Loss::Closed);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Loss {
    /// No renewal was acknowledged within the lease duration. For a pod-bound claim: no read of the
    /// claim succeeded within that time. [`Slots::renewal_error`](crate::Slots::renewal_error) returns why.
    Expired,
    /// The controller revoked the slots, for the given reason.
    Revoked(String),
    /// Another process, or a later acquisition in this process, took over the claim by its id.
    Adopted,
    /// The claim was deleted.
    Gone,
    /// Another process released the claim.
    ReleasedByAnother,
    /// The client was closed, or the scope that owned the slots ended.
    Closed,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Expired => {
                f.write_str("lease expired: no renewal or read of the claim succeeded in time")
            }
            Self::Revoked(reason) => write!(f, "revoked by the controller: {}", printable(reason)),
            Self::Adopted => {
                f.write_str("the claim was taken over by another acquisition with the same id")
            }
            Self::Gone => f.write_str("the claim was deleted"),
            Self::ReleasedByAnother => f.write_str("another process released the claim"),
            Self::Closed => f.write_str("the client was closed or the scope has ended"),
        }
    }
}

impl std::error::Error for Loss {}

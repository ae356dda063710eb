//! Waits for the grant of a hold: a claim that ends at `spec.renew.until`, and that no client renews.
//!
//! The claim is created with an end time that has already passed, and `sluice hold` *confirms* the grant by
//! writing the real one. If the command dies first, the controller therefore revokes the grant after 15 s.
//! Another command with the same `--id` may confirm it too, so the client never takes a hold over, and
//! releases one only while it is unconfirmed.

use std::time::Duration;

use crate::acquire::full_if_timed_out;
use crate::data::{AcquireError, TryAcquireError};
use crate::request::Request;
use crate::store::ClaimAt;

impl Request {
    /// Creates the hold `name`, and returns it once it is granted. Dropping the future withdraws it.
    ///
    /// # Errors
    ///
    /// Fails like [`Request::acquire`], or like [`Request::try_acquire`] if the timeout is zero.
    #[doc(hidden)]
    pub async fn hold(mut self, name: &str) -> Result<ClaimAt, TryAcquireError> {
        self.draft.is_hold = true;
        let granted = match self.draft.timeout {
            Some(Duration::ZERO) => self.id(name).acquire().await.map_err(full_if_timed_out)?,
            _ => self.id(name).acquire().await?,
        };

        let claim = granted.detach().map_err(|_| {
            AcquireError::Invalid(format!("hold {name} requests no limit and no lock"))
        })?;
        Ok(ClaimAt {
            name: claim.name,
            uid: claim.uid,
            session: claim.session,
        })
    }
}

//! Takeover of a claim by a later acquisition with the same ID in the same client.
//!
//! The previous guard reports a loss immediately. Its task keeps renewing the claim until the
//! application drops that guard, or for at most one lease, by which time a holder in another
//! process would have stopped too. Tested by `tests/sdk_shared/acquiring.rs`.

use std::sync::Arc;
use std::time::Duration;

use super::{HolderState, Intent};
use crate::data::Loss;

/// A pending takeover. If it is dropped before the previous acquisition finishes, that acquisition
/// releases its claim as usual.
pub(crate) struct Successor {
    previous: Arc<HolderState>,
}

impl Successor {
    /// Starts a takeover, and notifies the previous guard that its slots are lost.
    pub(crate) fn displace(previous: &Arc<HolderState>) -> Self {
        {
            let successors = &mut previous.state().successors;
            *successors = successors.saturating_add(1);
        }

        previous.notify_lost(Loss::Adopted);
        Self {
            previous: Arc::clone(previous),
        }
    }

    /// Waits until the previous holder has stopped using the slots, then makes its task yield the
    /// claim.
    pub(crate) async fn wait_for_predecessor(&self) {
        let lease = self
            .previous
            .lease(|lease, _| lease.was_valid().then(|| lease.duration()));
        let mut left = self.previous.state().given_up.watch();
        let is_left = left.wait_for(|left| *left);
        // An acquisition that is still waiting has no guard, so its timeout is zero.
        let _ = tokio::time::timeout(lease.flatten().unwrap_or(Duration::ZERO), is_left).await;
        self.previous.set_intent(Intent::Yield);
    }
}

impl Drop for Successor {
    fn drop(&mut self) {
        let successors = &mut self.previous.state().successors;
        *successors = successors.saturating_sub(1);
    }
}

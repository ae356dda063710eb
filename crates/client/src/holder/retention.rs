//! Protection of work that outlives its lease: decides whether an expired claim is still renewed.
//!
//! The controller may not have freed the slots of an expired lease, for example after an outage of
//! the API server. Renewing that claim keeps the next holder out while the work may be running. The
//! guard reports the loss regardless. Tested by `tests/sdk-sim/tests/requests/losses.rs`.

use std::sync::{Arc, Weak};

use super::{HolderState, Intent};

/// How long a guard's claim is renewed after its lease has expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Retention {
    /// Until the guard has reported the loss to the application.
    #[default]
    UntilReported,
    /// Until the guard is released, for a block that may be unable to stop.
    UntilReleased,
    /// The claim is left to expire.
    Never,
}

impl HolderState {
    /// Sets how long the claim is renewed after its lease has expired.
    pub(crate) fn set_retention(&self, retention: Retention) {
        self.state().retention = retention;
    }

    /// Records that the guard has returned its loss to the application.
    pub(crate) fn mark_loss_reported(&self) {
        self.state().is_loss_reported = true;
    }

    /// Returns whether a guard of this claim needs it to be renewed after an expiry.
    pub(crate) fn needs_protection(self: &Arc<Self>) -> bool {
        self.guards().iter().any(|guard| {
            let state = guard.state();
            match state.retention {
                Retention::UntilReported => !state.is_loss_reported,
                Retention::UntilReleased => true,
                Retention::Never => false,
            }
        })
    }

    /// Releases the guards of this expired claim whose application knows of the loss, which an event
    /// listener does even if the guard has not reported it.
    pub(crate) fn release_known_losses(self: &Arc<Self>, has_listener: bool) {
        for guard in self.guards() {
            let state = guard.state();
            let is_known = state.is_loss_reported || has_listener;
            let is_open_block = state.retention == Retention::UntilReleased;
            drop(state);

            if is_known && !is_open_block {
                guard.set_intent(Intent::Release);
            }
        }
    }

    /// Returns the application's guards of this claim. A pooled claim has one for each current use.
    fn guards(self: &Arc<Self>) -> Vec<Arc<Self>> {
        if !self.is_pooled {
            return vec![Arc::clone(self)];
        }
        let state = self.state();
        state.users.iter().filter_map(Weak::upgrade).collect()
    }
}

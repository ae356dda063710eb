//! The task's side of `on_loss(Continue)`: tracks whether running work is counted, and logs each
//! transition once.

use tracing::warn;

use crate::data::{AcquireError, Plan};
use crate::store::ClaimVersion;

/// Whether running work is counted by its limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Its lease is valid.
    Counted,
    /// Its lease has expired, but the claim may still be granted.
    Overdue,
    /// Its claim has expired, and a new one is waiting.
    Queued,
    /// The attempt to queue a new claim failed, and is being retried.
    Failing,
}

impl Stage {
    /// Moves to `next`, and logs the transition if there is one.
    pub(super) fn enter(&mut self, next: Self, plan: &Plan) {
        let message = match (std::mem::replace(self, next), next) {
            (Self::Counted, Self::Overdue) => {
                "the lease has expired; the work continues, and renewals are retried"
            }
            (Self::Counted | Self::Overdue, Self::Queued) => {
                "the claim has expired; the work continues uncounted until the request is granted again"
            }
            (Self::Overdue | Self::Queued | Self::Failing, Self::Counted) => {
                "the slots are held again"
            }
            _ => return,
        };
        warn!(target: "sluice::client", outage = ?next, "{}: {message}", plan.summary);
    }

    /// Records that queueing the request again failed.
    pub(super) fn fail(&mut self, error: &AcquireError) {
        if std::mem::replace(self, Self::Failing) != Self::Failing {
            warn!(
                target: "sluice::client", outage = ?Self::Failing,
                "failed to queue the request again: {error}; the work continues uncounted, and the request is retried"
            );
        }
    }
}

/// Returns the error for a grant whose work must not continue without it.
pub(super) fn reject_names(claim: &ClaimVersion, plan: &Plan) -> Option<AcquireError> {
    let mut grants = claim.status.grants.iter();
    let named = grants.find(|it| !it.slot_names.is_empty())?;
    Some(AcquireError::Invalid(format!(
        "{}: limit {} has slot names, so the work cannot continue after a loss: another holder would receive the same \
         name; remove the on-loss option, or use a longer lease",
        plan.summary, named.key
    )))
}

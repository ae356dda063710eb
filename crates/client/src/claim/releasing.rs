//! The `Releasing` state of [`ClaimLifecycle`](super::lifecycle::ClaimLifecycle): retries the
//! release until the server confirms it or the lease expires. No I/O.

use std::time::Duration;

use super::countdown::Countdown;
use super::events::{EventContext, StoreCall, StoreResponse, UnconfirmedRelease};
use crate::data::{Backoff, Stamp};
use crate::holder::RenewalSequence;
use crate::store::{ClaimAt, StoreError};
use sluice_core::bounds::EXPIRY_MARGIN;

/// Minimum time for which a release is retried.
const BUDGET_MIN: Duration = Duration::from_secs(60);
/// Like [`BUDGET_MIN`], for a pod-bound claim, which never expires.
const BUDGET_POD_MIN: Duration = Duration::from_secs(3_600);
/// Initial retry backoff.
const BACKOFF_MIN: Duration = Duration::from_millis(200);
/// Maximum retry backoff.
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// What frees a claim's slots if its release is never confirmed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fallback {
    /// The lease expires.
    LeaseExpiry,
    /// The claim is pod-bound, so it lasts until its pod terminates.
    PodTermination,
}

/// How an outage affects the retries of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DuringOutage {
    /// The retries end with their budget.
    GiveUp,
    /// The budget restarts, so only a rejection ends the retries.
    KeepRetrying,
}

/// A release in progress.
#[derive(Debug)]
pub(super) struct Releasing {
    at: ClaimAt,
    /// Used to detect that a clone of this process has renewed the claim, which is then no longer
    /// ours.
    sequence: RenewalSequence,
    /// How long the release is retried.
    budget: Countdown,
    /// The delay before the next request.
    delay: Countdown,
    backoff: Backoff,
    /// Why the server rejected the release. The claim is read next, to check whether it is already
    /// finished.
    rejection: Option<String>,
}

impl Releasing {
    /// Retries until the release is confirmed or the lease expires.
    pub(super) fn until_confirmed(
        at: ClaimAt,
        sequence: RenewalSequence,
        fallback: Fallback,
        lease: Duration,
        now: Stamp,
    ) -> Self {
        let expiry = lease.mul_f64(1.0 + 1.0 / EXPIRY_MARGIN as f64);
        let minimum = match fallback {
            Fallback::LeaseExpiry => BUDGET_MIN,
            Fallback::PodTermination => BUDGET_POD_MIN,
        };
        Self::within(at, sequence, minimum.max(expiry), now)
    }

    /// Tries once, because the claim expires anyway.
    pub(super) fn once(at: ClaimAt, sequence: RenewalSequence, now: Stamp) -> Self {
        Self::within(at, sequence, Duration::ZERO, now)
    }

    fn within(at: ClaimAt, sequence: RenewalSequence, budget: Duration, now: Stamp) -> Self {
        Self {
            at,
            sequence,
            budget: Countdown::new(now, budget),
            delay: Countdown::default(),
            backoff: Backoff::new(BACKOFF_MIN, BACKOFF_MAX),
            rejection: None,
        }
    }

    /// Returns the time until the next request is due.
    pub(super) fn due_in(&self, now: Stamp) -> Duration {
        self.delay.left(now)
    }

    /// Returns the next request.
    pub(super) fn request(&self) -> StoreCall {
        match self.rejection {
            None => StoreCall::Release(self.at.clone(), self.sequence.observed()),
            Some(_) => StoreCall::Read,
        }
    }

    /// Handles a response. Returns `None` while the release is still in progress, and the last
    /// error if it could not be confirmed.
    pub(super) fn on_response(
        &mut self,
        response: Result<StoreResponse, StoreError>,
        during_outage: DuringOutage,
        cx: &EventContext,
    ) -> Option<Result<(), UnconfirmedRelease>> {
        if during_outage == DuringOutage::KeepRetrying
            && response.as_ref().is_err_and(StoreError::is_outage)
        {
            self.budget.restart(cx.now);
        }

        let last_renewal = self.sequence.observed();
        let message = match (self.rejection.take(), response) {
            (None, Ok(_) | Err(StoreError::NotFound(_)))
            | (Some(_), Ok(StoreResponse::Missing)) => {
                return Some(Ok(()));
            }
            (Some(_), Ok(StoreResponse::Found { claim, .. }))
                if claim.at() != self.at
                    || claim.is_ending()
                    || !self.sequence.observe(claim.spec.renew.seq) =>
            {
                return Some(Ok(()));
            }
            // A renewal whose response never arrived made the release's precondition fail.
            (Some(_), Ok(StoreResponse::Found { claim, .. }))
                if claim.spec.renew.seq > last_renewal =>
            {
                return None;
            }
            (
                None,
                Err(
                    StoreError::Unknown(message)
                    | StoreError::Unavailable { why: message, .. }
                    | StoreError::Busy { why: message, .. },
                ),
            )
            | (Some(message), _) => message,
            (None, Err(error)) => {
                self.rejection = Some(error.to_string());
                return None;
            }
        };

        if self.budget.left(cx.now).is_zero() {
            return Some(Err(UnconfirmedRelease(message)));
        }
        self.delay = Countdown::new(cx.now, self.backoff.pause(cx.jitter));
        None
    }
}

//! The `Releasing` state of [`ClaimLifecycle`](super::lifecycle::ClaimLifecycle): retries the
//! release until the server confirms it or the lease expires. No I/O.

use std::time::Duration;

use super::messages::{Answer, Call, Moment};
use crate::data::{Backoff, Stamp};
use crate::hold::Numbers;
use crate::store::{ClaimAt, StoreError};
use sluice_core::bounds::EXPIRY_MARGIN;

/// Minimum time for which a release is retried.
const BUDGET_MIN: Duration = Duration::from_secs(60);
/// Like [`BUDGET_MIN`], for a pod-bound claim, which never expires.
const BUDGET_POD_MIN: Duration = Duration::from_secs(3_600);
/// Initial retry backoff.
const PAUSE_MIN: Duration = Duration::from_millis(200);
/// Maximum retry backoff.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// A release in progress.
#[derive(Debug)]
pub(super) struct Releasing {
    at: ClaimAt,
    /// Used to detect that a clone of this process has renewed the claim, which is then no longer
    /// ours.
    numbers: Numbers,
    /// Start of the release, and how long it is retried.
    budget: (Stamp, Duration),
    /// Start and length of the delay before the next request.
    pause: (Stamp, Duration),
    backoff: Backoff,
    /// Why the server rejected the release. The claim is read next, to check whether it is already
    /// finished.
    refused: Option<String>,
}

impl Releasing {
    /// Retries until the release is confirmed or the lease expires. `pod` means that the claim is
    /// pod-bound.
    pub(super) fn until_known(
        at: ClaimAt,
        numbers: Numbers,
        pod: bool,
        lease: Duration,
        now: Stamp,
    ) -> Self {
        let expiry = lease.mul_f64(1.0 + 1.0 / EXPIRY_MARGIN as f64);
        let least = if pod { BUDGET_POD_MIN } else { BUDGET_MIN };
        Self::within(at, numbers, least.max(expiry), now)
    }

    /// Tries once, because the claim expires anyway.
    pub(super) fn once(at: ClaimAt, numbers: Numbers, now: Stamp) -> Self {
        Self::within(at, numbers, Duration::ZERO, now)
    }

    fn within(at: ClaimAt, numbers: Numbers, budget: Duration, now: Stamp) -> Self {
        Self {
            at,
            numbers,
            budget: (now, budget),
            pause: (now, Duration::ZERO),
            backoff: Backoff::new(PAUSE_MIN, PAUSE_MAX),
            refused: None,
        }
    }

    /// Returns the time until the next request is due.
    pub(super) fn due_in(&self, now: Stamp) -> Duration {
        let (since, pause) = self.pause;
        pause.saturating_sub(now.at_most_since(since))
    }

    /// Returns the next request.
    pub(super) fn request(&self) -> Call {
        match self.refused {
            None => Call::Release(self.at.clone(), self.numbers.shown()),
            Some(_) => Call::Read,
        }
    }

    /// Handles a response. Returns `None` while the release is still in progress, and the last
    /// error if it could not be confirmed.
    pub(super) fn answered(
        &mut self,
        answer: Result<Answer, StoreError>,
        at: &Moment,
    ) -> Option<Result<(), String>> {
        let why = match (self.refused.take(), answer) {
            (None, Ok(_) | Err(StoreError::NotFound(_))) | (Some(_), Ok(Answer::Missing)) => {
                return Some(Ok(()));
            }
            (Some(_), Ok(Answer::Found { claim, .. }))
                if claim.at() != self.at
                    || claim.is_ending()
                    || !self.numbers.show(claim.spec.renew.seq) =>
            {
                return Some(Ok(()));
            }
            (None, Err(StoreError::Unknown(why) | StoreError::Busy { why, .. }))
            | (Some(why), _) => why,
            (None, Err(error)) => {
                self.refused = Some(error.to_string());
                return None;
            }
        };
        let (since, budget) = self.budget;
        if at.now.at_most_since(since) >= budget {
            return Some(Err(why));
        }
        self.pause = (at.now, self.backoff.pause(at.roll));
        None
    }
}

//! Shared renewal: every process of a holder renews the holder's claim.
//!
//! A process that finds its holder's claim granted cannot know whether the claim's creator is still
//! running, so it holds the lock only once it has renewed the claim itself. Each process then
//! renews every third of a lease, and relies only on its own renewals. The session and the timeouts
//! of the claim stay unchanged.
//!
//! No process knows whether it is the last, so none releases the claim when it exits. The creator's
//! release at exit is conditional on its own last renewal, and fails once another process has
//! renewed. `tests/protocol-models/src/holders.rs` models this.

use std::sync::Arc;
use std::time::Duration;

use crate::data::{Clock, Loss, Stamp, lease_or_default};
use crate::holder::{lease_validity, renewal_backoff, renewal_interval, renewal_timeout};
use crate::store::{ClaimVersion, Priority, RequestPermit, Store, StoreError, with_timeout};

/// Maximum number of consecutive renewals that may conflict with those of other processes.
const CONFLICTS_MAX: usize = 16;

/// The lease that one process has secured for a shared claim.
#[derive(Clone, Copy, Debug)]
pub(super) struct SharedLease {
    /// When the last acknowledged renewal was sent.
    pub(super) since: Stamp,
    /// How long the lease is valid from then.
    pub(super) validity: Duration,
    /// The lease duration of the claim.
    pub(super) duration: Duration,
}

impl SharedLease {
    /// Returns the time until the lease expires, or zero if it has.
    pub(super) fn remaining(&self, now: Stamp) -> Duration {
        self.validity.saturating_sub(now.at_most_since(self.since))
    }
}

/// One incarnation of a holder's claim.
#[derive(Clone, Debug)]
pub(super) struct SharedClaim {
    pub(super) store: Arc<dyn Store>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) name: String,
    pub(super) uid: String,
}

impl SharedClaim {
    /// Renews the claim. Returns `None` if it is no longer granted.
    pub(super) async fn renew(&self) -> Result<Option<SharedLease>, StoreError> {
        let mut conflicts = 0;
        loop {
            let Some(claim) = self.read().await? else {
                return Ok(None);
            };

            let at = claim.at();
            let last = claim.spec.renew.seq;
            let since = self.clock.now();
            let renewal = self.store.renew(&at, last, last.saturating_add(1), None);
            match renewal.await {
                Ok(claim) => return Ok(claim.is_held().then(|| lease_of(&claim, since))),
                Err(StoreError::NotFound(_)) => return Ok(None),
                Err(StoreError::Refused(_)) if conflicts < CONFLICTS_MAX => conflicts += 1,
                Err(error) => return Err(error),
            }
        }
    }

    /// Renews the claim until it is lost, and returns the cause. The first renewal is due after
    /// `delay`, and each new lease is passed to `on_renewal`.
    pub(super) async fn keep_renewed(
        &self,
        mut lease: SharedLease,
        mut delay: Duration,
        on_renewal: impl Fn(SharedLease),
    ) -> String {
        let remaining = |lease: &SharedLease| lease.remaining(self.clock.now());
        let mut last_failure = String::new();
        loop {
            tokio::time::sleep(delay.min(remaining(&lease))).await;
            let timeout = renewal_timeout(lease.duration).min(self.store.request_timeout());
            let renewal = async {
                let permit = RequestPermit::acquire(self.store.as_ref(), Priority::Renewal).await;
                permit.send(timeout, self.renew()).await
            };
            let renewed = match remaining(&lease) {
                Duration::ZERO => None,
                left => Some(with_timeout(left, renewal).await),
            };
            if let Some(Err(error)) = &renewed {
                last_failure = format!("; the last renewal failed ({})", error.with_advice());
            }

            match renewed {
                // A late response must not revive an expired lease.
                _ if remaining(&lease).is_zero() => {
                    return format!("{}{last_failure}", Loss::Expired);
                }
                Some(Ok(None)) => return "the claim was released or revoked".to_owned(),
                Some(Ok(Some(renewed))) => {
                    lease = renewed;
                    last_failure.clear();
                    delay = renewal_interval(lease.duration);
                    on_renewal(renewed);
                }
                Some(Err(error)) => delay = error.pause().max(renewal_backoff(lease.duration)),
                None => delay = renewal_backoff(lease.duration),
            }
        }
    }

    /// Releases the claim, whichever process renewed it last. A revoked claim needs that too,
    /// because the controller otherwise waits a lease for its holders to stop.
    pub(super) async fn release(&self) -> Result<(), StoreError> {
        let Some(claim) = self
            .store
            .get(&self.name)
            .await?
            .filter(|claim| claim.uid == self.uid && !claim.spec.release)
        else {
            return Ok(());
        };
        match self.store.release(&claim.at(), None).await {
            Ok(_) | Err(StoreError::NotFound(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns the claim if it is still granted.
    async fn read(&self) -> Result<Option<ClaimVersion>, StoreError> {
        Ok(self
            .store
            .get(&self.name)
            .await?
            .filter(|claim| claim.uid == self.uid && claim.is_held()))
    }
}

fn lease_of(claim: &ClaimVersion, since: Stamp) -> SharedLease {
    let duration = lease_or_default(claim.status.lease_duration_seconds);
    SharedLease {
        since,
        validity: lease_validity(duration),
        duration,
    }
}

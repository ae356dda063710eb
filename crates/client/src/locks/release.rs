//! Releases locks, including those that the same holder acquired in another process, and queries
//! their holders.

use std::time::Duration;

use super::error::{read_failed, unknown};
use super::guard::Guard;
use super::key_holder::KeyHolder;
use super::{LockError, Locks, POLL_BACKOFF, THREAD_STOPPED};
use crate::claim::Slots;
use crate::data::{AcquireError, Found, HeldBy, LimitStatus, Loss, ReleaseError, Wanted};
use crate::store::{Priority, Retry, StoreError, limit_state};

/// How long a release waits for the lock's status to reflect it, which takes up to three writes.
const RELEASE_VISIBLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The policy for the requests of a release.
const RELEASE_RETRY: Retry = Retry::DEFAULT.with_priority(Priority::Release);

impl Locks {
    pub(super) async fn release_lock(&self, key_holder: &KeyHolder<'_>) -> Result<(), LockError> {
        let entry = self.held().get(&key_holder.id).cloned();
        let guard = match &entry {
            Some(entry) => entry.try_lock().ok().and_then(|mut guard| guard.take()),
            None => None,
        };
        let guard = guard.filter(|guard| !guard.is_over());
        if let Some(Err(loss)) = guard.as_ref().map(Guard::check) {
            return Err(self.not_holder(key_holder, &describe_loss(&loss)).await);
        }

        let tokens = match guard.and_then(Guard::into_slots) {
            Some(slots) => self.release_slots(key_holder, slots).await?,
            None => self.release_elsewhere(key_holder).await?,
        };
        self.wait_until_freed(key_holder, tokens).await
    }

    /// Releases a lock that this process acquired, and returns its tokens.
    async fn release_slots(
        &self,
        key_holder: &KeyHolder<'_>,
        slots: Slots,
    ) -> Result<Vec<i64>, LockError> {
        let claim = self.shared_claim(key_holder, slots.uid().unwrap_or_default());
        let tokens = slots
            .holder_state()
            .map(|holder_state| holder_state.grant(|grant| grant.recorded_tokens.clone()));
        match slots.release().await {
            Ok(())
            | Err(ReleaseError::Lost {
                loss: Loss::Adopted,
                ..
            }) => {}
            Err(error) => return Err(unknown(key_holder.key, error)),
        }

        // That release had no effect if another process of the holder has just renewed the claim.
        self.call_store(RELEASE_RETRY, |_| async move { claim.release().await })
            .await
            .map_err(|error| read_failed(key_holder.key, error))?;
        Ok(tokens.unwrap_or_default())
    }

    /// Releases a lock that the same holder acquired in another process, and returns its tokens.
    async fn release_elsewhere(&self, key_holder: &KeyHolder<'_>) -> Result<Vec<i64>, LockError> {
        let read = || self.granted(key_holder, RELEASE_RETRY);
        let granted = self.with_login(key_holder.key, self.default_timeout(), read);
        let Some(claim) = granted.await? else {
            return Err(self.not_holder(key_holder, "it has no granted claim").await);
        };

        let at = claim.at();
        let released = self
            .call_store(RELEASE_RETRY, |store| async move {
                store.release(&at, None).await
            })
            .await;
        match released {
            // If the response to an earlier attempt was lost, the controller has deleted the claim.
            Ok(_) | Err(StoreError::NotFound(_)) => Ok(claim
                .status
                .grants
                .iter()
                .map(|grant| grant.token)
                .collect()),
            Err(error) => Err(read_failed(key_holder.key, error)),
        }
    }

    /// Returns a [`LockError::NotHolder`] that names the current holder, if known.
    async fn not_holder(&self, key_holder: &KeyHolder<'_>, detail: &str) -> LockError {
        match self.held_by(key_holder.key, Retry::SHORT).await {
            Ok(Some(held_by)) => key_holder.not_holder(
                &format!("{detail}; the current holder is {held_by}"),
                Some(held_by.who),
            ),
            // Sluice is not installed.
            Err(
                error @ LockError::Acquire {
                    error: AcquireError::Missing { .. },
                    ..
                },
            ) => error,
            Ok(None) | Err(_) => key_holder.not_holder(detail, None),
        }
    }

    /// Returns the holder of a lock, including its description if that is readable.
    pub(super) async fn held_by(
        &self,
        key: &str,
        retry: Retry,
    ) -> Result<Option<HeldBy>, LockError> {
        let Some(mut held_by) = self.read_lock(key, retry).await?.holders.into_iter().next() else {
            return Ok(None);
        };

        let described = self.client.engine().call_store(|store| async move {
            limit_state::load_description(store.as_ref(), &mut held_by, Retry::SHORT).await;
            Some(held_by)
        });
        described.await.ok_or_else(|| unknown(key, THREAD_STOPPED))
    }

    /// Waits until none of these tokens is held.
    async fn wait_until_freed(
        &self,
        key_holder: &KeyHolder<'_>,
        tokens: Vec<i64>,
    ) -> Result<(), LockError> {
        let started = self.client.engine().now();
        let retry = Retry::SHORT
            .without_deadline()
            .with_priority(Priority::Release);
        let mut backoff = POLL_BACKOFF;
        loop {
            match self.read_lock(key_holder.key, retry).await {
                Ok(found) if found.tokens.iter().any(|token| tokens.contains(token)) => {}
                // Without permission to read the lock, the acknowledged release has to suffice.
                Ok(_) | Err(_) => return Ok(()),
            }

            if self.remaining(started, RELEASE_VISIBLE_TIMEOUT).is_zero() {
                let key = key_holder.key.to_owned();
                return Err(LockError::StillHeld { key });
            }
            self.back_off(&mut backoff).await;
        }
    }

    /// Reads the state of a lock. A lock that does not exist is free.
    pub(super) async fn read_lock(&self, key: &str, retry: Retry) -> Result<Found, LockError> {
        found(key, self.lock_status(key, retry).await)
    }

    /// Like [`Locks::read_lock`], but returns the store's response.
    pub(super) async fn lock_status(
        &self,
        key: &str,
        retry: Retry,
    ) -> Result<LimitStatus, StoreError> {
        let wanted = Wanted {
            lock: true,
            key: self.lock_of(key),
        };
        let read = self.call_store(
            retry,
            |store| async move { store.read_limit(&wanted).await },
        );
        read.await.map(|(status, _)| status)
    }
}

/// Converts the response to a read of a lock. A lock that does not exist is free.
pub(super) fn found(
    key: &str,
    response: Result<LimitStatus, StoreError>,
) -> Result<Found, LockError> {
    let status = response.map_err(|error| read_failed(key, error))?;
    if status.missing {
        return Ok(Found::default());
    }
    let cause = "the store did not return it";
    status.found.ok_or_else(|| unknown(key, cause))
}

fn describe_loss(loss: &Loss) -> String {
    format!("it lost the lock: {loss}")
}

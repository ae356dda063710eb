//! Idempotent lock acquisition: a holder acquires a lock once, even if several of its threads or
//! processes request it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};

use super::error::unknown;
use super::guard::{Guard, Tenure};
use super::key_holder::KeyHolder;
use super::{LockError, Locks};
use crate::claim::Slots;
use crate::data::{AcquireError, OnDemandLock, TryAcquireError, whole_seconds};
use crate::store::{ClaimVersion, Retry, Store, StoreError, create_lock, create_on_demand};
use sluice_api::claim::MAX_HOLDER_LENGTH;
use sluice_api::status::LockMode;

/// Retry interval while the same holder is waiting for the lock in another process.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

impl Locks {
    pub(super) async fn acquire_lock(
        &self,
        key_holder: &KeyHolder<'_>,
        timeout: Option<Duration>,
        hold: Option<Duration>,
    ) -> Result<bool, LockError> {
        let started = self.client.engine().now();
        self.log_in(key_holder.key, timeout).await?;
        let left = || timeout.map(|timeout| self.remaining(started, timeout));
        let retry = || Retry::within(left());
        let entry = self.entry(&key_holder.id);
        // Another thread may be acquiring the lock for the same holder.
        let guard = match left() {
            None => Some(entry.lock().await),
            Some(left) if left.is_zero() => entry.try_lock().ok(),
            Some(left) => {
                let timer = Box::pin(self.client.engine().sleep(left));
                match select(Box::pin(entry.lock()), timer).await {
                    Either::Left((guard, _)) => Some(guard),
                    Either::Right(_) => None,
                }
            }
        };
        let Some(mut guard) = guard else {
            return Ok(false);
        };
        if let Some(held) = guard.as_ref().filter(|it| it.check().is_ok()) {
            // Another process may just have released the lock for this holder. If the read fails,
            // trust the lease.
            let is_same =
                |claim: Option<ClaimVersion>| claim.is_some_and(|it| it.uid == held.claim.uid);
            if self
                .granted(key_holder, Retry::SHORT)
                .await
                .map_or(true, is_same)
            {
                return Ok(true);
            }
        }
        // Drop a lost guard before requesting the lock again.
        *guard = None;
        loop {
            *guard = self.join(key_holder, retry()).await?;
            if guard.is_some() {
                return Ok(true);
            }
            match self.request_lock(key_holder, left(), hold).await {
                Ok(slots) => {
                    let claim = self.shared_claim(key_holder, slots.uid().unwrap_or_default());
                    *guard = Some(self.guard(claim, Tenure::Sole(slots), hold));
                    return Ok(true);
                }
                Err(AcquireError::Timeout { .. }) => return Ok(false),
                Err(AcquireError::Missing { .. }) if self.create(key_holder, retry()).await? => {}
                // The same holder is waiting for the lock in another process, with different
                // timeouts.
                Err(AcquireError::IdConflict { .. }) => {
                    if left().is_some_and(|left| left.is_zero()) {
                        return Ok(false);
                    }
                    self.client.engine().sleep(RETRY_INTERVAL).await;
                }
                // Another process of the holder may have renewed the claim before this one was
                // notified of the grant.
                Err(error @ AcquireError::Unavailable(_)) => {
                    *guard = self.join(key_holder, Retry::IMMEDIATE).await.ok().flatten();
                    return guard
                        .as_ref()
                        .map(|_| true)
                        .ok_or_else(|| key_holder.failed(error));
                }
                Err(error) => return Err(key_holder.failed(error)),
            }
        }
    }

    /// Requests the lock.
    async fn request_lock(
        &self,
        key_holder: &KeyHolder<'_>,
        timeout: Option<Duration>,
        hold: Option<Duration>,
    ) -> Result<Slots, AcquireError> {
        // Do not bind the claim to the pod: the lock must expire if this process exits.
        let mut request = self.client.request().no_pod().id(&key_holder.id);
        // The lock manager's callers cannot tell that they hold nothing.
        request = request.if_unavailable(crate::IfUnavailable::Fail);
        // The key is final, so `Request::lock` must not parse it again.
        let lock = (key_holder.lock.clone(), LockMode::Exclusive);
        request.draft.locks.push(lock);
        let template = self.template.clone();
        let named = template.map(|it| OnDemandLock::new(key_holder.key).template(it));
        let is_named = |it: &OnDemandLock| it.key().is_ok_and(|key| key == key_holder.lock);
        request.draft.on_demand.extend(named.filter(is_named));
        request = request.holder(
            key_holder
                .holder
                .chars()
                .take(MAX_HOLDER_LENGTH)
                .collect::<String>(),
        );
        if let Some(hold) = hold {
            // The guard's task enforces the exact duration.
            let seconds = whole_seconds(hold).unsigned_abs();
            request = request.max_hold(Duration::from_secs(seconds.into()));
        }
        match timeout {
            None => request.no_timeout().acquire().await,
            Some(Duration::ZERO) => match request.try_acquire().await {
                Ok(slots) => Ok(slots),
                Err(TryAcquireError::Full { request, detail }) => Err(AcquireError::Timeout {
                    request,
                    waited: Duration::ZERO,
                    detail,
                }),
                Err(TryAcquireError::Acquire(error)) => Err(error),
            },
            Some(timeout) => request.timeout(timeout).acquire().await,
        }
    }

    /// Creates a missing lock if there is a template. Returns whether to request the lock again.
    async fn create(&self, key_holder: &KeyHolder<'_>, retry: Retry) -> Result<bool, LockError> {
        let Some(template) = &self.template else {
            return Ok(false);
        };
        let (lock, template) = (key_holder.lock.clone(), template.clone());
        let named = OnDemandLock::new(key_holder.key).template(template.clone());
        let create = |store: Arc<dyn Store>| async move {
            // A reference has no name to record, and neither has a key that exceeds a name's bounds.
            if named.hashed_key().is_some_and(|it| it == lock) {
                create_on_demand(&named, store.as_ref(), retry).await
            } else {
                create_lock(store.as_ref(), &lock, &template, retry).await
            }
        };
        let created = self.client.engine().call_store(create).await;
        let created = created.unwrap_or(Err(AcquireError::Closed));
        created.map_err(|error| key_holder.failed(error))?;
        Ok(true)
    }

    /// Renews the holder's claim if it is granted, and returns a guard for it. The process that
    /// created the claim may have exited.
    async fn join(
        &self,
        key_holder: &KeyHolder<'_>,
        retry: Retry,
    ) -> Result<Option<Guard>, LockError> {
        let Some(found) = self.granted(key_holder, retry).await? else {
            return Ok(None);
        };
        if self.client.engine().is_closed() {
            return Err(key_holder.failed(AcquireError::Closed));
        }
        let claim = self.shared_claim(key_holder, found.uid);
        let renewing = claim.clone();
        let renewed = self.call_store(retry, |_| async move { renewing.renew().await });
        match renewed.await {
            Ok(lease) => Ok(lease.map(|it| self.guard(claim, Tenure::Shared(it), None))),
            Err(StoreError::Forbidden(why)) => {
                Err(key_holder.failed(AcquireError::Forbidden(format!(
                    "failed to renew the claim that this holder has in another process: {why}; run \
                 all processes of a holder as the same user"
                ))))
            }
            Err(error) => Err(unknown(key_holder.key, error)),
        }
    }
}

//! Idempotent lock acquisition: a holder acquires a lock once, even if several of its threads or
//! processes request it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, join, select};
use tokio::sync::MutexGuard;

use super::error::read_failed;
use super::guard::{Guard, Tenure};
use super::key_holder::KeyHolder;
use super::{Entry, LockError, Locks};
use crate::claim::Slots;
use crate::data::{AcquireError, Backoff, Explanation, HeldBy, OnDemandLock, Stamp, whole_seconds};
use crate::store::explain;
use crate::store::{
    ClaimVersion, DECISION_TIMEOUT, Retry, Store, StoreError, create_lock, create_on_demand,
};
use sluice_api::claim::MAX_HOLDER_LENGTH;
use sluice_api::status::LockMode;

/// The longest retry interval while the same holder is waiting for the lock in another process.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// The state of a call that is waiting for another acquisition by its holder.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitState {
    /// The timeout has not expired, or the controller may still decide.
    Continue,
    /// The timeout has expired, and the lock is known to be in use.
    Busy,
}

impl Locks {
    pub(super) async fn acquire_lock(
        &self,
        key_holder: &KeyHolder<'_>,
        started: Stamp,
        timeout: Option<Duration>,
        hold: Option<Duration>,
    ) -> Result<bool, LockError> {
        let left = || timeout.map(|timeout| self.remaining(started, timeout));
        let retry = || Retry::within(left());

        let entry = self.entry(&key_holder.id);
        let Some(mut guard) = self
            .lock_entry(&entry, key_holder, started, timeout)
            .await?
        else {
            return Ok(false);
        };
        if let Some(held) = guard.as_ref().filter(|held| held.check().is_ok()) {
            // Another process may just have released the lock for this holder. If the read fails,
            // trust the lease.
            let is_same = |claim: Option<ClaimVersion>| {
                claim.is_some_and(|claim| claim.uid == held.claim.uid)
            };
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
        let creating = self.create_if_new(key_holder, retry());
        let (joined, created) = join(self.join(key_holder, retry()), creating).await;
        *guard = joined?;
        if guard.is_none() {
            created.map_err(|error| key_holder.failed(error))?;
        }

        let mut backoff = Backoff::for_polls(RETRY_INTERVAL);
        while guard.is_none() {
            match self.request_lock(key_holder, started, timeout, hold).await {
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
                    if self.check_wait(key_holder, started, timeout).await? == WaitState::Busy {
                        return Ok(false);
                    }
                    self.back_off(&mut backoff).await;
                }
                // Another process of the holder may have renewed the claim before this one was
                // notified of the grant.
                Err(error @ AcquireError::Unavailable(_)) => {
                    *guard = self.join(key_holder, Retry::IMMEDIATE).await.ok().flatten();
                    if guard.is_some() {
                        return Ok(true);
                    }
                    return Err(key_holder.failed(error));
                }
                Err(error) => return Err(key_holder.failed(error)),
            }
            *guard = self.join(key_holder, retry()).await?;
        }
        Ok(true)
    }

    /// Waits while another thread is acquiring the lock for the same holder. Returns `None` if the
    /// lock is busy when the timeout has expired.
    async fn lock_entry<'a>(
        &self,
        entry: &'a Entry,
        key_holder: &KeyHolder<'_>,
        started: Stamp,
        timeout: Option<Duration>,
    ) -> Result<Option<MutexGuard<'a, Option<Guard>>>, LockError> {
        let Some(timeout) = timeout else {
            return Ok(Some(entry.lock().await));
        };

        let mut delay = self.remaining(started, timeout);
        loop {
            let timer = Box::pin(self.client.engine().sleep(delay));
            if let Either::Left((guard, _)) = select(Box::pin(entry.lock()), timer).await {
                return Ok(Some(guard));
            }
            if self.check_wait(key_holder, started, Some(timeout)).await? == WaitState::Busy {
                return Ok(None);
            }
            delay = RETRY_INTERVAL;
        }
    }

    /// Once the timeout has expired, reads the claim and the lock for evidence that the lock is in
    /// use. Fails if the controller has had time to decide, and there is no such evidence.
    async fn check_wait(
        &self,
        key_holder: &KeyHolder<'_>,
        started: Stamp,
        timeout: Option<Duration>,
    ) -> Result<WaitState, LockError> {
        if timeout.is_none_or(|timeout| !self.remaining(started, timeout).is_zero()) {
            return Ok(WaitState::Continue);
        }

        let id = key_holder.id.clone();
        if self
            .call_store(Retry::SHORT, |store| async move { store.get(&id).await })
            .await
            .map_err(|error| read_failed(key_holder.key, error))?
            .is_some_and(|claim| !claim.is_held() && !claim.status.reason.is_empty())
        {
            return Ok(WaitState::Busy);
        }

        // The controller writes that reason with a delay.
        let is_other = |held_by: &HeldBy| held_by.claim.as_ref() != Some(&key_holder.id);
        if let Ok(lock) = self.read_lock(key_holder.key, Retry::SHORT).await
            && (lock.holders.iter().any(is_other) || !lock.idle.is_empty())
        {
            return Ok(WaitState::Busy);
        }

        if self.remaining(started, DECISION_TIMEOUT).is_zero() {
            let cause =
                explain::unreported(self.client.engine().has_recent_report(DECISION_TIMEOUT));
            let error = AcquireError::Unavailable(cause.to_owned());
            return Err(key_holder.failed(error));
        }
        Ok(WaitState::Continue)
    }

    /// Requests the lock. A timeout means that it is busy.
    async fn request_lock(
        &self,
        key_holder: &KeyHolder<'_>,
        started: Stamp,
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
        let named = self
            .template
            .clone()
            .map(|template| OnDemandLock::new(key_holder.key).template(template));
        let is_named = |lock: &OnDemandLock| lock.key().is_ok_and(|key| key == key_holder.lock);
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

        let Some(timeout) = timeout else {
            return request.no_timeout().acquire().await;
        };
        let remaining = self.remaining(started, timeout);
        request.draft.deducted = timeout.saturating_sub(remaining);
        let explanation = Explanation::default();
        match request
            .timeout(remaining)
            .explain(&explanation)
            .acquire()
            .await
        {
            Err(error @ AcquireError::Timeout { .. }) if explanation.is_undecided() => {
                Err(AcquireError::Unavailable(error.to_string()))
            }
            result => result,
        }
    }

    /// Creates a lock that this client has not used yet, if it is missing and there is a template.
    async fn create_if_new(
        &self,
        key_holder: &KeyHolder<'_>,
        retry: Retry,
    ) -> Result<(), AcquireError> {
        let engine = self.client.engine();
        match &self.template {
            Some(template) if engine.needs_lock_check(&key_holder.lock) => {
                let lock = OnDemandLock::new(key_holder.key).template(template.clone());
                let locks = vec![(key_holder.lock.clone(), lock)];
                engine.create_new_locks(locks, retry).await
            }
            _ => Ok(()),
        }
    }

    /// Creates a missing lock if there is a template. Returns whether to request the lock again.
    async fn create(&self, key_holder: &KeyHolder<'_>, retry: Retry) -> Result<bool, LockError> {
        let Some(template) = &self.template else {
            return Ok(false);
        };

        let lock = key_holder.lock.clone();
        let template = template.clone();
        let named = OnDemandLock::new(key_holder.key).template(template.clone());
        let create = |store: Arc<dyn Store>| async move {
            // A reference has no name to record, and neither has a key that exceeds a name's bounds.
            if named.hashed_key().is_some_and(|hashed| hashed == lock) {
                create_on_demand(&named, store.as_ref(), retry).await
            } else {
                create_lock(store.as_ref(), &lock, &template, retry).await
            }
        };

        self.client
            .engine()
            .call_store(create)
            .await
            .unwrap_or(Err(AcquireError::Closed))
            .map_err(|error| key_holder.failed(error))?;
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
            Ok(lease) => Ok(lease.map(|lease| self.guard(claim, Tenure::Shared(lease), None))),
            Err(StoreError::Forbidden(denied)) => {
                let denied = denied.reworded(|why| {
                    format!(
                        "failed to renew the claim that this holder has in another process: {why}; run \
                         all processes of a holder as the same user"
                    )
                });
                Err(key_holder.failed(AcquireError::Forbidden(denied)))
            }
            Err(error) => Err(read_failed(key_holder.key, error)),
        }
    }
}

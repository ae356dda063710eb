//! Locks identified by key and holder, modelled on Prefect's lock managers.
//!
//! A holder is a string, and callers that pass the same string are the same holder, even across
//! processes. Each pair of key and holder maps to one uniquely named claim (`key_holder`). The
//! ledger grants these claims like any others, which guarantees mutual exclusion; this module only
//! stores the guards of the locks acquired through it (`acquire`, `guard`, `release`), renews
//! the claims that several processes hold (`shared`), and waits for releases (`wait`).
//! `tests/embedded.rs` and `tests/it/sdk` run the same tests against it.

mod acquire;
mod error;
mod guard;
mod key_holder;
mod release;
mod shared;
mod wait;

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Mutex as AsyncMutex;

use crate::client::Client;
use crate::data::{
    AcquireError, Backoff, Stamp, finite, lock_named, lock_of, locked, with_idle_default,
};
use crate::store::{ClaimVersion, Retry, Store, StoreError};
use sluice_api::lock::LockSpec;

pub use error::LockError;
use error::read_failed;
use guard::Guard;
use key_holder::KeyHolder;
use shared::SharedClaim;

/// The cause of a request that could not be started.
const THREAD_STOPPED: &str = "the client's I/O thread has stopped";
/// The delays between reads of a lock that is not watched.
const POLL_BACKOFF: Backoff = Backoff::for_polls(Duration::from_millis(600));

/// An interface for locks identified by a key and a holder name, modelled on Prefect's lock
/// managers.
///
/// Callers that pass the same holder name count as the same holder, even in different processes.
/// [`Client::lock_manager`] returns an implementation.
///
/// # Examples
///
/// ```
/// use sluice::client::{Client, Limits, LockManager};
/// use std::time::Duration;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::embedded(Limits::new().lock("report"))?;
/// let locks: Box<dyn LockManager> = Box::new(client.lock_manager());
/// let hour = Duration::from_secs(3_600);
/// assert!(locks.acquire("report", "run-7", None, Some(hour)).await?);     // for an hour at most
/// assert!(!locks.acquire("report", "run-8", Some(Duration::ZERO), None).await?);      // tries once
/// assert!(locks.is_lock_holder("report", "run-7").await?);
/// assert!(!locks.wait_for("report", Some(Duration::from_millis(5))).await?);
/// locks.release("report", "run-7").await?;
/// assert!(!locks.is_locked("report").await?);
/// # Ok(())
/// # }
/// ```
#[async_trait]
pub trait LockManager: fmt::Debug + Send + Sync {
    /// Acquires a lock. Returns `false` if it was not acquired within `acquire_timeout`.
    ///
    /// An `acquire_timeout` of `None` waits indefinitely, and zero tries once.
    ///
    /// The lock is released automatically after `hold_timeout`. With `None`, it is held until it is
    /// released or this process exits. If the process exits before the timeout, the timeout is
    /// rounded up to whole seconds.
    ///
    /// If `holder` already holds the lock, this returns `true` and leaves the hold timeout
    /// unchanged. Acquisitions are not counted: a single release frees the lock.
    ///
    /// If the holder acquired the lock in another process, this process renews it too, and so holds
    /// it even if the other has exited. Both must authenticate as the same user. Without a release,
    /// such a lock is freed one lease after the last of them exits.
    async fn acquire(
        &self,
        key: &str,
        holder: &str,
        acquire_timeout: Option<Duration>,
        hold_timeout: Option<Duration>,
    ) -> Result<bool, LockError>;

    /// Releases a lock. When this returns, others can acquire it.
    ///
    /// # Errors
    ///
    /// Returns [`LockError::NotHolder`] and changes nothing if `holder` does not hold the lock, for
    /// example because its hold timeout has expired. Returns [`LockError::StillHeld`] if the lock is
    /// not free after ten seconds.
    async fn release(&self, key: &str, holder: &str) -> Result<(), LockError>;

    /// Returns whether the lock is held. A lock that does not exist is not held.
    async fn is_locked(&self, key: &str) -> Result<bool, LockError>;

    /// Returns whether `holder` holds the lock.
    async fn is_lock_holder(&self, key: &str, holder: &str) -> Result<bool, LockError>;

    /// Waits until the lock is free or has changed hands, without acquiring it. Returns `false` if
    /// `timeout` expires first.
    async fn wait_for(&self, key: &str, timeout: Option<Duration>) -> Result<bool, LockError>;
}

/// The [`LockManager`] returned by [`Client::lock_manager`].
///
/// A valid lock key (`report`, `team/schema`, `tag:etl`) refers to that lock, and so also excludes
/// pods and other requests that name it. Any other string is hashed to a lock of its own. Acquiring
/// a lock that does not exist is an error unless [`Locks::create_missing`] is enabled.
///
/// Clones share their held locks. Dropping the last clone releases them all, except those that
/// another lock manager has acquired for the same holder, which are left to expire.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// use sluice::client::LockManager as _;
///
/// let locks = client.lock_manager().create_missing(Default::default());
/// assert!(locks.acquire("report", "run-7", None, None).await?);
/// assert_eq!(locks.holder("report").await?.as_deref(), Some("run-7"));
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Locks {
    client: Client,
    held: Arc<Mutex<HashMap<String, Arc<Entry>>>>,
    template: Option<LockSpec>,
    /// Whether a `/` in a key is part of a name, instead of selecting a namespace.
    keys_are_names: bool,
}

/// The guard for one key and holder. The mutex is locked while an acquisition is in progress.
type Entry = AsyncMutex<Option<Guard>>;

impl Client {
    /// Returns a [`LockManager`], for code written against Prefect's lock managers.
    pub fn lock_manager(&self) -> Locks {
        Locks {
            client: self.clone(),
            held: Arc::default(),
            template: None,
            keys_are_names: false,
        }
    }
}

impl Locks {
    /// Creates missing locks from `template` when they are acquired, using the caller's
    /// permissions.
    ///
    /// The controller deletes such a lock after it has been unused for the template's
    /// `idle_seconds`, which defaults to one hour.
    pub fn create_missing(mut self, template: LockSpec) -> Self {
        self.template = Some(with_idle_default(template));
        self
    }

    /// Treats every key as the name of an [`OnDemandLock`](crate::OnDemandLock), in which a `/`
    /// does not select a namespace.
    pub fn keys_as_names(mut self) -> Self {
        self.keys_are_names = true;
        self
    }

    /// Returns the client that this lock manager uses.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the name under which the lock's current holder acquired it, or `None` if the lock is
    /// free. If the holder's claim cannot be read, returns `claim NAME`.
    pub async fn holder(&self, key: &str) -> Result<Option<String>, LockError> {
        let read = || self.held_by(key, Retry::DEFAULT);
        let held_by = self.with_login(key, self.default_timeout(), read).await?;
        Ok(held_by.map(|held_by| {
            if held_by.holder.is_empty() {
                held_by.who
            } else {
                held_by.holder
            }
        }))
    }

    /// Returns the key of the lock that a caller's key identifies.
    fn lock_of(&self, key: &str) -> String {
        if self.keys_are_names {
            lock_named(key)
        } else {
            lock_of(key)
        }
    }

    fn held(&self) -> MutexGuard<'_, HashMap<String, Arc<Entry>>> {
        locked(&self.held)
    }

    fn entry(&self, id: &str) -> Arc<Entry> {
        let mut held = self.held();
        let entry = held.entry(id.to_owned()).or_default();
        Arc::clone(entry)
    }

    /// Removes an entry if it is no longer in use.
    fn remove_if_unused(&self, id: &str, entry: Arc<Entry>) {
        let mut held = self.held();
        // One reference is in the table, and the other is `entry`.
        let unused = Arc::strong_count(&entry) <= 2;
        if unused && entry.try_lock().is_ok_and(|guard| guard.is_none()) {
            held.remove(id);
        }
    }

    fn default_timeout(&self) -> Option<Duration> {
        self.client.defaults().draft.timeout
    }

    /// Runs a repeatable call, and gives this timeout to each login that it needs.
    async fn with_login<T, F: Future<Output = Result<T, LockError>>>(
        &self,
        key: &str,
        timeout: Option<Duration>,
        call: impl Fn() -> F,
    ) -> Result<T, LockError> {
        let is_unavailable = |result: &Result<T, LockError>| match result {
            Err(LockError::Acquire { error, .. }) => error.is_retryable(),
            other => matches!(other, Err(LockError::Unknown { .. })),
        };
        self.client
            .engine()
            .with_login(timeout, move |_| call(), is_unavailable)
            .await
            .map_err(|error| LockError::Acquire {
                key: key.to_owned(),
                error,
            })?
    }

    /// Returns this holder's claim if it is granted.
    async fn granted(
        &self,
        key_holder: &KeyHolder<'_>,
        retry: Retry,
    ) -> Result<Option<ClaimVersion>, LockError> {
        let id = key_holder.id.clone();
        Ok(self
            .call_store(retry, |store| async move { store.get(&id).await })
            .await
            .map_err(|error| read_failed(key_holder.key, error))?
            .filter(ClaimVersion::is_held))
    }

    /// Fails if the CRDs are missing, which the read of a claim reports only as an absent claim.
    async fn check_installed(&self, key: &str) -> Result<(), LockError> {
        match self.read_lock(key, Retry::IMMEDIATE).await {
            Err(
                missing @ LockError::Acquire {
                    error: AcquireError::Missing { .. },
                    ..
                },
            ) => Err(missing),
            // The caller needs no permission to read the lock.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Returns the handle for the incarnation of a holder's claim with this UID.
    fn shared_claim(&self, key_holder: &KeyHolder<'_>, uid: String) -> SharedClaim {
        let engine = self.client.engine();
        SharedClaim {
            store: Arc::clone(engine.store()),
            clock: engine.clock(),
            name: key_holder.id.clone(),
            uid,
        }
    }

    /// Sends a request with retries on the client's I/O thread, because a blocking caller has no runtime.
    async fn call_store<T, F>(
        &self,
        retry: Retry,
        request: impl FnOnce(Arc<dyn Store>) -> F + Clone + Send + Sync + 'static,
    ) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        let engine = self.client.engine();
        let response = engine.call_store(|store| async move {
            let attempt = || request.clone()(Arc::clone(&store));
            retry.send(store.as_ref(), attempt).await
        });
        let stopped = || StoreError::Unknown(THREAD_STOPPED.to_owned());
        response.await.unwrap_or_else(|| Err(stopped()))
    }

    /// Returns what is left of a timeout that started at `started`.
    fn remaining(&self, started: Stamp, timeout: Duration) -> Duration {
        timeout.saturating_sub(self.client.engine().now().at_least_since(started))
    }

    async fn back_off(&self, backoff: &mut Backoff) {
        let delay = backoff.pause(fastrand::f64());
        self.client.engine().sleep(delay).await;
    }
}

#[async_trait]
impl LockManager for Locks {
    async fn acquire(
        &self,
        key: &str,
        holder: &str,
        acquire_timeout: Option<Duration>,
        hold_timeout: Option<Duration>,
    ) -> Result<bool, LockError> {
        let key_holder = KeyHolder::new(key, self.lock_of(key), holder);
        let acquire_timeout = acquire_timeout.and_then(finite);
        let hold_timeout = hold_timeout.and_then(finite);
        let started = self.client.engine().now();
        let acquire = || self.acquire_lock(&key_holder, started, acquire_timeout, hold_timeout);
        let acquired = self.with_login(key, acquire_timeout, acquire).await;
        if !matches!(acquired, Ok(true)) {
            let entry = self.entry(&key_holder.id);
            self.remove_if_unused(&key_holder.id, entry);
        }
        acquired
    }

    async fn release(&self, key: &str, holder: &str) -> Result<(), LockError> {
        let key_holder = KeyHolder::new(key, self.lock_of(key), holder);
        let released = self.release_lock(&key_holder).await;
        let entry = self.entry(&key_holder.id);
        self.remove_if_unused(&key_holder.id, entry);
        released
    }

    async fn is_locked(&self, key: &str) -> Result<bool, LockError> {
        let read = || self.read_lock(key, Retry::DEFAULT);
        let lock = self.with_login(key, self.default_timeout(), read).await?;
        Ok(lock.held > 0)
    }

    async fn is_lock_holder(&self, key: &str, holder: &str) -> Result<bool, LockError> {
        let key_holder = KeyHolder::new(key, self.lock_of(key), holder);
        let own = self.held().get(&key_holder.id).cloned().and_then(|entry| {
            let guard = entry.try_lock().ok()?;
            guard.as_ref().map(|guard| guard.check().is_ok())
        });

        let granted = if own.is_some() {
            self.granted(&key_holder, Retry::SHORT).await
        } else {
            let read = || self.granted(&key_holder, Retry::DEFAULT);
            self.with_login(key, self.default_timeout(), read).await
        };
        match (own, granted) {
            (Some(false), _) => Ok(false),
            (None, Ok(None)) => self.check_installed(key).await.map(|()| false),
            (_, Ok(claim)) => Ok(claim.is_some()),
            // The read failed, but the lease has not expired, so the lock is still held.
            (Some(true), Err(_)) => Ok(true),
            (None, Err(error)) => Err(error),
        }
    }

    async fn wait_for(&self, key: &str, timeout: Option<Duration>) -> Result<bool, LockError> {
        self.wait_for_release(key, timeout).await
    }
}

impl fmt::Debug for Locks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Locks").finish_non_exhaustive()
    }
}

//! Maps arbitrary names to locks that are created on demand and deleted when idle.

use std::borrow::Cow;

use sha2::{Digest as _, Sha256};
use sluice_api::key::{QualifiedKey, quoted};
use sluice_api::lock::LockSpec;
use sluice_api::status::LockMode;
use sluice_api::worker;

use super::{AcquireError, keys};

/// Prefix of the locks that represent strings that are not valid lock keys.
const HASHED: &str = "sha256:";
/// Default idle time, in seconds, after which a lock created on demand is deleted.
const IDLE_SECONDS: i32 = 3_600;
/// The maximum length of the name of an [`OnDemandLock`].
const NAME_BYTES_MAX: usize = 1_024;

/// A lock for a branch, a partition or any other name, which is created when it is first requested
/// and deleted after an hour without holders or waiting requests.
///
/// The name is any string of 1 to 1,024 bytes. The lock is in the client's namespace, and a `/` is
/// part of its name. Creating it needs the `create` permission on `locks.sluice.dev`.
///
/// A name that is not a valid key is hashed, and recorded in the lock's `sluice.dev/name`
/// annotation. If it also reads as a request for existing locks, as `platform/production` or
/// `a,b` may, the lock is not created and the request fails with [`AcquireError::Invalid`].
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// use sluice::client::OnDemandLock;
///
/// let deploying = client.request().lock_on_demand("deploy-feature/ABC_12").acquire().await?;
/// let partition = OnDemandLock::new("orders/2026-12-24").shared();
/// let reading = client.request().lock_on_demand(partition).acquire().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a lock has no effect until it is requested"]
pub struct OnDemandLock {
    pub(crate) name: String,
    pub(crate) mode: LockMode,
    pub(crate) template: LockSpec,
}

impl OnDemandLock {
    /// Describes an exclusive lock with default settings.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            mode: LockMode::Exclusive,
            template: with_idle_default(LockSpec::default()),
        }
    }

    /// Requests the lock in shared mode.
    pub fn shared(mut self) -> Self {
        self.mode = LockMode::Shared;
        self
    }

    /// Sets the spec from which the lock is created. Its `idle_seconds` defaults to one hour.
    pub fn template(mut self, spec: LockSpec) -> Self {
        self.template = with_idle_default(spec);
        self
    }

    /// Returns the key of the lock: the name if that is a valid key without `/`, or else its hash.
    ///
    /// # Errors
    ///
    /// Returns [`AcquireError::Invalid`] if the name is empty or too long.
    pub fn key(&self) -> Result<String, AcquireError> {
        let length = self.name.len();
        if !(1..=NAME_BYTES_MAX).contains(&length) {
            return Err(AcquireError::Invalid(format!(
                "the name of the lock has {length} bytes; expected 1 to {NAME_BYTES_MAX}"
            )));
        }
        Ok(lock_named(&self.name))
    }

    /// Returns the key of the lock if it is the hash of a valid name.
    #[doc(hidden)]
    pub fn hashed_key(&self) -> Option<String> {
        self.key().ok().filter(|key| *key != self.name)
    }

    /// Returns the keys of the locks that the name refers to in a request that creates nothing.
    /// Empty if it is not a valid request, or refers only to this lock.
    pub(crate) fn references(&self) -> Vec<String> {
        match self.hashed_key() {
            Some(_) => keys::lock_references(&self.name),
            None => Vec::new(),
        }
    }
}

impl From<&str> for OnDemandLock {
    fn from(name: &str) -> Self {
        Self::new(name)
    }
}

impl From<String> for OnDemandLock {
    fn from(name: String) -> Self {
        Self::new(name)
    }
}

/// Makes sure that a lock created from `spec` is deleted when it is idle.
pub(crate) fn with_idle_default(mut spec: LockSpec) -> LockSpec {
    spec.idle_seconds.get_or_insert(IDLE_SECONDS);
    spec
}

/// Returns a requested key as messages display it: with the name that the caller gave to its lock or worker.
pub(crate) fn label<'a>(key: &'a str, on_demand: &[OnDemandLock]) -> Cow<'a, str> {
    let has_key = |lock: &&OnDemandLock| lock.hashed_key().is_some_and(|hashed| hashed == key);
    match on_demand.iter().find(has_key) {
        Some(lock) => quoted(&lock.name).into(),
        None => worker::label(key),
    }
}

/// Returns the lock key for a name of any length, in which a `/` does not select a namespace.
pub(crate) fn lock_named(name: &str) -> String {
    if name.contains('/') {
        hashed(name)
    } else {
        lock_of(name)
    }
}

/// Returns the lock key for a string that is a reference if it is valid, and otherwise a name.
pub(crate) fn lock_of(key: &str) -> String {
    let is_lock = QualifiedKey::parse(key).is_ok_and(|parsed| {
        parsed.key.check_lock().is_ok() && !parsed.key.as_str().starts_with(HASHED)
    });
    if is_lock { key.to_owned() } else { hashed(key) }
}

fn hashed(text: &str) -> String {
    format!("{HASHED}{}", hash(text))
}

/// Returns the SHA-256 digest in hexadecimal.
pub(crate) fn hash(text: &str) -> String {
    hexadecimal(&Sha256::digest(text.as_bytes()))
}

pub(super) fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

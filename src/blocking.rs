//! The deprecated blocking API of the SDK, for applications written before
//! [`Wait`](crate::client::Wait).
//!
//! Each call delegates to [`crate::client`] and blocks until it completes. Requires the `blocking`
//! feature.
//!
//! | Deprecated | Replacement |
//! |---|---|
//! | `sluice::blocking::Client` | [`sluice::client::Client`](crate::client::Client) and `use sluice::client::Wait as _` |
//! | `Client::try_default()?`, `.acquire()?`, `.release()?` | the same with `.wait()?` |
//! | `.run(\|slots\| ..)?` | `.run(async \|slots\| ..).wait()?` |
//! | `.acquire_with(waiter)?` | `waiter.wait(call(&io_thread(), request.acquire()))??`, from the sluice-bridge crate |
//!
//! Tested by the programs in `tests/data/compatibility` and by `tests/embedded.rs`.

use std::ops::Deref;
use std::time::Duration;

use sluice_bridge::{Waiter, call, io_thread};

use crate::api::claim::ClaimIfMissing;
#[cfg(feature = "client")]
use crate::client::ConnectError;
use crate::client::{
    self, AcquireError, CancellationToken, DrainGuard, Keys, LimitTemplate, Pod, ReleaseError,
    RunError, TryAcquireError, Wait as _,
};

/// A blocking client that requests slots and locks for this process.
#[derive(Clone, Debug)]
pub struct Client(client::Client);

impl From<client::Client> for Client {
    fn from(client: client::Client) -> Self {
        Self(client)
    }
}

impl Client {
    /// Like [`client::Client::try_default`].
    #[cfg(feature = "client")]
    pub fn try_default() -> Result<Self, ConnectError> {
        client::Client::try_default().wait().map(Self)
    }

    /// Returns the underlying async client.
    pub fn as_async(&self) -> &client::Client {
        &self.0
    }

    /// Like [`client::Client::request`].
    pub fn request(&self) -> Request {
        Request(self.0.request())
    }

    /// Like [`client::Client::concurrency`].
    pub fn concurrency(&self, keys: impl Keys) -> Request {
        Request(self.0.concurrency(keys))
    }

    /// Like [`client::Client::drain_guard`].
    pub fn drain_guard(&self, within: impl Into<Option<Duration>>) -> DrainGuard {
        self.0.drain_guard(within)
    }
}

/// A request for slots and locks, granted all together or not at all.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until you call acquire()"]
pub struct Request(client::Request);

/// Defines builder methods that call the method of the same name on [`client::Request`].
macro_rules! delegate {
    ($($word:ident($($name:ident: $kind:ty),*);)*) => {
        impl Request {
            $(
                #[doc = concat!("Like [`client::Request::", stringify!($word), "`].")]
                pub fn $word(self, $($name: $kind),*) -> Self {
                    Self(self.0.$word($($name),*))
                }
            )*
        }
    };
}

delegate! {
    slots(limit: impl Into<String>, slots: u32);
    occupy(slots: u32);
    lock(lock: impl Into<String>);
    lock_shared(lock: impl Into<String>);
    timeout(timeout: Duration);
    no_timeout();
    lease(lease: Duration);
    max_hold(most: Duration);
    pod(pod: Pod);
    no_pod();
    id(id: impl Into<String>);
    holder(holder: impl Into<String>);
    priority(priority: i32);
    if_missing(if_missing: ClaimIfMissing);
    create_if_missing(template: LimitTemplate);
    cancel(cancel: &CancellationToken);
    max_retries(retries: u32);
}

impl Request {
    /// Like [`client::Request::acquire`].
    pub fn acquire(self) -> Result<Slots, AcquireError> {
        self.0.acquire().wait().map(Slots)
    }

    /// Like [`client::Request::try_acquire`].
    pub fn try_acquire(self) -> Result<Slots, TryAcquireError> {
        self.0.try_acquire().wait().map(Slots)
    }

    /// Acquires the slots. While blocked, this thread runs the calls that other threads submit to
    /// the portal of `waiter`.
    pub fn acquire_with(self, waiter: Waiter) -> Result<Slots, AcquireError> {
        let acquired = waiter.wait(call(&io_thread(), self.0.acquire()));
        acquired
            .map_err(|error| AcquireError::Unavailable(error.to_string()))?
            .map(Slots)
    }

    /// Like [`client::Request::run`].
    pub fn run<T, E>(
        self,
        body: impl FnOnce(&client::Slots) -> Result<T, E>,
    ) -> Result<T, RunError<E>> {
        self.0.run(async |slots| body(slots)).wait()
    }
}

/// A guard that holds slots and locks until it is released or dropped, or the slots are lost.
#[derive(Debug)]
#[must_use = "the slots are released when this is dropped"]
pub struct Slots(client::Slots);

impl Deref for Slots {
    type Target = client::Slots;

    fn deref(&self) -> &client::Slots {
        &self.0
    }
}

impl Slots {
    /// Like [`client::Slots::release`].
    pub fn release(self) -> Result<(), ReleaseError> {
        self.0.release().wait()
    }
}

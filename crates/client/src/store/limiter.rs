//! Bounds a client's requests in flight, with nested semaphores.
//!
//! Each request in flight needs a connection, and so one of the application's open files. A request
//! takes a permit for its own [`Priority`] and for each higher one, which reserves capacity for those.
//!
//! - A request's timeout starts after its wait for a permit, so that wait is never an outage.
//! - A lease is measured from a time before its write is sent: for a renewal, the end of that wait,
//!   and otherwise its start.
//! - While renewals are queued, other requests almost stop. A client that has as many holders as it
//!   can renew therefore gets no more.
//! - The holder of a permit must not wait for another.
//!
//! The claim watch, the list of pending claims, the health probe and the query of the user name take no
//! permit, because a client has only one of each. Tested by `tests/sdk-sim/tests/many_waiters`.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{Mutex, Semaphore, SemaphorePermit};

use super::{Store, StoreError, with_timeout};

/// The maximum number of requests in flight.
const IN_FLIGHT_MAX: usize = 64;
/// The same without renewals.
const NON_RENEWALS_MAX: usize = 48;
/// The same without releases either.
const ORDINARY_MAX: usize = 32;
/// The maximum number of requests in flight with [`Priority::Poll`].
const POLLS_MAX: usize = 16;
/// How many of those may be watches.
const WATCHES_MAX: usize = 8;

/// The capacity that a request may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// The watch of a lock, which occupies a connection for as long as a caller waits.
    Watch,
    /// A read that its caller repeats for as long as it waits.
    Poll,
    /// A request that starts an acquisition, or a query.
    Ordinary,
    /// A release, or another request about an existing claim, such as the confirmation of its grant.
    Release,
    /// A request on which the lease of running work depends.
    Renewal,
}

/// The permits of one store.
#[derive(Debug)]
#[doc(hidden)]
pub struct RequestLimiter {
    watches: Semaphore,
    polls: Semaphore,
    ordinary: Semaphore,
    non_renewals: Semaphore,
    /// Admits one request at a time to the queue of `all`, unless it is a renewal.
    turnstile: Mutex<()>,
    all: Semaphore,
    /// Whether the request that finished last got no response.
    is_failing: AtomicBool,
}

/// The permission to have one request in flight.
pub(crate) struct RequestPermit<'a> {
    limiter: Option<&'a RequestLimiter>,
    _permits: Vec<SemaphorePermit<'a>>,
}

impl Default for RequestLimiter {
    fn default() -> Self {
        Self {
            watches: Semaphore::new(WATCHES_MAX),
            polls: Semaphore::new(POLLS_MAX),
            ordinary: Semaphore::new(ORDINARY_MAX),
            non_renewals: Semaphore::new(NON_RENEWALS_MAX),
            turnstile: Mutex::default(),
            all: Semaphore::new(IN_FLIGHT_MAX),
            is_failing: AtomicBool::new(false),
        }
    }
}

impl RequestLimiter {
    async fn acquire(&self, priority: Priority) -> Vec<SemaphorePermit<'_>> {
        // `acquire` fails only if a semaphore is closed, which these never are.
        let mut permits = Vec::new();
        for (highest, semaphore) in [
            (Priority::Watch, &self.watches),
            (Priority::Poll, &self.polls),
            (Priority::Ordinary, &self.ordinary),
            (Priority::Release, &self.non_renewals),
        ] {
            if priority <= highest {
                permits.extend(semaphore.acquire().await);
            }
        }

        let _turn = match priority {
            Priority::Renewal => None,
            _ => Some(self.turnstile.lock().await),
        };
        permits.extend(self.all.acquire().await);
        permits
    }
}

impl<'a> RequestPermit<'a> {
    /// Waits until a request with this priority may be sent.
    pub(crate) async fn acquire(store: &'a dyn Store, priority: Priority) -> Self {
        let limiter = store.limiter();
        let permits = match limiter {
            Some(limiter) => limiter.acquire(priority).await,
            None => Vec::new(),
        };
        Self {
            limiter,
            _permits: permits,
        }
    }

    /// Sends a request. After `timeout`, its outcome is unknown.
    pub(crate) async fn send<T>(
        &self,
        timeout: Duration,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let response = with_timeout(timeout, request).await;
        if let Some(limiter) = self.limiter {
            let is_outage = response.as_ref().is_err_and(StoreError::is_outage);
            limiter.is_failing.store(is_outage, Relaxed);
        }
        response
    }
}

/// Waits for a permit, and sends a request with the store's timeout.
pub(crate) async fn send<T>(
    store: &dyn Store,
    priority: Priority,
    request: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    let permit = RequestPermit::acquire(store, priority).await;
    permit.send(store.request_timeout(), request).await
}

/// Returns whether an ordinary request would have to wait for a permit.
pub(crate) fn is_saturated(store: &dyn Store) -> bool {
    store.limiter().is_some_and(|limiter| {
        [&limiter.ordinary, &limiter.non_renewals, &limiter.all]
            .iter()
            .any(|semaphore| semaphore.available_permits() == 0)
    })
}

/// Returns the error of a request that cannot wait for a permit any longer. It is an outage only if
/// the requests ahead of it get no response.
pub(crate) fn queue_error(store: &dyn Store) -> StoreError {
    match store.limiter() {
        Some(limiter) if limiter.is_failing.load(Relaxed) => {
            StoreError::Unknown("the previous requests of this client failed".to_owned())
        }
        _ => StoreError::Queued,
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    /// Takes all permits that requests with this priority get without waiting.
    fn exhaust(limiter: &RequestLimiter, priority: Priority) -> Vec<Vec<SemaphorePermit<'_>>> {
        std::iter::from_fn(|| limiter.acquire(priority).now_or_never()).collect()
    }

    #[test]
    fn each_priority_has_capacity_that_lower_ones_cannot_use() {
        let limiter = RequestLimiter::default();
        let priorities = [
            Priority::Watch,
            Priority::Poll,
            Priority::Ordinary,
            Priority::Release,
            Priority::Renewal,
        ];
        let held = priorities.map(|priority| exhaust(&limiter, priority));
        assert_eq!(held.each_ref().map(Vec::len), [8, 8, 16, 16, 16]);

        drop(held);
        assert_eq!(exhaust(&limiter, Priority::Renewal).len(), 64);
    }

    #[test]
    fn renewal_overtakes_all_queued_requests_but_one() {
        let limiter = RequestLimiter::default();
        let mut in_flight = exhaust(&limiter, Priority::Renewal);
        let priorities = [Priority::Release, Priority::Ordinary, Priority::Renewal];
        let mut queued = priorities.map(|priority| Box::pin(limiter.acquire(priority)));
        let mut poll = || queued.each_mut().map(|request| request.now_or_never());
        assert!(poll().iter().all(Option::is_none));

        in_flight.truncate(IN_FLIGHT_MAX - 2);
        assert_eq!(poll().each_ref().map(Option::is_some), [true, false, true]);
    }
}

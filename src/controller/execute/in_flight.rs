//! A bulkhead that limits in-flight requests of one class, both in total and per namespace.
//!
//! An admission webhook can be scoped to one namespace. While it hangs, every write in that
//! namespace blocks until it times out. Without a per-namespace limit, those writes could take all
//! permits and starve other namespaces. Tested by `tests/it/faults/webhook.rs`.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::controller::config::NAMESPACE_SHARE;
use crate::ledger::Name;

/// The concurrency limit for one class of requests.
pub(super) struct InFlightLimiter {
    global: Arc<Semaphore>,
    /// Maximum number of in-flight requests per namespace.
    share: usize,
    namespaces: BTreeMap<Name, Arc<Semaphore>>,
}

/// The semaphores that a request must acquire before it is sent.
pub(super) struct InFlightPermit {
    /// The namespace's semaphore comes first, so a request waiting for it holds no global permit.
    semaphores: Vec<Arc<Semaphore>>,
}

impl InFlightLimiter {
    /// Creates a limiter that allows `capacity` requests in flight.
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            global: Arc::new(Semaphore::new(capacity)),
            share: (capacity / NAMESPACE_SHARE).max(1),
            namespaces: BTreeMap::new(),
        }
    }

    /// Returns a permit for a request that no webhook can delay, subject only to the global limit.
    pub(super) fn unscoped(&self) -> InFlightPermit {
        InFlightPermit {
            semaphores: vec![Arc::clone(&self.global)],
        }
    }

    /// Returns a permit for a write in `namespace`.
    pub(super) fn in_namespace(&mut self, namespace: &Name) -> InFlightPermit {
        if !self.namespaces.contains_key(namespace) {
            // Evict idle namespaces to keep the map bounded.
            self.namespaces
                .retain(|_, share| Arc::strong_count(share) > 1);
        }
        let share = self
            .namespaces
            .entry(namespace.clone())
            .or_insert_with(|| Arc::new(Semaphore::new(self.share)));
        InFlightPermit {
            semaphores: vec![Arc::clone(share), Arc::clone(&self.global)],
        }
    }
}

impl InFlightPermit {
    /// Waits until the request can be sent. It counts as in flight until the result is dropped.
    pub(super) async fn acquire(self) -> Vec<OwnedSemaphorePermit> {
        let mut held = Vec::with_capacity(self.semaphores.len());
        for semaphore in self.semaphores {
            // These semaphores are never closed.
            held.extend(semaphore.acquire_owned().await.ok());
        }
        held
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn hung_namespace_does_not_starve_others() {
        let mut limiter = InFlightLimiter::new(4 * NAMESPACE_SHARE);
        let mut hanging = Vec::new();
        let hangs = Name::from("hangs");
        while let Some(permit) = limiter.in_namespace(&hangs).acquire().now_or_never() {
            hanging.push(permit);
        }
        assert_eq!(hanging.len(), 4);
        let others = (0..3).map(|_| {
            limiter
                .in_namespace(&"other".into())
                .acquire()
                .now_or_never()
        });
        let others: Vec<_> = others.collect();
        assert!(others.iter().all(Option::is_some));
        hanging.pop();
        assert!(
            limiter
                .in_namespace(&hangs)
                .acquire()
                .now_or_never()
                .is_some()
        );
    }

    #[test]
    fn idle_namespaces_are_evicted() {
        let mut limiter = InFlightLimiter::new(8);
        let held = limiter.in_namespace(&"busy".into());
        for name in ["a", "b", "c"] {
            limiter.in_namespace(&name.into());
        }
        let known: Vec<&str> = limiter.namespaces.keys().map(Name::as_str).collect();
        assert_eq!(known, ["busy", "c"]);
        drop(held);
    }
}

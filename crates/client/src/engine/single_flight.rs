//! Request coalescing: concurrent callers with the same key share one future.
//!
//! Thousands of waiting tasks can time out, or need the same limit, at the same moment. Without this, each of them would
//! send its own reads to the API server.

use std::sync::Mutex;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, WeakShared};

use crate::data::locked;

/// The maximum number of distinct keys in flight.
const IN_FLIGHT_MAX: usize = 32;

/// The futures in flight, by key.
pub(crate) struct SingleFlight<K, V>(Mutex<Vec<(K, WeakShared<BoxFuture<'static, V>>)>>);

impl<K, V> Default for SingleFlight<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: PartialEq, V: Clone> SingleFlight<K, V> {
    /// Returns the future in flight for this key, or else `work`. Returns `None` if too many other keys are in flight.
    pub(crate) fn join(
        &self,
        key: K,
        work: impl Future<Output = V> + Send + 'static,
    ) -> Option<Shared<BoxFuture<'static, V>>> {
        let mut flights = locked(&self.0);
        flights.retain(|(_, flight)| {
            flight
                .upgrade()
                .is_some_and(|flight| flight.peek().is_none())
        });

        let known = flights.iter().find(|(known, _)| *known == key);
        if let Some(flight) = known.and_then(|(_, flight)| flight.upgrade()) {
            return Some(flight);
        }

        if flights.len() >= IN_FLIGHT_MAX {
            return None;
        }
        let flight = work.boxed().shared();
        flights.extend(flight.downgrade().map(|weak| (key, weak)));
        Some(flight)
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[test]
    fn callers_share_a_future_until_it_completes() {
        let flights = SingleFlight::default();
        let first = flights.join("a", ready(1)).unwrap();
        let second = flights.join("a", ready(2)).unwrap();
        assert_eq!(second.now_or_never(), Some(1));
        assert_eq!(flights.join("a", ready(3)).unwrap().now_or_never(), Some(3));
        assert_eq!(first.now_or_never(), Some(1));
    }

    #[test]
    fn number_of_keys_in_flight_is_bounded() {
        let flights = SingleFlight::default();
        let join = |key| flights.join(key, ready(()));
        let mut all: Vec<_> = (0..IN_FLIGHT_MAX).map(|key| join(key).unwrap()).collect();
        assert!(join(IN_FLIGHT_MAX).is_none() && join(0).is_some());
        all.pop();
        assert!(join(IN_FLIGHT_MAX).is_some());
    }
}

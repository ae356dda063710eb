//! Request batching: the pending claims that poll at the same time share one list.
//!
//! A poll joins only a list that has not been sent, so its result is as current as a read. Absence
//! from the list proves nothing, because a takeover changes the label that the list selects.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, WeakShared};

use crate::data::locked;
use crate::store::{ClaimVersion, StoreError};

/// A list is sent once no poll has joined it for this long. The timers of polls expire together.
const QUIET_PERIOD: Duration = Duration::from_millis(3);
/// The most quiet periods that a list waits for while polls keep joining it.
const QUIET_PERIODS_MAX: usize = 16;

/// The listed claims, by name.
type Listed = Result<Arc<HashMap<String, ClaimVersion>>, StoreError>;

/// The lists of one store.
#[derive(Default)]
pub(super) struct Polls {
    /// The list that has not been sent yet.
    next: Mutex<Option<WeakShared<BoxFuture<'static, Listed>>>>,
    /// The number of polls that have joined it.
    joined: AtomicUsize,
    /// Locked while a list is in flight.
    in_flight: tokio::sync::Mutex<()>,
}

impl Polls {
    /// Returns the named claim from the next list, or `None` if the caller must read it. `list` is
    /// sent if this poll starts a batch, and others join it.
    pub(super) async fn find(
        self: &Arc<Self>,
        name: &str,
        list: impl Future<Output = Result<Vec<ClaimVersion>, StoreError>> + Send + 'static,
    ) -> Result<Option<ClaimVersion>, StoreError> {
        Ok(self.join(list).await?.get(name).cloned())
    }

    fn join(
        self: &Arc<Self>,
        list: impl Future<Output = Result<Vec<ClaimVersion>, StoreError>> + Send + 'static,
    ) -> Shared<BoxFuture<'static, Listed>> {
        let mut next = locked(&self.next);
        if let Some(batch) = next.as_ref().and_then(WeakShared::upgrade) {
            self.joined.fetch_add(1, Relaxed);
            return batch;
        }

        let batch = Arc::clone(self).send(list).boxed().shared();
        *next = batch.downgrade();
        self.joined.store(1, Relaxed);
        batch
    }

    async fn send(
        self: Arc<Self>,
        list: impl Future<Output = Result<Vec<ClaimVersion>, StoreError>>,
    ) -> Listed {
        self.wait_for_polls().await;
        let _in_flight = self.in_flight.lock().await;

        // The server scans a whole namespace for a list, so one claim is cheaper to read.
        if self.close_batch() == 1 {
            return Ok(Arc::default());
        }
        let by_name = |claim: ClaimVersion| (claim.name.clone(), claim);
        Ok(Arc::new(list.await?.into_iter().map(by_name).collect()))
    }

    /// Waits until the batch has stopped growing.
    async fn wait_for_polls(&self) {
        for _ in 0..QUIET_PERIODS_MAX {
            let joined = self.joined.load(Relaxed);
            tokio::time::sleep(QUIET_PERIOD).await;
            if self.joined.load(Relaxed) == joined {
                return;
            }
        }
    }

    /// Directs further polls to a new batch, and returns the size of this one.
    fn close_batch(&self) -> usize {
        let mut next = locked(&self.next);
        *next = None;
        self.joined.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;
    use sluice_api::names;
    use tokio::time::Instant;

    use crate::cluster::Cluster;
    use crate::cluster::mock::mock_client;
    use crate::store::Store as _;

    /// Polls these claims together, on a server whose list omits `taken`. Returns the last segment
    /// of each request's URL.
    async fn requests_for(claims: &[&str]) -> Vec<String> {
        let claim = |name: &str| {
            json!({
                "apiVersion": names::API_VERSION, "kind": "SlotClaim",
                "metadata": {"name": name}, "spec": {"holder": "h"},
            })
        };
        let (sender, requests) = std::sync::mpsc::channel();
        let client = mock_client(move |request| {
            let segment = request.uri().path().rsplit('/').next().unwrap();
            sender.send(segment.to_owned()).unwrap();
            match segment {
                "slotclaims" => (
                    200,
                    json!({"metadata": {}, "items": [claim("a"), claim("b")]}),
                ),
                name => (200, claim(name)),
            }
        });

        let store = Cluster::of(client, None);
        let polls = claims.iter().map(|name| store.poll("session", name));
        for (name, polled) in claims.iter().zip(futures::future::join_all(polls).await) {
            assert_eq!(polled.unwrap().unwrap().name, *name);
        }
        requests.try_iter().collect()
    }

    #[tokio::test(start_paused = true)]
    async fn single_poll_does_not_wait_for_a_batch() {
        let started = Instant::now();
        assert_eq!(requests_for(&["a"]).await, ["a"]);
        assert!(started.elapsed() < Duration::from_millis(5));
    }

    #[tokio::test(start_paused = true)]
    async fn polls_share_a_list_and_read_the_claims_that_it_omits() {
        assert_eq!(requests_for(&["a"]).await, ["a"]);
        assert_eq!(requests_for(&["a", "b"]).await, ["slotclaims"]);
        assert_eq!(
            requests_for(&["a", "taken", "b"]).await,
            ["slotclaims", "taken"]
        );
    }
}

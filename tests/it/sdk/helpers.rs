//! Client construction and teardown helpers for the SDK tests.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use sluice::client::{Client, ClientBuilder};
use tokio::task::JoinSet;

use crate::support::{Fixture, LONG_TIMER_SECONDS, phase_of};

/// The shortest lease, for tests that wait for it to expire.
pub(super) const LEASE: Duration = Duration::from_secs(15);

/// Returns a builder with this fixture's configuration and namespace, and a lease that outlasts the test.
pub(super) fn builder(fixture: &Fixture) -> ClientBuilder {
    Client::builder()
        .config(fixture.plane().config())
        .namespace(fixture.namespace())
        .lease(Duration::from_secs(LONG_TIMER_SECONDS))
}

/// Connects an independent client, like that of a separate process.
pub(super) async fn client(fixture: &Fixture) -> Client {
    builder(fixture).connect().await.unwrap()
}

/// Like [`builder`], but with the lease [`LEASE`].
pub(super) fn short_lease_builder(fixture: &Fixture) -> ClientBuilder {
    builder(fixture).lease(LEASE)
}

/// Like [`client`], but with the lease [`LEASE`].
pub(super) async fn short_lease_client(fixture: &Fixture) -> Client {
    short_lease_builder(fixture).connect().await.unwrap()
}

/// Waits until a limit has no holders and all claims have finished.
pub(super) async fn wait_for_empty(fixture: &Fixture, limit: &str) {
    fixture
        .wait_for(&format!("limit {limit} empty, no claim left"), async || {
            let claims = fixture.list_claims().await;
            let have_ended = claims.iter().all(|it| phase_of(it).is_final());
            have_ended && fixture.get_limit(limit).await.holders().is_empty()
        })
        .await;
    assert!(!fixture.has_crashed(), "the controller has exited");
}

/// Finishes a test whose clients have released all slots of a limit.
pub(super) async fn finish_empty(fixture: Fixture, limit: &str) {
    wait_for_empty(&fixture, limit).await;
    fixture.finish().await;
}

/// Tasks that repeat an operation until they are stopped.
pub(super) struct LoopingTasks {
    stop: Arc<AtomicBool>,
    /// The completion time of each iteration.
    times: Arc<Mutex<Vec<Instant>>>,
    tasks: JoinSet<()>,
}

impl LoopingTasks {
    pub(super) fn start<F>(tasks: usize, once: impl Fn() -> F + Clone + Send + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let stop = Arc::<AtomicBool>::default();
        let times = Arc::<Mutex<Vec<Instant>>>::default();
        let task = || {
            let (once, stop, times) = (once.clone(), Arc::clone(&stop), Arc::clone(&times));
            async move {
                while !stop.load(Ordering::Relaxed) {
                    once().await;
                    times.lock().unwrap().push(Instant::now());
                }
            }
        };
        let tasks = (0..tasks).map(|_| task()).collect();
        Self { stop, times, tasks }
    }

    /// Returns the number of completed iterations.
    pub(super) fn count(&self) -> usize {
        self.times.lock().unwrap().len()
    }

    /// Waits until the tasks have completed this many more iterations.
    pub(super) async fn wait_for_progress(&self, fixture: &Fixture, times: usize) {
        let enough = self.count() + times;
        fixture
            .wait_for(&format!("{times} more iterations"), async || {
                self.count() >= enough
            })
            .await;
    }

    /// Stops all tasks, and returns the completion time of each iteration.
    pub(super) async fn stop(self) -> Vec<Instant> {
        self.stop.store(true, Ordering::Relaxed);
        self.tasks.join_all().await;
        std::mem::take(&mut self.times.lock().unwrap())
    }
}

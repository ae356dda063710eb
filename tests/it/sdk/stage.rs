//! Client construction and teardown helpers for the SDK tests.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use sluice::client::{Client, ClientBuilder};
use tokio::task::JoinSet;

use crate::support::{Fixture, phase_of};

/// The shortest lease, so that tests do not wait long for its end.
pub(super) const LEASE: Duration = Duration::from_secs(15);

/// A builder with this fixture's configuration and namespace.
pub(super) fn builder(fixture: &Fixture) -> ClientBuilder {
    Client::builder()
        .config(fixture.plane().config())
        .namespace(fixture.namespace())
        .lease(LEASE)
}

/// A client, as another process would have one.
pub(super) async fn client(fixture: &Fixture) -> Client {
    builder(fixture).connect().await.unwrap()
}

/// Waits until a limit has no holders and all claims have ended.
pub(super) async fn empty(fixture: &Fixture, limit: &str) {
    fixture
        .eventually(&format!("limit {limit} empty, no claim left"), async || {
            let claims = fixture.all_claims().await;
            let have_ended = claims.iter().all(|it| phase_of(it).is_final());
            have_ended && fixture.limit_now(limit).await.holders().is_empty()
        })
        .await;
    assert!(!fixture.crashed(), "the controller has ended");
}

/// Ends a test whose clients have given back all of a limit.
pub(super) async fn finish_empty(fixture: Fixture, limit: &str) {
    empty(&fixture, limit).await;
    fixture.finish().await;
}

/// Tasks that do one thing again and again, until they are told to stop.
pub(super) struct Repeated {
    stop: Arc<AtomicBool>,
    /// The times at which a task did it.
    times: Arc<Mutex<Vec<Instant>>>,
    tasks: JoinSet<()>,
}

impl Repeated {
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

    /// How often the tasks have done it.
    pub(super) fn count(&self) -> usize {
        self.times.lock().unwrap().len()
    }

    /// Waits until the tasks have done it this many times more.
    pub(super) async fn goes_on(&self, fixture: &Fixture, times: usize) {
        let enough = self.count() + times;
        fixture
            .eventually(&format!("{times} times more"), async || {
                self.count() >= enough
            })
            .await;
    }

    /// Waits until all tasks have stopped; returns the times at which a task did it.
    pub(super) async fn stop(self) -> Vec<Instant> {
        self.stop.store(true, Ordering::Relaxed);
        self.tasks.join_all().await;
        std::mem::take(&mut self.times.lock().unwrap())
    }
}

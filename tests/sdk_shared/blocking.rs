//! Tests of the blocking API, inside and outside an async runtime, and under thread contention.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use sluice::client::{AcquireError, Client, TryAcquireError, Wait as _};

use super::{Backend, TIMEOUT};

/// Runs blocking code on a thread without a runtime.
pub(crate) async fn off_runtime<T: Send + 'static>(body: impl FnOnce() -> T + Send + 'static) -> T {
    let (done, waiting) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || drop(done.send(body())));
    waiting.await.expect("the thread has not panicked")
}

fn exercise(client: &Client) {
    let request = || client.concurrency("gpu").timeout(TIMEOUT);
    let slots = request().acquire().wait().unwrap();
    assert_eq!(slots.check(), Ok(()));
    let full = client.concurrency("gpu").try_acquire().wait();
    assert!(
        matches!(full, Err(TryAcquireError::Full { .. })),
        "{full:?}"
    );
    let late = client
        .concurrency("gpu")
        .timeout(Duration::from_millis(200));
    let late = late.acquire().wait();
    assert!(
        matches!(late, Err(AcquireError::Timeout { .. })),
        "{late:?}"
    );
    slots.release().wait().unwrap();
    drop(request().acquire().wait().unwrap());
}

pub(crate) async fn blocking_code_acquires_within_a_runtime(backend: &impl Backend) {
    backend.create_limit("gpu", 1).await;
    // This is the only thread of its runtime, and it blocks.
    let client = backend.client().await;
    exercise(&client);
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn blocking_code_acquires_without_a_runtime(backend: &impl Backend) {
    backend.create_limit("gpu", 1).await;
    let builder = backend.builder();
    off_runtime(move || {
        let client = builder.connect().wait().unwrap();
        exercise(&client);
        let held = client.concurrency("gpu").acquire().wait().unwrap();
        let claim = held.claim().unwrap();
        let report = client.clone().close(Duration::from_millis(100)).wait();
        assert_eq!(report.unwrap().held, [claim]);
        let late = client.concurrency("gpu").acquire().wait();
        assert!(matches!(late, Err(AcquireError::Closed)), "{late:?}");
    })
    .await;
}

/// Counts concurrent holders, and records the peak.
#[derive(Default)]
pub(crate) struct Overlap {
    now: AtomicI64,
    peak: AtomicI64,
    times: AtomicUsize,
}

/// Counts one more holder until it is dropped.
pub(crate) struct OverlapGuard<'a>(&'a Overlap);

impl Drop for OverlapGuard<'_> {
    fn drop(&mut self) {
        self.0.now.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Overlap {
    pub(crate) fn enter(&self) -> OverlapGuard<'_> {
        let now = self.now.fetch_add(1, Ordering::SeqCst) + 1;
        self.peak.fetch_max(now, Ordering::SeqCst);
        self.times.fetch_add(1, Ordering::SeqCst);
        OverlapGuard(self)
    }

    pub(crate) fn hold(&self) {
        let _inside = self.enter();
        std::thread::yield_now();
    }

    pub(crate) fn assert_counts(&self, allowed: i64, times: usize) {
        assert_eq!(self.times.load(Ordering::SeqCst), times);
        self.assert_peak(allowed);
    }

    pub(crate) fn assert_peak(&self, allowed: i64) {
        let peak = self.peak.load(Ordering::SeqCst);
        assert!(
            (1..=allowed).contains(&peak),
            "peak of {peak} concurrent holders, but {allowed} allowed"
        );
    }
}

pub(crate) async fn threads_never_hold_more_slots_than_the_limit_has(backend: &impl Backend) {
    backend.create_limit("gpu", 3).await;
    let client = backend.client().await;
    let overlap = Arc::new(Overlap::default());
    let counter = Arc::clone(&overlap);
    off_runtime(move || {
        std::thread::scope(|scope| {
            for thread in 0..8 {
                let (client, overlap) = (&client, &counter);
                scope.spawn(move || {
                    for round in 0..5 {
                        let request = client.concurrency("gpu").timeout(TIMEOUT);
                        let slots = request.acquire().wait().unwrap();
                        overlap.hold();
                        if (thread + round) % 2 == 0 {
                            slots.release().wait().unwrap();
                        }
                    }
                });
            }
        });
    })
    .await;
    overlap.assert_counts(3, 40);
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn async_guard_may_be_dropped_anywhere(backend: &impl Backend) {
    backend.create_limit("gpu", 1).await;
    let client = backend.client().await;
    let held = client.concurrency("gpu").acquire().await.unwrap();
    off_runtime(move || drop(held)).await;
    backend.wait_for_empty("gpu").await;
    let held = client.concurrency("gpu").acquire().await.unwrap();
    drop(client);
    // The slots can be released even if their runtime and all clients are gone.
    off_runtime(move || drop(held)).await;
    backend.wait_for_empty("gpu").await;
}

//! Tests of bodies, scopes and callbacks, whose code is the same for every store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use sluice::client::{AcquireError, Loss, RunError, Wait as _};
use sluice_bridge::{CallError, Job, Portal, Waiter, call, io_thread};

use crate::embedded_backend;
use crate::sdk_shared::{Backend as _, TIMEOUT, off_runtime};

#[tokio::test]
async fn request_for_no_limit_needs_no_claim() {
    let backend = embedded_backend("").await;
    let client = backend.client().await;
    let none: [&str; 0] = [];
    let slots = client.concurrency(none).occupy(3).acquire().await.unwrap();
    assert_eq!(slots.check(), Ok(()));
    assert!(slots.tokens().is_empty() && slots.claim().is_none());
    slots.release().await.unwrap();
}

#[tokio::test]
async fn slots_are_released_after_a_body_has_run() {
    let backend = embedded_backend("").await;
    backend.create_limit("gpu", 1).await;
    let client = backend.client().await;
    let request = || client.concurrency("gpu").timeout(TIMEOUT);
    let value = request().run(async |slots| Ok::<_, String>(slots.tokens().len()));
    assert_eq!(value.await, Ok(1));
    let failed = request().run(async |_| Err::<(), _>("no")).await;
    assert_eq!(failed, Err(RunError::Body("no")));
    let panicked =
        tokio::spawn(request().run(async |_| -> Result<(), ()> { panic!("as planned") }));
    assert!(panicked.await.unwrap_err().is_panic());
    let missing = client.concurrency("none").run(async |_| Ok::<_, ()>(()));
    let missing = missing.await;
    assert!(
        matches!(
            missing,
            Err(RunError::Acquire(AcquireError::Missing { .. }))
        ),
        "{missing:?}"
    );
    backend.wait_for_empty("gpu").await;
}

struct Flag(Arc<AtomicBool>);

impl Drop for Flag {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn body_is_cancelled_when_its_slots_are_lost() {
    let backend = embedded_backend("").await;
    backend.create_limit("gpu", 1).await;
    let client = backend.client().await;
    let cancelled = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&cancelled);
    let request = client.concurrency("gpu").max_hold(Duration::from_secs(1));
    let running = request.run(async move |_| -> Result<(), ()> {
        let _flag = Flag(flag);
        std::future::pending().await
    });
    let result = tokio::time::timeout(TIMEOUT, running).await.unwrap();
    assert!(
        matches!(result, Err(RunError::Lost(Loss::Revoked(_)))),
        "{result:?}"
    );
    assert!(cancelled.load(Ordering::Relaxed));
    backend.wait_for_empty("gpu").await;
}

#[tokio::test]
async fn blocking_bodies_and_scopes_release_their_slots() {
    let backend = embedded_backend("").await;
    backend.create_limit("gpu", 1).await;
    let client = backend.client().await;
    off_runtime(move || {
        let request = || client.concurrency("gpu").timeout(TIMEOUT);
        let result = request().run(async |slots| Ok::<_, ()>(slots.tokens().len()));
        assert_eq!(result.wait(), Ok(1));
        let failed = request().run(async |_| Err::<(), _>("no")).wait();
        assert_eq!(failed, Err(RunError::Body("no")));
        let panicked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let panics = request().run(async |_| -> Result<(), ()> { panic!("as planned") });
            panics.wait()
        }));
        assert!(panicked.is_err());
        let lost = request()
            .max_hold(Duration::from_secs(1))
            .run(async |slots| Ok::<_, ()>(slots.lost().wait()))
            .wait();
        assert!(matches!(lost, Err(RunError::Lost(_))), "{lost:?}");
        let forgets = client.scope(async |scope| {
            let acquired = scope.concurrency("gpu").timeout(TIMEOUT).acquire().wait();
            acquired.map(std::mem::forget)
        });
        forgets.wait().unwrap();
        request()
            .acquire()
            .wait()
            .unwrap()
            .release()
            .wait()
            .unwrap();
    })
    .await;
    backend.wait_for_empty("gpu").await;
}

#[tokio::test]
async fn callbacks_run_on_the_waiting_thread() {
    let backend = embedded_backend("").await;
    backend.create_limit("gpu", 1).await;
    let client = backend.client().await;
    off_runtime(move || {
        let held = client.concurrency("gpu").acquire().wait().unwrap();
        let (sender, job_thread) = std::sync::mpsc::channel();
        let waiter = Waiter::new();
        let job = Job::new(move || {
            sender.send(std::thread::current().id()).unwrap();
            drop(held);
        });
        waiter.portal().submit(job).unwrap();
        let acquire = || call(&io_thread(), client.concurrency("gpu").acquire());
        let slots = waiter.wait(acquire()).unwrap().unwrap();
        assert_eq!(job_thread.recv(), Ok(std::thread::current().id()));
        let late = Waiter::within(Duration::from_millis(100)).wait(acquire());
        assert!(matches!(late, Err(CallError::TimedOut)), "{late:?}");
        slots.release().wait().unwrap();
    })
    .await;
    backend.wait_for_empty("gpu").await;
}

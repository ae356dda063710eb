//! Lock manager tests: the guarantees of Prefect's lock managers hold, and their bugs are not
//! reproduced.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sluice::api::{ClaimIfMissing, LockSpec};
use sluice::client::{AcquireError, LockError, LockManager, OnDemandLock, Wait as _};

use super::blocking::{Overlap, off_runtime};
use super::{Backend, TIMEOUT};

const NO_WAIT: Option<Duration> = Some(Duration::ZERO);

async fn locks(backend: &impl Backend) -> Box<dyn LockManager> {
    Box::new(backend.client().await.lock_manager())
}

pub(crate) async fn eight_threads_never_share_a_lock(backend: &impl Backend) {
    backend.create_lock("report").await;
    let locks = backend.client().await.lock_manager();
    let overlap = Arc::new(Overlap::default());
    let counter = Arc::clone(&overlap);
    off_runtime(move || {
        let locks: &dyn LockManager = &locks;
        std::thread::scope(|scope| {
            for thread in 0..8 {
                let overlap = &counter;
                scope.spawn(move || {
                    let holder = format!("thread-{thread}");
                    for _ in 0..3 {
                        let acquired = locks.acquire("report", &holder, Some(TIMEOUT), None);
                        assert!(acquired.wait().unwrap());
                        overlap.hold();
                        locks.release("report", &holder).wait().unwrap();
                    }
                });
            }
        });
        assert!(!locks.is_locked("report").wait().unwrap());
    })
    .await;
    overlap.assert_counts(1, 24);
}

pub(crate) async fn timeout_of_zero_tries_once(backend: &impl Backend) {
    backend.create_lock("report").await;
    let locks = locks(backend).await;
    assert_eq!(locks.acquire("report", "a", NO_WAIT, None).await, Ok(true));
    let started = Instant::now();
    assert_eq!(locks.acquire("report", "b", NO_WAIT, None).await, Ok(false));
    assert!(
        started.elapsed() < Duration::from_secs(10),
        "a zero timeout waited"
    );
    let short = Some(Duration::from_millis(300));
    assert_eq!(locks.acquire("report", "b", short, None).await, Ok(false));
    assert_eq!(locks.is_lock_holder("report", "a").await, Ok(true));
    assert_eq!(locks.is_lock_holder("report", "b").await, Ok(false));
    locks.release("report", "a").await.unwrap();
}

pub(crate) async fn waiting_for_a_lock_does_not_acquire_it(backend: &impl Backend) {
    backend.create_lock("report").await;
    let client = backend.client().await;
    let locks = client.lock_manager();
    assert_eq!(locks.wait_for("report", NO_WAIT).await, Ok(true));
    assert_eq!(locks.is_locked("report").await, Ok(false));
    assert!(locks.acquire("report", "a", None, None).await.unwrap());
    assert_eq!(locks.wait_for("report", NO_WAIT).await, Ok(false));
    let short = Some(Duration::from_millis(100));
    assert_eq!(locks.wait_for("report", short).await, Ok(false));
    let other = locks.clone();
    let waiting = tokio::spawn(async move { other.wait_for("report", Some(TIMEOUT)).await });
    // The lock goes to another holder immediately. `wait_for` still notices that `a` has released it.
    tokio::task::yield_now().await;
    let next = locks.clone();
    let next = tokio::spawn(async move { next.acquire("report", "b", Some(TIMEOUT), None).await });
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert!(!next.is_finished());
    locks.release("report", "a").await.unwrap();
    assert_eq!(next.await.unwrap(), Ok(true));
    assert_eq!(waiting.await.unwrap(), Ok(true));
    locks.release("report", "b").await.unwrap();
    assert_eq!(locks.is_locked("report").await, Ok(false));
}

pub(crate) async fn lock_timeout_returns_false_and_acquires_nothing(backend: &impl Backend) {
    backend.create_lock("report").await;
    let locks = locks(backend).await;
    assert!(locks.acquire("report", "a", None, None).await.unwrap());
    let (started, short) = (Instant::now(), Duration::from_secs(1));
    let timed_out = locks.acquire("report", "b", Some(short), None).await;
    assert_eq!(timed_out, Ok(false));
    let waited = started.elapsed();
    assert!(waited >= short, "{waited:?}");
    assert_eq!(locks.is_lock_holder("report", "b").await, Ok(false));
    // The request that timed out does not stop the next one.
    locks.release("report", "a").await.unwrap();
    let next = locks.acquire("report", "c", Some(TIMEOUT), None).await;
    assert_eq!(next, Ok(true));
    locks.release("report", "c").await.unwrap();
}

pub(crate) async fn release_after_the_hold_time_is_an_error(backend: &impl Backend) {
    backend.create_lock("report").await;
    let locks = locks(backend).await;
    let hold = Some(Duration::from_secs(1));
    assert!(locks.acquire("report", "a", None, hold).await.unwrap());
    assert_eq!(locks.wait_for("report", Some(TIMEOUT)).await, Ok(true));
    assert_eq!(locks.is_lock_holder("report", "a").await, Ok(false));
    let late = locks.release("report", "a").await.unwrap_err();
    assert!(matches!(late, LockError::NotHolder { .. }), "{late:?}");
    // The previous holder's release also fails when another holder has the lock.
    assert!(
        locks
            .acquire("report", "b", Some(TIMEOUT), None)
            .await
            .unwrap()
    );
    let late = locks.release("report", "a").await.unwrap_err();
    assert!(matches!(late, LockError::NotHolder { .. }), "{late:?}");
    assert_eq!(locks.is_lock_holder("report", "b").await, Ok(true));
    locks.release("report", "b").await.unwrap();
}

pub(crate) async fn keys_with_dots_are_separate_locks(backend: &impl Backend) {
    for key in ["a.b", "a.c"] {
        backend.create_lock(key).await;
    }
    let locks = locks(backend).await;
    for key in ["a.b", "a.c"] {
        assert_eq!(
            locks.acquire(key, "x", NO_WAIT, None).await,
            Ok(true),
            "{key}"
        );
    }
    locks.release("a.b", "x").await.unwrap();
    assert_eq!(locks.is_locked("a.b").await, Ok(false));
    assert_eq!(locks.is_locked("a.c").await, Ok(true));
    locks.release("a.c", "x").await.unwrap();
}

pub(crate) async fn blocking_code_releases_a_lock_of_async_code(backend: &impl Backend) {
    backend.create_lock("report").await;
    let locks = backend.client().await.lock_manager();
    assert!(locks.acquire("report", "a", None, None).await.unwrap());
    let there = locks.clone();
    off_runtime(move || there.release("report", "a").wait())
        .await
        .unwrap();
    assert_eq!(locks.is_locked("report").await, Ok(false));
    assert_eq!(locks.acquire("report", "b", NO_WAIT, None).await, Ok(true));
    // The release also works on the runtime's own thread.
    locks.release("report", "b").wait().unwrap();
    assert_eq!(locks.is_locked("report").await, Ok(false));
}

pub(crate) async fn only_the_holder_can_release_a_lock(backend: &impl Backend) {
    backend.create_lock("report").await;
    let locks = locks(backend).await;
    let unheld = locks.release("report", "a").await.unwrap_err();
    let is_free = |error: &LockError| matches!(error, LockError::NotHolder { held_by: None, .. });
    assert!(is_free(&unheld), "{unheld:?}");
    assert!(locks.acquire("report", "a", None, None).await.unwrap());
    let stranger = locks.release("report", "b").await.unwrap_err();
    assert!(
        matches!(
            stranger,
            LockError::NotHolder {
                held_by: Some(_),
                ..
            }
        ),
        "{stranger:?}"
    );
    assert_eq!(locks.is_lock_holder("report", "a").await, Ok(true));
    locks.release("report", "a").await.unwrap();
}

pub(crate) async fn acquiring_a_lock_again_does_not_extend_the_hold(backend: &impl Backend) {
    backend.create_lock("report").await;
    let (here, there) = (locks(backend).await, locks(backend).await);
    let hold = Some(Duration::from_secs(2));
    assert!(here.acquire("report", "a", None, hold).await.unwrap());
    let started = Instant::now();
    // The result is true, but the hold time is not extended, neither from here nor from another process.
    assert_eq!(here.acquire("report", "a", NO_WAIT, None).await, Ok(true));
    assert_eq!(there.acquire("report", "a", NO_WAIT, None).await, Ok(true));
    assert_eq!(there.is_lock_holder("report", "a").await, Ok(true));
    assert_eq!(here.wait_for("report", Some(TIMEOUT)).await, Ok(true));
    assert!(started.elapsed() < Duration::from_secs(20));
    // One release frees the lock, and any process of the holder can send it.
    assert!(
        here.acquire("report", "a", Some(TIMEOUT), None)
            .await
            .unwrap()
    );
    assert!(here.acquire("report", "a", None, None).await.unwrap());
    there.release("report", "a").await.unwrap();
    assert_eq!(here.is_locked("report").await, Ok(false));
    assert_eq!(here.is_lock_holder("report", "a").await, Ok(false));
}

pub(crate) async fn lock_is_held_until_the_last_process_of_its_holder_exits(
    backend: &impl Backend,
) {
    let lease = Duration::from_secs(15);
    let spec = LockSpec {
        lease_duration_seconds: Some(15),
        ..LockSpec::default()
    };
    let process = async || {
        backend
            .client()
            .await
            .lock_manager()
            .create_missing(spec.clone())
    };
    let outlives = async |key: &str, exits: usize| {
        let (mut processes, other) = (vec![process().await, process().await], process().await);
        for locks in &processes {
            assert_eq!(locks.acquire(key, "a", Some(TIMEOUT), None).await, Ok(true));
        }
        drop(processes.remove(exits));
        let past_expiry = Some(lease + lease / 3);
        assert_eq!(
            other.acquire(key, "b", past_expiry, None).await,
            Ok(false),
            "{key}"
        );
        assert_eq!(
            processes[0].is_lock_holder(key, "a").await,
            Ok(true),
            "{key}"
        );
        drop(processes);
        assert_eq!(
            other.acquire(key, "b", Some(TIMEOUT), None).await,
            Ok(true),
            "{key}"
        );
        other.release(key, "b").await.unwrap();
    };
    tokio::join!(outlives("first-exits", 0), outlives("second-exits", 1));
}

pub(crate) async fn any_process_of_a_holder_releases_its_lock(backend: &impl Backend) {
    backend.create_lock("report").await;
    let processes = [locks(backend).await, locks(backend).await];
    for releasing in [0, 1, 0, 1] {
        for locks in &processes {
            assert_eq!(
                locks.acquire("report", "a", Some(TIMEOUT), None).await,
                Ok(true)
            );
        }
        processes[releasing].release("report", "a").await.unwrap();
        for locks in &processes {
            assert_eq!(locks.is_locked("report").await, Ok(false));
            assert_eq!(locks.is_lock_holder("report", "a").await, Ok(false));
        }
    }
}

pub(crate) async fn released_lock_goes_to_the_waiting_request(backend: &impl Backend) {
    backend.create_lock("report").await;
    let locks = backend.client().await.lock_manager();
    assert!(locks.acquire("report", "a", None, None).await.unwrap());
    let waiting = locks.clone();
    let waiting = tokio::spawn(async move { waiting.acquire("report", "b", None, None).await });
    let queued = async {
        loop {
            let status = locks.client().look_locks("report").await.remove(0);
            if status.found.is_some_and(|found| found.waiting == 1) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, queued)
        .await
        .expect("the second request did not queue");
    assert!(!waiting.is_finished());

    locks.release("report", "a").await.unwrap();
    assert_eq!(waiting.await.unwrap(), Ok(true));
    // Other requests wait for the same lock.
    let client = locks.client();
    assert!(client.request().lock("report").try_acquire().await.is_err());
    locks.release("report", "b").await.unwrap();
    drop(client.request().lock("report").try_acquire().await.unwrap());
}

pub(crate) async fn missing_locks_are_created_only_on_request(backend: &impl Backend) {
    let locks = backend.client().await.lock_manager();
    let missing = locks.acquire("report", "a", NO_WAIT, None).await;
    assert!(
        matches!(
            missing,
            Err(LockError::Acquire {
                error: AcquireError::Missing { .. },
                ..
            })
        ),
        "{missing:?}"
    );
    assert_eq!(locks.is_locked("report").await, Ok(false));
    let creates = locks.create_missing(LockSpec::default());
    for key in ["report", "Any Text / at all"] {
        assert_eq!(
            creates.acquire(key, "a", Some(TIMEOUT), None).await,
            Ok(true),
            "{key}"
        );
        assert_eq!(
            creates.acquire(key, "b", NO_WAIT, None).await,
            Ok(false),
            "{key}"
        );
        creates.release(key, "a").await.unwrap();
    }
}

pub(crate) async fn each_branch_gets_its_own_lock_in_one_step(backend: &impl Backend) {
    let (one, other) = (backend.client().await, backend.client().await);
    let mut held = Vec::new();
    for branch in ["main", "feature/login", "feature/ABC_12", "feature/abc-12"] {
        // Both create the lock concurrently, and exactly one gets it.
        let attempts = [&one, &other].map(|it| it.request().lock_on_demand(branch).try_acquire());
        let attempts = futures::future::join_all(attempts).await;
        let (won, lost): (Vec<_>, Vec<_>) = attempts.into_iter().partition(Result::is_ok);
        assert_eq!((won.len(), lost.len()), (1, 1), "{branch}: {lost:?}");
        let lost = lost[0].as_ref().unwrap_err().to_string();
        assert!(
            lost.contains("is not free") && lost.contains(branch),
            "{lost}"
        );
        held.extend(won.into_iter().flatten());
        assert!(held.last().unwrap().token(branch).is_some());
        let status = other.look_locks(branch).await.remove(0);
        assert_eq!(
            (status.key(), status.found.as_ref().unwrap().held),
            (branch, 1)
        );
        let by_name = other.lock_manager().keys_as_names();
        assert_eq!(by_name.acquire(branch, "a", NO_WAIT, None).await, Ok(false));
    }
    assert_eq!(
        other.lock_manager().is_locked("feature/ABC_12").await,
        Ok(true)
    );
    for client in [&one, &other] {
        let reading = client
            .request()
            .lock_on_demand(OnDemandLock::new("day 1").shared());
        held.push(reading.timeout(TIMEOUT).acquire().await.unwrap());
    }
    let request = || one.request().lock_on_demand("main");
    let missing = request().slots("nowhere", 1).acquire().await;
    assert!(
        matches!(missing, Err(AcquireError::Missing { .. })),
        "{missing:?}"
    );
    for invalid in [
        request().if_missing(ClaimIfMissing::Ignore),
        request().lock_on_demand("x".repeat(1_025)),
        request().lock_on_demand(format!("{}/main", one.namespace())),
    ] {
        let error = invalid.acquire().await.unwrap_err();
        assert!(matches!(error, AcquireError::Invalid(_)), "{error}");
    }
    for slots in held {
        slots.release().await.unwrap();
    }
}

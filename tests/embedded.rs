//! Tests of the embedded (in-process) SDK: the tests shared with the cluster backend, plus
//! embedded-only tests.

#![cfg(test)]

#[path = "embedded/calls.rs"]
mod calls;
#[macro_use]
mod sdk_shared;

use std::sync::Arc;
use std::time::{Duration, Instant};

use sluice::api::limit::{Decay, PerWorker};
use sluice::api::{ConcurrencyLimitSpec, LockSpec};
use sluice::client::store::Wanted;
use sluice::client::{
    AcquireError, Client, ClientBuilder, Embedded, EmbeddedError, EventKind, Limits,
    LockManager as _, Store as _, Wait as _,
};

use sdk_shared::{Backend, Overlap, TIMEOUT};

/// A backend whose limits and locks are in this process.
struct EmbeddedBackend(Arc<Embedded>);

async fn embedded_backend(_: &str) -> EmbeddedBackend {
    EmbeddedBackend(Arc::new(Embedded::new(Limits::new()).unwrap()))
}

impl Backend for EmbeddedBackend {
    async fn create_limit(&self, key: &str, slots: i32) {
        let spec = ConcurrencyLimitSpec::with_slots(slots);
        self.0.create_limit(key, &spec).await.unwrap();
    }

    async fn create_rate_limit(&self, key: &str, slots: i32, per_seconds: i32) {
        let spec = ConcurrencyLimitSpec {
            decay: Some(Decay {
                slots: 1,
                per_seconds,
            }),
            ..ConcurrencyLimitSpec::with_slots(slots)
        };
        self.0.create_limit(key, &spec).await.unwrap();
    }

    async fn create_family(&self, key: &str, slots: i32) {
        let spec = ConcurrencyLimitSpec {
            per_worker: Some(PerWorker::default()),
            ..ConcurrencyLimitSpec::with_slots(slots)
        };
        self.0.create_limit(key, &spec).await.unwrap();
    }

    async fn create_limit_from(&self, key: &str, spec: &ConcurrencyLimitSpec) {
        self.0.create_limit(key, spec).await.unwrap();
    }

    async fn set_spec(&self, key: &str, spec: &ConcurrencyLimitSpec) {
        self.0.set_limit(key, spec.clone()).unwrap();
    }

    async fn create_lock(&self, key: &str) {
        self.0
            .create_lock(key, None, &LockSpec::default())
            .await
            .unwrap();
    }

    fn builder(&self) -> ClientBuilder {
        Client::builder().store(self.0.clone())
    }

    /// An in-process backend has no history to check.
    async fn close(self) {}

    async fn get_usage(&self, limit: &str) -> (i64, i64) {
        let wanted = Wanted {
            lock: false,
            key: limit.to_owned(),
        };
        let (status, _) = self.0.read_limit(&wanted).await.unwrap();
        let found = status.found.unwrap_or_default();
        (found.held, found.waiting)
    }
}

all_sdk_tests!(embedded_backend);

#[test]
fn invalid_slot_names_are_rejected_as_on_a_cluster() {
    let new = |limits| Embedded::new(limits).map(drop);
    let named = |names: &[&str]| new(Limits::new().named("gpu", names.iter().copied()));
    let embedded = Embedded::new(Limits::new().named("gpu", ["0..1"])).unwrap();
    let unnamed = ConcurrencyLimitSpec::with_slots(1);
    for (result, expected) in [
        (named(&[]), "is empty"),
        (new(Limits::new().named_family("gpu", [""; 0])), "is empty"),
        (named(&["a", "b", "a"]), "\"a\" is listed twice"),
        (named(&["3..0"]), "\"3..0\" is reversed"),
        (
            new(Limits::new().named("a".repeat(53), ["0"])),
            "at most 52",
        ),
        (embedded.set_slots("gpu", 3), "3 slots need 3 names"),
        (embedded.set_limit("gpu", unnamed), "cannot be removed"),
    ] {
        let error = result.unwrap_err();
        assert!(matches!(error, EmbeddedError::Spec { .. }), "{error:?}");
        assert!(error.to_string().contains(expected), "{error}");
    }
    embedded.set_slots("gpu", 2).unwrap();
}

#[test]
fn names_added_to_a_limit_in_use_are_granted_after_its_holders_finish() {
    let embedded = Arc::new(Embedded::new([("gpu", 2)]).unwrap());
    let client = Client::builder().store(embedded.clone()).build().unwrap();
    let request = || client.concurrency("gpu").timeout(TIMEOUT);
    let unnamed = request().acquire().wait().unwrap();
    let spec = ConcurrencyLimitSpec::with_names(["0", "1"]);
    embedded.set_limit("gpu", spec).unwrap();
    assert!(unnamed.names("gpu").is_err());
    let full = request().try_acquire().wait().unwrap_err().to_string();
    assert!(full.contains("holders without slot names"), "{full}");
    drop(unnamed);
    assert_eq!(
        request().acquire().wait().unwrap().name("gpu").unwrap(),
        "0"
    );
}

#[test]
fn invalid_keys_and_missing_limits_are_rejected() {
    let bad = Client::embedded([("No key", 1)]).unwrap_err();
    assert!(
        matches!(bad, EmbeddedError::Key { what: "limit", .. }),
        "{bad}"
    );
    let bad = Client::embedded(Limits::new().lock("a:shared")).unwrap_err();
    assert!(
        matches!(bad, EmbeddedError::Key { what: "lock", .. }),
        "{bad}"
    );
    let embedded = Embedded::new([("gpu", 1)]).unwrap();
    let missing = embedded.set_slots("db", 1).unwrap_err();
    assert!(
        matches!(missing, EmbeddedError::Missing { .. }),
        "{missing}"
    );
}

#[tokio::test]
async fn limit_can_change_while_a_request_waits() {
    let backend = EmbeddedBackend(Arc::new(Embedded::new([("gpu", 1)]).unwrap()));
    let client = Client::builder().store(backend.0.clone()).build().unwrap();
    let _held = client.concurrency("gpu").acquire().await.unwrap();
    let resize = tokio::time::timeout(TIMEOUT, async {
        while backend.get_usage("gpu").await != (1, 1) {
            tokio::task::yield_now().await;
        }
        backend.0.set_slots("gpu", 2).unwrap();
    });
    let (granted, resized) =
        tokio::join!(client.concurrency("gpu").timeout(TIMEOUT).acquire(), resize);
    resized.expect("the request never waited");
    granted.unwrap().release().await.unwrap();
}

#[test]
fn many_threads_never_hold_more_than_the_limit() {
    let client = Client::embedded([("gpu", 2)]).unwrap();
    let overlap = Overlap::default();
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                for _ in 0..200 {
                    let slots = client.concurrency("gpu").acquire().wait().unwrap();
                    overlap.hold();
                    drop(slots);
                }
            });
        }
    });
    overlap.assert_counts(2, 1_600);
    // All slots were released, so the whole limit is free.
    client
        .concurrency("gpu")
        .occupy(2)
        .try_acquire()
        .wait()
        .unwrap()
        .release()
        .wait()
        .unwrap();
    assert!(client.close(TIMEOUT).wait().unwrap().is_clean());
}

#[test]
fn guards_outlive_clients_and_need_no_runtime() {
    let client = Client::embedded([("gpu", 1)]).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let within = client.clone();
    let held = runtime.block_on(async { within.concurrency("gpu").acquire().await.unwrap() });
    drop((runtime, within));
    drop(held);
    let held = client.concurrency("gpu").try_acquire().wait().unwrap();
    drop(client);
    assert_eq!(held.check(), Ok(()));
    held.release().wait().unwrap();
}

#[tokio::test]
async fn immediate_and_delayed_grants_send_events() {
    let (sender, events) = std::sync::mpsc::channel();
    let client = Client::builder()
        .on_event(move |event| drop(sender.send(event.clone())))
        .embedded([("gpu", 1)])
        .unwrap();
    let immediate = client.concurrency("gpu").acquire().await.unwrap();
    let waits = tokio::spawn(
        client
            .concurrency("gpu")
            .max_hold(Duration::from_secs(1))
            .acquire(),
    );
    tokio::time::sleep(Duration::from_millis(20)).await;
    assert!(!waits.is_finished());
    immediate.release().await.unwrap();
    let waited = waits.await.unwrap().unwrap();
    waited.lost().await;
    drop(waited);
    let mut kinds = Vec::new();
    while kinds.len() < 4 {
        let event = events.recv_timeout(TIMEOUT).unwrap();
        kinds.push(match event.kind {
            EventKind::Acquired { .. } => "acquired",
            EventKind::Released { .. } => "released",
            EventKind::Lost { .. } => "lost",
            _ => "another",
        });
    }
    kinds.sort_unstable();
    assert_eq!(kinds, ["acquired", "acquired", "lost", "released"]);
}

#[tokio::test]
async fn huge_durations_are_accepted_or_rejected_without_overflow() {
    let almost = Duration::MAX - Duration::from_secs(1);
    for huge in [Duration::MAX, almost, Duration::from_secs(u64::MAX / 2)] {
        let limits = Limits::new()
            .slots("gpu", 1)
            .lock("deploy")
            .rate("api", 9, TIMEOUT);
        let client = Client::embedded(limits).unwrap();
        let with_default = Client::builder()
            .timeout(huge)
            .embedded([("gpu", 1)])
            .unwrap();
        let gpu = || client.concurrency("gpu");
        for (request, is_timeout) in [
            (gpu().timeout(huge), true),
            (with_default.concurrency("gpu"), true),
            (gpu().lease(huge), false),
            (gpu().max_hold(huge), false),
        ] {
            match request.acquire().await {
                Ok(_) => assert!(is_timeout && huge == Duration::MAX),
                Err(AcquireError::Invalid(_)) => assert!(!is_timeout || huge != Duration::MAX),
                Err(error) => panic!("{error}"),
            }
        }
        let polled = gpu().timeout(huge).max_retries(u32::MAX).acquire().await;
        drop(polled.unwrap());
        let taken = client.rate_limit("api").timeout(huge).acquire().await;
        assert_eq!(taken.is_ok(), huge == Duration::MAX, "{taken:?}");
        client.back_off("api", huge);
        assert!(Client::embedded(Limits::new().rate("api", 1, huge)).is_err());

        let locks = client.lock_manager();
        assert!(locks.wait_for("deploy", Some(huge)).await.unwrap());
        let locked = locks.acquire("deploy", "a", Some(huge), Some(huge)).await;
        assert_eq!(locked.is_ok(), huge == Duration::MAX, "{locked:?}");
    }
}

#[tokio::test]
async fn shutdown_with_a_huge_timeout_waits_for_guards() {
    for huge in [Duration::MAX, Duration::from_secs(u64::MAX / 2)] {
        for is_blocking in [false, true] {
            let client = Client::embedded([("gpu", 1)]).unwrap();
            let slots = client.concurrency("gpu").acquire().await.unwrap();
            let waiting = client.concurrency("gpu").acquire();
            let mut closing = tokio::task::spawn_blocking(move || {
                if is_blocking {
                    drop(client.drain_guard(huge));
                } else {
                    assert!(client.close(huge).wait().unwrap().is_clean());
                }
            });

            let waited = tokio::time::timeout(TIMEOUT, waiting).await.unwrap();
            assert_eq!(waited.unwrap_err(), AcquireError::Closed);
            let early = tokio::time::timeout(Duration::from_millis(50), &mut closing).await;
            assert!(early.is_err() && slots.check().is_ok());
            drop(slots);
            tokio::time::timeout(TIMEOUT, closing)
                .await
                .unwrap()
                .unwrap();
        }
    }
}

#[tokio::test]
async fn hold_time_may_be_less_than_a_second() {
    let client = Client::embedded(Limits::new().lock("report")).unwrap();
    let locks = client.lock_manager();
    let (hold, started) = (Some(Duration::from_millis(200)), Instant::now());
    assert!(locks.acquire("report", "a", None, hold).await.unwrap());
    assert!(locks.wait_for("report", Some(TIMEOUT)).await.unwrap());
    let held = started.elapsed();
    assert!(held.as_millis() >= 200 && held.as_secs() < 1, "{held:?}");
}

/// Polls each future once, then stalls for `blocked` like a blocked event loop. Returns the completion times.
async fn after_a_blocked_loop<F: Future>(acquisitions: Vec<F>, blocked: Duration) -> Vec<Instant> {
    let finish = |acquire: F| async {
        acquire.await;
        Instant::now()
    };
    let mut all = std::pin::pin!(futures::future::join_all(
        acquisitions.into_iter().map(finish)
    ));
    assert!(futures::poll!(&mut all).is_pending());
    tokio::time::sleep(blocked).await;
    let mut finished = all.await;
    finished.sort();
    finished
}

#[tokio::test]
async fn acquisitions_granted_during_a_blocked_loop_stay_paced() {
    let limits = Limits::new().rate("api", 10, Duration::from_secs(1));
    let client = Client::embedded(limits).unwrap();
    client.rate_limit("api").occupy(10).acquire().await.unwrap();
    let acquire = async |_| client.rate_limit("api").occupy(10).acquire().await.unwrap();
    let acquisitions = (0..2).map(acquire).collect();
    let finished = after_a_blocked_loop(acquisitions, Duration::from_millis(2_500)).await;
    let apart = finished[1] - finished[0];
    assert!(apart > Duration::from_millis(700), "{apart:?}");
}

/// The burst is 15 slots, and each call names 10 but uses 40.
#[tokio::test]
async fn waiting_calls_start_only_after_the_debt_is_paid() {
    let template = sluice::client::LimitTemplate {
        decay: Some(sluice::api::Decay {
            slots: 100,
            per_seconds: 1,
        }),
        ..sluice::client::LimitTemplate::with_slots(15)
    };
    let client = Client::embedded([("unused", 1)]).unwrap();
    let (started, used) = (std::time::Instant::now(), std::cell::Cell::new(0.0));
    let call = async |_| {
        let request = client
            .rate_limit("llm")
            .occupy(10)
            .create_if_missing(template.clone());
        request
            .timeout(Duration::from_secs(60))
            .acquire()
            .await
            .unwrap();
        let (earlier, elapsed) = (used.replace(used.get() + 40.0), started.elapsed());
        assert!(
            earlier + 10.0 <= 16.0 + 100.0 * elapsed.as_secs_f64(),
            "{earlier} slots in {elapsed:?}"
        );
        client.spent("llm", 30);
    };
    futures::future::join_all((0..8).map(call)).await;
}

mod long {
    use super::*;

    sdk_tests! { embedded_backend;
        #[ignore = "is slow; .ci/long runs it"]
        lock_is_held_until_the_last_process_of_its_holder_exits,
    }

    #[tokio::test]
    #[ignore = "is slow; .ci/long runs it"]
    async fn per_minute_limit_holds_after_a_blocked_event_loop() {
        let embedded = Arc::new(Embedded::new(Limits::new()).unwrap());
        let spec = sluice::client::by_minute(ConcurrencyLimitSpec::with_slots(1), 6_000);
        embedded.set_most("tokens", Some(6_000)).unwrap();
        embedded.create_limit("tokens", &spec).await.unwrap();
        let client = Client::builder().store(embedded).build().unwrap();
        let acquire = async |slots| client.rate_limit("tokens").occupy(slots).acquire().await;
        acquire(100).await.unwrap();
        let acquisitions = [4_000, 4_000].map(async |slots| acquire(slots).await.unwrap());
        let finished = after_a_blocked_loop(acquisitions.into(), Duration::from_secs(9)).await;
        let apart = finished[1] - finished[0];
        assert!(apart > Duration::from_secs(59), "{apart:?}");
    }
}

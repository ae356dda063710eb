//! Tests of named slots: which name a guard reports, and how paused and retired names are handled.

use std::time::Duration;

use sluice::api::limit::PerWorker;
use sluice::api::{ClaimIfMissing, ConcurrencyLimitSpec};
use sluice::client::{AcquireError, Client, LimitTemplate, Loss, NameError, Request, Slots};

use super::{Backend, TIMEOUT};

fn staging() -> ConcurrencyLimitSpec {
    ConcurrencyLimitSpec::with_names(["amber", "birch"])
}

fn with_paused(names: &[&str]) -> ConcurrencyLimitSpec {
    let paused = names.iter().map(|&name| (name.into(), "disk full".into()));
    ConcurrencyLimitSpec {
        paused_names: paused.collect(),
        ..staging()
    }
}

async fn acquire(request: Request) -> Slots {
    request.timeout(TIMEOUT).acquire().await.unwrap()
}

/// Acquires and releases a slot of `staging`, and returns its name.
async fn use_once(client: &Client) -> String {
    let slots = acquire(client.concurrency("staging")).await;
    let name = slots.name("staging").unwrap();
    slots.release().await.unwrap();
    name
}

pub(crate) async fn name_belongs_to_one_holder_until_it_is_released(backend: &impl Backend) {
    backend.create_limit_from("staging", &staging()).await;
    let (here, there) = (backend.client().await, backend.client().await);
    let first = acquire(here.concurrency("staging").own_claim()).await;
    let by_id = || there.concurrency("staging").id("job");
    let second = acquire(by_id()).await;
    assert_eq!(first.name("staging").unwrap(), "amber");
    assert_eq!(second.names("staging").unwrap(), ["birch"]);

    let resumed = there.resume(first.detach().unwrap()).await.unwrap();
    assert_eq!(resumed.name("staging").unwrap(), "amber");
    let (successor, ()) = tokio::join!(acquire(by_id()), async move {
        assert_eq!(second.lost().await, Loss::Adopted);
        assert_eq!(second.name("staging"), Err(NameError::Lost(Loss::Adopted)));
        drop(second);
    });
    assert_eq!(successor.name("staging").unwrap(), "birch");

    let (waiter, ()) = tokio::join!(acquire(here.concurrency("staging").own_claim()), async {
        backend.wait_for_usage("staging", 2, 1).await;
        successor.release().await.unwrap();
    });
    assert_eq!(waiter.name("staging").unwrap(), "birch");
    drop((waiter, resumed));
    backend.wait_for_empty("staging").await;
}

pub(crate) async fn names_are_found_by_key_or_first_segment(backend: &impl Backend) {
    let family = ConcurrencyLimitSpec {
        per_worker: Some(PerWorker::default()),
        ..ConcurrencyLimitSpec::with_names(["0..3"])
    };
    backend.create_limit_from("gpu", &family).await;
    let client = backend.client().await;
    let worker = client.worker("b").unwrap();
    let two = acquire(worker.concurrency("gpu").occupy(2)).await;
    assert_eq!(two.names("gpu").unwrap(), ["0", "1"]);
    assert_eq!(two.names("gpu:b"), two.names("gpu"));

    backend.create_limit("db", 1).await;
    backend.create_lock("deploy").await;
    let request = client.concurrency(["gpu:b", "gpu:a", "db", "absent"]);
    let all = acquire(request.lock("deploy").if_missing(ClaimIfMissing::Ignore)).await;
    assert_eq!(all.name("gpu:b").unwrap(), "2");
    assert_eq!(all.names("gpu").unwrap(), ["0", "2"]);
    let by_segment = Vec::from_iter(all.names_by_segment());
    assert_eq!(by_segment, [("gpu".into(), all.names("gpu").unwrap())]);

    let error = |key| all.name(key).unwrap_err();
    assert!(matches!(error("gpu"), NameError::Several { names, .. } if names == ["0", "2"]));
    assert!(matches!(all.names("db"), Err(NameError::Unnamed { .. })));
    assert!(matches!(error("absent"), NameError::Missing { .. }));
    assert!(matches!(error("deploy"), NameError::NotRequested { .. }));
    assert_eq!(
        error("gpus").to_string(),
        "no slot name for \"gpus\": no such limit was requested; add it to the request, or use one of: db, gpu:a, gpu:b"
    );
    let nothing = acquire(client.request()).await.names("gpu");
    assert!(matches!(nothing, Err(NameError::NotRequested { .. })));
    drop((two, all));
    backend.wait_for_empty("gpu:b").await;
}

pub(crate) async fn template_creates_a_named_limit(backend: &impl Backend) {
    let client = backend.client().await;
    let request = |names: [&str; 2]| {
        let request = client.concurrency("staging").occupy(2);
        request.create_if_missing(LimitTemplate::with_names(names))
    };
    let error = request(["amber", "amber"]).acquire().await.unwrap_err();
    assert!(
        matches!(&error, AcquireError::Invalid(why) if why.contains("\"amber\" is listed twice")),
        "{error:?}"
    );
    let slots = acquire(request(["amber", "birch"])).await;
    assert_eq!(slots.names("staging").unwrap(), ["amber", "birch"]);
    slots.release().await.unwrap();
    backend.wait_for_empty("staging").await;
}

pub(crate) async fn loop_stops_using_a_paused_or_retired_name(backend: &impl Backend) {
    backend
        .create_limit_from("staging", &with_paused(&["birch"]))
        .await;
    let client = backend.client().await;
    let retired = ConcurrencyLimitSpec {
        slots: 1,
        ..staging()
    };
    for (current, spec, next) in [
        ("amber", with_paused(&["amber"]), "birch"),
        ("birch", retired, "amber"),
    ] {
        for _ in 0..10 {
            assert_eq!(use_once(&client).await, current);
        }
        let in_use = acquire(client.concurrency("staging")).await;
        backend.set_spec("staging", &spec).await;
        assert_eq!(in_use.name("staging").unwrap(), current);
        in_use.release().await.unwrap();
        // A pooled claim is reused until its recall arrives.
        let switched = async { while use_once(&client).await != next {} };
        let timeout = Duration::from_secs(10);
        tokio::time::timeout(timeout, switched).await.unwrap();
    }
    drop(client);
    backend.wait_for_empty("staging").await;
}

pub(crate) async fn wait_for_paused_names_reports_them(backend: &impl Backend) {
    backend.create_limit_from("staging", &staging()).await;
    let client = backend.client().await;
    let both = || client.concurrency("staging").occupy(2).own_claim();
    acquire(both()).await.release().await.unwrap();
    backend.wait_for_empty("staging").await;
    for paused in [&["amber", "birch"][..], &["birch"]] {
        backend.set_spec("staging", &with_paused(paused)).await;
        let timed_out = both().timeout(Duration::from_millis(300)).acquire().await;
        let full = both().try_acquire().await;
        for text in [
            timed_out.unwrap_err().to_string(),
            full.unwrap_err().to_string(),
        ] {
            assert!(text.contains("birch (\"disk full\")"), "{text}");
        }
    }
    let (slots, ()) = tokio::join!(acquire(both()), async {
        // The SDK would blame a missing controller if the request were not counted.
        backend.wait_for_usage("staging", 0, 1).await;
        backend.set_spec("staging", &staging()).await;
    });
    assert_eq!(slots.names("staging").unwrap(), ["amber", "birch"]);
    slots.release().await.unwrap();
    backend.wait_for_empty("staging").await;
}

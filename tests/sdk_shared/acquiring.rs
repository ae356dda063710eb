//! Acquisition tests: ordering, fencing tokens and denials.

use std::time::Duration;

use sluice::client::{AcquireError, CancellationToken, Client, LeaseState, Loss, TryAcquireError};

use super::{Backend, TIMEOUT};

pub(crate) async fn slots_are_held_until_they_are_released(backend: &impl Backend) {
    backend.create_limit("gpu", 3).await;
    backend.create_limit("db", 1).await;
    backend.create_lock("deploy").await;
    let client = backend.client().await;
    let request = client
        .request()
        .slots("gpu", 2)
        .slots("db", 1)
        .lock("deploy");
    let slots = request.timeout(TIMEOUT).acquire().await.unwrap();
    assert_eq!(slots.state(), LeaseState::Held);
    assert_eq!(slots.check(), Ok(()));
    let mut keys: Vec<(String, u32)> = slots
        .tokens()
        .into_iter()
        .map(|token| (token.key, token.slots))
        .collect();
    keys.sort();
    let expected = [("db", 1), ("deploy", 0), ("gpu", 2)];
    assert_eq!(keys, expected.map(|(key, slots)| (key.to_owned(), slots)));
    backend.wait_for_usage("gpu", 2, 0).await;
    let second = client.concurrency("db").try_acquire().await;
    assert!(
        matches!(second, Err(TryAcquireError::Full { .. })),
        "{second:?}"
    );
    slots.release().await.unwrap();
    backend.wait_for_empty("gpu").await;
    backend.wait_for_empty("db").await;
}

pub(crate) async fn dropping_slots_releases_them(backend: &impl Backend) {
    backend.create_limit("gpu", 1).await;
    let client = backend.client().await;
    for _ in 0..3 {
        let request = client.concurrency("gpu").timeout(TIMEOUT);
        drop(request.acquire().await.unwrap());
    }
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn first_waiting_request_is_granted_first(backend: &impl Backend) {
    backend.create_limit("gpu", 1).await;
    let client = backend.client().await;
    let first = client.concurrency("gpu").acquire().await.unwrap();
    let second = tokio::spawn(client.concurrency("gpu").acquire());
    backend.wait_for_usage("gpu", 1, 1).await;
    // A server may store creation times in whole seconds, and requests created in the same second may be granted in any order.
    tokio::time::sleep(Duration::from_millis(1100)).await;
    let third = tokio::spawn(client.concurrency("gpu").acquire());
    backend.wait_for_usage("gpu", 1, 2).await;
    first.release().await.unwrap();
    let second = second.await.unwrap().unwrap();
    assert!(!third.is_finished());
    backend.wait_for_usage("gpu", 1, 1).await;
    second.release().await.unwrap();
    third.await.unwrap().unwrap().release().await.unwrap();
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn every_grant_has_a_higher_token(backend: &impl Backend) {
    backend.create_limit("gpu", 2).await;
    let client = backend.client().await;
    let mut last = 0;
    for _ in 0..4 {
        let slots = client.concurrency("gpu").timeout(TIMEOUT).acquire().await;
        let slots = slots.unwrap();
        let token = slots.tokens()[0].token;
        assert!(token > last, "{token} after {last}");
        last = token;
        slots.release().await.unwrap();
    }
}

pub(crate) async fn timeout_names_the_holders(backend: &impl Backend) {
    backend.create_limit("gpu", 1).await;
    let client = backend.client().await;
    let held = client.concurrency("gpu").holder("run 7 of it");
    let held = held.acquire().await.unwrap();
    let late = client
        .concurrency("gpu")
        .timeout(Duration::from_millis(300));
    let error = late.acquire().await.unwrap_err();
    assert!(matches!(error, AcquireError::Timeout { .. }), "{error:?}");
    assert!(error.is_retryable());
    let text = error.to_string();
    let claim = held.claim().unwrap();
    assert!(text.contains("1 of 1 slots are held"), "{text}");
    let named = format!("{claim} (run 7 of it)");
    assert!(text.contains(&named), "{text} names {named}");
    held.release().await.unwrap();
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn try_acquire_does_not_wait(backend: &impl Backend) {
    backend.create_limit("gpu", 1).await;
    let client = backend.client().await;
    let held = client.concurrency("gpu").try_acquire().await.unwrap();
    let full = client.concurrency("gpu").try_acquire().await.unwrap_err();
    assert!(matches!(full, TryAcquireError::Full { .. }), "{full:?}");
    let late = client.concurrency("gpu").max_retries(1_000);
    let late = late.timeout(Duration::from_millis(100)).acquire().await;
    assert!(
        matches!(late, Err(AcquireError::Timeout { .. })),
        "{late:?}"
    );
    held.release().await.unwrap();
    backend.wait_for_empty("gpu").await;
    let retried = client.concurrency("gpu").max_retries(10).acquire().await;
    drop(retried.unwrap());
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn missing_limit_is_an_error_or_is_created(backend: &impl Backend) {
    let client = backend.client().await;
    let error = client.concurrency("none").acquire().await.unwrap_err();
    assert!(matches!(error, AcquireError::Missing { .. }), "{error:?}");
    let text = error.to_string();
    assert!(text.contains("none does not exist"), "{text}");
    let error = client.request().lock("none").acquire().await.unwrap_err();
    assert!(matches!(error, AcquireError::Missing { .. }), "{error:?}");
    let template = || sluice::api::ConcurrencyLimitSpec::with_slots(2);
    for _ in 0..2 {
        let request = client.concurrency("none").create_if_missing(template());
        let slots = request.occupy(2).timeout(TIMEOUT).acquire().await.unwrap();
        slots.release().await.unwrap();
    }
    backend.wait_for_empty("none").await;
}

pub(crate) async fn request_that_can_never_fit_is_denied(backend: &impl Backend) {
    backend.create_limit("gpu", 2).await;
    let client = backend.client().await;
    let error = client.request().slots("gpu", 3).acquire().await;
    let error = error.unwrap_err();
    assert!(matches!(error, AcquireError::Denied { .. }), "{error:?}");
    let error = client.request().slots("gpu", 0).acquire().await;
    let error = error.unwrap_err();
    assert!(matches!(error, AcquireError::Invalid(_)), "{error:?}");
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn lock_can_be_shared(backend: &impl Backend) {
    backend.create_lock("schema").await;
    let client = backend.client().await;
    let one = client.request().lock_shared("schema").acquire().await;
    let two = client.request().lock_shared("schema").acquire().await;
    let alone = client.request().lock("schema").try_acquire().await;
    assert!(alone.is_err(), "{alone:?}");
    one.unwrap().release().await.unwrap();
    two.unwrap().release().await.unwrap();
    let alone = client
        .request()
        .lock("schema")
        .timeout(TIMEOUT)
        .acquire()
        .await;
    let alone = alone.unwrap();
    let shared = client.request().lock_shared("schema").try_acquire().await;
    assert!(shared.is_err(), "{shared:?}");
    alone.release().await.unwrap();
}

pub(crate) async fn each_worker_has_its_own_limit(backend: &impl Backend) {
    backend.create_limit("gpu:w1", 1).await;
    backend.create_limit("gpu:w2", 1).await;
    let client = backend.client().await;
    let one = client.worker("w1").unwrap().concurrency("gpu");
    let two = client.worker("w2").unwrap().concurrency("gpu");
    let (one, two) = (one.acquire().await.unwrap(), two.acquire().await.unwrap());
    assert_eq!(one.tokens()[0].key, "gpu:w1");
    assert_eq!(two.tokens()[0].key, "gpu:w2");
    let second = client
        .worker("w1")
        .unwrap()
        .concurrency("gpu")
        .try_acquire()
        .await;
    assert!(
        matches!(second, Err(TryAcquireError::Full { .. })),
        "{second:?}"
    );
}

pub(crate) async fn family_serves_many_workers(backend: &impl Backend) {
    backend.create_family("disk", 1).await;
    let client = backend.client().await;
    let of = |worker: &str| {
        client
            .worker(worker)
            .unwrap()
            .concurrency("disk")
            .timeout(TIMEOUT)
    };
    let one = of("w1").acquire().await.unwrap();
    let two = of("w2").acquire().await.unwrap();
    assert_eq!(one.tokens()[0].key, "disk:w1");
    assert!(of("w1").try_acquire().await.is_err());
    one.release().await.unwrap();
    of("w1").acquire().await.unwrap().release().await.unwrap();
    two.release().await.unwrap();
}

pub(crate) async fn two_requests_with_one_id_share_one_claim(backend: &impl Backend) {
    backend.create_limit("gpu", 2).await;
    let client = backend.client().await;
    let request = |client: &Client| client.concurrency("gpu").id("task-7").timeout(TIMEOUT);
    let first = request(&client).acquire().await.unwrap();
    let lost = first.lost();
    // A request that differs does not harm the first one, whichever process sends it.
    for (other, differs) in [
        (request(&client).priority(-1), "priority"),
        (request(&backend.client().await).occupy(2), "slots"),
    ] {
        let conflict = other.acquire().await.unwrap_err();
        let AcquireError::IdConflict { id, detail, .. } = &conflict else {
            panic!("{conflict:?}");
        };
        assert_eq!(id, "task-7");
        assert_eq!(*detail, format!("different {differs}"));
        assert_eq!(first.check(), Ok(()));
    }
    // The timeout is irrelevant once the claim is granted, and a request that tries once takes nothing over.
    for client in [&client, &backend.client().await] {
        let full = request(client).try_acquire().await.unwrap_err();
        assert!(full.to_string().contains("with this id"), "{full}");
        assert_eq!(first.check(), Ok(()));
    }
    // The next request takes over the claim once the application has dropped the first guard, which is notified immediately.
    let (uid, token) = (first.uid(), first.token("gpu"));
    let mut second = std::pin::pin!(request(&client).acquire());
    tokio::select! {
        second = &mut second => panic!("two guards hold one claim: {second:?}"),
        loss = lost => assert_eq!(loss, Loss::Adopted),
    }
    assert_eq!(first.check(), Err(Loss::Adopted));
    assert!(first.release().await.is_err());
    let second = second.await.unwrap();
    assert_eq!((second.check(), second.uid()), (Ok(()), uid));
    assert!(second.token("gpu") > token, "{second:?}");
    backend.wait_for_usage("gpu", 1, 0).await;
    second.release().await.unwrap();
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn dropping_a_waiting_request_withdraws_it(backend: &impl Backend) {
    backend.create_limit("gpu", 1).await;
    let client = backend.client().await;
    let held = client.concurrency("gpu").acquire().await.unwrap();
    let waiting = tokio::spawn(client.concurrency("gpu").acquire());
    backend.wait_for_usage("gpu", 1, 1).await;
    waiting.abort();
    backend.wait_for_usage("gpu", 1, 0).await;
    held.release().await.unwrap();
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn cancellation_aborts_a_waiting_request(backend: &impl Backend) {
    backend.create_limit("gpu", 1).await;
    let client = backend.client().await;
    let cancel = CancellationToken::new();
    let held = client.concurrency("gpu").cancel(&cancel).acquire().await;
    let held = held.unwrap();
    let waiting = tokio::spawn(client.concurrency("gpu").cancel(&cancel).acquire());
    backend.wait_for_usage("gpu", 1, 1).await;
    cancel.cancel();
    let error = waiting.await.unwrap().unwrap_err();
    assert!(matches!(error, AcquireError::Cancelled { .. }), "{error:?}");
    // Held slots stay held, and new requests are cancelled immediately.
    assert_eq!(held.check(), Ok(()));
    let error = client.concurrency("gpu").cancel(&cancel).acquire().await;
    assert!(
        matches!(error, Err(AcquireError::Cancelled { .. })),
        "{error:?}"
    );
    held.release().await.unwrap();
    backend.wait_for_empty("gpu").await;
}

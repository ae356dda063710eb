//! Tests of how a hold finishes: slot loss, detaching, scopes and client shutdown.

use std::time::Duration;

use sluice::client::{AcquireError, EventKind, LeaseState, Loss, ReleaseError};

use super::{Backend, EventLog, TIMEOUT};

pub(crate) async fn slots_are_lost_after_max_hold(backend: &impl Backend) {
    backend.create_limit("gpu", 1).await;
    let event_log = EventLog::default();
    let builder = backend.builder().on_event(event_log.listener());
    let client = builder.connect().await.unwrap();
    let request = client.concurrency("gpu").max_hold(Duration::from_secs(1));
    let slots = request.acquire().await.unwrap();
    let loss = tokio::time::timeout(TIMEOUT, slots.lost()).await.unwrap();
    assert!(
        matches!(&loss, Loss::Revoked(why) if why.contains("MaxHold")),
        "{loss}"
    );
    assert_eq!(
        (slots.state(), slots.check()),
        (LeaseState::Lost, Err(loss))
    );
    // The slot is not free before the guard is dropped or its lease has expired.
    let other = client.concurrency("gpu").try_acquire().await;
    assert!(other.is_err(), "{other:?}");
    let released = slots.release().await;
    assert!(
        matches!(released, Err(ReleaseError::Lost { .. })),
        "{released:?}"
    );
    let next = client.concurrency("gpu").timeout(TIMEOUT).acquire().await;
    next.unwrap().release().await.unwrap();
    backend.wait_for_empty("gpu").await;
    let is_loss = |it: &EventKind| matches!(it, EventKind::Lost { follows: 1, .. });
    event_log.wait_for(is_loss).await;
}

pub(crate) async fn detached_slots_are_resumed_only_once(backend: &impl Backend) {
    backend.create_limit("gpu", 1).await;
    let (here, there) = (backend.client().await, backend.client().await);
    let shared = here.concurrency("gpu").acquire().await.unwrap();
    // Other acquisitions may use this claim, so it cannot be detached, and `detach` returns the guard.
    shared.detach().unwrap_err().release().await.unwrap();
    let own = here.concurrency("gpu").own_claim().timeout(TIMEOUT);
    let slots = own.acquire().await.unwrap();
    let (uid, tokens) = (slots.uid(), slots.tokens());
    let claim = slots.detach().unwrap();
    backend.wait_for_usage("gpu", 1, 0).await;
    // Another process resumes the claim from its serialized form.
    let text = serde_json::to_string(&claim).unwrap();
    let resumed = there.resume(serde_json::from_str(&text).unwrap()).await;
    let resumed = resumed.unwrap();
    assert_eq!((resumed.uid(), resumed.tokens()), (uid, tokens));
    assert_eq!(resumed.check(), Ok(()));
    let again = here.resume(claim).await.unwrap_err();
    let message = again.to_string();
    assert!(message.contains("has already been resumed"), "{again:?}");
    resumed.release().await.unwrap();
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn scope_releases_all_its_slots(backend: &impl Backend) {
    backend.create_limit("gpu", 3).await;
    let client = backend.client().await;
    let kept = client
        .scope(async |scope| {
            let kept = scope.concurrency("gpu").acquire().await.unwrap();
            let forgotten = scope.concurrency("gpu").acquire().await.unwrap();
            std::mem::forget(forgotten);
            drop(scope.concurrency("gpu").acquire().await.unwrap());
            kept
        })
        .await;
    assert_eq!(kept.check(), Err(Loss::Closed));
    let all = client
        .concurrency("gpu")
        .occupy(3)
        .timeout(TIMEOUT)
        .acquire();
    drop((all.await.unwrap(), kept));
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn closing_a_client_cancels_its_waiting_requests(backend: &impl Backend) {
    backend.create_limit("gpu", 1).await;
    let (client, other) = (backend.client().await, backend.client().await);
    let held = other.concurrency("gpu").acquire().await.unwrap();
    let waiting = tokio::spawn(client.concurrency("gpu").acquire());
    backend.wait_for_usage("gpu", 1, 1).await;
    let report = client.clone().close(TIMEOUT).await;
    assert!(report.is_clean() && report.ended == 1, "{report:?}");
    assert!(matches!(waiting.await.unwrap(), Err(AcquireError::Closed)));
    let late = client.concurrency("gpu").acquire().await;
    assert!(matches!(late, Err(AcquireError::Closed)), "{late:?}");
    held.release().await.unwrap();
    backend.wait_for_empty("gpu").await;
}

pub(crate) async fn closing_a_client_reports_slots_that_are_still_held(backend: &impl Backend) {
    backend.create_limit("gpu", 2).await;
    let client = backend.client().await;
    let kept = client.concurrency("gpu").acquire().await.unwrap();
    let released = client.concurrency("gpu").acquire().await.unwrap();
    drop(released);
    let report = client.close(Duration::from_millis(500)).await;
    assert_eq!(report.held, [kept.claim().unwrap()]);
    assert_eq!(kept.check(), Err(Loss::Closed));
}

//! Tests that claim names act as idempotency keys.

use std::time::Instant;

use serde_json::json;
use sluice::api::ClaimPhase;
use sluice::client::{AcquireError, Loss};

use super::helpers::{LEASE, client, finish_empty, short_lease_client, wait_for_empty};
use super::holder_log::HolderLog;
use crate::support::Fixture;

#[tokio::test]
async fn id_is_taken_over_after_the_previous_lease_expires() {
    let fixture = Fixture::with_limit("sdk-adopt", "gpu", 1).await;
    let (here, there) = (
        short_lease_client(&fixture).await,
        short_lease_client(&fixture).await,
    );
    let holder_log = HolderLog::default();
    let first = here.concurrency("gpu").id("job").acquire().await.unwrap();
    let first_interval = holder_log.begin(&first.uid().unwrap(), 1);
    let started = Instant::now();
    let losing = holder_log.end_with(first_interval, first.lost());
    let second = there.concurrency("gpu").id("job").acquire().await.unwrap();
    let second_interval = holder_log.begin(&second.uid().unwrap(), 1);
    assert!(started.elapsed() >= LEASE, "{:?}", started.elapsed());
    assert_eq!(losing.await.unwrap(), Loss::Adopted);
    assert_eq!(holder_log.check(1), 1);
    assert_eq!(second.uid(), first.uid());
    holder_log.end(second_interval);
    second.release().await.unwrap();
    wait_for_empty(&fixture, "gpu").await;
    fixture.finish_with(&holder_log.for_history()).await;
}

#[tokio::test]
async fn id_of_a_finished_claim_can_be_reused() {
    let fixture = Fixture::with_limit("sdk-room", "gpu", 1).await;
    let client = client(&fixture).await;
    let request = || client.concurrency("gpu").occupy(2).id("job").acquire();
    assert!(matches!(request().await, Err(AcquireError::Denied { .. })));
    fixture.wait_for_claim_deleted("job").await;
    // An older client leaves its denied claim behind.
    fixture.claim("job").slots("gpu", 2).create().await;
    fixture
        .wait_for_claim_phase("job", ClaimPhase::Denied)
        .await;
    fixture.edit_limit("gpu", json!({"slots": 2})).await;
    let first = request().await.unwrap();
    let uid = first.uid();
    first.release().await.unwrap();
    let second = request().await.unwrap();
    assert_ne!(second.uid(), uid);
    second.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn claim_records_the_host_of_its_current_process() {
    use kube::api::{Patch, PatchParams};
    use sluice::api::{SlotClaim, names};

    let fixture = Fixture::with_limit("sdk-host", "gpu", 1).await;
    let (one, other) = (client(&fixture).await, client(&fixture).await);
    let slots = one.concurrency("gpu").id("job").acquire().await.unwrap();
    let claims = fixture.api::<SlotClaim>();
    let annotations = async || {
        claims
            .get("job")
            .await
            .unwrap()
            .metadata
            .annotations
            .unwrap()
    };
    let recorded = annotations().await;
    let uname = std::process::Command::new("uname").arg("-n").output();
    assert_eq!(
        recorded[names::HOST].as_bytes(),
        uname.unwrap().stdout.trim_ascii()
    );
    let elsewhere = serde_json::json!({"metadata": {"annotations": {
        (names::HOST): "elsewhere", (names::ADDRESSES): "192.0.2.1",
    }}});
    let (options, patch) = (PatchParams::default(), Patch::Merge(elsewhere));
    claims.patch("job", &options, &patch).await.unwrap();
    let resumed = other.resume(slots.detach().unwrap()).await.unwrap();
    assert_eq!(annotations().await, recorded);
    resumed.release().await.unwrap();
    fixture.finish().await;
}

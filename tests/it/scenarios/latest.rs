//! Tests `only-latest`: among requests with the same name, only the newest keeps waiting.

use sluice::api::ClaimPhase;

use crate::support::{Fixture, reason_of};

#[tokio::test]
async fn only_the_newest_waiting_pod_runs() {
    let fixture = Fixture::with_limit("latest", "gpu", 1).await;
    fixture.create_granted_pod("holder", "gpu").await;
    let pod = |name| {
        let pod = fixture.pod(name).slots("gpu");
        pod.annotation("sluice.dev/only-latest", "deploy-shop")
    };
    for name in ["a", "b", "c"] {
        pod(name).create().await;
    }
    // A request for a missing limit, as after a typo, does not supersede the others.
    pod("careless").slots("gpx").create().await;
    pod("last").create().await;
    for name in ["a", "b", "c"] {
        let failed = fixture.wait_for_failed(name).await;
        let status = failed.status.as_ref().unwrap();
        assert_eq!(status.reason.as_deref(), Some("Superseded"), "{status:?}");
    }
    fixture.assert_gated("last").await;
    fixture.terminate_pod("holder").await;
    fixture.wait_for_granted("last").await;
    fixture.finish().await;
}

#[tokio::test]
async fn newer_pod_supersedes_a_waiting_claim() {
    let fixture = Fixture::with_limit("latest-claim", "gpu", 1).await;
    fixture.create_granted_pod("holder", "gpu").await;
    let claim = fixture.claim("old").slots("gpu", 1);
    claim.with("onlyLatest", "deploy-shop").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    let pod = fixture.pod("new").slots("gpu");
    pod.annotation("sluice.dev/only-latest", "deploy-shop")
        .create()
        .await;
    let claim = fixture
        .wait_for_claim_phase("old", ClaimPhase::Denied)
        .await;
    assert_eq!(reason_of(&claim), "Superseded");
    fixture.terminate_pod("holder").await;
    fixture.wait_for_granted("new").await;
    fixture.finish().await;
}

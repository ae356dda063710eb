//! Tests `only-latest`: among requests with the same name, only the newest keeps waiting.

use sluice::api::ClaimPhase;

use crate::support::{Fixture, reason_of};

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

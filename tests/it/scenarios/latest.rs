//! Tests `only-latest`: among requests with the same name, only the newest keeps waiting.

use sluice::api::ClaimPhase;

use crate::support::{Fixture, reason_of};

#[tokio::test]
async fn of_four_pods_that_wait_the_last_one_runs() {
    let fixture = Fixture::with_limit("latest", "gpu", 1).await;
    fixture.holder("holder", "gpu").await;
    let pod = |name| {
        let pod = fixture.pod(name).slots("gpu");
        pod.annotation("sluice.dev/only-latest", "deploy-shop")
    };
    for name in ["a", "b", "c"] {
        pod(name).create().await;
    }
    // A request for a limit that does not exist, as after a typing error, does not end the others.
    pod("careless").slots("gpx").create().await;
    pod("last").create().await;
    for name in ["a", "b", "c"] {
        let failed = fixture.failed(name).await;
        let status = failed.status.as_ref().unwrap();
        assert_eq!(status.reason.as_deref(), Some("Superseded"), "{status:?}");
    }
    fixture.is_gated("last").await;
    fixture.end("holder").await;
    fixture.granted("last").await;
    fixture.finish().await;
}

#[tokio::test]
async fn a_claim_ends_when_a_newer_pod_of_its_name_comes() {
    let fixture = Fixture::with_limit("latest-claim", "gpu", 1).await;
    fixture.holder("holder", "gpu").await;
    let claim = fixture.claim("old").slots("gpu", 1);
    claim.with("onlyLatest", "deploy-shop").create().await;
    fixture.waiting("gpu", 1).await;
    let pod = fixture.pod("new").slots("gpu");
    pod.annotation("sluice.dev/only-latest", "deploy-shop")
        .create()
        .await;
    let claim = fixture.claim_is("old", ClaimPhase::Denied).await;
    assert_eq!(reason_of(&claim), "Superseded");
    fixture.end("holder").await;
    fixture.granted("new").await;
    fixture.finish().await;
}

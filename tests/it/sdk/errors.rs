//! Tests cluster-specific acquisition errors. Errors that also occur without a cluster are tested
//! in `tests/sdk_shared`.

use std::time::Duration;

use sluice::api::ClaimIfMissing;
use sluice::client::AcquireError;

use super::helpers::{builder, client, finish_empty};
use crate::support::Fixture;

#[tokio::test]
async fn missing_limits_are_ignored_on_request() {
    let fixture = Fixture::with_limit("sdk-ignored", "gpu", 2).await;
    let client = client(&fixture).await;
    let request = client.concurrency(["gpu", "nowhere"]);
    let ignoring = request.if_missing(ClaimIfMissing::Ignore);
    let slots = ignoring.acquire().await.unwrap();
    assert_eq!(slots.tokens().len(), 1);
    slots.release().await.unwrap();
    finish_empty(fixture, "gpu").await;
}

#[tokio::test]
async fn missing_permissions_are_reported() {
    let fixture = Fixture::with_limit("sdk-forbidden", "gpu", 1).await;
    let nobody = fixture.plane().client_as("nobody", &[]).unwrap();
    let client = sluice::client::Client::builder()
        .kube(nobody)
        .namespace(fixture.namespace())
        .connect()
        .await
        .unwrap();
    let error = client.concurrency("gpu").acquire().await.unwrap_err();
    assert!(matches!(error, AcquireError::Forbidden(_)), "{error:?}");
    assert!(fixture.list_claims().await.is_empty());
    fixture.finish().await;
}

#[tokio::test]
async fn unreachable_server_is_unavailable() {
    let fixture = Fixture::new("sdk-unavailable").await;
    let mut config = fixture.plane().config();
    config.cluster_url = "https://127.0.0.1:1".parse().unwrap();
    let client = builder(&fixture).config(config).connect().await.unwrap();
    let request = client.concurrency("gpu").timeout(Duration::from_secs(2));
    let error = request.acquire().await.unwrap_err();
    assert!(matches!(error, AcquireError::Unavailable(_)), "{error:?}");
    assert!(error.is_retryable());
    fixture.finish().await;
}

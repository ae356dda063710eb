//! Tests listing many objects: streamed, and with an ordinary list when the
//! server has streaming lists disabled.
//!
//! `src/controller/lists/tests.rs` tests the order of the fallbacks, and pagination.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kube::api::{Api, PostParams};
use serde_json::json;
use sluice::api::SlotClaim;
use sluice::controller::KubeTransport;
use sluice::controller::transport::{Kind, Transport as _, Watched};
use sluice::ledger::Name;
use sluice_testenv::ControlPlane;

use crate::crds;

const CLAIMS: usize = 120;
/// Number of concurrent create requests.
const CONCURRENCY: usize = 16;

#[tokio::test]
async fn streaming_list_returns_all_objects() {
    assert_lists_all(ControlPlane::shared().await).await;
}

#[tokio::test]
async fn unpaged_list_returns_all_objects() {
    assert_lists_all(crds::oldest().await).await;
}

/// Checks that a list and a watch's initial list each return every object once, and that the watch then delivers updates.
async fn assert_lists_all(plane: &ControlPlane) {
    let namespace = plane.namespace("listing").await.unwrap();
    plane.install_crds().await.unwrap();
    let claims: Api<SlotClaim> = Api::namespaced(plane.client(), &namespace);
    let create = async |name: String| {
        let claim = json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "SlotClaim",
            "metadata": {"name": name}, "spec": {"slots": [{"limit": "gpu"}]}});
        let claim = serde_json::from_value(claim).unwrap();
        claims.create(&PostParams::default(), &claim).await
    };
    stream::iter(0..CLAIMS)
        .map(|number| create(format!("c{number}")))
        .buffer_unordered(CONCURRENCY)
        .try_collect::<Vec<_>>()
        .await
        .unwrap();
    let (client, clock) = sluice::client::connect_with(plane.config()).unwrap();
    let transport = KubeTransport::new(client, clock, None);
    let scope: Name = namespace.as_str().into();
    let listed = transport.list(Kind::Claim, Some(&scope)).await.unwrap();
    assert_eq!(listed.len(), CLAIMS);

    let mut watch = transport.watch(Kind::Claim, Some(&scope));
    assert!(matches!(watch.next().await, Some(Watched::Listing)));
    for _ in 0..CLAIMS {
        assert!(matches!(watch.next().await, Some(Watched::Listed(_))));
    }
    assert!(matches!(watch.next().await, Some(Watched::ListEnd)));
    create("later".to_owned()).await.unwrap();
    assert!(matches!(watch.next().await, Some(Watched::Seen(_))));
}

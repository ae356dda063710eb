//! Claim scenario for an installed release: clients that write only claims share a queue with a
//! pod.

use kube::api::{Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use sluice::api::{ClaimPhase, SlotClaim, names};

use super::scenarios::TestNamespace;

/// Claims take turns with a pod, one is renewed, all are given back; one is denied, and its user deletes it.
pub(super) async fn claims_come_and_go(space: &TestNamespace) {
    space.limit("cpu", 1).await;
    space.lock("disk").await;
    let both = json!({"slots": [{"limit": "cpu"}], "locks": [{"lock": "disk"}]});
    create(space, "first", both).await;
    space.claim_granted("first").await;
    space.holders("cpu", ["first"]).await;
    create(space, "second", json!({"slots": [{"limit": "cpu"}]})).await;
    space.waiting("cpu", 1).await;
    // Who came in the same second is not told apart by time.
    let third = space.pod("third").ungated().slots("cpu");
    third.annotation(names::PRIORITY, "-1").create().await;
    space.waiting("cpu", 2).await;
    write(space, "first", "/spec/renew", json!({"seq": 1})).await;
    write(space, "first", "/spec/release", json!(true)).await;
    space.claim_granted("second").await;
    space.claim_gone("first").await;
    space.is_gated("third").await;
    write(space, "second", "/spec/release", json!(true)).await;
    space.granted("third").await;
    space.claim_gone("second").await;
    space.end("third").await;
    space.holders("cpu", []).await;

    create(space, "denied", json!({"slots": [{"limit": "missing"}]})).await;
    let denied = space.claim_is("denied", ClaimPhase::Denied).await;
    let message = denied.status.unwrap().message;
    assert!(message.contains("missing"), "{message}");
    space.delete_claim("denied").await;
}

/// A claim of a session of its own, as a process writes it.
pub(super) fn claim(name: &str, mut spec: Value) -> SlotClaim {
    spec["session"] = name.into();
    let object = json!({"apiVersion": names::API_VERSION, "kind": "SlotClaim",
        "metadata": {"name": name, "labels": {(names::SESSION): name}}, "spec": spec});
    serde_json::from_value(object).unwrap()
}

/// Creates one; the release's admission writes down who does.
async fn create(space: &TestNamespace, name: &str, spec: Value) {
    let claim = claim(name, spec);
    let made = space.claims().create(&PostParams::default(), &claim).await;
    assert_ne!(made.unwrap().spec.user, "");
}

/// Writes as its holder does, who tests its session.
async fn write(space: &TestNamespace, name: &str, path: &str, value: Value) {
    let operations = json!([
        {"op": "test", "path": "/spec/session", "value": name},
        {"op": "replace", "path": path, "value": value},
    ]);
    let patch = Patch::<()>::Json(serde_json::from_value(operations).unwrap());
    let (claims, params) = (space.claims(), PatchParams::default());
    claims.patch(name, &params, &patch).await.unwrap();
}

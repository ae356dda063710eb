//! Claim scenario for an installed release: clients that write only claims share a queue with a
//! pod.

use kube::api::{Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use sluice::api::{ClaimPhase, SlotClaim, names};

use super::scenarios::TestNamespace;

/// Claims share a queue with a pod. One is renewed and all are released; another is denied, and its user deletes it.
pub(super) async fn claims_share_a_queue_with_pods(ns: &TestNamespace) {
    ns.create_ready_limit("cpu", 1).await;
    ns.create_ready_lock("disk").await;
    let both = json!({"slots": [{"limit": "cpu"}], "locks": [{"lock": "disk"}]});
    create(ns, "first", both).await;
    ns.wait_for_claim_granted("first").await;
    ns.wait_for_holders("cpu", ["first"]).await;
    create(ns, "second", json!({"slots": [{"limit": "cpu"}]})).await;
    ns.wait_for_queue_length("cpu", 1).await;
    // Creation times have a resolution of one second, so a lower priority puts the pod last.
    let third = ns.pod("third").ungated().slots("cpu");
    third.annotation(names::PRIORITY, "-1").create().await;
    ns.wait_for_queue_length("cpu", 2).await;
    write(ns, "first", "/spec/renew", json!({"seq": 1})).await;
    write(ns, "first", "/spec/release", json!(true)).await;
    ns.wait_for_claim_granted("second").await;
    create(
        ns,
        "late",
        json!({"slots": [{"limit": "cpu"}], "timeoutSeconds": 0}),
    )
    .await;
    ns.wait_for_claim_phase("late", ClaimPhase::TimedOut).await;
    write(ns, "late", "/spec/release", json!(true)).await;
    ns.wait_for_claim_deleted("late").await;
    ns.wait_for_claim_deleted("first").await;
    ns.assert_gated("third").await;
    write(ns, "second", "/spec/release", json!(true)).await;
    ns.wait_for_granted("third").await;
    ns.wait_for_claim_deleted("second").await;
    ns.terminate_pod("third").await;
    ns.wait_for_holders("cpu", []).await;

    create(ns, "denied", json!({"slots": [{"limit": "missing"}]})).await;
    let denied = ns.wait_for_claim_phase("denied", ClaimPhase::Denied).await;
    let message = denied.status.unwrap().message;
    assert!(message.contains("missing"), "{message}");
    ns.delete_claim("denied").await;
}

/// Builds a claim with a dedicated session, as a client writes it.
pub(super) fn claim(name: &str, mut spec: Value) -> SlotClaim {
    spec["session"] = name.into();
    let object = json!({"apiVersion": names::API_VERSION, "kind": "SlotClaim",
        "metadata": {"name": name, "labels": {(names::SESSION): name}}, "spec": spec});
    serde_json::from_value(object).unwrap()
}

/// Creates a claim, and checks that admission records its user.
async fn create(ns: &TestNamespace, name: &str, spec: Value) {
    let claim = claim(name, spec);
    let created = ns.claims().create(&PostParams::default(), &claim).await;
    assert_ne!(created.unwrap().spec.user, "");
}

/// Patches a claim as its holder does, with a `test` operation on the session.
async fn write(ns: &TestNamespace, name: &str, path: &str, value: Value) {
    let operations = json!([
        {"op": "test", "path": "/spec/session", "value": name},
        {"op": "replace", "path": path, "value": value},
    ]);
    let patch = Patch::<()>::Json(serde_json::from_value(operations).unwrap());
    let (claims, params) = (ns.claims(), PatchParams::default());
    claims.patch(name, &params, &patch).await.unwrap();
}

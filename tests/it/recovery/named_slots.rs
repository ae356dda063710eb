//! Tests the adoption of slot names from grant records: after a limit is recreated, after its leases
//! were edited, and when two records have the same name.

use kube::ResourceExt as _;
use serde_json::{Value, json};
use sluice::api::names;

use crate::support::{Fixture, PodFacts as _, three_names};

/// Replaces the leases of `staging`, as a restore from a backup would.
async fn replace_leases(fixture: &Fixture, leases: Value) {
    // A running controller could write between the read and the write of the batch.
    fixture.kill_controllers();
    let revision = fixture.forge_leases("staging", leases).await;
    fixture.assume(|it| it.written_by_hand(revision));
    fixture.restart_controller().await;
}

/// Creates a running pod with this grant record, which only the admission policies would prevent.
async fn pod_with_record(fixture: &Fixture, name: &str, record: &Value) {
    let pod = fixture.pod(name).slots("staging").ungated();
    let pod = pod.label(names::MANAGED, names::MANAGED_VALUE);
    let pod = pod.annotation(names::GRANTED, &record.to_string());
    let revision = pod.create().await.resource_version().unwrap();
    fixture.assume(|it| it.written_by_hand(revision.parse().unwrap()));
}

#[tokio::test]
async fn recreated_limit_adopts_pod_and_claim_names() {
    let fixture = Fixture::new("names-recreated").await;
    let mut spec = three_names();
    spec["pausedNames"] = json!({"amber": "disk full"});
    fixture.granting("staging", spec).await;
    assert_eq!(fixture.named_holder("pod", "staging").await, "birch");
    fixture.claim("claim").slots("staging", 1).create().await;
    assert_eq!(fixture.claim_names("claim").await, "cedar");
    fixture.pod("waiter").slots("staging").create().await;
    fixture.waiting("staging", 1).await;

    // The new manifest starts with the held names, and pauses another name than the old one.
    fixture.delete_limit("staging").await;
    let spec = json!({
        "slots": 4, "slotNames": ["cedar", "birch", "dune", "amber"], "pausedNames": {"dune": ""},
    });
    fixture.granting("staging", spec).await;
    assert_eq!(fixture.pod_names("waiter", "staging").await, "amber");
    names_are_as_recorded(&fixture).await;

    vanished_leases_return_with_their_names(&fixture).await;
    lease_is_rewritten_to_match_its_record(&fixture).await;
    fixture.finish().await;
}

async fn names_are_as_recorded(fixture: &Fixture) {
    for (holder, name) in [("pod", "birch"), ("claim", "cedar"), ("waiter", "amber")] {
        fixture.lease_has_names("staging", holder, name).await;
    }
}

async fn vanished_leases_return_with_their_names(fixture: &Fixture) {
    replace_leases(fixture, json!([])).await;
    names_are_as_recorded(fixture).await;
}

async fn lease_is_rewritten_to_match_its_record(fixture: &Fixture) {
    let limit = fixture.limit_now("staging").await;
    let swapped = [("pod", "cedar"), ("claim", "birch"), ("waiter", "amber")];
    let swapped = swapped.map(|(holder, name)| {
        let mut lease = limit.lease(holder).unwrap().clone();
        lease["slotNames"] = json!([name]);
        lease
    });
    replace_leases(fixture, json!(swapped)).await;
    names_are_as_recorded(fixture).await;
}

#[tokio::test]
async fn duplicate_name_is_unavailable_until_both_holders_finish() {
    let fixture = Fixture::new("names-conflict").await;
    fixture.granting("staging", three_names()).await;
    assert_eq!(fixture.named_holder("original", "staging").await, "amber");
    let record = fixture.running("original").await.granted().unwrap();
    pod_with_record(&fixture, "copy", &record).await;

    fixture.lease_has_names("staging", "copy", "amber").await;
    let limit = fixture.limit_now("staging").await;
    assert_eq!(limit.names("leases"), ["original".to_owned()].into());
    assert_eq!(limit.names("adopted"), ["copy".to_owned()].into());
    let message = fixture.event("staging", "NameConflict").await;
    for part in ["amber", "original", "copy"] {
        assert!(message.contains(part), "{message}");
    }

    // Both holders fit, so only the conflict prevents the recount from making both leases.
    fixture.delete_limit("staging").await;
    fixture.granting("staging", three_names()).await;
    for pod in ["original", "copy"] {
        fixture.lease_has_names("staging", pod, "amber").await;
        fixture.running(pod).await;
    }
    let adopted = fixture.limit_now("staging").await.names("adopted");
    assert!(!adopted.is_empty());

    fixture.end("original").await;
    fixture.holders("staging", ["copy"]).await;
    fixture.holder("pair", "staging=2").await;
    assert_eq!(fixture.pod_names("pair", "staging").await, "birch,cedar");
    fixture.pod("next").slots("staging").create().await;
    fixture.waiting("staging", 1).await;
    fixture.end("copy").await;
    assert_eq!(fixture.pod_names("next", "staging").await, "amber");

    record_with_too_many_names_counts_as_unnamed(&fixture, record).await;
    fixture.finish().await;
}

/// Adds a holder while `pair` and `next` hold all names.
async fn record_with_too_many_names_counts_as_unnamed(fixture: &Fixture, mut record: Value) {
    fixture.end("pair").await;
    fixture.holders("staging", ["next"]).await;
    record["leases"][0]["slotNames"] = json!(["birch", "cedar"]);
    pod_with_record(fixture, "invalid", &record).await;
    fixture.lease_has_names("staging", "invalid", "").await;
    fixture.pod("blocked").slots("staging").create().await;
    fixture.event("blocked", "UnnamedHolders").await;
    fixture.is_gated("blocked").await;
    fixture.running("invalid").await;
    fixture.end("invalid").await;
    assert_eq!(fixture.pod_names("blocked", "staging").await, "birch");
}

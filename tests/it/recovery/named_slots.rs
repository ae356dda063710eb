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
    fixture.create_ready_limit_with("staging", spec).await;
    assert_eq!(fixture.create_named_holder("pod", "staging").await, "birch");
    fixture.claim("claim").slots("staging", 1).create().await;
    assert_eq!(fixture.wait_for_claim_names("claim").await, "cedar");
    fixture.pod("waiter").slots("staging").create().await;
    fixture.wait_for_queue_length("staging", 1).await;

    // The new manifest starts with the held names, and pauses another name than the old one.
    fixture.delete_limit("staging").await;
    let spec = json!({
        "slots": 4, "slotNames": ["cedar", "birch", "dune", "amber"], "pausedNames": {"dune": ""},
    });
    fixture.create_ready_limit_with("staging", spec).await;
    assert_eq!(
        fixture.wait_for_pod_names("waiter", "staging").await,
        "amber"
    );
    names_are_as_recorded(&fixture).await;

    vanished_leases_return_with_their_names(&fixture).await;
    lease_is_rewritten_to_match_its_record(&fixture).await;
    fixture.finish().await;
}

async fn names_are_as_recorded(fixture: &Fixture) {
    for (holder, name) in [("pod", "birch"), ("claim", "cedar"), ("waiter", "amber")] {
        fixture.wait_for_lease_names("staging", holder, name).await;
    }
}

async fn vanished_leases_return_with_their_names(fixture: &Fixture) {
    replace_leases(fixture, json!([])).await;
    names_are_as_recorded(fixture).await;
}

async fn lease_is_rewritten_to_match_its_record(fixture: &Fixture) {
    let limit = fixture.get_limit("staging").await;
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
    fixture
        .create_ready_limit_with("staging", three_names())
        .await;
    assert_eq!(
        fixture.create_named_holder("original", "staging").await,
        "amber"
    );
    let record = fixture
        .wait_for_running("original")
        .await
        .granted()
        .unwrap();
    pod_with_record(&fixture, "copy", &record).await;

    fixture
        .wait_for_lease_names("staging", "copy", "amber")
        .await;
    let limit = fixture.get_limit("staging").await;
    assert_eq!(limit.names("leases"), ["original".to_owned()].into());
    assert_eq!(limit.names("adopted"), ["copy".to_owned()].into());
    let message = fixture.wait_for_event("staging", "NameConflict").await;
    for part in ["amber", "original", "copy"] {
        assert!(message.contains(part), "{message}");
    }

    // Both holders fit, so only the conflict prevents the recount from making both leases.
    fixture.delete_limit("staging").await;
    fixture
        .create_ready_limit_with("staging", three_names())
        .await;
    for pod in ["original", "copy"] {
        fixture.wait_for_lease_names("staging", pod, "amber").await;
        fixture.wait_for_running(pod).await;
    }
    let adopted = fixture.get_limit("staging").await.names("adopted");
    assert!(!adopted.is_empty());

    fixture.terminate_pod("original").await;
    fixture.wait_for_holders("staging", ["copy"]).await;
    fixture.create_granted_pod("pair", "staging=2").await;
    assert_eq!(
        fixture.wait_for_pod_names("pair", "staging").await,
        "birch,cedar"
    );
    fixture.pod("next").slots("staging").create().await;
    fixture.wait_for_queue_length("staging", 1).await;
    fixture.terminate_pod("copy").await;
    assert_eq!(fixture.wait_for_pod_names("next", "staging").await, "amber");

    record_with_too_many_names_counts_as_unnamed(&fixture, record).await;
    fixture.finish().await;
}

/// Adds a holder while `pair` and `next` hold all names.
async fn record_with_too_many_names_counts_as_unnamed(fixture: &Fixture, mut record: Value) {
    fixture.terminate_pod("pair").await;
    fixture.wait_for_holders("staging", ["next"]).await;
    record["leases"][0]["slotNames"] = json!(["birch", "cedar"]);
    pod_with_record(fixture, "invalid", &record).await;
    fixture.wait_for_lease_names("staging", "invalid", "").await;
    fixture.pod("blocked").slots("staging").create().await;
    fixture.wait_for_event("blocked", "UnnamedHolders").await;
    fixture.assert_gated("blocked").await;
    fixture.wait_for_running("invalid").await;
    fixture.terminate_pod("invalid").await;
    assert_eq!(
        fixture.wait_for_pod_names("blocked", "staging").await,
        "birch"
    );
}

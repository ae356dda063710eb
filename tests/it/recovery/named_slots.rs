//! Tests the adoption of slot names from grant records: after a limit is recreated, after its leases
//! were edited, and when two records have the same name.

use kube::ResourceExt as _;
use serde_json::{Value, json};
use sluice::api::names;

use crate::support::{PodFacts as _, World, three_names};

/// Replaces the leases of `staging`, as a restore from a backup would.
async fn replace_leases(world: &World, leases: Value) {
    // A running controller could write between the read and the write of the batch.
    world.kill_controllers();
    let revision = world.forge_leases("staging", leases).await;
    world.assume(|it| it.written_by_hand(revision));
    world.restart_controller().await;
}

/// Creates a running pod with this grant record, which only the admission policies would prevent.
async fn pod_with_record(world: &World, name: &str, record: &Value) {
    let pod = world.pod(name).slots("staging").ungated();
    let pod = pod.label(names::MANAGED, names::MANAGED_VALUE);
    let pod = pod.annotation(names::GRANTED, &record.to_string());
    let revision = pod.create().await.resource_version().unwrap();
    world.assume(|it| it.written_by_hand(revision.parse().unwrap()));
}

#[tokio::test]
async fn a_recreated_limit_adopts_the_names_of_pods_and_claims() {
    let world = World::new("names-recreated").await;
    let mut spec = three_names();
    spec["pausedNames"] = json!({"amber": "disk full"});
    world.granting("staging", spec).await;
    assert_eq!(world.named_holder("pod", "staging").await, "birch");
    world.claim("claim").slots("staging", 1).create().await;
    assert_eq!(world.claim_names("claim").await, "cedar");
    world.pod("waiter").slots("staging").create().await;
    world.waiting("staging", 1).await;

    // The new manifest starts with the held names, and pauses another name than the old one.
    world.delete_limit("staging").await;
    let spec = json!({
        "slots": 4, "slotNames": ["cedar", "birch", "dune", "amber"], "pausedNames": {"dune": ""},
    });
    world.granting("staging", spec).await;
    assert_eq!(world.pod_names("waiter", "staging").await, "amber");
    names_are_as_recorded(&world).await;

    vanished_leases_return_with_their_names(&world).await;
    a_lease_that_disagrees_with_its_record_is_rewritten(&world).await;
    world.finish().await;
}

async fn names_are_as_recorded(world: &World) {
    for (holder, name) in [("pod", "birch"), ("claim", "cedar"), ("waiter", "amber")] {
        world.lease_has_names("staging", holder, name).await;
    }
}

async fn vanished_leases_return_with_their_names(world: &World) {
    replace_leases(world, json!([])).await;
    names_are_as_recorded(world).await;
}

async fn a_lease_that_disagrees_with_its_record_is_rewritten(world: &World) {
    let limit = world.limit_now("staging").await;
    let swapped = [("pod", "cedar"), ("claim", "birch"), ("waiter", "amber")];
    let swapped = swapped.map(|(holder, name)| {
        let mut lease = limit.lease(holder).unwrap().clone();
        lease["slotNames"] = json!([name]);
        lease
    });
    replace_leases(world, json!(swapped)).await;
    names_are_as_recorded(world).await;
}

#[tokio::test]
async fn a_name_in_two_records_is_unavailable_until_both_holders_finish() {
    let world = World::new("names-conflict").await;
    world.granting("staging", three_names()).await;
    assert_eq!(world.named_holder("original", "staging").await, "amber");
    let record = world.running("original").await.granted().unwrap();
    pod_with_record(&world, "copy", &record).await;

    world.lease_has_names("staging", "copy", "amber").await;
    let limit = world.limit_now("staging").await;
    assert_eq!(limit.names("leases"), ["original".to_owned()].into());
    assert_eq!(limit.names("adopted"), ["copy".to_owned()].into());
    let message = world.event("staging", "NameConflict").await;
    for part in ["amber", "original", "copy"] {
        assert!(message.contains(part), "{message}");
    }

    // Both holders fit, so only the conflict prevents the recount from making both leases.
    world.delete_limit("staging").await;
    world.granting("staging", three_names()).await;
    for pod in ["original", "copy"] {
        world.lease_has_names("staging", pod, "amber").await;
        world.running(pod).await;
    }
    let adopted = world.limit_now("staging").await.names("adopted");
    assert!(!adopted.is_empty());

    world.end("original").await;
    world.holders("staging", ["copy"]).await;
    world.holder("pair", "staging=2").await;
    assert_eq!(world.pod_names("pair", "staging").await, "birch,cedar");
    world.pod("next").slots("staging").create().await;
    world.waiting("staging", 1).await;
    world.end("copy").await;
    assert_eq!(world.pod_names("next", "staging").await, "amber");

    a_record_with_too_many_names_counts_as_unnamed(&world, record).await;
    world.finish().await;
}

/// Adds a holder while `pair` and `next` hold all names.
async fn a_record_with_too_many_names_counts_as_unnamed(world: &World, mut record: Value) {
    world.end("pair").await;
    world.holders("staging", ["next"]).await;
    record["leases"][0]["slotNames"] = json!(["birch", "cedar"]);
    pod_with_record(world, "invalid", &record).await;
    world.lease_has_names("staging", "invalid", "").await;
    world.pod("blocked").slots("staging").create().await;
    world.event("blocked", "UnnamedHolders").await;
    world.is_gated("blocked").await;
    world.running("invalid").await;
    world.end("invalid").await;
    assert_eq!(world.pod_names("blocked", "staging").await, "birch");
}

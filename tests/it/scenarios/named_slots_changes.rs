//! Tests named limits that change while they are in use: names are paused, retired, removed,
//! reordered or added, also on the workers of a family.

use serde_json::json;

use crate::support::{Fixture, name_annotations, three_names};

/// Waits until the controller recalls a reusable claim.
async fn wait_for_recall(fixture: &Fixture, claim: &str) {
    fixture
        .wait_for(&format!("the recall of claim {claim}"), async || {
            let status = fixture.get_claim(claim).await.status;
            status.and_then(|it| it.allowed_copies) == Some(0)
        })
        .await;
}

#[tokio::test]
async fn paused_name_stays_with_its_holder_and_is_not_granted_again() {
    let fixture = Fixture::new("names-paused").await;
    let mut spec = three_names();
    spec["order"] = "Strict".into();
    fixture.create_ready_limit_with("staging", spec).await;
    assert_eq!(fixture.create_named_holder("a", "staging").await, "amber");
    let paused = json!({"pausedNames": {"amber": "retiring", "birch": "disk full"}});
    fixture.edit_limit("staging", paused).await;
    assert_eq!(fixture.create_named_holder("b", "staging").await, "cedar");
    fixture.wait_for_lease_names("staging", "a", "amber").await;

    // Even with `Strict`, a request for more than the unpaused names blocks no later request.
    let pair = fixture.pod("pair").slots("staging=2").create().await;
    fixture.wait_for_event("pair", "NamesPaused").await;
    fixture.wait_for_second_after(&pair).await;
    fixture.pod("c").slots("staging").create().await;
    fixture.wait_for_event("c", "WaitingForSlots").await;
    fixture.terminate_pod("a").await;
    fixture.wait_for_holders("staging", ["b"]).await;
    fixture.terminate_pod("b").await;
    assert_eq!(fixture.wait_for_pod_names("c", "staging").await, "cedar");
    fixture.assert_gated("pair").await;

    let resume = json!({"pausedNames": null});
    fixture.edit_limit("staging", resume).await;
    assert_eq!(
        fixture.wait_for_pod_names("pair", "staging").await,
        "amber,birch"
    );
    fixture.finish().await;
}

#[tokio::test]
async fn holder_keeps_a_retired_removed_or_reordered_name_and_still_counts() {
    let fixture = Fixture::new("names-edited").await;
    fixture
        .create_ready_limit_with("staging", three_names())
        .await;
    for (pod, name) in [("a", "amber"), ("b", "birch"), ("c", "cedar")] {
        assert_eq!(fixture.create_named_holder(pod, "staging").await, name);
    }

    // `amber` becomes free, but the retired `cedar` still occupies one of the two slots.
    fixture.run_kubectl("scale climit/staging --replicas=2");
    fixture.pod("d").slots("staging").create().await;
    fixture.terminate_pod("a").await;
    fixture.wait_for_held_and_waiting("staging", 2, 1).await;
    fixture.wait_for_holders("staging", ["b", "c"]).await;
    fixture.wait_for_lease_names("staging", "c", "cedar").await;
    fixture.terminate_pod("c").await;
    assert_eq!(fixture.wait_for_pod_names("d", "staging").await, "amber");

    // The same applies to the removed `birch`. `amber` is now at the index that `birch` had.
    let edited = json!({"slotNames": ["dune", "amber"]});
    fixture.edit_limit("staging", edited).await;
    fixture.pod("e").slots("staging").create().await;
    fixture.wait_for_held_and_waiting("staging", 2, 1).await;
    for (pod, name) in [("b", "birch"), ("d", "amber")] {
        fixture.wait_for_lease_names("staging", pod, name).await;
        assert_eq!(fixture.wait_for_pod_names(pod, "staging").await, name);
    }
    fixture.terminate_pod("b").await;
    assert_eq!(fixture.wait_for_pod_names("e", "staging").await, "dune");
    fixture.finish().await;
}

#[tokio::test]
async fn names_added_to_a_limit_in_use_are_granted_after_its_holders_finish() {
    let fixture = Fixture::with_limit("names-added", "staging", 4).await;
    fixture.create_granted_pod("old", "staging").await;
    let reusable = |name| {
        let claim = fixture.claim(name).slots("staging", 1);
        claim.with("reusable", true).with("copies", 2)
    };
    reusable("pooled").create().await;
    let status = fixture
        .wait_for_claim_granted("pooled")
        .await
        .status
        .unwrap();
    assert_eq!(status.copies, Some(2));

    let names = json!({"slotNames": ["amber", "birch", "cedar", "dune"]});
    fixture.edit_limit("staging", names).await;
    wait_for_recall(&fixture, "pooled").await;
    fixture.pod("new").slots("staging").create().await;
    fixture.wait_for_event("new", "UnnamedHolders").await;
    fixture.release_claim("pooled").await;
    fixture.wait_for_holders("staging", ["old"]).await;
    assert_eq!(fixture.get_limit("staging").await.number("schema"), 3);
    fixture.assert_gated("new").await;
    fixture.terminate_pod("old").await;
    assert_eq!(fixture.wait_for_pod_names("new", "staging").await, "amber");

    reusable("named").create().await;
    reusable_claim_has_one_copy_and_is_recalled_by_a_pause(&fixture).await;
    fixture.finish().await;
}

/// Checks the claim `named`, which requests two copies while three names are free.
async fn reusable_claim_has_one_copy_and_is_recalled_by_a_pause(fixture: &Fixture) {
    assert_eq!(fixture.wait_for_claim_names("named").await, "birch");
    let status = fixture.get_claim("named").await.status.unwrap();
    assert_eq!((status.copies, status.allowed_copies), (None, None));
    assert!(status.uses > Some(1), "{status:?}");
    let paused = json!({"pausedNames": {"birch": "disk full"}});
    fixture.edit_limit("staging", paused).await;
    wait_for_recall(fixture, "named").await;
    // The client may finish its current use.
    assert_eq!(fixture.wait_for_claim_names("named").await, "birch");
    fixture
        .wait_for_lease_names("staging", "named", "birch")
        .await;
}

#[tokio::test]
async fn each_worker_has_its_own_names_and_pauses() {
    let fixture = Fixture::new("names-workers").await;
    let spec = json!({
        "slots": 3, "slotNames": ["0..7"],
        "perWorker": {"overrides": {"big": 5}, "idleSeconds": 1},
        "pausedNames": {"0": "driver update", "big:1": "ECC errors", "east:1": "ECC errors"},
    });
    fixture.create_limit("gpu", spec).await;
    let on = |worker, pod, slots| fixture.pod(pod).slots(slots).worker(worker);
    on("small", "a", "gpu=2").create().await;
    on("big", "b", "gpu=3").create().await;
    assert_eq!(fixture.wait_for_pod_names("a", "gpu").await, "1,2");
    assert_eq!(fixture.wait_for_pod_names("b", "gpu").await, "2,3,4");
    for limit in ["gpu", "gpu--small", "gpu--big"] {
        assert_eq!(
            fixture.get_limit(limit).await.number("schema"),
            3,
            "{limit}"
        );
    }

    let claim = fixture.claim("c").worker_slots("gpu", "big", 1);
    claim.create().await;
    fixture.wait_for_queue_length("gpu--big", 1).await;
    let resume = json!({"pausedNames": {"big:1": null}});
    fixture.edit_limit("gpu", resume).await;
    assert_eq!(fixture.wait_for_claim_names("c").await, "1");

    // Limits with the same first segment share one annotation, in key order.
    let both = fixture
        .create_granted_pod("both", "gpu:west, gpu:east")
        .await;
    assert_eq!(name_annotations(&both), ["gpu=2,1"]);
    pause_outlives_the_limit_of_an_idle_worker(&fixture).await;
    scaled_worker_is_clamped_when_the_list_shrinks(&fixture).await;
    fixture.finish().await;
}

async fn pause_outlives_the_limit_of_an_idle_worker(fixture: &Fixture) {
    fixture.terminate_pod("both").await;
    fixture
        .wait_for("the deletion of the idle limit", async || {
            fixture.get_limit_opt("gpu--east").await.is_none()
        })
        .await;
    fixture.create_granted_pod("again", "gpu:east").await;
    assert_eq!(fixture.wait_for_pod_names("again", "gpu").await, "2");
}

/// Scales the worker `small`, on which the pod `a` holds the names 1 and 2.
async fn scaled_worker_is_clamped_when_the_list_shrinks(fixture: &Fixture) {
    fixture.run_kubectl("scale climit/gpu--small --replicas=8");
    fixture.create_granted_pod("wide", "gpu:small=5").await;
    assert_eq!(fixture.wait_for_pod_names("wide", "gpu").await, "3,4,5,6,7");
    let shorter = json!({"slotNames": ["0..3"], "perWorker": {"overrides": null}});
    fixture.edit_limit("gpu", shorter).await;
    fixture
        .wait_for_limit("gpu--small", "clamped to four slots", |it| {
            it.spec()["slots"] == 4
        })
        .await;
    let held = "3,4,5,6,7";
    fixture
        .wait_for_lease_names("gpu--small", "wide", held)
        .await;
    fixture.terminate_pod("wide").await;
    fixture.create_granted_pod("narrow", "gpu:small").await;
    assert_eq!(fixture.wait_for_pod_names("narrow", "gpu").await, "3");
}

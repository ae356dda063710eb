//! Tests the names of a family's workers while they are paused, scaled and edited. The API server validates each
//! spec that the controller derives.

use serde_json::json;

use crate::support::{Fixture, name_annotations};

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

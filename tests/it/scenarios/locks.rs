//! Tests exclusive and shared locks.

use serde_json::json;

use crate::support::{Fixture, PodFacts as _};

#[tokio::test]
async fn lock_is_held_by_one_pod_at_a_time() {
    let fixture = Fixture::new("mutex").await;
    fixture.lock("door").await;
    fixture
        .job(
            "work",
            6,
            fixture.pod("unused").locks("door").run_for("20ms"),
        )
        .await;
    fixture
        .eventually("all pods to succeed", async || {
            let pods = fixture.all_pods().await;
            pods.len() == 6 && pods.iter().all(|pod| pod.phase() == "Succeeded")
        })
        .await;
    let history = fixture.history().await.summary();
    assert_eq!(history.grants, 6);
    assert_eq!(history.limits.values().next().unwrap().highest_running, 1);
    fixture.finish().await;
}

#[tokio::test]
async fn lock_requested_twice_uses_the_stronger_mode() {
    let fixture = Fixture::new("stronger").await;
    fixture.lock("tag--etl").await;
    fixture
        .pod("a")
        .locks("tag:etl:shared, tag:etl:exclusive")
        .create()
        .await;
    let pod = fixture.granted("a").await;
    assert_eq!(
        fixture.lock_now("tag--etl").await.lease("a").unwrap()["mode"],
        "Exclusive"
    );
    assert_eq!(pod.granted().unwrap()["leases"][0]["key"], "tag:etl");
    fixture.pod("b").locks("tag:etl:shared").create().await;
    fixture
        .lock_is("tag--etl", "blocking one pod", |it| {
            it.number("waiting") == 1
        })
        .await;
    fixture.is_gated("b").await;
    fixture.finish().await;
}

/// A lock with `mode: Disabled` blocks and counts no pod. When it is active again, it counts the pods again.
#[tokio::test]
async fn lock_can_be_disabled() {
    let fixture = Fixture::new("disabled-lock").await;
    fixture.lock("door").await;
    for name in ["a", "b", "c"] {
        fixture.pod(name).locks("door").create().await;
    }
    fixture
        .lock_is("door", "held by one pod with two waiting", |it| {
            it.number("inUse") == 1 && it.number("waiting") == 2
        })
        .await;
    fixture.edit_lock("door", json!({"mode": "Disabled"})).await;
    for name in ["a", "b", "c"] {
        fixture.granted(name).await;
    }
    fixture.edit_lock("door", json!({"mode": "Active"})).await;
    fixture
        .lock_is("door", "fenced", |it| {
            it.is_fenced() && it.number("inUse") == 3
        })
        .await;
    fixture.finish().await;
}

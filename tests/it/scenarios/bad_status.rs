//! Tests manually edited statuses: the controller recounts running pods, and drops leases only on
//! evidence.

use serde_json::{Value, json};

use crate::support::World;

/// A lease as the controller writes them.
fn lease(uid: &str, name: &str, token: &Value) -> Value {
    json!({
        "uid": uid, "kind": "Pod", "name": name, "slots": 1, "token": token, "attempt": 0,
        "grantedAt": "2026-11-21T10:00:00Z",
    })
}

#[tokio::test]
async fn a_lease_of_a_pod_that_never_existed_ends_after_the_settling_time() {
    let world = World::new("ghost").await;
    world
        .granting("gpu", json!({"slots": 1, "settleSeconds": 1}))
        .await;
    let token = world.limit_now("gpu").await.status()["lastToken"].clone();
    let ghost = lease("00000000-0000-0000-0000-000000000000", "ghost", &token);
    let revision = world.forge_leases("gpu", json!([ghost])).await;
    world.assume(|it| it.written_by_hand(revision));
    world.pod("a").slots("gpu").create().await;
    world.event("gpu", "PresumedRelease").await;
    world.granted("a").await;
    world.finish().await;
}

#[tokio::test]
async fn leases_that_were_deleted_by_hand_come_back() {
    let world = World::with_limit("wiped", "gpu", 2).await;
    for name in ["a", "b"] {
        world.holder(name, "gpu").await;
    }
    world.pod("c").slots("gpu").create().await;
    world.waiting("gpu", 1).await;
    let passed = world.pod_ref("c");
    let none = json!({"leases": []});
    let refusal = world.try_patch_limit_status("gpu", none).await.unwrap_err();
    let refusal = refusal.to_string();
    let rule = "written by the controller only";
    assert!(refusal.contains(rule), "{refusal}");
    let revision = world.forge_leases("gpu", json!([])).await;
    // Until the controller sees that leases are missing, it may grant slots that look free. Afterwards all pods are counted.
    world.assume(|it| {
        it.written_by_hand(revision)
            .except(sluice_checker::Invariant::Physical, passed)
    });
    world
        .limit_is("gpu", "counts both again", |it| {
            it.holders()
                .is_superset(&["a".to_owned(), "b".to_owned()].into())
        })
        .await;
    for name in ["a", "b"] {
        world.end(name).await;
    }
    world.granted("c").await;
    world.finish().await;
}

#[tokio::test]
async fn a_status_of_a_newer_version_is_left_alone() {
    let world = World::with_limit("newer", "gpu", 1).await;
    world.limit("other", 1).await;
    let revision = world.patch_limit_status("gpu", json!({"schema": 99})).await;
    world.assume(|it| it.written_by_hand(revision));
    let before = world.limit_now("gpu").await;
    world.pod("a").slots("gpu").create().await;
    world.holder("b", "other").await;
    world.event("a", "LimitQuarantined").await;
    world
        .limit_is("gpu", "set aside", |it| {
            it.holds("Quarantined") == Some("NotUnderstood")
        })
        .await;
    let limit = world.limit_now("gpu").await;
    for field in ["schema", "batch", "lastToken", "leases"] {
        assert_eq!(limit.status()[field], before.status()[field]);
    }
    let shown = world.sluice("get gpu");
    assert!(shown.contains("in format 99"), "{shown}");
    world.is_gated("a").await;
    let revision = world.patch_limit_status("gpu", json!({"schema": 1})).await;
    world.assume(|it| it.written_by_hand(revision));
    world.granted("a").await;
    world.finish().await;
}

#[tokio::test]
async fn fields_that_this_version_does_not_know_are_kept() {
    let world = World::with_limit("unknown", "gpu", 1).await;
    world.holder("a", "gpu").await;
    let revision = world
        .patch_limit_status("gpu", json!({"conditions": [], "waiting": 41}))
        .await;
    world.assume(|it| it.written_by_hand(revision));
    world
        .limit_is("gpu", "described again", |it| {
            it.holds("Ready") == Some("Granting") && it.number("waiting") == 0
        })
        .await;
    world.holders("gpu", ["a"]).await;
    world.finish().await;
}

#[tokio::test]
async fn a_limit_recounts_when_its_status_is_no_longer_fenced() {
    let world = World::with_limit("unfenced", "gpu", 1).await;
    world.holder("a", "gpu").await;
    world.pod("b").slots("gpu").create().await;
    world.waiting("gpu", 1).await;
    let revision = world
        .patch_limit_status("gpu", json!({"fenced": false}))
        .await;
    world.assume(|it| it.written_by_hand(revision));
    world.fenced("gpu").await;
    world.holders("gpu", ["a"]).await;
    world.is_gated("b").await;
    world.end("a").await;
    world.granted("b").await;
    world.finish().await;
}

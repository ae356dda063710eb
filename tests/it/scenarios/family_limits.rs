//! Tests family edge cases: too many workers, unknown workers and name collisions.

use serde_json::{Value, json};

use crate::support::World;

#[tokio::test]
async fn a_pod_without_a_worker_waits_and_is_told_why() {
    let world = World::new("no-worker").await;
    world.family("build", 9).await;
    world.pod("none").slots("build").create().await;
    world
        .pod("upper")
        .slots("build")
        .worker("Worker_1")
        .create()
        .await;
    world.pod("fine").slots("build").worker("w").create().await;
    world.granted("fine").await;
    let message = world.event("none", "WorkerUnknown").await;
    assert!(
        message.contains("sluice.dev/worker") && message.contains("missing"),
        "{message}"
    );
    let message = world.event("upper", "WorkerUnknown").await;
    assert!(
        message.contains("Worker_1") && message.contains("lowercase"),
        "{message}"
    );
    world.is_gated("none").await;
    world
        .edit(
            "none",
            json!({"metadata": {"labels": {"sluice.dev/worker": "w"}}}),
        )
        .await;
    world.granted("none").await;
    world.finish().await;
}

#[tokio::test]
async fn a_limit_that_a_user_created_is_never_taken_over() {
    let world = World::new("name-taken").await;
    world.limit("build--w", 7).await;
    let theirs = world.limit_now("build--w").await;
    world.family("build", 1).await;
    world.pod("a").slots("build").worker("w").create().await;
    world
        .pod("elsewhere")
        .slots("build")
        .worker("other")
        .create()
        .await;
    world.granted("elsewhere").await;
    let message = world.event("a", "NameTaken").await;
    assert!(message.contains("build--w"), "{message}");
    let now = world.limit_now("build--w").await;
    assert_eq!((now.id(), now.spec()), (theirs.id(), theirs.spec()));
    world.is_gated("a").await;
    world.delete_limit("build--w").await;
    world.granted("a").await;
    world.finish().await;
}

#[tokio::test]
async fn many_workers_at_once() {
    let world = World::new("many-workers").await;
    world
        .limit_with(
            "build",
            json!({"slots": 1, "perWorker": {"idleSeconds": 1}}),
        )
        .await;
    world.lock("tools").await;
    for index in 0..24 {
        let pod = world
            .pod(&format!("p{index}"))
            .slots("build")
            .worker(&format!("w{}", index % 8));
        pod.locks("tools:shared").run_for("50ms").create().await;
    }
    for index in 0..24 {
        world.succeeded(&format!("p{index}")).await;
    }
    world
        .limit_is("build", "no workers are left", |it| {
            it.status().get("workers").is_none()
        })
        .await;
    world.finish().await;
}

#[tokio::test]
async fn a_pod_is_told_why_the_limit_of_its_worker_cannot_be_created() {
    let world = World::new("worker-refused").await;
    let creations = json!({
        "apiGroups": ["sluice.dev"], "apiVersions": ["*"], "resources": ["concurrencylimits"], "operations": ["CREATE"],
    });
    let message = "every object needs the label team";
    world
        .policy(creations, "has(object.metadata.labels)", message)
        .await;
    let limit = |name: &str, labels: Value| {
        let metadata = json!({"name": name, "labels": labels});
        let spec = json!({"slots": 1, "perWorker": {"maxWorkers": 1}});
        json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit", "metadata": metadata, "spec": spec})
    };
    world
        .eventually("the policy to be in force", async || {
            !world.may_create(limit("probe", Value::Null)).await
        })
        .await;
    world
        .apply_json(limit("build", json!({"team": "red"})))
        .await;
    world.pod("a").slots("build").worker("w").create().await;
    let message = world.event("a", "LimitNotCreated").await;
    assert!(message.contains("needs the label team"), "{message}");
    world.is_gated("a").await;
    // This pod would never be granted, so the test deletes it.
    world.delete("a").await;
    world.gone("a").await;
    world.finish().await;
}

#[tokio::test]
async fn a_worker_whose_limit_name_is_too_long_takes_no_place_of_max_workers() {
    let world = World::new("worker-name").await;
    let family = "f".repeat(240);
    let one = json!({"slots": 1, "perWorker": {"maxWorkers": 1}});
    world.limit_with(&family, one).await;
    let pod = |name, worker: &str| world.pod(name).slots(&family).worker(worker);
    pod("long", &"w".repeat(20)).create().await;
    let message = world.event("long", "WorkerUnknown").await;
    assert!(message.contains("the maximum is 253"), "{message}");
    pod("short", "w").create().await;
    world.granted("short").await;
    world.finish().await;
}

//! Tests family edge cases: too many workers, unknown workers and name collisions.

use serde_json::{Value, json};

use crate::support::Fixture;

#[tokio::test]
async fn pod_without_a_worker_waits_with_an_event() {
    let fixture = Fixture::new("no-worker").await;
    fixture.create_family("build", 9).await;
    fixture.pod("none").slots("build").create().await;
    fixture
        .pod("empty")
        .slots("build")
        .worker("")
        .create()
        .await;
    fixture
        .pod("fine")
        .slots("build")
        .worker("w")
        .create()
        .await;
    fixture.wait_for_granted("fine").await;
    let message = fixture.wait_for_event("none", "WorkerUnknown").await;
    assert!(
        message.contains("sluice.dev/worker") && message.contains("missing"),
        "{message}"
    );
    let message = fixture.wait_for_event("empty", "WorkerUnknown").await;
    assert!(message.contains("sluice.dev/worker is empty"), "{message}");
    fixture.assert_gated("none").await;
    fixture
        .patch_pod(
            "none",
            json!({"metadata": {"labels": {"sluice.dev/worker": "w"}}}),
        )
        .await;
    fixture.wait_for_granted("none").await;
    fixture.finish().await;
}

#[tokio::test]
async fn user_created_limit_is_never_adopted() {
    let fixture = Fixture::new("name-taken").await;
    fixture.create_ready_limit("build--w", 7).await;
    let theirs = fixture.get_limit("build--w").await;
    fixture.create_family("build", 1).await;
    fixture.pod("a").slots("build").worker("w").create().await;
    fixture
        .pod("elsewhere")
        .slots("build")
        .worker("other")
        .create()
        .await;
    fixture.wait_for_granted("elsewhere").await;
    let message = fixture.wait_for_event("a", "NameTaken").await;
    assert!(message.contains("build--w"), "{message}");
    let now = fixture.get_limit("build--w").await;
    assert_eq!((now.id(), now.spec()), (theirs.id(), theirs.spec()));
    fixture.assert_gated("a").await;
    fixture.delete_limit("build--w").await;
    fixture.wait_for_granted("a").await;
    fixture.finish().await;
}

#[tokio::test]
async fn many_workers_run_concurrently() {
    let fixture = Fixture::new("many-workers").await;
    fixture
        .create_limit(
            "build",
            json!({"slots": 1, "perWorker": {"idleSeconds": 1}}),
        )
        .await;
    fixture.create_ready_lock("tools").await;
    for index in 0..24 {
        let pod = fixture
            .pod(&format!("p{index}"))
            .slots("build")
            .worker(&format!("w{}", index % 8));
        pod.locks("tools:shared").run_for("50ms").create().await;
    }
    for index in 0..24 {
        fixture.wait_for_succeeded(&format!("p{index}")).await;
    }
    fixture
        .wait_for_limit("build", "without workers", |it| {
            it.status().get("workers").is_none()
        })
        .await;
    fixture.finish().await;
}

#[tokio::test]
async fn worker_limit_creation_failure_is_reported() {
    let fixture = Fixture::new("worker-refused").await;
    let creations = json!({
        "apiGroups": ["sluice.dev"], "apiVersions": ["*"], "resources": ["concurrencylimits"], "operations": ["CREATE"],
    });
    let message = "every object needs the label team";
    fixture
        .create_policy(
            creations,
            "has(object.metadata.labels) && has(object.metadata.labels.team)",
            message,
        )
        .await;
    let limit = |name: &str, labels: Value| {
        let metadata = json!({"name": name, "labels": labels});
        let spec = json!({"slots": 1, "perWorker": {"maxWorkers": 1}});
        json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit", "metadata": metadata, "spec": spec})
    };
    fixture
        .wait_for("the policy to be in force", async || {
            !fixture.may_create(limit("probe", Value::Null)).await
        })
        .await;
    fixture
        .apply_json(limit("build", json!({"team": "red"})))
        .await;
    fixture.pod("a").slots("build").worker("w").create().await;
    let message = fixture.wait_for_event("a", "LimitNotCreated").await;
    assert!(message.contains("needs the label team"), "{message}");
    fixture.assert_gated("a").await;
    // This pod would never be granted, so the test deletes it.
    fixture.delete_pod("a").await;
    fixture.wait_for_pod_deleted("a").await;
    fixture.finish().await;
}

#[tokio::test]
async fn overlong_worker_name_does_not_count_towards_max_workers() {
    let fixture = Fixture::new("worker-name").await;
    let family = "f".repeat(240);
    let one = json!({"slots": 1, "perWorker": {"maxWorkers": 1}});
    fixture.create_limit(&family, one).await;
    let pod = |name, worker: &str| fixture.pod(name).slots(&family).worker(worker);
    pod("long", &"w".repeat(20)).create().await;
    let message = fixture.wait_for_event("long", "WorkerUnknown").await;
    assert!(message.contains("the maximum is 253"), "{message}");
    pod("short", "w").create().await;
    fixture.wait_for_granted("short").await;
    fixture.finish().await;
}

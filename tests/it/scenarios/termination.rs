//! Tests the ways in which a pod terminates, and when its slots are released.

use serde_json::json;
use sluice_testenv::STOP_AFTER;

use crate::support::Fixture;

#[tokio::test]
async fn terminating_waiter_is_not_granted() {
    let fixture = Fixture::with_limit("deleting-waiting", "gpu", 1).await;
    fixture.create_granted_pod("a", "gpu").await;
    let finalizer = "example.com/keep";
    let b = fixture
        .pod("b")
        .slots("gpu")
        .finalizer(finalizer)
        .create()
        .await;
    fixture.wait_for_second_after(&b).await;
    fixture.pod("c").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 2).await;
    fixture.delete_pod("b").await;
    fixture.terminate_pod("a").await;
    fixture.wait_for_granted("c").await;
    fixture.assert_gated("b").await;
    fixture
        .patch_pod("b", json!({"metadata": {"finalizers": null}}))
        .await;
    fixture.wait_for_pod_deleted("b").await;
    fixture.finish().await;
}

#[tokio::test]
async fn deleted_unschedulable_pod_releases_immediately() {
    let fixture = Fixture::with_limit("deleted-unscheduled", "gpu", 1).await;
    fixture.pod("a").slots("gpu").fits_no_node().create().await;
    fixture.wait_for_granted("a").await;
    fixture.pod("b").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;
    fixture.assert_gated("b").await;
    fixture.delete_pod("a").await;
    // The pod never had a node, so none of its containers can be running, and its slot needs no settling time.
    fixture.wait_for_granted("b").await;
    assert_eq!(fixture.get_events("gpu", "PresumedRelease").await, [""; 0]);
    fixture.finish().await;
}

#[tokio::test]
async fn deleted_pod_holds_its_slot_until_it_stops() {
    let fixture = Fixture::with_limit("deleted-running", "gpu", 1).await;
    fixture
        .pod("a")
        .slots("gpu")
        .annotation(STOP_AFTER, "500ms")
        .create()
        .await;
    fixture.wait_for_running("a").await;
    fixture.pod("b").slots("gpu").create().await;
    fixture.delete_pod("a").await;
    fixture.wait_for_granted("b").await;
    assert!(
        fixture
            .pods()
            .get_opt("a")
            .await
            .unwrap()
            .is_none_or(|pod| { crate::support::PodFacts::is_terminal(&pod) })
    );
    fixture.finish().await;
}

#[tokio::test]
async fn deployment_is_scaled_down_and_up() {
    let fixture = Fixture::with_limit("deployment", "gpu", 2).await;
    let mut template = fixture
        .pod("unused")
        .slots("gpu")
        .label("app", "x")
        .template();
    template["spec"]["restartPolicy"] = "Always".into();
    fixture.apply_json(json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"replicas": 4, "selector": {"matchLabels": {"app": "x"}}, "template": template},
    }))
    .await;
    let wait_for_pods = async |running: usize, pods: usize| {
        fixture
            .wait_for(&format!("{running} of {pods} to run"), async || {
                let all = fixture.list_pods().await;
                let running_now = all
                    .iter()
                    .filter(|pod| crate::support::PodFacts::phase(*pod) == "Running")
                    .count();
                (running_now, all.len()) == (running, pods)
            })
            .await;
    };
    wait_for_pods(2, 4).await;
    fixture.run_kubectl("scale deployment/web --replicas=1");
    wait_for_pods(1, 1).await;
    fixture.run_kubectl("scale deployment/web --replicas=3");
    wait_for_pods(2, 3).await;
    fixture.finish().await;
}

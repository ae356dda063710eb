//! Tests that pods that terminate before their main containers start release their slots, even on
//! limits that require proof of termination.
//!
//! The fake kubelet reports each cause as a real kubelet does: with containers that never start, or
//! with no containers.

use std::time::Duration;

use k8s_openapi::api::core::v1::Namespace;
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::json;
use sluice_testenv::{INIT_EXIT_CODE, INIT_FOR, REFUSE};

use crate::support::{Fixture, PodFacts as _};

/// Longer than any test.
const LONG_DURATION: &str = "10m";

/// Sets up a one-slot limit `strict` that requires proof of termination.
async fn strict(prefix: &str) -> Fixture {
    let fixture = Fixture::new(prefix).await;
    let spec = json!({"slots": 1, "releasePolicy": "Confirmed"});
    fixture.create_ready_limit_with("strict", spec).await;
    fixture
}

/// Checks that once pod `a` has terminated, the next pod gets its slot without a warning, and our finalizer does not
/// block deletion.
async fn assert_slot_is_released(fixture: &Fixture) {
    fixture
        .wait_for_pod("a", "terminated", |pod| pod.is_terminal())
        .await;
    fixture.create_granted_pod("next", "strict").await;
    assert_eq!(
        fixture.get_events("strict", "PresumedRelease").await,
        [""; 0]
    );
    for name in ["a", "next"] {
        fixture.delete_pod(name).await;
        fixture.wait_for_pod_deleted(name).await;
    }
}

#[tokio::test]
async fn pod_that_never_ran_releases_its_slot() {
    let fixture = strict("never-ran").await;
    let pod = || fixture.pod("a").slots("strict");
    let late = pod().initializes().annotation(INIT_FOR, LONG_DURATION);
    for pod in [
        pod().initializes().annotation(INIT_EXIT_CODE, "1"),
        late.active_deadline_seconds(1),
        pod().annotation(REFUSE, "OutOfcpu"),
    ] {
        pod.create().await;
        assert_slot_is_released(&fixture).await;
    }
    fixture.finish().await;
}

#[tokio::test]
async fn unstarted_ephemeral_container_does_not_block_release() {
    let fixture = strict("no-debug-image").await;
    fixture.pod("a").slots("strict").create().await;
    fixture.wait_for_running("a").await;
    let debugger = json!({"name": "debugger", "image": "missing"});
    let patch = Patch::Strategic(json!({"spec": {"ephemeralContainers": [debugger]}}));
    let (pods, params) = (fixture.pods(), PatchParams::default());
    pods.patch_subresource("ephemeralcontainers", "a", &params, &patch)
        .await
        .unwrap();
    fixture
        .wait_for_pod("a", "with a waiting debugger", |pod| {
            let status = pod.status.as_ref();
            status.is_some_and(|it| it.ephemeral_container_statuses.is_some())
        })
        .await;
    fixture.terminate_pod("a").await;
    assert_slot_is_released(&fixture).await;
    fixture.finish().await;
}

#[tokio::test]
async fn pod_deleted_during_init_releases_its_slot() {
    let fixture = strict("init-deleted").await;
    // The kubelet leaves `Ready` at ContainersNotReady for such a pod.
    let pod = fixture.pod("a").slots("strict").initializes().restarts();
    pod.annotation(INIT_FOR, LONG_DURATION).create().await;
    fixture
        .wait_for_pod("a", "initializing", |pod| {
            let status = pod.status.as_ref();
            status.is_some_and(|it| it.init_container_statuses.is_some())
        })
        .await;
    fixture.pod("next").slots("strict").create().await;
    fixture.wait_for_queue_length("strict", 1).await;
    fixture.delete_pod("a").await;
    fixture.wait_for_pod_deleted("a").await;
    fixture.wait_for_granted("next").await;
    assert_eq!(
        fixture.get_events("strict", "PresumedRelease").await,
        [""; 0]
    );
    fixture.finish().await;
}

/// The limit is in another namespace, so it is not deleted together with the pods.
#[tokio::test]
async fn namespace_whose_pods_never_ran_can_be_deleted() {
    let fixture = Fixture::builder("guests").namespaces(2).start().await;
    let guests = fixture.nth_namespace(1);
    let spec =
        json!({"slots": 3, "releasePolicy": "Confirmed", "allowedNamespaces": {"from": "All"}});
    fixture.create_ready_limit_with("strict", spec).await;
    let strict = format!("{}/strict", fixture.namespace());
    let pod = |name| guests.pod(name).slots(&strict).initializes();
    pod("failed").annotation(INIT_EXIT_CODE, "1").create().await;
    pod("refused").annotation(REFUSE, "OutOfcpu").create().await;
    pod("busy")
        .annotation(INIT_FOR, LONG_DURATION)
        .create()
        .await;
    for name in ["failed", "refused", "busy"] {
        guests
            .wait_for_pod(name, "acknowledged by its kubelet", |pod| {
                let status = pod.status.as_ref();
                status.is_some_and(|it| it.start_time.is_some())
            })
            .await;
    }
    let namespaces: Api<Namespace> = Api::all(fixture.client());
    namespaces
        .delete(guests.namespace(), &DeleteParams::default())
        .await
        .unwrap();
    fixture
        .wait_at_most(
            Duration::from_secs(60),
            "the namespace to be deleted",
            async || {
                let found = namespaces.get_opt(guests.namespace()).await;
                found.unwrap().is_none()
            },
        )
        .await;
    fixture.wait_for_holders("strict", []).await;
    fixture.finish().await;
}

//! The main user scenarios, run concurrently in separate namespaces.
//!
//! Users write only annotations: the release's admission adds the gate and label, and its
//! controller grants the slots. The scenarios do not depend on how either is deployed.

use std::ops::Deref;

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use sluice::api::names;

use super::audit::Audit;
use super::claims::claims_share_a_queue_with_pods;
use super::helm::RELEASE;
use super::holds::hold_belongs_to_its_user;
use super::pod_clients::pod_bound_claim_lasts_until_pod_terminates;
use super::quick_start;
use super::running_release::LOST_NODE;
use super::third_party::third_party_policy_labels_controller_writes;
use super::user_charts::documented_helm_examples_work;
use crate::support::{Fixture, PodFacts as _};

/// One namespace of a fixture.
pub(super) type TestNamespace = <Fixture as Deref>::Target;

/// Number of namespaces that [`all`] uses, starting from the first.
pub(super) const NAMESPACES: usize = 14;

/// Number of concurrent writers to one limit, so that status writes usually conflict.
const CONCURRENT_WRITERS: usize = 4;

/// Runs all scenarios. `audit` must be the control plane's audit log.
pub(super) async fn all(fixture: &Fixture, audit: &Audit) {
    tokio::join!(
        job_pods_queue(fixture.nth_namespace(0)),
        lock_passes_to_next_waiter(fixture.nth_namespace(1)),
        worker_limit_is_created_and_deleted(fixture.nth_namespace(2)),
        timeout_fails_the_pod(fixture.nth_namespace(3)),
        deleted_node_confirms_termination(fixture.nth_namespace(4)),
        operator_force_releases_a_slot(fixture.nth_namespace(5)),
        edit_starts_a_new_attempt(fixture.nth_namespace(6)),
        constantly_edited_limit_still_grants(fixture.nth_namespace(7), audit),
        claims_share_a_queue_with_pods(fixture.nth_namespace(8)),
        pod_bound_claim_lasts_until_pod_terminates(fixture.nth_namespace(9)),
        quick_start::run_documented_commands(fixture.nth_namespace(10)),
        third_party_policy_labels_controller_writes(fixture.nth_namespace(11)),
        hold_belongs_to_its_user(fixture.nth_namespace(12)),
        documented_helm_examples_work(fixture.nth_namespace(13)),
    );
}

async fn job_pods_queue(ns: &TestNamespace) {
    ns.create_ready_limit("gpu", 2).await;
    let pod = ns.pod("unused").ungated().slots("gpu").run_for("20ms");
    ns.create_job("render", 6, pod).await;
    ns.wait_for("all pods of the Job to have had a slot", async || {
        let pods = ns.list_pods().await;
        let had = |pod: &Pod| pod.phase() == "Succeeded" && pod.token("gpu").is_some();
        pods.len() == 6 && pods.iter().all(had)
    })
    .await;
    whole_job_waits_for_all_slots(ns).await;
}

/// A whole Job has no pods until all of its slots are granted.
async fn whole_job_waits_for_all_slots(ns: &TestNamespace) {
    ns.pod("holder").ungated().slots("gpu").create().await;
    ns.wait_for_granted("holder").await;
    let pod = ns.pod("unused").ungated().run_for("20ms");
    let job = json!({"apiVersion": "batch/v1", "kind": "Job",
        "metadata": {"name": "whole", "annotations": {(names::SLOTS): "gpu=2"}},
        "spec": {"completions": 2, "parallelism": 2, "template": pod.template()}});
    ns.apply_json(job).await;
    let message = ns.wait_for_event("whole", "WaitingForSlots").await;
    assert!(message.contains("holder"), "{message}");
    assert_eq!(ns.list_pods().await.len(), 7, "a waiting Job has no pods");
    ns.terminate_pod("holder").await;
    ns.wait_for("all pods of the whole Job to have run", async || {
        let pods = ns.list_pods().await;
        pods.len() == 9 && pods.iter().all(|pod| pod.phase() == "Succeeded")
    })
    .await;
    ns.wait_for_holders("gpu", []).await;
}

/// An event reports why the second pod is waiting.
async fn lock_passes_to_next_waiter(ns: &TestNamespace) {
    ns.create_ready_lock("door").await;
    let first = ns.pod("first").ungated().locks("door").create().await;
    assert!(first.is_gated(), "{:?}", first.spec);
    ns.wait_for_granted("first").await;
    ns.pod("second").ungated().locks("door").create().await;
    let message = ns.wait_for_event("second", "WaitingForSlots").await;
    assert!(
        message.contains("door") && message.contains("first"),
        "{message}"
    );
    ns.assert_gated("second").await;
    ns.terminate_pod("first").await;
    ns.wait_for_granted("second").await;
    ns.terminate_pod("second").await;
    ns.wait_for_lock_holders("door", []).await;
    ns.create_lock("brief", json!({"idleSeconds": 1})).await;
    ns.wait_for_lock_deleted("brief").await;
}

/// A worker's limit is created, restored after a manual edit, and deleted.
async fn worker_limit_is_created_and_deleted(ns: &TestNamespace) {
    let family = json!({"slots": 1, "perWorker": {"idleSeconds": 1}});
    ns.create_limit("tile", family).await;
    let pod = ns.pod("a").ungated().worker("east");
    pod.slots("tile").create().await;
    ns.wait_for_granted("a").await;
    ns.edit_limit("tile--east", json!({"order": "Strict"}))
        .await;
    ns.wait_for_limit("tile--east", "restored", |it| {
        it.spec()["order"] == "Backfill"
    })
    .await;
    ns.terminate_pod("a").await;
    ns.wait_for("the idle worker's limit to be deleted", async || {
        ns.get_limit_opt("tile--east").await.is_none()
    })
    .await;
}

async fn timeout_fails_the_pod(ns: &TestNamespace) {
    ns.create_ready_limit("gpu", 1).await;
    ns.pod("holder").ungated().slots("gpu").create().await;
    ns.wait_for_granted("holder").await;
    let late = ns.pod("late").ungated().slots("gpu");
    late.waits_at_most("500ms").create().await;
    let late = ns.wait_for_failed("late").await;
    assert_eq!(late.status.unwrap().reason.as_deref(), Some("SlotTimeout"));
    ns.terminate_pod("holder").await;
    ns.wait_for_holders("gpu", []).await;
}

/// With `Confirmed`, a pod on a lost node keeps its slots until the node is known to be gone.
async fn deleted_node_confirms_termination(ns: &TestNamespace) {
    let spec = json!({"slots": 1, "releasePolicy": "Confirmed"});
    ns.create_ready_limit_with("licence", spec).await;
    let pod = json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "lost", "annotations": {(names::SLOTS): "licence"}},
        "spec": {"containers": [{"name": "main", "image": "none"}],
            "nodeSelector": {"kubernetes.io/hostname": LOST_NODE}, "tolerations": [{"operator": "Exists"}]}});
    ns.apply_json(pod).await;
    let lost = ns.wait_for_granted("lost").await;
    let finalizers = lost.metadata.finalizers.unwrap_or_default();
    assert_eq!(finalizers, [names::FINALIZER]);
    ns.wait_for_running("lost").await;
    ns.pod("next").ungated().slots("licence").create().await;
    ns.nodes().delete(LOST_NODE).await.unwrap();
    let nodes = ns.nodes();
    nodes
        .fail_like_pod_gc(ns.namespace(), "lost")
        .await
        .unwrap();
    nodes.force_delete(ns.namespace(), "lost").await.unwrap();
    ns.wait_for_granted("next").await;
    // No finalizer blocks the deletion now.
    ns.wait_for_pod_deleted("lost").await;
    ns.terminate_pod("next").await;
    ns.wait_for_holders("licence", []).await;
    ns.wait_for_pod("next", "without our finalizer", |it| {
        it.metadata.finalizers.is_none()
    })
    .await;
}

async fn operator_force_releases_a_slot(ns: &TestNamespace) {
    ns.create_ready_limit("gpu", 1).await;
    ns.pod("stuck").ungated().slots("gpu").create().await;
    let stuck = ns.wait_for_granted("stuck").await;
    ns.pod("next").ungated().slots("gpu").create().await;
    let annotation = json!({"metadata": {"annotations": {(names::RELEASE): stuck.id()}}});
    ns.patch_limit("gpu", annotation).await;
    ns.wait_for_granted("next").await;
    ns.wait_for_holders("gpu", ["next"]).await;
    let message = ns.wait_for_event("gpu", "ForcedRelease").await;
    assert!(message.contains("stuck"), "{message}");
    // `sluice check` warns about a released holder until it terminates.
    ns.terminate_pod("stuck").await;
    ns.wait_for_succeeded("stuck").await;
}

/// The *attempt* policy increments the attempt in the same write as the edit, and the controller grants that attempt.
async fn edit_starts_a_new_attempt(ns: &TestNamespace) {
    ns.create_ready_limit("full", 0).await;
    ns.create_ready_limit("free", 1).await;
    ns.pod("a").ungated().slots("full").create().await;
    ns.wait_for_queue_length("full", 1).await;
    ns.annotate_pod("a", names::SLOTS, Some("free")).await;
    let edited = ns.get_pod("a").await;
    assert_eq!(edited.annotation(names::ATTEMPT), Some("1"));
    let granted = ns.wait_for_granted("a").await.granted().unwrap();
    assert_eq!(granted["attempt"], 1);
    assert_eq!(granted["leases"][0]["key"], "free");
}

/// A limit and a lock still grant while their labels change constantly. When no single writer causes the conflicts, the
/// controller tests the relevant fields instead of the resource version, which needs a separate permission.
async fn constantly_edited_limit_still_grants(ns: &TestNamespace, audit: &Audit) {
    ns.create_ready_limit("gpu", 1).await;
    ns.create_ready_lock("door").await;
    let wanted =
        ["concurrencylimits", "locks"].map(|kind| format!("sluice.dev/{kind}/status patch"));
    let locks = ns.locks();
    let touch = async || {
        for count in 0..=u64::MAX {
            let label = json!({"metadata": {"labels": {"count": count.to_string()}}});
            let (params, patch) = (PatchParams::default(), Patch::Merge(&label));
            let (_, lock) = tokio::join!(
                ns.patch_limit("gpu", label.clone()),
                locks.patch("door", &params, &patch),
            );
            lock.unwrap();
        }
    };
    let run_pods = async || {
        for count in 0..=u64::MAX {
            let name = format!("pod-{count}");
            let pod = ns.pod(&name).ungated().slots("gpu").locks("door");
            pod.run_for("0s").create().await;
            ns.wait_for_succeeded(&name).await;

            let used = audit.used_by(RELEASE);

            if wanted.iter().all(|permission| used.contains(permission)) {
                return;
            }
        }
    };
    tokio::select! {
        _ = join_all((0..CONCURRENT_WRITERS).map(|_| touch())) => {}
        () = run_pods() => {}
    }
}

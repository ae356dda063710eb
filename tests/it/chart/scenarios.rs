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
use super::claims::claims_come_and_go;
use super::foreign::a_policy_labels_what_is_updated;
use super::helm::RELEASE;
use super::holds::a_hold_belongs_to_its_user;
use super::programs::a_program_lives_as_long_as_its_pod;
use super::quick_start;
use super::site::LOST_NODE;
use crate::support::{Fixture, PodFacts as _};

/// One namespace of a fixture.
pub(super) type TestNamespace = <Fixture as Deref>::Target;

/// How many namespaces [`all`] takes, from the first one on.
pub(super) const NAMESPACES: usize = 13;

/// How many touch a limit at once, so that a write of its status seldom finds it as it was.
const TOUCHERS: usize = 4;

/// Every one of them. The audit log is that of the control plane.
pub(super) async fn all(fixture: &Fixture, audit: &Audit) {
    tokio::join!(
        a_job_queues(fixture.nth_namespace(0)),
        a_lock_goes_round(fixture.nth_namespace(1)),
        a_family_comes_and_goes(fixture.nth_namespace(2)),
        a_wait_ends_in_failure(fixture.nth_namespace(3)),
        a_lost_node_is_proof(fixture.nth_namespace(4)),
        an_operator_frees_a_slot(fixture.nth_namespace(5)),
        an_edit_starts_over(fixture.nth_namespace(6)),
        a_limit_is_touched_all_the_time(fixture.nth_namespace(7), audit),
        claims_come_and_go(fixture.nth_namespace(8)),
        a_program_lives_as_long_as_its_pod(fixture.nth_namespace(9)),
        quick_start::is_typed(fixture.nth_namespace(10)),
        a_policy_labels_what_is_updated(fixture.nth_namespace(11)),
        a_hold_belongs_to_its_user(fixture.nth_namespace(12)),
    );
}

async fn a_job_queues(space: &TestNamespace) {
    space.limit("gpu", 2).await;
    let pod = space.pod("unused").ungated().slots("gpu").run_for("20ms");
    space.job("render", 6, pod).await;
    space
        .eventually("all pods of the Job to have had a slot", async || {
            let pods = space.all_pods().await;
            let had = |pod: &Pod| pod.phase() == "Succeeded" && pod.token("gpu").is_some();
            pods.len() == 6 && pods.iter().all(had)
        })
        .await;
    a_whole_job_waits(space).await;
}

/// It has no pod before it has all of its slots.
async fn a_whole_job_waits(space: &TestNamespace) {
    space.pod("holder").ungated().slots("gpu").create().await;
    space.granted("holder").await;
    let pod = space.pod("unused").ungated().run_for("20ms");
    let job = json!({"apiVersion": "batch/v1", "kind": "Job",
        "metadata": {"name": "whole", "annotations": {(names::SLOTS): "gpu=2"}},
        "spec": {"completions": 2, "parallelism": 2, "template": pod.template()}});
    space.apply_json(job).await;
    let told = space.event("whole", "WaitingForSlots").await;
    assert!(told.contains("holder"), "{told}");
    assert_eq!(space.all_pods().await.len(), 7, "a waiting Job has no pods");
    space.end("holder").await;
    space
        .eventually("all pods of the whole Job to have run", async || {
            let pods = space.all_pods().await;
            pods.len() == 9 && pods.iter().all(|pod| pod.phase() == "Succeeded")
        })
        .await;
    space.holders("gpu", []).await;
}

/// The second one is told why it waits.
async fn a_lock_goes_round(space: &TestNamespace) {
    space.lock("door").await;
    let first = space.pod("first").ungated().locks("door").create().await;
    assert!(first.is_gated(), "{:?}", first.spec);
    space.granted("first").await;
    space.pod("second").ungated().locks("door").create().await;
    let told = space.event("second", "WaitingForSlots").await;
    assert!(told.contains("door") && told.contains("first"), "{told}");
    space.is_gated("second").await;
    space.end("first").await;
    space.granted("second").await;
    space.end("second").await;
    space.lock_holders("door", []).await;
    space.lock_with("brief", json!({"idleSeconds": 1})).await;
    space.lock_is_gone("brief").await;
}

/// A worker's limit is created, put right after a change by hand, and deleted.
async fn a_family_comes_and_goes(space: &TestNamespace) {
    let family = json!({"slots": 1, "perWorker": {"idleSeconds": 1}});
    space.limit_with("tile", family).await;
    let pod = space.pod("a").ungated().worker("east");
    pod.slots("tile").create().await;
    space.granted("a").await;
    space
        .edit_limit("tile--east", json!({"order": "Strict"}))
        .await;
    space
        .limit_is("tile--east", "put right", |it| {
            it.spec()["order"] == "Backfill"
        })
        .await;
    space.end("a").await;
    space
        .eventually("the end of an idle worker's limit", async || {
            space.limit_if_any("tile--east").await.is_none()
        })
        .await;
}

async fn a_wait_ends_in_failure(space: &TestNamespace) {
    space.limit("gpu", 1).await;
    space.pod("holder").ungated().slots("gpu").create().await;
    space.granted("holder").await;
    let late = space.pod("late").ungated().slots("gpu");
    late.waits_at_most("500ms").create().await;
    let late = space.failed("late").await;
    assert_eq!(late.status.unwrap().reason.as_deref(), Some("SlotTimeout"));
    space.end("holder").await;
    space.holders("gpu", []).await;
}

/// `Confirmed`: what a node took with it counts until the node is known to be gone.
async fn a_lost_node_is_proof(space: &TestNamespace) {
    let spec = json!({"slots": 1, "releasePolicy": "Confirmed"});
    space.granting("licence", spec).await;
    let pod = json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "lost", "annotations": {(names::SLOTS): "licence"}},
        "spec": {"containers": [{"name": "main", "image": "none"}],
            "nodeSelector": {"kubernetes.io/hostname": LOST_NODE}, "tolerations": [{"operator": "Exists"}]}});
    space.apply_json(pod).await;
    let lost = space.granted("lost").await;
    let finalizers = lost.metadata.finalizers.unwrap_or_default();
    assert_eq!(finalizers, [names::FINALIZER]);
    space.running("lost").await;
    space.pod("next").ungated().slots("licence").create().await;
    space.nodes().delete(LOST_NODE).await.unwrap();
    let nodes = space.nodes();
    nodes
        .fail_like_pod_gc(space.namespace(), "lost")
        .await
        .unwrap();
    nodes.force_delete(space.namespace(), "lost").await.unwrap();
    space.granted("next").await;
    // Nothing keeps the object any more.
    space.gone("lost").await;
    space.end("next").await;
    space.holders("licence", []).await;
    space
        .pod_is("next", "without our finalizer", |it| {
            it.metadata.finalizers.is_none()
        })
        .await;
}

async fn an_operator_frees_a_slot(space: &TestNamespace) {
    space.limit("gpu", 1).await;
    space.pod("stuck").ungated().slots("gpu").create().await;
    let stuck = space.granted("stuck").await;
    space.pod("next").ungated().slots("gpu").create().await;
    let word = json!({"metadata": {"annotations": {(names::RELEASE): stuck.id()}}});
    space.patch_limit("gpu", word).await;
    space.granted("next").await;
    space.holders("gpu", ["next"]).await;
    let told = space.event("gpu", "ForcedRelease").await;
    assert!(told.contains("stuck"), "{told}");
}

/// The policy of attempts raises the attempt in the edit itself, and the controller goes on from there.
async fn an_edit_starts_over(space: &TestNamespace) {
    space.limit("full", 0).await;
    space.limit("free", 1).await;
    space.pod("a").ungated().slots("full").create().await;
    space.waiting("full", 1).await;
    space.annotate("a", names::SLOTS, Some("free")).await;
    let edited = space.get("a").await;
    assert_eq!(edited.annotation(names::ATTEMPT), Some("1"));
    let granted = space.granted("a").await.granted().unwrap();
    assert_eq!(granted["attempt"], 1);
    assert_eq!(granted["leases"][0]["key"], "free");
}

/// A limit and a lock whose labels change all the time give their slots all the same: where a conflict is no one writer's
/// fault, the controller tests what matters and not the version, which takes a right of its own.
async fn a_limit_is_touched_all_the_time(space: &TestNamespace, audit: &Audit) {
    space.limit("gpu", 1).await;
    space.lock("door").await;
    let wanted =
        ["concurrencylimits", "locks"].map(|kind| format!("sluice.dev/{kind}/status patch"));
    let locks = space.locks();
    let touch = async || {
        for count in 0_u64.. {
            let label = json!({"metadata": {"labels": {"count": count.to_string()}}});
            let (params, patch) = (PatchParams::default(), Patch::Merge(&label));
            let (_, lock) = tokio::join!(
                space.patch_limit("gpu", label.clone()),
                locks.patch("door", &params, &patch),
            );
            lock.unwrap();
        }
    };
    let come_and_go = async || {
        for count in 0_u64.. {
            let name = format!("pod-{count}");
            let pod = space.pod(&name).ungated().slots("gpu").locks("door");
            pod.run_for("0s").create().await;
            space.succeeded(&name).await;

            let used = audit.used_by(RELEASE);

            if wanted.iter().all(|right| used.contains(right)) {
                return;
            }
        }
    };
    tokio::select! {
        _ = join_all((0..TOUCHERS).map(|_| touch())) => {}
        () = come_and_go() => {}
    }
}

//! Tests `releasePolicy: Confirmed`: slots are released only on proof of termination or by an
//! operator.

use std::time::Duration;

use serde_json::json;
use sluice_testenv::{ControlPlane, FakeNodes, NodeOptions, Options};

use crate::support::{Fixture, PodFacts as _};

const FINALIZER: &str = "sluice.dev/confirm-end";

/// Creates limit `strict`, which requires proof, and limit `loose`, which does not.
async fn limits(fixture: &Fixture) {
    let strict = json!({"slots": 1, "releasePolicy": "Confirmed"});
    fixture.create_limit("strict", strict).await;
    fixture
        .create_limit("loose", json!({"slots": 1, "settleSeconds": 1}))
        .await;
    fixture.wait_for_recount("strict").await;
    fixture.wait_for_recount("loose").await;
}

#[tokio::test]
async fn deleted_unscheduled_pod_needs_no_proof() {
    let fixture = Fixture::new("confirmed-unscheduled").await;
    limits(&fixture).await;
    let pod = fixture.pod("a").slots("strict").fits_no_node();
    pod.create().await;
    fixture.wait_for_granted("a").await;
    fixture.delete_pod("a").await;
    // Only our finalizer kept the pod, and it is removed.
    fixture.wait_for_pod_deleted("a").await;
    fixture.create_granted_pod("b", "strict").await;
    fixture.finish().await;
}

#[tokio::test]
async fn finalizer_is_removed_once_unneeded() {
    let fixture = Fixture::new("confirmed").await;
    limits(&fixture).await;
    fixture
        .pod("a")
        .slots("strict")
        .finalizer("example.com/own")
        .create()
        .await;
    fixture.pod("b").slots("loose").create().await;
    let finalizers = fixture.wait_for_granted("a").await.metadata.finalizers;
    assert_eq!(
        finalizers,
        Some(vec!["example.com/own".to_owned(), FINALIZER.to_owned()])
    );
    assert_eq!(
        fixture.wait_for_granted("b").await.metadata.finalizers,
        None
    );
    fixture.wait_for_running("a").await;
    fixture.delete_pod("a").await;
    fixture.wait_for_holders("strict", []).await;
    fixture
        .wait_for_pod("a", "without our finalizer", |it| {
            it.metadata.finalizers == Some(vec!["example.com/own".to_owned()])
        })
        .await;
    fixture
        .patch_pod("a", json!({"metadata": {"finalizers": null}}))
        .await;
    fixture.wait_for_pod_deleted("a").await;
    fixture.finish().await;
}

#[tokio::test]
async fn unconfirmed_termination_holds_until_forced_release() {
    let fixture = Fixture::new("operator").await;
    limits(&fixture).await;
    let a = fixture.pod("a").slots("strict, loose").create().await;
    fixture.wait_for_running("a").await;
    fixture.pod("b").slots("strict").create().await;
    fixture
        .nodes()
        .fail_like_pod_gc(fixture.namespace(), "a")
        .await
        .unwrap();
    // The limit that needs no proof has released its slot by now.
    fixture.wait_for_holders("loose", []).await;
    fixture.wait_for_holders("strict", ["a"]).await;
    fixture.assert_gated("b").await;
    let release = json!({"metadata": {"annotations": {"sluice.dev/release": a.id()}}});
    fixture.patch_limit("strict", release).await;
    let message = fixture.wait_for_event("strict", "ForcedRelease").await;
    assert!(message.contains(a.id()), "{message}");
    fixture.wait_for_granted("b").await;
    // Our finalizer no longer blocks deletion either.
    fixture.delete_pod("a").await;
    fixture.wait_for_pod_deleted("a").await;
    fixture.finish().await;
}

#[tokio::test]
async fn node_out_of_service_is_proof() {
    let plane = ControlPlane::start(Options::default()).await.unwrap();
    let names = ["node-1", "node-2"];
    let nodes = FakeNodes::start(&plane, &names, NodeOptions::default())
        .await
        .unwrap();
    let fixture = Fixture::builder("out-of-service")
        .on(plane, Some(nodes))
        .start()
        .await;
    limits(&fixture).await;
    fixture
        .pod("a")
        .slots("strict")
        .on_node("node-1")
        .create()
        .await;
    fixture.wait_for_running("a").await;
    fixture
        .pod("b")
        .slots("strict")
        .on_node("node-2")
        .create()
        .await;
    fixture.nodes().stop_responding("node-1").await.unwrap();
    fixture.delete_pod("a").await;
    fixture.create_granted_pod("other", "loose").await;
    fixture.assert_gated("b").await;
    fixture.nodes().mark_out_of_service("node-1").await.unwrap();
    // The controller polls such nodes every 15 s, and the garbage collector adds further delay.
    fixture
        .wait_at_most(
            Duration::from_secs(90),
            "the dead node's slot to be released",
            async || !fixture.get_pod("b").await.is_gated(),
        )
        .await;
    fixture
        .wait_at_most(
            Duration::from_secs(90),
            "the dead node's pod to be deleted",
            async || fixture.pods().get_opt("a").await.unwrap().is_none(),
        )
        .await;
    fixture.finish().await;
}

mod long {
    use super::*;

    /// Without a timeout, even a `Presumed` limit waits for the pod on a lost node.
    #[tokio::test]
    async fn terminating_timeout_releases_a_pod_on_a_lost_node() {
        let plane = ControlPlane::start(Options::default()).await.unwrap();
        let nodes = FakeNodes::start(&plane, &["node-1", "node-2"], NodeOptions::default());
        let nodes = nodes.await.unwrap();
        let builder = Fixture::builder("lost-node").on(plane, Some(nodes));
        let fixture = builder.start().await;
        fixture.run_sluice("create timed --slots 1 --terminating-timeout 2s");
        fixture.create_ready_limit("plain", 1).await;
        let old = fixture.pod("old").slots("timed, plain").on_node("node-1");
        let old = old.create().await;
        fixture.wait_for_running("old").await;
        for name in ["timed", "plain"] {
            let pod = fixture.pod(name).slots(name).on_node("node-2");
            pod.create().await;
        }
        fixture.nodes().stop_responding("node-1").await.unwrap();
        fixture.run_kubectl("delete pod old --grace-period 1 --wait=false");
        fixture.wait_for_holders("timed", ["timed"]).await;
        fixture.restart_controller().await;
        fixture.wait_for_queue_length("plain", 1).await;
        let fix = "runbook.md#release-a-dead-holder";
        for line in ["why plain", "holders plain -o json"] {
            let text = fixture.run_sluice(line);
            assert!(
                text.contains("node-1, which is not ready") && text.contains(fix),
                "{text}"
            );
        }
        fixture.wait_for_holders("timed", ["timed"]).await;
        fixture.run_sluice(&format!(
            "release plain --holder {} --force --reason lost",
            old.id()
        ));
        fixture.wait_for_holders("plain", ["plain"]).await;
        fixture.run_kubectl("delete pod old --force");
        fixture.finish().await;
    }
}

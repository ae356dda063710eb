//! Tests `releasePolicy: Confirmed`: slots are released only on proof of termination or by an
//! operator.

use serde_json::json;
use sluice_testenv::{ControlPlane, FakeNodes, NodeOptions, Options};

use crate::support::{Fixture, PodFacts as _};

const FINALIZER: &str = "sluice.dev/confirm-end";

/// Creates limit `strict`, which requires proof, and limit `loose`, which does not.
async fn limits(fixture: &Fixture) {
    let strict = json!({"slots": 1, "releasePolicy": "Confirmed"});
    fixture.limit_with("strict", strict).await;
    fixture
        .limit_with("loose", json!({"slots": 1, "settleSeconds": 1}))
        .await;
    fixture.fenced("strict").await;
    fixture.fenced("loose").await;
}

#[tokio::test]
async fn deleted_unscheduled_pod_needs_no_proof() {
    let fixture = Fixture::new("confirmed-unscheduled").await;
    limits(&fixture).await;
    let pod = fixture.pod("a").slots("strict").fits_no_node();
    pod.create().await;
    fixture.granted("a").await;
    fixture.delete("a").await;
    // Only our finalizer kept the pod, and it is removed.
    fixture.gone("a").await;
    fixture.holder("b", "strict").await;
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
    let finalizers = fixture.granted("a").await.metadata.finalizers;
    assert_eq!(
        finalizers,
        Some(vec!["example.com/own".to_owned(), FINALIZER.to_owned()])
    );
    assert_eq!(fixture.granted("b").await.metadata.finalizers, None);
    fixture.running("a").await;
    fixture.delete("a").await;
    fixture.holders("strict", []).await;
    fixture
        .pod_is("a", "without our finalizer", |it| {
            it.metadata.finalizers == Some(vec!["example.com/own".to_owned()])
        })
        .await;
    fixture
        .edit("a", json!({"metadata": {"finalizers": null}}))
        .await;
    fixture.gone("a").await;
    fixture.finish().await;
}

#[tokio::test]
async fn unconfirmed_termination_holds_until_forced_release() {
    let fixture = Fixture::new("operator").await;
    limits(&fixture).await;
    let a = fixture.pod("a").slots("strict, loose").create().await;
    fixture.running("a").await;
    fixture.pod("b").slots("strict").create().await;
    fixture
        .nodes()
        .fail_like_pod_gc(fixture.namespace(), "a")
        .await
        .unwrap();
    // The limit that needs no proof has released its slot by now.
    fixture.holders("loose", []).await;
    fixture.holders("strict", ["a"]).await;
    fixture.is_gated("b").await;
    let release = json!({"metadata": {"annotations": {"sluice.dev/release": a.id()}}});
    fixture.patch_limit("strict", release).await;
    let message = fixture.event("strict", "ForcedRelease").await;
    assert!(message.contains(a.id()), "{message}");
    fixture.granted("b").await;
    // Our finalizer no longer blocks deletion either.
    fixture.delete("a").await;
    fixture.gone("a").await;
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
    fixture.running("a").await;
    fixture
        .pod("b")
        .slots("strict")
        .on_node("node-2")
        .create()
        .await;
    fixture.nodes().stop_responding("node-1").await.unwrap();
    fixture.delete("a").await;
    fixture.holder("other", "loose").await;
    fixture.is_gated("b").await;
    fixture.nodes().mark_out_of_service("node-1").await.unwrap();
    // The controller polls such nodes every 15 s, and the garbage collector adds further delay.
    fixture
        .within(90, "the dead node's slot to be released", async || {
            !fixture.get("b").await.is_gated()
        })
        .await;
    fixture
        .within(90, "the dead node's pod to be deleted", async || {
            fixture.pods().get_opt("a").await.unwrap().is_none()
        })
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
        fixture.sluice("create timed --slots 1 --terminating-timeout 2s");
        fixture.limit("plain", 1).await;
        let old = fixture.pod("old").slots("timed, plain").on_node("node-1");
        let old = old.create().await;
        fixture.running("old").await;
        for name in ["timed", "plain"] {
            let pod = fixture.pod(name).slots(name).on_node("node-2");
            pod.create().await;
        }
        fixture.nodes().stop_responding("node-1").await.unwrap();
        fixture.kubectl("delete pod old --grace-period 1 --wait=false");
        fixture.holders("timed", ["timed"]).await;
        fixture.restart_controller().await;
        fixture.waiting("plain", 1).await;
        let fix = "kubectl taint node node-1 node.kubernetes.io/out-of-service";
        for line in ["why plain", "holders plain -o json"] {
            let text = fixture.sluice(line);
            assert!(
                text.contains("node-1, which is not ready") && text.contains(fix),
                "{text}"
            );
        }
        fixture.holders("timed", ["timed"]).await;
        fixture.sluice(&format!(
            "release plain --holder {} --force --reason lost",
            old.id()
        ));
        fixture.holders("plain", ["plain"]).await;
        fixture.kubectl("delete pod old --force");
        fixture.finish().await;
    }
}

//! Deletes the CRDs, and with them all limits, while pods are holding and waiting, then reapplies
//! everything.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::Api;
use serde_json::json;
use sluice::api::served::DOCUMENT;
use sluice_testenv::{ControlPlane, FakeNodes, NodeOptions, Options};

use crate::cli::check::findings;
use crate::support::{World, install_crds};

/// A watch whose kind is gone asks again less and less often, but at least every half a minute.
const WATCHES_BACK_SECONDS: u64 = 90;

#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn the_crds_are_deleted_and_applied_again() {
    let plane = ControlPlane::start(Options::default().without_controller_manager());
    let plane = plane.await.unwrap();
    let nodes = FakeNodes::start(&plane, &["node-1"], NodeOptions::default());
    let nodes = nodes.await.unwrap();
    let world = World::plan("lost-crds")
        .on(plane, Some(nodes))
        .begin()
        .await;
    world.one_runs_one_waits().await;

    world.kubectl("delete crd concurrencylimits.sluice.dev locks.sluice.dev");
    let crds: Api<CustomResourceDefinition> = Api::all(world.client());
    world
        .eventually("the CRD to be gone", async || {
            let found = crds.get_opt("concurrencylimits.sluice.dev").await;
            found.unwrap().is_none()
        })
        .await;
    world.event("gpu", "GoneWhileHeld").await;
    world.event("b", "LimitNotFound").await;
    world
        .counted("sluice_watch_errors_total{kind=\"limit\"}")
        .await;
    world.pod("c").slots("gpu").create().await;

    install_crds(&world.client()).await;
    world.limit_with("gpu", json!({"slots": 1})).await;
    world
        .within(WATCHES_BACK_SECONDS, "the limit to be fenced", async || {
            world.limit_now("gpu").await.is_fenced()
        })
        .await;
    assert!(!world.crashed(), "the controller goes on");
    world.holders("gpu", ["a"]).await;
    world.is_gated("b").await;
    world.is_gated("c").await;
    world.end("a").await;
    world.granted("b").await;
    world.is_gated("c").await;
    an_older_crd_is_told(&world).await;
    a_spec_that_an_older_crd_let_through_stops_that_limit_alone(&world).await;
    world.finish().await;
}

/// The controller reports a CRD that lacks a field of this version.
async fn an_older_crd_is_told(world: &World) {
    world.remove_from_crd("maxSlotsPerNamespace");
    world
        .eventually("the server to forget the field", async || {
            let document = world.kubectl(&format!("get --raw {DOCUMENT}"));
            !document.contains("maxSlotsPerNamespace")
        })
        .await;
    world.restart_controller().await;
    world
        .limit_is("gpu", "told that its CRD is older", |it| {
            let lacks = "ConcurrencyLimit.spec.maxSlotsPerNamespace";
            it.says("Unguarded", ["True", "CrdsOutdated"], lacks)
        })
        .await;
    let log = std::fs::read_to_string(world.controllers()[0].log()).unwrap();
    assert!(
        log.contains("the CRDs are older than this controller"),
        "{log}"
    );
    let (_, found) = findings(world, "check");
    for line in ["crds warning", "crds failed"] {
        assert!(found.iter().any(|it| it == line), "{found:?}");
    }
    install_crds(&world.client()).await;
    world
        .limit_is("gpu", "told that its CRD is as new", |it| {
            it.holds("Unguarded").is_none()
        })
        .await;
}

async fn a_spec_that_an_older_crd_let_through_stops_that_limit_alone(world: &World) {
    world.limit("sane", 1).await;
    world.limit("odd", 1).await;
    world.holder("holder", "odd").await;
    world.remove_from_crd("settleSeconds/minimum");
    let nonsense = json!({"metadata": {"labels": {"try": "1"}}, "spec": {"settleSeconds": -5}});
    world
        .eventually("the server to let nonsense through", async || {
            world.try_patch_limit("odd", nonsense.clone()).await.is_ok()
        })
        .await;
    world
        .limit_is("odd", "quarantined", |it| {
            it.holds("Quarantined") == Some("NotUnderstood")
        })
        .await;
    world.pod("waits").slots("odd").create().await;
    world.holder("fine", "sane").await;
    world.event("waits", "LimitQuarantined").await;
    world.holders("odd", ["holder"]).await;
    let sane = json!({"slots": 2, "settleSeconds": 5});
    world.edit_limit("odd", sane).await;
    world.granted("waits").await;
}

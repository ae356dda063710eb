//! Deletes the CRDs, and with them all limits, while pods are holding and waiting, then reapplies
//! everything.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::Api;
use serde_json::json;
use sluice::api::served::DOCUMENT;
use sluice_testenv::{ControlPlane, FakeNodes, NodeOptions, Options};

use crate::cli::check::findings;
use crate::support::Fixture;
use crate::support::tools::run_to_exit;

/// A watch on a deleted kind retries with exponential backoff, capped at 30 seconds.
const WATCH_RECOVERY_SECONDS: u64 = 90;

#[tokio::test]
async fn commands_name_a_missing_crd() {
    let plane = ControlPlane::start(Options::default().without_controller_manager());
    let fixture = Fixture::builder("no-crds")
        .on(plane.await.unwrap(), None)
        .start()
        .await;
    fixture.limit("gpu", 1).await;
    fixture.lock("a").await;

    // First the API group remains, and then it is gone too.
    for crds in [
        "slotclaims.sluice.dev",
        "concurrencylimits.sluice.dev locks.sluice.dev",
    ] {
        fixture.kubectl(&format!("delete crd {crds}"));
        for (line, code) in [
            ("run --slots gpu --if-unavailable proceed -- true", 123),
            ("hold lock/a --for 1h", 123),
            ("release claim/a --ignore-not-found", 1),
        ] {
            let (found, _, stderr) = run_to_exit(&mut fixture.sluice_here(line));
            assert_eq!(found, Some(code), "{line}: {stderr}");
            let cause = "CRD slotclaims.sluice.dev is not installed";
            assert!(stderr.contains(cause), "{line}: {stderr}");
        }
    }
}

/// The controller reports a CRD that lacks a field of this version.
async fn outdated_crd_is_reported(fixture: &Fixture) {
    fixture.remove_from_crd("maxSlotsPerNamespace");
    fixture
        .eventually(
            "the field to disappear from the served schema",
            async || {
                let document = fixture.kubectl(&format!("get --raw {DOCUMENT}"));
                !document.contains("maxSlotsPerNamespace")
            },
        )
        .await;
    fixture.restart_controller().await;
    fixture
        .limit_is("gpu", "reporting an outdated CRD", |it| {
            let lacks = "ConcurrencyLimit.spec.maxSlotsPerNamespace";
            it.has_condition("Unguarded", ["True", "CrdsOutdated"], lacks)
        })
        .await;
    let log = std::fs::read_to_string(fixture.controllers()[0].log()).unwrap();
    assert!(
        log.contains("the CRDs are older than this controller"),
        "{log}"
    );
    let (_, found) = findings(fixture, "check");
    for line in ["crds warning", "crds failed"] {
        assert!(found.iter().any(|it| it == line), "{found:?}");
    }
    fixture.plane().install_crds().await.unwrap();
    fixture
        .limit_is("gpu", "no longer reporting an outdated CRD", |it| {
            it.holds("Unguarded").is_none()
        })
        .await;
}

async fn invalid_stored_spec_quarantines_only_that_limit(fixture: &Fixture) {
    fixture.limit("sane", 1).await;
    fixture.limit("odd", 1).await;
    fixture.holder("holder", "odd").await;
    fixture.remove_from_crd("settleSeconds/minimum");
    let invalid = json!({"metadata": {"labels": {"try": "1"}}, "spec": {"settleSeconds": -5}});
    fixture
        .eventually("the server to accept the invalid spec", async || {
            fixture
                .try_patch_limit("odd", invalid.clone())
                .await
                .is_ok()
        })
        .await;
    fixture
        .limit_is("odd", "quarantined", |it| {
            it.holds("Quarantined") == Some("NotUnderstood")
        })
        .await;
    fixture.pod("waits").slots("odd").create().await;
    fixture.holder("fine", "sane").await;
    fixture.event("waits", "LimitQuarantined").await;
    fixture.holders("odd", ["holder"]).await;
    let sane = json!({"slots": 2, "settleSeconds": 5});
    fixture.edit_limit("odd", sane).await;
    fixture.granted("waits").await;
}

mod long {
    use super::*;

    #[tokio::test]
    async fn recovers_after_crds_are_reinstalled() {
        let plane = ControlPlane::start(Options::default().without_controller_manager());
        let plane = plane.await.unwrap();
        let nodes = FakeNodes::start(&plane, &["node-1"], NodeOptions::default());
        let nodes = nodes.await.unwrap();
        let fixture = Fixture::builder("lost-crds")
            .on(plane, Some(nodes))
            .start()
            .await;
        fixture.one_runs_one_waits().await;

        fixture.kubectl("delete crd concurrencylimits.sluice.dev locks.sluice.dev");
        let crds: Api<CustomResourceDefinition> = Api::all(fixture.client());
        fixture
            .eventually("the CRD to be gone", async || {
                let found = crds.get_opt("concurrencylimits.sluice.dev").await;
                found.unwrap().is_none()
            })
            .await;
        fixture.event("gpu", "GoneWhileHeld").await;
        fixture.event("b", "LimitNotFound").await;
        fixture
            .counted("sluice_watch_errors_total{kind=\"limit\"}")
            .await;
        fixture.pod("c").slots("gpu").create().await;

        fixture.plane().install_crds().await.unwrap();
        fixture.limit_with("gpu", json!({"slots": 1})).await;
        fixture
            .within(
                WATCH_RECOVERY_SECONDS,
                "the limit to be fenced",
                async || fixture.limit_now("gpu").await.is_fenced(),
            )
            .await;
        assert!(!fixture.crashed(), "the controller crashed");
        fixture.holders("gpu", ["a"]).await;
        fixture.is_gated("b").await;
        fixture.is_gated("c").await;
        fixture.end("a").await;
        fixture.granted("b").await;
        fixture.is_gated("c").await;
        outdated_crd_is_reported(&fixture).await;
        invalid_stored_spec_quarantines_only_that_limit(&fixture).await;
        fixture.finish().await;
    }
}

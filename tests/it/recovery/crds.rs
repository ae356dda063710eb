//! Deletes the CRDs, and with them all limits, while pods are holding and waiting, then reapplies
//! everything.

use std::time::Duration;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::Api;
use serde_json::json;
use sluice::api::served::DOCUMENT;
use sluice_testenv::{ControlPlane, FakeNodes, NodeOptions, Options};

use crate::cli::check::findings;
use crate::support::{Fixture, Output, run_to_exit};

/// A watch on a deleted kind retries with exponential backoff, capped at 30 seconds.
const WATCH_RECOVERY_SECONDS: u64 = 90;

#[tokio::test]
async fn commands_name_a_missing_crd() {
    let plane = ControlPlane::start(Options::default().without_controller_manager());
    let fixture = Fixture::builder("no-crds")
        .on(plane.await.unwrap(), None)
        .start()
        .await;
    fixture.create_ready_limit("gpu", 1).await;
    fixture.create_ready_lock("a").await;

    // First the API group remains, and then it is gone too.
    for crds in [
        "slotclaims.sluice.dev",
        "concurrencylimits.sluice.dev locks.sluice.dev",
    ] {
        fixture.run_kubectl(&format!("delete crd {crds}"));
        for (line, code) in [
            ("run --slots gpu --if-unavailable proceed -- true", 123),
            ("hold lock/a --for 1h", 123),
            ("release claim/a --ignore-not-found", 1),
        ] {
            let Output {
                code: found,
                stderr,
                ..
            } = run_to_exit(&mut fixture.sluice_command(line));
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
        .wait_for(
            "the field to disappear from the served schema",
            async || {
                let document = fixture.run_kubectl(&format!("get --raw {DOCUMENT}"));
                // Another field's description mentions it too.
                !document.contains("\"maxSlotsPerNamespace\":")
            },
        )
        .await;
    fixture.restart_controller().await;
    fixture
        .wait_for_limit("gpu", "reporting an outdated CRD", |it| {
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
        .wait_for_limit("gpu", "no longer reporting an outdated CRD", |it| {
            it.true_condition_reason("Unguarded").is_none()
        })
        .await;
}

async fn invalid_stored_spec_quarantines_only_that_limit(fixture: &Fixture) {
    fixture.create_ready_limit("sane", 1).await;
    fixture.create_ready_limit("odd", 1).await;
    fixture.create_granted_pod("holder", "odd").await;
    fixture.remove_from_crd("settleSeconds/minimum");
    let invalid = json!({"metadata": {"labels": {"try": "1"}}, "spec": {"settleSeconds": -5}});
    fixture
        .wait_for("the server to accept the invalid spec", async || {
            fixture
                .try_patch_limit("odd", invalid.clone())
                .await
                .is_ok()
        })
        .await;
    fixture
        .wait_for_limit("odd", "quarantined", |it| {
            it.true_condition_reason("Quarantined") == Some("NotUnderstood")
        })
        .await;
    fixture.pod("waits").slots("odd").create().await;
    fixture.create_granted_pod("fine", "sane").await;
    fixture.wait_for_event("waits", "LimitQuarantined").await;
    fixture.wait_for_holders("odd", ["holder"]).await;
    let sane = json!({"slots": 2, "settleSeconds": 5});
    fixture.edit_limit("odd", sane).await;
    fixture.wait_for_granted("waits").await;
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
        fixture.create_holder_and_waiter().await;

        fixture.run_kubectl("delete crd concurrencylimits.sluice.dev locks.sluice.dev");
        let crds: Api<CustomResourceDefinition> = Api::all(fixture.client());
        fixture
            .wait_for("the CRD to be gone", async || {
                let found = crds.get_opt("concurrencylimits.sluice.dev").await;
                found.unwrap().is_none()
            })
            .await;
        fixture.wait_for_event("gpu", "GoneWhileHeld").await;
        fixture.wait_for_event("b", "LimitNotFound").await;
        fixture
            .wait_for_metric("sluice_watch_errors_total{kind=\"limit\"}")
            .await;
        fixture.pod("c").slots("gpu").create().await;

        fixture.plane().install_crds().await.unwrap();
        fixture.create_limit("gpu", json!({"slots": 1})).await;
        fixture
            .wait_at_most(
                Duration::from_secs(WATCH_RECOVERY_SECONDS),
                "the limit to be fenced",
                async || fixture.get_limit("gpu").await.is_fenced(),
            )
            .await;
        assert!(!fixture.has_crashed(), "the controller crashed");
        fixture.wait_for_holders("gpu", ["a"]).await;
        fixture.assert_gated("b").await;
        fixture.assert_gated("c").await;
        fixture.terminate_pod("a").await;
        fixture.wait_for_granted("b").await;
        fixture.assert_gated("c").await;
        outdated_crd_is_reported(&fixture).await;
        invalid_stored_spec_quarantines_only_that_limit(&fixture).await;
        fixture.finish().await;
    }
}

//! Tests how slot names are assigned to pods and claims, and how they are released.

use serde_json::json;
use sluice::api::{ClaimPhase, names};

use crate::support::{
    Fixture, Output, PodFacts as _, name_annotations, reason_of, rule_message, run_to_exit,
    three_names, tokens_of,
};

#[tokio::test]
async fn names_are_assigned_round_robin() {
    let fixture = Fixture::with_limit("names-order", "db", 1).await;
    fixture
        .create_ready_limit_with("staging", three_names())
        .await;
    assert_eq!(fixture.get_limit("staging").await.number("schema"), 3);

    let first = fixture.create_granted_pod("first", "staging, db").await;
    assert_eq!(name_annotations(&first), ["staging=amber"]);
    fixture
        .wait_for_lease_names("staging", "first", "amber")
        .await;
    unnamed_limits_store_no_new_fields(&fixture).await;
    fixture.terminate_pod("first").await;
    fixture.wait_for_holders("staging", []).await;

    // `amber` is free again, but the cursor has passed it, and survives a restart.
    fixture.restart_controller().await;
    fixture.claim("second").slots("staging", 1).create().await;
    assert_eq!(fixture.wait_for_claim_names("second").await, "birch");
    // The cursor wraps around after `cedar`. The holder receives its names in list order.
    fixture.create_granted_pod("pair", "staging=2").await;
    assert_eq!(
        fixture.wait_for_pod_names("pair", "staging").await,
        "amber,cedar"
    );
    api_server_rejects_a_name_in_two_leases(&fixture).await;

    fixture.pod("last").slots("staging").create().await;
    fixture.wait_for_queue_length("staging", 1).await;
    fixture.release_claim("second").await;
    assert_eq!(fixture.wait_for_pod_names("last", "staging").await, "birch");
    fixture.finish().await;
}

/// Checks the unnamed limit `db`, which the pod `first` holds together with a named one.
async fn unnamed_limits_store_no_new_fields(fixture: &Fixture) {
    let db = fixture.get_limit("db").await;
    assert_eq!(db.number("schema"), 1);
    let record = fixture.get_pod("first").await.granted().unwrap();
    let leases = record["leases"].as_array().unwrap();
    let recorded = |key: &str| leases.iter().find(|it| it["key"] == key).unwrap();
    assert_eq!(recorded("staging")["slotNames"], json!(["amber"]));
    let stored = json!([db.spec(), db.status(), recorded("db")]).to_string();
    for field in ["slotNames", "pausedNames", "nextName"] {
        assert!(!stored.contains(field), "{field} in {stored}");
    }
}

/// Writes as a faulty controller would, while `second` holds `birch` and `pair` the other names.
async fn api_server_rejects_a_name_in_two_leases(fixture: &Fixture) {
    let limit = fixture.get_limit("staging").await;
    let mut duplicate = limit.lease("second").unwrap().clone();
    duplicate["slotNames"] = json!(["cedar"]);
    let status = json!({
        "leases": [limit.lease("pair").unwrap(), duplicate],
        "previousBatch": limit.status()["batch"], "batch": "faulty",
    });
    let rejected = fixture.try_patch_limit_status("staging", status).await;
    let rejected = rejected.unwrap_err().to_string();
    let rule = rule_message("one-lease-per-name");
    assert!(rejected.contains(rule), "{rejected}");
    fixture
        .wait_for_lease_names("staging", "second", "birch")
        .await;
}

#[tokio::test]
async fn name_is_released_with_its_lease_and_its_token_increases() {
    let fixture = Fixture::new("names-release").await;
    let mut spec = three_names();
    spec["settleSeconds"] = 1.into();
    fixture.create_ready_limit_with("staging", spec).await;
    let claim = fixture.claim("expired").slots("staging", 1);
    claim.short_lease().create().await;
    assert_eq!(fixture.wait_for_claim_names("expired").await, "amber");
    let expired_token = tokens_of(&fixture.get_claim("expired").await)[0].1;

    let mut tokens = vec![expired_token];
    for pod in ["presumed", "forced"] {
        fixture.create_granted_pod(pod, "staging").await;
        tokens.push(
            fixture
                .wait_for_running(pod)
                .await
                .token("staging")
                .unwrap(),
        );
    }
    fixture.pod("all").slots("staging=3").create().await;
    let deleted = fixture
        .nodes()
        .force_delete(fixture.namespace(), "presumed");
    deleted.await.unwrap();
    fixture.wait_for_event("staging", "PresumedRelease").await;
    fixture.run_sluice("release staging --holder forced --reason test --force");
    fixture.wait_for_event("staging", "ForcedRelease").await;
    let claim = fixture
        .wait_for_claim_phase("expired", ClaimPhase::Revoked)
        .await;
    assert_eq!(reason_of(&claim), "Expired");

    assert_eq!(
        fixture.wait_for_pod_names("all", "staging").await,
        "amber,birch,cedar"
    );
    let token = fixture.get_pod("all").await.token("staging").unwrap();
    assert!(
        tokens.iter().all(|it| *it < token),
        "{token} after {tokens:?}"
    );
    fixture.finish().await;
}

#[tokio::test]
async fn rolling_update_needs_a_spare_name_or_no_surge() {
    let fixture = Fixture::new("names-rollout").await;
    let spec = json!({"slots": 2, "slotNames": ["0..1"]});
    fixture.create_ready_limit_with("id", spec).await;
    fixture
        .create_deployment("web", 2, fixture.pod("").slots("id"))
        .await;
    fixture.wait_for_held_and_waiting("id", 2, 0).await;
    let old = fixture.get_limit("id").await.holders();

    fixture.run_kubectl("set env deployment/web VERSION=2");
    fixture.wait_for_held_and_waiting("id", 2, 1).await;
    assert_eq!(fixture.get_limit("id").await.holders(), old);

    let no_surge = r#"{"spec":{"strategy":{"rollingUpdate":{"maxSurge":0,"maxUnavailable":1}}}}"#;
    fixture.run_kubectl(&format!("patch deployment/web -p '{no_surge}'"));
    fixture
        .wait_for_limit("id", "held by two new pods", |it| {
            it.holders().len() == 2 && it.holders().is_disjoint(&old)
        })
        .await;
    let mut granted = Vec::new();
    for pod in fixture.get_limit("id").await.holders() {
        granted.push(fixture.wait_for_pod_names(&pod, "id").await);
    }
    granted.sort();
    assert_eq!(granted, ["0", "1"]);
    fixture.finish().await;
}

#[tokio::test]
async fn requests_that_cannot_receive_names_block_no_others() {
    let fixture = Fixture::new("names-ineligible").await;
    let spec = json!({"slots": 300, "slotNames": ["0..299"], "order": "Strict"});
    fixture.create_ready_limit_with("port", spec).await;
    fixture
        .create_ready_limit_with("staging", three_names())
        .await;
    request_for_more_than_256_names_exceeds_the_limit(&fixture).await;
    whole_job_waits_but_its_pods_can_request_names(&fixture).await;
    fixture.finish().await;
}

async fn request_for_more_than_256_names_exceeds_the_limit(fixture: &Fixture) {
    for (pod, slots) in [("single", "port=257"), ("total", "port=255, staging=2")] {
        fixture.pod(pod).slots(slots).create().await;
        let message = fixture.wait_for_event(pod, "ExceedsLimit").await;
        assert!(message.contains("256"), "{message}");
    }
    fixture.claim("large").slots("port", 257).create().await;
    let denied = fixture
        .wait_for_claim_phase("large", ClaimPhase::Denied)
        .await;
    assert_eq!(reason_of(&denied), "ExceedsLimit");

    fixture.create_granted_pod("largest", "port=256").await;
    let expected: Vec<String> = (0..256).map(|name| name.to_string()).collect();
    assert_eq!(
        fixture.wait_for_pod_names("largest", "port").await,
        expected.join(",")
    );
    for pod in ["single", "total"] {
        fixture.assert_gated(pod).await;
    }
}

async fn whole_job_waits_but_its_pods_can_request_names(fixture: &Fixture) {
    let template = fixture.pod("").ungated().template();
    let metadata = json!({
        "name": "whole",
        "labels": {(names::MANAGED): names::MANAGED_VALUE},
        "annotations": {(names::SLOTS): "staging"},
    });
    let spec = json!({"suspend": true, "podReplacementPolicy": "Failed", "template": template});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec});
    fixture.apply_json(job).await;
    let message = fixture.wait_for_event("whole", "PodsOnly").await;
    assert!(message.contains("spec.template.metadata"), "{message}");

    fixture
        .create_job("each", 3, fixture.pod("").slots("staging"))
        .await;
    fixture
        .wait_for_limit("staging", "full", |it| it.number("inUse") == 3)
        .await;
    let mut granted = Vec::new();
    for pod in fixture.get_limit("staging").await.holders() {
        granted.push(fixture.wait_for_pod_names(&pod, "staging").await);
    }
    granted.sort();
    assert_eq!(granted, ["amber", "birch", "cedar"]);
    let suspended = fixture.run_kubectl("get job whole -o jsonpath={.spec.suspend}");
    assert_eq!(suspended, "true");
}

#[tokio::test]
async fn pod_that_starts_without_a_grant_has_no_names() {
    let fixture = Fixture::new("names-none").await;
    let ignoring = fixture.pod("ignoring").slots("missing");
    let ignoring = ignoring.annotation(names::IF_MISSING, "Ignore");
    ignoring.create().await;
    assert_eq!(
        name_annotations(&fixture.wait_for_granted("ignoring").await),
        [""; 0]
    );
    let mut run = fixture.sluice_command("run --slots missing --if-missing ignore");
    run.args(["--", "sh", "-c", "echo ${SLUICE_SLOT_NAMES_MISSING-unset}"]);
    let Output { stdout, stderr, .. } =
        run_to_exit(run.env("SLUICE_SLOT_NAMES_MISSING", "inherited"));
    assert_eq!(stdout, "unset\n", "{stderr}");

    let mut spec = three_names();
    spec["pausedNames"] = json!({"amber": "", "birch": "", "cedar": ""});
    fixture.create_ready_limit_with("staging", spec).await;
    fixture.pod("ungated").slots("staging").create().await;
    fixture.wait_for_event("ungated", "NamesPaused").await;
    let revision = fixture.plane().revision().await.unwrap();
    fixture.assume(|it| it.gates_opened_from(revision));
    let ungate = format!("ungate-all --namespaces={}", fixture.namespace());
    let Output { code, stderr, .. } = run_to_exit(&mut fixture.bare_sluice_command(&ungate));
    assert_eq!(code, Some(0), "{stderr}");
    assert_eq!(
        name_annotations(&fixture.wait_for_running("ungated").await),
        [""; 0]
    );

    // The pod may be using any resource, so the limit grants nothing until it terminates.
    fixture.wait_for_lease_names("staging", "ungated", "").await;
    let resume = json!({"pausedNames": null});
    fixture.edit_limit("staging", resume).await;
    fixture.pod("next").slots("staging").create().await;
    fixture.wait_for_event("next", "UnnamedHolders").await;
    fixture.terminate_pod("ungated").await;
    assert_eq!(fixture.wait_for_pod_names("next", "staging").await, "amber");
    fixture.finish().await;
}

//! Tests how slot names are assigned to pods and claims, and how they are released.

use serde_json::json;
use sluice::api::{ClaimPhase, names};

use crate::support::tools::ended;
use crate::support::{
    PodFacts as _, World, name_annotations, reason_of, rule_message, three_names, tokens_of,
};

#[tokio::test]
async fn names_are_assigned_round_robin() {
    let world = World::with_limit("names-order", "db", 1).await;
    world.granting("staging", three_names()).await;
    assert_eq!(world.limit_now("staging").await.number("schema"), 3);

    let first = world.holder("first", "staging, db").await;
    assert_eq!(name_annotations(&first), ["staging=amber"]);
    world.lease_has_names("staging", "first", "amber").await;
    unnamed_limits_store_no_new_fields(&world).await;
    world.end("first").await;
    world.holders("staging", []).await;

    // `amber` is free again, but the cursor has passed it, and survives a restart.
    world.restart_controller().await;
    world.claim("second").slots("staging", 1).create().await;
    assert_eq!(world.claim_names("second").await, "birch");
    // The cursor wraps around after `cedar`. The holder receives its names in list order.
    world.holder("pair", "staging=2").await;
    assert_eq!(world.pod_names("pair", "staging").await, "amber,cedar");
    the_api_server_rejects_a_name_in_two_leases(&world).await;

    world.pod("last").slots("staging").create().await;
    world.waiting("staging", 1).await;
    world.release_claim("second").await;
    assert_eq!(world.pod_names("last", "staging").await, "birch");
    world.finish().await;
}

/// Checks the unnamed limit `db`, which the pod `first` holds together with a named one.
async fn unnamed_limits_store_no_new_fields(world: &World) {
    let db = world.limit_now("db").await;
    assert_eq!(db.number("schema"), 1);
    let record = world.get("first").await.granted().unwrap();
    let leases = record["leases"].as_array().unwrap();
    let recorded = |key: &str| leases.iter().find(|it| it["key"] == key).unwrap();
    assert_eq!(recorded("staging")["slotNames"], json!(["amber"]));
    let stored = json!([db.spec(), db.status(), recorded("db")]).to_string();
    for field in ["slotNames", "pausedNames", "nextName"] {
        assert!(!stored.contains(field), "{field} in {stored}");
    }
}

/// Writes as a faulty controller would, while `second` holds `birch` and `pair` the other names.
async fn the_api_server_rejects_a_name_in_two_leases(world: &World) {
    let limit = world.limit_now("staging").await;
    let mut duplicate = limit.lease("second").unwrap().clone();
    duplicate["slotNames"] = json!(["cedar"]);
    let status = json!({
        "leases": [limit.lease("pair").unwrap(), duplicate],
        "previousBatch": limit.status()["batch"], "batch": "faulty",
    });
    let rejected = world.try_patch_limit_status("staging", status).await;
    let rejected = rejected.unwrap_err().to_string();
    let rule = rule_message("one-lease-per-name");
    assert!(rejected.contains(rule), "{rejected}");
    world.lease_has_names("staging", "second", "birch").await;
}

#[tokio::test]
async fn a_name_is_released_with_its_lease_and_its_token_increases() {
    let world = World::new("names-release").await;
    let mut spec = three_names();
    spec["settleSeconds"] = 1.into();
    world.granting("staging", spec).await;
    let claim = world.claim("expired").slots("staging", 1);
    claim.short_lease().create().await;
    assert_eq!(world.claim_names("expired").await, "amber");
    let expired_token = tokens_of(&world.claim_now("expired").await)[0].1;

    let mut tokens = vec![expired_token];
    for pod in ["presumed", "forced"] {
        world.holder(pod, "staging").await;
        tokens.push(world.running(pod).await.token("staging").unwrap());
    }
    world.pod("all").slots("staging=3").create().await;
    let deleted = world.nodes().force_delete(world.namespace(), "presumed");
    deleted.await.unwrap();
    world.event("staging", "PresumedRelease").await;
    world.sluice("release staging --holder forced --reason test --force");
    world.event("staging", "ForcedRelease").await;
    let claim = world.claim_is("expired", ClaimPhase::Revoked).await;
    assert_eq!(reason_of(&claim), "Expired");

    assert_eq!(world.pod_names("all", "staging").await, "amber,birch,cedar");
    let token = world.get("all").await.token("staging").unwrap();
    assert!(
        tokens.iter().all(|it| *it < token),
        "{token} after {tokens:?}"
    );
    world.finish().await;
}

#[tokio::test]
async fn a_rolling_update_needs_a_spare_name_or_no_surge() {
    let world = World::new("names-rollout").await;
    let spec = json!({"slots": 2, "slotNames": ["0..1"]});
    world.granting("id", spec).await;
    world.deployment("web", 2, world.pod("").slots("id")).await;
    world.used("id", 2, 0).await;
    let old = world.limit_now("id").await.holders();

    world.kubectl("set env deployment/web VERSION=2");
    world.used("id", 2, 1).await;
    assert_eq!(world.limit_now("id").await.holders(), old);

    let no_surge = r#"{"spec":{"strategy":{"rollingUpdate":{"maxSurge":0,"maxUnavailable":1}}}}"#;
    world.kubectl(&format!("patch deployment/web -p {no_surge}"));
    world
        .limit_is("id", "held by two new pods", |it| {
            it.holders().len() == 2 && it.holders().is_disjoint(&old)
        })
        .await;
    let mut granted = Vec::new();
    for pod in world.limit_now("id").await.holders() {
        granted.push(world.pod_names(&pod, "id").await);
    }
    granted.sort();
    assert_eq!(granted, ["0", "1"]);
    world.finish().await;
}

#[tokio::test]
async fn requests_that_cannot_receive_names_block_no_others() {
    let world = World::new("names-ineligible").await;
    let spec = json!({"slots": 300, "slotNames": ["0..299"], "order": "Strict"});
    world.granting("port", spec).await;
    world.granting("staging", three_names()).await;
    a_request_for_more_than_256_names_exceeds_the_limit(&world).await;
    a_whole_job_waits_but_its_pods_can_request_names(&world).await;
    world.finish().await;
}

async fn a_request_for_more_than_256_names_exceeds_the_limit(world: &World) {
    for (pod, slots) in [("single", "port=257"), ("total", "port=255, staging=2")] {
        world.pod(pod).slots(slots).create().await;
        let message = world.event(pod, "ExceedsLimit").await;
        assert!(message.contains("256"), "{message}");
    }
    world.claim("large").slots("port", 257).create().await;
    let denied = world.claim_is("large", ClaimPhase::Denied).await;
    assert_eq!(reason_of(&denied), "ExceedsLimit");

    world.holder("largest", "port=256").await;
    let expected: Vec<String> = (0..256).map(|name| name.to_string()).collect();
    assert_eq!(world.pod_names("largest", "port").await, expected.join(","));
    for pod in ["single", "total"] {
        world.is_gated(pod).await;
    }
}

async fn a_whole_job_waits_but_its_pods_can_request_names(world: &World) {
    let template = world.pod("").ungated().template();
    let metadata = json!({
        "name": "whole",
        "labels": {(names::MANAGED): names::MANAGED_VALUE},
        "annotations": {(names::SLOTS): "staging"},
    });
    let spec = json!({"suspend": true, "podReplacementPolicy": "Failed", "template": template});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec});
    world.apply_json(job).await;
    let message = world.event("whole", "PodsOnly").await;
    assert!(message.contains("spec.template.metadata"), "{message}");

    world.job("each", 3, world.pod("").slots("staging")).await;
    world
        .limit_is("staging", "full", |it| it.number("inUse") == 3)
        .await;
    let mut granted = Vec::new();
    for pod in world.limit_now("staging").await.holders() {
        granted.push(world.pod_names(&pod, "staging").await);
    }
    granted.sort();
    assert_eq!(granted, ["amber", "birch", "cedar"]);
    let suspended = world.kubectl("get job whole -o jsonpath={.spec.suspend}");
    assert_eq!(suspended, "true");
}

#[tokio::test]
async fn a_pod_that_starts_without_a_grant_has_no_names() {
    let world = World::new("names-none").await;
    let ignoring = world.pod("ignoring").slots("missing");
    let ignoring = ignoring.annotation(names::IF_MISSING, "Ignore");
    ignoring.create().await;
    assert_eq!(name_annotations(&world.granted("ignoring").await), [""; 0]);
    let mut run = world.sluice_here("run --slots missing --if-missing ignore");
    run.args(["--", "sh", "-c", "echo ${SLUICE_SLOT_NAMES_MISSING-unset}"]);
    let (_, stdout, stderr) = ended(run.env("SLUICE_SLOT_NAMES_MISSING", "inherited"));
    assert_eq!(stdout, "unset\n", "{stderr}");

    let mut spec = three_names();
    spec["pausedNames"] = json!({"amber": "", "birch": "", "cedar": ""});
    world.granting("staging", spec).await;
    world.pod("ungated").slots("staging").create().await;
    world.event("ungated", "NamesPaused").await;
    let revision = world.plane().revision().await.unwrap();
    world.assume(|it| it.gates_opened_from(revision));
    let ungate = format!("ungate-all --namespaces={}", world.namespace());
    let (code, _, stderr) = ended(&mut world.sluice_command(&ungate));
    assert_eq!(code, Some(0), "{stderr}");
    assert_eq!(name_annotations(&world.running("ungated").await), [""; 0]);

    // The pod may be using any resource, so the limit grants nothing until it terminates.
    world.lease_has_names("staging", "ungated", "").await;
    let resume = json!({"pausedNames": null});
    world.edit_limit("staging", resume).await;
    world.pod("next").slots("staging").create().await;
    world.event("next", "UnnamedHolders").await;
    world.end("ungated").await;
    assert_eq!(world.pod_names("next", "staging").await, "amber");
    world.finish().await;
}

//! Tests a pod rule that requests a startup limit, against a version that predates both.
//!
//! `tests/testenv/rollback 45e3d8f9` builds that version and runs this test.

use serde_json::{Value, json};
use sluice::api::names;

use super::{Fleet, earlier_folder};
use crate::chart::helm::{RELEASE, chart};
use crate::support::{Fixture, PodFacts as _, dry_run};

const RULES: &str = r#"admission.podRules=[{"name": "shop", "namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "shop"}}, "slots": ["warmup"]}]"#;
const CREATE: &str = "create warmup --slots 1 --until-ready";

#[tokio::test]
#[ignore = "needs an earlier version; tests/testenv/rollback runs it"]
async fn startup_limits_from_an_earlier_version_and_back() {
    let mut fleet = Fleet::install(&earlier_folder()).await;
    let new = fleet.release.program().await.0;
    let old = new.clone().by(&fleet.earlier);
    fleet.start(&old).await;
    let error = fleet.release.fixture.assert_sluice_fails(CREATE);
    assert!(
        error.contains("CRDs do not support startup limits"),
        "{error}"
    );

    let chart = chart();
    let upgrade = [
        "upgrade",
        RELEASE,
        &chart,
        "--reset-then-reuse-values",
        "--set-json",
        RULES,
    ];
    fleet.helm(&upgrade).await;
    let fixture = &fleet.release.fixture;
    wait_for_features(fixture, true).await;
    fixture.run_sluice(CREATE);
    // The old controller enforces the rule, but treats the limit as ordinary.
    create(fixture, "first").await;
    fixture.wait_for_running("first").await;
    create(fixture, "second").await;
    fixture.wait_for_held_and_waiting("warmup", 1, 1).await;

    fleet.replace(&new).await;
    let fixture = &fleet.release.fixture;
    fixture.wait_for_running("second").await;
    fixture.wait_for_holders("warmup", []).await;

    fixture
        .edit_limit("warmup", json!({"mode": "Disabled"}))
        .await;
    fleet.helm(&["rollback", RELEASE]).await;
    fleet.replace(&old).await;
    let fixture = &fleet.release.fixture;
    wait_for_features(fixture, false).await;
    fixture
        .pod("annotated")
        .ungated()
        .slots("warmup")
        .create()
        .await;
    fixture.wait_for_running("annotated").await;
    assert_eq!(
        fixture.get_limit("warmup").await.spec()["startup"],
        Value::Null
    );

    fleet.helm(&upgrade).await;
    fleet.replace(&new).await;
    let fixture = &fleet.release.fixture;
    wait_for_features(fixture, true).await;
    for spec in [
        json!({"startup": {"until": "Ready"}}),
        json!({"mode": "Active"}),
    ] {
        fixture.edit_limit("warmup", spec).await;
    }
    create(fixture, "third").await;
    fixture.wait_for_running("third").await;
    fixture.wait_for_holders("warmup", []).await;
    fleet.release.fixture.finish().await;
}

async fn create(fixture: &Fixture, name: &str) {
    let created = fixture
        .pod(name)
        .ungated()
        .label("app", "shop")
        .create()
        .await;
    assert_eq!(created.annotation(names::RULES), Some("shop=warmup"));
}

/// Waits until the API server has loaded the policy and the CRD with both features, or without them.
async fn wait_for_features(fixture: &Fixture, expected: bool) {
    let pod = json!({"metadata": {"name": "probe", "labels": {"app": "shop"}},
        "spec": {"containers": [{"name": "main", "image": "none"}]}});
    let limit = json!({"apiVersion": names::API_VERSION, "kind": "ConcurrencyLimit", "metadata": {"name": "probe"},
        "spec": {"slots": 1, "startup": {"until": "Ready"}}});
    let (pod, limit) = (
        serde_json::from_value(pod).unwrap(),
        serde_json::from_value(limit).unwrap(),
    );
    let is_loaded = async || {
        let pod = fixture.pods().create(&dry_run(), &pod).await;
        let limit = fixture.limits().create(&dry_run(), &limit).await;
        pod.is_ok_and(|it| it.is_gated() == expected)
            && limit.is_ok_and(|it| it.data["spec"]["startup"].is_object() == expected)
    };
    fixture
        .wait_for("the policy and the CRDs to be loaded", is_loaded)
        .await;
}

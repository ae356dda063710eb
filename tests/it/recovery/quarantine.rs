//! Tests `sluice quarantine` and the annotation that it writes.

use serde_json::json;
use sluice::api::names;

use crate::support::{Fixture, PodFacts as _};

#[tokio::test]
async fn quarantine_stops_grants_until_lifted() {
    let fixture = Fixture::with_limit("aside", "gpu", 2).await;
    fixture.create_ready_lock("door").await;
    fixture.pod("a").slots("gpu").create().await;
    fixture.wait_for_running("a").await;

    let printed = fixture.run_sluice("quarantine climit/gpu lock/door --reason drill");
    assert!(printed.contains("2 objects quarantined"), "{printed}");
    fixture
        .wait_for_limit("gpu", "quarantined", |it| {
            it.true_condition_reason("Quarantined") == Some("SetAside") && !it.is_fenced()
        })
        .await;
    let limit = fixture.get_limit("gpu").await;
    let [_, _, message] = limit.condition("Quarantined").unwrap();
    assert!(
        message.contains("(\"drill\")") && message.contains("`sluice quarantine gpu --end -n "),
        "{message}"
    );
    let [ready, reason, _] = limit.condition("Ready").unwrap();
    assert_eq!([ready, reason], ["False", "Quarantined"]);
    let message = fixture.wait_for_event("gpu", "Quarantined").await;
    assert!(message.contains("drill"), "{message}");
    let ns = fixture.namespace();
    let of_limit = format!("{{kind=\"limit\",namespace=\"{ns}\",name=\"gpu\"}}");
    fixture
        .wait_for_metric(&format!("sluice_quarantined{of_limit}"))
        .await;
    // The limit has a free slot, but does not grant it.
    fixture.pod("b").slots("gpu").create().await;
    fixture.wait_for_event("b", "LimitQuarantined").await;
    fixture.assert_gated("b").await;
    // A holder can still finish, and is then no longer counted.
    fixture.terminate_pod("a").await;
    fixture.wait_for_holders("gpu", []).await;
    fixture.assert_gated("b").await;
    let printed = fixture.run_sluice("quarantine climit/gpu");
    assert!(
        printed.contains("0 objects quarantined, 1 already quarantined"),
        "{printed}"
    );

    let printed = fixture.run_sluice(&format!("quarantine --all --namespace {ns} --end"));
    assert!(
        printed.contains("2 objects released from quarantine, 0 not quarantined"),
        "{printed}"
    );
    fixture.wait_for_event("gpu", "QuarantineEnded").await;
    fixture.wait_for_granted("b").await;
    fixture
        .wait_for_limit("gpu", "granting", |it| {
            it.true_condition_reason("Ready") == Some("Granting")
        })
        .await;
    fixture.finish().await;
}

#[tokio::test]
async fn family_quarantine_covers_its_workers() {
    let fixture = Fixture::new("aside-family").await;
    let family = json!({"slots": 1, "perWorker": {"podLabel": "worker"}});
    fixture.create_limit("gpu", family).await;
    let on = |name: &str, worker: &str| fixture.pod(name).slots("gpu").label("worker", worker);
    on("a", "one").create().await;
    fixture.wait_for_running("a").await;
    let annotate = async |reason: Option<&str>| {
        let patch = json!({"metadata": {"annotations": {(names::QUARANTINE): reason}}});
        fixture.patch_limit("gpu", patch).await;
    };
    annotate(Some("")).await;
    fixture
        .wait_for_limit("gpu--one", "quarantined", |it| {
            it.true_condition_reason("Quarantined") == Some("SetAside") && !it.is_fenced()
        })
        .await;
    // Neither an existing worker nor a new one is granted slots.
    on("b", "one").create().await;
    on("c", "two").create().await;
    fixture.terminate_pod("a").await;
    fixture.wait_for_holders("gpu--one", []).await;
    fixture
        .wait_for_limit("gpu--two", "quarantined", |it| {
            it.true_condition_reason("Quarantined").is_some()
        })
        .await;
    fixture.assert_gated("b").await;
    fixture.assert_gated("c").await;
    annotate(None).await;
    fixture.wait_for_granted("b").await;
    fixture.wait_for_granted("c").await;
    fixture.finish().await;
}

#[tokio::test]
async fn worker_quarantine_survives_family_edits() {
    let fixture = Fixture::new("aside-kept").await;
    let family = json!({"slots": 1, "perWorker": {"podLabel": "worker"}});
    fixture.create_limit("gpu", family).await;
    let pod = fixture.pod("a").slots("gpu").label("worker", "one");
    pod.create().await;
    fixture.wait_for_running("a").await;
    let patch = json!({"metadata": {"annotations": {(names::QUARANTINE): "mine"}}});
    fixture.patch_limit("gpu--one", patch).await;
    fixture.edit_limit("gpu", json!({"slots": 3})).await;
    fixture
        .wait_for_limit("gpu--one", "resized with its family", |it| {
            it.spec()["slots"] == 3
        })
        .await;
    let limit = fixture.get_limit("gpu--one").await;
    let annotations = limit.object().metadata.annotations.clone().unwrap();
    assert_eq!(annotations[names::QUARANTINE], "mine");
    fixture
        .pod("b")
        .slots("gpu")
        .label("worker", "one")
        .create()
        .await;
    fixture.wait_for_event("b", "LimitQuarantined").await;
    assert!(fixture.get_pod("b").await.is_gated());
    fixture.run_sluice("quarantine climit/gpu--one --end");
    fixture.wait_for_granted("b").await;
    fixture.finish().await;
}

#[tokio::test]
async fn ending_quarantine_requires_a_controller() {
    let fixture = Fixture::builder("aside-alone").controllers(0).start().await;
    fixture.create_limit("gpu", json!({"slots": 1})).await;
    fixture.run_sluice("quarantine climit/gpu");
    let stderr = fixture.assert_sluice_fails("quarantine climit/gpu --end --wait-seconds 1");
    assert!(
        stderr.contains("no controller has observed this quarantine")
            && stderr.contains("climit/gpu"),
        "{stderr}"
    );
    let stderr = fixture.assert_sluice_fails("quarantine climit/none");
    let unreadable = format!("failed to read limit {}/none", fixture.namespace());
    assert!(stderr.contains(&unreadable), "{stderr}");
    let stderr = fixture.assert_sluice_fails("quarantine GPU");
    assert!(stderr.contains("invalid limit or lock"), "{stderr}");
    fixture.start_controller();
    fixture.wait_for_controllers().await;
    fixture.run_sluice("quarantine climit/gpu --end");
    fixture.create_granted_pod("a", "gpu").await;
    fixture.finish().await;
}

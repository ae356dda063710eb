//! Tests `sluice quarantine` and the annotation that it writes.

use serde_json::json;
use sluice::api::names;

use crate::support::{Fixture, PodFacts as _};

#[tokio::test]
async fn quarantine_stops_grants_until_lifted() {
    let fixture = Fixture::with_limit("aside", "gpu", 2).await;
    fixture.lock("door").await;
    fixture.pod("a").slots("gpu").create().await;
    fixture.running("a").await;

    let printed = fixture.sluice("quarantine climit/gpu lock/door --reason drill");
    assert!(printed.contains("2 objects quarantined"), "{printed}");
    fixture
        .limit_is("gpu", "quarantined", |it| {
            it.holds("Quarantined") == Some("SetAside") && !it.is_fenced()
        })
        .await;
    let limit = fixture.limit_now("gpu").await;
    let [_, _, message] = limit.condition("Quarantined").unwrap();
    assert!(
        message.contains("(drill)") && message.contains("`sluice quarantine gpu --end -n "),
        "{message}"
    );
    let [ready, reason, _] = limit.condition("Ready").unwrap();
    assert_eq!([ready, reason], ["False", "Quarantined"]);
    let message = fixture.event("gpu", "Quarantined").await;
    assert!(message.contains("drill"), "{message}");
    let ns = fixture.namespace();
    let of_limit = format!("{{kind=\"limit\",namespace=\"{ns}\",name=\"gpu\"}}");
    fixture
        .counted(&format!("sluice_quarantined{of_limit}"))
        .await;
    // The limit has a free slot, but does not grant it.
    fixture.pod("b").slots("gpu").create().await;
    fixture.event("b", "LimitQuarantined").await;
    fixture.is_gated("b").await;
    // A holder can still finish, and is then no longer counted.
    fixture.end("a").await;
    fixture.holders("gpu", []).await;
    fixture.is_gated("b").await;
    let printed = fixture.sluice("quarantine climit/gpu");
    assert!(
        printed.contains("0 objects quarantined, 1 already quarantined"),
        "{printed}"
    );

    let printed = fixture.sluice(&format!("quarantine --all --namespace {ns} --end"));
    assert!(
        printed.contains("2 objects released from quarantine, 0 not quarantined"),
        "{printed}"
    );
    fixture.event("gpu", "QuarantineEnded").await;
    fixture.granted("b").await;
    fixture
        .limit_is("gpu", "granting", |it| {
            it.holds("Ready") == Some("Granting")
        })
        .await;
    fixture.finish().await;
}

#[tokio::test]
async fn family_quarantine_covers_its_workers() {
    let fixture = Fixture::new("aside-family").await;
    let family = json!({"slots": 1, "perWorker": {"podLabel": "worker"}});
    fixture.limit_with("gpu", family).await;
    let on = |name: &str, worker: &str| fixture.pod(name).slots("gpu").label("worker", worker);
    on("a", "one").create().await;
    fixture.running("a").await;
    let annotate = async |reason: Option<&str>| {
        let patch = json!({"metadata": {"annotations": {(names::QUARANTINE): reason}}});
        fixture.patch_limit("gpu", patch).await;
    };
    annotate(Some("")).await;
    fixture
        .limit_is("gpu--one", "quarantined", |it| {
            it.holds("Quarantined") == Some("SetAside") && !it.is_fenced()
        })
        .await;
    // Neither an existing worker nor a new one is granted slots.
    on("b", "one").create().await;
    on("c", "two").create().await;
    fixture.end("a").await;
    fixture.holders("gpu--one", []).await;
    fixture
        .limit_is("gpu--two", "quarantined", |it| {
            it.holds("Quarantined").is_some()
        })
        .await;
    fixture.is_gated("b").await;
    fixture.is_gated("c").await;
    annotate(None).await;
    fixture.granted("b").await;
    fixture.granted("c").await;
    fixture.finish().await;
}

#[tokio::test]
async fn worker_quarantine_survives_family_edits() {
    let fixture = Fixture::new("aside-kept").await;
    let family = json!({"slots": 1, "perWorker": {"podLabel": "worker"}});
    fixture.limit_with("gpu", family).await;
    let pod = fixture.pod("a").slots("gpu").label("worker", "one");
    pod.create().await;
    fixture.running("a").await;
    let patch = json!({"metadata": {"annotations": {(names::QUARANTINE): "mine"}}});
    fixture.patch_limit("gpu--one", patch).await;
    fixture.edit_limit("gpu", json!({"slots": 3})).await;
    fixture
        .limit_is("gpu--one", "resized with its family", |it| {
            it.spec()["slots"] == 3
        })
        .await;
    let limit = fixture.limit_now("gpu--one").await;
    let annotations = limit.object().metadata.annotations.clone().unwrap();
    assert_eq!(annotations[names::QUARANTINE], "mine");
    fixture
        .pod("b")
        .slots("gpu")
        .label("worker", "one")
        .create()
        .await;
    fixture.event("b", "LimitQuarantined").await;
    assert!(fixture.get("b").await.is_gated());
    fixture.sluice("quarantine climit/gpu--one --end");
    fixture.granted("b").await;
    fixture.finish().await;
}

#[tokio::test]
async fn ending_quarantine_requires_a_controller() {
    let fixture = Fixture::builder("aside-alone").controllers(0).start().await;
    fixture.limit_with("gpu", json!({"slots": 1})).await;
    fixture.sluice("quarantine climit/gpu");
    let stderr = fixture.sluice_fails("quarantine climit/gpu --end --wait-seconds 1");
    assert!(
        stderr.contains("no controller has observed this quarantine")
            && stderr.contains("climit/gpu"),
        "{stderr}"
    );
    let stderr = fixture.sluice_fails("quarantine climit/none");
    let unreadable = format!("failed to read limit {}/none", fixture.namespace());
    assert!(stderr.contains(&unreadable), "{stderr}");
    let stderr = fixture.sluice_fails("quarantine GPU");
    assert!(stderr.contains("invalid limit or lock"), "{stderr}");
    fixture.start_controller();
    fixture.ready().await;
    fixture.sluice("quarantine climit/gpu --end");
    fixture.holder("a", "gpu").await;
    fixture.finish().await;
}

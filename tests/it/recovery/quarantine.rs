//! Tests `sluice quarantine` and the annotation that it writes.

use serde_json::json;
use sluice::api::names;

use crate::support::{Fixture, PodFacts as _};

#[tokio::test]
async fn a_limit_is_set_aside_and_comes_back() {
    let fixture = Fixture::with_limit("aside", "gpu", 2).await;
    fixture.lock("door").await;
    fixture.pod("a").slots("gpu").create().await;
    fixture.running("a").await;

    let printed = fixture.sluice("quarantine climit/gpu lock/door --reason drill");
    assert!(printed.contains("2 objects quarantined"), "{printed}");
    fixture
        .limit_is("gpu", "set aside", |it| {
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
    let told = fixture.event("gpu", "Quarantined").await;
    assert!(told.contains("drill"), "{told}");
    let ns = fixture.namespace();
    let of_limit = format!("{{kind=\"limit\",namespace=\"{ns}\",name=\"gpu\"}}");
    fixture
        .counted(&format!("sluice_quarantined{of_limit}"))
        .await;
    // The limit has a free slot, but does not grant it.
    fixture.pod("b").slots("gpu").create().await;
    fixture.event("b", "LimitQuarantined").await;
    fixture.is_gated("b").await;
    // A holder may still end, and is not counted after that.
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
async fn a_familys_quarantine_covers_its_workers() {
    let fixture = Fixture::new("aside-family").await;
    let family = json!({"slots": 1, "perWorker": {"podLabel": "worker"}});
    fixture.limit_with("gpu", family).await;
    let on = |name: &str, worker: &str| fixture.pod(name).slots("gpu").label("worker", worker);
    on("a", "one").create().await;
    fixture.running("a").await;
    let annotate = async |said: Option<&str>| {
        let patch = json!({"metadata": {"annotations": {(names::QUARANTINE): said}}});
        fixture.patch_limit("gpu", patch).await;
    };
    annotate(Some("")).await;
    fixture
        .limit_is("gpu--one", "set aside", |it| {
            it.holds("Quarantined") == Some("SetAside") && !it.is_fenced()
        })
        .await;
    // Neither a worker that has a limit already nor a new worker is granted slots.
    on("b", "one").create().await;
    on("c", "two").create().await;
    fixture.end("a").await;
    fixture.holders("gpu--one", []).await;
    fixture
        .limit_is("gpu--two", "set aside", |it| {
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
async fn what_an_operator_wrote_on_a_workers_limit_stays() {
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
async fn without_a_controller_it_cannot_end() {
    let fixture = Fixture::builder("aside-alone").controllers(0).start().await;
    fixture.limit_with("gpu", json!({"slots": 1})).await;
    fixture.sluice("quarantine climit/gpu");
    let complaint = fixture.sluice_fails("quarantine climit/gpu --end --wait-seconds 1");
    assert!(
        complaint.contains("no controller has observed this quarantine")
            && complaint.contains("climit/gpu"),
        "{complaint}"
    );
    let complaint = fixture.sluice_fails("quarantine climit/none");
    let unreadable = format!("failed to read limit {}/none", fixture.namespace());
    assert!(complaint.contains(&unreadable), "{complaint}");
    let complaint = fixture.sluice_fails("quarantine GPU");
    assert!(complaint.contains("invalid limit or lock"), "{complaint}");
    fixture.start_controller();
    fixture.ready().await;
    fixture.sluice("quarantine climit/gpu --end");
    fixture.holder("a", "gpu").await;
    fixture.finish().await;
}

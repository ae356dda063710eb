//! Tests observability: events, `kubectl get` columns and metrics.

use k8s_openapi::api::core::v1::Event;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::json;

use crate::support::Fixture;

#[tokio::test]
async fn waiting_pod_gets_one_event_with_cause_and_position() {
    let fixture = Fixture::with_limit("told", "gpu", 2).await;
    for name in ["a", "b"] {
        fixture.create_granted_pod(name, "gpu").await;
    }
    let c = fixture.pod("c").slots("gpu").create().await;
    fixture.wait_for_second_after(&c).await;
    let d = fixture.pod("d").slots("gpu").create().await;
    let message = fixture.wait_for_event("d", "WaitingForSlots").await;
    for part in [
        "gpu",
        "2 of 2 slots are held",
        "1 ahead",
        "held in this namespace by a, b",
    ] {
        assert!(message.contains(part), "{part:?} is missing: {message}");
    }
    let events: Api<Event> = fixture.api();
    let of_d = ListParams::default().fields("involvedObject.name=d,reason=WaitingForSlots");
    let event = events.list(&of_d).await.unwrap().items.remove(0);
    // Both times have whole seconds, rounded down by the same clock.
    let (emitted, created) = (
        event.creation_timestamp().unwrap().0,
        d.creation_timestamp().unwrap().0,
    );
    let waited = emitted.duration_since(created).as_secs();
    assert!(waited >= 2, "the event was emitted after {waited} s");
    // A pod gets no event when only its queue position changes.
    fixture.terminate_pod("a").await;
    fixture.wait_for_granted("c").await;
    // A pod gets an event when the cause changes.
    fixture.edit_limit("gpu", json!({"mode": "Paused"})).await;
    fixture.wait_for_event("d", "LimitPaused").await;
    assert_eq!(fixture.get_events("d", "WaitingForSlots").await.len(), 1);
    // A pod that never waited long gets no event.
    let all = events
        .list(&ListParams::default().fields("involvedObject.name=a"))
        .await
        .unwrap();
    let ours = all
        .items
        .iter()
        .filter(|it| it.reporting_component.as_deref() == Some("sluice.dev/controller"));
    assert_eq!(ours.count(), 0, "{all:?}");
    fixture.edit_limit("gpu", json!({"mode": "Active"})).await;
    fixture.finish().await;
}

#[tokio::test]
async fn claim_status_reports_the_wait_reason() {
    let fixture = Fixture::with_limit("told-claim", "gpu", 1).await;
    fixture.claim("a").slots("gpu", 1).create().await;
    fixture.wait_for_claim_granted("a").await;
    fixture.claim("b").slots("gpu", 1).create().await;
    let message = fixture.wait_for_event("b", "WaitingForSlots").await;
    let has_status = async |reason: &str, message: &str| {
        let status = fixture.get_claim("b").await.status.unwrap_or_default();
        status.reason == reason && status.message == message
    };
    fixture
        .wait_for("the claim's status to match the event", async || {
            has_status("WaitingForSlots", &message).await
        })
        .await;
    fixture.edit_limit("gpu", json!({"mode": "Paused"})).await;
    let message = fixture.wait_for_event("b", "LimitPaused").await;
    fixture
        .wait_for("the claim to report that its limit is paused", async || {
            has_status("LimitPaused", &message).await
        })
        .await;
    fixture.edit_limit("gpu", json!({"mode": "Active"})).await;
    fixture.release_claim("a").await;
    let status = fixture.wait_for_claim_granted("b").await.status.unwrap();
    assert_eq!((status.reason.as_str(), status.message.as_str()), ("", ""));
    fixture.finish().await;
}

#[tokio::test]
async fn event_names_a_stuck_holder_and_the_description_of_a_claim() {
    let fixture = Fixture::with_limit("told-holders", "gpu", 2).await;
    let claim = fixture.claim("claim-z6tg").slots("gpu", 1);
    claim.with("holder", "nightly export").create().await;
    fixture.wait_for_claim_granted("claim-z6tg").await;
    fixture.create_granted_pod("web", "gpu").await;
    let mut web = serde_json::to_value(fixture.wait_for_running("web").await).unwrap();
    let mut container = web["status"]["containerStatuses"][0].take();
    container["state"] = json!({"waiting": {"reason": "CrashLoopBackOff"}});
    container["restartCount"] = 3.into();
    let crashed = Patch::Merge(json!({"status": {"containerStatuses": [container]}}));
    let (pods, params) = (fixture.pods(), PatchParams::default());
    pods.patch_status("web", &params, &crashed).await.unwrap();
    fixture.pod("waiter").slots("gpu").create().await;
    let message = fixture.wait_for_event("waiter", "WaitingForSlots").await;
    let holders = r#"held in this namespace by web (stuck: CrashLoopBackOff), "nightly export""#;
    let fix = format!("sluice why climit/gpu -n {}", fixture.namespace());
    let end = format!("{holders}; web is stuck: for the fix, run `{fix}`");
    assert!(message.ends_with(&end), "{message}");
    fixture.finish().await;
}

#[tokio::test]
async fn pod_with_the_longest_name_gets_events() {
    let fixture = Fixture::with_limit("told-long", "gpu", 0).await;
    let name = "a".repeat(253);
    fixture.pod(&name).slots("gpu").create().await;
    fixture.wait_for_event(&name, "ExceedsLimit").await;
    fixture.finish().await;
}

#[tokio::test]
async fn unchanged_cause_is_reported_once() {
    let fixture = Fixture::with_limit("told-once", "gpu", 1).await;
    fixture.create_granted_pod("a", "gpu").await;
    let b = fixture.pod("b").slots("gpu").create().await;
    fixture.wait_for_second_after(&b).await;
    // This timeout is longer than the controller's recheck interval, so its event serves as this test's clock.
    fixture
        .pod("clock")
        .slots("gpu")
        .annotation("sluice.dev/timeout", "15s")
        .create()
        .await;
    fixture.wait_for_event("clock", "SlotTimeout").await;
    assert_eq!(fixture.get_events("b", "WaitingForSlots").await.len(), 1);
    fixture.terminate_pod("a").await;
    fixture.wait_for_granted("b").await;
    let message = fixture.wait_for_event("b", "SlotsGranted").await;
    assert!(message.contains("the pod can be scheduled"), "{message}");
    fixture.finish().await;
}

#[tokio::test]
async fn kubectl_get_displays_usage_columns() {
    let fixture = Fixture::new("columns").await;
    fixture
        .apply(
            "apiVersion: sluice.dev/v1alpha1\nkind: ConcurrencyLimit\nmetadata: {name: gpu}\nspec: {slots: 3}\n---\n\
             apiVersion: sluice.dev/v1alpha1\nkind: ConcurrencyLimit\nmetadata: {name: tpu}\nspec: {perWorker: {podLabel: host}}\n---\n\
             apiVersion: sluice.dev/v1alpha1\nkind: Lock\nmetadata: {name: door}\nspec: {}\n",
        )
        .await;
    for index in 0..4 {
        fixture
            .pod(&format!("p{index}"))
            .slots("gpu=1")
            .locks("door:shared")
            .create()
            .await;
    }
    fixture
        .wait_for_limit("gpu", "full", |it| it.number("inUse") == 3)
        .await;
    fixture.pod("alone").locks("door").create().await;
    // The fourth pod requests the limit and the lock, and waits for the limit.
    let expected = "NAME SLOTS IN-USE WAITING MODE READY AGE PER-WORKER
        concurrencylimit.sluice.dev/gpu 3 3 1 Active True
        concurrencylimit.sluice.dev/tpu 1 0 0 Active True host
        NAME IN-USE WAITING MODE READY AGE
        lock.sluice.dev/door 3 1 Active True";
    let expected: Vec<&str> = expected.split_whitespace().collect();
    fixture
        .wait_for("the columns of both", async || {
            let output = fixture.run_kubectl("get climit,lock");
            let is_age = |word: &&str| {
                word.starts_with(|it: char| it.is_ascii_digit()) && word.ends_with('s')
            };
            let words = output.split_whitespace().filter(|it| !is_age(it));
            words.eq(expected.iter().copied())
        })
        .await;
    let all = fixture.run_kubectl("get sluice -o name");
    let names = [
        "concurrencylimit.sluice.dev/gpu",
        "concurrencylimit.sluice.dev/tpu",
        "lock.sluice.dev/door",
    ];
    assert_eq!(all.split_whitespace().collect::<Vec<_>>(), names);
    let held = fixture.get_limit("gpu").await;
    assert_eq!(held.true_condition_reason("Saturated"), Some("Full"));
    fixture.finish().await;
}

#[tokio::test]
async fn metrics_report_waiters_and_usage() {
    let fixture = Fixture::with_limit("metrics", "gpu", 1).await;
    for name in ["a", "b", "c"] {
        fixture.pod(name).slots("gpu").create().await;
    }
    fixture.wait_for_queue_length("gpu", 2).await;
    fixture.create_ready_lock("door").await;
    fixture.pod("inside").locks("door").create().await;
    let ns = fixture.namespace();
    let value = |metric: &str, kind: &str, name: &str| {
        let labels = format!("{{kind=\"{kind}\",namespace=\"{ns}\",name=\"{name}\"}}");
        fixture.controllers()[0].metric(&format!("{metric}{labels}"))
    };
    fixture
        .wait_for("metrics of the limit", async || {
            value("sluice_waiting", "limit", "gpu") == 2
                && value("sluice_slots_in_use", "limit", "gpu") == 1
                && value("sluice_slots_in_use", "lock", "door") == 1
        })
        .await;
    fixture.finish().await;
}

//! Tests that query commands report the actual state: counts, holders, the controller's queue order
//! and wait reasons.

use insta::assert_snapshot;
use serde_json::json;

use super::{column, output_json};
use crate::support::{Fixture, PodFacts as _, run_to_exit};

#[tokio::test]
async fn limits_and_locks_are_listed_with_usage() {
    let fixture = Fixture::with_limit("cli-limits", "gpu", 2).await;
    fixture.create_ready_lock("door").await;
    fixture.pod("a").slots("gpu=2").locks("door").create().await;
    fixture.wait_for_granted("a").await;
    fixture.pod("b").slots("gpu").create().await;
    fixture.wait_for_queue_length("gpu", 1).await;

    assert_snapshot!("limits", fixture.run_masked("limits"));
    let list = output_json(&fixture, "limits");
    assert_eq!(column(&list, "key"), ["gpu", "door"]);
    assert_eq!(column(&list, "inUse"), ["2", "1"]);
    assert_eq!(column(&list, "kind"), ["limit", "lock"]);
    assert_eq!(list["notes"], json!([]));
    let yaml = fixture.run_sluice("limits -o yaml");
    let read: serde_json::Value = serde_yaml::from_str(&yaml).unwrap();
    assert_eq!(read, list);

    let everywhere = fixture.run_sluice("limits -A");
    assert!(everywhere.starts_with("NAMESPACE"), "{everywhere}");
    let own = everywhere.matches(fixture.namespace());
    assert_eq!(own.count(), 2, "{everywhere}");

    assert_snapshot!("why_limit", fixture.run_masked("why climit/gpu"));

    let one = output_json(&fixture, "get gpu");
    assert_eq!(one["slots"], 2);
    assert_eq!(one["spec"]["order"], "Backfill");
    assert!(one["lastToken"].as_u64().unwrap() > 0);
    assert_snapshot!("get_lock", fixture.run_masked("get lock/door"));
    fixture.finish().await;
}

#[tokio::test]
async fn holders_are_listed_with_the_phases_of_their_pods() {
    let fixture = Fixture::with_limit("cli-holders", "gpu", 3).await;
    fixture.create_ready_lock("door").await;
    let a = fixture.pod("a").slots("gpu=2").locks("door:shared");
    a.create().await;
    fixture.wait_for_running("a").await;
    fixture.pod("b").slots("gpu").fits_no_node().create().await;
    let b = fixture.wait_for_granted("b").await;

    let list = output_json(&fixture, "holders gpu");
    assert_eq!(column(&list, "name"), ["a", "b"]);
    assert_eq!(column(&list, "slots"), ["2", "1"]);
    assert_eq!(column(&list, "phase"), ["Running", "Pending"]);
    assert_eq!(column(&list, "adopted"), ["false", "false"]);
    assert_eq!(list["items"][1]["uid"], b.id());
    assert_eq!(list["items"][1]["token"], b.token("gpu").unwrap());
    assert_snapshot!("lock_holders", fixture.run_masked("holders --lock door"));

    // A running pod that was created without a gate is counted, although its slots do not fit.
    fixture.pod("past").ungated().slots("gpu=3").create().await;
    fixture.wait_for_running("past").await;
    fixture.create_ready_limit("db", 1).await;
    let labelled = json!({"metadata": {"labels": {"sluice.dev/managed": "true"}}});
    fixture.patch_pod("past", labelled).await;
    fixture
        .wait_for_limit("gpu", "over-committed", |it| {
            it.true_condition_reason("OverCommitted").is_some()
        })
        .await;
    let list = output_json(&fixture, "holders gpu");
    assert!(column(&list, "name").contains(&"past".to_owned()), "{list}");
    assert_snapshot!("no_holders", fixture.run_masked("holders db"));
    fixture.finish().await;
}

#[tokio::test]
async fn queue_is_served_in_the_displayed_order() {
    let fixture = Fixture::new("cli-queue").await;
    let class = fixture.create_priority_class("urgent", 100).await;
    fixture.create_ready_limit("gpu", 1).await;
    fixture.create_granted_pod("holder", "gpu").await;
    for name in ["d", "c", "b"] {
        fixture.pod(name).slots("gpu").create().await;
    }
    let pod = |name| fixture.pod(name).slots("gpu");
    let last = pod("last").annotation("sluice.dev/priority", "-1");
    last.create().await;
    pod("first").priority_class(&class).create().await;
    fixture.pod("aside").slots("gpu, nowhere").create().await;
    pod("other").foreign_gate("x").create().await;
    // The other two wait for a limit that does not exist, and for another gate.
    fixture.wait_for_queue_length("gpu", 5).await;

    let list = output_json(&fixture, "queue gpu");
    let order = column(&list, "name");
    let reasons = column(&list, "reason");
    assert_eq!(order.len(), 7, "{list}");
    let position = |name: &str| order.iter().position(|it| it == name).unwrap();
    for (name, at, reason) in [
        ("first", 0, "WaitingForSlots"),
        ("aside", position("aside"), "LimitNotFound"),
        ("other", 6, "OtherGates"),
    ] {
        assert_eq!((order[at].as_str(), reasons[at].as_str()), (name, reason));
    }
    assert_eq!(column(&list, "position")[6], "null");
    let text = fixture.run_sluice("queue gpu");
    assert!(text.starts_with("POSITION   NAME"), "{text}");
    assert!(text.contains("LimitNotFound: limit"), "{text}");

    // The controller grants in the same order, one pod after the other.
    let mut holder = "holder".to_owned();
    let is_waiting = |it: &&String| !["aside", "other"].contains(&it.as_str());
    for next in order.iter().filter(is_waiting) {
        fixture.terminate_pod(&holder).await;
        fixture.wait_for_granted(next).await;
        fixture.wait_for_holders("gpu", [next.as_str()]).await;
        holder.clone_from(next);
    }
    fixture.create_ready_limit("nowhere", 1).await;
    fixture.terminate_pod(&holder).await;
    fixture.wait_for_granted("aside").await;
    fixture
        .remove_gates_except("other", &["sluice.dev/slots"])
        .await;
    fixture.terminate_pod("aside").await;
    fixture.wait_for_granted("other").await;
    assert_snapshot!("empty_queue", fixture.run_masked("queue gpu"));
    fixture.finish().await;
}

#[tokio::test]
async fn why_reports_wait_reasons_and_held_slots() {
    let fixture = Fixture::with_limit("cli-why", "gpu", 2).await;
    fixture.create_ready_limit("still", 1).await;
    fixture.edit_limit("still", json!({"mode": "Paused"})).await;
    fixture.create_family("build", 1).await;
    let holder = fixture.create_granted_pod("holder", "gpu=2").await;
    fixture.wait_for_second_after(&holder).await;
    let first = fixture.pod("first").slots("gpu").create().await;
    fixture.wait_for_second_after(&first).await;
    let why = |pod: &str| {
        let explanation = output_json(&fixture, &format!("why {pod}"));
        let text = |field: &str| explanation[field].as_str().unwrap().to_owned();
        (text("state"), text("reason"), text("message"))
    };
    let ns = fixture.namespace().to_owned();
    let full = format!(
        "limit {ns}/gpu is full; 2 of 2 slots are held, 1 ahead; held in this namespace by holder (2)"
    );
    let missing = format!("limit {ns}/nowhere does not exist");
    let no_worker = "the pod's label sluice.dev/worker is missing";
    for (name, slots, reason, expected) in [
        ("second", "gpu", "WaitingForSlots", full.as_str()),
        ("missing", "nowhere", "LimitNotFound", &missing),
        ("huge", "gpu=3", "ExceedsLimit", "raise spec.slots"),
        ("calm", "still", "LimitPaused", "is paused"),
        ("nobody", "build", "WorkerUnknown", no_worker),
        ("bad", "GPU", "BadAnnotation", "'G' is not allowed"),
    ] {
        fixture.pod(name).slots(slots).create().await;
        let (state, actual_reason, message) = why(name);
        assert_eq!(
            (state.as_str(), actual_reason.as_str()),
            ("Waiting", reason),
            "{message}"
        );
        assert!(message.contains(expected), "{message}");
        // The controller's event has the same reason.
        fixture.wait_for_event(name, reason).await;
    }
    let (state, _, message) = why("holder");
    assert_eq!(state, "Held");
    assert!(
        message.starts_with(&format!("it has held 2 slots of limit {ns}/gpu since ")),
        "{message}"
    );
    assert_snapshot!("why_pod", fixture.run_masked("why pod/second"));
    let plain = fixture.pod("plain").ungated().create().await;
    assert_eq!(plain.annotation("sluice.dev/slots"), None);
    assert_eq!(why("plain").0, "NotOurs");
    fixture.terminate_pod("holder").await;
    fixture.wait_for_succeeded("holder").await;
    fixture.wait_for_granted("first").await;
    assert_eq!(why("holder").0, "Ended");
    for stuck in ["missing", "huge", "calm", "nobody", "bad"] {
        fixture.delete_pod(stuck).await;
    }
    fixture.finish().await;
}

#[tokio::test]
async fn crds_match_the_repository_and_top_requires_a_terminal() {
    let fixture = Fixture::builder("cli-local").controllers(0).start().await;
    let directory = tempfile::tempdir().unwrap();
    let mut crds = fixture.bare_sluice_command("crds --output");
    run_to_exit(crds.arg(directory.path())).expect_success("crds");
    let written = std::fs::read_to_string(directory.path().join("locks.yaml")).unwrap();
    assert_eq!(
        written,
        crate::support::read_repository_file("crds/locks.yaml")
    );
    assert_snapshot!("top_without_terminal", fixture.run_masked("top"));
}

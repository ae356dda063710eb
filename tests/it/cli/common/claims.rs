//! Tests that the CLI lists and releases claims in the same way as pods.

use serde_json::Value;

use crate::cli::{column, output_json};
use crate::support::Fixture;

/// Creates a claim for one slot of a limit, as a client would.
async fn claim(fixture: &Fixture, name: &str, limit: &str) {
    let claim = fixture
        .claim(name)
        .slots(limit, 1)
        .with("ifMissing", "Wait");
    let claim = claim.with("leaseDurationSeconds", 300);
    claim.with("holder", "host-1: import").create().await;
}

async fn why(fixture: &Fixture, subject: &str, reason: &str) -> Value {
    let last = std::cell::RefCell::new(Value::Null);
    fixture
        .wait_for(&format!("{subject}: {reason}"), async || {
            let explanation = output_json(fixture, &format!("why {subject}"));
            let matches = explanation["reason"] == reason;
            last.replace(explanation);
            matches
        })
        .await;
    last.into_inner()
}

#[tokio::test]
async fn claim_waits_holds_and_is_released_by_an_operator() {
    let fixture = Fixture::new("cli-claims").await;
    let ns = fixture.namespace().to_owned();
    fixture.create_ready_limit("gpu", 1).await;
    let pod = fixture.pod("pod").slots("gpu").create().await;
    fixture.wait_for_running("pod").await;
    fixture.wait_for_second_after(&pod).await;
    claim(&fixture, "c", "gpu").await;
    claim(&fixture, "lost", "nowhere").await;

    let explanation = why(&fixture, "c", "WaitingForSlots").await;
    assert_eq!(explanation["kind"], "SlotClaim");
    assert_eq!(explanation["phase"], "Pending");
    assert_eq!(explanation["holder"], "host-1: import");
    assert!(
        explanation["message"]
            .as_str()
            .unwrap()
            .contains("held in this namespace by pod")
    );
    assert_eq!(explanation["limits"][0]["position"], 1);
    why(&fixture, "claim/lost", "LimitNotFound").await;
    let list = output_json(&fixture, "queue gpu");
    assert_eq!(column(&list, "name"), ["c"]);
    assert_eq!(column(&list, "kind"), ["SlotClaim"]);
    let text = fixture.run_sluice("queue gpu");
    assert!(
        text.contains("claim/c") && text.contains("host-1: import"),
        "{text}"
    );
    fixture.wait_for_queue_length("gpu", 1).await;
    assert_eq!(output_json(&fixture, "get gpu")["waiting"], 1);

    fixture.terminate_pod("pod").await;
    let explanation = why(&fixture, "sclaim/c", "SlotsGranted").await;
    assert_eq!(explanation["state"], "Held");
    let list = output_json(&fixture, "holders gpu");
    assert_eq!(column(&list, "kind"), ["SlotClaim"]);
    assert_eq!(column(&list, "phase"), ["Granted"]);
    assert_eq!(column(&list, "holder"), ["host-1: import"]);
    assert_eq!(output_json(&fixture, "get gpu")["inUse"], 1);

    let stdout =
        fixture.run_sluice("release gpu --holder claim/c --reason 'its host is gone' --force");
    assert!(
        stdout.contains(&format!("the slots of claim {ns}/c")) && stdout.contains("are free"),
        "{stdout}"
    );
    assert!(stdout.contains("the claim has not terminated"), "{stdout}");
    let note = fixture.wait_for_event("gpu", "ReleaseRequested").await;
    assert!(note.contains("its host is gone"), "{note}");
    fixture.wait_for_holders("gpu", []).await;
    let explanation = why(&fixture, "claim/c", "ReleasedByOperator").await;
    assert_eq!(explanation["state"], "Ended");

    claim(&fixture, "d", "gpu").await;
    why(&fixture, "d", "SlotsGranted").await;
    let stdout = fixture.run_sluice("release --claim d");
    assert!(
        stdout.contains("released, and its slots are free"),
        "{stdout}"
    );
    fixture.wait_for_holders("gpu", []).await;
    let stderr = fixture.assert_sluice_fails("release --claim claim/d");
    assert!(stderr.contains("does not exist"), "{stderr}");
    fixture.finish().await;
}

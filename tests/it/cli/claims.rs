//! Tests that the CLI lists and releases claims in the same way as pods.

use serde_json::Value;

use super::{column, json as shown};
use crate::support::Fixture;

/// A claim of one slot of a limit, as a process would write it.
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
        .eventually(&format!("{subject}: {reason}"), async || {
            let answer = shown(fixture, &format!("why {subject}"));
            let is = answer["reason"] == reason;
            last.replace(answer);
            is
        })
        .await;
    last.into_inner()
}

#[tokio::test]
async fn a_claim_waits_holds_and_is_released_by_an_operator() {
    let fixture = Fixture::new("cli-claims").await;
    let ns = fixture.namespace().to_owned();
    fixture.limit("gpu", 1).await;
    let pod = fixture.pod("pod").slots("gpu").create().await;
    fixture.running("pod").await;
    fixture.a_second_after(&pod).await;
    claim(&fixture, "c", "gpu").await;
    claim(&fixture, "lost", "nowhere").await;

    let answer = why(&fixture, "c", "WaitingForSlots").await;
    assert_eq!(answer["kind"], "SlotClaim");
    assert_eq!(answer["phase"], "Pending");
    assert_eq!(answer["holder"], "host-1: import");
    assert!(
        answer["message"]
            .as_str()
            .unwrap()
            .contains("held in this namespace by pod")
    );
    assert_eq!(answer["limits"][0]["position"], 1);
    why(&fixture, "claim/lost", "LimitNotFound").await;
    let list = shown(&fixture, "queue gpu");
    assert_eq!(column(&list, "name"), ["c"]);
    assert_eq!(column(&list, "kind"), ["SlotClaim"]);
    let text = fixture.sluice("queue gpu");
    assert!(
        text.contains("claim/c") && text.contains("host-1: import"),
        "{text}"
    );
    fixture.waiting("gpu", 1).await;
    assert_eq!(shown(&fixture, "get gpu")["waiting"], 1);

    fixture.end("pod").await;
    let answer = why(&fixture, "sclaim/c", "SlotsGranted").await;
    assert_eq!(answer["state"], "Held");
    let list = shown(&fixture, "holders gpu");
    assert_eq!(column(&list, "kind"), ["SlotClaim"]);
    assert_eq!(column(&list, "phase"), ["Granted"]);
    assert_eq!(column(&list, "holder"), ["host-1: import"]);
    assert_eq!(shown(&fixture, "get gpu")["inUse"], 1);

    let said = fixture.sluice("release gpu --holder claim/c --reason 'its host is gone' --force");
    assert!(
        said.contains(&format!("the slots of claim {ns}/c")) && said.contains("are free"),
        "{said}"
    );
    assert!(said.contains("the claim has not terminated"), "{said}");
    let note = fixture.event("gpu", "ReleaseRequested").await;
    assert!(note.contains("its host is gone"), "{note}");
    fixture.holders("gpu", []).await;
    let answer = why(&fixture, "claim/c", "ReleasedByOperator").await;
    assert_eq!(answer["state"], "Ended");

    claim(&fixture, "d", "gpu").await;
    why(&fixture, "d", "SlotsGranted").await;
    let said = fixture.sluice("release --claim d");
    assert!(said.contains("released, and its slots are free"), "{said}");
    fixture.holders("gpu", []).await;
    let told = fixture.sluice_fails("release --claim claim/d");
    assert!(told.contains("does not exist"), "{told}");
    fixture.finish().await;
}

//! Tests that the CLI lists and releases claims in the same way as pods.

use serde_json::Value;

use super::{column, json as shown};
use crate::support::World;

/// A claim of one slot of a limit, as a process would write it.
async fn claim(world: &World, name: &str, limit: &str) {
    let claim = world.claim(name).slots(limit, 1).with("ifMissing", "Wait");
    let claim = claim.with("leaseDurationSeconds", 300);
    claim.with("holder", "host-1: import").create().await;
}

async fn why(world: &World, subject: &str, reason: &str) -> Value {
    let last = std::cell::RefCell::new(Value::Null);
    world
        .eventually(&format!("{subject}: {reason}"), async || {
            let answer = shown(world, &format!("why {subject}"));
            let is = answer["reason"] == reason;
            last.replace(answer);
            is
        })
        .await;
    last.into_inner()
}

#[tokio::test]
async fn a_claim_waits_holds_and_is_released_by_an_operator() {
    let world = World::new("cli-claims").await;
    let ns = world.namespace().to_owned();
    world.limit("gpu", 1).await;
    let pod = world.pod("pod").slots("gpu").create().await;
    world.running("pod").await;
    world.a_second_after(&pod).await;
    claim(&world, "c", "gpu").await;
    claim(&world, "lost", "nowhere").await;

    let answer = why(&world, "c", "WaitingForSlots").await;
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
    why(&world, "claim/lost", "LimitNotFound").await;
    let list = shown(&world, "queue gpu");
    assert_eq!(column(&list, "name"), ["c"]);
    assert_eq!(column(&list, "kind"), ["SlotClaim"]);
    let text = world.sluice("queue gpu");
    assert!(
        text.contains("claim/c") && text.contains("host-1: import"),
        "{text}"
    );
    world.waiting("gpu", 1).await;
    assert_eq!(shown(&world, "get gpu")["waiting"], 1);

    world.end("pod").await;
    let answer = why(&world, "sclaim/c", "SlotsGranted").await;
    assert_eq!(answer["state"], "Held");
    let list = shown(&world, "holders gpu");
    assert_eq!(column(&list, "kind"), ["SlotClaim"]);
    assert_eq!(column(&list, "phase"), ["Granted"]);
    assert_eq!(column(&list, "holder"), ["host-1: import"]);
    assert_eq!(shown(&world, "get gpu")["inUse"], 1);

    let said = world.sluice("release gpu --holder claim/c --reason 'its host is gone' --force");
    assert!(
        said.contains(&format!("the slots of claim {ns}/c")) && said.contains("are free"),
        "{said}"
    );
    assert!(said.contains("the claim has not terminated"), "{said}");
    let note = world.event("gpu", "ReleaseRequested").await;
    assert!(note.contains("its host is gone"), "{note}");
    world.holders("gpu", []).await;
    let answer = why(&world, "claim/c", "ReleasedByOperator").await;
    assert_eq!(answer["state"], "Ended");

    claim(&world, "d", "gpu").await;
    why(&world, "d", "SlotsGranted").await;
    let said = world.sluice("release --claim d");
    assert!(said.contains("released, and its slots are free"), "{said}");
    world.holders("gpu", []).await;
    let told = world.sluice_fails("release --claim claim/d");
    assert!(told.contains("does not exist"), "{told}");
    world.finish().await;
}

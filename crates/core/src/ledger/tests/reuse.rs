//! Tests for clients that reuse a claim for successive acquisitions and release it when it is
//! recalled.

use crate::testing::claim_helpers::{phase, release};
use crate::testing::harness::Harness;
use crate::testing::helpers::create;
use crate::testing::helpers::{edit, harness, is_gate_open, status};
use crate::testing::server::limit;
use crate::testing::{claim, limit_spec, pod};
use crate::*;

/// Creates a reusable claim.
fn create_reusable(harness: &mut Harness, program: &str, name: &str, slots: &str) -> Uid {
    let mut view = claim(name, slots);
    view.claim.as_mut().unwrap().reuse = Some(Reuse::new(program.into(), ReusePurpose::Hold));
    create(harness, view)
}

fn is_recalled(harness: &Harness, uid: &Uid) -> bool {
    let view = harness.server.pods.get(uid);
    let reuse = view.and_then(|view| view.claim.as_ref()?.reuse.as_ref());
    reuse.is_some_and(|reuse| reuse.usable() < reuse.copies)
}

fn recalled(harness: &Harness) -> Vec<String> {
    let pods = harness.server.pods.values();
    let matching = pods.filter(|view| is_recalled(harness, &view.uid));
    matching.map(|view| view.name.to_string()).collect()
}

/// Advances time while clients release their recalled claims.
fn run(harness: &mut Harness, milliseconds: u64) {
    for _ in 0..milliseconds / 20 {
        harness.advance_ms(20);
        harness.drain();
        let uids: Vec<Uid> = harness.server.pods.keys().cloned().collect();
        for uid in uids {
            if is_recalled(harness, &uid) {
                release(harness, &uid);
            }
        }
        harness.drain();
    }
}

/// Returns the number of granted claims per client.
fn shares(harness: &Harness) -> Vec<(String, usize)> {
    let mut shares = std::collections::BTreeMap::new();
    for view in harness.server.pods.values() {
        let claim = view
            .claim
            .as_ref()
            .filter(|it| it.phase == ClaimPhase::Granted);
        if let Some(reuse) = claim.and_then(|claim| claim.reuse.as_ref()) {
            *shares.entry(reuse.program.to_string()).or_default() += 1;
        }
    }
    shares.into_iter().collect()
}

#[test]
fn claims_are_recalled_only_for_waiting_requests() {
    let mut harness = harness(&[("api", 3)]);
    for name in ["a1", "a2", "a3"] {
        create_reusable(&mut harness, "a", name, "api=1");
    }
    harness.settle_seconds(1);
    assert_eq!(recalled(&harness), [""; 0], "no request is waiting");
    let waits = create(&mut harness, pod("pod", "api=1"));
    harness.drain();
    assert_eq!(recalled(&harness), ["a1"]);
    assert!(!is_gate_open(&harness, &waits), "the claim is still in use");
    run(&mut harness, 100);
    assert!(is_gate_open(&harness, &waits));
    harness.settle_seconds(10);
    assert_eq!(recalled(&harness), [""; 0], "no request is still waiting");
    assert_eq!(shares(&harness), [("a".to_owned(), 2)]);
}

#[test]
fn request_without_slots_precedes_a_client_with_some() {
    let mut harness = harness(&[("api", 2)]);
    for name in ["a1", "a2", "a3", "a4"] {
        create_reusable(&mut harness, "a", name, "api=1");
    }
    harness.settle_seconds(1);
    let waits = create(&mut harness, pod("pod", "api=1"));
    run(&mut harness, 100);
    assert!(is_gate_open(&harness, &waits));
    assert_eq!(shares(&harness), [("a".to_owned(), 1)]);
}

#[test]
fn client_shares_converge_and_stay_stable_for_a_quantum() {
    let mut harness = harness(&[("api", 6)]);
    for program in ["a", "b", "c"] {
        for number in 0..6 {
            create_reusable(
                &mut harness,
                program,
                &format!("{program}{number}"),
                "api=1",
            );
        }
        run(&mut harness, 200);
    }
    run(&mut harness, 600);
    let even = ["a", "b", "c"].map(|program| (program.to_owned(), 2));
    assert_eq!(shares(&harness), even);
    let before = harness.server.log.len();
    run(&mut harness, 700);
    let moved = harness.server.log.len() - before;
    assert!(moved <= 2, "{moved} writes although shares are even");
}

#[test]
fn clients_alternate_on_a_single_slot() {
    let mut harness = harness(&[("api", 1)]);
    create_reusable(&mut harness, "a", "a1", "api=1");
    harness.settle_seconds(1);
    create_reusable(&mut harness, "b", "b1", "api=1");
    run(&mut harness, 60);
    assert_eq!(
        shares(&harness),
        [("b".to_owned(), 1)],
        "a's time slice is over"
    );
    create_reusable(&mut harness, "a", "a2", "api=1");
    harness.drain();
    assert_eq!(
        recalled(&harness),
        [""; 0],
        "b's time slice has just started"
    );
    run(&mut harness, 200);
    assert_eq!(shares(&harness), [("a".to_owned(), 1)]);
}

#[test]
fn any_change_to_a_limit_recalls_its_pooled_claims() {
    let changes: [fn(&mut Harness); 6] = [
        |harness| edit(harness, "api", |spec| spec.capacity = 2),
        |harness| edit(harness, "api", |spec| spec.capacity = 9),
        |harness| edit(harness, "api", |spec| spec.mode = Mode::Paused),
        |harness| edit(harness, "api", |spec| spec.order = Order::Strict),
        |harness| drop(harness.server.delete_limit(&limit("api"))),
        // A new leader does not know the revision for which a claim was granted.
        |harness| harness.crash(0),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut harness = harness(&[("api", 3), ("other", 1)]);
        for name in ["a1", "a2", "b1"] {
            create_reusable(&mut harness, &name[..1], name, "api=1");
        }
        harness.settle_seconds(1);
        edit(&mut harness, "other", |spec| spec.capacity = 2);
        harness.drain();
        assert_eq!(recalled(&harness), [""; 0]);
        change(&mut harness);
        harness.drain();
        assert_eq!(recalled(&harness), ["a1", "a2", "b1"], "change {index}");
    }
}

#[test]
fn request_blocked_for_a_quantum_recalls_all_pooled_claims() {
    let mut harness = harness(&[("api", 3)]);
    for name in ["a1", "a2", "a3"] {
        create_reusable(&mut harness, "a", name, "api=1");
    }
    harness.settle_seconds(3);
    // No early recall takes slots from the client that is waiting.
    create_reusable(&mut harness, "a", "large", "api=2");
    harness.settle_seconds(1);
    assert_eq!(recalled(&harness), [""; 0]);
    harness.settle_seconds(2);
    assert_eq!(recalled(&harness), ["a1", "a2", "a3"]);
}

#[test]
fn each_acquisition_has_a_distinct_token() {
    let mut harness = harness(&[("api", 2)]);
    let before = status(&harness, "api").last_token;
    let one = create_reusable(&mut harness, "a", "a1", "api=1");
    let two = create(&mut harness, claim("b1", "api=1"));
    harness.settle_seconds(1);
    let status = status(&harness, "api");
    let lease = |uid: &Uid| status.leases.iter().find(|it| it.uid == *uid).unwrap();
    let (one, two) = (lease(&one), lease(&two));
    assert!(one.uses >= bounds::USES_MIN && two.uses == 1);
    assert!(two.token > one.token);
    assert!(one.token.0 - u64::from(one.uses) >= before.0);
    assert_eq!(status.last_token, two.token);
}

#[test]
fn tokens_increase_after_another_controller_recounts_a_recreated_limit() {
    let mut harness = harness(&[("api", 1)]);
    harness.settle_seconds(100);
    // This pod keeps the limit in the controllers' memory.
    create(&mut harness, pod("waits", "api=1, missing=1"));
    let early = create(&mut harness, pod("early", "api=1"));
    harness.settle_seconds(1);
    let token = |harness: &Harness, uid: &Uid| {
        let mut entries = status(harness, "api").entries();
        entries.find(|it| it.uid == *uid).unwrap().token
    };
    let before = token(&harness, &early);
    harness.server.delete_pod(&early);
    harness.server.delete_limit(&limit("api"));
    let suspended = harness.controllers.pop().unwrap();
    let other = harness.start();
    harness.controllers.push(other);
    // The new controller lists all requests for `db`. Later limits reuse that list and cost a
    // single write each.
    harness.server.create_limit(limit("db"), limit_spec(1));
    harness.settle_seconds(1);
    harness.server.create_limit(limit("api"), limit_spec(1));
    harness.settle_seconds(1);
    harness.controllers.clear();
    harness.wake(suspended);
    let late = create_reusable(&mut harness, "a", "a1", "api=1");
    harness.settle_seconds(1);
    assert!(token(&harness, &late) > before);
}

#[test]
fn slot_is_not_recalled_early_while_another_limit_is_full() {
    let mut harness = harness(&[("api", 1), ("db", 1)]);
    create_reusable(&mut harness, "a", "a1", "api=1");
    let other = create(&mut harness, claim("other", "db=1"));
    harness.settle_seconds(1);
    let both = create(&mut harness, pod("both", "api=1, db=1"));
    harness.settle_seconds(1);
    assert_eq!(recalled(&harness), [""; 0]);
    release(&mut harness, &other);
    run(&mut harness, 100);
    assert!(is_gate_open(&harness, &both));
}

#[test]
fn zero_timeout_request_waits_briefly_for_a_pooled_slot() {
    // The recall takes this many milliseconds. The client releases after the second delay, or never.
    for (recall, delay) in [
        (0, None),
        (0, Some(0)),
        (0, Some(3_000)),
        (3_000, Some(0)),
        (3_000, Some(3_000)),
    ] {
        let mut harness = harness(&[("api", 1)]);
        create_reusable(&mut harness, "a", "a1", "api=1");
        harness.settle_seconds(1);
        let mut view = claim("once", "api=1");
        if let Ok(wants) = &mut view.parsed {
            (wants.timeout, wants.fail_on_timeout) = (Some(Span(0)), true);
        }
        let once = create(&mut harness, view);
        assert!(harness.step(), "the controller observes the request");
        for _ in 0..recall / 20 {
            harness.advance_ms(20);
        }
        for _ in 0..delay.unwrap_or(3_600) / 20 {
            harness.advance_ms(20);
            harness.drain();
        }
        run(&mut harness, 100);
        let expected = match delay {
            Some(_) => ClaimPhase::Granted,
            None => ClaimPhase::TimedOut,
        };
        assert_eq!(phase(&harness, &once), Some(expected), "{recall} {delay:?}");
    }
}

#[test]
fn higher_priority_claim_is_recalled_unless_its_client_is_waiting() {
    for (has_more_to_do, expected) in [(false, &["a1"][..]), (true, &[])] {
        let mut harness = harness(&[("api", 1)]);
        create_reusable(&mut harness, "a", "a1", "api=1");
        harness.settle_seconds(1);
        if has_more_to_do {
            create_reusable(&mut harness, "a", "a2", "api=1");
        }
        let mut batch = pod("batch", "api=1");
        batch.priority = -10;
        create(&mut harness, batch);
        harness.settle_seconds(1);
        assert_eq!(recalled(&harness), expected);
    }
}

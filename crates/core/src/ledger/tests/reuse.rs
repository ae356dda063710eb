//! Tests for clients that reuse a claim for successive acquisitions and release it when it is
//! recalled.

use crate::testing::claim_helpers::{phase, release};
use crate::testing::helpers::create;
use crate::testing::helpers::{edit, is_gate_open, status, world};
use crate::testing::server::limit;
use crate::testing::world::World;
use crate::testing::{claim, limit_spec, pod};
use crate::*;

/// Creates a reusable claim.
fn create_reusable(world: &mut World, program: &str, name: &str, slots: &str) -> Uid {
    let mut view = claim(name, slots);
    view.claim.as_mut().unwrap().reuse = Some(Reuse::new(program.into(), ReusePurpose::Hold));
    create(world, view)
}

fn is_recalled(world: &World, uid: &Uid) -> bool {
    let view = world.server.pods.get(uid);
    let reuse = view.and_then(|view| view.claim.as_ref()?.reuse.as_ref());
    reuse.is_some_and(|reuse| reuse.usable() < reuse.copies)
}

fn recalled(world: &World) -> Vec<String> {
    let pods = world.server.pods.values();
    let matching = pods.filter(|view| is_recalled(world, &view.uid));
    matching.map(|view| view.name.to_string()).collect()
}

/// Advances time while clients release their recalled claims.
fn run(world: &mut World, milliseconds: u64) {
    for _ in 0..milliseconds / 20 {
        world.advance(20);
        world.drain();
        let uids: Vec<Uid> = world.server.pods.keys().cloned().collect();
        for uid in uids {
            if is_recalled(world, &uid) {
                release(world, &uid);
            }
        }
        world.drain();
    }
}

/// Returns the number of granted claims per client.
fn shares(world: &World) -> Vec<(String, usize)> {
    let mut shares = std::collections::BTreeMap::new();
    for view in world.server.pods.values() {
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
fn a_program_is_asked_only_for_slots_that_other_requests_wait_for() {
    let mut world = world(&[("api", 3)]);
    for name in ["a1", "a2", "a3"] {
        create_reusable(&mut world, "a", name, "api=1");
    }
    world.settle(1);
    assert_eq!(recalled(&world), [""; 0], "no request is waiting");
    let waits = create(&mut world, pod("pod", "api=1"));
    world.drain();
    assert_eq!(recalled(&world), ["a1"]);
    assert!(!is_gate_open(&world, &waits), "the claim is still in use");
    run(&mut world, 100);
    assert!(is_gate_open(&world, &waits));
    world.settle(10);
    assert_eq!(recalled(&world), [""; 0], "no request is still waiting");
    assert_eq!(shares(&world), [("a".to_owned(), 2)]);
}

#[test]
fn a_program_without_slots_goes_before_one_that_wants_more() {
    let mut world = world(&[("api", 2)]);
    for name in ["a1", "a2", "a3", "a4"] {
        create_reusable(&mut world, "a", name, "api=1");
    }
    world.settle(1);
    let waits = create(&mut world, pod("pod", "api=1"));
    run(&mut world, 100);
    assert!(is_gate_open(&world, &waits));
    assert_eq!(shares(&world), [("a".to_owned(), 1)]);
}

#[test]
fn shares_of_programs_even_out_and_then_nothing_moves() {
    let mut world = world(&[("api", 6)]);
    for program in ["a", "b", "c"] {
        for number in 0..6 {
            create_reusable(&mut world, program, &format!("{program}{number}"), "api=1");
        }
        run(&mut world, 200);
    }
    run(&mut world, 2_000);
    let even = ["a", "b", "c"].map(|program| (program.to_owned(), 2));
    assert_eq!(shares(&world), even);
    let before = world.server.log.len();
    run(&mut world, 3_000);
    let moved = world.server.log.len() - before;
    assert!(moved <= 2, "{moved} writes although shares are even");
}

#[test]
fn programs_take_turns_where_there_is_one_slot() {
    let mut world = world(&[("api", 1)]);
    create_reusable(&mut world, "a", "a1", "api=1");
    world.settle(1);
    create_reusable(&mut world, "b", "b1", "api=1");
    run(&mut world, 60);
    assert_eq!(
        shares(&world),
        [("b".to_owned(), 1)],
        "a's time slice is over"
    );
    create_reusable(&mut world, "a", "a2", "api=1");
    world.drain();
    assert_eq!(recalled(&world), [""; 0], "b's time slice has just started");
    run(&mut world, 200);
    assert_eq!(shares(&world), [("a".to_owned(), 1)]);
}

#[test]
fn a_limit_that_is_paused_or_shrunk_takes_back_what_it_would_not_grant() {
    let mut world = world(&[("api", 3)]);
    for name in ["a1", "a2", "a3"] {
        create_reusable(&mut world, "a", name, "api=1");
    }
    world.settle(1);
    edit(&mut world, "api", |spec| spec.capacity = 2);
    world.drain();
    assert_eq!(recalled(&world).len(), 1);
    edit(&mut world, "api", |spec| spec.mode = Mode::Paused);
    world.drain();
    // The controller first recalls one claim, which notifies the client. If the client does not
    // react, it recalls all of them.
    assert_eq!(recalled(&world).len(), 1);
    world.settle(2);
    assert_eq!(recalled(&world).len(), 3);
}

#[test]
fn a_program_learns_from_one_claim_that_a_limit_is_paused() {
    let mut world = world(&[("api", 9)]);
    for number in 0..3 {
        for program in ["a", "b", "c"] {
            create_reusable(&mut world, program, &format!("{program}{number}"), "api=1");
        }
    }
    world.settle(1);
    edit(&mut world, "api", |spec| spec.mode = Mode::Paused);
    world.drain();
    assert_eq!(recalled(&world), ["a0", "b0", "c0"]);
}

#[test]
fn each_acquisition_has_a_token_of_its_own() {
    let mut world = world(&[("api", 2)]);
    let before = status(&world, "api").last_token;
    let one = create_reusable(&mut world, "a", "a1", "api=1");
    let two = create(&mut world, claim("b1", "api=1"));
    world.settle(1);
    let status = status(&world, "api");
    let lease = |uid: &Uid| status.leases.iter().find(|it| it.uid == *uid).unwrap();
    let (one, two) = (lease(&one), lease(&two));
    assert!(one.uses >= bounds::USES_MIN && two.uses == 1);
    assert!(two.token > one.token);
    assert!(one.token.0 - u64::from(one.uses) >= before.0);
    assert_eq!(status.last_token, two.token);
}

#[test]
fn tokens_grow_when_another_controller_has_recounted_a_recreated_limit() {
    let mut world = world(&[("api", 1)]);
    world.settle(100);
    // This pod keeps the limit in the controllers' memory.
    create(&mut world, pod("waits", "api=1, missing=1"));
    let early = create(&mut world, pod("early", "api=1"));
    world.settle(1);
    let token = |world: &World, uid: &Uid| {
        let mut entries = status(world, "api").entries();
        entries.find(|it| it.uid == *uid).unwrap().token
    };
    let before = token(&world, &early);
    world.server.delete_pod(&early);
    world.server.delete_limit(&limit("api"));
    let asleep = world.controllers.pop().unwrap();
    let other = world.start();
    world.controllers.push(other);
    // The new controller lists all requests for `db`. Later limits reuse that list and cost a
    // single write each.
    world.server.create_limit(limit("db"), limit_spec(1));
    world.settle(1);
    world.server.create_limit(limit("api"), limit_spec(1));
    world.settle(1);
    world.controllers.clear();
    world.wake(asleep);
    let late = create_reusable(&mut world, "a", "a1", "api=1");
    world.settle(1);
    assert!(token(&world, &late) > before);
}

#[test]
fn a_slot_of_one_limit_is_not_asked_for_while_another_one_stays_full() {
    let mut world = world(&[("api", 1), ("db", 1)]);
    create_reusable(&mut world, "a", "a1", "api=1");
    let other = create(&mut world, claim("other", "db=1"));
    world.settle(1);
    let both = create(&mut world, pod("both", "api=1, db=1"));
    world.settle(2);
    assert_eq!(recalled(&world), [""; 0]);
    release(&mut world, &other);
    run(&mut world, 100);
    assert!(is_gate_open(&world, &both));
}

#[test]
fn a_request_with_a_timeout_of_zero_waits_briefly_for_a_reused_slot() {
    // The client releases the recalled claim after this many milliseconds, or never.
    for delay in [None, Some(0), Some(800)] {
        let mut world = world(&[("api", 1)]);
        create_reusable(&mut world, "a", "a1", "api=1");
        world.settle(1);
        let mut view = claim("once", "api=1");
        if let Ask::Wants(wants) = &mut view.ask {
            (wants.timeout, wants.fail_on_timeout) = (Some(Span(0)), true);
        }
        let once = create(&mut world, view);
        for _ in 0..delay.unwrap_or(1400) / 20 {
            world.advance(20);
            world.drain();
        }
        run(&mut world, 100);
        let expected = match delay {
            Some(_) => ClaimPhase::Granted,
            None => ClaimPhase::TimedOut,
        };
        assert_eq!(phase(&world, &once), Some(expected), "{delay:?}");
    }
}

#[test]
fn a_claim_of_a_higher_priority_is_recalled_unless_such_a_request_is_waiting() {
    for (has_more_to_do, expected) in [(false, &["a1"][..]), (true, &[])] {
        let mut world = world(&[("api", 1)]);
        create_reusable(&mut world, "a", "a1", "api=1");
        world.settle(1);
        if has_more_to_do {
            create_reusable(&mut world, "a", "a2", "api=1");
        }
        let mut batch = pod("batch", "api=1");
        batch.priority = -10;
        create(&mut world, batch);
        world.settle(1);
        assert_eq!(recalled(&world), expected);
    }
}

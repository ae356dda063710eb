//! Tests for the grant rate, and how releases, failovers, lost responses and edits affect it.

use super::*;

#[test]
fn a_burst_and_then_exactly_the_rate() {
    let mut world = world(10, decay(2, 1));
    for number in 0..120 {
        submit(&mut world, rate_pod(&format!("p{number:03}"), "api=1", ""));
    }
    assert_eq!(opened(&world), 10);
    for half in 1..=80 {
        run_for(&mut world, 490);
        assert_eq!(opened(&world), 9 + half, "a moment before {half} halves");
        run_for(&mut world, 10);
        assert_eq!(opened(&world), 10 + half, "after {half} halves");
    }
}

/// With 10 slots at 2/s and one attempt every 0.45 s, Prefect grants only 50 of 89 attempts.
#[test]
fn tries_that_come_slower_than_the_rate_are_all_granted() {
    let mut world = world(10, decay(2, 1));
    for number in 0..89 {
        submit(&mut world, rate_pod(&format!("p{number}"), "api=1", ""));
        let view = &world.server.pods[&uid(&format!("p{number}"))];
        assert!(view.is_gate_open(), "attempt {number}");
        run_for(&mut world, 450);
    }
}

/// In Prefect, releasing 4 slots also freed the slots of two other holders.
#[test]
fn a_release_gives_back_its_own_slots_once_and_in_time() {
    let mut world = world(10, decay(1, 10));
    submit(&mut world, pod("four", "api=4"));
    submit(&mut world, pod("three", "api=3"));
    submit(&mut world, pod("two", "api=2"));
    // Held slots never drain.
    run_for(&mut world, 60_000);
    assert_eq!((status(&world).in_use, status(&world).level), (9, None));
    terminate(&mut world, "four");
    let after = status(&world);
    assert_eq!(after.in_use, 5, "the other holders keep their slots");
    assert_eq!(after.level.map(Level::slots), Some(4));
    submit(&mut world, rate_pod("next", "api=2", ""));
    run_for(&mut world, 9_980);
    assert_eq!(
        opened(&world),
        3,
        "one slot was free, the second is not refilled yet"
    );
    run_for(&mut world, 20);
    assert_eq!(opened(&world), 4);
    // 4 + 2 taken and 1 refilled, then exactly one more every ten seconds.
    run_for(&mut world, 50_000);
    assert_eq!(parts(&world), 0);
    assert_eq!(status(&world).in_use, 5);
}

#[test]
fn a_take_that_was_never_told_is_given_back_immediately() {
    let mut world = world(5, decay(1, 60));
    world.denied = vec![PatchKind::OpenGate];
    submit(&mut world, rate_pod("refused", "api=5", ""));
    assert_eq!(
        status(&world).units(),
        5,
        "it is taken while the gate is being opened"
    );
    run_for(&mut world, 2_000);
    world.denied.clear();
    submit(&mut world, rate_pod("next", "api=5", ""));
    run_for(&mut world, 2_000);
    assert!(!world.server.pods[&uid("refused")].is_gate_open());
    assert!(world.server.pods[&uid("next")].is_gate_open());
    assert_eq!(
        taken_and_used(&world).1,
        Some(5),
        "only the second take counts"
    );
}

#[test]
fn a_request_that_is_deleted_while_waiting_has_used_nothing() {
    let mut world = world(5, decay(1, 60));
    world.denied = vec![PatchKind::OpenGate];
    submit(&mut world, rate_pod("gone", "api=5", ""));
    world.server.delete_pod(&uid("gone"));
    world.denied.clear();
    world.drain();
    run_for(&mut world, 1_000);
    assert_eq!(taken_and_used(&world), (0, None));
}

#[test]
fn a_new_leader_does_not_allow_a_second_burst() {
    let mut world = world(10, decay(2, 1));
    for number in 0..40 {
        submit(&mut world, rate_pod(&format!("p{number:02}"), "api=1", ""));
    }
    assert_eq!(opened(&world), 10);
    // There is no leader for a minute, and the refill during that time is lost.
    world.tick += 60_000;
    world.crash(0);
    world.drain();
    assert_eq!(opened(&world), 10);
    run_for(&mut world, 5_000);
    assert_eq!(opened(&world), 20);
    // If the new leader starts immediately, almost no refill is lost.
    world.crash(0);
    world.drain();
    run_for(&mut world, 5_000);
    assert!((29..=30).contains(&opened(&world)), "{}", opened(&world));
}

#[test]
fn a_level_that_has_fallen_to_zero_is_written() {
    let mut world = world(10, decay(10, 1));
    submit(&mut world, rate_pod("a", "api=10", ""));
    assert!(status(&world).level.is_some());
    let written = |world: &World| world.server.limits[&limit("api")].version;
    let version = written(&world);
    run_for(&mut world, 4_000);
    assert_eq!(written(&world), version, "draining alone causes no write");
    run_for(&mut world, 3_000);
    assert_eq!(status(&world).level, None);
    let version = written(&world);
    run_for(&mut world, 60_000);
    assert_eq!(written(&world), version, "once");
}

/// `kubectl get` can only display what was written.
#[test]
fn people_see_slots_come_back_in_a_few_steps() {
    let mut world = world(100, decay(1, 1));
    submit(&mut world, rate_pod("a", "api=100", ""));
    world.settle(6);
    let version = |world: &World| world.server.limits[&limit("api")].version;
    let (mut writes, mut last) = (0, version(&world));
    for _ in 0..110 {
        run_for(&mut world, 1_000);
        writes += usize::from(version(&world) != last);
        last = version(&world);
        let ledger = &world.controllers[0].ledger;
        let now = ledger.limits().next().unwrap().in_use;
        let shown = i64::try_from(status(&world).taken.unwrap()).unwrap();
        assert!((now..=now + 11).contains(&shown), "{shown} for {now}");
        assert_eq!(status(&world).in_use, 0, "nothing is held");
    }
    assert_eq!(status(&world).taken, Some(0));
    assert!((9..=11).contains(&writes), "{writes}");
}

#[test]
fn a_lost_answer_neither_loses_nor_doubles_a_take() {
    for lost in 0..4 {
        let mut world = world(10, decay(1, 3600));
        world.server.put_pod(rate_pod("a", "api=3", ""));
        let mut writes = 0;
        // Lose each response once: for the write of the take, the patch that opens the gate, and
        // the write that adds the take to the level.
        for _ in 0..400 {
            let before = world.server.log.len();
            world.lose_next = writes == lost;
            if !world.step() {
                world.advance(200);
            }
            writes += world.server.log.len() - before;
        }
        world.lose_next = false;
        world.settle(2);
        assert_eq!(taken_and_used(&world), (0, Some(3)), "lost {lost}");
        assert!(world.server.pods[&uid("a")].is_gate_open());
    }
}

#[test]
fn a_change_of_the_decay_keeps_what_is_used() {
    let mut world = world(10, decay(1, 10));
    submit(&mut world, rate_pod("a", "api=10", ""));
    run_for(&mut world, 5_000);
    assert_eq!(parts(&world), 95_000, "nine and a half of 10,000");
    let edit = |world: &mut World, to: Option<Decay>| {
        world
            .server
            .edit_spec(&limit("api"), |spec| spec.decay = to);
        world.drain();
    };
    edit(&mut world, Some(decay(1, 7)));
    assert_eq!(parts(&world), 66_500, "the same of 7,000");
    edit(&mut world, Some(decay(1, 3)));
    assert_eq!(parts(&world), 28_500);
    // Without a decay nothing is refilled, and the level is ignored.
    edit(&mut world, None);
    submit(&mut world, pod("b", "api=10"));
    assert!(world.server.pods[&uid("b")].is_gate_open());
    run_for(&mut world, 20_000);
    terminate(&mut world, "b");
    assert_eq!(
        parts(&world),
        28_500,
        "slots held without a decay are free on release"
    );
    edit(&mut world, Some(decay(2, 3)));
    run_for(&mut world, 1_000);
    assert_eq!(parts(&world), 26_500);
}

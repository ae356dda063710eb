//! Tests for named slots: assignment, paused names, adoption, reuse, families and formats.
//!
//! The world audits the ledger after every message, which includes the names in each write.

use std::sync::Arc;

use crate::testing::claim_helpers::{self, phase, release};
use crate::testing::helpers::{
    SUSPENDED, create, edit, is_gate_open, operator_release, state, status, terminate, world,
    world_of,
};
use crate::testing::random::family;
use crate::testing::server::{Change, entries, limit};
use crate::testing::world::World;
use crate::testing::{claim, limit_spec, named_spec, pod, set_names, set_paused};
use crate::*;

/// Returns a cluster with the limit `env`, which has these names.
fn named(names: &str) -> World {
    world_of([("env", named_spec(names))])
}

/// Returns a cluster with the family `gpu`, whose worker `w2` has two slots.
fn named_family(names: &str, slots: Units) -> World {
    let spec = LimitSpec {
        capacity: slots,
        family: Some(family("worker")),
        ..named_spec(names)
    };
    world_of([("gpu", spec)])
}

fn submit(world: &mut World, view: RequestView) -> Uid {
    let uid = create(world, view);
    world.drain();
    uid
}

fn start(world: &mut World, name: &str, slots: &str) -> Uid {
    submit(world, pod(name, slots))
}

fn finish(world: &mut World, uid: &Uid) {
    terminate(world, uid);
    world.drain();
}

fn change(world: &mut World, name: &str, change: impl FnOnce(&mut LimitSpec)) {
    edit(world, name, change);
    world.drain();
}

fn pause(world: &mut World, name: &str, key: &str) {
    change(world, name, |spec| set_paused(spec, key, Some("disk full")));
}

fn join(names: &[Name]) -> String {
    names.iter().map(Name::as_str).collect::<Vec<_>>().join(",")
}

/// Returns the names in a grant record, or `-` if the request has not been granted.
fn names(world: &World, uid: &Uid) -> String {
    let Some(granted) = &world.server.pods[uid].granted else {
        return "-".to_owned();
    };
    let names = granted.leases.iter().filter_map(|it| it.slot_names.clone());
    join(&names.flat_map(|it| it.to_vec()).collect::<Vec<_>>())
}

/// Formats leases as `holder=names`.
fn listed(leases: &[Lease]) -> Vec<String> {
    let entry = |lease: &Lease| format!("{}={}", lease.name, join(lease.names()));
    leases.iter().map(entry).collect()
}

fn reason(world: &World, uid: &Uid) -> Option<Reason> {
    match state(world, uid) {
        Some(RequestState::Waiting(cause)) => cause.map(|cause| cause.code()),
        _ => None,
    }
}

fn message(world: &World, uid: &Uid) -> String {
    let ledger = &world.controllers[0].ledger;
    ledger.told(uid, |_| true).unwrap().message
}

fn condition(world: &World, name: &str, kind: &str) -> (bool, String) {
    let condition = &status(world, name).conditions[kind];
    (condition.holds, condition.reason.to_string())
}

/// Returns a running pod whose grant record has these names for one slot of `env`.
fn running(name: &str, names: &str) -> RequestView {
    let mut view = pod(name, "env=1");
    view.gates.ours = None;
    view.granted = Some(Granted {
        attempt: Attempt::Number(0),
        leases: [GrantedLease {
            limit: limit("env"),
            limit_uid: "earlier".into(),
            amount: Amount::Slots(1),
            token: Token(1),
            slot_names: Some(names.split(',').map(Name::from).collect()),
        }]
        .into(),
    });
    view
}

fn reusable(name: &str, slots: &str, copies: u32) -> RequestView {
    let mut view = claim_helpers::claim(name, slots, 600);
    view.claim.as_mut().unwrap().reuse = Some(Reuse {
        copies,
        ..Reuse::new("client".into(), ReusePurpose::Hold)
    });
    view
}

fn is_recalled(world: &World, uid: &Uid) -> bool {
    world.server.pods[uid].reuse().unwrap().allowed == 0
}

/// Edits a stored status, as a restore or a user with too many permissions would.
fn edit_status(world: &mut World, name: &str, edit: impl FnOnce(&mut LimitState)) {
    let mut object = world.server.limits[&limit(name)].clone();
    let mut status = status(world, name).clone();
    edit(&mut status);
    object.status = Parsed::Read(Arc::new(status));
    world.server.put_limit(object);
}

/// Removes the fields of named slots from a limit, as older CRDs do.
fn prune(world: &mut World, name: &str) {
    let mut object = world.server.limits[&limit(name)].clone();
    let (mut spec, mut status) = (
        object.spec.read().unwrap().clone(),
        status(world, name).clone(),
    );
    spec.names = None;
    status.next_name = None;
    status.leases.iter_mut().for_each(|it| it.slot_names = None);
    (object.spec, object.status) = (Parsed::Read(spec), Parsed::Read(Arc::new(status)));
    world.server.put_limit(object);
}

fn recreate(world: &mut World, name: &str, spec: LimitSpec) {
    world.server.delete_limit(&limit(name));
    world.server.create_limit(limit(name), spec);
    world.settle(2);
}

/// Delivers messages until `is_done`, and leaves the rest in flight.
fn step_until(world: &mut World, is_done: impl Fn(&World) -> bool) {
    while !is_done(world) {
        assert!(world.step(), "{}", world.server.format_log(10));
    }
}

/// Creates a request, and stops once its lease on `env` is durable but its gate is still closed.
fn start_granting(world: &mut World, view: RequestView) -> Uid {
    let uid = create(world, view);
    step_until(world, |it| {
        status(it, "env").entries().any(|it| it.uid == uid)
    });
    assert!(!is_gate_open(world, &uid));
    uid
}

#[test]
fn names_are_assigned_round_robin_and_delivered_in_list_order() {
    let mut world = named("a,b,c");
    for (holder, slots, expected) in [
        ("one", "env=1", "a"),
        ("two", "env=1", "b"),
        ("three", "env=2", "a,c"),
        ("four", "env=1", "b"),
    ] {
        let uid = start(&mut world, holder, slots);
        assert_eq!(names(&world, &uid), expected);
        finish(&mut world, &uid);
    }
}

#[test]
fn a_cursor_beyond_the_names_in_service_restarts_at_the_first() {
    let mut world = named("a,b");
    edit_status(&mut world, "env", |it| it.next_name = Some(999));
    let uid = start(&mut world, "one", "env=1");
    assert_eq!(names(&world, &uid), "a");
}

#[test]
fn one_write_releases_a_name_and_assigns_it_again() {
    let mut world = named("a,b");
    let [_, two, three] = ["one", "two", "three"].map(|it| start(&mut world, it, "env=1"));
    assert_eq!(reason(&world, &three), Some(Reason::WaitingForSlots));
    let writes = world.controllers[0].ledger.writes;
    finish(&mut world, &two);
    assert_eq!(names(&world, &three), "b");
    assert_eq!(world.controllers[0].ledger.writes, writes + 1);
}

#[test]
fn a_lost_response_does_not_change_the_names() {
    let mut world = named("a,b");
    world.lose_next = true;
    let [one, two] = ["one", "two"].map(|it| start(&mut world, it, "env=1"));
    world.settle(2);
    assert_eq!([names(&world, &one), names(&world, &two)], ["a", "b"]);
    assert_eq!(listed(&status(&world, "env").leases), ["one=a", "two=b"]);
}

#[test]
fn names_from_a_write_that_conflicts_are_never_delivered() {
    let mut world = named("a,b");
    let uid = create(&mut world, pod("one", "env=1"));
    step_until(&mut world, |it| {
        state(it, &uid) == Some(RequestState::Granting)
    });
    pause(&mut world, "env", "a");
    assert_eq!(world.controllers[0].ledger.take_stats().conflicts, 1);
    assert_eq!(names(&world, &uid), "b");
}

#[test]
fn a_new_leader_delivers_a_durable_lease_although_its_name_was_paused() {
    let mut world = named("a");
    let uid = start_granting(&mut world, pod("one", "env=1"));
    edit(&mut world, "env", |it| set_paused(it, "a", Some("")));
    world.crash(0);
    world.settle(1);
    assert_eq!(names(&world, &uid), "a");
    assert_eq!(world.server.pods[&uid].attempt, Some(Attempt::Number(0)));
}

#[test]
fn competing_controllers_assign_distinct_names() {
    for seed in 0..10 {
        let mut world = World::new(seed, 8, 2);
        world.server.create_limit(limit("env"), named_spec("a,b,c"));
        let pods = ["1", "2", "3", "4", "5"].map(|it| create(&mut world, pod(it, "env=1")));
        world.settle(3);
        world.faults = 0;
        world.settle(130);
        let mut granted = pods.map(|uid| names(&world, &uid));
        granted.sort();
        assert_eq!(granted, ["-", "-", "a", "b", "c"], "seed {seed}");
    }
}

#[test]
fn a_recreated_limit_adopts_the_names_of_pods_and_claims() {
    let mut world = named("a,b,c");
    start(&mut world, "one", "env=1");
    submit(&mut world, claim("two", "env=1"));
    pause(&mut world, "env", "c");
    let three = start(&mut world, "three", "env=1");
    recreate(&mut world, "env", named_spec("a,b,c"));
    assert_eq!(names(&world, &three), "c");
    assert_eq!(
        listed(&status(&world, "env").leases),
        ["one=a", "two=b", "three=c"]
    );
}

#[test]
fn the_name_of_a_vanished_lease_is_reserved_until_its_holder_is_read() {
    let mut world = named("a,b");
    start(&mut world, "one", "env=1");
    // Both arrive before the controller decides, and the cursor points at the name in use.
    let now = world.controllers[0].ledger.context.now;
    edit_status(&mut world, "env", |it| {
        it.leases.clear();
        it.next_name = None;
    });
    let two = create(&mut world, pod("two", "env=1"));
    let changes = &world.server.log[world.server.log.len() - 2..];
    for entry in changes {
        world.controllers[0]
            .ledger
            .handle(now, entry.change.news().unwrap());
    }
    world.advance(0);
    world.settle(1);
    assert_eq!(listed(&status(&world, "env").leases), ["two=b", "one=a"]);
    assert_eq!(world.server.pods[&two].attempt, Some(Attempt::Number(0)));
}

#[test]
fn the_grant_record_wins_over_the_lease() {
    let mut world = named("a,b");
    start(&mut world, "one", "env=1");
    edit_status(&mut world, "env", |it| {
        it.leases[0].slot_names = Some(["b".into()].into());
    });
    let two = start(&mut world, "two", "env=1");
    world.settle(1);
    assert_eq!(listed(&status(&world, "env").leases), ["one=a", "two=b"]);
    assert_eq!(names(&world, &two), "b");
}

#[test]
fn a_conflicting_holder_stays_adopted_and_blocks_the_name_until_both_finish() {
    let mut world = named("a,b,c");
    let one = start(&mut world, "one", "env=1");
    let late = submit(&mut world, running("late", "a"));
    world.settle(1);
    let conflicts = world
        .events
        .iter()
        .filter(|it| it.starts_with("NameConflict"));
    let conflicts: Vec<_> = conflicts.collect();
    assert_eq!(conflicts.len(), 1);
    assert!(conflicts[0].contains("slot a is held by both pod ns/one and pod ns/late"));

    world.server.set_aside(&limit("env"), true);
    world.settle(1);
    world.server.set_aside(&limit("env"), false);
    world.settle(2);
    assert!(status(&world, "env").fenced);
    assert_eq!(listed(&status(&world, "env").leases), ["one=a"]);
    assert_eq!(listed(&status(&world, "env").adopted), ["late=a"]);

    finish(&mut world, &one);
    let [two, three] = ["env=2", "env=1"].map(|it| start(&mut world, &it[4..], it));
    assert_eq!([names(&world, &two), names(&world, &three)], ["b,c", "-"]);
    finish(&mut world, &late);
    assert_eq!(names(&world, &three), "a");
}

#[test]
fn a_recount_separates_two_holders_of_one_name() {
    let mut world = world(&[]);
    for (holder, name) in [("x", "a"), ("y", "a"), ("z", "b")] {
        create(&mut world, running(holder, name));
    }
    recreate(&mut world, "env", named_spec("a,b,c"));
    assert_eq!(listed(&status(&world, "env").leases), ["x=a", "z=b"]);
    assert_eq!(listed(&status(&world, "env").adopted), ["y=a"]);
    assert!(world.events.iter().any(|it| it.starts_with("NameConflict")));
}

#[test]
fn a_lease_whose_name_is_found_in_use_is_rolled_back_before_its_gate_opens() {
    let mut world = named("a,b");
    let one = start_granting(&mut world, pod("one", "env=1"));
    create(&mut world, running("late", "a"));
    world.crash(0);
    world.settle(2);
    assert_eq!(names(&world, &one), "b");
    assert_eq!(world.server.pods[&one].attempt, Some(Attempt::Number(1)));
}

#[test]
fn added_names_are_not_granted_until_the_unnamed_holders_finish() {
    let mut world = world(&[("env", 3)]);
    let old = start(&mut world, "old", "env=1");
    let pooled = submit(&mut world, reusable("pooled", "env=1", 1));
    change(&mut world, "env", |it| set_names(it, "a,b,c"));
    assert!(is_recalled(&world, &pooled));
    let new = start(&mut world, "new", "env=1");
    release(&mut world, &pooled);
    world.settle(1);
    assert_eq!(reason(&world, &new), Some(Reason::UnnamedHolders));
    assert_eq!(
        condition(&world, "env", "Ready"),
        (false, "UnnamedHolders".into())
    );
    assert_eq!(status(&world, "env").waiting, 1);
    finish(&mut world, &old);
    assert_eq!(names(&world, &new), "a");
    assert_eq!(condition(&world, "env", "Ready"), (true, "Granting".into()));
}

#[test]
fn a_durable_lease_without_names_is_rolled_back_when_names_are_added() {
    let mut world = world(&[("env", 2)]);
    let uid = start_granting(&mut world, pod("one", "env=1"));
    edit(&mut world, "env", |it| set_names(it, "a,b"));
    world.crash(0);
    world.settle(1);
    assert_eq!(names(&world, &uid), "a");
    assert_eq!(world.server.pods[&uid].attempt, Some(Attempt::Number(1)));
}

#[test]
fn grants_in_flight_are_planned_again_when_names_are_added() {
    let job = RequestView {
        job: Some(SUSPENDED),
        ..pod("job", "env=1")
    };
    for (view, expected) in [(reusable("claim", "env=1", 3), "a"), (job, "-")] {
        let mut world = world(&[("env", 3)]);
        let uid = create(&mut world, view);
        step_until(&mut world, |it| {
            state(it, &uid) == Some(RequestState::Granting)
        });
        edit(&mut world, "env", |it| set_names(it, "a,b,c"));
        world.settle(1);
        assert_eq!(names(&world, &uid), expected);
        assert!(
            world.server.pods[&uid]
                .reuse()
                .is_none_or(|it| it.copies == 1)
        );
    }
}

#[test]
fn a_queued_adoption_is_written_with_names_if_the_limit_has_gained_them() {
    let mut world = world(&[("env", 2)]);
    create(&mut world, running("one", "b"));
    let writes = world.controllers[0].ledger.writes;
    step_until(&mut world, |it| it.controllers[0].ledger.writes > writes);
    let from = world.server.log.len();
    change(&mut world, "env", |it| set_names(it, "a,b"));
    assert_eq!(world.controllers[0].ledger.take_stats().conflicts, 1);
    assert_eq!(listed(&status(&world, "env").leases), ["one=b"]);
    for entry in &world.server.log[from..] {
        if let Change::Limit { now: Some(now), .. } = &entry.change {
            assert!(entries(now).all(|lease| lease.slot_names.is_some()));
        }
    }
}

#[test]
fn a_holder_without_valid_names_blocks_the_limit() {
    let mut bypassed = pod("bypassed", "env=1");
    bypassed.gates.ours = None;
    let mut repeated = running("repeated", "a,a");
    let leases = &mut repeated.granted.as_mut().unwrap().leases;
    Arc::make_mut(leases)[0].amount = Amount::Slots(2);
    for view in [bypassed, running("too-many", "a,b"), repeated] {
        let mut world = named("a,b,c,d");
        let pooled = submit(&mut world, reusable("pooled", "env=1", 1));
        let holder = submit(&mut world, view);
        let waiter = start(&mut world, "waiter", "env=1");
        assert_eq!(status(&world, "env").leases[1].slot_names, None);
        assert_eq!(reason(&world, &waiter), Some(Reason::UnnamedHolders));
        assert!(is_recalled(&world, &pooled));
        finish(&mut world, &holder);
        assert_eq!(names(&world, &waiter), "b");
    }
}

#[test]
fn a_holder_retains_a_name_that_is_paused_retired_removed_or_reordered() {
    let edits: [fn(&mut LimitSpec); 4] = [
        |it| set_paused(it, "a", Some("")),
        |it| set_names(it, "b,c,a"),
        |it| set_names(it, "b,c"),
        |it| set_names(it, "b,a"),
    ];
    for edit in edits {
        let mut world = named("a,b");
        let one = start(&mut world, "one", "env=1");
        change(&mut world, "env", edit);
        let [two, three] = ["two", "three"].map(|it| start(&mut world, it, "env=1"));
        assert_eq!(names(&world, &one), "a");
        assert_eq!(listed(&status(&world, "env").leases)[0], "one=a");
        assert!(["b", "c"].contains(&names(&world, &two).as_str()));
        assert_eq!(reason(&world, &three), Some(Reason::WaitingForSlots));
    }
}

#[test]
fn a_paused_name_is_not_assigned_when_its_holder_finishes() {
    let mut world = named("a,b");
    let [one, _, three] = ["one", "two", "three"].map(|it| start(&mut world, it, "env=1"));
    pause(&mut world, "env", "a");
    finish(&mut world, &one);
    assert_eq!(
        message(&world, &three),
        "limit ns/env is full; 1 of 2 slots are held, 0 ahead; held in this namespace by two; paused: a (\"disk full\")"
    );
    assert_eq!(condition(&world, "env", "Saturated"), (true, "Full".into()));
    change(&mut world, "env", |it| set_paused(it, "a", None));
    assert_eq!(names(&world, &three), "a");
}

#[test]
fn a_request_for_more_than_the_unpaused_names_reserves_nothing() {
    let mut world = named("a,b,c");
    change(&mut world, "env", |it| it.order = Order::Strict);
    pause(&mut world, "env", "b");
    let large = submit(&mut world, claim_helpers::claim("large", "env=3", 600));
    let small = start(&mut world, "small", "env=2");
    world.settle(1);
    assert_eq!(names(&world, &small), "a,c");
    assert_eq!(reason(&world, &large), Some(Reason::NamesPaused));
    assert!(message(&world, &large).ends_with("; paused: b (\"disk full\")"));
    assert_eq!(
        world.controllers[0].ledger.waiters(&limit("env"))[0].position,
        None
    );
    assert_eq!(status(&world, "env").waiting, 1);
    finish(&mut world, &small);
    change(&mut world, "env", |it| set_paused(it, "b", None));
    assert_eq!(names(&world, &large), "a,b,c");
}

#[test]
fn messages_escape_and_bound_pause_reasons() {
    let mut world = named("a,b,c,d,e");
    change(&mut world, "env", |spec| {
        set_paused(spec, "a", Some("it's \"x\"\n\u{1b}[2J"));
        set_paused(spec, "b", Some(&"y".repeat(200)));
        for name in ["c", "d", "e", "unlisted"] {
            set_paused(spec, name, Some(""));
        }
    });
    let uid = start(&mut world, "one", "env=1");
    let long = "y".repeat(bounds::PAUSE_REASON_BYTES_MAX);
    let expected = format!(r#"paused: a ("it's \"x\"\n\u{{1b}}[2J"), b ("{long}..."), c, 2 more"#);
    assert!(
        message(&world, &uid).ends_with(&expected),
        "{}",
        message(&world, &uid)
    );
}

#[test]
fn only_the_first_names_are_in_service_and_messages_mention_the_rest() {
    let mut world = named("a,b,c");
    change(&mut world, "env", |it| it.capacity = 1);
    let [_, two] = ["one", "two"].map(|it| start(&mut world, it, "env=1"));
    let large = start(&mut world, "large", "env=3");
    for uid in [&two, &large] {
        assert!(message(&world, uid).ends_with("; 2 of its 3 names are unused: raise spec.slots"));
    }
    change(&mut world, "env", |it| it.capacity = 2);
    assert_eq!(names(&world, &two), "b");
}

#[test]
fn a_request_holds_at_most_256_names_in_total() {
    let numbers: Vec<String> = (0..200).map(|it| it.to_string()).collect();
    let spec = named_spec(&numbers.join(","));
    let mut world = world_of([("x", spec.clone()), ("y", spec), ("plain", limit_spec(500))]);
    let over = start(&mut world, "over", "x=200,y=57");
    let denied = submit(&mut world, claim_helpers::claim("denied", "x=200,y=57", 60));
    let most = start(&mut world, "most", "plain=500,x=200,y=56");
    assert_eq!(reason(&world, &over), Some(Reason::ExceedsLimit));
    assert!(message(&world, &over).contains("more than 256 named slots"));
    assert_eq!(phase(&world, &denied), Some(ClaimPhase::Denied));
    assert_eq!(names(&world, &most).split(',').count(), 256);
}

#[test]
fn a_name_is_released_only_with_its_lease() {
    let mut world = named("a");
    let [one, two, three] = ["one", "two", "three"].map(|it| start(&mut world, it, "env=1"));
    let mut bound = world.server.pods[&one].clone();
    bound.node = Some("node-1".into());
    world.server.put_pod(bound);
    world.server.delete_pod(&one);
    world.settle(5);
    assert_eq!(names(&world, &two), "-");
    world.settle(6);
    assert_eq!(names(&world, &two), "a");
    let token = status(&world, "env").leases[0].token;
    operator_release(&mut world, "env", &two);
    world.settle(1);
    assert_eq!(names(&world, &three), "a");
    assert!(status(&world, "env").leases[0].token > token);
}

#[test]
fn a_reusable_claim_gets_one_copy_and_many_uses() {
    let mut world = named("a,b,c");
    let uid = submit(&mut world, reusable("pooled", "env=1", 3));
    world.settle(2);
    assert_eq!(names(&world, &uid), "a");
    assert_eq!(world.server.pods[&uid].reuse().unwrap().copies, 1);
    assert!(status(&world, "env").leases[0].uses > 1);
    assert!(!is_recalled(&world, &uid));
}

#[test]
fn claims_with_paused_retired_or_shared_names_are_recalled_immediately() {
    let mut world = named("a,b,c,d,e");
    let claims = ["1", "2", "3", "4", "5"].map(|it| submit(&mut world, reusable(it, "env=1", 1)));
    let recalled = |world: &World| claims.each_ref().map(|uid| is_recalled(world, uid));
    change(&mut world, "env", |spec| {
        set_paused(spec, "a", Some(""));
        set_paused(spec, "b", Some(""));
    });
    assert_eq!(recalled(&world), [true, true, false, false, false]);
    change(&mut world, "env", |it| it.capacity = 4);
    assert_eq!(recalled(&world), [true, true, false, false, true]);
    submit(&mut world, running("late", "c"));
    assert_eq!(recalled(&world), [true, true, true, false, true]);
}

#[test]
fn a_whole_job_is_not_granted_named_slots() {
    let mut world = named("a,b");
    let job = RequestView {
        job: Some(SUSPENDED),
        ..pod("job", "env=1")
    };
    let job = submit(&mut world, job);
    assert_eq!(reason(&world, &job), Some(Reason::PodsOnly));
    assert!(message(&world, &job).contains("has slot names"));
}

#[test]
fn external_usage_does_not_count_against_a_named_limit() {
    let mut world = named("a");
    world.server.report(&limit("env"), Some(1));
    let uid = start(&mut world, "one", "env=1");
    assert_eq!(names(&world, &uid), "a");
}

#[test]
fn each_worker_has_its_own_names_and_paused_names() {
    let mut world = named_family("0,1", 1);
    pause(&mut world, "gpu", "w2:0");
    let [one, two, waits] = [("one", "gpu:w1"), ("two", "gpu:w2"), ("waits", "gpu:w1")]
        .map(|(name, slots)| start(&mut world, name, slots));
    world.settle(2);
    assert_eq!([names(&world, &one), names(&world, &two)], ["0", "1"]);
    // The override of `w2` uses the second name.
    assert!(!message(&world, &waits).contains("unused"));
    pause(&mut world, "gpu", "0");
    assert_eq!(reason(&world, &waits), Some(Reason::NamesPaused));
}

#[test]
fn a_pause_for_one_worker_takes_precedence_and_unlisted_names_are_dropped() {
    let mut spec = named_spec("0,1");
    for (key, why) in [
        ("0", "all"),
        ("w:0", "own"),
        ("x:1", "other"),
        ("w:9", "unlisted"),
    ] {
        set_paused(&mut spec, key, Some(why));
    }
    let worker = spec.for_worker(&"w".into()).names.unwrap();
    assert_eq!(*worker.paused(), [("0".into(), "own".into())].into());
}

#[test]
fn a_scaled_worker_is_clamped_when_the_list_shrinks() {
    let mut world = named_family("0,1,2,3", 1);
    start(&mut world, "one", "gpu:w1");
    world.settle(2);
    change(&mut world, "gpu--w1", |it| it.capacity = 4);
    change(&mut world, "gpu", |it| set_names(it, "0,1"));
    let spec = world.server.limits[&limit("gpu--w1")].spec.read().unwrap();
    assert_eq!((spec.capacity, spec.unused_names()), (2, 0));
}

#[test]
fn a_restored_worker_retains_its_names_under_an_unnamed_family() {
    let mut world = named_family("0,1", 1);
    start(&mut world, "one", "gpu:w1");
    world.settle(2);
    let mut worker = world.server.limits[&limit("gpu--w1")].clone();
    worker.owner.as_mut().unwrap().uid = "".into();
    world.server.delete_limit(&limit("gpu"));
    world.server.put_limit(worker);
    let unnamed = LimitSpec {
        family: Some(family("worker")),
        ..limit_spec(3)
    };
    recreate(&mut world, "gpu", unnamed);
    let two = start(&mut world, "two", "gpu:w1");
    let mut labelled = pod("three", "gpu");
    labelled.labels = Arc::new([("worker".into(), "w1".into())].into());
    let three = submit(&mut world, labelled);
    world.settle(2);
    assert_eq!([names(&world, &two), names(&world, &three)], ["1", "-"]);
}

#[test]
fn only_named_limits_use_format_3_even_when_idle() {
    let mut world = named("a,b");
    assert_eq!(status(&world, "env").schema, 3);
    assert_eq!(status(&named_family("0,1", 1), "gpu").schema, 3);
    start(&mut world, "one", "env=1");
    recreate(&mut world, "env", limit_spec(2));
    start(&mut world, "two", "env=1");
    let status = status(&world, "env");
    assert_eq!(listed(&status.leases), ["one=", "two="]);
    assert_eq!((status.schema, status.next_name), (1, None));
}

#[test]
fn a_pruned_limit_grants_nothing_until_its_manifest_is_reapplied() {
    let mut world = named("a,b,c");
    start(&mut world, "one", "env=1");
    let pruned = submit(&mut world, claim("pruned", "env=1"));
    prune(&mut world, "env");
    let mut view = world.server.pods[&pruned].clone();
    Arc::make_mut(&mut view.granted.as_mut().unwrap().leases)[0].slot_names = None;
    world.server.put_pod(view);
    world.crash(0);
    let waiter = start(&mut world, "waiter", "env=1");
    world.settle(6);
    assert_eq!(reason(&world, &waiter), Some(Reason::NamesMissing));
    assert!(message(&world, &waiter).contains("reapply its manifest"));
    assert_eq!(
        condition(&world, "env", "Ready"),
        (false, "NamesMissing".into())
    );
    assert_eq!(status(&world, "env").schema, 3);
    assert_eq!(listed(&status(&world, "env").leases), ["one=", "pruned="]);

    edit(&mut world, "env", |it| set_names(it, "a,b,c"));
    world.settle(1);
    assert_eq!(listed(&status(&world, "env").leases), ["pruned=", "one=a"]);
    assert_eq!(reason(&world, &waiter), Some(Reason::UnnamedHolders));
    finish(&mut world, &pruned);
    assert_eq!(names(&world, &waiter), "b");
}

#[test]
fn a_pruned_limit_releases_slots_and_can_be_recreated_without_names() {
    let mut world = named("a,b");
    let one = start(&mut world, "one", "env=1");
    prune(&mut world, "env");
    let waiter = start(&mut world, "waiter", "env=1");
    finish(&mut world, &one);
    assert!(status(&world, "env").leases.is_empty());
    assert!(!is_gate_open(&world, &waiter));
    recreate(&mut world, "env", limit_spec(2));
    assert!(is_gate_open(&world, &waiter));
}

#[test]
fn a_pruned_family_serves_no_worker() {
    let mut world = named_family("0,1", 2);
    start(&mut world, "one", "gpu:w1");
    world.settle(2);
    prune(&mut world, "gpu");
    prune(&mut world, "gpu--w1");
    // The limit of `w2` is new, so its own status has no trace of names.
    let waiters = ["gpu:w1", "gpu:w2"].map(|it| start(&mut world, &it[4..], it));
    for restarts in [false, true] {
        if restarts {
            world.crash(0);
        }
        world.settle(2);
        let cause = Some(Cause::NamesMissing(limit("gpu")));
        for uid in &waiters {
            assert_eq!(
                state(&world, uid),
                Some(RequestState::Waiting(cause.clone()))
            );
        }
    }
    edit(&mut world, "gpu", |it| set_names(it, "0,1"));
    world.settle(2);
    assert_eq!(waiters.map(|uid| names(&world, &uid)), ["1", "0"]);
}

#[test]
fn the_query_lists_every_name_with_its_state() {
    let mut world = named("a,b");
    let one = start(&mut world, "one", "env=1");
    change(&mut world, "env", |spec| {
        set_names(spec, "b,c,d");
        set_paused(spec, "c", Some("why"));
    });
    let slots = world.controllers[0].ledger.named_slots(&limit("env"));
    let slots = slots.iter();
    let slots = slots.map(|it| {
        (
            it.name.as_str(),
            it.in_service,
            it.paused.as_deref(),
            &it.holders[..],
        )
    });
    let expected = [
        ("b", true, None, &[][..]),
        ("c", true, Some("why"), &[]),
        ("d", false, None, &[]),
        ("a", false, None, &[one]),
    ];
    assert_eq!(slots.collect::<Vec<_>>(), expected);
}

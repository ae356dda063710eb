//! Tests for named slots: assignment, paused names, adoption, reuse, families and formats.
//!
//! The harness audits the ledger after every message, which includes the names in each write.

use std::sync::Arc;

use crate::testing::claim_helpers::{self, phase, release};
use crate::testing::harness::Harness;
use crate::testing::helpers::{
    SUSPENDED, create, edit, harness, harness_with_specs, is_gate_open, operator_release, state,
    status, terminate,
};
use crate::testing::random::family;
use crate::testing::server::{Change, entries, limit};
use crate::testing::{claim, limit_spec, named_spec, pod, set_names, set_paused};
use crate::*;

/// Returns a cluster with the limit `env`, which has these names.
fn named(names: &str) -> Harness {
    harness_with_specs([("env", named_spec(names))])
}

/// Returns a cluster with the family `gpu`, whose worker `w2` has two slots.
fn named_family(names: &str, slots: SlotCount) -> Harness {
    let spec = LimitSpec {
        capacity: slots,
        family: Some(family("worker")),
        ..named_spec(names)
    };
    harness_with_specs([("gpu", spec)])
}

fn submit(harness: &mut Harness, view: RequestView) -> Uid {
    let uid = create(harness, view);
    harness.drain();
    uid
}

fn start(harness: &mut Harness, name: &str, slots: &str) -> Uid {
    submit(harness, pod(name, slots))
}

fn finish(harness: &mut Harness, uid: &Uid) {
    terminate(harness, uid);
    harness.drain();
}

fn change(harness: &mut Harness, name: &str, change: impl FnOnce(&mut LimitSpec)) {
    edit(harness, name, change);
    harness.drain();
}

fn pause(harness: &mut Harness, name: &str, key: &str) {
    change(harness, name, |spec| {
        set_paused(spec, key, Some("disk full"))
    });
}

fn join(names: &[Name]) -> String {
    names.iter().map(Name::as_str).collect::<Vec<_>>().join(",")
}

/// Returns the names in a grant record, or `-` if the request has not been granted.
fn names(harness: &Harness, uid: &Uid) -> String {
    let Some(granted) = &harness.server.pods[uid].granted else {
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

fn reason(harness: &Harness, uid: &Uid) -> Option<Reason> {
    match state(harness, uid) {
        Some(RequestState::Waiting(cause)) => cause.map(|cause| cause.code()),
        _ => None,
    }
}

fn message(harness: &Harness, uid: &Uid) -> String {
    let ledger = &harness.controllers[0].ledger;
    ledger.request_status(uid, |_| true).unwrap().message
}

fn condition(harness: &Harness, name: &str, kind: &str) -> (bool, String) {
    let condition = &status(harness, name).conditions[kind];
    (condition.is_true, condition.reason.to_string())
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
            via: None,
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

fn is_recalled(harness: &Harness, uid: &Uid) -> bool {
    harness.server.pods[uid].reuse().unwrap().allowed == 0
}

/// Edits a stored status, as a restore or a user with too many permissions would.
fn edit_status(harness: &mut Harness, name: &str, edit: impl FnOnce(&mut LimitState)) {
    let mut object = harness.server.limits[&limit(name)].clone();
    let mut status = status(harness, name).clone();
    edit(&mut status);
    object.status = Parsed::Read(Arc::new(status));
    harness.server.put_limit(object);
}

/// Removes the fields of named slots from a limit, as older CRDs do.
fn prune(harness: &mut Harness, name: &str) {
    let mut object = harness.server.limits[&limit(name)].clone();
    let (mut spec, mut status) = (
        object.spec.read().unwrap().clone(),
        status(harness, name).clone(),
    );
    spec.names = None;
    status.next_name = None;
    status.leases.iter_mut().for_each(|it| it.slot_names = None);
    (object.spec, object.status) = (Parsed::Read(spec), Parsed::Read(Arc::new(status)));
    harness.server.put_limit(object);
}

fn recreate(harness: &mut Harness, name: &str, spec: LimitSpec) {
    harness.server.delete_limit(&limit(name));
    harness.server.create_limit(limit(name), spec);
    harness.settle_seconds(2);
}

/// Delivers messages until `is_done`, and leaves the rest in flight.
fn step_until(harness: &mut Harness, is_done: impl Fn(&Harness) -> bool) {
    while !is_done(harness) {
        assert!(harness.step(), "{}", harness.server.format_log(10));
    }
}

/// Creates a request, and stops once its lease on `env` is durable but its gate is still closed.
fn start_granting(harness: &mut Harness, view: RequestView) -> Uid {
    let uid = create(harness, view);
    step_until(harness, |it| {
        status(it, "env").entries().any(|it| it.uid == uid)
    });
    assert!(!is_gate_open(harness, &uid));
    uid
}

#[test]
fn names_are_assigned_round_robin_and_delivered_in_list_order() {
    let mut harness = named("a,b,c");
    for (holder, slots, expected) in [
        ("one", "env=1", "a"),
        ("two", "env=1", "b"),
        ("three", "env=2", "a,c"),
        ("four", "env=1", "b"),
    ] {
        let uid = start(&mut harness, holder, slots);
        assert_eq!(names(&harness, &uid), expected);
        finish(&mut harness, &uid);
    }
}

#[test]
fn cursor_beyond_the_names_in_service_restarts_at_the_first() {
    let mut harness = named("a,b");
    edit_status(&mut harness, "env", |it| it.next_name = Some(999));
    let uid = start(&mut harness, "one", "env=1");
    assert_eq!(names(&harness, &uid), "a");
}

#[test]
fn one_write_releases_a_name_and_assigns_it_again() {
    let mut harness = named("a,b");
    let [_, two, three] = ["one", "two", "three"].map(|it| start(&mut harness, it, "env=1"));
    assert_eq!(reason(&harness, &three), Some(Reason::WaitingForSlots));
    let writes = harness.controllers[0].ledger.writes;
    finish(&mut harness, &two);
    assert_eq!(names(&harness, &three), "b");
    assert_eq!(harness.controllers[0].ledger.writes, writes + 1);
}

#[test]
fn lost_response_does_not_change_the_names() {
    let mut harness = named("a,b");
    harness.lose_next = true;
    let [one, two] = ["one", "two"].map(|it| start(&mut harness, it, "env=1"));
    harness.settle_seconds(2);
    assert_eq!([names(&harness, &one), names(&harness, &two)], ["a", "b"]);
    assert_eq!(listed(&status(&harness, "env").leases), ["one=a", "two=b"]);
}

#[test]
fn names_from_a_write_that_conflicts_are_never_delivered() {
    let mut harness = named("a,b");
    let uid = create(&mut harness, pod("one", "env=1"));
    step_until(&mut harness, |it| {
        state(it, &uid) == Some(RequestState::Granting)
    });
    pause(&mut harness, "env", "a");
    assert_eq!(harness.controllers[0].ledger.take_stats().conflicts, 1);
    assert_eq!(names(&harness, &uid), "b");
}

#[test]
fn new_leader_delivers_a_durable_lease_with_a_paused_name() {
    let mut harness = named("a");
    let uid = start_granting(&mut harness, pod("one", "env=1"));
    edit(&mut harness, "env", |it| set_paused(it, "a", Some("")));
    harness.crash(0);
    harness.settle_seconds(1);
    assert_eq!(names(&harness, &uid), "a");
    assert_eq!(harness.server.pods[&uid].attempt, Some(Attempt::Number(0)));
}

#[test]
fn competing_controllers_assign_distinct_names() {
    for seed in 0..10 {
        let mut harness = Harness::new(seed, 8, 2);
        harness
            .server
            .create_limit(limit("env"), named_spec("a,b,c"));
        let pods = ["1", "2", "3", "4", "5"].map(|it| create(&mut harness, pod(it, "env=1")));
        harness.settle_seconds(3);
        harness.faults = 0;
        harness.settle_seconds(130);
        let mut granted = pods.map(|uid| names(&harness, &uid));
        granted.sort();
        assert_eq!(granted, ["-", "-", "a", "b", "c"], "seed {seed}");
    }
}

#[test]
fn recreated_limit_adopts_the_names_of_pods_and_claims() {
    let mut harness = named("a,b,c");
    start(&mut harness, "one", "env=1");
    submit(&mut harness, claim("two", "env=1"));
    pause(&mut harness, "env", "c");
    let three = start(&mut harness, "three", "env=1");
    recreate(&mut harness, "env", named_spec("a,b,c"));
    assert_eq!(names(&harness, &three), "c");
    assert_eq!(
        listed(&status(&harness, "env").leases),
        ["one=a", "two=b", "three=c"]
    );
}

#[test]
fn name_of_a_vanished_lease_is_reserved_until_its_holder_is_read() {
    let mut harness = named("a,b");
    start(&mut harness, "one", "env=1");
    // Both arrive before the controller decides, and the cursor points at the name in use.
    let now = harness.controllers[0].ledger.context.now;
    edit_status(&mut harness, "env", |it| {
        it.leases.clear();
        it.next_name = None;
    });
    let two = create(&mut harness, pod("two", "env=1"));
    let changes = &harness.server.log[harness.server.log.len() - 2..];
    for entry in changes {
        harness.controllers[0]
            .ledger
            .handle(now, entry.change.watch_event().unwrap());
    }
    harness.advance_ms(0);
    harness.settle_seconds(1);
    assert_eq!(listed(&status(&harness, "env").leases), ["two=b", "one=a"]);
    assert_eq!(harness.server.pods[&two].attempt, Some(Attempt::Number(0)));
}

#[test]
fn grant_record_wins_over_the_lease() {
    let mut harness = named("a,b");
    start(&mut harness, "one", "env=1");
    edit_status(&mut harness, "env", |it| {
        it.leases[0].slot_names = Some(["b".into()].into());
    });
    let two = start(&mut harness, "two", "env=1");
    harness.settle_seconds(1);
    assert_eq!(listed(&status(&harness, "env").leases), ["one=a", "two=b"]);
    assert_eq!(names(&harness, &two), "b");
}

#[test]
fn conflicting_holders_block_the_name_until_both_finish() {
    let mut harness = named("a,b,c");
    let one = start(&mut harness, "one", "env=1");
    let late = submit(&mut harness, running("late", "a"));
    harness.settle_seconds(1);
    let conflicts = harness
        .events
        .iter()
        .filter(|it| it.starts_with("NameConflict"));
    let conflicts: Vec<_> = conflicts.collect();
    assert_eq!(conflicts.len(), 1);
    assert!(conflicts[0].contains("slot a is held by both pod ns/one and pod ns/late"));

    harness.server.set_quarantine(&limit("env"), true);
    harness.settle_seconds(1);
    harness.server.set_quarantine(&limit("env"), false);
    harness.settle_seconds(2);
    assert!(status(&harness, "env").fenced);
    assert_eq!(listed(&status(&harness, "env").leases), ["one=a"]);
    assert_eq!(listed(&status(&harness, "env").adopted), ["late=a"]);

    finish(&mut harness, &one);
    let [two, three] = ["env=2", "env=1"].map(|it| start(&mut harness, &it[4..], it));
    assert_eq!(
        [names(&harness, &two), names(&harness, &three)],
        ["b,c", "-"]
    );
    finish(&mut harness, &late);
    assert_eq!(names(&harness, &three), "a");
}

#[test]
fn recount_separates_two_holders_of_one_name() {
    let mut harness = harness(&[]);
    for (holder, name) in [("x", "a"), ("y", "a"), ("z", "b")] {
        create(&mut harness, running(holder, name));
    }
    recreate(&mut harness, "env", named_spec("a,b,c"));
    assert_eq!(listed(&status(&harness, "env").leases), ["x=a", "z=b"]);
    assert_eq!(listed(&status(&harness, "env").adopted), ["y=a"]);
    assert!(
        harness
            .events
            .iter()
            .any(|it| it.starts_with("NameConflict"))
    );
}

#[test]
fn lease_with_a_name_in_use_is_rolled_back() {
    let mut harness = named("a,b");
    let one = start_granting(&mut harness, pod("one", "env=1"));
    create(&mut harness, running("late", "a"));
    harness.crash(0);
    harness.settle_seconds(2);
    assert_eq!(names(&harness, &one), "b");
    assert_eq!(harness.server.pods[&one].attempt, Some(Attempt::Number(1)));
}

#[test]
fn added_names_are_not_granted_until_the_unnamed_holders_finish() {
    let mut harness = harness(&[("env", 3)]);
    let old = start(&mut harness, "old", "env=1");
    let pooled = submit(&mut harness, reusable("pooled", "env=1", 1));
    change(&mut harness, "env", |it| set_names(it, "a,b,c"));
    assert!(is_recalled(&harness, &pooled));
    let new = start(&mut harness, "new", "env=1");
    release(&mut harness, &pooled);
    harness.settle_seconds(1);
    assert_eq!(reason(&harness, &new), Some(Reason::UnnamedHolders));
    assert_eq!(
        condition(&harness, "env", "Ready"),
        (false, "UnnamedHolders".into())
    );
    assert_eq!(status(&harness, "env").waiting, 1);
    finish(&mut harness, &old);
    assert_eq!(names(&harness, &new), "a");
    assert_eq!(
        condition(&harness, "env", "Ready"),
        (true, "Granting".into())
    );
}

#[test]
fn durable_lease_without_names_is_rolled_back_when_names_are_added() {
    let mut harness = harness(&[("env", 2)]);
    let uid = start_granting(&mut harness, pod("one", "env=1"));
    edit(&mut harness, "env", |it| set_names(it, "a,b"));
    harness.crash(0);
    harness.settle_seconds(1);
    assert_eq!(names(&harness, &uid), "a");
    assert_eq!(harness.server.pods[&uid].attempt, Some(Attempt::Number(1)));
}

#[test]
fn grants_in_flight_are_planned_again_when_names_are_added() {
    let job = RequestView {
        job: Some(SUSPENDED),
        ..pod("job", "env=1")
    };
    for (view, expected) in [(reusable("claim", "env=1", 3), "a"), (job, "-")] {
        let mut harness = harness(&[("env", 3)]);
        let uid = create(&mut harness, view);
        step_until(&mut harness, |it| {
            state(it, &uid) == Some(RequestState::Granting)
        });
        edit(&mut harness, "env", |it| set_names(it, "a,b,c"));
        harness.settle_seconds(1);
        assert_eq!(names(&harness, &uid), expected);
        assert!(
            harness.server.pods[&uid]
                .reuse()
                .is_none_or(|it| it.copies == 1)
        );
    }
}

#[test]
fn queued_adoption_is_written_with_names_if_the_limit_has_gained_them() {
    let mut harness = harness(&[("env", 2)]);
    create(&mut harness, running("one", "b"));
    let writes = harness.controllers[0].ledger.writes;
    step_until(&mut harness, |it| it.controllers[0].ledger.writes > writes);
    let from = harness.server.log.len();
    change(&mut harness, "env", |it| set_names(it, "a,b"));
    assert_eq!(harness.controllers[0].ledger.take_stats().conflicts, 1);
    assert_eq!(listed(&status(&harness, "env").leases), ["one=b"]);
    for entry in &harness.server.log[from..] {
        if let Change::Limit { now: Some(now), .. } = &entry.change {
            assert!(entries(now).all(|lease| lease.slot_names.is_some()));
        }
    }
}

#[test]
fn holder_without_valid_names_blocks_the_limit() {
    let mut bypassed = pod("bypassed", "env=1");
    bypassed.gates.ours = None;
    let mut repeated = running("repeated", "a,a");
    let leases = &mut repeated.granted.as_mut().unwrap().leases;
    Arc::make_mut(leases)[0].amount = Amount::Slots(2);
    for view in [bypassed, running("too-many", "a,b"), repeated] {
        let mut harness = named("a,b,c,d");
        let pooled = submit(&mut harness, reusable("pooled", "env=1", 1));
        let holder = submit(&mut harness, view);
        let waiter = start(&mut harness, "waiter", "env=1");
        assert_eq!(status(&harness, "env").leases[1].slot_names, None);
        assert_eq!(reason(&harness, &waiter), Some(Reason::UnnamedHolders));
        assert!(is_recalled(&harness, &pooled));
        finish(&mut harness, &holder);
        assert_eq!(names(&harness, &waiter), "b");
    }
}

#[test]
fn holder_retains_a_name_that_is_paused_retired_removed_or_reordered() {
    let edits: [fn(&mut LimitSpec); 4] = [
        |it| set_paused(it, "a", Some("")),
        |it| set_names(it, "b,c,a"),
        |it| set_names(it, "b,c"),
        |it| set_names(it, "b,a"),
    ];
    for edit in edits {
        let mut harness = named("a,b");
        let one = start(&mut harness, "one", "env=1");
        change(&mut harness, "env", edit);
        let [two, three] = ["two", "three"].map(|it| start(&mut harness, it, "env=1"));
        assert_eq!(names(&harness, &one), "a");
        assert_eq!(listed(&status(&harness, "env").leases)[0], "one=a");
        assert!(["b", "c"].contains(&names(&harness, &two).as_str()));
        assert_eq!(reason(&harness, &three), Some(Reason::WaitingForSlots));
    }
}

#[test]
fn round_robin_skips_retired_names() {
    let mut harness = named("a,b,c");
    change(&mut harness, "env", |spec| spec.capacity = 2);
    let assigned = ["one", "two", "three"].map(|name| {
        let uid = start(&mut harness, name, "env=1");
        let names = names(&harness, &uid);
        finish(&mut harness, &uid);
        names
    });
    assert_eq!(assigned, ["a", "b", "a"]);
}

#[test]
fn paused_name_is_not_assigned_when_its_holder_finishes() {
    let mut harness = named("a,b");
    let [one, _, three] = ["one", "two", "three"].map(|it| start(&mut harness, it, "env=1"));
    pause(&mut harness, "env", "a");
    finish(&mut harness, &one);
    assert_eq!(
        message(&harness, &three),
        "limit ns/env is full; 1 of 2 slots are held, 0 ahead; held in this namespace by two; paused: a (\"disk full\")"
    );
    assert_eq!(
        condition(&harness, "env", "Saturated"),
        (true, "Full".into())
    );
    change(&mut harness, "env", |it| set_paused(it, "a", None));
    assert_eq!(names(&harness, &three), "a");
}

#[test]
fn request_for_more_than_the_unpaused_names_reserves_nothing() {
    let mut harness = named("a,b,c");
    change(&mut harness, "env", |it| it.order = Order::Strict);
    pause(&mut harness, "env", "b");
    let large = submit(&mut harness, claim_helpers::claim("large", "env=3", 600));
    let small = start(&mut harness, "small", "env=2");
    harness.settle_seconds(1);
    assert_eq!(names(&harness, &small), "a,c");
    assert_eq!(reason(&harness, &large), Some(Reason::NamesPaused));
    assert!(message(&harness, &large).ends_with("; paused: b (\"disk full\")"));
    assert_eq!(
        harness.controllers[0].ledger.waiters(&limit("env"))[0].position,
        None
    );
    assert_eq!(status(&harness, "env").waiting, 1);
    finish(&mut harness, &small);
    change(&mut harness, "env", |it| set_paused(it, "b", None));
    assert_eq!(names(&harness, &large), "a,b,c");
}

#[test]
fn messages_escape_and_bound_pause_reasons() {
    let mut harness = named("a,b,c,d,e");
    change(&mut harness, "env", |spec| {
        set_paused(spec, "a", Some("it's \"x\"\n\u{1b}[2J"));
        set_paused(spec, "b", Some(&"y".repeat(200)));
        for name in ["c", "d", "e", "unlisted"] {
            set_paused(spec, name, Some(""));
        }
    });
    let uid = start(&mut harness, "one", "env=1");
    let long = "y".repeat(bounds::PAUSE_REASON_BYTES_MAX);
    let expected = format!(r#"paused: a ("it's \"x\"\n\u{{1b}}[2J"), b ("{long}..."), c, 2 more"#);
    assert!(
        message(&harness, &uid).ends_with(&expected),
        "{}",
        message(&harness, &uid)
    );
}

#[test]
fn only_the_first_names_are_in_service_and_messages_mention_the_rest() {
    let mut harness = named("a,b,c");
    change(&mut harness, "env", |it| it.capacity = 1);
    let [_, two] = ["one", "two"].map(|it| start(&mut harness, it, "env=1"));
    let large = start(&mut harness, "large", "env=3");
    for uid in [&two, &large] {
        assert!(message(&harness, uid).ends_with("; 2 of its 3 names are unused"));
    }
    change(&mut harness, "env", |it| it.capacity = 2);
    assert_eq!(names(&harness, &two), "b");
}

#[test]
fn request_holds_at_most_256_names_in_total() {
    let numbers: Vec<String> = (0..200).map(|it| it.to_string()).collect();
    let spec = named_spec(&numbers.join(","));
    let mut harness =
        harness_with_specs([("x", spec.clone()), ("y", spec), ("plain", limit_spec(500))]);
    let over = start(&mut harness, "over", "x=200,y=57");
    let denied = submit(
        &mut harness,
        claim_helpers::claim("denied", "x=200,y=57", 60),
    );
    let most = start(&mut harness, "most", "plain=500,x=200,y=56");
    assert_eq!(reason(&harness, &over), Some(Reason::ExceedsLimit));
    assert!(message(&harness, &over).contains("more than 256 named slots"));
    assert_eq!(phase(&harness, &denied), Some(ClaimPhase::Denied));
    assert_eq!(names(&harness, &most).split(',').count(), 256);
}

#[test]
fn name_is_released_only_with_its_lease() {
    let mut harness = named("a");
    let [one, two, three] = ["one", "two", "three"].map(|it| start(&mut harness, it, "env=1"));
    let mut bound = harness.server.pods[&one].clone();
    bound.node = Some("node-1".into());
    harness.server.put_pod(bound);
    harness.server.delete_pod(&one);
    harness.settle_seconds(5);
    assert_eq!(names(&harness, &two), "-");
    harness.settle_seconds(6);
    assert_eq!(names(&harness, &two), "a");
    let token = status(&harness, "env").leases[0].token;
    operator_release(&mut harness, "env", &two);
    harness.settle_seconds(1);
    assert_eq!(names(&harness, &three), "a");
    assert!(status(&harness, "env").leases[0].token > token);
}

#[test]
fn reusable_claim_gets_one_copy_and_many_uses() {
    let mut harness = named("a,b,c");
    let uid = submit(&mut harness, reusable("pooled", "env=1", 3));
    harness.settle_seconds(2);
    assert_eq!(names(&harness, &uid), "a");
    assert_eq!(harness.server.pods[&uid].reuse().unwrap().copies, 1);
    assert!(status(&harness, "env").leases[0].uses > 1);
    assert!(!is_recalled(&harness, &uid));
}

#[test]
fn claims_with_paused_retired_or_shared_names_are_recalled_immediately() {
    let recalled_after = |event: fn(&mut Harness)| {
        let mut harness = named("a,b,c");
        let claims = ["1", "2", "3"].map(|it| submit(&mut harness, reusable(it, "env=1", 1)));
        event(&mut harness);
        claims.each_ref().map(|uid| is_recalled(&harness, uid))
    };
    let pause = |harness: &mut _| change(harness, "env", |it| set_paused(it, "a", Some("")));
    assert_eq!(recalled_after(pause), [true; 3]);
    let retire = |harness: &mut _| change(harness, "env", |it| it.capacity = 2);
    assert_eq!(recalled_after(retire), [true; 3]);
    let share = |harness: &mut _| drop(submit(harness, running("late", "c")));
    assert!(recalled_after(share)[2]);
}

#[test]
fn whole_job_is_not_granted_named_slots() {
    let mut harness = named("a,b");
    let job = RequestView {
        job: Some(SUSPENDED),
        ..pod("job", "env=1")
    };
    let job = submit(&mut harness, job);
    assert_eq!(reason(&harness, &job), Some(Reason::PodsOnly));
    assert!(message(&harness, &job).contains("has slot names"));
}

#[test]
fn external_usage_does_not_count_against_a_named_limit() {
    let mut harness = named("a");
    harness.server.report(&limit("env"), Some(1));
    let uid = start(&mut harness, "one", "env=1");
    assert_eq!(names(&harness, &uid), "a");
}

#[test]
fn each_worker_has_its_own_names_and_paused_names() {
    let mut harness = named_family("0,1", 1);
    pause(&mut harness, "gpu", "w2:0");
    let [one, two, waits] = [("one", "gpu:w1"), ("two", "gpu:w2"), ("waits", "gpu:w1")]
        .map(|(name, slots)| start(&mut harness, name, slots));
    harness.settle_seconds(2);
    assert_eq!([names(&harness, &one), names(&harness, &two)], ["0", "1"]);
    // The override of `w2` uses the second name.
    assert!(!message(&harness, &waits).contains("unused"));
    pause(&mut harness, "gpu", "0");
    assert_eq!(reason(&harness, &waits), Some(Reason::NamesPaused));
}

#[test]
fn pause_for_one_worker_takes_precedence_and_unlisted_names_are_dropped() {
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
fn scaled_worker_is_clamped_when_the_list_shrinks() {
    let mut harness = named_family("0,1,2,3", 1);
    start(&mut harness, "one", "gpu:w1");
    harness.settle_seconds(2);
    change(&mut harness, "gpu--w1", |it| it.capacity = 4);
    change(&mut harness, "gpu", |it| set_names(it, "0,1"));
    let spec = harness.server.limits[&limit("gpu--w1")]
        .spec
        .read()
        .unwrap();
    assert_eq!((spec.capacity, spec.unused_names()), (2, 0));
}

#[test]
fn restored_worker_retains_its_names_under_an_unnamed_family() {
    let mut harness = named_family("0,1", 1);
    start(&mut harness, "one", "gpu:w1");
    harness.settle_seconds(2);
    let mut worker = harness.server.limits[&limit("gpu--w1")].clone();
    worker.owner.as_mut().unwrap().uid = "".into();
    harness.server.delete_limit(&limit("gpu"));
    harness.server.put_limit(worker);
    let unnamed = LimitSpec {
        family: Some(family("worker")),
        ..limit_spec(3)
    };
    recreate(&mut harness, "gpu", unnamed);
    let two = start(&mut harness, "two", "gpu:w1");
    let mut labelled = pod("three", "gpu");
    labelled.labels = Arc::new([("worker".into(), "w1".into())].into());
    let three = submit(&mut harness, labelled);
    harness.settle_seconds(2);
    assert_eq!([names(&harness, &two), names(&harness, &three)], ["1", "-"]);
}

#[test]
fn only_named_limits_use_format_3_even_when_idle() {
    let mut harness = named("a,b");
    assert_eq!(status(&harness, "env").schema, 3);
    assert_eq!(status(&named_family("0,1", 1), "gpu").schema, 3);
    start(&mut harness, "one", "env=1");
    recreate(&mut harness, "env", limit_spec(2));
    start(&mut harness, "two", "env=1");
    let status = status(&harness, "env");
    assert_eq!(listed(&status.leases), ["one=", "two="]);
    assert_eq!((status.schema, status.next_name), (1, None));
}

#[test]
fn pruned_limit_grants_nothing_until_its_manifest_is_reapplied() {
    let mut harness = named("a,b,c");
    start(&mut harness, "one", "env=1");
    let pruned = submit(&mut harness, claim("pruned", "env=1"));
    prune(&mut harness, "env");
    let mut view = harness.server.pods[&pruned].clone();
    Arc::make_mut(&mut view.granted.as_mut().unwrap().leases)[0].slot_names = None;
    harness.server.put_pod(view);
    harness.crash(0);
    let waiter = start(&mut harness, "waiter", "env=1");
    harness.settle_seconds(6);
    assert_eq!(reason(&harness, &waiter), Some(Reason::NamesMissing));
    assert!(message(&harness, &waiter).contains("reapply its manifest"));
    assert_eq!(
        condition(&harness, "env", "Ready"),
        (false, "NamesMissing".into())
    );
    assert_eq!(status(&harness, "env").schema, 3);
    assert_eq!(listed(&status(&harness, "env").leases), ["one=", "pruned="]);

    edit(&mut harness, "env", |it| set_names(it, "a,b,c"));
    harness.settle_seconds(1);
    assert_eq!(
        listed(&status(&harness, "env").leases),
        ["pruned=", "one=a"]
    );
    assert_eq!(reason(&harness, &waiter), Some(Reason::UnnamedHolders));
    finish(&mut harness, &pruned);
    assert_eq!(names(&harness, &waiter), "b");
}

#[test]
fn pruned_limit_releases_slots_and_can_be_recreated_without_names() {
    let mut harness = named("a,b");
    let one = start(&mut harness, "one", "env=1");
    prune(&mut harness, "env");
    let waiter = start(&mut harness, "waiter", "env=1");
    finish(&mut harness, &one);
    assert!(status(&harness, "env").leases.is_empty());
    assert!(!is_gate_open(&harness, &waiter));
    recreate(&mut harness, "env", limit_spec(2));
    assert!(is_gate_open(&harness, &waiter));
}

#[test]
fn pruned_family_serves_no_worker() {
    let mut harness = named_family("0,1", 2);
    start(&mut harness, "one", "gpu:w1");
    harness.settle_seconds(2);
    prune(&mut harness, "gpu");
    prune(&mut harness, "gpu--w1");
    // The limit of `w2` is new, so its own status has no trace of names.
    let waiters = ["gpu:w1", "gpu:w2"].map(|it| start(&mut harness, &it[4..], it));
    for restarts in [false, true] {
        if restarts {
            harness.crash(0);
        }
        harness.settle_seconds(2);
        let cause = Some(Cause::NamesMissing(limit("gpu")));
        for uid in &waiters {
            assert_eq!(
                state(&harness, uid),
                Some(RequestState::Waiting(cause.clone()))
            );
        }
    }
    edit(&mut harness, "gpu", |it| set_names(it, "0,1"));
    harness.settle_seconds(2);
    assert_eq!(waiters.map(|uid| names(&harness, &uid)), ["1", "0"]);
}

#[test]
fn query_lists_every_name_with_its_state() {
    let mut harness = named("a,b");
    let one = start(&mut harness, "one", "env=1");
    change(&mut harness, "env", |spec| {
        set_names(spec, "b,c,d");
        set_paused(spec, "c", Some("why"));
    });
    let slots = harness.controllers[0].ledger.named_slots(&limit("env"));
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

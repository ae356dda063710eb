//! Tests for the history of grants, adoptions and releases.

use crate::testing::claim_helpers::{claim, release};
use crate::testing::helpers::{add_mention, create, follower, holders, terminate, world, world_of};
use crate::testing::server::limit;
use crate::testing::world::World;
use crate::testing::{limit_spec, lock, pod};
use crate::*;

/// Delivers all messages, and returns a summary of each new entry.
fn lines(world: &mut World) -> Vec<String> {
    world.drain();
    let summary = |entry| match entry {
        HistoryEntry::Lease(it) => {
            let waited = it.waited.map(|it| format!(" waited {}", it.0 / 1000));
            let (kind, name, waited) = (it.kind, &it.lease.name, waited.unwrap_or_default());
            let usage = format!("{} {}/{}", it.limit.text(), it.in_use, it.capacity);
            format!("{kind:?} {name}={} {usage}{waited}", it.slots())
        }
        HistoryEntry::Deleted(_, key) => format!("Deleted {}", key.text()),
        other => panic!("the ledger recorded {other:?}"),
    };
    let entries = world.controllers[0].history.drain(..);
    entries.map(summary).collect()
}

#[test]
fn each_line_changes_the_usage_by_its_slots() {
    let mut world = world(&[("gpu", 3)]);
    let big = create(&mut world, pod("big", "gpu=3"));
    assert_eq!(lines(&mut world), ["Granted big=3 gpu 3/3 waited 0"]);
    create(&mut world, pod("a", "gpu=1"));
    create(&mut world, pod("b", "gpu=2"));
    world.settle(7);
    terminate(&mut world, &big);
    let expected = [
        "Released(Confirmed) big=3 gpu 0/3 waited 0",
        "Granted a=1 gpu 1/3 waited 8",
        "Granted b=2 gpu 3/3 waited 7",
    ];
    assert_eq!(lines(&mut world), expected);
}

#[test]
fn a_lock_counts_its_holders() {
    let mut world = world(&[]);
    let spec = limit_spec(LOCK_UNITS);
    world.server.create_limit(lock("door"), spec);
    world.settle(1);
    let mut ask = |name, amount| {
        let mut view = pod(name, "");
        if let Ask::Wants(wants) = &mut view.ask {
            add_mention(wants, lock("door"), amount);
        }
        let uid = create(&mut world, view);
        world.drain();
        uid
    };
    let writer = ask("writer", Amount::Exclusive);
    ask("a", Amount::Shared);
    ask("b", Amount::Shared);
    world.server.touch_limit(&lock("door"), [writer]);
    let expected = [
        "Granted writer=1 door 1/1 waited 0",
        "Released(Forced) writer=1 door 0/1 waited 0",
        "Granted a=1 door 1/1 waited 1",
        "Granted b=1 door 2/1 waited 0",
    ];
    assert_eq!(lines(&mut world), expected);
}

#[test]
fn a_release_after_a_failover_repeats_the_grant() {
    let mut world = world(&[("gpu", 1)]);
    let first = create(&mut world, pod("first", "gpu=1"));
    let mut view = claim("one", "gpu=1", 20);
    let fields = view.claim.as_mut().unwrap();
    (fields.user, fields.description) = (Some("ana".into()), Some("demo".into()));
    create(&mut world, view);
    world.settle(5);
    terminate(&mut world, &first);
    world.drain();
    let Some(HistoryEntry::Lease(granted)) = world.controllers[0].history.pop() else {
        panic!("the grant was not recorded");
    };
    assert_eq!(granted.waited, Some(Span::seconds(5)));
    assert_eq!(granted.user, Some("ana".into()));
    assert_eq!(granted.description, Some("demo".into()));
    world.crash(0);
    world.settle(22);
    let released = Transition {
        kind: TransitionKind::Released(ReleaseCause::Presumed),
        at: granted.at.after(Span::seconds(21)),
        in_use: 0,
        ..*granted
    };
    let expected = [HistoryEntry::Lease(Box::new(released))];
    assert_eq!(world.controllers[0].history, expected);
}

#[test]
fn a_holder_that_vanished_during_downtime_has_only_its_lease() {
    let mut world = world(&[("gpu", 1)]);
    let uid = create(&mut world, pod("a", "gpu=1"));
    world.drain();
    world.server.delete_pod(&uid);
    world.crash(0);
    world.settle(11);
    assert_eq!(lines(&mut world), ["Released(Presumed) a=1 gpu 0/1"]);
}

#[test]
fn a_recreated_limit_adopts_its_holders_without_their_wait() {
    let mut world = world(&[("gpu", 2)]);
    let a = create(&mut world, pod("a", "gpu=1"));
    create(&mut world, pod("b", "gpu=1"));
    assert_eq!(lines(&mut world).len(), 2);
    world.server.delete_limit(&limit("gpu"));
    assert_eq!(lines(&mut world), ["Deleted gpu"]);
    world.server.create_limit(limit("gpu"), limit_spec(1));
    world.settle(2);
    terminate(&mut world, &a);
    let expected = [
        "Adopted a=1 gpu 1/1",
        "Adopted b=1 gpu 2/1",
        "Released(Confirmed) a=1 gpu 1/1",
    ];
    assert_eq!(lines(&mut world), expected);
}

/// The holder gives up after each message of its grant in turn.
#[test]
fn a_grant_has_both_lines_if_its_gate_opened_and_otherwise_none() {
    let mut counts = std::collections::BTreeSet::new();
    for steps in 0..12 {
        let mut world = world(&[("gpu", 1)]);
        let uid = create(&mut world, claim("one", "gpu=1", 600));
        for _ in 0..steps {
            world.step();
        }
        release(&mut world, &uid);
        let mut was_granted = false;
        loop {
            let view = world.server.pods.get(&uid);
            was_granted |= view.is_some_and(|view| view.granted.is_some());
            if !world.step() {
                break;
            }
        }
        world.settle(3);
        assert_eq!(holders(&world, "gpu"), [""; 0]);
        let lines = lines(&mut world);
        assert_eq!(lines.len(), 2 * usize::from(was_granted), "{lines:?}");
        counts.insert(lines.len());
    }
    assert_eq!(counts.len(), 2, "both outcomes must occur");
}

#[test]
fn a_take_from_a_rate_limit_has_no_lines() {
    let mut spec = limit_spec(5);
    spec.decay = Some(Decay {
        slots: 1,
        period: Span::seconds(1),
    });
    let mut world = world_of([("api", spec)]);
    let mut view = pod("a", "");
    if let Ask::Wants(wants) = &mut view.ask {
        add_mention(wants, limit("api"), Amount::Rate(1));
    }
    let uid = create(&mut world, view);
    world.settle(1);
    assert!(world.server.pods[&uid].is_gate_open());
    assert_eq!(lines(&mut world), [""; 0]);
}

#[test]
fn a_ledger_records_nothing_by_default() {
    let mut world = world(&[]);
    let mut ledger = follower();
    ledger.handle(Now::default(), Command::Lead { epoch: Epoch(1) });
    world.controllers[0].ledger = ledger;
    world.server.create_limit(limit("gpu"), limit_spec(1));
    create(&mut world, pod("a", "gpu=1"));
    world.settle(2);
    assert_eq!(holders(&world, "gpu"), ["a"]);
    assert_eq!(lines(&mut world), [""; 0]);
}

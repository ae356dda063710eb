//! Tests for the history of grants, adoptions and releases.

use crate::data::bounds::{HELD_LINE_EVERY, HELD_LINES_PER_SECOND};
use crate::testing::claim_helpers::{claim, release};
use crate::testing::harness::Harness;
use crate::testing::helpers::{
    add_mention, create, edit, follower, harness, harness_with_specs, holders, status, terminate,
};
use crate::testing::rng::Rng;
use crate::testing::server::limit;
use crate::testing::{limit_spec, lock, named_spec, pod, set_paused};
use crate::*;

/// Delivers all messages, and returns a summary of each new entry.
pub(super) fn lines(harness: &mut Harness) -> Vec<String> {
    harness.drain();
    let summary = |entry| match entry {
        HistoryEntry::Lease(it) => {
            let waited = it.waited.map(|it| format!(" waited {}", it.0 / 1000));
            let (kind, name, waited) = (it.kind, &it.lease.name, waited.unwrap_or_default());
            let usage = format!("{} {}/{}", it.limit.text(), it.in_use, it.capacity);
            format!("{kind:?} {name}={} {usage}{waited}", it.slots())
        }
        HistoryEntry::Deleted(_, key) => format!("Deleted {}", key.text()),
        HistoryEntry::Ungranted(it) => {
            let (limit, waited) = (it.limit.text(), it.waited.0 / 1000);
            format!("{:?} {} {limit} waited {waited}", it.cause, it.name)
        }
        other => panic!("the ledger recorded {other:?}"),
    };
    let entries = harness.controllers[0].history.drain(..);
    entries.map(summary).collect()
}

#[test]
fn each_line_changes_the_usage_by_its_slots() {
    let mut harness = harness(&[("gpu", 3)]);
    let big = create(&mut harness, pod("big", "gpu=3"));
    assert_eq!(lines(&mut harness), ["Granted big=3 gpu 3/3 waited 0"]);
    create(&mut harness, pod("a", "gpu=1"));
    create(&mut harness, pod("b", "gpu=2"));
    harness.settle_seconds(7);
    terminate(&mut harness, &big);
    let expected = [
        "Released(Confirmed) big=3 gpu 0/3 waited 0",
        "Granted a=1 gpu 1/3 waited 8",
        "Granted b=2 gpu 3/3 waited 7",
    ];
    assert_eq!(lines(&mut harness), expected);
}

#[test]
fn lock_counts_its_holders() {
    let mut harness = harness(&[]);
    let spec = limit_spec(LOCK_SLOTS);
    harness.server.create_limit(lock("door"), spec);
    harness.settle_seconds(1);
    let mut request = |name, amount| {
        let mut view = pod(name, "");
        if let Ok(wants) = &mut view.parsed {
            add_mention(wants, lock("door"), amount);
        }
        let uid = create(&mut harness, view);
        harness.drain();
        uid
    };
    let writer = request("writer", Amount::Exclusive);
    request("a", Amount::Shared);
    request("b", Amount::Shared);
    harness.server.touch_limit(&lock("door"), [writer]);
    let expected = [
        "Granted writer=1 door 1/1 waited 0",
        "Released(Forced) writer=1 door 0/1 waited 0",
        "Granted a=1 door 1/1 waited 1",
        "Granted b=1 door 2/1 waited 0",
    ];
    assert_eq!(lines(&mut harness), expected);
}

#[test]
fn release_after_a_failover_repeats_the_grant() {
    let mut harness = harness(&[("gpu", 1)]);
    let first = create(&mut harness, pod("first", "gpu=1"));
    let mut view = claim("one", "gpu=1", 20);
    let fields = view.claim.as_mut().unwrap();
    (fields.user, fields.description) = (Some("ana".into()), Some("demo".into()));
    create(&mut harness, view);
    harness.settle_seconds(5);
    terminate(&mut harness, &first);
    harness.drain();
    let Some(HistoryEntry::Lease(granted)) = harness.controllers[0].history.pop() else {
        panic!("the grant was not recorded");
    };
    assert_eq!(granted.waited, Some(Span::seconds(5)));
    assert_eq!(granted.user, Some("ana".into()));
    assert_eq!(granted.description, Some("demo".into()));
    harness.crash(0);
    harness.settle_seconds(22);
    let released = Transition {
        kind: TransitionKind::Released(ReleaseCause::Presumed),
        at: granted.at.after(Span::seconds(21)),
        in_use: 0,
        ..*granted
    };
    let inherited = Transition {
        kind: TransitionKind::Held,
        at: granted.at,
        in_use: 1,
        ..released.clone()
    };
    let expected = [inherited, released].map(|it| HistoryEntry::Lease(Box::new(it)));
    assert_eq!(harness.controllers[0].history, expected);
}

#[test]
fn holder_that_vanished_during_downtime_has_only_its_lease() {
    let mut harness = harness(&[("gpu", 1)]);
    let uid = create(&mut harness, pod("a", "gpu=1"));
    harness.drain();
    harness.server.delete_pod(&uid);
    harness.crash(0);
    harness.settle_seconds(11);
    let expected = ["Held a=1 gpu 1/1", "Released(Presumed) a=1 gpu 0/1"];
    assert_eq!(lines(&mut harness), expected);
}

#[test]
fn long_lived_holder_is_logged_periodically() {
    let mut harness = harness(&[("gpu", 3)]);
    create(&mut harness, pod("a", "gpu=2"));
    assert_eq!(lines(&mut harness).len(), 1);
    for _ in 0..3 {
        harness.advance_ms(HELD_LINE_EVERY.0 - 1);
        assert_eq!(lines(&mut harness), [""; 0]);
        harness.advance_ms(1);
        assert_eq!(lines(&mut harness), ["Held a=2 gpu 2/3 waited 0"]);
    }
}

#[test]
fn inherited_holders_are_logged_at_a_bounded_rate() {
    let count = HELD_LINES_PER_SECOND + 7;
    let mut harness = harness(&[("gpu", 1_000)]);
    for index in 0..count {
        harness.server.put_pod(pod(&format!("p{index}"), "gpu=1"));
    }
    harness.settle_seconds(2);
    harness.crash(0);
    let mut all = lines(&mut harness);
    assert_eq!(all.len(), HELD_LINES_PER_SECOND);
    harness.settle_seconds(5);
    all.extend(lines(&mut harness));
    let usage = format!("gpu {count}/1000");
    assert!(
        all.iter()
            .all(|it| it.starts_with("Held") && it.contains(&usage))
    );
    assert_eq!(all.len(), count);
    assert_eq!(std::collections::BTreeSet::from_iter(all).len(), count);
}

#[test]
fn change_of_capacity_is_logged_with_one_holder() {
    let mut harness = harness_with_specs([("env", named_spec("red,green,blue"))]);
    create(&mut harness, pod("a", "env=1"));
    create(&mut harness, pod("b", "env=1"));
    assert_eq!(lines(&mut harness).len(), 2);
    edit(&mut harness, "env", |it| set_paused(it, "blue", Some("")));
    harness.drain();
    let logged = harness.controllers[0].history.as_slice();
    assert!(matches!(logged, [HistoryEntry::Lease(it)] if it.paused == 1));
    assert_eq!(lines(&mut harness), ["Held a=1 env 2/3 waited 1"]);
    edit(&mut harness, "env", |it| it.capacity = 2);
    assert_eq!(lines(&mut harness), ["Held a=1 env 2/2 waited 1"]);
}

#[test]
fn recreated_limit_adopts_its_holders_without_their_wait() {
    let mut harness = harness(&[("gpu", 2)]);
    let a = create(&mut harness, pod("a", "gpu=1"));
    create(&mut harness, pod("b", "gpu=1"));
    assert_eq!(lines(&mut harness).len(), 2);
    harness.server.delete_limit(&limit("gpu"));
    assert_eq!(lines(&mut harness), ["Deleted gpu"]);
    harness.server.create_limit(limit("gpu"), limit_spec(1));
    harness.settle_seconds(2);
    terminate(&mut harness, &a);
    let expected = [
        "Adopted a=1 gpu 1/1",
        "Adopted b=1 gpu 2/1",
        "Released(Confirmed) a=1 gpu 1/1",
    ];
    assert_eq!(lines(&mut harness), expected);
}

#[test]
fn corrected_lease_is_not_adopted_again() {
    let corrections: [fn(&mut Lease); 2] = [
        |it| it.attempt = Attempt::Number(7),
        |it| it.amount = Amount::Slots(2),
    ];
    for corrupt in corrections {
        let mut harness = harness(&[("gpu", 2)]);
        let a = create(&mut harness, pod("a", "gpu=1"));
        assert_eq!(lines(&mut harness).len(), 1);
        let granted = status(&harness, "gpu").leases[0].clone();
        let mut corrupted = status(&harness, "gpu").clone();
        corrupt(&mut corrupted.leases[0]);
        let mut object = harness.server.limits[&limit("gpu")].clone();
        object.status = Parsed::Read(corrupted.into());
        harness.server.put_limit(object);
        harness.settle_seconds(5);
        let lease = &status(&harness, "gpu").entries().next().unwrap();
        assert_eq!(
            (lease.attempt, lease.amount),
            (granted.attempt, granted.amount)
        );
        assert_eq!(lines(&mut harness), [""; 0]);
        terminate(&mut harness, &a);
        assert_eq!(
            lines(&mut harness),
            ["Released(Confirmed) a=1 gpu 0/2 waited 0"]
        );
    }
}

#[test]
fn lease_that_regains_its_names_is_not_adopted_again() {
    let mut harness = harness_with_specs([("env", named_spec("red"))]);
    create(&mut harness, pod("a", "env=1"));
    harness.drain();
    harness.server.delete_limit(&limit("env"));
    harness.server.create_limit(limit("env"), limit_spec(1));
    harness.settle_seconds(2);
    assert_eq!(lines(&mut harness).last().unwrap(), "Adopted a=1 env 1/1");
    edit(&mut harness, "env", |spec| *spec = named_spec("red"));
    harness.settle_seconds(2);
    assert!(status(&harness, "env").leases[0].slot_names.is_some());
    assert_eq!(lines(&mut harness), [""; 0]);
}

/// The watch may deliver the adoption, and then the termination, before the write's response.
#[test]
fn adoption_is_recorded_before_the_release() {
    let mut adoptions = 0;
    for (seed, steps) in (0..20).flat_map(|seed| (0..16).map(move |steps| (seed, steps))) {
        let mut harness = harness(&[("gpu", 1)]);
        let uid = create(&mut harness, pod("a", "gpu=1"));
        harness.drain();
        harness.server.delete_limit(&limit("gpu"));
        lines(&mut harness);
        harness.rng = Rng::new(seed);
        harness.server.create_limit(limit("gpu"), limit_spec(1));
        for _ in 0..steps {
            harness.step();
        }
        terminate(&mut harness, &uid);
        // A holder from an outdated list counts until it is polled.
        harness.settle_seconds(30);
        let lines = lines(&mut harness);
        let kinds: Vec<_> = lines.iter().filter_map(|it| it.split(' ').next()).collect();
        let is_adopted = kinds == ["Adopted", "Released(Confirmed)"];
        assert!(
            is_adopted || kinds.is_empty(),
            "seed {seed}, {steps} steps: {lines:?}"
        );
        adoptions += usize::from(is_adopted);
    }
    assert!(adoptions > 0);
}

/// The settling time may elapse while the write of its last checkpoint is in flight.
#[test]
fn release_during_a_checkpoint_is_recorded_once() {
    for latency_ms in (100..2_000).step_by(100) {
        let mut harness = harness(&[("gpu", 1)]);
        let uid = create(&mut harness, pod("a", "gpu=1"));
        harness.drain();
        harness.controllers.clear();
        harness.server.delete_pod(&uid);
        let controller = harness.start();
        harness.controllers.push(controller);
        for _ in 0..30_000 / latency_ms {
            harness.step();
            harness.advance_ms(latency_ms);
        }
        let lines = lines(&mut harness);
        let expected = ["Held a=1 gpu 1/1", "Released(Presumed) a=1 gpu 0/1"];
        assert_eq!(lines, expected, "{latency_ms} ms");
    }
}

/// The holder gives up after each message of its grant in turn.
#[test]
fn grant_is_recorded_only_if_its_gate_opened() {
    let mut counts = std::collections::BTreeSet::new();
    for steps in 0..12 {
        let mut harness = harness(&[("gpu", 1)]);
        let uid = create(&mut harness, claim("one", "gpu=1", 600));
        for _ in 0..steps {
            harness.step();
        }
        release(&mut harness, &uid);
        let mut was_granted = false;
        loop {
            let view = harness.server.pods.get(&uid);
            was_granted |= view.is_some_and(|view| view.granted.is_some());
            if !harness.step() {
                break;
            }
        }
        harness.settle_seconds(3);
        assert_eq!(holders(&harness, "gpu"), [""; 0]);
        let lines = lines(&mut harness);
        assert_eq!(lines.len(), 2 * usize::from(was_granted), "{lines:?}");
        counts.insert(lines.len());
    }
    assert_eq!(counts.len(), 2, "both outcomes must occur");
}

#[test]
fn rate_limit_take_is_not_recorded() {
    let mut spec = limit_spec(5);
    spec.decay = Some(Decay {
        slots: 1,
        period: Span::seconds(1),
    });
    let mut harness = harness_with_specs([("api", spec)]);
    let mut view = pod("a", "");
    if let Ok(wants) = &mut view.parsed {
        add_mention(wants, limit("api"), Amount::Rate(1));
    }
    let uid = create(&mut harness, view);
    harness.settle_seconds(1);
    assert!(harness.server.pods[&uid].is_gate_open());
    assert_eq!(lines(&mut harness), [""; 0]);
}

#[test]
fn ledger_records_nothing_by_default() {
    let mut harness = harness(&[]);
    let mut ledger = follower();
    ledger.handle(Now::default(), Command::Lead { epoch: Epoch(1) });
    harness.controllers[0].ledger = ledger;
    harness.server.create_limit(limit("gpu"), limit_spec(1));
    create(&mut harness, pod("a", "gpu=1"));
    harness.settle_seconds(2);
    assert_eq!(holders(&harness, "gpu"), ["a"]);
    assert_eq!(lines(&mut harness), [""; 0]);
}

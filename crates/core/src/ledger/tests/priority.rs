//! Tests that a blocked request reserves immediately against lower priorities, the exceptions to
//! that rule, and what the queries report about overtaking.

use std::sync::Arc;

use crate::testing::claim_helpers::release;
use crate::testing::helpers::{
    SUSPENDED, add_mention, create, edit, is_gate_open, submit, terminate, world, world_of,
};
use crate::testing::scenario::{lock_spec, spec};
use crate::testing::server::limit;
use crate::testing::world::World;
use crate::testing::{claim, lock, pod};
use crate::*;

const LOW: i32 = -10;

/// Creates a request with this priority, and lets the controller react.
fn request(world: &mut World, view: RequestView, priority: i32) -> Uid {
    let uid = create(world, RequestView { priority, ..view });
    world.settle(1);
    uid
}

fn with(mut view: RequestView, key: LimitKey, amount: Amount) -> RequestView {
    if let Ask::Wants(wants) = &mut view.ask {
        add_mention(wants, key, amount);
    }
    view
}

fn ledger(world: &World) -> &Ledger {
    &world.controllers[0].ledger
}

/// Returns who can overtake a request, and for how many seconds after its arrival.
fn overtaking(world: &World, uid: &Uid) -> Option<(Overtakers, Option<u64>)> {
    let Overtaking { by, until, .. } = ledger(world).overtaking(uid)?;
    let arrival = world.server.pods[uid].arrival;
    Some((by, until.map(|until| until.since(arrival).0 / 1000)))
}

#[test]
fn only_equal_priority_overtakes_a_blocked_pod_claim_or_job() {
    let job = RequestView {
        job: Some(SUSPENDED),
        ..pod("large", "gpu=3")
    };
    for options in [&[][..], &["fair"], &["names=a,b,c"]] {
        for large in [pod("large", "gpu=3"), claim("large", "gpu=3"), job.clone()] {
            if large.job.is_some() && options == ["names=a,b,c"] {
                continue;
            }
            let case = format!("{options:?} {:?}", large.kind());
            let mut world = world_of([("gpu", spec("3", options))]);
            let holder = request(&mut world, pod("holder", "gpu"), LOW);
            let large = request(&mut world, large, 0);
            let low = request(&mut world, pod("low", "gpu"), LOW);
            let equal = request(&mut world, pod("equal", "gpu"), 0);
            assert!(!is_gate_open(&world, &low), "{case}");
            assert!(is_gate_open(&world, &equal), "{case}");
            terminate(&mut world, &holder);
            terminate(&mut world, &equal);
            world.settle(1);
            assert!(is_gate_open(&world, &large), "{case}");
            assert!(!is_gate_open(&world, &low), "{case}");
        }
    }
}

#[test]
fn lower_priority_proceeds_as_soon_as_the_blocked_request_leaves() {
    let mut world = world(&[("gpu", 2)]);
    request(&mut world, pod("holder", "gpu"), 0);
    let large = request(&mut world, pod("large", "gpu=2"), 0);
    let low = request(&mut world, pod("low", "gpu"), LOW);
    assert!(!is_gate_open(&world, &low));
    world.server.delete_pod(&large);
    world.settle(1);
    assert!(is_gate_open(&world, &low));
}

#[test]
fn priority_holds_in_locks_rate_limits_and_worker_limits() {
    let locking = |name, amount| with(pod(name, ""), lock("schema"), amount);
    let taking = |name, slots| with(pod(name, ""), limit("api"), Amount::Rate(slots));
    let building = |name, slots| RequestView {
        labels: Arc::new([("worker".into(), "w1".into())].into()),
        ..pod(name, slots)
    };
    for [holder, large, low] in [
        [
            locking("holder", Amount::Shared),
            locking("large", Amount::Exclusive),
            locking("low", Amount::Shared),
        ],
        [taking("holder", 1), taking("large", 2), taking("low", 1)],
        [
            building("holder", "build"),
            building("large", "build=2"),
            building("low", "build"),
        ],
    ] {
        let mut world = world_of([
            ("api", spec("2", &["decay=1/600"])),
            ("build", spec("2", &["family=worker"])),
        ]);
        world.server.create_limit(lock("schema"), lock_spec(&[]));
        let case = format!("{:?}", large.ask);
        let holder = request(&mut world, holder, LOW);
        request(&mut world, large, 0);
        let low = request(&mut world, low, LOW);
        assert!(is_gate_open(&world, &holder), "{case}");
        assert!(!is_gate_open(&world, &low), "{case}");
    }
}

#[test]
fn a_request_that_another_limit_blocks_idles_a_limit_no_sooner_and_no_longer() {
    let mut world = world(&[("shared", 1), ("own", 1)]);
    request(&mut world, pod("holder", "own"), 0);
    let both = request(&mut world, pod("both", "shared, own"), 5);
    let any = Overtakers::AnyPriority;
    assert_eq!(overtaking(&world, &both), Some((any, Some(60))));
    let early = request(&mut world, pod("early", "shared"), LOW);
    assert!(is_gate_open(&world, &early));
    world.settle(60);
    terminate(&mut world, &early);
    let late = request(&mut world, pod("late", "shared"), LOW);
    world.settle(590);
    assert!(!is_gate_open(&world, &late));
    assert_eq!(overtaking(&world, &both), None);
    world.settle(10);
    assert!(is_gate_open(&world, &late));
    assert_eq!(overtaking(&world, &both), Some((any, None)));
}

#[test]
fn a_request_that_its_share_blocks_reserves_only_within_its_namespace() {
    let mut world = world_of([("gpu", spec("4", &["max=2"]))]);
    request(&mut world, pod("holder", "gpu"), 0);
    let large = request(&mut world, pod("large", "gpu=2"), 0);
    let low = request(&mut world, pod("low", "gpu"), LOW);
    let guest = RequestView {
        namespace: "other".into(),
        ..pod("guest", "gpu")
    };
    let guest = request(&mut world, guest, LOW);
    assert!(!is_gate_open(&world, &low));
    assert!(is_gate_open(&world, &guest));
    let expected = (Overtakers::OtherNamespaces, None);
    assert_eq!(overtaking(&world, &large), Some(expected));
}

#[test]
fn a_replacement_pod_of_lower_priority_bypasses_the_reservation() {
    let web = |name: &str| RequestView {
        labels: Arc::new([("pod-template-hash".into(), "1".into())].into()),
        ..pod(&format!("web-1-{name}"), "gpu")
    };
    let mut world = world(&[("gpu", 2)]);
    let old = request(&mut world, web("aaaaa"), LOW);
    request(&mut world, web("bbbbb"), LOW);
    request(&mut world, pod("large", "gpu=2"), 0);
    terminate(&mut world, &old);
    let other = request(&mut world, pod("other", "gpu"), LOW);
    let replacement = request(&mut world, web("ccccc"), LOW);
    assert!(!is_gate_open(&world, &other));
    assert!(is_gate_open(&world, &replacement));
}

#[test]
fn a_pooled_claim_of_lower_priority_is_recalled_although_shares_are_even() {
    let pooled = |client: &str, name| {
        let mut view = claim(name, "api");
        view.claim.as_mut().unwrap().reuse = Some(Reuse::new(client.into(), ReusePurpose::Hold));
        view
    };
    for (priority, is_recalled) in [(0, false), (LOW, true)] {
        let mut world = world(&[("api", 2)]);
        request(&mut world, pooled("a", "a1"), 0);
        let other = request(&mut world, pooled("b", "b1"), priority);
        let more = request(&mut world, pooled("a", "a2"), 0);
        let usable = world.server.pods[&other].reuse().unwrap().usable();
        assert_eq!(usable == 0, is_recalled, "priority {priority}");
        release(&mut world, &other);
        request(&mut world, pooled("b", "b2"), priority);
        assert!(is_gate_open(&world, &more));
    }
}

#[test]
fn the_status_of_a_request_reports_until_when_it_can_be_overtaken() {
    let mut world = world_of([
        ("gpu", spec("2", &["reserve=10"])),
        ("strict", spec("2", &["strict"])),
        ("one", spec("1", &[])),
    ]);
    request(&mut world, pod("holder", "gpu, strict, one"), 0);
    let strict = request(&mut world, pod("strict", "strict=2"), 0);
    let small = request(&mut world, pod("small", "one"), 0);
    let large = request(&mut world, pod("large", "gpu=2"), 0);
    let message = |world: &World| ledger(world).told(&large, |_| true).unwrap().message;
    let expected = (Overtakers::SamePriority, Some(10));
    assert_eq!(overtaking(&world, &large), Some(expected));
    let sentence = "; smaller requests of the same priority can overtake it until 1970-";
    assert!(message(&world).contains(sentence), "{}", message(&world));
    assert_eq!(overtaking(&world, &strict), None);
    assert_eq!(overtaking(&world, &small), None, "nothing is smaller");
    world.settle(10);
    assert_eq!(overtaking(&world, &large), None);
    assert!(!message(&world).contains("overtake"));
}

#[test]
fn a_request_with_an_obstacle_reserves_nothing_and_has_a_position_only_if_paused() {
    let mut world = world_of([
        ("gpu", spec("1", &[])),
        ("paused", spec("1", &[])),
        ("quarantined", spec("1", &[])),
        ("build", spec("1", &["family=worker"])),
    ]);
    edit(&mut world, "paused", |spec| spec.mode = Mode::Paused);
    world.server.set_aside(&limit("quarantined"), true);
    // The family allows two workers.
    for (name, slots) in [("w1", "build"), ("w2", "build"), ("w3", "build, gpu")] {
        let mut view = pod(name, slots);
        view.labels = Arc::new([("worker".into(), name.into())].into());
        request(&mut world, view, 5);
    }
    request(&mut world, pod("quarantined", "gpu, quarantined"), 5);
    let paused = request(&mut world, pod("paused", "gpu, paused"), 5);
    let low = request(&mut world, pod("low", "gpu"), LOW);
    assert!(is_gate_open(&world, &low));
    let next = submit(&mut world, "ns", "next", "gpu");
    world.settle(1);
    let waiters = ledger(&world).waiters(&limit("gpu"));
    let positions: Vec<_> = waiters
        .iter()
        .map(|it| (it.name.as_str(), it.position))
        .collect();
    let expected = [
        ("paused", Some(1)),
        ("next", Some(2)),
        ("w3", None),
        ("quarantined", None),
    ];
    assert_eq!(positions, expected);
    assert_eq!(ledger(&world).ahead(&next), Some(1));
    let expected = (Overtakers::AnyPriority, None);
    assert_eq!(overtaking(&world, &paused), Some(expected));
}

//! Tests for exceeded bounds and persistently rejected writes: the affected request gets a reason,
//! and all others proceed.

use crate::data::bounds::{BACKOFF_MAX, LEASES_MAX};
use crate::server::set_attempt;
use crate::testing::helpers::{
    has_terminated, is_gate_open, state, status, submit, terminate, world,
};
use crate::testing::server::limit;
use crate::testing::world::World;
use crate::testing::{limit_spec, options, pod};
use crate::*;

fn create(world: &mut World, name: &str) -> Uid {
    submit(world, "ns", name, "gpu=1")
}

fn has_event(world: &World, reason: &str) -> bool {
    let prefix = format!("{reason} ");
    world.events.iter().any(|event| event.starts_with(&prefix))
}

#[test]
fn one_holder_more_than_a_status_can_list_waits_and_is_told_why() {
    let mut world = world(&[("gpu", LEASES_MAX as u64 + 1)]);
    let uids: Vec<Uid> = (0..=LEASES_MAX)
        .map(|number| create(&mut world, &format!("p{number}")))
        .collect();
    world.settle(4);
    assert_eq!(status(&world, "gpu").leases.len(), LEASES_MAX);
    let last = &uids[LEASES_MAX];
    assert!(!is_gate_open(&world, last));
    let full = RequestState::Waiting(Some(Cause::LeasesFull(limit("gpu"))));
    assert_eq!(state(&world, last), Some(full));
    assert!(has_event(&world, "LeasesFull"), "{:?}", world.events);
    terminate(&mut world, &uids[0]);
    world.settle(2);
    assert!(is_gate_open(&world, last));
}

#[test]
fn more_running_holders_than_a_status_can_list_keep_a_limit_from_granting() {
    let mut world = World::new(1, 0, 1);
    let uids: Vec<Uid> = (0..=LEASES_MAX)
        .map(|number| {
            let mut view = pod(&format!("p{number}"), "gpu=1");
            view.gates.ours = None;
            world.server.put_pod(view).uid
        })
        .collect();
    world.settle(1);
    world.server.create_limit(limit("gpu"), limit_spec(5_000));
    world.settle(2);
    let uid = create(&mut world, "late");
    world.settle(2);
    let ready = status(&world, "gpu").conditions["Ready"].clone();
    assert_eq!((ready.holds, &*ready.reason), (false, "TooManyHolders"));
    assert!(!is_gate_open(&world, &uid));
    // The remaining holders fit into the status.
    terminate(&mut world, &uids[0]);
    terminate(&mut world, &uids[1]);
    world.settle(3);
    assert!(status(&world, "gpu").fenced);
    assert!(is_gate_open(&world, &uid));
    assert_eq!(status(&world, "gpu").entries().count(), LEASES_MAX);
}

#[test]
fn a_status_refused_for_one_request_is_written_for_the_others() {
    let mut world = world(&[("gpu", 8)]);
    world.rejected_holders.push("uid-bad".into());
    let uids: Vec<Uid> = ["a", "b", "bad", "c", "d"]
        .map(|name| create(&mut world, name))
        .into();
    world.settle(60);
    for uid in &uids {
        assert_eq!(
            is_gate_open(&world, uid),
            uid.as_str() != "uid-bad",
            "{uid}"
        );
    }
    assert!(has_event(&world, "RevealRefused"), "{:?}", world.events);
    world.rejected_holders.clear();
    world.settle(150);
    assert!(is_gate_open(&world, &uids[2]));
}

#[test]
fn a_start_that_is_denied_gives_its_slots_to_the_next_request() {
    let mut world = world(&[("gpu", 1)]);
    world.denied.push(PatchKind::OpenGate);
    let uid = create(&mut world, "a");
    world.settle(2);
    assert_eq!(status(&world, "gpu").leases.len(), 0);
    world.settle(10);
    assert!(has_event(&world, "RevealRefused"), "{:?}", world.events);
    // The controller retries after two minutes.
    world.denied.clear();
    let next = create(&mut world, "b");
    world.settle(2);
    assert!(is_gate_open(&world, &next));
    terminate(&mut world, &next);
    world.settle(180);
    assert!(is_gate_open(&world, &uid));
}

#[test]
fn a_pod_whose_attempt_cannot_be_raised_keeps_its_slots() {
    let mut world = world(&[("gpu", 1)]);
    world
        .denied
        .extend([PatchKind::OpenGate, PatchKind::RaiseAttempt]);
    let uid = create(&mut world, "a");
    world.settle(200);
    assert_eq!(status(&world, "gpu").leases.len(), 1);
    assert!(has_event(&world, "AbortRefused"), "{:?}", world.events);
    // A webhook recovers after minutes of downtime. The next retry raises the attempt, and the pod
    // starts immediately.
    world.denied.clear();
    world.settle(BACKOFF_MAX.0.div_ceil(1_000) + 2);
    assert!(is_gate_open(&world, &uid));
}

#[test]
fn a_pod_restored_with_its_gate_ends_if_its_lease_has_the_last_attempt() {
    let mut world = world(&[("gpu", 1)]);
    let mut running = pod("a", "gpu=1");
    running.gates.ours = None;
    set_attempt(&mut running, Attempt::TimedOut);
    let a = world.server.put_pod(running).uid;
    world.settle(1);
    let attempts = |world: &World| -> Vec<Attempt> {
        let status = status(world, "gpu");
        status.leases.iter().map(|lease| lease.attempt).collect()
    };
    assert_eq!(attempts(&world), [Attempt::TimedOut]);
    // No attempt is higher than the last one, so the controller writes it directly instead of
    // counting up to it.
    world.server.put_pod(pod("a", "gpu=1"));
    let b = create(&mut world, "b");
    world.settle(5);
    let restored = &world.server.pods[&a];
    assert_eq!(restored.attempt, Some(Attempt::TimedOut));
    assert!(has_terminated(&world, &a));
    assert!(is_gate_open(&world, &b));
    assert_eq!(attempts(&world), [Attempt::Number(0)]);
}

#[test]
fn after_the_highest_number_comes_the_last_attempt() {
    let mut world = world(&[("gpu", 1)]);
    world.denied.push(PatchKind::OpenGate);
    let mut view = pod("a", "gpu=1");
    set_attempt(&mut view, Attempt::Number(u32::MAX));
    let a = world.server.put_pod(view).uid;
    world.settle(70);
    assert_eq!(world.server.pods[&a].attempt, Some(Attempt::TimedOut));
    assert!(status(&world, "gpu").leases.is_empty());
}

#[test]
fn too_many_waiting_pods_are_reported_together_by_one_event() {
    let mut world = world(&[("gpu", 0)]);
    for number in 0..300 {
        create(&mut world, &format!("p{number}"));
    }
    world.settle(60);
    let many = world
        .events
        .iter()
        .find(|it| it.starts_with("ManyWaiting "));
    let many = many.unwrap_or_else(|| {
        panic!(
            "{} events: {:?}",
            world.events.len(),
            &world.events[world.events.len() - 3..]
        )
    });
    assert!(many.contains("300 pods and claims are waiting"), "{many}");
}

/// Returns a ledger that tracks up to `pods` waiting pods per namespace, and half as many again in
/// total.
fn small_ledger(pods: usize) -> Ledger {
    let namespace = pods * 2;
    let total = namespace / 2 * 3;
    Ledger::new(Options {
        memory: MemoryBounds { namespace, total },
        ..options("p")
    })
}

fn observe(ledger: &mut Ledger, at: u64, mut view: RequestView) {
    let now = Now {
        tick: Tick(at),
        server: Micros(at * 1000),
    };
    view.version = Version(u128::from(at));
    ledger.handle(now, Command::RequestSeen(Box::new(view)));
}

fn effects(ledger: &mut Ledger) -> Vec<Effect> {
    std::iter::from_fn(|| ledger.poll_effect()).collect()
}

#[test]
fn pods_beyond_the_bound_of_a_namespace_are_told_so_and_listed_later() {
    let mut ledger = small_ledger(10);
    ledger.handle(Now::default(), Command::Lead { epoch: Epoch(1) });
    for number in 0..12 {
        observe(&mut ledger, number + 1, pod(&format!("p{number}"), "gpu=1"));
    }
    assert_eq!(ledger.requests_len(), 10);
    assert_eq!(ledger.take_stats().requests_beyond_bound, 2);
    let all = effects(&mut ledger);
    let is_quota_event =
        |effect: &&Effect| matches!(effect, Effect::Event(it) if it.reason == "TooManyRequests");
    assert_eq!(all.iter().filter(is_quota_event).count(), 2);
    let lists = |effect: &Effect| matches!(effect, Effect::ListRequests { .. });
    assert!(!all.iter().any(lists));
    // A running pod is tracked even beyond the quota, and other namespaces have separate quotas.
    let mut running = pod("runs", "gpu=1");
    running.gates.ours = None;
    observe(&mut ledger, 20, running);
    let mut other = pod("other", "gpu=1");
    other.namespace = "other".into();
    observe(&mut ledger, 21, other);
    assert_eq!(ledger.requests_len(), 12);
    let mut listed = false;
    for number in 0..3 {
        let mut last = pod(&format!("p{number}"), "gpu=1");
        last.version = Version(30 + number);
        let now = Now {
            tick: Tick(30),
            server: Micros(30_000),
        };
        ledger.handle(now, Command::RequestVanished(Box::new(last)));
        for effect in effects(&mut ledger) {
            listed |= lists(&effect);
            if let Effect::ReadRequest { uid, .. } = effect {
                let found = Found::Absent;
                ledger.handle(now, Command::RequestRead { uid, found });
            }
        }
    }
    listed |= effects(&mut ledger).iter().any(lists);
    assert!(listed, "requests are relisted once memory is available");
}

#[test]
fn a_pod_that_names_many_limits_counts_as_many_pods_also_after_an_edit() {
    let many: Vec<String> = (0..9).map(|number| format!("l{number}=1")).collect();
    let many = many.join(", ");
    let mut ledger = small_ledger(10);
    observe(&mut ledger, 1, pod("a", &many));
    observe(&mut ledger, 2, pod("b", &many));
    observe(&mut ledger, 3, pod("c", "gpu=1"));
    observe(&mut ledger, 4, pod("c", &many));
    ledger.handle(Now::default(), Command::Lead { epoch: Epoch(1) });
    effects(&mut ledger);
    let cause = |name: &str| match ledger.request_state(&format!("uid-{name}").into()) {
        Some(RequestState::Waiting(Some(cause))) => cause.reason(),
        other => panic!("{name}: {other:?}"),
    };
    assert_eq!(ledger.requests_len(), 2, "b is not tracked");
    assert_eq!(cause("a"), "LimitNotFound");
    assert_eq!(cause("c"), "BadAnnotation");
}

//! Tests for exceeded bounds and persistently rejected writes: the affected request gets a reason,
//! and all others proceed.

use crate::data::bounds::{BACKOFF_MAX, LEASES_MAX};
use crate::server::set_attempt;
use crate::testing::harness::Harness;
use crate::testing::helpers::{
    harness, has_terminated, is_gate_open, state, status, submit, terminate,
};
use crate::testing::server::limit;
use crate::testing::{limit_spec, options, pod};
use crate::*;

fn create(harness: &mut Harness, name: &str) -> Uid {
    submit(harness, "ns", name, "gpu=1")
}

fn has_event(harness: &Harness, reason: &str) -> bool {
    let prefix = format!("{reason} ");
    harness
        .events
        .iter()
        .any(|event| event.starts_with(&prefix))
}

#[test]
#[ignore = "takes seconds; tests/run runs it"]
fn request_waits_when_the_lease_list_is_full() {
    let mut harness = harness(&[("gpu", LEASES_MAX as u64 + 1)]);
    let uids: Vec<Uid> = (0..=LEASES_MAX)
        .map(|number| create(&mut harness, &format!("p{number}")))
        .collect();
    harness.settle_seconds(4);
    assert_eq!(status(&harness, "gpu").leases.len(), LEASES_MAX);
    let last = &uids[LEASES_MAX];
    assert!(!is_gate_open(&harness, last));
    let full = RequestState::Waiting(Some(Cause::LeasesFull(limit("gpu"))));
    assert_eq!(state(&harness, last), Some(full));
    assert!(has_event(&harness, "LeasesFull"), "{:?}", harness.events);
    terminate(&mut harness, &uids[0]);
    harness.settle_seconds(2);
    assert!(is_gate_open(&harness, last));
}

#[test]
fn too_many_running_holders_block_grants() {
    let mut harness = Harness::new(1, 0, 1);
    let uids: Vec<Uid> = (0..=LEASES_MAX)
        .map(|number| {
            let mut view = pod(&format!("p{number}"), "gpu=1");
            view.gates.ours = None;
            harness.server.put_pod(view).uid
        })
        .collect();
    harness.settle_seconds(1);
    harness.server.create_limit(limit("gpu"), limit_spec(5_000));
    harness.settle_seconds(2);
    let uid = create(&mut harness, "late");
    harness.settle_seconds(2);
    let ready = status(&harness, "gpu").conditions["Ready"].clone();
    assert_eq!((ready.is_true, &*ready.reason), (false, "TooManyHolders"));
    assert!(!is_gate_open(&harness, &uid));
    // The remaining holders fit into the status.
    terminate(&mut harness, &uids[0]);
    terminate(&mut harness, &uids[1]);
    harness.settle_seconds(3);
    assert!(status(&harness, "gpu").fenced);
    assert!(is_gate_open(&harness, &uid));
    assert_eq!(status(&harness, "gpu").entries().count(), LEASES_MAX);
}

#[test]
fn status_rejected_for_one_request_is_written_for_the_others() {
    let mut harness = harness(&[("gpu", 8)]);
    harness.rejected_holders.push("uid-bad".into());
    let uids: Vec<Uid> = ["a", "b", "bad", "c", "d"]
        .map(|name| create(&mut harness, name))
        .into();
    harness.settle_seconds(60);
    for uid in &uids {
        assert_eq!(
            is_gate_open(&harness, uid),
            uid.as_str() != "uid-bad",
            "{uid}"
        );
    }
    assert!(has_event(&harness, "RevealRefused"), "{:?}", harness.events);
    harness.rejected_holders.clear();
    harness.settle_seconds(150);
    assert!(is_gate_open(&harness, &uids[2]));
}

#[test]
fn denied_gate_patch_frees_slots_for_the_next_request() {
    let mut harness = harness(&[("gpu", 1)]);
    harness.denied.push(PatchKind::OpenGate);
    let uid = create(&mut harness, "a");
    harness.settle_seconds(2);
    assert_eq!(status(&harness, "gpu").leases.len(), 0);
    harness.settle_seconds(10);
    assert!(has_event(&harness, "RevealRefused"), "{:?}", harness.events);
    // The controller retries after two minutes.
    harness.denied.clear();
    let next = create(&mut harness, "b");
    harness.settle_seconds(2);
    assert!(is_gate_open(&harness, &next));
    terminate(&mut harness, &next);
    harness.settle_seconds(180);
    assert!(is_gate_open(&harness, &uid));
}

#[test]
fn pod_whose_attempt_cannot_be_raised_keeps_its_slots() {
    let mut harness = harness(&[("gpu", 1)]);
    harness
        .denied
        .extend([PatchKind::OpenGate, PatchKind::RaiseAttempt]);
    let uid = create(&mut harness, "a");
    harness.settle_seconds(200);
    assert_eq!(status(&harness, "gpu").leases.len(), 1);
    assert!(has_event(&harness, "AbortRefused"), "{:?}", harness.events);
    // A webhook recovers after minutes of downtime. The next retry raises the attempt, and the pod
    // starts immediately.
    harness.denied.clear();
    harness.settle_seconds(BACKOFF_MAX.0.div_ceil(1_000) + 2);
    assert!(is_gate_open(&harness, &uid));
}

#[test]
fn restored_gated_pod_fails_if_its_lease_has_the_last_attempt() {
    let mut harness = harness(&[("gpu", 1)]);
    let mut running = pod("a", "gpu=1");
    running.gates.ours = None;
    set_attempt(&mut running, Attempt::TimedOut);
    let a = harness.server.put_pod(running).uid;
    harness.settle_seconds(1);
    let attempts = |harness: &Harness| -> Vec<Attempt> {
        let status = status(harness, "gpu");
        status.leases.iter().map(|lease| lease.attempt).collect()
    };
    assert_eq!(attempts(&harness), [Attempt::TimedOut]);
    // No attempt is higher than the last one, so the controller writes it directly instead of
    // counting up to it.
    harness.server.put_pod(pod("a", "gpu=1"));
    let b = create(&mut harness, "b");
    harness.settle_seconds(5);
    let restored = &harness.server.pods[&a];
    assert_eq!(restored.attempt, Some(Attempt::TimedOut));
    assert!(has_terminated(&harness, &a));
    assert!(is_gate_open(&harness, &b));
    assert_eq!(attempts(&harness), [Attempt::Number(0)]);
}

#[test]
fn highest_attempt_number_is_followed_by_timed_out() {
    let mut harness = harness(&[("gpu", 1)]);
    harness.denied.push(PatchKind::OpenGate);
    let mut view = pod("a", "gpu=1");
    set_attempt(&mut view, Attempt::Number(u32::MAX));
    let a = harness.server.put_pod(view).uid;
    harness.settle_seconds(70);
    assert_eq!(harness.server.pods[&a].attempt, Some(Attempt::TimedOut));
    assert!(status(&harness, "gpu").leases.is_empty());
}

#[test]
fn many_waiting_pods_are_summarized_in_one_event() {
    let mut harness = harness(&[("gpu", 0)]);
    for number in 0..300 {
        create(&mut harness, &format!("p{number}"));
    }
    harness.settle_seconds(60);
    let many = harness
        .events
        .iter()
        .find(|it| it.starts_with("ManyWaiting "));
    let many = many.unwrap_or_else(|| {
        panic!(
            "{} events: {:?}",
            harness.events.len(),
            &harness.events[harness.events.len() - 3..]
        )
    });
    assert!(many.contains("300 pods and claims are waiting"), "{many}");
}

/// Returns a ledger that tracks up to `pods` waiting pods per namespace.
fn small_ledger(pods: usize) -> Ledger {
    let namespace = pods * 2;
    let total = MemoryBounds::default().total;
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
fn pods_over_the_namespace_quota_are_reported_and_relisted() {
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
fn memory_quota_weighs_pods_by_their_limits_after_edits_too() {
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

/// Returns how many of these pods a follower tracks within a total quota of 1 MiB.
fn admitted_per_mib(new_pod: impl Fn(&str) -> RequestView) -> usize {
    let mut ledger = Ledger::new(Options {
        memory: MemoryBounds {
            total: 1024,
            ..MemoryBounds::NONE
        },
        ..options("p")
    });
    for number in 1..=1_000 {
        observe(&mut ledger, number, new_pod(&format!("p{number}")));
    }
    ledger.requests_len()
}

#[test]
fn total_quota_charges_labels_and_separate_queues() {
    let plain = admitted_per_mib(|name| pod(name, "gpu=1"));
    let labelled = admitted_per_mib(|name| RequestView {
        labels: Labels::new([("large", "x".repeat(800).as_str())]).into(),
        ..pod(name, "gpu=1")
    });
    let separate = admitted_per_mib(|name| pod(name, name));
    assert!(labelled < plain && separate < plain / 2);
    // The chart's memory limit leaves 169 MiB for requests.
    assert!(labelled * 169 >= 50_000, "{labelled} per MiB");
}

/// Returns a ledger with a total quota of 1 MiB, and a quota of `pods` per namespace.
fn ledger_with_one_mib(pods: usize) -> Ledger {
    let memory = MemoryBounds {
        namespace: pods * 2,
        total: 1024,
    };
    Ledger::new(Options {
        memory,
        ..options("p")
    })
}

/// Submits pods of a namespace that each need a separate queue. Returns how many are tracked.
fn flood(ledger: &mut Ledger, namespace: &str, pods: u64) -> usize {
    let before = ledger.requests_len();
    for number in 1..=pods {
        let name = format!("{namespace}{number:03}");
        let mut view = pod(&name, &name);
        view.namespace = namespace.into();
        observe(ledger, number, view);
    }
    ledger.requests_len() - before
}

#[test]
fn one_namespace_leaves_half_of_the_total_quota() {
    // 150 pods are to 1 MiB as the default 25,000 are to the chart's memory limit.
    let mut ledger = ledger_with_one_mib(150);
    let first = flood(&mut ledger, "a", 150);
    let second = flood(&mut ledger, "b", 150);
    assert!(first < 150);
    assert_eq!(first, second);
}

#[test]
fn raised_namespace_quota_still_leaves_memory_for_others() {
    let half = flood(&mut ledger_with_one_mib(150), "a", 999);
    let mut ledger = ledger_with_one_mib(1_000);
    let first = flood(&mut ledger, "a", 999);
    assert!(first * 10 > half * 18, "{first} and {half}");
    assert!(flood(&mut ledger, "b", 999) > 0);
}

#[test]
fn namespace_at_its_real_quota_causes_no_list() {
    let mut ledger = ledger_with_one_mib(150);
    ledger.handle(Now::default(), Command::Lead { epoch: Epoch(1) });
    flood(&mut ledger, "a", 150);
    let is_list = |effect: &Effect| matches!(effect, Effect::ListRequests { .. });
    assert!(!effects(&mut ledger).iter().any(is_list));
}

/// Returns which of 150 pods with separate workers a ledger tracks, if their family appears after
/// this many of them.
fn tracked_with_family_after(pods: u64, is_leader: bool) -> Vec<Uid> {
    let mut spec = limit_spec(1);
    spec.family = Some(FamilySpec {
        label: "team".into(),
        overrides: [].into(),
        paused: Default::default(),
        workers_max: 10,
        idle: Span::seconds(600),
    });
    let family = server::created(limit("gpu"), "uid-gpu".into(), Version(1), spec);

    let mut ledger = ledger_with_one_mib(150);
    if is_leader {
        ledger.handle(Now::default(), Command::Lead { epoch: Epoch(1) });
    }
    for number in 0..=150 {
        if number > 0 {
            // The UIDs sort in the opposite order of arrival.
            let name = format!("p{}", 999 - number);
            let mut view = pod(&name, "gpu=1");
            view.labels = Labels::new([("team", name.as_str())]).into();
            view.arrival = Micros(number);
            observe(&mut ledger, number, view);
        }
        if number == pods {
            ledger.handle(Now::default(), Command::LimitSeen(Box::new(family.clone())));
        }
        effects(&mut ledger);
    }
    assert_eq!(audit::audit(&ledger), []);
    ledger.requests.keys().cloned().collect()
}

#[test]
fn pods_that_precede_their_family_are_charged_like_later_ones() {
    for is_leader in [false, true] {
        let expected = tracked_with_family_after(0, is_leader);
        assert!((20..150).contains(&expected.len()));
        for pods in [20, 150] {
            assert_eq!(tracked_with_family_after(pods, is_leader), expected);
        }
    }
}

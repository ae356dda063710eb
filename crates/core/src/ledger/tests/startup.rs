//! Tests startup limits. `warmup` has one slot and a timeout of 60 s, and `db` is an ordinary limit.

use std::sync::Arc;

use super::history::lines;
use super::wait_events::change;
use crate::testing::claim_helpers::claim;
use crate::testing::harness::Harness;
use crate::testing::helpers::{
    SUSPENDED, create, edit, harness_with_specs, holders, is_gate_open, state, terminate,
};
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

const NO_HOLDERS: [&str; 0] = [];

fn startup(slots: u64, seconds: u64) -> LimitSpec {
    LimitSpec {
        startup_timeout: Some(Span::seconds(seconds)),
        ..limit_spec(slots)
    }
}

fn cluster() -> Harness {
    harness_with_specs([("warmup", startup(1, 60)), ("db", limit_spec(1))])
}

fn start(harness: &mut Harness, name: &str, slots: &str) -> Uid {
    let uid = create(harness, pod(name, slots));
    harness.drain();
    uid
}

fn set_ready(harness: &mut Harness, uid: &Uid, ready: bool) {
    change(harness, uid, |it| it.progress.ready = ready);
}

fn holders_after(harness: &mut Harness, seconds: u64) -> Vec<String> {
    harness.settle_seconds(seconds);
    holders(harness, "warmup")
}

fn recreate(harness: &mut Harness, spec: LimitSpec) {
    harness.server.delete_limit(&limit("warmup"));
    harness.server.create_limit(limit("warmup"), spec);
}

#[test]
fn ready_pod_releases_only_the_startup_limit() {
    let mut harness = cluster();
    let a = start(&mut harness, "a", "warmup, db");
    let b = start(&mut harness, "b", "warmup");
    let status = harness.controllers[0]
        .ledger
        .request_status(&b, |_| true)
        .unwrap();
    assert_eq!(
        status.message,
        "limit ns/warmup is full; 1 of 1 slots are held by starting pods, 0 ahead; a pod \
         releases its slots when it is Ready, or after 1m; held in this namespace by a"
    );
    lines(&mut harness);
    set_ready(&mut harness, &a, true);
    assert!(lines(&mut harness)[0].starts_with("Released(Ready) a=1 warmup"));
    assert_eq!(holders(&harness, "warmup"), ["b"]);
    assert_eq!(holders(&harness, "db"), ["a"]);
    let stats = harness.controllers[0].ledger.take_stats();
    assert_eq!((stats.releases_ready, stats.hold_times.len()), (1, 0));
}

#[test]
fn pod_is_not_counted_again_after_its_readiness_reverts() {
    let mut harness = cluster();
    let a = start(&mut harness, "a", "warmup");
    set_ready(&mut harness, &a, true);
    assert_eq!(holders_after(&mut harness, 1), NO_HOLDERS);
    set_ready(&mut harness, &a, false);
    assert_eq!(holders_after(&mut harness, 10), NO_HOLDERS);
    harness.crash(0);
    assert_eq!(holders_after(&mut harness, 10), NO_HOLDERS);
}

#[test]
fn one_observation_of_ready_survives_a_conflict() {
    let mut harness = cluster();
    let a = start(&mut harness, "a", "warmup");
    set_ready(&mut harness, &a, true);
    set_ready(&mut harness, &a, false);
    // Each edit makes the write in flight conflict.
    for _ in 0..6 {
        harness.step();
        harness.server.touch_limit(&limit("warmup"), []);
    }
    assert_eq!(holders_after(&mut harness, 5), NO_HOLDERS);
    assert!(harness.controllers[0].ledger.take_stats().conflicts > 0);
}

#[test]
fn failover_releases_ready_pods_and_restarts_timeouts() {
    let mut harness = harness_with_specs([("warmup", startup(2, 60))]);
    let [a, b] = ["a", "b"].map(|name| start(&mut harness, name, "warmup"));
    harness.settle_seconds(50);
    // No controller observes that `b` was Ready.
    set_ready(&mut harness, &a, true);
    set_ready(&mut harness, &b, true);
    set_ready(&mut harness, &b, false);
    harness.crash(0);
    assert_eq!(holders_after(&mut harness, 1), ["b"]);
    assert_eq!(holders_after(&mut harness, 57), ["b"]);
    assert_eq!(holders_after(&mut harness, 4), NO_HOLDERS);
}

#[test]
fn unscheduled_pod_times_out_with_one_warning() {
    let mut harness = cluster();
    start(&mut harness, "a", "warmup");
    start(&mut harness, "b", "warmup");
    assert_eq!(holders_after(&mut harness, 57), ["a"]);
    assert_eq!(holders_after(&mut harness, 4), ["b"]);
    let lines = lines(&mut harness);
    assert!(lines[1].starts_with("Released(Timeout) a=1"), "{lines:?}");
    let events = harness.events.iter();
    let warnings: Vec<_> = events
        .filter(|it| it.starts_with("StartupTimeout"))
        .collect();
    let expected = "pod was not Ready within 1m; released its slots of limit ns/warmup. The pod was not stopped";
    assert!(
        matches!(warnings[..], [it] if it.ends_with(expected)),
        "{warnings:?}"
    );
}

#[test]
fn two_timeouts_count_from_the_same_instant_and_follow_edits() {
    let mut harness = harness_with_specs([("warmup", startup(1, 60)), ("pull", startup(1, 20))]);
    start(&mut harness, "a", "warmup, pull");
    assert_eq!(holders_after(&mut harness, 22), ["a"]);
    assert_eq!(holders(&harness, "pull"), NO_HOLDERS);
    edit(&mut harness, "warmup", |it| *it = startup(1, 40));
    assert_eq!(holders_after(&mut harness, 16), ["a"]);
    assert_eq!(holders_after(&mut harness, 4), NO_HOLDERS);
}

#[test]
fn terminated_pod_is_released_before_it_was_ready() {
    let mut harness = cluster();
    let a = start(&mut harness, "a", "warmup");
    terminate(&mut harness, &a);
    assert_eq!(holders_after(&mut harness, 1), NO_HOLDERS);
}

#[test]
fn ready_condition_of_a_gated_pod_is_ignored() {
    let mut harness = cluster();
    edit(&mut harness, "warmup", |it| it.mode = Mode::Paused);
    let a = start(&mut harness, "a", "warmup");
    set_ready(&mut harness, &a, true);
    set_ready(&mut harness, &a, false);
    edit(&mut harness, "warmup", |it| it.mode = Mode::Active);
    assert_eq!(holders_after(&mut harness, 5), ["a"]);
}

#[test]
fn recreated_limit_adopts_claims_but_no_pods() {
    let mut harness = harness_with_specs([("warmup", startup(2, 60))]);
    start(&mut harness, "a", "warmup");
    create(&mut harness, claim("script", "warmup", 20));
    harness.drain();
    recreate(&mut harness, startup(2, 1));
    assert_eq!(holders_after(&mut harness, 10), ["script"]);
}

#[test]
fn recount_retains_leases_and_ignores_pods_that_started_without_one() {
    let mut harness = cluster();
    start(&mut harness, "a", "warmup");
    edit(&mut harness, "warmup", |it| it.mode = Mode::Disabled);
    let b = start(&mut harness, "b", "warmup");
    let mut bypassed = pod("c", "warmup");
    bypassed.gates.ours = None;
    let c = create(&mut harness, bypassed);
    harness.settle_seconds(2);
    assert!(is_gate_open(&harness, &b));
    edit(&mut harness, "warmup", |it| it.mode = Mode::Active);
    assert_eq!(holders_after(&mut harness, 10), ["a"]);
    let uncounted = harness.controllers[0].ledger.uncounted(&c);
    assert_eq!(uncounted, Some(Uncounted::default()));
}

#[test]
fn adding_the_field_releases_ready_pods_that_were_adopted() {
    let mut harness = harness_with_specs([("warmup", limit_spec(3))]);
    let pods = ["a", "b", "c"].map(|name| start(&mut harness, name, "warmup"));
    for uid in &pods[..2] {
        set_ready(&mut harness, uid, true);
    }
    recreate(&mut harness, limit_spec(1));
    assert_eq!(holders_after(&mut harness, 5).len(), 3);
    edit(&mut harness, "warmup", |it| *it = startup(1, 60));
    assert_eq!(holders_after(&mut harness, 1), ["c"]);
}

#[test]
fn grant_with_an_ordinary_limit_is_atomic() {
    let mut harness = cluster();
    let holder = start(&mut harness, "holder", "db");
    let both = start(&mut harness, "both", "warmup, db");
    assert_eq!(holders_after(&mut harness, 70), NO_HOLDERS);
    terminate(&mut harness, &holder);
    assert_eq!(holders_after(&mut harness, 1), ["both"]);
    assert!(is_gate_open(&harness, &both));
}

#[test]
fn whole_job_waits_with_pods_only() {
    let mut harness = cluster();
    let mut job = pod("train", "warmup");
    job.job = Some(SUSPENDED);
    let job = create(&mut harness, job);
    harness.settle_seconds(5);
    let cause = Cause::StartupForPods(limit("warmup"));
    assert_eq!(cause.code(), Reason::PodsOnly);
    assert_eq!(
        state(&harness, &job),
        Some(RequestState::Waiting(Some(cause)))
    );
}

#[test]
fn ready_replica_does_not_let_the_next_one_bypass_a_reservation() {
    let mut harness = harness_with_specs([("warmup", startup(2, 600))]);
    let replica = |harness: &mut Harness, suffix: &str| {
        let mut view = pod(&format!("web-1-{suffix}"), "warmup");
        view.labels = Arc::new([("pod-template-hash".into(), "1".into())].into());
        create(harness, view)
    };
    let [first, second] = ["aaaaa", "bbbbb"].map(|suffix| replica(&mut harness, suffix));
    harness.drain();
    start(&mut harness, "large", "warmup=2");
    harness.settle_seconds(70);
    replica(&mut harness, "ccccc");
    set_ready(&mut harness, &first, true);
    assert_eq!(holders_after(&mut harness, 2), ["web-1-bbbbb"]);
    set_ready(&mut harness, &second, true);
    assert_eq!(holders_after(&mut harness, 2), ["large"]);
}

#[test]
fn pods_that_need_a_quorum_advance_by_timeouts() {
    let mut harness = cluster();
    let members = ["a", "b", "c"].map(|name| start(&mut harness, name, "warmup"));
    let started = |harness: &Harness| {
        members
            .iter()
            .filter(|it| is_gate_open(harness, it))
            .count()
    };
    for expected in 1..=3 {
        assert_eq!(started(&harness), expected);
        harness.settle_seconds(61);
    }
}

#[test]
fn pods_from_a_template_that_timed_out_go_behind_other_workloads() {
    let (deployment, job) = ("pod-template-hash", "batch.kubernetes.io/controller-uid");
    // The healthy pod belongs to another Deployment, a corrected template, or another Job.
    for (label, healthy, sharing) in [
        (deployment, "db-1", Sharing::FirstCome),
        (deployment, "api-2", Sharing::FirstCome),
        (deployment, "db-1", Sharing::Fair),
        (job, "api-2", Sharing::FirstCome),
    ] {
        let mut harness = harness_with_specs([("warmup", limit_spec(1))]);
        let owners = ["api-1", "api-1", "api-1", healthy].into_iter().enumerate();
        let pods = owners.map(|(index, owner)| {
            let mut view = pod(&format!("{owner}-{index:05}"), "warmup");
            let (_, template) = owner.split_once('-').unwrap();
            view.labels = Arc::new([(label.into(), template.into())].into());
            create(&mut harness, view)
        });
        let pods: Vec<Uid> = pods.collect();
        harness.drain();
        edit(&mut harness, "warmup", |spec| {
            *spec = LimitSpec {
                sharing,
                ..startup(1, 60)
            };
        });
        assert_eq!(
            holders_after(&mut harness, 61),
            [format!("{healthy}-00003")]
        );
        // Later arrivals cannot starve a workload that is merely slow.
        start(&mut harness, "later", "warmup");
        set_ready(&mut harness, &pods[3], true);
        assert_eq!(holders_after(&mut harness, 1), ["api-1-00001"]);
    }
}

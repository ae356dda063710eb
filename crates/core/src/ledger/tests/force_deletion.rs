//! Tests force deletions of pods that are already terminating. The settling time is 10 s.

use super::wait_events::{change, named};
use crate::testing::harness::Harness;
use crate::testing::helpers::{
    SUSPENDED, create, edit, follower, harness_with_specs, holders, operator_release, status,
    terminate,
};
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

const HOUR: u64 = 3_600;

/// Returns a harness in which `old` is running, as a pod or a whole Job, and `new` is waiting.
fn running(job: Option<JobView>) -> (Harness, Uid) {
    let mut harness = harness_with_specs([("gpu", limit_spec(1))]);
    let view = RequestView {
        job,
        ..pod("old", "gpu")
    };
    let old = create(&mut harness, view);
    harness.settle_seconds(1);
    create(&mut harness, pod("new", "gpu"));
    if job.is_none() {
        change(&mut harness, &old, |it| it.node = Some("node-1".into()));
    }
    harness.settle_seconds(5);
    (harness, old)
}

/// Returns a harness in which the pod `old` was deleted with this grace period 3 s ago.
fn terminating(grace_seconds: u64) -> (Harness, Uid) {
    let (mut harness, old) = running(None);
    harness.server.stop_pod(&old, grace_seconds);
    harness.settle_seconds(3);
    (harness, old)
}

/// Returns a harness in which the Job `old` was deleted 3 s ago. Its pods `a` and `b` have 60 s.
fn deleted_job() -> Harness {
    let (mut harness, old) = running(Some(SUSPENDED));
    harness.server.delete_pod(&old);
    for name in ["a", "b"] {
        harness.server.stop_job_pod(&old, name, 60);
    }
    harness.settle_seconds(3);
    harness
}

fn force(harness: &mut Harness, uid: &Uid) {
    harness.server.stop_pod(uid, 0);
    harness.server.delete_pod(uid);
}

#[track_caller]
fn assert_released_between(harness: &mut Harness, earliest: u64, latest: u64) {
    harness.settle_seconds(earliest);
    assert_eq!(holders(harness, "gpu"), ["old"], "too early");
    harness.settle_seconds(latest - earliest);
    assert_eq!(holders(harness, "gpu"), ["new"], "too late");
}

fn linger(harness: &Harness) -> Option<Span> {
    status(harness, "gpu").leases[0].linger
}

#[test]
fn settling_starts_when_the_first_grace_period_ends() {
    let (mut harness, old) = terminating(60);
    harness.server.stop_pod(&old, 1);
    harness.settle_seconds(27);
    force(&mut harness, &old);
    assert_released_between(&mut harness, 39, 41);
}

#[test]
fn pod_that_was_seen_terminated_adds_no_wait_and_is_released_once() {
    // The pod terminates before, during and after the write of its grace period.
    for steps in 0..5 {
        let (mut harness, old) = running(None);
        harness.server.stop_pod(&old, 60);
        for _ in 0..steps {
            harness.step();
        }
        terminate(&mut harness, &old);
        harness.drain();
        assert_eq!(holders(&harness, "gpu"), ["new"]);
        let stats = harness.controllers[0].ledger.take_stats();
        assert_eq!(stats.releases_confirmed, 1, "after {steps} steps");
    }
}

#[test]
fn direct_force_deletion_and_one_after_the_grace_period_only_settle() {
    let (mut harness, old) = running(None);
    force(&mut harness, &old);
    assert_released_between(&mut harness, 9, 11);

    let (mut harness, old) = terminating(60);
    assert_eq!(linger(&harness), Some(Span::seconds(70)));
    harness.settle_seconds(60);
    assert_eq!(linger(&harness), None);
    force(&mut harness, &old);
    assert_released_between(&mut harness, 9, 11);
}

#[test]
fn restarted_controller_learns_the_first_grace_period_from_the_lease() {
    let (mut harness, old) = terminating(60);
    harness.server.stop_pod(&old, 1);
    harness.crash(0);
    harness.settle_seconds(5);
    force(&mut harness, &old);
    assert_released_between(&mut harness, 62, 66);
}

#[test]
fn standby_counts_from_its_own_observation() {
    let (mut harness, old) = running(None);
    let from = harness.server.log.len();
    harness.server.stop_pod(&old, 60);
    harness.settle_seconds(30);
    force(&mut harness, &old);

    let mut standby = follower();
    let now = |seconds| Now {
        tick: Tick(0).after(Span::seconds(seconds)),
        server: harness.server.clock,
    };
    let object = Box::new(harness.server.limits[&limit("gpu")].clone());
    standby.handle(now(1), Command::LimitSeen(object));
    for entry in &harness.server.log[from..] {
        standby.handle(now(1), entry.change.watch_event().unwrap());
        assert_eq!(standby.poll_effect(), None);
    }
    let epoch = standby.epoch_needed();
    standby.handle(now(31), Command::Lead { epoch });
    while standby.poll_effect().is_some() {}
    let end = standby.requests[&old].pending_grace_end(now(31).tick);
    assert_eq!(end, Some(now(61).tick));
}

#[test]
fn wait_is_capped_at_one_hour_after_the_force_deletion() {
    let (mut harness, old) = terminating(7 * 24 * HOUR);
    assert_eq!(linger(&harness), Some(Span::seconds(HOUR + 10)));
    harness.advance_ms(2 * HOUR * 1_000);
    force(&mut harness, &old);
    harness.drain();
    assert_eq!(linger(&harness), Some(Span::seconds(HOUR + 10)));
    harness.advance_ms(HOUR * 1_000);
    assert_released_between(&mut harness, 9, 11);
}

#[test]
fn lost_node_and_administrator_end_the_wait() {
    let interventions: [fn(&mut Harness, &Uid); 3] = [
        |harness, _| harness.server.nodes_out_of_service.push("node-1".into()),
        |harness, old| operator_release(harness, "gpu", old),
        // A pod whose Node was deleted needs no permission to read Nodes.
        |harness, old| {
            change(harness, old, |it| {
                (it.progress.phase, it.progress.by_pod_gc) = (PodPhase::Terminal, true);
            });
        },
    ];
    for intervene in interventions {
        let (mut harness, old) = terminating(600);
        intervene(&mut harness, &old);
        force(&mut harness, &old);
        harness.settle_seconds(11);
        assert_eq!(holders(&harness, "gpu"), ["new"]);
    }

    for intervene in &interventions[..2] {
        let (mut harness, old) = terminating(600);
        force(&mut harness, &old);
        harness.settle_seconds(31);
        intervene(&mut harness, &old);
        harness.settle_seconds(10);
        assert_eq!(holders(&harness, "gpu"), ["new"]);
    }
}

#[test]
fn limit_that_changes_to_confirmed_waits_for_proof() {
    let (mut harness, old) = terminating(60);
    force(&mut harness, &old);
    harness.crash(0);
    harness.settle_seconds(5);
    edit(&mut harness, "gpu", |it| {
        it.release = ReleasePolicy::Confirmed
    });
    harness.settle_seconds(120);
    harness.crash(0);
    harness.settle_seconds(20);
    assert_eq!(holders(&harness, "gpu"), ["old"]);
}

#[test]
fn startup_limit_does_not_wait_for_a_grace_period() {
    let (mut harness, old) = running(None);
    let timeout = Some(Span::seconds(600));
    edit(&mut harness, "gpu", |it| it.startup_timeout = timeout);
    harness.server.stop_pod(&old, 60);
    harness.settle_seconds(3);
    force(&mut harness, &old);
    assert_released_between(&mut harness, 9, 11);
}

#[test]
fn ordinary_deletion_of_a_job_only_settles() {
    let mut harness = deleted_job();
    for name in ["a", "b"] {
        harness.server.remove_job_pod(name, End::Confirmed);
    }
    assert_released_between(&mut harness, 10, 14);
}

#[test]
fn job_waits_for_its_force_deleted_pod_across_a_restart() {
    for restarts in [false, true] {
        let mut harness = deleted_job();
        harness.server.remove_job_pod("a", End::Presumed);
        if restarts {
            harness.crash(0);
        }
        harness.settle_seconds(7);
        harness.server.remove_job_pod("b", End::Confirmed);
        assert_released_between(&mut harness, 59, 64);
    }
}

#[test]
fn job_names_its_force_deleted_pod_until_the_node_is_out_of_service() {
    let mut harness = deleted_job();
    harness.server.remove_job_pod("a", End::Presumed);
    harness.server.remove_job_pod("b", End::Confirmed);
    harness.settle_seconds(20);
    let expected = "job/old (its pod a was deleted, but may run until its grace period ends; \
                    released within ";
    let events = named(&harness);
    assert!(events.last().unwrap().starts_with(expected), "{events:?}");

    harness.server.nodes_out_of_service.push("node-1".into());
    harness.settle_seconds(10);
    assert_eq!(holders(&harness, "gpu"), ["new"]);
}

#[test]
fn job_that_fails_or_is_deleted_later_waits_only_for_a_force_deleted_pod() {
    let job_ends: [fn(&mut Harness, &Uid); 2] = [terminate, |harness, old| {
        harness.server.delete_pod(old);
    }];
    for (end_job, settle) in job_ends.into_iter().zip([0, 10]) {
        for end in [End::Presumed, End::Confirmed] {
            let (mut harness, old) = running(Some(SUSPENDED));
            harness.server.stop_job_pod(&old, "a", 60);
            harness.settle_seconds(4);
            harness.server.remove_job_pod("a", end);
            end_job(&mut harness, &old);
            if end == End::Presumed {
                assert_released_between(&mut harness, 65, 67);
            } else {
                harness.settle_seconds(settle);
                assert_eq!(holders(&harness, "gpu"), ["new"]);
            }
        }
    }
}

#[test]
fn running_job_costs_nothing_after_its_pod_has_stopped() {
    let (mut harness, old) = running(Some(SUSPENDED));
    harness.server.stop_job_pod(&old, "a", 60);
    harness.settle_seconds(4);
    assert_eq!(linger(&harness), Some(Span::seconds(70)));
    harness.server.remove_job_pod("a", End::Confirmed);
    harness.settle_seconds(4);
    assert_eq!(linger(&harness), None);

    harness.traffic = Some(Vec::new());
    harness.settle_seconds(70);
    assert_eq!(harness.traffic, Some(Vec::new()));
}

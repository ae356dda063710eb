//! Tests which holders count as stuck, and since when.

use super::wait_events::{change, named};
use crate::testing::claim_helpers::claim;
use crate::testing::harness::Harness;
use crate::testing::helpers::{SUSPENDED, create, harness, harness_with_specs};
use crate::testing::pod;
use crate::testing::scenario::spec;
use crate::*;

/// Returns each cause, with the seconds for which it has lasted.
fn stuck(harness: &Harness) -> Vec<(Stall, u64)> {
    let groups = harness.controllers[0].ledger.stuck_holders().into_iter();
    let age = |since| harness.server.clock.since(since).0 / 1000;
    groups
        .map(|((_, stall), it)| (stall, age(it.since)))
        .collect()
}

fn causes(harness: &Harness) -> Vec<Stall> {
    stuck(harness).into_iter().map(|it| it.0).collect()
}

#[test]
fn delayed_stall_starts_without_an_update_and_counts_from_the_grant() {
    let mut harness = harness(&[("gpu", 1)]);
    let holder = create(&mut harness, pod("holder", "gpu"));
    harness.settle_seconds(1);
    let from = harness.server.clock.after(Span::seconds(60));
    change(&mut harness, &holder, |it| {
        (it.progress.stall, it.progress.stall_from) = (Some(Stall::Unschedulable), from);
    });
    harness.settle_seconds(897);
    assert_eq!(causes(&harness), []);
    harness.settle_seconds(4);
    assert_eq!(causes(&harness), [Stall::Unschedulable]);
}

#[test]
fn only_a_long_recovery_resets_the_age_of_a_stall() {
    let mut harness = harness(&[("gpu", 1)]);
    let holder = create(&mut harness, pod("holder", "gpu"));
    harness.settle_seconds(1);
    let mut age_after = |recovery| {
        change(&mut harness, &holder, |it| it.progress.stall = None);
        harness.settle_seconds(recovery);
        assert_eq!(causes(&harness), []);
        change(&mut harness, &holder, |it| {
            it.progress.stall = Some(Stall::CrashLoopBackOff);
        });
        harness.settle_seconds(100);
        stuck(&harness)[0].1
    };
    assert!(age_after(1) <= 100);
    assert!(age_after(20) >= 200);
    assert!(age_after(310) <= 100);
}

#[test]
fn unconfirmed_termination_is_a_stall_only_if_proof_is_required() {
    for (options, expected) in [(&["confirmed"][..], &[Stall::Unconfirmed][..]), (&[], &[])] {
        let mut harness = harness_with_specs([("gpu", spec("1", options))]);
        let holder = create(&mut harness, pod("holder", "gpu"));
        harness.settle_seconds(1);
        change(&mut harness, &holder, |it| {
            it.node = Some("node".into());
            it.progress.phase = PodPhase::Terminal;
        });
        harness.settle_seconds(2);
        assert_eq!(causes(&harness), expected);
    }
}

#[test]
fn pods_of_an_unready_job_are_inspected_only_while_it_blocks_a_request() {
    let mut harness = harness(&[("gpu", 1)]);
    let mut view = pod("train", "gpu");
    view.job = Some(SUSPENDED);
    let job = create(&mut harness, view);
    harness.settle_seconds(1);
    let set_unready = |harness: &mut Harness, is_unready| {
        change(harness, &job, |it| {
            it.job.as_mut().unwrap().is_unready = is_unready
        });
    };
    set_unready(&mut harness, true);
    harness
        .server
        .job_stalls
        .insert(job.clone(), Stall::ImagePull);
    harness.settle_seconds(130);
    assert_eq!(causes(&harness), []);
    create(&mut harness, pod("waiter", "gpu"));
    harness.settle_seconds(80);
    assert_eq!(causes(&harness), [Stall::ImagePull]);
    let event = named(&harness).pop().unwrap();
    assert!(event.starts_with("job/train (stuck: cannot pull its image)"));
    assert!(event.ends_with("`sluice why climit/gpu -n ns`"));
    set_unready(&mut harness, false);
    harness.settle_seconds(1);
    assert_eq!(causes(&harness), []);
}

#[test]
fn job_is_stuck_if_all_its_live_pods_are_or_one_has_lost_its_node() {
    let with = |stall| {
        let mut view = pod("p", "gpu");
        view.progress.stall = stall;
        view
    };
    let of = |pods: &[RequestView]| Stall::of_pods(pods.iter()).map(|it| it.0);
    let (pulling, lost) = (with(Some(Stall::ImagePull)), with(Some(Stall::NodeLost)));
    let mut finished = with(None);
    finished.progress.phase = PodPhase::Terminal;
    assert_eq!(of(&[pulling.clone(), with(None)]), None);
    assert_eq!(of(&[pulling.clone(), finished]), Some(Stall::ImagePull));
    assert_eq!(of(&[with(None), lost.clone()]), Some(Stall::NodeLost));
    assert_eq!(of(&[pulling, lost]), Some(Stall::NodeLost));
    assert_eq!(of(&[]), None);
}

fn hold(harness: &mut Harness, seconds: u64) -> Uid {
    let mut view = claim("freeze", "gpu", 86_400);
    let until = harness.server.clock.after(Span::seconds(seconds));
    view.claim.as_mut().unwrap().until = Some(until);
    let uid = create(harness, view);
    harness.settle_seconds(20);
    uid
}

#[test]
fn deleted_hold_is_reported_with_its_expiry_and_a_command() {
    let mut harness = harness(&[("gpu", 1)]);
    let uid = hold(&mut harness, 7_200);
    harness.server.delete_pod(&uid);
    harness.settle_seconds(5);
    create(&mut harness, pod("waiter", "gpu"));
    harness.settle_seconds(5);
    assert_eq!(causes(&harness), [Stall::ClaimDeleted]);
    let event = named(&harness).pop().unwrap();
    let cause = "freeze (stuck: was deleted without a release, expires within 2h";
    assert!(event.starts_with(cause), "{event}");
    assert!(event.ends_with("`sluice why climit/gpu -n ns`"), "{event}");
}

#[test]
fn hold_that_ends_on_time_is_not_a_presumed_release() {
    let mut harness = harness(&[("gpu", 1)]);
    hold(&mut harness, 60);
    assert_eq!(causes(&harness), []);
    harness.settle_seconds(120);
    let stats = harness.controllers[0].ledger.take_stats();
    assert_eq!((stats.releases_expired, stats.releases_presumed), (1, 0));
}

#[test]
fn backoffs_of_a_retrying_job_are_separate_episodes() {
    let mut harness = harness(&[("gpu", 1)]);
    let mut view = pod("train", "gpu");
    view.job = Some(SUSPENDED);
    let job = create(&mut harness, view);
    harness.settle_seconds(1);
    let no_pods = Some(Stall::NoPods);
    for (stall, seconds, expected) in [
        (no_pods, 600, 0),
        (None, 5, 0),
        (no_pods, 600, 0),
        (no_pods, 310, 1),
    ] {
        change(&mut harness, &job, |it| {
            (it.progress.stall, it.progress.stall_from) = (stall, Micros::NEVER)
        });
        harness.settle_seconds(seconds);
        assert_eq!(causes(&harness).len(), expected);
    }
}

#[test]
fn claim_is_stuck_if_its_pod_has_lost_its_node() {
    let mut harness = harness(&[("gpu", 1), ("db", 1)]);
    let holder = create(&mut harness, pod("worker", "db"));
    let mut view = claim("task", "gpu", 60);
    view.claim.as_mut().unwrap().pod = Some((holder.clone(), "worker".into()));
    create(&mut harness, view);
    harness.settle_seconds(1);
    change(&mut harness, &holder, |it| {
        it.progress.stall = Some(Stall::NodeLost)
    });
    harness.settle_seconds(20);
    assert_eq!(causes(&harness), [Stall::NodeLost; 2]);
}

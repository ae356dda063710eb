//! Tests `terminatingTimeoutSeconds` with a grace period of 30 s and a timeout of 60 s.

use super::wait_events::change;
use crate::testing::harness::Harness;
use crate::testing::helpers::{create, harness_with_specs};
use crate::testing::server::{entries, limit};
use crate::testing::{limit_spec, pod};
use crate::*;

fn timed() -> LimitSpec {
    LimitSpec {
        terminating_timeout: Some(Span::seconds(60)),
        ..limit_spec(1)
    }
}

/// Returns a harness in which `old` holds both limits and has just been deleted on a lost node.
fn terminating() -> Harness {
    let mut harness = harness_with_specs([("gpu", timed()), ("db", limit_spec(1))]);
    let old = create(&mut harness, pod("old", "gpu, db"));
    harness.settle_seconds(1);
    create(&mut harness, pod("new", "gpu"));
    change(&mut harness, &old, |it| it.node = Some("lost".into()));
    harness.settle_seconds(600);
    change(&mut harness, &old, |it| {
        (it.deleting, it.progress.grace) = (true, Span::seconds(30));
    });
    harness
}

fn holders_after(harness: &mut Harness, seconds: u64, key: &str) -> Vec<String> {
    harness.settle_seconds(seconds);
    let leases = entries(&harness.server.limits[&limit(key)]);
    let mut names: Vec<String> = leases.map(|it| it.name.to_string()).collect();
    names.sort();
    names
}

#[test]
fn only_the_limit_with_a_timeout_releases_the_pod_and_warns() {
    let mut harness = terminating();
    assert_eq!(holders_after(&mut harness, 88, "gpu"), ["old"]);
    assert_eq!(holders_after(&mut harness, 4, "gpu"), ["new"]);
    assert_eq!(holders_after(&mut harness, 600, "db"), ["old"]);
    let warnings = harness
        .events
        .iter()
        .filter(|it| it.starts_with("PresumedRelease"));
    let warnings: Vec<&String> = warnings.collect();
    assert!(
        matches!(warnings[..], [it] if it.contains("terminatingTimeoutSeconds")),
        "{warnings:?}"
    );
}

#[test]
fn failover_restarts_the_wait_but_does_not_undo_the_release() {
    let mut harness = terminating();
    harness.settle_seconds(80);
    harness.crash(0);
    assert_eq!(holders_after(&mut harness, 88, "gpu"), ["old"]);
    assert_eq!(holders_after(&mut harness, 4, "gpu"), ["new"]);
    harness.crash(0);
    assert_eq!(holders_after(&mut harness, 10, "gpu"), ["new"]);
}

#[test]
fn recreated_limit_adopts_the_pod_until_its_timeout() {
    let mut harness = terminating();
    harness.settle_seconds(10);
    harness.server.delete_limit(&limit("gpu"));
    harness.server.create_limit(limit("gpu"), timed());
    assert_eq!(holders_after(&mut harness, 78, "gpu"), ["old"]);
    assert_eq!(holders_after(&mut harness, 4, "gpu"), ["new"]);
}

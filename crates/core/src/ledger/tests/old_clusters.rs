//! Tests that the cost of the ledger depends only on live requests.

use crate::testing::at_rest::assert_finished_requests_cost_nothing;
use crate::testing::harness::Harness;
use crate::testing::helpers::{create, harness, holders, is_gate_open, terminate};
use crate::testing::server::limit;
use crate::testing::{claim, limit_spec, pod};
use crate::*;

/// Fails a pod as PodGC would, without proof that its containers have stopped.
fn fail_without_proof(harness: &mut Harness, uid: &Uid) {
    let mut view = harness.server.pods[uid].clone();
    view.node = Some("lost".into());
    view.progress.phase = PodPhase::Terminal;
    harness.server.put_pod(view);
}

#[test]
fn finished_pods_cost_nothing_with_or_without_proof() {
    let mut harness = harness(&[("gpu", 2)]);
    let proven = create(&mut harness, pod("proven", "gpu=1"));
    let presumed = create(&mut harness, pod("presumed", "gpu=1"));
    harness.settle_seconds(1);
    terminate(&mut harness, &proven);
    fail_without_proof(&mut harness, &presumed);
    harness.settle_seconds(15);

    assert_finished_requests_cost_nothing(0, &mut harness);
}

#[test]
fn recount_counts_a_finished_pod_without_proof_until_it_settles() {
    let mut harness = harness(&[("gpu", 1)]);
    let presumed = create(&mut harness, pod("presumed", "gpu=1"));
    harness.settle_seconds(1);
    harness.server.delete_limit(&limit("gpu"));
    fail_without_proof(&mut harness, &presumed);
    harness.settle_seconds(1);

    harness.server.create_limit(limit("gpu"), limit_spec(1));
    let next = create(&mut harness, pod("next", "gpu=1"));
    harness.settle_seconds(5);
    assert_eq!(holders(&harness, "gpu"), ["presumed"]);
    harness.settle_seconds(10);
    assert!(is_gate_open(&harness, &next));
}

#[test]
fn waiting_pod_that_only_a_list_delivered_is_read_once() {
    let mut harness = harness(&[]);
    create(&mut harness, pod("waiting", "missing=1"));
    harness.server.log.pop();
    harness.traffic = Some(Vec::new());
    harness.server.create_limit(limit("new"), limit_spec(1));
    harness.settle_seconds(60);

    let traffic = harness.traffic.iter().flatten();
    let reads = traffic.filter(|it| matches!(it, Effect::ReadRequest { .. }));
    assert_eq!(reads.count(), 1);
}

#[test]
fn try_once_claim_outlasts_a_slow_recount() {
    let mut harness = harness(&[]);
    harness.lists_fail = true;
    harness.server.create_limit(limit("new"), limit_spec(1));
    let mut view = claim("once", "new=1");
    if let Ok(wants) = &mut view.parsed {
        wants.timeout = Some(Span(0));
    }
    let once = create(&mut harness, view);
    harness.settle_seconds(10);
    assert!(!is_gate_open(&harness, &once));

    harness.lists_fail = false;
    harness.settle_seconds(20);
    assert!(harness.server.pods[&once].granted.is_some());
}

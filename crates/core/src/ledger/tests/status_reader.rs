//! Tests that a reader reports a whole queue like single queries do, at a lower cost.

use std::sync::Arc;

use crate::data::bounds::AHEAD_COUNTED_MAX;
use crate::testing::cost::measure;
use crate::testing::harness::Harness;
use crate::testing::helpers::{create, harness_with_specs, submit};
use crate::testing::{limit_spec, pod};
use crate::*;

/// Returns a limit that is filled by as many Deployments as it has slots, and its waiters.
fn full_limit(sharing: Sharing, slots: u64, waiters: usize) -> (Harness, Vec<Uid>) {
    let spec = LimitSpec {
        sharing,
        admits: Admits::All,
        ..limit_spec(slots)
    };
    let mut harness = harness_with_specs([("gpu", spec)]);
    for number in 0..slots {
        let mut view = pod(&format!("holder-{number}"), "gpu");
        view.owner = Some(Arc::new(Workload {
            kind: "Deployment".into(),
            name: view.name.clone(),
        }));
        create(&mut harness, view);
    }
    harness.settle_seconds(5);

    let namespaces = ["ns", "a", "b"].into_iter().cycle();
    let uids = (0..waiters)
        .zip(namespaces)
        .map(|(number, namespace)| submit(&mut harness, namespace, &format!("w{number}"), "gpu"))
        .collect();
    harness.settle_seconds(1);
    (harness, uids)
}

#[test]
fn reader_agrees_with_single_queries() {
    for sharing in [Sharing::FirstCome, Sharing::Fair] {
        let (harness, uids) = full_limit(sharing, 4, AHEAD_COUNTED_MAX + 10);
        let ledger = harness.ledger();
        let mut reader = ledger.status_reader();
        for uid in uids.iter().step_by(67).chain(uids.iter().rev().take(12)) {
            let status = reader.status(uid, |_| true).unwrap();
            assert!(status.message.contains(" ahead"), "{status:?}");
            assert_eq!(Some(status), ledger.request_status(uid, |_| true));
        }
    }
}

#[test]
fn cost_of_a_queue_grows_with_the_sum_of_holders_and_waiters() {
    let cost = |scale: u8| {
        let (harness, uids) = full_limit(
            Sharing::Fair,
            10 * u64::from(scale),
            40 * usize::from(scale),
        );
        let mut reader = harness.ledger().status_reader();
        let is_blocked = |uid: &&Uid| {
            let status = reader.status(uid, |_| true).unwrap();
            status.message.contains("it waits until one of Deployment")
        };
        let (blocked, comparisons) = measure(|| uids.iter().filter(is_blocked).count());
        assert_eq!(blocked, uids.len());
        comparisons
    };
    let (small, large) = (cost(1), cost(10));
    assert!(large < 20 * small, "{small} and {large} comparisons");
}

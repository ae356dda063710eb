//! Tests a served namespace that the controller cannot read.

use crate::testing::harness::Harness;
use crate::testing::helpers::{edit, harness, is_gate_open, status, submit};
use crate::testing::limit_spec;
use crate::testing::server::limit;
use crate::{Admits, Command, NamespaceAccess};

fn set_access(harness: &mut Harness, name: &str, access: NamespaceAccess) {
    let ledger = &mut harness.controllers[0].ledger;
    let name = name.into();
    let command = Command::NamespaceAccessChanged { name, access };
    ledger.handle(ledger.context.now, command);
    harness.settle_seconds(2);
}

#[test]
fn denied_namespace_stops_only_the_limits_that_serve_it() {
    for repaired in [NamespaceAccess::Readable, NamespaceAccess::Absent] {
        let mut harness = harness(&[("shared", 1), ("widened", 1), ("private", 1)]);
        edit(&mut harness, "shared", |spec| spec.admits = Admits::All);
        set_access(&mut harness, "other", NamespaceAccess::Denied);
        edit(&mut harness, "widened", |spec| spec.admits = Admits::All);
        harness.server.create_limit(limit("new"), limit_spec(1));

        let limits = ["shared", "widened", "private", "new"];
        let pods = limits.map(|name| submit(&mut harness, "ns", name, name));
        harness.settle_seconds(2);
        let started = pods.each_ref().map(|pod| is_gate_open(&harness, pod));
        assert_eq!(started, [false, false, true, true]);
        let condition = &status(&harness, "shared").conditions["Quarantined"];
        assert!(condition.message.contains("namespace other"));

        let lists = harness.lists;
        set_access(&mut harness, "other", repaired);
        assert!(harness.lists > lists, "the shared limits did not recount");
        assert!(pods.iter().all(|pod| is_gate_open(&harness, pod)));
    }
}

#[test]
fn limit_in_a_denied_namespace_waits_until_all_of_it_was_read() {
    let mut harness = harness(&[("gpu", 1)]);
    set_access(&mut harness, "ns", NamespaceAccess::Denied);
    let pod = submit(&mut harness, "ns", "a", "gpu");
    assert!(!is_gate_open(&harness, &pod));

    set_access(&mut harness, "ns", NamespaceAccess::Readable);
    assert!(is_gate_open(&harness, &pod));
}

//! Tests that a forced release frees every kind of holder, whatever a read of that holder returns.

use crate::testing::harness::Harness;
use crate::testing::helpers::{create, harness, holders, is_gate_open, operator_release};
use crate::testing::{claim, pod};
use crate::*;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Access {
    Allowed,
    /// The controller observed the holder before it lost its permissions.
    Revoked,
    /// The controller started without permissions, and knows only the lease.
    Forbidden,
    NamespaceGone,
}

const KINDS: [HolderKind; 3] = [HolderKind::Pod, HolderKind::Claim, HolderKind::Job];

fn held_by(kind: HolderKind, access: Access) -> (Harness, Uid) {
    let mut harness = harness(&[("gpu", 1)]);
    let view = match kind {
        HolderKind::Pod => pod("holder", "gpu"),
        HolderKind::Claim => claim("holder", "gpu"),
        HolderKind::Job => RequestView {
            job: Some(Default::default()),
            ..pod("holder", "gpu")
        },
    };
    let holder = create(&mut harness, view);
    harness.settle_seconds(1);
    assert!(is_gate_open(&harness, &holder), "{kind:?}");

    if matches!(access, Access::Revoked | Access::Forbidden) {
        harness.forbidden.push(holder.clone());
        harness.unpatchable.push(holder.clone());
    }
    if matches!(access, Access::Forbidden | Access::NamespaceGone) {
        harness.server.delete_pod(&holder);
        harness.crash(0);
    }
    (harness, holder)
}

#[test]
fn forced_release_ends_within_the_timeout_of_the_command() {
    use Access::*;
    for kind in KINDS {
        for access in [Allowed, Revoked, Forbidden, NamespaceGone] {
            let (mut harness, holder) = held_by(kind, access);
            let next = create(&mut harness, pod("next", "gpu"));
            operator_release(&mut harness, "gpu", &holder);
            harness.settle_seconds(30);
            assert!(is_gate_open(&harness, &next), "{kind:?}, {access:?}");
        }
    }
}

#[test]
fn forbidden_reads_free_nothing_and_back_off() {
    for kind in KINDS {
        for access in [Access::Revoked, Access::Forbidden] {
            let (mut harness, holder) = held_by(kind, access);
            harness.settle_seconds(300);
            harness.traffic = Some(Vec::new());
            harness.settle_seconds(60);
            let traffic = harness.traffic.iter().flatten();
            let reads = traffic.filter(|it| matches!(it, Effect::ReadRequest { .. }));
            assert!(reads.count() <= 2, "{kind:?}, {access:?}");
            assert_eq!(holders(&harness, "gpu").len(), 1, "{kind:?}, {access:?}");

            operator_release(&mut harness, "gpu", &holder);
            harness.settle_seconds(1);
            assert!(holders(&harness, "gpu").is_empty(), "{kind:?}, {access:?}");
        }
    }
}

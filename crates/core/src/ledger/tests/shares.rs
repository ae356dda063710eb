//! Tests for namespace shares. Ordering, reservations and recalls apply within a share as they do
//! within a limit, and a request waiting for its share withholds no slots from other namespaces.

use crate::testing::claim_helpers::phase;
use crate::testing::harness::Harness;
use crate::testing::helpers::{add_mention, create};
use crate::testing::helpers::{edit, harness_with_specs, is_gate_open, submit, terminate};
use crate::testing::server::limit;
use crate::testing::{claim, limit_spec, pod};
use crate::*;

/// Returns a harness in which `gpu` has four slots, at most two per namespace, and `net` has `net`
/// slots.
fn harness(order: Order, net: u64) -> Harness {
    let shared = LimitSpec {
        admits: Admits::All,
        namespace_max: Some(2),
        order,
        ..limit_spec(4)
    };
    let open = LimitSpec {
        admits: Admits::All,
        order,
        ..limit_spec(net)
    };
    harness_with_specs([("gpu", shared), ("net", open)])
}

fn submit_and_settle(harness: &mut Harness, namespace: &str, name: &str, slots: &str) -> Uid {
    let uid = submit(harness, namespace, name, slots);
    harness.settle_seconds(1);
    uid
}

const BACKFILL: Order = Order::Backfill {
    reserve_after: Span::seconds(60),
};

#[test]
fn large_request_is_not_starved_within_its_share() {
    let mut harness = harness(BACKFILL, 1);
    let mut holders = vec![
        submit_and_settle(&mut harness, "team", "a", "gpu=1"),
        submit_and_settle(&mut harness, "team", "b", "gpu=1"),
    ];
    let large = submit_and_settle(&mut harness, "team", "large", "gpu=2");
    for number in 0..100 {
        let small = submit_and_settle(&mut harness, "team", &format!("s{number}"), "gpu=1");
        holders.push(small);
        let next = holders.iter().position(|uid| is_gate_open(&harness, uid));
        let Some(next) = next else { break };
        let next = holders.remove(next);
        terminate(&mut harness, &next);
        harness.settle_seconds(1);
    }
    assert!(is_gate_open(&harness, &large));
}

#[test]
fn request_waiting_for_its_share_does_not_block_others() {
    for order in [BACKFILL, Order::Strict] {
        let mut harness = harness(order, 1);
        submit_and_settle(&mut harness, "team", "a", "gpu=2");
        let waits = submit_and_settle(&mut harness, "team", "waits", "gpu=2, net=1");
        harness.settle_seconds(70);
        let guest = submit_and_settle(&mut harness, "other", "guest", "gpu=2, net=1");
        assert!(is_gate_open(&harness, &guest), "{order:?}");
        assert!(!is_gate_open(&harness, &waits), "{order:?}");
    }
}

#[test]
fn strict_order_within_a_share_covers_all_requested_limits() {
    let mut harness = harness(Order::Strict, 2);
    let holder = submit_and_settle(&mut harness, "team", "a", "gpu=2");
    let head = submit_and_settle(&mut harness, "team", "head", "gpu=1, net=1");
    let later = submit_and_settle(&mut harness, "team", "later", "net=1");
    assert!(!is_gate_open(&harness, &later));
    terminate(&mut harness, &holder);
    harness.settle_seconds(1);
    assert!(is_gate_open(&harness, &head) && is_gate_open(&harness, &later));
}

#[test]
fn recall_frees_slots_within_the_same_namespace() {
    let mut harness = harness(BACKFILL, 1);
    let mut create_reusable = |namespace: &str, name: &str| {
        let mut view = claim(name, "gpu=1");
        view.namespace = namespace.into();
        let reuse = Reuse::new(name.into(), ReusePurpose::Hold);
        view.claim.as_mut().unwrap().reuse = Some(reuse);
        create(&mut harness, view)
    };
    let [own, second, other] = [("team", "own"), ("team", "second"), ("other", "other")]
        .map(|(namespace, name)| create_reusable(namespace, name));
    harness.settle_seconds(1);
    let mut waits = pod("waits", "gpu=1");
    waits.namespace = "team".into();
    let waits = create(&mut harness, waits);
    for _ in 0..20 {
        harness.advance_ms(20);
        harness.drain();
    }
    assert!(!is_gate_open(&harness, &waits));
    let is_recalled = |uid: &Uid| {
        let view = &harness.server.pods[uid];
        let reuse = view.claim.as_ref().and_then(|it| it.reuse.as_ref());
        reuse.is_some_and(|reuse| reuse.usable() == 0)
    };
    assert!(is_recalled(&own) != is_recalled(&second), "one is enough");
    assert!(
        !is_recalled(&other),
        "slots of another namespace would not help"
    );
}

#[test]
fn claim_exceeding_its_share_is_denied_at_zero_capacity() {
    let mut harness = harness(BACKFILL, 1);
    edit(&mut harness, "gpu", |spec| spec.capacity = 0);
    let mut view = claim("job", "gpu=3");
    if let Ok(wants) = &mut view.parsed {
        wants.deny_missing = true;
    }
    let uid = create(&mut harness, view);
    harness.settle_seconds(1);
    assert_eq!(phase(&harness, &uid), Some(ClaimPhase::Denied));
}

#[test]
fn take_is_granted_while_its_namespace_is_above_its_share() {
    let mut spec = limit_spec(3);
    spec.decay = Some(Decay {
        slots: 1,
        period: Span::seconds(1),
    });
    let mut harness = harness_with_specs([("api", spec), ("db", limit_spec(1))]);
    let holder = create(&mut harness, pod("holder", "api=2"));
    harness.settle_seconds(1);
    assert!(is_gate_open(&harness, &holder));
    edit(&mut harness, "api", |spec| spec.namespace_max = Some(1));
    harness.settle_seconds(1);

    let mut view = pod("take", "db=1");
    if let Ok(wants) = &mut view.parsed {
        add_mention(wants, limit("api"), Amount::Rate(1));
    }
    let take = create(&mut harness, view);
    harness.settle_seconds(1);
    assert!(is_gate_open(&harness, &take));
}

#[test]
fn own_maximum_replaces_the_general_one_in_both_directions() {
    let mut harness = harness(BACKFILL, 1);
    edit(&mut harness, "gpu", |spec| {
        spec.capacity = 10;
        for (namespace, max) in [("more", Some(3)), ("less", Some(1))] {
            let share = NamespaceShare { weight: None, max };
            spec.namespace_shares.insert(namespace.into(), share);
        }
    });
    for (namespace, expected) in [("more", 3), ("less", 1), ("other", 2)] {
        let mut request = |number| {
            submit_and_settle(
                &mut harness,
                namespace,
                &format!("{namespace}{number}"),
                "gpu=1",
            )
        };
        let pods = [0, 1, 2, 3].map(&mut request);
        let running = pods.iter().filter(|uid| is_gate_open(&harness, uid));
        assert_eq!(running.count(), expected, "{namespace}");
    }
}

#[test]
fn size_of_a_request_is_bounded_by_its_own_maximum() {
    let mut harness = harness(BACKFILL, 1);
    edit(&mut harness, "gpu", |spec| {
        let (weight, max) = (None, Some(3));
        spec.namespace_shares = [("more".into(), NamespaceShare { weight, max })].into();
    });
    let excessive = submit_and_settle(&mut harness, "other", "excessive", "gpu=3");
    harness.settle_seconds(70);
    let large = submit_and_settle(&mut harness, "more", "large", "gpu=3");
    assert!(is_gate_open(&harness, &large) && !is_gate_open(&harness, &excessive));
}

//! Tests requests that cannot fit beside the pods of a long-running workload, and the replacement of those pods.

use std::sync::Arc;

use super::overtakers::message;
use crate::testing::harness::Harness;
use crate::testing::helpers::{add_mention, create, edit, harness, is_gate_open, terminate};
use crate::testing::{limit_spec, lock, pod};
use crate::*;

/// Creates a pod of a Deployment, whose name contains the template hash.
fn deployment_pod(harness: &mut Harness, name: &str) -> Uid {
    let hash = name.split('-').nth(1).unwrap();
    let mut view = pod(&format!("{name}-abcde"), "gpu=1");
    view.labels = Arc::new([("pod-template-hash".into(), hash.into())].into());
    Arc::make_mut(view.owner.as_mut().unwrap()).kind = "Deployment".into();
    create(harness, view)
}

/// Returns a harness in which two pods of the Deployment `web` hold all slots, and a large request
/// reserves them. With `Backfill`, it would reserve nothing.
fn reserved() -> (Harness, [Uid; 2], Uid) {
    let mut harness = harness(&[("gpu", 2)]);
    edit(&mut harness, "gpu", |spec| spec.order = Order::Strict);
    let web = ["web-1", "web-2"].map(|name| deployment_pod(&mut harness, name));
    harness.settle_seconds(1);
    let large = create(&mut harness, pod("large", "gpu=2"));
    harness.settle_seconds(70);
    assert!(web.iter().all(|uid| is_gate_open(&harness, uid)));
    (harness, web, large)
}

#[test]
fn replacement_pod_bypasses_a_reservation() {
    let (mut harness, web, large) = reserved();
    let other = deployment_pod(&mut harness, "api-1");
    terminate(&mut harness, &web[0]);
    harness.settle_seconds(2);
    assert!(
        !is_gate_open(&harness, &other),
        "this pod is not a replacement"
    );
    let next = deployment_pod(&mut harness, "web-3");
    let more = deployment_pod(&mut harness, "web-4");
    harness.settle_seconds(2);
    assert!(is_gate_open(&harness, &next));
    // The long-running workload has regained its previous slots and gets no more.
    assert!(!is_gate_open(&harness, &more));
    terminate(&mut harness, &web[1]);
    harness.settle_seconds(2);
    assert!(is_gate_open(&harness, &more));
    assert!(!is_gate_open(&harness, &large));
    // The long-running workload shuts down, so its pods are not replaced.
    for uid in [&next, &more] {
        terminate(&mut harness, uid);
    }
    harness.settle_seconds(2);
    assert!(is_gate_open(&harness, &large));
}

#[test]
fn late_replacement_bypasses_a_reservation_only_while_its_workload_holds_the_limit() {
    for (remaining, starts) in [("web-2", true), ("api-1", false)] {
        let mut harness = harness(&[("gpu", 2)]);
        edit(&mut harness, "gpu", |spec| spec.order = Order::Strict);
        let [replaced, _] = ["web-1", remaining].map(|it| deployment_pod(&mut harness, it));
        harness.settle_seconds(1);
        create(&mut harness, pod("large", "gpu=2"));
        terminate(&mut harness, &replaced);
        harness.settle_seconds(1);

        harness.advance_ms(3_600_000);
        let late = deployment_pod(&mut harness, "web-3");
        harness.settle_seconds(2);
        assert_eq!(is_gate_open(&harness, &late), starts, "{remaining}");
    }
}

#[test]
fn pod_of_the_same_template_bypasses_a_reservation_only_if_created_within_five_minutes() {
    for (delay_seconds, is_replacement) in [(280, true), (335, false)] {
        let mut harness = harness(&[("gpu", 2)]);
        edit(&mut harness, "gpu", |spec| spec.order = Order::Strict);
        let [removed, _] = ["web-1-a", "web-1-b"].map(|it| deployment_pod(&mut harness, it));
        let batch = create(&mut harness, pod("batch", "gpu"));
        harness.settle_seconds(1);
        terminate(&mut harness, &removed);
        harness.settle_seconds(delay_seconds);

        create(&mut harness, pod("large", "gpu=2"));
        let added = deployment_pod(&mut harness, "web-1-c");
        harness.settle_seconds(400);
        terminate(&mut harness, &batch);
        harness.settle_seconds(2);
        assert_eq!(
            is_gate_open(&harness, &added),
            is_replacement,
            "{delay_seconds}"
        );
    }
}

#[test]
fn replacement_is_granted_across_a_failover() {
    let (mut harness, web, _) = reserved();
    terminate(&mut harness, &web[0]);
    harness.settle_seconds(2);
    // The new leader does not know that the pod is a replacement.
    let next = {
        harness.controllers.clear();
        deployment_pod(&mut harness, "web-3")
    };
    harness.server.clock.0 += 1_000_000;
    let fresh = harness.start();
    harness.controllers.push(fresh);
    harness.settle_seconds(2);
    assert!(is_gate_open(&harness, &next));
}

#[test]
fn reservation_event_names_the_reserving_request() {
    let (mut harness, web, _) = reserved();
    let other = deployment_pod(&mut harness, "api-1");
    terminate(&mut harness, &web[0]);
    harness.settle_seconds(5);
    assert!(!is_gate_open(&harness, &other));
    let events = harness
        .events
        .iter()
        .filter(|it| it.starts_with("SlotsReserved"));
    let events: Vec<&String> = events.collect();
    let expected = "capacity in limit ns/gpu is reserved for pod large, which requested 2;";
    assert!(
        events.iter().any(|it| it.contains(expected)),
        "{:?}",
        harness.events
    );
}

#[test]
fn request_that_cannot_fit_beside_a_deployment_reserves_once_the_deployment_is_gone() {
    for (slots, namespace_max) in [(2, None), (8, Some(2))] {
        let mut harness = harness(&[("gpu", slots)]);
        edit(&mut harness, "gpu", |it| it.namespace_max = namespace_max);
        let web = deployment_pod(&mut harness, "web-1");
        let large = create(&mut harness, pod("large", "gpu=2"));
        harness.settle_seconds(70);
        let [first, second] = ["first", "second"].map(|it| create(&mut harness, pod(it, "gpu")));
        harness.settle_seconds(1);
        assert!(is_gate_open(&harness, &first));
        let why = message(&harness, &large);
        let cause = "it waits until Deployment ns/web releases slots of limit ns/gpu; its pods do not finish by themselves";
        assert!(why.ends_with(cause), "{why}");
        terminate(&mut harness, &web);
        harness.settle_seconds(1);
        assert!(!is_gate_open(&harness, &second));
        assert!(!message(&harness, &large).contains("Deployment"));
    }
}

#[test]
fn exclusive_request_behind_a_deployment_names_it_and_blocks_later_readers() {
    let mut harness = harness(&[]);
    harness
        .server
        .create_limit(lock("db"), limit_spec(LOCK_SLOTS));
    let mut request = |name, label: &str, amount| {
        let mut view = pod(name, "");
        view.labels = Arc::new([(label.into(), name.into())].into());
        if label.starts_with("statefulset") {
            Arc::make_mut(view.owner.as_mut().unwrap()).kind = "StatefulSet".into();
        }
        if let Ok(wants) = &mut view.parsed {
            add_mention(wants, lock("db"), amount);
        }
        create(&mut harness, view)
    };
    request(
        "api-0",
        "statefulset.kubernetes.io/pod-name",
        Amount::Shared,
    );
    let writer = request("writer", "app", Amount::Exclusive);
    let reader = request("reader", "app", Amount::Shared);
    harness.settle_seconds(70);
    assert!(message(&harness, &writer).contains("until StatefulSet ns/api releases lock ns/db;"));
    assert!(message(&harness, &reader).contains("is reserved for pod writer"));
}

#[test]
fn standby_replica_is_not_reported() {
    let mut harness = harness(&[("gpu", 1)]);
    let [_, standby, other] =
        ["web-1", "web-2", "api-1"].map(|it| deployment_pod(&mut harness, it));
    harness.settle_seconds(1);
    let ledger = &harness.controllers[0].ledger;
    assert_eq!(ledger.blocking_services(&standby), None);
    assert!(ledger.blocking_services(&other).is_some());
}

#[test]
fn event_reports_once_that_a_request_has_become_unreachable() {
    let mut harness = harness(&[("gpu", 2)]);
    create(&mut harness, pod("batch", "gpu=1"));
    create(&mut harness, pod("large", "gpu=2"));
    let reports = |harness: &mut Harness| {
        harness.settle_seconds(30);
        let notice = "It waits until long-running workloads release slots of limit ns/gpu";
        harness
            .events
            .iter()
            .filter(|it| it.contains(notice))
            .count()
    };
    assert_eq!(reports(&mut harness), 0);

    deployment_pod(&mut harness, "web-1");
    assert_eq!(reports(&mut harness), 1);
}

/// Returns the events of a pod that waits for the only slot, which a pod of `web` holds.
fn events_behind_web(name: &str, change: impl FnOnce(&mut LimitSpec)) -> Vec<String> {
    let mut harness = harness(&[("gpu", 1)]);
    edit(&mut harness, "gpu", change);
    deployment_pod(&mut harness, "web-1");
    harness.settle_seconds(5);
    harness.events.clear();

    let hash = name.split('-').nth(1).unwrap();
    let mut view = pod(&format!("{name}-later"), "gpu=1");
    view.labels = Arc::new([("pod-template-hash".into(), hash.into())].into());
    Arc::make_mut(view.owner.as_mut().unwrap()).kind = "Deployment".into();
    create(&mut harness, view);
    harness.settle_seconds(100);
    harness.events
}

#[test]
fn only_event_of_a_new_pod_names_the_old_pods_and_the_strategy() {
    let full = events_behind_web("web-2", |_| {});
    let capped = events_behind_web("web-2", |spec| {
        spec.capacity = 8;
        spec.namespace_max = Some(1);
    });

    for events in [full, capped] {
        let [event] = &events[..] else {
            panic!("{events:?}")
        };
        for part in [
            "Old pods of its own Deployment web hold limit ns/gpu",
            "spec.strategy",
            "/docs/workloads.md#deployments-rolling-updates-can-deadlock",
        ] {
            assert!(event.contains(part), "{event}");
        }
    }
}

#[test]
fn event_mentions_no_rollout_unless_old_pods_keep_the_slots() {
    let standby = events_behind_web("web-1", |_| {});
    let neighbour = events_behind_web("api-2", |_| {});
    let starting = events_behind_web("web-2", |spec| {
        spec.startup_timeout = Some(Span::seconds(600));
    });

    for events in [standby, neighbour, starting] {
        let [event] = &events[..] else {
            panic!("{events:?}")
        };
        assert!(event.starts_with("WaitingForSlots"), "{event}");
        assert!(!event.contains("rollout"), "{event}");
        assert!(!event.contains("scale"), "{event}");
    }
}

#[test]
fn event_stops_naming_old_pods_once_a_job_has_their_slot() {
    let mut harness = harness(&[("gpu", 1)]);
    let old = deployment_pod(&mut harness, "web-1");
    create(&mut harness, pod("batch", "gpu"));
    deployment_pod(&mut harness, "web-2");
    harness.settle_seconds(5);
    assert!(harness.events.last().unwrap().contains("Old pods"));

    terminate(&mut harness, &old);
    harness.settle_seconds(15);
    let latest = harness.events.last().unwrap();
    assert!(
        latest.ends_with("held in this namespace by batch"),
        "{latest}"
    );
}

#[test]
fn event_points_to_the_strategy_only_if_no_other_workload_is_ahead() {
    for (earlier, priority, is_ahead) in [
        ("batch", 0, true),
        ("api-1", 0, true),
        ("batch", -1, false),
        ("web-2-earlier", 0, false),
    ] {
        let mut harness = harness(&[("gpu", 1)]);
        deployment_pod(&mut harness, "web-1");
        if earlier == "batch" {
            let view = RequestView {
                priority,
                ..pod(earlier, "gpu")
            };
            create(&mut harness, view);
        } else {
            deployment_pod(&mut harness, earlier);
        }
        harness.settle_seconds(5);
        deployment_pod(&mut harness, "web-2-later");
        harness.settle_seconds(3);

        let event = harness.events.last().unwrap();
        assert!(
            event.contains("Old pods of its own Deployment web hold"),
            "{event}"
        );
        assert!(
            event.ends_with("#deployments-rolling-updates-can-deadlock"),
            "{event}"
        );
        assert_eq!(
            event.contains("can get an old pod's slot"),
            is_ahead,
            "{event}"
        );
        assert_eq!(event.contains("strategy"), !is_ahead, "{event}");
    }
}

#[test]
fn later_requests_are_mentioned_only_if_a_slot_is_free() {
    for (holders, is_mentioned) in [(&["web-1"][..], true), (&["web-1", "web-1-b"], false)] {
        let mut harness = harness(&[("gpu", 2)]);
        for name in holders {
            deployment_pod(&mut harness, name);
        }
        let large = create(&mut harness, pod("large", "gpu=2"));
        harness.settle_seconds(70);
        let rule = harness.ledger().overtaking_rule(&large);
        assert_eq!(rule.is_some(), is_mentioned, "{rule:?}");
    }
}

#[test]
fn message_states_the_shortage_that_the_field_has() {
    for (other, shortage, words) in [
        (None, Shortage::Own, "ns/gpu. Unless"),
        (
            Some("api-1"),
            Shortage::LongRunning,
            "ns/gpu beside other long-running usage. Unless",
        ),
        (
            Some("batch"),
            Shortage::Temporary,
            "ns/gpu beside work that finishes. Unless",
        ),
    ] {
        let mut harness = harness(&[("gpu", if other.is_some() { 2 } else { 1 })]);
        deployment_pod(&mut harness, "web-1");
        match other {
            Some("batch") => drop(create(&mut harness, pod("batch", "gpu"))),
            Some(name) => drop(deployment_pod(&mut harness, name)),
            None => {}
        }
        harness.settle_seconds(5);
        let new = deployment_pod(&mut harness, "web-2");
        harness.settle_seconds(5);

        let event = harness.events.last().unwrap();
        assert!(event.contains(words), "{event}");
        let old_pods = harness.ledger().old_pods(&new).unwrap();
        assert_eq!(old_pods.pods.shortage, shortage);
    }
}

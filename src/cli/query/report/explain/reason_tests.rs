//! Tests that each reason is reported both before and after the ten seconds from which the CLI can
//! infer `NoController`.

use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::*;
use crate::cli::fixtures::{self, limit, named_limit, waiting};
use crate::cli::query::read::controller_health::{ControllerHealth, Controllers};
use crate::ledger::bounds::LEASES_MAX;

/// The limits and the requests, starting with the explained one.
type Objects = (Vec<DynamicObject>, Vec<DynamicObject>);

/// Returns the objects that cause `reason` for a request created at `minute`.
fn objects(reason: Reason, minute: u32) -> Objects {
    let request = |slots: &str| json!({"sluice.dev/slots": slots});
    let now = json!("2026-11-21T10:10:00Z");
    let mut pod = waiting("pod", minute, request("gpu"));
    pod.labels_mut()
        .insert("sluice.dev/worker".to_owned(), "w".to_owned());
    let mut annotate = |key: &str, value: &str| {
        pod.annotations_mut()
            .insert(format!("sluice.dev/{key}"), value.to_owned());
    };
    let held = |spec: Value| limit("gpu", spec, &[("a", 1)]);
    let mut gpu = held(json!({"slots": 1}));
    let family = limit(
        "gpu",
        json!({"slots": 1, "perWorker": {"maxWorkers": 1}}),
        &[],
    );
    let (mut limits, mut others) = (Vec::new(), Vec::new());

    match reason {
        Reason::SlotsReserved => {
            gpu = held(json!({"slots": 2, "order": "Strict"}));
            others.push(waiting("large", 0, request("gpu=2")));
        }
        Reason::LimitNotFound => annotate("slots", "db"),
        Reason::ExceedsLimit => annotate("slots", "gpu=2"),
        Reason::BadAnnotation => annotate("slots", "GPU"),
        Reason::SlotTimeout => annotate("attempt", "timed-out"),
        Reason::NoDecay => pod = waiting("pod", minute, json!({"sluice.dev/rate-limits": "gpu"})),
        Reason::LimitPaused => gpu = fixtures::paused_at_nine(gpu),
        Reason::NamesPaused => {
            let spec = json!({"slots": 1, "slotNames": ["x"], "pausedNames": {"x": ""}});
            gpu = named_limit("gpu", spec, &[]);
        }
        Reason::UnnamedHolders => gpu = held(json!({"slots": 2, "slotNames": ["x", "y"]})),
        Reason::NamesMissing => gpu = named_limit("gpu", json!({"slots": 1}), &[]),
        Reason::NamespaceFull => gpu = held(json!({"slots": 2, "maxSlotsPerNamespace": 1})),
        Reason::NamespaceNotAllowed => {
            annotate("slots", "team/gpu");
            pod.metadata.namespace = Some("other".to_owned());
        }
        Reason::PodsOnly => {
            gpu = limit(
                "gpu",
                json!({"slots": 1, "releasePolicy": "Confirmed"}),
                &[],
            );
            pod = fixtures::job("pod", minute, request("gpu"));
        }
        Reason::LimitDeleting => {
            gpu.metadata.deletion_timestamp = serde_json::from_value(now).unwrap()
        }
        Reason::Deleting => pod.metadata.deletion_timestamp = serde_json::from_value(now).unwrap(),
        Reason::LimitNotCounted => gpu.data["status"]["fenced"] = false.into(),
        Reason::LimitQuarantined => {
            gpu.annotations_mut()
                .insert("sluice.dev/quarantine".to_owned(), "drill".to_owned());
        }
        Reason::LeasesFull => {
            let names: Vec<String> = (0..LEASES_MAX).map(|number| format!("h{number}")).collect();
            let holders: Vec<_> = names.iter().map(|name| (name.as_str(), 1)).collect();
            gpu = limit("gpu", json!({"slots": LEASES_MAX + 1}), &holders);
        }
        Reason::WorkerUnknown => (gpu, pod) = (family, waiting("pod", minute, request("gpu"))),
        Reason::LimitPending => gpu = family,
        Reason::NameTaken => {
            gpu = family;
            limits.push(limit("gpu--w", json!({"slots": 1}), &[]));
        }
        Reason::TooManyWorkers => {
            gpu = family;
            gpu.data["status"]["workers"] = json!([{"worker": "a"}]);
            others.push(waiting("first", 0, request("gpu:a")));
        }
        Reason::OtherGates => {
            pod.data["spec"]["schedulingGates"] =
                json!([{"name": "sluice.dev/slots"}, {"name": "example.com/gate"}]);
        }
        Reason::BackingOff => {
            gpu = fixtures::held_limit("pause");
            gpu.data["spec"]["decay"] = json!({"slots": 1, "perSeconds": 1});
            let mut claim = fixtures::hold("pause", "14:00:00");
            claim.data["spec"] = json!({"kind": "BackOff", "slots": [{"limit": "gpu"}]});
            others.push(claim);
        }
        Reason::Superseded => {
            pod.data["status"] = json!({"phase": "Failed", "reason": "Superseded"});
            gpu = limit("gpu", json!({"slots": 1}), &[]);
        }
        Reason::AwaitingProof => {
            pod.data["status"]["phase"] = "Failed".into();
            gpu = limit(
                "gpu",
                json!({"slots": 1, "releasePolicy": "Confirmed"}),
                &[("pod", 1)],
            );
        }
        // A full limit, or a state that `snapshot_for` adds.
        _ => {}
    }
    limits.push(gpu);
    others.insert(0, pod);
    (limits, others)
}

/// Returns the snapshot in which a request has `reason`, and that request. `counted` is the value
/// of `status.waiting`.
fn snapshot_for(reason: Reason, minute: u32, counted: u32) -> (Snapshot, RequestInfo) {
    let (mut limits, mut requests) = objects(reason, minute);
    for limit in &mut limits {
        limit.data["status"]["waiting"] = counted.into();
    }
    let request = fixtures::request(&requests[0]);
    if reason == Reason::Pending {
        // The request was created after the list.
        requests.clear();
    }

    let mut snapshot = fixtures::snapshot(&limits, &requests);
    let controller = |served, health| Controllers::for_test(&[(&[served], health)]);
    match reason {
        Reason::NoController => {
            snapshot.controllers = controller("team", ControllerHealth::NoLeader(None))
        }
        Reason::NamespaceNotServed => {
            snapshot.controllers = controller("other", ControllerHealth::Unknown)
        }
        Reason::LimitNotReadable => snapshot.visibility.readable_namespaces = Some([].into()),
        _ if reason.is_controller_only() => {
            snapshot
                .events
                .insert("uid-pod".into(), (reason.to_string(), String::new()));
        }
        _ => {}
    }
    (snapshot, request)
}

/// The current time is 10:10.
#[test]
fn only_an_uncounted_normal_wait_becomes_no_controller() {
    let manual = include_str!("../../../../../docs/troubleshooting.md");
    let (_, section) = manual.split_once("## Normal waiting").unwrap();
    let (normal, _) = section.split_once("\n## ").unwrap();

    let mut wrong = Vec::new();
    for &reason in Reason::ALL {
        // A controller counts every normal wait at the limit that causes it.
        let has_no_limit = matches!(
            reason,
            Reason::Pending | Reason::Deleting | Reason::OtherGates | Reason::LimitPending
        );
        let must_be_counted = normal.contains(&format!("`{reason}`")) && !has_no_limit;
        let overdue = if must_be_counted {
            Reason::NoController
        } else {
            reason
        };

        for (minute, counted, expected) in [(10, 0, reason), (9, 1, reason), (9, 0, overdue)] {
            let (snapshot, request) = snapshot_for(reason, minute, counted);
            let actual = explain(&request, &snapshot).reason;
            if actual != expected.as_str() {
                wrong.push(format!(
                    "{reason} since 10:{minute:02}, {counted} counted: {actual}"
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

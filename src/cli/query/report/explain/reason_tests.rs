//! Tests that each reason is reported both before and after the ten seconds from which the CLI can
//! infer `NoController`, and that its explanation is short however many holders there are.

use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::advice::Advice;
use super::*;
use crate::cli::args::Server;
use crate::cli::fixtures::{self, limit, named_limit, waiting};
use crate::cli::query::model::visibility::Listing;
use crate::cli::query::read::controller_health::{ControllerHealth, Controllers};
use crate::client::ServerClock;
use crate::ledger::bounds::LEASES_MAX;
use crate::mock_api_server::mock_client;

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
    snapshot_of(objects(reason, minute), reason, counted)
}

fn snapshot_of(objects: Objects, reason: Reason, counted: u32) -> (Snapshot, RequestInfo) {
    let (mut limits, mut requests) = objects;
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
        Reason::LimitNotReadable => fixtures::restrict(&mut snapshot, &[("team", Listing::Denied)]),
        _ if reason.is_controller_only() => {
            snapshot.events.insert(
                "uid-pod".into(),
                request::Statement::new(reason.as_str(), "").into(),
            );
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

/// The most characters in the message of an explanation.
const MESSAGE_MAX: usize = 700;

/// Returns the owner and the status of a stuck pod, for each of the problems with the longest texts.
fn stuck_pods() -> [(&'static str, Value); 3] {
    let waiting_for = |reason: &str| {
        let container = json!({"name": "c", "state": {"waiting": {"reason": reason}}});
        json!({"phase": "Pending", "containerStatuses": [container]})
    };
    let unschedulable = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable",
        "lastTransitionTime": "2026-11-21T09:00:00Z",
        "message": "0/3 nodes are available: 3 node(s) didn't match Pod's node affinity/selector."});
    [
        ("Deployment", waiting_for("CrashLoopBackOff")),
        ("Job", waiting_for("CreateContainerConfigError")),
        (
            "Job",
            json!({"phase": "Pending", "conditions": [unschedulable]}),
        ),
    ]
}

/// Adds `count` stuck pods of the workload `web` to the holders of the last limit.
fn add_holders((limits, requests): &mut Objects, count: usize, (kind, status): &(&str, Value)) {
    let gpu = &mut limits.last_mut().unwrap().data;
    let is_named = gpu["status"]["schema"] == 3;
    for number in 0..count {
        let name = format!("web-6b7649c868-{number:05}");
        let mut lease = json!({"uid": format!("uid-{name}"), "kind": "Pod", "name": name, "slots": 1,
            "token": 1, "attempt": 0, "grantedAt": "2026-11-21T09:00:00Z"});
        if is_named {
            lease["slotNames"] = json!([format!("retired-{number}")]);
        }
        gpu["status"]["leases"].as_array_mut().unwrap().push(lease);

        let mut pod = waiting(&name, 0, json!({"sluice.dev/slots": "gpu"}));
        fixtures::set_owner(&mut pod, kind, "web", "6b7649c868");
        fixtures::start(&mut pod);
        pod.data["status"] = status.clone();
        requests.push(pod);
    }
}

/// Returns the explanation that `sluice why` prints for the first request.
async fn explain_fully(objects: Objects, reason: Reason, workload: Value) -> Explanation {
    let pods = objects.1.clone();
    let client = mock_client(move |request| {
        let path = request.uri().path();
        let name = path.rsplit('/').next().unwrap();
        match pods.iter().find(|pod| pod.name_any() == name) {
            Some(pod) => (200, json!(pod)),
            None if path.ends_with("/deployments/web") => (200, workload.clone()),
            None => (403, json!({"kind": "Status", "code": 403})),
        }
    });
    let server = Server {
        client,
        clock: ServerClock::default(),
        namespace: "team".to_owned(),
    };

    let (snapshot, request) = snapshot_of(objects, reason, 1);
    let mut explanation = explain(&request, &snapshot);
    if explanation.state == State::Waiting {
        let advice = Advice::for_waiting(&server, &request, &snapshot).await;
        advice.add_to(&mut explanation);
    }
    explanation
}

/// Asserts that the explanations with 1 and with 50 holders are short, and differ only by a few words.
#[track_caller]
fn assert_bounded([one, many]: &[Explanation; 2]) {
    let lines = many.lines(fixtures::NOW);
    let text = lines.join("\n");
    assert!(
        many.message.len() <= MESSAGE_MAX,
        "{}: {text}",
        many.message.len()
    );
    assert!(
        many.message.len() <= one.message.len() + 100,
        "{}\n{text}",
        one.message
    );
    assert_eq!(lines.len(), one.lines(fixtures::NOW).len(), "{text}");
    assert!(text.matches("https://").count() <= 1, "{text}");
}

#[tokio::test]
async fn explanation_of_each_reason_does_not_grow_with_its_holders() {
    for &reason in Reason::ALL {
        for stuck in stuck_pods() {
            let explain_with = async |count| {
                let mut objects = objects(reason, 9);
                // That limit's lease list is already full.
                if reason != Reason::LeasesFull {
                    add_holders(&mut objects, count, &stuck);
                }
                if reason == Reason::SlotsReserved {
                    objects.0[0].data["spec"]["slots"] = (count + 2).into();
                }
                explain_fully(objects, reason, Value::Null).await
            };
            let explanations = [explain_with(1).await, explain_with(50).await];

            assert_eq!(explanations[1].reason, reason.as_str());
            assert_bounded(&explanations);
            if reason == Reason::WaitingForSlots {
                let message = &explanations[1].message;
                assert!(message.contains("like 49 more pods of "), "{message}");
            }
        }
    }
}

#[tokio::test]
async fn deadlocked_fix_for_crashing_pods_gets_no_advice_to_correct_its_template() {
    let explain_with = async |count: usize| {
        let mut pod = waiting(
            "web-5d4f8c7b9d-ncvf7",
            9,
            json!({"sluice.dev/slots": "gpu"}),
        );
        fixtures::set_owner(&mut pod, "Deployment", "web", "5d4f8c7b9d");
        let mut objects = (vec![limit("gpu", json!({"slots": count}), &[])], vec![pod]);
        add_holders(&mut objects, count, &stuck_pods()[0]);

        let spec = json!({"replicas": count, "strategy": {"rollingUpdate": {"maxUnavailable": 0}}});
        let status = json!({"replicas": count + 1, "updatedReplicas": 1});
        let deployment = json!({"metadata": {}, "spec": spec, "status": status});
        explain_fully(objects, Reason::WaitingForSlots, deployment).await
    };
    let explanations = [explain_with(1).await, explain_with(50).await];

    assert_bounded(&explanations);
    assert_eq!(
        explanations[1].message_lines(),
        [
            "the rollout of Deployment team/web is deadlocked: it keeps its old pods until a new one is ready, because maxUnavailable lets no further pod stop",
            "50 of 50 slots of limit team/gpu are held by 50 pods of Deployment web; nothing is ahead of this pod",
            "pod team/web-6b7649c868-00000 holds limit team/gpu and is in CrashLoopBackOff, like 49 more pods of Deployment web",
            "see https://github.com/sluice-dev/sluice/blob/main/docs/workloads.md#deployments-rolling-updates-can-deadlock",
        ]
    );
}

//! Fixtures for unit tests: objects as the API server would return them.

use std::sync::Arc;

use kube::api::DynamicObject;
use serde_json::{Value, json};

use crate::api::names;
use crate::cli::args::kind;
use crate::cli::live::history::History;
use crate::cli::live::live_snapshot::LiveSnapshot;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::model::visibility::{Coverage, HiddenRequests, Listing, Part, Visibility};
use crate::cli::query::read::snapshot::{Observed, Snapshot};
use crate::cli::query::read::{claims, jobs, limits, pods};
use crate::ledger::{LimitObject, Micros};

/// The current time in tests: 2026-11-21T10:10:00Z.
pub(crate) const NOW: Micros = Micros(1_795_255_800_000_000);

/// Returns a fenced limit in namespace `team`. `holders` are (name, slots) pairs.
pub(crate) fn limit(name: &str, spec: Value, holders: &[(&str, u32)]) -> DynamicObject {
    let leases = holders.iter().zip(1..);
    let leases = leases.map(|((holder, slots), token)| lease(holder, token, "slots", json!(slots)));
    object("ConcurrencyLimit", name, spec, leases.collect())
}

/// Like [`limit`], for the limit of a worker.
pub(crate) fn worker(name: &str, spec: Value, holders: &[(&str, u32)]) -> DynamicObject {
    let mut worker = limit(name, spec, holders);
    let generation = (names::PARENT_GENERATION.to_owned(), "1".to_owned());
    worker.metadata.annotations = Some([generation].into());
    worker
}

/// Pauses a limit or lock, as a controller recorded it at 09:00.
pub(crate) fn paused_at_nine(mut limit: DynamicObject) -> DynamicObject {
    limit.data["spec"]["mode"] = "Paused".into();
    let conditions = limit.data["status"]["conditions"].as_array_mut().unwrap();
    conditions.push(json!({
        "type": "Inactive", "status": "True", "reason": "Paused", "message": "",
        "lastTransitionTime": "2026-11-21T09:00:00Z",
    }));
    limit
}

/// Returns a fenced limit with slot names in namespace `team`. `holders` are (name, slot names)
/// pairs.
pub(crate) fn named_limit(name: &str, spec: Value, holders: &[(&str, &[&str])]) -> DynamicObject {
    let leases = holders.iter().zip(1..).map(|((holder, names), token)| {
        let mut lease = lease(holder, token, "slots", json!(names.len()));
        lease["slotNames"] = json!(names);
        lease
    });
    let mut limit = object("ConcurrencyLimit", name, spec, leases.collect());
    limit.data["status"]["schema"] = 3.into();
    limit
}

/// Returns a fenced lock in namespace `team`. `holders` are (name, mode) pairs.
pub(crate) fn lock(name: &str, spec: Value, holders: &[(&str, &str)]) -> DynamicObject {
    let leases = holders.iter();
    let leases = leases.map(|(holder, mode)| lease(holder, 1, "mode", json!(mode)));
    object("Lock", name, spec, leases.collect())
}

fn lease(holder: &str, token: u32, field: &str, amount: Value) -> Value {
    json!({
        "uid": format!("uid-{holder}"), "kind": "Pod", "name": holder, (field): amount, "token": token, "attempt": 0,
        "grantedAt": "2026-11-21T10:00:00Z",
    })
}

fn object(kind: &str, name: &str, spec: Value, leases: Vec<Value>) -> DynamicObject {
    let ready = json!({
        "type": "Ready", "status": "True", "reason": "Granting", "message": "requests are granted as they fit",
        "lastTransitionTime": "2026-11-21T09:00:00Z",
    });
    let manifest = json!({
        "apiVersion": "sluice.dev/v1alpha1", "kind": kind,
        "metadata": {"name": name, "namespace": "team", "uid": format!("uid-{kind}-{name}"), "resourceVersion": "5", "generation": 1},
        "spec": spec,
        "status": {
            "schema": 1, "observedGeneration": 1, "lastToken": 50, "epoch": 1, "leader": "x", "batch": "x-1", "previousBatch": "",
            "inUse": 0, "waiting": 1, "fenced": true, "open": false, "leases": leases, "adopted": [], "conditions": [ready],
        },
    });
    serde_json::from_value(manifest).unwrap()
}

/// Returns a gated pod in namespace `team`, created at `minute` past ten.
pub(crate) fn waiting(name: &str, minute: u32, annotations: Value) -> DynamicObject {
    serde_json::from_value(json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": name, "namespace": "team", "uid": format!("uid-{name}"), "resourceVersion": "9",
            "creationTimestamp": format!("2026-11-21T10:{minute:02}:00Z"),
            "labels": {"sluice.dev/managed": "true"}, "annotations": annotations,
        },
        "spec": {"schedulingGates": [{"name": "sluice.dev/slots"}], "containers": [{"name": "c"}], "priority": 0},
        "status": {"phase": "Pending"},
    }))
    .unwrap()
}

/// Makes a pod belong to a workload. `template` identifies the template of a Deployment's pod.
pub(crate) fn set_owner(pod: &mut DynamicObject, kind: &str, name: &str, template: &str) {
    let mut owner = json!({"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": "u", "controller": true});
    if kind == "Deployment" {
        owner["kind"] = "ReplicaSet".into();
        owner["name"] = format!("{name}-{template}").into();
        let labels = pod.metadata.labels.get_or_insert_default();
        labels.insert("pod-template-hash".to_owned(), template.to_owned());
    }
    pod.metadata.owner_references = serde_json::from_value(json!([owner])).unwrap();
}

/// Opens the gate of a waiting pod, and makes it run.
pub(crate) fn start(pod: &mut DynamicObject) {
    pod.data["spec"]["schedulingGates"] = json!([]);
    pod.data["status"]["phase"] = "Running".into();
}

/// Like [`waiting`], for a whole Job.
pub(crate) fn job(name: &str, minute: u32, annotations: Value) -> DynamicObject {
    let metadata = waiting(name, minute, annotations).metadata;
    let spec = json!({"suspend": true, "template": {"spec": {"containers": [{"name": "c"}]}}});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec});
    serde_json::from_value(job).unwrap()
}

/// Returns a claim in namespace `team`, created at `minute` past ten.
pub(crate) fn claim(name: &str, minute: u32, spec: Value, status: Value) -> DynamicObject {
    serde_json::from_value(json!({
        "apiVersion": "sluice.dev/v1alpha1", "kind": "SlotClaim",
        "metadata": {
            "name": name, "namespace": "team", "uid": format!("uid-{name}"), "resourceVersion": "9",
            "creationTimestamp": format!("2026-11-21T10:{minute:02}:00Z"),
        },
        "spec": spec, "status": status,
    }))
    .unwrap()
}

/// Returns a granted hold of one slot of `gpu`, by user `ana` for `demo`, that ends at `time` today.
pub(crate) fn hold(name: &str, time: &str) -> DynamicObject {
    let spec = json!({
        "slots": [{"limit": "gpu"}], "user": "ana", "holder": "demo", "leaseDurationSeconds": 86_400,
        "renew": {"seq": 1, "until": format!("2026-11-21T{time}Z")},
    });
    let grant = json!({"kind": "ConcurrencyLimit", "namespace": "team", "key": "gpu",
                       "uid": "uid-ConcurrencyLimit-gpu", "slots": 1, "token": 1});
    let status = json!({"phase": "Granted", "attempt": 0, "grants": [grant],
                        "leaseDurationSeconds": 86_400, "lockDelaySeconds": 0});
    claim(name, 0, spec, status)
}

/// Returns the limit `gpu`, whose only slot is held by `claim`.
pub(crate) fn held_limit(claim: &str) -> DynamicObject {
    let mut gpu = limit("gpu", json!({"slots": 1}), &[(claim, 1)]);
    gpu.data["status"]["leases"][0]["kind"] = "Claim".into();
    gpu
}

/// Parses a limit or lock as the controller does.
pub(crate) fn read(object: &DynamicObject) -> LimitObject {
    let kind = kind::parse(&object.types.as_ref().unwrap().kind).unwrap();
    limits::read(kind, object.clone(), NOW)
}

pub(crate) fn pod(object: &DynamicObject) -> RequestInfo {
    pods::read(object).unwrap()
}

/// Parses a pod, claim or Job.
pub(crate) fn request(object: &DynamicObject) -> RequestInfo {
    match object.types.as_ref().unwrap().kind.as_str() {
        "SlotClaim" => claims::read(object.clone()),
        "Job" => jobs::read(object, &jobs::PriorityValues::new()).unwrap(),
        _ => pod(object),
    }
}

/// Builds the snapshot that a command would read for these limits, locks, pods and claims.
pub(crate) fn snapshot(objects: &[DynamicObject], waiting: &[DynamicObject]) -> Snapshot {
    Snapshot::new(Observed {
        limits: objects.iter().map(read).collect(),
        requests: waiting.iter().map(request).map(Arc::new).collect(),
        visibility: Visibility::complete(),
        now: NOW,
        ..Observed::default()
    })
}

/// Restricts a snapshot to what a member of `team` has listed.
pub(crate) fn restrict(snapshot: &mut Snapshot, listings: &[(&str, Listing)]) {
    let listings = listings
        .iter()
        .map(|(namespace, listing)| (Part::Namespace((*namespace).into()), *listing));
    *snapshot = Snapshot::new(Observed {
        limits: snapshot.limits.values().cloned().collect(),
        requests: snapshot.requests.values().cloned().collect(),
        events: snapshot.events.clone(),
        visibility: Visibility {
            limits: Coverage::Parts(listings.collect()),
            hidden: HiddenRequests::OtherNamespaces,
            ..Visibility::default()
        },
        now: NOW,
        ..Observed::default()
    });
}

/// Builds the live snapshot for these limits, locks and pods.
pub(crate) fn live_snapshot(objects: &[DynamicObject], waiting: &[DynamicObject]) -> LiveSnapshot {
    LiveSnapshot::new(snapshot(objects, waiting), History::default())
}

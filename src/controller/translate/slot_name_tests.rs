//! Round trips of slot names through statuses, grant records, claims and worker limits, and the
//! objects that remain after older CRDs have pruned the names.

use std::sync::Arc;

use serde_json::{Value, json};

use super::claim::claim_operations;
use super::{child_manifest, claim, limit, pod, request_patch, status_json};
use crate::api::names;
use crate::controller::transport::PatchOperation;
use crate::ledger::{
    Amount, Attempt, ClaimAction, FamilyRef, GrantedLease, HolderKind, LeaseTerms, LimitKey,
    LimitKind, LimitObject, Micros, Name, OpenGate, Parsed, RequestAction, RequestPatch, Span,
    Token,
};

fn key(name: &str) -> LimitKey {
    LimitKey::new(LimitKind::Limit, "ns".into(), name.into())
}

fn read_limit(spec: &Value, status: &Value) -> LimitObject {
    let object = json!({
        "apiVersion": names::API_VERSION, "kind": "ConcurrencyLimit",
        "metadata": {"name": "gpu", "namespace": "ns", "uid": "u"}, "spec": spec, "status": status,
    });
    limit(LimitKind::Limit, serde_json::from_value(object).unwrap())
}

fn named_status() -> Value {
    let lease = |uid: &str| {
        json!({"uid": uid, "name": "p", "slots": 2, "slotNames": ["2", "3"], "token": 9,
            "grantedAt": "2026-11-21T10:00:00Z"})
    };
    json!({
        "schema": 3, "observedGeneration": 2, "lastToken": 9, "epoch": 3, "leader": "p", "batch": "b",
        "previousBatch": "a", "inUse": 4, "waiting": 0, "fenced": true, "open": false, "nextName": 0,
        "leases": [lease("u1")], "adopted": [lease("u2")], "conditions": [],
    })
}

/// Returns a lease of two slots.
fn lease(limit: &str, slot_names: Option<[&str; 2]>) -> GrantedLease {
    GrantedLease {
        limit: key(limit),
        limit_uid: "l".into(),
        amount: Amount::Slots(2),
        token: Token(9),
        slot_names: slot_names.map(|names| names.map(Name::from).into()),
        via: None,
    }
}

/// Returns the annotations that the gate-opening patch adds.
fn annotations_of(leases: &[GrantedLease]) -> Value {
    let opening = OpenGate {
        inherited_labels: Vec::new(),
        job_size: None,
        text: Arc::default(),
        labels: Vec::new(),
        attempt: Attempt::Number(0),
        leases: leases.to_vec(),
        finalizers: None,
        is_confirmed_by_kubelet: false,
    };
    let (_, operations) = request_patch(&RequestPatch {
        uid: "u".into(),
        namespace: "ns".into(),
        name: "p".into(),
        kind: HolderKind::Pod,
        action: RequestAction::OpenGate(Box::new(opening)),
    });
    let added = operations.into_iter().filter_map(|it| match it {
        PatchOperation::Add { path, value } => {
            let key = path.strip_prefix("/metadata/annotations/")?;
            Some((key.replace("~1", "/"), value))
        }
        PatchOperation::Test { .. } | PatchOperation::Remove { .. } => None,
    });
    added.collect()
}

fn leases_of_pod(annotations: &Value) -> Vec<GrantedLease> {
    let object = json!({"metadata": {"name": "p", "namespace": "ns", "annotations": annotations}, "spec": {}});
    let view = pod(serde_json::from_value(object).unwrap(), None);
    view.granted.unwrap().leases.to_vec()
}

/// Returns the spec of a worker's limit, and asserts that it is read back unchanged. Otherwise
/// the ledger would rewrite the limit indefinitely.
fn worker_spec(family: &Value, worker: &str) -> Value {
    let family = read_limit(family, &Value::Null);
    let spec = family.spec.read().unwrap().for_worker(&worker.into());
    let owner = FamilyRef {
        name: "gpu".into(),
        uid: "u".into(),
        generation: 1,
        slots: 4,
        manual_slots: None,
        is_overridden: false,
    };
    let manifest = child_manifest(&key(&format!("gpu--{worker}")), &owner, &spec);
    let again = limit(
        LimitKind::Limit,
        serde_json::from_value(manifest.clone()).unwrap(),
    );
    assert_eq!(again.spec, Parsed::Read(spec));
    manifest["spec"].clone()
}

#[test]
fn named_status_survives_a_round_trip() {
    let object = read_limit(&json!({"slots": 4, "slotNames": ["0..3"]}), &named_status());
    let status = object.status.read().unwrap();
    assert_eq!(status.leases[0].names(), ["2", "3"].map(Name::from));
    assert_eq!((&status.extra, &status.leases[0].extra), (&None, &None));
    assert_eq!(
        status_json(LimitKind::Limit, status, &"ns".into()),
        named_status()
    );
}

#[test]
fn status_with_pruned_names_retains_format() {
    let mut pruned = named_status();
    pruned.as_object_mut().unwrap().remove("nextName");
    for list in ["leases", "adopted"] {
        pruned[list][0].as_object_mut().unwrap().remove("slotNames");
    }
    let object = read_limit(&json!({"slots": 4}), &pruned);
    assert_eq!(object.spec.read().unwrap().names, None);
    let status = object.status.read().unwrap();
    assert_eq!(status.format(), 3);
    assert!(status.entries().all(|it| it.slot_names.is_none()));
}

#[test]
fn stored_invalid_names_invalidate_spec() {
    let object = read_limit(&json!({"slotNames": ["amber", "amber"]}), &Value::Null);
    let Parsed::Broken(why) = &object.spec else {
        panic!("{object:?}")
    };
    assert!(why.contains(r#""amber" is listed twice"#), "{why}");
}

#[test]
fn slot_names_round_trip_through_gate_patch() {
    let leases = [
        lease("db", None),
        lease("gpu--worker-1", Some(["2", "3"])),
        lease("gpu--worker-2", Some(["0", "1"])),
        lease("staging", Some(["cedar", "amber"])),
    ];
    let annotations = annotations_of(&leases);
    assert_eq!(annotations["sluice.dev/slot-names.gpu"], "2,3,0,1");
    assert_eq!(annotations["sluice.dev/slot-names.staging"], "cedar,amber");
    assert_eq!(annotations.get("sluice.dev/slot-names.db"), None);
    assert_eq!(leases_of_pod(&annotations), leases);
}

#[test]
fn unnamed_grant_has_no_new_annotation_or_field() {
    let record = r#"{"attempt":0,"leases":[{"kind":"ConcurrencyLimit","namespace":"ns","key":"db","uid":"l","slots":2,"token":9}]}"#;
    let expected = json!({"sluice.dev/granted": record, "sluice.dev/tokens": "db=9"});
    assert_eq!(annotations_of(&[lease("db", None)]), expected);
}

#[test]
fn record_with_invalid_names_is_unnamed_holder() {
    for forged in [["a", "a"], ["a", &"b".repeat(64)], ["a", "b,c"]] {
        let annotations = annotations_of(&[lease("gpu", Some(forged))]);
        assert_eq!(
            leases_of_pod(&annotations),
            [lease("gpu", None)],
            "{forged:?}"
        );
    }
}

#[test]
fn claim_has_its_names_until_they_are_pruned() {
    let named = lease("gpu", Some(["2", "3"]));
    let operations = claim_operations(&ClaimAction::Grant {
        attempt: Attempt::Number(0),
        leases: vec![named.clone()],
        terms: LeaseTerms {
            lease: Span::seconds(60),
            lock_delay: Span(0),
        },
        at: Micros(0),
        uses: 1,
        copies: 1,
        refills: None,
        is_hold: false,
    });
    let Some(PatchOperation::Add { value: status, .. }) = operations.last() else {
        panic!("{operations:?}")
    };
    let leases_of = |status: &Value| {
        let object = json!({
            "apiVersion": names::API_VERSION, "kind": "SlotClaim", "metadata": {"name": "c", "namespace": "ns"},
            "spec": {"slots": [{"limit": "gpu", "slots": 2}]}, "status": status,
        });
        let view = claim(serde_json::from_value(object).unwrap(), None);
        view.granted.unwrap().leases.to_vec()
    };
    assert_eq!(leases_of(status), [named]);
    let mut pruned = status.clone();
    let grant = pruned["grants"][0].as_object_mut().unwrap();
    assert_eq!(grant.remove("slotNames"), Some(json!(["2", "3"])));
    assert_eq!(leases_of(&pruned), [lease("gpu", None)]);
}

#[test]
fn worker_inherits_family_names_and_applicable_pauses() {
    let family = json!({"slots": 4, "slotNames": ["0..7"], "perWorker": {"overrides": {"big": 8}},
        "pausedNames": {"big:2": "ECC errors", "3": "reserved"}});
    let big = worker_spec(&family, "big");
    assert_eq!(
        (&big["slots"], &big["slotNames"]),
        (&json!(8), &json!(["0..7"]))
    );
    assert_eq!(
        big["pausedNames"],
        json!({"2": "ECC errors", "3": "reserved"})
    );
    assert_eq!(
        worker_spec(&family, "small")["pausedNames"],
        json!({"3": "reserved"})
    );

    let listed = worker_spec(&json!({"slotNames": ["b", "a"], "perWorker": {}}), "w");
    assert_eq!(
        (&listed["slotNames"], listed.get("pausedNames")),
        (&json!(["b", "a"]), None)
    );
}

#[test]
fn unnamed_family_worker_has_no_new_field() {
    let expected = json!({
        "slots": 4, "mode": "Active", "order": "Backfill", "reserveAfterSeconds": 60,
        "allowedNamespaces": {"from": "Same"}, "releasePolicy": "Presumed", "settleSeconds": 10, "lockDelaySeconds": 0,
    });
    assert_eq!(
        worker_spec(&json!({"slots": 4, "perWorker": {}}), "w"),
        expected
    );
}

//! Tests for the explanations of `sluice why`.

use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::*;
use crate::cli::fixtures::{self, limit, snapshot, waiting};
use crate::cli::query::model::visibility::{HiddenRequests, Listing};
use crate::cli::query::read::claims;
use crate::ledger::{LimitKind, RequestPhase};

impl Explanation {
    /// Asserts the state and the reason, and that the message contains `part`.
    #[track_caller]
    fn assert_status(&self, state: State, reason: &str, part: &str) {
        let message = &self.message;
        assert_eq!((self.state, &*self.reason), (state, reason), "{message}");
        assert!(message.contains(part), "{message}");
    }
}

/// Explains the first of `pods`.
fn explain_first(objects: &[DynamicObject], pods: &[DynamicObject]) -> Explanation {
    explain(&fixtures::pod(&pods[0]), &snapshot(objects, pods))
}

fn slots(text: &str) -> Value {
    json!({"sluice.dev/slots": text})
}

/// Returns a running, ungated pod.
fn running(name: &str, annotations: Value) -> DynamicObject {
    let mut pod = waiting(name, 0, annotations);
    pod.data["spec"]["schedulingGates"] = json!([]);
    pod.data["spec"]["nodeName"] = "node-1".into();
    pod.data["status"]["phase"] = "Running".into();
    pod
}

/// Returns the annotations of a pod that was granted one slot.
fn granted(key: &str, uid: &str) -> Value {
    let record = json!({"attempt": 0, "leases": [
        {"kind": "ConcurrencyLimit", "namespace": "team", "key": key, "uid": uid, "slots": 1, "token": 1}]});
    json!({"sluice.dev/slots": key, "sluice.dev/granted": record.to_string()})
}

#[test]
fn explanation_lists_holders_and_queue_position() {
    let gpu = limit("gpu", json!({"slots": 3}), &[("a", 1), ("b", 2)]);
    let pods = [
        waiting("last", 3, slots("gpu")),
        waiting("first", 1, slots("gpu")),
        waiting("second", 2, slots("gpu")),
    ];
    let explanation = explain_first(&[gpu], &pods);
    explanation.assert_status(State::Waiting, "WaitingForSlots", "");
    assert_eq!(
        explanation.message,
        "limit team/gpu is full; 3 of 3 slots are held, 2 ahead; held in this namespace by a, b (2)"
    );
    let part = &explanation.limits[0];
    assert_eq!(
        (part.position, part.of, part.in_use),
        (Some(3), Some(3), Some(3))
    );
}

#[test]
fn json_state_names_are_stable() {
    use RequestPhase::{Aborting, Granting, Held, Waiting};
    for phase in [Waiting, Granting, Aborting, Held] {
        assert_eq!(json!(State::from(phase)), json!(phase.as_str()));
    }
    assert_eq!(
        json!([State::Ended, State::NotOurs]),
        json!(["Ended", "NotOurs"])
    );
}

#[test]
fn every_wait_cause_has_a_message() {
    let small = limit("small", json!({"slots": 1}), &[]);
    let paused = limit("paused", json!({"slots": 1, "mode": "Paused"}), &[]);
    let family = limit("family", json!({"slots": 1, "perWorker": {}}), &[]);
    let mut fresh = limit("fresh", json!({"slots": 1}), &[]);
    fresh.data["status"] = json!({});
    let mut quarantined = limit("aside", json!({"slots": 1}), &[]);
    quarantined.metadata.annotations =
        Some([("sluice.dev/quarantine".to_owned(), "drill".to_owned())].into());
    let objects = [small, paused, family, fresh, quarantined];
    for (requested, reason, message) in [
        (
            "nowhere",
            "LimitNotFound",
            "limit team/nowhere does not exist",
        ),
        ("small=2", "ExceedsLimit", "raise spec.slots"),
        (
            "paused",
            "LimitPaused",
            "limit team/paused is paused; to resume, run `sluice resume paused -n team`",
        ),
        (
            "family",
            "WorkerUnknown",
            "the pod's label sluice.dev/worker is missing",
        ),
        ("fresh", "NoController", "no controller is responding"),
        ("aside", "LimitQuarantined", "is quarantined"),
        (
            "Small",
            "BadAnnotation",
            "entry \"Small\": 'S' is not allowed",
        ),
        ("other/x", "LimitNotFound", "limit other/x does not exist"),
        (
            "small",
            "Granting",
            "slots are available and are being granted",
        ),
    ] {
        let explanation = explain_first(&objects, &[waiting("pod", 1, slots(requested))]);
        explanation.assert_status(explanation.state, reason, message);
    }
    let mut timed_out = waiting("pod", 1, slots("small"));
    let annotations = timed_out.metadata.annotations.as_mut().unwrap();
    annotations.insert("sluice.dev/attempt".to_owned(), "timed-out".to_owned());
    assert_eq!(explain_first(&objects, &[timed_out]).reason, "SlotTimeout");
    let mut deleting = waiting("pod", 1, slots("nowhere"));
    deleting.metadata.deletion_timestamp =
        Some(serde_json::from_value(json!("2026-11-21T10:05:00Z")).unwrap());
    assert_eq!(explain_first(&objects, &[deleting]).reason, "Deleting");
}

#[test]
fn explanation_names_other_scheduling_gates() {
    let gpu = limit("gpu", json!({"slots": 1}), &[]);
    let mut pod = waiting("pod", 1, slots("gpu"));
    pod.data["spec"]["schedulingGates"] = json!([
        {"name": "sluice.dev/slots"}, {"name": "kueue.x-k8s.io/admission"}, {"name": "kueue.x-k8s.io/topology"},
    ]);
    let named = ". Other gates: kueue.x-k8s.io/admission, kueue.x-k8s.io/topology";
    explain_first(&[gpu], &[pod]).assert_status(State::Waiting, "OtherGates", named);
}

#[test]
fn unreadable_limit_is_reported_as_the_reason() {
    let pod = waiting("pod", 1, slots("other/x"));
    let mut found = snapshot(&[], std::slice::from_ref(&pod));
    fixtures::restrict(
        &mut found,
        &[("team", Listing::Read), ("other", Listing::Denied)],
    );
    let explanation = explain(&fixtures::pod(&pod), &found);
    explanation.assert_status(State::Waiting, "LimitNotReadable", "");
    assert!(
        explanation
            .message
            .starts_with("permission denied reading limit other/x")
    );
}

/// The current time in these tests is 10:10.
#[test]
fn no_controller_reason_has_a_grace_period() {
    let reason_after = |minute: u32, count: i64| {
        let mut gpu = limit("gpu", json!({"slots": 1}), &[("a", 1)]);
        gpu.data["status"]["waiting"] = count.into();
        explain_first(&[gpu], &[waiting("pod", minute, slots("gpu"))]).reason
    };
    assert_eq!(reason_after(10, 0), "WaitingForSlots");
    assert_eq!(reason_after(9, 0), "NoController");
    assert_eq!(reason_after(9, 1), "WaitingForSlots");
}

#[test]
fn grant_without_a_lease_is_explained_by_what_was_read() {
    let rate = json!({"slots": 1, "decay": {"slots": 1, "perSeconds": 3600}});
    let limits = [
        limit("api", rate, &[]),
        limit("off", json!({"slots": 1, "mode": "Disabled"}), &[]),
        limit("new", json!({"slots": 1}), &[]),
    ];
    for (annotation, key, if_missing, reason, part) in [
        (
            "slots",
            "x",
            "Ignore",
            "LimitIgnored",
            "team/x does not exist",
        ),
        ("slots", "new", "Ignore", "LimitIgnored", "without slots of"),
        ("slots", "new", "Wait", "NotCounted", "without slots of"),
        ("slots", "off", "Wait", "NotCounted", "disabled"),
        ("slots", "off", "Ignore", "NotCounted", "disabled"),
        ("rate-limits", "api", "Wait", "SlotsGranted", "charged"),
        ("rate-limits", "api", "Ignore", "SlotsGranted", "charged"),
        (
            "rate-limits",
            "x",
            "Ignore",
            "LimitIgnored",
            "does not exist",
        ),
    ] {
        let record = json!({"attempt": 0, "leases": []}).to_string();
        let annotations = json!({(format!("sluice.dev/{annotation}")): key,
            "sluice.dev/if-missing": if_missing, "sluice.dev/granted": record});
        let explanation = explain_first(&limits, &[running("a", annotations)]);
        explanation.assert_status(State::Held, reason, part);
    }
}

#[test]
fn unlabelled_pod_is_reported_as_not_managed() {
    let mut pod = waiting("pod", 1, slots("gpu"));
    pod.metadata.labels = None;
    let explanation = explain_first(&[], &[pod]);
    explanation.assert_status(State::Waiting, "NotManaged", "label sluice.dev/managed");
}

#[test]
fn running_pod_shows_held_slots() {
    let gpu = limit("gpu", json!({"slots": 3}), &[("a", 1)]);
    let annotations = granted("gpu", "uid-ConcurrencyLimit-gpu");
    let pod = running("a", annotations.clone());
    let explanation = explain_first(std::slice::from_ref(&gpu), &[pod]);
    explanation.assert_status(State::Held, "SlotsGranted", "");
    assert_eq!(
        explanation.message,
        "it has held 1 slot of limit team/gpu since 2026-11-21T10:00:00Z, token 1"
    );
    assert!(explanation.limits[0].held);

    let mut released = gpu.clone();
    released.data["status"]["leases"] = json!([]);
    released.metadata.annotations =
        Some([("sluice.dev/release".to_owned(), "uid-a".to_owned())].into());
    let explanation = explain_first(&[released], &[running("a", annotations.clone())]);
    explanation.assert_status(
        State::Held,
        "NotCounted",
        "an administrator released its slots",
    );

    let explanation = explain_first(&[], &[running("a", annotations)]);
    explanation.assert_status(State::Held, "NotCounted", "no longer exists");

    let explanation = explain_first(&[gpu], &[running("past", slots("gpu"))]);
    explanation.assert_status(State::Held, "NotCounted", "it started without a grant");
}

#[test]
fn terminated_pods_and_pods_without_requests_are_recognized() {
    let confirmed = json!({"slots": 3, "releasePolicy": "Confirmed"});
    let gpu = limit("gpu", confirmed, &[("a", 1)]);
    let mut terminated = running("a", slots("gpu"));
    terminated.data["status"]["phase"] = "Failed".into();
    let explanation = explain_first(&[gpu], &[terminated.clone()]);
    explanation.assert_status(
        State::Ended,
        "AwaitingProof",
        "until its termination is confirmed",
    );
    let explanation = explain_first(&[], &[terminated]);
    assert_eq!(
        explanation.message,
        "it has terminated (Failed) and holds nothing"
    );

    let explanation = explain_first(&[], &[running("plain", json!({}))]);
    explanation.assert_status(State::NotOurs, "AsksForNothing", "");
}

#[test]
fn late_annotation_is_not_blamed_on_admission() {
    let gpu = limit("gpu", json!({"slots": 1}), &[]);
    let explain_with = |managed: &[Value]| {
        let mut pod = running("web", slots("gpu"));
        let entries: Vec<Value> = managed.iter().map(|it| json!({"fieldsV1": it})).collect();
        pod.metadata.managed_fields = serde_json::from_value(entries.into()).unwrap();
        explain_first(std::slice::from_ref(&gpu), &[pod]).message
    };
    let metadata = json!({"f:annotations": {"f:sluice.dev/slots": {}}});
    let spec = json!({"f:containers": {}});
    let later = explain_with(&[json!({"f:spec": spec}), json!({"f:metadata": metadata})]);
    assert!(later.contains("written after it was created"), "{later}");
    assert!(!later.contains("admission"), "{later}");
    let unknown = explain_with(&[json!({"f:spec": spec, "f:metadata": metadata})]);
    assert!(
        unknown.starts_with("it started without a grant. "),
        "{unknown}"
    );
}

#[test]
fn misspelt_annotation_key_suggests_correction() {
    let gpu = limit("gpu", json!({"slots": 1}), &[("a", 1)]);
    let unlimited = running("b", json!({"sluice.dev/slot": "gpu"}));
    let explanation = explain_first(std::slice::from_ref(&gpu), &[unlimited]);
    explanation.assert_status(State::NotOurs, "AsksForNothing", "; use sluice.dev/slots");
    let annotations = json!({"sluice.dev/slots": "gpu", "sluice.dev/timout": "5m"});
    let explanation = explain_first(&[gpu], &[waiting("b", 1, annotations)]);
    explanation.assert_status(State::Waiting, "WaitingForSlots", "sluice.dev/timout");
    assert!(explanation.message.contains("timeout"));
}

#[test]
fn explanations_include_hold_user_and_end_time() {
    let (gpu, hold) = (fixtures::held_limit("h"), fixtures::hold("h", "14:10:00"));
    let pod = waiting("pod", 1, slots("gpu"));
    let found = snapshot(&[gpu], &[pod.clone(), hold.clone()]);
    let until = "2026-11-21T14:10:00Z";

    let own = explain(&claims::read(hold), &found);
    own.assert_status(State::Held, "SlotsGranted", "");
    let own = json!(own);
    assert_eq!(
        [&own["user"], &own["holder"], &own["until"]],
        ["ana", "demo", until]
    );

    let waiter = explain(&fixtures::pod(&pod), &found);
    waiter.assert_status(State::Waiting, "WaitingForSlots", until);
    assert!(waiter.message.contains("\"demo\""), "{}", waiter.message);
    assert_eq!(
        json!(waiter.holds),
        json!([{"namespace": "team", "name": "h", "user": "ana", "holder": "demo", "until": until}])
    );
}

#[test]
fn report_about_another_missing_limit_is_ignored() {
    let pod = waiting("pod", 1, slots("gpu"));
    let mut found = snapshot(&[], std::slice::from_ref(&pod));
    fixtures::restrict(
        &mut found,
        &[("team", Listing::Read), ("other", Listing::Denied)],
    );
    for (name, is_used) in [("gpu", true), ("gpus", false)] {
        let message = format!("limit team/{name} does not exist; a hint");
        let events = found.events.entry("uid-pod".into()).or_default();
        events.record(request::Statement {
            limit: Some(LimitKey::new(LimitKind::Limit, "team".into(), name.into())),
            ..request::Statement::new("LimitNotFound", &message)
        });
        let explanation = explain(&fixtures::pod(&pod), &found);
        assert_eq!(explanation.message == message, is_used, "{name}");
    }
}

#[test]
fn missing_limit_leads_to_its_name_and_to_no_command() {
    let worker = ("sluice.dev/worker".to_owned(), "worker-1".to_owned());
    for request in [
        slots("gpus"),
        slots("gpus:worker-1"),
        slots("tag:etl"),
        slots("gpu/worker-1"),
        json!({"sluice.dev/rate-limits": "api"}),
        json!({"sluice.dev/locks": "deploy"}),
    ] {
        let mut pod = waiting("pod", 1, request);
        pod.metadata
            .labels
            .get_or_insert_default()
            .extend([worker.clone()]);
        let explanation = explain_first(&[], &[pod]);
        explanation.assert_status(State::Waiting, "LimitNotFound", "; correct the name");

        let message = &explanation.message;
        assert!(
            message.find("correct") < message.find("create"),
            "{message}"
        );
        assert!(!message.contains("--per-worker"), "{message}");
        assert_eq!(explanation.command, None);
    }
}

#[test]
fn missing_worker_leads_to_a_family() {
    let plain = [limit("gpu", json!({"slots": 1}), &[])];
    let by_key = [waiting("pod", 1, slots("gpu:worker-1"))];
    let explanation = explain_first(&plain, &by_key);
    let hint = "limit team/gpu is not per worker: request gpu";
    explanation.assert_status(State::Waiting, "LimitNotFound", hint);
    assert_eq!(explanation.command, None);
    let hint = "nor does a limit gpu with spec.perWorker";
    explain_first(&[], &by_key).assert_status(State::Waiting, "LimitNotFound", hint);
}

#[test]
fn request_in_a_label_is_reported() {
    let mut pod = running("pod", json!({}));
    let labels = pod.metadata.labels.get_or_insert_default();
    labels.insert("sluice.dev/slots".to_owned(), "gpu".to_owned());
    let hint = "sluice.dev/slots is a label here: make it an annotation";
    explain_first(&[], &[pod]).assert_status(State::NotOurs, "AsksForNothing", hint);
}

/// Explains a claim in a cluster that contains `objects`.
fn explain_claim(objects: &[DynamicObject], claim: DynamicObject) -> Explanation {
    let found = snapshot(objects, std::slice::from_ref(&claim));
    let read = claims::read(claim);
    explain(&read, &found)
}

#[test]
fn claim_is_explained_in_every_phase() {
    let gpu = || limit("gpu", json!({"slots": 2}), &[("a", 2)]);
    let spec = json!({"slots": [{"limit": "gpu"}], "holder": "host-1: import"});
    let of = |status| fixtures::claim("c", 1, spec.clone(), status);
    let explanation = explain_claim(&[gpu()], of(json!({})));
    let held = "2 of 2 slots are held, 0 ahead";
    explanation.assert_status(State::Waiting, "WaitingForSlots", held);
    assert_eq!(explanation.kind, "SlotClaim");
    assert_eq!(explanation.holder.as_deref(), Some("host-1: import"));

    let mut held = limit("gpu", json!({"slots": 2}), &[("c", 1)]);
    held.data["status"]["leases"][0]["kind"] = "Claim".into();
    let grant = json!({"kind": "ConcurrencyLimit", "namespace": "team", "key": "gpu",
                       "uid": "uid-ConcurrencyLimit-gpu", "slots": 1, "token": 1});
    let granted = json!({"phase": "Granted", "attempt": 0, "grants": [grant],
                         "leaseDurationSeconds": 60, "lockDelaySeconds": 5});
    let explanation = explain_claim(&[held.clone()], of(granted.clone()));
    explanation.assert_status(State::Held, "SlotsGranted", "token 1");

    let mut released = of(granted.clone());
    released.data["spec"]["release"] = true.into();
    let explanation = explain_claim(&[held.clone()], released);
    explanation.assert_status(State::Held, "Releasing", "");

    let mut revoked = granted;
    revoked["phase"] = "Revoked".into();
    revoked["reason"] = "MaxHold".into();
    revoked["message"] = "it was held too long".into();
    let explanation = explain_claim(&[held], of(revoked));
    explanation.assert_status(State::Ended, "MaxHold", "");
    assert_eq!(
        explanation.message,
        "it has finished (Revoked): it was held too long; its slots of limit team/gpu remain in \
         use until its holder is guaranteed to have noticed (at most 68 s)"
    );

    let denied = json!({"phase": "Denied", "reason": "LimitNotFound", "message": "limit team/x does not exist",
                        "attempt": 4_294_967_296_u64});
    let explanation = explain_claim(&[gpu()], of(denied));
    explanation.assert_status(State::Ended, "LimitNotFound", "");
}

/// The controller's message is used for causes that only the controller can observe, and for
/// unreadable limits.
#[test]
fn controller_message_is_used_as_fallback() {
    let free = limit("gpu", json!({"slots": 1}), &[]);
    let pod = waiting("pod", 1, slots("gpu"));
    let event = |reason: &str| (reason.to_owned(), "message from the controller".to_owned());
    let status = |found: &Snapshot| {
        let explanation = explain(&fixtures::pod(&pod), found);
        (explanation.reason.into_owned(), explanation.message)
    };
    for (reason, counts) in [("AbortRefused", true), ("WaitingForSlots", false)] {
        let mut found = snapshot(std::slice::from_ref(&free), std::slice::from_ref(&pod));
        let statement = request::Statement::new(reason, &event(reason).1);
        found.events.insert("uid-pod".into(), statement.into());
        assert_eq!(status(&found) == event(reason), counts, "{reason}");
        fixtures::restrict(&mut found, &[("team", Listing::Denied)]);
        assert_eq!(status(&found), event(reason));
    }
}

#[test]
fn queue_position_is_omitted_if_requests_are_hidden() {
    let open = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    let gpu = limit("gpu", open, &[("a", 1)]);
    let pod = waiting("pod", 1, slots("gpu"));
    let mut found = snapshot(&[gpu], std::slice::from_ref(&pod));
    found.visibility.hidden = HiddenRequests::OtherNamespaces;
    let explanation = explain(&fixtures::pod(&pod), &found);
    assert_eq!(explanation.limits[0].position, None);
    assert_eq!(
        explanation.message,
        "limit team/gpu is full; 1 of 1 slots are held; held in this namespace by a"
    );
}

#[test]
fn uncountable_pod_is_reported_as_such() {
    let gpu = limit("gpu", json!({"slots": 1}), &[]);
    let mut pod = running("past", slots("team/gpu"));
    pod.metadata.namespace = Some("other".to_owned());
    let explanation = explain_first(&[gpu], &[pod]);
    explanation.assert_status(
        State::Held,
        "NotCounted",
        "will not be: limit team/gpu does not serve this namespace",
    );
}

#[test]
fn failed_and_unschedulable_pods_report_the_cause() {
    let mut late = running("late", slots("gpu"));
    late.data["status"] =
        json!({"phase": "Failed", "reason": "SlotTimeout", "message": "no slots within 9 s"});
    let mut found = snapshot(&[], std::slice::from_ref(&late));
    // The pod's status is more specific than the event that preceded the failure.
    let event = request::Statement::new("SlotTimeout", "it waited too long");
    found.events.insert("uid-late".into(), event.into());
    let explanation = explain(&fixtures::pod(&late), &found);
    assert_eq!(explanation.reason, "SlotTimeout");
    assert_eq!(
        explanation.message,
        "it has terminated (Failed) and holds nothing. SlotTimeout: no slots within 9 s"
    );

    let gpu = limit("gpu", json!({"slots": 1}), &[("a", 1)]);
    let mut pod = running("a", granted("gpu", "uid-ConcurrencyLimit-gpu"));
    pod.data["status"] = json!({"phase": "Pending", "conditions": [
        {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "0/3 nodes are available"}]});
    let explanation = explain_first(&[gpu], &[pod]);
    explanation.assert_status(State::Held, "SlotsGranted", "");
    assert!(
        explanation
            .message
            .ends_with("the pod is unschedulable: 0/3 nodes are available")
    );
}

#[test]
fn quarantine_in_the_conditions_outranks_the_inferred_reason() {
    for (holds, reason, part) in [
        (
            "True",
            "LimitQuarantined",
            "is quarantined: cannot read team-b",
        ),
        ("False", "LimitNotCounted", "is new"),
    ] {
        let mut gpu = limit("gpu", json!({"slots": 1}), &[]);
        gpu.data["status"]["fenced"] = false.into();
        gpu.data["status"]["conditions"] = json!([{"type": "Quarantined", "status": holds, "reason": "WritesRefused",
            "message": "cannot read team-b", "lastTransitionTime": "2026-11-21T09:00:00Z"}]);
        let explanation = explain_first(&[gpu], &[waiting("a", 1, slots("gpu"))]);
        explanation.assert_status(State::Waiting, reason, part);
    }
}

#[test]
fn pod_of_a_whole_job_names_that_job() {
    let mut pod = running("load-x7k2p", json!({}));
    let owner = json!([{"apiVersion": "batch/v1", "kind": "Job", "name": "load", "uid": "u", "controller": true}]);
    pod.metadata.owner_references = serde_json::from_value(owner).unwrap();
    for (job, heading, part) in [
        (
            "load",
            "belongs to the whole Job load",
            "`sluice why job/load -n team`",
        ),
        (
            "other",
            "is not managed by Sluice",
            "none of the annotations",
        ),
    ] {
        let explanation = explain_first(&[], &[pod.clone(), fixtures::job(job, 0, slots("gpu"))]);
        explanation.assert_status(State::NotOurs, "AsksForNothing", part);
        assert_eq!(
            describe_state(&explanation, fixtures::NOW, &fixtures::pod(&pod)).0,
            heading
        );
    }
}

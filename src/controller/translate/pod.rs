//! Converts a pod to a request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::parse_guard::MetaWire;
use super::pod_termination::progress;
use super::pod_wire::{GateWire, PodWire};
use super::status::micros;
use super::{owner, pod_stall};
use crate::api::Via as ApiVia;
use crate::api::granted::{AttemptText, Granted as GrantedRecord, GrantedLease as ApiLease};
use crate::api::request::{Amount as ApiAmount, IfMissing, MentionKind, OnTimeout, RequestSpec};
use crate::api::worker;
use crate::api::{names, request};
use crate::convert::{limit_key, slot_names};
use crate::ledger::{
    Amount, Attempt, Gates, Granted, GrantedLease, InvalidRequest, Labels, LimitKind, Mention,
    Micros, Name, ParsedRequest, Progress, RequestText, RequestView, Span, Token, Version, Via,
    WorkerLabels,
};

/// Converts a pod to a request. `priority_max` is the highest priority that an annotation can
/// request above the pod's own.
pub fn pod(wire: PodWire, priority_max: Option<i32>) -> RequestView {
    let own_priority = wire.spec.priority.unwrap_or(0);
    let unknown = request::unknown_annotation(&wire.metadata.annotations);
    let node = wire.spec.node_name.as_deref();
    let controller = wire
        .metadata
        .owner_references
        .iter()
        .find(|owner| owner.controller == Some(true));
    let template_hash = wire.metadata.labels.get(owner::TEMPLATE_HASH);
    let mut view = RequestView {
        owner: controller.map(|controller| Arc::new(owner::workload(controller, template_hash))),
        unknown_annotation: unknown.map(|unknown| unknown.to_string().into()),
        gates: gates(&wire.spec.scheduling_gates),
        progress: progress(&wire),
        node: node.filter(|node| !node.is_empty()).map(Name::from),
        ..from_metadata(&wire.metadata, own_priority, priority_max)
    };
    if let Some((stall, from)) = pod_stall::stall(&wire, &view) {
        view.progress.stall = Some(stall);
        view.progress.stall_from = from;
    }
    view
}

/// Builds a request from the metadata of a pod or Job. The caller fills in the gates and the
/// termination state.
pub(super) fn from_metadata(
    meta: &MetaWire,
    own_priority: i32,
    priority_max: Option<i32>,
) -> RequestView {
    let annotations = &meta.annotations;
    let namespace: Name = meta.namespace.as_str().into();
    let raw = |key: &str| annotations.get(key).map(|text| truncate_annotation(text));
    let text = RequestText {
        slots: raw(names::SLOTS),
        locks: raw(names::LOCKS),
        rates: raw(names::RATE_LIMITS),
        if_missing: raw(names::IF_MISSING),
        attempt: raw(names::ATTEMPT),
    };
    let spec = request::parse(annotations);
    let requested = spec.as_ref().ok().and_then(|spec| spec.as_ref()?.priority);
    let parsed = match spec {
        Ok(Some(spec)) => Ok(wants(&spec, &namespace)),
        Ok(None) => Err(InvalidRequest(
            "the object has Sluice's gate or label, but none of the annotations \
             sluice.dev/slots, sluice.dev/locks and sluice.dev/rate-limits"
                .into(),
        )),
        Err(bad) => Err(InvalidRequest(bad.to_string().into())),
    };

    let labels = labels(meta);
    let finalizers = meta.finalizers.iter();
    RequestView {
        uid: meta.uid.as_str().into(),
        name: meta.name.as_str().into(),
        version: version(&meta.resource_version),
        arrival: arrival(meta.creation_timestamp.as_ref()),
        priority: effective_priority(own_priority, requested, priority_max),
        parsed,
        worker_labels: worker_labels(&labels, BTreeSet::new()),
        labels: Arc::new(labels),
        managed: is_managed(&meta.labels),
        attempt: attempt(text.attempt.as_ref()),
        text: Arc::new(text),
        gates: Gates::default(),
        granted: annotations
            .get(names::GRANTED)
            .and_then(|text| granted(text)),
        deleting: meta.deletion_timestamp.is_some(),
        finalizer: finalizers
            .clone()
            .any(|finalizer| finalizer == names::FINALIZER),
        finalizers: finalizers
            .map(|finalizer| Name::from(finalizer.as_str()))
            .collect(),
        node: None,
        progress: Progress::default(),
        namespace,
        claim: None,
        job: None,
        owner: None,
        unknown_annotation: None,
    }
}

/// Returns a request's priority. An annotation can lower the PriorityClass value freely, but can
/// raise it only up to the administrator's maximum.
pub(crate) fn effective_priority(own: i32, requested: Option<i32>, max: Option<i32>) -> i32 {
    match requested {
        Some(requested) => requested.min(own.max(max.unwrap_or(own))),
        None => own,
    }
}

/// Truncates an oversized annotation so that a tenant cannot pin 256 KiB in memory.
///
/// Such an annotation is never granted, so its prefix and length are enough to detect a change.
fn truncate_annotation(text: &str) -> Name {
    if text.len() <= request::MAX_ANNOTATION_BYTES {
        return text.into();
    }
    let start: String = text.chars().take(32).collect();
    format!("{start}… ({} bytes)", text.len()).into()
}

pub(super) fn version(text: &str) -> Version {
    Version(text.parse().unwrap_or(0))
}

pub(super) fn arrival(created: Option<&Time>) -> Micros {
    created.map_or(Micros(0), micros)
}

fn labels(meta: &MetaWire) -> Labels {
    Labels::new(
        meta.labels
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str())),
    )
}

/// Maps every label value that is not a key segment, because a family can use any label.
pub(super) fn worker_labels(
    labels: &Labels,
    inherited: BTreeSet<Name>,
) -> Option<Arc<WorkerLabels>> {
    let segments = labels.iter().filter_map(|(label, value)| {
        let segment = worker::segment(value).ok()?;
        (segment != value).then_some((label, segment))
    });
    let segments: Vec<_> = segments.collect();
    let labels = WorkerLabels {
        segments: Labels::new(segments.iter().map(|(label, segment)| (*label, &**segment))),
        inherited,
    };
    (labels != WorkerLabels::default()).then(|| Arc::new(labels))
}

/// Returns whether `labels` include the managed label, which makes the controller watch the object.
pub(crate) fn is_managed(labels: &BTreeMap<String, String>) -> bool {
    labels
        .get(names::MANAGED)
        .is_some_and(|value| value == names::MANAGED_VALUE)
}

/// Returns whether `annotations` request slots or locks.
pub(crate) fn has_request(annotations: &BTreeMap<String, String>) -> bool {
    names::ASKING_ANNOTATIONS
        .iter()
        .any(|key| annotations.contains_key(*key))
}

fn attempt(text: Option<&Name>) -> Option<Attempt> {
    match text.map(|text| text.as_str().parse()) {
        None => Some(Attempt::Number(0)),
        Some(Ok(AttemptText::Number(number))) => Some(Attempt::Number(number)),
        Some(Ok(AttemptText::TimedOut)) => Some(Attempt::TimedOut),
        Some(Err(_)) => None,
    }
}

fn gates(gates: &[GateWire]) -> Gates {
    let ours = gates.iter().position(|gate| gate.name == names::GATE);
    Gates {
        ours: ours.and_then(|index| u32::try_from(index).ok()),
        others: gates.len() > usize::from(ours.is_some()),
    }
}

fn wants(spec: &RequestSpec, namespace: &Name) -> ParsedRequest {
    let mentions = spec.mentions.iter().map(|mention| Mention {
        limit: limit_key(
            limit_kind(mention.kind()),
            mention
                .namespace
                .as_deref()
                .map_or_else(|| namespace.clone(), Name::from),
            &mention.key.object_name(),
        ),
        amount: amount(mention.amount),
    });
    ParsedRequest {
        mentions: mentions.collect(),
        ignore_missing: spec.if_missing == IfMissing::Ignore,
        timeout: spec
            .timeout
            .map(|timeout| Span(u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX))),
        fail_on_timeout: spec.on_timeout == OnTimeout::Fail,
        deny_missing: false,
        only_latest: spec.only_latest.as_deref().map(Name::from),
    }
}

fn limit_kind(kind: MentionKind) -> LimitKind {
    match kind {
        MentionKind::Limit => LimitKind::Limit,
        MentionKind::Lock => LimitKind::Lock,
    }
}

pub(crate) fn amount(amount: ApiAmount) -> Amount {
    match amount {
        ApiAmount::Slots(slots) => Amount::Slots(slots),
        ApiAmount::Rate(slots) => Amount::Rate(slots),
        ApiAmount::Shared => Amount::Shared,
        ApiAmount::Exclusive => Amount::Exclusive,
    }
}

/// Parses the grant record written when the gate was opened. Returns `None` if no controller could
/// have written it.
fn granted(text: &str) -> Option<Granted> {
    let record = GrantedRecord::parse(text).ok()?;
    let leases = record.leases.iter().map(lease_granted);
    Some(Granted {
        attempt: Attempt::Number(record.attempt),
        leases: leases.collect::<Option<_>>()?,
    })
}

/// Converts a lease from the grant record of a pod or claim.
pub(super) fn lease_granted(lease: &ApiLease) -> Option<GrantedLease> {
    let mention = lease.mention().ok()?;
    Some(GrantedLease {
        limit: limit_key(
            limit_kind(mention.kind()),
            lease.namespace.as_str().into(),
            &mention.key.object_name(),
        ),
        limit_uid: lease.uid.as_str().into(),
        amount: amount(mention.amount),
        token: Token(u64::try_from(lease.token).ok()?),
        slot_names: slot_names(lease.valid_names()),
        via: lease.via.map(|via| match via {
            ApiVia::Plain => Via::Plain,
            ApiVia::Key => Via::Key,
            ApiVia::Label(hash) => Via::Label(hash),
        }),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(value: serde_json::Value) -> RequestView {
        pod(serde_json::from_value(value).unwrap(), None)
    }

    #[test]
    fn reads_a_gated_pod() {
        let view = read(json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {
                "name": "p", "namespace": "ns", "uid": "u", "resourceVersion": "12",
                "creationTimestamp": "2026-11-21T10:00:00Z",
                "labels": {"sluice.dev/managed": "true", "sluice.dev/worker": "w1"},
                "annotations": {"sluice.dev/slots": "gpu:a=2, other/db", "sluice.dev/locks": "schema:shared"},
            },
            "spec": {"schedulingGates": [{"name": "x"}, {"name": "sluice.dev/slots"}], "containers": [{"name": "c"}]},
            "status": {"phase": "Pending"},
        }));
        assert_eq!(
            view.gates,
            Gates {
                ours: Some(1),
                others: true
            }
        );
        assert!(view.managed && !view.is_gate_open());
        assert_eq!(view.version, Version(12));
        let Ok(wants) = view.parsed else {
            panic!("{:?}", view.parsed)
        };
        let names: Vec<String> = wants
            .mentions
            .iter()
            .map(|it| format!("{} {:?}", it.limit, it.amount))
            .collect();
        assert_eq!(
            names,
            [
                "limit ns/gpu:a Slots(2)",
                "limit other/db Slots(1)",
                "lock ns/schema Shared"
            ]
        );
    }

    #[test]
    fn priority_annotation_is_capped() {
        assert_eq!(effective_priority(5, None, None), 5);
        assert_eq!(effective_priority(5, Some(3), None), 3);
        assert_eq!(effective_priority(5, Some(9), None), 5);
        assert_eq!(effective_priority(5, Some(9), Some(7)), 7);
        assert_eq!(effective_priority(5, Some(9), Some(2)), 5);
    }

    #[test]
    fn forged_attempt_or_record_is_ignored() {
        let view = read(json!({
            "metadata": {"name": "p", "namespace": "ns", "annotations": {
                "sluice.dev/attempt": "07", "sluice.dev/granted": "{\"attempt\": 1}"}},
            "spec": {"containers": []},
        }));
        assert_eq!((view.attempt, view.granted), (None, None));
        assert!(view.parsed.is_err());
    }
}

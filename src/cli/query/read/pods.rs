//! Reads waiting pods and pods that hold slots.

use kube::Client;
use kube::api::{DynamicObject, ListParams};

use super::requests;
use crate::api::{self, names};
use crate::cli::error::CliError;
use crate::cli::objects::list_as;
use crate::cli::output::table::printable;
use crate::cli::query::model::request::{self, Health, RequestInfo, Statement};
use crate::cli::query::model::workload::{self, OwnerInfo, Workload};
use crate::controller::translate::{self, ParseGuard, PodStatusWire, PodWire};
use crate::ledger::{HolderKind, RequestView};

/// Parses a pod as the controller does.
pub(crate) fn read(object: &DynamicObject) -> Result<RequestInfo, String> {
    let value = serde_json::to_value(object).map_err(|error| error.to_string())?;
    let wire = serde_json::from_value(value).map_err(|error| error.to_string())?;
    Ok(RequestInfo {
        is_annotated_later: is_annotated_later(object),
        ..read_wire(wire)
    })
}

/// Like [`read`], but for an already deserialized pod. Used by callers that read thousands of pods.
pub(crate) fn read_wire(wire: PodWire) -> RequestInfo {
    let meta = &wire.metadata;
    let has_request = names::ASKING_ANNOTATIONS
        .iter()
        .any(|name| meta.annotations.contains_key(*name));
    let requested = if meta.annotations.contains_key(names::PRIORITY) {
        api::request::parse(&meta.annotations).ok().flatten()
    } else {
        None
    };
    let unknown_annotation =
        api::request::unknown_annotation(&meta.annotations).map(|unknown| unknown.to_string());
    let rules = meta
        .annotations
        .get(names::RULES)
        .map(|rules| printable(rules));

    let owner_info = OwnerInfo::new(&meta.owner_references, Some(&meta.labels));
    let workload = Workload::of(owner_info);
    let owner = workload::display_owner(owner_info);
    let template = workload::template(owner_info);

    let status = &wire.status;
    let reported = failure(status);
    let unscheduled = unscheduled(status);
    let phase = status.phase.clone();
    let other_gates = wire.other_gates().map(str::to_owned).collect();
    let health = Health::of(&wire);

    let view = translate::pod(wire, None);
    let requested = requested.and_then(|spec| spec.priority);
    RequestInfo {
        phase: display_phase(phase, &view),
        raised_priority: requested.filter(|requested| *requested > view.priority),
        has_request,
        holder: None,
        workload,
        owner,
        template,
        reported,
        unscheduled,
        other_gates,
        unknown_annotation,
        rules,
        is_annotated_later: false,
        health,
        view,
    }
}

/// Returns whether the request was written by a field manager other than the pod's creator, which
/// is the manager of `spec.containers`. An edit by the creator goes undetected.
fn is_annotated_later(pod: &DynamicObject) -> bool {
    let mut managed = pod
        .metadata
        .managed_fields
        .iter()
        .flatten()
        .filter_map(|manager| manager.fields_v1.as_ref().map(|fields| &fields.0));
    managed.any(|fields| {
        let annotations = &fields["f:metadata"]["f:annotations"];
        let mut keys = names::ASKING_ANNOTATIONS.iter();
        fields["f:spec"]["f:containers"].is_null()
            && keys.any(|key| !annotations[format!("f:{key}")].is_null())
    })
}

/// Returns the display phase of a pod.
fn display_phase(phase: Option<String>, view: &RequestView) -> String {
    match phase.as_deref() {
        Some(terminal @ ("Succeeded" | "Failed")) => terminal,
        _ if view.deleting => "Terminating",
        _ if !view.is_gate_open() => "Gated",
        other => other.unwrap_or("Unknown"),
    }
    .to_owned()
}

/// Returns the reason and message in the status of a failed pod.
fn failure(status: &PodStatusWire) -> Option<Statement> {
    let reason = status.reason.as_deref()?;
    let message = status.message.as_deref().unwrap_or_default();
    let failed = status.phase.as_deref() == Some("Failed");
    failed.then(|| Statement::new(reason, message))
}

/// Returns the scheduler's message if the pod is unschedulable.
fn unscheduled(status: &PodStatusWire) -> Option<String> {
    let scheduled = status
        .conditions
        .iter()
        .find(|condition| condition.kind == "PodScheduled")?;
    let message = scheduled.message.as_deref().unwrap_or_default();
    (scheduled.reason.as_deref() == Some("Unschedulable")).then(|| printable(message))
}

/// Lists the pods with Sluice's label that are waiting or running. Invalid pods are
/// skipped with a note.
pub(crate) async fn list_relevant(
    client: &Client,
    namespace: Option<&str>,
    notes: &mut Vec<String>,
) -> Result<Vec<RequestInfo>, CliError> {
    let params = ListParams::default()
        .labels(&format!("{}={}", names::MANAGED, names::MANAGED_VALUE))
        .fields("status.phase!=Succeeded,status.phase!=Failed");

    let mut found = Vec::new();
    let api = requests::api(client, HolderKind::Pod, namespace);
    list_as(&api, "pods", params, |object: ParseGuard<PodWire>| {
        let pod = object.read().map(read_wire);
        match pod {
            Ok(pod) if request::affects_order(&pod.view) => found.push(pod),
            Ok(_) => {}
            Err(message) => notes.push(message),
        }
    })
    .await?;
    Ok(found)
}

/// Returns the value of an annotation.
pub(crate) fn annotation<'a>(object: &'a DynamicObject, name: &str) -> Option<&'a str> {
    object
        .metadata
        .annotations
        .as_ref()?
        .get(name)
        .map(String::as_str)
}

//! Reads waiting pods and pods that hold slots.

use std::collections::BTreeMap;

use kube::Client;
use kube::api::{DynamicObject, ListParams};

use super::events::Word;
use super::health::Health;
use super::request::{self, Facts, Places, RequestRead};
use super::workload::{self, Made, Workload};
use crate::api::{self, names};
use crate::cli::error::CliError;
use crate::cli::objects::list_pages;
use crate::cli::table::printable;
use crate::controller::translate::{self, PodStatusWire, PodWire};
use crate::ledger::{HolderKind, Name, RequestView};

/// The maximum number of holders per namespace to read individually. Above this, the namespace's
/// pods are listed first.
const SINGLY_MAX: usize = 16;

/// Parses a pod as the controller does.
pub(in crate::cli) fn read(
    object: &DynamicObject,
    priority_max: Option<i32>,
) -> Result<RequestRead, String> {
    let value = serde_json::to_value(object).map_err(|error| error.to_string())?;
    let wire = serde_json::from_value(value).map_err(|error| error.to_string())?;
    Ok(RequestRead {
        health: Health::of(object),
        ..read_wire(wire, priority_max)
    })
}

/// Like [`read`], but for an already deserialized pod. Used by callers that read thousands of pods.
pub(in crate::cli) fn read_wire(wire: PodWire, priority_max: Option<i32>) -> RequestRead {
    let (meta, status) = (&wire.metadata, &wire.status);
    let asks = names::ASKING_ANNOTATIONS
        .iter()
        .any(|name| meta.annotations.contains_key(*name));
    let asked = match meta.annotations.contains_key(names::PRIORITY) {
        true => api::request::parse(&meta.annotations).ok().flatten(),
        false => None,
    };
    let made = Made::by(&meta.owner_references, Some(&meta.labels));
    let (workload, owner) = (Workload::of(made), workload::shown(made));
    let template = workload::template(made);
    let (said, unscheduled) = (failure(status), unscheduled(status));
    let phase = status.phase.clone();
    let other_gates = wire.other_gates().map(str::to_owned).collect();
    let view = translate::pod(wire, priority_max);
    let asked = asked.and_then(|spec| spec.priority);
    RequestRead {
        phase: shown_phase(phase, &view),
        asks_above: priority_max.is_none() && asked.is_some_and(|asked| asked > view.priority),
        asks,
        holder: None,
        workload,
        owner,
        template,
        said,
        unscheduled,
        other_gates,
        health: Health::default(),
        view,
    }
}

/// Returns the display phase of a pod.
fn shown_phase(phase: Option<String>, view: &RequestView) -> String {
    match phase.as_deref() {
        Some(over @ ("Succeeded" | "Failed")) => over,
        _ if view.deleting => "Terminating",
        _ if !view.is_gate_open() => "Gated",
        other => other.unwrap_or("Unknown"),
    }
    .to_owned()
}

/// Returns the reason and message in the status of a failed pod.
fn failure(status: &PodStatusWire) -> Option<Word> {
    let reason = status.reason.as_deref()?;
    let message = status.message.as_deref().unwrap_or_default();
    let failed = status.phase.as_deref() == Some("Failed");
    failed.then(|| (printable(reason), printable(message)))
}

/// Returns the scheduler's message if the pod is unschedulable.
fn unscheduled(status: &PodStatusWire) -> Option<String> {
    let mut conditions = status.conditions.iter();
    let scheduled = conditions.find(|it| it.kind == "PodScheduled")?;
    let why = scheduled.message.as_deref().unwrap_or_default();
    (scheduled.reason.as_deref() == Some("Unschedulable")).then(|| printable(why))
}

/// Lists the pods that may be waiting for slots: pending pods with Sluice's label. Invalid pods are
/// skipped with a note.
pub(in crate::cli) async fn waiting(
    client: &Client,
    namespace: Option<&str>,
    priority_max: Option<i32>,
    notes: &mut Vec<String>,
) -> Result<Vec<RequestRead>, CliError> {
    let params = ListParams::default()
        .labels(&format!("{}={}", names::MANAGED, names::MANAGED_VALUE))
        .fields("status.phase=Pending");
    let mut found = Vec::new();
    let api = request::api(client, HolderKind::Pod, namespace);
    list_pages(&api, "pods", params, |object| {
        match read(&object, priority_max) {
            Ok(pod) => found.push(pod),
            Err(why) => notes.push(format!(
                "skipping invalid pod {}: {why}",
                object.metadata.name.as_deref().unwrap_or_default()
            )),
        }
    })
    .await?;
    Ok(found)
}

/// Fetches pods with one list per namespace, for namespaces that have more than [`GETS_MAX`] of
/// them.
pub(super) async fn listed(client: &Client, places: &Places) -> Facts {
    let mut found = Facts::new();
    let mut by_namespace: BTreeMap<&Name, usize> = BTreeMap::new();
    for (namespace, _) in places.values() {
        let count = by_namespace.entry(namespace).or_default();
        *count = count.saturating_add(1);
    }
    for (namespace, _) in by_namespace.iter().filter(|it| *it.1 > SINGLY_MAX) {
        let params = ListParams::default().labels(names::MANAGED);
        let api = request::api(client, HolderKind::Pod, Some(namespace.as_str()));
        let listed = list_pages(&api, "pods", params, |object| {
            if let Ok(pod) = read(&object, None) {
                found.insert(pod.view.uid.clone(), Some(pod));
            }
        });
        // If the list fails, the caller reads the pods individually. If that fails too, their rows
        // report it.
        let _ = listed.await;
    }
    found.retain(|uid, _| places.contains_key(uid));
    found
}

/// Returns the value of an annotation.
pub(in crate::cli) fn annotation<'a>(object: &'a DynamicObject, name: &str) -> Option<&'a str> {
    let annotations = object.metadata.annotations.as_ref()?;
    annotations.get(name).map(String::as_str)
}

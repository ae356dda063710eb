//! Reads Jobs that request slots as a whole, whether waiting or holding.
//!
//! If the user cannot read Jobs, commands print a note instead of failing.

use std::collections::BTreeMap;

use k8s_openapi::api::scheduling::v1::PriorityClass;
use kube::api::{Api, DynamicObject, ListParams};
use kube::{Client, ResourceExt as _};
use serde_json::Value;
use serde_json::value::RawValue;

use super::requests;
use crate::api::{self, names};
use crate::cli::error::CliError;
use crate::cli::objects::list_as;
use crate::cli::query::model::request::{self, Health, RequestInfo, Statement};
use crate::cli::query::model::workload;
use crate::controller::translate::{self, ExternalController, JobWire, LeftAlone};
use crate::ledger::{Attempt, HolderKind, PodPhase, Reason, RequestView};

/// The values of PriorityClasses by name. The default class is also listed under an empty name.
pub(crate) type PriorityValues = BTreeMap<String, i32>;

/// Reads the PriorityClasses as the controller does. If they cannot be listed, every Job gets
/// priority 0.
pub(crate) async fn classes(client: &Client) -> PriorityValues {
    let api: Api<PriorityClass> = Api::all(client.clone());
    let listed = api.list(&ListParams::default()).await;

    let mut classes = PriorityValues::new();
    for class in listed.into_iter().flatten() {
        if class.global_default == Some(true) {
            classes.insert(String::new(), class.value);
        }
        classes.insert(class.name_any(), class.value);
    }
    classes
}

/// Parses the fields that determine whether a Job requests slots as a whole.
fn wire(object: &DynamicObject) -> Result<JobWire, String> {
    let value = serde_json::to_value(object).map_err(|error| error.to_string())?;
    serde_json::from_value(value).map_err(|error| error.to_string())
}

/// Returns the reason why Sluice does not manage a Job as a whole, or `None` if it does.
pub(crate) fn unmanaged_reason(object: &DynamicObject) -> Option<LeftAlone> {
    wire(object).map_or(Some(LeftAlone::AsksNothing), |wire| wire.left_alone())
}

/// Returns the other controller that suspends and resumes a Job, if any.
pub(crate) fn starter(object: &DynamicObject) -> Option<ExternalController> {
    wire(object).ok()?.external_controller()
}

/// Parses a Job as the controller does.
pub(crate) fn read(
    object: &DynamicObject,
    classes: &PriorityValues,
) -> Result<RequestInfo, String> {
    let wire = wire(object)?;
    let class = &object.data["spec"]["template"]["spec"]["priorityClassName"];
    let own = classes.get(class.as_str().unwrap_or_default());
    let has_request = wire.left_alone().is_none();
    let view = translate::job(wire, own.copied().unwrap_or(0), None);

    let annotations = object.metadata.annotations.clone().unwrap_or_default();
    let requested = api::request::parse(&annotations)
        .ok()
        .flatten()
        .and_then(|spec| spec.priority);

    Ok(RequestInfo {
        phase: phase(object, &view).to_owned(),
        raised_priority: requested.filter(|requested| *requested > view.priority),
        has_request,
        holder: None,
        workload: None,
        owner: workload::display_owner(object.into()),
        template: None,
        reported: failure(object, &view),
        unscheduled: None,
        other_gates: Vec::new(),
        unknown_annotation: api::request::unknown_annotation(&annotations)
            .map(|unknown| unknown.to_string()),
        rules: None,
        is_annotated_later: false,
        health: Health::default(),
        view,
    })
}

/// Returns the Job's `Failed` condition, if it is true.
fn failed(object: &DynamicObject) -> Option<&Value> {
    object.data["status"]["conditions"]
        .as_array()?
        .iter()
        .find(|condition| condition["type"] == "Failed" && condition["status"] == "True")
}

/// Returns the status of a Job as kubectl prints it.
fn phase(object: &DynamicObject, view: &RequestView) -> &'static str {
    match view.progress.phase {
        PodPhase::Terminal if failed(object).is_some() => "Failed",
        PodPhase::Terminal => "Complete",
        PodPhase::Live if view.deleting => "Terminating",
        PodPhase::Live if object.data["spec"]["suspend"] == true => "Suspended",
        PodPhase::Live => "Running",
    }
}

/// Returns the reason and message of a failed Job.
///
/// If the Job stopped waiting, its status shows only the deadline that Sluice set to fail it, so
/// the reason is inferred from its annotations.
fn failure(object: &DynamicObject, view: &RequestView) -> Option<Statement> {
    let failed = failed(object)?;
    if view.attempt == Some(Attempt::TimedOut) {
        let (reason, message) = abandon_reason(view);
        return Some(Statement::new(reason.as_str(), message));
    }

    let text = |field: &str| failed[field].as_str().unwrap_or_default();
    Some(Statement::new(text("reason"), text("message")))
}

/// Infers why a Job stopped waiting from its annotations. The event has the exact reason, but
/// expires after an hour.
fn abandon_reason(view: &RequestView) -> (Reason, &'static str) {
    let (fails, latest) = match &view.parsed {
        Ok(wants) => (wants.fail_on_timeout, wants.only_latest.is_some()),
        Err(_) => (true, false),
    };

    match (fails, latest) {
        (_, false) => (
            Reason::SlotTimeout,
            "it waited longer than sluice.dev/timeout",
        ),
        (false, true) => (
            Reason::Superseded,
            "a newer request replaced it (sluice.dev/only-latest)",
        ),
        (true, true) => (
            Reason::SlotTimeout,
            "it waited longer than sluice.dev/timeout, or a newer request replaced it (sluice.dev/only-latest)",
        ),
    }
}

/// Lists all Jobs that are waiting for slots or hold them as a whole.
pub(crate) async fn list_relevant(
    client: &Client,
    namespace: Option<&str>,
) -> Result<Vec<RequestInfo>, CliError> {
    let params =
        ListParams::default().labels(&format!("{}={}", names::MANAGED, names::MANAGED_VALUE));
    let classes = classes(client).await;
    let read_unfinished = |text: &str| {
        let wire: JobWire = serde_json::from_str(text).ok()?;
        if wire.is_finished() || wire.left_alone().is_some() {
            return None;
        }
        read(&serde_json::from_str(text).ok()?, &classes).ok()
    };

    let mut found = Vec::new();
    let api = requests::api(client, HolderKind::Job, namespace);
    let listed = list_as(&api, "jobs", params, |object: Box<RawValue>| {
        let job = read_unfinished(object.get());
        found.extend(job.filter(|job| request::affects_order(&job.view)));
    });
    listed.await?;
    Ok(found)
}

//! Finds waiting Jobs and resumes them without slots.

use k8s_openapi::api::batch::v1::Job;
use kube::api::Api;
use kube::{Client, Error, ResourceExt as _};
use serde_json::json;

use crate::api::names;
use crate::cli::error::CliError;
use crate::cli::objects::{list_all, patch_json};
use crate::controller::translate::{self, JobWire};

/// Lists the Jobs that are suspended while waiting for slots. A role without permission to list
/// Jobs belongs to an earlier release, which never suspended any.
pub(super) async fn waiting(apis: &[Api<Job>]) -> Result<Vec<Job>, CliError> {
    let mut found = Vec::new();
    for api in apis {
        match list_all(api, "jobs", is_waiting).await {
            Err(error) if error.is_forbidden() => {}
            listed => found.extend(listed?),
        }
    }
    Ok(found)
}

/// Returns the number of pods that the Job runs in parallel.
pub(super) fn pods(job: &Job) -> usize {
    let parallelism = job.spec.as_ref().and_then(|spec| spec.parallelism);
    usize::try_from(parallelism.unwrap_or(1)).unwrap_or(1)
}

fn is_waiting(job: &Job) -> bool {
    let value = serde_json::to_value(job).unwrap_or_default();
    let Ok(wire) = serde_json::from_value::<JobWire>(value) else {
        return false;
    };
    let view = translate::job(wire, 0, None);
    view.managed && !view.is_gate_open() && view.job.is_some_and(|job| job.suspended)
}

/// Resumes a Job and removes Sluice's label in the same write. With the label in place, admission
/// would treat the write as a reapplied manifest and keep the Job suspended.
pub(super) async fn resume(client: &Client, job: &Job) -> Result<(), Error> {
    let label = format!("/metadata/labels/{}", names::MANAGED.replace('/', "~1"));
    let operations = json!([
        {"op": "test", "path": "/metadata/uid", "value": job.uid()},
        {"op": "test", "path": "/spec/suspend", "value": true},
        {"op": "remove", "path": label},
        {"op": "add", "path": "/spec/suspend", "value": false},
    ]);
    let api: Api<Job> = Api::namespaced(client.clone(), &job.namespace().unwrap_or_default());
    patch_json(&api, &job.name_any(), operations).await
}

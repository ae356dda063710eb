//! Finds waiting Jobs and resumes them without slots.

use k8s_openapi::api::batch::v1::Job;
use kube::api::{Api, ListParams};
use kube::{Client, Error};
use serde_json::json;

use crate::api::names;
use crate::cli::error::CliError;
use crate::cli::objects::{list_as, patch_json};
use crate::controller::translate::{self, JobWire};
use crate::ledger::{Name, Uid};

/// A Job that is suspended while waiting for slots.
pub(super) struct WaitingJob {
    pub(super) namespace: Name,
    pub(super) name: Name,
    uid: Uid,
    pub(super) parallelism: usize,
}

/// Lists the Jobs that are suspended while waiting for slots. A role without permission to list
/// Jobs belongs to an earlier release, which never suspended any.
pub(super) async fn waiting(apis: &[Api<Job>]) -> Result<Vec<WaitingJob>, CliError> {
    let mut found = Vec::new();
    let mut visit = |wire: JobWire| {
        let parallelism = wire.parallelism();
        let view = translate::job(wire, 0, None);
        if view.managed && !view.is_gate_open() && view.job.is_some_and(|job| job.suspended) {
            found.push(WaitingJob {
                namespace: view.namespace,
                name: view.name,
                uid: view.uid,
                parallelism,
            });
        }
    };

    for api in apis {
        let managed = ListParams::default().labels(names::MANAGED);
        match list_as(api, "jobs", managed, &mut visit).await {
            Err(error) if error.is_forbidden() => {}
            listed => listed?,
        }
    }
    Ok(found)
}

/// Resumes a Job and removes Sluice's label in the same write. With the label in place, admission
/// would treat the write as a reapplied manifest and keep the Job suspended.
pub(super) async fn resume(client: &Client, job: &WaitingJob) -> Result<(), Error> {
    let label = format!("/metadata/labels/{}", names::MANAGED.replace('/', "~1"));
    let operations = json!([
        {"op": "test", "path": "/metadata/uid", "value": job.uid.as_str()},
        {"op": "test", "path": "/spec/suspend", "value": true},
        {"op": "remove", "path": label},
        {"op": "add", "path": "/spec/suspend", "value": false},
    ]);
    let api: Api<Job> = Api::namespaced(client.clone(), job.namespace.as_str());
    patch_json(&api, job.name.as_str(), operations).await
}

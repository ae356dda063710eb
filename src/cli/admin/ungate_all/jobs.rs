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

/// The result of a search for waiting Jobs.
pub(super) struct Listing {
    pub(super) jobs: Vec<WaitingJob>,
    /// The errors of lists that were denied, which must not prevent pods from starting.
    pub(super) denials: Vec<CliError>,
}

/// Lists the Jobs that are suspended while waiting for slots.
pub(super) async fn waiting(apis: &[Api<Job>]) -> Result<Listing, CliError> {
    let mut jobs = Vec::new();
    let mut visit = |wire: JobWire| {
        let parallelism = wire.parallelism();
        let view = translate::job(wire, 0, None);
        if view.managed && !view.is_gate_open() && view.job.is_some_and(|job| job.suspended) {
            jobs.push(WaitingJob {
                namespace: view.namespace,
                name: view.name,
                uid: view.uid,
                parallelism,
            });
        }
    };

    let mut denials = Vec::new();
    for api in apis {
        let managed = ListParams::default().labels(names::MANAGED);
        match list_as(api, "jobs", managed, &mut visit).await {
            Err(error) if error.is_forbidden() => denials.push(error),
            listed => listed?,
        }
    }
    Ok(Listing { jobs, denials })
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

//! Derives the request of a CronJob's next run from its template, and loads it into a dry-run ledger.

use std::collections::BTreeSet;
use std::sync::Arc;

use k8s_openapi::api::batch::v1::CronJob;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject};
use serde_json::{Value, json};

use super::controller_health::Controllers;
use super::objects::Query;
use super::snapshot::{Observed, Snapshot};
use super::{family, jobs, pods};
use crate::api::names;
use crate::cli::args::{Server, connection};
use crate::cli::error::CliError;
use crate::cli::query::model::request::RequestInfo;
use crate::ledger::{Cause, LimitKey, Micros};

/// The annotations with which a request can leave the queue, which would hide the cause of its wait.
const ENDING_ANNOTATIONS: [&str; 3] = [names::TIMEOUT, names::ON_TIMEOUT, names::ONLY_LATEST];

/// Returns the API handle for CronJobs, in a namespace or cluster-wide.
pub(crate) fn api(client: &Client, namespace: Option<&str>) -> Api<DynamicObject> {
    connection::api(client, &ApiResource::erase::<CronJob>(&()), namespace)
}

/// Returns the whole Job or the pod that would wait in the next run, with the name and UID of the
/// CronJob. Returns `None` if the template requests nothing.
pub(crate) fn next_run(cron_job: &DynamicObject) -> Option<RequestInfo> {
    let template = &cron_job.data["spec"]["jobTemplate"];
    let mut job = instantiate(cron_job, template)?;
    job.data["spec"]["suspend"] = true.into();
    if jobs::unmanaged_reason(&job).is_none() {
        return jobs::read(&job, &jobs::PriorityValues::new()).ok();
    }

    let mut pod = instantiate(cron_job, &template["spec"]["template"])?;
    pod.data["spec"]["schedulingGates"] = json!([{"name": names::GATE}]);
    pods::read(&pod).ok().filter(|pod| pod.has_request)
}

/// Returns the object that a template of `cron_job` would create, with Sluice's label.
fn instantiate(cron_job: &DynamicObject, template: &Value) -> Option<DynamicObject> {
    let spec = template["spec"].as_object()?;
    let metadata = template["metadata"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    let object = json!({"metadata": metadata, "spec": spec});
    let mut object: DynamicObject = serde_json::from_value(object).ok()?;

    let metadata = &mut object.metadata;
    metadata.namespace.clone_from(&cron_job.metadata.namespace);
    metadata.name.clone_from(&cron_job.metadata.name);
    metadata.uid.clone_from(&cron_job.metadata.uid);
    metadata
        .labels
        .get_or_insert_default()
        .insert(names::MANAGED.to_owned(), names::MANAGED_VALUE.to_owned());
    if let Some(annotations) = &mut metadata.annotations {
        annotations.retain(|key, _| !ENDING_ANNOTATIONS.contains(&key.as_str()));
    }
    Some(object)
}

impl Snapshot {
    /// Reads the limits and locks for requests that do not exist yet. The snapshot has no other
    /// requests, so its queues are meaningless.
    pub(crate) async fn read_next_runs(
        server: &Server,
        runs: Vec<RequestInfo>,
    ) -> Result<Self, CliError> {
        let query = Query {
            server,
            keys: &runs
                .iter()
                .flat_map(RequestInfo::named_keys)
                .cloned()
                .collect(),
            priority_max: None,
        };
        let controllers = Controllers::read(&server.client, &server.clock);
        let (observed, controllers) = tokio::join!(query.read_without_requests(), controllers);
        Ok(Self::of_next_runs(Observed {
            requests: runs.into_iter().map(Arc::new).collect(),
            controllers,
            now: Micros(server.clock.micros()),
            ..observed?
        }))
    }

    /// Like [`Self::new`], but adds the limits that families would create for their idle workers.
    pub(crate) fn of_next_runs(mut observed: Observed) -> Self {
        let first = Self::new(observed.clone());
        let idle: BTreeSet<LimitKey> = first
            .requests
            .keys()
            .filter(|uid| matches!(first.cause(uid), Some(Cause::ChildPending(_))))
            .flat_map(|uid| first.demand(uid))
            .map(|(key, _)| key)
            .filter(|key| !first.limits.contains_key(key))
            .collect();
        if idle.is_empty() {
            return first;
        }

        let derived = idle
            .iter()
            .filter_map(|key| family::derive_limit(key, first.family_of(key)?));
        observed.limits.extend(derived);
        Self::new(observed)
    }
}

//! Finds whole Jobs that hold slots without doing their work, by reading them and their pods.

use std::collections::BTreeMap;

use futures::stream::{self, StreamExt as _};
use kube::Client;
use kube::api::ListParams;

use super::lookup::{self, Known};
use super::pods;
use super::requests::{self, READS_MAX};
use crate::cli::objects::list_as;
use crate::cli::query::model::health::{self, HolderProblem};
use crate::cli::query::model::request::{ObjectKeys, RequestInfo};
use crate::controller::translate::PodWire;
use crate::ledger::{End, HolderKind, Micros, Name, Stall, Uid};

/// The maximum number of Jobs to inspect.
const JOBS_MAX: usize = 64;
/// The label that Kubernetes gives each pod of a Job.
const JOB_UID: &str = "batch.kubernetes.io/controller-uid";

/// Why a Job retains its slots without doing its work.
pub(super) enum JobFinding {
    Problem(HolderProblem),
    /// The Job is finished or deleted, and none of its pods remains.
    Ended,
}

/// Returns the finding for each Job that has one. Jobs that cannot be read are omitted.
pub(super) async fn inspect(
    client: &Client,
    keys: ObjectKeys,
    known: Known<'_>,
    now: Micros,
) -> BTreeMap<Uid, JobFinding> {
    let keys: ObjectKeys = keys.into_iter().take(JOBS_MAX).collect();
    let jobs = lookup::unless_known(client, HolderKind::Job, keys.clone(), known).await;

    let mut findings = BTreeMap::new();
    let mut by_namespace: BTreeMap<Name, Vec<Uid>> = BTreeMap::new();
    for (uid, (namespace, _)) in keys {
        match jobs.get(&uid) {
            Some(Some(job)) if job.view.stall(Micros::NEVER).is_some() => {
                if let Some(problem) = health::diagnose(Some(job), None, Micros(0), now) {
                    findings.insert(uid, JobFinding::Problem(problem.with_owner_of(job)));
                }
            }
            Some(Some(job)) if job.view.end() != End::Live => {
                findings.insert(uid, JobFinding::Ended);
            }
            // The pods of a deleted Job retain its slots.
            Some(_) => by_namespace.entry(namespace).or_default().push(uid),
            None => {}
        }
    }

    let lists: Vec<_> = stream::iter(by_namespace)
        .map(|(namespace, uids)| live_pods(client, namespace, uids))
        .buffer_unordered(READS_MAX)
        .collect()
        .await;
    for (uid, pods) in lists.into_iter().flatten().flatten() {
        let finding = match jobs.get(&uid) {
            Some(Some(job)) => {
                of_pods(&pods, now).map(|problem| JobFinding::Problem(problem.with_owner_of(job)))
            }
            _ if pods.is_empty() => Some(JobFinding::Ended),
            _ => of_pods(&pods, now).map(JobFinding::Problem),
        };
        findings.extend(finding.map(|finding| (uid, finding)));
    }
    findings
}

/// Lists the live pods of these Jobs of one namespace. Returns `None` if the list fails.
async fn live_pods(
    client: &Client,
    namespace: Name,
    jobs: Vec<Uid>,
) -> Option<BTreeMap<Uid, Vec<RequestInfo>>> {
    let uids: Vec<&str> = jobs.iter().map(|uid| uid.as_str()).collect();
    let owned = ListParams::default().labels(&format!("{JOB_UID} in ({})", uids.join(",")));
    let api = requests::api(client, HolderKind::Pod, Some(namespace.as_str()));

    let mut by_job: BTreeMap<Uid, Vec<RequestInfo>> =
        jobs.into_iter().map(|uid| (uid, Vec::new())).collect();
    let listed = list_as(&api, "pods", owned, |wire: PodWire| {
        let job = wire.metadata.labels.get(JOB_UID);
        let siblings = job.and_then(|uid| by_job.get_mut(uid.as_str()));
        let pod = pods::read_wire(wire);
        if let Some(siblings) = siblings
            && pod.view.end() == End::Live
        {
            siblings.push(pod);
        }
    });
    listed.await.ok()?;
    Some(by_job)
}

fn of_pods(all: &[RequestInfo], now: Micros) -> Option<HolderProblem> {
    let (stall, from) = Stall::of_pods(all.iter().map(|pod| &pod.view))?;
    // Until the Job is stuck, describe the pod that has the most time left.
    let pod = all.iter().find(|pod| {
        if from <= now {
            pod.view.stall(now) == Some(stall)
        } else {
            pod.view.progress.stall_from == from
        }
    })?;

    let problem = health::diagnose(Some(pod), None, Micros(0), now)?;
    Some(HolderProblem {
        description: format!("its pod {} {}", pod.view.name, problem.description),
        ..problem
    })
}

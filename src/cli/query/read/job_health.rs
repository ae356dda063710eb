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
    let jobs = lookup::unless_known(client, HolderKind::Job, keys.clone(), known)
        .await
        .into_iter()
        .filter_map(|(uid, job)| {
            let namespace = keys.get(&uid)?.0.clone();
            Some((uid, namespace, job))
        });
    let jobs: Vec<(Uid, Name, Option<RequestInfo>)> = jobs.collect();

    let reads = jobs.into_iter().map(|(uid, namespace, job)| async move {
        let problem = match &job {
            Some(job) if job.view.stall(Micros::NEVER).is_some() => {
                health::diagnose(Some(job), None, Micros(0), now)
            }
            Some(job) if job.view.end() != End::Live => return Some((uid, JobFinding::Ended)),
            // The pods of a deleted Job retain its slots.
            Some(_) | None => {
                let pods = live_pods(client, &namespace, &uid).await?;
                if job.is_none() && pods.is_empty() {
                    return Some((uid, JobFinding::Ended));
                }
                of_pods(&pods, now)
            }
        };
        let problem = match &job {
            Some(job) => problem?.with_owner_of(job),
            None => problem?,
        };
        Some((uid, JobFinding::Problem(problem)))
    });
    let problems: Vec<_> = stream::iter(reads)
        .buffer_unordered(READS_MAX)
        .collect()
        .await;
    problems.into_iter().flatten().collect()
}

async fn live_pods(client: &Client, namespace: &Name, job: &Uid) -> Option<Vec<RequestInfo>> {
    let api = requests::api(client, HolderKind::Pod, Some(namespace.as_str()));
    let owned = ListParams::default().labels(&format!("batch.kubernetes.io/controller-uid={job}"));
    let mut all = Vec::new();
    let listed = list_as(&api, "pods", owned, |wire: PodWire| {
        let pod = pods::read_wire(wire, None);
        if pod.view.end() == End::Live {
            all.push(pod);
        }
    });
    listed.await.ok()?;
    Some(all)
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

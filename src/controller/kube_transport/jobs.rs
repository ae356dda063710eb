//! Reads, watches and lists Jobs that request slots as a whole, and the pods left behind by a
//! deleted Job.
//!
//! Unlike a pod, a Job has only a PriorityClass name and no numeric priority, so the classes are
//! cached in [`Priorities`]. Tested by `tests/it/scenarios/jobs.rs`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::scheduling::v1::PriorityClass;
use kube::api::ListParams;
use kube::runtime::watcher::{Config, Event};
use kube::{Api, Client, ResourceExt as _};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::listing::skip_invalid;
use super::{KubeTransport, managed_selector};
use crate::controller::lists::{self, Method};
use crate::controller::translate::{self, JobWire, ParseGuard, PodWire};
use crate::controller::transport::{ByteCount, Failure, Kind, Object, ObjectStream, Watched};
use crate::controller::wire::watched;
use crate::ledger::{End, Name, RequestView, Uid};

/// The label that Kubernetes sets on a Job's pods.
const CONTROLLER_UID: &str = "batch.kubernetes.io/controller-uid";

impl KubeTransport {
    /// Converts a Job to a request, looking up the priority of its pods.
    pub(super) async fn job(&self, wire: JobWire) -> RequestView {
        let class = wire.priority_class().to_owned();
        self.priorities.refresh(&self.client, &class).await;
        self.job_with_cached_priority(wire)
    }

    /// Like [`Self::job`], but uses only the cached PriorityClasses.
    fn job_with_cached_priority(&self, wire: JobWire) -> RequestView {
        let priority = self.priorities.get(wire.priority_class());
        translate::job(wire, priority, self.priority_max)
    }

    pub(super) fn watch_jobs(&self, api: Api<ParseGuard<JobWire>>) -> BoxStream<'static, Watched> {
        let this = self.clone();
        let reader = self.clone();
        let events = lists::watch(
            api,
            Config::default().labels(&managed_selector()),
            self.watch_seconds(),
        );
        let events = events.then(move |event| {
            let this = this.clone();
            async move {
                if let Ok(Event::Apply(job) | Event::InitApply(job) | Event::Delete(job)) = &event
                    && let Some(wire) = job.peek()
                {
                    let class = wire.priority_class();
                    this.priorities.refresh(&this.client, class).await;
                }
                event
            }
        });
        watched(events, move |job| {
            Ok(Object::Request(Box::new(
                reader.job_with_cached_priority(job.read()?),
            )))
        })
    }

    pub(super) fn list_jobs(&self, namespace: Option<&Name>, bytes: ByteCount) -> ObjectStream<'_> {
        let api = self.api(Kind::Job, namespace);
        let managed = Config::default().labels(&managed_selector());
        let listed = lists::list(&api, managed, Method::Streamed, bytes);
        let jobs = skip_invalid(listed)
            .enumerate()
            .filter_map(move |(index, listed)| async move {
                match listed {
                    Ok(wire) => Some(Ok(Object::Request(Box::new(self.job(wire).await)))),
                    // Without permission to list Jobs, no Job can have been granted slots. A later
                    // rejection, such as an expired continue token, leaves the list incomplete.
                    Err(Failure::Refused(why)) if index == 0 => {
                        debug!(%why, "not serving Jobs: list was rejected");
                        None
                    }
                    Err(failure) => Some(Err(failure)),
                }
            });
        jobs.boxed()
    }

    pub(super) async fn pods_of_job(
        &self,
        namespace: &Name,
        job: &Uid,
    ) -> Result<Vec<RequestView>, Failure> {
        let api: Api<ParseGuard<PodWire>> = self.api(Kind::Pod, Some(namespace));
        let of_job = Config::default().labels(&format!("{CONTROLLER_UID}={job}"));
        // A streaming list would make the server visit every pod in the cluster.
        let mut pods = lists::list(&api, of_job, Method::Unpaged, ByteCount::default());
        let mut live = Vec::new();
        while let Some(pod) = pods.try_next().await? {
            // A pod that fails to parse may still be running, so fail the whole list.
            let view = self.pod(pod.read().map_err(Failure::Unknown)?);
            if view.end() == End::Live {
                live.push(view);
            }
        }
        Ok(live)
    }
}

/// Cache TTL. The value of a class is immutable, but the class can be deleted and recreated.
const CACHE_TTL: Duration = Duration::from_secs(600);
/// Cache TTL for an unknown class, or after a failed read.
const MISS_TTL: Duration = Duration::from_secs(10);
/// Timeout for listing the classes.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// A cache of PriorityClass values, loaded on demand when a Job is observed. Without permission to
/// read them, every Job has priority 0.
#[derive(Clone, Default)]
pub(super) struct Priorities(Arc<Mutex<PriorityCache>>);

#[derive(Default)]
struct PriorityCache {
    values: BTreeMap<String, i32>,
    /// The priority of pods without a class.
    default: i32,
    read_at: Option<Instant>,
    failed: bool,
}

impl Priorities {
    /// Returns the priority of pods with this class. An empty name selects the default.
    fn get(&self, class: &str) -> i32 {
        let classes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match class {
            "" => classes.default,
            class => classes.values.get(class).copied().unwrap_or(0),
        }
    }

    /// Reloads the classes if `class` is unknown or the cache has expired.
    async fn refresh(&self, client: &Client, class: &str) {
        if !self.start_refresh(class) {
            return;
        }
        let api: Api<PriorityClass> = Api::all(client.clone());
        let params = ListParams::default().match_any();
        let listed = tokio::time::timeout(READ_TIMEOUT, api.list(&params)).await;
        let mut classes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match listed {
            Ok(Ok(listed)) => {
                let default = listed
                    .iter()
                    .find(|class| class.global_default == Some(true));
                classes.default = default.map_or(0, |class| class.value);
                classes.values = listed
                    .iter()
                    .map(|class| (class.name_any(), class.value))
                    .collect();
                classes.failed = false;
            }
            failed => {
                if !std::mem::replace(&mut classes.failed, true) {
                    let why = format!("{failed:?}");
                    warn!(%why, "failed to list PriorityClasses; Jobs that request slots as a \
                         whole will wait with priority 0");
                }
            }
        }
    }

    /// Returns whether the caller should reload the classes. If so, marks the cache fresh so that
    /// no other task reloads concurrently.
    fn start_refresh(&self, class: &str) -> bool {
        let mut classes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known = class.is_empty() || classes.values.contains_key(class);
        let ttl = if is_known && !classes.failed {
            CACHE_TTL
        } else {
            MISS_TTL
        };
        let is_fresh = classes
            .read_at
            .is_some_and(|read_at| read_at.elapsed() < ttl);
        if !is_fresh {
            classes.read_at = Some(Instant::now());
        }
        !is_fresh
    }
}

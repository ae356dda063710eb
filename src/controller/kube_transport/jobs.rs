//! Reads, watches and lists Jobs that request slots as a whole, and their pods.
//!
//! Unlike a pod, a Job has only a PriorityClass name and no numeric priority, so the classes are
//! cached in [`Priorities`]. Tested by `tests/it/scenarios/jobs.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use k8s_openapi::api::scheduling::v1::PriorityClass;
use kube::api::ListParams;
use kube::runtime::watcher::{self, Config, Event};
use kube::{Api, Client, ResourceExt as _};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::listing::skip_invalid;
use super::{KubeTransport, managed_selector};
use crate::controller::lists::{self, Method};
use crate::controller::translate::{self, JobWire, ParseGuard, PodWire};
use crate::controller::transport::{ByteCount, Failure, Kind, Object, ObjectStream, Watched};
use crate::controller::wire::watched;
use crate::ledger::{End, JobPodList, JobPods, Name, RequestView, Uid, Version};

/// The label that Kubernetes sets on a Job's pods.
const CONTROLLER_UID: &str = "batch.kubernetes.io/controller-uid";
/// How long a watch may take to replay the deletions of a Job's pods. A pod whose last version is
/// missing by then counts as force-deleted.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(10);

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
        previous: &JobPodList,
    ) -> Result<JobPods, Failure> {
        let api: Api<ParseGuard<PodWire>> = self.api(Kind::Pod, Some(namespace));
        let of_job = Config::default().labels(&format!("{CONTROLLER_UID}={job}"));

        let mut live = BTreeSet::new();
        let mut removed = previous.live.clone();
        let mut versions = Vec::new();
        // A streaming list would make the server visit every pod in the cluster.
        let version = lists::visit(&api, of_job.clone(), |pod| {
            // A pod that fails to parse may still be running, so fail the whole list.
            let view = self.pod(pod.read().map_err(Failure::Unknown)?);
            let was_live = removed.remove(&view.uid);
            let is_live = view.end() == End::Live;
            if is_live {
                live.insert(view.uid.clone());
            }
            if is_live || was_live {
                versions.push(view);
            }
            Ok(())
        })
        .await?;
        let version = Version(version.parse().unwrap_or_default());

        if !removed.is_empty() {
            let changes = lists::changes_since(api, &of_job, previous.version.0.to_string());
            versions.extend(self.last_versions(changes, removed).await);
        }
        Ok(JobPods {
            list: Arc::new(JobPodList { version, live }),
            versions,
        })
    }

    /// Returns the versions of the `removed` pods in `changes`, up to their deletions.
    ///
    /// A pod is absent from a list whether it terminated or was force-deleted. Only its last version
    /// distinguishes the two, and the server retains that for watches for at least 75 seconds.
    async fn last_versions(
        &self,
        changes: BoxStream<'static, watcher::Result<Event<ParseGuard<PodWire>>>>,
        mut removed: BTreeSet<Uid>,
    ) -> Vec<RequestView> {
        let mut changes = pin!(changes.take_until(tokio::time::sleep(REPLAY_TIMEOUT)));
        let mut versions = Vec::new();
        while !removed.is_empty()
            && let Some(change) = changes.next().await
        {
            let is_deletion = matches!(change, Ok(Event::Delete(_)));
            let Ok(Event::Apply(pod) | Event::Delete(pod)) = change else {
                continue;
            };
            if let Ok(view) = pod.read().map(|pod| self.pod(pod))
                && removed.contains(&view.uid)
            {
                if is_deletion {
                    removed.remove(&view.uid);
                }
                versions.push(view);
            }
        }
        versions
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

//! Snapshots of the watch cache for the live views.
//!
//! A snapshot is built only while a view is open, and at most twice per second. After each one, the
//! publisher sleeps for ten times the CPU time that it took, which caps its load at a tenth of a
//! core.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::cache::ObjectCache;
use super::history::History;
use super::route::Route;
use super::watches::Live;
use crate::cli::output::format;
use crate::cli::query::model::diagnosis::Diagnosis;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::model::visibility::HiddenRequests;
use crate::cli::query::model::{health, leases};
use crate::cli::query::read::basis::Gap;
use crate::cli::query::read::controller_health::ControllerHealth;
use crate::cli::query::read::events;
use crate::cli::query::read::limits::has_namespace_selector;
use crate::cli::query::read::questions::Waits;
use crate::cli::query::read::snapshot::{Observed, Snapshot};
use crate::cli::query::read::unhealthy::Unhealthy;
use crate::cli::query::report::explain::advice::Advice;
use crate::cli::query::report::explain::deadlocks::Deadlocks;
use crate::cli::query::report::explain::{State, StuckRollout};
use crate::ledger::bounds::COUNTED_WITHIN;
use crate::ledger::{HolderKind, LimitKey, LimitObject, Name, Uid};

/// The minimum interval between snapshots.
const INTERVAL_MIN: Duration = Duration::from_millis(500);
/// The ratio of the delay after a snapshot to the CPU time spent building it.
const DELAY_FACTOR: u32 = 10;
/// The maximum interval between snapshots. Some output changes with time alone: a controller
/// becomes unresponsive, or a rate limit refills.
const INTERVAL_MAX: Duration = Duration::from_secs(10);
/// How long the last snapshot is retained while no view is open.
const IDLE_TTL: Duration = Duration::from_secs(3);

/// The cluster state at one point in time, with its history and staleness.
pub(crate) struct LiveSnapshot {
    /// The objects and their ledger. Its time may be long past; see `staleness`.
    pub(crate) cluster: Snapshot,
    /// `None` if the snapshot is fully live.
    pub(crate) staleness: Option<Staleness>,
    pub(crate) waits: Waits,
    pub(crate) history: History,
    /// Advice about individual requests, with the state for which it was read.
    pub(crate) advice: BTreeMap<Uid, (State, Advice)>,
    /// The routes whose lookup of unwatched pods has finished.
    pub(crate) searched: BTreeSet<Route>,
    /// The holders that had a problem when they were last inspected.
    pub(crate) stuck: Vec<Unhealthy>,
    /// The rollouts that were deadlocked when they were last inspected.
    pub(crate) deadlocks: Deadlocks,
}

/// The way in which a snapshot is out of date.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Staleness {
    /// The whole snapshot is stale, for the given reason.
    Stale(String),
    /// The watches of some kinds are failing. The snapshot's notes contain the errors.
    Partial(String),
}

/// Publishes snapshots from a background task, which is aborted on drop.
pub(crate) struct SnapshotPublisher {
    latest: watch::Sender<Option<Arc<LiveSnapshot>>>,
    task: JoinHandle<()>,
}

impl Drop for SnapshotPublisher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl SnapshotPublisher {
    /// Spawns the publisher task.
    pub(crate) fn spawn(live: Arc<Live>) -> Self {
        let latest = watch::Sender::default();
        let task = tokio::spawn(publish(live, latest.clone()));
        Self { latest, task }
    }

    /// Returns a receiver for the latest snapshot and all later ones.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Arc<LiveSnapshot>>> {
        self.latest.subscribe()
    }
}

async fn publish(live: Arc<Live>, latest: watch::Sender<Option<Arc<LiveSnapshot>>>) {
    live.listed().await;
    let mut changed = live.changed.subscribe();
    changed.mark_changed();

    loop {
        // `changed` fails only after the watches have stopped.
        let change = tokio::time::timeout(INTERVAL_MAX, changed.changed()).await;
        if let Ok(Err(_)) = change {
            return;
        }

        let idle_since = Instant::now();
        while latest.receiver_count() == 0 {
            tokio::time::sleep(INTERVAL_MIN / 10).await;
            // Keep the next view from presenting an old snapshot as current.
            if idle_since.elapsed() > IDLE_TTL {
                latest.send_replace(None);
            }
        }

        live.refresh_shared_limits().await;
        changed.mark_unchanged();
        let live = Arc::clone(&live);
        let latest = latest.clone();
        let built = tokio::task::spawn_blocking(move || {
            let before = cpu_time();
            latest.send_replace(Some(Arc::new(LiveSnapshot::capture(&live))));
            cpu_time().saturating_sub(before)
        });

        let Ok(took) = built.await else { return };
        tokio::time::sleep(INTERVAL_MIN.max(took * DELAY_FACTOR)).await;
    }
}

/// Returns the CPU time of the current thread. Unlike wall time, it is not inflated on a busy
/// machine.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)
        .map(Duration::from)
        .unwrap_or_default()
}

impl LiveSnapshot {
    fn capture(live: &Live) -> Self {
        let mut visibility = live.visibility.clone();
        let cache = live.cache.lock();
        let staleness = staleness(&cache);
        let now = match &staleness {
            // Freeze the clock, so that ages stop growing and stale data does not look current.
            Some(Staleness::Stale(_)) => cache.fresh_at,
            Some(Staleness::Partial(_)) | None => live.now(),
        };

        let mut notes = match &staleness {
            Some(Staleness::Stale(reason)) => vec![reason.clone()],
            Some(Staleness::Partial(_)) => watch_errors(&cache),
            None => Vec::new(),
        };
        notes.extend(cache.shared.errors().cloned());
        notes.append(&mut visibility.notes);
        visibility.notes = notes;
        cache.shared.extend_coverage(&mut visibility.limits);

        let limits = cache.limits_at(now);
        let labels = cache
            .labels
            .iter()
            .map(|((_, name), labels)| (name.clone(), labels.clone()))
            .collect();
        let requests = requests(&cache);
        let history = cache.history.clone();
        let mut events = cache.details.events.clone();
        events.extend(events::latest(cache.events.values().cloned()));
        let advice = cache.details.advice.clone();
        let searched = cache.details.searched().cloned().collect();
        let stuck = cache.details.stuck.clone();
        let deadlocks = cache.details.deadlocks.clone();
        let controllers = cache.controllers.clone();
        drop(cache);

        let reads_all_requests = visibility.hidden == HiddenRequests::Nothing;
        if visibility.lacks_labels
            && reads_all_requests
            && limits.iter().any(has_namespace_selector)
        {
            visibility.notes.push(
                "you do not have permission to read namespace labels, so requests from other \
                 namespaces may be missing for limits with a namespace selector"
                    .to_owned(),
            );
        }

        let cluster = Snapshot::new(Observed {
            limits,
            labels,
            requests,
            events,
            controllers,
            visibility,
            now,
            priority_max: live.priority_max,
        });
        Self {
            staleness,
            advice,
            searched,
            stuck,
            deadlocks,
            ..Self::new(cluster, history)
        }
    }

    /// Returns the reasons why nothing is being granted in `namespace`, or in any namespace if it
    /// is `None`.
    pub(crate) fn warnings(&self, namespace: Option<&str>) -> Vec<String> {
        self.cluster
            .controllers
            .warnings(self.namespaces(namespace))
    }

    /// Returns the pod, claim or Job of this name.
    pub(super) fn request(
        &self,
        kind: HolderKind,
        namespace: &Name,
        name: &Name,
    ) -> Option<&Arc<RequestInfo>> {
        self.cluster.requests.values().find(|request| {
            let view = &request.view;
            view.kind() == kind && view.namespace == *namespace && view.name == *name
        })
    }

    /// Iterates over the stuck rollouts whose pod is still waiting.
    pub(super) fn stuck_rollouts(
        &self,
    ) -> impl Iterator<Item = (&RequestInfo, &StuckRollout, &Diagnosis)> {
        self.deadlocks
            .iter()
            .filter_map(|(uid, (stuck, diagnosis))| {
                let pod = self.cluster.requests.get(uid)?;
                let is_waiting = !pod.view.is_gate_open() && !pod.view.deleting;
                is_waiting.then_some((pod.as_ref(), stuck, diagnosis))
            })
    }

    /// Returns whether a release that serves `namespace`, or any namespace in use, has no leader.
    pub(crate) fn is_leaderless(&self, namespace: Option<&str>) -> bool {
        self.namespaces(namespace).into_iter().any(|namespace| {
            let health = self.cluster.controllers.health_of(namespace);
            matches!(health, ControllerHealth::NoLeader(_))
        })
    }

    /// Returns the selected namespace, or else all that have limits or waiting requests.
    fn namespaces<'a>(&'a self, selected: Option<&'a str>) -> BTreeSet<&'a str> {
        if let Some(selected) = selected {
            return BTreeSet::from([selected]);
        }

        let limits = self.cluster.limits.keys();
        let waiting = self
            .cluster
            .requests
            .values()
            .map(|request| &request.view)
            .filter(|request| !request.is_gate_open());
        limits
            .map(|key| key.namespace.as_str())
            .chain(waiting.map(|view| view.namespace.as_str()))
            .collect()
    }

    /// Returns the stuck holders of a limit or lock, according to the watches and the last inspection.
    pub(super) fn stuck_holders(&self, limit: &LimitObject) -> Vec<Unhealthy> {
        let holders = leases::entries(limit).filter_map(|(lease, _)| {
            let inspected = self
                .stuck
                .iter()
                .find(|holder| holder.limit == limit.key && holder.lease.uid == lease.uid);
            if inspected.is_some() {
                return inspected.cloned();
            }

            let holder = self.cluster.requests.get(&lease.uid)?;
            let problem = health::diagnose(Some(holder), None, lease.granted_at, self.cluster.now)?;
            Some(Unhealthy::new(limit, lease, problem))
        });
        holders.filter(|holder| holder.stall().is_some()).collect()
    }

    /// Returns whether requests are waiting for a limit or lock, including those that were not read.
    pub(super) fn has_queue(&self, limit: &LimitObject) -> bool {
        self.waits.blocking.contains(&limit.key)
            || limit.status.read().is_some_and(|status| status.waiting > 0)
    }

    /// Returns the listed requests that wait for a limit or lock, or for its workers.
    pub(super) fn waiting_for(&self, key: &LimitKey) -> Vec<&Arc<RequestInfo>> {
        let workers = self.cluster.worker_keys(key);
        let queues = workers.iter().chain([key]);
        queues
            .filter_map(|key| self.waits.by_limit.get(key))
            .flatten()
            .collect()
    }

    /// Returns the number of further requests that its status counts.
    pub(super) fn unlisted(&self, key: &LimitKey) -> usize {
        match self.cluster.reported_waiting(key) {
            0 => 0,
            reported => reported.saturating_sub(self.waiting_for(key).len()),
        }
    }

    pub(crate) fn new(mut cluster: Snapshot, history: History) -> Self {
        let note = unexplained_note(&cluster);
        cluster.visibility.notes.extend(note);
        Self {
            waits: cluster.waits(),
            searched: BTreeSet::new(),
            cluster,
            staleness: None,
            advice: BTreeMap::new(),
            stuck: Vec::new(),
            deadlocks: Deadlocks::new(),
            history,
        }
    }
}

/// Counts the requests whose problems a view would miss, because nothing readable explains them.
fn unexplained_note(cluster: &Snapshot) -> Option<String> {
    let count = cluster
        .requests
        .values()
        .map(|request| &request.view)
        .filter(|view| !view.is_gate_open() && cluster.now.since(view.arrival) >= COUNTED_WITHIN)
        .filter(|view| {
            let wait = cluster.wait(&view.uid);
            wait.statement.is_none() && matches!(wait.gap, Some(Gap::Limit(..) | Gap::Labels(_)))
        })
        .count();
    let requests = format::counted(count, "waiting request");
    (count > 0).then(|| format!("no readable event has the reason of {requests}"))
}

fn staleness(cache: &ObjectCache) -> Option<Staleness> {
    if let Some(reason) = cache.stale_reason() {
        return Some(Staleness::Stale(reason));
    }

    let broken: Vec<&str> = cache.broken.keys().copied().collect();
    (!broken.is_empty())
        .then(|| Staleness::Partial(format!("{} may be out of date", broken.join(", "))))
}

/// Returns one note for each distinct error of the watches.
fn watch_errors(cache: &ObjectCache) -> Vec<String> {
    let mut by_cause: BTreeMap<&String, Vec<&str>> = BTreeMap::new();
    for (plural, cause) in &cache.broken {
        by_cause.entry(cause).or_default().push(plural);
    }
    let describe = |(cause, kinds): (&String, Vec<&str>)| {
        let kinds = kinds.join(", ");
        format!("failed to watch {kinds}, so they may be out of date: {cause}")
    };
    by_cause.into_iter().map(describe).collect()
}

fn requests(cache: &ObjectCache) -> Vec<Arc<RequestInfo>> {
    // Watched pods come after individually read ones, so that their newer versions win.
    cache
        .details
        .unmanaged()
        .chain(cache.requests())
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use kube::runtime::watcher;

    use super::*;
    use crate::cli::live::cache::Reflector;

    #[test]
    fn expired_credentials_are_one_note() {
        let mut cache = ObjectCache::default();
        for plural in ["pods", "claims"] {
            let status = serde_json::json!({"code": 401, "message": "Unauthorized"});
            let error = kube::Error::Api(serde_json::from_value(status).unwrap());
            Reflector::new(&mut cache, plural, |cache| &mut cache.pods)
                .apply(&mut cache, Err(watcher::Error::WatchStartFailed(error)));
        }
        let expected = "failed to watch claims, pods, so they may be out of date: Unauthorized; \
                        log in again, or select another context with --context";
        assert_eq!(watch_errors(&cache), [expected]);
    }
}

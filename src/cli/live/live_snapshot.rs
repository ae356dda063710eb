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
use super::watches::Live;
use crate::cli::query::model::diagnosis::Diagnosis;
use crate::cli::query::model::request::{RequestInfo, affects_order};
use crate::cli::query::read::controller_health::ControllerHealth;
use crate::cli::query::read::limits::has_namespace_selector;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::read::unhealthy::Unhealthy;
use crate::cli::query::report::explain::StuckRollout;
use crate::cli::query::report::explain::advice::Advice;
use crate::cli::query::report::explain::deadlocks::Deadlocks;
use crate::ledger::{LimitKey, Uid, Wait};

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
pub(in crate::cli) struct LiveSnapshot {
    /// The objects and their ledger. Its time may be long past; see `staleness`.
    pub(in crate::cli) cluster: Snapshot,
    /// `None` if the snapshot is fully live.
    pub(in crate::cli) staleness: Option<Staleness>,
    /// The requests blocked by each limit.
    pub(in crate::cli) waits: BTreeMap<LimitKey, Wait>,
    pub(in crate::cli) history: History,
    /// Advice to append to the messages of individual pods.
    pub(in crate::cli) advice: BTreeMap<Uid, Advice>,
    /// The holders that had a problem when they were last inspected.
    pub(in crate::cli) stuck: Vec<Unhealthy>,
    /// The rollouts that were deadlocked when they were last inspected.
    pub(in crate::cli) deadlocks: Deadlocks,
}

/// The way in which a snapshot is out of date.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::cli) enum Staleness {
    /// The whole snapshot is stale, for the given reason.
    Stale(String),
    /// The watches of some kinds are failing. The snapshot's notes contain the errors.
    Partial(String),
}

/// Publishes snapshots from a background task, which is aborted on drop.
pub(in crate::cli) struct SnapshotPublisher {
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
    pub(in crate::cli) fn spawn(live: Arc<Live>) -> Self {
        let latest = watch::Sender::default();
        let task = tokio::spawn(publish(live, latest.clone()));
        Self { latest, task }
    }

    /// Returns a receiver for the latest snapshot and all later ones.
    pub(in crate::cli) fn subscribe(&self) -> watch::Receiver<Option<Arc<LiveSnapshot>>> {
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
            Some(Staleness::Partial(_)) => cache.broken.values().cloned().collect(),
            None => Vec::new(),
        };
        notes.append(&mut visibility.notes);
        visibility.notes = notes;

        let limits = cache.limits_at(now);
        let lock_names = cache.lock_names();
        let labels = cache
            .labels
            .iter()
            .map(|((_, name), labels)| (name.clone(), labels.clone()))
            .collect();
        let requests = requests(&cache);
        let history = cache.history.clone();
        let events = cache.details.events.clone();
        let advice = cache.details.advice.clone();
        let stuck = cache.details.stuck.clone();
        let deadlocks = cache.details.deadlocks.clone();
        let controllers = cache.controllers.clone();
        drop(cache);

        if visibility.lacks_labels && limits.iter().any(has_namespace_selector) {
            visibility.notes.push(
                "you do not have permission to read namespace labels, so requests from other \
                 namespaces may be missing for limits with a namespace selector"
                    .to_owned(),
            );
        }

        // A finished holder counts by its lease, until the controller has removed that.
        let leases = limits
            .iter()
            .filter_map(|limit| limit.status.read())
            .flat_map(|status| status.entries());
        let counted: BTreeSet<&Uid> = leases.map(|lease| &lease.uid).collect();
        let matters = |request: &&Arc<RequestInfo>| {
            affects_order(&request.view) || !counted.contains(&request.view.uid)
        };
        let views = requests
            .values()
            .filter(matters)
            .map(|request| request.view.clone())
            .collect();

        let cluster = Snapshot {
            lock_names,
            controllers,
            visibility,
            requests,
            events,
            ..Snapshot::of(limits, views, labels, now)
        };
        Self {
            staleness,
            advice,
            stuck,
            deadlocks,
            ..Self::new(cluster, history)
        }
    }

    /// Returns the reasons why nothing is being granted in `namespace`, or in any namespace if it
    /// is `None`.
    pub(in crate::cli) fn warnings(&self, namespace: Option<&str>) -> Vec<String> {
        self.cluster
            .controllers
            .warnings(self.namespaces(namespace))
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
    pub(in crate::cli) fn is_leaderless(&self, namespace: Option<&str>) -> bool {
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

    pub(in crate::cli) fn new(cluster: Snapshot, history: History) -> Self {
        Self {
            waits: cluster.ledger.waits(),
            cluster,
            staleness: None,
            advice: BTreeMap::new(),
            stuck: Vec::new(),
            deadlocks: Deadlocks::new(),
            history,
        }
    }
}

fn staleness(cache: &ObjectCache) -> Option<Staleness> {
    if let Some(reason) = cache.stale_reason() {
        return Some(Staleness::Stale(reason));
    }

    let broken: Vec<&str> = cache.broken.keys().copied().collect();
    (!broken.is_empty())
        .then(|| Staleness::Partial(format!("{} may be out of date", broken.join(", "))))
}

fn requests(cache: &ObjectCache) -> BTreeMap<Uid, Arc<RequestInfo>> {
    // Watched pods come after individually read ones, so that their newer versions win.
    cache
        .details
        .unmanaged()
        .chain(cache.pods.values())
        .chain(cache.claims.values())
        .chain(cache.jobs.values())
        .map(|request| (request.view.uid.clone(), Arc::clone(request)))
        .collect()
}

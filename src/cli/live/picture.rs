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

use super::known::Known;
use super::past::Past;
use super::watches::Live;
use crate::cli::look::claims::decides_order;
use crate::cli::look::limits::selects;
use crate::cli::look::request::RequestRead;
use crate::cli::look::snapshot::Snapshot;
use crate::ledger::{LimitKey, Uid, Wait};

/// The minimum interval between snapshots.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// The ratio of the delay after a snapshot to the CPU time spent building it.
const PAUSE_FACTOR: u32 = 10;
/// The maximum interval between snapshots. Some output changes with time alone: a controller
/// becomes unresponsive, or a rate limit refills.
const PICTURE_EVERY: Duration = Duration::from_secs(10);
/// How long the last snapshot is retained while no view is open.
const KEPT_FOR: Duration = Duration::from_secs(3);

/// The cluster state at one point in time, with its history and staleness.
pub(in crate::cli) struct Picture {
    /// The objects and their ledger. Its time may be long past; see `staleness`.
    pub(in crate::cli) snapshot: Snapshot,
    /// `None` if the snapshot is fully live.
    pub(in crate::cli) fault: Option<Fault>,
    /// The requests blocked by each limit.
    pub(in crate::cli) waits: BTreeMap<LimitKey, Wait>,
    pub(in crate::cli) past: Past,
    /// Advice to append to the messages of individual pods.
    pub(in crate::cli) advice: BTreeMap<Uid, String>,
}

/// The way in which a snapshot is out of date.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::cli) enum Fault {
    /// The whole snapshot is stale, for the given reason.
    Old(String),
    /// The watches of some kinds are failing. The snapshot's notes contain the errors.
    Partly(String),
}

/// Publishes snapshots from a background task, which is aborted on drop.
pub(in crate::cli) struct Pictures {
    newest: watch::Sender<Option<Arc<Picture>>>,
    painter: JoinHandle<()>,
}

impl Drop for Pictures {
    fn drop(&mut self) {
        self.painter.abort();
    }
}

impl Pictures {
    /// Spawns the publisher task.
    pub(in crate::cli) fn of(live: Arc<Live>) -> Self {
        let newest = watch::Sender::default();
        let painter = tokio::spawn(paint(live, newest.clone()));
        Self { newest, painter }
    }

    /// Returns a receiver for the latest snapshot and all later ones.
    pub(in crate::cli) fn look(&self) -> watch::Receiver<Option<Arc<Picture>>> {
        self.newest.subscribe()
    }
}

async fn paint(live: Arc<Live>, newest: watch::Sender<Option<Arc<Picture>>>) {
    live.listed().await;
    let mut changed = live.changed.subscribe();
    changed.mark_changed();
    loop {
        // `changed` fails only after the watches have stopped.
        let change = tokio::time::timeout(PICTURE_EVERY, changed.changed()).await;
        if let Ok(Err(_)) = change {
            return;
        }
        let unseen = Instant::now();
        while newest.receiver_count() == 0 {
            tokio::time::sleep(PAUSE_MIN / 10).await;
            // Keep the next view from presenting an old snapshot as current.
            if unseen.elapsed() > KEPT_FOR {
                newest.send_replace(None);
            }
        }
        changed.mark_unchanged();
        let (live, newest) = (Arc::clone(&live), newest.clone());
        let painted = tokio::task::spawn_blocking(move || {
            let before = processor_time();
            newest.send_replace(Some(Arc::new(Picture::of(&live))));
            processor_time().saturating_sub(before)
        });
        let Ok(took) = painted.await else { return };
        tokio::time::sleep(PAUSE_MIN.max(took * PAUSE_FACTOR)).await;
    }
}

/// Returns the CPU time of the current thread. Unlike wall time, it is not inflated on a busy
/// machine.
fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID);
    time.map(Duration::from).unwrap_or_default()
}

impl Picture {
    fn of(live: &Live) -> Self {
        let mut rights = live.rights.clone();
        let known = live.known.lock();
        let fault = fault(&known);
        let now = match &fault {
            // Freeze the clock, so that ages stop growing and stale data does not look current.
            Some(Fault::Old(_)) => known.fresh,
            Some(Fault::Partly(_)) | None => live.now(),
        };
        let mut notes = match &fault {
            Some(Fault::Old(why)) => vec![why.clone()],
            Some(Fault::Partly(_)) => known.broken.values().cloned().collect(),
            None => Vec::new(),
        };
        notes.append(&mut rights.notes);
        rights.notes = notes;
        let limits = known.limits_by(now);
        let labels = known.labels.iter();
        let labels = labels.map(|((_, name), labels)| (name.clone(), labels.clone()));
        let labels = labels.collect();
        let requests = requests(&known);
        let (past, heard) = (known.past.clone(), known.more.heard.clone());
        let advice = known.more.advice.clone();
        let controllers = known.controllers.clone();
        drop(known);
        if rights.lacks_labels && limits.iter().any(selects) {
            rights.notes.push(
                "you do not have permission to read namespace labels, so requests from other namespaces may be missing for limits with a namespace selector"
                    .to_owned(),
            );
        }
        // A holder that has a lease in a status does not affect other requests, unless it is a
        // pooled claim.
        let statuses = limits.iter().filter_map(|limit| limit.status.read());
        let leases = statuses.flat_map(|status| status.entries());
        let counted: BTreeSet<&Uid> = leases.map(|lease| &lease.uid).collect();
        let matters =
            |it: &&Arc<RequestRead>| decides_order(&it.view) || !counted.contains(&it.view.uid);
        let views = requests.values().filter(matters);
        let views = views.map(|it| it.view.clone()).collect();
        let snapshot = Snapshot {
            controllers,
            rights,
            requests,
            heard,
            ..Snapshot::of(limits, views, labels, now)
        };
        Self {
            fault,
            advice,
            ..Self::new(snapshot, past)
        }
    }

    /// Returns the reasons why nothing is being granted in `namespace`, or in any namespace if it
    /// is `None`.
    pub(in crate::cli) fn warnings(&self, namespace: Option<&str>) -> Vec<String> {
        let limits = self.snapshot.limits.keys();
        let requests = self.snapshot.requests.values().map(|it| &it.view);
        let waiting = requests.filter(|it| !it.is_gate_open());
        let shown = limits.map(|it| it.namespace.as_str());
        let shown = shown.chain(waiting.map(|it| it.namespace.as_str()));
        let shown = shown.filter(|it| namespace.is_none_or(|selected| selected == *it));
        self.snapshot.controllers.warnings(shown.chain(namespace))
    }

    pub(in crate::cli) fn new(snapshot: Snapshot, past: Past) -> Self {
        Self {
            waits: snapshot.ledger.waits(),
            snapshot,
            fault: None,
            advice: BTreeMap::new(),
            past,
        }
    }
}

fn fault(known: &Known) -> Option<Fault> {
    if let Some(why) = known.stopped() {
        return Some(Fault::Old(why));
    }
    let broken: Vec<&str> = known.broken.keys().copied().collect();
    (!broken.is_empty()).then(|| Fault::Partly(format!("{} may be out of date", broken.join(", "))))
}

fn requests(known: &Known) -> BTreeMap<Uid, Arc<RequestRead>> {
    // Watched pods come after individually read ones, so that their newer versions win.
    let all = known.more.others().chain(known.pods.values());
    let all = all.chain(known.claims.values());
    let all = all.chain(known.jobs.values());
    all.map(|it| (it.view.uid.clone(), Arc::clone(it)))
        .collect()
}

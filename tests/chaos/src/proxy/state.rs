//! State shared by all connections of one proxy.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fastrand::Rng;
use tokio::sync::watch;

use super::fault::{self, Fault, WatchFault};
use super::upstream::Upstream;
use crate::fault_log::{FaultKind, FaultLog};

/// The state of the connection between a controller and the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkState {
    /// Everything passes.
    Open,
    /// New connections are refused and open ones are broken.
    Cut,
    /// Nothing passes, and requests hang.
    Silent,
}

pub(super) struct State {
    pub(super) name: String,
    pub(super) upstream: Upstream,
    pub(super) fault_log: FaultLog,
    rng: Mutex<Rng>,
    is_faulty: AtomicBool,
    pub(super) link: watch::Sender<LinkState>,
    /// Incremented when all in-flight requests must be dropped.
    pub(super) generation: watch::Sender<u64>,
    /// Incremented when the faults stop.
    pub(super) healed: watch::Sender<u64>,
    /// Paths whose watcher missed an event. It can learn of the change only from a new list.
    missed_event: Mutex<BTreeSet<String>>,
    /// Paths whose watcher must now be forced to relist.
    relist_due: Mutex<BTreeSet<String>>,
    /// Scripted faults that a test injects instead of random ones.
    #[cfg(test)]
    pub(super) script: Mutex<std::collections::VecDeque<Option<Fault>>>,
}

impl State {
    pub(super) fn new(name: String, upstream: Upstream, fault_log: FaultLog, rng: Rng) -> Self {
        Self {
            name,
            upstream,
            fault_log,
            rng: Mutex::new(rng),
            is_faulty: AtomicBool::new(true),
            link: watch::channel(LinkState::Open).0,
            generation: watch::channel(0).0,
            healed: watch::channel(0).0,
            missed_event: Mutex::default(),
            relist_due: Mutex::default(),
            #[cfg(test)]
            script: Mutex::default(),
        }
    }

    pub(super) fn record(&self, kind: FaultKind, detail: &str) {
        self.fault_log.record(kind, &self.name, detail);
    }

    pub(super) fn is_faulty(&self) -> bool {
        self.is_faulty.load(Ordering::Relaxed)
    }

    pub(super) fn draw(&self, is_write: bool) -> Option<Fault> {
        #[cfg(test)]
        if let Some(scripted) = lock(&self.script).pop_front() {
            return scripted;
        }
        self.is_faulty()
            .then(|| fault::of_request(&mut lock(&self.rng), is_write))?
    }

    pub(super) fn draw_watch(&self) -> (Duration, WatchFault) {
        fault::of_watch(&mut lock(&self.rng))
    }

    /// Records that the watcher of this path missed an event.
    pub(super) fn record_missed_event(&self, path: &str) {
        lock(&self.missed_event).insert(path.to_owned());
    }

    /// Forgets missed events, because the client restarted.
    pub(super) fn forget(&self) {
        lock(&self.missed_event).clear();
        lock(&self.relist_due).clear();
    }

    /// Stops all faults. Watchers that missed an event will be forced to relist.
    pub(super) fn heal(&self) {
        self.is_faulty.store(false, Ordering::Relaxed);
        lock(&self.relist_due).append(&mut lock(&self.missed_event));
        self.link.send_replace(LinkState::Open);
        self.healed
            .send_modify(|count| *count = count.saturating_add(1));
    }

    /// Returns `true`, only once, if the watcher of this path must be forced to relist.
    pub(super) fn take_relist(&self, path: &str) -> bool {
        lock(&self.relist_due).remove(path)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

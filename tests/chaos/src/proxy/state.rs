//! State shared by all connections of one proxy.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fastrand::Rng;
use tokio::sync::watch;

use super::fault::{self, Fault, WatchFault};
use super::upstream::Upstream;
use crate::tally::{Deed, Tally};

/// The state of the connection between a controller and the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Line {
    /// Everything passes.
    Open,
    /// New connections are refused and open ones are broken.
    Cut,
    /// Nothing passes, and nothing is answered.
    Silent,
}

pub(super) struct State {
    pub(super) name: String,
    pub(super) upstream: Upstream,
    pub(super) tally: Tally,
    rng: Mutex<Rng>,
    hurts: AtomicBool,
    pub(super) line: watch::Sender<Line>,
    /// Rises when all requests on their way have to be dropped.
    pub(super) era: watch::Sender<u64>,
    /// Rises when the faults stop.
    pub(super) healed: watch::Sender<u64>,
    /// Paths whose watcher missed an event. It can learn of the change only from a new list.
    deceived: Mutex<BTreeSet<String>>,
    /// Those of these paths whose watcher must be told to list again.
    owed: Mutex<BTreeSet<String>>,
    /// The next faults in a test, in place of random ones.
    #[cfg(test)]
    pub(super) script: Mutex<std::collections::VecDeque<Option<Fault>>>,
}

impl State {
    pub(super) fn new(name: String, upstream: Upstream, tally: Tally, rng: Rng) -> Self {
        Self {
            name,
            upstream,
            tally,
            rng: Mutex::new(rng),
            hurts: AtomicBool::new(true),
            line: watch::channel(Line::Open).0,
            era: watch::channel(0).0,
            healed: watch::channel(0).0,
            deceived: Mutex::default(),
            owed: Mutex::default(),
            #[cfg(test)]
            script: Mutex::default(),
        }
    }

    pub(super) fn did(&self, deed: Deed, detail: &str) {
        self.tally.did(deed, &self.name, detail);
    }

    pub(super) fn hurts(&self) -> bool {
        self.hurts.load(Ordering::Relaxed)
    }

    pub(super) fn draw(&self, is_write: bool) -> Option<Fault> {
        #[cfg(test)]
        if let Some(scripted) = lock(&self.script).pop_front() {
            return scripted;
        }
        self.hurts()
            .then(|| fault::of_request(&mut lock(&self.rng), is_write))?
    }

    pub(super) fn draw_watch(&self) -> (Duration, WatchFault) {
        fault::of_watch(&mut lock(&self.rng))
    }

    /// Notes that the watcher of this path missed an event.
    pub(super) fn deceived(&self, path: &str) {
        lock(&self.deceived).insert(path.to_owned());
    }

    /// Forgets missed events, because the client was started again.
    pub(super) fn forget(&self) {
        lock(&self.deceived).clear();
        lock(&self.owed).clear();
    }

    /// Stops all faults. Watchers that missed an event will be told to list again.
    pub(super) fn heal(&self) {
        self.hurts.store(false, Ordering::Relaxed);
        lock(&self.owed).append(&mut lock(&self.deceived));
        self.line.send_replace(Line::Open);
        self.healed
            .send_modify(|count| *count = count.saturating_add(1));
    }

    /// Whether the watcher of this path must be told to list again. That is true only once.
    pub(super) fn owes_listing(&self, path: &str) -> bool {
        lock(&self.owed).remove(path)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

//! The I/O thread of a client: it sends all requests, and runs the tasks of all claims.
//!
//! Callers reach it by spawning tasks and by flags, which never block and never fail. The thread lives as long as a client,
//! a guard or a task does. It runs no code of callers: another thread calls their event listeners.
//!
//! | file | what |
//! |---|---|
//! | `thread` | the thread and its runtime |
//! | `registry` | counts the tasks, and knows which task has which claim name |
//! | `known`, `news` | what is remembered of claims, names and limits; the newest report about a claim |
//! | `name_lock`, `place` | which process of a pod has a claim's name; where a process runs |
//! | `record` | claims that this process has but does not use, for the case that it is killed |
//! | `admission` | bounds the number of pending claims on each limit |
//! | `single_flight` | lets concurrent callers share one read |
//! | `closing` | closes a client |
//! | `process` | refuses a client in a forked child |

mod admission;
mod closing;
mod known;
pub(crate) mod name_lock;
mod news;
pub(crate) mod place;
mod process;
pub(crate) mod record;
mod registry;
mod single_flight;
mod thread;

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

use crate::data::{AcquireError, Clock, LimitStatus, Obstacles, SeededBug, Stamp, Wanted, locked};
use crate::hold::{Events, Hold, Listener};
use crate::store::Store;

use admission::Admission;
pub(crate) use admission::Permit;
pub use closing::DrainReport;
pub use name_lock::LockedName;
pub(crate) use name_lock::{NUMBERS_MAX, NameLock, Names};
use news::BoundedSet;
pub(crate) use news::ClaimNews;
use record::Record;
use registry::Named;
pub(crate) use registry::{Counted, Registration};
use single_flight::SingleFlight;
pub(crate) use thread::{Thread, does_io};

/// The maximum number of concurrent acquisitions of one client. Most of them wait in the process, without a claim.
const ACQUISITIONS_MAX: usize = 1_000_000;
/// Most ended claims that are remembered, so that a late message of the watch does not start a search for them.
const REMEMBERED_MAX: usize = 16_384;

/// Why an acquisition is waiting, as a message and as values; or why the API server could not be reached.
pub(crate) type Diagnosis = Result<(String, Obstacles), String>;

/// What an engine needs to start.
pub(crate) struct Settings {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) listener: Option<Listener>,
    pub(crate) seeded_bug: Option<SeededBug>,
}

/// What is shared by all tasks and guards of a client.
pub(crate) struct Engine {
    store: Arc<dyn Store>,
    clock: Arc<dyn Clock>,
    events: Arc<Events>,
    session: String,
    /// The id of the process that it belongs to.
    process: u32,
    handle: Handle,
    /// The watch of claims was started.
    pub(crate) watches: AtomicBool,
    pub(crate) watch_works: AtomicBool,
    last_task: AtomicU64,
    /// Number in the name of the next claim in a store of this process.
    last_direct: AtomicU64,
    inner: Mutex<Inner>,
    seeded_bug: Option<SeededBug>,
    /// Bounds the pending claims on each limit.
    pub(crate) admission: Admission,
    /// The diagnoses in flight, by request, seconds waited, and whether the API server is probed.
    pub(crate) diagnoses: SingleFlight<(Vec<Wanted>, u64, bool), Diagnosis>,
    /// The reads of rate limits in flight.
    limit_reads: SingleFlight<String, LimitStatus>,
    /// Locks on claim names, so that no two processes of a pod use the same one.
    pub(crate) claim_names: Names,
    /// The search for claims that a former process of this container left behind has begun. It runs once.
    pub(crate) looked_for_left_behind: AtomicBool,
    /// Says what this process keeps, for others on this machine.
    pub(crate) record: Record,
    /// A task is looking for what ended processes kept.
    pub(crate) looks_for_ended: AtomicBool,
    /// Grows whenever a task, a name or an orphan ends.
    changed: watch::Sender<u64>,
    closed: watch::Sender<bool>,
    _stop: oneshot::Sender<()>,
}

#[derive(Default)]
struct Inner {
    tasks: HashMap<u64, Arc<Hold>>,
    names: HashMap<String, Named>,
    orphans: HashSet<String>,
    /// Claims that have ended, by UID.
    done: BoundedSet,
    /// Claims that this client must not touch, by UID. Apart from `done`, whose many entries would push them out.
    left_alone: BoundedSet,
    /// Names of claims that may exist, because the create got no answer and its acquisition has ended.
    unanswered: BoundedSet,
    known_limits: HashSet<String>,
}

impl Engine {
    pub(crate) fn start(thread: Thread, settings: Settings) -> io::Result<Arc<Self>> {
        let session = place::new_session();
        let record = Record::new(settings.store.address().as_deref(), &session);
        Ok(Arc::new(Self {
            store: settings.store,
            clock: settings.clock,
            events: Arc::new(Events::start(settings.listener)?),
            session,
            record,
            looks_for_ended: AtomicBool::new(false),
            process: std::process::id(),
            handle: thread.handle,
            watches: AtomicBool::new(false),
            watch_works: AtomicBool::new(false),
            last_task: AtomicU64::new(0),
            last_direct: AtomicU64::new(0),
            inner: Mutex::new(Inner {
                done: BoundedSet::new(REMEMBERED_MAX),
                left_alone: BoundedSet::new(REMEMBERED_MAX),
                unanswered: BoundedSet::new(REMEMBERED_MAX),
                ..Inner::default()
            }),
            seeded_bug: settings.seeded_bug,
            admission: Admission::default(),
            diagnoses: SingleFlight::default(),
            limit_reads: SingleFlight::default(),
            claim_names: Names::default(),
            looked_for_left_behind: AtomicBool::new(false),
            changed: watch::Sender::new(0),
            closed: watch::Sender::new(false),
            _stop: thread.stop,
        }))
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        locked(&self.inner)
    }

    /// Returns whether a test has switched this bug on.
    pub(crate) fn has_bug(&self, bug: SeededBug) -> bool {
        cfg!(feature = "testing") && self.seeded_bug == Some(bug)
    }

    /// Fails in a forked child, which has none of the client's threads.
    pub(crate) fn check_process(&self) -> Result<(), AcquireError> {
        process::check(self.process)
    }

    /// The name of a new claim in a store of this process. Only this process sees it, so it need not ask the kernel for one.
    pub(crate) fn direct_name(&self) -> Arc<str> {
        let number = self.last_direct.fetch_add(1, Ordering::Relaxed);
        format!("claim-{}-{number}", self.session).into()
    }

    pub(crate) fn note_change(&self) {
        // A task that subscribes after this check looks at the new state anyway.
        if self.changed.receiver_count() == 0 {
            return;
        }
        self.changed
            .send_modify(|count| *count = count.wrapping_add(1));
    }

    pub(crate) fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    pub(crate) fn events(&self) -> &Arc<Events> {
        &self.events
    }

    /// Id of this client's session. Claims with this session belong to this client.
    pub(crate) fn session(&self) -> &str {
        &self.session
    }

    pub(crate) fn clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.clock)
    }

    pub(crate) fn now(&self) -> Stamp {
        self.clock.now()
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// Receives whether the client is closed.
    pub(crate) fn closing(&self) -> watch::Receiver<bool> {
        self.closed.subscribe()
    }

    /// Runs something on the thread.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.handle.spawn(work);
    }

    /// Sends a request to the store from the I/O thread, because the store's connections belong to its runtime. The caller
    /// needs no runtime. `None` if the thread has ended, the request panicked, or this is a forked child.
    pub(crate) async fn ask<T, F>(&self, request: impl FnOnce(Arc<dyn Store>) -> F) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        self.check_process().ok()?;
        self.handle
            .spawn(request(Arc::clone(&self.store)))
            .await
            .ok()
    }

    /// Reads a limit. Concurrent callers share one read. The result is empty if there is no response `within`.
    pub(crate) async fn read_limit(self: &Arc<Self>, key: &str, within: Duration) -> LimitStatus {
        let read = || {
            let (engine, key) = (Arc::clone(self), key.to_owned());
            async move {
                let read = engine.ask(move |store| async move {
                    let wanted = [Wanted { lock: false, key }];
                    let read = tokio::time::timeout(within, store.limit_statuses(&wanted));
                    read.await.ok()?.pop()
                });
                read.await.flatten().unwrap_or_default()
            }
        };
        match self.limit_reads.join(key.to_owned(), read()) {
            Some(shared) => shared.await,
            None => read().await,
        }
    }

    /// Waits with the timer of the I/O thread, so the caller needs no runtime.
    pub(crate) async fn pause(&self, time: Duration) {
        // A panic or the end of the thread ends the pause.
        let timer = self
            .handle
            .spawn(async move { tokio::time::sleep(time).await });
        let _ = timer.await;
    }

    /// Removes an acquisition that has no task from the count.
    pub(crate) fn uncount(&self, task: u64) {
        self.inner().tasks.remove(&task);
        self.note_change();
    }

    /// Adds an acquisition to the count, and returns its number.
    pub(crate) fn count(&self, hold: &Arc<Hold>) -> Result<u64, AcquireError> {
        let task = self.last_task.fetch_add(1, Ordering::Relaxed);
        let mut inner = self.inner();
        // Checked under the lock, so that no acquisition begins unseen while the client is drained.
        if self.is_closed() {
            return Err(AcquireError::Closed);
        }
        if inner.tasks.len() >= ACQUISITIONS_MAX {
            return Err(AcquireError::Unavailable(format!(
                "this client already has {ACQUISITIONS_MAX} acquisitions; start fewer tasks at a time"
            )));
        }
        inner.tasks.insert(task, Arc::clone(hold));
        Ok(task)
    }
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine")
            .field("session", &self.session)
            .field("store", &self.store)
            .finish_non_exhaustive()
    }
}

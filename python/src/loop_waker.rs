//! Drives SDK futures from an asyncio event loop, using the self-pipe trick.
//!
//! The loop polls the future itself. The waker writes one byte to a socket that the loop reads, so
//! only the caller's thread ever calls into Python.
//!
//! | owner | owns |
//! |---|---|
//! | the event loop | its [`LoopWaker`], through `add_reader` |
//! | the waker | the asyncio futures, and so the tasks that await them |
//! | the coroutine | the `Pending` with the SDK future, so ending the coroutine cancels the operation |
//!
//! Tested by `tests/test_asyncio.py`.

use std::collections::HashMap;
use std::io::{Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Wake, Waker};

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;

use crate::fork_local::ForkLocal;
use crate::pending_state::{PendingState, poll_state, replace_state};
use crate::util::{locked, push_pruning};

/// An `async with` block that an event loop watches for the loss of its slots.
pub(crate) trait WatchedBlock: Send + Sync {
    /// Starts watching the slots. Returns `true` if there is nothing left to watch.
    fn start(&self, py: Python<'_>, waker: Waker) -> PyResult<bool>;

    /// Cancels the task if the slots are lost. Returns `true` if there is nothing left to watch.
    fn poll_loss(&self, py: Python<'_>) -> PyResult<bool>;

    /// Called when the event loop is closed or unreachable.
    fn loop_closed(&self);
}

/// The socket that wakes an event loop. Any thread may write to it.
struct SelfPipe {
    writes: UnixStream,
    woken: Mutex<Vec<u64>>,
}

struct PipeWaker {
    pipe: Arc<SelfPipe>,
    id: u64,
}

impl Wake for PipeWaker {
    fn wake(self: Arc<Self>) {
        let mut woken = locked(&self.pipe.woken);
        woken.push(self.id);
        if woken.len() == 1 {
            // One byte covers all wakeups until the loop next reads.
            let _ = (&self.pipe.writes).write(&[1]);
        }
    }
}

/// The object to poll after a wakeup.
enum WakeTarget {
    /// An asyncio future to complete.
    Future(Py<PyAny>, Weak<Mutex<ForkLocal<PendingState>>>),
    /// An `async with` block, whose task is cancelled when its slots are lost.
    Block(Weak<dyn WatchedBlock>),
}

/// Wakes one event loop to poll SDK futures.
#[pyclass(frozen, weakref, module = "sluice._sluice")]
pub(crate) struct LoopWaker {
    pipe: Arc<SelfPipe>,
    reads: UnixStream,
    waiting: Mutex<HashMap<u64, WakeTarget>>,
    /// Results whose tasks have not resumed yet. They may contain slots, and the loop may be closed first.
    ready: Mutex<Vec<Weak<Mutex<ForkLocal<PendingState>>>>>,
    last: AtomicU64,
}

impl LoopWaker {
    /// Creates a waker, and returns it with its ID.
    pub(crate) fn waker(&self) -> (u64, Waker) {
        let id = self.last.fetch_add(1, Ordering::Relaxed);
        let pipe = Arc::clone(&self.pipe);
        (id, Waker::from(Arc::new(PipeWaker { pipe, id })))
    }

    /// Completes `future` once the waker `id` has fired and `state` has finished or been dropped.
    pub(crate) fn register(
        &self,
        id: u64,
        future: &Bound<'_, PyAny>,
        state: Weak<Mutex<ForkLocal<PendingState>>>,
    ) {
        let waiting = WakeTarget::Future(future.clone().unbind(), state);
        locked(&self.waiting).insert(id, waiting);
    }

    /// Creates a waker that completes `future`. The caller must pass the returned ID to
    /// [`Self::forget`] afterwards.
    pub(crate) fn waker_for(&self, future: &Bound<'_, PyAny>) -> (u64, Waker) {
        let (id, waker) = self.waker();
        self.register(id, future, Weak::new());
        (id, waker)
    }

    /// Unregisters a future that was passed to [`LoopWaker::waker_for`].
    pub(crate) fn forget(&self, id: u64) {
        let waiting = locked(&self.waiting).remove(&id);
        drop(waiting);
    }

    /// Starts watching a block for the loss of its slots.
    pub(crate) fn watch(
        &self,
        py: Python<'_>,
        watch: &Arc<impl WatchedBlock + 'static>,
    ) -> PyResult<()> {
        let (id, waker) = self.waker();
        if !watch.start(py, waker)? {
            let mut waiting = locked(&self.waiting);
            // A block that exits normally causes no wakeup, so prune dead entries when the map is
            // full.
            if waiting.len() == waiting.capacity() {
                waiting.retain(|_, target| {
                    !matches!(target, WakeTarget::Block(block) if block.strong_count() == 0)
                });
                let live = waiting.len();
                waiting.reserve(live);
            }

            let block = Arc::downgrade(watch);
            waiting.insert(id, WakeTarget::Block(block));
        }
        Ok(())
    }
}

impl Drop for LoopWaker {
    fn drop(&mut self) {
        self.__clear__();
    }
}

#[pymethods]
impl LoopWaker {
    #[new]
    fn new() -> PyResult<Self> {
        let (reads, writes) = UnixStream::pair()?;
        reads.set_nonblocking(true)?;
        writes.set_nonblocking(true)?;

        let woken = Mutex::default();
        Ok(Self {
            pipe: Arc::new(SelfPipe { writes, woken }),
            reads,
            waiting: Mutex::default(),
            ready: Mutex::default(),
            last: AtomicU64::new(0),
        })
    }

    /// Returns the file descriptor for the loop's `add_reader`.
    fn fileno(&self) -> i32 {
        self.reads.as_raw_fd()
    }

    /// The reader callback: polls everything that was woken.
    fn __call__(&self, py: Python<'_>) -> PyResult<()> {
        // Drain the socket before taking the list, so that no wakeup is missed.
        let _ = (&self.reads).read(&mut [0; 64]);
        let woken = std::mem::take(&mut *locked(&self.pipe.woken));

        for id in woken {
            // Remove the entry while Python code runs, because it may re-enter this function.
            let Some(waiting) = locked(&self.waiting).remove(&id) else {
                continue;
            };

            let is_ready = match &waiting {
                WakeTarget::Future(_, state) => {
                    state.upgrade().is_none_or(|state| poll_state(&state))
                }
                WakeTarget::Block(watch) => match watch.upgrade() {
                    Some(watch) => watch.poll_loss(py)?,
                    None => true,
                },
            };

            match waiting {
                WakeTarget::Future(future, state) if is_ready => {
                    let is_live = |state: &Weak<_>| state.strong_count() > 0;
                    push_pruning(&mut locked(&self.ready), state, is_live);
                    settle(future.bind(py))?;
                }
                waiting if !is_ready => drop(locked(&self.waiting).insert(id, waiting)),
                _ => {}
            }
        }
        Ok(())
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        if let Ok(waiting) = self.waiting.try_lock() {
            for waiting in waiting.values() {
                if let WakeTarget::Future(future, _) = waiting {
                    visit.call(future)?;
                }
            }
        }
        Ok(())
    }

    /// Cancels everything once the loop is closed or unreachable. Its tasks may still be
    /// referenced, but can never resume.
    fn __clear__(&self) {
        let waiting = std::mem::take(&mut *locked(&self.waiting));
        let mut states = std::mem::take(&mut *locked(&self.ready));
        let mut watches = Vec::new();
        for waiting in waiting.into_values() {
            match waiting {
                WakeTarget::Future(_, state) => states.push(state),
                WakeTarget::Block(watch) => watches.push(watch),
            }
        }

        for state in states.iter().filter_map(Weak::upgrade) {
            replace_state(&state, PendingState::Finished);
        }
        for watch in watches.iter().filter_map(Weak::upgrade) {
            watch.loop_closed();
        }
    }
}

/// Wakes the task that awaits this future. The future resolves to `None` because it would keep a
/// result alive; the task takes the result from `Pending` instead.
fn settle(future: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = future.py();
    if !future.call_method0(intern!(py, "done"))?.is_truthy()? {
        future.call_method1(intern!(py, "set_result"), (py.None(),))?;
    }
    Ok(())
}

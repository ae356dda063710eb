//! Drives SDK futures from an asyncio event loop, using the self-pipe trick.
//!
//! The loop polls the future itself. The waker writes one byte to a socket that the loop reads, so
//! only the caller's thread ever calls into Python.
//!
//! | owner | owns |
//! |---|---|
//! | the event loop | its [`LoopWaker`], through `add_reader` |
//! | the waker | the asyncio futures, and so the tasks that await them |
//! | the coroutine | the [`Pending`] with the SDK future, so ending the coroutine cancels the operation |
//!
//! Tested by `tests/test_asyncio.py`.

use std::collections::HashMap;
use std::io::{Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Wake, Waker};

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

use crate::cancel_on_loss::Watch;
use crate::fork_local::ForkLocal;
use crate::wait::wait;
use crate::{locked, push_pruning};

/// Converts the output of a future to a Python object.
pub(crate) type PyResultFn = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;
/// A type-erased SDK future, whose output builds the Python result.
pub(crate) type Work = Pin<Box<dyn Future<Output = PyResultFn> + Send>>;

/// An operation in progress, which a thread or an event loop can wait for.
#[pyclass(frozen, generic, module = "sluice._sluice")]
pub(crate) struct Pending(Arc<Mutex<ForkLocal<PendingState>>>);

enum PendingState {
    Running(Work, Option<Waker>),
    Done(PyResultFn),
    Finished,
}

/// Creates a [`Pending`] that converts the output of `future` with `convert`.
pub(crate) fn pending<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
    convert: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
) -> Pending {
    let work: Work = Box::pin(async move {
        let output = future.await;
        Box::new(move |py: Python<'_>| convert(py, output)) as PyResultFn
    });
    Pending(Arc::new(Mutex::new(ForkLocal::new(PendingState::Running(
        work, None,
    )))))
}

/// Returns a coroutine that awaits `pending`.
pub(crate) fn settled(py: Python<'_>, pending: Pending) -> PyResult<Bound<'_, PyAny>> {
    static SETTLED: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let settled = SETTLED.import(py, "sluice._aio", "settled")?;
    settled.call1((pending,))
}

/// Polls the future with its stored waker. Returns whether it has finished.
fn poll_state(state: &Mutex<ForkLocal<PendingState>>) -> bool {
    let mut local = locked(state);
    let Some(state) = local.get_mut() else {
        return true;
    };
    let PendingState::Running(work, waker) = state else {
        return true;
    };
    let waker = waker.clone().unwrap_or_else(|| Waker::noop().clone());
    match work.as_mut().poll(&mut Context::from_waker(&waker)) {
        Poll::Ready(convert) => *state = PendingState::Done(convert),
        Poll::Pending => return false,
    }
    true
}

impl Pending {
    fn replace(&self, next: PendingState) -> Option<PendingState> {
        let mut local = locked(&self.0);
        local.get_mut().map(|state| std::mem::replace(state, next))
    }
}

#[pymethods]
impl Pending {
    /// Blocks this thread until the result is ready.
    pub(crate) fn wait(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match self.replace(PendingState::Finished) {
            Some(PendingState::Running(work, _)) => wait(py, work)?(py),
            Some(PendingState::Done(convert)) => convert(py),
            Some(PendingState::Finished) | None => Ok(py.None()),
        }
    }

    /// Registers with an event loop. Returns a future to await, or `None` if the operation has
    /// already finished.
    fn start<'py>(
        &self,
        event_loop: &Bound<'py, PyAny>,
        loop_waker: &Bound<'py, LoopWaker>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let loop_waker = loop_waker.get();
        let (id, waker) = loop_waker.waker();
        if let Some(PendingState::Running(_, slot)) = locked(&self.0).get_mut() {
            *slot = Some(waker);
        }
        if poll_state(&self.0) {
            return Ok(None);
        }
        let future = event_loop.call_method0(intern!(event_loop.py(), "create_future"))?;
        let waiting = WakeTarget::Future(future.clone().unbind(), Arc::downgrade(&self.0));
        locked(&loop_waker.waiting).insert(id, waiting);
        Ok(Some(future))
    }

    /// Takes the result.
    fn take(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match self.replace(PendingState::Finished) {
            Some(PendingState::Done(convert)) => convert(py),
            _ => Ok(py.None()),
        }
    }

    /// Cancels the operation, or releases its result if that was never taken.
    fn close(&self) {
        let ended = self.replace(PendingState::Finished);
        if let Some(PendingState::Running(_, Some(waker))) = &ended {
            // Wake the loop so that it drops the future of the cancelled task.
            waker.wake_by_ref();
        }
    }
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
    Block(Weak<Watch>),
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
    fn waker(&self) -> (u64, Waker) {
        let id = self.last.fetch_add(1, Ordering::Relaxed);
        let pipe = Arc::clone(&self.pipe);
        (id, Waker::from(Arc::new(PipeWaker { pipe, id })))
    }

    /// Creates a waker that completes `future`. The caller must pass the returned ID to
    /// [`Self::forget`] afterwards.
    pub(crate) fn waker_for(&self, future: &Bound<'_, PyAny>) -> (u64, Waker) {
        let (id, waker) = self.waker();
        let waiting = WakeTarget::Future(future.clone().unbind(), Weak::new());
        locked(&self.waiting).insert(id, waiting);
        (id, waker)
    }

    /// Unregisters a future that was passed to [`LoopWaker::waker_for`].
    pub(crate) fn forget(&self, id: u64) {
        let waiting = locked(&self.waiting).remove(&id);
        drop(waiting);
    }

    /// Starts watching a block for the loss of its slots.
    pub(crate) fn watch(&self, py: Python<'_>, watch: &Arc<Watch>) -> PyResult<()> {
        let (id, waker) = self.waker();
        if !watch.start(py, waker)? {
            let mut waiting = locked(&self.waiting);
            // A block that exits normally causes no wakeup, so prune dead entries when the map is
            // full.
            if waiting.len() == waiting.capacity() {
                waiting
                    .retain(|_, it| !matches!(it, WakeTarget::Block(it) if it.strong_count() == 0));
                let live = waiting.len();
                waiting.reserve(live);
            }
            waiting.insert(id, WakeTarget::Block(Arc::downgrade(watch)));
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
        let (mut states, mut watches) = (std::mem::take(&mut *locked(&self.ready)), Vec::new());
        for waiting in waiting.into_values() {
            match waiting {
                WakeTarget::Future(_, state) => states.push(state),
                WakeTarget::Block(watch) => watches.push(watch),
            }
        }
        for state in states.iter().filter_map(Weak::upgrade) {
            Pending(state).replace(PendingState::Finished);
        }
        for watch in watches.iter().filter_map(Weak::upgrade) {
            watch.loop_closed();
        }
    }
}

/// Wakes the task that awaits this future. The future resolves to `None` because it would keep a
/// result alive; the task takes the result from [`Pending`] instead.
fn settle(future: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = future.py();
    if !future.call_method0(intern!(py, "done"))?.is_truthy()? {
        future.call_method1(intern!(py, "set_result"), (py.None(),))?;
    }
    Ok(())
}

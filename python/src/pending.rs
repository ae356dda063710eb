//! Lets an event loop wait for the SDK. The loop itself polls the SDK's future. The SDK's waker writes one byte to a
//! socket that the loop reads, so no thread but the caller's ever touches Python.
//!
//! | who | owns |
//! |---|---|
//! | the event loop | its [`LoopWaker`], by `add_reader` |
//! | the waker | futures of asyncio, and so the tasks that wait for them |
//! | the coroutine | [`Pending`], with the SDK's future: whatever ends the coroutine gives up |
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

use crate::process::Own;
use crate::wait::wait;
use crate::watch::Watch;
use crate::{locked, push_pruning};

/// Turns the result of a future into an object of Python.
pub(crate) type Answer = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;
/// A future of the SDK. Its output makes the object of Python.
pub(crate) type Work = Pin<Box<dyn Future<Output = Answer> + Send>>;

/// Something that was asked for, to be waited for by a thread or an event loop.
#[pyclass(frozen, generic, module = "sluice._sluice")]
pub(crate) struct Pending(Arc<Mutex<Own<Stage>>>);

enum Stage {
    Waits(Work, Option<Waker>),
    Done(Answer),
    Over,
}

/// Makes a [`Pending`] that calls `answer` once `future` is ready.
pub(crate) fn pending<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
    answer: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
) -> Pending {
    let work: Work = Box::pin(async move {
        let came_to = future.await;
        Box::new(move |py: Python<'_>| answer(py, came_to)) as Answer
    });
    Pending(Arc::new(Mutex::new(Own::new(Stage::Waits(work, None)))))
}

/// Returns a coroutine that waits for it.
pub(crate) fn settled(py: Python<'_>, pending: Pending) -> PyResult<Bound<'_, PyAny>> {
    static SETTLED: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let settled = SETTLED.import(py, "sluice._aio", "settled")?;
    settled.call1((pending,))
}

/// Polls the future with the waker that was stored for it. Returns whether it has ended.
fn poll_stage(stage: &Mutex<Own<Stage>>) -> bool {
    let mut own = locked(stage);
    let Some(stage) = own.get_mut() else {
        return true;
    };
    let Stage::Waits(work, waker) = stage else {
        return true;
    };
    let waker = waker.clone().unwrap_or_else(|| Waker::noop().clone());
    match work.as_mut().poll(&mut Context::from_waker(&waker)) {
        Poll::Ready(answer) => *stage = Stage::Done(answer),
        Poll::Pending => return false,
    }
    true
}

impl Pending {
    fn replace(&self, next: Stage) -> Option<Stage> {
        let mut own = locked(&self.0);
        own.get_mut().map(|stage| std::mem::replace(stage, next))
    }
}

#[pymethods]
impl Pending {
    /// Blocks this thread until it is there.
    pub(crate) fn wait(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match self.replace(Stage::Over) {
            Some(Stage::Waits(work, _)) => wait(py, work)?(py),
            Some(Stage::Done(answer)) => answer(py),
            Some(Stage::Over) | None => Ok(py.None()),
        }
    }

    /// Lets an event loop wait for it: a future of that loop, or `None` where there is nothing to wait for.
    fn start<'py>(
        &self,
        event_loop: &Bound<'py, PyAny>,
        loop_waker: &Bound<'py, LoopWaker>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let loop_waker = loop_waker.get();
        let (id, waker) = loop_waker.waker();
        if let Some(Stage::Waits(_, place)) = locked(&self.0).get_mut() {
            *place = Some(waker);
        }
        if poll_stage(&self.0) {
            return Ok(None);
        }
        let future = event_loop.call_method0(intern!(event_loop.py(), "create_future"))?;
        let waiting = Waiting::Future(future.clone().unbind(), Arc::downgrade(&self.0));
        locked(&loop_waker.waiting).insert(id, waiting);
        Ok(Some(future))
    }

    /// What it came to.
    fn take(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match self.replace(Stage::Over) {
            Some(Stage::Done(answer)) => answer(py),
            _ => Ok(py.None()),
        }
    }

    /// Gives up what waits, and gives back what came and was not taken.
    fn close(&self) {
        let ended = self.replace(Stage::Over);
        if let Some(Stage::Waits(_, Some(waker))) = &ended {
            // The loop's waker forgets the future of a task that was cancelled.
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
            // One byte is enough for all wakes that come before the loop reads.
            let _ = (&self.pipe.writes).write(&[1]);
        }
    }
}

/// What has to be polled after a wake.
enum Waiting {
    /// A future of asyncio that has to be completed.
    Future(Py<PyAny>, Weak<Mutex<Own<Stage>>>),
    /// A block of `async with`, whose task is cancelled when its slots are lost.
    Block(Weak<Watch>),
}

/// Tells one event loop that futures of the SDK are to be polled.
#[pyclass(frozen, weakref, module = "sluice._sluice")]
pub(crate) struct LoopWaker {
    pipe: Arc<SelfPipe>,
    reads: UnixStream,
    waiting: Mutex<HashMap<u64, Waiting>>,
    /// Results whose tasks have not resumed yet. They may contain slots, and the loop may be closed first.
    ready: Mutex<Vec<Weak<Mutex<Own<Stage>>>>>,
    last: AtomicU64,
}

impl LoopWaker {
    fn waker(&self) -> (u64, Waker) {
        let id = self.last.fetch_add(1, Ordering::Relaxed);
        let pipe = Arc::clone(&self.pipe);
        (id, Waker::from(Arc::new(PipeWaker { pipe, id })))
    }

    /// Makes a waker that completes this future of the loop, which has to be forgotten afterwards.
    pub(crate) fn wakes(&self, future: &Bound<'_, PyAny>) -> (u64, Waker) {
        let (id, waker) = self.waker();
        let waiting = Waiting::Future(future.clone().unbind(), Weak::new());
        locked(&self.waiting).insert(id, waiting);
        (id, waker)
    }

    /// Forgets a future that [`LoopWaker::wakes`] was given.
    pub(crate) fn forget(&self, id: u64) {
        let waiting = locked(&self.waiting).remove(&id);
        drop(waiting);
    }

    /// Watches whether the slots of a block are lost.
    pub(crate) fn watch(&self, py: Python<'_>, watch: &Arc<Watch>) -> PyResult<()> {
        let (id, waker) = self.waker();
        if !watch.begin(py, waker)? {
            let mut waiting = locked(&self.waiting);
            // A block that ends normally sends no wake, so its item is removed when the map is full.
            if waiting.len() == waiting.capacity() {
                waiting.retain(|_, it| !matches!(it, Waiting::Block(it) if it.strong_count() == 0));
                let live = waiting.len();
                waiting.reserve(live);
            }
            waiting.insert(id, Waiting::Block(Arc::downgrade(watch)));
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

    /// For the loop's `add_reader`.
    fn fileno(&self) -> i32 {
        self.reads.as_raw_fd()
    }

    /// The loop has something to read.
    fn __call__(&self, py: Python<'_>) -> PyResult<()> {
        // Reads the byte before it takes the list, so that no wake is missed.
        let _ = (&self.reads).read(&mut [0; 64]);
        let woken = std::mem::take(&mut *locked(&self.pipe.woken));
        for id in woken {
            // Removed from the map while Python runs, because Python may call this function again.
            let Some(waiting) = locked(&self.waiting).remove(&id) else {
                continue;
            };
            let is_ready = match &waiting {
                Waiting::Future(_, stage) => stage.upgrade().is_none_or(|stage| poll_stage(&stage)),
                Waiting::Block(watch) => match watch.upgrade() {
                    Some(watch) => watch.look(py)?,
                    None => true,
                },
            };
            match waiting {
                Waiting::Future(future, stage) if is_ready => {
                    let is_live = |stage: &Weak<_>| stage.strong_count() > 0;
                    push_pruning(&mut locked(&self.ready), stage, is_live);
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
                if let Waiting::Future(future, _) = waiting {
                    visit.call(future)?;
                }
            }
        }
        Ok(())
    }

    /// The loop is closed or unreachable. Its tasks may still be referenced, but can never resume.
    fn __clear__(&self) {
        let waiting = std::mem::take(&mut *locked(&self.waiting));
        let (mut stages, mut watches) = (std::mem::take(&mut *locked(&self.ready)), Vec::new());
        for waiting in waiting.into_values() {
            match waiting {
                Waiting::Future(_, stage) => stages.push(stage),
                Waiting::Block(watch) => watches.push(watch),
            }
        }
        for stage in stages.iter().filter_map(Weak::upgrade) {
            Pending(stage).replace(Stage::Over);
        }
        for watch in watches.iter().filter_map(Weak::upgrade) {
            watch.loop_closed();
        }
    }
}

/// Wakes the task that waits for this future. The future itself gives `None`: a future would keep its result, so the
/// task takes the result from [`Pending`].
fn settle(future: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = future.py();
    if !future.call_method0(intern!(py, "done"))?.is_truthy()? {
        future.call_method1(intern!(py, "set_result"), (py.None(),))?;
    }
    Ok(())
}

//! Cancels the task of an `async with` block when its slots are lost, in the same way as
//! `asyncio.timeout`.
//!
//! The task is referenced weakly, so a task that can never resume is collected, which ends its
//! blocks.
//!
//! Most blocks exit before their event loop runs again, and a task cannot be cancelled before then.
//! So entering a block only queues it, and watching starts in the loop's next iteration. Tested by
//! `tests/test_asyncio.py`.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};

use pyo3::exceptions::asyncio::CancelledError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyWeakrefReference;
use sluice_client::{self as client, Loss};

use crate::fork_local::ForkLocal;
use crate::held::Held;
use crate::loop_waker::{LoopWaker, WatchedBlock};
use crate::site::in_destructor;
use crate::util::{locked, push_pruning};

/// A future that completes when slots are lost.
pub(crate) type LossFuture = Pin<Box<dyn Future<Output = Loss> + Send>>;

/// Watches one block for the loss of its slots.
pub(crate) struct Watch {
    task: Py<PyWeakrefReference>,
    /// The task's address.
    pub(crate) task_id: usize,
    /// The task's number of pending cancellation requests when the block was entered.
    cancelling: u32,
    held: Weak<Held>,
    state: Mutex<WatchState>,
}

enum WatchState {
    Queued,
    Watching(ForkLocal<LossFuture>, Waker),
    /// The slots were lost, and the task was cancelled.
    Lost,
    Finished,
}

/// Blocks that were entered since their event loop last ran.
struct NewBlocks {
    event_loop: Py<PyAny>,
    queued: Mutex<Vec<Weak<Watch>>>,
}

thread_local! {
    /// The new blocks of this thread's event loop, until its next iteration. The loop owns the
    /// list, so they are dropped together.
    static NEW_BLOCKS: RefCell<Weak<NewBlocks>> = const { RefCell::new(Weak::new()) };
}

/// A callback that runs once in the loop's next iteration.
#[pyclass(frozen, module = "sluice._sluice")]
struct Round(Mutex<Option<Arc<NewBlocks>>>);

impl Drop for Round {
    fn drop(&mut self) {
        // The list remains only if the loop was closed before the callback ran.
        let Some(new_blocks) = locked(&self.0).take() else {
            return;
        };

        let queued = std::mem::take(&mut *locked(&new_blocks.queued));
        for watch in queued.iter().filter_map(Weak::upgrade) {
            watch.loop_closed();
        }
    }
}

#[pymethods]
impl Round {
    fn __call__(&self, py: Python<'_>) -> PyResult<()> {
        let Some(new_blocks) = locked(&self.0).take() else {
            return Ok(());
        };

        let queued = std::mem::take(&mut *locked(&new_blocks.queued));
        drop(new_blocks);
        let mut alive = queued.iter().filter_map(Weak::upgrade).peekable();
        if alive.peek().is_none() {
            return Ok(());
        }

        static LOOP_WAKER: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let loop_waker = LOOP_WAKER
            .import(py, "sluice._aio", "loop_waker")?
            .call0()?;
        let loop_waker = loop_waker.cast::<LoopWaker>()?;
        for watch in alive {
            loop_waker.get().watch(py, &watch)?;
        }
        Ok(())
    }
}

/// Returns the event loop that is running on this thread.
pub(crate) fn running_loop(py: Python<'_>) -> PyResult<Option<Bound<'_, PyAny>>> {
    static RUNNING: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    // Unlike the public asyncio functions, this returns `None` instead of raising if there is no
    // loop.
    let running = RUNNING
        .import(py, "asyncio", "_get_running_loop")?
        .call0()?;
    Ok((!running.is_none()).then_some(running))
}

fn task_of<'py>(event_loop: &Bound<'py, PyAny>) -> PyResult<Option<Bound<'py, PyAny>>> {
    static TASK: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let task = TASK.import(event_loop.py(), "asyncio", "current_task")?;
    let task = task.call1((event_loop,))?;
    Ok((!task.is_none()).then_some(task))
}

/// Returns the asyncio task that is running on this thread.
pub(crate) fn current_task(py: Python<'_>) -> PyResult<Option<Bound<'_, PyAny>>> {
    running_loop(py)?.as_ref().map_or(Ok(None), task_of)
}

/// Returns the running task, and the list of blocks for the next iteration of its event loop.
fn new_blocks(py: Python<'_>) -> PyResult<Option<(Bound<'_, PyAny>, Arc<NewBlocks>)>> {
    // The list may belong to a stopped loop, which has no running task.
    if let Some(new_blocks) = NEW_BLOCKS.with_borrow(Weak::upgrade)
        && let Some(task) = task_of(new_blocks.event_loop.bind(py))?
    {
        return Ok(Some((task, new_blocks)));
    }

    let Some(event_loop) = running_loop(py)? else {
        return Ok(None);
    };
    let Some(task) = task_of(&event_loop)? else {
        return Ok(None);
    };

    let new_blocks = Arc::new(NewBlocks {
        event_loop: event_loop.clone().unbind(),
        queued: Mutex::default(),
    });
    let round = Round(Mutex::new(Some(Arc::clone(&new_blocks))));
    event_loop.call_method1(intern!(py, "call_soon"), (Bound::new(py, round)?,))?;
    NEW_BLOCKS.set(Arc::downgrade(&new_blocks));
    Ok(Some((task, new_blocks)))
}

/// Queues a newly entered block to be watched. Returns `None` outside an asyncio task.
pub(crate) fn register(py: Python<'_>, held: &Arc<Held>) -> PyResult<Option<Arc<Watch>>> {
    let Some((task, new_blocks)) = new_blocks(py)? else {
        return Ok(None);
    };

    let watch = Arc::new(Watch {
        cancelling: task.call_method0(intern!(py, "cancelling"))?.extract()?,
        task: PyWeakrefReference::new(&task)?.unbind(),
        task_id: task.as_ptr().addr(),
        held: Arc::downgrade(held),
        state: Mutex::new(WatchState::Queued),
    });

    let is_live = |watch: &Weak<Watch>| watch.strong_count() > 0;
    push_pruning(
        &mut locked(&new_blocks.queued),
        Arc::downgrade(&watch),
        is_live,
    );
    Ok(Some(watch))
}

impl WatchedBlock for Watch {
    /// Releases the slots if the block's task is suspended, because its event loop will never run again. A task that
    /// has finished has handed the block to other code, for example in an exit stack.
    fn loop_closed(&self) {
        in_destructor(|py| {
            let (Some(task), Some(held)) = (self.task.bind(py).upgrade(), self.held.upgrade())
            else {
                return Ok(());
            };

            // A loop that is still open can lose a callback to Ctrl-C, and run again later.
            let is_closed = task.call_method0("get_loop")?.call_method0("is_closed")?;
            if !is_closed.is_truthy()? || task.call_method0("done")?.is_truthy()? {
                return Ok(());
            }

            let cause = "the event loop was closed while the block was suspended; cancel and await its tasks first";
            held.abandon(py, cause)
        });
    }

    fn start(&self, py: Python<'_>, waker: Waker) -> PyResult<bool> {
        let held = self.held.upgrade();
        let Some(loss_future) = held.and_then(|held| held.read(client::Slots::lost)) else {
            return Ok(true);
        };
        *locked(&self.state) = WatchState::Watching(ForkLocal::new(Box::pin(loss_future)), waker);
        self.poll_loss(py)
    }

    fn poll_loss(&self, py: Python<'_>) -> PyResult<bool> {
        let mut state = locked(&self.state);
        let WatchState::Watching(loss_future, waker) = &mut *state else {
            return Ok(true);
        };
        let Some(loss_future) = loss_future.get_mut() else {
            return Ok(true);
        };

        let mut context = Context::from_waker(waker);
        let Poll::Ready(loss) = loss_future.as_mut().poll(&mut context) else {
            return Ok(false);
        };
        *state = WatchState::Lost;
        drop(state);

        let loss = Held::describe_loss(&self.held, &loss);
        let message = format!("the slots of this block were lost: {loss}");
        if let Some(task) = self.task.bind(py).upgrade() {
            task.call_method1(intern!(py, "cancel"), (message,))?;
        }
        Ok(true)
    }
}

impl Watch {
    /// Ends the block with this exception. Returns whether it was caused solely by this watch's
    /// cancellation.
    pub(crate) fn end(&self, py: Python<'_>, error: Option<&Bound<'_, PyAny>>) -> PyResult<bool> {
        let state = std::mem::replace(&mut *locked(&self.state), WatchState::Finished);
        if !matches!(state, WatchState::Lost) {
            return Ok(false);
        }
        let Some(task) = self.task.bind(py).upgrade() else {
            return Ok(false);
        };

        let left: u32 = task.call_method0(intern!(py, "uncancel"))?.extract()?;
        let is_cancelled = error.is_some_and(|error| error.is_instance_of::<CancelledError>());
        Ok(is_cancelled && left <= self.cancelling)
    }
}

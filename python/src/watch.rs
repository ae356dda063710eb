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
use sluice::client::{self, Loss};

use crate::held::Held;
use crate::pending::LoopWaker;
use crate::process::Own;
use crate::site::in_destructor;
use crate::{locked, push_pruning};

type Losing = Pin<Box<dyn Future<Output = Loss> + Send>>;

/// Watches one block for the loss of its slots.
pub(crate) struct Watch {
    task: Py<PyWeakrefReference>,
    /// The task's number of pending cancellation requests when the block was entered.
    cancelling: u32,
    held: Weak<Held>,
    stage: Mutex<Stage>,
}

enum Stage {
    Noted,
    Watches(Own<Losing>, Waker),
    /// The slots were lost, and the task was cancelled.
    Lost,
    Over,
}

/// Blocks that were entered since their event loop last ran.
struct Fresh {
    event_loop: Py<PyAny>,
    noted: Mutex<Vec<Weak<Watch>>>,
}

thread_local! {
    /// The new blocks of this thread's event loop, until its next iteration. The loop owns the
    /// list, so they are dropped together.
    static FRESH: RefCell<Weak<Fresh>> = const { RefCell::new(Weak::new()) };
}

/// A callback that runs once in the loop's next iteration.
#[pyclass(frozen, module = "sluice._sluice")]
struct Round(Mutex<Option<Arc<Fresh>>>);

impl Drop for Round {
    fn drop(&mut self) {
        // The list remains only if the loop was closed before the callback ran.
        let Some(fresh) = locked(&self.0).take() else {
            return;
        };
        let noted = std::mem::take(&mut *locked(&fresh.noted));
        for watch in noted.iter().filter_map(Weak::upgrade) {
            watch.loop_closed();
        }
    }
}

#[pymethods]
impl Round {
    fn __call__(&self, py: Python<'_>) -> PyResult<()> {
        let Some(fresh) = locked(&self.0).take() else {
            return Ok(());
        };
        let noted = std::mem::take(&mut *locked(&fresh.noted));
        drop(fresh);
        let mut alive = noted.iter().filter_map(Weak::upgrade).peekable();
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
fn running_loop(py: Python<'_>) -> PyResult<Option<Bound<'_, PyAny>>> {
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
fn fresh(py: Python<'_>) -> PyResult<Option<(Bound<'_, PyAny>, Arc<Fresh>)>> {
    // In Python 3.11, getting the running loop costs a system call, so do it only once per
    // iteration. The list may belong to a stopped loop, which has no running task.
    if let Some(fresh) = FRESH.with_borrow(Weak::upgrade)
        && let Some(task) = task_of(fresh.event_loop.bind(py))?
    {
        return Ok(Some((task, fresh)));
    }
    let Some(event_loop) = running_loop(py)? else {
        return Ok(None);
    };
    let Some(task) = task_of(&event_loop)? else {
        return Ok(None);
    };
    let fresh = Arc::new(Fresh {
        event_loop: event_loop.clone().unbind(),
        noted: Mutex::default(),
    });
    let round = Round(Mutex::new(Some(Arc::clone(&fresh))));
    event_loop.call_method1(intern!(py, "call_soon"), (Bound::new(py, round)?,))?;
    FRESH.set(Arc::downgrade(&fresh));
    Ok(Some((task, fresh)))
}

/// Queues a newly entered block to be watched. Returns `None` outside an asyncio task.
pub(crate) fn note(py: Python<'_>, held: &Arc<Held>) -> PyResult<Option<Arc<Watch>>> {
    let Some((task, fresh)) = fresh(py)? else {
        return Ok(None);
    };
    let watch = Arc::new(Watch {
        cancelling: task.call_method0(intern!(py, "cancelling"))?.extract()?,
        task: PyWeakrefReference::new(&task)?.unbind(),
        held: Arc::downgrade(held),
        stage: Mutex::new(Stage::Noted),
    });
    let is_live = |watch: &Weak<Watch>| watch.strong_count() > 0;
    push_pruning(&mut locked(&fresh.noted), Arc::downgrade(&watch), is_live);
    Ok(Some(watch))
}

impl Watch {
    /// Releases the slots if the block's task is suspended, because its event loop will never run again. A task that
    /// has finished has handed the block to other code, for example in an exit stack.
    pub(crate) fn loop_closed(&self) {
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

    /// Starts watching the slots. Returns `true` if there is nothing left to watch.
    pub(crate) fn begin(&self, py: Python<'_>, waker: Waker) -> PyResult<bool> {
        let held = self.held.upgrade();
        let Some(losing) = held.and_then(|held| held.read(client::Slots::lost)) else {
            return Ok(true);
        };
        *locked(&self.stage) = Stage::Watches(Own::new(Box::pin(losing)), waker);
        self.look(py)
    }

    /// Cancels the task if the slots are lost. Returns `true` if there is nothing left to watch.
    pub(crate) fn look(&self, py: Python<'_>) -> PyResult<bool> {
        let mut stage = locked(&self.stage);
        let Stage::Watches(losing, waker) = &mut *stage else {
            return Ok(true);
        };
        let Some(losing) = losing.get_mut() else {
            return Ok(true);
        };
        let mut context = Context::from_waker(waker);
        let Poll::Ready(loss) = losing.as_mut().poll(&mut context) else {
            return Ok(false);
        };
        *stage = Stage::Lost;
        drop(stage);
        let why = format!("the slots of this block were lost: {loss}");
        if let Some(task) = self.task.bind(py).upgrade() {
            task.call_method1(intern!(py, "cancel"), (why,))?;
        }
        Ok(true)
    }

    /// Ends the block with this exception. Returns whether it was caused solely by this watch's
    /// cancellation.
    pub(crate) fn end(&self, py: Python<'_>, error: Option<&Bound<'_, PyAny>>) -> PyResult<bool> {
        let stage = std::mem::replace(&mut *locked(&self.stage), Stage::Over);
        if !matches!(stage, Stage::Lost) {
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

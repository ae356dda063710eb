//! One block that can be interrupted: waits for its loss, and raises once in its thread or greenlet.

use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::{Context, Wake, Waker};

use pyo3::prelude::*;
use sluice_client as client;

use super::hazards::Hazards;
use super::landing;
use super::statement::{Body, Statement};
use super::thread::{self, Queue};
use crate::cancel_on_loss::LossFuture;
use crate::fork_local::ForkLocal;
use crate::gevent::current_greenlet;
use crate::held::Held;
use crate::interrupt;
use crate::util::locked;
use crate::wait::is_waiting;

/// An open block, and the thread or greenlet that runs it.
pub(super) struct Target {
    /// Greater than the ID of every enclosing block.
    pub(super) id: u64,
    statement: Statement,
    held: Weak<Held>,
    /// `None` if Python lacks `ctypes`.
    thread: Option<u64>,
    /// The greenlet's address, and its `sluice._gevent.Interruptible`.
    greenlet: Option<(u64, Py<PyAny>)>,
    /// Set after the loss, if the block can be interrupted.
    interruption: OnceLock<Interruption>,
    phase: Mutex<Phase>,
}

/// The exception for a block whose slots are lost.
pub(super) struct Interruption {
    pub(super) class: Py<PyAny>,
    pub(super) loss: String,
    body: Body,
}

enum Phase {
    /// The future only has to stay alive, so that the loss wakes the thread.
    Open {
        _loss: Option<ForkLocal<LossFuture>>,
    },
    Interrupted,
    Ended,
}

/// Passes a target to the thread. It runs on the SDK's threads, so it never owns a Python object.
struct TargetWaker {
    target: Weak<Target>,
    queue: Arc<Queue>,
}

impl Wake for TargetWaker {
    fn wake(self: Arc<Self>) {
        self.queue.push(self.target.clone());
    }
}

impl Target {
    /// Starts waiting for the loss. Returns `None` if the slots have been released.
    pub(super) fn watch(
        py: Python<'_>,
        id: u64,
        statement: Statement,
        held: &Arc<Held>,
    ) -> PyResult<Option<Arc<Self>>> {
        let Some(loss) = held.read(client::Slots::lost) else {
            return Ok(None);
        };
        let target = Arc::new(Self {
            id,
            statement,
            held: Arc::downgrade(held),
            thread: interrupt::thread_ident(py)?,
            greenlet: current_greenlet(py)?,
            interruption: OnceLock::new(),
            phase: Mutex::new(Phase::Open { _loss: None }),
        });

        let waker = Waker::from(Arc::new(TargetWaker {
            target: Arc::downgrade(&target),
            queue: thread::queue(),
        }));
        let mut loss: LossFuture = Box::pin(loss);
        let mut context = Context::from_waker(&waker);
        if loss.as_mut().poll(&mut context).is_ready() {
            waker.wake();
        }

        let _loss = Some(ForkLocal::new(loss));
        *locked(&target.phase) = Phase::Open { _loss };
        Ok(Some(target))
    }

    /// Marks the block as ended. Returns its interruption if that was raised.
    pub(super) fn end(&self, py: Python<'_>) -> Option<&Interruption> {
        let phase = std::mem::replace(&mut *locked(&self.phase), Phase::Ended);
        if !matches!(phase, Phase::Interrupted) {
            return None;
        }

        locked(&thread::queue().unwinding).remove(&self.runner());
        let interruption = self.interruption.get()?;
        landing::stop(py, &interruption.class);
        Some(interruption)
    }

    /// Identifies the greenlet, or else the thread.
    fn runner(&self) -> u64 {
        let greenlet = self.greenlet.as_ref().map(|(address, _)| *address);
        greenlet.or(self.thread).unwrap_or_default()
    }

    /// Returns whether the block is open, has not been interrupted, and has not released its slots.
    pub(super) fn is_open(&self) -> bool {
        matches!(*locked(&self.phase), Phase::Open { .. })
            && self.held.upgrade().is_some_and(|held| !held.is_released())
    }

    /// Creates the interruption if the slots are lost. Returns whether the block must be interrupted.
    pub(super) fn prepare(&self, py: Python<'_>) -> PyResult<bool> {
        if self.interruption.get().is_some() {
            return Ok(true);
        }
        let Some(loss) = self.held.upgrade().and_then(|held| held.loss()) else {
            return Ok(false);
        };
        let Some(body) = self.statement.body(py)?.filter(|body| !body.suspends) else {
            return Ok(false);
        };
        if self.thread.is_none() {
            tracing::warn!(target: "sluice::python", "cannot interrupt a block that lost its slots, because \
                 Python lacks ctypes; the block will raise at its end");
            return Ok(false);
        }

        let class = interrupt::new_class(py)?.unbind();
        let interruption = Interruption { class, loss, body };
        Ok(self.interruption.set(interruption).is_ok())
    }

    /// Marks the block as interrupted if the stack that ends in `innermost` is running its body, and returns the
    /// class that the caller must then raise.
    fn begin_interruption(&self, innermost: Bound<'_, PyAny>) -> PyResult<Option<&Py<PyAny>>> {
        let Some(interruption) = self.interruption.get() else {
            return Ok(None);
        };
        if !self.statement.is_running(&interruption.body, innermost)? || !self.is_open() {
            return Ok(None);
        }

        // A second exception would replace the first, or interrupt its clean-up.
        if !locked(&thread::queue().unwinding).insert(self.runner()) {
            return Ok(None);
        }
        *locked(&self.phase) = Phase::Interrupted;
        Ok(Some(&interruption.class))
    }

    /// Interrupts the block if its thread is running it. `stacks` is the result of `sys._current_frames()`.
    pub(super) fn interrupt_thread(
        &self,
        stacks: &Bound<'_, PyAny>,
        hazards: &Hazards,
    ) -> PyResult<()> {
        let py = stacks.py();
        let Some(thread) = self.thread else {
            return Ok(());
        };
        let Ok(innermost) = stacks.get_item(thread) else {
            return Ok(());
        };
        // Sluice's own `__enter__` raises while it waits, before it holds anything.
        if hazards.contain(&innermost)? && !is_waiting(thread) {
            return Ok(());
        }
        let Some(class) = self.begin_interruption(innermost.clone())? else {
            return Ok(());
        };

        landing::start(class, thread, &innermost)?;
        interrupt::raise_in(py, thread, Some(class))?;
        // An audit hook of that call is bytecode, during which the block can end.
        if matches!(*locked(&self.phase), Phase::Ended) {
            interrupt::raise_in(py, thread, None)?;
            landing::stop(py, class);
        }
        Ok(())
    }

    /// Schedules an attempt in gevent's hub, which alone can throw into a suspended greenlet.
    pub(super) fn interrupt_greenlet(self: &Arc<Self>, py: Python<'_>) -> PyResult<()> {
        let Some((_, greenlet)) = &self.greenlet else {
            return Ok(());
        };
        let attempt = Attempt(Arc::downgrade(self));
        greenlet
            .call_method1(py, "interrupt_soon", (attempt,))
            .map(drop)
    }
}

/// [`Target::begin_interruption`] as a Python callable.
#[pyclass(frozen, module = "sluice._sluice")]
struct Attempt(Weak<Target>);

#[pymethods]
impl Attempt {
    fn __call__(&self, py: Python<'_>, innermost: Bound<'_, PyAny>) -> PyResult<Option<Py<PyAny>>> {
        let Some(target) = self.0.upgrade() else {
            return Ok(None);
        };
        let class = target.begin_interruption(innermost)?;
        Ok(class.map(|class| class.clone_ref(py)))
    }
}

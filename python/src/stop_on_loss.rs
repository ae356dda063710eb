//! Stops the body of a synchronous `with` statement when its slots are lost.
//!
//! | the body | is stopped by |
//! |---|---|
//! | neither yields nor awaits | an exception in its thread or greenlet (`target`) |
//! | awaits | cancelling its task, as for `async with` |
//! | yields | nothing, because an exception that is pending at a `yield` would reach the consumer |
//!
//! The exception never reaches code after the block. The GIL orders the two sides: the `thread`
//! checks that the frame is in the body and raises without releasing the GIL, and [`Block::end`] takes
//! an exception that is still pending before any other bytecode runs. Tested by `tests/test_loss.py`.
//!
//! The exception leaves none of Python's own locks held: `hazards` has the places to avoid, and `landing`
//! makes the thread raise at the place that was checked.
//!
//! The loss wakes a separate thread, so that the I/O thread never takes the GIL. Each block has a
//! separate exception class, so an inner block cannot convert that of an outer one.

mod hazards;
mod landing;
mod statement;
mod target;
mod thread;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use pyo3::prelude::*;

use crate::cancel_on_loss::{self, Watch};
use crate::errors::lost;
use crate::held::Held;
use crate::interrupt;
use crate::util::locked;

use statement::Statement;
use target::Target;
pub(crate) use thread::join;

/// How an open block is stopped.
enum Stop {
    Interrupt(Arc<Target>),
    Cancel(Arc<Watch>, Weak<Held>),
}

/// Locked only with the GIL and never while Python code runs, so it is always unlocked at a fork.
static STOPS: Mutex<BTreeMap<u64, Stop>> = Mutex::new(BTreeMap::new());

/// Returns an ID that no block has.
pub(crate) fn next_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Watches the slots of the block `id`, which `frame` is entering.
pub(crate) fn watch(id: u64, frame: &Bound<'_, PyAny>, held: &Arc<Held>) -> PyResult<()> {
    let py = frame.py();
    let statement = Statement::of(frame)?;
    let stop = if statement.awaits(py)? {
        cancel_on_loss::register(py, held)?.map(|watch| Stop::Cancel(watch, Arc::downgrade(held)))
    } else {
        Target::watch(py, id, statement, held)?.map(Stop::Interrupt)
    };

    let replaced = stop.and_then(|stop| locked(&STOPS).insert(id, stop));
    drop(replaced);
    Ok(())
}

/// The end of one block. Dropping it stops watching the block.
pub(crate) struct Block(u64);

impl Block {
    pub(crate) fn new() -> Self {
        Self(next_id())
    }

    /// Returns the ID for [`watch`].
    pub(crate) fn id(&self) -> u64 {
        self.0
    }

    /// Ends the block, which raised `error` or `None`, and calls `release`. Raises `SlotsLost` in place of
    /// the exception that stopped the block.
    ///
    /// No bytecode may run between the end of the body and this call.
    pub(crate) fn end<T>(
        &self,
        error: &Bound<'_, PyAny>,
        release: impl FnOnce() -> PyResult<T>,
    ) -> PyResult<T> {
        let stop = locked(&STOPS).remove(&self.0);
        match stop {
            None => release(),
            Some(Stop::Interrupt(target)) => end_interruptible(&target, error, release),
            Some(Stop::Cancel(watch, held)) => end_cancellable(&watch, &held, error, release),
        }
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        let stop = locked(&STOPS).remove(&self.0);
        if let Some(Stop::Interrupt(target)) = stop {
            Python::try_attach(|py| target.end(py).map(drop));
        }
    }
}

fn end_interruptible<T>(
    target: &Target,
    error: &Bound<'_, PyAny>,
    release: impl FnOnce() -> PyResult<T>,
) -> PyResult<T> {
    let py = error.py();
    let Some(interruption) = target.end(py) else {
        return release();
    };

    let is_ours = |error: &Bound<'_, PyAny>| error.get_type().is(&interruption.class);
    let unrelated = interrupt::take_pending(py)
        .into_iter()
        .find(|pending| !is_ours(pending.value(py).as_any()));
    let released = release();
    if let Some(unrelated) = unrelated {
        return Err(unrelated);
    }

    let released = released?;
    if is_ours(error) {
        return Err(stopped(&interruption.loss, error));
    }
    Ok(released)
}

fn end_cancellable<T>(
    watch: &Watch,
    held: &Weak<Held>,
    error: &Bound<'_, PyAny>,
    release: impl FnOnce() -> PyResult<T>,
) -> PyResult<T> {
    let loss = held.upgrade().and_then(|held| held.loss());
    let released = release();
    let is_our_cancel = watch.end(error.py(), Some(error))?;

    let released = released?;
    if is_our_cancel {
        let loss = loss.as_deref().unwrap_or("they have since been released");
        return Err(stopped(loss, error));
    }
    Ok(released)
}

/// Returns the `SlotsLost` of a block that `cause` has stopped.
fn stopped(loss: &str, cause: &Bound<'_, PyAny>) -> PyErr {
    let error = lost(cause.py(), loss);
    error.set_cause(cause.py(), Some(PyErr::from_value(cause.clone())));
    error
}

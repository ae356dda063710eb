//! Watches each open block for the loss of its slots, and hands a lost block to `sluice._lost_blocks`.
//!
//! | the body | is stopped by |
//! |---|---|
//! | neither yields nor awaits | an exception in its thread or greenlet (`sluice._interrupt`) |
//! | awaits | cancelling its task (`cancel_on_loss`) |
//! | yields, except in a `@contextmanager` function | nothing, because its consumer does the work |
//!
//! Whatever its kind, a block that stays open is logged. Tested by `tests/test_loss*.py`.

mod block;
mod thread;

use std::cell::OnceCell;
use std::sync::Arc;
use std::task::{Context, Waker};

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use sluice_client as client;

use crate::cancel_on_loss::{LossFuture, running_loop};
use crate::gevent::current_greenlet;
use crate::held::Held;
use crate::site::Site;

pub(crate) use block::{Block, Statement};
pub(crate) use thread::join;

/// The Python module that reads stacks.
const FRAMES: &str = "sluice._frames";
/// `inspect.CO_GENERATOR | inspect.CO_COROUTINE`.
const CAN_SUSPEND: u32 = 0x20 | 0x80;

/// How a synchronous `with` statement is stopped.
pub(crate) enum Stop {
    Interrupt(Statement),
    CancelTask,
}

/// Returns the frame of the block that `frame` is entering, and how to stop that block.
pub(crate) fn statement_of(frame: Bound<'_, PyAny>) -> PyResult<(Bound<'_, PyAny>, Stop)> {
    static STATEMENT_OF: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let py = frame.py();

    let code = frame.getattr(intern!(py, "f_code"))?;
    let flags: u32 = code.getattr(intern!(py, "co_flags"))?.extract()?;
    let (frame, awaits): (Bound<'_, PyAny>, bool) = if flags & CAN_SUSPEND == 0 {
        (frame, false)
    } else {
        let statement_of = STATEMENT_OF.import(py, FRAMES, "statement_of")?;
        statement_of.call1((frame,))?.extract()?
    };
    if awaits {
        return Ok((frame, Stop::CancelTask));
    }

    let statement = Statement {
        frame: frame.as_ptr().addr(),
        code: frame.getattr(intern!(py, "f_code"))?.unbind(),
        entered_at: frame.getattr(intern!(py, "f_lasti"))?.extract()?,
        event_loop: running_loop(py)?.map(|event_loop| event_loop.as_ptr().addr()),
    };
    Ok((frame, Stop::Interrupt(statement)))
}

/// Watches the slots of a block that the caller is entering, until the result is dropped. Returns `None` if they have
/// been released.
pub(crate) fn watch(
    py: Python<'_>,
    held: &Arc<Held>,
    statement: Option<Statement>,
) -> PyResult<Option<Arc<Block>>> {
    let Some(loss) = held.read(client::Slots::lost) else {
        return Ok(None);
    };
    let site = Site::of_application(py);
    let block = Block::new(
        held,
        site,
        thread_key(py)?,
        current_greenlet(py)?,
        statement,
    );

    let waker = Waker::from(thread::waker(&block));
    let mut loss: LossFuture = Box::pin(loss);
    let mut context = Context::from_waker(&waker);
    if loss.as_mut().poll(&mut context).is_ready() {
        waker.wake();
    }
    block.retain(loss);
    Ok(Some(block))
}

/// Returns the key of this thread in `sys._current_frames()`.
fn thread_key(py: Python<'_>) -> PyResult<u64> {
    thread_local! {
        static KEY: OnceCell<u64> = const { OnceCell::new() };
    }
    if let Some(key) = KEY.with(|key| key.get().copied()) {
        return Ok(key);
    }

    let found = py.import(FRAMES)?.call_method0("thread_key")?.extract()?;
    Ok(KEY.with(|key| *key.get_or_init(|| found)))
}

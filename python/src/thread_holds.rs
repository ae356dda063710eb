//! Tracks the slots that each thread holds from `acquire()` or `aacquire()` rather than a `with`
//! block, for self-deadlock detection.
//!
//! Tested by `tests/test_nested.py` and `tests/test_blocked_loop.py`.

use std::sync::{Arc, Mutex, Weak};
use std::thread::ThreadId;

use pyo3::prelude::*;
use pyo3::types::PyWeakrefReference;
use sluice_client::Token;

use crate::cancel_on_loss::{current_task, running_loop};
use crate::held::Held;
use crate::slots::Slots;
use crate::util::{locked, push_pruning};
use crate::wait::{os_thread, this_thread};

#[derive(Clone)]
struct ThreadHold {
    held: Weak<Held>,
    call: Call,
}

/// The call that acquired the slots.
#[derive(Clone)]
enum Call {
    /// A synchronous call on this thread or greenlet, possibly from an asyncio task.
    Blocking {
        thread: u64,
        task: Option<Arc<Py<PyWeakrefReference>>>,
    },
    /// `aacquire()`, from a task on this thread.
    Awaited(ThreadId),
}

/// The grants that the current thread holds outside `with` statements.
#[derive(Default)]
pub(crate) struct Holds {
    /// The grants that the caller could have released.
    pub(crate) by_caller: Vec<Token>,
    /// The grants whose release needs the event loop to run.
    pub(crate) by_tasks: Vec<Token>,
}

/// Never locked while Python code runs, so it is always unlocked at a fork.
static THREAD_HOLDS: Mutex<Vec<ThreadHold>> = Mutex::new(Vec::new());

/// Records slots that the current thread has acquired with a synchronous call.
pub(crate) fn record(py: Python<'_>, slots: &Slots) -> PyResult<()> {
    let thread = this_thread(py)?;
    let task = match current_task(py)? {
        Some(task) => Some(Arc::new(PyWeakrefReference::new(&task)?.unbind())),
        None => None,
    };
    push(slots, Call::Blocking { thread, task });
    Ok(())
}

/// Records slots that the current task has acquired with `aacquire()`.
pub(crate) fn record_awaited(slots: &Slots) {
    push(slots, Call::Awaited(os_thread()));
}

fn push(slots: &Slots, call: Call) {
    let held = Arc::downgrade(slots.held());
    let is_live = |hold: &ThreadHold| hold.held.strong_count() > 0;
    push_pruning(
        &mut locked(&THREAD_HOLDS),
        ThreadHold { held, call },
        is_live,
    );
}

/// Returns the grants that the current thread has acquired and still holds.
pub(crate) fn of_this_thread(py: Python<'_>) -> PyResult<Holds> {
    let this = this_thread(py)?;
    let is_ours = |hold: &&ThreadHold| match hold.call {
        Call::Blocking { thread, .. } => thread == this,
        Call::Awaited(thread) => thread == os_thread(),
    };
    let ours: Vec<ThreadHold> = locked(&THREAD_HOLDS)
        .iter()
        .filter(is_ours)
        .cloned()
        .collect();

    let mut holds = Holds::default();
    for ThreadHold { held, call } in ours {
        let Some(tokens) = held.upgrade().map(|held| held.valid_tokens()) else {
            continue;
        };
        let is_by_task = match call {
            Call::Blocking { task: None, .. } => false,
            Call::Blocking {
                task: Some(task), ..
            } => is_suspended_sibling(task.bind(py))?,
            Call::Awaited(_) => true,
        };
        if is_by_task {
            holds.by_tasks.extend(tokens);
        } else {
            holds.by_caller.extend(tokens);
        }
    }
    Ok(holds)
}

/// Returns the slots that any thread or task has acquired, and whether that was with `aacquire()`.
pub(crate) fn all() -> Vec<(Arc<Held>, bool)> {
    let upgraded =
        |hold: &ThreadHold| Some((hold.held.upgrade()?, matches!(hold.call, Call::Awaited(_))));
    locked(&THREAD_HOLDS).iter().filter_map(upgraded).collect()
}

/// Returns whether this is another unfinished task of the running event loop. A notebook's
/// previous cell is not.
fn is_suspended_sibling(task: &Bound<'_, PyWeakrefReference>) -> PyResult<bool> {
    let py = task.py();
    let (Some(task), Some(event_loop)) = (task.upgrade(), running_loop(py)?) else {
        return Ok(false);
    };
    let is_current = current_task(py)?.is_some_and(|current| current.is(&task));
    let is_done = task.call_method0("done")?.is_truthy()?;
    Ok(!is_current && !is_done && task.call_method0("get_loop")?.is(&event_loop))
}

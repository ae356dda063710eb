//! Tracks the slots that each thread holds from `acquire()` rather than a `with` block, for
//! self-deadlock warnings.
//!
//! Tested by `tests/test_nested.py`.

use std::sync::{Arc, Mutex, Weak};

use pyo3::prelude::*;
use sluice_client::{self as client, LeaseState, Token};

use crate::held::Held;
use crate::slots::Slots;
use crate::util::{locked, push_pruning};
use crate::wait::this_thread;

struct ThreadHold {
    held: Weak<Held>,
    thread: u64,
}

/// Never locked while Python code runs, so it is always unlocked at a fork.
static THREAD_HOLDS: Mutex<Vec<ThreadHold>> = Mutex::new(Vec::new());

/// Records slots that the current thread has acquired.
pub(crate) fn record(py: Python<'_>, slots: &Slots) -> PyResult<()> {
    let held = Arc::downgrade(slots.held());
    let thread = this_thread(py)?;
    let is_live = |hold: &ThreadHold| hold.held.strong_count() > 0;
    push_pruning(
        &mut locked(&THREAD_HOLDS),
        ThreadHold { held, thread },
        is_live,
    );
    Ok(())
}

/// Returns the tokens of the slots that the current thread has acquired and still holds.
pub(crate) fn by_this_thread(py: Python<'_>) -> PyResult<Vec<Token>> {
    let thread = this_thread(py)?;
    let acquired = locked(&THREAD_HOLDS);
    let ours = acquired.iter().filter(|hold| hold.thread == thread);
    let tokens = ours.filter_map(|hold| {
        let valid =
            |slots: &client::Slots| (slots.state() != LeaseState::Lost).then(|| slots.tokens());
        hold.held.upgrade()?.read(valid)?
    });
    Ok(tokens.flatten().collect())
}

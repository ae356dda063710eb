//! Tracks the slots that each thread holds from `acquire()` rather than a `with` block, for
//! self-deadlock warnings.
//!
//! Tested by `tests/test_nested.py`.

use std::sync::{Arc, Mutex, Weak};

use pyo3::prelude::*;
use sluice::client::{self, Belief, Token};

use crate::held::Held;
use crate::slots::Slots;
use crate::wait::this_thread;
use crate::{locked, push_pruning};

struct Acquired {
    held: Weak<Held>,
    thread: u64,
}

/// Never locked while Python code runs, so it is always unlocked at a fork.
static ACQUIRED: Mutex<Vec<Acquired>> = Mutex::new(Vec::new());

/// Records slots that the current thread has acquired.
pub(crate) fn note(py: Python<'_>, slots: &Slots) -> PyResult<()> {
    let (held, thread) = (Arc::downgrade(slots.held()), this_thread(py)?);
    let is_live = |it: &Acquired| it.held.strong_count() > 0;
    push_pruning(&mut locked(&ACQUIRED), Acquired { held, thread }, is_live);
    Ok(())
}

/// Returns the tokens of the slots that the current thread has acquired and still holds.
pub(crate) fn by_this_thread(py: Python<'_>) -> PyResult<Vec<Token>> {
    let thread = this_thread(py)?;
    let acquired = locked(&ACQUIRED);
    let ours = acquired.iter().filter(|it| it.thread == thread);
    let tokens = ours.filter_map(|it| {
        let valid = |slots: &client::Slots| (slots.state() != Belief::Lost).then(|| slots.tokens());
        it.held.upgrade()?.read(valid)?
    });
    Ok(tokens.flatten().collect())
}

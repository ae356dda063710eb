//! The state of an operation in progress, shared by its `Pending` object and the event loop that
//! polls it.

use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use pyo3::prelude::*;

use crate::fork_local::ForkLocal;
use crate::util::locked;

/// Converts the output of a future to a Python object.
pub(crate) type PyResultFn = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;
/// A type-erased SDK future, whose output builds the Python result.
pub(crate) type Work = Pin<Box<dyn Future<Output = PyResultFn> + Send>>;

pub(crate) enum PendingState {
    Running(Work, Option<Waker>),
    Done(PyResultFn),
    Finished,
}

/// Polls the future with its stored waker. Returns whether it has finished.
pub(crate) fn poll_state(state: &Mutex<ForkLocal<PendingState>>) -> bool {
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

/// Replaces the state and returns the previous one, or `None` in a forked child.
pub(crate) fn replace_state(
    state: &Mutex<ForkLocal<PendingState>>,
    next: PendingState,
) -> Option<PendingState> {
    let mut local = locked(state);
    local.get_mut().map(|state| std::mem::replace(state, next))
}

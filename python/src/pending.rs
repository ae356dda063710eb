//! The `Pending` class: an SDK future that a thread can block on or an asyncio task can await.
//!
//! The event loop polls the future itself; see [`crate::loop_waker`]. Tested by
//! `tests/test_asyncio.py`.

use std::sync::{Arc, Mutex};

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

use crate::fork_local::ForkLocal;
use crate::loop_waker::LoopWaker;
use crate::pending_state::{PendingState, PyResultFn, Work, poll_state, replace_state};
use crate::util::locked;
use crate::wait::wait;

/// An operation in progress, which a thread or an event loop can wait for.
#[pyclass(frozen, generic, module = "sluice._sluice")]
pub(crate) struct Pending(Arc<Mutex<ForkLocal<PendingState>>>);

/// Creates a [`Pending`] that converts the output of `future` with `convert`.
pub(crate) fn pending<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
    convert: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
) -> Pending {
    let work: Work = Box::pin(async move {
        let output = future.await;
        Box::new(move |py: Python<'_>| convert(py, output)) as PyResultFn
    });
    Pending(Arc::new(Mutex::new(ForkLocal::new(PendingState::Running(
        work, None,
    )))))
}

/// Returns a coroutine that awaits `pending`.
pub(crate) fn settled(py: Python<'_>, pending: Pending) -> PyResult<Bound<'_, PyAny>> {
    static SETTLED: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let settled = SETTLED.import(py, "sluice._aio", "settled")?;
    settled.call1((pending,))
}

#[pymethods]
impl Pending {
    /// Blocks this thread until the result is ready.
    pub(crate) fn wait(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match replace_state(&self.0, PendingState::Finished) {
            Some(PendingState::Running(work, _)) => wait(py, work)?(py),
            Some(PendingState::Done(convert)) => convert(py),
            Some(PendingState::Finished) | None => Ok(py.None()),
        }
    }

    /// Registers with an event loop. Returns a future to await, or `None` if the operation has
    /// already finished.
    fn start<'py>(
        &self,
        event_loop: &Bound<'py, PyAny>,
        loop_waker: &Bound<'py, LoopWaker>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let loop_waker = loop_waker.get();
        let (id, waker) = loop_waker.waker();
        if let Some(PendingState::Running(_, slot)) = locked(&self.0).get_mut() {
            *slot = Some(waker);
        }
        if poll_state(&self.0) {
            return Ok(None);
        }

        let future = event_loop.call_method0(intern!(event_loop.py(), "create_future"))?;
        loop_waker.register(id, &future, Arc::downgrade(&self.0));
        Ok(Some(future))
    }

    /// Takes the result.
    fn take(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match replace_state(&self.0, PendingState::Finished) {
            Some(PendingState::Done(convert)) => convert(py),
            _ => Ok(py.None()),
        }
    }

    /// Cancels the operation, or releases its result if that was never taken.
    fn close(&self) {
        let ended = replace_state(&self.0, PendingState::Finished);
        if let Some(PendingState::Running(_, Some(waker))) = &ended {
            // Wake the loop so that it drops the future of the cancelled task.
            waker.wake_by_ref();
        }
    }
}

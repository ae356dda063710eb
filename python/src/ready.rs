//! Awaitables that are already resolved, and so never yield to the event loop.

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

/// An awaitable that is its own iterator and finishes immediately.
#[pyclass(frozen, module = "sluice._sluice")]
pub(crate) struct Done;

#[pymethods]
impl Done {
    fn __await__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__(&self) -> Option<()> {
        None
    }
}

/// Returns an awaitable that resolves to `None`.
pub(crate) fn done(py: Python<'_>) -> PyResult<Py<Done>> {
    static DONE: PyOnceLock<Py<Done>> = PyOnceLock::new();
    Ok(DONE
        .get_or_try_init(py, || Py::new(py, Done))?
        .clone_ref(py))
}

/// Returns an awaitable that resolves to `value`. It is a coroutine, because returning from one is
/// much faster than raising `StopIteration` from an iterator.
pub(crate) fn resolved<'py, T>(py: Python<'py>, value: T) -> PyResult<Bound<'py, PyAny>>
where
    (T,): pyo3::call::PyCallArgs<'py>,
{
    static RESOLVED: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    RESOLVED
        .import(py, "sluice._aio", "resolved")?
        .call1((value,))
}

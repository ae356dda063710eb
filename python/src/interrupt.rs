//! Asynchronous exceptions: raises an exception in another thread, at its next bytecode boundary.
//!
//! No bytecode runs between the call of [`raise_in`] and its return, so the caller keeps the GIL.
//! Tested by `tests/test_loss.py`.

use std::cell::OnceCell;

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

/// The Python half of this module.
pub(crate) const MODULE: &str = "sluice._interrupt";

/// Bounds [`take_pending`], in case every call of a Python function fails, as at the recursion limit.
const PENDING_MAX: usize = 8;

/// Returns the interpreter's identifier for this thread, or `None` if Python lacks `ctypes`.
pub(crate) fn thread_ident(py: Python<'_>) -> PyResult<Option<u64>> {
    thread_local! {
        static IDENT: OnceCell<Option<u64>> = const { OnceCell::new() };
    }
    if let Some(ident) = IDENT.with(|ident| ident.get().copied()) {
        return Ok(ident);
    }

    let found: Option<u64> = py.import(MODULE)?.call_method0("thread_ident")?.extract()?;
    Ok(IDENT.with(|ident| *ident.get_or_init(|| found)))
}

/// Returns a new subclass of `BlockInterrupted`.
pub(crate) fn new_class(py: Python<'_>) -> PyResult<Bound<'_, PyAny>> {
    py.import(MODULE)?.call_method0("new_class")
}

/// Returns `sluice._interrupt.set_async_exc`. The first call releases the GIL.
pub(crate) fn set_async_exc(py: Python<'_>) -> PyResult<&Bound<'_, PyAny>> {
    static SET: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    SET.import(py, MODULE, "set_async_exc")
}

/// Makes `class` the pending exception of a thread. `None` clears that exception.
pub(crate) fn raise_in(py: Python<'_>, thread: u64, class: Option<&Py<PyAny>>) -> PyResult<()> {
    let address = class.map(|class| class.as_ptr().addr());
    set_async_exc(py)?.call1((thread, address)).map(drop)
}

/// Raises an exception that is pending in this thread. Python does so only while a Python function is running.
pub(crate) fn raise_pending(py: Python<'_>) -> PyResult<()> {
    static RAISE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    RAISE
        .import(py, MODULE, "raise_async_exceptions")?
        .call0()
        .map(drop)
}

/// Returns all exceptions that were pending in this thread, including those of signal handlers.
///
/// Clearing the exception instead could discard another library's, such as Prefect's timeout.
pub(crate) fn take_pending(py: Python<'_>) -> Vec<PyErr> {
    std::iter::from_fn(|| raise_pending(py).err())
        .take(PENDING_MAX)
        .collect()
}

/// Makes a block's interruption pending again, after it reached code that cannot propagate it.
/// Returns any other error unchanged.
pub(crate) fn postpone(py: Python<'_>, error: PyErr) -> PyResult<()> {
    static BASE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let base = BASE.import(py, MODULE, "BlockInterrupted")?;
    match thread_ident(py)? {
        Some(thread) if error.is_instance(py, base) => {
            raise_in(py, thread, Some(&error.get_type(py).into_any().unbind()))
        }
        _ => Err(error),
    }
}

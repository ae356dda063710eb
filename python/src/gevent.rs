//! gevent support: blocks one greenlet on an SDK future while the other greenlets of its thread
//! keep running.
//!
//! gevent moves a greenlet's stack to the heap while another greenlet runs, so a future that the
//! SDK's threads point into must not live on the stack. [`wait`] therefore accepts only `Unpin`
//! futures.
//!
//! Tested by `tests/test_gevent.py`.

use std::pin::Pin;
use std::task::{Context, Poll};

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyDict;

use crate::exception::exception;
use crate::fork_local::ForkLocal;
use crate::loop_waker::LoopWaker;

/// Calls a function of `sluice._gevent`. Returns `None` if it does, or if gevent is not imported.
fn call<'py>(py: Python<'py>, function: &str) -> PyResult<Option<Bound<'py, PyAny>>> {
    static MODULES: PyOnceLock<Py<PyDict>> = PyOnceLock::new();
    let modules = MODULES.import(py, "sys", "modules")?;
    // Check without importing gevent, because most applications do not use it.
    if !modules.contains(intern!(py, "gevent.monkey"))? {
        return Ok(None);
    }

    let result = py.import("sluice._gevent")?.call_method0(function)?;
    Ok((!result.is_none()).then_some(result))
}

/// Returns this thread's `sluice._gevent.GeventWaker`, or `None` if gevent is not in use.
pub(crate) fn gevent_waker(py: Python<'_>) -> PyResult<Option<Bound<'_, PyAny>>> {
    call(py, "gevent_waker")
}

/// Returns a `sluice._gevent.Interruptible` for this greenlet, or `None` if gevent is not in use.
pub(crate) fn current_greenlet(py: Python<'_>) -> PyResult<Option<Py<PyAny>>> {
    Ok(call(py, "current_greenlet")?.map(Bound::unbind))
}

/// Blocks this greenlet until the future is ready. An exception raised in the greenlet, such as
/// `gevent.Timeout`, drops the future and so cancels the request.
pub(crate) fn wait<F>(gevent_waker: &Bound<'_, PyAny>, future: F) -> PyResult<F::Output>
where
    F: Future + Send + Unpin,
    F::Output: Send,
{
    let py = gevent_waker.py();
    let loop_waker = gevent_waker
        .getattr(intern!(py, "loop_waker"))?
        .cast_into::<LoopWaker>()?;

    // A forked child inherits copies of all greenlets.
    let mut future = ForkLocal::new(future);
    loop {
        let Some(future) = future.get_mut() else {
            let message = "this greenlet was waiting in the parent process and cannot continue in a forked child";
            return Err(exception(py, "ClientClosed", message));
        };

        let waiter = gevent_waker.call_method0(intern!(py, "create_waiter"))?;
        let (id, waker) = loop_waker.get().waker_for(&waiter);
        let polled = py.detach(|| Pin::new(future).poll(&mut Context::from_waker(&waker)));
        let waited = match polled {
            Poll::Ready(done) => {
                loop_waker.get().forget(id);
                return Ok(done);
            }
            Poll::Pending => gevent_waker.call_method1(intern!(py, "wait"), (waiter,)),
        };
        loop_waker.get().forget(id);
        waited?;
    }
}

//! Blocks one greenlet of gevent until a future of the SDK is ready, while the others of its thread run.
//!
//! gevent copies the stack of a greenlet away while another one runs. So a future must not be on the stack here: the
//! SDK's threads may have pointers into it. [`wait`] only takes futures that can be moved, which have none.
//!
//! Tested by `tests/test_gevent.py`.

use std::pin::Pin;
use std::task::{Context, Poll};

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyDict;

use crate::errors::exception;
use crate::pending::LoopWaker;
use crate::process::Own;

/// Where the greenlets of this thread wait: `sluice._gevent.Hall`. `None` if the program does not use gevent.
pub(crate) fn hall(py: Python<'_>) -> PyResult<Option<Bound<'_, PyAny>>> {
    static MODULES: PyOnceLock<Py<PyDict>> = PyOnceLock::new();
    let modules = MODULES.import(py, "sys", "modules")?;
    // Never imported here, because most programs do without it.
    if !modules.contains(intern!(py, "gevent.monkey"))? {
        return Ok(None);
    }
    let hall = py.import("sluice._gevent")?.call_method0("hall")?;
    Ok((!hall.is_none()).then_some(hall))
}

/// Blocks this greenlet until the future is ready. An exception that is raised in the greenlet, as by `gevent.Timeout`,
/// drops the future, which gives the request up.
pub(crate) fn wait<F>(hall: &Bound<'_, PyAny>, future: F) -> PyResult<F::Output>
where
    F: Future + Send + Unpin,
    F::Output: Send,
{
    let py = hall.py();
    let loop_waker = hall
        .getattr(intern!(py, "loop_waker"))?
        .cast_into::<LoopWaker>()?;
    // A forked child has copies of all greenlets.
    let mut future = Own::new(future);
    loop {
        let Some(future) = future.get_mut() else {
            let why = "this greenlet is a copy of one that waits in the parent of this process";
            return Err(exception(py, "ClientClosed", why));
        };
        let turn = hall.call_method0(intern!(py, "turn"))?;
        let (id, waker) = loop_waker.get().wakes(&turn);
        let polled = py.detach(|| Pin::new(future).poll(&mut Context::from_waker(&waker)));
        let waited = match polled {
            Poll::Ready(done) => {
                loop_waker.get().forget(id);
                return Ok(done);
            }
            Poll::Pending => hall.call_method1(intern!(py, "wait"), (turn,)),
        };
        loop_waker.get().forget(id);
        waited?;
    }
}

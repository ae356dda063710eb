//! A `with` statement in one frame, and whether a stack is running its body.

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

use crate::site::{ASYNC_GENERATOR, caller_of, is_in_any};

/// The Python module that reads bytecode.
pub(super) const BYTECODE: &str = "sluice._bytecode";
/// `inspect.CO_COROUTINE`.
const COROUTINE: u32 = 0x80;
/// Packages that run an event loop. An exception would reach the loop or an arbitrary task, and leave the others running.
const EVENT_LOOPS: [&str; 5] = ["asyncio", "nest_asyncio", "trio", "twisted", "uvloop"];
/// The methods that run a uvloop, which has no Python frames.
const UVLOOP_METHODS: [&str; 2] = ["run_until_complete", "run_forever"];

/// A call of `__enter__`. Holds no frame, so it keeps no local variables alive.
pub(super) struct Statement {
    /// The address of the frame.
    frame: usize,
    code: Py<PyAny>,
    /// The offset of the call in the bytecode.
    entered_at: i32,
}

/// The fields of `sluice._bytecode.Body`.
#[derive(FromPyObject)]
pub(super) struct Body {
    ranges: Vec<(i32, i32)>,
    pub(super) suspends: bool,
}

impl Statement {
    /// Returns the statement that `frame` is entering.
    pub(super) fn of(frame: &Bound<'_, PyAny>) -> PyResult<Self> {
        Ok(Self {
            frame: frame.as_ptr().addr(),
            code: code(frame)?.unbind(),
            entered_at: offset(frame)?,
        })
    }

    /// Returns the body, or `None` if `__enter__` was called directly. Runs Python code.
    pub(super) fn body(&self, py: Python<'_>) -> PyResult<Option<Body>> {
        static BODY_OF: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        BODY_OF
            .import(py, BYTECODE, "body_of")?
            .call1((&self.code, self.entered_at))?
            .extract()
    }

    /// Returns whether the statement is in a coroutine, and its body awaits.
    pub(super) fn awaits(&self, py: Python<'_>) -> PyResult<bool> {
        let is_in_coroutine = flags(self.code.bind(py))? & COROUTINE != 0;
        Ok(is_in_coroutine && self.body(py)?.is_some_and(|body| body.suspends))
    }

    /// Returns whether the stack that ends in `innermost` is in the body, with no event loop or finalizer inside it.
    /// Runs no bytecode.
    pub(super) fn is_running(&self, body: &Body, innermost: Bound<'_, PyAny>) -> PyResult<bool> {
        for frame in std::iter::successors(Some(innermost), caller_of) {
            let code = code(&frame)?;
            if may_run_uvloop(&code)? {
                return Ok(false);
            }

            if frame.as_ptr().addr() == self.frame && code.is(&self.code) {
                let offset = offset(&frame)?;
                let contains = |&(start, end): &(i32, i32)| (start..end).contains(&offset);
                return Ok(body.ranges.iter().any(contains));
            }

            let is_task = flags(&code)? & (COROUTINE | ASYNC_GENERATOR) != 0;
            let is_event_loop = is_task || is_in_any(&frame, &EVENT_LOOPS).unwrap_or(false);
            if is_event_loop || is_finalizer(&frame)? {
                return Ok(false);
            }
        }
        Ok(false)
    }
}

/// Returns whether Python would report an exception that leaves this frame, and continue.
fn is_finalizer(frame: &Bound<'_, PyAny>) -> PyResult<bool> {
    let is_destructor = code(frame)?.getattr("co_name")?.eq("__del__")?;
    Ok(is_destructor || is_in_any(frame, &["weakref"]).unwrap_or(false))
}

/// Returns `sys.modules`. The first call releases the GIL.
pub(super) fn modules(py: Python<'_>) -> PyResult<&Bound<'_, PyAny>> {
    static MODULES: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    MODULES.import(py, "sys", "modules")
}

fn may_run_uvloop(code: &Bound<'_, PyAny>) -> PyResult<bool> {
    if !modules(code.py())?.contains("uvloop")? {
        return Ok(false);
    }

    let names = code.getattr("co_names")?;
    let [first, second] = UVLOOP_METHODS;
    Ok(names.contains(first)? || names.contains(second)?)
}

pub(super) fn code<'py>(frame: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    frame.getattr("f_code")
}

pub(super) fn offset(frame: &Bound<'_, PyAny>) -> PyResult<i32> {
    frame.getattr("f_lasti")?.extract()
}

fn flags(code: &Bound<'_, PyAny>) -> PyResult<u32> {
    code.getattr("co_flags")?.extract()
}

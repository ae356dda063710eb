//! Finds the application's call site, so that warnings point there rather than into this package.
//!
//! The search only reads frame attributes. No bytecode runs, so no signal handler can interrupt it.
//! Tested by `tests/test_collection.py` and `tests/test_options.py`.

use std::ffi::CString;

use pyo3::exceptions::PyRuntimeWarning;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyString};

/// Packages whose frames are skipped in the search for the application's line.
const SKIPPED: [&str; 2] = ["sluice", "contextlib"];
/// `inspect.CO_ASYNC_GENERATOR`.
const ASYNC_GENERATOR: u32 = 0x200;

/// A line of Python code. Holds no frame, so it keeps no local variables alive.
pub(crate) struct Site {
    code: Py<PyAny>,
    line: i32,
}

/// Returns the frame of the Python code that made this call. There is none if gevent runs the call as a greenlet.
pub(crate) fn frame(py: Python<'_>) -> Option<Bound<'_, PyAny>> {
    static FRAME: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    FRAME.import(py, "sys", "_getframe").ok()?.call0().ok()
}

/// Returns the frame that called `frame`.
pub(crate) fn caller_of<'py>(frame: &Bound<'py, PyAny>) -> Option<Bound<'py, PyAny>> {
    let caller = frame.getattr(intern!(frame.py(), "f_back")).ok()?;
    (!caller.is_none()).then_some(caller)
}

/// Returns the frame's code object.
pub(crate) fn code_of<'py>(frame: &Bound<'py, PyAny>) -> Option<Bound<'py, PyAny>> {
    frame.getattr(intern!(frame.py(), "f_code")).ok()
}

/// Returns the line that the frame is running.
pub(crate) fn line_of(frame: &Bound<'_, PyAny>) -> Option<i32> {
    frame
        .getattr(intern!(frame.py(), "f_lineno"))
        .ok()?
        .extract()
        .ok()
}

/// Returns whether the frame runs code of `contextlib`.
pub(crate) fn is_in_contextlib(frame: &Bound<'_, PyAny>) -> bool {
    is_in_any(frame, &["contextlib"]).unwrap_or(false)
}

/// Returns whether the frame runs code of one of these packages.
fn is_in_any(frame: &Bound<'_, PyAny>, packages: &[&str]) -> PyResult<bool> {
    let globals = frame.getattr(intern!(frame.py(), "f_globals"))?;
    let module: Bound<'_, PyString> = globals
        .get_item(intern!(frame.py(), "__name__"))?
        .cast_into()?;
    let package = module.to_str()?.split('.').next();
    Ok(package.is_some_and(|package| packages.contains(&package)))
}

/// Returns the application's innermost frame and its `stacklevel`.
fn application_frame(py: Python<'_>) -> Option<(Bound<'_, PyAny>, i32)> {
    let mut frame = frame(py)?;
    let mut level = 1;
    while is_in_any(&frame, &SKIPPED).unwrap_or(false)
        && let Some(caller) = caller_of(&frame)
    {
        frame = caller;
        level += 1;
    }
    Some((frame, level))
}

/// Emits a `RuntimeWarning` at the application's line. Fails if a warning filter turns it into an error.
#[pyfunction(name = "_warn")]
pub(crate) fn warn(py: Python<'_>, message: &str) -> PyResult<()> {
    let level = application_frame(py).map_or(1, |(_, level)| level);
    let category = py.get_type::<PyRuntimeWarning>();
    PyErr::warn(py, &category, &CString::new(message)?, level)
}

impl Site {
    /// Returns the line that `frame` is running.
    pub(crate) fn of(frame: &Bound<'_, PyAny>) -> Option<Self> {
        Some(Self {
            code: code_of(frame)?.unbind(),
            line: line_of(frame)?,
        })
    }

    /// Returns the application's line that led to this call.
    pub(crate) fn of_application(py: Python<'_>) -> Option<Self> {
        Self::of(&application_frame(py)?.0)
    }

    /// Returns the line number.
    pub(crate) fn line(&self) -> i32 {
        self.line
    }

    /// Returns the file and the line, as in `app.py:7`.
    pub(crate) fn describe(&self, py: Python<'_>) -> PyResult<String> {
        let file = self.code.bind(py).getattr("co_filename")?;
        Ok(format!("{file}:{}", self.line))
    }

    /// Returns whether the line is in an asynchronous generator.
    pub(crate) fn is_in_async_generator(&self, py: Python<'_>) -> bool {
        self.code
            .getattr(py, intern!(py, "co_flags"))
            .and_then(|flags| flags.extract::<u32>(py))
            .is_ok_and(|flags| flags & ASYNC_GENERATOR != 0)
    }

    /// Emits a `RuntimeWarning` at this line, which has already finished running.
    pub(crate) fn warn(&self, py: Python<'_>, message: &str) -> PyResult<()> {
        // The registry that `warnings` uses to suppress duplicates. Its keys lack the file name, so
        // the message includes it.
        static DISPLAYED: PyOnceLock<Py<PyDict>> = PyOnceLock::new();
        let displayed = DISPLAYED.get_or_init(py, || PyDict::new(py).unbind());

        let file = self.code.bind(py).getattr("co_filename")?.to_string();
        let message = format!("{message} (acquired at {})", self.describe(py)?);
        PyErr::warn_explicit(
            py,
            &py.get_type::<PyRuntimeWarning>(),
            &CString::new(message)?,
            &CString::new(file)?,
            self.line,
            None,
            Some(displayed.bind(py).as_any()),
        )
    }
}

/// Runs Python code from a destructor. An exception that is propagating is preserved, and a new one is reported through
/// `sys.unraisablehook`, as for `__del__`.
pub(crate) fn in_destructor(work: impl FnOnce(Python<'_>) -> PyResult<()>) {
    Python::try_attach(|py| {
        let propagating = PyErr::take(py);
        if let Err(error) = work(py) {
            error.write_unraisable(py, None);
        }
        if let Some(error) = propagating {
            error.restore(py);
        }
    });
}

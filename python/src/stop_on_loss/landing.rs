//! Raises an interruption where its thread was inspected. Tested by `tests/test_loss.py` and
//! `tests/test_loss_and_locks.py`.
//!
//! A thread that was preempted raises only at its next check for exceptions, which can be the start of an `__exit__`,
//! or a jump that no handler covers. So `sys.monitoring` reports the instructions of its innermost function until the
//! exception has been raised.

use std::sync::{Arc, Mutex, OnceLock};

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

use super::statement::{BYTECODE, code};
use crate::interrupt::{self, MODULE};
use crate::site;
use crate::util::locked;

/// An exception that has been sent to a thread, and may not have been raised yet.
struct Landing {
    class: Py<PyAny>,
    thread: u64,
    code: Py<PyAny>,
    /// Set when the exception has been taken from the thread.
    place: OnceLock<Place>,
}

/// Where to raise an exception. Another greenlet, or a recursive call, can reach the same offsets in another frame.
struct Place {
    frame: Py<PyAny>,
    offsets: Vec<i32>,
}

/// Locked only with the GIL and never while Python code runs, so it is always unlocked at a fork.
static LANDINGS: Mutex<Vec<Arc<Landing>>> = Mutex::new(Vec::new());
/// The result of `sluice._interrupt.monitor`.
static MONITOR: PyOnceLock<Option<Monitor>> = PyOnceLock::new();

/// The fields of `sluice._interrupt.Monitor`.
#[derive(FromPyObject)]
struct Monitor {
    set_events: Py<PyAny>,
    instruction: u32,
}

/// Registers with `sys.monitoring`, once. Runs Python code.
pub(super) fn prepare(py: Python<'_>) -> PyResult<()> {
    let register = || {
        let callback = wrap_pyfunction!(before_instruction, py)?;
        let monitor = py.import(MODULE)?.call_method1("monitor", (callback,))?;
        monitor.extract()
    };
    MONITOR.get_or_try_init(py, register).map(drop)
}

/// Follows the function of `frame`, the innermost of a thread in which `class` is about to be raised. Runs no bytecode.
pub(super) fn start(class: &Py<PyAny>, thread: u64, frame: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = frame.py();
    let Some(Some(monitor)) = MONITOR.get(py) else {
        return Ok(());
    };

    let code = code(frame)?.unbind();
    monitor.set_events.call1(py, (&code, monitor.instruction))?;
    locked(&LANDINGS).push(Arc::new(Landing {
        class: class.clone_ref(py),
        thread,
        code,
        place: OnceLock::new(),
    }));
    Ok(())
}

/// Stops following the function in which `class` was to be raised, if there is one.
pub(super) fn stop(py: Python<'_>, class: &Py<PyAny>) {
    let mut landings = locked(&LANDINGS);
    let Some(index) = landings.iter().position(|landing| landing.class.is(class)) else {
        return;
    };
    let stopped = landings.remove(index);
    let is_shared = landings.iter().any(|other| other.code.is(&stopped.code));
    drop(landings);

    if !is_shared
        && let Some(Some(monitor)) = MONITOR.get(py)
        && let Err(error) = monitor.set_events.call1(py, (&stopped.code, 0))
    {
        error.write_unraisable(py, None);
    }
}

/// Runs in every thread. It is native, because a Python function would raise the exception at its own start.
#[pyfunction]
fn before_instruction(code: &Bound<'_, PyAny>, offset: i32) -> PyResult<()> {
    let py = code.py();
    let thread = interrupt::thread_ident(py)?;
    let is_here = |landing: &&Arc<Landing>| Some(landing.thread) == thread && landing.code.is(code);
    let here: Vec<_> = locked(&LANDINGS).iter().filter(is_here).cloned().collect();
    here.iter().try_for_each(|landing| landing.step(py, offset))
}

impl Landing {
    /// Raises the exception if this instruction is the place for it.
    fn step(&self, py: Python<'_>, offset: i32) -> PyResult<()> {
        if self.place.get().is_none() {
            self.take(py, offset)?;
        }

        let is_due = self.place.get().is_some_and(|place| {
            let is_its_frame = |frame: Bound<'_, PyAny>| frame.is(&place.frame);
            place.offsets.contains(&offset) && site::frame(py).is_some_and(is_its_frame)
        });
        if !is_due {
            return Ok(());
        }
        stop(py, &self.class);
        Err(PyErr::from_value(self.class.bind(py).call0()?))
    }

    /// Takes the exception from the thread, if it is still pending and this instruction decides where to raise it.
    fn take(&self, py: Python<'_>, offset: i32) -> PyResult<()> {
        let pending = match interrupt::raise_pending(py) {
            Err(error) if error.get_type(py).is(&self.class) => error,
            Err(unrelated) => return Err(unrelated),
            Ok(()) => {
                stop(py, &self.class);
                return Ok(());
            }
        };

        let landings = py.import(BYTECODE)?.getattr("landings")?;
        let offsets: Vec<i32> = landings.call1((&self.code, offset))?.extract()?;
        match site::frame(py).map(Bound::unbind) {
            Some(frame) if !offsets.is_empty() => {
                self.place.get_or_init(|| Place { frame, offsets });
                Ok(())
            }
            _ => interrupt::postpone(py, pending),
        }
    }
}

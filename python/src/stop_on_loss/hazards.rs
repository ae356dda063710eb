//! The places where an exception would leave one of Python's own locks held, or a waiter asleep, and so deadlock other
//! threads. A thread is interrupted after it has left them. Tested by `tests/test_loss_and_locks.py`.
//!
//! `landing` makes a thread raise where it has lost the GIL: at its current instruction, or when the native call there
//! returns.

use pyo3::prelude::*;

use super::statement::{BYTECODE, code, offset};
use crate::site::{caller_of, module_of};

/// Modules that update shared state in several steps, with no handler for an exception in between.
const MODULES: [&str; 10] = [
    "_frozen_importlib",
    "_weakrefset",
    "concurrent.futures._base",
    "concurrent.futures.process",
    "concurrent.futures.thread",
    "importlib._bootstrap",
    "multiprocessing.synchronize",
    "queue",
    "threading",
    "weakref",
];
/// The functions of `logging` that lock for their caller. The rest stays interruptible, because a loop that logs
/// releases the GIL only there.
const LOGGING_LOCKS: [&str; 2] = ["Handler.acquire", "Handler.release"];
/// The size of an instruction in the bytecode.
const INSTRUCTION_BYTES: i32 = 2;

/// The facts about this interpreter that identify a hazard. The fields of `sluice._bytecode.Hazards`.
#[derive(FromPyObject)]
pub(super) struct Hazards {
    waits: Vec<(Py<PyAny>, i32, i32)>,
    before_enter: u8,
}

impl Hazards {
    /// Runs Python code.
    pub(super) fn find(py: Python<'_>) -> PyResult<Self> {
        py.import(BYTECODE)?.call_method0("hazards")?.extract()
    }

    /// Returns whether a thread's innermost frame is at a hazard. Runs no bytecode.
    pub(super) fn contain(&self, frame: &Bound<'_, PyAny>) -> PyResult<bool> {
        if self.is_entering_with(frame)? {
            return Ok(true);
        }

        // Code that `exec` runs need not have a module.
        let Ok(module) = module_of(frame) else {
            return Ok(false);
        };
        match module.to_str()? {
            "logging" => Ok(LOGGING_LOCKS.contains(&function_of(frame)?.as_str())),
            module if MODULES.contains(&module) => {
                Ok(!self.is_waiting(frame)? || is_starting_thread(frame)?)
            }
            _ => Ok(false),
        }
    }

    /// Returns whether the frame is in a wait that survives an exception. The step after a long wait must not start.
    fn is_waiting(&self, frame: &Bound<'_, PyAny>) -> PyResult<bool> {
        if function_of(frame)? == "Thread.join" {
            return Ok(true);
        }
        let (code, offset) = (code(frame)?, offset(frame)?);
        let mut waits = self.waits.iter();
        Ok(waits.any(|(wait, start, end)| code.is(wait) && (*start..*end).contains(&offset)))
    }

    /// Returns whether a `with` statement is calling `__enter__`, and would not call `__exit__` for an exception now.
    fn is_entering_with(&self, frame: &Bound<'_, PyAny>) -> PyResult<bool> {
        let previous = offset(frame)? - INSTRUCTION_BYTES;
        let bytecode = code(frame)?.getattr("co_code")?;
        Ok(previous >= 0 && bytecode.get_item(previous)?.eq(self.before_enter)?)
    }
}

/// Returns whether a wait is that of `Thread.start`, after which a pool still has to record its new thread.
fn is_starting_thread(wait: &Bound<'_, PyAny>) -> PyResult<bool> {
    // `Event.wait` is between the two.
    match caller_of(wait).as_ref().and_then(caller_of) {
        Some(caller) => Ok(function_of(&caller)? == "Thread.start"),
        None => Ok(false),
    }
}

fn function_of(frame: &Bound<'_, PyAny>) -> PyResult<String> {
    let name = code(frame)?.getattr("co_qualname")?;
    name.extract()
}

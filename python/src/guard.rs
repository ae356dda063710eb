//! A signal-safe `__exit__` for context managers that are written in Python. Tested by `tests/test_prefect.py`.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::slots::Slots;
use crate::stop_on_loss::{self, Block};

/// Base class whose `__exit__` calls `_exit`, and then `_abort` if that raised.
///
/// A pending signal handler runs at the first instruction of `_exit`, where no `try` statement can catch its exception.
#[pyclass(frozen, subclass, module = "sluice._sluice")]
pub(crate) struct Guard(Block);

#[pymethods]
impl Guard {
    #[new]
    #[pyo3(signature = (*_arguments))]
    fn new(_arguments: &Bound<'_, PyTuple>) -> Self {
        Self(Block::new())
    }

    /// Stops the `with` statement that `frame` is entering when the slots are lost. Does nothing unless the context
    /// manager has entered the slots, and so raises for their loss.
    fn _stop_on_loss(&self, slots: &Bound<'_, Slots>, frame: &Bound<'_, PyAny>) -> PyResult<()> {
        if !slots.get().is_entered() {
            return Ok(());
        }
        stop_on_loss::watch(self.0.id(), frame, slots.get().held())
    }

    #[pyo3(signature = (*arguments))]
    fn __exit__<'py>(
        slf: &Bound<'py, Self>,
        arguments: &Bound<'py, PyTuple>,
    ) -> PyResult<Bound<'py, PyAny>> {
        slf.get().0.end(&arguments.get_item(1)?, || {
            let exited = slf.call_method1(intern!(slf.py(), "_exit"), arguments);
            if exited.is_err() {
                slf.call_method0(intern!(slf.py(), "_abort"))?;
            }
            exited
        })
    }
}

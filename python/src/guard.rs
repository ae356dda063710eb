//! A signal-safe `__exit__` for context managers that are written in Python. Tested by `tests/test_prefect.py`.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

/// Base class whose `__exit__` calls `_exit`, and then `_abort` if that raised.
///
/// A pending signal handler runs at the first instruction of `_exit`, where no `try` statement can catch its exception.
#[pyclass(frozen, subclass, module = "sluice._sluice")]
pub(crate) struct Guard;

#[pymethods]
impl Guard {
    #[new]
    #[pyo3(signature = (*_arguments))]
    fn new(_arguments: &Bound<'_, PyTuple>) -> Self {
        Self
    }

    #[pyo3(signature = (*arguments))]
    fn __exit__<'py>(
        slf: &Bound<'py, Self>,
        arguments: &Bound<'py, PyTuple>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let exited = slf.call_method1(intern!(slf.py(), "_exit"), arguments);
        if exited.is_err() {
            slf.call_method0(intern!(slf.py(), "_abort"))?;
        }
        exited
    }
}

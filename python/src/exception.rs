//! Creates Python exceptions. The classes in `sluice._errors` also subclass the matching built-in
//! exceptions.
//!
//! The classes are defined in Python because the stable ABI does not allow multiple inheritance
//! from Rust.

use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyDict;

/// Creates an exception of the named class in `sluice._errors`.
pub(crate) fn exception(py: Python<'_>, class: &str, message: impl Into<String>) -> PyErr {
    build_exception(py, class, message.into(), None).unwrap_or_else(|error| error)
}

/// Like [`exception`], but also sets attributes on the exception.
pub(crate) fn build_exception(
    py: Python<'_>,
    class: &str,
    message: String,
    attributes: Option<&Bound<'_, PyDict>>,
) -> PyResult<PyErr> {
    let class = py.import("sluice._errors")?.getattr(class)?;
    Ok(PyErr::from_value(class.call((message,), attributes)?))
}

/// Creates a `ValueError` for an invalid argument.
pub(crate) fn invalid(why: impl ToString) -> PyErr {
    PyValueError::new_err(why.to_string())
}

/// Adds the name of the option to a `TypeError` from converting its value.
pub(crate) fn of_option(py: Python<'_>, name: &str, error: PyErr) -> PyErr {
    if error.is_instance_of::<PyTypeError>(py) {
        PyTypeError::new_err(format!("invalid {name}: {}", error.value(py)))
    } else {
        error
    }
}

//! Converts SDK errors to the exceptions in `sluice._errors`, which also subclass the matching
//! built-in exceptions.
//!
//! The classes are defined in Python because the stable ABI does not allow multiple inheritance
//! from Rust.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};
use sluice::client::{
    AcquireError, ConnectError, Explanation, LockError, Loss, NameError, ReleaseError,
    TryAcquireError,
};
use sluice::ledger::Reason;

use crate::limit_status::to_py_limit;
use crate::request_args::ErrorContext;

/// Creates an exception of the named class in `sluice._errors`.
pub(crate) fn exception(py: Python<'_>, class: &str, message: impl Into<String>) -> PyErr {
    build_exception(py, class, message.into(), None).unwrap_or_else(|error| error)
}

fn build_exception(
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

/// Converts an acquisition error for which no request details are available.
pub(crate) fn acquire_error(py: Python<'_>, error: TryAcquireError) -> PyErr {
    not_granted(py, error, ErrorContext::default(), None)
}

/// Like [`acquire_error`], but adds the request's details and obstacles as attributes.
pub(crate) fn not_granted(
    py: Python<'_>,
    error: TryAcquireError,
    context: ErrorContext,
    explanation: Option<&Explanation>,
) -> PyErr {
    let (class, request, waited) = match &error {
        TryAcquireError::Full { request, .. } => ("NotFree", request.as_str(), None),
        TryAcquireError::Acquire(error) => match error {
            AcquireError::Timeout {
                request, waited, ..
            } => ("AcquireTimeout", request.as_str(), Some(*waited)),
            AcquireError::Missing { request, .. } => ("LimitMissing", request.as_str(), None),
            AcquireError::Denied { request, .. } => ("Denied", request.as_str(), None),
            AcquireError::Invalid(_) => ("Denied", "", None),
            AcquireError::IdConflict { .. } => ("IdConflict", "", None),
            AcquireError::Forbidden(_) => ("Forbidden", "", None),
            AcquireError::Closed => ("ClientClosed", "", None),
            // The binding uses no cancellation token and never blocks on the SDK's I/O thread.
            _ => ("Unavailable", "", None),
        },
        _ => ("AcquireError", "", None),
    };
    let message = describe(&error, &context);
    let build = || -> PyResult<PyErr> {
        let obstacles = explanation.map(Explanation::obstacles).unwrap_or_default();
        let limits = obstacles.limits.into_iter().filter(|it| it.found.is_some());
        let limits: Vec<_> = limits
            .map(|it| to_py_limit(py, it))
            .collect::<PyResult<_>>()?;
        let attributes = PyDict::new(py);
        attributes.set_item("request", request)?;
        attributes.set_item("keys", PyTuple::new(py, &context.keys)?)?;
        attributes.set_item("waited", waited.unwrap_or_default().as_secs_f64())?;
        attributes.set_item("limits", PyTuple::new(py, limits)?)?;
        attributes.set_item("ahead", obstacles.ahead)?;
        build_exception(py, class, message, Some(&attributes))
    };
    build().unwrap_or_else(|error| error)
}

/// Formats an acquisition error, with advice for Python callers.
fn describe(error: &TryAcquireError, context: &ErrorContext) -> String {
    match error {
        TryAcquireError::Full { .. } => format!("{error}; try again later, or wait for it"),
        TryAcquireError::Acquire(error) => match error {
            AcquireError::Timeout {
                request, detail, ..
            } if context.zero_timeout => {
                format!("{request} is not free: {detail}{}", advice(error))
            }
            AcquireError::Missing { .. } => replace_pod_advice(error.to_string()),
            _ => format!("{error}{}", advice(error)),
        },
        _ => error.to_string(),
    }
}

/// Returns the advice to append to an error's message, which may be empty.
fn advice(error: &AcquireError) -> &'static str {
    match error {
        AcquireError::Timeout { .. } => "; allow more time with timeout=, or try again later",
        AcquireError::Forbidden(_) if error.is_unauthenticated() => {
            "; the credentials are invalid or have expired: log in again"
        }
        AcquireError::Forbidden(_) => "; this user needs the sluice-claimer role in that namespace",
        AcquireError::Closed => "; create a new client",
        AcquireError::Denied { reason, .. } => match Reason::parse(reason) {
            Reason::NoDecay => "; to hold slots, use concurrency()",
            Reason::WorkerUnknown => {
                "; use worker(), or include a worker in the key, such as \"gpu:worker-1\""
            }
            _ => "",
        },
        _ => "",
    }
}

/// Replaces the controller's advice for a missing limit, which uses pod annotation syntax, with
/// its Python equivalent.
///
/// This is for display only. A message without that advice, such as one that suggests a similar
/// name or reports a missing namespace, is returned unchanged.
fn replace_pod_advice(message: String) -> String {
    match message.split_once("; create it") {
        Some((cause, _)) => {
            format!("{cause}; create it, or run without it by passing if_missing=\"ignore\"")
        }
        None => message,
    }
}

/// Creates a `SlotsLost` exception.
pub(crate) fn lost(py: Python<'_>, loss: &Loss) -> PyErr {
    let why = format!(
        "the slots were lost: {loss}; another holder may have them, so stop the work that needs them"
    );
    exception(py, "SlotsLost", why)
}

/// Converts an error from looking up slot names.
pub(crate) fn no_name(py: Python<'_>, error: &NameError) -> PyErr {
    match error {
        NameError::Lost(loss) => lost(py, loss),
        NameError::Several { .. } => invalid(error),
        _ => exception(py, "NoSlotName", error.to_string()),
    }
}

/// Converts a release error.
pub(crate) fn not_released(py: Python<'_>, error: &ReleaseError) -> PyErr {
    match error {
        ReleaseError::Lost { loss, .. } => lost(py, loss),
        error => exception(py, "ReleaseFailed", error.to_string()),
    }
}

/// Converts a connection error.
pub(crate) fn not_connected(py: Python<'_>, error: &ConnectError) -> PyErr {
    let hint = "without a cluster, use `with sluice.embedded({...}):`";
    exception(py, "Unavailable", format!("{error}; {hint}"))
}

/// Converts a lock manager error.
pub(crate) fn lock_error(py: Python<'_>, error: LockError) -> PyErr {
    match error {
        LockError::Acquire { key, error } => {
            let keys = vec![key];
            let context = ErrorContext {
                keys,
                ..ErrorContext::default()
            };
            not_granted(py, error.into(), context, None)
        }
        LockError::NotHolder { .. } => exception(py, "LockNotHeld", error.to_string()),
        error => exception(py, "Unavailable", error.to_string()),
    }
}

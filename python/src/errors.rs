//! Converts SDK errors to the exceptions in `sluice._errors`.

use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};
use sluice_api::Rate;
use sluice_client::{
    AcquireError, Advice, ConnectError, Explanation, KubeconfigError, LockError, NameError,
    ReleaseError, TryAcquireError,
};

use crate::exception::{build_exception, exception, invalid};
use crate::limit_status::to_py_limit;

/// The controller's reason for a request that is larger than its limit.
const EXCEEDS_LIMIT: &str = "ExceedsLimit";

/// The details of a request that its exceptions include.
#[derive(Default)]
pub(crate) struct ErrorContext {
    /// The requested limits and locks.
    pub(crate) keys: Vec<String>,
    pub(crate) timeout: Option<Duration>,
    /// Whether the request polls instead of waiting in the queue.
    pub(crate) has_retries: bool,
    /// Whether it is the request of a `sluice.Lock`: one lock and no slots.
    pub(crate) is_lock: bool,
    pub(crate) creates_locks: bool,
    /// Whether the client has no credentials because its login has failed.
    pub(crate) has_login_failed: bool,
    /// The rate string that defines a requested limit, if the request exceeds its burst.
    pub(crate) exceeded_rate: Option<Rate>,
}

/// Converts an acquisition error for which no request details are available.
pub(crate) fn acquire_error(py: Python<'_>, error: AcquireError, has_login_failed: bool) -> PyErr {
    let context = ErrorContext {
        has_login_failed,
        ..ErrorContext::default()
    };
    not_granted(py, error.into(), context, None)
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
            _ if context.has_login_failed => ("LoginFailed", "", None),
            // The binding uses no cancellation token and never blocks on the SDK's I/O thread.
            _ => ("Unavailable", "", None),
        },
        _ => ("AcquireError", "", None),
    };

    let problem = problem(&error, &context);
    let is_undecided = explanation.is_some_and(Explanation::is_undecided);
    // More time does not help while no controller is running.
    let advice = if is_undecided {
        None
    } else {
        advice(&error, &context)
    };

    let build = || -> PyResult<PyErr> {
        let obstacles = explanation.map(Explanation::obstacles).unwrap_or_default();
        let limits: Vec<_> = obstacles
            .limits
            .into_iter()
            .filter(|limit| limit.found.is_some())
            .map(|limit| to_py_limit(py, limit))
            .collect::<PyResult<_>>()?;

        let attributes = PyDict::new(py);
        attributes.set_item("request", request)?;
        attributes.set_item("keys", PyTuple::new(py, &context.keys)?)?;
        attributes.set_item("waited", waited.unwrap_or_default().as_secs_f64())?;
        attributes.set_item("limits", PyTuple::new(py, limits)?)?;
        attributes.set_item("ahead", obstacles.ahead)?;
        attributes.set_item("_advice", advice)?;
        attributes.set_item("_is_undecided", is_undecided)?;
        build_exception(py, class, problem, Some(&attributes))
    };
    build().unwrap_or_else(|error| error)
}

/// Formats an acquisition error without advice.
fn problem(error: &TryAcquireError, context: &ErrorContext) -> String {
    match error {
        TryAcquireError::Acquire(AcquireError::Timeout {
            request, detail, ..
        }) if context.timeout == Some(Duration::ZERO) => {
            TryAcquireError::full(request.clone(), detail.clone()).to_string()
        }
        TryAcquireError::Acquire(error @ AcquireError::Denied { reason, .. })
            if reason == EXCEEDS_LIMIT
                && let Some(rate) = context.exceeded_rate =>
        {
            format!("{}. {}", error.problem(), larger_burst(rate))
        }
        TryAcquireError::Acquire(error) => error.problem(),
        _ => error.to_string(),
    }
}

/// Explains how to get a larger burst than a rate string defines.
fn larger_burst(rate: Rate) -> String {
    let (slots, per) = (rate.slots(), rate.period().as_secs_f64());
    format!(
        "A rate string sets the burst too. To choose it, define a new limit with a Rate: \
         Rate({slots}, per={per}) has a burst of {slots} in addition to its refill"
    )
}

/// Returns the key of the fix in `sluice._errors.ADVICE`, if one is known.
fn advice(error: &TryAcquireError, context: &ErrorContext) -> Option<&'static str> {
    let TryAcquireError::Acquire(error) = error else {
        return Some("not_free");
    };

    let has_time_left = match error {
        AcquireError::Timeout { waited, .. } => {
            context.timeout.is_none_or(|timeout| *waited < timeout)
        }
        _ => false,
    };

    Some(match error.advice()? {
        Advice::WaitLonger if context.has_retries && has_time_left => "retries",
        Advice::WaitLonger => "timeout",
        Advice::CreateOrIgnore if context.creates_locks => "missing_limit",
        Advice::CreateOrIgnore if context.is_lock => "missing_lock",
        Advice::CreateOrIgnore => "missing",
        Advice::RequestAsLimit => "is_limit",
        Advice::RequestAsLock => "is_lock",
        Advice::HoldSlots => "no_decay",
        Advice::NameWorker => "worker",
        Advice::UnbindPod => "pod",
        Advice::NewClient => "closed",
        _ => return None,
    })
}

/// Creates a `SlotsLost` exception.
pub(crate) fn lost(py: Python<'_>, loss: impl std::fmt::Display) -> PyErr {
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
    let hint = match error {
        ConnectError::Credentials(_) => {
            return acquire_error(py, AcquireError::Unavailable(error.to_string()), true);
        }
        ConnectError::NoThread(_) => return exception(py, "Unavailable", error.to_string()),
        ConnectError::NoConfiguration(_)
        | ConnectError::Kubeconfig(
            KubeconfigError::Missing(_) | KubeconfigError::NoContext { .. },
        ) => "; without a cluster, use `with sluice.embedded({...}):`",
        _ => "",
    };

    let unavailable = exception(py, "Unavailable", format!("{error}{hint}"));
    // No retry corrects a configuration.
    let marked = unavailable.value(py).setattr("retryable", false);
    marked.err().unwrap_or(unavailable)
}

/// Converts a lock manager error.
pub(crate) fn lock_error(py: Python<'_>, error: LockError, has_login_failed: bool) -> PyErr {
    match error {
        LockError::Acquire { key, error, .. } => {
            let keys = vec![key];
            let context = ErrorContext {
                keys,
                has_login_failed,
                ..ErrorContext::default()
            };
            not_granted(py, error.into(), context, None)
        }
        LockError::NotHolder { .. } => exception(py, "LockNotHeld", error.to_string()),
        LockError::StillHeld { .. } => exception(py, "ReleaseFailed", error.to_string()),
        error => exception(py, "Unavailable", error.to_string()),
    }
}

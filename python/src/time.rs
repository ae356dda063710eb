//! Parses durations from Python: seconds, a `timedelta`, or a string as in the CLI. Tested by `tests/test_options.py`.

use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::PyString;
use sluice_api::claim::MAX_CLAIM_SECONDS;
use sluice_api::duration::parse_timeout;
use sluice_api::key::quoted;

use crate::exception::invalid;
use crate::site::warn;

/// The longest timeout or hold time that a claim can have: one year.
pub(crate) const LONGEST: Duration = Duration::from_secs(MAX_CLAIM_SECONDS as u64);

/// Converts the option `name` to seconds: a number, a `timedelta` or a string such as `1h30m`.
pub(crate) fn seconds(name: &str, value: &Bound<'_, PyAny>) -> PyResult<f64> {
    if let Ok(text) = value.cast::<PyString>() {
        let text = text.to_str()?;
        return parse_timeout(text)
            .map(|time| time.as_secs_f64())
            .map_err(|why| invalid(format!("invalid {name} {}: {why}", quoted(text))));
    }

    value.extract().or_else(|error| {
        value
            .call_method0("total_seconds")
            .map_err(|_| error)?
            .extract()
    })
}

/// Converts the seconds of the option `name`. Returns `None` for more than [`LONGEST`], such as `math.inf`.
pub(crate) fn bounded(name: &str, seconds: f64) -> PyResult<Option<Duration>> {
    if seconds > LONGEST.as_secs_f64() {
        return Ok(None);
    }

    Duration::try_from_secs_f64(seconds).map(Some).map_err(|_| {
        invalid(format!(
            "invalid {name} {seconds}: expected 0 or more seconds"
        ))
    })
}

/// Parses an option for which a very long time means no limit.
pub(crate) fn limit(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Option<Duration>> {
    bounded(name, seconds(name, value)?)
}

/// Parses `max_hold`.
pub(crate) fn max_hold(value: &Bound<'_, PyAny>) -> PyResult<Option<Duration>> {
    limit("max_hold", value)?
        .map(|time| round_up(value.py(), "max_hold", time))
        .transpose()
}

/// Parses `lease`.
pub(crate) fn lease(value: &Bound<'_, PyAny>) -> PyResult<Duration> {
    let time = limit("lease", value)?.ok_or_else(|| {
        invalid(format!(
            "invalid lease {value}: a lease must expire, and is renewed automatically; use a value such as 60"
        ))
    })?;
    round_up(value.py(), "lease", time)
}

/// Rounds the time up with a warning, because claims store whole seconds.
fn round_up(py: Python<'_>, name: &str, time: Duration) -> PyResult<Duration> {
    if time.subsec_nanos() > 0 {
        let requested = time.as_secs_f64();
        let used = time.as_secs() + 1;
        let message = format!("{name}={requested} is rounded up to {used} s; pass whole seconds");
        warn(py, &message)?;
        return Ok(Duration::from_secs(used));
    }
    Ok(time)
}

//! Converts limit and lock snapshots to `sluice._limits.Limit`, for `look` and exceptions.

use pyo3::prelude::*;
use pyo3::types::PyTuple;
use sluice_api::key::QualifiedKey;
use sluice_client::store::LimitStatus;
use sluice_client::{Client, OnDemandLock};

use crate::exception::exception;

/// Returns the status of the limit with this key, or else of the lock with this key or name.
pub(crate) async fn find(client: &Client, key: &str) -> LimitStatus {
    let lock = async |key: &str| client.look_locks(key).await.pop().unwrap_or_default();
    if let Some(key) = key.strip_prefix("lock/") {
        return lock(key).await;
    }
    let limit = client.look(key).await.pop().unwrap_or_default();
    // As the key of a limit, a hashed name is invalid or in a namespace that may be unreadable.
    let may_be_name = OnDemandLock::new(key).hashed_key().is_some();
    if limit.found.is_some() || !(limit.missing || may_be_name) {
        return limit;
    }
    let lock = lock(key).await;
    if limit.missing || lock.found.is_some() {
        lock
    } else {
        limit
    }
}

/// Returns the `Limit` for a status, or Python's `None` if the limit does not exist.
pub(crate) fn to_py_limit(py: Python<'_>, status: LimitStatus) -> PyResult<Py<PyAny>> {
    let key = status.key().to_owned();
    let Some(found) = status.found else {
        if status.missing {
            return Ok(py.None());
        }
        if let Err(why) = QualifiedKey::check(&key) {
            let why = format!("{}: {why}", status.what);
            return Err(exception(py, "Denied", why));
        }
        let why = format!(
            "failed to read {}: permission denied, or the server is not responding",
            status.what
        );
        return Err(exception(py, "Unavailable", why));
    };
    let holders = found.holders.iter().map(|held_by| match &held_by.holder {
        none if none.is_empty() => held_by.who.clone(),
        holder => holder.clone(),
    });
    let holders = PyTuple::new(py, holders.collect::<Vec<_>>())?;
    let limit = py.import("sluice._limits")?.getattr("Limit")?;
    let object = limit.call1((
        key,
        found.slots,
        found.held,
        found.coming_back,
        found.waiting,
        holders,
        found.idle,
        found.decay.map(|decay| (decay.slots, decay.per_seconds)),
    ))?;
    Ok(object.unbind())
}

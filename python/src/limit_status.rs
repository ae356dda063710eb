//! Converts limit and lock snapshots to `sluice._limits.Limit`, for `look` and exceptions.

use pyo3::prelude::*;
use pyo3::types::PyTuple;
use sluice_client::store::{LimitStatus, Lookup};
use sluice_client::{AcquireError, Client, LookupKind, OnDemandLock};

/// Reads the limit with this key, or else the lock with this key or name.
pub(crate) async fn find(client: &Client, key: &str) -> Lookup {
    let read = async |kind, key: &str| {
        client
            .look_up(kind, vec![key.to_owned()])
            .await
            .pop()
            .unwrap_or_default()
    };
    if let Some(key) = key.strip_prefix("lock/") {
        return read(LookupKind::Lock, key).await;
    }

    let limit = read(LookupKind::Limit, key).await;
    // As the key of a limit, a hashed name is invalid or in a namespace that may be unreadable.
    let may_be_name = OnDemandLock::new(key).hashed_key().is_some();
    if limit.status.found.is_some() || !(limit.status.missing || may_be_name) {
        return limit;
    }

    let lock = read(LookupKind::Lock, key).await;
    let is_invalid = matches!(limit.error, Some(AcquireError::Invalid(_)));
    if limit.status.missing || lock.status.found.is_some() || (is_invalid && lock.error.is_some()) {
        lock
    } else {
        limit
    }
}

/// Returns the `Limit` for a status, or Python's `None` if it has no state.
pub(crate) fn to_py_limit(py: Python<'_>, status: LimitStatus) -> PyResult<Py<PyAny>> {
    let key = status.key().to_owned();
    let Some(found) = status.found else {
        return Ok(py.None());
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

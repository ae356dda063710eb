//! The default client, which the module-level functions use.

use std::sync::Mutex;
use std::time::Instant;

use pyo3::prelude::*;
use sluice_client::Wait as _;

use crate::client::Client;
use crate::errors::acquire_error;
use crate::util::locked;

/// The default client.
static DEFAULT_CLIENT: Mutex<Option<Py<Client>>> = Mutex::new(None);

/// Returns the default client, creating it on first use.
pub(crate) fn current(py: Python<'_>) -> PyResult<Py<Client>> {
    if let Some(current) = usable(py) {
        return Ok(current);
    }

    // This runs Python code, so no lock may be held.
    let created = py.import("sluice")?.getattr("Client")?.call0()?;
    let created = created.cast_into::<Client>()?.unbind();
    created.get().make_default();
    if let Some(current) = usable(py) {
        return Ok(current);
    }

    // Dropping the previous client may run Python code, so release the lock first.
    let previous = locked(&DEFAULT_CLIENT).replace(created.clone_ref(py));
    drop(previous);
    Ok(created)
}

/// Returns the default client, or `None` if there is none or it was closed and can be replaced.
fn usable(py: Python<'_>) -> Option<Py<Client>> {
    let current = locked(&DEFAULT_CLIENT).as_ref()?.clone_ref(py);
    (!current.get().is_replaceable()).then_some(current)
}

/// Sets the default client and returns the previous one.
#[pyfunction]
pub(crate) fn _use(py: Python<'_>, client: Option<Py<Client>>) -> Option<Py<Client>> {
    let _ = py;
    std::mem::replace(&mut *locked(&DEFAULT_CLIENT), client)
}

/// Returns the default client.
#[pyfunction]
pub(crate) fn _current(py: Python<'_>) -> PyResult<Py<Client>> {
    current(py)
}

/// Times `cycles` native acquire-release cycles on the limit `gpu`, in seconds. Used by
/// `benches/python.py`.
#[pyfunction]
pub(crate) fn _cycles(py: Python<'_>, cycles: u32) -> PyResult<f64> {
    let client = current(py)?.get().with(py, Clone::clone)?;

    let started = Instant::now();
    for _ in 0..cycles {
        let acquired = client.concurrency("gpu").acquire().wait();
        drop(acquired.map_err(|error| acquire_error(py, error, false))?);
    }
    Ok(started.elapsed().as_secs_f64())
}

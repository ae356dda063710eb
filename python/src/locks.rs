//! The lock manager: locks by key and holder, for code written for Prefect's lock managers.

use std::time::Duration;

use pyo3::prelude::*;
use sluice_api::LockSpec;
use sluice_client::{self as client, LockError, LockManager as _};

use crate::errors::lock_error;
use crate::exception::exception;
use crate::fork_local::ForkLocal;
use crate::own_blocks;
use crate::pending::{Pending, pending};
use crate::time::limit;

/// Wraps the SDK's lock manager.
#[pyclass(frozen, module = "sluice._sluice", name = "LockManager")]
pub(crate) struct Locks(ForkLocal<client::Locks>);

/// Parses the option `name`. Returns `None` for no limit.
fn time(name: &str, value: Option<&Bound<'_, PyAny>>) -> PyResult<Option<Duration>> {
    value.map_or(Ok(None), |value| limit(name, value))
}

impl Locks {
    /// Wraps `locks`. As users of lock managers expect, missing locks are created on demand; they
    /// are deleted after an hour without use. A key identifies the same lock as in
    /// `lock(key, create=True)`.
    pub(crate) fn new(locks: client::Locks) -> Self {
        let locks = locks.keys_as_names().create_missing(LockSpec::default());
        Self(ForkLocal::new(locks))
    }

    fn run<T, F>(
        &self,
        py: Python<'_>,
        operation: impl FnOnce(client::Locks) -> F,
        convert: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Pending>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, LockError>> + Send + 'static,
    {
        let Some(locks) = self.0.get() else {
            let message =
                "this lock manager belongs to the parent process; get a new one from the client";
            return Err(exception(py, "ClientClosed", message));
        };

        let client = locks.client().clone();
        Ok(pending(
            operation(locks.clone()),
            move |py, done| match done {
                Ok(done) => convert(py, done),
                Err(error) => Err(lock_error(py, error, client.has_login_failed())),
            },
        ))
    }
}

fn to_py_bool(py: Python<'_>, value: bool) -> PyResult<Py<PyAny>> {
    Ok(value.into_pyobject(py)?.to_owned().into_any().unbind())
}

#[pymethods]
impl Locks {
    #[pyo3(signature = (key, holder, timeout=None, hold=None))]
    fn acquire(
        &self,
        py: Python<'_>,
        key: String,
        holder: String,
        timeout: Option<&Bound<'_, PyAny>>,
        hold: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Pending> {
        own_blocks::release_lost(py, |slots| slots.token(&key).is_some())?;
        let timeout = time("timeout", timeout)?;
        let hold = time("hold", hold)?;
        let acquire =
            |locks: client::Locks| async move { locks.acquire(&key, &holder, timeout, hold).await };
        self.run(py, acquire, to_py_bool)
    }

    /// Releases the lock and returns whether `holder` held it. Fails if another holder has it.
    fn release(&self, py: Python<'_>, key: String, holder: String) -> PyResult<Pending> {
        let release = |locks: client::Locks| async move {
            match locks.release(&key, &holder).await {
                Ok(()) => Ok(true),
                Err(LockError::NotHolder { held_by: None, .. }) => Ok(false),
                Err(error) => Err(error),
            }
        };
        self.run(py, release, to_py_bool)
    }

    fn holder(&self, py: Python<'_>, key: String) -> PyResult<Pending> {
        let query = |locks: client::Locks| async move { locks.holder(&key).await };
        self.run(py, query, |py, holder| {
            Ok(holder.into_pyobject(py)?.into_any().unbind())
        })
    }

    fn is_locked(&self, py: Python<'_>, key: String) -> PyResult<Pending> {
        let query = |locks: client::Locks| async move { locks.is_locked(&key).await };
        self.run(py, query, to_py_bool)
    }

    fn is_lock_holder(&self, py: Python<'_>, key: String, holder: String) -> PyResult<Pending> {
        let query = |locks: client::Locks| async move { locks.is_lock_holder(&key, &holder).await };
        self.run(py, query, to_py_bool)
    }

    #[pyo3(signature = (key, timeout=None))]
    fn wait_for(
        &self,
        py: Python<'_>,
        key: String,
        timeout: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Pending> {
        let timeout = time("timeout", timeout)?;
        let wait = |locks: client::Locks| async move { locks.wait_for(&key, timeout).await };
        self.run(py, wait, to_py_bool)
    }
}

//! The settings of a limit that `sluice.prefect` needs before it builds a request. Tested by `tests/test_prefect.py`.

use std::pin::pin;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Either, Shared, select};
use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use sluice_client::store::Lookup;
use sluice_client::{self as client, AcquireError, LookupKind};

use crate::client::Client;
use crate::errors::acquire_error;
use crate::fork_local::ForkLocal;
use crate::pending::{Pending, pending};
use crate::time;

/// One read of a limit, which any number of threads and tasks can wait for.
#[pyclass(frozen, module = "sluice._sluice")]
pub(crate) struct TermsRead(ForkLocal<Shared<BoxFuture<'static, Lookup>>>);

fn connected(client: &Bound<'_, Client>) -> PyResult<client::Client> {
    client.get().with(client.py(), Clone::clone)
}

#[pymethods]
impl TermsRead {
    #[new]
    fn new(client: &Bound<'_, Client>, key: String) -> PyResult<Self> {
        let client = connected(client)?;
        let read = async move {
            let mut lookups = client.look_up(LookupKind::Limit, vec![key]).await;
            lookups.pop().unwrap_or_default()
        };
        Ok(Self(ForkLocal::new(read.boxed().shared())))
    }

    /// Returns whether the limit is a family, and whether it has `leaseDurationSeconds`. Both are false if it is missing.
    ///
    /// Raises `Unavailable` after `within` seconds, and in a forked child.
    fn result(&self, client: &Bound<'_, Client>, within: f64) -> PyResult<Pending> {
        let client = connected(client)?;
        let within = time::bounded("timeout", within)?.unwrap_or(time::LONGEST);
        let read = self.0.get().cloned();
        let bounded = async move {
            match select(read?, pin!(async { client.sleep(within).await })).await {
                Either::Left((lookup, _)) => Some(lookup),
                Either::Right(_) => None,
            }
        };

        Ok(pending(bounded, |py, lookup| {
            let unread =
                || AcquireError::Unavailable("failed to read the limit in time".to_owned());
            let lookup = lookup.ok_or_else(|| acquire_error(py, unread(), false))?;
            if let Some(error) = lookup.error {
                return Err(acquire_error(py, error, false));
            }

            let found = lookup.status.found.unwrap_or_default();
            (found.is_family, found.has_lease).into_py_any(py)
        }))
    }
}

/// Returns whether the client has a default lease.
#[pyfunction]
pub(crate) fn _has_lease(client: &Bound<'_, Client>) -> bool {
    client.get().options.lease.is_some()
}

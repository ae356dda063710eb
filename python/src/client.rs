//! The native `Client` class. It connects lazily, and reconnects in a forked child. Its Python
//! methods are in `client_methods`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use pyo3::prelude::*;
use sluice_api::Rate;
use sluice_client::{self as client, Embedded};

use crate::connection::{_after_fork, Connection, register};
use crate::errors::not_connected;
use crate::exception::{exception, invalid};
use crate::fork_local::ForkLocal;
use crate::logs;
use crate::options::Options;
use crate::util::locked;

/// A client for a cluster or for embedded limits.
#[pyclass(frozen, subclass, weakref, module = "sluice._sluice", name = "Client")]
pub(crate) struct Client {
    /// Unique in this process.
    pub(crate) id: u64,
    pub(crate) options: Options,
    pub(crate) connection: Arc<Mutex<Connection>>,
    /// The store of an embedded client.
    pub(crate) embedded: Option<ForkLocal<Arc<Embedded>>>,
    /// The rate strings that define embedded limits and families, by key.
    pub(crate) rates: Mutex<BTreeMap<String, Rate>>,
    /// Whether this is the implicit default client, which is replaced on the next use after it is
    /// closed.
    pub(crate) is_default: AtomicBool,
    pub(crate) was_closed: AtomicBool,
}

/// Returns the ID for a new client.
pub(crate) fn next_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

impl Client {
    /// Calls `work` with the SDK client, which is created on first use. That sends no request and
    /// runs no credential plugin, so it does not block. `work` must not call into Python.
    pub(crate) fn with<T>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(&client::Client) -> T,
    ) -> PyResult<T> {
        logs::sync_level(py)?;
        if let Some(client) = locked(&self.connection).client() {
            return Ok(work(client));
        }

        _after_fork();
        if matches!(*locked(&self.connection), Connection::None(_)) {
            // If another thread connects first, this connection is dropped without having been used.
            let connected = self.connect(py)?;
            if locked(&self.connection).open(&connected) {
                register(&self.connection);
            }
        }

        if let Some(client) = locked(&self.connection).client() {
            return Ok(work(client));
        }
        let message = "the client is closed; create a new client";
        Err(exception(py, "ClientClosed", message))
    }

    /// Returns whether the client has no credentials because its plugin has failed.
    pub(crate) fn has_login_failed(&self) -> bool {
        locked(&self.connection)
            .client()
            .is_some_and(client::Client::has_login_failed)
    }

    /// Returns whether the client has a default timeout.
    pub(crate) fn has_timeout(&self) -> bool {
        self.options.timeout.is_some()
    }

    /// Records the rate string of an embedded limit, or that it has none.
    pub(crate) fn record_rate(&self, key: &str, rate: Option<Rate>) {
        let mut rates = locked(&self.rates);
        match rate {
            Some(rate) => rates.insert(key.to_owned(), rate),
            None => rates.remove(key),
        };
    }

    /// Returns the rate string that defines this embedded limit or its family.
    pub(crate) fn rate_of(&self, key: &str) -> Option<Rate> {
        let rates = locked(&self.rates);
        let of_family = || rates.get(key.rsplit_once(':')?.0);
        rates.get(key).or_else(of_family).copied()
    }

    /// Marks this as the implicit default client.
    pub(crate) fn make_default(&self) {
        self.is_default.store(true, Ordering::Relaxed);
    }

    /// Returns whether this is an implicit default client that was closed and can be replaced.
    pub(crate) fn is_replaceable(&self) -> bool {
        self.was_closed.load(Ordering::Relaxed) && self.is_default.load(Ordering::Relaxed)
    }

    fn connect(&self, py: Python<'_>) -> PyResult<client::Client> {
        if let Some(embedded) = &self.embedded {
            let store = embedded.get().cloned().ok_or_else(|| forked(py))?;
            return self
                .options
                .builder(py)?
                .store(store)
                .build()
                .map_err(|error| not_connected(py, &error));
        }

        let shutdown = py.import("sluice._shutdown")?;
        let is_default = self.is_default.load(Ordering::Relaxed);
        shutdown.call_method1("before_connect", (is_default,))?;

        self.options
            .cluster_builder(py)?
            .build_before_login()
            .map_err(|error| not_connected(py, &error))
    }

    /// Returns the store of an embedded client.
    pub(crate) fn limits(&self, py: Python<'_>) -> PyResult<Arc<Embedded>> {
        let Some(embedded) = &self.embedded else {
            let message = "only an embedded client can define limits; on a cluster, create them \
                 with kubectl or with create=";
            return Err(invalid(message));
        };
        embedded.get().cloned().ok_or_else(|| forked(py))
    }
}

/// Returns the error for using embedded limits in a forked child. They serve only the process that
/// created them.
fn forked(py: Python<'_>) -> PyErr {
    let message = "embedded limits belong to the process that created them and cannot be used in a forked child; \
               create new limits in the child, or use a cluster";
    exception(py, "ClientClosed", message)
}

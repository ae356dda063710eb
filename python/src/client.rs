//! Connects a process to limits and locks. It connects on first use, and again in a forked child.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};
use sluice::api::LockSpec;
use sluice::api::key::QualifiedKey;
use sluice::client::store::{Store as _, StoreError};
use sluice::client::{self, ClaimRef, Embedded, EmbeddedError, Limits};

use crate::connection::{Connection, close, remember};
use crate::errors::{exception, invalid, not_connected, refused};
use crate::locks::Locks;
use crate::options::Options;
use crate::pending::{Pending, pending};
use crate::process::Own;
use crate::request::Request;
use crate::seen::seen;
use crate::site::Site;
use crate::slots::Slots;
use crate::spec::template;
use crate::wait::wait;
use crate::{locked, logs, time};

/// A client: of the cluster, or of limits inside this process.
#[pyclass(frozen, subclass, weakref, module = "sluice._sluice", name = "Client")]
pub(crate) struct Client {
    options: Options,
    connection: Arc<Mutex<Connection>>,
    /// Set for a client of limits inside this process.
    embedded: Option<Own<Arc<Embedded>>>,
    /// The client was made because the program named none. When it is closed, the next use makes another.
    is_default: AtomicBool,
    was_closed: AtomicBool,
}

impl Client {
    /// Calls a function with the client of the SDK. The function must not call Python.
    pub(crate) fn with<T>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(&client::Client) -> T,
    ) -> PyResult<T> {
        logs::look(py)?;
        let is_closed = match &*locked(&self.connection) {
            Connection::Open(own) if let Some(client) = own.get() => return Ok(work(client)),
            connection => matches!(connection, Connection::Closed),
        };
        if is_closed {
            let why = "the client is closed and acquires nothing: make another one";
            return Err(exception(py, "ClientClosed", why));
        }
        let connected = self.connect(py)?;
        if locked(&self.connection).open(&connected) {
            remember(&self.connection);
        }
        // If another thread has connected meanwhile, this connection is used for this one request only.
        Ok(work(&connected))
    }

    /// Whether the client has a timeout for requests that set none.
    pub(crate) fn has_timeout(&self) -> bool {
        self.options.timeout.is_some()
    }

    /// Marks the client as one that can be replaced when it is closed.
    pub(crate) fn make_default(&self) {
        self.is_default.store(true, Ordering::Relaxed);
    }

    /// Whether the client was closed and may be replaced.
    pub(crate) fn is_over(&self) -> bool {
        self.was_closed.load(Ordering::Relaxed) && self.is_default.load(Ordering::Relaxed)
    }

    fn connect(&self, py: Python<'_>) -> PyResult<client::Client> {
        if let Some(embedded) = &self.embedded {
            let store = embedded.get().cloned().ok_or_else(|| forked(py))?;
            let built = self.options.builder(py)?.store(store).build();
            return built.map_err(|error| not_connected(py, &error));
        }
        let end = py.import("sluice._shutdown")?;
        end.call_method1("connected", (self._is_default(),))?;
        let connected = wait(py, Box::pin(self.options.of_cluster(py)?.connect()))?;
        connected.map_err(|error| not_connected(py, &error))
    }

    /// The limits inside this process, for an embedded client.
    fn limits(&self, py: Python<'_>) -> PyResult<Arc<Embedded>> {
        let Some(embedded) = &self.embedded else {
            let why = "limits of a cluster are objects: create them with kubectl, or with create=";
            return Err(invalid(why));
        };
        embedded.get().cloned().ok_or_else(|| forked(py))
    }
}

/// The error of embedded limits in a forked child: they only serve the threads of the process that made them.
fn forked(py: Python<'_>) -> PyErr {
    let why = "embedded limits belong to the process that made them, and this is a forked child of it: make them here, or \
               use a cluster";
    exception(py, "ClientClosed", why)
}

#[pymethods]
impl Client {
    #[new]
    #[pyo3(signature = (
        *, namespace=None, kubeconfig=None, context=None, holder=None, timeout=None, lease=None, pod=false, _embedded=None
    ))]
    #[expect(clippy::too_many_arguments, reason = "keywords of Python")]
    fn new(
        namespace: Option<String>,
        kubeconfig: Option<PathBuf>,
        context: Option<String>,
        holder: Option<String>,
        timeout: Option<&Bound<'_, PyAny>>,
        lease: Option<&Bound<'_, PyAny>>,
        pod: bool,
        _embedded: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Self> {
        let embedded = match _embedded {
            None => None,
            // Uses the limits of another client.
            Some(of) if let Ok(of) = of.cast::<Client>() => {
                Some(Own::new(of.get().limits(of.py())?))
            }
            Some(_) => {
                let made = Embedded::new(Limits::new()).map_err(invalid)?;
                Some(Own::new(Arc::new(made)))
            }
        };
        Ok(Self {
            options: Options {
                namespace,
                kubeconfig,
                context,
                holder,
                timeout: timeout.map_or(Ok(None), |it| time::limit("timeout", it))?,
                lease: lease.map(time::lease).transpose()?,
                pod,
            },
            connection: Arc::default(),
            embedded,
            is_default: AtomicBool::new(false),
            was_closed: AtomicBool::new(false),
        })
    }

    /// Asks for slots and locks of this client's cluster, as `sluice.concurrency` does.
    #[pyo3(
        signature = (names=None, occupy=1, **options),
        text_signature = "($self, names=None, occupy=1, *, lock=(), shared=(), timeout=None, wait=True, max_retries=None, if_missing='deny', create=None, \
                      lease=None, max_hold=None, id=None, holder=None, priority=None, only_latest=None, own_claim=False)"
    )]
    fn concurrency(
        slf: &Bound<'_, Self>,
        names: Option<&Bound<'_, PyAny>>,
        occupy: i64,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Request> {
        let client = Some(slf.as_unbound().clone_ref(slf.py()));
        Request::new(slf.py(), client, names, occupy, options)
    }

    /// Notes how much more of these limits calls have used than was taken for them. Neither connects nor waits.
    fn _spent(&self, py: Python<'_>, spent: Vec<(String, i64)>) -> PyResult<()> {
        for (key, _) in &spent {
            let checked = QualifiedKey::check(key);
            checked.map_err(|why| exception(py, "Denied", format!("limit {key:?}: {why}")))?;
        }
        logs::look(py)?;
        let mut connection = locked(&self.connection);
        for (key, slots) in spent {
            connection.spent(key, slots);
        }
        Ok(())
    }

    /// Creates a limit of an embedded client, or changes it. `most`: it never lets more slots through in any minute.
    fn _set_limit(
        &self,
        py: Python<'_>,
        key: &str,
        what: &Bound<'_, PyAny>,
        most: Option<u32>,
    ) -> PyResult<()> {
        let (embedded, spec) = (self.limits(py)?, template(what)?);
        let spec = match most {
            Some(most) => client::by_minute(spec, most),
            None => spec,
        };
        embedded.set_most(key, most).map_err(invalid)?;
        match embedded.set_limit(key, spec.clone()) {
            Err(EmbeddedError::Missing { .. }) => {
                wait(py, Box::pin(embedded.create_limit(key, &spec)))?.map_err(invalid)
            }
            set => set.map_err(invalid),
        }
    }

    /// Creates a lock of an embedded client.
    fn _set_lock(&self, py: Python<'_>, key: &str) -> PyResult<()> {
        let embedded = self.limits(py)?;
        match wait(
            py,
            Box::pin(embedded.create_lock(key, &LockSpec::default())),
        )? {
            Err(StoreError::Exists(_)) => Ok(()),
            done => done.map_err(invalid),
        }
    }

    /// What there is to be seen of limits, or of locks.
    fn _look(&self, py: Python<'_>, keys: Vec<String>, locks: bool) -> PyResult<Pending> {
        let client = self.with(py, Clone::clone)?;
        let found = async move {
            match locks {
                true => client.look_locks(keys).await,
                false => client.look(keys).await,
            }
        };
        Ok(pending(found, |py, found| {
            let found = found.into_iter().map(|status| seen(py, status));
            let found = found.collect::<PyResult<Vec<_>>>()?;
            Ok(PyTuple::new(py, found)?.into_any().unbind())
        }))
    }

    /// Takes up what `Slots.detach` has left.
    fn _resume(&self, py: Python<'_>, text: &str) -> PyResult<Pending> {
        let claim: ClaimRef = serde_json::from_str(text)
            .map_err(|error| invalid(format!("this is no text of Slots.detach: {error}")))?;
        let client = self.with(py, Clone::clone)?;
        let resumed = async move { client.resume(claim).await };
        let site = Site::of_application(py);
        Ok(pending(resumed, |py, resumed| match resumed {
            Ok(slots) => Ok(Py::new(py, Slots::acquired_at(slots, site))?.into_any()),
            Err(error) => Err(refused(py, error.into())),
        }))
    }

    /// Name of the worker that this process is.
    fn _worker(&self, py: Python<'_>, name: Option<&str>) -> PyResult<String> {
        let found = self.with(py, |client| {
            client.worker(name).map(|worker| worker.name().to_owned())
        })?;
        found.map_err(invalid)
    }

    /// A lock manager, whose clones share what they hold.
    fn _lock_manager(&self, py: Python<'_>) -> PyResult<Locks> {
        self.with(py, |client| Locks::new(client.lock_manager()))
    }

    /// Closes it; the names of claims that are left to their leases.
    fn _close(&self, within: &Bound<'_, PyAny>) -> PyResult<Pending> {
        // A deadline that has passed gives a negative timeout. `clamp` preserves NaN, which is rejected.
        let within = time::seconds(within)?.clamp(0.0, f64::INFINITY);
        let within = time::bounded("timeout", within)?.unwrap_or(time::LONGEST);
        self.was_closed.store(true, Ordering::Relaxed);
        let client = close(&self.connection);
        let closed = async move {
            match client {
                Some(client) => client.close(within).await,
                None => client::DrainReport::default(),
            }
        };
        Ok(pending(closed, |py, report| {
            logs::end(py);
            let left = report.held.into_iter().chain(report.unreleased);
            let left: Vec<String> = left.collect();
            Ok(PyTuple::new(py, left)?.into_any().unbind())
        }))
    }

    /// What its requests say of their holder, if they say nothing else.
    #[getter]
    fn holder(&self) -> Option<&str> {
        self.options.holder.as_deref()
    }

    /// Whether it was made because the program named no client.
    #[getter]
    fn _is_default(&self) -> bool {
        self.is_default.load(Ordering::Relaxed)
    }

    /// Whether its limits are inside this process.
    #[getter]
    fn is_embedded(&self) -> bool {
        self.embedded.is_some()
    }
}

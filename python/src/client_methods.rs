//! The Python methods of [`Client`]. They are separate from the struct because they create objects
//! such as [`Request`], which refer to their client.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};
use sluice_api::worker::parse_key;
use sluice_api::{LockSpec, Rate};
use sluice_client::store::{Lookup, Store as _, StoreError, Wanted};
use sluice_client::{self as client, ClaimRef, Embedded, EmbeddedError, Limits, LookupKind};

use crate::client::{Client, next_id};
use crate::connection::{_after_fork, close};
use crate::errors::acquire_error;
use crate::exception::{exception, invalid};
use crate::fork_local::ForkLocal;
use crate::limit_status::{find, to_py_limit};
use crate::locks::Locks;
use crate::logs;
use crate::options::Options;
use crate::pending::{Pending, pending};
use crate::request::Request;
use crate::request_args;
use crate::site::Site;
use crate::slots::Slots;
use crate::spec::template;
use crate::time;
use crate::util::locked;
use crate::wait::wait;

/// Validates the key of a limit whose operation reports no result.
fn check_key(py: Python<'_>, key: &str) -> PyResult<()> {
    let invalid = |why| exception(py, "Denied", format!("limit {key:?}: {why}"));
    parse_key(key).map(drop).map_err(invalid)
}

/// Returns the `Limit` that was read, or Python's `None` if it does not exist.
fn limit_or_error(py: Python<'_>, lookup: Lookup, has_login_failed: bool) -> PyResult<Py<PyAny>> {
    match lookup.error {
        Some(error) => Err(acquire_error(py, error, has_login_failed)),
        None => to_py_limit(py, lookup.status),
    }
}

#[pymethods]
impl Client {
    #[new]
    #[pyo3(signature = (
        *, namespace=None, kubeconfig=None, context=None, holder=None, timeout=None, lease=None, pod=false,
        if_unavailable=None, _embedded=None
    ))]
    #[expect(clippy::too_many_arguments, reason = "Python keyword arguments")]
    fn new(
        namespace: Option<String>,
        kubeconfig: Option<PathBuf>,
        context: Option<String>,
        holder: Option<String>,
        timeout: Option<&Bound<'_, PyAny>>,
        lease: Option<&Bound<'_, PyAny>>,
        pod: bool,
        if_unavailable: Option<&Bound<'_, PyAny>>,
        _embedded: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Self> {
        let embedded = match _embedded {
            None => None,
            // Share the limits of another client.
            Some(of) if let Ok(of) = of.cast::<Client>() => {
                Some(ForkLocal::new(of.get().limits(of.py())?))
            }
            Some(_) => {
                let created = Embedded::new(Limits::new()).map_err(invalid)?;
                Some(ForkLocal::new(Arc::new(created)))
            }
        };

        Ok(Self {
            id: next_id(),
            options: Options {
                namespace,
                kubeconfig,
                context,
                holder,
                timeout: timeout.map_or(Ok(None), |timeout| time::limit("timeout", timeout))?,
                lease: lease.map(time::lease).transpose()?,
                pod,
                if_unavailable: if_unavailable
                    .map(request_args::if_unavailable)
                    .transpose()?,
            },
            connection: Arc::default(),
            embedded,
            rates: Mutex::default(),
            is_default: AtomicBool::new(false),
            was_closed: AtomicBool::new(false),
        })
    }

    /// Creates a request for slots and locks on this client. See `sluice.concurrency`.
    #[pyo3(
        signature = (names=None, occupy=1, **options),
        text_signature = "($self, names=None, occupy=1, *, lock=(), shared=(), timeout=None, \
             wait=True, max_retries=None, if_missing='deny', create=None, create_lock=False, \
             lease=None, max_hold=None, id=None, holder=None, priority=None, only_latest=None, \
             own_claim=False, on_loss='stop', if_unavailable=None)"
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

    /// The outage during which calls with `if_unavailable="proceed"` succeed without slots: "server
    /// unreachable" or "no controller". Otherwise "healthy".
    #[getter]
    fn health(&self, py: Python<'_>) -> PyResult<&'static str> {
        Ok(match self.with(py, sluice_client::Client::health)? {
            sluice_client::Health::Healthy => "healthy",
            sluice_client::Health::NoController => "no controller",
            _ => "server unreachable",
        })
    }

    /// Records how many more slots were used than were taken from each rate limit. Never connects
    /// or blocks.
    fn _spent(&self, py: Python<'_>, spent: Vec<(String, i64)>) -> PyResult<()> {
        spent.iter().try_for_each(|(key, _)| check_key(py, key))?;
        logs::sync_level(py)?;

        _after_fork();
        let mut connection = locked(&self.connection);
        for (key, slots) in spent {
            connection.spent(key, slots);
        }
        Ok(())
    }

    /// Suspends these rate limits in the background.
    fn _back_off(
        &self,
        py: Python<'_>,
        keys: Vec<String>,
        time: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        keys.iter().try_for_each(|key| check_key(py, key))?;
        let time = time::limit("time", time)?.unwrap_or(time::LONGEST);
        self.with(py, |client| client.back_off(keys, time))
    }

    /// Explains why a request for these limits is still waiting after `waited` seconds.
    fn _why(&self, py: Python<'_>, mut keys: Vec<String>, waited: f64) -> PyResult<Pending> {
        let client = self.with(py, Clone::clone)?;
        let waited = time::bounded("waited", waited)?.unwrap_or(time::LONGEST);

        // The SDK finds the request's claim by its sorted keys.
        keys.sort();
        let wanted = keys
            .into_iter()
            .map(|key| Wanted { lock: false, key })
            .collect();

        let why = async move { client.brief_obstacles(wanted, waited).await };
        Ok(pending(why, |py, why| {
            Ok(why.into_pyobject(py)?.into_any().unbind())
        }))
    }

    /// Creates or updates a limit of an embedded client. `rate` is the string that `what` came from, if any.
    fn _set_limit(
        &self,
        py: Python<'_>,
        key: &str,
        what: &Bound<'_, PyAny>,
        rate: Option<&str>,
    ) -> PyResult<()> {
        let embedded = self.limits(py)?;
        let spec = template(what)?;
        let rate: Option<Rate> = rate.map(str::parse).transpose().map_err(invalid)?;
        let most = rate.and_then(Rate::per_minute);
        let spec = match most {
            Some(most) => client::by_minute(spec, most),
            None => spec,
        };

        embedded.set_most(key, most).map_err(invalid)?;
        self.record_rate(key, rate);
        match embedded.set_limit(key, spec.clone()) {
            Err(EmbeddedError::Missing { .. }) => {
                wait(py, Box::pin(embedded.create_limit(key, &spec)))?.map_err(invalid)
            }
            set => set.map_err(invalid),
        }
    }

    /// Creates a lock on an embedded client.
    fn _set_lock(&self, py: Python<'_>, key: &str) -> PyResult<()> {
        let embedded = self.limits(py)?;
        match wait(
            py,
            Box::pin(embedded.create_lock(key, None, &LockSpec::default())),
        )? {
            Err(StoreError::Exists(_)) => Ok(()),
            done => done.map_err(invalid),
        }
    }

    /// Waits for the login as a request with this timeout would.
    fn _log_in(&self, py: Python<'_>, timeout: &Bound<'_, PyAny>) -> PyResult<Pending> {
        let client = self.with(py, Clone::clone)?;
        let mut request = client.request();
        if !timeout.is_none() {
            request = match time::limit("timeout", timeout)? {
                Some(timeout) => request.timeout(timeout),
                None => request.no_timeout(),
            };
        }

        Ok(pending(
            async move { (request.log_in().await, client.has_login_failed()) },
            |py, (result, has_login_failed)| {
                result.map_err(|error| acquire_error(py, error, has_login_failed))?;
                Ok(py.None())
            },
        ))
    }

    /// Reads the state of limits, or of locks if `locks` is set.
    fn _look(&self, py: Python<'_>, keys: Vec<String>, locks: bool) -> PyResult<Pending> {
        let client = self.with(py, Clone::clone)?;
        let kind = if locks {
            LookupKind::LockKey
        } else {
            LookupKind::Limit
        };

        let found = async move { (client.look_up(kind, keys).await, client.has_login_failed()) };
        Ok(pending(found, |py, (found, has_login_failed)| {
            let found = found
                .into_iter()
                .map(|lookup| limit_or_error(py, lookup, has_login_failed))
                .collect::<PyResult<Vec<_>>>()?;
            Ok(PyTuple::new(py, found)?.into_any().unbind())
        }))
    }

    /// Reads the limit with this key, or else the lock with this key or name. The prefix `lock/`
    /// selects the lock.
    fn _find(&self, py: Python<'_>, key: String) -> PyResult<Pending> {
        let client = self.with(py, Clone::clone)?;
        let found = async move { (find(&client, &key).await, client.has_login_failed()) };
        Ok(pending(found, |py, (lookup, has_login_failed)| {
            limit_or_error(py, lookup, has_login_failed)
        }))
    }

    /// Resumes slots from the string that `Slots.detach` returned.
    fn _resume(&self, py: Python<'_>, text: &str) -> PyResult<Pending> {
        let claim: ClaimRef = serde_json::from_str(text).map_err(|error| {
            invalid(format!(
                "invalid claim reference: expected a string returned by Slots.detach(): {error}"
            ))
        })?;

        let client = self.with(py, Clone::clone)?;
        let resumed = async move { (client.resume(claim).await, client.has_login_failed()) };
        let site = Site::of_application(py);
        Ok(pending(
            resumed,
            |py, (resumed, has_login_failed)| match resumed {
                Ok(slots) => Ok(Py::new(py, Slots::acquired_at(slots, site))?.into_any()),
                Err(error) => Err(acquire_error(py, error, has_login_failed)),
            },
        ))
    }

    /// Resolves the worker name of this process. Also returns the last segment of its keys.
    fn _worker(&self, py: Python<'_>, name: Option<&str>) -> PyResult<(String, String)> {
        let found = self.with(py, |client| {
            client.worker(name).map(|worker| {
                let segment = sluice_api::worker::segment(worker.name()).unwrap_or_default();
                (worker.name().to_owned(), segment.into_owned())
            })
        })?;
        found.map_err(invalid)
    }

    /// Creates a lock manager, whose clones share their held locks.
    fn _lock_manager(&self, py: Python<'_>) -> PyResult<Locks> {
        self.with(py, |client| Locks::new(client.lock_manager()))
    }

    /// Closes the client. The result is the names of the claims that are left to expire.
    fn _close(&self, within: &Bound<'_, PyAny>) -> PyResult<Pending> {
        // A deadline that has passed gives a negative timeout. `clamp` preserves NaN, which is rejected.
        let within = time::seconds("timeout", within)?.clamp(0.0, f64::INFINITY);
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
            logs::stop(py);
            let left: Vec<String> = report.held.into_iter().chain(report.unreleased).collect();
            Ok(PyTuple::new(py, left)?.into_any().unbind())
        }))
    }

    /// The default holder description for this client's requests.
    #[getter]
    fn holder(&self) -> Option<&str> {
        self.options.holder.as_deref()
    }

    /// The namespace of the client's claims.
    #[getter]
    fn _namespace(&self, py: Python<'_>) -> PyResult<String> {
        self.with(py, |client| client.namespace().to_owned())
    }

    /// Whether this is the implicit default client.
    #[getter]
    fn _is_default(&self) -> bool {
        self.is_default.load(Ordering::Relaxed)
    }

    /// Whether this client uses embedded limits.
    #[getter]
    fn is_embedded(&self) -> bool {
        self.embedded.is_some()
    }
}

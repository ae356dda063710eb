//! The `Request` class: created once, for example at import, and entered any number of times.
//! Nothing is sent until it is entered.

mod deadlock;

use std::pin::Pin;
use std::task::Poll;

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};
use sluice_client::{self as client, Explanation};

use crate::client::Client;
use crate::default_client::current;
use crate::errors::{ErrorContext, not_granted};
use crate::exit::{Entering, ExitDescriptor, OwnerKind};
use crate::held::Origin;
use crate::logs;
use crate::own_blocks;
use crate::pending::{Pending, pending};
use crate::ready::resolved;
use crate::request_args::{AcquireResult, Acquiring, RequestArgs};
use crate::site::Site;
use crate::slots::Slots;
use crate::wait::poll_once;

/// An all-or-nothing request for slots and locks.
#[pyclass(frozen, module = "sluice")]
pub(crate) struct Request {
    /// The explicit client. If `None`, the default client is resolved each time the request is
    /// entered.
    client: Option<Py<Client>>,
    args: RequestArgs,
    /// The original keyword arguments, for pickling.
    kwargs: Option<Py<PyDict>>,
}

/// What the result of an acquisition needs to know about its call.
struct Call {
    client: Py<Client>,
    origin: Origin,
    /// Receives the reason of a timeout, if the request can time out.
    explanation: Option<Explanation>,
}

impl Request {
    pub(crate) fn new(
        py: Python<'_>,
        client: Option<Py<Client>>,
        names: Option<&Bound<'_, PyAny>>,
        occupy: i64,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Self> {
        Ok(Self {
            client,
            args: RequestArgs::read(py, names, occupy, options)?,
            kwargs: options.map(|options| options.clone().unbind()),
        })
    }

    fn client(&self, py: Python<'_>) -> PyResult<Py<Client>> {
        match &self.client {
            Some(client) => Ok(client.clone_ref(py)),
            None => current(py),
        }
    }

    /// Starts the acquisition.
    fn start(&self, py: Python<'_>) -> PyResult<(Acquiring, Call)> {
        let is_requested =
            |held: &client::Slots| held.tokens().iter().any(|token| self.args.requests(token));
        own_blocks::release_lost(py, is_requested)?;

        let client = self.client(py)?;
        let can_time_out = self.args.can_time_out() || client.get().has_timeout();
        let explanation = can_time_out.then(Explanation::default);

        let origin = Origin {
            client: client.get().id,
            has_max_hold: self.args.options().has_max_hold(),
            may_have_shared_lock: self.args.options().may_have_shared_lock(),
        };

        let start = |client: &client::Client| self.args.start(client, explanation.as_ref());
        match client.get().with(py, start)? {
            Ok(acquiring) => Ok((
                acquiring,
                Call {
                    client,
                    origin,
                    explanation,
                },
            )),
            Err(error) => Err(not_granted(
                py,
                error.into(),
                self.args.error_context(),
                None,
            )),
        }
    }

    fn error_context(&self, call: &Call) -> ErrorContext {
        let client = call.client.get();
        ErrorContext {
            exceeded_rate: self.args.exceeded_rate(|key| client.rate_of(key)),
            ..self.args.error_context()
        }
    }

    /// Acquires, blocking the thread.
    fn wait(slf: &Bound<'_, Self>) -> PyResult<Option<Py<Slots>>> {
        let py = slf.py();
        let this = slf.get();

        let (mut acquiring, call) = this.start(py)?;
        let acquired = match poll_once(Pin::new(&mut acquiring)) {
            Poll::Ready(acquired) => acquired,
            Poll::Pending => deadlock::wait_checked(py, &this.args, call.client.get(), acquiring)?,
        };

        held(py, acquired, || this.error_context(&call), &call)
    }

    /// Returns a [`Pending`] for the acquired slots. `hand_over` is called just before they are returned.
    fn pending(
        &self,
        acquiring: Acquiring,
        call: Call,
        hand_over: impl FnOnce(&Bound<'_, Slots>) -> PyResult<()> + Send + 'static,
    ) -> Pending {
        let context = self.error_context(&call);
        pending(acquiring, move |py, acquired| {
            let Some(slots) = held(py, acquired, || context, &call)? else {
                return Ok(py.None());
            };
            hand_over(slots.bind(py))?;
            Ok(slots.into_any())
        })
    }

    /// Implements `__enter__` for requests and locks.
    pub(crate) fn enter(slf: &Bound<'_, Self>, entering: Entering) -> PyResult<Option<Py<Slots>>> {
        let slots = Self::wait(slf)?;
        if let Some(slots) = &slots {
            entering.open(slots.bind(slf.py()))?;
        }
        Ok(slots)
    }

    /// Implements `__aenter__` for requests and locks.
    pub(crate) fn enter_async<'py>(
        slf: &Bound<'py, Self>,
        entering: Entering,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = slf.py();
        let this = slf.get();

        let (mut acquiring, call) = this.start(py)?;
        let Poll::Ready(acquired) = poll_once(Pin::new(&mut acquiring)) else {
            let client = call.client.clone_ref(py);
            let pending = this.pending(acquiring, call, move |slots| entering.open_async(slots));
            return deadlock::settled_checked(slf.as_any(), &this.args, client, pending);
        };

        let slots = held(py, acquired, || this.error_context(&call), &call)?;
        if let Some(slots) = &slots {
            entering.open_async(slots.bind(py))?;
        }
        resolved(py, slots)
    }
}

/// Converts the result of an acquisition to a Python object. Returns `None` for a rate limit, whose
/// slots are not held.
fn held(
    py: Python<'_>,
    acquired: AcquireResult,
    context: impl FnOnce() -> ErrorContext,
    call: &Call,
) -> PyResult<Option<Py<Slots>>> {
    logs::flush(py);
    match acquired {
        Ok(None) => Ok(None),
        Ok(Some(slots)) => {
            let slots = Slots::new(slots);
            slots.held().origin.get_or_init(|| call.origin);
            deadlock::record(slots.held());
            Py::new(py, slots).map(Some)
        }
        Err(error) => {
            let context = ErrorContext {
                has_login_failed: call.client.get().has_login_failed(),
                ..context()
            };
            Err(not_granted(py, error, context, call.explanation.as_ref()))
        }
    }
}

#[pymethods]
impl Request {
    fn __enter__(slf: &Bound<'_, Self>) -> PyResult<Option<Py<Slots>>> {
        Self::enter(slf, Entering::block(slf, OwnerKind::Request, false)?)
    }

    #[classattr]
    fn __exit__() -> ExitDescriptor {
        ExitDescriptor {
            kind: OwnerKind::Request,
            is_async: false,
        }
    }

    fn __aenter__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        Self::enter_async(slf, Entering::block(slf, OwnerKind::Request, true)?)
    }

    #[classattr]
    fn __aexit__() -> ExitDescriptor {
        ExitDescriptor {
            kind: OwnerKind::Request,
            is_async: true,
        }
    }

    /// The keys of the requested locks.
    #[getter(_locks)]
    fn locks(&self) -> Vec<String> {
        self.args
            .options()
            .locks()
            .into_iter()
            .map(|(key, _)| key)
            .collect()
    }

    /// Waits until everything is granted. Retain the result until you call its `release()`.
    fn acquire(slf: &Bound<'_, Self>) -> PyResult<Option<Py<Slots>>> {
        let py = slf.py();
        let slots = Self::wait(slf)?;
        if let Some(slots) = &slots {
            slots.get().held().set_site(Site::of_application(py));
        }
        Ok(slots)
    }

    /// Like `acquire()`, for asyncio.
    fn aacquire<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        let py = slf.py();
        let this = slf.get();

        let (acquiring, call) = this.start(py)?;
        let client = call.client.clone_ref(py);
        let site = Site::of_application(py);
        let hand_over = move |slots: &Bound<'_, Slots>| {
            slots.get().held().set_site(site);
            Ok(())
        };
        let pending = this.pending(acquiring, call, hand_over);
        deadlock::settled_checked(slf.as_any(), &this.args, client, pending)
    }

    /// Raises `Denied` if this request cannot fit beside the blocks of the running task.
    fn _check_deadlock(&self, py: Python<'_>, client: &Client) -> PyResult<Pending> {
        deadlock::check_task(py, &self.args, client)
    }

    /// Warns if a block of the running task holds a limit or lock of this request.
    fn _warn_of_deadlock(&self, py: Python<'_>) -> PyResult<()> {
        deadlock::warn_task(py, &self.args)
    }

    /// Decorates a function so that each call holds the slots while it runs.
    fn __call__<'py>(
        slf: &Bound<'py, Self>,
        function: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        slf.py()
            .import("sluice._decorator")?
            .call_method1("decorate", (slf, function))
    }

    /// Supports pickling. The copy makes the same request in another process.
    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        let remade = py.import("sluice._aio")?.getattr("remade")?;
        let slots = PyDict::new(py);
        for (key, count) in &self.args.slots {
            slots.set_item(key, count)?;
        }
        (remade, (&self.client, slots, &self.kwargs)).into_pyobject(py)
    }

    fn __repr__(&self) -> String {
        let options = self.args.options();
        let slots = self
            .args
            .slots
            .iter()
            .map(|(key, slots)| format!("{key}={slots}"));
        let locks = options.lock.iter().map(|key| format!("lock {key}"));
        let shared = options
            .shared
            .iter()
            .map(|key| format!("lock {key}:shared"));
        let parts: Vec<String> = slots.chain(locks).chain(shared).collect();
        format!("<sluice.Request {}>", parts.join(", "))
    }
}

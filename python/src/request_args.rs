//! Parses the Python arguments of a request and starts it in the SDK.

use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};
use std::time::Duration;

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyMapping, PyString};
use sluice_api::request::MAX_ENTRIES;
use sluice_api::{ClaimIfMissing, LockMode, Rate};
use sluice_client::{
    self as client, AcquireError, Acquisition, Explanation, IfUnavailable, LimitTemplate,
    OnDemandLock, OnLoss, RateLimit, Request, Token, TryAcquireError, limit_entries, lock_entries,
};

use crate::errors::ErrorContext;
use crate::exception::{invalid, of_option};
use crate::site::warn;
use crate::spec::{rate, template};
use crate::time;
use crate::util::with;

/// The parsed arguments of a request.
pub(crate) struct RequestArgs {
    pub(crate) slots: Vec<(String, u32)>,
    /// `None` for the common case of a request that only names limits.
    options: Option<Box<RequestOptions>>,
}

/// The keyword options of a request.
#[derive(Default)]
pub(crate) struct RequestOptions {
    pub(crate) lock: Vec<String>,
    pub(crate) shared: Vec<String>,
    /// Whether `lock` or `shared` was passed, even as an empty list.
    names_locks: bool,
    /// Whether `lock` and `shared` are the names of locks that are created on demand.
    create_lock: bool,
    timeout: Option<Duration>,
    /// Overrides the client's default timeout.
    waits_indefinitely: bool,
    tries_once: bool,
    max_retries: Option<u32>,
    lease: Option<Duration>,
    max_hold: Option<Duration>,
    if_missing: Option<ClaimIfMissing>,
    if_unavailable: Option<IfUnavailable>,
    on_loss: Option<OnLoss>,
    create: Option<LimitTemplate>,
    /// The rate string that `create` came from.
    create_rate: Option<Rate>,
    id: Option<String>,
    holder: Option<String>,
    priority: Option<i32>,
    only_latest: Option<String>,
    own_claim: bool,
    worker: Option<String>,
    takes: bool,
}

/// Extracts a string or an iterable of strings.
fn strings(value: &Bound<'_, PyAny>) -> PyResult<Vec<String>> {
    match value.cast::<PyString>() {
        Ok(text) => Ok(vec![text.to_str()?.to_owned()]),
        Err(_) if value.is_callable() && value.try_iter().is_err() => Err(PyTypeError::new_err(
            "expected the key of a limit or lock, not a function; as a decorator, write \
             @sluice.concurrency(\"KEY\") or @sluice.lock(\"KEY\")",
        )),
        Err(_) => value
            .try_iter()
            .map_err(|_| not_a_key(value))?
            .map(|text| text?.extract::<String>())
            .collect(),
    }
}

fn not_a_key(value: &Bound<'_, PyAny>) -> PyErr {
    PyTypeError::new_err(format!(
        "invalid key {value:?}: expected a string; convert it with str()"
    ))
}

fn count(slots: i64) -> PyResult<u32> {
    u32::try_from(slots).map_err(|_| invalid(format!("invalid number of slots: {slots}")))
}

/// Parses the limits argument: `"gpu"`, `"gpu=2"`, `["gpu", "db"]` or `{"gpu": 2}`.
fn wanted(names: &Bound<'_, PyAny>, occupy: u32) -> PyResult<Vec<(String, u32)>> {
    if let Ok(name) = names.cast::<PyString>() {
        let name = name.to_str()?;
        return Ok(match name {
            "" => Vec::new(),
            name => limit_entries(name.to_owned(), occupy),
        });
    }

    let mut wanted: Vec<(String, u32)> = Vec::new();
    if let Ok(names) = names.cast::<PyMapping>() {
        for item in names.items()? {
            let (name, slots) = item.extract()?;
            wanted.extend(limit_entries(name, count(slots)?));
        }
        return Ok(wanted);
    }

    for entry in strings(names)?
        .into_iter()
        .flat_map(|name| limit_entries(name, occupy))
    {
        // Too many entries are rejected anyway, and searching them would take quadratic time.
        if wanted.len() > MAX_ENTRIES || !wanted.contains(&entry) {
            wanted.push(entry);
        }
    }
    Ok(wanted)
}

impl RequestOptions {
    fn read(kwargs: &Bound<'_, PyDict>) -> PyResult<Self> {
        let mut options = Self::default();
        for (name, value) in kwargs {
            let name: String = name.extract()?;
            if value.is_none() {
                warn_if_unknown(kwargs.py(), &name)?;
                continue;
            }

            options.names_locks |= matches!(name.as_str(), "lock" | "shared");
            let is_known = options.set(&name, &value);
            if !is_known.map_err(|error| of_option(kwargs.py(), &name, error))? {
                let why: String = kwargs
                    .py()
                    .import("sluice._options")?
                    .call_method1("unknown", (name,))?
                    .extract()?;
                return Err(PyTypeError::new_err(why));
            }
        }

        // Per-worker slots exist only in a family.
        if let (Some(_), Some(template)) = (&options.worker, &mut options.create) {
            template.per_worker.get_or_insert_default();
        }
        Ok(options)
    }

    /// Sets an option. Returns false if there is none with this name.
    fn set(&mut self, name: &str, value: &Bound<'_, PyAny>) -> PyResult<bool> {
        match name {
            "lock" => self.lock = strings(value)?,
            "shared" => self.shared = strings(value)?,
            "create_lock" => self.create_lock = value.extract()?,
            "timeout" => {
                self.timeout = time::limit("timeout", value)?;
                self.waits_indefinitely = self.timeout.is_none();
            }
            "wait" => self.tries_once = !value.is_truthy()?,
            "max_retries" => self.max_retries = Some(value.extract()?),
            "lease" => self.lease = Some(time::lease(value)?),
            "max_hold" => self.max_hold = time::max_hold(value)?,
            "if_missing" => self.if_missing = Some(if_missing(value)?),
            "if_unavailable" => self.if_unavailable = Some(if_unavailable(value)?),
            "on_loss" => self.on_loss = Some(on_loss(value)?),
            "create" => {
                self.create = Some(template(value)?);
                self.create_rate = rate(value);
            }
            "id" => self.id = Some(value.extract()?),
            "holder" => self.holder = Some(value.extract()?),
            "priority" => self.priority = Some(value.extract()?),
            "only_latest" => self.only_latest = Some(value.extract()?),
            "own_claim" => self.own_claim = value.is_truthy()?,
            "_worker" => self.worker = Some(value.extract()?),
            "_takes" => self.takes = value.is_truthy()?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn has_locks(&self) -> bool {
        !self.lock.is_empty() || !self.shared.is_empty()
    }

    /// Returns whether a lock may be requested as shared. Cheaper than [`Self::locks`].
    pub(crate) fn may_have_shared_lock(&self) -> bool {
        !self.shared.is_empty() || self.lock.iter().any(|text| text.contains(":shared"))
    }

    /// Returns whether the slots are revoked after a time.
    pub(crate) fn has_max_hold(&self) -> bool {
        self.max_hold.is_some()
    }

    /// Returns the key and mode of each requested lock.
    pub(crate) fn locks(&self) -> Vec<(String, LockMode)> {
        let exclusive = self.lock.iter().map(|name| (name, LockMode::Exclusive));
        let written = exclusive.chain(self.shared.iter().map(|name| (name, LockMode::Shared)));
        let entries = |(text, mode): (&String, LockMode)| {
            if self.create_lock {
                let key = OnDemandLock::new(text).key();
                vec![(key.unwrap_or_else(|_| text.clone()), mode)]
            } else {
                lock_entries(text.clone(), mode)
            }
        };
        written.flat_map(entries).collect()
    }
}

/// Warns about an unknown option whose value is `None`. It is not an error, because the request is
/// unaffected.
fn warn_if_unknown(py: Python<'_>, name: &str) -> PyResult<()> {
    static WARN: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let warn = WARN.import(py, "sluice._options", "warn_if_unknown")?;
    warn.call1((name,)).map(drop)
}

fn if_missing(value: &Bound<'_, PyAny>) -> PyResult<ClaimIfMissing> {
    match value.extract::<String>()?.as_str() {
        "deny" => Ok(ClaimIfMissing::Deny),
        "wait" => Ok(ClaimIfMissing::Wait),
        "ignore" => Ok(ClaimIfMissing::Ignore),
        other => Err(invalid(format!(
            "invalid if_missing {other:?}: expected 'deny', 'wait' or 'ignore'"
        ))),
    }
}

fn on_loss(value: &Bound<'_, PyAny>) -> PyResult<OnLoss> {
    match value.extract::<String>()?.as_str() {
        "stop" => Ok(OnLoss::Stop),
        "continue" => Ok(OnLoss::Continue),
        other => Err(invalid(format!(
            "invalid on_loss {other:?}: expected 'stop' or 'continue'"
        ))),
    }
}

/// Parses the option `if_unavailable` of a request or a client.
pub(crate) fn if_unavailable(value: &Bound<'_, PyAny>) -> PyResult<IfUnavailable> {
    match value.extract::<String>()?.as_str() {
        "fail" => Ok(IfUnavailable::Fail),
        "proceed" => Ok(IfUnavailable::Proceed),
        other => Err(invalid(format!(
            "invalid if_unavailable {other:?}: expected 'fail' or 'proceed'"
        ))),
    }
}

/// The default options.
static DEFAULT_OPTIONS: LazyLock<RequestOptions> = LazyLock::new(RequestOptions::default);

impl RequestArgs {
    pub(crate) fn read(
        py: Python<'_>,
        names: Option<&Bound<'_, PyAny>>,
        occupy: i64,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Self> {
        let occupy = count(occupy)?;
        let args = Self {
            slots: names.map_or(Ok(Vec::new()), |names| wanted(names, occupy))?,
            options: options.map(RequestOptions::read).transpose()?.map(Box::new),
        };

        args.reject_unset(names)?;
        if occupy != 1 || args.options.is_some() {
            let is_mapping = names.is_some_and(|names| names.cast::<PyMapping>().is_ok());
            for message in args.ignored(occupy, is_mapping) {
                warn(py, message)?;
            }
        }
        Ok(args)
    }

    /// Rejects a request whose key is `None` or empty, as after an unset variable. An empty list
    /// states that there is nothing to hold.
    fn reject_unset(&self, names: Option<&Bound<'_, PyAny>>) -> PyResult<()> {
        let options = self.options();
        if !self.slots.is_empty() || options.has_locks() {
            return Ok(());
        }

        let key = match names {
            None if !options.names_locks => "None",
            Some(names) if names.is_instance_of::<PyString>() => "''",
            _ => return Ok(()),
        };
        Err(invalid(format!(
            "invalid key {key}: the call would hold nothing; pass the key of a limit or lock, or [] \
             to run without one"
        )))
    }

    /// Returns a message for each option that has no effect together with the others.
    fn ignored(&self, occupy: u32, is_mapping: bool) -> impl Iterator<Item = &'static str> {
        let options = self.options();
        let has_locks = options.has_locks();
        let has_only_locks = has_locks && self.slots.is_empty();
        let has_timeout =
            options.waits_indefinitely || options.timeout.is_some_and(|timeout| !timeout.is_zero());

        let checks = [
            (
                occupy != 1 && is_mapping && self.slots.iter().any(|(_, slots)| *slots != occupy),
                "occupy is ignored because the mapping sets the slots of each limit; remove it",
            ),
            (
                occupy != 1 && has_only_locks,
                "occupy is ignored because a lock has no slots; remove it",
            ),
            (
                options.create.is_some() && has_only_locks,
                "create is ignored because it creates only limits; to create the lock, pass create_lock=True",
            ),
            (
                options.create_lock && !has_locks,
                "create_lock is ignored because no lock is requested; pass lock=, or remove it",
            ),
            (
                options.tries_once && has_timeout,
                "timeout is ignored because wait=False tries only once; remove one of them",
            ),
            (
                options.tries_once && options.max_retries.is_some_and(|retries| retries > 0),
                "max_retries is ignored because wait=False tries only once; remove one of them",
            ),
        ];

        checks
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, message)| message)
    }

    pub(crate) fn options(&self) -> &RequestOptions {
        self.options.as_deref().unwrap_or(&DEFAULT_OPTIONS)
    }

    /// Returns whether the request can fail by not being granted in time.
    pub(crate) fn can_time_out(&self) -> bool {
        !self.waits() || self.options().timeout.is_some()
    }

    /// Returns whether the request may wait in the queue.
    fn waits(&self) -> bool {
        let options = self.options();
        let tries_once = options.tries_once || options.timeout == Some(Duration::ZERO);
        !tries_once && options.max_retries.is_none()
    }

    /// Returns whether the wait ends only when the requested slots are free. A refund can lower the
    /// slots of a rate limit's take, and a request with an ID can get an existing claim.
    pub(crate) fn waits_until_free(&self, has_default_timeout: bool) -> bool {
        let options = self.options();
        let has_timeout =
            self.can_time_out() || (has_default_timeout && !options.waits_indefinitely);
        !has_timeout && !options.takes && options.id.is_none()
    }

    /// Returns whether the request is for this limit or lock, in any amount or mode.
    pub(crate) fn requests(&self, held: &Token) -> bool {
        if held.lock {
            let locks = self.options().locks();
            locks.iter().any(|(key, _)| *key == held.key)
        } else {
            self.slots_needed(held).is_some()
        }
    }

    /// Returns the rate string whose burst the request exceeds. `defined` returns the one that
    /// defines a limit, which otherwise is that of `create`.
    pub(crate) fn exceeded_rate(&self, defined: impl Fn(&str) -> Option<Rate>) -> Option<Rate> {
        self.slots.iter().find_map(|(key, slots)| {
            let rate = defined(key).or(self.options().create_rate)?;
            let burst = rate.bucket().ok()?.slots;
            (i64::from(*slots) > i64::from(burst)).then_some(rate)
        })
    }

    /// Returns how many slots the request needs of a limit or lock that is already held. Shared
    /// locks can be held twice and do not count.
    pub(crate) fn slots_needed(&self, held: &Token) -> Option<u32> {
        if held.lock {
            let exclusive = (held.key.clone(), LockMode::Exclusive);
            return self.options().locks().contains(&exclusive).then_some(1);
        }

        let worker = self.options().worker.as_deref();
        let requested = match worker.and_then(|name| sluice_api::worker::segment(name).ok()) {
            Some(segment) => held.key.strip_suffix(&*segment)?.strip_suffix(':')?,
            None => &held.key,
        };
        self.slots
            .iter()
            .find(|(key, _)| key == requested)
            .map(|(_, slots)| *slots)
    }

    /// Returns the details to include in this request's exceptions.
    pub(crate) fn error_context(&self) -> ErrorContext {
        let slots = self.slots.iter().map(|(key, _)| key.clone());
        let options = self.options();
        let locks = options.locks().into_iter().map(|(key, _)| key);
        ErrorContext {
            keys: slots.chain(locks).collect(),
            timeout: options.timeout,
            has_retries: options.max_retries.is_some(),
            is_lock: self.slots.is_empty() && options.lock.len() + options.shared.len() == 1,
            creates_locks: options.create_lock,
            has_login_failed: false,
            exceeded_rate: None,
        }
    }

    /// Starts the acquisition. If it is not granted, the SDK stores the reason in `explanation`.
    pub(crate) fn start(
        &self,
        client: &client::Client,
        explanation: Option<&Explanation>,
    ) -> Result<Acquiring, AcquireError> {
        let options = self.options();
        if options.takes {
            return self.take(client, options, explanation);
        }

        let mut request = match &options.worker {
            Some(worker) => client.worker(worker.as_str())?.request(),
            None => client.request(),
        };
        for (key, slots) in &self.slots {
            request = request.slots(key.as_str(), *slots);
        }
        for lock in &options.lock {
            request = if options.create_lock {
                request.lock_on_demand(lock.as_str())
            } else {
                request.lock(lock.as_str())
            };
        }
        for lock in &options.shared {
            request = if options.create_lock {
                request.lock_on_demand(OnDemandLock::new(lock).shared())
            } else {
                request.lock_shared(lock.as_str())
            };
        }

        request = with(request, options.if_missing, Request::if_missing);
        request = with(request, options.if_unavailable, Request::if_unavailable);
        request = with(request, options.on_loss, Request::on_loss);
        request = with(request, options.timeout, Request::timeout);
        request = with(request, options.max_retries, Request::max_retries);
        request = with(request, options.lease, Request::lease);
        request = with(request, options.max_hold, Request::max_hold);
        request = with(request, options.create.clone(), Request::create_if_missing);
        request = with(request, options.id.as_deref(), Request::id);
        request = with(request, options.holder.as_deref(), Request::holder);
        request = with(request, options.priority, Request::priority);
        request = with(
            request,
            options.only_latest.as_deref(),
            Request::only_latest,
        );
        request = with(request, explanation, Request::explain);
        if options.waits_indefinitely {
            request = request.no_timeout();
        }
        if options.own_claim {
            request = request.own_claim();
        }

        Ok(if options.tries_once {
            Acquiring::Other(Box::pin(
                async move { Ok(Some(request.try_acquire().await?)) },
            ))
        } else {
            Acquiring::Waits(request.acquire())
        })
    }

    /// Starts taking slots from rate limits. Nothing is held afterwards.
    fn take(
        &self,
        client: &client::Client,
        options: &RequestOptions,
        explanation: Option<&Explanation>,
    ) -> Result<Acquiring, AcquireError> {
        let none: [&str; 0] = [];
        let mut request = match &options.worker {
            Some(worker) => client.worker(worker.as_str())?.rate_limit(none),
            None => client.rate_limit(none),
        };
        for (key, slots) in &self.slots {
            request = request.slots(key.as_str(), *slots);
        }

        request = with(request, options.if_missing, RateLimit::if_missing);
        request = with(request, options.if_unavailable, RateLimit::if_unavailable);
        // A rate limit cannot unset the client's default timeout.
        let longest = options.waits_indefinitely.then_some(time::LONGEST);
        request = with(request, options.timeout.or(longest), RateLimit::timeout);
        request = with(request, options.max_retries, RateLimit::max_retries);
        request = with(
            request,
            options.create.clone(),
            RateLimit::create_if_missing,
        );
        request = with(request, options.holder.as_deref(), RateLimit::holder);
        request = with(request, options.priority, RateLimit::priority);
        request = with(request, explanation, RateLimit::explain);

        let tries_once = options.tries_once;
        Ok(Acquiring::Other(Box::pin(async move {
            if tries_once {
                request.try_acquire().await?
            } else {
                request.acquire().await?
            }
            Ok(None)
        })))
    }
}

/// An acquisition in progress.
pub(crate) enum Acquiring {
    Waits(Acquisition),
    Other(Pin<Box<dyn Future<Output = AcquireResult> + Send>>),
}

/// The result of an acquisition. `None` for a rate limit, whose slots are not held.
pub(crate) type AcquireResult = Result<Option<client::Slots>, TryAcquireError>;

impl Future for Acquiring {
    type Output = AcquireResult;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut *self {
            Self::Waits(waits) => Pin::new(waits)
                .poll(context)
                .map(|acquired| Ok(Some(acquired?))),
            Self::Other(other) => other.as_mut().poll(context),
        }
    }
}

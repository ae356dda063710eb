//! Parses the Python arguments of a request and starts it in the SDK.

use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};
use std::time::Duration;

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyMapping, PyString};
use sluice::api::claim::ClaimIfMissing;
use sluice::client::{
    self, AcquireError, Acquisition, Explanation, LimitTemplate, RateLimit, Request, Token,
    TryAcquireError,
};

use crate::errors::invalid;
use crate::site::warn;
use crate::spec::template;
use crate::{time, with};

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
    timeout: Option<Duration>,
    /// Overrides the client's default timeout.
    waits_indefinitely: bool,
    tries_once: bool,
    max_retries: Option<u32>,
    lease: Option<Duration>,
    max_hold: Option<Duration>,
    if_missing: Option<ClaimIfMissing>,
    create: Option<LimitTemplate>,
    id: Option<String>,
    holder: Option<String>,
    priority: Option<i32>,
    only_latest: Option<String>,
    own_claim: bool,
    worker: Option<String>,
    takes: bool,
}

/// The details of a request that its exceptions include.
#[derive(Default)]
pub(crate) struct ErrorContext {
    /// The requested limits and locks.
    pub(crate) keys: Vec<String>,
    /// Whether the timeout is 0, which means a single attempt.
    pub(crate) zero_timeout: bool,
}

/// Extracts a string or an iterable of strings.
fn strings(value: &Bound<'_, PyAny>) -> PyResult<Vec<String>> {
    match value.cast::<PyString>() {
        Ok(text) => Ok(vec![text.to_str()?.to_owned()]),
        Err(_) => value
            .try_iter()?
            .map(|text| text?.extract::<String>())
            .collect(),
    }
}

fn count(slots: i64) -> PyResult<u32> {
    u32::try_from(slots).map_err(|_| invalid(format!("invalid number of slots: {slots}")))
}

/// Parses the limits argument: `"gpu"`, `["gpu", "db"]` or `{"gpu": 2}`.
fn wanted(names: &Bound<'_, PyAny>, occupy: u32) -> PyResult<Vec<(String, u32)>> {
    if let Ok(name) = names.cast::<PyString>() {
        let name = name.to_str()?;
        return Ok(match name {
            "" => Vec::new(),
            name => vec![(name.to_owned(), occupy)],
        });
    }
    if let Ok(names) = names.cast::<PyMapping>() {
        let items = names.items()?;
        let pairs = items.iter().map(|item| {
            let (name, slots) = item.extract()?;
            Ok((name, count(slots)?))
        });
        return pairs.collect();
    }
    let mut wanted: Vec<(String, u32)> = Vec::new();
    for name in strings(names)? {
        if !wanted.iter().any(|(known, _)| *known == name) {
            wanted.push((name, occupy));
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
            match name.as_str() {
                "lock" => options.lock = strings(&value)?,
                "shared" => options.shared = strings(&value)?,
                "timeout" => {
                    options.timeout = time::limit("timeout", &value)?;
                    options.waits_indefinitely = options.timeout.is_none();
                }
                "wait" => options.tries_once = !value.is_truthy()?,
                "max_retries" => options.max_retries = Some(value.extract()?),
                "lease" => options.lease = Some(time::lease(&value)?),
                "max_hold" => options.max_hold = time::max_hold(&value)?,
                "if_missing" => options.if_missing = Some(if_missing(&value)?),
                "create" => options.create = Some(template(&value)?),
                "id" => options.id = Some(value.extract()?),
                "holder" => options.holder = Some(value.extract()?),
                "priority" => options.priority = Some(value.extract()?),
                "only_latest" => options.only_latest = Some(value.extract()?),
                "own_claim" => options.own_claim = value.is_truthy()?,
                "_worker" => options.worker = Some(value.extract()?),
                "_takes" => options.takes = value.is_truthy()?,
                _ => {
                    let options = kwargs.py().import("sluice._options")?;
                    let why: String = options.call_method1("unknown", (name,))?.extract()?;
                    return Err(PyTypeError::new_err(why));
                }
            }
        }
        // Per-worker slots exist only in a family.
        if let (Some(_), Some(template)) = (&options.worker, &mut options.create) {
            template.per_worker.get_or_insert_default();
        }
        Ok(options)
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
        if occupy != 1 || args.options.is_some() {
            let is_mapping = names.is_some_and(|names| names.cast::<PyMapping>().is_ok());
            for message in args.ignored(occupy, is_mapping) {
                warn(py, message)?;
            }
        }
        Ok(args)
    }

    /// Returns a message for each option that has no effect together with the others.
    fn ignored(&self, occupy: u32, is_mapping: bool) -> impl Iterator<Item = &'static str> {
        let options = self.options();
        let has_locks = !options.lock.is_empty() || !options.shared.is_empty();
        let has_only_locks = has_locks && self.slots.is_empty();
        let has_timeout =
            options.waits_indefinitely || options.timeout.is_some_and(|it| !it.is_zero());
        let checks = [
            (
                occupy != 1 && is_mapping && self.slots.iter().any(|it| it.1 != occupy),
                "occupy is ignored because the mapping sets the slots of each limit; remove it",
            ),
            (
                occupy != 1 && has_only_locks,
                "occupy is ignored because a lock has no slots; remove it",
            ),
            (
                options.create.is_some() && has_only_locks,
                "create is ignored because it creates only limits; create the lock with `sluice create lock/NAME`",
            ),
            (
                options.tries_once && has_timeout,
                "timeout is ignored because wait=False tries only once; remove one of them",
            ),
            (
                options.tries_once && options.max_retries.is_some_and(|it| it > 0),
                "max_retries is ignored because wait=False tries only once; remove one of them",
            ),
        ];
        let ignored = checks.into_iter().filter(|(applies, _)| *applies);
        ignored.map(|(_, message)| message)
    }

    pub(crate) fn options(&self) -> &RequestOptions {
        self.options.as_deref().unwrap_or(&DEFAULT_OPTIONS)
    }

    /// Returns whether the request can fail by not being granted in time.
    pub(crate) fn can_time_out(&self) -> bool {
        !self.waits() || self.options().timeout.is_some()
    }

    /// Returns whether the request may wait in the queue.
    pub(crate) fn waits(&self) -> bool {
        let options = self.options();
        let tries_once = options.tries_once || options.timeout == Some(Duration::ZERO);
        !tries_once && options.max_retries.is_none()
    }

    /// Returns how many slots the request needs of a limit or lock that is already held. Shared
    /// locks can be held twice and do not count.
    pub(crate) fn slots_needed(&self, held: &Token) -> Option<u32> {
        if held.lock {
            return self.options().lock.contains(&held.key).then_some(1);
        }
        let mut slots = self.slots.iter();
        slots.find(|(key, _)| *key == held.key).map(|it| it.1)
    }

    /// Returns the details to include in this request's exceptions.
    pub(crate) fn error_context(&self) -> ErrorContext {
        let slots = self.slots.iter().map(|(key, _)| key);
        let options = self.options();
        let locks = options.lock.iter().chain(&options.shared);
        ErrorContext {
            keys: slots.chain(locks).cloned().collect(),
            zero_timeout: options.timeout == Some(Duration::ZERO),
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
            request = request.lock(lock.as_str());
        }
        for lock in &options.shared {
            request = request.lock_shared(lock.as_str());
        }
        request = with(request, options.if_missing, Request::if_missing);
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
        Ok(match options.tries_once {
            false => Acquiring::Waits(request.acquire()),
            true => Acquiring::Other(Box::pin(
                async move { Ok(Some(request.try_acquire().await?)) },
            )),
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
        // A rate limit cannot unset the client's default timeout.
        let longest = options.waits_indefinitely.then_some(time::LONGEST);
        request = with(request, options.timeout.or(longest), RateLimit::timeout);
        request = with(request, options.max_retries, RateLimit::max_retries);
        request = with(request, options.holder.as_deref(), RateLimit::holder);
        request = with(request, options.priority, RateLimit::priority);
        request = with(request, explanation, RateLimit::explain);
        let tries_once = options.tries_once;
        Ok(Acquiring::Other(Box::pin(async move {
            match tries_once {
                true => request.try_acquire().await?,
                false => request.acquire().await?,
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

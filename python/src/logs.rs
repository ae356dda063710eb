//! Forwards the SDK's log records to Python's `logging`, under the logger `sluice`.
//!
//! The SDK logs from threads that never call into Python, so records are queued. Any Python thread
//! that calls the SDK drains the queue. A background thread drains it otherwise; it starts on
//! demand and exits when idle. Tested by `tests/test_logs.py`.
//!
//! pyo3-log would take the GIL on the thread that renews leases.

use std::collections::VecDeque;
use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyDict;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record as Values};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};

use crate::util::locked;
use crate::wait::is_exiting;

/// Queue capacity. On overflow the oldest record is dropped.
const RECORDS_MAX: usize = 1_000;
/// The background thread exits after being idle for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long process exit or closing a client waits for the background thread.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum fork depth at which logging works. Each generation has a separate queue, because the
/// parent's queue may be locked by a thread that does not exist in the child.
const GENERATIONS_MAX: usize = 8;
/// No process has this ID.
const UNCLAIMED: u32 = 0;
/// An unused level that detects configuration changes: `logging` caches whether it is enabled, and
/// clears that cache whenever any level is set.
const SENTINEL_LEVEL: u32 = 7;

/// The lowest enabled `logging` level.
static LEVEL: AtomicU32 = AtomicU32::new(u32::MAX);
static QUEUES: [Queue; GENERATIONS_MAX] = [const { Queue::new() }; GENERATIONS_MAX];
/// Whether the queue may be non-empty.
static HAS_RECORDS: AtomicBool = AtomicBool::new(false);

struct Record {
    level: u32,
    text: String,
    fields: Vec<(&'static str, String)>,
}

struct Queue {
    /// The ID of the process that uses this queue, or [`UNCLAIMED`].
    process: AtomicU32,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    records: VecDeque<Record>,
    /// Whether the background thread is running.
    is_running: bool,
    /// Whether the background thread must stop.
    is_stopping: bool,
}

impl Queue {
    const fn new() -> Self {
        Self {
            process: AtomicU32::new(UNCLAIMED),
            state: Mutex::new(State {
                records: VecDeque::new(),
                is_running: false,
                is_stopping: false,
            }),
            changed: Condvar::new(),
        }
    }

    fn push(&'static self, record: Record) {
        let mut state = locked(&self.state);
        if state.records.len() >= RECORDS_MAX {
            state.records.pop_front();
        }
        state.records.push_back(record);
        HAS_RECORDS.store(true, Ordering::Release);

        if !state.is_running && !state.is_stopping && !is_exiting() {
            let thread = std::thread::Builder::new().name("sluice-log".to_owned());
            state.is_running = thread.spawn(move || self.run()).is_ok();
        }
        self.changed.notify_all();
    }

    /// The background thread: drains the records that no other thread has drained.
    fn run(&self) {
        let mut state = locked(&self.state);
        loop {
            let is_idle = |state: &mut State| state.records.is_empty() && !state.is_stopping;
            let waited = self
                .changed
                .wait_timeout_while(state, IDLE_TIMEOUT, is_idle);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            if state.records.is_empty() || state.is_stopping {
                state.is_running = false;
                self.changed.notify_all();
                return;
            }

            drop(state);
            let has_python = Python::try_attach(drain).is_some();
            state = locked(&self.state);
            if !has_python {
                state.records.clear();
            }
        }
    }

    /// Stops the background thread and waits for it.
    fn stop(&self) {
        let mut state = locked(&self.state);
        state.is_stopping = true;
        self.changed.notify_all();

        let is_running = |state: &mut State| state.is_running;
        let waited = self
            .changed
            .wait_timeout_while(state, STOP_TIMEOUT, is_running);
        waited.unwrap_or_else(PoisonError::into_inner).0.is_stopping = false;
    }
}

/// Returns the queue of this process. The first call claims one that no ancestor has used.
fn claim_queue() -> Option<&'static Queue> {
    let this = std::process::id();
    for queue in &QUEUES {
        let claimed =
            queue
                .process
                .compare_exchange(UNCLAIMED, this, Ordering::Relaxed, Ordering::Relaxed);
        if claimed.is_ok() || claimed == Err(this) {
            return Some(queue);
        }
    }
    None
}

/// Drains the queue into `logging` on the current thread.
fn drain(py: Python<'_>) {
    HAS_RECORDS.store(false, Ordering::Release);
    let Some(queue) = claim_queue() else { return };
    loop {
        let Some(record) = locked(&queue.state).records.pop_front() else {
            return;
        };
        if let Err(error) = emit(py, record) {
            error.write_unraisable(py, None);
        }
    }
}

fn emit(py: Python<'_>, record: Record) -> PyResult<()> {
    static EMIT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let fields = PyDict::new(py);
    for (name, value) in record.fields {
        fields.set_item(name, value)?;
    }

    let emit = EMIT.import(py, "sluice._log", "emit")?;
    emit.call1((record.level, record.text, fields)).map(drop)
}

/// Drains the queue into `logging` if it may be non-empty.
pub(crate) fn flush(py: Python<'_>) {
    if HAS_RECORDS.load(Ordering::Acquire) {
        drain(py);
    }
}

/// Drains the queue and stops the background thread.
pub(crate) fn stop(py: Python<'_>) {
    flush(py);
    py.detach(|| {
        if let Some(queue) = claim_queue() {
            queue.stop();
        }
    });
}

/// Synchronizes the log level with `logging`. Almost free unless some level has changed.
pub(crate) fn sync_level(py: Python<'_>) -> PyResult<()> {
    static LOGGER: PyOnceLock<(Py<PyAny>, Option<Py<PyDict>>)> = PyOnceLock::new();
    let (logger, cache) = LOGGER.get_or_try_init(py, || -> PyResult<_> {
        let logger = py.import("sluice._log")?.getattr("LOGGER")?;
        // If a future Python removes this private cache, query the logger every time.
        let cache = logger
            .getattr("_cache")
            .ok()
            .and_then(|cache| cache.cast_into::<PyDict>().ok());
        Ok((logger.unbind(), cache.map(Bound::unbind)))
    })?;
    if let Some(cache) = cache
        && cache.bind(py).contains(SENTINEL_LEVEL)?
    {
        return Ok(());
    }

    let is_enabled = |level: u32| -> PyResult<bool> {
        logger
            .call_method1(py, intern!(py, "isEnabledFor"), (level,))?
            .is_truthy(py)
    };
    is_enabled(SENTINEL_LEVEL)?;
    let mut level = u32::MAX;
    for lower in [Level::ERROR, Level::WARN, Level::INFO, Level::DEBUG] {
        if is_enabled(number(&lower))? {
            level = number(&lower);
        }
    }

    if LEVEL.swap(level, Ordering::Relaxed) != level {
        // Every call after the first fails harmlessly, because the subscriber is already set.
        let _ = tracing::subscriber::set_global_default(ToPython);
        tracing::callsite::rebuild_interest_cache();
    }
    Ok(())
}

/// Returns the numeric `logging` level.
fn number(level: &Level) -> u32 {
    match *level {
        Level::ERROR => 40,
        Level::WARN => 30,
        Level::INFO => 20,
        Level::DEBUG => 10,
        Level::TRACE => 5,
    }
}

/// A subscriber that queues the SDK's events and ignores spans.
struct ToPython;

impl Subscriber for ToPython {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if !metadata.is_span() && metadata.target().starts_with("sluice") {
            Interest::sometimes()
        } else {
            Interest::never()
        }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        number(metadata.level()) >= LEVEL.load(Ordering::Relaxed)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        let level = LEVEL.load(Ordering::Relaxed);
        let all = [Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
        let lowest = all.into_iter().find(|candidate| number(candidate) >= level);
        Some(lowest.map_or(LevelFilter::OFF, LevelFilter::from_level))
    }

    fn event(&self, event: &Event<'_>) {
        let mut record = Record {
            level: number(event.metadata().level()),
            text: String::new(),
            fields: Vec::new(),
        };
        event.record(&mut record);
        if let Some(queue) = claim_queue() {
            queue.push(record);
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Values<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

impl Visit for Record {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            let _ = write!(self.text, "{value:?}");
        } else {
            self.fields.push((field.name(), format!("{value:?}")));
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.fields.push((field.name(), value.to_owned()));
    }
}

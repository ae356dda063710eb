//! The native part of the Python package `sluice`: a thin binding over the SDK. `sluice/` contains
//! the Python part, and [docs/python.md](../../docs/python.md) is the user guide.
//!
//! Modules are layered, and each imports only from those after it (enforced by `tests/repository/architecture.rs`):
//!
//! | module | purpose |
//! |---|---|
//! | `client_methods` | the Python methods of `Client` |
//! | `limit_terms` | reads the settings of a limit for `sluice.prefect` |
//! | `lock` | the native part of `sluice.Lock` |
//! | `request` | a request, used in `with` or `async with`, as a decorator, or with `acquire()` |
//! | `default_client` | the client of the module-level functions |
//! | `client`, `options` | [`client::Client`], which connects lazily |
//! | `connection` | registry of connections, for forks and process exit |
//! | `locks` | the lock manager |
//! | `guard` | a signal-safe `__exit__` for context managers written in Python |
//! | `exit` | pairs each `__enter__` with its `__exit__` |
//! | `with_blocks` | registry of open blocks and acquired locks |
//! | `slots` | the `Slots` class |
//! | `own_blocks` | the caller's open blocks, whose expired claims are renewed |
//! | `stop_on_loss` | stops or reports a block whose slots are lost |
//! | `cancel_on_loss` | cancels an `async with` block when its slots are lost |
//! | `held` | held slots, and their release on garbage collection |
//! | `pending` | an operation in progress, for threads and asyncio |
//! | `ready` | awaitables that are already resolved |
//! | `logs` | forwards SDK log records to `logging` |
//! | `wait` | blocks a thread, interruptibly by Ctrl-C |
//! | `gevent` | blocks a greenlet |
//! | `loop_waker`, `pending_state` | polls SDK futures from an event loop |
//! | `request_args`, `spec`, `time` | parsing of request options, limit specs and durations |
//! | `errors`, `limit_status` | conversion of SDK errors and limit snapshots |
//! | `site` | the application's call site, for warnings |
//! | `exception` | creates Python exceptions |
//! | `fork_local` | values that a forked child never touches |
//! | `util` | helpers for mutexes, lists and builders |
//!
//! Three rules prevent deadlocks:
//!
//! - The SDK's threads never call into Python.
//! - No lock of this crate is held while Python code runs or a thread waits.
//! - A forked child leaks the values that it inherited instead of dropping them.

mod cancel_on_loss;
mod client;
mod client_methods;
mod connection;
mod default_client;
mod errors;
mod exception;
mod exit;
mod fork_local;
mod gevent;
mod guard;
mod held;
mod limit_status;
mod limit_terms;
mod lock;
mod locks;
mod logs;
mod loop_waker;
mod options;
mod own_blocks;
mod pending;
mod pending_state;
mod ready;
mod request;
mod request_args;
mod site;
mod slots;
mod spec;
mod stop_on_loss;
mod time;
mod util;
mod wait;
mod with_blocks;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use sluice_api::key::{Key, quoted};
use sluice_api::{BadRate, Rate};

/// Creates an all-or-nothing request for slots and locks. Nothing is sent until it is entered.
///
/// Use it in `with` or `async with`, as a decorator, or call `acquire()`. A request can be entered
/// any number of times.
///
/// names: `"gpu"`, `"gpu=2"`, `["gpu", "db"]` or `{"gpu": 2}`
/// occupy: number of slots of each limit
/// lock, shared: locks to acquire together with the slots, exclusively or shared
/// timeout: seconds, a timedelta or "10m" to wait before `AcquireTimeout`; `math.inf` waits indefinitely
/// wait: if False, try once and raise `NotFree` on failure
/// max_retries: retry this many times with backoff instead of queueing
/// if_missing: if a limit does not exist, raise an error ("deny"), "wait" for it or "ignore" it
/// create: spec for missing limits: a number, a rate such as "5/s", or a ConcurrencyLimit `spec`
/// create_lock: the locks have any name, such as a branch; create them, and delete them when idle
/// lease: seconds until the slots of a killed process are freed
/// max_hold: seconds after which the slots are revoked
/// id: idempotency key; the same id acquires only once, even across restarts
/// holder, priority: human-readable description of the holder; priority in the queue
/// only_latest: a name; among requests with this name, only the newest keeps waiting
/// own_claim: use a dedicated claim, so that `Slots.detach()` works
/// on_loss: if the lease expires, "stop" the work or "continue" it, possibly beyond the limit
/// if_unavailable: if the API server or controller does not respond, "fail" or "proceed" without slots
#[pyfunction]
#[pyo3(
    signature = (names=None, occupy=1, **options),
    text_signature = "(names=None, occupy=1, *, lock=(), shared=(), timeout=None, wait=True, \
         max_retries=None, if_missing='deny', create=None, create_lock=False, lease=None, \
         max_hold=None, id=None, holder=None, priority=None, only_latest=None, own_claim=False, \
         on_loss='stop', if_unavailable=None)"
)]
fn concurrency(
    py: Python<'_>,
    names: Option<&Bound<'_, PyAny>>,
    occupy: i64,
    options: Option<&Bound<'_, PyDict>>,
) -> PyResult<request::Request> {
    request::Request::new(py, None, names, occupy, options)
}

/// Returns the valid key that is closest to `name`, such as `db-writes` for `DB_writes`.
#[pyfunction]
fn _key_like(name: &str) -> Option<String> {
    Key::like(name).map(|key| key.to_string())
}

/// Parses a rate such as `100/min` into whole slots and the seconds in which they refill.
#[pyfunction]
fn _rate(text: &str) -> PyResult<(u32, f64)> {
    let rate = text
        .parse::<Rate>()
        .map_err(|why| invalid_rate(text, why))?;
    Ok((rate.slots(), rate.period().as_secs_f64()))
}

/// Returns the spec of the limit that a rate such as `100/min` defines, as JSON.
#[pyfunction]
fn _rate_spec(text: &str) -> PyResult<String> {
    let bucket = text
        .parse()
        .and_then(Rate::bucket)
        .map_err(|why| invalid_rate(text, why))?;
    serde_json::to_string(&bucket).map_err(exception::invalid)
}

fn invalid_rate(text: &str, why: BadRate) -> PyErr {
    exception::invalid(format!("invalid rate {}: {why}", quoted(text)))
}

/// The native extension module of `sluice`.
#[pymodule]
fn _sluice(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add("__version__", env!("CARGO_PKG_VERSION"))?;

    module.add_class::<client::Client>()?;
    module.add_class::<request::Request>()?;
    module.add_class::<lock::LockBase>()?;
    module.add_class::<guard::Guard>()?;
    module.add_class::<slots::Slots>()?;
    module.add_class::<pending::Pending>()?;
    module.add_class::<loop_waker::LoopWaker>()?;
    module.add_class::<locks::Locks>()?;
    module.add_class::<limit_terms::TermsRead>()?;

    module.add_function(wrap_pyfunction!(concurrency, module)?)?;
    module.add_function(wrap_pyfunction!(_key_like, module)?)?;
    module.add_function(wrap_pyfunction!(_rate, module)?)?;
    module.add_function(wrap_pyfunction!(limit_terms::_has_lease, module)?)?;
    module.add_function(wrap_pyfunction!(_rate_spec, module)?)?;
    module.add_function(wrap_pyfunction!(site::warn, module)?)?;
    module.add_function(wrap_pyfunction!(default_client::_use, module)?)?;
    module.add_function(wrap_pyfunction!(default_client::_current, module)?)?;
    module.add_function(wrap_pyfunction!(connection::_after_fork, module)?)?;
    module.add_function(wrap_pyfunction!(connection::_close_all, module)?)?;
    module.add_function(wrap_pyfunction!(default_client::_cycles, module)?)?;
    Ok(())
}

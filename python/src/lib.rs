//! The Python package `sluice`: a thin binding over the SDK. `sluice/` has the part that is written in Python, and
//! [docs/python.md](../../docs/python.md) says how it is used.
//!
//! | module | what |
//! |---|---|
//! | `client`, `options` | [`client::Client`]: connects on first use |
//! | `current` | the client of the module's functions |
//! | `connection` | all connections, for forks and for the end of the process |
//! | `asked`, `spec`, `time` | parses a request's options, limit specs and durations |
//! | `request` | a request: used in `with`, `async with`, as a decorator, or with `acquire()` |
//! | `lock` | the native part of `sluice.Lock` |
//! | `exit` | pairs each `__enter__` with its `__exit__` |
//! | `entered` | registry of open blocks and acquired locks |
//! | `guard` | a signal-safe `__exit__` for context managers written in Python |
//! | `acquired` | what a thread holds without a block |
//! | `slots`, `held` | slots that are held; their release on garbage collection |
//! | `site` | the application's line, for warnings |
//! | `wait` | blocks a thread; Ctrl-C ends the wait |
//! | `green` | blocks a greenlet of gevent |
//! | `pending` | lets an event loop wait |
//! | `ready` | awaitables whose result exists already |
//! | `watch` | a block of `async with` ends when its slots are lost |
//! | `locks` | locks by key and holder |
//! | `process` | what belongs to one process, and is never touched in a forked child |
//! | `errors`, `seen` | the SDK's errors as exceptions; limits as they show them |
//! | `logs` | the SDK's log records, for `logging` |
//!
//! Three rules prevent deadlocks. The SDK's threads never touch Python. No lock of this crate is held while Python runs
//! or a thread waits. A forked child never drops what it has copied from its parent, but forgets it.

mod acquired;
mod asked;
mod client;
mod connection;
mod current;
mod entered;
mod errors;
mod exit;
mod green;
mod guard;
mod held;
mod lock;
mod locks;
mod logs;
mod options;
mod pending;
mod process;
mod ready;
mod request;
mod seen;
mod site;
mod slots;
mod spec;
mod time;
mod wait;
mod watch;

use std::sync::{Mutex, MutexGuard, PoisonError};

use pyo3::prelude::*;
use pyo3::types::PyDict;

/// Locks the mutex, even if a thread panicked while it held the lock.
fn locked<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Appends to a list, and removes its stale items when it is full. Takes amortised constant time.
fn push_pruning<T>(list: &mut Vec<T>, item: T, is_live: impl FnMut(&T) -> bool) {
    if list.len() == list.capacity() {
        list.retain(is_live);
        list.reserve(list.len());
    }
    list.push(item);
}

/// Passes a value to a builder, if there is one.
fn with<B, T>(builder: B, given: Option<T>, say: impl FnOnce(B, T) -> B) -> B {
    match given {
        Some(given) => say(builder, given),
        None => builder,
    }
}

/// Asks for slots and locks: all of it, or nothing. Nothing is sent before it is entered.
///
/// Use it in `with` or `async with`, as a decorator, or call `acquire()`. Make it once, and enter it as often as needed.
///
/// names: `"gpu"`, `["gpu", "db"]` or `{"gpu": 2}`
/// occupy: how many slots of each name
/// lock, shared: locks that are taken together with the slots, exclusively or with others
/// timeout: longest wait, in seconds or as a timedelta; then `AcquireTimeout`. `math.inf` waits indefinitely
/// wait: with False it tries once; then `NotFree`
/// max_retries: tries so many times again with pauses, in place of queueing
/// if_missing: for a limit that does not exist: "deny" is an error, "wait" for it, "ignore" it
/// create: creates missing limits: a number, a rate such as "5/s", or the `spec` of a ConcurrencyLimit
/// lease: seconds until the slots of a killed process are free
/// max_hold: the slots are lost after so many seconds
/// id: the same id acquires once, also after a restart
/// holder, priority: who asks, for people; the place in the queue
/// only_latest: a name; of the requests with this name, only the newest waits
/// own_claim: shares its claim with no other acquisition, so that `Slots.detach()` works
#[pyfunction]
#[pyo3(
    signature = (names=None, occupy=1, **options),
    text_signature = "(names=None, occupy=1, *, lock=(), shared=(), timeout=None, wait=True, max_retries=None, if_missing='deny', create=None, \
                  lease=None, max_hold=None, id=None, holder=None, priority=None, only_latest=None, own_claim=False)"
)]
fn concurrency(
    py: Python<'_>,
    names: Option<&Bound<'_, PyAny>>,
    occupy: i64,
    options: Option<&Bound<'_, PyDict>>,
) -> PyResult<request::Request> {
    request::Request::new(py, None, names, occupy, options)
}

/// The key that is most like a name, as in `db-writes` for `DB_writes`.
#[pyfunction]
fn _key_like(name: &str) -> Option<String> {
    sluice::api::key::Key::like(name).map(|key| key.to_string())
}

/// The part of `sluice` that is written in Rust.
#[pymodule]
fn _sluice(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add("__version__", env!("CARGO_PKG_VERSION"))?;
    module.add_class::<client::Client>()?;
    module.add_class::<request::Request>()?;
    module.add_class::<lock::LockBase>()?;
    module.add_class::<guard::Guard>()?;
    module.add_class::<slots::Slots>()?;
    module.add_class::<pending::Pending>()?;
    module.add_class::<pending::LoopWaker>()?;
    module.add_class::<locks::Locks>()?;
    module.add_function(wrap_pyfunction!(concurrency, module)?)?;
    module.add_function(wrap_pyfunction!(_key_like, module)?)?;
    module.add_function(wrap_pyfunction!(site::warn, module)?)?;
    module.add_function(wrap_pyfunction!(current::_use, module)?)?;
    module.add_function(wrap_pyfunction!(current::_current, module)?)?;
    module.add_function(wrap_pyfunction!(connection::_after_fork, module)?)?;
    module.add_function(wrap_pyfunction!(connection::_close_all, module)?)?;
    module.add_function(wrap_pyfunction!(current::_cycles, module)?)?;
    Ok(())
}

//! Self-deadlock detection: finds the slots that a waiting request needs and that its caller holds.
//! `sluice._deadlock` compares them with the limit's size, and warns. With a [`proof`] that the wait
//! cannot end, the call raises instead.
//!
//! Tested by `tests/test_nested.py`, `tests/test_blocked_loop.py` and `tests/test_self_deadlock.py`.

mod proof;

use std::collections::HashMap;
use std::future::poll_fn;
use std::task::Poll;
use std::time::{Duration, Instant};

use futures::future::{Either, select};
use pyo3::prelude::*;
use sluice_client::{AcquireError, LookupKind, Token, TryAcquireError};

use self::proof::{Suspects, Waiter};
use crate::cancel_on_loss::running_loop;
use crate::client::Client;
use crate::gevent::gevent_waker;
use crate::pending::{Pending, pending, settled};
use crate::request_args::{AcquireResult, Acquiring, RequestArgs};
use crate::thread_holds;
use crate::wait::wait;
use crate::with_blocks::{enclosing_tokens, suspended};

/// How long a synchronous call waits before it tries a proof or inspects its event loop. On a cluster, even a
/// request for free slots waits for a round trip, and must not pay for a read of the limit.
const CHECK_DELAY: Duration = Duration::from_millis(500);

/// How long a synchronous call can block a loop whose tasks hold any of the same limit without a
/// warning. Other processes may hold the rest and be blocked in the same way, which only the
/// duration reveals. This is well above a grant on a slow API server.
const LONG_WAIT: Duration = Duration::from_secs(10);

/// The code that holds slots, relative to a waiting call.
#[derive(Clone, Copy, PartialEq)]
enum Holder {
    EnclosingBlock,
    /// A block that the calling task entered in a generator or an asynchronous exit stack.
    SuspendedBlock,
    /// An earlier `acquire()` of the calling thread.
    Thread,
    /// A task of the event loop that the call blocks.
    Task,
}

/// A limit or lock that a request is waiting for and its caller already holds. The field names
/// match `sluice._deadlock.HeldEntry`.
#[derive(IntoPyObject)]
struct Overlap {
    is_lock: bool,
    key: String,
    /// The slots of all holders together.
    held: u32,
    requested: u32,
    /// The first of those holders.
    #[pyo3(into_py_with = holder_name)]
    holder: Holder,
}

fn holder_name<'py>(
    holder: std::borrow::Cow<'_, Holder>,
    py: Python<'py>,
) -> PyResult<Bound<'py, PyAny>> {
    let name = match *holder {
        Holder::EnclosingBlock | Holder::SuspendedBlock => "block",
        Holder::Thread => "thread",
        Holder::Task => "task",
    };
    Ok(name.into_pyobject(py)?.into_any())
}

/// Adds up the held slots of each limit and lock that the request is waiting for.
fn overlaps<const N: usize>(args: &RequestArgs, held: [(Holder, Vec<Token>); N]) -> Vec<Overlap> {
    let mut found: Vec<Overlap> = Vec::new();
    if !args.waits() {
        return found;
    }

    for (holder, tokens) in held {
        for token in tokens {
            let Some(requested) = args.slots_needed(&token) else {
                continue;
            };

            let held = token.slots.max(1);
            let is_same =
                |known: &&mut Overlap| known.is_lock == token.lock && known.key == token.key;
            match found.iter_mut().find(is_same) {
                Some(known) => known.held = known.held.saturating_add(held),
                None => found.push(Overlap {
                    is_lock: token.lock,
                    key: token.key,
                    held,
                    requested,
                    holder,
                }),
            }
        }
    }
    found
}

/// The form of an asynchronous wait.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Wait {
    /// `async with`.
    Block,
    /// `aacquire()`, whose result another task may await, so that an enclosing block is no reason
    /// for a warning.
    Call,
}

/// Returns a coroutine that awaits an acquisition, and raises or warns if its task holds the slots.
pub(super) fn settled_checked<'py>(
    request: &Bound<'py, PyAny>,
    args: &RequestArgs,
    client: Py<Client>,
    acquisition: Pending,
    form: Wait,
) -> PyResult<Bound<'py, PyAny>> {
    let py = request.py();
    let warns = form == Wait::Block && args.waits();
    if !warns && !args.waits_until_free(client.get().has_timeout()) {
        return settled(py, acquisition);
    }

    let held = enclosing_tokens(py);
    if !held.iter().any(|token| args.requests(token)) {
        return settled(py, acquisition);
    }

    let overlaps = overlaps(args, [(Holder::EnclosingBlock, held)]);
    let arguments = (request, client, overlaps, acquisition, warns);
    py.import("sluice._deadlock")?
        .call_method1("acheck_and_wait", arguments)
}

/// Returns an operation that fails if the slots of the running task provably block the request.
pub(super) fn prove_for_task(
    py: Python<'_>,
    args: &RequestArgs,
    client: &Client,
) -> PyResult<Pending> {
    let suspects = Suspects::find(py, args, client, Waiter::Task)?;
    let keys = args.error_context().keys;
    Ok(pending(suspects.prove(), |py, deadlock| match deadlock {
        Some(deadlock) => Err(deadlock.error(py, keys)),
        None => Ok(py.None()),
    }))
}

/// Blocks until the acquisition finishes, and raises or warns if its caller holds the slots.
pub(super) fn wait_checked(
    request: &Bound<'_, PyAny>,
    args: &RequestArgs,
    client: &Client,
    mut acquiring: Acquiring,
) -> PyResult<AcquireResult> {
    let py = request.py();
    if args.waits_until_free(client.has_timeout())
        && let Some(acquired) = raise_if_proven(py, args, client, &mut acquiring)?
    {
        return Ok(acquired);
    }

    warn_if_held_by_caller(request, args)?;
    wait_watching_loop(py, args, client, acquiring)
}

/// Raises if a synchronous call provably cannot succeed. Returns its result if it finishes meanwhile.
fn raise_if_proven(
    py: Python<'_>,
    args: &RequestArgs,
    client: &Client,
    acquiring: &mut Acquiring,
) -> PyResult<Option<AcquireResult>> {
    // A greenlet can be inside a `gevent.Timeout`, which nothing reveals.
    if gevent_waker(py)?.is_some() {
        return Ok(None);
    }

    let delay = elapsed(Instant::now(), CHECK_DELAY);
    if let Either::Left((acquired, _)) = wait(py, select(&mut *acquiring, delay))? {
        return Ok(Some(acquired));
    }
    if !is_held_on_this_thread(py, args)? {
        return Ok(None);
    }

    let waiter = if is_blocking_loop(py)? {
        Waiter::EventLoop
    } else {
        Waiter::Thread
    };
    let proving = Box::pin(Suspects::find(py, args, client, waiter)?.prove());
    match wait(py, select(acquiring, proving))? {
        Either::Left((acquired, _)) => Ok(Some(acquired)),
        Either::Right((Some(deadlock), _)) => Err(deadlock.error(py, args.error_context().keys)),
        Either::Right((None, _)) => Ok(None),
    }
}

/// Returns whether this thread or one of its tasks holds a requested limit or lock.
fn is_held_on_this_thread(py: Python<'_>, args: &RequestArgs) -> PyResult<bool> {
    let holds = thread_holds::of_this_thread(py)?;
    let suspended = suspended(py)?;
    let held = [
        enclosing_tokens(py),
        holds.by_caller,
        holds.by_tasks,
        suspended.by_caller,
        suspended.by_other_tasks,
    ];
    Ok(held.iter().flatten().any(|token| args.requests(token)))
}

/// Warns if a synchronous call of `request` is waiting for slots that its caller holds.
fn warn_if_held_by_caller(request: &Bound<'_, PyAny>, args: &RequestArgs) -> PyResult<()> {
    let py = request.py();
    let held_by_caller = || -> PyResult<_> {
        let held = [
            (Holder::EnclosingBlock, enclosing_tokens(py)),
            (Holder::Thread, thread_holds::of_this_thread(py)?.by_caller),
        ];
        Ok(overlaps(args, held))
    };
    if held_by_caller()?.is_empty() {
        return Ok(());
    }

    let deadlock = py.import("sluice._deadlock")?;
    let is_only_thread = deadlock.call_method0("is_only_thread")?;
    // Read again: another thread may have released the slots and exited meanwhile.
    deadlock.call_method1(
        "warn_if_deadlock",
        (request, held_by_caller()?, is_only_thread),
    )?;
    Ok(())
}

/// Blocks until the acquisition finishes. Warns at most once: if it is overdue or times out because
/// tasks of this thread's event loop hold the slots, or else after [`LONG_WAIT`] if they hold any.
fn wait_watching_loop(
    py: Python<'_>,
    args: &RequestArgs,
    client: &Client,
    mut acquiring: Acquiring,
) -> PyResult<AcquireResult> {
    let started = Instant::now();
    match wait(py, select(&mut acquiring, elapsed(started, CHECK_DELAY)))? {
        Either::Left((
            timed_out @ Err(TryAcquireError::Acquire(AcquireError::Timeout { .. })),
            _,
        )) => {
            warn_if_held_by_tasks(py, args, client, started, std::future::pending::<()>())?;
            return Ok(timed_out);
        }
        Either::Left((acquired, _)) => return Ok(acquired),
        Either::Right(((), _)) => {}
    }

    match warn_if_held_by_tasks(py, args, client, started, &mut acquiring)? {
        Check::Overtaken(acquired) => return Ok(acquired),
        Check::Warned => return wait(py, acquiring),
        Check::Passed => {}
    }

    if let Either::Left((acquired, _)) =
        wait(py, select(&mut acquiring, elapsed(started, LONG_WAIT)))?
    {
        return Ok(acquired);
    }
    warn_of_long_wait(py, args)?;
    wait(py, acquiring)
}

/// Completes at its first poll after the delay. It needs no timer, because `wait` polls periodically.
fn elapsed(started: Instant, delay: Duration) -> impl Future<Output = ()> + Send + Unpin {
    poll_fn(move |_| {
        if started.elapsed() < delay {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    })
}

/// The result of comparing the slots of tasks with the size of their limits.
enum Check<T> {
    Passed,
    Warned,
    /// The acquisition finished first, with this output: reading the limits must not delay it.
    Overtaken(T),
}

/// Warns if the request cannot be granted until tasks of this thread's event loop release their slots.
fn warn_if_held_by_tasks<F>(
    py: Python<'_>,
    args: &RequestArgs,
    client: &Client,
    started: Instant,
    acquiring: F,
) -> PyResult<Check<F::Output>>
where
    F: Future<Output: Send> + Send + Unpin,
{
    let overlaps = held_by_tasks(py, args)?;
    if overlaps.is_empty() {
        return Ok(Check::Passed);
    }

    let limits = overlaps.iter().filter(|overlap| !overlap.is_lock);
    let keys = limits.map(|overlap| overlap.key.clone()).collect();
    let client = client.with(py, Clone::clone)?;
    // A read without a response must not delay the warning about a long wait.
    let reading = select(
        Box::pin(read_sizes(client, keys)),
        elapsed(started, LONG_WAIT),
    );
    let sizes = match wait(py, select(acquiring, reading))? {
        Either::Left((acquired, _)) => return Ok(Check::Overtaken(acquired)),
        Either::Right((Either::Left((sizes, _)), _)) => sizes,
        Either::Right((Either::Right(_), _)) => HashMap::new(),
    };

    let has_warned = py
        .import("sluice._deadlock")?
        .call_method1("warn_if_loop_is_blocked", (overlaps, sizes))?
        .is_truthy()?;
    Ok(if has_warned {
        Check::Warned
    } else {
        Check::Passed
    })
}

/// Warns if other tasks of this thread's event loop hold a requested limit or lock, in any amount or mode.
fn warn_of_long_wait(py: Python<'_>, args: &RequestArgs) -> PyResult<()> {
    if !is_blocking_loop(py)? {
        return Ok(());
    }

    let mut held = suspended(py)?.by_other_tasks;
    held.extend(thread_holds::of_this_thread(py)?.by_tasks);

    if let Some(token) = held.into_iter().find(|token| args.requests(token)) {
        let arguments = (token.lock, token.key, LONG_WAIT.as_secs());
        py.import("sluice._deadlock")?
            .call_method1("warn_of_long_wait", arguments)?;
    }
    Ok(())
}

/// Returns whether a synchronous wait on this thread blocks an event loop.
fn is_blocking_loop(py: Python<'_>) -> PyResult<bool> {
    // A waiting greenlet blocks neither its thread nor the other greenlets.
    Ok(running_loop(py)?.is_some() && gevent_waker(py)?.is_none())
}

/// Returns the overlaps in which tasks of the event loop that this call blocks have a part.
fn held_by_tasks(py: Python<'_>, args: &RequestArgs) -> PyResult<Vec<Overlap>> {
    if !is_blocking_loop(py)? {
        return Ok(Vec::new());
    }

    let holds = thread_holds::of_this_thread(py)?;
    let suspended = suspended(py)?;
    let held = [
        (Holder::Task, suspended.by_other_tasks),
        (Holder::Task, holds.by_tasks),
        (Holder::SuspendedBlock, suspended.by_caller),
        (Holder::EnclosingBlock, enclosing_tokens(py)),
        (Holder::Thread, holds.by_caller),
    ];
    let mut overlaps = overlaps(args, held);
    overlaps.retain(|overlap| matches!(overlap.holder, Holder::Task | Holder::SuspendedBlock));
    Ok(overlaps)
}

/// Returns the slots of each limit. A limit that cannot be read is omitted, because a diagnosis
/// must not fail the acquisition.
async fn read_sizes(client: sluice_client::Client, keys: Vec<String>) -> HashMap<String, i64> {
    let lookups = client.look_up(LookupKind::Limit, keys.clone()).await;
    std::iter::zip(keys, lookups)
        .filter_map(|(key, lookup)| Some((key, lookup.status.found?.slots?)))
        .collect()
}

//! Self-deadlock detection, decided from the stack.
//!
//! A request without a timeout raises if it cannot fit beside the `with` blocks that its own wait suspends. Any other
//! wait for a limit or lock that the caller holds warns once, after [`LONG_WAIT`]. Tested by `tests/test_deadlock.py`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::{Duration, Instant};

use futures::future::{Either, select};
use pyo3::prelude::*;
use pyo3::types::PyDict;
use sluice_client::{self as client, Found, LookupKind, Token};

use crate::cancel_on_loss::running_loop;
use crate::client::Client;
use crate::exception::build_exception;
use crate::gevent::gevent_waker;
use crate::held::Held;
use crate::pending::{Pending, pending, settled};
use crate::request_args::{AcquireResult, Acquiring, RequestArgs};
use crate::site::warn;
use crate::util::push_pruning;
use crate::wait::wait;
use crate::with_blocks;

/// How long a call waits before it reads a limit. On a cluster, even a request for free slots waits for a round trip.
const CHECK_DELAY: Duration = Duration::from_millis(500);

/// How long a call waits for slots that it partly holds before it warns. Other processes may hold the rest and be blocked
/// in the same way, which only the duration reveals. This is well above a grant on a slow API server.
const LONG_WAIT: Duration = Duration::from_secs(10);

const IN_BLOCK: &str = "request all slots together, or exit the outer block first";
const IN_LOOP: &str = "this call blocks the event loop, so use `async with` or `await aacquire()`";

thread_local! {
    /// The slots that this thread and its tasks have acquired.
    static ACQUIRED: RefCell<Vec<Weak<Held>>> = const { RefCell::new(Vec::new()) };
}

/// Records slots that this thread has acquired.
pub(super) fn record(held: &Arc<Held>) {
    let is_live = |held: &Weak<Held>| held.strong_count() > 0;
    ACQUIRED.with_borrow_mut(|acquired| push_pruning(acquired, Arc::downgrade(held), is_live));
}

/// Blocks until the acquisition finishes, and raises or warns if its caller holds the slots.
pub(super) fn wait_checked(
    py: Python<'_>,
    args: &RequestArgs,
    client: &Client,
    mut acquiring: Acquiring,
) -> PyResult<AcquireResult> {
    let started = Instant::now();
    let delay = |delay| elapsed(started, delay);
    if let Either::Left((acquired, _)) = wait(py, select(&mut acquiring, delay(CHECK_DELAY)))? {
        return Ok(acquired);
    }

    // A waiting greenlet blocks neither its thread nor the other greenlets.
    let is_greenlet = gevent_waker(py)?.is_some();
    let blocks_loop = !is_greenlet && running_loop(py)?.is_some();
    let enclosing = with_blocks::enclosing_slots(py, |_| true);
    let of_tasks = if blocks_loop {
        with_blocks::suspended_slots(py)
    } else {
        Vec::new()
    };

    let fix = if requested(args, &of_tasks).is_some() {
        IN_LOOP
    } else {
        IN_BLOCK
    };
    let check = Box::pin(find_deadlock(
        py,
        args,
        client,
        &[&*enclosing, &of_tasks].concat(),
    )?);
    // A read without a response must delay neither the grant nor the warning.
    match wait(py, select(&mut acquiring, select(check, delay(LONG_WAIT))))? {
        Either::Left((acquired, _)) => return Ok(acquired),
        Either::Right((Either::Left((Some(cause), _)), _)) => {
            return Err(denial(py, &cause, fix, args.error_context().keys));
        }
        Either::Right(_) => {}
    }

    if let Either::Left((acquired, _)) = wait(py, select(&mut acquiring, delay(LONG_WAIT)))? {
        return Ok(acquired);
    }
    let acquired =
        ACQUIRED.with_borrow(|acquired| acquired.iter().filter_map(Weak::upgrade).collect());
    let (held, fix) = match (is_greenlet, blocks_loop) {
        (true, _) => (enclosing, IN_BLOCK),
        (false, true) => (acquired, IN_LOOP),
        (false, false) => (acquired, "release it first, or request all slots together"),
    };
    warn_if_requested(py, args, &held, fix)?;
    wait(py, acquiring)
}

/// Returns a coroutine that awaits an acquisition, and raises or warns if the awaiting task holds the slots.
pub(super) fn settled_checked<'py>(
    request: &Bound<'py, PyAny>,
    args: &RequestArgs,
    client: Py<Client>,
    acquisition: Pending,
) -> PyResult<Bound<'py, PyAny>> {
    let py = request.py();
    if requested(args, &with_blocks::enclosing_slots(py, |_| true)).is_none() {
        return settled(py, acquisition);
    }

    let (check_after, warn_after) = (CHECK_DELAY.as_secs_f64(), LONG_WAIT.as_secs_f64());
    let arguments = (request, client, acquisition, check_after, warn_after);
    py.import("sluice._aio")?
        .call_method1("settled_checked", arguments)
}

/// Returns an operation that fails if the request cannot fit beside the blocks of the running task.
pub(super) fn check_task(py: Python<'_>, args: &RequestArgs, client: &Client) -> PyResult<Pending> {
    let check = find_deadlock(py, args, client, &blocks_of_task(py)?)?;
    let keys = args.error_context().keys;
    Ok(pending(check, |py, cause| match cause {
        Some(cause) => Err(denial(py, &cause, IN_BLOCK, keys)),
        None => Ok(py.None()),
    }))
}

/// Warns if a block of the running task holds a requested limit or lock.
pub(super) fn warn_task(py: Python<'_>, args: &RequestArgs) -> PyResult<()> {
    warn_if_requested(py, args, &blocks_of_task(py)?, IN_BLOCK)
}

/// Returns the slots of the blocks that an `await` suspends. The frames that run or started the task can continue.
fn blocks_of_task(py: Python<'_>) -> PyResult<Vec<Arc<Held>>> {
    let task = with_blocks::task_id(py)?;
    Ok(with_blocks::enclosing_slots(py, |entry| entry.task == task))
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

/// Returns the first of the grants that the request is also for.
fn requested(args: &RequestArgs, held: &[Arc<Held>]) -> Option<Token> {
    let mut tokens = held.iter().flat_map(|held| held.valid_tokens());
    tokens.find(|token| args.requests(token))
}

fn warn_if_requested(
    py: Python<'_>,
    args: &RequestArgs,
    held: &[Arc<Held>],
    fix: &str,
) -> PyResult<()> {
    let Some(token) = requested(args, held) else {
        return Ok(());
    };
    let (kind, seconds) = (kind(token.lock), LONG_WAIT.as_secs());
    let cause = format!("a request for {kind} {} has waited {seconds} s", token.key);
    warn(
        py,
        &format!("possible deadlock: {cause} while this thread holds that {kind}; {fix}"),
    )
}

fn kind(is_lock: bool) -> &'static str {
    if is_lock { "lock" } else { "limit" }
}

fn denial(py: Python<'_>, cause: &str, fix: &str, keys: Vec<String>) -> PyErr {
    let build = || {
        let attributes = PyDict::new(py);
        attributes.set_item("request", keys.join(", "))?;
        attributes.set_item("keys", pyo3::types::PyTuple::new(py, keys)?)?;
        let message =
            format!("deadlock: {cause}; {fix}. If other code will end this wait, pass timeout=");
        build_exception(py, "Denied", message, Some(&attributes))
    };
    build().unwrap_or_else(|error| error)
}

/// What the suspended blocks hold of one requested limit or lock.
#[derive(Default)]
struct Overlap {
    held: i64,
    requested: i64,
    /// The names of their claims. A token would not do, because each use of a pooled claim has its own.
    claims: Vec<String>,
}

/// Returns an operation that describes a limit or lock on which the request cannot fit beside the `suspended` slots.
fn find_deadlock(
    py: Python<'_>,
    args: &RequestArgs,
    client: &Client,
    suspended: &[Arc<Held>],
) -> PyResult<impl Future<Output = Option<String>> + Send + use<>> {
    let reader = client.with(py, Clone::clone)?;
    let overlaps = if args.waits_until_free(client.has_timeout()) {
        overlaps(args, client.id, reader.namespace(), suspended)
    } else {
        BTreeMap::new()
    };

    Ok(async move {
        for ((is_lock, key), overlap) in overlaps {
            let lookup_kind = if is_lock {
                LookupKind::LockKey
            } else {
                LookupKind::Limit
            };
            let lookup = reader.look_up(lookup_kind, vec![key.clone()]).await.pop();
            // A limit that cannot be read proves nothing.
            if let Some(found) = lookup.and_then(|lookup| lookup.status.found)
                && overlap.blocks_request(&found, is_lock)
            {
                let amount = found.slots.map_or_else(
                    || "it".to_owned(),
                    |slots| format!("{} of {slots} slots", overlap.held),
                );
                let kind = kind(is_lock);
                return Some(format!(
                    "waiting for {kind} {key}, but blocks that this wait suspends hold {amount}"
                ));
            }
        }
        None
    })
}

/// Adds up the slots that never expire, by whether they are of a lock and by key.
fn overlaps(
    args: &RequestArgs,
    client: u64,
    namespace: &str,
    suspended: &[Arc<Held>],
) -> BTreeMap<(bool, String), Overlap> {
    let mut overlaps: BTreeMap<_, Overlap> = BTreeMap::new();
    for held in suspended {
        let (Some(origin), Some(claim)) =
            (held.origin.get(), held.read(client::Slots::claim).flatten())
        else {
            continue;
        };
        if origin.client != client || origin.has_max_hold {
            continue;
        }

        for token in held.valid_tokens() {
            // An exclusive holder blocks a shared request too.
            let requested = if token.lock && !origin.may_have_shared_lock {
                args.requests(&token).then_some(1)
            } else {
                args.slots_needed(&token)
            };
            if let Some(requested) = requested
                && token.namespace == namespace
            {
                let overlap = overlaps.entry((token.lock, token.key)).or_default();
                overlap.held += i64::from(token.slots.max(1));
                overlap.requested = requested.into();
                overlap.claims.push(claim.clone());
            }
        }
    }
    overlaps
}

impl Overlap {
    fn blocks_request(&self, found: &Found, is_lock: bool) -> bool {
        let is_counted = |claim| {
            let mut holders = found.holders.iter();
            holders.any(|holder| holder.claim.as_ref() == Some(claim))
        };
        if found.is_disabled || !self.claims.iter().all(is_counted) {
            return false;
        }
        let Some(slots) = found.slots else {
            return is_lock;
        };

        // A limit below either amount was lowered, as for a drain, and the wait is for its owner.
        self.held.max(self.requested) <= slots && self.held + self.requested > slots
    }
}

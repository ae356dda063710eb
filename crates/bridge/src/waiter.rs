//! Runs callbacks on a thread that is waiting for a call.
//!
//! Jobs run between polls of the call, in submission order. Jobs submitted after the wait ends are
//! rejected. A job that will never run is dropped, which fails its call.

use std::{
    fmt, future::poll_fn, marker::PhantomData, pin::pin, sync::Arc, task::Poll, time::Duration,
};

use crate::call::Call;
use crate::cancel::Cancel;
use crate::error::CallError;
use crate::inbox::{Callbacks, Inbox};

/// Maximum number of jobs to run in one poll before yielding to the executor.
const JOBS_PER_POLL: usize = 32;

/// A queue of jobs to run on this thread while it awaits a call. See [`from_async`].
///
/// This type is not `Send`, because its jobs run on the thread that created it.
///
/// ```compile_fail
/// let jobs = sluice_bridge::LocalJobs::new();
/// std::thread::spawn(move || drop(jobs));
/// ```
pub struct LocalJobs {
    inbox: Arc<Inbox>,
    not_send: PhantomData<*const ()>,
}

impl LocalJobs {
    /// Creates an empty job queue for this thread.
    pub fn new() -> LocalJobs {
        LocalJobs {
            inbox: Arc::new(Inbox::for_current_thread()),
            not_send: PhantomData,
        }
    }

    /// Returns a portal that submits callbacks to this thread.
    pub fn portal(&self) -> Callbacks {
        Callbacks {
            inbox: Arc::clone(&self.inbox),
        }
    }
}

impl Default for LocalJobs {
    fn default() -> LocalJobs {
        LocalJobs::new()
    }
}

impl fmt::Debug for LocalJobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.portal().fmt(f)
    }
}

impl Drop for LocalJobs {
    fn drop(&mut self) {
        drop(self.inbox.close());
    }
}

/// Blocks on a call while running the jobs submitted to [`portal`](Waiter::portal) on this thread.
///
/// A waiter is single-use and, like [`LocalJobs`], not `Send`.
///
/// ```
/// use sluice_bridge::{call, Job, Portal, Waiter, WorkerThread};
/// use std::{cell::RefCell, sync::mpsc};
///
/// let worker = WorkerThread::start("scanner")?;
/// let waiter = Waiter::new();
/// let screen = waiter.portal();
/// let (sender, receiver) = mpsc::channel();
/// let scan = call(&worker, move || {
///     for file in ["a", "b"] {
///         let sender = sender.clone();
///         // Runs on the waiting thread:
///         screen.submit(Job::new(move || drop(sender.send(file))))?;
///     }
///     Ok::<(), sluice_bridge::Closed>(())
/// });
/// assert_eq!(waiter.wait(scan), Ok(Ok(())));
/// assert_eq!(receiver.try_iter().collect::<Vec<_>>(), ["a", "b"]);
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Debug)]
pub struct Waiter {
    jobs: LocalJobs,
    limit: Cancel,
}

impl Waiter {
    /// Creates a waiter for this thread.
    pub fn new() -> Waiter {
        Waiter::with(Cancel::current())
    }

    /// Creates a waiter that cancels the call after `duration`.
    pub fn within(duration: Duration) -> Waiter {
        Waiter::with(Cancel::current().child_within(duration))
    }

    /// Creates a waiter that cancels the call when `limit` is cancelled.
    pub fn with(limit: Cancel) -> Waiter {
        Waiter {
            jobs: LocalJobs::new(),
            limit,
        }
    }

    /// Returns a portal that submits callbacks to this thread.
    pub fn portal(&self) -> Callbacks {
        self.jobs.portal()
    }

    /// Blocks until the call completes, running callbacks in submission order.
    ///
    /// Callbacks submitted before completion run before this returns. If the call is cancelled or
    /// times out, callbacks that have not started are dropped, and their calls fail with
    /// [`Closed::Ended`](super::Closed::Ended). The deadline is checked between callbacks.
    ///
    /// # Errors
    ///
    /// See [`Call::result`].
    pub fn wait<T>(self, call: Call<T>) -> Result<T, CallError> {
        call.receiver
            .wait(Some(&self.limit), Some(&self.jobs.inbox))
    }
}

impl Default for Waiter {
    fn default() -> Waiter {
        Waiter::new()
    }
}

/// Awaits a call while running the jobs submitted to the portal of `local_jobs` in this task.
///
/// This is the async counterpart of [`Waiter`]. Jobs run while this future is being polled, so they
/// should be short. Once it completes, `local_jobs` rejects further jobs.
///
/// # Errors
///
/// See [`Call::result`].
///
/// ```
/// use sluice_bridge::{call, from_async, LocalJobs, WorkerThread};
///
/// let worker = WorkerThread::start("parser")?;
/// let jobs = LocalJobs::new();
/// let task = jobs.portal();
/// let parsing = call(&worker, move || call(&task, || 20).result().map(|value| value + 1));
/// let value = futures::executor::block_on(from_async(parsing, &jobs));
/// assert_eq!(value, Ok(Ok(21)));
/// # Ok::<(), std::io::Error>(())
/// ```
pub async fn from_async<T>(call: Call<T>, local_jobs: &LocalJobs) -> Result<T, CallError> {
    let inbox = &local_jobs.inbox;
    let cancel = call.cancel_handle();
    let mut call = pin!(call.into_future());
    poll_fn(|task| {
        let mut budget = 0..JOBS_PER_POLL;
        while cancel.check().is_ok() && budget.next().is_some() {
            let Some(job) = inbox.next(task.waker()) else {
                break;
            };
            job.run();
        }
        if budget.is_empty() {
            task.waker().wake_by_ref();
        }
        let polled = call.as_mut().poll(task);
        if let Poll::Ready(outcome) = &polled {
            inbox.finish(outcome);
        }
        polled
    })
    .await
}

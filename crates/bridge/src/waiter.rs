//! Runs callbacks on a thread that is waiting for a call.
//!
//! Jobs run between polls of the call, in submission order. Jobs submitted after the wait ends are
//! rejected. A job that will never run is dropped, which fails its call.

use std::{
    collections::VecDeque,
    fmt,
    future::poll_fn,
    marker::PhantomData,
    pin::pin,
    sync::{Arc, Mutex},
    task::{Poll, Waker},
    thread::{self, ThreadId},
    time::Duration,
};

use super::{Call, CallError, Cancel, Closed, Job, Portal, shared::lock};

/// Maximum number of jobs queued for a waiting thread. Further ones are rejected.
pub const LOCAL_JOBS: usize = 1_024;

/// Maximum number of jobs to run in one poll before yielding to the executor.
const JOBS_PER_POLL: usize = 32;

/// One thread's queue of callback jobs.
pub(super) struct Inbox {
    state: Mutex<InboxState>,
    thread: ThreadId,
    name: String,
}

#[derive(Default)]
struct InboxState {
    jobs: VecDeque<Job>,
    waker: Option<Waker>,
    closed: bool,
}

impl Inbox {
    fn for_current_thread() -> Inbox {
        let thread = thread::current();
        Inbox {
            state: Mutex::default(),
            thread: thread.id(),
            name: thread.name().unwrap_or("the waiting thread").to_owned(),
        }
    }

    /// Returns the next job. If there is none, registers `waker` to be woken when one arrives.
    pub(super) fn next(&self, waker: &Waker) -> Option<Job> {
        let mut state = lock(&self.state);
        let job = state.jobs.pop_front();
        let previous = match job {
            Some(_) => None,
            None => state.waker.replace(waker.clone()),
        };
        drop(state);
        drop(previous);
        job
    }

    /// Closes the inbox. Remaining jobs run now if the work returned or panicked, and are dropped
    /// otherwise.
    pub(super) fn finish<T>(&self, outcome: &Result<T, CallError>) {
        let jobs = self.close();
        if matches!(outcome, Ok(_) | Err(CallError::Panicked(_))) {
            jobs.into_iter().for_each(Job::run);
        }
    }

    fn close(&self) -> VecDeque<Job> {
        let mut state = lock(&self.state);
        state.closed = true;
        std::mem::take(&mut state.jobs)
    }
}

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

/// A portal to a thread or task that is waiting for a call.
///
/// It accepts jobs until the wait ends, and rejects them afterwards.
///
/// ```
/// use sluice_bridge::{call, io_thread, Waiter};
///
/// let waiter = Waiter::new();
/// let callbacks = waiter.portal();
/// let name = call(&io_thread(), async move {
///     call(&callbacks, || std::thread::current().id()).await
/// });
/// assert_eq!(waiter.wait(name), Ok(Ok(std::thread::current().id())));
/// ```
#[derive(Clone)]
pub struct Callbacks {
    inbox: Arc<Inbox>,
}

impl Portal for Callbacks {
    fn submit(&self, job: Job) -> Result<(), Closed> {
        let mut state = lock(&self.inbox.state);
        Closed::check(self.name(), state.closed, state.jobs.len(), LOCAL_JOBS)?;
        state.jobs.push_back(job);
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(())
    }

    fn thread(&self) -> Option<ThreadId> {
        Some(self.inbox.thread)
    }

    fn name(&self) -> &str {
        &self.inbox.name
    }
}

impl fmt::Debug for Callbacks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Callbacks")
            .field("thread", &self.inbox.name)
            .field("jobs", &lock(&self.inbox.state).jobs.len())
            .finish_non_exhaustive()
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
    /// [`Closed::Ended`]. The deadline is checked between callbacks.
    ///
    /// # Errors
    ///
    /// See [`Call::result`].
    pub fn wait<T>(self, call: Call<T>) -> Result<T, CallError> {
        call.receiver()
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

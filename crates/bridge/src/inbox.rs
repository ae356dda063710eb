//! The queue of callbacks for a waiting thread, and the portal that submits to it.

use std::{
    collections::VecDeque,
    fmt,
    sync::{Arc, Mutex},
    task::Waker,
    thread::{self, ThreadId},
};

use crate::error::{CallError, Closed};
use crate::portal::{Job, Portal};
use crate::sync::lock;

/// Maximum number of jobs queued for a waiting thread. Further ones are rejected.
pub const LOCAL_JOBS: usize = 1_024;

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
    pub(super) fn for_current_thread() -> Inbox {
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

    pub(super) fn close(&self) -> VecDeque<Job> {
        let mut state = lock(&self.state);
        state.closed = true;
        std::mem::take(&mut state.jobs)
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
    pub(super) inbox: Arc<Inbox>,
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

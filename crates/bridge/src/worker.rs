//! A thread that runs blocking closures sequentially.
//!
//! Closing the worker does not drop queued jobs; they still run to completion.

use std::{
    collections::VecDeque,
    io,
    sync::{Arc, Condvar, Mutex},
    thread::{self, ThreadId},
    time::{Duration, Instant},
};

use crate::error::Closed;
use crate::portal::{Job, Portal, start_thread};
use crate::sync::{lock, wait_on};

/// Maximum number of jobs queued for a worker. Further ones are rejected.
pub const WORKER_JOBS: usize = 4_096;

/// An OS thread that runs jobs in submission order.
///
/// Dropping the handle closes the worker. Queued jobs still run, but the drop does not wait for
/// them.
///
/// ```
/// use sluice_bridge::{call, WorkerThread};
///
/// let worker = WorkerThread::start("disk")?;
/// let name = call(&worker, || std::thread::current().name().map(str::to_owned));
/// assert_eq!(name.result(), Ok(Some("disk".to_owned())));
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Debug)]
pub struct WorkerThread {
    queue: Arc<Queue>,
    thread: ThreadId,
    name: String,
}

#[derive(Debug, Default)]
struct Queue {
    state: Mutex<QueueState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    jobs: VecDeque<Job>,
    running: bool,
    closed: bool,
}

impl Queue {
    /// Blocks until the next job is available. Returns `None` once the queue is closed and empty.
    fn next(&self) -> Option<Job> {
        let mut state = lock(&self.state);
        state.running = false;
        loop {
            if let Some(job) = state.jobs.pop_front() {
                state.running = true;
                return Some(job);
            }
            if state.closed {
                self.changed.notify_all();
                return None;
            }
            state = wait_on(&self.changed, state, None);
        }
    }
}

impl WorkerThread {
    /// Starts a thread with the given name.
    ///
    /// # Errors
    ///
    /// Returns the OS error if the thread cannot be created.
    pub fn start(name: &str) -> io::Result<WorkerThread> {
        let queue = Arc::new(Queue::default());
        let jobs = Arc::clone(&queue);
        let body = move || {
            while let Some(job) = jobs.next() {
                job.run();
            }
        };
        Ok(WorkerThread {
            queue,
            thread: start_thread(name, body)?,
            name: name.to_owned(),
        })
    }

    /// Stops accepting new jobs. Jobs that were already accepted still run.
    pub fn close(&self) {
        lock(&self.queue.state).closed = true;
        self.queue.changed.notify_all();
    }

    /// Closes the worker and waits up to `within` for all jobs to complete. Returns the number of
    /// unfinished jobs.
    ///
    /// Jobs that have not started by then are dropped, and their calls fail with [`Closed::Ended`].
    /// When called on the worker's own thread, this does not wait.
    pub fn drain(&self, within: Duration) -> usize {
        self.close();
        let until = Instant::now().checked_add(within);
        let mut state = lock(&self.queue.state);
        if thread::current().id() == self.thread {
            return state.jobs.len();
        }
        while (state.running || !state.jobs.is_empty())
            && until.is_none_or(|until| Instant::now() < until)
        {
            state = wait_on(&self.queue.changed, state, until);
        }
        let dropped = std::mem::take(&mut state.jobs);
        let unfinished = dropped.len() + usize::from(state.running);
        // Unlock first: dropping a job wakes its caller.
        drop(state);
        drop(dropped);
        unfinished
    }
}

impl Portal for WorkerThread {
    fn submit(&self, job: Job) -> Result<(), Closed> {
        let mut state = lock(&self.queue.state);
        Closed::check(&self.name, state.closed, state.jobs.len(), WORKER_JOBS)?;
        state.jobs.push_back(job);
        drop(state);
        self.queue.changed.notify_all();
        Ok(())
    }

    fn thread(&self) -> Option<ThreadId> {
        Some(self.thread)
    }

    fn name(&self) -> &str {
        &self.name
    }
}

impl Drop for WorkerThread {
    fn drop(&mut self) {
        self.close();
    }
}

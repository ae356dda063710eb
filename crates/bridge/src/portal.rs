//! Jobs, and the [`Portal`] trait for the executors that run them.

use std::{
    fmt, io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    thread::{self, ThreadId},
};

use crate::cancel::Cancel;
use crate::context::Context;
use crate::error::{CallError, Closed};

/// A closure to run on another thread, with the [`Context`] of the thread that created it.
///
/// A job returns nothing. Use [`call`](super::call()) to get a result.
///
/// ```
/// use sluice_bridge::Job;
/// use std::sync::mpsc;
///
/// let (sender, receiver) = mpsc::channel();
/// let job = Job::new(move || drop(sender.send("done")));
/// std::thread::spawn(move || job.run());
/// assert_eq!(receiver.recv(), Ok("done"));
/// ```
pub struct Job {
    body: Box<dyn FnOnce() + Send>,
    context: Context,
}

impl Job {
    /// Creates a job from a closure and the current context.
    pub fn new(body: impl FnOnce() + Send + 'static) -> Job {
        Job {
            body: Box::new(body),
            context: Context::current(),
        }
    }

    /// Runs the job on this thread, in its context. A panic is caught and logged.
    pub fn run(self) {
        let Job { body, context } = self;
        let body = || {
            if let Err(payload) = catch_unwind(AssertUnwindSafe(body)) {
                let error = CallError::from_panic(&*payload);
                tracing::error!(%error, "a job panicked");
            }
        };
        Cancel::with_current(None, || context.run(body));
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job").finish_non_exhaustive()
    }
}

/// An executor for jobs: a thread, or a waiting caller.
///
/// An accepted job is either run exactly once, or dropped if the portal shuts down first. Jobs from
/// one sender start in submission order. `submit` never blocks.
///
/// ```
/// use sluice_bridge::{call, Closed, Job, Portal};
///
/// /// Runs each job immediately on the calling thread.
/// struct Here;
///
/// impl Portal for Here {
///     fn submit(&self, job: Job) -> Result<(), Closed> {
///         job.run();
///         Ok(())
///     }
/// }
///
/// assert_eq!(call(&Here, || 7).result(), Ok(7));
/// ```
pub trait Portal {
    /// Submits a job.
    ///
    /// # Errors
    ///
    /// Returns [`Closed`] if the portal rejects the job, which is then dropped without running.
    fn submit(&self, job: Job) -> Result<(), Closed>;

    /// Returns the thread that runs all of this portal's jobs, if there is one. Waiting for the
    /// portal on that thread is an error.
    fn thread(&self) -> Option<ThreadId> {
        None
    }

    /// Returns the portal's name, for error messages.
    fn name(&self) -> &str {
        "the portal"
    }
}

/// Spawns a named thread. Returns an error for an invalid name, where the standard library would
/// panic.
pub(super) fn start_thread(
    name: &str,
    body: impl FnOnce() + Send + 'static,
) -> io::Result<ThreadId> {
    if name.contains('\0') {
        let reason = format!("invalid thread name {name:?}: remove the NUL character");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
    }
    let thread = thread::Builder::new().name(name.to_owned()).spawn(body)?;
    Ok(thread.thread().id())
}

impl<P: Portal + ?Sized> Portal for Arc<P> {
    fn submit(&self, job: Job) -> Result<(), Closed> {
        (**self).submit(job)
    }

    fn thread(&self) -> Option<ThreadId> {
        (**self).thread()
    }

    fn name(&self) -> &str {
        (**self).name()
    }
}

//! Error types.

use std::any::Any;

/// Maximum number of characters retained from a panic message.
const PANIC_MESSAGE_CHARS_MAX: usize = 1_000;

/// An error returned by a call that produced no value.
///
/// ```
/// use sluice_bridge::{io_thread, CallError};
///
/// let outcome = io_thread().run(async { panic!("no such file") });
/// assert_eq!(outcome, Err(CallError::Panicked("no such file".to_owned())));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The call's [`Cancel`](super::Cancel), or one of its ancestors, was cancelled.
    #[error("the call was cancelled; retry it if you still need the result")]
    Cancelled,
    /// The call's deadline passed.
    #[error("the call timed out; extend its deadline, or check what it is waiting for")]
    TimedOut,
    /// The called code panicked. The message is truncated to 1,000 characters.
    #[error("the called code panicked, which indicates a bug in that code: {0}")]
    Panicked(String),
    /// The portal rejected the work, or this thread cannot wait for it.
    #[error(transparent)]
    Closed(#[from] Closed),
}

/// The reason why a [`Portal`](super::Portal) rejected work or cannot be waited on.
///
/// ```
/// use sluice_bridge::{Closed, Job, Portal, WorkerThread};
///
/// let worker = WorkerThread::start("writer")?;
/// worker.close();
/// let refusal = worker.submit(Job::new(|| ()));
/// assert_eq!(refusal, Err(Closed::Ended { portal: "writer".into() }));
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Closed {
    /// The portal was closed, or shut down before the work completed.
    #[error(
        "{portal} was closed before the work completed; submit work before closing it, or start a new one"
    )]
    Ended {
        /// The portal's thread name.
        portal: String,
    },
    /// The portal is at capacity.
    #[error(
        "{portal} is at its limit of {bound} jobs; wait for some to finish before submitting more"
    )]
    Full {
        /// The portal's thread name.
        portal: String,
        /// The maximum number of jobs.
        bound: usize,
    },
    /// Waiting would deadlock, because the work needs the waiting thread.
    #[error(
        "thread {thread} would deadlock waiting for itself; await the call instead, or wait for it on another thread"
    )]
    OwnThread {
        /// The thread's name.
        thread: String,
    },
    /// The operating system failed to create a thread or an event queue.
    #[error("failed to start {portal}: {reason}; check the limits on threads and open files")]
    NotStarted {
        /// The portal's thread name.
        portal: String,
        /// The operating system's error message.
        reason: String,
    },
}

impl Closed {
    /// Returns an error if the portal is closed or at capacity.
    pub(super) fn check(
        portal: &str,
        closed: bool,
        held: usize,
        bound: usize,
    ) -> Result<(), Closed> {
        let portal = || portal.to_owned();
        if closed {
            return Err(Closed::Ended { portal: portal() });
        }
        if held >= bound {
            return Err(Closed::Full {
                portal: portal(),
                bound,
            });
        }
        Ok(())
    }

    pub(super) fn own_thread() -> Closed {
        let thread = std::thread::current();
        Closed::OwnThread {
            thread: thread.name().unwrap_or("<unnamed>").to_owned(),
        }
    }
}

impl CallError {
    /// Converts a panic payload, retaining its message if it is a string.
    pub(super) fn from_panic(payload: &(dyn Any + Send)) -> CallError {
        let text = match (
            payload.downcast_ref::<&str>(),
            payload.downcast_ref::<String>(),
        ) {
            (Some(text), _) => text,
            (_, Some(text)) => text.as_str(),
            _ => "non-string panic payload",
        };
        CallError::Panicked(text.chars().take(PANIC_MESSAGE_CHARS_MAX).collect())
    }
}

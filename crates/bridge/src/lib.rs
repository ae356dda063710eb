//! Calls between threads, and between blocking and async code.
//!
//! ```text
//!   any thread ── call ──► Portal ──► IoThread      all I/O, futures and short jobs
//!       ▲                     └─────► WorkerThread  blocking closures, run sequentially
//!       └──── Callbacks ◄──── jobs for the waiting thread (Waiter, LocalJobs)
//! ```
//!
//! Lets blocking code use async I/O, inside or outside a tokio runtime. The I/O runs on a dedicated
//! thread, [`io_thread`], while the caller waits on a condition variable; this crate never enters
//! or runs work on the caller's runtime.
//!
//! - Waiting on a thread for work that needs that same thread returns an error instead of
//!   deadlocking.
//! - If work can no longer complete, its call fails, so no caller waits forever.
//! - Cancellation is cooperative and never interrupts running code. See [`Cancel`].
//! - After a `fork` without `exec`, the child must not use this crate, because the threads do not
//!   exist there.
//!
//! tokio alone has neither shields from cancellation nor callbacks to a waiting thread.
//!
//! ```
//! use sluice_bridge::{call, io_thread, WorkerThread};
//!
//! // Async work from blocking code:
//! let io = io_thread();
//! assert_eq!(io.run(async { 20 + 1 }), Ok(21));
//!
//! // Blocking work on a dedicated thread; block on the result or await it:
//! let worker = WorkerThread::start("reader")?;
//! let length = call(&worker, || "a file".len());
//! assert_eq!(length.result(), Ok(6));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod call;
mod cancel;
mod cancelled;
mod context;
mod engine;
mod error;
mod inbox;
mod io;
mod portal;
mod shared;
mod sync;
mod waiter;
mod worker;

#[cfg(test)]
mod tests;

pub use call::{Asynchronous, Call, CallFuture, Closure, Work, call, call_with};
pub use cancel::{Cancel, Shield};
pub use cancelled::Cancelled;
pub use context::{Context, InContext};
pub use engine::{IO_JOBS, IO_TIMERS};
pub use error::{CallError, Closed};
pub use inbox::{Callbacks, LOCAL_JOBS};
pub use io::{IoThread, io_thread};
pub use portal::{Job, Portal};
pub use waiter::{LocalJobs, Waiter, from_async};
pub use worker::{WORKER_JOBS, WorkerThread};

/// Checks that the code in the README compiles.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

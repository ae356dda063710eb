//! Submitting work to another thread, and the handle to its result.
//!
//! A [`Portal`] runs the work. `shared.rs` defines what happens to a call on a panic, on
//! cancellation, or when its portal shuts down.

use std::{
    fmt,
    pin::Pin,
    task::{Context as TaskContext, Poll},
};

use crate::cancel::Cancel;
use crate::cancelled::Cancelled;
use crate::error::CallError;
use crate::portal::{Job, Portal};
use crate::shared::{CallReceiver, pair};

/// Work that [`call`] accepts: a closure for any portal, or a future for an [`IoThread`](super::IoThread).
///
/// `Kind` only disambiguates the two implementations, and is always inferred.
///
/// ```
/// use sluice_bridge::{Call, IoThread, Work, call, io_thread};
///
/// fn twice<K>(io: &IoThread, work: impl Work<IoThread, K, Output = u32>) -> u32 {
///     call(io, work).result().map_or(0, |value| 2 * value)
/// }
///
/// assert_eq!(twice(&io_thread(), || 4), 8);
/// assert_eq!(twice(&io_thread(), async { 5 }), 10);
/// ```
pub trait Work<P: ?Sized, Kind> {
    /// The result type of the work.
    type Output;

    /// Submits the work to `portal`, with `cancel` as the call's [`Cancel`].
    fn start(self, portal: &P, cancel: Cancel) -> Call<Self::Output>;
}

/// Marker for [`Work`] that is a closure.
///
/// ```
/// use sluice_bridge::{Closure, IoThread, Work};
///
/// fn takes(work: impl Work<IoThread, Closure, Output = u32>) {}
/// takes(|| 4);
/// ```
#[derive(Debug)]
pub enum Closure {}

/// Marker for [`Work`] that is a future.
///
/// ```
/// use sluice_bridge::{Asynchronous, IoThread, Work};
///
/// fn takes(work: impl Work<IoThread, Asynchronous, Output = u32>) {}
/// takes(async { 5 });
/// ```
#[derive(Debug)]
pub enum Asynchronous {}

impl<P, F, T> Work<P, Closure> for F
where
    P: Portal + ?Sized,
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    type Output = T;

    fn start(self, portal: &P, cancel: Cancel) -> Call<T> {
        let (runner, receiver) = pair(cancel, portal.name(), portal.thread(), false);
        if let Err(closed) = portal.submit(Job::new(|| runner.run(self))) {
            receiver.shared.reject(closed);
        }
        Call { receiver }
    }
}

/// Runs a closure on a portal, or a future on an [`IoThread`](super::IoThread), and returns a handle to its result.
///
/// The new call is cancelled together with the enclosing call, if any (see [`Cancel::current`]). If
/// the portal rejects the work, the call completes with [`CallError::Closed`].
///
/// ```
/// use sluice_bridge::{call, io_thread, WorkerThread};
///
/// let worker = WorkerThread::start("adder")?;
/// let sum = call(&worker, || 1 + 2);
/// let product = call(&io_thread(), async { 3 * 4 });
/// assert_eq!((sum.result(), product.result()), (Ok(3), Ok(12)));
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn call<P, W, K>(portal: &P, work: W) -> Call<W::Output>
where
    P: Portal + ?Sized,
    W: Work<P, K>,
{
    work.start(portal, Cancel::current().child())
}

/// Like [`call`], but uses `cancel` instead of the current [`Cancel`].
///
/// The deadline covers both queueing and execution.
///
/// ```
/// use sluice_bridge::{call_with, io_thread, CallError, Cancel};
/// use std::{future::pending, time::Duration};
///
/// let cancel = Cancel::within(Duration::from_millis(5));
/// let call = call_with(&io_thread(), &cancel, pending::<()>());
/// assert_eq!(call.result(), Err(CallError::TimedOut));
/// ```
pub fn call_with<P, W, K>(portal: &P, cancel: &Cancel, work: W) -> Call<W::Output>
where
    P: Portal + ?Sized,
    W: Work<P, K>,
{
    work.start(portal, cancel.child())
}

/// A handle to submitted work. Block on it with [`result`](Call::result), or await it.
///
/// Dropping the handle, or its future, cancels the work. Use [`detach`](Call::detach) to let it
/// keep running.
///
/// ```
/// use sluice_bridge::{call, io_thread, CallError};
///
/// let sum = call(&io_thread(), || 1 + 2);
/// assert_eq!(sum.result(), Ok(3));
///
/// let endless = call(&io_thread(), std::future::pending::<()>());
/// assert!(endless.cancel());
/// assert_eq!(endless.result(), Err(CallError::Cancelled));
/// ```
#[must_use = "dropping a call cancels it; wait for it, await it or detach it"]
pub struct Call<T> {
    pub(super) receiver: CallReceiver<T>,
}

impl<T> Call<T> {
    /// Blocks until the call completes, is cancelled, or reaches its deadline.
    ///
    /// On cancellation or timeout this returns immediately. A running closure continues until it
    /// checks its [`Cancel`], and its result is dropped. A result that arrived before the deadline
    /// is still returned.
    ///
    /// # Errors
    ///
    /// Returns a [`CallError`] if the call produces no value. To prevent a deadlock, waiting for an
    /// unfinished call on an I/O thread, or on the thread that must run it, fails with
    /// [`Closed::OwnThread`](super::Closed::OwnThread).
    pub fn result(self) -> Result<T, CallError> {
        self.receiver.wait(None, None)
    }

    /// Cancels the call. Queued work never runs, running work is signalled to stop, and a completed
    /// call is unaffected.
    ///
    /// Returns true if the call is now, or was already, cancelled. While the work holds a
    /// [`Shield`](super::Shield), true only means that cancellation was requested.
    pub fn cancel(&self) -> bool {
        // Cancel before checking the state: a call that completes in between has either observed
        // the cancellation or is no longer open.
        self.receiver.shared.cancel.cancel();
        self.receiver.shared.is_cancelled()
    }

    /// Returns a [`Cancel`] that cancels only this call.
    pub fn cancel_handle(&self) -> Cancel {
        self.receiver.shared.cancel.clone()
    }

    /// Returns whether the call has completed.
    pub fn is_done(&self) -> bool {
        !self.receiver.shared.is_open()
    }

    /// Lets the work continue in the background, discarding its result.
    pub fn detach(mut self) {
        self.receiver.cancel_on_drop = false;
    }
}

impl<T> IntoFuture for Call<T> {
    type Output = Result<T, CallError>;
    type IntoFuture = CallFuture<T>;

    /// Returns a future for the result, which works on any executor.
    fn into_future(self) -> CallFuture<T> {
        let shared = &self.receiver.shared;
        CallFuture {
            cancelled: (!shared.runner_enforces_deadline)
                .then(|| Box::pin(shared.cancel.cancelled())),
            receiver: self.receiver,
        }
    }
}

impl<T> fmt::Debug for Call<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call")
            .field("done", &self.is_done())
            .field("cancel", &self.receiver.shared.cancel)
            .finish_non_exhaustive()
    }
}

/// The future for awaiting a [`Call`]. Dropping it cancels the work.
///
/// ```
/// use sluice_bridge::{call, CallFuture, WorkerThread};
///
/// let worker = WorkerThread::start("reader")?;
/// let reading: CallFuture<u8> = IntoFuture::into_future(call(&worker, || 7));
/// assert_eq!(futures::executor::block_on(reading), Ok(7));
/// # Ok::<(), std::io::Error>(())
/// ```
#[must_use = "futures do nothing unless awaited; dropping this one cancels the work"]
pub struct CallFuture<T> {
    receiver: CallReceiver<T>,
    /// `None` if the runner enforces the deadline.
    cancelled: Option<Pin<Box<Cancelled>>>,
}

impl<T> Future for CallFuture<T> {
    type Output = Result<T, CallError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut TaskContext<'_>) -> Poll<Self::Output> {
        if let Some(outcome) = self.receiver.shared.take(task.waker()) {
            return Poll::Ready(outcome);
        }
        let Some(cancelled) = &mut self.cancelled else {
            return Poll::Pending;
        };
        match cancelled.as_mut().poll(task) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(error) => Poll::Ready(self.receiver.shared.abandon(error)),
        }
    }
}

impl<T> fmt::Debug for CallFuture<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallFuture")
            .field("cancel", &self.receiver.shared.cancel)
            .finish_non_exhaustive()
    }
}

//! An executor-agnostic future that waits for cancellation or a deadline.
//!
//! The deadline uses a timer on an I/O thread, because the polling executor may have no timers.

use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll, Waker},
    time::Instant,
};

use crate::cancel::{Cancel, ListenerGuard};
use crate::engine::{self, Timer};
use crate::error::{CallError, Closed};

/// A future that completes when a [`Cancel`] is cancelled or its deadline passes. See
/// [`Cancel::cancelled`].
///
/// Resolves to [`CallError::Closed`] if no I/O thread can run the timer, because work whose
/// deadline cannot be enforced should not continue.
///
/// ```
/// use sluice_bridge::{CallError, Cancel};
///
/// let cancel = Cancel::new();
/// let cancelled = cancel.cancelled();
/// cancel.cancel();
/// assert_eq!(futures::executor::block_on(cancelled), CallError::Cancelled);
/// ```
#[must_use = "futures do nothing unless awaited"]
pub struct Cancelled {
    cancel: Cancel,
    listener: Option<(Waker, ListenerGuard)>,
    timer: Option<(Instant, Timer)>,
    make_timer: fn(Instant) -> Timer,
}

impl Cancel {
    /// Returns a future that resolves to the error once [`check`](Cancel::check) fails. Works on
    /// any executor.
    pub fn cancelled(&self) -> Cancelled {
        Cancelled::new(self, engine::timer)
    }
}

impl Cancelled {
    pub(super) fn new(cancel: &Cancel, make_timer: fn(Instant) -> Timer) -> Cancelled {
        Cancelled {
            cancel: cancel.clone(),
            listener: None,
            timer: None,
            make_timer,
        }
    }
}

impl Future for Cancelled {
    type Output = CallError;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<CallError> {
        let this = &mut *self;
        // Register the waker before checking, to avoid a lost wakeup.
        let registered = this.listener.as_ref();
        if !registered.is_some_and(|(waker, _)| waker.will_wake(task.waker())) {
            let listener = this.cancel.listen(task.waker());
            this.listener = Some((task.waker().clone(), listener));
        }
        loop {
            let deadline = this.cancel.next_deadline();
            if let Err(error) = this.cancel.check() {
                return Poll::Ready(error);
            }
            let Some(deadline) = deadline else {
                this.timer = None;
                return Poll::Pending;
            };
            if this.timer.as_ref().is_none_or(|(set, _)| *set != deadline) {
                this.timer = Some((deadline, (this.make_timer)(deadline)));
            }
            let Some((_, timer)) = &mut this.timer else {
                return Poll::Pending;
            };
            match timer.as_mut().poll(task) {
                Poll::Pending => return Poll::Pending,
                // The timer fired, or its I/O thread exited. In the latter case, retry on the next
                // thread.
                Poll::Ready(Ok(()) | Err(CallError::Closed(Closed::Ended { .. }))) => {
                    this.timer = None;
                }
                Poll::Ready(Err(error)) => return Poll::Ready(error),
            }
        }
    }
}

impl fmt::Debug for Cancelled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cancelled")
            .field("cancel", &self.cancel)
            .finish_non_exhaustive()
    }
}

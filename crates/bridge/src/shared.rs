//! The oneshot channel between the two halves of a call, and the blocking wait for its result.
//!
//! The lock is held only briefly and never while user code runs: wakers are woken and values
//! dropped after it is released.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Condvar, Mutex},
    task::{Wake, Waker},
    thread::{self, ThreadId},
    time::Instant,
};

use crate::cancel::Cancel;
use crate::engine;
use crate::error::{CallError, Closed};
use crate::inbox::Inbox;
use crate::sync::{lock, wait_on};

/// A waker that unparks a blocked thread.
#[derive(Default)]
struct Signal {
    raised: Mutex<bool>,
    condition: Condvar,
}

impl Signal {
    /// Blocks until woken or until `until` passes. Returns immediately if woken since the last
    /// call.
    fn wait(&self, until: Option<Instant>) {
        let mut raised = lock(&self.raised);
        while !*raised && until.is_none_or(|until| Instant::now() < until) {
            raised = wait_on(&self.condition, raised, until);
        }
        *raised = false;
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        *lock(&self.raised) = true;
        self.condition.notify_one();
    }
}

enum Phase<T> {
    /// Queued or running, with the waker to wake on completion.
    Open(Option<Waker>),
    Done(Result<T, CallError>),
    /// The outcome was taken or abandoned.
    Taken,
}

/// The state of one call.
pub(super) struct CallState<T> {
    phase: Mutex<Phase<T>>,
    pub(super) cancel: Cancel,
    /// The thread that must run for the call to complete.
    thread: Option<ThreadId>,
    /// Whether the runner enforces the deadline, making a separate timer unnecessary.
    pub(super) runner_enforces_deadline: bool,
}

/// The sending half of a call, which runs the work.
pub(super) struct Runner<T> {
    shared: Arc<CallState<T>>,
    /// The portal's name, for the error if the work never runs.
    portal: String,
    finished: bool,
}

/// The receiving half of a call. Dropping it before the call completes cancels the call.
pub(super) struct CallReceiver<T> {
    pub(super) shared: Arc<CallState<T>>,
    pub(super) cancel_on_drop: bool,
}

/// Creates both halves of a call.
pub(super) fn pair<T>(
    cancel: Cancel,
    portal: &str,
    thread: Option<ThreadId>,
    runner_enforces_deadline: bool,
) -> (Runner<T>, CallReceiver<T>) {
    let shared = Arc::new(CallState {
        phase: Mutex::new(Phase::Open(None)),
        cancel,
        thread,
        runner_enforces_deadline,
    });
    let runner = Runner {
        shared: Arc::clone(&shared),
        portal: portal.to_owned(),
        finished: false,
    };
    let receiver = CallReceiver {
        shared,
        cancel_on_drop: true,
    };
    (runner, receiver)
}

impl<T> CallState<T> {
    /// Takes the outcome if it is ready. Otherwise registers `waker` to be woken on completion.
    pub(super) fn take(&self, waker: &Waker) -> Option<Result<T, CallError>> {
        let mut phase = lock(&self.phase);
        let previous = std::mem::replace(&mut *phase, Phase::Taken);
        if matches!(previous, Phase::Open(_)) {
            *phase = Phase::Open(Some(waker.clone()));
        }
        drop(phase);
        match previous {
            Phase::Done(outcome) => Some(outcome),
            Phase::Open(_) => None,
            Phase::Taken => Some(Err(CallError::Cancelled)),
        }
    }

    /// Returns the outcome if it is ready. Otherwise cancels the work and returns `error`.
    pub(super) fn abandon(&self, error: CallError) -> Result<T, CallError> {
        let phase = std::mem::replace(&mut *lock(&self.phase), Phase::Taken);
        if let Phase::Done(outcome) = phase {
            return outcome;
        }
        // Work whose deadline has passed should observe `TimedOut`, not `Cancelled`.
        if self.cancel.check().is_ok() {
            self.cancel.cancel();
        }
        Err(error)
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(*lock(&self.phase), Phase::Open(_))
    }

    pub(super) fn is_cancelled(&self) -> bool {
        matches!(
            *lock(&self.phase),
            Phase::Open(_) | Phase::Done(Err(CallError::Cancelled))
        )
    }

    /// Records why the portal rejected the work, replacing the error set when the runner was
    /// dropped.
    pub(super) fn reject(&self, closed: Closed) {
        *lock(&self.phase) = Phase::Done(Err(closed.into()));
    }

    fn finish(&self, outcome: Result<T, CallError>) {
        let mut phase = lock(&self.phase);
        let waker = match &mut *phase {
            Phase::Open(waker) => waker.take(),
            // The outcome is no longer wanted. It is dropped on return, after the lock is released.
            Phase::Done(_) | Phase::Taken => {
                drop(phase);
                return;
            }
        };
        *phase = Phase::Done(outcome);
        drop(phase);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn would_deadlock(&self) -> bool {
        self.thread == Some(thread::current().id()) || engine::is_io_thread()
    }
}

impl<T> Runner<T> {
    pub(super) fn cancel(&self) -> &Cancel {
        &self.shared.cancel
    }

    /// Runs the closure, unless the call was cancelled while it was queued.
    pub(super) fn run(self, body: impl FnOnce() -> T) {
        if let Err(error) = self.cancel().check() {
            return self.finish(Err(error));
        }
        let cancel = Some(self.cancel().clone());
        let outcome = catch_unwind(AssertUnwindSafe(|| Cancel::with_current(cancel, body)));
        self.finish(outcome.map_err(|payload| CallError::from_panic(&*payload)));
    }

    /// Delivers the outcome. If the call was cancelled or timed out, the value is dropped here, on
    /// the thread that produced it.
    pub(super) fn finish(mut self, outcome: Result<T, CallError>) {
        self.finished = true;
        let (outcome, _late) = match (outcome, self.cancel().check()) {
            (Ok(value), Err(error)) => (Err(error), Some(value)),
            (outcome, _) => (outcome, None),
        };
        self.shared.finish(outcome);
    }
}

impl<T> Drop for Runner<T> {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        let ended = Closed::Ended {
            portal: std::mem::take(&mut self.portal),
        };
        let error = self.cancel().check().err().unwrap_or(ended.into());
        self.shared.finish(Err(error));
    }
}

impl<T> CallReceiver<T> {
    /// Blocks until the call completes, running jobs from `inbox` in the meantime.
    pub(super) fn wait(
        &self,
        limit: Option<&Cancel>,
        inbox: Option<&Inbox>,
    ) -> Result<T, CallError> {
        let signal = Arc::new(Signal::default());
        let waker = Waker::from(Arc::clone(&signal));
        let shared = &self.shared;
        let _listeners = (
            shared.cancel.listen(&waker),
            limit.map(|limit| limit.listen(&waker)),
        );
        let check_cancelled = || {
            shared
                .cancel
                .check()
                .and_then(|()| limit.map_or(Ok(()), Cancel::check))
        };
        loop {
            // Jobs submitted before the call completed must run before its outcome is returned.
            let runs_jobs = !shared.is_open() || check_cancelled().is_ok();
            if let Some(job) = inbox
                .filter(|_| runs_jobs)
                .and_then(|inbox| inbox.next(&waker))
            {
                job.run();
                continue;
            }
            if let Some(outcome) = shared.take(&waker) {
                if let Some(inbox) = inbox {
                    inbox.finish(&outcome);
                }
                return outcome;
            }
            if shared.would_deadlock() {
                return shared.abandon(Closed::own_thread().into());
            }
            let limit = limit.and_then(Cancel::next_deadline);
            let deadlines = [shared.cancel.next_deadline(), limit];
            if let Err(error) = check_cancelled() {
                return shared.abandon(error);
            }
            signal.wait(deadlines.into_iter().flatten().min());
        }
    }
}

impl<T> Drop for CallReceiver<T> {
    fn drop(&mut self) {
        if self.cancel_on_drop && self.shared.is_open() {
            // Discard any value that arrived in the meantime.
            drop(self.shared.abandon(CallError::Cancelled));
        }
    }
}

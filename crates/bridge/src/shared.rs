//! The oneshot channel between the two halves of a call, and the blocking wait for its result.
//!
//! The lock is held only briefly and never while user code runs: wakers are woken and values
//! dropped after it is released.

use std::{
    cell::RefCell,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    task::{Wake, Waker},
    thread::{self, LocalKey, ThreadId},
    time::Instant,
};

use super::{CallError, Cancel, Closed, engine, waiter::Inbox};

/// Locks a mutex, ignoring poisoning. User code never runs under these locks, so the value is
/// always consistent.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits on a condition variable until it is notified or `until` passes.
pub(super) fn wait_on<'a, T>(
    condition: &Condvar,
    guard: MutexGuard<'a, T>,
    until: Option<Instant>,
) -> MutexGuard<'a, T> {
    let Some(until) = until else {
        return condition
            .wait(guard)
            .unwrap_or_else(PoisonError::into_inner);
    };
    let left = until.saturating_duration_since(Instant::now());
    let waited = condition.wait_timeout(guard, left);
    waited.unwrap_or_else(PoisonError::into_inner).0
}

/// Runs `body` with a thread-local set to `value`, and restores the previous value afterwards, even
/// on panic.
pub(super) fn with_local<T, R>(
    place: &'static LocalKey<RefCell<Option<T>>>,
    value: Option<T>,
    body: impl FnOnce() -> R,
) -> R {
    struct Before<T: 'static>(&'static LocalKey<RefCell<Option<T>>>, Option<T>);
    impl<T: 'static> Drop for Before<T> {
        fn drop(&mut self) {
            let before = self.1.take();
            // Drop the value outside the borrow, because its destructor may read the same
            // thread-local.
            let _during = self.0.try_with(|place| place.replace(before));
        }
    }
    // On an exiting thread the thread-local may already be destroyed, in which case the value is
    // not set.
    let before = place.try_with(|place| place.replace(value));
    let _before = Before(place, before.unwrap_or_default());
    body()
}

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
pub(super) struct Shared<T> {
    phase: Mutex<Phase<T>>,
    pub(super) cancel: Cancel,
    /// The thread that must run for the call to complete.
    thread: Option<ThreadId>,
    /// Whether the runner enforces the deadline, making a separate timer unnecessary.
    pub(super) timed: bool,
}

/// The sending half of a call, which runs the work.
pub(super) struct Runner<T> {
    shared: Arc<Shared<T>>,
    /// The portal's name, for the error if the work never runs.
    portal: String,
    finished: bool,
}

/// The receiving half of a call. Dropping it before the call completes cancels the call.
pub(super) struct Claim<T> {
    pub(super) shared: Arc<Shared<T>>,
    pub(super) cancel_on_drop: bool,
}

/// Creates both halves of a call.
pub(super) fn pair<T>(
    cancel: Cancel,
    portal: &str,
    thread: Option<ThreadId>,
    timed: bool,
) -> (Runner<T>, Claim<T>) {
    let shared = Arc::new(Shared {
        phase: Mutex::new(Phase::Open(None)),
        cancel,
        thread,
        timed,
    });
    let runner = Runner {
        shared: Arc::clone(&shared),
        portal: portal.to_owned(),
        finished: false,
    };
    let claim = Claim {
        shared,
        cancel_on_drop: true,
    };
    (runner, claim)
}

impl<T> Shared<T> {
    /// Takes the outcome if it is ready. Otherwise registers `waker` to be woken on completion.
    pub(super) fn take(&self, waker: &Waker) -> Option<Result<T, CallError>> {
        let mut phase = lock(&self.phase);
        let former = std::mem::replace(&mut *phase, Phase::Taken);
        if matches!(former, Phase::Open(_)) {
            *phase = Phase::Open(Some(waker.clone()));
        }
        drop(phase);
        match former {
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
    pub(super) fn refuse(&self, closed: Closed) {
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

    fn waits_for_itself(&self) -> bool {
        self.thread == Some(thread::current().id()) || engine::is_here()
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

impl<T> Claim<T> {
    /// Blocks until the call completes, running jobs from `inbox` in the meantime.
    pub(super) fn wait(
        &self,
        limit: Option<&Cancel>,
        inbox: Option<&Inbox>,
    ) -> Result<T, CallError> {
        let signal = Arc::new(Signal::default());
        let waker = Waker::from(Arc::clone(&signal));
        let shared = &self.shared;
        let _listening = (
            shared.cancel.listen(&waker),
            limit.map(|limit| limit.listen(&waker)),
        );
        let over = || {
            shared
                .cancel
                .check()
                .and_then(|()| limit.map_or(Ok(()), Cancel::check))
        };
        loop {
            // Jobs submitted before the call completed must run before its outcome is returned.
            let serves = !shared.is_open() || over().is_ok();
            if let Some(job) = inbox
                .filter(|_| serves)
                .and_then(|inbox| inbox.next(&waker))
            {
                job.run();
                continue;
            }
            if let Some(outcome) = shared.take(&waker) {
                if let Some(inbox) = inbox {
                    inbox.end_with(&outcome);
                }
                return outcome;
            }
            if shared.waits_for_itself() {
                return shared.abandon(Closed::own_thread().into());
            }
            let limit = limit.and_then(Cancel::next_deadline);
            let deadlines = [shared.cancel.next_deadline(), limit];
            if let Err(error) = over() {
                return shared.abandon(error);
            }
            signal.wait(deadlines.into_iter().flatten().min());
        }
    }
}

impl<T> Drop for Claim<T> {
    fn drop(&mut self) {
        if self.cancel_on_drop && self.shared.is_open() {
            // Discard any value that arrived in the meantime.
            drop(self.shared.abandon(CallError::Cancelled));
        }
    }
}

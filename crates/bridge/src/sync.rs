//! Helpers for mutexes, condition variables and thread-locals.

use std::{
    cell::RefCell,
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
    thread::LocalKey,
    time::Instant,
};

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
    condition
        .wait_timeout(guard, left)
        .unwrap_or_else(PoisonError::into_inner)
        .0
}

/// Runs `body` with a thread-local set to `value`, and restores the previous value afterwards, even
/// on panic.
pub(super) fn with_local<T, R>(
    key: &'static LocalKey<RefCell<Option<T>>>,
    value: Option<T>,
    body: impl FnOnce() -> R,
) -> R {
    struct RestoreOnDrop<T: 'static>(&'static LocalKey<RefCell<Option<T>>>, Option<T>);
    impl<T: 'static> Drop for RestoreOnDrop<T> {
        fn drop(&mut self) {
            let previous = self.1.take();
            // Drop the value outside the borrow, because its destructor may read the same
            // thread-local.
            let _replaced = self.0.try_with(|key| key.replace(previous));
        }
    }
    // On an exiting thread the thread-local may already be destroyed, in which case the value is
    // not set.
    let previous = key.try_with(|key| key.replace(value));
    let _restore = RestoreOnDrop(key, previous.unwrap_or_default());
    body()
}

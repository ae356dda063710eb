//! Fork-local values, which belong to the process that created them.
//!
//! A forked child inherits the values but none of the threads. It never uses or drops an inherited
//! value, because a thread of the parent may have held one of its locks.
//!
//! Tested by `tests/test_forks.py`.

use std::sync::atomic::{AtomicU32, Ordering};

static FORKS: AtomicU32 = AtomicU32::new(0);

/// Returns the number of forks between the original process and this one.
pub(crate) fn generation() -> u32 {
    FORKS.load(Ordering::Relaxed)
}

/// Starts a new generation. Called in the child right after a fork.
pub(crate) fn on_fork() {
    FORKS.fetch_add(1, Ordering::Relaxed);
}

/// A value that is accessible only in the process that created it.
pub(crate) struct ForkLocal<T> {
    value: Option<T>,
    generation: u32,
}

impl<T> ForkLocal<T> {
    pub(crate) fn new(value: T) -> Self {
        Self {
            value: Some(value),
            generation: generation(),
        }
    }

    /// Returns whether the value was inherited from an ancestor process.
    pub(crate) fn is_inherited(&self) -> bool {
        self.generation != generation()
    }

    /// Returns the value, or `None` in a forked child.
    pub(crate) fn get(&self) -> Option<&T> {
        if self.is_inherited() {
            None
        } else {
            self.value.as_ref()
        }
    }

    /// Like [`ForkLocal::get`], but mutable.
    pub(crate) fn get_mut(&mut self) -> Option<&mut T> {
        if self.is_inherited() {
            None
        } else {
            self.value.as_mut()
        }
    }

    /// Takes the value. An inherited value is leaked instead.
    pub(crate) fn take(mut self) -> Option<T> {
        if self.is_inherited() {
            None
        } else {
            self.value.take()
        }
    }
}

impl<T> Drop for ForkLocal<T> {
    fn drop(&mut self) {
        if self.is_inherited() {
            std::mem::forget(self.value.take());
        }
    }
}

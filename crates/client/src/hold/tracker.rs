//! Tracks the acquisitions made in a scope, to release them when it exits. Tested by
//! `tests/sdk_shared`.

use std::sync::{Arc, Mutex, Weak};

use super::{Hold, Intent};
use crate::data::{Loss, locked};

/// The acquisitions of a scope. Finished ones are pruned before the vector grows.
#[derive(Debug, Default)]
pub(crate) struct Tracker(Mutex<Vec<Weak<Hold>>>);

impl Tracker {
    /// Adds an acquisition.
    pub(crate) fn add(&self, hold: &Arc<Hold>) {
        let mut holds = locked(&self.0);
        if holds.len() == holds.capacity() {
            holds.retain(|hold| hold.strong_count() > 0);
        }
        holds.push(Arc::downgrade(hold));
    }

    fn take(&self) -> Vec<Arc<Hold>> {
        let mut holds = locked(&self.0);
        let taken = std::mem::take(&mut *holds);
        taken.iter().filter_map(Weak::upgrade).collect()
    }

    /// Releases all remaining acquisitions. Guards that are still alive report a loss.
    pub(crate) fn give_up(&self) -> Vec<Arc<Hold>> {
        let left = self.take();
        for hold in &left {
            if hold.intent() == Intent::Keep {
                hold.lose_and_release(Loss::Closed);
            }
        }
        left
    }
}

impl Drop for Tracker {
    fn drop(&mut self) {
        // Covers a scope whose future was dropped.
        self.give_up();
    }
}

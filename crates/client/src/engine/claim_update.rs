//! Types for the engine's per-claim state: the latest watch update, and bounded sets of names and
//! UIDs.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use crate::store::ClaimVersion;

/// The latest update for a claim.
#[derive(Clone, Debug)]
pub(crate) enum ClaimUpdate {
    /// The watch delivered this version.
    Version(Arc<ClaimVersion>),
    /// The claim may have been deleted, or the watch may have missed a change, so the task must
    /// read it.
    NeedsRead,
}

/// A set of at most `capacity` strings, with FIFO eviction.
#[derive(Debug, Default)]
pub(crate) struct BoundedSet {
    capacity: usize,
    order: VecDeque<String>,
    all: HashSet<String>,
}

impl BoundedSet {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            ..Self::default()
        }
    }

    pub(crate) fn contains(&self, value: &str) -> bool {
        self.all.contains(value)
    }

    pub(crate) fn insert(&mut self, value: &str) {
        if value.is_empty() || !self.all.insert(value.to_owned()) {
            return;
        }

        self.order.push_back(value.to_owned());
        if self.order.len() > self.capacity
            && let Some(oldest) = self.order.pop_front()
        {
            self.all.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_set_evicts_its_oldest_entry() {
        let mut few = BoundedSet::new(2);
        for value in ["a", "b", "a", "c", ""] {
            few.insert(value);
        }
        assert!(!few.contains("a") && few.contains("b") && few.contains("c"));
        assert!(!few.contains(""));
    }
}

//! Types for the engine's per-claim state: the latest watch update, and bounded sets of names and
//! UIDs.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use crate::store::ClaimVersion;

/// The latest update for a claim.
#[derive(Clone, Debug)]
pub(crate) enum ClaimNews {
    /// The watch delivered this version.
    Version(Arc<ClaimVersion>),
    /// The claim may have been deleted, or the watch may have missed a change, so the task must
    /// read it.
    Look,
}

/// A set of at most `capacity` strings, with FIFO eviction.
#[derive(Debug, Default)]
pub(crate) struct BoundedSet {
    most: usize,
    order: VecDeque<String>,
    all: HashSet<String>,
}

impl BoundedSet {
    pub(crate) fn new(most: usize) -> Self {
        Self {
            most,
            ..Self::default()
        }
    }

    pub(crate) fn contains(&self, text: &str) -> bool {
        self.all.contains(text)
    }

    pub(crate) fn insert(&mut self, text: &str) {
        if text.is_empty() || !self.all.insert(text.to_owned()) {
            return;
        }
        self.order.push_back(text.to_owned());
        if self.order.len() > self.most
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
    fn a_full_set_forgets_its_oldest_text() {
        let mut few = BoundedSet::new(2);
        for text in ["a", "b", "a", "c", ""] {
            few.insert(text);
        }
        assert!(!few.contains("a") && few.contains("b") && few.contains("c"));
        assert!(!few.contains(""));
    }
}

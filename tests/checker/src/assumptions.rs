//! Declares a test's manual interventions, so that the checker does not report them as violations.

use std::collections::BTreeSet;

use super::version::ObjectRef;
use super::violation::{Invariant, Violation};

/// Exceptions to the invariants. Keep them narrow, because nothing is proven where an exception applies.
#[derive(Clone, Debug, Default)]
pub struct Assumptions {
    by_hand: BTreeSet<i64>,
    excepted: BTreeSet<(Invariant, ObjectRef)>,
    gates_opened_from: Option<i64>,
    ended_claims_seconds: Option<i64>,
    clocks_differ_percent: i64,
    has_exact_times: bool,
    has_watch_gaps: bool,
    lag_max_ms: Option<i64>,
}

/// How long a controller keeps ended claims by default, in seconds.
const ENDED_CLAIMS_SECONDS: i64 = 300;

impl Assumptions {
    /// Assumes nothing: every write was the product's, the API server's or a kubelet's.
    #[must_use]
    pub fn none() -> Self {
        Self::default()
    }

    /// The test itself made the write of this revision (the `resourceVersion` of the answer): a status edited by
    /// hand, a gate removed by hand, a forged annotation. What follows from it is still judged.
    #[must_use]
    pub fn written_by_hand(mut self, revision: i64) -> Self {
        self.by_hand.insert(revision);
        self
    }

    /// Writes of this object may break this invariant, as a consequence of what the test did by hand.
    #[must_use]
    pub fn except(mut self, invariant: Invariant, object: ObjectRef) -> Self {
        self.excepted.insert((invariant, object));
        self
    }

    /// From this revision on gates are removed without grants: `sluice ungate-all` runs.
    #[must_use]
    pub fn gates_opened_from(mut self, revision: i64) -> Self {
        self.gates_opened_from = Some(revision);
        self
    }

    /// The controllers were told to keep ended claims for this long.
    #[must_use]
    pub fn finished_claims_retained(mut self, seconds: i64) -> Self {
        self.ended_claims_seconds = Some(seconds);
        self
    }

    /// Clocks of controllers run up to this many percent faster or slower than the server's clock.
    #[must_use]
    pub fn clocks_differ(mut self, percent: i64) -> Self {
        self.clocks_differ_percent = percent;
        self
    }

    /// Writes come with the millisecond in which they were made. Without this, only their second is known.
    #[must_use]
    pub fn exact_times(mut self) -> Self {
        self.has_exact_times = true;
        self
    }

    /// Watches may skip or reorder writes at any time, so their order does not prove that a controller observed a request.
    #[must_use]
    pub fn watch_gaps(mut self) -> Self {
        self.has_watch_gaps = true;
        self
    }

    /// Every status write is decided from a cache that contains all writes older than this. Holds only without faults.
    #[must_use]
    pub fn lag_at_most(mut self, milliseconds: i64) -> Self {
        self.lag_max_ms = Some(milliseconds);
        self
    }

    pub(super) fn has_watch_gaps(&self) -> bool {
        self.has_watch_gaps
    }

    pub(super) fn lag_max_ms(&self) -> Option<i64> {
        self.lag_max_ms
    }

    /// How many milliseconds longer than it looks the time between two writes may be.
    pub(super) fn blur_ms(&self) -> i64 {
        if self.has_exact_times { 2 } else { 1000 }
    }

    pub(super) fn clocks_differ_percent(&self) -> i64 {
        self.clocks_differ_percent
    }

    pub(super) fn ended_claims_seconds(&self) -> i64 {
        self.ended_claims_seconds.unwrap_or(ENDED_CLAIMS_SECONDS)
    }

    /// Whether gates are removed without grants at this revision.
    pub(super) fn opens_gates(&self, revision: i64) -> bool {
        self.gates_opened_from.is_some_and(|from| revision >= from)
    }

    pub(super) fn exempt(&self, violation: &Violation) -> bool {
        self.by_hand.contains(&violation.revision)
            || self
                .excepted
                .contains(&(violation.invariant, violation.object.clone()))
    }
}

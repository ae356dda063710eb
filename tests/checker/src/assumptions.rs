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

/// Default retention of finished claims, in seconds.
const ENDED_CLAIMS_SECONDS: i64 = 300;

impl Assumptions {
    /// Assumes nothing: every write came from Sluice, the API server or a kubelet.
    #[must_use]
    pub fn none() -> Self {
        Self::default()
    }

    /// Declares that the test made the write at this revision (the `resourceVersion` in the response), such as an
    /// edited status, a removed gate or a forged annotation. Its consequences are still checked.
    #[must_use]
    pub fn written_by_hand(mut self, revision: i64) -> Self {
        self.by_hand.insert(revision);
        self
    }

    /// Allows writes to this object to violate this invariant, as a consequence of a manual intervention.
    #[must_use]
    pub fn except(mut self, invariant: Invariant, object: ObjectRef) -> Self {
        self.excepted.insert((invariant, object));
        self
    }

    /// Declares that `sluice ungate-all` removes gates without grants from this revision on.
    #[must_use]
    pub fn gates_opened_from(mut self, revision: i64) -> Self {
        self.gates_opened_from = Some(revision);
        self
    }

    /// Declares how long the controllers are configured to retain finished claims.
    #[must_use]
    pub fn finished_claims_retained(mut self, seconds: i64) -> Self {
        self.ended_claims_seconds = Some(seconds);
        self
    }

    /// Declares that controller clocks run up to this many percent faster or slower than the server's clock.
    #[must_use]
    pub fn clocks_differ(mut self, percent: i64) -> Self {
        self.clocks_differ_percent = percent;
        self
    }

    /// Declares that write times have millisecond precision. The default is whole seconds.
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

    /// Returns how much longer the interval between two writes may be than their timestamps suggest, in milliseconds.
    pub(super) fn uncertainty_ms(&self) -> i64 {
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

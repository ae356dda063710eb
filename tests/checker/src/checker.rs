//! The history checker: applies every rule to each write.

use std::fmt;

use super::assumptions::Assumptions;
use super::change::Change;
use super::cluster_state::ClusterState;
use super::intervals::{Intervals, LeaseInterval};
use super::rules::{self, Rule};
use super::scope::Scope;
use super::version::{History, ObjectRef};
use super::violation::{Invariant, Violation};
use super::write::Write;

/// Maximum number of reported violations. The earliest are the most useful.
const VIOLATIONS_MAX: usize = 200;

/// Checks all invariants that hold at every revision. Returns the violations in etcd's order.
#[must_use]
pub fn check(history: &History, assumptions: &Assumptions) -> Vec<Violation> {
    let mut checker = HistoryChecker::new(history.scope(), assumptions.clone());
    let found = history.versions().iter().flat_map(|version| {
        let change = checker.cluster.apply(version);
        checker.check_change(version.revision, &change)
    });
    found.take(VIOLATIONS_MAX).collect()
}

/// Checks writes incrementally, as they become durable.
pub struct HistoryChecker {
    scope: Scope,
    assumptions: Assumptions,
    rules: Vec<Box<dyn Rule>>,
    cluster: ClusterState,
    intervals: Intervals,
}

impl fmt::Debug for HistoryChecker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("HistoryChecker")
            .finish_non_exhaustive()
    }
}

impl HistoryChecker {
    /// Creates a checker for an empty store.
    #[must_use]
    pub fn new(scope: &Scope, assumptions: Assumptions) -> Self {
        Self {
            scope: scope.clone(),
            rules: rules::all(scope),
            cluster: ClusterState::new(&assumptions),
            intervals: Intervals::default(),
            assumptions,
        }
    }

    /// Applies the next write, made at `at_ms` milliseconds since 1970, and returns its violations.
    pub fn write(
        &mut self,
        revision: i64,
        object_ref: ObjectRef,
        write: Write,
        at_ms: i64,
    ) -> Vec<Violation> {
        let change = self.cluster.write(object_ref, write, Some(at_ms));
        self.intervals.record(&self.cluster, &change);
        self.check_change(revision, &change)
    }

    /// Returns the intervals of all leases so far that a holder has used. Takes from rate limits are omitted.
    #[must_use]
    pub fn lease_intervals(&self) -> Vec<LeaseInterval> {
        self.intervals.used()
    }

    /// Exempts this pod or claim from all further checks, for example because a user forged a controller-owned field.
    pub fn exempt(&mut self, uid: &str) {
        self.cluster.exempt_holders.insert(uid.to_owned());
    }

    /// Declares that the server's clock is now this far ahead of the times passed to [`Self::write`].
    pub fn set_clock_ahead(&mut self, ahead_ms: i64) {
        self.cluster.clock_ahead_ms = ahead_ms;
    }

    /// Declares that a controller overestimated the server's clock at this time. A hold that was not
    /// renewed since may expire before its `until`.
    pub fn clock_misread(&mut self, at_ms: i64) {
        self.cluster.clock_misread_at = Some(at_ms);
    }

    /// Declares that a controller's watch may have skipped or reordered writes up to this revision.
    pub fn watch_gap(&mut self, revision: i64) {
        self.cluster.watch_gap = revision;
    }

    /// Declares that the store was restored from a backup that contains these objects. Pods and claims from before the
    /// restore are exempt from checks. New tokens must still exceed all previous ones, because holders may still have
    /// those.
    pub fn restore(&mut self, objects: impl IntoIterator<Item = (ObjectRef, Write)>, at_ms: i64) {
        self.cluster = std::mem::take(&mut self.cluster).restored();
        self.rules = rules::all(&self.scope);
        for (object_ref, write) in objects {
            let change = self.cluster.write(object_ref, write, Some(at_ms));
            if let Some(uid) = change.holder() {
                self.exempt(uid);
            }
        }
    }

    fn check_change(&mut self, revision: i64, change: &Change) -> Vec<Violation> {
        let mut report = Report::new(&self.assumptions);
        report.revision = revision;
        let holder = change.holder();
        if holder.is_none_or(|uid| !self.cluster.exempt_holders.contains(uid)) {
            for rule in &mut self.rules {
                rule.check(&self.cluster, change, &mut report);
            }
        }
        report.violations
    }
}

/// Collects violations, except for those that the test has exempted.
pub(super) struct Report<'a> {
    assumptions: &'a Assumptions,
    pub(super) revision: i64,
    pub(super) violations: Vec<Violation>,
}

impl<'a> Report<'a> {
    pub(super) fn new(assumptions: &'a Assumptions) -> Self {
        Self {
            assumptions,
            revision: 0,
            violations: Vec::new(),
        }
    }

    pub(super) fn assumptions(&self) -> &'a Assumptions {
        self.assumptions
    }

    /// Whether gates are removed without grants at the current revision.
    pub(super) fn opens_gates(&self) -> bool {
        self.assumptions.opens_gates(self.revision)
    }

    /// Reports that the write at the current revision violated an invariant.
    pub(super) fn add(
        &mut self,
        invariant: Invariant,
        object: &ObjectRef,
        message: impl Into<String>,
    ) {
        let violation = Violation {
            invariant,
            object: object.clone(),
            revision: self.revision,
            message: message.into(),
        };
        if self.violations.len() < VIOLATIONS_MAX && !self.assumptions.exempt(&violation) {
            self.violations.push(violation);
        }
    }
}

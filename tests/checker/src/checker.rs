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

/// Maximum number of violations that are reported. The first ones matter.
const VIOLATIONS_MAX: usize = 200;

/// Checks all invariants that hold at every revision. Returns the violations in etcd's order.
#[must_use]
pub fn check(history: &History, assumptions: &Assumptions) -> Vec<Violation> {
    let mut judge = HistoryChecker::new(history.scope(), assumptions.clone());
    let found = history.versions().iter().flat_map(|version| {
        let change = judge.world.take(version);
        judge.check_change(version.revision, &change)
    });
    found.take(VIOLATIONS_MAX).collect()
}

/// Judges writes one by one, as they become durable.
pub struct HistoryChecker {
    scope: Scope,
    assumptions: Assumptions,
    rules: Vec<Box<dyn Rule>>,
    world: ClusterState,
    intervals: Intervals,
}

impl fmt::Debug for HistoryChecker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Judge").finish_non_exhaustive()
    }
}

impl HistoryChecker {
    /// A judge of a store in which nothing has been written yet.
    #[must_use]
    pub fn new(scope: &Scope, assumptions: Assumptions) -> Self {
        Self {
            scope: scope.clone(),
            rules: rules::all(scope),
            world: ClusterState::new(&assumptions),
            intervals: Intervals::default(),
            assumptions,
        }
    }

    /// Takes the next write, made `at_ms` milliseconds after 1970 began. Returns what is wrong with it.
    pub fn write(
        &mut self,
        revision: i64,
        place: ObjectRef,
        write: Write,
        at_ms: i64,
    ) -> Vec<Violation> {
        let change = self.world.write(place, write, Some(at_ms));
        self.intervals.record(&self.world, &change);
        self.check_change(revision, &change)
    }

    /// Returns the intervals of all leases so far that a holder has used. Takes from rate limits are omitted.
    #[must_use]
    pub fn lease_intervals(&self) -> Vec<LeaseInterval> {
        self.intervals.used()
    }

    /// From now on, proves nothing about this pod or claim. For example, a person forged what only controllers write.
    pub fn exempt(&mut self, uid: &str) {
        self.world.excused.insert(uid.to_owned());
    }

    /// Declares that the server's clock is now this far ahead of the times passed to [`Self::write`].
    pub fn set_clock_ahead(&mut self, ahead_ms: i64) {
        self.world.clock_ahead_ms = ahead_ms;
    }

    /// Declares that a controller overestimated the server's clock at this time. A hold that was not
    /// renewed since may expire before its `until`.
    pub fn clock_misread(&mut self, at_ms: i64) {
        self.world.clock_misread_at = Some(at_ms);
    }

    /// Declares that a controller's watch may have skipped or reordered writes up to this revision.
    pub fn watch_gap(&mut self, revision: i64) {
        self.world.watch_gap = revision;
    }

    /// The store was restored from a backup that holds these objects. Nothing is proven about pods and claims that were
    /// there before. New tokens must still be greater than all former ones, because holders may still have those.
    pub fn restore(&mut self, objects: impl IntoIterator<Item = (ObjectRef, Write)>, at_ms: i64) {
        self.world = std::mem::take(&mut self.world).restored();
        self.rules = rules::all(&self.scope);
        for (place, write) in objects {
            let change = self.world.write(place, write, Some(at_ms));
            if let Some(uid) = change.holder() {
                self.exempt(uid);
            }
        }
    }

    fn check_change(&mut self, revision: i64, change: &Change) -> Vec<Violation> {
        let mut report = Report::new(&self.assumptions);
        report.revision = revision;
        let holder = change.holder();
        if holder.is_none_or(|uid| !self.world.excused.contains(uid)) {
            for rule in &mut self.rules {
                rule.check(&self.world, change, &mut report);
            }
        }
        report.violations
    }
}

/// Collects violations, except for those that the test has excused.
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

    /// Whether gates are removed without grants at the present revision.
    pub(super) fn opens_gates(&self) -> bool {
        self.assumptions.opens_gates(self.revision)
    }

    /// Reports that the write of the present revision broke an invariant.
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

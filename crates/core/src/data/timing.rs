//! Samples of wait and hold times, for metrics. No decision depends on them.

use super::ids::Name;
use super::limit_key::LimitKey;
use super::time::Span;

/// The limits or locks whose timings are reported together. Short-lived objects are grouped, so
/// that the number of groups does not grow with their number.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum LimitGroup {
    /// One limit or lock, or a family with all its workers.
    Limit(LimitKey),
    /// The locks of this namespace that are deleted when idle.
    LocksOnDemand(Name),
}

/// The interval that a [`Timing`] measures.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum TimingKind {
    /// From the arrival of a request until its grant.
    Wait,
    /// From the grant of a lease until its release.
    Hold,
}

/// The time for which one request waited for, or held, one limit or lock.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Timing {
    /// The group of the limit or lock.
    pub group: LimitGroup,
    /// The measured interval.
    pub kind: TimingKind,
    /// The length of the interval.
    pub duration: Span,
}

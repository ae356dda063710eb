//! The ways in which a run can fail its checks.

use std::time::Duration;

use crate::outcome::{BackOff, Call, Failure, Use};

/// A violated property.
#[derive(Debug, thiserror::Error)]
pub enum Violation {
    /// More slots were in use than the limit has.
    #[error("too many holders: {0:?} makes {1} of {2} slots")]
    Overlap(Use, u64, u64),
    /// A holder did not get one name for each slot.
    #[error("wrong number of names: {0:?}")]
    NameCount(Use),
    /// A name was in use twice at the same time.
    #[error("name {1} is already in use: {0:?}")]
    SharedName(Use, String),
    /// A use started with a name that was paused, retired or never listed.
    #[error("name {1} is paused or not in service: {0:?}")]
    UnavailableName(Use, String),
    /// More was used in some window than the rate allows.
    #[error("rate exceeded by {1:.1} slots in a window that ends with {0:?}")]
    Rate(Use, f64),
    /// The optimisations slowed the workload down.
    #[error("stalled: missed its deadline, although it takes {0:?} with dedicated claims")]
    Progress(Duration),
    /// The workload did not finish even without the optimisations.
    #[error("stalled with dedicated claims")]
    BaselineStalled,
    /// One process had too many pending claims on one limit.
    #[error("too many pending claims on {0} at {1:?}")]
    Cost(String, Duration),
    /// Something was not released.
    #[error("leaked: {0:?}")]
    Leak(Vec<String>),
    /// An acquisition or a release failed.
    #[error("unexpected error: {0}")]
    Error(String),
    /// A namespace held more slots than its quota.
    #[error("quota exceeded: {0:?}")]
    Quota(Use),
    /// A use started on a limit that was paused or deleted.
    #[error("the limit is paused or does not exist: {0:?}")]
    Closed(Use),
    /// The rate was exceeded once the debts that must have been charged are counted.
    #[error("takes and debts exceed the rate by {2:.1} slots from {1:?} to {0:?}")]
    Debt(Use, Duration, f64),
    /// A call started during a back-off.
    #[error("{0:?} started during {1:?}")]
    BackOff(Box<Use>, BackOff),
    /// An attempt failed although its limits existed and had the capacity.
    #[error("the error does not match the state: {0:?} of {1:?}")]
    FalseError(Box<Failure>, Call),
    /// An attempt returned long after its timeout.
    #[error("the timeout was exceeded: {0:?}")]
    LateError(Box<Failure>),
    /// A call waited much longer than with dedicated claims.
    #[error("{0:?} waited {1:?}, but only {2:?} with dedicated claims")]
    Wait(Call, Duration, Duration),
    /// A saturated rate limit delivered too little.
    #[error("a saturated rate delivered {0:.1} of {1:.1} slots per second")]
    Throughput(f64, f64),
    /// One process had too many claims in any phase.
    #[error("process {0} has {1} claims at {2:?}")]
    Claims(usize, usize, Duration),
    /// A busy client needed too many writes.
    #[error("a busy client needs {0:.2} writes per call")]
    Writes(f64),
    /// The run without the optimisations violated a property.
    #[error("with dedicated claims: {0}")]
    Baseline(Box<Violation>),
}

//! The sans-IO core of Sluice, which makes every decision about slots, ordering, leases, tokens and
//! recovery.
//!
//! [`Ledger`] is a synchronous state machine in the style of quinn-proto. The caller performs all
//! IO and supplies a monotonic time. It drives the ledger in a loop:
//!
//! 1. Pass each event to [`Ledger::handle`].
//! 2. Call [`Ledger::poll_effect`] and execute each effect, until it returns `None`.
//! 3. Sleep until [`Ledger::poll_deadline`] or the next event.
//!
//! Methods that take `&self` are queries. Of the others, `enable_*` turns on the history or the
//! timings, `take_*` drains the history or the statistics, and [`Ledger::revoke_initial_credit`] prepares
//! a ledger that only explains another leader's decisions.
//!
//! # Layers
//!
//! Each layer owns its state and depends only on the layers below it. **Start reading in
//! `ledger/mod.rs`.**
//!
//! | module | responsibility |
//! |---|---|
//! | `ledger` | [`Ledger`]: handles commands, runs the work queue and returns effects |
//! | `request` | one pod, claim or Job; reads the lower layers and returns a list of actions |
//! | `queue` | grant order |
//! | `limit` | one limit or lock: its durable status, queued changes and in-flight write |
//! | `messages` | all user-facing text |
//! | `data` | the ledger's inputs and outputs as plain values, and all named bounds |
//!
//! The ledger does not use [`server`], which models the API server's response to each write for
//! in-memory servers. `testing` is the harness for tests, the simulation and the benchmark.
//!
//! # Purity
//!
//! The core uses only `std` and its own modules: no IO, clock, async, randomness, hash-ordered
//! iteration or Kubernetes types. The lints below deny such calls, and a test checks that the crate
//! has no dependency. `handle` cannot fail: an invalid object is quarantined with a cause, and
//! all other objects proceed.
//!
//! # Protocol
//!
//! Record the leases before opening the gate, and confirm that a holder has terminated before
//! freeing its slots (docs/internals/design.md, section 5).
//!
//! - A holder is notified of its grant only once its lease is durable in the status of every limit
//!   it takes from.
//! - A lease is removed only on stable evidence: the holder has terminated, or its attempt was
//!   raised while its gate was still closed.
//! - Every status write is conditional on the version it was computed from.
//!
//! # Testing
//!
//! Besides unit tests and the golden scenarios in `tests/data/golden`, random histories run against a
//! modelled API server that can inject a fault into any request. Each state is checked by [`audit`]
//! and by the history checker, which reads only the server's log.
#![deny(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::disallowed_macros
)]
#![deny(
    clippy::arithmetic_side_effects,
    clippy::indexing_slicing,
    clippy::wildcard_enum_match_arm
)]
// Unlike `deny`, `forbid` also rejects an `allow` in product code. `.ci/run` lints this configuration.
#![cfg_attr(
    not(any(test, feature = "testing")),
    forbid(
        clippy::arithmetic_side_effects,
        clippy::disallowed_macros,
        clippy::disallowed_methods,
        clippy::disallowed_types,
        clippy::indexing_slicing
    )
)]
#![cfg_attr(
    test,
    allow(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::wildcard_enum_match_arm
    )
)]

mod data;
mod ledger;
mod limit;
mod messages;
mod queue;
mod request;

pub mod server;

#[cfg(any(test, feature = "testing"))]
#[allow(
    clippy::arithmetic_side_effects,
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    clippy::wildcard_enum_match_arm
)]
#[cfg_attr(not(test), allow(unused))]
#[doc(hidden)]
pub mod testing;

#[doc(hidden)]
pub use data::LedgerBug;
pub use data::{
    About, Admits, Amount, Attempt, Batch, BlockingPods, ChildOutcome, ChildWrite, ClaimAction,
    ClaimDeletion, ClaimOptions, ClaimPhase, ClaimView, Command, Condition, Containers, Decay,
    Effect, End, Epoch, Event, ExternalUsage, Extra, FamilyRef, FamilySpec, Found, Gates, Granted,
    GrantedLease, Guard, HolderKind, InvalidRequest, JobPodList, JobPods, JobSize, JobView,
    LOCK_SLOTS, Labels, Lease, LeaseSlotNames, LeaseTerms, Level, LimitConditions, LimitKey,
    LimitKeyParts, LimitKind, LimitObject, LimitSpec, LimitState, MemoryBounds, Mention, Micros,
    Mode, NAMES_SCHEMA, Name, NamedSlot, NamedSlots, NamespaceAccess, NamespaceShare, Now,
    OpenGate, Operator, Options, Order, Owner, Parsed, ParsedRequest, PatchKind, PatchOutcome,
    PodPhase, Progress, ReleasePolicy, RequestAction, RequestPatch, RequestText, RequestView,
    Requirement, Reuse, ReusePurpose, RevokeReason, SEGMENT_SEPARATOR, Sharing, Shortage,
    SlotCount, Span, Stats, StatusWrite, Tick, Token, Uid, Version, WorkerLabels, Workload,
    WriteOutcome, is_misspelt, later_format,
};
pub use data::{HistoryEntry, ReleaseCause, Stall, Transition, TransitionKind, Via};
pub use data::{LimitGroup, Timing, TimingKind};
pub use data::{OmittedGroup, OmittedTotal, Ungranted, UngrantedCause};
pub use ledger::{
    BlockedRequests, Ledger, LimitSummary, ModeSummary, RequestState, StatusReader, StuckHolders,
    Wait, Waiter, WorkloadCapacity, audit,
};
pub use messages::StallLocation;
pub use messages::{
    BlockingServices, Cause, NO_PODS, OldPods, Overtakers, Overtaking, Reason, RequestPhase,
    RequestStatus, does_not_exist, is_missing, other_kind_exists, unread, was_deleted,
};
#[doc(hidden)]
pub use messages::{CONDITION_REASONS, CONDITION_TYPES, manual};
pub use request::Uncounted;

/// The ledger's size limits, timeouts and intervals.
pub mod bounds {
    pub use crate::data::bounds::*;
}

//! Plain data types for the ledger's inputs and outputs, and its bounds.
//!
//! This module makes no decisions and depends on no other module of the crate.

pub(crate) mod backoff;
pub(crate) mod bounds;
mod claim_view;
mod command;
mod effect;
mod history;
mod ids;
mod job_view;
mod labels;
mod limit_key;
mod limit_object;
mod misspelt;
mod named_slots;
mod options;
mod request_view;
mod schema_version;
mod seeded_bug;
mod selector;
mod stall;
mod stats;
mod time;
mod timing;

pub use claim_view::{ClaimPhase, ClaimView, LeaseTerms, Reuse, ReusePurpose, RevokeReason};
pub use command::{
    ChildOutcome, Command, Found, NamespaceAccess, PatchKind, PatchOutcome, WriteOutcome,
};
pub use effect::{
    About, BlockingPods, ChildWrite, ClaimAction, ClaimDeletion, Effect, Event, FamilyRef, Guard,
    LimitConditions, OpenGate, RequestAction, RequestPatch, Shortage, StatusWrite,
};
pub use history::{
    HistoryEntry, OmittedGroup, OmittedTotal, ReleaseCause, Transition, TransitionKind, Ungranted,
    UngrantedCause,
};
pub(crate) use ids::sum;
pub use ids::{
    Amount, Attempt, Batch, Epoch, HolderKind, LOCK_SLOTS, Name, SlotCount, Token, Uid, Version,
};
pub use job_view::{JobPodList, JobPods, JobSize, JobView};
pub use labels::Labels;
pub use limit_key::{LimitKey, LimitKeyParts, LimitKind, SEGMENT_SEPARATOR};
pub(crate) use limit_object::INACTIVE;
pub use limit_object::{
    Condition, Decay, ExternalUsage, Extra, FamilySpec, Lease, Level, LimitObject, LimitSpec,
    LimitState, Mode, NamespaceShare, Order, Owner, Parsed, ReleasePolicy, Sharing,
};
pub use misspelt::is_misspelt;
pub use named_slots::{LeaseSlotNames, NamedSlot, NamedSlots};
pub use options::{ClaimOptions, MemoryBounds, Options};
pub use request_view::{
    Containers, End, Gates, Granted, GrantedLease, InvalidRequest, Mention, ParsedRequest,
    PodPhase, Progress, RequestText, RequestView, Via, WorkerLabels, Workload,
};
pub use schema_version::{NAMES_SCHEMA, later_format};
pub use seeded_bug::LedgerBug;
pub(crate) use selector::NamespaceLabels;
pub use selector::{Admits, Operator, Requirement};
pub use stall::Stall;
pub use stats::Stats;
pub use time::{Micros, Now, Span, Tick};
pub use timing::{LimitGroup, Timing, TimingKind};

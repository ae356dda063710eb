//! Deprecated aliases, which keep existing programs compiling. Nothing in this crate uses them.

use crate::{
    BlockedRequests, ExternalUsage, LeaseSlotNames, LeaseTerms, Ledger, LimitConditions,
    LimitKeyParts, OpenGate, ParsedRequest, PatchKind, RequestStatus, RequestView,
};

/// The previous name of [`OpenGate`].
#[deprecated(note = "renamed to `OpenGate`")]
pub type Reveal = OpenGate;

/// The previous name of [`BlockedRequests`].
#[deprecated(note = "renamed to `BlockedRequests`")]
pub type Stuck = BlockedRequests;

/// The previous name of [`BlockedRequests`].
#[deprecated(note = "renamed to `BlockedRequests`")]
pub type Trouble = BlockedRequests;

/// The previous name of [`RequestStatus`].
#[deprecated(note = "renamed to `RequestStatus`")]
pub type Told = RequestStatus;

/// The previous name of [`LimitConditions`].
#[deprecated(note = "renamed to `LimitConditions`")]
pub type LimitWords = LimitConditions;

/// The previous name of [`ParsedRequest`].
#[deprecated(note = "renamed to `ParsedRequest`")]
pub type Wants = ParsedRequest;

/// The previous name of [`ExternalUsage`].
#[deprecated(note = "renamed to `ExternalUsage`")]
pub type Outside = ExternalUsage;

/// The previous name of [`LeaseTerms`].
#[deprecated(note = "renamed to `LeaseTerms`")]
pub type Terms = LeaseTerms;

/// The previous name of [`LimitKeyParts`].
#[deprecated(note = "renamed to `LimitKeyParts`")]
pub type LimitPlace = LimitKeyParts;

/// The previous name of [`LeaseSlotNames`].
#[deprecated(note = "renamed to `LeaseSlotNames`")]
pub type SlotNames = LeaseSlotNames;

#[allow(non_upper_case_globals)]
impl PatchKind {
    /// Alias of [`Self::OpenGate`].
    #[deprecated(note = "renamed to `OpenGate`")]
    pub const Reveal: Self = Self::OpenGate;
    /// Alias of [`Self::RaiseAttempt`].
    #[deprecated(note = "renamed to `RaiseAttempt`")]
    pub const Bump: Self = Self::RaiseAttempt;
}

impl RequestView {
    /// Alias of [`Self::is_gate_open`].
    #[deprecated(note = "renamed to `is_gate_open`")]
    pub fn is_revealed(&self) -> bool {
        self.is_gate_open()
    }
}

impl Ledger {
    /// The previous name of [`Ledger::troubles`].
    #[deprecated(note = "renamed to `troubles`")]
    pub fn stuck(&self) -> Vec<BlockedRequests> {
        self.troubles()
    }
}

impl RequestStatus {
    /// Alias of [`Self::unevaluated`].
    #[deprecated(note = "renamed to `unevaluated`")]
    pub fn just_come() -> Self {
        Self::unevaluated()
    }
}

/// Previous names in [`crate::bounds`].
pub(crate) mod bound_aliases {
    use crate::Span;
    use crate::data::bounds::*;

    /// The longest time for which the expiry of claims is suspended after an outage.
    #[deprecated(note = "the leader election computes the grace period")]
    pub const CLAIM_RENEWAL_GRACE: Span = Span::seconds(30);
    /// The previous name of [`LOOP_GUARD_SUSPENSION`].
    #[deprecated(note = "renamed to `LOOP_GUARD_SUSPENSION`")]
    pub const ENDLESS_ASIDE: Span = LOOP_GUARD_SUSPENSION;
    /// The previous name of [`LIMIT_RECONCILES_MAX`].
    #[deprecated(note = "renamed to `LIMIT_RECONCILES_MAX`")]
    pub const POOL_LOOKS_MAX: usize = LIMIT_RECONCILES_MAX;
    /// The previous name of [`REQUEST_RECONCILES_MAX`].
    #[deprecated(note = "renamed to `REQUEST_RECONCILES_MAX`")]
    pub const REQUEST_LOOKS_MAX: usize = REQUEST_RECONCILES_MAX;
    /// The previous name of [`LOOP_GUARD_THRESHOLD`].
    #[deprecated(note = "renamed to `LOOP_GUARD_THRESHOLD`")]
    pub const LOOKS_UNCOUNTED: usize = LOOP_GUARD_THRESHOLD;
    /// The previous name of [`LIMIT_WATCH_TIMEOUT`].
    #[deprecated(note = "renamed to `LIMIT_WATCH_TIMEOUT`")]
    pub const WATCH_PATIENCE: Span = LIMIT_WATCH_TIMEOUT;
    /// The previous name of [`RECOUNT_POLL_INTERVAL`].
    #[deprecated(note = "renamed to `RECOUNT_POLL_INTERVAL`")]
    pub const RECOUNT_LOOK_EVERY: Span = RECOUNT_POLL_INTERVAL;
    /// The previous name of [`OPEN_GATE_REJECTION_TIMEOUT`].
    #[deprecated(note = "renamed to `OPEN_GATE_REJECTION_TIMEOUT`")]
    pub const OPEN_GATE_REFUSED_FOR: Span = OPEN_GATE_REJECTION_TIMEOUT;
    /// The previous name of [`OPEN_GATE_RESPONSE_TIMEOUT`].
    #[deprecated(note = "renamed to `OPEN_GATE_RESPONSE_TIMEOUT`")]
    pub const OPEN_GATE_UNANSWERED_FOR: Span = OPEN_GATE_RESPONSE_TIMEOUT;
    /// The previous name of [`REJECTED_GRANT_BACKOFF`].
    #[deprecated(note = "renamed to `REJECTED_GRANT_BACKOFF`")]
    pub const OPEN_GATE_REFUSED_PARK: Span = REJECTED_GRANT_BACKOFF;
    /// The previous name of [`TIMEOUT_BACKOFF_MAX`].
    #[deprecated(note = "renamed to `TIMEOUT_BACKOFF_MAX`")]
    pub const UNANSWERED_BACKOFF_MAX: Span = TIMEOUT_BACKOFF_MAX;
    /// The previous name of [`WAIT_EVENT_DELAY`].
    #[deprecated(note = "renamed to `WAIT_EVENT_DELAY`")]
    pub const NOTICE_AFTER: Span = WAIT_EVENT_DELAY;
    /// The previous name of [`WAIT_CHECKS_PER_SECOND`].
    #[deprecated(note = "renamed to `WAIT_CHECKS_PER_SECOND`")]
    pub const NOTICES_PER_SECOND: u64 = WAIT_CHECKS_PER_SECOND;
    /// The previous name of [`REFILL_WRITES_MAX`].
    #[deprecated(note = "renamed to `REFILL_WRITES_MAX`")]
    pub const LEVEL_SHOWN_STEPS: u64 = REFILL_WRITES_MAX;
    /// The previous name of [`INFO_WRITE_INTERVAL`].
    #[deprecated(note = "renamed to `INFO_WRITE_INTERVAL`")]
    pub const SHOWN_EVERY: Span = INFO_WRITE_INTERVAL;
    /// The previous name of [`INFO_WRITE_DELAY`].
    #[deprecated(note = "renamed to `INFO_WRITE_DELAY`")]
    pub const SHOWN_AFTER: Span = INFO_WRITE_DELAY;
    /// The previous name of [`INFO_WRITE_BURST`].
    #[deprecated(note = "renamed to `INFO_WRITE_BURST`")]
    pub const SHOWN_BURST: u64 = INFO_WRITE_BURST;
    /// The previous name of [`KUBELET_REJECTION_LINGER`].
    #[deprecated(note = "renamed to `KUBELET_REJECTION_LINGER`")]
    pub const REFUSED_SETTLE: Span = KUBELET_REJECTION_LINGER;
    /// The previous name of [`SETTLING_WRITE_INTERVAL_MIN`].
    #[deprecated(note = "renamed to `SETTLING_WRITE_INTERVAL_MIN`")]
    pub const SETTLING_NOTED_EVERY_MIN: Span = SETTLING_WRITE_INTERVAL_MIN;
    /// The previous name of [`FINISHED_CLAIM_RETENTION`].
    #[deprecated(note = "renamed to `FINISHED_CLAIM_RETENTION`")]
    pub const CLAIM_ENDED_KEPT: Span = FINISHED_CLAIM_RETENTION;
    /// The previous name of [`TIMEOUT_GRACE_POLL_INTERVAL`].
    #[deprecated(note = "renamed to `TIMEOUT_GRACE_POLL_INTERVAL`")]
    pub const CLAIM_TIMEOUT_LOOK_EVERY: Span = TIMEOUT_GRACE_POLL_INTERVAL;
    /// The previous name of [`JOB_WITHOUT_PODS_EVENT_DELAY`].
    #[deprecated(note = "renamed to `JOB_WITHOUT_PODS_EVENT_DELAY`")]
    pub const JOB_PODS_PATIENCE: Span = JOB_WITHOUT_PODS_EVENT_DELAY;
    /// The previous name of [`ALLOTMENT_RECALL_DELAY`].
    #[deprecated(note = "renamed to `ALLOTMENT_RECALL_DELAY`")]
    pub const RATE_PATIENCE: Span = ALLOTMENT_RECALL_DELAY;
    /// The previous name of [`RECALL_INTERVAL_MIN`].
    #[deprecated(note = "renamed to `RECALL_INTERVAL_MIN`")]
    pub const RECALLS_PAUSE: Span = RECALL_INTERVAL_MIN;
    /// The previous name of [`LIST_DELAY_FACTOR`].
    #[deprecated(note = "renamed to `LIST_DELAY_FACTOR`")]
    pub const LIST_PAUSE_FACTOR: u64 = LIST_DELAY_FACTOR;
    /// The previous name of [`LIST_DELAY_MAX`].
    #[deprecated(note = "renamed to `LIST_DELAY_MAX`")]
    pub const LIST_PAUSE_MAX: Span = LIST_DELAY_MAX;
    /// The previous name of [`RECALL_TIMEOUT`].
    #[deprecated(note = "renamed to `RECALL_TIMEOUT`")]
    pub const RECALL_PATIENCE: Span = RECALL_TIMEOUT;
    /// The previous name of [`TRY_ONCE_RECALL_TIMEOUT`].
    #[deprecated(note = "renamed to `TRY_ONCE_RECALL_TIMEOUT`")]
    pub const TRY_PATIENCE: Span = TRY_ONCE_RECALL_TIMEOUT;
    /// The previous name of [`RECOUNT_RAISE_TIMEOUT`].
    #[deprecated(note = "renamed to `RECOUNT_RAISE_TIMEOUT`")]
    pub const RECOUNT_PATIENCE: Span = RECOUNT_RAISE_TIMEOUT;
    /// The previous name of [`RECALLS_PER_PASS_MAX`].
    #[deprecated(note = "renamed to `RECALLS_PER_PASS_MAX`")]
    pub const RECALLS_AT_ONCE: usize = RECALLS_PER_PASS_MAX;
    /// No longer used.
    #[deprecated(note = "reservations have no fixed duration")]
    pub const BLOCKED_RESERVATION_MAX: Span = Span::seconds(600);
    /// No longer used.
    #[deprecated(note = "reservations have no fixed duration")]
    pub const RESERVE_IN_VAIN_MAX: Span = Span::seconds(600);
    /// No longer used.
    #[deprecated(note = "recalls are no longer staggered")]
    pub const RECALL_FORGOTTEN_AFTER: Span = Span::seconds(10);
}

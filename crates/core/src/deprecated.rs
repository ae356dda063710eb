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

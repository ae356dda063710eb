//! The claim-specific part of a request.
//!
//! The shell parses it from a `SlotClaim`. Its only timestamp is the end of a hold. The others in a
//! claim are informational, and the ledger never compares them with a clock. The logic is in
//! `request/claim.rs`, `request/claim_expiry.rs` and `request/hold.rs`.

use super::bounds::EXPIRY_MARGIN;
use super::ids::{Name, Uid};
use super::limit_object::Decay;
use super::time::{Micros, Span};

/// The `status.phase` of a claim.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub enum ClaimPhase {
    /// The claim is waiting.
    #[default]
    Pending,
    /// The claim holds its slots.
    Granted,
    /// The claim was denied on arrival.
    Denied,
    /// The claim timed out while waiting.
    TimedOut,
    /// The controller revoked the claim.
    Revoked,
    /// The holder released the claim.
    Released,
}

impl ClaimPhase {
    /// Returns the name used in the API.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Granted => "Granted",
            Self::Denied => "Denied",
            Self::TimedOut => "TimedOut",
            Self::Revoked => "Revoked",
            Self::Released => "Released",
        }
    }

    /// Returns `true` if this is a terminal phase.
    pub const fn is_final(self) -> bool {
        match self {
            Self::Pending | Self::Granted => false,
            Self::Denied | Self::TimedOut | Self::Revoked | Self::Released => true,
        }
    }
}

/// The reason a claim was revoked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum RevokeReason {
    /// The lease expired or the hold ended, so the holder's own deadline has already passed.
    Expired,
    /// The pod in `spec.podRef` is confirmed to have terminated, and the holder with it.
    PodEnded,
    /// The pod in `spec.podRef` is gone, but its termination is not confirmed.
    PodGone,
    /// The maximum hold time was reached.
    MaxHold,
    /// An administrator released the slots.
    ReleasedByOperator,
}

impl RevokeReason {
    /// Returns the name used in the API.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Expired => "Expired",
            Self::PodEnded => "PodEnded",
            Self::PodGone => "PodGone",
            Self::MaxHold => "MaxHold",
            Self::ReleasedByOperator => "ReleasedByOperator",
        }
    }
}

/// The fields of a request that only a claim has.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ClaimView {
    /// The current phase.
    pub phase: ClaimPhase,
    /// The sequence number of the latest renewal.
    pub seq: u64,
    /// Whether the status has been written since creation, with the reason the claim is waiting or
    /// has finished.
    pub explained: bool,
    /// Whether the holder has released the claim. This is irreversible.
    pub release: bool,
    /// Whether the holder could no longer use its slots when the claim was revoked, because its
    /// lease had expired or its pod had terminated.
    pub expired: bool,
    /// The requested lease duration, if any.
    pub lease: Option<Span>,
    /// The maximum hold time, if any.
    pub hold_max: Option<Span>,
    /// The UID and name of the pod in `spec.podRef`. The claim is revoked when that pod terminates.
    pub pod: Option<(Uid, Name)>,
    /// The lease terms fixed at grant time.
    pub terms: Option<LeaseTerms>,
    /// Set if the client reuses the grant for successive acquisitions.
    pub reuse: Option<Reuse>,
    /// Whether another process may take over the grant.
    pub takeover: bool,
    /// For a hold, the time at which the holder gives up its slots. An invalid time is
    /// [`Micros::NEVER`].
    pub until: Option<Micros>,
    /// The holder's description of itself. Untrusted text that is not escaped.
    pub description: Option<Name>,
    /// The user that owns the claim.
    pub user: Option<Name>,
    /// The client that owns the claim, unless it runs in the ledger's process.
    pub session: Option<Name>,
    /// Whether the claim suspends its rate limits instead of taking slots from them.
    pub is_back_off: bool,
    /// For a take that the ledger sizes, the fewest slots that each mention accepts. Otherwise
    /// empty.
    pub min_slots: Vec<u32>,
}

impl ClaimView {
    /// Returns `true` if the claim was released while pending. The ledger treats such a claim like
    /// an object that is being deleted, so that its attempt is aborted first.
    pub fn counts_as_deleting(&self) -> bool {
        self.phase == ClaimPhase::Pending && self.release
    }

    /// Returns the end time of a granted hold, for display. Returns `None` if the lease would
    /// expire first.
    pub fn hold_end(&self, now: Micros) -> Option<Micros> {
        let is_held = self.phase == ClaimPhase::Granted && !self.release;
        let expiry = self.terms?.expiry();
        self.until
            .filter(|until| is_held && until.since(now) <= expiry)
    }

    /// Returns the reason the grant needs multiple fencing tokens, if it does.
    pub(crate) fn purpose(&self) -> Option<ReusePurpose> {
        let takeover = self.takeover.then_some(ReusePurpose::Takeover);
        self.reuse.as_ref().map(|reuse| reuse.purpose).or(takeover)
    }

    /// Returns `true` if a limit capped the lease at less than the requested duration.
    pub fn has_shorter_lease(&self) -> bool {
        let granted = self.terms.map(|terms| terms.lease);
        self.lease
            .is_some_and(|requested| granted.is_some_and(|granted| granted < requested))
    }
}

/// The settings of a claim that serves successive acquisitions until another request is waiting.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Reuse {
    /// The owning client, identified by the claim's namespace and session.
    pub program: Name,
    /// The purpose of the reuse.
    pub purpose: ReusePurpose,
    /// The number of acquisitions that may use the claim concurrently, each with the full requested
    /// amount. While the claim is waiting, this is the maximum it can get. Once it is granted, this
    /// is the number that the client retains.
    pub copies: u32,
    /// The number of copies that the client may retain after a recall.
    pub allowed: u32,
    /// For a granted rate allotment, its refill rate.
    pub refills: Option<Decay>,
}

impl Reuse {
    /// Creates the settings for a claim with a single copy.
    pub fn new(program: Name, purpose: ReusePurpose) -> Self {
        Self {
            program,
            purpose,
            copies: 1,
            allowed: u32::MAX,
            refills: None,
        }
    }

    /// Returns the number of copies available to new acquisitions.
    pub fn usable(&self) -> u32 {
        self.copies.min(self.allowed)
    }
}

/// The purpose of a reusable claim.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ReusePurpose {
    /// Each acquisition holds the claim's slots.
    Hold,
    /// The claim is a rate allotment: the client consumes its slots like those of a limit with
    /// decay.
    Rate,
    /// Successive processes hold the claim's slots.
    Takeover,
}

/// The lease terms of a claim, fixed at grant time. Later changes to a limit do not affect them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct LeaseTerms {
    /// How long the lease lasts without a renewal.
    pub lease: Span,
    /// How long the slots remain occupied after the lease expires.
    pub lock_delay: Span,
}

impl LeaseTerms {
    /// Returns how long the controller waits for a renewal before it treats the lease as expired:
    /// the lease duration plus 5%. The holder uses the lease duration minus 10%
    /// (docs/internals/design.md 5.5).
    pub const fn expiry(self) -> Span {
        Span(self.lease.0.saturating_add(self.lease.0 / EXPIRY_MARGIN))
    }

    /// Returns how long the slots remain occupied after the claim is deleted or revoked without its
    /// holder necessarily knowing. Rounded up to whole seconds, the resolution of a status.
    pub const fn linger(self) -> Span {
        let whole = self.expiry().0.saturating_add(self.lock_delay.0);
        Span(whole.div_ceil(1000).saturating_mul(1000))
    }
}

//! The claim types that a store accepts and returns.

use std::sync::Arc;

use sluice_api::claim::{ClaimPhase, SlotClaim, SlotClaimSpec, SlotClaimStatus};

/// One version of a claim, as read from a store.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClaimVersion {
    /// Name of the claim.
    pub name: String,
    /// UID of the claim.
    pub uid: String,
    /// The resource version, which increases with every change.
    pub version: u64,
    /// Whether the claim is being deleted.
    pub deleting: bool,
    /// Spec of the claim.
    pub spec: SlotClaimSpec,
    /// Status of the claim.
    pub status: SlotClaimStatus,
}

impl ClaimVersion {
    /// Returns the preconditions for a write to this claim in its current session.
    pub fn at(&self) -> ClaimAt {
        ClaimAt {
            name: self.name.clone(),
            uid: self.uid.clone(),
            session: self.spec.session.clone(),
        }
    }

    /// Returns whether the claim is in a final phase, or is being released or deleted.
    pub fn is_ending(&self) -> bool {
        self.spec.release || self.deleting || self.status.phase.is_final()
    }

    /// Returns whether the claim is granted, and neither released nor being deleted.
    pub(crate) fn is_held(&self) -> bool {
        self.status.phase == ClaimPhase::Granted && !self.is_ending()
    }
}

impl From<SlotClaim> for ClaimVersion {
    fn from(claim: SlotClaim) -> Self {
        let meta = claim.metadata;
        let version = meta.resource_version.and_then(|text| text.parse().ok());
        Self {
            name: meta.name.unwrap_or_default(),
            uid: meta.uid.unwrap_or_default(),
            version: version.unwrap_or_default(),
            deleting: meta.deletion_timestamp.is_some(),
            spec: claim.spec,
            status: claim.status.unwrap_or_default(),
        }
    }
}

/// A claim to create. Its `sluice.dev/session` label is taken from the spec.
#[derive(Clone, Debug, PartialEq)]
pub struct NewClaim {
    /// Name of the claim.
    pub name: Arc<str>,
    /// Spec of the claim. Boxed, because it is moved through many calls.
    pub spec: Box<SlotClaimSpec>,
}

/// The target of a write. The server checks all of these fields as preconditions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClaimAt {
    /// Name of the claim.
    pub name: String,
    /// UID of the claim.
    pub uid: String,
    /// The session that owns the claim.
    pub session: String,
}

/// A compare-and-swap takeover, which replaces a claim's session and renews it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Swap {
    /// The claim, with its previous session.
    pub at: ClaimAt,
    /// Sequence number of the last renewal. The server checks it, and that the claim has not been
    /// released.
    pub seq: i64,
    /// The version that was read. The store checks it too, if it can.
    pub version: u64,
    /// The new session, for both the spec and the label.
    pub session: String,
    /// Sequence number of the renewal that accompanies the takeover.
    pub new_seq: i64,
}

/// An event from a session's claim watch.
#[derive(Clone, Debug, PartialEq)]
pub enum Watched {
    /// A version of one of the session's claims. Versions may arrive out of order.
    Version(Box<ClaimVersion>),
    /// A claim was deleted or moved to another session.
    Gone {
        /// Name of the claim.
        name: String,
        /// UID of the claim.
        uid: String,
    },
    /// The watch has started or restarted, and has delivered all existing claims. Any claim that it
    /// did not deliver must be read directly.
    Caught,
    /// The watch has failed and will retry automatically.
    Broken(String),
}

impl ClaimVersion {
    /// Returns the last renewal that the claim's session may have written. A release with this precondition
    /// spares a hold that any command has confirmed.
    pub(crate) fn last_own_renewal(&self) -> i64 {
        if self.spec.is_hold() {
            0
        } else {
            self.spec.renew.seq
        }
    }

    /// Returns whether the controller revoked the claim because it was not renewed in time, and it
    /// has not been released since.
    pub fn has_expired(&self) -> bool {
        self.status.phase == ClaimPhase::Revoked
            && !self.spec.release
            && self.status.reason == sluice_core::RevokeReason::Expired.word()
    }
}

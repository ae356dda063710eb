//! Back-offs: claims that suspend rate limits (docs/internals/design.md 5.6).
//!
//! A back-off passes the checks of a take on arrival, and is then granted without queueing and
//! without a lease entry. It is renewed, released and revoked like any claim. `ledger/back_off.rs`
//! applies it to the limits.

use super::Request;
use crate::data::{ClaimPhase, LimitKey};
use crate::queue::BackOff;

impl Request {
    pub(super) fn is_back_off(&self) -> bool {
        self.view
            .claim
            .as_ref()
            .is_some_and(|claim| claim.is_back_off)
    }

    /// Iterates over the limits that a back-off names. Any other request yields none.
    pub(super) fn back_off_limits(&self) -> impl Iterator<Item = &LimitKey> {
        let wants = if self.is_back_off() {
            self.parsed()
        } else {
            None
        };
        wants
            .into_iter()
            .flat_map(|wants| wants.mentions.iter())
            .map(|mention| &mention.limit)
    }

    /// Returns the back-off that this claim is, while it is granted.
    pub(crate) fn granted_back_off(&self) -> Option<BackOff> {
        let claim = self.view.claim.as_ref().filter(|claim| claim.is_back_off)?;
        let is_held = claim.phase == ClaimPhase::Granted && !claim.release;
        (is_held && !self.presence.is_gone()).then(|| BackOff {
            namespace: self.view.namespace.clone(),
            name: self.view.name.clone(),
            limits: self.back_off_limits().cloned().collect(),
        })
    }
}

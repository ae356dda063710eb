//! Detects waiting requests that a newer request has superseded (`sluice.dev/only-latest`).
//!
//! A superseded request is handled like one that timed out: it is raised to the final attempt, and
//! a pod is failed. If the leader changes in between, the next leader continues (`abort.rs`,
//! `timeout.rs`). Tested in `ledger/tests/only_latest.rs`.

use super::Request;
use crate::data::{Attempt, ClaimView};
use crate::messages::Cause;
use crate::queue::{Context, CreationOrder, OnlyLatestKey};

impl Request {
    /// Returns the request's namespace and `only-latest` value, if it has one.
    pub(crate) fn only_latest_key(&self) -> Option<OnlyLatestKey> {
        let name = self.parsed()?.only_latest.clone()?;
        Some((self.view.namespace.clone(), name))
    }

    /// Returns the request's position in creation order. The first observed version reflects that
    /// order only if the watch delivered the creation, or the request has not been modified since.
    pub(crate) fn creation_order(&self) -> CreationOrder {
        let is_written = |claim: &ClaimView| claim.explained || claim.seq > 0;
        let is_as_created = !self.view.is_gate_open()
            && self.view.attempt == Some(Attempt::Number(0))
            && !self.view.claim.as_ref().is_some_and(is_written);
        let is_certain = self.waited_before.is_none() || is_as_created;
        CreationOrder::new(self.view.arrival, is_certain.then_some(self.first_version))
    }

    /// Returns `true` if the request has ever been granted.
    pub(crate) fn was_granted(&self) -> bool {
        self.view.is_gate_open() && (!self.is_claim() || self.view.granted.is_some())
    }

    /// Returns why a request reached the final attempt.
    pub(super) fn final_cause(&self, context: &Context) -> Cause {
        if self.is_superseded(context) {
            Cause::Superseded
        } else {
            Cause::TimedOut
        }
    }

    /// Returns `true` if a newer request has the same `only-latest` key.
    pub(super) fn is_superseded(&self, context: &Context) -> bool {
        self.only_latest_key().is_some_and(|key| {
            context
                .only_latest
                .is_superseded(&key, self.creation_order())
        })
    }
}

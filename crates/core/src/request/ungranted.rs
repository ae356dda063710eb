//! Describes a request that ends without a grant, for the history log.
//!
//! Only a leader that had the request in a queue describes it, at the moment when it leaves for
//! good. A failover between a pod's timeout and its failure therefore neither loses nor repeats the
//! entry. Tested in `ledger/tests/ungranted.rs`.

use super::Request;
use super::prompt_status::TIMEOUT_RESOLUTION;
use crate::data::bounds::UNGRANTED_WAIT_MIN;
use crate::data::{Attempt, ClaimPhase, End, LimitKey, Span, Ungranted, UngrantedCause};
use crate::messages::Cause;
use crate::queue::{Context, QueueState};

impl Request {
    /// Returns the history entry of a request that has just ended without a grant. Its next reconcile
    /// removes it from its queue, and this then returns `None`.
    pub(crate) fn as_ungranted(&self, context: &Context) -> Option<Ungranted> {
        let has_ended = self.presence.is_gone() || self.termination() == End::Confirmed;
        if !has_ended || self.was_granted() {
            return None;
        }
        // The timestamp covers the time before this process started, but has only whole seconds.
        let observed = context.now.tick.since(self.first_seen);
        let waited = observed.max(self.wait_by_timestamp(context.now));
        if waited < UNGRANTED_WAIT_MIN {
            return None;
        }

        let claim = self.view.claim.as_ref();
        Some(Ungranted {
            at: context.now.server,
            limit: self.last_blocking_limit(context)?,
            kind: self.view.kind(),
            namespace: self.view.namespace.clone(),
            name: self.view.name.clone(),
            uid: self.view.uid.clone(),
            user: claim.and_then(|claim| claim.user.clone()),
            description: claim.and_then(|claim| claim.description.clone()),
            waited,
            cause: self.ungranted_cause(waited, context),
        })
    }

    /// Returns the limit that the request was waiting for, if it was waiting for one.
    fn last_blocking_limit(&self, context: &Context) -> Option<LimitKey> {
        if self.view.gates.others {
            return None;
        }
        match &self.queue_state {
            // A request has no effect on a limit that does not serve its namespace.
            QueueState::NotWaiting | QueueState::Unresolvable(Cause::Forbidden(_)) => None,
            QueueState::Unresolvable(cause) => cause.limit().cloned(),
            QueueState::Queued(id, _)
            | QueueState::Ineligible(id, _)
            | QueueState::Granting(id) => context.last_blocking_limit(*id),
        }
    }

    fn ungranted_cause(&self, waited: Span, context: &Context) -> UngrantedCause {
        let phase = self.view.claim.as_ref().map(|claim| claim.phase);
        let was_stopped = self.view.attempt == Some(Attempt::TimedOut);
        // A client's own timeout usually expires before the controller's, and it withdraws its claim.
        let timeout = self.parsed().and_then(|parsed| parsed.timeout);
        let is_due = timeout.is_some_and(|timeout| waited.plus(TIMEOUT_RESOLUTION) >= timeout);

        match phase {
            Some(ClaimPhase::TimedOut) => UngrantedCause::Timeout,
            _ if was_stopped && self.is_superseded(context) => UngrantedCause::Superseded,
            Some(ClaimPhase::Denied) => UngrantedCause::Cancelled,
            None if was_stopped => UngrantedCause::Timeout,
            Some(_) if is_due => UngrantedCause::Timeout,
            None | Some(_) => UngrantedCause::Cancelled,
        }
    }
}

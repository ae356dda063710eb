//! Applies responses and watch events to the current state of a [`ClaimLifecycle`].

use std::sync::Arc;

use super::{ClaimLifecycle, LifecycleState, PollTimer, ReleaseCause, no_claim};
use crate::claim::claiming::Claimed;
use crate::claim::countdown::Countdown;
use crate::claim::events::{Action, EventContext, StoreCall, StoreResponse, TaskOutcome};
use crate::claim::holding;
use crate::claim::releasing::DuringOutage;
use crate::holder::ClaimLease;
use crate::store::{ClaimVersion, StoreError};

impl ClaimLifecycle {
    /// Handles the response to the latest request.
    pub(super) fn on_response(
        &mut self,
        response: Result<StoreResponse, StoreError>,
        lease: Option<&mut ClaimLease>,
        cx: &EventContext,
    ) {
        if let Err(error) = &response {
            self.on_request_failed(error, cx);
        }
        // A transition may have abandoned the request.
        let Some(request) = self.in_flight.take() else {
            return;
        };

        let is_outage = response.as_ref().is_err_and(StoreError::is_outage);
        if let Some(next) = self.apply_response(&request, response, lease, cx) {
            self.state = next;
        }
        self.was_server_unreachable = is_outage;
    }

    /// Obeys the server's retry delay, and reports an outage that delays the grant.
    fn on_request_failed(&mut self, error: &StoreError, cx: &EventContext) {
        self.retry_after = Countdown::new(cx.now, error.pause());

        // The report lets the caller's timeout expire. It takes two failures in a row, so that one is
        // retried even after a short timeout.
        let awaits_grant = matches!(
            self.state,
            LifecycleState::Claiming(_) | LifecycleState::Pending(_)
        );
        if awaits_grant && error.is_outage() && self.was_server_unreachable {
            self.actions.push(Action::ServerFailing);
        }
    }

    /// Passes a response to the current state. Returns the next state if there is a transition.
    fn apply_response(
        &mut self,
        request: &StoreCall,
        response: Result<StoreResponse, StoreError>,
        lease: Option<&mut ClaimLease>,
        cx: &EventContext,
    ) -> Option<LifecycleState> {
        let is_wanted = self.is_wanted();
        match &mut self.state {
            LifecycleState::Claiming(claiming) => match claiming.on_response(request, response, cx)
            {
                Ok(Some(claimed)) => Some(self.on_claimed(claimed, cx)),
                Ok(None) => {
                    if claiming.is_occupied() {
                        self.on_occupied();
                    }
                    None
                }
                Err(error) => {
                    let outcome = no_claim(claiming, Some(error));
                    Some(self.finish(outcome))
                }
            },
            LifecycleState::Pending(_) => match response {
                Ok(StoreResponse::Found { claim, .. }) if claim.uid == self.claim.uid => {
                    self.claim = claim;
                    None
                }
                Ok(_) => Some(self.on_pending_claim_gone(cx)),
                // The next poll retries the read.
                Err(_) => None,
            },
            LifecycleState::Confirming | LifecycleState::Held { .. } | LifecycleState::Lost(_) => {
                let session = &self.params.session;
                self.needs_read |=
                    holding::on_response(request, response, &self.claim, session, lease?, cx);
                None
            }
            &mut LifecycleState::Releasing(ref mut releasing, cause) => {
                // The new claim needs this one's name, so the release is retried through an outage.
                let during_outage = if cause == ReleaseCause::Requeue && is_wanted {
                    DuringOutage::KeepRetrying
                } else {
                    DuringOutage::GiveUp
                };
                let is_outage = response.as_ref().is_err_and(StoreError::is_outage);
                let released = releasing.on_response(response, during_outage, cx)?;

                if is_outage && let StoreCall::Release(at, last) = request {
                    self.actions.push(Action::ReleaseLater(at.clone(), *last));
                }
                Some(self.finish(match cause {
                    ReleaseCause::Unneeded | ReleaseCause::Requeue => {
                        TaskOutcome::Released(released)
                    }
                    ReleaseCause::Lost => TaskOutcome::Finished,
                }))
            }
            // If the deletion failed, the controller deletes the claim later.
            LifecycleState::Rejected => Some(self.finish(TaskOutcome::Finished)),
            LifecycleState::Finished => None,
        }
    }

    /// Records the claim that was created or taken over.
    pub(super) fn on_claimed(&mut self, claimed: Claimed, cx: &EventContext) -> LifecycleState {
        self.actions
            .push(Action::Claimed(Arc::clone(&claimed.claim)));
        self.claim = claimed.claim;
        self.origin = claimed.origin;
        LifecycleState::Pending(PollTimer::start(cx))
    }

    /// Handles a watch event for a claim with our name.
    pub(super) fn on_watch_event(
        &mut self,
        claim: Arc<ClaimVersion>,
        lease: Option<&mut ClaimLease>,
        cx: &EventContext,
    ) {
        let is_ours = claim.uid == self.claim.uid;
        match self.state {
            // A response may have overtaken the watch.
            LifecycleState::Pending(_) if is_ours && claim.version >= self.claim.version => {
                self.claim = claim;
            }
            LifecycleState::Confirming | LifecycleState::Held { .. } => match lease {
                // A resumed watch replays an expiry before any later release, so a read must confirm it.
                Some(lease) if lease.is_overdue() && claim.has_expired() => self.needs_read = true,
                Some(lease) if is_ours => {
                    lease.observe(&claim, &self.params.session, cx.now, cx.jitter);
                }
                // Another claim has our name. Only a read proves that ours is gone.
                _ => self.needs_read = true,
            },
            _ => {}
        }
    }
}

//! Delivery of holder processes' messages, and handling of the responses.

use std::sync::Arc;

use sluice::controller::transport::Failure;

use super::can_take_over;
use crate::bugs::client_bugs::SESSION_IS_PROOF;
use crate::server::{Call, Reply, SeenClaim};
use crate::simulation::network::{ReplyTo, Sender};
use crate::simulation::processes::{Holder, HolderState};
use crate::simulation::{SECOND, Simulation};
use crate::transport::Response;

/// Why a process has sent a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::simulation) enum Purpose {
    /// To create its claim.
    Create,
    /// To take over a claim that exists.
    Swap,
    /// To read its claim.
    Read,
    /// To renew it.
    Renew,
    /// To release it.
    Release,
}

impl Simulation {
    /// Sends a request from a process.
    pub(super) fn send_for_holder(&mut self, holder: &mut Holder, purpose: Purpose, call: Call) {
        let delivery = self.pick_delivery(&call);
        holder.is_busy |= purpose != Purpose::Renew;
        let reply_to = ReplyTo::Holder(purpose, holder.clock(self.now));
        self.dispatch(Sender::Holder(holder.number), call, reply_to, delivery);
    }

    /// Delivers a response to a process, which reacts to it.
    pub(in crate::simulation) fn holder_receives(
        &mut self,
        number: usize,
        (purpose, sent): (Purpose, u64),
        response: Response,
    ) {
        let response = match response {
            Ok(Reply::Claim(seen)) => Ok(seen),
            Err(failure) => Err(failure),
            other => crate::bug(&format!("unexpected response to a process: {other:?}")),
        };
        self.with_holder(number, |sim, holder| {
            sim.handle_response(holder, purpose, sent, response);
            sim.drive(holder);
        });
    }

    /// `sent`: when the process sent the request, by its own clock.
    fn handle_response(
        &mut self,
        holder: &mut Holder,
        purpose: Purpose,
        sent: u64,
        response: Result<Arc<SeenClaim>, Failure>,
    ) {
        let clock = holder.clock(self.now);
        match purpose {
            Purpose::Renew => holder.is_renewing = false,
            _ => holder.is_busy = false,
        }

        let mine = |seen: &Arc<SeenClaim>| seen.claim.spec.session == holder.session;
        let is_lost = matches!(response, Err(Failure::Unknown(_)));
        holder.is_outcome_unknown |= is_lost && matches!(purpose, Purpose::Create | Purpose::Swap);
        match (purpose, response) {
            (Purpose::Create | Purpose::Read, Ok(seen))
                if holder.state == HolderState::Creating =>
            {
                let by_session = self.has_bug(&SESSION_IS_PROOF) && mine(&seen);
                if purpose == Purpose::Create || holder.is_own_write(&seen) || by_session {
                    holder.state = HolderState::Waiting;
                    // The takeover succeeded although its response was lost. The previous holder may consider its lease
                    // valid for one more lease duration.
                    holder.take(&seen, None, clock);
                } else if holder.adopts.is_some() && can_take_over(&seen) {
                    self.swap(holder, &seen);
                } else {
                    holder.state = HolderState::Done;
                    self.reach("claim: a process found its name taken");
                }
            }
            (Purpose::Swap, Ok(seen)) => {
                holder.state = HolderState::Waiting;
                holder.take(&seen, Some(sent), clock);
                self.reach("claim: a process adopted one");
            }
            (Purpose::Renew, Ok(seen)) => {
                let stands = mine(&seen) && seen.claim.is_granted() && !seen.claim.spec.release;
                holder.observe(&seen);
                if stands && (holder.state == HolderState::Waiting || holder.has_begun()) {
                    holder.prove(sent);
                    self.reach("claim: a renewal was acknowledged");
                    if holder.is_active(self.now) {
                        self.processes.begun.push(holder.number);
                    }
                }
            }
            (Purpose::Release, Ok(_)) => {
                holder.state = HolderState::Done;
                self.reach("claim: a process released");
            }
            (_, Ok(seen)) => holder.observe(&seen),
            (Purpose::Read, Err(Failure::NotFound(_))) if holder.state == HolderState::Creating => {
                if holder.adopts.is_some() {
                    holder.state = HolderState::Done;
                }
            }
            (_, Err(Failure::NotFound(_))) => holder.miss(),
            (Purpose::Release, Err(Failure::Invalid(message))) if message.contains("test /") => {
                // The sequence number may be from a renewal whose response was lost. If so, the release is retried.
                self.read_claim(holder);
            }
            (_, Err(_)) => holder.retry_after = clock.saturating_add(SECOND),
        }
    }
}

//! Delivery of holder processes' messages, and handling of the responses.

use std::sync::Arc;

use sluice::controller::transport::Failure;

use super::is_to_be_had;
use crate::bugs::client_bugs::SESSION_IS_PROOF;
use crate::server::{Call, Reply, SeenClaim};
use crate::transport::Answer;
use crate::world::network::{Back, Sender};
use crate::world::processes::{Holder, Stage};
use crate::world::{SECOND, World};

/// Why a process has sent a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::world) enum Purpose {
    /// To create its claim.
    Create,
    /// To take over a claim that exists.
    Swap,
    /// To read its claim.
    Look,
    /// To renew it.
    Renew,
    /// To release it.
    Release,
}

impl World {
    /// A message leaves its process.
    pub(super) fn post(&mut self, holder: &mut Holder, purpose: Purpose, call: Call) {
        let fate = self.fate(&call);
        holder.is_busy |= purpose != Purpose::Renew;
        let back = Back::Taken(purpose, holder.clock(self.now));
        self.set_out(Sender::Holder(holder.number), call, back, fate);
    }

    /// A process receives an answer and reacts to it.
    pub(in crate::world) fn holder_answered(
        &mut self,
        number: usize,
        (purpose, sent): (Purpose, u64),
        answer: Answer,
    ) {
        let answer = match answer {
            Ok(Reply::Claim(seen)) => Ok(seen),
            Err(failure) => Err(failure),
            other => crate::bug(&format!("a process was answered {other:?}")),
        };
        self.with_holder(number, |world, holder| {
            world.take_answer(holder, purpose, sent, answer);
            world.drive(holder);
        });
    }

    /// `sent`: when the process sent the request, by its own clock.
    fn take_answer(
        &mut self,
        holder: &mut Holder,
        purpose: Purpose,
        sent: u64,
        answer: Result<Arc<SeenClaim>, Failure>,
    ) {
        let clock = holder.clock(self.now);
        match purpose {
            Purpose::Renew => holder.is_renewing = false,
            _ => holder.is_busy = false,
        }
        let mine = |seen: &Arc<SeenClaim>| seen.claim.spec.session == holder.session;
        let is_lost = matches!(answer, Err(Failure::Unknown(_)));
        holder.is_unanswered |= is_lost && matches!(purpose, Purpose::Create | Purpose::Swap);
        match (purpose, answer) {
            (Purpose::Create | Purpose::Look, Ok(seen)) if holder.stage == Stage::Asking => {
                let by_session = self.has_bug(&SESSION_IS_PROOF) && mine(&seen);
                if purpose == Purpose::Create || holder.has_made(&seen) || by_session {
                    holder.stage = Stage::Waiting;
                    // The process has taken the claim over, though the answer was lost. The former holder may believe for
                    // one more lease.
                    holder.take(&seen, None, clock);
                } else if holder.adopts.is_some() && is_to_be_had(&seen) {
                    self.swap(holder, &seen);
                } else {
                    holder.stage = Stage::Over;
                    self.reach("claim: a process found its name taken");
                }
            }
            (Purpose::Swap, Ok(seen)) => {
                holder.stage = Stage::Waiting;
                holder.take(&seen, Some(sent), clock);
                self.reach("claim: a process adopted one");
            }
            (Purpose::Renew, Ok(seen)) => {
                let stands = mine(&seen) && seen.claim.is_granted() && !seen.claim.spec.release;
                holder.look(&seen);
                if stands && (holder.stage == Stage::Waiting || holder.has_begun()) {
                    holder.prove(sent);
                    self.reach("claim: a renewal was acknowledged");
                    if holder.believes(self.now) {
                        self.processes.begun.push(holder.number);
                    }
                }
            }
            (Purpose::Release, Ok(_)) => {
                holder.stage = Stage::Over;
                self.reach("claim: a process released");
            }
            (_, Ok(seen)) => holder.look(&seen),
            (Purpose::Look, Err(Failure::NotFound(_))) if holder.stage == Stage::Asking => {
                if holder.adopts.is_some() {
                    holder.stage = Stage::Over;
                }
            }
            (_, Err(Failure::NotFound(_))) => holder.miss(),
            (Purpose::Release, Err(Failure::Invalid(said))) if said.contains("test /") => {
                // The number may be that of a renewal without an answer. Then the release is sent again.
                self.look_at_claim(holder);
            }
            (_, Err(_)) => holder.retry_after = clock.saturating_add(SECOND),
        }
    }
}

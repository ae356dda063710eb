//! Reports the reservations of waiting requests: who can overtake them, and until when.
//!
//! This module is read-only. It applies `reservation.rs` to the shortfalls that the last scheduling
//! pass recorded. Tested in `ledger/tests/priority.rs` and `ledger/tests/overtakers.rs`.

use super::blockers::Blockers;
use super::context::effective_demand;
use super::reservation::{Reservation, ReservationState};
use super::{Context, QueueState, Rank, Shape, ShapeId, SortKey};
use crate::data::LimitKey;
use crate::messages::{Overtakers, Overtaking, Protection};

impl Context {
    /// Returns how a request in this state is protected from later ones. If that differs between
    /// its limits, describes the limit in which it is least protected.
    pub(crate) fn protection(&self, state: &QueueState) -> Option<Protection> {
        let QueueState::Queued(id, rank) = state else {
            return None;
        };
        let shape = self.queues.shape(*id)?;
        let mut keys = effective_demand(shape, self).map(|(key, _)| key);
        if let Some(obstacle) = self.obstacle(shape, None) {
            // A request with an obstacle reserves nothing in its other limits.
            let other = keys.find(|key| Some(*key) != obstacle.limit())?;
            return self.has_position(shape).then(|| {
                Protection::Partial(Overtaking {
                    limit: other.clone(),
                    by: Overtakers::AnyPriority,
                    until: None,
                })
            });
        }

        let blockers = self.recorded_blockers(*id, rank)?;
        let per_limit = keys.filter_map(|key| self.overtaking_in(key, *id, rank, blockers));
        let Some(widest) = per_limit
            .max_by_key(|overtaking| (overtaking.by, overtaking.until.is_none(), overtaking.until))
        else {
            let is_overtaken = matches!(blockers, Blockers::Overtakers { .. });
            return is_overtaken.then_some(Protection::AfterOvertaking);
        };

        Some(match (widest.by, blockers) {
            (Overtakers::AnyPriority, Blockers::LongRunning) => {
                Protection::BesideLongRunning(widest)
            }
            (Overtakers::AnyPriority, Blockers::Others) => Protection::NotOvertaken(widest),
            (_, _) => Protection::Partial(widest),
        })
    }

    /// Returns which requests can overtake one in this state, in one of its limits.
    pub(crate) fn overtaking_of(&self, state: &QueueState, key: &LimitKey) -> Option<Overtaking> {
        let QueueState::Queued(id, rank) = state else {
            return None;
        };
        let widest = self.protection(state)?.overtaking()?;
        match self.obstacle(self.queues.shape(*id)?, None) {
            Some(obstacle) if obstacle.limit() == Some(key) => None,
            Some(_) => Some(Overtaking {
                limit: key.clone(),
                ..widest
            }),
            None => self.overtaking_in(key, *id, rank, self.recorded_blockers(*id, rank)?),
        }
    }

    /// Returns the first request queued for a limit, preferring those that reserve capacity in it.
    pub(crate) fn first_reserver(&self, key: &LimitKey) -> Option<(SortKey, &Shape)> {
        let heads = self.queues.of_limit(key).filter_map(|(id, shape_queue)| {
            let shape = &*shape_queue.shape;
            let head = shape_queue.queue.first()?;
            if !self.has_position(shape) {
                return None;
            }
            let overtaking = self
                .recorded_blockers(id, head)
                .and_then(|blockers| self.overtaking_in(key, id, head, blockers));
            let reserves_nothing =
                overtaking.is_some_and(|overtaking| overtaking.by == Overtakers::AnyPriority);
            Some((reserves_nothing, self.sort_key(id, head), shape))
        });
        heads.min().map(|(_, sort_key, shape)| (sort_key, shape))
    }

    /// Returns the blockers of a queued request, or `None` if no pass has found its queue blocked.
    fn recorded_blockers(&self, id: ShapeId, rank: &Rank) -> Option<Blockers> {
        let shape_queue = self.queues.by_shape.get(&id)?;
        let shape = &shape_queue.shape;
        let shortfalls = &shape_queue.shortfalls;
        (!shortfalls.is_empty()).then(|| self.blockers(shape, &self.sort_key(id, rank), shortfalls))
    }

    fn overtaking_in(
        &self,
        key: &LimitKey,
        id: ShapeId,
        rank: &Rank,
        blockers: Blockers,
    ) -> Option<Overtaking> {
        let shape_queue = self.queues.by_shape.get(&id)?;
        let amount = *shape_queue.shape.demand.get(key)?;
        let shortfalls = &shape_queue.shortfalls;
        let spec = self.limits.get(key)?.spec()?;
        let reservation = Reservation::new(key, spec, amount, shortfalls, blockers);
        let starts = Some(rank.arrival.after(reservation.delay));
        let (by, until) = match reservation.state(self.now.server.since(rank.arrival)) {
            ReservationState::Suspended => (Overtakers::AnyPriority, None),
            ReservationState::Pending => (Overtakers::AnyPriority, starts),
            _ if shortfalls.iter().any(|shortfall| shortfall.of_share) => {
                (Overtakers::OtherNamespaces, None)
            }
            // No request is smaller than one slot.
            ReservationState::AgainstLowerPriority if amount.slots() > 1 => {
                (Overtakers::SamePriority, starts)
            }
            ReservationState::AgainstLowerPriority | ReservationState::Active => return None,
        };
        let limit = key.clone();
        Some(Overtaking { limit, by, until })
    }
}

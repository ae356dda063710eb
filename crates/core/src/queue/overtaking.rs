//! Determines whether later requests can overtake a waiting one, and until when.
//!
//! This module is read-only. It applies `reservation.rs` to the shortfalls that the last scheduling
//! pass recorded. Tested in `ledger/tests/priority.rs`.

use super::pass::effective_demand;
use super::reservation::{Reservation, ReservationState};
use super::{Context, QueueState, Shape, Shortfall};
use crate::data::Micros;
use crate::messages::{Overtakers, Overtaking};

impl Context {
    /// Returns which requests can overtake a request in this state. If that differs between its
    /// limits, returns the limit in which it is least protected.
    pub(crate) fn overtaking(&self, state: &QueueState) -> Option<Overtaking> {
        let QueueState::Queued(id, rank) = state else {
            return None;
        };
        let shape_queue = self.queues.by_shape.get(id)?;
        let shape = &shape_queue.shape;
        let Some(obstacle) = self.obstacle(shape, None) else {
            return self.overtaking_while_blocked(shape, &shape_queue.shortfalls, rank.arrival);
        };
        // A request with an obstacle reserves nothing in its other limits.
        let mut keys = effective_demand(shape, self).map(|(key, _)| key);
        let other = keys.find(|key| Some(*key) != obstacle.limit())?;
        self.has_position(shape).then(|| Overtaking {
            limit: other.clone(),
            by: Overtakers::AnyPriority,
            until: None,
        })
    }

    fn overtaking_while_blocked(
        &self,
        shape: &Shape,
        shortfalls: &[Shortfall],
        arrival: Micros,
    ) -> Option<Overtaking> {
        if shortfalls.is_empty() {
            return None;
        }
        let waited = self.now.server.since(arrival);
        let within_share = shortfalls.iter().any(|shortfall| shortfall.of_share);
        let per_limit = effective_demand(shape, self).filter_map(|(key, amount)| {
            let spec = self.limits.get(key)?.spec()?;
            let reservation = Reservation::new(key, spec, amount, shortfalls);
            let starts = Some(arrival.after(reservation.delay));
            let (by, until) = match reservation.state(waited) {
                ReservationState::Expired => (Overtakers::AnyPriority, None),
                ReservationState::Pending => (Overtakers::AnyPriority, starts),
                _ if within_share => (Overtakers::OtherNamespaces, None),
                // No request is smaller than one unit.
                ReservationState::AgainstLowerPriority if amount.units() > 1 => {
                    (Overtakers::SamePriority, starts)
                }
                ReservationState::AgainstLowerPriority | ReservationState::Active => return None,
            };
            let limit = key.clone();
            Some(Overtaking { limit, by, until })
        });
        per_limit.max_by_key(|it| (it.by, it.until.is_none(), it.until))
    }
}

//! The scheduling pass: visits the queue heads in grant order and fills all free slots, using
//! backfill with reservations.
//!
//! All requests share one total order, grants are all-or-nothing, and a blocked request reserves
//! slots when the pass reaches it. Together, these prevent deadlock, and starvation among requests
//! of equal priority (docs/internals/design.md, section 4).
//!
//! A namespace's share of a limit acts as a nested limit: a request takes from both, and the same
//! ordering rules apply to both. A request that is blocked by its namespace's share reserves only
//! within that share, so requests from other namespaces can overtake it.

use std::collections::{BTreeMap, BTreeSet};

use super::order::Heads;
use super::{Blocked, Context, Lack, Rank, Shape, ShapeId, Turn};
use crate::data::bounds::{LOCK_RESERVE_AFTER, RESERVE_IN_VAIN_MAX};
use crate::data::{Amount, LimitKey, LimitKind, Name, Order, Sharing, Span, Tick, Uid, Units};
use crate::limit::Limit;

/// The remaining capacity of a limit or of a namespace's share. A grant takes both units and one
/// lease entry in the limit's status.
#[derive(Clone, Copy, Debug)]
struct Left {
    units: Units,
    leases: usize,
}

impl Left {
    const ALL: Self = Self {
        units: Units::MAX,
        leases: usize::MAX,
    };

    /// Returns the capacity that a grant of `amount` takes from a limit.
    fn of(amount: Amount) -> Self {
        Self {
            units: amount.units(),
            leases: 1,
        }
    }

    /// Returns the capacity that a grant of `amount` takes from its namespace's share.
    fn of_share(amount: Amount) -> Self {
        Self {
            units: amount.held(),
            leases: 1,
        }
    }

    fn holds(self, taken: Self) -> bool {
        self.units >= taken.units && self.leases >= taken.leases
    }

    fn without(self, taken: Self) -> Self {
        Self {
            units: self.units.saturating_sub(taken.units),
            leases: self.leases.saturating_sub(taken.leases),
        }
    }
}

/// The state of one scheduling pass.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    heads: Heads,
    /// The queue whose head was just granted.
    granted: Option<ShapeId>,
    /// The unreserved capacity of each limit.
    room: BTreeMap<LimitKey, Left>,
    /// The unreserved capacity of each namespace's share of each limit.
    shares: BTreeMap<Name, BTreeMap<LimitKey, Left>>,
    /// Limits in which a blocked request has reserved capacity.
    reserved: BTreeSet<LimitKey>,
    /// Fair-sharing limits for which this pass has already visited a blocked request.
    blocked: BTreeSet<LimitKey>,
    /// The time at which each limit needs another pass, because its first blocked request will fit
    /// after a refill, or a reservation will expire.
    wakes: BTreeMap<LimitKey, Tick>,
}

/// The outcome of a pass for one request.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// The request can be granted.
    Goes(Uid, ShapeId),
    /// The request covers several copies and cannot be granted. A single copy may fit.
    TooMany(Uid),
    /// The request is blocked by insufficient capacity, and may have reserved some.
    Blocked(Blocked),
}

impl Pass {
    /// Starts a pass over the queues of `shapes`.
    pub(crate) fn new(shapes: &BTreeSet<ShapeId>, context: &Context) -> Self {
        let mut pass = Self::default();
        for id in shapes {
            pass.push_head(*id, context);
        }
        pass
    }

    fn push_head(&mut self, id: ShapeId, context: &Context) {
        if let Some(head) = context.queues.head(id) {
            self.heads.put(context.turn(id, head), id);
        }
    }

    /// Returns the outcome for the next request in grant order. If it is grantable, the caller must
    /// dequeue it before calling this again.
    pub(crate) fn next(&mut self, context: &Context) -> Option<Outcome> {
        if let Some(id) = self.granted.take() {
            self.push_head(id, context);
        }
        let now = |id, rank: &Rank| context.turn(id, rank);
        while let Some((turn, id)) = self.heads.next(now) {
            let Some(shape) = context.queues.shape(id).cloned() else {
                continue;
            };
            let is_hopeless = context.obstacle(&shape, None).is_some();
            if is_hopeless && !shape.is_for_several {
                continue;
            }
            let lacking = self.lacking(&shape, context);
            let replaces = !is_hopeless && may_replace(id, &shape, &turn, &lacking, context);
            if is_hopeless || !lacking.is_empty() && !replaces {
                let keeps_turn = self.keep_for(&shape, &turn, &lacking, context);
                if shape.is_for_several {
                    return Some(Outcome::TooMany(turn.rank.uid));
                }
                return Some(Outcome::Blocked(Blocked {
                    uid: turn.rank.uid,
                    shape: id,
                    lacking,
                    keeps_turn,
                }));
            }
            for (key, amount) in takes(&shape, context) {
                self.take(&shape.namespace, key, amount, Left::of(amount), context);
            }
            self.granted = Some(id);
            return Some(Outcome::Goes(turn.rank.uid, id));
        }
        None
    }

    /// Returns the time at which each limit needs another pass because of a refill or an expiring
    /// reservation.
    pub(crate) fn wakes(self) -> BTreeMap<LimitKey, Tick> {
        self.wakes
    }

    fn left(&self, key: &LimitKey, context: &Context) -> Left {
        let limit = context.limits.get(key);
        self.room.get(key).copied().unwrap_or_else(|| Left {
            units: limit.map_or(0, |limit| limit.free(context.now.tick)),
            leases: limit.map_or(0, Limit::lease_room),
        })
    }

    /// Returns the remaining capacity of a namespace's share of a limit.
    fn share_left(&self, namespace: &Name, key: &LimitKey, context: &Context) -> Left {
        let known = self.shares.get(namespace).and_then(|of| of.get(key));
        let limit = context.limits.get(key);
        known.copied().unwrap_or_else(|| Left {
            units: limit.map_or(Units::MAX, |limit| limit.share_left(namespace)),
            leases: usize::MAX,
        })
    }

    /// Subtracts `taken` from the limit's capacity, and `amount` from the namespace's share.
    fn take(
        &mut self,
        namespace: &Name,
        key: &LimitKey,
        amount: Amount,
        taken: Left,
        context: &Context,
    ) {
        let left = self.left(key, context).without(taken);
        self.room.insert(key.clone(), left);
        let is_bounded = |limit: &Limit| {
            let spec = limit.spec();
            spec.is_some_and(|spec| spec.namespace_max.is_some())
        };
        if context.limits.get(key).is_some_and(is_bounded) {
            self.take_share(namespace, key, Left::of_share(amount), context);
        }
    }

    fn take_share(&mut self, namespace: &Name, key: &LimitKey, taken: Left, context: &Context) {
        let left = self.share_left(namespace, key, context).without(taken);
        let shares = self.shares.entry(namespace.clone()).or_default();
        shares.insert(key.clone(), left);
    }

    /// Returns the limits that have insufficient capacity for this shape, overall or within its
    /// namespace's share.
    fn lacking(&self, shape: &Shape, context: &Context) -> Vec<Lack> {
        let lack = |(key, amount): (&LimitKey, Amount)| {
            let share = self.share_left(&shape.namespace, key, context);
            let of_share = !share.holds(Left::of_share(amount));
            let lacks = of_share || !self.left(key, context).holds(Left::of(amount));
            lacks.then(|| Lack {
                limit: key.clone(),
                of_share,
            })
        };
        takes(shape, context).filter_map(lack).collect()
    }

    /// Reserves capacity for a blocked request and schedules wakeups for it. Returns `true` if the
    /// request is pinned.
    fn keep_for(
        &mut self,
        shape: &Shape,
        turn: &Turn,
        lacking: &[Lack],
        context: &Context,
    ) -> bool {
        let lefts = self.note_wakes(shape, lacking, context);
        let keeps_turn = self.reserve(shape, turn, lacking, context);
        // Later requests for this limit need no separate wakeup, because the wakeup for the
        // reserving request triggers a pass.
        for (key, before) in lefts {
            if self.left(&key, context).units < before {
                self.reserved.insert(key);
            }
        }
        keeps_turn
    }

    /// Schedules a wakeup for when enough slots will have refilled for a blocked request. Returns
    /// the affected limits with the remaining units of each.
    fn note_wakes(
        &mut self,
        shape: &Shape,
        lacking: &[Lack],
        context: &Context,
    ) -> Vec<(LimitKey, Units)> {
        let now = context.now.tick;
        let mut lefts = Vec::new();
        let by_time = lacking.iter().filter(|lack| !lack.of_share);
        let by_time = by_time.map(|lack| &lack.limit);
        for key in by_time.filter(|key| !self.reserved.contains(*key)) {
            let (Some(limit), Some(amount)) = (context.limits.get(key), shape.demand.get(key))
            else {
                continue;
            };
            if limit.decay().is_none() {
                continue;
            }
            let left = self.left(key, context).units;
            lefts.push((key.clone(), left));
            let gone = limit.free(now).saturating_sub(left);
            let at = limit.free_at(amount.units().saturating_add(gone));
            if let Some(at) = at.filter(|at| *at > now) {
                let soonest = self.wakes.entry(key.clone()).or_insert(at);
                *soonest = at.min(*soonest);
            }
        }
        lefts
    }

    /// Reserves capacity for a blocked request, so that later requests cannot take it.
    ///
    /// If only one limit blocks the request, the reservation brings its grant closer. If another
    /// limit also blocks it, the reserved slots may sit idle until that limit has capacity, so the
    /// reservation expires.
    ///
    /// A request that is blocked by its namespace's share reserves nothing from other namespaces,
    /// because their slots would not help it.
    ///
    /// Returns `true` if the request is pinned. With fair sharing, every grant changes the order,
    /// so small requests could starve a large one from the same namespace. A request is therefore
    /// pinned to the front once it is first and the free slots are insufficient for it.
    fn reserve(&mut self, shape: &Shape, turn: &Turn, lacking: &[Lack], context: &Context) -> bool {
        let now = context.now;
        let waited = now.server.since(turn.rank.arrival);
        let within_share = lacking.iter().any(|lack| lack.of_share);
        let mut keeps_turn = false;
        for (key, amount) in takes(shape, context) {
            let Some(spec) = context.limits.get(key).and_then(Limit::spec) else {
                continue;
            };
            let waits_here = lacking.iter().any(|lack| lack.limit == *key);
            // `delay` is how long the request waits before it reserves. `reservation` is the
            // amount, where `None` means all free units.
            let (from, keeps) = match (spec.order, key.kind) {
                (Order::Strict, _) => (Span(0), None),
                (Order::Backfill { .. }, LimitKind::Lock)
                    if waits_here && amount == Amount::Exclusive =>
                {
                    (Span(0), None)
                }
                (Order::Backfill { .. }, LimitKind::Lock) => (LOCK_RESERVE_AFTER, Some(amount)),
                // The refill will soon cover the request, unless smaller requests consume it first.
                (Order::Backfill { .. }, LimitKind::Limit)
                    if waits_here && spec.decay.is_some() =>
                {
                    (Span(0), Some(amount))
                }
                (Order::Backfill { reserve_after }, LimitKind::Limit) => {
                    (reserve_after, Some(amount))
                }
            };
            let in_vain =
                spec.order != Order::Strict && lacking.iter().any(|lack| lack.limit != *key);
            let until = from.plus(RESERVE_IN_VAIN_MAX);
            if in_vain && waited < until {
                let at = now.tick.after(until.minus(waited));
                let soonest = self.wakes.entry(key.clone()).or_insert(at);
                *soonest = at.min(*soonest);
            }
            if in_vain && waited >= until {
                continue;
            }
            let is_fair = spec.sharing == Sharing::Fair && !within_share;
            let is_first = is_fair && self.blocked.insert(key.clone());
            if waited < from {
                continue;
            }
            let has_some = self.left(key, context).units > 0;
            keeps_turn |= is_first && has_some || is_fair && turn.is_kept();
            let namespace = &shape.namespace;
            match keeps {
                Some(amount) if within_share => {
                    self.take_share(namespace, key, Left::of_share(amount), context);
                }
                None if within_share => {
                    self.take_share(namespace, key, Left::ALL, context);
                }
                Some(amount) => self.take(namespace, key, amount, Left::of(amount), context),
                None => self.take(namespace, key, amount, Left::ALL, context),
            }
        }
        keeps_turn
    }
}

/// Returns `true` if the head of a queue is blocked only by reservations and may bypass them: it
/// replaces a pod of the same workload, and the workload will hold no more slots than before.
fn may_replace(
    id: ShapeId,
    shape: &Shape,
    turn: &Turn,
    lacking: &[Lack],
    context: &Context,
) -> bool {
    let Some(service) = &shape.service else {
        return false;
    };
    let (now, namespace) = (context.now.tick, &shape.namespace);
    let granting = Units::try_from(context.queues.granting(id)).unwrap_or(Units::MAX);
    lacking.iter().all(|Lack { limit: key, .. }| {
        let (Some(limit), Some(amount)) = (context.limits.get(key), shape.demand.get(key)) else {
            return false;
        };
        let (units, vacant) = (amount.units(), &context.vacant);
        // Grants in progress for this workload have not been deducted from its credit yet.
        let others = granting.saturating_mul(units);
        limit.free(now) >= units
            && limit.lease_room() > 0
            && limit.share_left(namespace) >= amount.held()
            && vacant.left(key, namespace, service, turn, now) >= others.saturating_add(units)
    })
}

/// Iterates over the limits of a shape that must have capacity, with their amounts. Skips missing
/// and disabled limits.
pub(super) fn takes<'a>(
    shape: &'a Shape,
    context: &'a Context,
) -> impl Iterator<Item = (&'a LimitKey, Amount)> {
    let counts = |key: &LimitKey| {
        let limit = context.limits.existing(key);
        limit.is_some_and(|limit| !limit.is_disabled())
    };
    let demand = shape.demand.iter().map(|(key, amount)| (key, *amount));
    demand.filter(move |(key, _)| counts(key))
}

//! The total order of waiting requests.
//!
//! Grants and reservations (`pass.rs`), `sluice queue` and "N ahead" all use this order. Requests
//! of one shape are ordered by [`Rank`], which never changes. Among requests of equal priority but
//! different shapes, [`FairnessKey`] takes precedence over age. That key reflects what a namespace
//! and a client currently hold, so a grant moves the other requests of its namespace back.
//!
//! Tested in `ledger/tests/fair_sharing.rs`, `ledger/tests/reuse.rs` and `tests/scenarios`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Bound;

use super::pass::takes;
use super::{Context, Line, Shape, ShapeId};
use crate::data::bounds::AHEAD_COUNTED_MAX;
use crate::data::{LimitKey, Micros, Name, Uid, Units, Version};
use crate::messages::Ahead;

/// The sort key of a request within its shape's queue. Lower is served first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Rank {
    /// Reversed, so that higher priorities sort first.
    priority: Reverse<i32>,
    pub(super) arrival: Micros,
    /// Breaks ties between timestamps, which have a resolution of one second.
    version: Version,
    pub(super) uid: Uid,
}

/// The current sort key of a request across all queues. Lower is served first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Turn {
    priority: Reverse<i32>,
    standing: Standing,
    pub(super) rank: Rank,
}

/// Orders requests of equal priority and different shapes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Standing {
    /// The request was blocked at the front of the order, and stays there until it is granted.
    KeepsTurn,
    /// The current usage of the request's namespace and client. Lower usage is served first.
    Has {
        /// The fraction of a fair-sharing limit that the namespace holds. With several such limits,
        /// the largest fraction.
        part: u64,
        /// The number of usable copies that the client has pooled. With several limits, the
        /// minimum.
        kept: u32,
    },
}

/// A min-heap of queue heads, for a k-way merge of the queues.
#[derive(Debug, Default)]
pub(super) struct Heads(BinaryHeap<Reverse<(Turn, ShapeId)>>);

/// The additional units of a limit that each namespace would hold if the preceding requests were
/// granted.
struct Given<'a> {
    limit: &'a LimitKey,
    units: BTreeMap<&'a Name, Units>,
}

impl Rank {
    /// Creates a rank. `version` is the version at which the request was first observed.
    pub(crate) fn new(priority: i32, arrival: Micros, version: Version, uid: Uid) -> Self {
        Self {
            priority: Reverse(priority),
            arrival,
            version,
            uid,
        }
    }
}

impl Turn {
    /// Returns the sort key of a request that is not queued.
    pub(crate) fn outside(rank: Rank) -> Self {
        Self::new(Standing::Has { part: 0, kept: 0 }, rank)
    }

    fn new(standing: Standing, rank: Rank) -> Self {
        Self {
            priority: rank.priority,
            standing,
            rank,
        }
    }

    pub(crate) fn uid(&self) -> &Uid {
        &self.rank.uid
    }

    pub(super) fn is_kept(&self) -> bool {
        self.standing == Standing::KeepsTurn
    }

    /// Returns `true` if a request with this fairness key and rank sorts before `self`.
    fn is_after(&self, standing: Standing, rank: &Rank) -> bool {
        (rank.priority, standing, rank) < (self.priority, self.standing, &self.rank)
    }
}

impl Heads {
    pub(super) fn put(&mut self, turn: Turn, id: ShapeId) {
        self.0.push(Reverse((turn, id)));
    }

    /// Pops the next request. Grants may have moved an entry back since it was pushed, so entries
    /// are lazily re-keyed with `current_key`.
    pub(super) fn next(&mut self, now: impl Fn(ShapeId, &Rank) -> Turn) -> Option<(Turn, ShapeId)> {
        while let Some(Reverse((turn, id))) = self.0.pop() {
            let now = now(id, &turn.rank);
            if now <= turn {
                return Some((now, id));
            }
            self.put(now, id);
        }
        None
    }
}

impl Line {
    /// Returns the fairness key of one request in this queue. The pinned request stays at the
    /// front, along with requests of equal priority that rank before it. All other requests get
    /// `others`.
    fn standing(&self, others: Standing, rank: &Rank) -> Standing {
        let kept = self.kept_turn.as_ref();
        match kept.is_some_and(|kept| rank.priority == kept.priority && rank <= kept) {
            true => Standing::KeepsTurn,
            false => others,
        }
    }
}

impl Context {
    /// Returns the current sort key of a queued request.
    pub(crate) fn turn(&self, id: ShapeId, rank: &Rank) -> Turn {
        self.turn_after(id, rank, None)
    }

    fn turn_after(&self, id: ShapeId, rank: &Rank, given: Option<&Given<'_>>) -> Turn {
        let Some(line) = self.queues.lines.get(&id) else {
            return Turn::outside(rank.clone());
        };
        let others = self.standing(&line.shape, given);
        Turn::new(line.standing(others, rank), rank.clone())
    }

    fn standing(&self, shape: &Shape, given: Option<&Given<'_>>) -> Standing {
        let parts = takes(shape, self).filter_map(|(key, _)| {
            let given = given.filter(|given| given.limit == key);
            let more = given.and_then(|given| given.units.get(&shape.namespace));
            let limit = self.limits.get(key)?;
            limit.part_of(&shape.namespace, more.copied().unwrap_or(0))
        });
        let kept = shape.program.as_ref().and_then(|program| {
            let keys = shape.demand.keys();
            keys.map(|key| self.kept.count(key, program)).min()
        });
        Standing::Has {
            part: parts.max().unwrap_or(0),
            kept: kept.unwrap_or(0),
        }
    }

    /// Returns `true` if any request queued for `limit` sorts before this key.
    pub(super) fn has_ahead(&self, limit: &LimitKey, turn: &Turn) -> bool {
        let mut lines = self.queues.of_limit(limit);
        lines.any(|(_, line)| self.before(line, turn).next().is_some())
    }

    /// Counts the requests queued for `limit` that are ahead of this one, up to
    /// [`AHEAD_COUNTED_MAX`].
    pub(super) fn ahead(&self, limit: &LimitKey, id: ShapeId, rank: &Rank) -> Ahead {
        let shares = self.limits.get(limit).filter(|it| it.shares_fairly());
        if let (Some(shares), Some(shape)) = (shares, self.queues.shape(id)) {
            let part = |namespace: &Name| shares.part_of(namespace, 0);
            let own = part(&shape.namespace);
            let before = self.in_turn(limit);
            let before = before.take_while(|(turn, _)| turn.rank != *rank);
            let count = |ahead: Ahead, (_, other): (Turn, &Shape)| Ahead {
                requests: ahead.requests.saturating_add(1),
                hold_fewer: ahead
                    .hold_fewer
                    .saturating_add(usize::from(part(&other.namespace) < own)),
            };
            return before.take(AHEAD_COUNTED_MAX).fold(Ahead::default(), count);
        }
        // Without fair sharing, a grant does not reorder other requests, so each queue can be
        // counted independently.
        let turn = self.turn(id, rank);
        let lines = self.queues.of_limit(limit);
        let requests = lines
            .filter(|(_, line)| !self.never_fits(&line.shape))
            .flat_map(|(_, line)| self.before(line, &turn));
        Ahead {
            requests: requests.take(AHEAD_COUNTED_MAX).count(),
            hold_fewer: 0,
        }
    }

    /// Iterates over the requests in one queue that sort before this key.
    fn before<'a>(
        &self,
        line: &'a Line,
        turn: &'a Turn,
    ) -> impl Iterator<Item = &'a Rank> + use<'a> {
        let others = self.standing(&line.shape, None);
        let ranks = line.queue.iter();
        ranks.take_while(move |rank| turn.is_after(line.standing(others, rank), rank))
    }

    /// Iterates over the grantable requests queued for `limit`, in the order in which they would be
    /// granted as capacity became available.
    pub(crate) fn in_turn<'a>(
        &'a self,
        limit: &'a LimitKey,
    ) -> impl Iterator<Item = (Turn, &'a Shape)> + 'a {
        let mut given = Given {
            limit,
            units: BTreeMap::new(),
        };
        let mut heads = Heads::default();
        for (id, line) in self.queues.of_limit(limit) {
            let first = line.queue.first();
            if let Some(first) = first.filter(|_| !self.never_fits(&line.shape)) {
                heads.put(self.turn(id, first), id);
            }
        }
        std::iter::from_fn(move || {
            let (turn, id) = heads.next(|id, rank| self.turn_after(id, rank, Some(&given)))?;
            let line = self.queues.lines.get(&id)?;
            let shape = &*line.shape;
            let takes = shape.demand.get(limit).map_or(0, |amount| amount.held());
            let units = given.units.entry(&shape.namespace).or_default();
            *units = units.saturating_add(takes);
            let behind = (Bound::Excluded(&turn.rank), Bound::Unbounded);
            if let Some(next) = line.queue.range::<Rank, _>(behind).next() {
                heads.put(self.turn_after(id, next, Some(&given)), id);
            }
            Some((turn, shape))
        })
    }
}

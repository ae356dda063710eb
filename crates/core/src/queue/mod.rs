//! Wait queues and grant order. Requests of the same shape share a queue, ordered by priority and
//! arrival.
//!
//! A shape is everything that determines whether a request can be granted: its namespace and the
//! amounts it takes from each limit. If the head of a queue cannot be granted, neither can the
//! rest. The cost of a pass therefore grows with the number of shapes, not with the number of
//! waiting requests.
//!
//! | file | contents |
//! |---|---|
//! | `order.rs` | the total order of waiting requests |
//! | `pass.rs` | selection of the next request, and reservations for blocked requests |
//! | `pooled_claims.rs` | claims that clients have pooled, and which to recall |
//! | `only_latest.rs` | the newest request for each `only-latest` key |
//! | `replacement_credit.rs` | replacement pods that may bypass a reservation |
//! | `explain.rs` | why a request is waiting |
//!
//! This module only determines which requests can be granted. It never grants them or modifies a
//! limit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::data::{LimitKey, Micros};

mod context;
mod kept;
mod newest;
mod order;
mod pass;
mod vacant;
mod values;
mod why;

pub(crate) use context::Context;
pub(crate) use kept::{Choice, KeptClaims};
pub(crate) use newest::{Came, Newest, Subject};
pub(crate) use order::{Rank, Turn};
pub(crate) use pass::{Outcome, Pass};
pub(crate) use vacant::{Vacant, service_of};
pub(crate) use values::{Blocked, KeptClaim, Lack, Place, Shape, Waits};

/// The ID of an interned shape.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct ShapeId(u64);

/// The waiting requests of one shape.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Line {
    shape: Arc<Shape>,
    queue: BTreeSet<Rank>,
    /// The number of requests of this shape that are individually ineligible, and therefore not
    /// queued.
    ineligible: usize,
    /// The number of requests of this shape whose grant is in progress.
    granting: usize,
    /// The limit that blocked this queue at the end of the last pass.
    waits_for: Option<LimitKey>,
    /// With fair sharing, the request that is pinned to the front of the order until it is granted.
    kept_turn: Option<Rank>,
}

/// The queues of all shapes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Queues {
    next: u64,
    ids: BTreeMap<Arc<Shape>, ShapeId>,
    lines: BTreeMap<ShapeId, Line>,
    by_limit: BTreeMap<LimitKey, BTreeSet<ShapeId>>,
    /// Queues by the limit that blocks them: a limit of their shape, or the family of such a limit.
    waiting_for: BTreeMap<LimitKey, BTreeSet<ShapeId>>,
    /// The queue that most recently became empty. It is cached because the next request often has
    /// the same shape.
    resting: Option<ShapeId>,
}

impl Line {
    fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.ineligible == 0 && self.granting == 0
    }
}

impl Queues {
    pub(crate) fn shape(&self, id: ShapeId) -> Option<&Arc<Shape>> {
        self.lines.get(&id).map(|line| &line.shape)
    }

    /// Returns the number of queued requests of a shape.
    pub(crate) fn length(&self, id: ShapeId) -> usize {
        self.lines.get(&id).map_or(0, |line| line.queue.len())
    }

    /// Returns the number of requests of a shape whose grant is in progress.
    fn granting(&self, id: ShapeId) -> usize {
        self.lines.get(&id).map_or(0, |line| line.granting)
    }

    /// Returns the head of a shape's queue.
    fn head(&self, id: ShapeId) -> Option<&Rank> {
        self.lines.get(&id)?.queue.first()
    }

    /// Pins or unpins the head of a shape's queue.
    pub(crate) fn keep_turn(&mut self, id: ShapeId, keeps: bool) {
        if let Some(line) = self.lines.get_mut(&id) {
            line.kept_turn = line.queue.first().filter(|_| keeps).cloned();
        }
    }

    /// Returns `true` if the queue named by `state` contains the request, or if `state` names no
    /// queue.
    pub(crate) fn contains(&self, place: &Place) -> bool {
        let Place::Queued(id, rank) = place else {
            return true;
        };
        let line = self.lines.get(id);
        line.is_some_and(|line| line.queue.contains(rank))
    }

    /// Iterates over the non-empty queues whose shapes include `limit`.
    fn of_limit(&self, limit: &LimitKey) -> impl Iterator<Item = (ShapeId, &Line)> {
        let ids = self.by_limit.get(limit).into_iter().flatten();
        ids.filter_map(|id| Some((*id, self.lines.get(id)?)))
            .filter(|(_, line)| !line.is_empty())
    }

    /// Returns `true` if any request is waiting for `limit` or being granted it.
    pub(crate) fn is_wanted(&self, limit: &LimitKey) -> bool {
        self.of_limit(limit).next().is_some()
    }

    /// Returns the number of requests that `limit` blocked at the end of the last pass. Excludes
    /// requests that include `limit` but are blocked by another one.
    pub(crate) fn waiting(&self, limit: &LimitKey) -> usize {
        let ids = self.waiting_for.get(limit).into_iter().flatten();
        ids.fold(0, |sum, id| sum.saturating_add(self.length(*id)))
    }

    /// Records which limit blocks a shape's queue. Returns the limits whose waiting counts change.
    pub(crate) fn count_for(
        &mut self,
        id: ShapeId,
        limit: Option<LimitKey>,
    ) -> impl Iterator<Item = LimitKey> + use<> {
        let line = self.lines.get_mut(&id);
        let line = line.filter(|line| line.waits_for != limit);
        let former = line.map(|line| std::mem::replace(&mut line.waits_for, limit.clone()));
        let changed = former.map(|former| {
            self.count_no_more(id, former.as_ref());
            if let Some(limit) = &limit {
                let ids = self.waiting_for.entry(limit.clone()).or_default();
                ids.insert(id);
            }
            [former, limit]
        });
        changed.into_iter().flatten().flatten()
    }

    fn count_no_more(&mut self, id: ShapeId, limit: Option<&LimitKey>) {
        let Some(limit) = limit else { return };
        if let Some(ids) = self.waiting_for.get_mut(limit) {
            ids.remove(&id);
            if ids.is_empty() {
                self.waiting_for.remove(limit);
            }
        }
    }

    /// Iterates over the queues that have waiting requests, yielding the ID, shape, length and
    /// earliest arrival of each.
    pub(crate) fn all(&self) -> impl Iterator<Item = (ShapeId, &Shape, usize, Micros)> {
        self.lines.iter().filter_map(|(id, line)| {
            let since = line.queue.iter().map(|rank| rank.arrival).min()?;
            Some((*id, &*line.shape, line.queue.len(), since))
        })
    }

    /// Returns the ID of a shape, creating its queue if necessary.
    pub(crate) fn open(&mut self, shape: Shape) -> ShapeId {
        if let Some(id) = self.ids.get(&shape) {
            if self.resting == Some(*id) {
                self.resting = None;
            }
            return *id;
        }
        let id = ShapeId(self.next);
        self.next = self.next.wrapping_add(1);
        let shape = Arc::new(shape);
        for limit in shape.demand.keys() {
            self.by_limit.entry(limit.clone()).or_default().insert(id);
        }
        self.ids.insert(Arc::clone(&shape), id);
        self.lines.insert(
            id,
            Line {
                shape,
                queue: BTreeSet::new(),
                ineligible: 0,
                granting: 0,
                waits_for: None,
                kept_turn: None,
            },
        );
        id
    }

    /// Adds a request in the given state.
    pub(crate) fn enter(&mut self, place: &Place) {
        let Some(line) = place.shape().and_then(|id| self.lines.get_mut(&id)) else {
            return;
        };
        match place {
            Place::Queued(_, rank) => {
                line.queue.insert(rank.clone());
            }
            Place::Ineligible(..) => line.ineligible = line.ineligible.saturating_add(1),
            Place::Granting(_) => line.granting = line.granting.saturating_add(1),
            Place::NotWaiting | Place::Unresolvable(_) => {}
        }
    }

    /// Removes a request in the given state. If its queue becomes empty, it replaces the cached
    /// empty queue.
    pub(crate) fn leave(&mut self, place: &Place) {
        let Some(id) = place.shape() else { return };
        let Some(line) = self.lines.get_mut(&id) else {
            return;
        };
        match place {
            Place::Queued(_, rank) => {
                line.queue.remove(rank);
                if line.kept_turn.as_ref() == Some(rank) {
                    line.kept_turn = None;
                }
            }
            Place::Ineligible(..) => line.ineligible = line.ineligible.saturating_sub(1),
            Place::Granting(_) => line.granting = line.granting.saturating_sub(1),
            Place::NotWaiting | Place::Unresolvable(_) => {}
        }
        if line.is_empty()
            && let Some(former) = self.resting.replace(id)
            && former != id
        {
            self.close_if_empty(former);
        }
    }

    fn close_if_empty(&mut self, id: ShapeId) {
        let Some(line) = self.lines.get(&id).filter(|line| line.is_empty()) else {
            return;
        };
        let (shape, waited_for) = (Arc::clone(&line.shape), line.waits_for.clone());
        self.count_no_more(id, waited_for.as_ref());
        for limit in shape.demand.keys() {
            if let Some(shapes) = self.by_limit.get_mut(limit) {
                shapes.remove(&id);
                if shapes.is_empty() {
                    self.by_limit.remove(limit);
                }
            }
        }
        self.ids.remove(&shape);
        self.lines.remove(&id);
    }

    /// Returns the shapes that a change to `limits` can affect: their connected components in the
    /// graph of shapes and limits. Skips shapes that have no queued request.
    pub(crate) fn connected(&self, limits: &BTreeSet<LimitKey>) -> BTreeSet<ShapeId> {
        let mut shapes = BTreeSet::new();
        let mut seen: BTreeSet<&LimitKey> = BTreeSet::new();
        let mut pending: Vec<&LimitKey> = Vec::new();
        let mut changed = limits.iter();
        while let Some(limit) = pending.pop().or_else(|| changed.next()) {
            for (id, line) in self.of_limit(limit) {
                if line.queue.is_empty() || !shapes.insert(id) {
                    continue;
                }
                for other in line.shape.demand.keys() {
                    if !limits.contains(other) && seen.insert(other) {
                        pending.push(other);
                    }
                }
            }
        }
        shapes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::Amount;
    use crate::testing::server::limit;

    fn shape(name: &str) -> Shape {
        Shape {
            namespace: "ns".into(),
            ignore_missing: false,
            demand: [(limit(name), Amount::Slots(1))].into(),
            program: None,
            service: None,
            is_part_of_rate: false,
            is_for_several: false,
        }
    }

    #[test]
    fn only_the_line_that_became_empty_last_is_kept() {
        let mut queues = Queues::default();
        for name in ["a", "b", "c", "c"] {
            let id = queues.open(shape(name));
            let place = Place::Granting(id);
            queues.enter(&place);
            assert!(queues.is_wanted(&limit(name)));
            queues.leave(&place);
            assert!(!queues.is_wanted(&limit(name)), "the queue is empty");
            let kept = (queues.lines.len(), queues.ids.len(), queues.by_limit.len());
            assert_eq!(kept, (1, 1, 1), "{name}");
        }
        // The next request of the same shape reuses the cached queue. A queue in use is never
        // evicted.
        let again = Place::Granting(queues.open(shape("c")));
        queues.enter(&again);
        for name in ["a", "b"] {
            let other = Place::Granting(queues.open(shape(name)));
            queues.enter(&other);
            queues.leave(&other);
        }
        assert!(queues.is_wanted(&limit("c")));
        assert_eq!(queues.lines.len(), 2);
    }
}

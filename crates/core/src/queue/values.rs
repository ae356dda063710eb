//! The places of requests in the queues, and what requests take, as plain values.

use std::collections::BTreeMap;

use super::{Rank, ShapeId};
use crate::data::{Amount, LimitKey, Name, Tick, Uid, Units};
use crate::messages::Cause;

/// Everything about a request that decides whether it can be granted.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Shape {
    pub(crate) namespace: Name,
    pub(crate) ignore_missing: bool,
    pub(crate) demand: BTreeMap<LimitKey, Amount>,
    /// The program that asks, if it reuses its claims. The slots that it keeps already decide its place in the order.
    pub(crate) program: Option<Name>,
    /// The Deployment, StatefulSet or DaemonSet that replaces the pod. Its next pod may pass reservations.
    pub(crate) service: Option<Name>,
    /// It asks for a part of a rate: its program holds the slots, and they come back to that program with time.
    pub(crate) is_part_of_rate: bool,
    /// It asks for the slots of several acquisitions together, although one acquisition would be enough.
    pub(crate) is_for_several: bool,
}

impl Shape {
    /// Whether slots of the limit from which it takes this amount have to come back with time.
    pub(crate) fn is_for_rate(&self, amount: Amount) -> bool {
        self.is_part_of_rate || amount.is_rate()
    }
}

/// The place of a request in the queues.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Place {
    /// In no queue: it does not wait.
    NotWaiting,
    /// In the queue of its shape.
    Queued(ShapeId, Rank),
    /// In no queue, for a reason of its own, though its shape is known.
    Ineligible(ShapeId, Cause),
    /// Its grant is under way.
    Granting(ShapeId),
    /// In no queue: what it takes cannot be determined, for this cause.
    Unresolvable(Cause),
}

impl Place {
    pub(crate) fn shape(&self) -> Option<ShapeId> {
        match self {
            Self::Queued(id, _) | Self::Ineligible(id, _) | Self::Granting(id) => Some(*id),
            Self::NotWaiting | Self::Unresolvable(_) => None,
        }
    }
}

/// A request that cannot be granted now.
#[derive(Debug)]
pub(crate) struct Blocked {
    pub(crate) uid: Uid,
    pub(crate) shape: ShapeId,
    /// What it lacks.
    pub(crate) lacking: Vec<Lack>,
    /// It goes before others until it is granted, whatever its namespace gets meanwhile.
    pub(crate) keeps_turn: bool,
}

/// A limit that lacks room for a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Lack {
    pub(crate) limit: LimitKey,
    /// The namespace of the request holds too much of the limit, so slots of other namespaces would not help.
    pub(crate) of_share: bool,
}

/// A claim that a program reuses, as one limit counts it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KeptClaim {
    pub(crate) program: Name,
    pub(crate) namespace: Name,
    pub(crate) priority: i32,
    /// Units that one acquisition holds.
    pub(crate) each: Units,
    /// How many acquisitions may use the claim at the same time.
    pub(crate) copies: u32,
    /// How many of these acquisitions the program was asked to keep at most.
    pub(crate) allowed: u32,
    /// Since when it is kept.
    pub(crate) since: Tick,
    /// When its program was last asked for some of it.
    pub(crate) asked: Tick,
    /// It was released, and its lease is being removed.
    pub(crate) is_leaving: bool,
}

impl KeptClaim {
    /// How many acquisitions may start to use the claim, without those that the program was asked to give back.
    pub(crate) fn usable(&self) -> u32 {
        match self.is_leaving {
            true => 0,
            false => self.copies.min(self.allowed),
        }
    }

    /// Units that this many acquisitions hold.
    pub(crate) fn units(&self, copies: u32) -> Units {
        self.each.saturating_mul(Units::from(copies))
    }
}

/// A waiting request that needs slots which programs keep.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Waits<'a> {
    /// Its program, if that reuses claims as well.
    pub(crate) program: Option<&'a Name>,
    /// Its priority, if a request of a higher priority is waiting for the same limit. It then recalls no claim of a
    /// higher priority. Otherwise it recalls any, because such a claim may be idle.
    pub(crate) outranked: Option<i32>,
    /// Set if only slots of this namespace would help, because the namespace already holds its share.
    pub(crate) within: Option<&'a Name>,
}

//! The queue positions of one limit, computed in one pass for a caller that reports a whole queue.
//!
//! Each result equals that of `Context::ahead`. Tested in `ledger/tests/status_reader.rs`.

use std::collections::BTreeMap;

use super::Context;
use crate::data::bounds::AHEAD_COUNTED_MAX;
use crate::data::{LimitKey, Name, Uid};
use crate::messages::Ahead;

/// The first [`AHEAD_COUNTED_MAX`] requests in the queue of a limit.
#[derive(Debug, Default)]
pub(crate) struct Positions {
    by_uid: BTreeMap<Uid, Ahead>,
    /// The number of those requests, by the fraction that their namespace holds.
    by_held: BTreeMap<u64, usize>,
}

impl Positions {
    pub(crate) fn of(context: &Context, key: &LimitKey) -> Self {
        let mut positions = Self::default();
        for (sort_key, shape) in context.in_grant_order(key).take(AHEAD_COUNTED_MAX) {
            let held = held_by(context, key, &shape.namespace);
            let ahead = positions.behind_all(held);
            positions.by_uid.insert(sort_key.uid().clone(), ahead);

            let count = positions.by_held.entry(held).or_default();
            *count = count.saturating_add(1);
        }
        positions
    }

    /// Returns the requests ahead of a queued request.
    pub(crate) fn ahead(
        &self,
        context: &Context,
        key: &LimitKey,
        uid: &Uid,
        namespace: &Name,
    ) -> Ahead {
        self.by_uid
            .get(uid)
            .copied()
            .unwrap_or_else(|| self.behind_all(held_by(context, key, namespace)))
    }

    /// Returns the position after all counted requests, for a namespace that holds this fraction.
    fn behind_all(&self, held: u64) -> Ahead {
        Ahead {
            requests: self.by_uid.len(),
            hold_fewer: self.by_held.range(..held).map(|(_, count)| count).sum(),
        }
    }
}

fn held_by(context: &Context, key: &LimitKey, namespace: &Name) -> u64 {
    let limit = context.limits.get(key);
    limit.map_or(0, |limit| limit.held_fraction(namespace))
}

//! Invariants 1 and 2: the holders in a status plus external usage fit the capacity, unless the
//! write granted nothing, and each holder has exactly one entry.

use std::collections::{BTreeMap, BTreeSet};

use super::Rule;
use crate::change::Change;
use crate::checker::Report;
use crate::cluster_state::ClusterState;
use crate::limit::{Limit, Status};
use crate::request::Amount;
use crate::version::{Kind, ObjectRef};
use crate::violation::Invariant;

/// Judges each version by itself, and against the one before.
#[derive(Default)]
pub(super) struct Capacity {
    /// The smallest number of slots used outside Sluice that each limit has shown since its status was last written. The writer
    /// may have known any of these numbers.
    outside: BTreeMap<ObjectRef, i64>,
}

impl Rule for Capacity {
    fn check(&mut self, _: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Limit(change) = change else {
            return;
        };
        let Some(new) = &change.new else {
            self.outside.remove(&change.place);
            return;
        };
        let outside = self.outside.get(&change.place).copied();
        let outside = outside.unwrap_or(new.outside).min(new.outside);
        let is_written = change
            .old
            .as_ref()
            .is_none_or(|old| old.status != new.status);
        let next = if is_written { new.outside } else { outside };
        self.outside.insert(change.place.clone(), next);
        each_holder_once(&change.place, &new.status, report);
        if new.status.unreadable > 0 {
            let message = format!(
                "{} of its entries cannot be read, so they cannot be counted",
                new.status.unreadable
            );
            report.add(Invariant::Capacity, &change.place, message);
        }
        let granted_nothing = new.status.leases.is_empty()
            || change
                .old
                .as_ref()
                .is_some_and(|old| grants_nothing(&old.status, &new.status));
        if let (Some(excess), false) = (excess(new, outside), granted_nothing) {
            report.add(Invariant::Capacity, &change.place, excess);
        }
    }
}

/// What does not fit, in words.
fn excess(limit: &Limit, outside: i64) -> Option<String> {
    let (leased, held) = (limit.status.leased(), limit.status.held());
    if limit.kind == Kind::Lock {
        return limit.status.excludes_itself().then(|| {
            format!("an exclusive holder is one of {held}, and this write was no mere release")
        });
    }
    (held.saturating_add(outside) > limit.slots).then(|| {
        let elsewhere = match outside {
            0 => String::new(),
            slots => format!(" with {slots} that are used outside Sluice"),
        };
        format!(
            "{leased} slots in leases and {} in adopted{elsewhere} are more than {}, and this write was no mere release",
            held.saturating_sub(leased),
            limit.slots
        )
    })
}

/// Whether the write issued no token, and the leases did not grow.
fn grants_nothing(old: &Status, new: &Status) -> bool {
    let exclusive = |status: &Status| {
        status
            .leases
            .iter()
            .filter(|lease| lease.amount == Amount::Exclusive)
            .count()
    };
    new.last_token == old.last_token
        && new.leased() <= old.leased()
        && exclusive(new) <= exclusive(old)
}

fn each_holder_once(place: &ObjectRef, status: &Status, report: &mut Report<'_>) {
    let mut seen = BTreeSet::new();
    for entry in status.entries() {
        if !seen.insert(entry.uid.as_str()) {
            let message = format!("holder {} stands in it twice", entry.holder());
            report.add(Invariant::OneLease, place, message);
        }
    }
}

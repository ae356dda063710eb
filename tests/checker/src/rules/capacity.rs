//! Invariants 1 and 2: the holders in a status plus external usage fit the capacity, unless the
//! write granted nothing, and each holder has exactly one entry. A paused limit has no capacity for a grant.

use std::collections::{BTreeMap, BTreeSet};

use super::Rule;
use crate::change::Change;
use crate::checker::Report;
use crate::cluster_state::ClusterState;
use crate::limit::{Limit, Mode, Status};
use crate::request::Amount;
use crate::version::{Kind, ObjectRef};
use crate::violation::Invariant;

/// Checks each version on its own and against the previous one.
#[derive(Default)]
pub(super) struct Capacity {
    /// The lowest external usage reported for each limit since its last status write. The writer may have observed any
    /// of these reports.
    outside: BTreeMap<ObjectRef, i64>,
}

impl Rule for Capacity {
    fn check(&mut self, _: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Limit(change) = change else {
            return;
        };
        let Some(new) = &change.new else {
            self.outside.remove(&change.object_ref);
            return;
        };

        let outside = self.outside.get(&change.object_ref).copied();
        let outside = outside.unwrap_or(new.outside).min(new.outside);
        let is_written = change
            .old
            .as_ref()
            .is_none_or(|old| old.status != new.status);
        let next = if is_written { new.outside } else { outside };
        self.outside.insert(change.object_ref.clone(), next);
        each_holder_once(&change.object_ref, &new.status, report);
        if new.status.unreadable > 0 {
            let message = format!(
                "{} of its entries cannot be parsed, so they cannot be counted",
                new.status.unreadable
            );
            report.add(Invariant::Capacity, &change.object_ref, message);
        }

        if let (Mode::Paused, Some(entry)) = (new.mode, change.fresh.first()) {
            let message = format!("{} was granted during a pause", entry.holder());
            report.add(Invariant::Capacity, &change.object_ref, message);
        }

        let granted_nothing = new.status.leases.is_empty()
            || change
                .old
                .as_ref()
                .is_some_and(|old| grants_nothing(&old.status, &new.status));
        if let (Some(excess), false) = (excess(new, outside), granted_nothing) {
            report.add(Invariant::Capacity, &change.object_ref, excess);
        }
    }
}

/// Describes the excess over the capacity, if any.
fn excess(limit: &Limit, outside: i64) -> Option<String> {
    let leased = limit.status.leased();
    let held = limit.status.held();
    if limit.kind == Kind::Lock {
        return limit.status.has_mode_conflict().then(|| {
            format!("an exclusive holder is one of {held}, and this write was not only a release")
        });
    }

    (held.saturating_add(outside) > limit.slots).then(|| {
        let elsewhere = match outside {
            0 => String::new(),
            slots => format!(" with {slots} that are used outside Sluice"),
        };
        format!(
            "{leased} slots in leases and {} in adopted{elsewhere} are more than {}, and this write was not only a release",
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

fn each_holder_once(object_ref: &ObjectRef, status: &Status, report: &mut Report<'_>) {
    let mut seen = BTreeSet::new();
    for entry in status.entries() {
        if !seen.insert(entry.uid.as_str()) {
            let message = format!("holder {} is listed twice", entry.holder());
            report.add(Invariant::OneLease, object_ref, message);
        }
    }
}

//! Invariant 15: a limit or lock grants nothing to a namespace it does not serve, and no namespace
//! exceeds its share.
//!
//! Limits that select namespaces by label are skipped, because histories do not include namespace
//! labels.

use super::Rule;
use crate::change::{Change, LimitChange};
use crate::checker::Report;
use crate::cluster_state::ClusterState;
use crate::limit::Limit;
use crate::violation::Invariant;

/// Checks the holders that a write adds, whether newly granted or adopted by a recount.
pub(super) struct Isolation;

impl Rule for Isolation {
    fn check(&mut self, _: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let Change::Limit(change) = change else {
            return;
        };
        let Some(new) = &change.new else { return };
        let old = change.old.as_deref();
        for entry in new.status.entries() {
            let was_there = old.is_some_and(|old| old.status.entry(&entry.uid).is_some());
            let namespace = entry.namespace.as_deref();
            let serves = namespace.is_none_or(|it| new.may_serve(&change.object_ref, it));
            if !was_there && !serves {
                let holder = entry.holder();
                let message = format!("{holder} was added, and its namespace is not served");
                report.add(Invariant::Isolation, &change.object_ref, message);
            }
        }

        if let Some(message) = over_share(change, new) {
            report.add(Invariant::Isolation, &change.object_ref, message);
        }
    }
}

/// Reports a namespace that was given more than its `maxSlots`, or else `maxSlotsPerNamespace`.
/// A recount counts all running pods, whatever the share.
fn over_share(change: &LimitChange, new: &Limit) -> Option<String> {
    // The share bounds held slots, and a take holds none.
    let mut holders = change.fresh.iter().filter(|it| !it.rate);
    holders.find_map(|granted| {
        let own = &change.object_ref.namespace;
        let namespace = granted.namespace.as_deref().unwrap_or(own);
        let most = new.max_of(namespace)?;
        let held = new.status.entries().filter(|it| !it.rate);
        let theirs = held.filter(|it| it.namespace == granted.namespace);
        let is_over = theirs.map(|it| it.amount.slots()).sum::<i64>() > most;
        is_over.then(|| format!("namespace {namespace} was given more than {most} slots"))
    })
}

//! Groups the waiting requests that need a user's attention.
//!
//! Each request's reason is chosen first, so a group never takes one request's reason for another's.

use std::collections::BTreeMap;

use crate::cli::query::read::basis::{Basis, Gap};
use crate::cli::query::read::events::REJECTION_REASONS;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::report::named_slots;
use crate::cli::query::report::request_status::request_status;
use crate::ledger::{BlockedRequests, Cause, LimitKey, Name, Reason, Uid};

/// The reason of a request, and the limits that it concerns.
type GroupKey = (Reason, Vec<LimitKey>);

/// Returns the blocked requests of the selected namespaces, grouped by namespace, reason and limit. The
/// longest wait comes first. A computed pause of a whole limit is omitted, because it is listed by limit.
pub(super) fn groups(
    cluster: &Snapshot,
    is_selected: &dyn Fn(&Name) -> bool,
) -> Vec<BlockedRequests> {
    let mut groups: BTreeMap<(&Name, GroupKey), BlockedRequests> = BTreeMap::new();
    let waiting = cluster
        .requests
        .values()
        .map(|request| &request.view)
        .filter(|view| !view.is_gate_open() && is_selected(&view.namespace));
    for view in waiting {
        let Some((reason, limits)) = problem(cluster, &view.uid) else {
            continue;
        };

        let limit = limits.first().cloned();
        groups
            .entry((&view.namespace, (reason, limits)))
            .or_insert_with(|| BlockedRequests::of(view, reason.as_str(), limit))
            .add(view);
    }

    let mut groups: Vec<BlockedRequests> = groups.into_values().collect();
    groups.sort_by_key(|group| group.since);
    groups
}

fn problem(cluster: &Snapshot, uid: &Uid) -> Option<GroupKey> {
    match cluster.basis(uid) {
        Basis::Computed => computed(cluster, uid),
        Basis::Reported(statement) => reported(cluster, uid, Reason::parse(statement.reason)),
        Basis::Unknown(Gap::Search(missing)) => Some((Reason::LimitNotFound, vec![missing])),
        Basis::Unknown(Gap::Limit(..) | Gap::Labels(_) | Gap::Queue(_)) => None,
    }
}

fn computed(cluster: &Snapshot, uid: &Uid) -> Option<GroupKey> {
    match cluster.cause(uid) {
        Some(cause) if cause.code() != Reason::LimitPending => {
            let is_problem = cause.needs_attention() || is_blocked_by_paused_name(cluster, &cause);
            is_problem.then(|| (cause.code(), Vec::from_iter(cause.limit().cloned())))
        }
        // Nothing visible blocks the request, so its grant may be overdue. Composing the status is too
        // slow for the other requests of a long queue.
        _ => {
            let reason = request_status(cluster, uid)?.reason();
            REJECTION_REASONS
                .contains(&reason)
                .then(|| (reason, Vec::new()))
        }
    }
}

/// A timeout is listed only because its cause, which may be a problem, has no event.
fn reported(cluster: &Snapshot, uid: &Uid, reason: Reason) -> Option<GroupKey> {
    if REJECTION_REASONS.contains(&reason) {
        return Some((reason, Vec::new()));
    }
    if let Some(Gap::Search(missing)) = cluster.gap_of(uid) {
        return Some((Reason::LimitNotFound, vec![missing]));
    }

    let is_listed = reason.needs_attention()
        || matches!(
            reason,
            Reason::LimitPaused | Reason::NamesPaused | Reason::SlotTimeout
        );
    is_listed.then(|| (reason, cluster.named_limits(uid)))
}

fn is_blocked_by_paused_name(cluster: &Snapshot, cause: &Cause) -> bool {
    cause.code() == Reason::NamesPaused
        && cause
            .limit()
            .and_then(|key| named_slots::of(cluster.limits.get(key)?))
            .is_some_and(|names| !names.paused().is_empty())
}

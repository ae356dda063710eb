//! Groups the waiting requests that need a user's attention.
//!
//! Each request's reason is chosen first, so a group never takes one request's reason for another's.

use std::collections::BTreeMap;

use crate::cli::query::read::basis::Gap;
use crate::cli::query::read::events::REJECTION_REASONS;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::report::named_slots;
use crate::cli::query::report::request_status::request_status;
use crate::ledger::{BlockedRequests, LimitKey, Name, Reason, Uid};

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
    let wait = cluster.wait(uid);
    let reason = match wait.reason {
        // Nothing visible blocks the request, so its grant may be overdue. Composing the status is too
        // slow for the other requests of a long queue.
        Reason::Pending | Reason::LimitPending if wait.is_computed() => {
            let inferred = request_status(cluster, uid)?.reason;
            REJECTION_REASONS.contains(&inferred).then_some(inferred)?
        }
        Reason::SlotTimeout if matches!(wait.gap, Some(Gap::Search(_))) => Reason::LimitNotFound,
        reason => reason,
    };
    if REJECTION_REASONS.contains(&reason) {
        return Some((reason, Vec::new()));
    }

    let is_reported = wait.statement.is_some();
    let is_problem = match reason {
        // A timeout is listed only because its cause, which may be a problem, has no event.
        Reason::LimitPaused | Reason::SlotTimeout => is_reported,
        Reason::NamesPaused => is_reported || has_paused_name(cluster, wait.limit.as_ref()?),
        reason => reason.needs_attention(),
    };
    let limits = if is_reported && !matches!(wait.gap, Some(Gap::Search(_))) {
        let queue = cluster.queue_of(uid, &wait);
        queue.map_or_else(|| cluster.named_limits(uid), |key| vec![key])
    } else {
        Vec::from_iter(wait.limit)
    };
    is_problem.then_some((reason, limits))
}

fn has_paused_name(cluster: &Snapshot, key: &LimitKey) -> bool {
    let names = cluster.limits.get(key).and_then(named_slots::of);
    names.is_some_and(|names| !names.paused().is_empty())
}

//! The leases in the status of a limit or lock, and the slots that they use.

use crate::ledger::{Lease, Level, LimitKind, LimitObject};

/// Returns all leases of a limit or lock. The flag is true for leases in `status.adopted`.
pub(crate) fn entries(limit: &LimitObject) -> impl Iterator<Item = (&Lease, bool)> {
    let status = limit.status.read();
    let leases = status.into_iter().flat_map(|status| &status.leases);
    let adopted = status.into_iter().flat_map(|status| &status.adopted);
    leases
        .map(|lease| (lease, false))
        .chain(adopted.map(|lease| (lease, true)))
}

/// Like [`entries`], but sorted oldest first.
pub(crate) fn oldest_first(limit: &LimitObject) -> Vec<(&Lease, bool)> {
    let mut all: Vec<_> = entries(limit).collect();
    all.sort_by_key(|(lease, _)| (lease.granted_at, lease.token));
    all
}

/// Returns the number of slots held, or the number of holders of a lock.
pub(crate) fn held(limit: &LimitObject) -> u64 {
    let status = limit.status.read();
    match limit.key.kind {
        LimitKind::Limit => status.map_or(0, |status| status.slots()),
        LimitKind::Lock => status.map_or(0, |status| {
            u64::try_from(status.entries().count()).unwrap_or(u64::MAX)
        }),
    }
}

/// Like [`held`], but includes the used slots of a rate limit that have not been refilled yet.
pub(crate) fn used(limit: &LimitObject) -> u64 {
    let decays = limit.spec.read().is_some_and(|spec| spec.decay.is_some());
    if !decays {
        return held(limit);
    }

    let level = limit
        .status
        .read()
        .and_then(|status| status.level)
        .map_or(0, Level::slots);
    held(limit).saturating_add(level)
}

/// Returns the number of slots that are used outside Sluice, and count against the limit.
pub(crate) fn external(limit: &LimitObject) -> u64 {
    limit
        .counted_external_usage()
        .map_or(0, |usage| usage.slots)
}

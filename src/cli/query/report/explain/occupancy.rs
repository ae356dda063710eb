//! Describes who holds a limit, and who is ahead of a request in its queue, by owner.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::cli::output::format;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::bounds::HOLDERS_LISTED_MAX;
use crate::ledger::{HolderKind, LimitKind, LimitObject, Name, Uid};

/// The identity of a holder or a waiting request: its UID, kind, namespace and name.
type Identity<'a> = (&'a Uid, HolderKind, &'a Name, &'a Name);

/// Returns a fact such as `2 of 2 slots of limit ns/db are held by 2 pods of Deployment web; nothing
/// is ahead of this pod`.
pub(super) fn describe(limit: &LimitObject, pod: &RequestInfo, snapshot: &Snapshot) -> String {
    let key = &limit.key;
    let holders = leases::entries(limit)
        .map(|(lease, _)| (&lease.uid, lease.kind, &lease.namespace, &lease.name));
    let holders = by_owner(holders, pod, snapshot).unwrap_or_else(|| "nothing".to_owned());

    let mut clauses = Vec::new();
    match limit.spec.read() {
        Some(spec) if key.kind == LimitKind::Limit => {
            let held = leases::held(limit);
            let slots = spec.capacity;
            clauses.push(format!(
                "{held} of {slots} slots of {key} are held by {holders}"
            ));
            let outside = limit.external_usage.map_or(0, |report| report.slots);
            let paused = spec.paused_names().count();
            clauses.extend((outside > 0).then(|| format!("outside usage is {outside}")));
            clauses.extend((paused > 0).then(|| format::counted(paused, "paused name")));
            let share = spec.max_slots_of(&pod.view.namespace);
            clauses.extend(share.map(|share| format!("this namespace may hold {share}")));
        }
        _ => clauses.push(format!("{key} is held by {holders}")),
    }

    let waiters = snapshot.waiters(key);
    let ahead = waiters
        .iter()
        .take_while(|waiter| waiter.uid != pod.view.uid)
        .map(|waiter| (&waiter.uid, waiter.kind, &waiter.namespace, &waiter.name));
    clauses.push(match by_owner(ahead, pod, snapshot) {
        Some(ahead) => format!("ahead of this pod, and first to get free capacity: {ahead}"),
        None if snapshot.is_partly_read(key) => {
            "you do not have permission to read its whole queue".to_owned()
        }
        None => "nothing is ahead of this pod".to_owned(),
    });
    clauses.join("; ")
}

/// Names the owners that have the most of these requests, and counts the other requests.
fn by_owner<'a>(
    requests: impl Iterator<Item = Identity<'a>>,
    pod: &RequestInfo,
    snapshot: &Snapshot,
) -> Option<String> {
    let mut counts: BTreeMap<(String, Option<&str>), usize> = BTreeMap::new();
    for (uid, kind, namespace, name) in requests {
        let word = kind.word();
        let owner = snapshot
            .requests
            .get(uid)
            .and_then(|request| request.owner.clone());
        let counted_as = owner.is_some().then_some(word);
        let mut label = owner.unwrap_or_else(|| format!("{word} {name}"));
        if *namespace != pod.view.namespace {
            label.push_str(&format!(" in namespace {namespace}"));
        }
        let count = counts.entry((label, counted_as)).or_default();
        *count = count.saturating_add(1);
    }

    let mut groups = Vec::from_iter(counts);
    groups.sort_by_key(|(_, count)| Reverse(*count));
    let omitted = groups.split_off(groups.len().min(HOLDERS_LISTED_MAX));
    let more: usize = omitted.iter().map(|(_, count)| count).sum();
    groups
        .into_iter()
        .map(|((label, counted_as), count)| match counted_as {
            Some(word) => format!("{} of {label}", format::counted(count, word)),
            None => label,
        })
        .chain((more > 0).then(|| format!("{more} more")))
        .reduce(|list, group| format!("{list}, {group}"))
}

//! Suggests a command for a request that is blocked until a user or an administrator acts.
//!
//! Suggestions are displayed, never run. Commands that would defeat a limit are never suggested,
//! such as creating a second limit under a misspelled name, or raising a limit for one oversized
//! request. Tested in `live/views_tests.rs`.

use super::named_slots;
use crate::api::names;
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::{HolderKind, LimitKey, LimitKind, LimitObject, Reason, Uid};

/// Returns the command that resolves `reason`, if a single command does.
pub(in crate::cli) fn command(
    reason: Reason,
    uid: &Uid,
    snapshot: &Snapshot,
) -> Option<CommandLine> {
    let view = snapshot.requests.get(uid).map(|request| &request.view);
    if reason == Reason::NamespaceNotServed {
        let waits = view.filter(|view| !view.is_gate_open() && view.kind() != HolderKind::Claim)?;
        return Some(changes::ungate(waits.namespace.as_str()));
    }

    let status = snapshot.ledger.told(uid, |_| true)?;
    if status.reason() != reason {
        return None;
    }
    let key = status.limit.as_ref()?;
    let limit = snapshot.limits.get(key);
    let namespace = view.map_or(&key.namespace, |view| &view.namespace);

    match reason {
        Reason::LimitNotFound if snapshot.ledger.is_mistaken(key, namespace) => None,
        Reason::LimitNotFound if has_controller_hint(snapshot, uid, key, &status.message) => None,
        Reason::LimitNotFound => {
            let demand = snapshot.ledger.demand(uid);
            let is_rate = demand
                .iter()
                .any(|(limit, amount)| limit == key && amount.is_rate());
            // With several limits, the label does not reveal which one is per worker.
            let limits = demand
                .iter()
                .filter(|(limit, _)| limit.kind == LimitKind::Limit);
            let has_worker = view.is_some_and(|view| view.labels.get(names::WORKER).is_some());
            Some(changes::create(
                key,
                has_worker && limits.count() == 1,
                is_rate,
            ))
        }
        Reason::LimitQuarantined if limit.is_some_and(|limit| limit.set_aside.is_some()) => {
            Some(changes::end_quarantine(key))
        }
        Reason::NamesPaused => {
            let (name, _) = limit?.spec.read()?.paused_names().next()?;
            // A pause for all workers can only be resumed in the family.
            let pauses = |family: &&LimitObject| {
                named_slots::of(family).is_some_and(|names| names.paused().contains_key(name))
            };
            let family = snapshot.family_of(key).filter(pauses);
            Some(changes::resume_name(
                family.map_or(key, |family| &family.key),
                None,
                name.as_str(),
            ))
        }
        Reason::UnnamedHolders => Some(CommandLine::sluice("holders").target(key)),
        Reason::NamesMissing => Some(changes::set_names(
            snapshot.family_of(key).map_or(key, |family| &family.key),
        )),
        _ => None,
    }
}

/// Returns whether the controller has a suggestion for a missing limit that is based on objects the
/// user cannot read.
fn has_controller_hint(snapshot: &Snapshot, uid: &Uid, missing: &LimitKey, computed: &str) -> bool {
    snapshot
        .missing_limit_message(uid, missing)
        .is_some_and(|reported| reported != computed)
}

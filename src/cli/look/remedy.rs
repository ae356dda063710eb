//! Suggests a command for a request that is blocked until a user or an operator acts.
//!
//! Suggestions are displayed, never run. Commands that would defeat a limit are never suggested,
//! such as creating a second limit under a misspelled name, or raising a limit for one oversized
//! request. Tested in `live/views_tests.rs`.

use super::controllers::ungate;
use super::snapshot::Snapshot;
use super::target::anywhere;
use crate::ledger::{HolderKind, LimitKey, LimitKind, Reason, Uid};

/// Returns the command that resolves `reason`, if a single command does.
pub(in crate::cli) fn command(reason: Reason, uid: &Uid, snapshot: &Snapshot) -> Option<String> {
    let view = snapshot.requests.get(uid).map(|it| &it.view);
    if reason == Reason::NamespaceNotServed {
        let waits = view.filter(|it| !it.is_gate_open() && it.kind() != HolderKind::Claim)?;
        return Some(ungate(waits.namespace.as_str()));
    }
    let told = snapshot.ledger.told(uid, |_| true)?;
    let key = told.limit.as_ref().filter(|_| told.reason() == reason)?;
    let limit = snapshot.limits.get(key);
    let namespace = view.map_or(&key.namespace, |it| &it.namespace);
    match reason {
        Reason::LimitNotFound if snapshot.ledger.is_mistaken(key, namespace) => None,
        Reason::LimitNotFound if says_more(snapshot, uid, key, &told.message) => None,
        Reason::LimitNotFound if key.kind == LimitKind::Lock => {
            Some(format!("sluice create {}", anywhere(key)))
        }
        Reason::LimitNotFound => Some(format!(
            "sluice create {} --slots N -n {}",
            key.short(),
            key.namespace
        )),
        Reason::LimitQuarantined if limit.is_some_and(|it| it.set_aside.is_some()) => {
            Some(format!("sluice quarantine {} --end", anywhere(key)))
        }
        _ => None,
    }
}

/// Returns whether the controller has a suggestion for a missing limit that is based on objects the
/// user cannot read.
fn says_more(snapshot: &Snapshot, uid: &Uid, missing: &LimitKey, known: &str) -> bool {
    let said = snapshot.said_of_missing(uid, missing);
    said.is_some_and(|said| said != known)
}

/// Returns the command that sets the slots of a limit.
pub(in crate::cli) fn set_slots(limit: &LimitKey, slots: impl std::fmt::Display) -> String {
    format!(
        "sluice set slots {} {slots} -n {}",
        limit.short(),
        limit.namespace
    )
}

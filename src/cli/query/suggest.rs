//! Suggests a command for a request that is blocked until a user or an operator acts.
//!
//! Suggestions are displayed, never run. Commands that would defeat a limit are never suggested,
//! such as creating a second limit under a misspelled name, or raising a limit for one oversized
//! request. Tested in `live/views_tests.rs`.

use super::controller_health::ungate_command;
use super::snapshot::Snapshot;
use crate::cli::args::target::qualified_args;
use crate::ledger::{HolderKind, LimitKey, LimitKind, Reason, Uid};

/// Returns the command that resolves `reason`, if a single command does.
pub(in crate::cli) fn command(reason: Reason, uid: &Uid, snapshot: &Snapshot) -> Option<String> {
    let view = snapshot.requests.get(uid).map(|it| &it.view);
    if reason == Reason::NamespaceNotServed {
        let waits = view.filter(|it| !it.is_gate_open() && it.kind() != HolderKind::Claim)?;
        return Some(ungate_command(waits.namespace.as_str()));
    }
    let status = snapshot.ledger.told(uid, |_| true)?;
    let key = status
        .limit
        .as_ref()
        .filter(|_| status.reason() == reason)?;
    let limit = snapshot.limits.get(key);
    let namespace = view.map_or(&key.namespace, |it| &it.namespace);
    match reason {
        Reason::LimitNotFound if snapshot.ledger.is_mistaken(key, namespace) => None,
        Reason::LimitNotFound if has_controller_hint(snapshot, uid, key, &status.message) => None,
        Reason::LimitNotFound if key.kind == LimitKind::Lock => {
            Some(format!("sluice create {}", qualified_args(key)))
        }
        Reason::LimitNotFound => Some(format!(
            "sluice create {} --slots N -n {}",
            key.short(),
            key.namespace
        )),
        Reason::LimitQuarantined if limit.is_some_and(|it| it.set_aside.is_some()) => {
            Some(format!("sluice quarantine {} --end", qualified_args(key)))
        }
        _ => None,
    }
}

/// Returns whether the controller has a suggestion for a missing limit that is based on objects the
/// user cannot read.
fn has_controller_hint(snapshot: &Snapshot, uid: &Uid, missing: &LimitKey, computed: &str) -> bool {
    let reported = snapshot.missing_limit_message(uid, missing);
    reported.is_some_and(|reported| reported != computed)
}

/// Returns the command that sets the slots of a limit.
pub(in crate::cli) fn set_slots(limit: &LimitKey, slots: impl std::fmt::Display) -> String {
    format!(
        "sluice set slots {} {slots} -n {}",
        limit.short(),
        limit.namespace
    )
}

//! Suggests a command for a request that is blocked until a user or an administrator acts.
//!
//! Suggestions are displayed, never run. A command that could defeat a limit is never suggested: a
//! missing limit may be a misspelling of an existing one, and raising a limit affects every request.
//! Tested in `live/views_tests.rs`.

use super::named_slots;
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::{HolderKind, LimitObject, Reason, Uid};

/// Returns the command that resolves `reason`, if a single command does.
pub(crate) fn command(reason: Reason, uid: &Uid, snapshot: &Snapshot) -> Option<CommandLine> {
    let view = snapshot.requests.get(uid).map(|request| &request.view);
    if reason == Reason::NamespaceNotServed {
        let waits = view.filter(|view| !view.is_gate_open() && view.kind() != HolderKind::Claim)?;
        return Some(changes::ungate(waits.namespace.as_str()));
    }

    let cause = snapshot.cause(uid).filter(|cause| cause.code() == reason)?;
    let key = cause.limit()?;
    let limit = snapshot.limits.get(key);

    match reason {
        Reason::LimitQuarantined if limit.is_some_and(|limit| limit.quarantine.is_some()) => {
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

/// Returns the cost of the [`command`] for `reason`, if it has one.
pub(crate) fn cost(reason: Reason) -> Option<&'static str> {
    (reason == Reason::NamespaceNotServed)
        .then_some("the suggested command starts all its waiting pods without slots")
}

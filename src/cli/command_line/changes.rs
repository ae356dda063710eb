//! Formats the `sluice` commands that errors and reports suggest.

use crate::ledger::LimitKey;

/// Returns the command that creates a missing limit, with `options` appended. It creates a family
/// if the key looks like a worker's, or if the request `has_worker`.
pub(in crate::cli) fn create_limit(missing: &LimitKey, has_worker: bool, options: &str) -> String {
    let family = missing.intended_family();
    let per_worker = if family.is_some() || has_worker {
        " --per-worker"
    } else {
        ""
    };
    format!(
        "sluice create {} --slots N{per_worker}{options} -n {}",
        family.as_ref().unwrap_or(missing).short(),
        missing.namespace
    )
}

/// Returns the command that sets the slot names of a limit, with a placeholder for the names.
pub(in crate::cli) fn set_names(limit: &LimitKey) -> String {
    format!(
        "sluice set names {} NAMES -n {}",
        limit.short(),
        limit.namespace
    )
}

/// Returns the command that resumes a paused slot name.
pub(in crate::cli) fn resume_name(limit: &LimitKey, name: &str) -> String {
    format!(
        "sluice resume {} --name {name} -n {}",
        limit.short(),
        limit.namespace
    )
}

/// Returns the command that sets the slots of a limit.
pub(in crate::cli) fn set_slots(limit: &LimitKey, slots: impl std::fmt::Display) -> String {
    format!(
        "sluice set slots {} {slots} -n {}",
        limit.short(),
        limit.namespace
    )
}

/// Returns the command that makes a worker follow the size of its family again.
pub(in crate::cli) fn remove_override(family: &LimitKey, worker: &str) -> String {
    let patch = serde_json::json!({"spec": {"perWorker": {"overrides": {worker: null}}}});
    format!(
        "kubectl patch climit/{} -n {} --type=merge -p '{patch}'",
        family.name, family.namespace
    )
}

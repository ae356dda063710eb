//! `sluice pause FAMILY:WORKER` and `sluice resume FAMILY:WORKER`: edit `spec.pausedWorkers`.
//!
//! The pause is stored in the family, because the controller reverts edits to a worker's limit and
//! deletes it when idle. Each command patches only its own keys, so concurrent commands do not
//! overwrite each other. Tested in `tests/it/cli/pause.rs`.

use kube::api::DynamicObject;
use serde_json::{Map, Value, json};

use crate::api::{ConcurrencyLimitSpec, Mode, worker};
use crate::cli::args::Server;
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::error::CliError;
use crate::cli::output;
use crate::cli::query::model::leases;
use crate::cli::query::read::family::Family;
use crate::cli::query::read::limits;
use crate::cli::query::report::mode::Inactive;
use crate::cli::query::report::named_slots;
use crate::controller::translate;
use crate::ledger::LimitKey;

/// Pauses a worker, whose limit is `own` if it exists. Without a reason, a worker that is already
/// paused keeps its own.
pub(super) async fn pause(
    server: &Server,
    key: &LimitKey,
    own: Option<DynamicObject>,
    family: &Family,
    reason: Option<&str>,
) -> Result<(), CliError> {
    let label = label(family);
    let spec = limits::typed_spec(&family.target, &family.object)?;
    if spec.mode == Mode::Disabled {
        return Err(CliError::Conflict(format!(
            "cannot pause {label}: the family is Disabled, so every request starts; to enforce it, \
             run `{}` first",
            changes::resume(&family.target)
        )));
    }

    if own.is_none() {
        ensure_no_similar_worker(family)?;
    }

    let mut entries = entries_of(&spec, family);
    let mut notes: Vec<String> = entries
        .iter()
        .filter_map(|entry| spec.paused_workers.get(*entry))
        .filter_map(|previous| super::replaced_reason(&label, Some(previous), reason))
        .collect();
    let state = if entries.is_empty() {
        entries.push(family.worker.as_str());
        "paused"
    } else {
        "already paused"
    };
    let entries = entries.into_iter().map(|entry| {
        let previous = spec.paused_workers.get(entry).map(String::as_str);
        (
            entry.to_owned(),
            json!(reason.or(previous).unwrap_or_default()),
        )
    });
    patch(server, family, entries.collect()).await?;

    let limit = own.map(|object| translate::limit(key.kind, object));
    output::print_line(&format!(
        "{label} is {state}: no new requests are granted, and holders keep their slots ({} held); \
         to resume, run `{}`",
        limit.as_ref().map_or(0, leases::held),
        changes::resume(key)
    ))?;
    if limit.is_none() {
        notes.push(format!(
            "worker {} has no limit at the moment, because it is idle or misspelled; run `{}` to \
             list the active workers",
            family.worker,
            CommandLine::sluice("get").target(&family.target)
        ));
    }
    output::print_notes(&notes);
    Ok(())
}

/// Fails if a worker without a limit is probably an active worker under another spelling of its
/// host name. Pausing it would leave that machine in use, and report it as drained.
pub(super) fn ensure_no_similar_worker(family: &Family) -> Result<(), CliError> {
    let limit = translate::limit(family.target.kind, family.object.clone());
    let registered = limit.status.read().into_iter();
    let active: Vec<_> = registered
        .flat_map(|status| status.workers.iter())
        .map(|segment| worker::name(segment.as_str()))
        .collect();

    let requested = family.worker.as_str();
    if active.iter().any(|name| name == requested) {
        return Ok(());
    }
    match active.iter().find(|name| is_same_host(name, requested)) {
        None => Ok(()),
        Some(similar) => Err(CliError::Conflict(format!(
            "cannot pause {}: it has no limit, and the active worker {similar} differs only in case \
             or domain; use that name. If they are different workers, edit the family's \
             spec.pausedWorkers or spec.pausedNames",
            label(family)
        ))),
    }
}

/// Returns whether two names are equal apart from their case, and a domain that only one has.
fn is_same_host(first: &str, second: &str) -> bool {
    let (first, second) = (first.to_ascii_lowercase(), second.to_ascii_lowercase());
    // The rest of an address or a version number is no domain.
    let adds_domain = |long: &str, short: &str| {
        long.strip_prefix(short)
            .and_then(|rest| rest.strip_prefix('.'))
            .is_some_and(|domain| domain.bytes().any(|byte| byte.is_ascii_alphabetic()))
    };
    first == second || adds_domain(&first, &second) || adds_domain(&second, &first)
}

/// Resumes a worker, whose limit is `own` if it exists.
pub(super) async fn resume(
    server: &Server,
    key: &LimitKey,
    own: Option<DynamicObject>,
    family: &Family,
) -> Result<(), CliError> {
    let label = label(family);
    let spec = limits::typed_spec(&family.target, &family.object)?;
    let entries = entries_of(&spec, family);
    let limit = translate::limit(key.kind, family.object.clone());
    let inactive = Inactive::of(&limit).map(|inactive| inactive.message(&limit.key.to_string()));

    let state = match (entries.is_empty(), &inactive) {
        (false, _) => {
            let removals = entries
                .iter()
                .map(|entry| ((*entry).to_owned(), Value::Null));
            patch(server, family, removals.collect()).await?;
            "resumed"
        }
        (true, None) => "not paused",
        (true, Some(inactive)) => {
            return Err(CliError::Conflict(format!(
                "cannot resume only {label}: {inactive}"
            )));
        }
    };
    output::print_line(&format!("{label} is {state}"))?;

    let mut notes = Vec::from_iter(inactive);
    let own = own.map(|object| translate::limit(key.kind, object));
    if let Some(own) = &own {
        if own.spec.read().is_some_and(|spec| spec.capacity == 0) {
            notes.push(format!(
                "{label} has no slots; to add some, run `{}`",
                changes::set_slots(key, "N")
            ));
        }
        let paused_names = named_slots::paused_note(own);
        notes.extend(paused_names.map(|paused| format!("{paused}; use --name to resume them")));
    }
    output::print_notes(&notes);
    Ok(())
}

/// Returns the name of a worker for messages.
pub(super) fn label(family: &Family) -> String {
    format!("worker {} of {}", family.worker, family.target)
}

/// Returns the keys that pause the worker. A manifest can list its name, its key segment, or both.
fn entries_of<'a>(spec: &'a ConcurrencyLimitSpec, family: &Family) -> Vec<&'a str> {
    spec.paused_workers
        .keys()
        .map(String::as_str)
        .filter(|entry| worker::name(entry) == family.worker.as_str())
        .collect()
}

/// Applies a merge patch, in which a reason pauses a worker and null resumes it.
async fn patch(
    server: &Server,
    family: &Family,
    entries: Map<String, Value>,
) -> Result<(), CliError> {
    let patch = json!({"spec": {"pausedWorkers": entries}});
    limits::merge(server, &family.target, &family.object, patch).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_the_same_only_apart_from_case_and_one_domain() {
        for (first, second, expected) in [
            ("gpu_node01", "GPU_Node01", true),
            ("ip-10-0-1-23", "ip-10-0-1-23.example.internal", true),
            ("Node1.lab", "node1.lab.example.com", true),
            ("node1", "node10", false),
            ("node1", "node10.example.com", false),
            ("node1.east.example", "node1.west.example", false),
            ("10.0.1.2", "10.0.1.23", false),
            ("v1", "v1.2", false),
        ] {
            assert_eq!(is_same_host(first, second), expected, "{first} {second}");
            assert_eq!(is_same_host(second, first), expected, "{second} {first}");
        }
    }
}

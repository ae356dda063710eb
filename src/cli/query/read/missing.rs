//! Explains a key that names no limit or lock.
//!
//! The ledger finds the object that was probably meant, as it does for a pod. This module adds the
//! mistakes that only a command line can have. Tested in `tests/it/cli/common/habits.rs`.

use kube::api::DynamicObject;

use super::limits;
use super::objects::Query;
use super::snapshot::Snapshot;
use crate::api::worker;
use crate::cli::args::{Server, kind, lock_name};
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::error::CliError;
use crate::cli::query::model::request;
use crate::cli::query::model::workload::Workload;
use crate::ledger::{HolderKind, LimitKey, LimitKind};

/// The advice for a missing name that another namespace may share.
pub(crate) const ELSEWHERE: &str = "write NAMESPACE/NAME for one in another namespace";

/// What a search for a missing limit or lock has established.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Absence {
    /// The user probably meant something else, which the message names.
    Mistaken,
    /// No namespace shares one of that name. Only this permits advice to create it, or to run
    /// without it.
    Everywhere,
    /// Other namespaces could not be searched.
    Unsearched,
}

/// Reads a limit or lock. If it does not exist, the error includes a suggestion.
pub(crate) async fn get(server: &Server, target: &LimitKey) -> Result<DynamicObject, CliError> {
    match limits::find(server, target).await? {
        Some(object) => Ok(object),
        None => Err(error(server, target).await),
    }
}

/// Builds the error for a missing limit or lock, with a suggestion.
pub(crate) async fn error(server: &Server, target: &LimitKey) -> CliError {
    explain(server, target).await.1
}

/// Like [`error`], but also returns the outcome of the search.
pub(crate) async fn explain(server: &Server, target: &LimitKey) -> (Absence, CliError) {
    let query = Query {
        server,
        keys: &[target.clone(), target.other_kind()].into(),
        priority_max: None,
    };
    let namespace = target.namespace.as_str();
    let (observed, lacks_namespace) = tokio::join!(
        query.read_without_requests(),
        limits::namespace_is_missing(server, namespace)
    );
    if lacks_namespace && namespace == server.namespace {
        return (Absence::Mistaken, limits::no_namespace(namespace));
    }

    // After a failed read nothing counts as searched, so no advice depends on it.
    let snapshot = Snapshot::new(observed.unwrap_or_default());
    let hint = meant_as_lock_name(&snapshot, target, &server.namespace)
        .or_else(|| lacks_namespace.then(|| without_namespace(target, &server.namespace)))
        .or_else(|| meant_as_existing(&snapshot, target, &server.namespace))
        .or_else(|| meant_as_kind(target));

    let list = CommandLine::sluice("limits").namespace(namespace);
    let list = format!("run `{list}` to list limits and locks");
    let (absence, remedy) = match hint {
        Some(hint) => (Absence::Mistaken, hint),
        None if snapshot.has_searched_cluster() && !snapshot.visibility.lacks_labels => {
            let create = changes::create(target, false);
            (
                Absence::Everywhere,
                format!("{list}, or `{create}` to create it"),
            )
        }
        None => (Absence::Unsearched, format!("{list}, or {ELSEWHERE}")),
    };
    let error = CliError::Missing(format!("{target} does not exist; {remedy}"));
    (absence, error)
}

/// Returns a hint if the key of a limit, with its namespace, is the name of a lock in `own`.
fn meant_as_lock_name(snapshot: &Snapshot, target: &LimitKey, own: &str) -> Option<String> {
    let name = format!("{}/{}", target.namespace, target.text());
    let lock = lock_name::hashed(&name, own)?;
    (target.kind == LimitKind::Limit && snapshot.limits.contains_key(&lock))
        .then(|| format!("a lock was created on demand with that name: use lock/{name}"))
}

/// Returns the hint for a key whose prefix is no namespace.
fn without_namespace(target: &LimitKey, own: &str) -> String {
    let namespace = &target.namespace;
    let name = target.text();
    let typed = format!("{namespace}/{name}");
    if request::parse_name(&typed).is_some() || Workload::parse(&typed).is_some() {
        format!(
            "this command takes a limit or lock; run `{}` to see what {typed} holds or is \
             waiting for",
            CommandLine::sluice("why").arg(&typed).namespace(own)
        )
    } else if kind::is_informal(namespace.as_str()) {
        format!("there is no namespace {namespace}")
    } else {
        format!(
            "there is no namespace {namespace}. In a key, the part before / is a namespace; \
             to separate words in a name, use - as in {namespace}-{name}"
        )
    }
}

/// Returns a hint that names an existing limit or lock. `own` is the current namespace.
fn meant_as_existing(snapshot: &Snapshot, target: &LimitKey, own: &str) -> Option<String> {
    let other = target.other_kind();
    if snapshot.limits.contains_key(&other) {
        return Some(format!(
            "there is a {} with that name: use {}/{}",
            other.kind.word(),
            kind::short(other.kind),
            other.text()
        ));
    }
    if let Some(family) = snapshot.family_of(target) {
        return Some(format!(
            "{} creates a worker's limit when a request first needs it",
            family.key
        ));
    }

    meant_as_slot_name(snapshot, target)
        .or_else(|| worker::advice_without_family(&target.text()))
        .or_else(|| snapshot.suggestion(target, &own.into()))
        // A command can also name a limit that does not serve the current namespace.
        .or_else(|| snapshot.suggestion(target, &target.namespace))
}

/// Returns a hint if the last segment of the key is a slot name of an existing limit.
fn meant_as_slot_name(snapshot: &Snapshot, target: &LimitKey) -> Option<String> {
    let (parent, name) = target.parent()?;
    let names = snapshot.limits.get(&parent)?.spec.read()?.names.as_ref()?;
    names.list().contains(&name).then(|| {
        format!(
            "{name} is a slot name of {parent}. A request gets any free name and cannot choose one: use {}",
            parent.short()
        )
    })
}

/// Returns a hint if the key is the name of a kind, as in `sluice get limits`.
fn meant_as_kind(target: &LimitKey) -> Option<String> {
    let word = target.text();
    let list = if kind::is_informal(&word) || kind::parse(&word).is_some() {
        CommandLine::sluice("limits")
    } else {
        let (kind, _) = request::parse_name(&format!("{word}/name"))?;
        match kind? {
            HolderKind::Pod => CommandLine::kubectl("get pods"),
            HolderKind::Claim => CommandLine::kubectl("get slotclaims"),
            HolderKind::Job => CommandLine::kubectl("get jobs"),
        }
    };
    Some(format!(
        "this command takes the name of one limit or lock. For a list, run `{}`",
        list.namespace(&target.namespace)
    ))
}

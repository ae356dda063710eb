//! `sluice set names`: replaces the slot names of a limit, or adds names to a plain limit.

use std::collections::BTreeSet;

use serde_json::json;

use crate::api::ConcurrencyLimitSpec;
use crate::api::slot_names::{SlotNames, check_key};
use crate::cli::acquire::acquisition::warnings;
use crate::cli::args::{Scope, TargetArgs};
use crate::cli::command_line::changes;
use crate::cli::error::CliError;
use crate::cli::output::{self, format};
use crate::cli::query::model::leases;
use crate::cli::query::read::loaded::LoadedLimit;
use crate::cli::query::read::{family, limits, missing};
use crate::cli::query::report::named_slots;
use crate::ledger::Name;

/// Arguments of `sluice set names`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice set names staging amber,birch,cedar,dune
  sluice set names gpu 0..7 --slots 4

Holders keep their names, even if you remove them from the list. To rename a resource, pause its
name, wait for its holder to finish, and then replace the name.

If you add names to a limit that is in use, nothing is granted until its current holders have
finished, because they may be using any name. A limit with names cannot become a plain limit again.")]
#[command(mut_arg("lock", |option| option.hide(true)))]
pub(super) struct Arguments {
    #[command(flatten)]
    named: TargetArgs,
    /// Complete list of slot names, such as amber,birch,cedar, or a range such as 0..3.
    #[arg(value_name = "NAMES")]
    names: SlotNames,
    /// Number of slots; the first N names are in service. Defaults to the number of names if all
    /// previous names were in service. Otherwise it stays the same, up to the number of names.
    #[arg(long, value_name = "N", value_parser = super::parse_slots)]
    slots: Option<i32>,
    #[command(flatten)]
    scope: Scope,
}

pub(super) async fn run(arguments: Arguments) -> Result<(), CliError> {
    if let Some(warning) = named_slots::range_warning(&arguments.names) {
        warnings::print(&warning);
    }

    let (server, target) = arguments.named.open(&arguments.scope).await?;
    super::ensure_is_limit(&target)?;
    let object = limits::find(&server, &target).await?;
    if let Some(family) = family::family(&server, &target, object.as_ref()).await? {
        return Err(CliError::Conflict(format!(
            "{target} has the names of its family; use `{}` to change them for all workers",
            changes::set_names(&family.target)
        )));
    }
    let Some(object) = object else {
        return Err(missing::error(&server, &target).await);
    };

    let mut spec = limits::typed_spec(&target, &object)?;
    spec.slots = arguments
        .slots
        .unwrap_or_else(|| default_slots(&spec, &arguments.names));
    spec.slot_names = arguments.names.entries().to_vec();
    check_key(&target.text())
        .and_then(|()| spec.checked_names())
        .map_err(|cause| CliError::Usage(format!("cannot set the names of {target}: {cause}")))?;

    let patch = json!({"spec": {"slots": spec.slots, "slotNames": spec.slot_names}});
    let changed = limits::merge(&server, &target, &object, patch).await?;

    output::print_line(&format!(
        "{target} now has {}{} (names: {})",
        format::counted(spec.slots, "slot"),
        if spec.per_worker.is_some() {
            " per worker"
        } else {
            ""
        },
        named_slots::summary(arguments.names.names())
    ))?;

    let mut all_notes = Vec::new();
    let loaded = super::load_changed(&server, changed, &mut all_notes).await;
    all_notes.extend(notes(&loaded));
    output::print_notes(&all_notes);
    Ok(())
}

/// Returns the slots for a new list of names. Only a limit that used all of its names grows, so
/// that a limit that was scaled down stays so.
fn default_slots(spec: &ConcurrencyLimitSpec, names: &SlotNames) -> i32 {
    match SlotNames::parse(&spec.slot_names) {
        Ok(previous) if previous.count() == spec.slots => names.count(),
        Ok(_) | Err(_) => spec.slots.min(names.count()),
    }
}

/// Describes the effects of the new list on current holders, and names that will not be granted.
fn notes(loaded: &LoadedLimit) -> Vec<String> {
    let limit = &loaded.limit;
    let holders = loaded.holders();
    let mut notes = named_slots::spec_notes(limit);
    let unnamed = holders
        .iter()
        .filter(|lease| lease.names().is_empty())
        .count();
    if unnamed > 0 {
        notes.push(format!(
            "{} has {} without a name; nothing is granted until all of them have finished",
            limit.key,
            format::counted(unnamed, "holder")
        ));
    }

    let listed = named_slots::of(limit)
        .map(|names| names.list())
        .unwrap_or_default();
    let held = loaded
        .all()
        .into_iter()
        .flat_map(leases::entries)
        .flat_map(|(lease, _)| lease.names());
    let removed: BTreeSet<&Name> = held.filter(|name| !listed.contains(name)).collect();
    let removed: Vec<String> = removed.into_iter().map(Name::to_string).collect();
    if !removed.is_empty() {
        notes.push(format!(
            "removed names stay in use until their holders finish: {}",
            named_slots::summary(&removed)
        ));
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::fixtures;

    #[test]
    fn slots_grow_only_if_all_names_were_in_service() {
        for (spec, names, expected) in [
            (json!({"slots": 2, "slotNames": ["a", "b"]}), "a,b,c", 3),
            (json!({"slots": 4, "slotNames": ["0..3"]}), "0..1", 2),
            (json!({"slots": 1, "slotNames": ["a", "b"]}), "a,b,c", 1),
            (json!({"slots": 0, "slotNames": ["a"]}), "a,b", 0),
            (json!({"slots": 2}), "a,b,c", 2),
            (json!({"slots": 5}), "a,b,c", 3),
        ] {
            let typed = serde_json::from_value(spec.clone()).unwrap();
            assert_eq!(
                default_slots(&typed, &names.parse().unwrap()),
                expected,
                "{spec}"
            );
        }
    }

    #[test]
    fn notes_report_unnamed_holders_and_removed_names() {
        let spec = json!({"slots": 2, "slotNames": ["a", "b"]});
        let unnamed = fixtures::limit("gpu", spec.clone(), &[("old", 1)]);
        assert_eq!(
            notes(&LoadedLimit::for_test(unnamed, &[])),
            [
                "limit team/gpu has 1 holder without a name; nothing is granted until all of them have finished"
            ]
        );
        let renamed = fixtures::named_limit("gpu", spec, &[("x", &["a", "c"])]);
        assert_eq!(
            notes(&LoadedLimit::for_test(renamed, &[])),
            ["removed names stay in use until their holders finish: c"]
        );
    }
}

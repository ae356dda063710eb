//! `sluice set`: updates a limit. Shrinking a limit does not affect current holders, which the
//! output points out.

mod names;

use kube::api::DynamicObject;
use serde_json::{Value, json};

use crate::api::names::{MANUAL_SLOTS, PARENT_SLOTS};
use crate::cli::args::{Scope, Server, TargetArgs};
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::error::CliError;
use crate::cli::output;
use crate::cli::output::format;
use crate::cli::query::model::leases;
use crate::cli::query::read::family::{self, Family};
use crate::cli::query::read::loaded::LoadedLimit;
use crate::cli::query::read::{limits, missing};
use crate::cli::query::report::mode::Inactive;
use crate::cli::query::report::named_slots;
use crate::controller::translate;
use crate::ledger::{LimitKey, LimitKind, LimitObject};

/// Maximum number of slots of a limit.
const SLOTS_MAX: i32 = 1_000_000;

/// Arguments of `sluice set`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    what: SetCommand,
}

#[derive(Debug, clap::Subcommand)]
enum SetCommand {
    /// Set the number of slots of a limit.
    Slots(SetSlotsArgs),
    /// Set the slot names of a limit.
    Names(names::Arguments),
}

/// Arguments of `sluice set slots`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice set slots matlab 8
  # Resize one worker of a per-worker limit
  sluice set slots build:worker-1 4
  # Stop granting. Holders keep their slots
  sluice set slots matlab 0 -n team")]
#[command(mut_arg("lock", |option| option.hide(true)))]
struct SetSlotsArgs {
    #[command(flatten)]
    named: TargetArgs,
    /// New number of slots.
    #[arg(value_name = "N", allow_negative_numbers = true, value_parser = parse_slots)]
    slots: i32,
    #[command(flatten)]
    scope: Scope,
}

/// Parses the new slot count. A sign is rejected, because `+5` could mean five more.
fn parse_slots(text: &str) -> Result<i32, String> {
    let number = text
        .parse()
        .ok()
        .filter(|number| (0..=SLOTS_MAX).contains(number));
    if text.starts_with(['+', '-']) {
        return Err("expected the new total number of slots, without a sign".to_owned());
    }
    number.ok_or_else(|| format!("expected an integer from 0 to {SLOTS_MAX}"))
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    match arguments.what {
        SetCommand::Slots(arguments) => {
            let (server, target) = arguments.named.open(&arguments.scope).await?;
            ensure_is_limit(&target)?;
            slots(&server, &target, arguments.slots).await
        }
        SetCommand::Names(arguments) => names::run(arguments).await,
    }
}

fn ensure_is_limit(target: &LimitKey) -> Result<(), CliError> {
    if target.kind == LimitKind::Lock {
        return Err(CliError::Usage(format!(
            "{target} is a lock and has no slots; only limits have a size"
        )));
    }
    Ok(())
}

/// Fails if `object` has slot names, but fewer than `slots`.
fn ensure_enough_names(
    target: &LimitKey,
    object: &DynamicObject,
    slots: i32,
) -> Result<(), CliError> {
    let names = named_slots::listed(&translate::limit(target.kind, object.clone()));
    if names.is_empty() || usize::try_from(slots).is_ok_and(|slots| slots <= names.len()) {
        return Ok(());
    }
    Err(CliError::Usage(format!(
        "cannot set {}: {target} has only {} ({}); add names with `{}`",
        counted(slots),
        format::counted(names.len(), "name"),
        named_slots::summary(&names),
        changes::set_names(target)
    )))
}

async fn slots(server: &Server, target: &LimitKey, slots: i32) -> Result<(), CliError> {
    let object = limits::find(server, target).await?;
    if let Some(family) = family::family(server, target, object.as_ref()).await? {
        return worker_slots(server, target, object, &family, slots).await;
    }
    let Some(object) = object else {
        return Err(missing::error(server, target).await);
    };
    ensure_enough_names(target, &object, slots)?;

    let before = object.data["spec"]["slots"].as_i64();
    let patch = json!({"spec": {"slots": slots}});
    let changed = limits::merge(server, target, &object, patch).await?;

    let mut notes = Vec::new();
    let loaded = load_changed(server, changed, &mut notes).await;
    output::print_line(&describe_change(&loaded, before, slots))?;
    notes.extend(named_slots::unused_note(&loaded.limit));
    notes.extend(mode_note(&loaded.limit));
    output::print_notes(&notes);
    Ok(())
}

/// Sets the override of one worker. `own` is the worker's limit, if it exists.
async fn worker_slots(
    server: &Server,
    target: &LimitKey,
    own: Option<DynamicObject>,
    family: &Family,
    slots: i32,
) -> Result<(), CliError> {
    ensure_enough_names(&family.target, &family.object, slots)?;

    let worker = family.worker.as_str();
    let (before, restore) = previous_size(target, own.as_ref(), family);
    let patch = json!({"spec": {"perWorker": {"overrides": {worker: slots}}}});
    let changed = limits::merge(server, &family.target, &family.object, patch).await?;
    // A manual scale would outlast an override that already had this value.
    if let Some(own) = &own
        && is_scaled(own)
    {
        let annotations = json!({MANUAL_SLOTS: null});
        let patch = json!({"metadata": {"annotations": annotations}, "spec": {"slots": slots}});
        limits::merge(server, target, own, patch).await?;
    }

    let held = own.as_ref().map_or(0, |object| {
        leases::held(&translate::limit(target.kind, object.clone()))
    });
    output::print_line(&format!(
        "worker {worker} of {} now has {} (spec.perWorker.overrides, was {before}){}; to restore it, run `{restore}`",
        family.target,
        counted(slots),
        excess_clause(held, slots)
    ))?;
    let inactive = Inactive::of_worker(&translate::limit(target.kind, changed), target);
    let note = inactive.map(|inactive| inactive.message(&inactive.key.to_string()));
    output::print_notes(note.as_slice());
    Ok(())
}

/// Returns the slots of a worker before an override is set, and the command that restores them.
fn previous_size<'a>(
    target: &LimitKey,
    own: Option<&'a DynamicObject>,
    family: &'a Family,
) -> (&'a Value, CommandLine) {
    let spec = &family.object.data["spec"];
    let individual = match own {
        Some(own) if is_scaled(own) => &own.data["spec"]["slots"],
        _ => &spec["perWorker"]["overrides"][family.worker.as_str()],
    };
    if individual.is_null() {
        (
            &spec["slots"],
            changes::remove_override(&family.target, family.worker.as_str()),
        )
    } else {
        (individual, changes::set_slots(target, individual))
    }
}

/// Reads the workers of a limit that was just updated. The update is in effect, so a failure only
/// adds a note.
async fn load_changed(
    server: &Server,
    changed: DynamicObject,
    notes: &mut Vec<String>,
) -> LoadedLimit {
    match LoadedLimit::with_workers(server, LimitKind::Limit, changed.clone()).await {
        Ok(loaded) => loaded,
        Err(error) => {
            notes.push(format!("the holders of its workers are unknown: {error}"));
            LoadedLimit {
                limit: translate::limit(LimitKind::Limit, changed.clone()),
                workers: Vec::new(),
                object: changed,
            }
        }
    }
}

/// Returns a note if the new size has no effect yet, because the limit is disabled or paused.
fn mode_note(limit: &LimitObject) -> Option<String> {
    Some(Inactive::of(limit)?.message(&limit.key.to_string()))
}

/// Returns whether a user has set the slots of a worker's limit.
fn is_scaled(worker: &DynamicObject) -> bool {
    let annotations = kube::ResourceExt::annotations(worker);
    let slots = worker.data["spec"]["slots"].to_string();
    annotations.contains_key(MANUAL_SLOTS) || annotations.get(PARENT_SLOTS) != Some(&slots)
}

/// Describes the new slot count and its effect on current holders.
fn describe_change(loaded: &LoadedLimit, before: Option<i64>, slots: i32) -> String {
    let was = before.map_or_else(String::new, |before| format!(" (was {before})"));
    let mut text = format!("{} now has {}{was}", loaded.limit.key, counted(slots));
    let family = loaded
        .limit
        .spec
        .read()
        .and_then(|spec| spec.family.as_ref());
    let Some(family) = family else {
        return text + &excess_clause(loaded.held(), slots);
    };
    text.push_str("; this applies to each worker without an override");

    let mut exceeding = Vec::new();
    for worker in &loaded.workers {
        let is_overridden = worker
            .key
            .parent()
            .is_some_and(|(_, name)| family.overrides.contains_key(&name));
        let is_scaled = worker
            .owner
            .as_ref()
            .is_some_and(|owner| owner.manual_slots.is_some());
        let held = leases::held(worker);
        if !is_overridden && !is_scaled && exceeds(held, slots) {
            exceeding.push(format!("{held} in {}", worker.key.label()));
        }
    }

    if !exceeding.is_empty() {
        text.push_str(&format!(
            "; usage is {}, so no new requests are granted there until it fits the limit",
            named_slots::summary(&exceeding)
        ));
    }
    text
}

/// Returns a clause about usage above the new slot count. Empty if the holders fit.
fn excess_clause(held: u64, slots: i32) -> String {
    if !exceeds(held, slots) {
        return String::new();
    }
    format!("; usage is {held}, so no new requests are granted until it fits the limit")
}

fn exceeds(held: u64, slots: i32) -> bool {
    held > u64::try_from(slots).unwrap_or(0)
}

fn counted(slots: i32) -> String {
    format::counted(u64::try_from(slots).unwrap_or(0), "slot")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::fixtures;

    #[test]
    fn signed_slot_count_is_rejected() {
        assert_eq!(parse_slots("5"), Ok(5));
        for (text, expected) in [
            ("+5", "a sign"),
            ("-1", "a sign"),
            ("1000001", "0 to"),
            ("a", "0 to"),
        ] {
            let message = parse_slots(text).unwrap_err();
            assert!(message.contains(expected), "{message}");
        }
    }

    #[test]
    fn shrink_message_reports_held_slots() {
        let object = fixtures::limit("gpu", json!({"slots": 2}), &[("a", 1), ("b", 2)]);
        assert_eq!(
            describe_change(&LoadedLimit::for_test(object, &[]), Some(5), 2),
            "limit team/gpu now has 2 slots (was 5); usage is 3, so no new requests are granted until it fits the limit"
        );
        let object = fixtures::limit("gpu", json!({"slots": 8}), &[("a", 1)]);
        assert_eq!(
            describe_change(&LoadedLimit::for_test(object, &[]), Some(2), 8),
            "limit team/gpu now has 8 slots (was 2)"
        );
    }

    #[test]
    fn shrink_message_of_a_family_names_the_workers_that_exceed_it() {
        let spec = json!({"slots": 1, "perWorker": {"overrides": {"large": 4}}});
        let workers = [("busy", 2), ("fits", 1), ("large", 4)].map(|(name, held)| {
            fixtures::worker(
                &format!("gpu--{name}"),
                json!({"slots": 4}),
                &[(name, held)],
            )
        });
        let family = LoadedLimit::for_test(fixtures::limit("gpu", spec, &[]), &workers);
        let text = describe_change(&family, Some(4), 1);
        assert!(
            text.contains("; usage is 2 in gpu:busy, so no new"),
            "{text}"
        );
    }
}

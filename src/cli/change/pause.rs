//! `sluice pause` and `sluice resume`: set `spec.mode` of a limit or lock, or pause individual slot
//! names.

mod names;

use serde_json::json;

use crate::cli::args::{Scope, TargetArgs};
use crate::cli::command_line::changes;
use crate::cli::error::CliError;
use crate::cli::output;
use crate::cli::query::model::lock_names::LockNames;
use crate::cli::query::read::family::{self, Family};
use crate::cli::query::read::limits;
use crate::cli::query::read::loaded::LoadedLimit;
use crate::cli::query::report::named_slots;
use crate::controller::translate;
use crate::ledger::LimitKey;

/// Arguments of `sluice pause`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  # Pause a limit until you resume it
  sluice pause matlab
  # Pause a lock
  sluice pause lock/production -n team
  # Pause one slot name
  sluice pause staging --name birch --reason 'disk full'
  # Pause a slot name on one worker. For all workers, use gpu
  sluice pause gpu:worker-1 --name 2")]
pub(crate) struct PauseArgs {
    #[command(flatten)]
    named: TargetArgs,
    /// Slot name to pause instead of the whole limit. Its current holder keeps it. May be repeated,
    /// or a comma-separated list.
    #[arg(long = "name", value_name = "NAME", value_delimiter = ',')]
    slot_names: Vec<String>,
    /// Reason for pausing the name, displayed by `sluice holders`. Requires --name.
    #[arg(long, value_name = "TEXT", requires = "slot_names")]
    reason: Option<String>,
    #[command(flatten)]
    scope: Scope,
}

/// Arguments of `sluice resume`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice resume matlab
  sluice resume lock/production -n team
  sluice resume staging --name birch")]
pub(crate) struct ResumeArgs {
    #[command(flatten)]
    named: TargetArgs,
    /// Slot name to resume instead of the whole limit. May be repeated, or a comma-separated list.
    #[arg(long = "name", value_name = "NAME", value_delimiter = ',')]
    slot_names: Vec<String>,
    #[command(flatten)]
    scope: Scope,
}

pub(crate) async fn pause(arguments: PauseArgs) -> Result<(), CliError> {
    let target = &arguments.named;
    let scope = &arguments.scope;
    match arguments.slot_names.as_slice() {
        [] => set_mode(target, scope, "Paused").await,
        slot_names => names::pause(target, scope, slot_names, arguments.reason.as_deref()).await,
    }
}

pub(crate) async fn resume(arguments: ResumeArgs) -> Result<(), CliError> {
    let target = &arguments.named;
    let scope = &arguments.scope;
    match arguments.slot_names.as_slice() {
        [] => set_mode(target, scope, "Active").await,
        slot_names => names::resume(target, scope, slot_names).await,
    }
}

/// Explains how to pause or resume a worker, which has no mode of its own.
fn worker_advice(target: &LimitKey, family: &Family, mode: &str) -> String {
    let (verb, for_all, advice) = if mode == "Paused" {
        let advice = format!("`{}` for this worker", changes::set_slots(target, 0));
        ("pause", changes::pause(&family.target), advice)
    } else {
        let advice = format!(
            "`{}` to give this worker its own size, `{}` to give it the family's",
            changes::set_slots(target, "N"),
            changes::remove_override(&family.target, family.worker.as_str())
        );
        ("resume", changes::resume(&family.target), advice)
    };
    format!(
        "{target} is managed by its family, which would revert the change; use {advice}, or \
         `{for_all}` to {verb} all of its workers"
    )
}

async fn set_mode(target_args: &TargetArgs, scope: &Scope, mode: &str) -> Result<(), CliError> {
    let (server, target) = target_args.open(scope).await?;
    let object = limits::find(&server, &target).await?;
    if let Some(family) = family::family(&server, &target, object.as_ref()).await? {
        return Err(CliError::Conflict(worker_advice(&target, &family, mode)));
    }
    let Some(object) = object else {
        return Err(limits::missing(&server, &target).await);
    };

    let label = LockNames::of(&target, &object).label(&target);
    let before = object.data["spec"]["mode"].as_str().unwrap_or("Active");
    let patch = json!({"spec": {"mode": mode}});
    let changed = limits::merge(&server, &target, &object, patch).await?;
    let limit = translate::limit(target.kind, changed.clone());

    let text = match (before == mode, mode) {
        (true, "Paused") => format!("{label} is already paused"),
        (true, _) => format!("{label} is already active"),
        (false, "Paused") => {
            // The pause is in effect, so a failure to count must not fail the command.
            let held = match LoadedLimit::with_workers(&server, target.kind, changed).await {
                Ok(loaded) => format!("{} held", loaded.held()),
                Err(error) => error.to_string(),
            };
            format!(
                "{label} is paused: no new requests are granted, and holders keep their slots \
                 ({held}); to resume, run `{}`",
                changes::resume(&target)
            )
        }
        (false, _) => format!("{label} is active (was {before})"),
    };
    output::print_line(&text)?;

    if mode == "Active" && limit.quarantine.is_some() {
        output::print_notes(&[format!(
            "{label} is also quarantined and grants nothing; to lift the quarantine, run `{}`",
            changes::end_quarantine(&target)
        )]);
    }
    if mode == "Active"
        && let Some(paused) = named_slots::paused_note(&limit)
    {
        output::print_notes(&[format!("{paused}; use --name to resume them")]);
    }
    Ok(())
}

//! `sluice pause` and `sluice resume`: set `spec.mode` of a limit or lock.

use serde_json::json;

use crate::cli::args::target::qualified_args;
use crate::cli::args::{Scope, TargetArgs};
use crate::cli::error::CliError;
use crate::cli::output;
use crate::cli::query::{family, limits, rows};
use crate::controller::translate;

/// Arguments of `sluice pause`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice pause matlab
  sluice pause lock/production -n team    # until `sluice resume lock/production -n team`")]
pub(in crate::cli) struct PauseArgs {
    #[command(flatten)]
    named: TargetArgs,
    #[command(flatten)]
    scope: Scope,
}

/// Arguments of `sluice resume`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice resume matlab
  sluice resume lock/production -n team")]
pub(in crate::cli) struct ResumeArgs {
    #[command(flatten)]
    named: TargetArgs,
    #[command(flatten)]
    scope: Scope,
}

pub(in crate::cli) async fn pause(arguments: PauseArgs) -> Result<(), CliError> {
    set_mode(&arguments.named, &arguments.scope, "Paused").await
}

pub(in crate::cli) async fn resume(arguments: ResumeArgs) -> Result<(), CliError> {
    set_mode(&arguments.named, &arguments.scope, "Active").await
}

async fn set_mode(target_args: &TargetArgs, scope: &Scope, mode: &str) -> Result<(), CliError> {
    let (server, target) = target_args.open(scope).await?;
    let object = limits::get(&server, &target).await?;
    if let Some(family) = family::family(&server, &target, Some(&object)).await? {
        let verb = if mode == "Paused" { "pause" } else { "resume" };
        let family = qualified_args(&family.target);
        return Err(CliError::Conflict(format!(
            "{target} is managed by its family, which would revert the change; use `sluice {verb} {family}` to {verb} all of its workers"
        )));
    }
    let before = object.data["spec"]["mode"].as_str().unwrap_or("Active");
    let patch = json!({"spec": {"mode": mode}});
    let changed = limits::merge(&server, &target, &object, patch).await?;
    let limit = translate::limit(target.kind, changed);
    let held = rows::held(&limit);
    let text = match (before == mode, mode) {
        (true, "Paused") => format!("{target} is already paused"),
        (true, _) => format!("{target} is already active"),
        (false, "Paused") => format!(
            "{target} is paused: no new requests are granted, and holders keep their slots ({held} held); to resume, run `sluice resume {}`",
            qualified_args(&target)
        ),
        (false, _) => format!("{target} is active (was {before})"),
    };
    output::print_line(&text)?;
    if mode == "Active" && limit.set_aside.is_some() {
        output::print_notes(&[format!(
            "{target} is also quarantined and grants nothing; to lift the quarantine, run `sluice quarantine {} --end`",
            qualified_args(&target)
        )]);
    }
    Ok(())
}

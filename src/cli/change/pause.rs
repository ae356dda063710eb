//! `sluice pause` and `sluice resume`: set `spec.mode` of a limit or lock, or pause individual
//! workers or slot names.

mod drain;
mod names;
mod workers;

use std::time::Duration;

use kube::api::DynamicObject;
use serde_json::{Value, json};
use tokio::time::Instant;

use self::drain::Drain;
use crate::api::duration::parse_timeout;
use crate::api::slot_names::MAX_PAUSE_REASON_LENGTH;
use crate::cli::args::{Scope, Server, TargetArgs};
use crate::cli::command_line::changes;
use crate::cli::error::CliError;
use crate::cli::output;
use crate::cli::query::read::loaded::LoadedLimit;
use crate::cli::query::read::{family, limits, missing};
use crate::cli::query::report::{mode, named_slots};
use crate::client::convert;
use crate::client::store::Retry;
use crate::controller::translate;
use crate::ledger::LimitKey;

/// Arguments of `sluice pause`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  # Pause a limit until you resume it
  sluice pause matlab
  # Pause a lock
  sluice pause lock/production -n team --reason 'release freeze'
  # Drain one worker: pause it, and wait until its holders have finished
  sluice pause gpu:worker-1 --reason 'driver upgrade' --wait --timeout 1h
  # Pause one slot name
  sluice pause staging --name birch --reason 'disk full'
  # Pause a slot name on one worker. For all workers, use gpu
  sluice pause gpu:worker-1 --name 2

If --timeout expires, the exit code is 124, and the pause remains.")]
pub(crate) struct PauseArgs {
    #[command(flatten)]
    named: TargetArgs,
    /// Slot name to pause instead of the whole limit. Its current holder keeps it. May be repeated,
    /// or a comma-separated list.
    #[arg(long = "name", value_name = "NAME", value_delimiter = ',')]
    slot_names: Vec<String>,
    /// Reason for the pause, which is displayed to the users who wait.
    #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
    reason: Option<String>,
    /// Wait until the controller enforces the pause, and all holders have finished.
    #[arg(long, conflicts_with = "slot_names")]
    wait: bool,
    /// Maximum time for --wait, such as 90s or 1h30m. If omitted, wait indefinitely.
    #[arg(long, value_name = "TIME", requires = "wait", value_parser = parse_timeout)]
    timeout: Option<Duration>,
    #[command(flatten)]
    scope: Scope,
}

/// Arguments of `sluice resume`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice resume matlab
  sluice resume lock/production -n team
  sluice resume gpu:worker-1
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

fn parse_reason(reason: &str) -> Result<String, String> {
    if reason.chars().count() > MAX_PAUSE_REASON_LENGTH {
        return Err(format!(
            "the reason is too long: use at most {MAX_PAUSE_REASON_LENGTH} characters"
        ));
    }
    Ok(reason.to_owned())
}

pub(crate) async fn pause(arguments: PauseArgs) -> Result<(), CliError> {
    let reason = arguments.reason.as_deref();
    if !arguments.slot_names.is_empty() {
        let (server, key) = arguments.named.open(&arguments.scope).await?;
        return names::pause(&server, key, &arguments.slot_names, reason).await;
    }

    let started = Instant::now();
    let read = || async {
        let (server, key) = arguments.named.open(&arguments.scope).await?;
        let object = limits::find(&server, &key).await?;
        let family = family::family(&server, &key, object.as_ref()).await?;
        Ok::<_, CliError>((server, key, object, family))
    };
    let (server, key, object, family) = if arguments.wait {
        Retry::within(arguments.timeout).run(read).await?
    } else {
        read().await?
    };

    let label = match (&family, object) {
        (Some(family), own) => {
            workers::pause(&server, &key, own, family, reason).await?;
            workers::label(family)
        }
        (None, Some(object)) => {
            pause_limit(&server, &key, &object, reason).await?;
            label(&key, &object)
        }
        (None, None) => return Err(missing::error(&server, &key).await),
    };

    if arguments.wait {
        let drain = Drain {
            key: &key,
            is_worker: family.is_some(),
            label,
        };
        drain.wait(&server, started, arguments.timeout).await?;
    }
    Ok(())
}

pub(crate) async fn resume(arguments: ResumeArgs) -> Result<(), CliError> {
    let (server, key) = arguments.named.open(&arguments.scope).await?;
    if !arguments.slot_names.is_empty() {
        return names::resume(&server, key, &arguments.slot_names).await;
    }

    let object = limits::find(&server, &key).await?;
    let family = family::family(&server, &key, object.as_ref()).await?;
    match (family, object) {
        (Some(family), own) => workers::resume(&server, &key, own, &family).await,
        (None, Some(object)) => resume_limit(&server, &key, &object).await,
        (None, None) => Err(missing::error(&server, &key).await),
    }
}

/// Pauses a limit, lock or family. Without a reason, one that is already paused keeps its own.
async fn pause_limit(
    server: &Server,
    key: &LimitKey,
    object: &DynamicObject,
    reason: Option<&str>,
) -> Result<(), CliError> {
    let label = label(key, object);
    let was_paused = mode_of(object) == "Paused";
    let mut patch = json!({"spec": {"mode": "Paused"}});
    // Resuming with kubectl leaves the reason of that pause behind.
    if reason.is_some() || !was_paused {
        patch["spec"]["pauseReason"] = json!(reason);
    }
    let changed = limits::merge(server, key, object, patch).await?;
    if was_paused {
        let previous = object.data["spec"]["pauseReason"].as_str();
        output::print_notes(&Vec::from_iter(replaced_reason(&label, previous, reason)));
        return output::print_line(&format!("{label} is already paused"));
    }

    // The pause is in effect, so a failure to count must not fail the command.
    let held = match LoadedLimit::with_workers(server, key.kind, changed).await {
        Ok(loaded) => format!("{} held", loaded.held()),
        Err(error) => error.to_string(),
    };
    output::print_line(&format!(
        "{label} is paused: no new requests are granted, and holders keep their slots ({held}); to \
         resume, run `{}`",
        changes::resume(key)
    ))
}

async fn resume_limit(
    server: &Server,
    key: &LimitKey,
    object: &DynamicObject,
) -> Result<(), CliError> {
    let label = label(key, object);
    let patch = json!({"spec": {"mode": "Active", "pauseReason": Value::Null}});
    let changed = limits::merge(server, key, object, patch).await?;
    output::print_line(&match mode_of(object) {
        "Active" => format!("{label} is already active"),
        before => format!("{label} is active (was {before})"),
    })?;

    let limit = translate::limit(key.kind, changed);
    let mut notes = Vec::new();
    if limit.quarantine.is_some() {
        notes.push(format!(
            "{label} is also quarantined and grants nothing; to lift the quarantine, run `{}`",
            changes::end_quarantine(key)
        ));
    }
    notes.extend(mode::paused_workers(&limit));
    let paused_names = named_slots::paused_note(&limit);
    notes.extend(paused_names.map(|paused| format!("{paused}; use --name to resume them")));
    output::print_notes(&notes);
    Ok(())
}

/// Returns a note with the `previous` reason of a pause, if `new` replaces it.
fn replaced_reason(label: &str, previous: Option<&str>, new: Option<&str>) -> Option<String> {
    let (previous, new) = previous.zip(new)?;
    (!previous.is_empty() && previous != new)
        .then(|| format!("replaced the reason for the pause of {label}, which was {previous:?}"))
}

fn label(key: &LimitKey, object: &DynamicObject) -> String {
    let name = kube::ResourceExt::annotations(object).get(crate::api::names::LOCK_NAME);
    convert::named_lock(key.clone(), name.map(String::as_str)).to_string()
}

fn mode_of(object: &DynamicObject) -> &str {
    object.data["spec"]["mode"].as_str().unwrap_or("Active")
}

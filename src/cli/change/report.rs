//! `sluice report`: reports how many slots of a limit are in use outside Sluice.
//!
//! A user-supplied script lists all usage of the resource. Usage by the limit's own holders is
//! subtracted ([`uses`]), and the remainder is written to an annotation that the controller reads.
//! A report stays in effect until the next one, so a failed run changes nothing.

use std::ffi::OsString;
use std::time::Duration;

use jiff::{Timestamp, Unit};
use kube::api::DynamicObject;
use serde_json::json;

use crate::api::duration::parse_duration;
use crate::api::names;
use crate::cli::args::{Scope, Server, TargetArgs};
use crate::cli::error::CliError;
use crate::cli::output;
use crate::cli::query::read::{family, limits, missing};
use crate::controller::translate;
use crate::ledger::{LimitKey, LimitKind, SlotCount};

mod holders;
mod host;
mod lines;
mod script;
mod uses;

/// Interval at which an unchanged count is rewritten, so that the report does not appear stale.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// Interval between reads of a worker's limit that does not exist yet.
const WORKER_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Minimum value of `--every`.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Arguments of `sluice report`.
#[derive(Debug, clap::Args)]
// Locks take no reports. Unlike `mut_arg`, this retains the order of the positional arguments.
#[command(mut_args(|arg| match arg.get_id().as_str() {
    "lock" => arg.hide(true),
    "key" => arg.help("Limit, such as matlab, build:worker-1 or licences/ansys"),
    _ => arg,
}))]
#[command(after_help = "\
CMD must print one line per use: the consumer's host name or address, followed by a space and a
count if it is more than one. Any other line is an error, and the last report remains in effect.

Examples:
  # Report every 30 seconds
  sluice report licences/matlab --every 30s -- flexlm-users 27000@flex MATLAB
  # Report once
  sluice report database -- postgres-users

Exit code: 0 on success, 1 if nothing was reported, 2 for invalid arguments.")]
pub(crate) struct Arguments {
    #[command(flatten)]
    named: TargetArgs,
    /// Interval between reports, such as 30s. If omitted, report once and exit.
    #[arg(long, value_name = "TIME")]
    every: Option<String>,
    #[command(flatten)]
    scope: Scope,
    /// Command that lists current usage, and its arguments.
    #[arg(
        value_name = "CMD",
        required = true,
        last = true,
        help_heading = "Arguments"
    )]
    command: Vec<OsString>,
}

/// The result of one count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Count {
    outside: SlotCount,
    by_holders: SlotCount,
    /// The number of holders whose uses cannot be recognized, and so may be part of `outside`.
    unidentified: usize,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let every = arguments.every.as_deref().map(parse_interval).transpose()?;
    let (server, target) = arguments.named.open(&arguments.scope).await?;
    if every.is_some() {
        wait_for_worker(&server, &target).await?;
    }
    let mut last = report(&server, &target, &arguments.command).await?;
    print_count(&target, last)?;

    let Some(every) = every else { return Ok(()) };
    loop {
        tokio::time::sleep(every).await;
        match report(&server, &target, &arguments.command).await {
            Err(error @ CliError::Missing(_)) => {
                output::print_stderr(format_args!("{error}; no report counts until it exists"));
            }
            Ok(count) if count != last => {
                print_count(&target, count)?;
                last = count;
            }
            Ok(_) => {}
            Err(error) => output::print_stderr(format_args!(
                "{error}; the last report for {target} remains in effect"
            )),
        }
    }
}

/// Waits while `target` is a worker whose limit has not been created.
async fn wait_for_worker(server: &Server, target: &LimitKey) -> Result<(), CliError> {
    if limits::find(server, target).await?.is_some()
        || family::family(server, target, None).await?.is_none()
    {
        return Ok(());
    }

    output::print_notes(&[format!(
        "waiting for {target}, which is created when a request first needs it; the report does not \
         count until then, so the first requests can start regardless of external usage"
    )]);
    loop {
        tokio::time::sleep(WORKER_POLL_INTERVAL).await;
        match limits::find(server, target).await {
            Ok(Some(_)) => return Ok(()),
            Ok(None) => {}
            Err(error) => output::print_stderr(format_args!("{error}")),
        }
    }
}

fn parse_interval(text: &str) -> Result<Duration, CliError> {
    let invalid = |reason: String| CliError::Usage(format!("--every {text}: {reason}"));
    let every = parse_duration(text).map_err(|reason| invalid(reason.to_string()))?;
    if every < INTERVAL_MIN {
        return Err(invalid("the minimum interval is 1s".to_owned()));
    }
    Ok(every)
}

fn print_count(target: &LimitKey, count: Count) -> Result<(), CliError> {
    if count.unidentified > 0 {
        output::print_notes(&[format!(
            "{} of {target} recorded no host name or address to compare, so the same use may \
             count as both held and outside",
            output::format::counted(count.unidentified, "holder")
        )]);
    }
    output::print_line(&format!(
        "{target}: {} used outside Sluice, {} by holders",
        count.outside, count.by_holders
    ))
}

/// Counts usage once and updates the annotation if needed.
async fn report(
    server: &Server,
    target: &LimitKey,
    command: &[OsString],
) -> Result<Count, CliError> {
    let object = missing::get(server, target).await?;
    ensure_reportable(target, &object)?;

    let counted_at = Timestamp::now();
    let uses = script::run(command).await?;
    // Read the holders after the script has run, since its output may include a pod that started in
    // the meantime.
    let object = missing::get(server, target).await?;
    let holders = holders::read(server, &translate::limit(target.kind, object.clone())).await?;

    let all = uses
        .iter()
        .map(|usage| usage.number)
        .fold(0, SlotCount::saturating_add);
    let by_holders = uses::used_by_holders(&uses, &holders);
    let outside = all.saturating_sub(by_holders);

    if is_due(&object, outside, counted_at) {
        write(server, target, &object, outside, counted_at).await?;
    }
    Ok(Count {
        outside,
        by_holders,
        unidentified: match outside {
            0 => 0,
            _ => uses::unidentified(&uses, &holders),
        },
    })
}

/// Fails if `target` has no slots that could be used externally.
fn ensure_reportable(target: &LimitKey, object: &DynamicObject) -> Result<(), CliError> {
    let reason = if target.kind == LimitKind::Lock {
        "is a lock, and locks have no slots"
    } else if object.data["spec"]["slotNames"].is_array() {
        "has slot names, and a count does not identify the names in use; pause those names with \
         `sluice pause KEY --name NAME` instead"
    } else if limits::is_family(object) {
        "is a per-worker limit; specify a worker, such as build:worker-1"
    } else if object.data["spec"]["decay"].is_object() {
        "is a rate limit, so its slots cannot be held"
    } else {
        return Ok(());
    };
    Err(CliError::Usage(format!("{target} {reason}")))
}

/// Returns `true` if the annotation is missing, stale or has a different count. Commands such as
/// `kubectl replace` drop the annotation.
fn is_due(object: &DynamicObject, outside: SlotCount, now: Timestamp) -> bool {
    let current = object
        .metadata
        .annotations
        .as_ref()
        .and_then(|annotations| annotations.get(names::OUTSIDE)?.split_once(' '));
    let Some((number, at)) = current else {
        return true;
    };

    let age = at.parse().map(|at: Timestamp| now.duration_since(at));
    let is_fresh = age.is_ok_and(|age| age.unsigned_abs() < REFRESH_INTERVAL);
    number != outside.to_string() || !is_fresh
}

async fn write(
    server: &Server,
    target: &LimitKey,
    object: &DynamicObject,
    outside: SlotCount,
    counted_at: Timestamp,
) -> Result<(), CliError> {
    let counted_at = counted_at.round(Unit::Second).unwrap_or(counted_at);
    let value = format!("{outside} {counted_at}");
    let patch = json!({"metadata": {"annotations": {(names::OUTSIDE): value}}});
    limits::merge(server, target, object, patch).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with_annotation(annotation: Option<&str>) -> DynamicObject {
        let value = json!({"metadata": {"annotations": annotation.map(|it| json!({(names::OUTSIDE): it}))}});
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn report_is_due_when_changed_stale_or_missing() {
        let now: Timestamp = "2026-12-23T19:30:30Z".parse().unwrap();
        let due = |annotation| is_due(&limit_with_annotation(annotation), 18, now);
        assert!(!due(Some("18 2026-12-23T19:30:00Z")));
        assert!(due(Some("17 2026-12-23T19:30:00Z")));
        assert!(due(Some("18 2026-12-23T19:29:00Z")));
        assert!(due(Some("18")) && due(Some("18 today")) && due(None));
    }

    #[test]
    fn report_interval_has_a_minimum() {
        assert_eq!(parse_interval("30s").unwrap(), Duration::from_secs(30));
        for text in ["0s", "0", "soon"] {
            assert!(parse_interval(text).unwrap_err().to_string().contains(text));
        }
    }
}

//! `sluice holders`: lists the holders in the status of a limit or lock, with details from their
//! pods, claims and Jobs.

use serde::Serialize;

use crate::api::worker;
use crate::cli::args::{Scope, Server, TargetArgs};
use crate::cli::error::CliError;
use crate::cli::output;
use crate::cli::output::list::ListOutput;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::{self, HolderInfo};
use crate::cli::query::read::controller_health::read_warnings;
use crate::cli::query::read::loaded::LoadedLimit;
use crate::cli::query::read::lookup::{self, ReadFailure};
use crate::cli::query::read::{released, unhealthy};
use crate::cli::query::report::named_slots::{self, PausedName};
use crate::cli::query::report::rows;
use crate::ledger::{HolderKind, LimitObject, Micros, Uid};

/// Arguments of `sluice holders`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice holders matlab
  sluice holders build:worker-1 -n team
  sluice holders lock/production -o json | jq -r '.items[].name'
  sluice holders matlab -o name | xargs kubectl describe

For a per-worker limit, the holders of all workers are listed. On a narrow terminal, NAMESPACE,
ATTEMPT and ADOPTED are omitted while they are the current namespace, 0 and no. -o name omits
deleted holders, because a new object may have their name.

For a named limit, the SLOT column has each holder's slot names, and paused names follow with their
reasons. In JSON they are in pausedNames, as for `sluice limits`.

For a claim, RENEWED is the age of its last renewal, and EXPIRES when it expires without another.
For a hold, USER is its owner, UNTIL its end in local time, and HOLDER its reason.")]
pub(crate) struct Arguments {
    #[command(flatten)]
    named: TargetArgs,
    #[command(flatten)]
    output: ListOutput,
    #[command(flatten)]
    scope: Scope,
}

/// The JSON and YAML output.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct HolderList {
    items: Vec<rows::HolderRow>,
    notes: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    paused_names: Vec<PausedName>,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let (server, target) = arguments.named.open(&arguments.scope).await?;
    let loaded = LoadedLimit::read(&server, &target).await?;
    let LoadedLimit { limit, workers, .. } = &loaded;
    let all = loaded.all();

    let holders = |kind| {
        request::keys(
            all.iter()
                .flat_map(|limit| leases::entries(limit))
                .map(|(lease, _)| lease)
                .filter(|lease| lease.kind == kind),
        )
    };
    let mut holder_info = HolderInfo::new();
    let mut notes = read_warnings(&server, [target.namespace.as_str()]).await;
    for kind in [HolderKind::Pod, HolderKind::Claim, HolderKind::Job] {
        let keys = holders(kind);
        let (known, failure) = lookup::by_uid_with_failure(&server.client, kind, &keys).await;
        let word = kind.word();
        notes.extend(failure.map(|failure| match failure {
            ReadFailure::Forbidden => format!(
                "you do not have permission to read some {word}s, so their phases are missing"
            ),
            other => format!("failed to read some {word}s, so their phases are missing: {other}"),
        }));
        holder_info.extend(known);
    }

    let now = Micros(server.clock.micros());
    if let Some(outside) = limit
        .counted_external_usage()
        .filter(|usage| usage.slots > 0)
    {
        notes.push(format!("{target} has {}", outside.describe(now)));
    }
    notes.extend(problems(&server, &all, &holder_info, now).await);

    let mut items = rows::holders(limit, &holder_info, now);
    for limit in workers {
        let worker = limit
            .key
            .parent()
            .map(|(_, segment)| worker::name(segment.as_str()).into_owned());
        let rows = rows::holders(limit, &holder_info, now).into_iter();
        items.extend(rows.map(|row| rows::HolderRow {
            worker: worker.clone(),
            ..row
        }));
    }
    notes.extend(deletion_notes(&items));

    let list = HolderList {
        items,
        notes,
        paused_names: named_slots::paused(limit),
    };
    print(&arguments.output, &list, &loaded, &server.namespace, now)
}

fn print(
    flags: &ListOutput,
    list: &HolderList,
    loaded: &LoadedLimit,
    namespace: &str,
    now: Micros,
) -> Result<(), CliError> {
    let holders = rows::with_leases(&loaded.limit, &loaded.workers, &list.items);
    if flags.is_text() {
        output::print_notes(&list.notes);
    }
    if flags.is_names() && list.items.iter().any(rows::HolderRow::is_gone) {
        output::print_notes(&["holders that were deleted are omitted".to_owned()]);
    }

    if flags.is_text() && holders.is_empty() {
        flags.print_empty(format!("{} has no holders", loaded.limit.key))?;
    } else {
        let names = holders
            .iter()
            .filter(|(row, _)| !row.is_gone())
            .map(|(_, lease)| rows::request_name(lease.kind, &lease.namespace, &lease.name));
        flags.print(list, names, namespace, || {
            rows::holder_table(&loaded.limit, &holders, namespace, flags.width(), now)
        })?;
    }

    if flags.is_text() && !flags.is_rows_only() {
        output::print(&named_slots::paused_table(&list.paused_names))?;
    }
    Ok(())
}

/// Explains why deleted Jobs and claims are still listed.
fn deletion_notes(items: &[rows::HolderRow]) -> Vec<String> {
    let has_deleted = |kind: &str| items.iter().any(|row| row.kind == kind && row.is_gone());

    let mut notes = Vec::new();
    if has_deleted("Job") {
        notes.push("a deleted Job keeps its slots until its pods have terminated".to_owned());
    }
    if has_deleted("SlotClaim") {
        notes.push(
            "a claim that was deleted without a release keeps its slots until its lease or hold \
             would have expired"
                .to_owned(),
        );
    }
    notes
}

/// Describes the holders that are stuck, or are running after a forced release.
async fn problems(
    server: &Server,
    limits: &[&LimitObject],
    holders: &HolderInfo,
    now: Micros,
) -> Vec<String> {
    let known = |uid: &Uid| holders.get(uid)?.clone();
    let mut report =
        unhealthy::inspect_where(&server.client, limits, &|_, _| true, &known, now).await;
    report.unhealthy.retain(|holder| holder.stall().is_some());
    let mut notes = unhealthy::messages(&report.unhealthy);

    match released::running(&server.client, limits, &server.namespace).await {
        Ok(running) => notes.extend(
            running
                .iter()
                .map(|(problem, fix)| format!("{problem}: {fix}")),
        ),
        Err(error) => notes.push(format!("released holders may still be running: {error}")),
    }
    notes
}

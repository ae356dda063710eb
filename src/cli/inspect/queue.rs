//! `sluice queue`: lists the requests waiting for a limit or lock, in grant order.

use std::borrow::Cow;
use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::Serialize;

use crate::cli::args::{Scope, TargetArgs};
use crate::cli::error::CliError;
use crate::cli::output::format;
use crate::cli::output::list::ListOutput;
use crate::cli::output::table::{Cell, Columns, Tone, printable};
use crate::cli::output::{self, List, wrap};
use crate::cli::query::model::request;
use crate::cli::query::read::missing;
use crate::cli::query::read::snapshot::{Snapshot, Unread};
use crate::cli::query::report::mode::Inactive;
use crate::cli::query::report::overtaking::Overtakable;
use crate::cli::query::report::request_status::read_status;
use crate::cli::query::report::{holds, named_slots, rows};
use crate::ledger::{LimitKey, Micros, Mode, RequestStatus, Waiter};

/// The columns that a narrow terminal omits, least important first.
const EXPENDABLE_COLUMNS: [&str; 8] = [
    "OVERTAKABLE",
    "HOLDER",
    "USER",
    "WANTS",
    "PRIORITY",
    "KEY",
    "WAITING",
    "BLOCKED-BY",
];

/// A row of the table.
type Row<'a> = (&'a QueueRow, &'a Waiter);

/// Arguments of `sluice queue`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sluice queue matlab
  sluice queue licences/matlab
  sluice queue lock/production -o json | jq '.items | length'

The queue is computed from the pods and claims that are currently waiting. It is ordered by priority, then by the slots that
the namespace holds per weight (only with `sharing: Fair`), then by age. Clients that pool slots for reuse queue behind those that pool fewer.
Only the controller knows whose turn it is among namespaces that hold equally many slots or share a rate, and which workloads
timed out on a startup limit. In those cases, POSITION is an estimate.
POSITION is empty for a request that cannot be granted even when slots are free; see BLOCKED-BY for the reason.
OVERTAKABLE appears if later requests can be granted before a request, and says which ones and until when. `while blocked`
means that it is waiting for long-running workloads, its namespace's share or another limit's earlier holders; `sluice why` reports which.

On a narrow terminal, BLOCKED-BY has only the reason, and each distinct message follows the table. If the rows still do not fit,
columns are omitted, but never a name. Piped output, --no-headers and -o wide have the whole table.")]
pub(crate) struct Arguments {
    #[command(flatten)]
    named: TargetArgs,
    /// Highest priority that sluice.dev/priority can raise a pod to. Defaults to the value that the
    /// controller publishes in its Lease.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_priority: Option<i32>,
    #[command(flatten)]
    output: ListOutput,
    #[command(flatten)]
    scope: Scope,
}

/// A waiting request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct QueueRow {
    /// Queue position, starting at 1. Absent if the request cannot be granted even when slots are
    /// free, or if you do not have permission to read all waiting requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) position: Option<usize>,
    /// `Pod`, `SlotClaim` or `Job`.
    kind: &'static str,
    /// Namespace of the request.
    namespace: String,
    /// Name of the request.
    pub(crate) name: String,
    /// UID of the request.
    uid: String,
    /// Key of the limit or lock that the request is waiting for: the queried one, or one of its
    /// per-worker limits.
    key: String,
    /// Holder description (`spec.holder`), which for a hold is its reason. Only for a claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<String>,
    /// User who owns the hold. Only for a hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// Owner of the pod, such as `Job render`. Absent if you do not have permission to read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    /// Number of slots requested. Absent for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    slots: Option<u32>,
    /// `exclusive` or `shared`. Only for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<String>,
    /// Priority. Higher values are granted first.
    priority: i32,
    /// Time at which the request started waiting.
    since: String,
    #[serde(flatten)]
    overtakable: Overtakable,
    /// `Waiting`, `Granting` (its slots are free) or `Aborting` (its previous grant is being
    /// cancelled).
    state: &'static str,
    /// Machine-readable reason in CamelCase.
    pub(crate) reason: Cow<'static, str>,
    /// Human-readable message.
    message: String,
    /// The message without counts, for the table.
    #[serde(skip)]
    brief: String,
    #[serde(skip)]
    needs_attention: bool,
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), CliError> {
    let (server, key) = arguments.named.open(&arguments.scope).await?;
    let snapshot = Snapshot::read_queue(&server, &key, arguments.max_priority).await?;
    let waiters = snapshot.waiters(&key);
    let items = queue(&snapshot, &waiters);
    let label = snapshot.aliased(&key).to_string();
    if snapshot.unread(&key) == Some(Unread::Denied) {
        return Err(CliError::Missing(format!(
            "permission denied reading {key}; ask a cluster administrator for the sluice-viewer role in namespace {}",
            key.namespace
        )));
    }
    // A missing limit is an error only if no request is waiting for it.
    if items.is_empty() && !snapshot.limits.contains_key(&key) && snapshot.family_of(&key).is_none()
    {
        return Err(missing::error(&server, &key).await);
    }

    let mut notes = snapshot.controllers.warnings([key.namespace.as_str()]);
    notes.extend_from_slice(&snapshot.visibility.notes);
    if let Some(limit) = snapshot.limits.get(&key) {
        notes.extend(named_slots::notes(limit));
    }

    if arguments.output.is_text() {
        if items.is_empty() {
            output::print_notes(&notes);
            return arguments
                .output
                .print_empty(empty_message(&snapshot, &key, &label));
        }

        output::print_notes(halted_note(&snapshot, &key, &label).as_slice());
        notes.extend(holds::lines(
            &holds::of_limit(&snapshot, &key),
            snapshot.now,
        ));
        output::print_notes(&notes);
    }

    let list = List {
        items: &items,
        notes: &notes,
    };
    let names = waiters
        .iter()
        .map(|waiter| rows::request_name(waiter.kind, &waiter.namespace, &waiter.name));
    // Messages below the table would be mistaken for rows.
    let width = if arguments.output.is_rows_only() {
        None
    } else {
        arguments.output.width()
    };
    arguments.output.print(&list, names, &server.namespace, || {
        let rows: Vec<_> = items.iter().zip(&waiters).collect();
        table(snapshot.now, &key, &rows, width)
    })
}

/// Returns the message for a queue in which no request is visible.
fn empty_message(snapshot: &Snapshot, key: &LimitKey, label: &str) -> String {
    let waiting = snapshot
        .limits
        .get(key)
        .map_or(0, |limit| rows::limit(limit).waiting);
    if waiting > 0 && snapshot.is_partly_read(key) {
        let requests = format::counted(waiting, "request");
        format!("{requests} waiting for {label}; you do not have permission to read the queue")
    } else {
        format!("no pods or claims are waiting for {label}")
    }
}

/// Returns a note if the limit or lock grants nothing even when slots are free.
fn halted_note(snapshot: &Snapshot, key: &LimitKey, label: &str) -> Option<String> {
    if snapshot.limits.get(key)?.quarantine.is_some() {
        return Some(format!("{label} is quarantined; nothing is being granted"));
    }
    let inactive = Inactive::in_snapshot(snapshot, key)?;
    (inactive.mode == Mode::Paused).then(|| inactive.message(label))
}

/// Returns one row per waiting request.
pub(crate) fn queue(snapshot: &Snapshot, waiters: &[Waiter]) -> Vec<QueueRow> {
    let mut reader = snapshot.status_reader();
    let rows = waiters.iter().map(|waiter| {
        let status = read_status(snapshot, &mut reader, &waiter.uid);
        row(
            snapshot,
            waiter,
            status.unwrap_or_else(RequestStatus::unevaluated),
        )
    });
    rows.collect()
}

fn row(snapshot: &Snapshot, waiter: &Waiter, status: RequestStatus) -> QueueRow {
    let (slots, mode) = waiter.amount.map(format::parts).unwrap_or_default();
    let request = snapshot.requests.get(&waiter.uid);

    QueueRow {
        position: waiter.position,
        kind: request::kind(waiter.kind),
        namespace: waiter.namespace.to_string(),
        name: waiter.name.to_string(),
        uid: waiter.uid.to_string(),
        key: format::short(waiter.limit.kind.word(), &waiter.limit.text()),
        holder: request.and_then(|request| request.holder.clone()),
        user: holds::user_and_end(request.map(|request| &**request), snapshot.now).0,
        owner: request.and_then(|request| request.owner.clone()),
        slots,
        mode,
        priority: waiter.priority,
        since: format::time(waiter.arrival),
        overtakable: Overtakable::in_queue(snapshot, waiter, status.reason),
        state: status.phase.as_str(),
        reason: status.reason_name,
        message: status.message,
        brief: status.brief,
        needs_attention: status.needs_attention,
    }
}

/// Renders the queue. If its table is wider than `width`, the messages move below it.
fn table(now: Micros, key: &LimitKey, rows: &[Row<'_>], width: Option<usize>) -> String {
    let complete = columns(now, key, rows).column("BLOCKED-BY", |(item, _)| {
        Cell::toned(blocked_by(item), tone(item))
    });
    match width {
        Some(width) if complete.width() > width => narrow_table(now, key, rows, width),
        Some(_) | None => complete.render(),
    }
}

/// Renders a table with only the reasons, then each distinct message once. Names remain whole, so
/// that they can be pasted.
fn narrow_table(now: Micros, key: &LimitKey, rows: &[Row<'_>], width: usize) -> String {
    let mut table = columns(now, key, rows).column("BLOCKED-BY", |(item, _)| {
        Cell::toned(item.reason.as_ref(), tone(item))
    });
    let mut omitted = Vec::new();
    if rows.iter().all(|(item, _)| item.priority == 0) {
        omitted.extend(table.shrink(width, &["PRIORITY"]));
    }
    omitted.extend(table.shrink(width, &EXPENDABLE_COLUMNS));

    let mut seen = BTreeSet::new();
    let mut messages: Vec<String> = rows.iter().map(|(item, _)| blocked_by(item)).collect();
    messages.retain(|message| seen.insert(message.clone()));
    if !omitted.is_empty() {
        messages.push(format!("Use -o wide to display {}", omitted.join(", ")));
    }

    let paragraphs: Vec<String> = messages
        .iter()
        .map(|message| wrap::paragraph(&printable(message), "", "  ", width))
        .collect();
    format!("{}\n{}\n", table.render(), paragraphs.join("\n"))
}

/// Returns all columns before BLOCKED-BY.
fn columns<'a, 'b>(now: Micros, key: &LimitKey, rows: &'a [Row<'b>]) -> Columns<'a, Row<'b>> {
    let has_other_namespaces = rows
        .iter()
        .any(|(item, _)| item.namespace != key.namespace.as_str());
    let has_other_keys = rows.iter().any(|(_, waiter)| waiter.limit != *key);
    let has_overtakable = rows
        .iter()
        .any(|(item, _)| item.overtakable != Overtakable::default());

    Columns::new(rows)
        .column("POSITION", |(item, _)| {
            item.position
                .map_or("-".to_owned(), |position| position.to_string())
        })
        .column_if(has_other_namespaces, "NAMESPACE", |(item, _)| {
            &item.namespace
        })
        .column("NAME", |(item, waiter)| {
            request::short(waiter.kind, &item.name)
        })
        .column_if(has_other_keys, "KEY", |(_, waiter)| waiter.limit.label())
        .column("WANTS", |(_, waiter)| {
            waiter.amount.map(format::amount).unwrap_or_default()
        })
        .column("PRIORITY", |(item, _)| item.priority.to_string())
        .column("WAITING", |(_, waiter)| format::age(now, waiter.arrival))
        .column_if(has_overtakable, "OVERTAKABLE", |(item, _)| {
            item.overtakable.cell(now).unwrap_or_default()
        })
        .optional_column("USER", |(item, _)| item.user.as_deref())
        .optional_column("HOLDER", |(item, _)| item.holder.as_deref())
}

fn blocked_by(item: &QueueRow) -> String {
    format!("{}: {}", item.reason, item.brief)
}

fn tone(item: &QueueRow) -> Tone {
    if item.needs_attention {
        Tone::Bad
    } else {
        Tone::Plain
    }
}

#[cfg(test)]
#[path = "queue_tests.rs"]
mod tests;

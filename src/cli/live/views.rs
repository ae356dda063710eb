//! Builds the live views from a snapshot: the overview, one limit, one request, or search results.
//! Order, reasons and messages come from the core.

use std::cmp::Reverse;

use serde::Serialize;

use super::change_commands::change_commands;
use super::history::Sample;
use super::limit_row::{LiveLimitRow, is_counted, is_worker, limit_row, stuck_rollout};
use super::live_snapshot::LiveSnapshot;
use super::problems::{ProblemRow, problems, watched_holders};
use super::request::{RequestDetail, request_detail};
use super::request_row::{self, ROWS_MAX, RequestRow};
use super::requested::Selection;
use super::route::Route;
use super::search::{Matches, search};
use crate::cli::command_line::{CommandLine, changes};
use crate::cli::output::format::{self, Time};
use crate::cli::query::model::{leases, request};
use crate::cli::query::read::questions::Usage;
use crate::cli::query::read::snapshot::{LimitLookup, Unread};
use crate::cli::query::report::mode::Inactive;
use crate::cli::query::report::named_slots::{self, PausedName};
use crate::cli::query::report::rows::{self, PausedWorker};
use crate::ledger::{HolderKind, LimitKey, LimitObject, Micros, Name};

/// The content of a view.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase", tag = "view")]
pub(crate) enum View {
    All(All),
    Limit(Box<Limit>),
    Why(Box<RequestDetail>),
    Found(Matches),
    /// The object does not exist, or no longer exists.
    Gone {
        message: String,
    },
}

/// An overview of all limits and locks, starting with those that have a queue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct All {
    /// The number of waiting requests, including those that are in no queue, for example because
    /// their limit does not exist.
    pub(crate) waiting: usize,
    /// The number of these that no row of `limits` counts: they are in no queue, their limit does not
    /// exist, or it is unknown which limit blocks them.
    pub(crate) unqueued: usize,
    /// The time at which the oldest of these requests started waiting. Absent unless all are listed.
    pub(crate) since: Option<Time>,
    pub(crate) trouble: Vec<ProblemRow>,
    pub(crate) limits: Vec<LiveLimitRow>,
    /// The number of limits and locks omitted because of [`ROWS_MAX`].
    pub(crate) more: usize,
    /// The number of idle locks on demand, which have no row.
    pub(crate) idle: usize,
    /// The command that creates a first limit. Only if there is none, and nothing is waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    create: Option<String>,
}

/// The view of one limit or lock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Limit {
    #[serde(flatten)]
    pub(crate) line: LiveLimitRow,
    /// The message of the `Ready` condition if the limit is not ready, or else about a mode other
    /// than `Active` or a stuck rollout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) message: Option<String>,
    /// Explains the figures that exceed the rows of holders and of waiting requests.
    pub(crate) remarks: Vec<String>,
    /// The slot names, such as `amber, birch` or `0..3`. Only for a named limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) slot_names: Option<String>,
    pub(crate) paused_names: Vec<PausedName>,
    pub(crate) paused_workers: Vec<PausedWorker>,
    /// The entries of `spec.namespaceShares`, such as `vision (weight 3)`.
    pub(crate) shares: Vec<String>,
    /// Notes about unused names and ineffective pauses.
    pub(crate) name_notes: Vec<String>,
    pub(crate) past: Vec<Sample>,
    /// Whether the limit is a family.
    pub(crate) per_worker: bool,
    /// The per-worker limits of a family, longest queue first.
    pub(crate) workers: Vec<LiveLimitRow>,
    /// The number of workers omitted because of [`ROWS_MAX`].
    pub(crate) more_workers: usize,
    pub(crate) holders: Vec<RequestRow>,
    /// The number of holders omitted because of [`ROWS_MAX`].
    pub(crate) more_holders: usize,
    pub(crate) queue: Vec<RequestRow>,
    /// The number of waiting requests omitted because of [`ROWS_MAX`].
    pub(crate) more_waiting: usize,
    /// Commands that modify the limit, as (description, command).
    pub(crate) changes: Vec<(String, String)>,
}

/// Builds the view for a route. If `namespace` is set, lists are restricted to that namespace.
pub(crate) fn view(snapshot: &LiveSnapshot, route: &Route, namespace: Option<&str>) -> View {
    match route {
        Route::All => View::All(all(snapshot, namespace)),
        Route::Search(text) => View::Found(search(snapshot, text, namespace)),
        Route::Limit(key) => match snapshot.cluster.limit(key) {
            LimitLookup::Read(object) => View::Limit(Box::new(limit(snapshot, object))),
            LimitLookup::Absent | LimitLookup::Unread(_) => {
                without_object(snapshot, key, namespace)
            }
        },
        Route::Request(kind, namespace, name) => match snapshot.request(*kind, namespace, name) {
            Some(request) => View::Why(Box::new(request_detail(snapshot, request))),
            None => View::Gone {
                message: without_request(snapshot, *kind, namespace, name),
            },
        },
    }
}

/// Returns the CLI commands that are equivalent to a view, unless they would fail.
pub(crate) fn commands(
    snapshot: &LiveSnapshot,
    route: &Route,
    namespace: Option<&str>,
) -> Vec<String> {
    let cluster = &snapshot.cluster;
    let commands = match route {
        Route::All => vec![match namespace {
            Some(namespace) => CommandLine::sluice("limits").namespace(namespace),
            None => CommandLine::sluice("limits -A"),
        }],
        Route::Search(_) => Vec::new(),
        Route::Limit(key) if cluster.unread(key) == Some(Unread::Denied) => Vec::new(),
        Route::Limit(key) => {
            let queue = CommandLine::sluice("queue").target(key);
            if cluster.usage(key) != Usage::Missing {
                vec![CommandLine::sluice("holders").target(key), queue]
            } else if cluster.waiters(key).is_empty() {
                Vec::new()
            } else {
                vec![queue]
            }
        }
        Route::Request(kind, namespace, name) => {
            let name = request::short(*kind, name.as_str());
            vec![CommandLine::sluice("why").arg(name).namespace(namespace)]
        }
    };
    commands.iter().map(ToString::to_string).collect()
}

/// Returns the message for a request that the snapshot lacks.
fn without_request(
    snapshot: &LiveSnapshot,
    kind: HolderKind,
    namespace: &Name,
    name: &Name,
) -> String {
    let subject = format!("{} {namespace}/{name}", kind.word());
    // The watch also drops a pod that finishes, so only a read shows that it is gone.
    let route = Route::Request(kind, namespace.clone(), name.clone());
    if kind == HolderKind::Pod && !snapshot.searched.contains(&route) {
        return format!("reading {subject}…");
    }
    format!("{subject} does not exist, or you do not have permission to read it")
}

fn all(snapshot: &LiveSnapshot, namespace: Option<&str>) -> All {
    let cluster = &snapshot.cluster;
    let selection = Selection::new(snapshot, namespace);
    let (idle, listed): (Vec<&LimitObject>, Vec<&LimitObject>) = cluster
        .limits
        .values()
        .filter(|limit| selection.contains(&limit.key) && !is_worker(snapshot, limit))
        .partition(|limit| rows::is_idle_on_demand(limit) && !snapshot.has_queue(limit));
    let mut limits: Vec<LiveLimitRow> = listed
        .iter()
        .map(|limit| &limit.key)
        .chain(&selection.unread)
        .map(|key| limit_row(snapshot, key, namespace))
        .collect();
    // Limits without a queue come last, sorted by name.
    limits.sort_by_cached_key(|row| {
        let name = (row.namespace.clone(), row.label.clone());
        (row.blocked == 0, row.since, name)
    });
    let unlisted: usize = limits.iter().map(|row| row.unlisted).sum();
    let more = limits.len().saturating_sub(ROWS_MAX);
    limits.truncate(ROWS_MAX);

    let mut arrivals: Vec<Micros> = snapshot
        .waits
        .unqueued
        .iter()
        .filter(|request| {
            namespace.is_none_or(|namespace| namespace == request.view.namespace.as_str())
        })
        .map(|request| request.view.arrival)
        .collect();
    let mut unqueued = arrivals.len();
    for (key, requests) in &snapshot.waits.by_limit {
        let counted = requests
            .iter()
            .filter(|request| is_counted(namespace, key, request));
        if cluster.usage(key) == Usage::Missing {
            unqueued = unqueued.saturating_add(counted.clone().count());
        }
        arrivals.extend(counted.map(|request| request.view.arrival));
    }

    // Requests that are waiting without any limit have a problem of their own.
    let is_unused = limits.is_empty() && idle.is_empty() && arrivals.is_empty();
    let mut trouble = problems(snapshot, &watched_holders(snapshot), namespace);
    trouble.truncate(ROWS_MAX);
    All {
        waiting: arrivals.len() + unlisted,
        unqueued,
        since: arrivals
            .into_iter()
            .min()
            .filter(|_| unlisted == 0)
            .map(Time),
        trouble,
        create: is_unused.then(|| changes::create_example(namespace).to_string()),
        limits,
        more,
        idle: idle.len(),
    }
}

/// Returns the view of a limit or lock that is missing or was not read, which has only the visible requests.
fn without_object(snapshot: &LiveSnapshot, key: &LimitKey, namespace: Option<&str>) -> View {
    let cluster = &snapshot.cluster;
    let (queue, more_waiting) = request_row::queue(snapshot, key);
    let label = key.to_string();
    let usage = cluster.usage(key);
    let mut message = match usage {
        Usage::Missing => format!("{label} does not exist"),
        Usage::Known { .. } => match Inactive::in_snapshot(cluster, key) {
            Some(inactive) => inactive.message(&label),
            None => format!("{label} is created when a request needs it"),
        },
        Usage::Unread(why) => why.describe(key),
    };
    let is_paused = cluster.pause_reason(key).is_some();
    if queue.is_empty() && !is_paused && !Selection::new(snapshot, namespace).unread.contains(key) {
        return View::Gone { message };
    }

    if usage == Usage::Unread(Unread::Denied) {
        message.push_str(&format!(
            "; to view its usage and holders, you need the sluice-viewer role in namespace {}",
            key.namespace
        ));
    }
    if let Usage::Unread(_) = usage
        && let Some(statement) = cluster.statement_about(key)
    {
        message = format!("{}; {message}", statement.message);
    }

    View::Limit(Box::new(Limit {
        line: limit_row(snapshot, key, None),
        message: (usage != Usage::Missing).then_some(message),
        remarks: Vec::new(),
        slot_names: None,
        paused_names: Vec::new(),
        paused_workers: Vec::new(),
        shares: Vec::new(),
        name_notes: Vec::new(),
        past: Vec::new(),
        per_worker: false,
        workers: Vec::new(),
        more_workers: 0,
        holders: Vec::new(),
        more_holders: 0,
        queue,
        more_waiting,
        changes: Vec::new(),
    }))
}

fn shares(limit: &LimitObject) -> Vec<String> {
    let Some(spec) = limit.spec.read() else {
        return Vec::new();
    };
    let described = spec.namespace_shares.iter().filter_map(|(name, share)| {
        let weight = share.weight.map(|weight| format!("weight {weight}"));
        let max = share.max.map(|max| format!("at most {max}"));
        let settings: Vec<String> = weight.into_iter().chain(max).collect();
        (!settings.is_empty()).then(|| format!("{name} ({})", settings.join(", ")))
    });
    described.collect()
}

fn limit(snapshot: &LiveSnapshot, object: &LimitObject) -> Limit {
    let cluster = &snapshot.cluster;
    let line = limit_row(snapshot, &object.key, None);
    let row = rows::limit(object);
    let (queue, more_waiting) = request_row::queue(snapshot, &object.key);
    let workers: Vec<&LimitObject> = cluster
        .workers(&object.key)
        .filter(|worker| is_worker(snapshot, worker))
        .collect();

    let mut holders = request_row::holders(snapshot, object);
    for worker in &workers {
        let mut worker_holders = request_row::holders(snapshot, worker);
        for holder in &mut worker_holders {
            holder.note.get_or_insert_with(|| worker.key.label());
        }
        holders.extend(worker_holders);
    }
    holders.truncate(ROWS_MAX);
    let leases = workers
        .iter()
        .copied()
        .chain([object])
        .flat_map(leases::entries);
    let more_holders = leases.count().saturating_sub(request_row::count(&holders));

    let mut lines: Vec<LiveLimitRow> = cluster
        .worker_keys(&object.key)
        .iter()
        .map(|worker| limit_row(snapshot, worker, None))
        .collect();
    let more_workers = lines.len().saturating_sub(ROWS_MAX);
    lines.sort_by_key(|line| (Reverse(line.blocked), line.since));
    lines.truncate(ROWS_MAX);

    let mut past = snapshot.history.get(&object.key);
    past.push(Sample {
        at: snapshot.cluster.now.0 / 1_000_000,
        in_use: line.in_use.unwrap_or_default(),
        slots: line.slots.unwrap_or(1),
        waiting: u64::try_from(line.blocked).unwrap_or(u64::MAX),
    });

    let inactive = Inactive::in_snapshot(&snapshot.cluster, &object.key);
    // The message suggests a command, which may resume a worker's whole family.
    let subject = match &inactive {
        Some(inactive) if inactive.key != object.key => {
            format!("the whole family {}", inactive.key.short())
        }
        _ if is_worker(snapshot, object) => "this worker".to_owned(),
        _ => format!("this {}", row.kind),
    };
    let message = match row.ready {
        Some(true) => inactive
            .map(|inactive| inactive.message(&subject))
            .or_else(|| Some(stuck_rollout(snapshot, &object.key)?.headline())),
        Some(false) | None => Some(row.message),
    };

    Limit {
        message,
        remarks: remarks(cluster.usage(&object.key), &line),
        slot_names: (!row.slot_names.is_empty()).then(|| named_slots::summary(&row.slot_names)),
        paused_names: row.paused_names,
        paused_workers: row.paused_workers,
        shares: shares(object),
        name_notes: named_slots::spec_notes(object),
        past,
        per_worker: row.per_worker,
        workers: lines,
        more_workers,
        holders,
        more_holders,
        queue,
        more_waiting,
        changes: change_commands(object),
        line,
    }
}

fn remarks(usage: Usage, row: &LiveLimitRow) -> Vec<String> {
    let mut remarks = Vec::new();
    if let Usage::Known { external, .. } = usage
        && external > 0
    {
        let slots = format::counted(external, "slot");
        remarks.push(format!("this includes {slots} in use outside Sluice"));
    }
    if row.unlisted > 0 {
        let requests = format::counted(row.unlisted, "waiting request");
        remarks.push(format!(
            "this includes {requests} that you do not have permission to list"
        ));
    }
    remarks
}

//! The problems that need user action, each with a suggested command.
//!
//! This one list is *Needs attention* in `sluice ui`, the red lines of `sluice top`, and the
//! warnings of `sluice check`.

use std::collections::BTreeMap;

use serde::Serialize;

use super::live_snapshot::LiveSnapshot;
use super::request_problems;
use super::request_row::{self, ROWS_MAX, RequestRow};
use crate::cli::command_line::{CommandLine, changes, with_cluster_flags};
use crate::cli::output::format::{self, Time};
use crate::cli::query::read::controller_health::{ControllerHealth, is_controller_absent};
use crate::cli::query::read::unhealthy::{self, DESCRIBED_MAX, Group, Unhealthy};
use crate::cli::query::report::explain::advice::beside_services;
use crate::cli::query::report::mode::Inactive;
use crate::cli::query::report::request_status::request_status;
use crate::cli::query::report::suggest;
use crate::ledger::{
    BlockedRequests, BlockingServices, Condition, LimitKey, LimitObject, Mode, Name, Reason,
    RequestView, Uid,
};

/// The subject of the problem that no controller is responding.
const ALL_REQUESTS: &str = "All waiting requests";

/// The category of a problem.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub(crate) enum ProblemKind {
    /// A paused limit, lock or slot name blocks requests.
    Pause,
    /// Requests cannot start, for example because their limit does not exist.
    Requests,
    /// A holder is stuck.
    Holder,
    /// Requests cannot fit beside the pods of long-running workloads.
    Services,
    /// An update or a scale-down is waiting for the slots of its own workload.
    Rollout,
    /// The holders exceed a limit that has a queue.
    Overcommitted,
    Quarantine,
    /// Admission policies or CRD fields are missing.
    Unguarded,
}

/// A problem that persists until a user acts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct ProblemRow {
    pub(crate) kind: ProblemKind,
    pub(crate) who: String,
    /// The first affected request, or the affected limit.
    pub(crate) first: RequestRow,
    pub(crate) reason: String,
    /// The description to display beside `who`.
    pub(crate) message: String,
    /// The cause in one clause, if the message does not start with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) headline: Option<String>,
    pub(crate) command: String,
    /// The problem as a sentence that names its subject.
    #[serde(skip)]
    pub(crate) summary: String,
    /// The fix as an imperative.
    #[serde(skip)]
    pub(crate) remedy: String,
}

/// Returns all problems: pauses, then requests with the longest wait first, holders and limits.
/// `unhealthy` are the holders that have a problem.
pub(crate) fn problems(
    snapshot: &LiveSnapshot,
    unhealthy: &[Unhealthy],
    namespace: Option<&str>,
) -> Vec<ProblemRow> {
    let is_selected = |other: &Name| namespace.is_none_or(|namespace| namespace == other.as_str());
    let mut problems = Vec::from_iter(unresponsive_controller(snapshot, namespace));
    problems.extend(pauses(snapshot, &is_selected));

    let blocked = request_problems::groups(&snapshot.cluster, &is_selected);
    let groups = blocked.iter().take(ROWS_MAX);
    problems.extend(groups.filter_map(|group| request_problem(snapshot, group)));

    let holders = unhealthy::groups(unhealthy)
        .into_iter()
        .filter(|group| unhealthy::concerns(namespace, &group.first.limit, &group.first.lease));
    problems.extend(holders.filter_map(|group| stuck_holders(snapshot, &group)));
    problems.extend(rollouts(snapshot, &is_selected));
    problems.extend(services(snapshot, &is_selected));

    let limits = snapshot
        .cluster
        .limits
        .values()
        .filter(|limit| is_selected(&limit.key.namespace));
    problems.extend(limits.clone().find_map(unguarded));
    // If requests are blocked by a quarantined limit, their row already suggests the fix.
    let is_reported = |key: &LimitKey| {
        blocked
            .iter()
            .any(|group| group.limit.as_ref() == Some(key))
    };
    let unreported = limits.filter(|object| !is_reported(&object.key));
    problems.extend(unreported.filter_map(|object| limit(snapshot, object)));
    problems
}

/// Returns the first groups of stuck holders of each limit, if they block a request or need proof.
pub(super) fn watched_holders(snapshot: &LiveSnapshot) -> Vec<Unhealthy> {
    let mut found = Vec::new();
    for object in snapshot.cluster.limits.values() {
        if !snapshot.has_queue(object) && !unhealthy::requires_proof(object) {
            continue;
        }

        let stuck = snapshot.stuck_holders(object);
        for group in unhealthy::groups(&stuck).into_iter().take(DESCRIBED_MAX) {
            found.push(group.first.clone());
            found.extend(group.others.into_iter().cloned());
        }
    }
    found
}

/// Returns a problem for each paused limit or lock that blocks requests, oldest pause first.
/// Workers are folded into their family.
fn pauses(snapshot: &LiveSnapshot, is_selected: &dyn Fn(&Name) -> bool) -> Vec<ProblemRow> {
    let cluster = &snapshot.cluster;
    let pause_of = |key: &LimitKey| {
        Inactive::in_snapshot(cluster, key).filter(|pause| pause.mode == Mode::Paused)
    };
    let mut blocked: BTreeMap<LimitKey, usize> = BTreeMap::new();
    for (view, key) in cluster.waiting_requests() {
        if let Some(pause) = key.as_ref().and_then(pause_of)
            && (is_selected(&view.namespace) || is_selected(&pause.key.namespace))
            && cluster.wait(&view.uid).is_computed()
        {
            *blocked.entry(pause.key).or_default() += 1;
        }
    }
    for key in cluster
        .limits
        .keys()
        .filter(|key| is_selected(&key.namespace))
    {
        // A paused family counts for its workers.
        if pause_of(key).is_some_and(|pause| pause.key == *key)
            && let unlisted @ 1.. = snapshot.unlisted(key)
        {
            *blocked.entry(key.clone()).or_default() += unlisted;
        }
    }

    let mut problems = Vec::new();
    for (key, count) in blocked {
        let Some(pause) = pause_of(&key) else {
            continue;
        };
        let requests = format::counted(count, "request");
        let predicate = format!("{}, and blocks {requests}", pause.state());
        problems.push(ProblemRow {
            kind: ProblemKind::Pause,
            headline: None,
            message: format!("{key} {predicate}"),
            summary: format!("{key} {predicate}"),
            who: key.to_string(),
            first: limit_link(&key, Time(pause.since.unwrap_or(cluster.now))),
            reason: Reason::LimitPaused.to_string(),
            remedy: run(&pause.command()),
            command: pause.command().to_string(),
        });
    }
    problems.sort_by_key(|problem| problem.first.since);
    problems
}

/// Returns a problem for each stuck update or scale-down whose pod is still waiting.
fn rollouts(snapshot: &LiveSnapshot, is_selected: &dyn Fn(&Name) -> bool) -> Vec<ProblemRow> {
    let problems = snapshot
        .stuck_rollouts()
        .filter(|(pod, ..)| is_selected(&pod.view.namespace))
        .map(|(pod, stuck, diagnosis)| {
            let first = request_row::found(snapshot, pod);
            let who = format!("pod {}/{}", first.namespace, first.name);
            ProblemRow {
                kind: ProblemKind::Rollout,
                headline: Some(stuck.headline()),
                reason: Reason::WaitingForSlots.to_string(),
                message: diagnosis.to_string(),
                command: why(&first).to_string(),
                summary: diagnosis.summary(),
                remedy: diagnosis.remedy(),
                who,
                first,
            }
        });
    problems.collect()
}

/// Returns a problem for each limit or lock of which long-running workloads leave too little for a
/// waiting request.
fn services(snapshot: &LiveSnapshot, is_selected: &dyn Fn(&Name) -> bool) -> Vec<ProblemRow> {
    let cluster = &snapshot.cluster;
    let mut reader = cluster.status_reader();
    let mut groups: BTreeMap<BlockingServices, Vec<&RequestView>> = BTreeMap::new();
    for (view, _) in cluster.waiting_requests() {
        if is_selected(&view.namespace)
            && let Some(workloads) = reader.blocking_services(&view.uid)
        {
            groups.entry(workloads).or_default().push(view);
        }
    }

    let problems = groups.into_iter().filter_map(|(workloads, views)| {
        let oldest = views.iter().min_by_key(|view| view.arrival)?;
        let first = request_row::found(snapshot, cluster.requests.get(&oldest.uid)?);
        let mut who = format!("{} {}/{}", first.kind, first.namespace, first.name);
        if views.len() > 1 {
            who.push_str(&format!(" and {} more", views.len().saturating_sub(1)));
        }

        let remedy = beside_services().remedy();
        Some(ProblemRow {
            kind: ProblemKind::Services,
            headline: None,
            reason: Reason::WaitingForSlots.to_string(),
            message: format!("{workloads}; {remedy}"),
            command: why(&first).to_string(),
            summary: format!("{who} must wait {}", workloads.until_released()),
            remedy,
            who,
            first,
        })
    });
    problems.collect()
}

/// Returns the problem of a limit that is quarantined, or that is overcommitted and has waiting
/// requests.
fn limit(snapshot: &LiveSnapshot, object: &LimitObject) -> Option<ProblemRow> {
    let key = &object.key;
    if let Some(quarantined) = condition(object, "Quarantined") {
        let command = match object.quarantine {
            Some(_) => changes::end_quarantine(key),
            None => CommandLine::sluice("get").target(key),
        };
        return Some(of_limit(
            ProblemKind::Quarantine,
            object,
            quarantined,
            command,
        ));
    }

    if !snapshot.waits.blocking.contains(key) && snapshot.unlisted(key) == 0 {
        return None;
    }
    let full = condition(object, "OverCommitted")?;
    let command = CommandLine::sluice("holders").target(key);
    Some(of_limit(ProblemKind::Overcommitted, object, full, command))
}

/// Returns the problem of holders that are stuck, if they block a request or need proof.
fn stuck_holders(snapshot: &LiveSnapshot, group: &Group<'_>) -> Option<ProblemRow> {
    let unhealthy = group.first;
    let stall = unhealthy.stall()?;
    let key = &unhealthy.limit;
    let limit = snapshot.cluster.limits.get(key)?;
    if !snapshot.has_queue(limit) && !unhealthy.needs_proof {
        return None;
    }

    let lease = &unhealthy.lease;
    let first = match snapshot.cluster.requests.get(&lease.uid) {
        Some(holder) => request_row::found(snapshot, holder),
        None => RequestRow {
            kind: lease.kind.word(),
            namespace: lease.namespace.to_string(),
            name: lease.name.to_string(),
            since: Time(lease.granted_at),
            ..RequestRow::default()
        },
    };

    let diagnosis = group.diagnosis();
    let command = unhealthy
        .remedy()?
        .command
        .unwrap_or_else(|| CommandLine::sluice("holders").target(key));
    Some(ProblemRow {
        kind: ProblemKind::Holder,
        headline: None,
        who: format!("{} {}/{}", first.kind, first.namespace, first.name),
        first,
        reason: stall.name().to_owned(),
        message: diagnosis.to_string(),
        command: command.to_string(),
        summary: diagnosis.summary(),
        remedy: diagnosis.remedy(),
    })
}

/// Returns the problem of missing admission policies. Every limit has this condition, so it is
/// reported only once.
fn unguarded(object: &LimitObject) -> Option<ProblemRow> {
    let missing = condition(object, "Unguarded")?;
    Some(ProblemRow {
        who: "All limits".to_owned(),
        ..of_limit(
            ProblemKind::Unguarded,
            object,
            missing,
            CommandLine::sluice("check"),
        )
    })
}

/// Returns the condition of type `kind`, if its status is true.
fn condition<'a>(limit: &'a LimitObject, kind: &str) -> Option<&'a Condition> {
    let conditions = &limit.status.read()?.conditions;
    conditions.get(kind).filter(|condition| condition.is_true)
}

fn of_limit(
    kind: ProblemKind,
    object: &LimitObject,
    condition: &Condition,
    command: CommandLine,
) -> ProblemRow {
    let key = &object.key;
    let message = with_cluster_flags(&condition.message);
    ProblemRow {
        kind,
        headline: None,
        who: key.to_string(),
        first: limit_link(key, Time(condition.since)),
        reason: condition.reason.to_string(),
        summary: format!("{key}: {message}"),
        message,
        remedy: run(&command),
        command: command.to_string(),
    }
}

/// Returns a row that links to a limit or lock.
fn limit_link(key: &LimitKey, since: Time) -> RequestRow {
    RequestRow {
        kind: key.kind.word(),
        namespace: key.namespace.to_string(),
        name: key.text(),
        since,
        ..RequestRow::default()
    }
}

fn run(command: &CommandLine) -> String {
    format!("run `{command}`")
}

fn why(request: &RequestRow) -> CommandLine {
    CommandLine::sluice("why")
        .arg(request.short())
        .namespace(&request.namespace)
}

fn request_problem(snapshot: &LiveSnapshot, group: &BlockedRequests) -> Option<ProblemRow> {
    let first = snapshot.cluster.requests.get(&group.first)?;
    let status = request_status(&snapshot.cluster, &group.first)?;
    if is_controller_absent(status.reason) {
        // This affects every request, so it is reported only once.
        return None;
    }

    let reason = status.reason;
    let row = request_row::found(snapshot, first);
    let who = match group.requests {
        1 => format!("{} {}/{}", row.kind, row.namespace, row.name),
        many => format!("{many} pods and claims in {}", group.namespace),
    };
    let command = suggest::command(reason, &group.first, &snapshot.cluster);
    let command = command.unwrap_or_else(|| why(&row));
    let kind = if matches!(reason, Reason::LimitPaused | Reason::NamesPaused) {
        ProblemKind::Pause
    } else {
        ProblemKind::Requests
    };

    // Its cause may be an ordinary wait.
    let predicate = match (reason, group.requests) {
        (Reason::SlotTimeout, 1) => "has waited past its timeout",
        (Reason::SlotTimeout, _) => "have waited past their timeouts",
        _ => "cannot start",
    };

    Some(ProblemRow {
        kind,
        headline: None,
        summary: format!("{who} {predicate}: {}", status.message),
        remedy: run(&command),
        who,
        command: command.to_string(),
        reason: status.reason_name.into_owned(),
        message: status.message,
        first: row,
    })
}

/// Returns a problem for all waiting requests if no controller is responding and the controllers'
/// health is unknown.
///
/// A known outage is displayed as a warning above every view instead ([`LiveSnapshot::warnings`]).
fn unresponsive_controller(live: &LiveSnapshot, namespace: Option<&str>) -> Option<ProblemRow> {
    let cluster = &live.cluster;
    let waiting = cluster.requests.values().filter(|request| {
        let request_namespace = request.view.namespace.as_str();
        !request.view.is_gate_open()
            && namespace.is_none_or(|namespace| namespace == request_namespace)
            && cluster.controllers.health_of(request_namespace) == ControllerHealth::Unknown
    });

    // Only a limit that was read, and that should count the request, is evidence.
    let is_evidence = |uid: &Uid| {
        let wait = cluster.wait(uid);
        wait.is_computed() && !wait.reason.needs_attention()
    };
    let first = waiting
        .filter(|request| is_evidence(&request.view.uid))
        .min_by_key(|request| request.view.arrival)?;
    let status = request_status(cluster, &first.view.uid)?;
    (status.reason == Reason::NoController).then(|| ProblemRow {
        kind: ProblemKind::Requests,
        headline: None,
        summary: "no controller is responding to the waiting requests".to_owned(),
        remedy: "check the controller's pods and log".to_owned(),
        who: ALL_REQUESTS.to_owned(),
        command: CommandLine::sluice("check").to_string(),
        first: request_row::found(live, first),
        reason: status.reason_name.into_owned(),
        message: status.message,
    })
}

//! Problems that need user action, each with a suggested command: blocked requests, stuck holders,
//! quarantined or overcommitted limits, and missing admission policies.

use std::collections::BTreeMap;

use serde::Serialize;

use super::live_snapshot::LiveSnapshot;
use super::request_row::{self, ROWS_MAX, RequestRow};
use crate::cli::args::target::qualified_args;
use crate::cli::output::format::Time;
use crate::cli::query::controller_health::{ControllerHealth, is_controller_absent};
use crate::cli::query::events::REJECTION_REASONS;
use crate::cli::query::request_status::request_status;
use crate::cli::query::unhealthy::Unhealthy;
use crate::cli::query::{health, rows, suggest};
use crate::ledger::{BlockedRequests, Condition, LimitKey, LimitObject, Name, Reason};

/// The subject of the problem that no controller is responding.
const ALL_REQUESTS: &str = "All waiting requests";

/// A problem that persists until a user acts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(in crate::cli) struct ProblemRow {
    pub(in crate::cli) who: String,
    /// The first affected request, or the affected limit.
    pub(in crate::cli) first: RequestRow,
    pub(in crate::cli) reason: String,
    pub(in crate::cli) message: String,
    pub(in crate::cli) command: String,
}

/// Returns all problems. Requests come before limits, longest wait first.
pub(super) fn problems(snapshot: &LiveSnapshot, namespace: Option<&str>) -> Vec<ProblemRow> {
    let mut stuck = snapshot.cluster.ledger.troubles();
    stuck.extend(rejected(snapshot));
    stuck.retain(|it| namespace.is_none_or(|of| of == it.namespace.as_str()));
    stuck.sort_by_key(|it| it.since);
    let global = unresponsive_controller(snapshot, namespace).into_iter();
    let groups = stuck
        .iter()
        .take(ROWS_MAX)
        .filter_map(|it| request_problem(snapshot, it));
    let limits = snapshot.cluster.limits.values();
    let limits = limits.filter(|it| namespace.is_none_or(|of| of == it.key.namespace.as_str()));
    // If requests are blocked by a quarantined limit, their row already suggests the fix.
    let is_reported = |key: &LimitKey| stuck.iter().any(|it| it.limit.as_ref() == Some(key));
    let quarantined = limits.clone().filter(|it| !is_reported(&it.key));
    let quarantined = quarantined.filter_map(|it| limit(snapshot, it));
    let holders = limits.clone().filter_map(|it| stuck_holder(snapshot, it));
    let unguarded = limits.filter_map(unguarded).take(1);
    let all = global.chain(groups).chain(holders);
    let all = all.chain(unguarded).chain(quarantined);
    all.take(ROWS_MAX).collect()
}

/// Groups the requests whose updates the API server rejects, based on their latest events. The
/// ledger cannot detect these.
fn rejected(snapshot: &LiveSnapshot) -> impl Iterator<Item = BlockedRequests> {
    let mut groups: BTreeMap<(&Name, Reason), BlockedRequests> = BTreeMap::new();
    let requests = snapshot.cluster.requests.values().map(|it| &it.view);
    for view in requests.filter(|it| !it.is_gate_open()) {
        let reported = snapshot.cluster.reported_status(&view.uid);
        let reason = reported.map(|it| Reason::parse(&it.0));
        let Some(reason) = reason.filter(|it| REJECTION_REASONS.contains(it)) else {
            continue;
        };
        let group = groups.entry((&view.namespace, reason));
        let group = group.or_insert_with(|| BlockedRequests::of(view, reason.as_str(), None));
        group.add(view);
    }
    groups.into_values()
}

/// Returns the problem of a limit that is quarantined, or that is overcommitted and has waiting
/// requests.
fn limit(snapshot: &LiveSnapshot, object: &LimitObject) -> Option<ProblemRow> {
    let key = &object.key;
    if let Some(quarantined) = condition(object, "Quarantined") {
        let command = match object.set_aside {
            Some(_) => format!("sluice quarantine {} --end", qualified_args(key)),
            None => format!("sluice get {}", qualified_args(key)),
        };
        return Some(of_limit(object, quarantined, command));
    }
    let full = condition(object, "OverCommitted").filter(|_| snapshot.waits.contains_key(key))?;
    let command = format!("sluice holders {}", qualified_args(key));
    Some(of_limit(object, full, command))
}

/// Returns the problem of the first stuck holder of a limit that has waiting requests.
fn stuck_holder(snapshot: &LiveSnapshot, object: &LimitObject) -> Option<ProblemRow> {
    snapshot.waits.get(&object.key)?;
    let cluster = &snapshot.cluster;
    rows::entries(object).find_map(|(lease, _)| {
        let holder = cluster.requests.get(&lease.uid);
        let mut inspected = snapshot.stuck.iter();
        let inspected = inspected.find(|it| it.limit == object.key && it.lease.uid == lease.uid);
        let unhealthy = inspected.cloned().or_else(|| {
            let problem = health::diagnose(Some(holder?), None, lease.granted_at, cluster.now)?;
            Some(Unhealthy::new(object, lease, problem))
        })?;
        let stall = unhealthy.stall()?;
        let first = match holder {
            Some(holder) => request_row::found(snapshot, holder),
            None => RequestRow {
                kind: lease.kind.word(),
                namespace: lease.namespace.to_string(),
                name: lease.name.to_string(),
                since: Time(lease.granted_at),
                ..RequestRow::default()
            },
        };
        Some(ProblemRow {
            who: format!("{} {}/{}", first.kind, first.namespace, first.name),
            first,
            reason: stall.name().to_owned(),
            message: unhealthy.message(),
            command: stall
                .steps(&object.key, lease, &unhealthy.problem.location)
                .1,
        })
    })
}

/// Returns the problem of missing admission policies. Every limit has this condition, so it is
/// reported only once.
fn unguarded(object: &LimitObject) -> Option<ProblemRow> {
    let missing = condition(object, "Unguarded")?;
    Some(ProblemRow {
        who: "All limits".to_owned(),
        ..of_limit(object, missing, "sluice check".to_owned())
    })
}

/// Returns the condition of type `kind`, if its status is true.
fn condition<'a>(limit: &'a LimitObject, kind: &str) -> Option<&'a Condition> {
    let conditions = &limit.status.read()?.conditions;
    conditions.get(kind).filter(|it| it.holds)
}

fn of_limit(object: &LimitObject, condition: &Condition, command: String) -> ProblemRow {
    let key = &object.key;
    ProblemRow {
        who: key.to_string(),
        first: RequestRow {
            kind: key.kind.word(),
            namespace: key.namespace.to_string(),
            name: key.text(),
            since: Time(condition.since),
            ..RequestRow::default()
        },
        reason: condition.reason.to_string(),
        message: condition.message.to_string(),
        command,
    }
}

fn request_problem(snapshot: &LiveSnapshot, group: &BlockedRequests) -> Option<ProblemRow> {
    let first = snapshot.cluster.requests.get(&group.first)?;
    let status = request_status(&snapshot.cluster, &group.first)?;
    if is_controller_absent(status.reason()) {
        // This affects every request, so it is reported only once.
        return None;
    }
    let row = request_row::found(snapshot, first);
    let who = match group.requests {
        1 => format!("{} {}/{}", row.kind, row.namespace, row.name),
        many => format!("{many} pods and claims in {}", group.namespace),
    };
    let suggestion = suggest::command(status.reason(), &group.first, &snapshot.cluster);
    let fallback = || format!("sluice why {} -n {}", row.short(), row.namespace);
    Some(ProblemRow {
        who,
        command: suggestion.unwrap_or_else(fallback),
        reason: status.reason.into_owned(),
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
    let waiting = cluster.requests.values().filter(|read| {
        let of = read.view.namespace.as_str();
        !read.view.is_gate_open()
            && namespace.is_none_or(|it| it == of)
            && cluster.controllers.health_of(of) == ControllerHealth::Unknown
    });
    let first = waiting.min_by_key(|it| it.view.arrival)?;
    let status = request_status(cluster, &first.view.uid)?;
    (status.reason() == Reason::NoController).then(|| ProblemRow {
        who: ALL_REQUESTS.to_owned(),
        command: "sluice check".to_owned(),
        first: request_row::found(live, first),
        reason: status.reason.into_owned(),
        message: status.message,
    })
}

//! Problems that need user action, each with a suggested command: blocked requests, quarantined or
//! overcommitted limits, and missing admission policies.

use std::collections::BTreeMap;

use serde::Serialize;

use super::picture::Picture;
use super::request_row::{self, ROWS_MAX, RequestRow};
use crate::cli::look::controllers::{Pulse, is_idle};
use crate::cli::look::events::REFUSALS;
use crate::cli::look::remedy;
use crate::cli::look::target::anywhere;
use crate::cli::look::told::told;
use crate::cli::look::words::Time;
use crate::ledger::{Condition, LimitKey, LimitObject, Name, Reason, Trouble};

/// The subject of the problem that no controller is responding.
const EVERYTHING: &str = "All waiting requests";

/// A problem that persists until a user acts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(in crate::cli) struct TroubleRow {
    pub(in crate::cli) who: String,
    /// The first affected request, or the affected limit.
    pub(in crate::cli) first: RequestRow,
    pub(in crate::cli) reason: String,
    pub(in crate::cli) message: String,
    pub(in crate::cli) command: String,
}

/// Returns all problems. Requests come before limits, longest wait first.
pub(super) fn troubles(picture: &Picture, namespace: Option<&str>) -> Vec<TroubleRow> {
    let mut stuck = picture.snapshot.ledger.troubles();
    stuck.extend(refused(picture));
    stuck.retain(|it| namespace.is_none_or(|of| of == it.namespace.as_str()));
    stuck.sort_by_key(|it| it.since);
    let of_all = unanswered(picture, namespace).into_iter();
    let groups = stuck
        .iter()
        .take(ROWS_MAX)
        .filter_map(|it| trouble(picture, it));
    let limits = picture.snapshot.limits.values();
    let limits = limits.filter(|it| namespace.is_none_or(|of| of == it.key.namespace.as_str()));
    // If requests are blocked by a quarantined limit, their row already suggests the fix.
    let is_told = |key: &LimitKey| stuck.iter().any(|it| it.limit.as_ref() == Some(key));
    let frozen = limits.clone().filter(|it| !is_told(&it.key));
    let frozen = frozen.filter_map(|it| limit(picture, it));
    let unguarded = limits.filter_map(unguarded).take(1);
    let all = of_all.chain(groups).chain(unguarded).chain(frozen);
    all.take(ROWS_MAX).collect()
}

/// Groups the requests whose updates the API server rejects, based on their latest events. The
/// ledger cannot detect these.
fn refused(picture: &Picture) -> impl Iterator<Item = Trouble> {
    let mut groups: BTreeMap<(&Name, Reason), Trouble> = BTreeMap::new();
    let requests = picture.snapshot.requests.values().map(|it| &it.view);
    for view in requests.filter(|it| !it.is_gate_open()) {
        let said = picture.snapshot.said(&view.uid);
        let reason = said.map(|it| Reason::parse(&it.0));
        let Some(reason) = reason.filter(|it| REFUSALS.contains(it)) else {
            continue;
        };
        let group = groups.entry((&view.namespace, reason));
        let group = group.or_insert_with(|| Trouble::of(view, reason.as_str(), None));
        group.add(view);
    }
    groups.into_values()
}

/// Returns the problem of a limit that is quarantined, or that is overcommitted and has waiting
/// requests.
fn limit(picture: &Picture, object: &LimitObject) -> Option<TroubleRow> {
    let key = &object.key;
    if let Some(frozen) = condition(object, "Quarantined") {
        let command = match object.set_aside {
            Some(_) => format!("sluice quarantine {} --end", anywhere(key)),
            None => format!("sluice get {}", anywhere(key)),
        };
        return Some(of_limit(object, frozen, command));
    }
    let full = condition(object, "OverCommitted").filter(|_| picture.waits.contains_key(key))?;
    let command = format!("sluice holders {}", anywhere(key));
    Some(of_limit(object, full, command))
}

/// Returns the problem of missing admission policies. Every limit has this condition, so it is
/// reported only once.
fn unguarded(object: &LimitObject) -> Option<TroubleRow> {
    let missing = condition(object, "Unguarded")?;
    Some(TroubleRow {
        who: "All limits".to_owned(),
        ..of_limit(object, missing, "sluice check".to_owned())
    })
}

/// Returns the condition of type `kind`, if its status is true.
fn condition<'a>(limit: &'a LimitObject, kind: &str) -> Option<&'a Condition> {
    let conditions = &limit.status.read()?.conditions;
    conditions.get(kind).filter(|it| it.holds)
}

fn of_limit(object: &LimitObject, condition: &Condition, command: String) -> TroubleRow {
    let key = &object.key;
    TroubleRow {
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

fn trouble(picture: &Picture, group: &Trouble) -> Option<TroubleRow> {
    let first = picture.snapshot.requests.get(&group.first)?;
    let told = told(&picture.snapshot, &group.first)?;
    if is_idle(told.reason()) {
        // This affects every request, so it is reported only once.
        return None;
    }
    let person = request_row::found(picture, first);
    let who = match group.requests {
        1 => format!("{} {}/{}", person.kind, person.namespace, person.name),
        many => format!("{many} pods and claims in {}", group.namespace),
    };
    let helps = remedy::command(told.reason(), &group.first, &picture.snapshot);
    let explains = || format!("sluice why {} -n {}", person.short(), person.namespace);
    Some(TroubleRow {
        who,
        command: helps.unwrap_or_else(explains),
        reason: told.reason.into_owned(),
        message: told.message,
        first: person,
    })
}

/// Returns a problem for all waiting requests if no controller is responding and the controllers'
/// health is unknown.
///
/// A known outage is displayed as a warning above every view instead ([`LiveSnapshot::warnings`]).
fn unanswered(picture: &Picture, namespace: Option<&str>) -> Option<TroubleRow> {
    let snapshot = &picture.snapshot;
    let waiting = snapshot.requests.values().filter(|read| {
        let of = read.view.namespace.as_str();
        !read.view.is_gate_open()
            && namespace.is_none_or(|it| it == of)
            && snapshot.controllers.of(of) == Pulse::Unknown
    });
    let first = waiting.min_by_key(|it| it.view.arrival)?;
    let told = told(snapshot, &first.view.uid)?;
    (told.reason() == Reason::NoController).then(|| TroubleRow {
        who: EVERYTHING.to_owned(),
        command: "sluice check".to_owned(),
        first: request_row::found(picture, first),
        reason: told.reason.into_owned(),
        message: told.message,
    })
}

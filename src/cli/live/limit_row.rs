//! Table rows for limits and locks in the live views: usage, blocked requests and state.

use serde::Serialize;

use super::live_snapshot::LiveSnapshot;
use crate::cli::output::format::{self, Time};
use crate::cli::output::table::Tone;
use crate::cli::query::model::request::{RequestInfo, Statement};
use crate::cli::query::read::questions::Usage;
use crate::cli::query::read::snapshot::Unread;
use crate::cli::query::report::explain::StuckRollout;
use crate::cli::query::report::rows::{self, LimitRow};
use crate::ledger::{LimitKey, LimitKind, LimitObject, Reason};

/// The row of one limit or lock. A family's numbers are the sums over its workers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LiveLimitRow {
    /// `limit` or `lock`.
    pub(crate) kind: &'static str,
    pub(crate) namespace: String,
    pub(crate) key: String,
    /// The key with the name of a hashed lock or worker, which is a user's text.
    pub(crate) label: String,
    /// Whether the limit or lock does not exist.
    pub(crate) missing: bool,
    /// The total slots, summed over all workers for a family. Absent for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) slots: Option<u64>,
    /// Includes external usage. Absent if the limit or lock is missing or was not read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) in_use: Option<u64>,
    /// The refill rate, such as `100/60s`. Only for a rate limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rate: Option<String>,
    /// The number of requests that this limit or lock blocks, and that the view's total includes.
    pub(crate) blocked: usize,
    /// How many of these only its status reports, because the user cannot list them.
    pub(crate) unlisted: usize,
    /// The number of further requests that it blocks, in namespaces that the view omits.
    pub(crate) elsewhere: usize,
    /// The arrival of the oldest request in `blocked`. Absent unless all are listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) since: Option<Time>,
    pub(crate) disabled: bool,
    /// A short description of any unusual state. Empty if there is none.
    pub(crate) state: String,
    /// The reason for the pause, which is a user's text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pause_reason: Option<String>,
    /// The time of the event from which `state` is taken, if the limit or lock was not read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reported: Option<Time>,
    /// `bad`, `notable`, `faint` or empty.
    pub(crate) tone: &'static str,
}

/// Returns whether a limit is a worker's. A limit that only has a worker's name is not.
pub(super) fn is_worker(snapshot: &LiveSnapshot, limit: &LimitObject) -> bool {
    limit.owner.is_some() && snapshot.cluster.family_of(&limit.key).is_some()
}

/// Returns whether the views of `namespace` count a request that `key` blocks.
pub(super) fn is_counted(namespace: Option<&str>, key: &LimitKey, request: &RequestInfo) -> bool {
    namespace.is_none_or(|namespace| {
        namespace == key.namespace.as_str() || namespace == request.view.namespace.as_str()
    })
}

/// Returns the row of one limit or lock in the views of `namespace`. A family's row includes its workers.
pub(super) fn limit_row(
    snapshot: &LiveSnapshot,
    key: &LimitKey,
    namespace: Option<&str>,
) -> LiveLimitRow {
    let cluster = &snapshot.cluster;
    let usage = cluster.usage(key);
    let (in_use, slots) = match usage {
        Usage::Known {
            in_use,
            external,
            slots,
        } => (Some(in_use.saturating_add(external)), slots),
        Usage::Missing | Usage::Unread(_) => (None, None),
    };

    let health = cluster.controllers.health_of(key.namespace.as_str());
    let row = cluster
        .limits
        .get(key)
        .map(|limit| rows::limit(limit).with_health(&health));
    let workers: Vec<&LimitObject> = if row.as_ref().is_some_and(|row| row.per_worker) {
        cluster.workers(key).collect()
    } else {
        Vec::new()
    };
    let statement = cluster
        .unread(key)
        .and_then(|_| cluster.statement_about(key));
    let pause_reason = cluster.pause_reason(key);
    let state = match (&row, usage, &statement) {
        (Some(row), ..) => own_state(row, &workers),
        (None, Usage::Missing, _) => ("Does not exist".to_owned(), Tone::Bad),
        (None, _, Some(statement)) => reported_state(key, statement),
        (None, Usage::Unread(Unread::Denied), None) => ("Not readable".to_owned(), Tone::Faint),
        (None, Usage::Unread(Unread::NotRead), None) => ("Not read".to_owned(), Tone::Faint),
        (None, Usage::Known { .. }, None) if pause_reason.is_some() => {
            ("Paused".to_owned(), Tone::Notable)
        }
        (None, Usage::Known { .. }, None) => (String::new(), Tone::Plain),
    };
    let (state, tone) = match state {
        (_, Tone::Plain) => obstruction(snapshot, key, &workers).unwrap_or(state),
        _ => state,
    };

    let (listed, omitted): (Vec<_>, Vec<_>) = snapshot
        .waiting_for(key)
        .into_iter()
        .partition(|request| is_counted(namespace, key, request));
    let total = listed.len() + omitted.len() + snapshot.unlisted(key);
    let is_own = namespace.is_none_or(|namespace| namespace == key.namespace.as_str());
    let blocked = if is_own { total } else { listed.len() };
    let since = listed
        .iter()
        .map(|request| Time(request.view.arrival))
        .min();
    LiveLimitRow {
        kind: key.kind.word(),
        namespace: key.namespace.to_string(),
        key: key.text(),
        label: cluster.aliased(key).label(),
        missing: usage == Usage::Missing,
        slots,
        in_use,
        blocked,
        unlisted: blocked - listed.len(),
        elsewhere: total - blocked,
        since: since.filter(|_| blocked == listed.len()),
        disabled: row.as_ref().is_some_and(|row| row.mode == Some("Disabled")),
        rate: row.and_then(|row| row.rate),
        state,
        pause_reason: pause_reason
            .filter(|reason| !reason.is_empty())
            .map(str::to_owned),
        reported: statement.and_then(|statement| statement.time.map(Time)),
        tone: match tone {
            Tone::Bad => "bad",
            Tone::Notable => "notable",
            Tone::Faint => "faint",
            Tone::Good | Tone::Plain => "",
        },
    }
}

/// Returns the state of a limit or lock that was read.
fn own_state(row: &LimitRow, workers: &[&LimitObject]) -> (String, Tone) {
    let (state, tone) = row.state();
    if !row.per_worker || !state.is_empty() {
        return (state, tone);
    }
    let workers: Vec<LimitRow> = workers.iter().copied().map(rows::limit).collect();
    (family_state(&workers), tone)
}

/// Returns the state that the controller's statement implies for a limit or lock that was not read.
fn reported_state(key: &LimitKey, statement: &Statement) -> (String, Tone) {
    let is_about_worker = statement
        .limit
        .as_ref()
        .and_then(LimitKey::parent)
        .is_some_and(|(family, _)| family == *key);
    let (state, tone) = match statement.reason {
        Reason::WaitingForSlots if key.kind == LimitKind::Lock => ("Held", Tone::Plain),

        Reason::WaitingForSlots if is_about_worker => ("Worker full", Tone::Plain),
        Reason::WaitingForSlots => ("Full", Tone::Plain),
        Reason::SlotsReserved => ("Reserved", Tone::Plain),

        Reason::LimitPaused if is_about_worker => ("Worker paused", Tone::Notable),
        Reason::LimitPaused => ("Paused", Tone::Notable),
        reason if reason.needs_attention() => (&*statement.reason_name, Tone::Bad),
        _ => (&*statement.reason_name, Tone::Plain),
    };
    (state.to_owned(), tone)
}

/// Returns the state of a limit or lock that has a stuck rollout or a stuck holder.
fn obstruction(
    snapshot: &LiveSnapshot,
    key: &LimitKey,
    workers: &[&LimitObject],
) -> Option<(String, Tone)> {
    if let Some(stuck) = stuck_rollout(snapshot, key) {
        return Some((format!("Rollout {}", stuck.state()), Tone::Bad));
    }

    let stuck = workers
        .iter()
        .copied()
        .chain(snapshot.cluster.limits.get(key))
        .find(|limit| !snapshot.stuck_holders(limit).is_empty())?;
    let tone = if snapshot.has_queue(stuck) {
        Tone::Bad
    } else {
        Tone::Notable
    };
    Some(("Holder stuck".to_owned(), tone))
}

/// Returns a rollout that cannot get enough of a limit, or of one of its workers.
pub(super) fn stuck_rollout<'a>(
    snapshot: &'a LiveSnapshot,
    key: &LimitKey,
) -> Option<&'a StuckRollout> {
    let is_affected = |limit: &LimitKey| {
        let cluster = &snapshot.cluster;
        let may_be_worker = cluster.family_of(limit).is_some() || cluster.unread(limit).is_some();
        let is_below = limit.parent().is_some_and(|(parent, _)| parent == *key);
        limit == key || (may_be_worker && is_below)
    };
    snapshot
        .stuck_rollouts()
        .map(|(_, stuck, _)| stuck)
        .find(|stuck| stuck.limits.iter().any(is_affected))
}

/// Counts a family's workers, and those without a free slot. The sum of their slots would hide why
/// requests are waiting.
fn family_state(workers: &[LimitRow]) -> String {
    let all = format::counted(workers.len(), "worker");
    let exhausted = workers.iter().filter(|worker| worker.shortage().is_some());
    let (drained, full): (Vec<_>, Vec<_>) = exhausted.partition(|worker| worker.slots == Some(0));

    match (full.len(), drained.len()) {
        (0, 0) => all,
        (full, 0) => format!("{full} of {all} full"),
        (0, drained) => format!("{drained} of {all} drained"),
        (full, drained) => format!("{full} of {all} full, {drained} drained"),
    }
}

//! Table rows for limits and locks in the live views: usage, blocked requests and state.

use std::collections::BTreeMap;

use serde::Serialize;

use super::live_snapshot::LiveSnapshot;
use super::rates::unavailable;
use super::requested::UnreadLimit;
use crate::api::worker;
use crate::cli::output::format::{self, Time};
use crate::cli::output::table::{Tone, printable};
use crate::cli::query::read::snapshot::Unread;
use crate::cli::query::report::explain::StuckRollout;
use crate::cli::query::report::rows::{self, LimitRow};
use crate::ledger::{LimitKey, LimitObject};

/// The row of one limit or lock. A family's numbers are the sums over its workers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LiveLimitRow {
    /// `limit` or `lock`.
    pub(crate) kind: &'static str,
    pub(crate) namespace: String,
    pub(crate) key: String,
    /// The name of a hashed lock, escaped for display.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lock_name: Option<String>,
    /// The key with the original name of its worker, if that differs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) worker_key: Option<String>,
    /// The total slots, summed over all workers for a family. Absent for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) slots: Option<u64>,
    /// Absent if the limit or lock was not read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) in_use: Option<u64>,
    /// The refill rate, such as `100/60s`. Only for a rate limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rate: Option<String>,
    /// The number of requests blocked by this limit or lock.
    pub(crate) blocked: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) since: Option<Time>,
    pub(crate) disabled: bool,
    /// A short description of any unusual state. Empty if there is none.
    pub(crate) state: String,
    /// `bad`, `notable`, `faint` or empty.
    pub(crate) tone: &'static str,
}

impl LiveLimitRow {
    /// Returns the name of a hashed lock or worker, or else the key.
    pub(crate) fn displayed_key(&self) -> &str {
        self.lock_name
            .as_ref()
            .or(self.worker_key.as_ref())
            .unwrap_or(&self.key)
    }
}

/// Per-worker limits, grouped by family.
pub(super) type Workers<'a> = BTreeMap<LimitKey, Vec<&'a LimitObject>>;

pub(super) fn workers(snapshot: &LiveSnapshot) -> Workers<'_> {
    let mut workers = Workers::new();
    for limit in snapshot.cluster.limits.values() {
        if let Some(family) = family_of(snapshot, limit) {
            workers.entry(family.key.clone()).or_default().push(limit);
        }
    }
    workers
}

/// Returns the family of a worker's limit. A limit that only has a worker's name has none.
fn family_of<'a>(snapshot: &'a LiveSnapshot, limit: &LimitObject) -> Option<&'a LimitObject> {
    limit.owner.as_ref()?;
    snapshot.cluster.family_of(&limit.key)
}

/// Returns the rows of the limits and locks that match `filter`. Workers are folded into their
/// family's row.
pub(super) fn limit_rows(
    snapshot: &LiveSnapshot,
    filter: impl Fn(&LimitKey) -> bool,
) -> Vec<LiveLimitRow> {
    let workers = workers(snapshot);
    let visible = snapshot
        .cluster
        .limits
        .values()
        .filter(|limit| filter(&limit.key) && family_of(snapshot, limit).is_none());
    visible
        .map(|limit| limit_row(snapshot, limit, &workers))
        .collect()
}

/// Returns the row of one limit or lock. A family's row includes its workers.
pub(super) fn limit_row(
    snapshot: &LiveSnapshot,
    object: &LimitObject,
    workers: &Workers<'_>,
) -> LiveLimitRow {
    let workers = workers
        .get(&object.key)
        .map(Vec::as_slice)
        .unwrap_or_default();
    let health = snapshot
        .cluster
        .controllers
        .health_of(object.key.namespace.as_str());
    let row = rows::limit(object).with_health(&health);

    let (mut state, mut tone) = row.state();
    let mut slots = row.slots;
    let mut in_use = unavailable(object);
    if row.per_worker {
        let worker_rows: Vec<_> = workers.iter().map(|worker| rows::limit(worker)).collect();
        slots = Some(worker_rows.iter().filter_map(|worker| worker.slots).sum());
        in_use = workers.iter().map(|worker| unavailable(worker)).sum();
        if state.is_empty() {
            state = family_state(&worker_rows);
        }
    }

    if tone == Tone::Plain
        && let Some(stuck) = stuck_rollout(snapshot, &object.key)
    {
        state = format!("Rollout {}", stuck.state());
        tone = Tone::Bad;
    }

    let mut limits = workers.iter().copied().chain([object]);
    if tone == Tone::Plain
        && let Some(stuck) = limits.find(|limit| !snapshot.stuck_holders(limit).is_empty())
    {
        state = "Holder stuck".to_owned();
        tone = if snapshot.has_queue(stuck) {
            Tone::Bad
        } else {
            Tone::Notable
        };
    }

    let keys = workers
        .iter()
        .map(|worker| &worker.key)
        .chain([&object.key]);
    let waits: Vec<_> = keys.filter_map(|key| snapshot.waits.get(key)).collect();
    LiveLimitRow {
        kind: row.kind,
        namespace: row.namespace,
        worker_key: Some(worker::with_names(&row.key)).filter(|key| *key != row.key),
        key: row.key,
        lock_name: snapshot
            .cluster
            .lock_names
            .get(&object.key)
            .map(|name| printable(&name)),
        slots,
        in_use: Some(in_use),
        rate: row.rate,
        blocked: waits.iter().map(|wait| wait.requests).sum(),
        since: waits.iter().map(|wait| wait.since).min().map(Time),
        disabled: row.mode == Some("Disabled"),
        state,
        tone: match tone {
            Tone::Bad => "bad",
            Tone::Notable => "notable",
            Tone::Faint => "faint",
            Tone::Good | Tone::Plain => "",
        },
    }
}

/// Returns the row of a requested limit or lock that was not read. It counts only visible requests.
pub(super) fn unread_row(key: &LimitKey, limit: &UnreadLimit) -> LiveLimitRow {
    let text = key.text();
    let state = match limit.why {
        Unread::Denied => "Not readable",
        Unread::NotRead => "Not read",
    };
    LiveLimitRow {
        kind: key.kind.word(),
        namespace: key.namespace.to_string(),
        worker_key: Some(worker::with_names(&text)).filter(|named| *named != text),
        key: text,
        lock_name: None,
        slots: None,
        in_use: None,
        rate: None,
        blocked: limit.waiting,
        since: limit.since.map(Time),
        disabled: false,
        state: state.to_owned(),
        tone: "faint",
    }
}

/// Returns a rollout that cannot get enough of a limit, or of one of its workers.
pub(super) fn stuck_rollout<'a>(
    snapshot: &'a LiveSnapshot,
    key: &LimitKey,
) -> Option<&'a StuckRollout> {
    let is_affected = |limit: &LimitKey| {
        let family = snapshot.cluster.family_of(limit);
        limit == key || family.is_some_and(|family| family.key == *key)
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

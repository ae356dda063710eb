//! Table rows for limits and locks in the live views: usage, blocked requests and state.

use std::collections::BTreeMap;

use serde::Serialize;

use super::picture::Picture;
use super::rates::taken;
use crate::cli::look::rows;
use crate::cli::look::words::{self, Time};
use crate::cli::table::Tone;
use crate::ledger::{LimitKey, LimitObject};

/// The row of one limit or lock. A family's numbers are the sums over its workers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::cli) struct Line {
    /// `limit` or `lock`.
    pub(in crate::cli) kind: &'static str,
    pub(in crate::cli) namespace: String,
    pub(in crate::cli) key: String,
    /// The total slots, summed over all workers for a family. Absent for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) slots: Option<u64>,
    pub(in crate::cli) in_use: u64,
    /// The number of requests blocked by this limit or lock.
    pub(in crate::cli) blocked: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) since: Option<Time>,
    pub(in crate::cli) disabled: bool,
    /// A short description of any unusual state. Empty if there is none.
    pub(in crate::cli) state: String,
    /// `bad`, `notable`, `faint` or empty.
    pub(in crate::cli) tone: &'static str,
}

/// Per-worker limits, grouped by family.
pub(super) type Workers<'a> = BTreeMap<LimitKey, Vec<&'a LimitObject>>;

pub(super) fn workers(picture: &Picture) -> Workers<'_> {
    let mut workers = Workers::new();
    for limit in picture.snapshot.limits.values() {
        if let Some(family) = family(picture, &limit.key) {
            workers.entry(family).or_default().push(limit);
        }
    }
    workers
}

/// Returns the family of a per-worker limit. Returns `None` for any other limit, even if its name
/// has the same form.
fn family(picture: &Picture, limit: &LimitKey) -> Option<LimitKey> {
    let (family, _) = limit.parent()?;
    let spec = picture.snapshot.limits.get(&family)?.spec.read()?;
    spec.family.is_some().then_some(family)
}

/// Returns the rows of the limits and locks that match `filter`. Workers are folded into their
/// family's row.
pub(super) fn lines(picture: &Picture, wanted: impl Fn(&LimitKey) -> bool) -> Vec<Line> {
    let workers = workers(picture);
    let objects = picture.snapshot.limits.values();
    let shown = objects.filter(|it| wanted(&it.key) && family(picture, &it.key).is_none());
    shown.map(|it| line(picture, it, &workers)).collect()
}

/// Returns the row of one limit or lock. A family's row includes its workers.
pub(super) fn line(picture: &Picture, object: &LimitObject, workers: &Workers<'_>) -> Line {
    let workers = workers.get(&object.key).map(Vec::as_slice);
    let workers = workers.unwrap_or_default();
    let pulse = picture
        .snapshot
        .controllers
        .of(object.key.namespace.as_str());
    let row = rows::limit(object).under(&pulse);
    let (mut state, tone) = row.state();
    let (mut slots, mut in_use) = (row.slots, taken(object));
    if row.per_worker {
        let each = workers.iter().filter_map(|it| rows::limit(it).slots);
        slots = Some(each.sum());
        in_use = workers.iter().map(|it| taken(it)).sum();
        if state.is_empty() {
            state = words::counted(workers.len(), "worker");
        }
    }
    let keys = workers.iter().map(|it| &it.key).chain([&object.key]);
    let waits: Vec<_> = keys.filter_map(|key| picture.waits.get(key)).collect();
    Line {
        kind: row.kind,
        namespace: row.namespace,
        key: row.key,
        slots,
        in_use,
        blocked: waits.iter().map(|it| it.requests).sum(),
        since: waits.iter().map(|it| it.since).min().map(Time),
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

//! Statistics of a limit, and of each namespace that used it. The types are the JSON output.

use std::collections::BTreeMap;

use serde::Serialize;

use super::log::{Interval, LimitHistory, SECOND};
use super::record::{Ungranted, split_holder};
use super::usage::Capacity;
use crate::ledger::{LimitKey, LimitKind, Micros};

/// The name of a limit or lock, with its namespace.
#[derive(Clone, Copy, Debug)]
pub(super) struct LimitName<'a>(pub(super) &'a LimitKey);

/// Statistics of one limit over all of its holders. `None` means unknown.
#[derive(Serialize, Debug)]
#[serde(rename_all = "camelCase")]
pub(super) struct Summary<'a> {
    pub(super) limit: LimitName<'a>,
    /// The slots in use at `--at`, or else at the last time for which the use is known.
    pub(super) in_use: Option<u64>,
    /// The part of `in_use` that no lease in the input certainly held.
    pub(super) unattributed: Option<u64>,
    /// The capacity at the same time as `in_use`.
    pub(super) capacity: Option<u64>,
    pub(super) peak: Option<u64>,
    /// The capacity at the time of the peak.
    pub(super) peak_capacity: Option<u64>,
    pub(super) at_capacity_seconds: u64,
    /// The time for which the use is known.
    pub(super) covered_seconds: u64,
    #[serde(flatten)]
    pub(super) outcomes: Outcomes,
    /// The namespaces that used the limit in the selected period, ordered by name.
    pub(super) namespaces: Vec<NamespaceSummary<'a>>,
}

/// Statistics of one namespace's use of a limit.
#[derive(Serialize, Debug)]
#[serde(rename_all = "camelCase")]
pub(super) struct NamespaceSummary<'a> {
    pub(super) namespace: &'a str,
    /// The sum of slots × time over its leases, in the selected time for which the use is known.
    pub(super) slot_seconds: u64,
    #[serde(flatten)]
    pub(super) outcomes: Outcomes,
}

/// How the waits in the selected period ended. A count is `None` if an earlier release wrote part of
/// that period's log.
#[derive(Serialize, Debug)]
#[serde(rename_all = "camelCase")]
pub(super) struct Outcomes {
    pub(super) grants: usize,
    /// The requests that timed out.
    pub(super) gave_up: Option<u64>,
    pub(super) cancelled: Option<u64>,
    pub(super) superseded: Option<u64>,
    /// The median over the grants.
    pub(super) median_wait_seconds: Option<u64>,
    /// The maximum over the grants and the ungranted requests.
    pub(super) longest_wait_seconds: Option<u64>,
}

/// The time that a summary describes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) start: Micros,
    pub(super) end: Micros,
    /// The time of `--at`.
    pub(super) at: Option<Micros>,
    /// Whether all controllers of that time logged their ungranted requests.
    pub(super) has_ungranted: bool,
}

impl Window {
    pub(super) fn contains(self, time: Micros) -> bool {
        (self.start..=self.end).contains(&time)
    }
}

/// The leases and ungranted requests of one namespace.
#[derive(Default)]
struct NamespaceUse<'a> {
    granted: Vec<&'a Interval>,
    ungranted: Vec<&'a Ungranted>,
    slot_micros: u128,
}

pub(super) fn summarize(limit: &LimitHistory, window: Window) -> Summary<'_> {
    let Window { start, end, at, .. } = window;
    let steps = limit.usage.0.iter().take_while(|step| step.from <= end);
    let time = at.or(steps.clone().last().map(|step| step.until.min(end)));
    let current = time.and_then(|time| limit.usage.at(time));
    let held = limit
        .intervals
        .iter()
        .filter(|interval| time.is_some_and(|time| interval.was_held_at(time)));
    let attributed = held
        .map(|interval| interval.lease.slots)
        .fold(0, u64::saturating_add);
    // A lease exists before its gate opens, and only then do the lines count it.
    let in_use = current.map(|step| step.in_use.max(attributed));

    let mut peak = None;
    let mut covered = 0;
    let mut at_capacity = 0;
    for step in steps.clone().filter(|step| step.until >= start) {
        let length = step.until.min(end).0.saturating_sub(step.from.max(start).0);
        peak = peak.max(Some((step.in_use, step.capacity)));
        covered += length;
        if step.is_full() {
            at_capacity += length;
        }
    }

    let uses = uses_by_namespace(limit, window);
    let outcomes = Outcomes::of(uses.values(), window);
    let namespaces = uses.iter().map(|(namespace, used)| NamespaceSummary {
        namespace,
        slot_seconds: u64::try_from(used.slot_micros / u128::from(SECOND)).unwrap_or(u64::MAX),
        outcomes: Outcomes::of(std::iter::once(used), window),
    });

    let slots = |capacity: Option<Capacity>| match limit.key.kind {
        LimitKind::Limit => capacity.map(|capacity| capacity.slots),
        LimitKind::Lock => None,
    };
    Summary {
        limit: LimitName(&limit.key),
        in_use,
        unattributed: in_use.map(|in_use| in_use.saturating_sub(attributed)),
        capacity: current
            .or(steps.last())
            .and_then(|step| slots(step.capacity)),
        peak: peak.map(|(in_use, _)| in_use),
        peak_capacity: peak.and_then(|(_, capacity)| slots(capacity)),
        at_capacity_seconds: at_capacity / SECOND,
        covered_seconds: covered / SECOND,
        outcomes,
        namespaces: namespaces.collect(),
    }
}

fn uses_by_namespace(limit: &LimitHistory, window: Window) -> BTreeMap<&str, NamespaceUse<'_>> {
    let mut uses: BTreeMap<&str, NamespaceUse<'_>> = BTreeMap::new();
    let known_before = limit.usage.known_before();
    for interval in &limit.intervals {
        let from = known_before(interval.from.max(window.start));
        let held = known_before(interval.held_until().min(window.end)).saturating_sub(from);
        let is_granted = window.contains(interval.from);
        if held == 0 && !is_granted {
            continue;
        }

        let (_, namespace, _) = split_holder(&interval.lease.holder);
        let used = uses.entry(namespace).or_default();
        let slot_micros = u128::from(held) * u128::from(interval.lease.slots);
        used.slot_micros = used.slot_micros.saturating_add(slot_micros);
        used.granted.extend(is_granted.then_some(interval));
    }

    for (at, ungranted) in &limit.ungranted {
        if window.contains(*at) {
            let used = uses.entry(&ungranted.namespace).or_default();
            used.ungranted.push(ungranted);
        }
    }
    uses
}

impl Outcomes {
    fn of<'a>(uses: impl Iterator<Item = &'a NamespaceUse<'a>> + Clone, window: Window) -> Self {
        let granted = uses.clone().flat_map(|used| &used.granted);
        let mut waits: Vec<u64> = granted
            .clone()
            .filter_map(|interval| interval.lease.waited_seconds)
            .collect();
        waits.sort_unstable();
        let middle = |index: usize| waits.get(index / 2).copied();
        let median = middle(waits.len().saturating_sub(1)).zip(middle(waits.len()));

        let (mut gave_up, mut cancelled, mut superseded) = (0_u64, 0, 0);
        let mut longest = waits.last().copied();
        for ungranted in uses.flat_map(|used| &used.ungranted) {
            let count = match ungranted.cause.as_str() {
                "timeout" => &mut gave_up,
                "superseded" => &mut superseded,
                _ => &mut cancelled,
            };
            *count = count.saturating_add(ungranted.count);
            longest = longest.max(Some(ungranted.waited_seconds));
        }

        Self {
            grants: granted.count(),
            gave_up: window.has_ungranted.then_some(gave_up),
            cancelled: window.has_ungranted.then_some(cancelled),
            superseded: window.has_ungranted.then_some(superseded),
            median_wait_seconds: median.map(|(low, high)| low.midpoint(high)),
            longest_wait_seconds: longest,
        }
    }
}

impl std::fmt::Display for LimitName<'_> {
    /// Writes the name in the syntax of KEY: `team/build:worker-1` or `lock/team/deploy`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.0.kind == LimitKind::Lock {
            f.write_str("lock/")?;
        }
        let key = self.0.name.as_str().replace("--", ":");
        write!(f, "{}/{key}", self.0.namespace)
    }
}

impl Serialize for LimitName<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

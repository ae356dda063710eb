//! Applies `--at`, `--since`, `--until` and `--holder` to a history. The types are the JSON output.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::log::{End, History, Interval, LimitHistory, SECOND};
use super::usage::Capacity;
use crate::api::key::quoted;
use crate::cli::output::format::Time;
use crate::ledger::{LimitKey, LimitKind, Micros};

/// The period that the user selected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Period {
    At(Micros),
    /// The start and the end, if they were given.
    Range(Option<Micros>, Option<Micros>),
}

/// The result of the command.
#[derive(Serialize, Debug)]
pub(super) struct View<'a> {
    pub(super) at: Option<Time>,
    pub(super) since: Option<Time>,
    pub(super) until: Option<Time>,
    pub(super) items: Vec<Row<'a>>,
    pub(super) coverage: CoverageView,
    pub(super) limits: Vec<Summary<'a>>,
    /// The known names of hashed locks, by their `limit` field.
    #[serde(rename = "lockNames", skip_serializing_if = "BTreeMap::is_empty")]
    lock_names: BTreeMap<String, String>,
    pub(super) notes: Vec<String>,
}

/// The name of a limit or lock, with its namespace.
#[derive(Clone, Copy, Debug)]
pub(super) struct LimitName<'a>(pub(super) &'a LimitKey);

/// One lease.
#[derive(Serialize, Debug)]
#[serde(rename_all = "camelCase")]
pub(super) struct Row<'a> {
    pub(super) limit: LimitName<'a>,
    pub(super) kind: &'a str,
    pub(super) namespace: &'a str,
    pub(super) name: &'a str,
    uid: &'a str,
    pub(super) user: Option<&'a str>,
    pub(super) description: Option<&'a str>,
    pub(super) slots: u64,
    pub(super) mode: Option<&'a str>,
    pub(super) slot_names: Vec<&'a str>,
    token: u64,
    pub(super) waited_seconds: Option<u64>,
    pub(super) from: Time,
    /// The time of the release, if the input has it.
    pub(super) until: Option<Time>,
    /// The last time until which the lease was certainly held.
    pub(super) held_until: Time,
    pub(super) cause: Option<&'a str>,
}

/// The period of the input, and its gaps in the selected period.
#[derive(Serialize, Debug)]
pub(super) struct CoverageView {
    pub(super) from: Time,
    pub(super) until: Time,
    pub(super) gaps: Vec<GapView>,
}

/// A period in which grants and releases may be missing.
#[derive(Serialize, Debug)]
#[serde(rename_all = "camelCase")]
pub(super) struct GapView {
    pub(super) from: Time,
    pub(super) until: Time,
    pub(super) missing_lines: Option<u64>,
}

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
    pub(super) grants: usize,
    pub(super) median_wait_seconds: Option<u64>,
    pub(super) longest_wait_seconds: Option<u64>,
}

impl<'a> View<'a> {
    /// Selects the leases of `period` whose holder, user or description contains `holder`.
    pub(super) fn new(history: &'a History, period: Period, holder: Option<&str>) -> Self {
        let (at, since, until) = match period {
            Period::At(at) => (Some(at), None, None),
            Period::Range(since, until) => (None, since, until),
        };
        let start = since.unwrap_or(Micros(0));
        let end = until.unwrap_or(Micros(u64::MAX));

        let holder = holder.map(str::to_lowercase);
        let mut items = Vec::new();
        let mut limits = Vec::new();
        for limit in &history.limits {
            let summary = summarize(limit, start, end, at);
            let is_selected = |interval: &&Interval| match at {
                // A lease without a release line is ruled out if others account for all slots.
                Some(at) if summary.unattributed == Some(0) => interval.was_held_at(at),
                Some(at) => interval.from <= at && interval.may_outlast(at),
                None => interval.from <= end && interval.may_outlast(start),
            };
            let rows = limit
                .intervals
                .iter()
                .filter(is_selected)
                .map(|interval| Row::new(&limit.key, interval));
            items.extend(
                rows.filter(|row| holder.as_ref().is_none_or(|pattern| row.matches(pattern))),
            );
            limits.push(summary);
        }
        items.sort_by_key(|row| row.from);

        let gaps = history
            .coverage
            .gaps
            .iter()
            .filter(|gap| gap.until >= start && gap.from <= end)
            .map(|gap| GapView {
                from: Time(gap.from),
                until: Time(gap.until),
                missing_lines: gap.missing_lines,
            });

        Self {
            at: at.map(Time),
            since: since.map(Time),
            until: until.map(Time),
            items,
            coverage: CoverageView {
                from: Time(history.coverage.from),
                until: Time(history.coverage.until),
                gaps: gaps.collect(),
            },
            limits,
            lock_names: BTreeMap::new(),
            notes: Vec::new(),
        }
    }

    /// Adds the names of the hashed locks in this view. The log has only their keys.
    pub(super) fn add_lock_names(&mut self, locks: &[LimitKey]) {
        let locks: BTreeSet<&LimitKey> = locks.iter().collect();
        let named = self
            .limits
            .iter()
            .map(|summary| summary.limit)
            .filter_map(|limit| Some((limit.to_string(), locks.get(limit.0)?.alias()?.to_owned())));
        self.lock_names.extend(named);
    }

    /// Returns the text that tables and messages display for a limit or lock.
    pub(super) fn label(&self, limit: LimitName<'_>) -> String {
        let key = limit.to_string();
        match self.lock_names.get(&key) {
            Some(name) => format!("lock/{}/{}", limit.0.namespace, quoted(name)),
            None => crate::api::worker::with_names(&key),
        }
    }
}

impl<'a> Row<'a> {
    fn new(limit: &'a LimitKey, interval: &'a Interval) -> Self {
        let lease = &interval.lease;
        let (kind, holder) = lease.holder.split_once(' ').unwrap_or(("", &lease.holder));
        let (namespace, name) = holder.split_once('/').unwrap_or(("", holder));
        let (until, held_until, cause) = match &interval.end {
            End::Released { at, cause } => (Some(Time(*at)), *at, cause.as_deref()),
            End::Open { held_at, .. } => (None, *held_at, None),
        };

        Self {
            limit: LimitName(limit),
            kind,
            namespace,
            name,
            uid: &lease.uid,
            user: lease.user.as_deref(),
            description: lease.description.as_deref(),
            slots: lease.slots,
            mode: lease.mode.as_deref(),
            slot_names: lease
                .slot_names
                .iter()
                .flat_map(|names| names.split(','))
                .collect(),
            token: lease.token,
            waited_seconds: lease.waited_seconds,
            from: Time(interval.from),
            until,
            held_until: Time(held_until),
            cause,
        }
    }

    /// `pattern` must be in lower case.
    fn matches(&self, pattern: &str) -> bool {
        let names = [self.kind, self.namespace].map(|prefix| format!("{prefix}/{}", self.name));
        let mut texts = names
            .iter()
            .map(String::as_str)
            .chain(self.user)
            .chain(self.description);
        self.uid == pattern || texts.any(|text| text.to_lowercase().contains(pattern))
    }
}

fn summarize(limit: &LimitHistory, start: Micros, end: Micros, at: Option<Micros>) -> Summary<'_> {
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

    let granted = limit
        .intervals
        .iter()
        .filter(|interval| (start..=end).contains(&interval.from));
    let mut waits: Vec<u64> = granted
        .clone()
        .filter_map(|interval| interval.lease.waited_seconds)
        .collect();
    waits.sort_unstable();
    let middle = |index: usize| waits.get(index / 2).copied();
    let median = middle(waits.len().saturating_sub(1)).zip(middle(waits.len()));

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
        grants: granted.count(),
        median_wait_seconds: median.map(|(low, high)| low.midpoint(high)),
        longest_wait_seconds: waits.last().copied(),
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

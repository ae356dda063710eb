//! Applies `--at`, `--since`, `--until` and `--holder` to a history. The types are the JSON output.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::log::{End, History, Interval, SECOND};
use super::record::{LoggedRequest, Ungranted, split_holder};
use super::summary::{LimitName, Summary, Window, summarize};
use crate::api::key::quoted;
use crate::cli::output::format::Time;
use crate::ledger::{LimitKey, Micros};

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
    pub(super) ungranted: Vec<UngrantedRow<'a>>,
    /// The ungranted requests that the summaries count, but that have no line.
    #[serde(skip)]
    pub(super) omitted: u64,
    /// The last line of an earlier release, if the selected period overlaps its log.
    #[serde(skip)]
    pub(super) earlier_release_until: Option<Time>,
    pub(super) coverage: CoverageView,
    pub(super) limits: Vec<Summary<'a>>,
    /// The known names of hashed locks, by their `limit` field.
    #[serde(rename = "lockNames", skip_serializing_if = "BTreeMap::is_empty")]
    lock_names: BTreeMap<String, String>,
    pub(super) notes: Vec<String>,
}

/// A pod, Job or claim, and the limit that it requested.
#[derive(Serialize, Debug)]
pub(super) struct Requester<'a> {
    pub(super) limit: LimitName<'a>,
    pub(super) kind: &'a str,
    pub(super) namespace: &'a str,
    pub(super) name: &'a str,
    uid: &'a str,
    pub(super) user: Option<&'a str>,
    pub(super) description: Option<&'a str>,
}

/// One request that ended without a grant.
#[derive(Serialize, Debug)]
#[serde(rename_all = "camelCase")]
pub(super) struct UngrantedRow<'a> {
    #[serde(flatten)]
    pub(super) requester: Requester<'a>,
    pub(super) waited_seconds: u64,
    pub(super) until: Time,
    pub(super) cause: &'a str,
}

/// One lease.
#[derive(Serialize, Debug)]
#[serde(rename_all = "camelCase")]
pub(super) struct Row<'a> {
    #[serde(flatten)]
    pub(super) holder: Requester<'a>,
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

impl<'a> View<'a> {
    /// Selects the leases and ungranted requests of `period` whose holder, user or description
    /// contains `holder`.
    pub(super) fn new(history: &'a History, period: Period, holder: Option<&str>) -> Self {
        let (at, since, until) = match period {
            Period::At(at) => (Some(at), None, None),
            Period::Range(since, until) => (None, since, until),
        };
        let start = since.unwrap_or(Micros(0));
        let end = until.unwrap_or(Micros(u64::MAX));
        let earlier_release = history
            .earlier_release
            .filter(|(from, until)| *until >= start && *from <= end);
        let window = Window {
            start,
            end,
            at,
            has_ungranted: earlier_release.is_none(),
        };

        let holder = holder.map(str::to_lowercase);
        let matches =
            |requester: &Requester<'_>| holder.as_ref().is_none_or(|text| requester.matches(text));
        let mut items = Vec::new();
        let mut ungranted = Vec::new();
        let mut omitted: u64 = 0;
        let mut limits = Vec::new();
        for limit in &history.limits {
            let summary = summarize(limit, window);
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
            items.extend(rows.filter(|row| matches(&row.holder)));

            for (end, entry) in limit
                .ungranted
                .iter()
                .filter(|(end, _)| window.contains(*end))
            {
                let Some(request) = &entry.request else {
                    omitted = omitted.saturating_add(entry.count);
                    continue;
                };
                let row = UngrantedRow::new(&limit.key, *end, entry, request);
                if at.is_none_or(|at| row.was_waiting_at(at)) && matches(&row.requester) {
                    ungranted.push(row);
                }
            }
            limits.push(summary);
        }
        items.sort_by_key(|row| row.from);
        ungranted.sort_by_key(|row| row.until);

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
            ungranted,
            omitted,
            earlier_release_until: earlier_release.map(|(_, until)| Time(until)),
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
            None => crate::api::worker::label(&key).into_owned(),
        }
    }
}

impl<'a> Row<'a> {
    fn new(limit: &'a LimitKey, interval: &'a Interval) -> Self {
        let lease = &interval.lease;
        let (kind, namespace, name) = split_holder(&lease.holder);
        let (until, cause) = match &interval.end {
            End::Released { at, cause } => (Some(Time(*at)), cause.as_deref()),
            End::Open { .. } => (None, None),
        };

        Self {
            holder: Requester {
                limit: LimitName(limit),
                kind,
                namespace,
                name,
                uid: &lease.uid,
                user: lease.user.as_deref(),
                description: lease.description.as_deref(),
            },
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
            held_until: Time(interval.held_until()),
            cause,
        }
    }
}

impl<'a> UngrantedRow<'a> {
    fn new(
        limit: &'a LimitKey,
        end: Micros,
        entry: &'a Ungranted,
        request: &'a LoggedRequest,
    ) -> Self {
        let (kind, namespace, name) = split_holder(&request.holder);
        Self {
            requester: Requester {
                limit: LimitName(limit),
                kind,
                namespace,
                name,
                uid: &request.uid,
                user: request.user.as_deref(),
                description: request.description.as_deref(),
            },
            waited_seconds: entry.waited_seconds,
            until: Time(end),
            cause: &entry.cause,
        }
    }

    fn was_waiting_at(&self, time: Micros) -> bool {
        let end = self.until.0.0;
        (end.saturating_sub(self.waited_seconds.saturating_mul(SECOND))..end).contains(&time.0)
    }
}

impl Requester<'_> {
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

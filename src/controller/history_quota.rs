//! A fixed-window rate limit per namespace for the history's lines about ungranted requests.
//!
//! Grants are bounded by their writes, but one command can delete thousands of waiting pods. Their
//! lines would overflow the channel, and push other teams' history out of the log.

use std::collections::BTreeMap;

use super::config::{OMITTED_GROUPS_MAX, UNGRANTED_LINES_MAX, UNGRANTED_WINDOW};
use crate::ledger::{HistoryEntry, Micros, Name, OmittedGroup, OmittedTotal, Tick, Ungranted};

/// The ungranted requests of the current window.
#[derive(Default)]
pub(super) struct HistoryQuota {
    window_end: Tick,
    namespaces: BTreeMap<Name, Usage>,
}

#[derive(Default)]
struct Usage {
    lines: usize,
    omitted: BTreeMap<OmittedGroup, OmittedTotal>,
}

/// What the history records of one ungranted request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Admission {
    Line,
    /// It is part of a count at the end of the window.
    Counted,
    /// Its namespace has too many counts.
    Dropped,
}

impl HistoryQuota {
    /// Charges a request to its namespace. The first one starts a window.
    pub(super) fn admit(&mut self, request: &Ungranted, now: Tick) -> Admission {
        if self.namespaces.is_empty() {
            self.window_end = now.after(UNGRANTED_WINDOW);
        }
        let namespace = request.namespace.clone();
        let usage = self.namespaces.entry(namespace.clone()).or_default();
        if usage.lines < UNGRANTED_LINES_MAX {
            usage.lines += 1;
            return Admission::Line;
        }

        let group = OmittedGroup {
            limit: request.limit.clone(),
            namespace,
            cause: request.cause,
        };
        if usage.omitted.len() >= OMITTED_GROUPS_MAX && !usage.omitted.contains_key(&group) {
            return Admission::Dropped;
        }
        let total = usage.omitted.entry(group).or_default();
        total.count += 1;
        total.longest_wait = total.longest_wait.max(request.waited);
        Admission::Counted
    }

    pub(super) fn is_window_over(&self, now: Tick) -> bool {
        now >= self.window_end
    }

    /// Ends the window, and returns the counts of its omitted requests.
    pub(super) fn end_window(&mut self, at: Micros) -> impl Iterator<Item = HistoryEntry> + use<> {
        std::mem::take(&mut self.namespaces)
            .into_values()
            .flat_map(|usage| usage.omitted)
            .map(move |(group, total)| HistoryEntry::Omitted(at, group, total))
    }
}

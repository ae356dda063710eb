//! Tracks what events have reported about a request's wait, so that they are not repeated.
//!
//! Tested in `ledger/tests/wait_events.rs`.

use super::Request;
use crate::data::bounds::{HOLDER_EVENT_BACKOFF_MAX, RECHECK_EVERY};
use crate::data::{Span, Tick};
use crate::messages::HolderNotice;

/// In-memory state for the events of a waiting request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct WaitReport {
    /// The notices about holders in the latest event.
    notices: Vec<HolderNotice>,
    /// The earliest time at which a change in the notices is reported.
    next_update_at: Tick,
    /// The delay after the latest change. It doubles, because a crashing holder changes its state
    /// with every restart.
    backoff: Span,
    /// Whether an event has reported that the request cannot fit beside long-running workloads.
    unreachable_reported: bool,
    /// Why the request was waiting when it timed out.
    pub(super) timeout_cause: Option<String>,
    /// Whether an event has reported that the request fails.
    pub(super) failure_reported: bool,
}

impl Request {
    /// Returns `true` if an event has reported that the request fails.
    pub(crate) fn is_reported_failing(&self) -> bool {
        self.wait_report.failure_reported
    }

    /// Returns `true` if an event has reported that long-running workloads block the request.
    pub(crate) fn is_reported_unreachable(&self) -> bool {
        self.wait_report.unreachable_reported
    }

    /// Records such an event.
    pub(crate) fn mark_reported_unreachable(&mut self) {
        self.wait_report.unreachable_reported = true;
    }

    /// Returns `true` if an event should report that the notices have changed. `current` is called
    /// only once the backoff has elapsed.
    pub(crate) fn has_new_notices(
        &self,
        now: Tick,
        current: impl FnOnce() -> Vec<HolderNotice>,
    ) -> bool {
        now >= self.wait_report.next_update_at && current() != self.wait_report.notices
    }

    /// Records the notices that an event reported. `is_update` is whether the event was emitted only
    /// because they changed.
    pub(crate) fn record_notices(
        &mut self,
        notices: Vec<HolderNotice>,
        is_update: bool,
        now: Tick,
    ) {
        let report = &mut self.wait_report;
        report.notices = notices;
        if is_update {
            let doubled = report.backoff.plus(report.backoff);
            report.backoff = doubled.clamp(RECHECK_EVERY, HOLDER_EVENT_BACKOFF_MAX);
            report.next_update_at = now.after(report.backoff);
        }
    }
}

//! Retry state for the patches that open a gate or raise an attempt.
//!
//! After a rejection or a timeout, the request is read before the patch is retried, to find out
//! whether it was applied (`observe.rs`).

use std::sync::Arc;

use crate::data::backoff::{retry_delay, retry_delay_after_timeout};
use crate::data::{Span, Tick, Uid};

/// The state of a patch that is retried until it succeeds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct PatchRetry {
    pub(super) state: PatchState,
    pub(super) failures: u32,
    /// When a live read first found that the patch was not applied.
    pub(super) failing_since: Option<Tick>,
    /// Whether the latest attempt was rejected, as opposed to timing out.
    pub(super) rejected: bool,
    /// The message of the latest failure.
    pub(super) message: Option<Arc<str>>,
}

/// The state of the current attempt to send the patch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PatchState {
    /// The patch is due at this time.
    Due(Tick),
    /// The patch was sent and the response is pending.
    InFlight,
    /// The patch was rejected or timed out. The request must be read before a retry.
    InDoubt,
}

impl PatchRetry {
    pub(super) fn new(now: Tick) -> Self {
        Self {
            state: PatchState::Due(now),
            failures: 0,
            failing_since: None,
            rejected: false,
            message: None,
        }
    }

    /// Returns `true` if the patch has been failing for `span`, although the API server responds to
    /// reads.
    pub(super) fn has_failed_for(&self, span: Span, now: Tick) -> bool {
        self.failing_since
            .is_some_and(|since| now.since(since) >= span)
    }

    /// Schedules a retry with exponential backoff, after a live read found that the patch was not
    /// applied.
    pub(super) fn schedule_retry(&mut self, uid: &Uid, now: Tick) {
        let delay = if self.rejected {
            retry_delay(self.failures, uid.as_str())
        } else {
            retry_delay_after_timeout(self.failures, uid.as_str())
        };
        self.state = PatchState::Due(now.after(delay));
        self.failures = self.failures.saturating_add(1);
        self.failing_since.get_or_insert(now);
    }
}

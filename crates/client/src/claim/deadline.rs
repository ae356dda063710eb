//! The deadline of one attempt to acquire, and what its expiry means. No I/O.
//!
//! Only the controller knows whether slots are free, so a deadline can be deferred until it has
//! reported. Times are durations since the start of the attempt.

use std::time::Duration;

use sluice_core::bounds::SHORT_TIMEOUT_MAX;

use crate::store::{DECISION_TIMEOUT, RESPONSE_TIMEOUT_MIN};

/// A claim with a shorter timeout waits until the controller grants it or reports it as blocked.
pub(crate) const REPORT_TIMEOUT: Duration = Duration::from_millis(SHORT_TIMEOUT_MAX.0);
/// Timeout for resuming a detached claim.
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);
/// A response that takes this long indicates a slow API server.
const SLOW_RESPONSE: Duration = Duration::from_millis(500);

/// How an attempt waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitMode {
    /// In the queue, until the request's timeout if it has one.
    Queue,
    /// In the queue, with a timeout that may expire before the controller can respond.
    Short,
    /// Only for the controller's decision.
    TryOnce,
    /// Like `TryOnce`, after a short timeout has expired in the process.
    Final,
    /// For the takeover of a detached claim.
    Resume,
    /// Until it is cancelled. The client makes such attempts for its waiting callers.
    Background,
}

impl WaitMode {
    /// Returns the mode of a request's first attempt. `is_remote` is false for an in-process store.
    pub(crate) fn first(timeout: Option<Duration>, is_remote: bool) -> Self {
        match timeout {
            Some(Duration::ZERO) => Self::TryOnce,
            Some(timeout) if timeout < REPORT_TIMEOUT && is_remote => Self::Short,
            _ => Self::Queue,
        }
    }
}

/// The meaning of an expired deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiry {
    /// The request has waited for its timeout.
    TimedOut,
    /// The request has not reached the controller, so it must try once.
    InProcess,
    /// The slots may well be free.
    Undecided,
}

/// The progress of an attempt's claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    InProcess,
    Creating { since: Duration },
    Created,
}

/// The deadline of one attempt.
#[derive(Debug)]
pub(super) struct Deadline {
    mode: WaitMode,
    /// The request's timeout.
    timeout: Option<Duration>,
    progress: Progress,
    /// While the controller's report is outstanding, the time before which the attempt continues.
    deferred_until: Option<Duration>,
    /// Whether waiting longer for a report is pointless.
    is_final: bool,
}

impl Deadline {
    pub(super) fn new(mode: WaitMode, timeout: Option<Duration>) -> Self {
        Self {
            mode,
            timeout,
            progress: Progress::InProcess,
            deferred_until: None,
            is_final: false,
        }
    }

    /// Returns when the attempt gives up, if ever.
    pub(super) fn due(&self) -> Option<Duration> {
        let due = match self.mode {
            WaitMode::Queue | WaitMode::Short => self.timeout,
            WaitMode::TryOnce => Some(DECISION_TIMEOUT),
            WaitMode::Final => Some(REPORT_TIMEOUT),
            WaitMode::Resume => Some(RESUME_TIMEOUT),
            WaitMode::Background => None,
        };
        due.max(self.deferred_until)
    }

    /// Returns whether the controller's report decides the result, instead of the timeout.
    pub(super) fn depends_on_report(&self) -> bool {
        matches!(
            self.mode,
            WaitMode::Short | WaitMode::TryOnce | WaitMode::Final
        )
    }

    /// Records that the attempt is about to create its claim.
    pub(super) fn on_creating(&mut self, now: Duration) {
        self.progress = Progress::Creating { since: now };
        if self.depends_on_report() {
            self.deferred_until = Some(now + RESPONSE_TIMEOUT_MIN);
        }
    }

    /// Records a response, which may contain the claim. Until the claim exists, each one extends
    /// the wait for the report, because the time that the server takes is no evidence that the
    /// slots are in use.
    pub(super) fn on_response(&mut self, has_claim: bool, now: Duration) {
        let Progress::Creating { since } = self.progress else {
            return;
        };
        let mut allowance = RESPONSE_TIMEOUT_MIN;
        if has_claim {
            self.progress = Progress::Created;
            allowance = DECISION_TIMEOUT;
        }

        let is_slow = now.saturating_sub(since) >= SLOW_RESPONSE;
        let may_expire_first = is_slow && self.timeout.is_some_and(|it| it <= DECISION_TIMEOUT);
        let needs_report = self.deferred_until.is_some() || may_expire_first;
        if needs_report && !self.is_final {
            self.deferred_until = Some(now + allowance);
        }
    }

    /// Records that the request is known to be blocked, so that its timeout can expire.
    pub(super) fn on_blocked(&mut self) {
        self.is_final = true;
        self.deferred_until = None;
    }

    /// Returns what it means that the deadline has expired.
    pub(super) fn expiry(&self, now: Duration) -> Expiry {
        let was_never_queued = match self.progress {
            Progress::Creating { since } => now.saturating_sub(since) > now / 2,
            Progress::InProcess | Progress::Created => false,
        };
        let is_short = self.timeout.is_some_and(|it| it < REPORT_TIMEOUT);
        let lacks_report = is_short && self.deferred_until.is_some();
        if self.mode == WaitMode::TryOnce || lacks_report || was_never_queued {
            return Expiry::Undecided;
        }

        if self.mode == WaitMode::Short && self.progress == Progress::InProcess {
            Expiry::InProcess
        } else {
            Expiry::TimedOut
        }
    }
}

//! The deadline of one submission, and what its expiry means. No I/O.
//!
//! Only the controller knows whether slots are free, so a deadline can be deferred until it has
//! reported. Times are durations since the start of the submission.
//!
//! | [`WaitMode`] | chosen for | deadline | [`ReportWait`] | follow-up if it expires in the process |
//! |---|---|---|---|---|
//! | `Plain` | no timeout, or an in-process store | the timeout, if any | `Never` | |
//! | `Long` | a timeout of at least [`REPORT_TIMEOUT`] | the timeout | `OnceAfterExpiry` | `AfterLong` |
//! | `Short` | a shorter timeout | the timeout | `Full` | `AfterShort` |
//! | `Remainder` | a long timeout that a login or a debt has made short | the timeout | `Brief` | `AfterLong` |
//! | `TryOnce` | a timeout of zero | [`DECISION_TIMEOUT`] | `Full` | |
//! | `AfterShort` | the follow-up of `Short` | [`REPORT_TIMEOUT`] | `Full` | |
//! | `AfterLong` | the follow-up of `Long` or `Remainder` | [`CONFIRM_TIMEOUT`] | `Brief` | |
//! | `Resume` | `resume` of a detached claim | [`RESUME_TIMEOUT`] | `Never` | |
//! | `Background` | a claim for a pool or an allotment | none | `Never` | |
//!
//! In every mode, a slow response also defers a timeout of at most [`DECISION_TIMEOUT`]. Any deferral
//! ends once the request is known to be blocked, or the API server is failing.
//!
//! The deadlines allow three seconds per write, so the controller's decision gets the time of the
//! five writes that a new limit needs. A long timeout can expire without a reason, because reasons
//! share the rate limit of events. It then waits briefly for the controller's own timeout.

use std::time::Duration;

use sluice_core::bounds::SHORT_TIMEOUT_MAX;

use crate::store::{DECISION_TIMEOUT, DECISION_WRITES, RESPONSE_TIMEOUT_MIN};

/// A claim with a shorter timeout waits until the controller grants it or reports it as blocked.
pub(crate) const REPORT_TIMEOUT: Duration = Duration::from_millis(SHORT_TIMEOUT_MAX.0);
/// How long a longer timeout waits for a missing report. The controller's own timeout is rounded up
/// to a second, and starts slightly later.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for resuming a detached claim.
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);
/// A response that takes this long indicates a slow API server.
const SLOW_RESPONSE: Duration = Duration::from_millis(500);

/// Where a request is decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decider {
    /// A controller, which reports through the API server.
    Controller,
    /// A ledger in this process, which decides immediately.
    InProcess,
}

/// The content of a successful response from the API server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Response {
    /// The submission's claim, which therefore exists.
    Claim,
    /// Anything that precedes the claim, such as a created lock or a read that found no claim.
    Other,
}

/// How a submission waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitMode {
    /// In the queue, with no timeout or one that an in-process store decides immediately.
    Plain,
    /// In the queue, with a timeout that leaves the controller time to respond.
    Long,
    /// In the queue, with a timeout that may expire before the controller can respond.
    Short,
    /// In the queue, with the short remainder of a long timeout.
    Remainder,
    /// Only for the controller's decision.
    TryOnce,
    /// Only for the decision, after a short timeout has expired in the process.
    AfterShort,
    /// Only for the decision, after a long timeout has expired in the process. Its caller must not
    /// wait much longer.
    AfterLong,
    /// For the takeover of a detached claim.
    Resume,
    /// Until it is cancelled. The client submits such requests for its waiting callers.
    Background,
}

impl WaitMode {
    /// Returns the mode of a request's first submission, after `deducted` of its timeout has been used.
    pub(crate) fn first(timeout: Option<Duration>, deducted: Duration, decider: Decider) -> Self {
        match timeout {
            Some(Duration::ZERO) => Self::TryOnce,
            None => Self::Plain,
            Some(_) if decider == Decider::InProcess => Self::Plain,
            Some(timeout) if timeout >= REPORT_TIMEOUT => Self::Long,
            Some(timeout) if timeout + deducted >= REPORT_TIMEOUT => Self::Remainder,
            Some(_) => Self::Short,
        }
    }

    /// Returns the mode of the submission that follows if this one expires in the process.
    pub(crate) fn follow_up(self) -> Option<Self> {
        match self {
            Self::Short => Some(Self::AfterShort),
            Self::Long | Self::Remainder => Some(Self::AfterLong),
            Self::Plain
            | Self::TryOnce
            | Self::AfterShort
            | Self::AfterLong
            | Self::Resume
            | Self::Background => None,
        }
    }

    fn report_wait(self) -> ReportWait {
        match self {
            Self::Plain | Self::Resume | Self::Background => ReportWait::Never,
            Self::Long => ReportWait::OnceAfterExpiry,
            Self::Short | Self::TryOnce | Self::AfterShort => ReportWait::Full,
            Self::Remainder | Self::AfterLong => ReportWait::Brief,
        }
    }

    /// Returns whether the submission's claim tries once, whatever the request's timeout.
    pub(crate) fn is_follow_up(self) -> bool {
        matches!(self, Self::AfterShort | Self::AfterLong)
    }
}

/// How long a submission waits beyond its deadline for the controller's report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReportWait {
    /// The deadline decides.
    Never,
    /// For [`CONFIRM_TIMEOUT`], if the deadline expires without a report.
    OnceAfterExpiry,
    /// For [`DECISION_TIMEOUT`] after the claim is created.
    Full,
    /// For [`CONFIRM_TIMEOUT`] after the timeout, or longer if the API server is slow.
    Brief,
}

/// The meaning of an expired deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiry {
    /// The request has waited for its timeout, and is known to be blocked.
    TimedOut,
    /// The request has waited for a long timeout, and no controller has reported it as blocked.
    Unreported,
    /// The request has not reached the controller, so it must try once.
    InProcess,
    /// The request has had no chance to be granted.
    Undecided,
}

/// What a submission without a report is waiting for in its own process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LocalWait {
    /// A holder that excludes it, or a claim that is reported as blocked.
    Blocked,
    /// A permit, a pooled claim or an allotment, without evidence that its slots are in use.
    Shared,
    /// Only its own claim.
    Dedicated,
}

impl LocalWait {
    /// Returns the meaning of a final deadline for which this is the only evidence.
    fn without_report(self) -> Expiry {
        match self {
            Self::Blocked => Expiry::TimedOut,
            Self::Shared | Self::Dedicated => Expiry::Unreported,
        }
    }
}

/// The progress of a submission's claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    InProcess,
    Creating { since: Duration },
    Created { since: Duration },
}

/// The deadline of one submission.
#[derive(Debug)]
pub(super) struct Deadline {
    mode: WaitMode,
    /// The request's timeout.
    timeout: Option<Duration>,
    progress: Progress,
    /// While the controller's report is outstanding, the time before which the submission continues.
    /// It moves with the create and each response to it, or is set once when a long timeout expires.
    deferred_until: Option<Duration>,
    /// Whether the request is known to be blocked.
    is_blocked: bool,
    /// Whether the API server is failing, so that no report can be expected.
    is_server_failing: bool,
}

impl Deadline {
    pub(super) fn new(mode: WaitMode, timeout: Option<Duration>) -> Self {
        Self {
            mode,
            timeout,
            progress: Progress::InProcess,
            deferred_until: None,
            is_blocked: false,
            is_server_failing: false,
        }
    }

    /// Returns when the submission gives up, if ever.
    pub(super) fn due(&self) -> Option<Duration> {
        let due = match self.mode {
            WaitMode::Plain | WaitMode::Long | WaitMode::Short | WaitMode::Remainder => {
                self.timeout?
            }
            WaitMode::TryOnce => DECISION_TIMEOUT,
            WaitMode::AfterShort => REPORT_TIMEOUT,
            WaitMode::AfterLong => CONFIRM_TIMEOUT,
            WaitMode::Resume => RESUME_TIMEOUT,
            WaitMode::Background => return None,
        };

        match self.deferred_until {
            Some(until) if self.awaits_report() => Some(due.max(until)),
            _ => Some(due),
        }
    }

    fn awaits_report(&self) -> bool {
        !self.is_blocked && !self.is_server_failing
    }

    /// Returns whether the server has returned a claim with the submission's name.
    pub(super) fn has_claim(&self) -> bool {
        matches!(self.progress, Progress::Created { .. })
    }

    /// Returns whether the controller's report decides the result, instead of the timeout.
    pub(super) fn depends_on_report(&self) -> bool {
        matches!(
            self.mode.report_wait(),
            ReportWait::Full | ReportWait::Brief
        )
    }

    /// Returns whether the submission would outlast a short timeout, to wait for the controller's decision.
    pub(super) fn awaits_decision(&self) -> bool {
        self.mode.report_wait() == ReportWait::Full && self.awaits_report()
    }

    /// Returns when the claim was created, or else when its create was sent.
    pub(super) fn claimed_at(&self) -> Option<Duration> {
        match self.progress {
            Progress::Creating { since } | Progress::Created { since } => Some(since),
            Progress::InProcess => None,
        }
    }

    /// Returns for how long the claim has existed without a report.
    pub(super) fn unreported_for(&self, now: Duration) -> Option<Duration> {
        match self.progress {
            Progress::Created { since } if self.awaits_report() => Some(now.saturating_sub(since)),
            _ => None,
        }
    }

    /// Records that the submission is about to create its claim.
    pub(super) fn on_creating(&mut self, now: Duration) {
        self.progress = Progress::Creating { since: now };
        if self.depends_on_report() {
            self.deferred_until = Some(now + RESPONSE_TIMEOUT_MIN);
        }
    }

    /// Records a response. Until the claim exists, each one extends
    /// the wait for the report, because the time that the server takes is no evidence that the
    /// slots are in use.
    pub(super) fn on_response(&mut self, response: Response, now: Duration) {
        // Later responses are polls and renewals, whose latency delays no report.
        let Progress::Creating { since } = self.progress else {
            return;
        };
        if response == Response::Claim {
            self.progress = Progress::Created { since: now };
        }

        let latency = now.saturating_sub(since);
        let may_expire_first = latency >= SLOW_RESPONSE
            && self
                .timeout
                .is_some_and(|timeout| timeout <= DECISION_TIMEOUT);
        if !self.depends_on_report() && !may_expire_first {
            return;
        }

        let allowance = match response {
            Response::Claim => self.report_allowance(latency, now),
            // Another request must precede the claim.
            Response::Other => RESPONSE_TIMEOUT_MIN,
        };
        self.deferred_until = Some(now + allowance);
    }

    /// Returns how long the controller has to report on a claim whose creation took `latency`.
    fn report_allowance(&self, latency: Duration, now: Duration) -> Duration {
        match self.mode.report_wait() {
            // The controller's writes are presumably as slow as ours.
            ReportWait::Brief => {
                let left = self.timeout.unwrap_or_default().saturating_sub(now);
                (latency * DECISION_WRITES)
                    .max(left + CONFIRM_TIMEOUT)
                    .min(DECISION_TIMEOUT)
            }
            ReportWait::Full | ReportWait::OnceAfterExpiry | ReportWait::Never => DECISION_TIMEOUT,
        }
    }

    /// Records that the request is known to be blocked, so that its timeout can expire.
    pub(super) fn on_blocked(&mut self) {
        self.is_blocked = true;
    }

    /// Records that repeated reads of the claim got no response.
    pub(super) fn on_server_failing(&mut self) {
        self.is_server_failing = true;
    }

    /// Defers a long timeout that has expired while its claim has no report, at most once. Returns
    /// whether it did.
    pub(super) fn defer(&mut self, now: Duration, local_wait: impl FnOnce() -> LocalWait) -> bool {
        if self.mode.report_wait() != ReportWait::OnceAfterExpiry {
            return false;
        }

        let is_unreported = self.progress != Progress::InProcess && self.awaits_report();
        // A slow response has used the one deferral, too.
        let was_deferred = self.deferred_until.is_some();
        if !is_unreported || was_deferred || self.was_never_queued(now) {
            return false;
        }
        if local_wait() == LocalWait::Blocked {
            return false;
        }

        self.deferred_until = Some(now + CONFIRM_TIMEOUT);
        true
    }

    /// Returns whether most of the wait was for the API server.
    fn was_never_queued(&self, now: Duration) -> bool {
        match self.progress {
            Progress::Creating { since } => now.saturating_sub(since) > now / 2,
            Progress::InProcess | Progress::Created { .. } => false,
        }
    }

    /// Returns what it means that the deadline has expired. `local_wait` is called only if the
    /// submission has no report.
    pub(super) fn expiry(&self, now: Duration, local_wait: impl FnOnce() -> LocalWait) -> Expiry {
        let is_in_process = self.progress == Progress::InProcess;
        match self.mode {
            // Only a decision ends a try, and it would have arrived before the deadline.
            WaitMode::TryOnce => Expiry::Undecided,
            _ if self.was_never_queued(now) => Expiry::Undecided,
            _ if self.is_blocked => Expiry::TimedOut,

            // The remaining submissions have no report.
            WaitMode::Plain | WaitMode::Resume | WaitMode::Background => Expiry::TimedOut,
            WaitMode::Short | WaitMode::Remainder if is_in_process => Expiry::InProcess,
            // A follow-up has no follow-up.
            WaitMode::AfterShort if is_in_process => local_wait().without_report(),
            WaitMode::Short | WaitMode::AfterShort => Expiry::Undecided,
            WaitMode::Long => match local_wait() {
                // It waited only for the client's shared claims, so the slots may be free.
                LocalWait::Shared if is_in_process => Expiry::InProcess,
                local_wait => local_wait.without_report(),
            },
            WaitMode::Remainder | WaitMode::AfterLong => local_wait().without_report(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// How far a submission gets.
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Reached {
        Process,
        SilentServer,
        SilentController,
        Report,
    }

    /// Returns the seconds after which a request gives up, and the meaning of that.
    fn expire(timeout: u32, reached: Reached, local_wait: LocalWait) -> (u64, Expiry) {
        let timeout = Some(timeout * SECOND);
        let deadline = Deadline::new(
            WaitMode::first(timeout, Duration::ZERO, Decider::Controller),
            timeout,
        );
        run(deadline, reached, local_wait)
    }

    fn run(mut deadline: Deadline, reached: Reached, local_wait: LocalWait) -> (u64, Expiry) {
        if reached != Reached::Process {
            deadline.on_creating(Duration::ZERO);
        }
        if matches!(reached, Reached::SilentController | Reached::Report) {
            deadline.on_response(Response::Claim, Duration::ZERO);
        }
        if reached == Reached::Report {
            deadline.on_blocked();
        }
        while deadline.defer(deadline.due().unwrap(), || local_wait) {}
        let due = deadline.due().unwrap();
        (due.as_secs(), deadline.expiry(due, || local_wait))
    }

    /// The rules of docs/client-reference.md.
    #[test]
    fn only_evidence_makes_an_expiry_a_plain_timeout() {
        use Expiry::{InProcess, TimedOut, Undecided, Unreported};
        use LocalWait::{Blocked, Dedicated, Shared};
        use Reached::{Process, Report, SilentController, SilentServer};

        for (timeout, reached, local_wait, expected) in [
            (0, SilentController, Dedicated, (15, Undecided)),
            (2, Report, Dedicated, (2, TimedOut)),
            (2, SilentController, Dedicated, (15, Undecided)),
            (2, SilentServer, Dedicated, (5, Undecided)),
            (2, Process, Shared, (2, InProcess)),
            (60, Report, Dedicated, (60, TimedOut)),
            (60, SilentController, Dedicated, (62, Unreported)),
            (60, SilentController, Blocked, (60, TimedOut)),
            (60, SilentServer, Dedicated, (60, Undecided)),
            (60, Process, Blocked, (60, TimedOut)),
            (60, Process, Shared, (60, InProcess)),
            (60, Process, Dedicated, (60, Unreported)),
        ] {
            let found = expire(timeout, reached, local_wait);
            assert_eq!(found, expected, "{timeout} s, {reached:?}, {local_wait:?}");
        }
    }

    #[test]
    fn follow_up_of_a_short_timeout_waits_for_the_decision() {
        use Expiry::{TimedOut, Undecided, Unreported};
        use LocalWait::{Blocked, Dedicated, Shared};

        for (reached, local_wait, expected) in [
            (Reached::Process, Blocked, (5, TimedOut)),
            (Reached::Process, Shared, (5, Unreported)),
            (Reached::SilentServer, Dedicated, (5, Undecided)),
            (Reached::SilentController, Blocked, (15, Undecided)),
            (Reached::Report, Dedicated, (5, TimedOut)),
        ] {
            let deadline = Deadline::new(WaitMode::AfterShort, Some(Duration::ZERO));
            let found = run(deadline, reached, local_wait);
            assert_eq!(found, expected, "{reached:?}, {local_wait:?}");
        }
    }

    #[test]
    fn plain_wait_and_resume_time_out_without_a_report() {
        for (mode, timeout, due) in [
            (WaitMode::Plain, Some(2 * SECOND), 2),
            (WaitMode::Resume, None, 30),
        ] {
            for (reached, expiry) in [
                (Reached::Process, Expiry::TimedOut),
                (Reached::SilentServer, Expiry::Undecided),
                (Reached::SilentController, Expiry::TimedOut),
            ] {
                let found = run(Deadline::new(mode, timeout), reached, LocalWait::Shared);
                assert_eq!(found, (due, expiry), "{mode:?}, {reached:?}");
            }
        }
    }

    #[test]
    fn background_wait_and_wait_without_timeout_never_expire() {
        for (mode, timeout) in [
            (WaitMode::Plain, None),
            (WaitMode::Background, Some(SECOND)),
        ] {
            let mut deadline = Deadline::new(mode, timeout);
            deadline.on_creating(Duration::ZERO);
            deadline.on_response(Response::Claim, SECOND);
            assert_eq!(deadline.due(), None, "{mode:?}");
        }
    }

    #[test]
    fn remainder_of_a_long_timeout_expires_like_a_long_one() {
        for left in [Duration::from_millis(1), Duration::from_millis(4_990)] {
            let mode = WaitMode::first(Some(left), 5 * SECOND - left, Decider::Controller);
            let mut deadline = Deadline::new(mode, Some(left));
            deadline.on_creating(Duration::ZERO);
            assert_eq!(deadline.due(), Some(5 * SECOND));

            deadline.on_response(Response::Claim, Duration::ZERO);
            let due = left + 2 * SECOND;
            assert_eq!(deadline.due(), Some(due));
            assert_eq!(
                deadline.expiry(due, || LocalWait::Dedicated),
                Expiry::Unreported
            );
        }
    }

    /// The manual: the timeout that the user wrote selects the row, even if a login has used part of it.
    #[test]
    fn login_does_not_change_the_result_without_a_controller() {
        for (timeout, login, expected) in [
            (0, 10, (15, Expiry::Undecided)),
            (2, 10, (15, Expiry::Undecided)),
            (6, 3, (5, Expiry::Unreported)),
            (6, 10, (2, Expiry::Unreported)),
            (60, 10, (52, Expiry::Unreported)),
        ] {
            let mut draft = crate::data::Draft {
                timeout: Some(timeout * SECOND),
                ..Default::default()
            };
            draft.deduct(login * SECOND);
            let mode = WaitMode::first(draft.timeout, draft.deducted, Decider::Controller);
            let deadline = Deadline::new(mode, draft.timeout);
            let found = run(deadline, Reached::SilentController, LocalWait::Dedicated);
            assert_eq!(found, expected, "{timeout} s after a login of {login} s");
        }
    }

    #[test]
    fn follow_up_of_a_long_timeout_waits_longer_only_for_a_slow_server() {
        for (latency, expected) in [(0, 2), (1, 6), (3, 18)] {
            let mut deadline = Deadline::new(WaitMode::AfterLong, Some(Duration::ZERO));
            deadline.on_creating(Duration::ZERO);
            deadline.on_response(Response::Claim, latency * SECOND);
            assert_eq!(deadline.due(), Some(expected * SECOND));
        }
    }
}

//! Decides what a call with `if_unavailable(Proceed)` does after its acquisition has failed. No I/O.

use std::time::Duration;

use crate::claim::REPORT_TIMEOUT;
use crate::data::AcquireError;

/// How the acquisition failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    Timeout,
    Unavailable,
    /// A failure that no outage causes, such as a denial.
    Definite,
}

impl From<&AcquireError> for Failure {
    fn from(error: &AcquireError) -> Self {
        match error {
            AcquireError::Timeout { .. } => Self::Timeout,
            AcquireError::Unavailable(_) => Self::Unavailable,
            _ => Self::Definite,
        }
    }
}

/// What is known about a failed call.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailedCall {
    pub(super) failure: Failure,
    pub(super) waited: Duration,
    pub(super) timeout: Option<Duration>,
    /// Whether a controller was running during the wait, so that the limit was full.
    pub(super) is_queued: bool,
    /// Whether a request of the client got no response during the wait.
    pub(super) was_interrupted: bool,
    /// Whether the client currently observes no outage.
    pub(super) is_healthy: bool,
}

/// The next step of a failed call. Work runs without slots only after a probe has proved an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    /// Return the error.
    Fail,
    /// Report a timeout, even if an outage has started since the call was queued.
    TimeOut,
    /// Try once more, because an interruption has used up the timeout.
    TryOnce,
    /// Proceed if a probe confirms an outage, and otherwise return the error.
    ProbeOrFail,
    /// Proceed if a probe confirms an outage, and otherwise try once more.
    ProbeOrTryOnce,
}

pub(super) fn next_step(call: FailedCall) -> NextStep {
    if call.failure == Failure::Definite {
        return NextStep::Fail;
    }

    let has_timed_out = call.timeout.is_some_and(|timeout| call.waited >= timeout);
    if has_timed_out && call.is_queued {
        // After an interruption, a probe can overtake a call whose limit is free.
        if call.was_interrupted && call.is_healthy {
            return NextStep::TryOnce;
        }
        return NextStep::TimeOut;
    }

    // A timeout can expire before the health monitor has a result.
    let has_no_report = has_timed_out && call.waited >= REPORT_TIMEOUT;
    if call.was_interrupted || has_no_report {
        return NextStep::ProbeOrTryOnce;
    }
    if call.failure == Failure::Unavailable {
        return NextStep::ProbeOrFail;
    }
    NextStep::Fail
}

#[cfg(test)]
mod tests {
    use super::Failure::{Definite, Timeout, Unavailable};
    use super::NextStep::{Fail, ProbeOrFail, ProbeOrTryOnce, TimeOut, TryOnce};
    use super::*;

    #[test]
    fn call_is_probed_only_if_an_outage_can_explain_its_failure() {
        for (failure, waited, timeout, facts, expected) in [
            (Definite, 9, Some(1), "interrupted outage", Fail),
            (Timeout, 0, Some(0), "", Fail),
            (Timeout, 1, Some(1), "", Fail),
            (Timeout, 9, None, "", Fail),
            (Timeout, 5, Some(1), "", ProbeOrTryOnce),
            (Timeout, 1, Some(1), "interrupted", ProbeOrTryOnce),
            (Timeout, 9, Some(9), "queued", TimeOut),
            (Timeout, 9, Some(9), "queued interrupted", TryOnce),
            (Timeout, 9, Some(9), "queued interrupted outage", TimeOut),
            (Unavailable, 9, Some(9), "queued interrupted", TryOnce),
            (Unavailable, 9, Some(9), "queued outage", TimeOut),
            (Unavailable, 1, Some(9), "queued", ProbeOrFail),
            (Unavailable, 1, None, "", ProbeOrFail),
            (Unavailable, 30, None, "interrupted", ProbeOrTryOnce),
        ] {
            let call = FailedCall {
                failure,
                waited: Duration::from_secs(waited),
                timeout: timeout.map(Duration::from_secs),
                is_queued: facts.contains("queued"),
                was_interrupted: facts.contains("interrupted"),
                is_healthy: !facts.contains("outage"),
            };
            assert_eq!(next_step(call), expected, "{call:?}");
        }
    }
}

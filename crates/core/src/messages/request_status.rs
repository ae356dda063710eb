//! The human-readable status of a request, shared by events, claim statuses, the CLI, the UI and
//! metrics.
//!
//! `ledger/queries.rs` builds it. A client has less information than a controller, so it uses the
//! controller's own message when [`Reason::is_controller_only`] is true.

use std::borrow::Cow;

use super::{Cause, Reason, RequestPhase, WaitMessage};
use crate::data::LimitKey;

/// The state of a request, with a reason and a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestStatus {
    /// The phase of the request.
    pub phase: RequestPhase,
    /// Why the request is waiting. [`Reason::Unknown`] in any other phase.
    pub reason: Reason,
    /// The reason in output. Where that is unknown, the phase, or the name that a controller reported.
    pub reason_name: Cow<'static, str>,
    /// The message without usage figures, for tables.
    pub brief: String,
    /// The full message, with current usage figures.
    pub message: String,
    /// Whether a user or administrator must act before the request can be granted.
    pub needs_attention: bool,
    /// The limit or lock that blocks the request, if any.
    pub limit: Option<LimitKey>,
}

impl RequestStatus {
    /// Returns the status of a waiting request.
    pub(crate) fn waiting(cause: &Cause, message: WaitMessage) -> Self {
        Self {
            phase: RequestPhase::Waiting,
            reason: cause.code(),
            reason_name: cause.reason().into(),
            brief: message.summary.unwrap_or_else(|| message.text.clone()),
            message: message.text,
            needs_attention: cause.needs_attention(),
            limit: cause.limit().cloned(),
        }
    }

    /// Returns the status of a new request that has not been evaluated yet.
    pub fn unevaluated() -> Self {
        Self::waiting(&Cause::Unsettled, Cause::Unsettled.sentence().into())
    }

    /// Returns the status of a request that is not waiting and needs no user action.
    pub(crate) fn in_phase(phase: RequestPhase, message: &str) -> Self {
        Self {
            phase,
            reason: Reason::Unknown,
            reason_name: phase.as_str().into(),
            brief: message.to_owned(),
            message: message.to_owned(),
            needs_attention: false,
            limit: None,
        }
    }
}

/// Returns the message for a request whose limit the user does not have permission to read, until a
/// controller reports a reason.
pub fn unread(limit: &str) -> String {
    format!("permission denied reading {limit}, and the controller has not reported a reason yet")
}

/// The message for a Job that holds slots but never had a pod. Only the Job controller knows the
/// cause.
pub const NO_PODS: &str = "Kubernetes has created none of its pods. Run `kubectl describe job` \
     for the cause: a missing ServiceAccount or PriorityClass, an exhausted ResourceQuota, or a \
     policy that denies the pods";

/// Returns whether `reason` is the name of [`Reason::LimitNotFound`].
pub fn is_missing(reason: &str) -> bool {
    Reason::parse(reason) == Reason::LimitNotFound
}

//! The status of a request in words. Events, statuses, commands, pages and metrics all use it.
//!
//! The ledger composes it (`questions.rs`). A reader that sees less than a controller uses the controller's own text
//! if [`is_met_by_controllers`] says so. This module decides nothing.

use std::borrow::Cow;

use super::{Cause, Reason, RequestPhase, WaitMessage};
use crate::data::LimitKey;

/// The status of a request in words.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Told {
    /// `Waiting`, `Granting`, `Aborting` or `Held`.
    pub state: &'static str,
    /// Why, in one CamelCase word.
    pub reason: Cow<'static, str>,
    /// Why, in one sentence: the first part of the message, for tables.
    pub brief: String,
    /// Why, with the current numbers.
    pub message: String,
    /// A user or an operator has to do something before the request can be granted.
    pub needs_attention: bool,
    /// The limit or lock that it waits for, if it is one.
    pub limit: Option<LimitKey>,
}

impl Told {
    /// It waits, for this cause; the message has the numbers.
    pub(crate) fn waiting(cause: &Cause, message: WaitMessage) -> Self {
        Self {
            state: RequestPhase::Waiting.as_str(),
            reason: cause.reason().into(),
            brief: message.summary.unwrap_or_else(|| message.text.clone()),
            message: message.text,
            needs_attention: cause.needs_attention(),
            limit: cause.limit().cloned(),
        }
    }

    /// The request is new, and nothing else is known of it yet.
    pub fn just_come() -> Self {
        Self::waiting(&Cause::Unsettled, Cause::Unsettled.sentence().into())
    }

    /// The controller is working on it, and users have nothing to do.
    pub(crate) fn under_way(phase: RequestPhase, message: &str) -> Self {
        let state = phase.as_str();
        Self {
            state,
            reason: state.into(),
            brief: message.to_owned(),
            message: message.to_owned(),
            needs_attention: false,
            limit: None,
        }
    }

    /// Returns the `state` field as an enum. An unrecognised state counts as waiting.
    pub fn phase(&self) -> RequestPhase {
        RequestPhase::parse(self.state).unwrap_or(RequestPhase::Waiting)
    }

    /// Returns the `reason` field as an enum: [`Reason::Unknown`] unless the request is waiting.
    pub fn reason(&self) -> Reason {
        Reason::parse(&self.reason)
    }
}

/// The status of a request that names a limit or lock which the reader may not see, before a controller has said more.
pub fn unread(limit: &str) -> String {
    format!("{limit} may not be read, and no controller has said yet why this waits")
}

/// The message for a Job that has its slots and never had a pod. Only the Job controller knows the cause.
pub const NO_PODS: &str = "Kubernetes has created none of its pods. `kubectl describe job` says why: the ServiceAccount or PriorityClass does not exist, a ResourceQuota is used up, or a policy refuses the pods";

/// Whether a request with this reason names a limit or lock that does not exist.
pub fn is_missing(reason: &str) -> bool {
    Reason::parse(reason) == Reason::LimitNotFound
}

/// Whether a request with this reason only lacks room.
pub fn lacks_room(reason: &str) -> bool {
    Reason::parse(reason).is_capacity()
}

/// Whether only a controller can know this reason, because nothing in limits and pods shows it.
pub fn is_met_by_controllers(reason: &str) -> bool {
    Reason::parse(reason).is_controller_only()
}

//! Explains why a request is not granted, with the controller's message on the claim (see
//! `crates/core/src/messages`) and the holders of the limit that it blames.
//!
//! Without a message, the state of the limits is listed. The text is informational, but the flags of
//! [`Obstacles`] select the caller's error. Also tested by `tests/sdk_shared/acquiring.rs`.

use std::time::Duration;

use super::limit_state::{HOLDERS_LISTED_MAX, Read, State, read_limits};
use super::probe_server::{OutageEvidence, check_responds};
use super::{
    NameStatus, Priority, RESPONSE_TIMEOUT_MIN, Retry, Retryable as _, Store, StoreError, limiter,
};
use crate::data::{Found, Health, LimitStatus, Obstacles, OnDemandLock, Wanted, label};
use sluice_api::claim::{ClaimPhase, LimitReference};
use sluice_api::granted::GrantedKind;
use sluice_api::text::truncated_list;
use sluice_core::{Reason, unread};

/// Timeout for reading the state, after which the message is built without it.
const READ_TIMEOUT: Duration = RESPONSE_TIMEOUT_MIN;
/// Time within which a running controller counts a request in the status of its limit.
pub(crate) const COUNTED_WITHIN: Duration =
    Duration::from_millis(sluice_core::bounds::COUNTED_WITHIN.0);
/// Time within which a running controller grants free slots.
const GRANTED_WITHIN: Duration = Duration::from_secs(3);
/// How long the figures in a claim's status are repeated without a warning.
const FIGURES_CURRENT_FOR: Duration = Duration::from_secs(30);
/// The explanation if its reads got no permit in time.
const UNREAD: &str =
    "the cause was not queried, because this client has too many requests in flight";
/// Message fragment for when no controller is running.
pub(crate) const NO_CONTROLLER: &str =
    "no controller is responding (run `sluice check` for details)";

/// Returns the message fragment for a request on which no controller has reported.
pub(crate) fn unreported(has_recent_report: bool) -> &'static str {
    if has_recent_report {
        "the controller is running, but has not decided on this request"
    } else {
        NO_CONTROLLER
    }
}

/// A request's wait for the controller.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ControllerWait {
    pub(crate) duration: Duration,
    /// Whether a controller has recently reported on any claim of the client.
    pub(crate) has_recent_report: bool,
}

/// The controller's explanation in a claim's status.
#[derive(Debug)]
struct StatusMessage {
    reason: Reason,
    message: String,
    ahead: Option<u32>,
    /// The limit or lock that the message blames.
    limit: Option<LimitReference>,
}

impl StatusMessage {
    /// Returns the message for a request that has waited for `waited`. The controller rewrites a status
    /// when its reason changes, but not for new figures or holders.
    fn displayed(&self, waited: Duration) -> String {
        let has_figures = self.reason.is_capacity() || self.reason == Reason::NamespaceFull;
        if has_figures && waited >= FIGURES_CURRENT_FOR {
            format!("{} (these figures may be outdated)", self.message)
        } else {
            self.message.clone()
        }
    }

    /// Returns whether the message blames this limit or lock.
    fn blames(&self, status: &LimitStatus) -> bool {
        let (Some(blamed), Some(found)) = (&self.limit, &status.found) else {
            return false;
        };
        let is_same_kind = (blamed.kind == GrantedKind::Lock) == found.slots.is_none();
        let key = status.key();
        is_same_kind && (key == blamed.key || key == format!("{}/{}", blamed.namespace, blamed.key))
    }
}

/// Explains why a request is still not granted after `waited`, as a message and as values. `claim`
/// is the name of its claim, if it has one.
pub(crate) async fn explain(
    store: &dyn Store,
    wanted: &[Wanted],
    on_demand: &[OnDemandLock],
    waited: ControllerWait,
    claim: Option<&str>,
) -> (String, Obstacles) {
    let (state, reported) = read_state(store, wanted, claim).await;
    let text = match outage(store, &state, reported.as_ref()).await {
        Some(outage) => outage,
        None => detail(
            waited,
            &state.displayed(),
            &state.names,
            reported.as_ref(),
            on_demand,
        ),
    };

    // The reason can be seconds old. A limit that has holders has finished its recount since.
    let has_no_holders = |limit: &LimitStatus| {
        limit
            .found
            .as_ref()
            .is_none_or(|found| found.holders.is_empty())
    };
    let is_recounting = reported
        .as_ref()
        .is_some_and(|reported| reported.reason == Reason::LimitNotCounted)
        && state.limits.iter().any(has_no_holders);
    let has_paused_names = state.names.iter().any(|names| names.paused().is_some());

    let obstacles = Obstacles {
        is_reported: reported.is_some(),
        is_controller_absent: reported.is_none()
            && is_controller_absent(waited, &state.limits, has_paused_names),
        is_undecided: false,
        limits: state.limits,
        ahead: reported.and_then(|reported| reported.ahead),
        is_recounting,
    };
    (text, obstacles)
}

/// Like [`explain`], but returns only the message, with holders shortened by [`abbreviate`].
pub(crate) async fn brief(
    store: &dyn Store,
    wanted: &[Wanted],
    on_demand: &[OnDemandLock],
    waited: ControllerWait,
    claim: Option<&str>,
) -> String {
    let (state, status) = read_state(store, wanted, claim).await;
    if let Some(outage) = outage(store, &state, status.as_ref()).await {
        return outage;
    }

    let mut limits = state.displayed();
    abbreviate(&mut limits);
    detail(waited, &limits, &state.names, status.as_ref(), on_demand)
}

/// Describes an unreachable or overloaded API server, which must not be reported as a missing
/// permission.
async fn outage(
    store: &dyn Store,
    state: &State,
    reported: Option<&StatusMessage>,
) -> Option<String> {
    let is_read = |status: &LimitStatus| status.missing || status.found.is_some();
    let mut errors = state.errors.iter().flatten();
    let why = match errors.find(|error| error.is_transient()) {
        _ if reported.is_some() => return None,
        Some(StoreError::Unknown(why) | StoreError::Unavailable { why, .. }) => why.clone(),
        Some(error) => return Some(error.to_string()),
        None if state.limits.iter().any(is_read) => return None,
        None if limiter::is_saturated(store) => return Some(UNREAD.to_owned()),
        None => check_responds(store, "", false, OutageEvidence::FailureOrDelay)
            .await
            .err()?
            .to_string(),
    };
    Some(format!("{}: {why}", Health::ServerUnreachable))
}

/// Explains the wait of a request whose ID is the name of a granted claim. Its limits may be free.
pub(crate) async fn occupant(store: &dyn Store, id: &str) -> Option<String> {
    tokio::time::timeout(
        READ_TIMEOUT,
        limiter::send(store, Priority::Ordinary, store.get(id)),
    )
    .await
    .ok()?
    .ok()??
    .is_held()
    .then(|| {
        format!(
            "claim {id} is held by an earlier acquisition with this id, until that releases it \
             or stops renewing it for one lease; a timeout above the lease takes it over"
        )
    })
}

/// Shows each holder that has a description by that description alone. Claim names are long and
/// random.
fn abbreviate(statuses: &mut [LimitStatus]) {
    let found = statuses
        .iter_mut()
        .filter_map(|status| status.found.as_mut());
    for held_by in found.flat_map(|found| &mut found.holders) {
        if !held_by.holder.is_empty() {
            held_by.who = std::mem::take(&mut held_by.holder);
        }
    }
}

/// Reads the limits and the claim's status concurrently. Returns neither on a timeout.
async fn read_state(
    store: &dyn Store,
    wanted: &[Wanted],
    claim: Option<&str>,
) -> (State, Option<StatusMessage>) {
    let limits = read_limits(store, wanted, Retry::IMMEDIATE, Read::Cached);
    let reads = futures::future::join(limits, status_message(store, claim));
    tokio::time::timeout(READ_TIMEOUT, reads)
        .await
        .unwrap_or_default()
}

async fn status_message(store: &dyn Store, claim: Option<&str>) -> Option<StatusMessage> {
    let name = claim?;
    let claim = Retry::IMMEDIATE
        .send(store, || store.get(name))
        .await
        .ok()??;
    if claim.status.phase == ClaimPhase::Granted {
        // The claim was granted to another acquisition of this client.
        return None;
    }

    let reason = claim.status.reason;
    (!reason.is_empty()).then(|| StatusMessage {
        reason: Reason::parse(&reason),
        message: claim.status.message,
        ahead: claim.status.ahead,
        limit: claim.status.limit,
    })
}

/// Formats the explanation for a request that has waited for `waited`.
fn detail(
    waited: ControllerWait,
    statuses: &[LimitStatus],
    names: &[NameStatus],
    reported: Option<&StatusMessage>,
    on_demand: &[OnDemandLock],
) -> String {
    if let Some(reported) = reported {
        // The message can be old, and lacks the names of claims and the holders of other namespaces.
        let blamed = statuses.iter().find(|status| reported.blames(status));
        let holders = blamed.and_then(|status| holders(status.found.as_ref()?));
        let held_by =
            holders.map_or_else(String::new, |holders| format!("; now held by {holders}"));
        return reported.displayed(waited.duration) + &held_by;
    }

    let parts = statuses.iter().enumerate().map(|(index, limit)| {
        let what = format!("{} {}", limit.kind(), label(limit.key(), on_demand));
        // The controller is about to report a reason, so the missing permission is no problem.
        if !limit.missing && limit.found.is_none() && waited.duration < COUNTED_WITHIN {
            return format!("{what}: not granted yet");
        }
        status(&what, limit, names.get(index).and_then(NameStatus::paused))
    });
    let mut parts: Vec<String> = parts.collect();

    let has_paused_names = names.iter().any(|names| names.paused().is_some());
    if is_controller_absent(waited, statuses, has_paused_names) {
        parts.push(NO_CONTROLLER.to_owned());
    }

    if parts.is_empty() {
        "failed to read what is blocking the request".to_owned()
    } else {
        parts.join("; ")
    }
}

/// Returns whether no controller appears to be running. A running controller counts a waiting
/// request within [`COUNTED_WITHIN`], in the limit that blocks it, and grants free slots within
/// [`GRANTED_WITHIN`]. A slot whose name is paused is not free.
fn is_controller_absent(
    waited: ControllerWait,
    statuses: &[LimitStatus],
    has_paused_names: bool,
) -> bool {
    let mut found = statuses.iter().filter_map(|status| status.found.as_ref());
    let is_each_read = !statuses.is_empty() && found.clone().count() == statuses.len();
    if waited.has_recent_report || !is_each_read {
        return false;
    }

    let uncounted = found.clone().all(|limit| limit.waiting == 0);
    let is_free = |limit: &Found| {
        limit.held == 0 && limit.coming_back == 0 && limit.waiting == 0 && limit.idle.is_empty()
    };
    let free = found.all(is_free) && !has_paused_names;

    (waited.duration >= COUNTED_WITHIN && uncounted) || (waited.duration >= GRANTED_WITHIN && free)
}

fn status(what: &str, status: &LimitStatus, paused_names: Option<&str>) -> String {
    // The controller creates the limit of a worker.
    if status.missing && status.key().contains(':') {
        return format!("{what} has not been created yet");
    }
    if status.missing {
        return format!("{what} does not exist");
    }
    let Some(found) = &status.found else {
        return unread(what);
    };
    if !found.idle.is_empty() {
        return format!("{what} {}", found.idle);
    }

    let held = match found.slots {
        Some(slots) if found.coming_back > 0 => {
            let used = found.held.saturating_add(found.coming_back);
            format!("{used} of {slots} slots are used and refilling")
        }
        Some(slots) => format!("{} of {slots} slots are held", found.held),
        None if found.held == 0 => "not held".to_owned(),
        None => "held".to_owned(),
    };

    let by = if found.coming_back > 0 {
        ", held by"
    } else {
        " by"
    };
    let holders = holders(found).map(|holders| format!("{by} {holders}"));
    let waiting = (found.waiting > 0).then(|| format!(", {} waiting", found.waiting));
    let paused = paused_names.map(|names| format!(", paused: {names}"));
    let details: String = [holders, waiting, paused].into_iter().flatten().collect();
    format!("{what}: {held}{details}")
}

/// Lists the first holders, if there are any.
fn holders(found: &Found) -> Option<String> {
    (!found.holders.is_empty()).then(|| truncated_list(&found.holders, HOLDERS_LISTED_MAX))
}

#[cfg(test)]
#[path = "explain_tests.rs"]
mod tests;

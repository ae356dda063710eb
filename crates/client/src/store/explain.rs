//! Explains why a request is not granted, with the controller's message on the claim (see
//! `crates/core/src/messages`) and the holders of the limit that it blames.
//!
//! Without a message, the state of the limits is listed. The text is informational, but the flags of
//! [`Obstacles`] select the caller's error. Also tested by `tests/sdk_shared/acquiring.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use super::{
    NameStatus, Priority, RESPONSE_TIMEOUT_MIN, RequestPermit, Retry, Retryable as _, Store,
    StoreError, limiter,
};
use crate::data::{Found, Health, HeldBy, LimitStatus, Lookup, Obstacles, Wanted};
use sluice_api::claim::{ClaimPhase, LimitReference};
use sluice_api::granted::GrantedKind;
use sluice_api::text::truncated_list;
use sluice_core::{Reason, unread};

/// Maximum number of holders listed in a message.
const HOLDERS_LISTED_MAX: usize = 5;
/// Timeout for reading the state, after which the message is built without it.
const READ_TIMEOUT: Duration = RESPONSE_TIMEOUT_MIN;
/// Timeout for the read that checks whether the server responds.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The shorter timeout for a server that has never responded.
const FIRST_PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Placeholder name to read if there is no claim yet. An empty name would list all claims.
pub(crate) const NO_CLAIM: &str = "none";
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

/// Which results of a read count as an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum OutageEvidence {
    /// Only a failure. A slow response says nothing against an earlier report of the controller.
    Failure,
    /// A failure, or a slow response.
    FailureOrDelay,
}

/// The API server does not respond, for this reason.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ServerOutage(String);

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

/// Whether a read must include the latest writes.
#[derive(Clone, Copy)]
enum Read {
    Consistent,
    Cached,
}

/// The state of the requested limits and locks.
#[derive(Default)]
struct State {
    limits: Vec<LimitStatus>,
    /// The state of each limit's slot names, in the same order.
    names: Vec<NameStatus>,
    /// The end time of each listed hold, by the name of its claim.
    hold_ends: BTreeMap<String, Timestamp>,
    /// The error that left each limit unread, in the same order.
    errors: Vec<Option<StoreError>>,
}

impl State {
    /// Returns the limits with the end time of each hold appended to its description.
    fn displayed(&self) -> Vec<LimitStatus> {
        let mut limits = self.limits.clone();
        let found = limits.iter_mut().filter_map(|limit| limit.found.as_mut());
        for held_by in found.flat_map(|found| &mut found.holders) {
            if let Some(end) = held_by
                .claim
                .as_ref()
                .and_then(|claim| self.hold_ends.get(claim))
            {
                let description = format!("{} until {end:.0}", held_by.holder);
                description.trim_start().clone_into(&mut held_by.holder);
            }
        }
        limits
    }
}

/// Explains why a request is still not granted after `waited`, as a message and as values. `claim`
/// is the name of its claim, if it has one.
pub(crate) async fn explain(
    store: &dyn Store,
    wanted: &[Wanted],
    waited: ControllerWait,
    claim: Option<&str>,
) -> (String, Obstacles) {
    let (state, reported) = read_state(store, wanted, claim).await;
    let text = match outage(store, &state, reported.as_ref()).await {
        Some(outage) => outage,
        None => detail(waited, &state.displayed(), &state.names, reported.as_ref()),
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
    waited: ControllerWait,
    claim: Option<&str>,
) -> String {
    let (state, status) = read_state(store, wanted, claim).await;
    if let Some(outage) = outage(store, &state, status.as_ref()).await {
        return outage;
    }

    let mut limits = state.displayed();
    abbreviate(&mut limits);
    detail(waited, &limits, &state.names, status.as_ref())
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

/// Checks that the server responds by reading `claim`, which need not exist. `has_responded` is set
/// if the server has responded before.
pub(crate) async fn check_responds(
    store: &dyn Store,
    claim: &str,
    has_responded: bool,
    evidence: OutageEvidence,
) -> Result<(), ServerOutage> {
    // The requests in flight are evidence enough, and the caller's timeout has expired.
    if limiter::is_saturated(store) {
        return match limiter::queue_error(store) {
            StoreError::Unknown(why) => Err(ServerOutage(why)),
            _ => Ok(()),
        };
    }
    let _permit = RequestPermit::acquire(store, Priority::Ordinary).await;

    let timeout = if has_responded {
        PROBE_TIMEOUT
    } else {
        FIRST_PROBE_TIMEOUT
    };
    let claim = if claim.is_empty() { NO_CLAIM } else { claim };

    let read = || Retry::IMMEDIATE.run(|| store.get(claim));
    let response = async {
        match read().await {
            // One failure is not an outage, but its `Retry-After` exceeds the retry window.
            Err(StoreError::Unavailable { pause, .. }) => tokio::time::sleep(pause).await,
            response => return response,
        }
        read().await
    };

    match tokio::time::timeout(timeout, response).await {
        Ok(Err(StoreError::Unknown(why) | StoreError::Unavailable { why, .. })) => {
            Err(ServerOutage(why))
        }
        Err(_) if evidence == OutageEvidence::FailureOrDelay => {
            Err(ServerOutage(no_response(store)))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Returns the cause for a request that timed out.
pub(crate) fn no_response(store: &dyn Store) -> String {
    match store.server() {
        Some(server) => format!("request to {server} timed out"),
        None => "request timed out".to_owned(),
    }
}

/// Reads the state of these limits and locks, and the descriptions of their first few holders.
pub(crate) async fn look_up(store: &dyn Store, wanted: &[Wanted]) -> Vec<Lookup> {
    let state = read_limits(
        store,
        wanted,
        Retry::SHORT.without_deadline(),
        Read::Consistent,
    )
    .await;
    let lookups = state
        .limits
        .into_iter()
        .zip(state.errors)
        .map(|(status, error)| Lookup {
            error: error.map(|error| error.for_request(&format!("failed to read {}", status.what))),
            status,
        });
    lookups.collect()
}

/// Like [`look_up`], but also returns the state of slot names and the end times of holds.
async fn read_limits(store: &dyn Store, wanted: &[Wanted], retry: Retry, read: Read) -> State {
    let reads = wanted.iter().map(|wanted| {
        retry.send(store, move || match read {
            Read::Consistent => store.read_limit(wanted),
            Read::Cached => store.read_cached_limit(wanted),
        })
    });
    let reads = futures::future::join_all(reads).await;

    let errors = reads
        .iter()
        .map(|read| read.as_ref().err().cloned())
        .collect();
    let unread = |wanted| (LimitStatus::of(wanted), NameStatus::default());
    let (mut statuses, names): (Vec<LimitStatus>, _) = reads
        .into_iter()
        .zip(wanted)
        .map(|(read, wanted)| read.unwrap_or_else(|_| unread(wanted)))
        .unzip();

    let lookups = statuses
        .iter_mut()
        .filter_map(|status| status.found.as_mut())
        .flat_map(|found| found.holders.iter_mut().take(HOLDERS_LISTED_MAX))
        .map(|held_by| load_description(store, held_by, retry));
    let hold_ends = futures::future::join_all(lookups).await;

    State {
        limits: statuses,
        names,
        hold_ends: hold_ends.into_iter().flatten().collect(),
        errors,
    }
}

/// Fills in a holder's description from its claim, if the claim is readable. If it is a hold,
/// returns the claim's name and end time.
pub(crate) async fn load_description(
    store: &dyn Store,
    held_by: &mut HeldBy,
    retry: Retry,
) -> Option<(String, Timestamp)> {
    let name = held_by.claim.clone()?;
    if !held_by.holder.is_empty() {
        return None;
    }

    // If the claim is unreadable, the message still includes its name.
    let claim = retry.send(store, || store.get(&name)).await.ok()??;
    // A claim without a grant has only taken the name of a deleted holder.
    claim.status.grants.first()?;

    // The end time of an unconfirmed hold is a placeholder.
    let end = claim
        .spec
        .hold_until()
        .filter(|end| *end > Timestamp::UNIX_EPOCH);
    held_by.holder = claim.spec.holder;
    Some((name, end?))
}

/// Formats the explanation for a request that has waited for `waited`.
fn detail(
    waited: ControllerWait,
    statuses: &[LimitStatus],
    names: &[NameStatus],
    reported: Option<&StatusMessage>,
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
        // The controller is about to report a reason, so the missing permission is no problem.
        if !limit.missing && limit.found.is_none() && waited.duration < COUNTED_WITHIN {
            return format!("{}: not granted yet", limit.what);
        }
        status(limit, names.get(index).and_then(NameStatus::paused))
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

fn status(status: &LimitStatus, paused_names: Option<&str>) -> String {
    let what = &status.what;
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
mod tests {
    use super::*;
    use crate::store::name_status::tests::named;

    /// Explains a wait for limits without slot names.
    fn detail(
        waited: Duration,
        limits: &[LimitStatus],
        reported: Option<&StatusMessage>,
    ) -> String {
        super::detail(silent_for(waited), limits, &[], reported)
    }

    fn silent_for(duration: Duration) -> ControllerWait {
        ControllerWait {
            duration,
            has_recent_report: false,
        }
    }

    fn holder(number: u32) -> HeldBy {
        HeldBy {
            who: format!("pod p{number}"),
            ..HeldBy::default()
        }
    }

    const SHORT_WAIT: Duration = Duration::from_secs(1);

    fn limit(found: Found) -> LimitStatus {
        LimitStatus {
            what: "limit api".to_owned(),
            found: Some(found),
            missing: false,
        }
    }

    #[test]
    fn repeated_figures_of_a_status_are_marked_as_possibly_outdated() {
        let unread = [LimitStatus {
            found: None,
            ..limit(Found::default())
        }];
        for (reason, seconds, is_marked) in [
            (Reason::WaitingForSlots, 3, false),
            (Reason::WaitingForSlots, 60, true),
            (Reason::LimitPaused, 60, false),
        ] {
            let status = StatusMessage {
                reason,
                message: "the controller's message".to_owned(),
                ahead: None,
                limit: None,
            };
            let text = detail(Duration::from_secs(seconds), &unread, Some(&status));
            assert!(text.starts_with("the controller's message"), "{text}");
            assert_eq!(text.contains("may be outdated"), is_marked, "{text}");
        }
    }

    #[test]
    fn message_lists_refilling_and_held_slots() {
        let mut rated = Found {
            slots: Some(10),
            coming_back: 10,
            waiting: 1,
            ..Found::default()
        };
        assert_eq!(
            detail(SHORT_WAIT, &[limit(rated.clone())], None),
            "limit api: 10 of 10 slots are used and refilling, 1 waiting"
        );
        rated.held = 1;
        rated.coming_back = 9;
        rated.holders.push(HeldBy {
            who: "claim c".to_owned(),
            claim: Some("c".to_owned()),
            holder: "run 7".to_owned(),
        });
        assert_eq!(
            detail(SHORT_WAIT, &[limit(rated)], None),
            "limit api: 10 of 10 slots are used and refilling, held by claim c (run 7), 1 waiting"
        );
    }

    #[test]
    fn message_explains_why_a_request_is_blocked() {
        let full = limit(Found {
            slots: Some(7),
            held: 7,
            waiting: 2,
            holders: (1..=7).map(holder).collect(),
            ..Found::default()
        });
        let missing = LimitStatus {
            what: "lock deploy".to_owned(),
            missing: true,
            ..LimitStatus::default()
        };
        assert_eq!(
            detail(SHORT_WAIT, &[full, missing], None),
            "limit api: 7 of 7 slots are held by pod p1, pod p2, pod p3, pod p4, pod p5 and 2 more, 2 waiting; \
             lock deploy does not exist"
        );
        assert_eq!(
            detail(SHORT_WAIT, &[], None),
            "failed to read what is blocking the request"
        );
        let paused = limit(Found {
            idle: "is paused".to_owned(),
            slots: Some(3),
            held: 2,
            waiting: 1,
            ..Found::default()
        });
        let paused = [paused];
        assert_eq!(detail(SHORT_WAIT, &paused, None), "limit api is paused");

        let reported = StatusMessage {
            reason: Reason::LimitPaused,
            message: r#"limit api is paused ("backup")"#.to_owned(),
            ahead: None,
            limit: None,
        };
        assert_eq!(
            detail(SHORT_WAIT, &paused, Some(&reported)),
            reported.message
        );
    }

    #[test]
    fn brief_form_names_holders_by_description() {
        let claim = |name: &str, description: &str| HeldBy {
            who: format!("claim {name}"),
            claim: Some(name.to_owned()),
            holder: description.to_owned(),
        };
        let mut statuses = [limit(Found {
            slots: Some(3),
            held: 3,
            holders: vec![claim("a", ""), claim("b", "release 1.4 (beta)"), holder(1)],
            ..Found::default()
        })];
        abbreviate(&mut statuses);
        assert_eq!(
            detail(SHORT_WAIT, &statuses, None),
            "limit api: 3 of 3 slots are held by claim a, release 1.4 (beta), pod p1"
        );
    }

    #[test]
    fn hold_is_listed_with_its_end_time() {
        let hold = HeldBy {
            who: "claim hold-1".to_owned(),
            claim: Some("hold-1".to_owned()),
            holder: "demo".to_owned(),
        };
        let state = State {
            errors: Vec::new(),
            limits: vec![limit(Found {
                held: 1,
                holders: vec![hold],
                ..Found::default()
            })],
            names: Vec::new(),
            hold_ends: [("hold-1".to_owned(), Timestamp::UNIX_EPOCH)].into(),
        };
        assert_eq!(
            detail(SHORT_WAIT, &state.displayed(), None),
            "limit api: held by claim hold-1 (demo until 1970-01-01T00:00:00Z)"
        );
    }

    #[test]
    fn controller_message_is_kept_with_the_holders_of_the_blamed_limit() {
        let held = |what: &str, slots, number| LimitStatus {
            what: what.to_owned(),
            ..limit(Found {
                slots,
                held: 1,
                holders: vec![holder(number)],
                ..Found::default()
            })
        };
        let requested = [
            held("limit api", Some(1), 1),
            held("lock api", None, 2),
            held("limit own/db", Some(9), 3),
        ];
        for (kind, key, expected) in [
            (
                GrantedKind::ConcurrencyLimit,
                "api",
                "cause; now held by pod p1",
            ),
            (GrantedKind::Lock, "api", "cause; now held by pod p2"),
            (
                GrantedKind::ConcurrencyLimit,
                "db",
                "cause; now held by pod p3",
            ),
            (GrantedKind::ConcurrencyLimit, "unread", "cause"),
        ] {
            let reported = StatusMessage {
                reason: Reason::SlotsReserved,
                message: "cause".to_owned(),
                ahead: None,
                limit: Some(LimitReference {
                    kind,
                    namespace: "own".to_owned(),
                    key: key.to_owned(),
                    other_kind_exists: None,
                }),
            };
            assert_eq!(detail(SHORT_WAIT, &requested, Some(&reported)), expected);
        }
    }

    #[test]
    fn unreadable_limit_is_reported_only_without_a_timely_report() {
        let hidden = LimitStatus {
            what: "limit own/api".to_owned(),
            ..LimitStatus::default()
        };
        assert_eq!(
            detail(SHORT_WAIT, std::slice::from_ref(&hidden), None),
            "limit own/api: not granted yet"
        );
        assert_eq!(
            detail(COUNTED_WITHIN, &[hidden], None),
            "permission denied reading limit own/api, and the controller has not reported a reason yet"
        );
    }

    #[test]
    fn limit_with_a_paused_name_is_not_reported_as_free() {
        let spec = named(2, &[("1", "disk full")]);
        let names = [NameStatus::new(&spec, sluice_core::NAMES_SCHEMA, false)];
        let unused = [limit(Found {
            slots: Some(2),
            ..Found::default()
        })];
        assert_eq!(
            super::detail(silent_for(GRANTED_WITHIN), &unused, &names, None),
            r#"limit api: 0 of 2 slots are held, paused: 1 ("disk full")"#
        );
        // A running controller would have counted the request by now.
        assert!(
            super::detail(silent_for(COUNTED_WITHIN), &unused, &names, None)
                .ends_with(NO_CONTROLLER)
        );
    }

    #[test]
    fn any_sign_of_a_controller_prevents_that_report() {
        let minute = Duration::from_secs(60);
        let shared = || limit(Found::default());
        let blocking = limit(Found {
            waiting: 1,
            ..Found::default()
        });
        let unread = LimitStatus {
            found: None,
            ..shared()
        };
        let reported = StatusMessage {
            reason: Reason::WaitingForSlots,
            message: String::new(),
            ahead: None,
            limit: None,
        };
        let full = limit(Found {
            held: 1,
            ..Found::default()
        });
        let responding = ControllerWait {
            duration: minute,
            has_recent_report: true,
        };

        assert!(detail(minute, &[shared(), shared()], None).contains(NO_CONTROLLER));
        for text in [
            detail(minute, &[shared(), blocking], None),
            detail(minute, &[shared(), unread], None),
            detail(minute, &[full], Some(&reported)),
            super::detail(responding, &[shared()], &[], None),
        ] {
            assert!(!text.contains(NO_CONTROLLER), "{text}");
        }
    }

    #[test]
    fn uncounted_request_reports_a_missing_controller() {
        let seconds = Duration::from_secs;
        let reports_no_controller = |waited: u64, found: Found| {
            detail(seconds(waited), &[limit(found)], None).contains("no controller is responding")
        };
        let free = Found::default();
        assert!(!reports_no_controller(2, free.clone()) && reports_no_controller(3, free.clone()));
        let full = Found {
            slots: Some(1),
            held: 1,
            ..Found::default()
        };
        assert!(!reports_no_controller(9, full.clone()) && reports_no_controller(10, full.clone()));
        let counted = Found { waiting: 1, ..full };
        assert!(!reports_no_controller(600, counted));
        let paused = Found {
            idle: "is paused".to_owned(),
            ..free
        };
        assert!(!reports_no_controller(9, paused));
    }
}

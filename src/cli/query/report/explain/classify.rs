//! Determines the state, reason and message of one pod, claim or Job: waiting, holding, finished or
//! unmanaged.

use std::borrow::Cow;

use super::state::State;
use crate::api::names;
use crate::cli::output::format;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::{self, RequestInfo};
use crate::cli::query::read::controller_health::{ControllerHealth, unserved_message};
use crate::cli::query::read::snapshot::{LimitLookup, Snapshot};
use crate::cli::query::report::named_slots;
use crate::cli::query::report::request_status::request_status;
use crate::ledger::{
    Amount, ClaimView, End, HolderKind, Lease, LimitKey, LimitObject, Mention, Mode, NO_PODS,
    Parsed, Reason, ReleasePolicy, RequestStatus, Uid,
};

/// The reasons for which a pod or Job stops waiting without a grant: it timed out, or a newer
/// request replaced it.
const ABANDON_REASONS: [Reason; 2] = [Reason::SlotTimeout, Reason::Superseded];

/// A state, a reason and a message.
pub(super) type StatusParts = (State, Cow<'static, str>, String);

/// Returns the state, reason and message of a pod, claim or Job.
pub(super) fn classify(pod: &RequestInfo, snapshot: &Snapshot) -> StatusParts {
    let view = &pod.view;
    let requests_nothing = !pod.has_request && view.granted.is_none();
    if requests_nothing && view.is_gate_open() {
        let mut text = "it has none of the annotations sluice.dev/slots, sluice.dev/locks and \
             sluice.dev/rate-limits"
            .to_owned();
        if let Some(key) = names::ASKING_ANNOTATIONS
            .iter()
            .find(|key| view.labels.get(key).is_some())
        {
            text.push_str(&format!("; {key} is a label here: make it an annotation"));
        }
        if let Some(cause) = &pod.unscheduled {
            text.push_str(&format!("; the pod is unschedulable: {cause}"));
        }
        return (State::NotOurs, "AsksForNothing".into(), text);
    }

    if request::is_terminal(&pod.phase) {
        return match view.claim {
            Some(_) => ended_claim(pod, snapshot),
            None => ended(pod, snapshot),
        };
    }
    if view.is_gate_open() {
        return held(pod, snapshot);
    }

    if !view.managed && view.job.is_some() {
        return (
            State::Waiting,
            "NotManaged".into(),
            "it is suspended but does not have the label sluice.dev/managed: \"true\", so \
             Sluice does not start it; resume it, which starts it without waiting, or recreate it"
                .to_owned(),
        );
    }
    if !view.managed {
        return (
            State::Waiting,
            "NotManaged".into(),
            "it has the gate sluice.dev/slots but not the label sluice.dev/managed: \"true\" \
             that controllers use to find pods; a controller adds the label at startup and \
             every ten minutes, or less often on a large cluster"
                .to_owned(),
        );
    }

    waiting(pod, snapshot)
}

fn waiting(pod: &RequestInfo, snapshot: &Snapshot) -> StatusParts {
    let mut status =
        request_status(snapshot, &pod.view.uid).unwrap_or_else(RequestStatus::unevaluated);
    if status.reason == Reason::OtherGates && !pod.other_gates.is_empty() {
        status.message = format!(
            "{}. Other gates: {}",
            status.message,
            pod.other_gates.join(", ")
        );
    }
    (status.phase.into(), status.reason_name, status.message)
}

fn held(pod: &RequestInfo, snapshot: &Snapshot) -> StatusParts {
    let view = &pod.view;
    let entries = entries(snapshot, &view.uid);
    let mut text: Vec<String> = entries
        .iter()
        .map(|(limit, lease, _)| holds(&limit.key, lease))
        .collect();
    let adopted = entries.iter().any(|(_, _, is_adopted)| *is_adopted);
    if adopted {
        text.push(
            "it was adopted while running and exceeds the capacity, so nothing more is granted \
             there until it fits"
                .to_owned(),
        );
    }

    let counted = |key: &LimitKey| entries.iter().any(|(limit, ..)| limit.key == *key);
    let missing = pod
        .view
        .granted
        .iter()
        .flat_map(|granted| granted.leases.iter())
        .map(|lease| &lease.limit)
        .filter(|key| !counted(key));
    let (started, lost): (Vec<&LimitKey>, Vec<&LimitKey>) = missing.partition(|key| {
        snapshot
            .limits
            .get(*key)
            .and_then(|limit| limit.spec.read())
            .is_some_and(|spec| !spec.adopts(view.kind()))
    });
    text.extend(
        started.iter().map(|key| {
            format!("{key} counts pods only during startup, and does not count this pod")
        }),
    );
    text.extend(lost.iter().map(|key| missing_lease(pod, key, snapshot)));

    if let Some(status) = empty_or_released(pod, &text, snapshot) {
        return status;
    }

    if view.job.is_some_and(|job| job.suspended) {
        text.push(
            "it was suspended after it started, and keeps its slots until it finishes".to_owned(),
        );
    }
    if view.job.is_some_and(|job| job.lacks_pods) {
        text.push(NO_PODS.to_owned());
    }
    if let Some(cause) = &pod.unscheduled {
        text.push(format!("the pod is unschedulable: {cause}"));
    }

    let is_counted = !lost.iter().any(|key| snapshot.unread(key).is_none());
    let reason = match (adopted, is_counted) {
        (true, _) => "Adopted",
        (false, true) => "SlotsGranted",
        (false, false) => "NotCounted",
    };
    (State::Held, reason.into(), text.join("; "))
}

/// Explains why a limit or lock that granted a request has no lease for it.
fn missing_lease(pod: &RequestInfo, key: &LimitKey, snapshot: &Snapshot) -> String {
    let view = &pod.view;
    match snapshot.limit(key) {
        LimitLookup::Unread(why) => format!(
            "{}, so it is unknown whether this holder is counted there",
            why.describe(key)
        ),
        LimitLookup::Absent => {
            format!("{key} no longer exists; if it is recreated, this holder will be counted")
        }
        LimitLookup::Read(limit) if limit.released.contains(&pod.view.uid) => {
            format!("an administrator released its slots of {key} (sluice.dev/release)")
        }
        LimitLookup::Read(limit) if is_disabled(limit) => {
            format!("{key} is disabled and counts no holders")
        }
        LimitLookup::Read(_) if !snapshot.serves(key, &view.namespace) => format!(
            "{key} does not count it, because it does not serve this namespace \
             (spec.allowedNamespaces)"
        ),
        LimitLookup::Read(_) if let Some(cause) = unserved(snapshot, view.namespace.as_str()) => {
            format!("{key} does not count it, and will not: {cause}")
        }
        LimitLookup::Read(_) => format!(
            "{key} does not count it yet; a controller will count it within ten minutes, \
             or later on a large cluster"
        ),
    }
}

/// Describes a holder that holds nothing, or a claim that its holder has released. `clauses`
/// describe its leases.
fn empty_or_released(
    pod: &RequestInfo,
    clauses: &[String],
    snapshot: &Snapshot,
) -> Option<StatusParts> {
    let view = &pod.view;
    if clauses.is_empty()
        && view.granted.is_some()
        && let Some(cause) = unserved(snapshot, view.namespace.as_str())
    {
        return Some((
            State::Held,
            "NotCounted".into(),
            format!("it is not counted: {cause}"),
        ));
    }

    if let Some(claim) = &view.claim
        && (claim.release || clauses.is_empty())
    {
        return Some(held_by_claim(claim, &clauses.join("; ")));
    }

    if clauses.is_empty() && view.granted.is_some() {
        return Some(granted_without_lease(pod, snapshot));
    }

    if clauses.is_empty() {
        return Some((State::Held, "NotCounted".into(), uncounted(pod, snapshot)));
    }

    None
}

/// Describes a pod or Job whose grant contains no lease.
fn granted_without_lease(pod: &RequestInfo, snapshot: &Snapshot) -> StatusParts {
    let status = |reason: &'static str, text: String| (State::Held, reason.into(), text);
    let Ok(wants) = &pod.view.parsed else {
        return status("SlotsGranted", "it holds nothing".to_owned());
    };

    // A worker's limit is deleted when it is idle, and has the mode of its family.
    let limit = |key: &LimitKey| snapshot.limits.get(key).or_else(|| snapshot.family_of(key));
    let is_missing = |key: &LimitKey| snapshot.unread(key).is_none() && limit(key).is_none();
    let needs_lease = |mention: &&Mention| {
        !mention.amount.is_rate() && !limit(&mention.limit).is_some_and(is_disabled)
    };
    let mut keys = wants.mentions.iter().map(|mention| &mention.limit);
    let without_lease = wants.mentions.iter().find(needs_lease);

    match (keys.find(|key| is_missing(key)), without_lease) {
        (Some(key), _) if wants.ignore_missing => status(
            "LimitIgnored",
            format!("it holds nothing: {key} does not exist (sluice.dev/if-missing: Ignore)"),
        ),
        (_, Some(Mention { limit, .. })) if wants.ignore_missing => status(
            "LimitIgnored",
            format!("it started without slots of {limit}, and has sluice.dev/if-missing: Ignore"),
        ),
        (_, Some(Mention { limit, .. })) => status(
            "NotCounted",
            format!("it started without slots of {limit}, which does not count it"),
        ),
        (_, None)
            if wants
                .mentions
                .iter()
                .any(|mention| mention.amount.is_rate()) =>
        {
            status(
                "SlotsGranted",
                "it holds nothing, because a rate limit is charged once, when a pod starts"
                    .to_owned(),
            )
        }
        (_, None) => status(
            "NotCounted",
            "it holds nothing, because the limits and locks that it requests are disabled"
                .to_owned(),
        ),
    }
}

/// Returns the warning for a namespace that is known to be unserved.
fn unserved(snapshot: &Snapshot, namespace: &str) -> Option<String> {
    let is_unserved = snapshot.controllers.health_of(namespace) == ControllerHealth::Unserved;
    is_unserved.then(|| unserved_message(namespace))
}

/// Describes a pod that is running without a grant, including whether it will ever be counted.
fn uncounted(pod: &RequestInfo, snapshot: &Snapshot) -> String {
    let bypassed = if pod.is_annotated_later {
        "it did not wait for its slots, because its annotation was written after it was \
         created. Only new pods wait, so annotate the pod template or manifest and recreate the \
         pod"
    } else {
        "it started without a grant"
    };

    let uid = &pod.view.uid;
    if let Some(why) = unserved(snapshot, pod.view.namespace.as_str()) {
        return format!("it did not wait for its slots, and is not counted: {why}");
    }
    if let Some((key, why)) = snapshot.unread_limit(uid) {
        return format!(
            "{bypassed}; {}, so it is unknown whether it is counted there",
            why.describe(&key)
        );
    }

    let uncounted = snapshot.uncounted(uid);
    let never = uncounted.never.map(|cause| cause.sentence());
    match (uncounted.soon.is_empty(), never) {
        (true, None) => format!(
            "{bypassed}. There is nothing to count: rate limits, startup limits and disabled \
             limits do not track running pods"
        ),
        (false, None) => format!(
            "{bypassed}. It is not counted yet: the controller finds such pods at startup and \
             every ten minutes, or less often on a large cluster"
        ),
        (true, Some(why)) => format!("{bypassed}. It is not counted, and will not be: {why}"),
        (false, Some(why)) => {
            let soon: Vec<String> = uncounted.soon.iter().map(ToString::to_string).collect();
            let soon = soon.join(", ");
            format!(
                "{bypassed}. A controller will count it in {soon} at its next sweep, but not \
                 everywhere: {why}"
            )
        }
    }
}

/// Describes a granted claim that its holder has released, or that no limit counts.
fn held_by_claim(claim: &ClaimView, holds: &str) -> StatusParts {
    match (claim.release, holds.is_empty()) {
        (true, true) => (
            State::Ended,
            "Released".into(),
            "its holder has released it, and it holds nothing".to_owned(),
        ),
        (true, false) => (
            State::Held,
            "Releasing".into(),
            format!("its holder has released it, and a controller is freeing its slots; {holds}"),
        ),
        (false, _) => (
            State::Held,
            "NotCounted".into(),
            "it was granted but is not counted yet. A controller counts such claims at startup \
             and every ten minutes, or less often on a large cluster"
                .to_owned(),
        ),
    }
}

/// Describes a finished claim: its status message, and any slots that are still lingering.
fn ended_claim(request: &RequestInfo, snapshot: &Snapshot) -> StatusParts {
    let reported = request.reported.as_ref();
    let message = reported.map_or("", |status| &status.message);
    let mut text = format!("it has finished ({})", request.phase);
    if !message.is_empty() {
        text.push_str(&format!(": {message}"));
    }

    let lingering: Vec<String> = entries(snapshot, &request.view.uid)
        .iter()
        .map(|(limit, ..)| limit.key.to_string())
        .collect();
    if !lingering.is_empty() {
        let terms = request.view.claim.as_ref().and_then(|claim| claim.terms);
        let bound = terms.map_or_else(String::new, |terms| {
            format!(" (at most {} s)", terms.linger().0 / 1_000)
        });
        text.push_str(&format!(
            "; its slots of {} remain in use until its holder is guaranteed to have noticed{bound}",
            lingering.join(", ")
        ));
    }

    let reason = reported
        .map(|status| &status.reason_name)
        .filter(|reason| !reason.is_empty());
    let reason = reason.unwrap_or(&request.phase).clone();
    (State::Ended, reason.into(), text)
}

fn holds(key: &LimitKey, lease: &Lease) -> String {
    let amount = match lease.amount {
        Amount::Slots(slots) | Amount::Rate(slots) => {
            format!("{} of {key}", format::counted(slots, "slot"))
        }
        Amount::Shared => format!("{key} in shared mode"),
        Amount::Exclusive => format!("{key} exclusively"),
    };
    let names = match named_slots::held(lease).as_slice() {
        [] => String::new(),
        names => format!(" ({})", named_slots::summary(names)),
    };
    let since = format::time(lease.granted_at);
    format!(
        "it has held {amount}{names} since {since}, token {}",
        lease.token.0
    )
}

fn is_disabled(limit: &LimitObject) -> bool {
    limit
        .spec
        .read()
        .is_some_and(|spec| spec.mode == Mode::Disabled)
}

fn ended(pod: &RequestInfo, snapshot: &Snapshot) -> StatusParts {
    let phase = &pod.phase;
    let entries = entries(snapshot, &pod.view.uid);
    let lingering: Vec<String> = entries
        .iter()
        .map(|(limit, ..)| {
            let confirmed =
                matches!(&limit.spec, Parsed::Read(spec) if spec.release == ReleasePolicy::Confirmed);
            let duration = if confirmed && pod.view.end() != End::Confirmed {
                "until its termination is confirmed (releasePolicy: Confirmed)"
            } else if pod.view.end() == End::Confirmed {
                "until a controller releases them"
            } else {
                "for settleSeconds, because the pod's termination could not be confirmed"
            };
            format!("{} keeps its slots {duration}", limit.key)
        })
        .collect();

    if lingering.is_empty() {
        let mut text = match snapshot.unread_limit(&pod.view.uid) {
            Some((key, why)) => format!(
                "it has terminated ({phase}); {}, so it is unknown whether its slots are free",
                why.describe(&key)
            ),
            None => format!("it has terminated ({phase}) and holds nothing"),
        };

        let mut reason = "Ended";
        let event = snapshot
            .events
            .get(&pod.view.uid)
            .and_then(|events| events.newest())
            .filter(|event| ABANDON_REASONS.contains(&event.reason));
        let reported = match pod.view.kind() {
            // A Job's status does not reliably show why it stopped waiting.
            HolderKind::Job => event.or(pod.reported.as_ref()),
            // The status is more specific than the event.
            HolderKind::Pod | HolderKind::Claim => pod.reported.as_ref().or(event),
        };
        if let Some(reported) = reported {
            text.push_str(&format!(". {}: {}", reported.reason_name, reported.message));
            if ABANDON_REASONS.contains(&reported.reason) {
                reason = reported.reason.as_str();
            }
        }
        return (State::Ended, reason.into(), text);
    }

    let text = format!("it has terminated ({phase}); {}", lingering.join("; "));
    (State::Ended, Reason::AwaitingProof.as_str().into(), text)
}

/// Returns all leases of a holder. The flag is true for leases in `status.adopted`.
pub(super) fn entries<'a>(
    snapshot: &'a Snapshot,
    uid: &Uid,
) -> Vec<(&'a LimitObject, &'a Lease, bool)> {
    let all = snapshot.limits.values().flat_map(|limit| {
        leases::entries(limit).map(move |(lease, adopted)| (limit, lease, adopted))
    });
    all.filter(|(_, lease, _)| lease.uid == *uid).collect()
}

//! The status of a waiting request, as reported by every command.
//!
//! The core computes the status from the objects that could be read. If those are not sufficient,
//! the controller's last message is used, or the cause is reported as unknown. Tested in
//! `explain/tests.rs`.

use super::mode::Inactive;
use super::overdue;
use crate::api::ConditionType;
use crate::cli::command_line::with_cluster_flags;
use crate::cli::output::format;
use crate::cli::query::read::controller_health::{
    ControllerHealth, is_controller_absent, no_leader_message, unserved_message,
};
use crate::cli::query::read::limits;
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::bounds::COUNTED_WITHIN;
use crate::ledger::{
    LimitKey, LimitObject, Reason, RequestPhase, RequestStatus, StatusReader, Uid, unread,
};

/// Returns the status of a request, or `None` if the ledger does not know it because it was just
/// created or deleted.
pub(in crate::cli) fn request_status(snapshot: &Snapshot, uid: &Uid) -> Option<RequestStatus> {
    read_status(snapshot, &mut snapshot.ledger.status_reader(), uid)
}

/// Like [`request_status`], with a reader of the snapshot's ledger that many requests share.
pub(in crate::cli) fn read_status(
    snapshot: &Snapshot,
    reader: &mut StatusReader<'_>,
    uid: &Uid,
) -> Option<RequestStatus> {
    let (namespace, controller_health) = controller_health(snapshot, uid);
    let mut status = observed_status(snapshot, reader, uid, &controller_health)?;
    status.message = with_cluster_flags(&status.message);
    status.brief = with_cluster_flags(&status.brief);

    Some(match controller_health {
        _ if status.phase() == RequestPhase::Held => status,
        ControllerHealth::Unserved => with_reason(
            &status,
            Reason::NamespaceNotServed.as_str(),
            &unserved_message(&namespace),
        ),
        // The user can fix such a request without waiting for a controller.
        ControllerHealth::NoLeader(_)
            if status.needs_attention && status.reason() != Reason::NoController =>
        {
            status
        }
        ControllerHealth::NoLeader(since) => with_reason(
            &status,
            Reason::NoController.as_str(),
            &no_leader_message(since),
        ),
        ControllerHealth::Unknown if status.phase() == RequestPhase::Granting => RequestStatus {
            message: format!(
                "{}, provided that a controller is running (you do not have permission to check)",
                status.message
            ),
            ..status
        },
        ControllerHealth::Leader(..) | ControllerHealth::Unknown => status,
    })
}

/// Returns the controller health for a request, and the namespace that it applies to.
///
/// A controller must serve the request's namespace and the namespaces of all its limits and locks,
/// so the first unhealthy one wins.
fn controller_health(snapshot: &Snapshot, uid: &Uid) -> (String, ControllerHealth) {
    let own = snapshot
        .requests
        .get(uid)
        .map(|request| request.view.namespace.clone());
    let named = snapshot.ledger.names(uid).into_iter();
    let mut healths = own
        .into_iter()
        .chain(named.map(|key| key.namespace.clone()))
        .map(|namespace| {
            (
                namespace.to_string(),
                snapshot.controllers.health_of(namespace.as_str()),
            )
        });

    let first = healths.next().unwrap_or_default();
    match first.1 {
        ControllerHealth::NoLeader(_) | ControllerHealth::Unserved => first,
        ControllerHealth::Leader(..) | ControllerHealth::Unknown => {
            let is_absent = |(_, health): &(String, ControllerHealth)| {
                matches!(
                    health,
                    ControllerHealth::NoLeader(_) | ControllerHealth::Unserved
                )
            };
            healths.find(is_absent).unwrap_or(first)
        }
    }
}

/// Derives the status from limits, requests and events.
fn observed_status(
    snapshot: &Snapshot,
    reader: &mut StatusReader<'_>,
    uid: &Uid,
    controller_health: &ControllerHealth,
) -> Option<RequestStatus> {
    let knows_all = |limit: &LimitKey| !snapshot.is_partly_read(limit);
    let status = reader.status(uid, knows_all)?;
    let reported = snapshot
        .reported_status(uid)
        .filter(|(reason, _)| !reason.is_empty());
    let repeat = |reason: &str, message: &str| {
        with_event_age(snapshot, uid, with_reason(&status, reason, message))
    };

    // The request is invalid, is being deleted, or has other gates, so its limits are irrelevant.
    if status.phase() == RequestPhase::Waiting
        && status.limit.is_none()
        && status.reason() != Reason::Pending
    {
        return Some(status);
    }

    let unlabelled = limit_lacking_labels(snapshot, &status);
    if let Some(unreadable_limit) = unreadable_limit(snapshot, uid).or(unlabelled) {
        return Some(match reported {
            Some((reason, message)) => repeat(reason, message),
            None => with_reason(
                &status,
                Reason::LimitNotReadable.as_str(),
                &unreadable_message(snapshot, uid, &unreadable_limit),
            ),
        });
    }

    if let Some(quarantined) = quarantined(snapshot, uid, &status) {
        return Some(quarantined);
    }

    // No limit counts a request whose updates the API server rejects, so this must precede the
    // check for an unresponsive controller.
    if let Some((reason, message)) = reported
        && Reason::parse(reason).is_controller_only()
    {
        return Some(repeat(reason, message));
    }

    // The claim of a back-off may be in a namespace that the user cannot read.
    if let Some((reason, message)) = reported
        && Reason::parse(reason) == Reason::BackingOff
        && !snapshot.ledger.names(uid).iter().all(knows_all)
    {
        return Some(repeat(reason, message));
    }

    if status.reason() == Reason::LimitNotFound
        && let Some(missing) = &status.limit
        && let Some(message) = snapshot.missing_limit_message(uid, missing)
    {
        let status = RequestStatus {
            brief: message.to_owned(),
            message: message.to_owned(),
            ..status
        };
        return Some(with_event_age(snapshot, uid, status));
    }

    let is_uncounted = is_unresponsive(snapshot, uid, &status);
    let has_leader = matches!(controller_health, ControllerHealth::Leader(..));
    let is_leaderless = matches!(controller_health, ControllerHealth::NoLeader(_));
    let evidence = overdue::Evidence {
        has_leader,
        is_uncounted,
    };
    if !is_leaderless
        && let Some((reason, message)) = overdue::infer(snapshot, uid, &status, evidence)
    {
        return Some(with_reason(&status, reason.as_str(), &message));
    }

    if is_uncounted {
        let message = unresponsive_message(controller_health);
        return Some(with_reason(&status, Reason::NoController.as_str(), message));
    }

    Some(with_pause_time(snapshot, status))
}

/// Adds the age of a request's latest event to a status that repeats it.
fn with_event_age(snapshot: &Snapshot, uid: &Uid, mut status: RequestStatus) -> RequestStatus {
    if let Some(time) = snapshot.events.get(uid).and_then(|event| event.time) {
        let age = format::age(snapshot.now, time);
        status.message = format!("{} (from an event {age} ago)", status.message);
    }
    status
}

/// Returns the message for a request that has an unreadable limit, and no reported reason.
fn unreadable_message(snapshot: &Snapshot, uid: &Uid, limit: &LimitKey) -> String {
    let arrival = snapshot.ledger.arrival(uid);
    if arrival.is_none_or(|arrival| snapshot.now.since(arrival) < COUNTED_WITHIN) {
        return unread(&limit.to_string());
    }
    format!(
        "permission denied reading {limit}, and no readable event has a reason; ask a cluster \
         administrator for the sluice-viewer role in namespace {}",
        limit.namespace
    )
}

/// Returns the status of a request for a limit whose conditions report a quarantine. Only the
/// controller knows some of the causes, such as a namespace that it cannot read.
fn quarantined(snapshot: &Snapshot, uid: &Uid, inferred: &RequestStatus) -> Option<RequestStatus> {
    if inferred.phase() == RequestPhase::Held || inferred.needs_attention {
        return None;
    }

    let demand = snapshot.ledger.demand(uid).into_iter().map(|(key, _)| key);
    demand.chain(snapshot.ledger.names(uid)).find_map(|key| {
        let conditions = &snapshot.limits.get(&key)?.status.read()?.conditions;
        let cause = &conditions
            .get(ConditionType::Quarantined.as_str())
            .filter(|condition| condition.holds)?
            .message;
        let brief = format!("{key} is quarantined");
        let message = format!("{brief}: {cause}");
        Some(RequestStatus {
            brief,
            needs_attention: true,
            limit: Some(key),
            ..with_reason(inferred, Reason::LimitQuarantined.as_str(), &message)
        })
    })
}

/// Returns the limit that appears not to serve a request's namespace, if the user cannot read the
/// labels that its namespace selector needs.
fn limit_lacking_labels(snapshot: &Snapshot, status: &RequestStatus) -> Option<LimitKey> {
    if !snapshot.visibility.lacks_labels || status.reason() != Reason::NamespaceNotAllowed {
        return None;
    }

    let key = status.limit.as_ref()?;
    limits::has_namespace_selector(snapshot.limits.get(key)?).then(|| key.clone())
}

/// Adds the time of the pause to the message of a request that a paused limit or lock blocks.
fn with_pause_time(snapshot: &Snapshot, mut status: RequestStatus) -> RequestStatus {
    if status.reason() == Reason::LimitPaused
        && let Some(key) = &status.limit
        && let Some(pause) = Inactive::in_snapshot(snapshot, key)
        && pause.since.is_some()
    {
        status.message = pause.message(&key.to_string());
    }
    status
}

/// Returns whether the user cannot read enough of a request's limits to determine its status.
pub(in crate::cli) fn is_reported_only_by_controller(snapshot: &Snapshot, uid: &Uid) -> bool {
    let lacks_labels = || {
        let status = snapshot.ledger.told(uid, |_| false)?;
        limit_lacking_labels(snapshot, &status)
    };
    unreadable_limit(snapshot, uid)
        .or_else(lacks_labels)
        .is_some()
}

/// Returns one of the request's limits or locks that the user cannot read, if any.
pub(in crate::cli) fn unreadable_limit(snapshot: &Snapshot, uid: &Uid) -> Option<LimitKey> {
    snapshot
        .ledger
        .names(uid)
        .into_iter()
        .find(|limit| !snapshot.has_read(limit))
}

/// Replaces the reason and message. `reason` is a string because it may come from a newer
/// controller.
fn with_reason(status: &RequestStatus, reason: &str, message: &str) -> RequestStatus {
    let parsed = Reason::parse(reason);
    RequestStatus {
        state: RequestPhase::Waiting.as_str(),
        reason: reason.to_owned().into(),
        brief: message.to_owned(),
        message: message.to_owned(),
        needs_attention: parsed.is_controller_only() || is_controller_absent(parsed),
        limit: status.limit.clone(),
    }
}

fn unresponsive_message(controller_health: &ControllerHealth) -> &'static str {
    match controller_health {
        ControllerHealth::Leader(..) => {
            "a leader is elected, but has not counted this request; check the controller log"
        }
        ControllerHealth::Unknown | ControllerHealth::NoLeader(_) | ControllerHealth::Unserved => {
            "no controller is responding, so nothing is being granted; run `sluice check` to diagnose"
        }
    }
}

/// Returns whether the controller appears unresponsive.
///
/// That is the case if the request has waited longer than [`COUNTED_WITHIN`], but the status of its
/// blocking limit or lock has neither a waiting count nor a lease for it. If no single limit blocks
/// the request, this must hold for all of its limits. A cause that needs attention outranks this
/// inference, because a healthy controller does not count every such request.
fn is_unresponsive(snapshot: &Snapshot, uid: &Uid, status: &RequestStatus) -> bool {
    if status.needs_attention {
        return false;
    }

    let counts = |limit: &LimitObject| {
        let stored = limit.status.read();
        stored.is_none_or(|stored| {
            stored.waiting > 0 || stored.entries().any(|lease| lease.uid == *uid)
        })
    };

    let demand = snapshot.ledger.demand(uid);
    let waits_for = |key: &LimitKey| status.limit.as_ref().is_none_or(|limit| limit == key);
    let mut limits = demand
        .iter()
        .map(|(key, _)| key)
        .filter(|key| waits_for(key))
        .filter_map(|key| snapshot.limits.get(key))
        .peekable();

    snapshot
        .ledger
        .arrival(uid)
        .is_some_and(|arrival| snapshot.now.since(arrival) >= COUNTED_WITHIN)
        && limits.peek().is_some()
        && !limits.any(counts)
}

//! The status of a waiting request, as reported by every command.
//!
//! [`Snapshot::wait`] decides whether the core computes the status or the controller's statement is repeated.
//! This module words it. Tested in `explain/tests.rs` and `explain/basis_tests.rs`.

use super::mode::Inactive;
use super::overdue;
use super::overtaking::is_blocked_by_holders;
use crate::api::ConditionType;
use crate::cli::command_line::with_cluster_flags;
use crate::cli::query::model::request::Statement;
use crate::cli::query::read::basis::Gap;
use crate::cli::query::read::controller_health::{
    ControllerHealth, is_controller_absent, no_leader_message, unserved_message,
};
use crate::cli::query::read::missing::ELSEWHERE;
use crate::cli::query::read::snapshot::{Snapshot, Unread};
use crate::ledger::bounds::COUNTED_WITHIN;
use crate::ledger::{
    Cause, LimitKey, LimitObject, Reason, RequestPhase, RequestStatus, StatusReader, Uid,
    does_not_exist, unread, was_deleted,
};

/// Returns the status of a request, or `None` if the ledger does not know it because it was just
/// created or deleted.
pub(crate) fn request_status(snapshot: &Snapshot, uid: &Uid) -> Option<RequestStatus> {
    read_status(snapshot, &mut snapshot.status_reader(), uid)
}

/// Like [`request_status`], with a reader of the snapshot's ledger that many requests share.
pub(crate) fn read_status(
    snapshot: &Snapshot,
    reader: &mut StatusReader<'_>,
    uid: &Uid,
) -> Option<RequestStatus> {
    let (namespace, controller_health) = controller_health(snapshot, uid);
    let mut status = observed_status(snapshot, reader, uid, &controller_health)?;
    status.message = with_cluster_flags(&status.message);
    status.brief = with_cluster_flags(&status.brief);

    Some(match controller_health {
        _ if status.phase == RequestPhase::Held => status,
        ControllerHealth::Unserved => with_reason(
            &status,
            Reason::NamespaceNotServed,
            &unserved_message(&namespace),
        ),
        // The user can fix such a request without waiting for a controller.
        ControllerHealth::NoLeader(_)
            if status.needs_attention && status.reason != Reason::NoController =>
        {
            status
        }
        ControllerHealth::NoLeader(since) => {
            with_reason(&status, Reason::NoController, &no_leader_message(since))
        }
        ControllerHealth::Unknown if status.phase == RequestPhase::Granting => RequestStatus {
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
    let named = snapshot.named_limits(uid).into_iter();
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
    let status = reader.status(uid, |limit| !snapshot.is_partly_read(limit))?;
    if let Some(Cause::NotFound(key)) = snapshot.cause(uid)
        && snapshot.was_deleted(&key)
    {
        return Some(with_message(status, was_deleted(&key)));
    }

    let wait = snapshot.wait(uid);
    Some(match (wait.statement, wait.gap) {
        (Some(statement), _) => reported(snapshot, uid, statement, wait.limit),
        (None, Some(gap)) => unknown(snapshot, uid, status, &gap),
        (None, None) => computed(snapshot, uid, status, controller_health),
    })
}

/// Completes the ledger's status with the conditions of the limits, and with overdue steps.
fn computed(
    snapshot: &Snapshot,
    uid: &Uid,
    status: RequestStatus,
    controller_health: &ControllerHealth,
) -> RequestStatus {
    // The request is invalid, is being deleted, or has other gates, so its limits are irrelevant.
    if status.phase == RequestPhase::Waiting
        && status.limit.is_none()
        && status.reason != Reason::Pending
    {
        return status;
    }
    if let Some(quarantined) = quarantined(snapshot, uid, &status) {
        return quarantined;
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
        return with_reason(&status, reason, &message);
    }

    if is_uncounted {
        let message = unresponsive_message(controller_health);
        return with_reason(&status, Reason::NoController, message);
    }

    with_pause_time(snapshot, status)
}

/// Repeats the controller's statement, with its age.
fn reported(
    snapshot: &Snapshot,
    uid: &Uid,
    statement: &Statement,
    limit: Option<LimitKey>,
) -> RequestStatus {
    let is_claim = snapshot
        .requests
        .get(uid)
        .is_some_and(|request| request.view.claim.is_some());
    let age = if is_claim && statement.time.is_none() && is_blocked_by_holders(statement.reason) {
        " (from the claim's status, whose figures may be outdated)".to_owned()
    } else {
        statement.age(snapshot.now)
    };

    RequestStatus {
        phase: RequestPhase::Waiting,
        reason: statement.reason,
        reason_name: statement.reason_name.clone().into(),
        brief: statement.message.clone(),
        message: format!("{}{age}", statement.message),
        needs_attention: statement.reason.needs_attention(),
        limit,
    }
}

/// States what is known about a request despite a gap.
fn unknown(snapshot: &Snapshot, uid: &Uid, status: RequestStatus, gap: &Gap) -> RequestStatus {
    const NO_EVENT: &str = "no readable event has a reason";
    let view = snapshot.requests.get(uid).map(|request| &request.view);
    let is_new = view.is_none_or(|view| snapshot.now.since(view.arrival) < COUNTED_WITHIN);
    let has_suggestion =
        |key| view.is_some_and(|view| snapshot.suggestion(key, &view.namespace).is_some());

    let (reason, message) = match gap {
        Gap::Limit(key, Unread::Denied) if is_new => {
            (Reason::LimitNotReadable, unread(&key.to_string()))
        }
        Gap::Limit(key, Unread::Denied) => (
            Reason::LimitNotReadable,
            format!(
                "permission denied reading {key}, and {NO_EVENT}; ask a cluster administrator for \
                 the sluice-viewer role in namespace {}",
                key.namespace
            ),
        ),
        Gap::Limit(key, Unread::NotRead) => (
            Reason::Pending,
            format!("{key} was not read, and {NO_EVENT}"),
        ),
        Gap::Labels(key) => (
            Reason::LimitNotReadable,
            format!(
                "permission denied reading the namespace labels that {key} selects, and {NO_EVENT}"
            ),
        ),
        Gap::Queue(key) => (
            Reason::Pending,
            format!("{key} has free slots, but other requests may be ahead"),
        ),
        Gap::Search(missing) if has_suggestion(missing) => return status,
        Gap::Search(missing) => return maybe_elsewhere(status, missing),
    };
    with_reason(&status, reason, &message)
}

/// Describes a missing limit that may exist in another namespace, so creating or ignoring it is not
/// advised.
fn maybe_elsewhere(status: RequestStatus, missing: &LimitKey) -> RequestStatus {
    let message = format!(
        "{}; correct the name, or {ELSEWHERE}",
        does_not_exist(missing)
    );
    with_message(status, message)
}

fn with_message(status: RequestStatus, message: String) -> RequestStatus {
    RequestStatus {
        brief: message.clone(),
        message,
        ..status
    }
}

/// Returns the status of a request for a limit whose conditions report a quarantine. Only the
/// controller knows some of the causes, such as a namespace that it cannot read.
fn quarantined(snapshot: &Snapshot, uid: &Uid, inferred: &RequestStatus) -> Option<RequestStatus> {
    if inferred.phase == RequestPhase::Held || inferred.needs_attention {
        return None;
    }

    let demand = snapshot.demand(uid).into_iter().map(|(key, _)| key);
    demand.chain(snapshot.named_limits(uid)).find_map(|key| {
        let conditions = &snapshot.limits.get(&key)?.status.read()?.conditions;
        let cause = &conditions
            .get(ConditionType::Quarantined.as_str())
            .filter(|condition| condition.is_true)?
            .message;
        let brief = format!("{key} is quarantined");
        let message = format!("{brief}: {cause}");
        Some(RequestStatus {
            brief,
            needs_attention: true,
            limit: Some(key),
            ..with_reason(inferred, Reason::LimitQuarantined, &message)
        })
    })
}

/// Adds the time of the pause to the message of a request that a paused limit or lock blocks.
fn with_pause_time(snapshot: &Snapshot, mut status: RequestStatus) -> RequestStatus {
    if status.reason == Reason::LimitPaused
        && let Some(key) = &status.limit
        && let Some(pause) = Inactive::in_snapshot(snapshot, key)
        && pause.since.is_some()
    {
        status.message = pause.message(&key.to_string());
    }
    status
}

/// Replaces the reason and message.
fn with_reason(status: &RequestStatus, reason: Reason, message: &str) -> RequestStatus {
    RequestStatus {
        phase: RequestPhase::Waiting,
        reason,
        reason_name: reason.as_str().into(),
        brief: message.to_owned(),
        message: message.to_owned(),
        needs_attention: reason.is_controller_only() || is_controller_absent(reason),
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

    let demand = snapshot.demand(uid);
    let waits_for = |key: &LimitKey| status.limit.as_ref().is_none_or(|limit| limit == key);
    let mut limits = demand
        .iter()
        .map(|(key, _)| key)
        .filter(|key| waits_for(key))
        .filter_map(|key| snapshot.limits.get(key))
        .peekable();

    snapshot
        .requests
        .get(uid)
        .map(|request| request.view.arrival)
        .is_some_and(|arrival| snapshot.now.since(arrival) >= COUNTED_WITHIN)
        && limits.peek().is_some()
        && !limits.any(counts)
}

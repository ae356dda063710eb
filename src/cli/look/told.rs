//! The status of a waiting request, as reported by every command.
//!
//! The core computes the status from the objects that could be read. If those are not sufficient,
//! the controller's last message is used, or the cause is reported as unknown. Tested in
//! `explain/tests.rs`.

use super::controllers::{Pulse, is_idle, no_leader, no_service};
use super::snapshot::Snapshot;
use super::waiting::Unseen;
use super::{limits, rows, words};
use crate::ledger::{
    Admits, LimitKey, LimitObject, Micros, Reason, RequestPhase, Span, Told, Uid, unread,
};

/// The time within which a healthy controller counts a new request in the status of a limit or
/// lock.
const COUNTED_WITHIN: Span = Span::seconds(10);

/// Returns the status of a request, or `None` if the ledger does not know it because it was just
/// created or deleted.
pub(in crate::cli) fn told(snapshot: &Snapshot, uid: &Uid) -> Option<Told> {
    let (namespace, pulse) = pulse(snapshot, uid);
    let status = seen(snapshot, uid, &pulse)?;
    let is_granted = || {
        matches!(
            status.phase(),
            RequestPhase::Granting | RequestPhase::Aborting
        )
    };
    Some(match pulse {
        _ if status.phase() == RequestPhase::Held => status,
        Pulse::Unserved => with_reason(
            &status,
            Reason::NamespaceNotServed.as_str(),
            &no_service(&namespace),
        ),
        // The user can fix such a request without waiting for a controller.
        Pulse::Silent(_) if status.needs_attention && status.reason() != Reason::NoController => {
            status
        }
        Pulse::Silent(since) => {
            with_reason(&status, Reason::NoController.as_str(), &no_leader(since))
        }
        Pulse::Leads(..) | Pulse::Unknown if is_granted() => match recorded(snapshot, uid) {
            Some(since) => Told {
                message: format!(
                    "its slots were recorded at {}, but its gate is still closed; usually an admission policy or webhook is denying updates to it. Check the controller log for details",
                    words::moment(since)
                ),
                ..status
            },
            None if pulse == Pulse::Unknown && status.phase() == RequestPhase::Granting => Told {
                message: format!(
                    "{}, provided that a controller is running (you do not have permission to check)",
                    status.message
                ),
                ..status
            },
            None => status,
        },
        Pulse::Leads(..) | Pulse::Unknown => status,
    })
}

/// Returns the controller health for a request, and the namespace that it applies to.
///
/// A controller must serve the request's namespace and the namespaces of all its limits and locks,
/// so the first unhealthy one wins.
fn pulse(snapshot: &Snapshot, uid: &Uid) -> (String, Pulse) {
    let own = snapshot.requests.get(uid);
    let own = own.map(|it| it.view.namespace.clone());
    let named = snapshot.ledger.names(uid).into_iter();
    let all = own.into_iter().chain(named.map(|it| it.namespace.clone()));
    let mut pulses = all.map(|it| (it.to_string(), snapshot.controllers.of(it.as_str())));
    let first = pulses.next().unwrap_or_default();
    match first.1 {
        Pulse::Silent(_) | Pulse::Unserved => first,
        Pulse::Leads(..) | Pulse::Unknown => {
            let idle = |it: &(String, Pulse)| matches!(it.1, Pulse::Silent(_) | Pulse::Unserved);
            pulses.find(idle).unwrap_or(first)
        }
    }
}

/// Returns the grant time of a request that has a lease but is still gated, if opening the gate is
/// overdue.
fn recorded(snapshot: &Snapshot, uid: &Uid) -> Option<Micros> {
    let names = snapshot.ledger.names(uid);
    let limits = names.iter().filter_map(|it| snapshot.limits.get(it));
    let mut leases = limits.flat_map(rows::entries).map(|it| it.0);
    let since = leases.find(|it| it.uid == *uid)?.granted_at;
    (snapshot.now.since(since) >= COUNTED_WITHIN).then_some(since)
}

/// Derives the status from limits, requests and events.
fn seen(snapshot: &Snapshot, uid: &Uid, pulse: &Pulse) -> Option<Told> {
    let knows_all = |limit: &LimitKey| !snapshot.is_partly_read(limit);
    let status = snapshot.ledger.told(uid, knows_all)?;
    let said = snapshot.said(uid).filter(|it| !it.0.is_empty());
    // The request is invalid, is being deleted, or has other gates, so its limits are irrelevant.
    if status.phase() == RequestPhase::Waiting
        && status.limit.is_none()
        && status.reason() != Reason::Pending
    {
        return Some(status);
    }
    let selects = |limit: &LimitKey| snapshot.limits.get(limit).is_some_and(limits::selects);
    let unlabelled = status.limit.clone().filter(|limit| {
        snapshot.rights.lacks_labels
            && status.reason() == Reason::NamespaceNotAllowed
            && selects(limit)
    });
    if let Some(hidden) = hidden(snapshot, uid).or(unlabelled) {
        return Some(match said {
            Some((reason, message)) => with_reason(&status, reason, message),
            None => with_reason(
                &status,
                Reason::LimitNotReadable.as_str(),
                &unread(&hidden.to_string()),
            ),
        });
    }
    // No limit counts a request whose updates the API server rejects, so this must precede the
    // check for an unresponsive controller.
    if let Some((reason, message)) = said
        && Reason::parse(reason).is_controller_only()
    {
        return Some(with_reason(&status, reason, message));
    }
    if status.reason() == Reason::LimitNotFound
        && let Some(missing) = &status.limit
        && let Some(message) = snapshot.said_of_missing(uid, missing)
    {
        return Some(Told {
            brief: message.to_owned(),
            message: message.to_owned(),
            ..status
        });
    }
    if is_unanswered(snapshot, uid, &status) {
        let message = match pulse {
            Pulse::Leads(..) => {
                "a leader is elected, but has not counted this request; check the controller log"
            }
            Pulse::Unknown | Pulse::Silent(_) | Pulse::Unserved => {
                "no controller is responding, so nothing is being granted; run `sluice check` to diagnose"
            }
        };
        return Some(with_reason(&status, Reason::NoController.as_str(), message));
    }
    Some(status)
}

/// Returns one of the request's limits or locks that the user cannot read, if any.
pub(in crate::cli) fn hidden(snapshot: &Snapshot, uid: &Uid) -> Option<LimitKey> {
    let names = snapshot.ledger.names(uid);
    names.into_iter().find(|limit| !snapshot.has_read(limit))
}

/// Replaces the reason and message. `reason` is a string because it may come from a newer
/// controller.
fn with_reason(status: &Told, reason: &str, message: &str) -> Told {
    let parsed = Reason::parse(reason);
    Told {
        state: RequestPhase::Waiting.as_str(),
        reason: reason.to_owned().into(),
        brief: message.to_owned(),
        message: message.to_owned(),
        needs_attention: parsed.is_controller_only() || is_idle(parsed),
        limit: status.limit.clone(),
    }
}

/// Returns whether the controller appears unresponsive.
///
/// That is the case if the request has waited longer than [`COUNTED_WITHIN`], but the status of its
/// blocking limit or lock has neither a waiting count nor a lease for it. If no single limit blocks
/// the request, this must hold for all of its limits.
fn is_unanswered(snapshot: &Snapshot, uid: &Uid, status: &Told) -> bool {
    let counts = |limit: &LimitObject| {
        let stored = limit.status.read();
        stored.is_none_or(|it| it.waiting > 0 || it.entries().any(|lease| lease.uid == *uid))
    };
    let demand = snapshot.ledger.demand(uid);
    let waits_for = |key: &LimitKey| status.limit.as_ref().is_none_or(|it| it == key);
    let keys = demand.iter().map(|(key, _)| key);
    let mut limits = keys
        .filter(|key| waits_for(key))
        .filter_map(|key| snapshot.limits.get(key))
        .peekable();
    let arrival = snapshot.ledger.arrival(uid);
    arrival.is_some_and(|it| snapshot.now.since(it) >= COUNTED_WITHIN)
        && limits.peek().is_some()
        && !limits.any(counts)
}

impl Snapshot {
    /// Returns whether the queue of `limit` may be incomplete because the user cannot read all
    /// requests.
    pub(in crate::cli) fn is_partly_read(&self, limit: &LimitKey) -> bool {
        let spec = self.limits.get(limit).and_then(|it| it.spec.read());
        match self.rights.unseen {
            Unseen::Nothing => false,
            Unseen::Others => spec.is_some_and(|it| it.admits != Admits::Same),
            Unseen::All => true,
        }
    }
}

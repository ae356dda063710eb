//! The status of a waiting request, as reported by every command.
//!
//! The core computes the status from the objects that could be read. If those are not sufficient,
//! the controller's last message is used, or the cause is reported as unknown. Tested in
//! `explain/tests.rs`.

use super::controllers::{Pulse, UNSERVED, is_idle, no_leader, no_service};
use super::snapshot::Snapshot;
use super::waiting::Unseen;
use super::{limits, rows, words};
use crate::ledger::{
    Admits, LimitKey, LimitObject, Micros, Span, Told, Uid, is_met_by_controllers, is_missing,
    unread,
};

/// The time within which a healthy controller counts a new request in the status of a limit or
/// lock.
const COUNTED_WITHIN: Span = Span::seconds(10);

/// Returns the status of a request, or `None` if the ledger does not know it because it was just
/// created or deleted.
pub(in crate::cli) fn told(snapshot: &Snapshot, uid: &Uid) -> Option<Told> {
    let (namespace, pulse) = pulse(snapshot, uid);
    let told = seen(snapshot, uid, &pulse)?;
    let is_granted = || matches!(told.state, "Granting" | "Aborting");
    Some(match pulse {
        _ if told.state == "Held" => told,
        Pulse::Unserved => word(&told, UNSERVED, &no_service(&namespace)),
        // The user can fix such a request without waiting for a controller.
        Pulse::Silent(_) if told.needs_attention && told.reason != "NoController" => told,
        Pulse::Silent(since) => word(&told, "NoController", &no_leader(since)),
        Pulse::Leads(..) | Pulse::Unknown if is_granted() => match recorded(snapshot, uid) {
            Some(since) => Told {
                message: format!(
                    "its slots were recorded at {}, but its gate is still closed; usually an admission policy or webhook is denying updates to it. Check the controller log for details",
                    words::moment(since)
                ),
                ..told
            },
            None if pulse == Pulse::Unknown && told.state == "Granting" => Told {
                message: format!(
                    "{}, provided that a controller is running (you do not have permission to check)",
                    told.message
                ),
                ..told
            },
            None => told,
        },
        Pulse::Leads(..) | Pulse::Unknown => told,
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
    let told = snapshot.ledger.told(uid, knows_all)?;
    let said = snapshot.said(uid).filter(|it| !it.0.is_empty());
    // The request is invalid, is being deleted, or has other gates, so its limits are irrelevant.
    if told.state == "Waiting" && told.limit.is_none() && told.reason != "Pending" {
        return Some(told);
    }
    let selects = |limit: &LimitKey| snapshot.limits.get(limit).is_some_and(limits::selects);
    let unlabelled = told.limit.clone().filter(|limit| {
        snapshot.rights.lacks_labels && told.reason == "NamespaceNotAllowed" && selects(limit)
    });
    if let Some(hidden) = hidden(snapshot, uid).or(unlabelled) {
        return Some(match said {
            Some((reason, message)) => word(&told, reason, message),
            None => word(&told, "LimitNotReadable", &unread(&hidden.to_string())),
        });
    }
    // No limit counts a request whose updates the API server rejects, so this must precede the
    // check for an unresponsive controller.
    if let Some((reason, message)) = said
        && is_met_by_controllers(reason)
    {
        return Some(word(&told, reason, message));
    }
    if is_missing(&told.reason)
        && let Some(missing) = &told.limit
        && let Some(message) = snapshot.said_of_missing(uid, missing)
    {
        return Some(Told {
            brief: message.to_owned(),
            message: message.to_owned(),
            ..told
        });
    }
    if is_unanswered(snapshot, uid, &told) {
        let message = match pulse {
            Pulse::Leads(..) => {
                "a leader is elected, but has not counted this request; check the controller log"
            }
            Pulse::Unknown | Pulse::Silent(_) | Pulse::Unserved => {
                "no controller is responding, so nothing is being granted; run `sluice check` to diagnose"
            }
        };
        return Some(word(&told, "NoController", message));
    }
    Some(told)
}

/// Returns one of the request's limits or locks that the user cannot read, if any.
pub(in crate::cli) fn hidden(snapshot: &Snapshot, uid: &Uid) -> Option<LimitKey> {
    let names = snapshot.ledger.names(uid);
    names.into_iter().find(|limit| !snapshot.has_read(limit))
}

fn word(told: &Told, reason: &str, message: &str) -> Told {
    Told {
        state: "Waiting",
        reason: reason.to_owned().into(),
        brief: message.to_owned(),
        message: message.to_owned(),
        needs_attention: is_met_by_controllers(reason) || is_idle(reason),
        limit: told.limit.clone(),
    }
}

/// Returns whether the controller appears unresponsive.
///
/// That is the case if the request has waited longer than [`COUNTED_WITHIN`], but the status of its
/// blocking limit or lock has neither a waiting count nor a lease for it. If no single limit blocks
/// the request, this must hold for all of its limits.
fn is_unanswered(snapshot: &Snapshot, uid: &Uid, told: &Told) -> bool {
    let counts = |limit: &LimitObject| {
        let status = limit.status.read();
        status.is_none_or(|it| it.waiting > 0 || it.entries().any(|lease| lease.uid == *uid))
    };
    let demand = snapshot.ledger.demand(uid);
    let waits_for = |key: &LimitKey| told.limit.as_ref().is_none_or(|it| it == key);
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

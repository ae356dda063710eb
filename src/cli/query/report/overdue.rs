//! Infers why a step that takes a second has not completed.
//!
//! Only the controller sees a rejected write, and its event expires after an hour. Tested in
//! `tests/it/cli/views/reasons.rs`.

use crate::cli::output::format;
use crate::cli::query::model::leases;
use crate::cli::query::read::snapshot::Snapshot;
use crate::ledger::bounds::GRANT_OVERDUE_AFTER;
use crate::ledger::{Attempt, Micros, Reason, RequestPhase, RequestStatus, Uid};

/// The cause is not stated, because only the controller has received it.
const REJECTION_ADVICE: &str = "check the controller log for a rejected update";

/// What is known about the controller's handling of a request.
#[derive(Clone, Copy)]
pub(super) struct Evidence {
    /// Whether a leader is known to be running.
    pub(super) has_leader: bool,
    /// Whether no status counts the request, as waiting or as a holder.
    pub(super) is_uncounted: bool,
}

/// Returns the reason and message that replace a transient `status`, if it is overdue.
pub(super) fn infer(
    snapshot: &Snapshot,
    uid: &Uid,
    status: &RequestStatus,
    evidence: Evidence,
) -> Option<(Reason, String)> {
    let is_overdue = |since| snapshot.now.since(since) >= GRANT_OVERDUE_AFTER;
    if matches!(
        status.phase,
        RequestPhase::Granting | RequestPhase::Aborting
    ) && let Some(granted_at) = grant_time(snapshot, uid)
    {
        let message = format!(
            "its slots were recorded at {}, but its gate is still closed; {REJECTION_ADVICE}. \
             Deleting it frees its slots, but a Job counts a deleted pod as a failure",
            format::display_time(granted_at)
        );
        return is_overdue(granted_at).then_some((Reason::AbortRefused, message));
    }

    // The request may have become grantable only now, so these messages must hold in that case too.
    let request = &snapshot.requests.get(uid)?.view;
    if !evidence.has_leader || !is_overdue(request.arrival) {
        return None;
    }
    if status.reason == Reason::LimitPending {
        let message = format!(
            "{} has not been created or updated; if this persists, {REJECTION_ADVICE}",
            status.limit.as_ref()?
        );
        return Some((Reason::LimitNotCreated, message));
    }
    if status.phase != RequestPhase::Granting {
        return None;
    }
    if !evidence.is_uncounted {
        let message = "its slots are free, but have not been granted yet; if this persists, check the controller log";
        return Some((Reason::Pending, message.to_owned()));
    }

    let was_rolled_back = request.attempt > Some(Attempt::Number(0));
    let message =
        format!("its slots are free, but its last grant was cancelled; {REJECTION_ADVICE}");
    was_rolled_back.then_some((Reason::RevealRefused, message))
}

/// Returns when a request received its first lease.
fn grant_time(snapshot: &Snapshot, uid: &Uid) -> Option<Micros> {
    let demand = snapshot.demand(uid);
    demand
        .iter()
        .filter_map(|(key, _)| snapshot.limits.get(key))
        .flat_map(leases::entries)
        .map(|(lease, _)| lease)
        .filter(|lease| lease.uid == *uid)
        .map(|lease| lease.granted_at)
        .min()
}

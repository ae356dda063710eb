//! Table rows for pods, claims and Jobs in the live views.
//!
//! Adjacent identical requests with the same owner are merged, so a Job with a hundred pods takes
//! one row. Holders of named slots are never merged, so that each row shows who has which name.

use serde::Serialize;

use super::live_snapshot::LiveSnapshot;
use crate::api::worker;
use crate::cli::output::format::{self, Time};
use crate::cli::query::model::leases;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::report::overtaking::Overtakable;
use crate::cli::query::report::request_status::request_status;
use crate::cli::query::report::{holds, named_slots};
use crate::ledger::{
    Amount, LimitKey, LimitObject, Micros, RequestPhase, RequestState, RequestStatus, Waiter,
};

/// The maximum number of rows in a table. The remaining objects are reachable through search.
pub(in crate::cli) const ROWS_MAX: usize = 200;

/// One request, or several adjacent requests with the same owner.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::cli) struct RequestRow {
    /// `pod`, `claim` or `job`.
    pub(in crate::cli) kind: &'static str,
    pub(in crate::cli) namespace: String,
    /// The name of the first request in the row.
    pub(in crate::cli) name: String,
    /// The owner of a pod, or the holder description of a claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) owner: Option<String>,
    /// The user who owns a hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) user: Option<String>,
    /// The end time of a granted hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) until: Option<Time>,
    pub(in crate::cli) count: usize,
    /// The total slots of all requests in the row. Absent for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) slots: Option<u64>,
    /// The slot names of a holder, such as `2, 3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) slot_names: Option<String>,
    /// `exclusive` or `shared`. Only for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) mode: Option<String>,
    /// The time at which the first request was granted or started waiting.
    pub(in crate::cli) since: Time,
    /// The queue position: `4`, or a range such as `4–9`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) place: Option<String>,
    /// An unusual property, such as a non-zero priority.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) note: Option<String>,
    /// The reason for waiting, unless it is only insufficient capacity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) message: Option<String>,
    /// The phase, or the reason for waiting. Only set in search results.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) state: Option<String>,
}

impl RequestRow {
    fn of(read: &RequestInfo, now: Micros) -> Self {
        let view = &read.view;
        let (user, until) = holds::user_and_end(Some(read), now);
        Self {
            kind: view.kind().word(),
            namespace: view.namespace.to_string(),
            name: view.name.to_string(),
            owner: read.owner.clone().or_else(|| read.holder.clone()),
            user,
            until,
            count: 1,
            since: Time(view.arrival),
            ..Self::default()
        }
    }

    /// Merges an adjacent request into the row.
    fn add(&mut self, slots: Option<u64>) {
        self.count = self.count.saturating_add(1);
        self.slots = self.slots.map(|sum| sum.saturating_add(slots.unwrap_or(0)));
    }

    /// Returns the name in command-line form.
    pub(in crate::cli) fn short(&self) -> String {
        format::short(self.kind, &self.name)
    }
}

/// Returns the holders of a limit or lock, oldest first.
pub(super) fn holders(snapshot: &LiveSnapshot, limit: &LimitObject) -> Vec<RequestRow> {
    let mut groups: Vec<(RequestRow, Amount, bool)> = Vec::new();
    for (lease, adopted) in leases::oldest_first(limit) {
        let read = snapshot.cluster.requests.get(&lease.uid);
        let owner = read.and_then(|read| read.owner.clone());
        let (slots, mode) = parts(lease.amount);
        let names = named_slots::held(lease);
        let joins = |(last, amount, found): &&mut (RequestRow, Amount, bool)| {
            owner.is_some()
                && names.is_empty()
                && last.slot_names.is_none()
                && last.owner == owner
                && last.namespace == lease.namespace.as_str()
                && *amount == lease.amount
                && *found == adopted
        };
        if let Some((last, ..)) = groups.last_mut().filter(joins) {
            last.add(slots);
            continue;
        }
        if groups.len() >= ROWS_MAX {
            break;
        }
        let (user, until) = holds::user_and_end(read.map(|it| &**it), snapshot.cluster.now);
        let row = RequestRow {
            kind: lease.kind.word(),
            namespace: lease.namespace.to_string(),
            name: lease.name.to_string(),
            owner: owner.or_else(|| read?.holder.clone()),
            user,
            until,
            count: 1,
            slots,
            slot_names: (!names.is_empty()).then(|| named_slots::summary(&names)),
            mode,
            since: Time(lease.granted_at),
            note: adopted.then(|| "adopted, exceeds capacity".to_owned()),
            ..RequestRow::default()
        };
        groups.push((row, lease.amount, adopted));
    }
    groups.into_iter().map(|(row, ..)| row).collect()
}

/// Splits an amount into a slot count or a lock mode.
fn parts(amount: Amount) -> (Option<u64>, Option<String>) {
    let (slots, mode) = format::parts(amount);
    (slots.map(u64::from), mode)
}

/// Returns the requests waiting for a limit or lock, or for its per-worker limits, in queue order.
pub(super) fn queue(snapshot: &LiveSnapshot, limit: &LimitKey) -> Vec<RequestRow> {
    let waiters = snapshot.cluster.ledger.waiters(limit);
    let mut groups: Vec<(RequestRow, &Waiter, Option<usize>)> = Vec::new();
    for waiter in &waiters {
        let Some(read) = snapshot.cluster.requests.get(&waiter.uid) else {
            continue;
        };
        let (slots, mode) = waiter.amount.map(parts).unwrap_or_default();
        let partly = snapshot.cluster.is_partly_read(&waiter.limit);
        let position = waiter.position.filter(|_| !partly);
        let joins = |(last, first, _): &&mut (RequestRow, &Waiter, Option<usize>)| {
            last.owner.is_some() && last.owner == read.owner && can_merge(first, waiter)
        };
        if let Some((last, _, until)) = groups.last_mut().filter(joins) {
            last.add(slots);
            *until = position;
            continue;
        }
        if groups.len() >= ROWS_MAX {
            break;
        }
        let status = request_status(&snapshot.cluster, &waiter.uid)
            .unwrap_or_else(RequestStatus::unevaluated);
        let overtakable = Overtakable::in_queue(&snapshot.cluster, waiter, status.reason());
        let has_other_cause =
            status.phase() == RequestPhase::Waiting && !status.reason().is_capacity();
        let row = RequestRow {
            slots,
            mode,
            place: position.map(|it| it.to_string()),
            note: note(waiter, limit, overtakable.cell(snapshot.cluster.now)),
            message: has_other_cause.then_some(status.message),
            ..RequestRow::of(read, snapshot.cluster.now)
        };
        groups.push((row, waiter, position));
    }
    let rows = groups.into_iter().map(|(mut row, _, until)| {
        if let (Some(from), Some(until), true) = (&row.place, until, row.count > 1) {
            row.place = Some(format!("{from}–{until}"));
        }
        row
    });
    rows.collect()
}

/// Formats the per-worker limit and the priority of a waiter, and who can overtake it, if notable.
fn note(waiter: &Waiter, limit: &LimitKey, overtakable: Option<String>) -> Option<String> {
    let worker = (waiter.limit != *limit).then(|| worker::with_names(&waiter.limit.text()));
    let priority = (waiter.priority != 0).then(|| format!("priority {}", waiter.priority));
    let overtakable = overtakable.map(|it| format!("can be overtaken {it}"));
    let notes: Vec<String> = worker
        .into_iter()
        .chain(priority)
        .chain(overtakable)
        .collect();
    (!notes.is_empty()).then(|| notes.join(", "))
}

/// Returns whether two requests are waiting for the same thing for the same reason.
fn can_merge(left: &Waiter, right: &Waiter) -> bool {
    let reason = |it: &Waiter| match &it.state {
        RequestState::Waiting(cause) => cause.clone().filter(|cause| !cause.code().is_capacity()),
        RequestState::Granting | RequestState::Aborting | RequestState::Held => None,
    };
    left.namespace == right.namespace
        && left.limit == right.limit
        && left.amount == right.amount
        && left.priority == right.priority
        && left.position.is_some() == right.position.is_some()
        && reason(left) == reason(right)
}

/// Returns the row of a search result, including its state.
pub(super) fn found(snapshot: &LiveSnapshot, read: &RequestInfo) -> RequestRow {
    let waits = || {
        request_status(&snapshot.cluster, &read.view.uid).unwrap_or_else(RequestStatus::unevaluated)
    };
    RequestRow {
        state: Some(if read.view.is_gate_open() {
            read.phase.clone()
        } else {
            waits().brief
        }),
        ..RequestRow::of(read, snapshot.cluster.now)
    }
}

//! Table rows for pods, claims and Jobs in the live views.
//!
//! Adjacent identical requests with the same owner are merged, so a Job with a hundred pods takes
//! one row. Holders of named slots are never merged, so that each row shows who has which name.

use serde::Serialize;

use super::live_snapshot::LiveSnapshot;
use crate::cli::output::format::{self, Time};
use crate::cli::query::model::leases;
use crate::cli::query::model::request::RequestInfo;
use crate::cli::query::read::reach::root;
use crate::cli::query::read::snapshot::Snapshot;
use crate::cli::query::report::overtaking::Overtakable;
use crate::cli::query::report::request_status::{read_status, request_status};
use crate::cli::query::report::{holds, named_slots};
use crate::ledger::{
    Amount, LimitKey, LimitObject, Micros, Reason, RequestPhase, RequestStatus, Waiter,
};

/// The maximum number of rows in a table. The remaining objects are reachable through search.
pub(crate) const ROWS_MAX: usize = 200;

/// One request, or several adjacent requests with the same owner.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RequestRow {
    /// `pod`, `claim` or `job`.
    pub(crate) kind: &'static str,
    pub(crate) namespace: String,
    /// The name of the first request in the row.
    pub(crate) name: String,
    /// The owner of a pod, or the holder description of a claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<String>,
    /// The user who owns a hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    /// The end time of a granted hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) until: Option<Time>,
    pub(crate) count: usize,
    /// The total slots of all requests in the row. Absent for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) slots: Option<u64>,
    /// The slot names of a holder, such as `2, 3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) slot_names: Option<String>,
    /// `exclusive` or `shared`. Only for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mode: Option<String>,
    /// The time at which the first request was granted or started waiting.
    pub(crate) since: Time,
    /// The queue position: `4`, or a range such as `4–9`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) place: Option<String>,
    /// An unusual property, such as a non-zero priority.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) note: Option<String>,
    /// The reason for waiting, unless it is only insufficient capacity. For a holder, why it is stuck.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) message: Option<String>,
    /// The phase, or the reason for waiting. Only set in search results.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) state: Option<String>,
}

impl RequestRow {
    fn of(request: &RequestInfo, now: Micros) -> Self {
        let view = &request.view;
        let (user, until) = holds::user_and_end(Some(request), now);
        Self {
            kind: view.kind().word(),
            namespace: view.namespace.to_string(),
            name: view.name.to_string(),
            owner: request.owner.clone().or_else(|| request.holder.clone()),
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
    pub(crate) fn short(&self) -> String {
        format::short(self.kind, &self.name)
    }
}

/// Adjacent holders that share a row.
struct HolderGroup {
    row: RequestRow,
    /// The amount of each holder.
    amount: Amount,
    adopted: bool,
}

/// Adjacent waiting requests that share a row.
struct WaiterGroup<'a> {
    row: RequestRow,
    first: &'a Waiter,
    last_position: Option<usize>,
}

impl WaiterGroup<'_> {
    /// Returns the row, with a range of positions if it has several requests.
    fn into_row(mut self) -> RequestRow {
        if self.row.count > 1
            && let Some(first) = &self.row.place
            && let Some(last) = self.last_position
        {
            self.row.place = Some(format!("{first}–{last}"));
        }
        self.row
    }
}

/// Returns the holders of a limit or lock, oldest first.
pub(super) fn holders(snapshot: &LiveSnapshot, limit: &LimitObject) -> Vec<RequestRow> {
    let stuck = snapshot.stuck_holders(limit);
    let mut groups: Vec<HolderGroup> = Vec::new();
    for (lease, adopted) in leases::oldest_first(limit) {
        let message = stuck
            .iter()
            .find(|holder| holder.lease.uid == lease.uid)
            .map(|holder| holder.problem.description.clone());
        let request = snapshot.cluster.requests.get(&lease.uid);
        let owner = request.and_then(|request| request.owner.clone());
        let (slots, mode) = parts(lease.amount);
        let names = named_slots::held(lease);

        if let Some(last) = groups.last_mut()
            && owner.is_some()
            && names.is_empty()
            && last.row.slot_names.is_none()
            && last.row.owner == owner
            && last.row.namespace == lease.namespace.as_str()
            && last.amount == lease.amount
            && last.adopted == adopted
            && last.row.message == message
        {
            last.row.add(slots);
            continue;
        }
        if groups.len() >= ROWS_MAX {
            break;
        }

        let (user, until) =
            holds::user_and_end(request.map(|request| &**request), snapshot.cluster.now);
        let row = RequestRow {
            kind: lease.kind.word(),
            namespace: lease.namespace.to_string(),
            name: lease.name.to_string(),
            owner: owner.or_else(|| request?.holder.clone()),
            user,
            until,
            count: 1,
            slots,
            slot_names: (!names.is_empty()).then(|| named_slots::summary(&names)),
            mode,
            since: Time(lease.granted_at),
            note: adopted.then(|| "adopted, exceeds capacity".to_owned()),
            message,
            ..RequestRow::default()
        };
        groups.push(HolderGroup {
            row,
            amount: lease.amount,
            adopted,
        });
    }

    groups.into_iter().map(|group| group.row).collect()
}

/// Splits an amount into a slot count or a lock mode.
fn parts(amount: Amount) -> (Option<u64>, Option<String>) {
    let (slots, mode) = format::parts(amount);
    (slots.map(u64::from), mode)
}

/// Returns the requests waiting for a limit or lock, or for its per-worker limits, in queue order.
/// Also returns the number of requests beyond [`ROWS_MAX`] rows.
pub(super) fn queue(snapshot: &LiveSnapshot, limit: &LimitKey) -> (Vec<RequestRow>, usize) {
    let is_paused = snapshot.cluster.pause_reason(limit).is_some();
    let waiters = snapshot.cluster.waiters(limit);
    let mut reader = snapshot.cluster.status_reader();
    let mut groups: Vec<WaiterGroup<'_>> = Vec::new();
    for waiter in &waiters {
        let Some(request) = snapshot.cluster.requests.get(&waiter.uid) else {
            continue;
        };
        let (slots, mode) = waiter.amount.map(parts).unwrap_or_default();
        let position = waiter.position;

        if let Some(last) = groups.last_mut()
            && last.row.owner.is_some()
            && last.row.owner == request.owner
            && can_merge(&snapshot.cluster, last.first, waiter)
        {
            last.row.add(slots);
            last.last_position = position;
            continue;
        }
        if groups.len() >= ROWS_MAX {
            break;
        }

        let status = read_status(&snapshot.cluster, &mut reader, &waiter.uid)
            .unwrap_or_else(RequestStatus::unevaluated);
        let overtakable = Overtakable::in_queue(&snapshot.cluster, waiter, status.reason);
        let other_limit = snapshot.cluster.wait(&waiter.uid).limit.filter(|blocking| {
            blocking != limit && *blocking != waiter.limit && root(blocking) != *limit
        });
        // The view states the limit's own pause once, above the queue.
        let is_own_pause =
            is_paused && other_limit.is_none() && status.reason == Reason::LimitPaused;
        let has_other_cause =
            status.phase == RequestPhase::Waiting && !status.reason.is_capacity() && !is_own_pause;
        let mut notes = notes(&snapshot.cluster, waiter, limit, overtakable);
        if !has_other_cause && let Some(other) = other_limit {
            notes.push(format!("waiting for {other}"));
        }
        let row = RequestRow {
            slots,
            mode,
            place: position.map(|position| position.to_string()),
            note: (!notes.is_empty()).then(|| notes.join(", ")),
            message: has_other_cause.then_some(status.message),
            ..RequestRow::of(request, snapshot.cluster.now)
        };
        groups.push(WaiterGroup {
            row,
            first: waiter,
            last_position: position,
        });
    }

    let rows: Vec<RequestRow> = groups.into_iter().map(WaiterGroup::into_row).collect();
    let omitted = waiters.len().saturating_sub(count(&rows));
    (rows, omitted)
}

/// Returns the number of requests in these rows.
pub(super) fn count(rows: &[RequestRow]) -> usize {
    rows.iter().map(|row| row.count).sum()
}

/// Formats the per-worker limit and the priority of a waiter, and who can overtake it, if notable.
fn notes(
    cluster: &Snapshot,
    waiter: &Waiter,
    limit: &LimitKey,
    overtakable: Overtakable,
) -> Vec<String> {
    let mut notes = Vec::new();
    if waiter.limit != *limit {
        notes.push(waiter.limit.label());
    }
    if waiter.priority != 0 {
        notes.push(format!("priority {}", waiter.priority));
    }
    if let Some(overtakable) = overtakable.cell(cluster.now) {
        notes.push(format!("can be overtaken {overtakable}"));
    }
    notes
}

/// Returns whether two requests are waiting for the same thing for the same reason.
fn can_merge(cluster: &Snapshot, left: &Waiter, right: &Waiter) -> bool {
    let reason = |waiter: &Waiter| {
        let wait = cluster.wait(&waiter.uid);
        let cause = cluster.cause(&waiter.uid);
        (
            cause.filter(|cause| !cause.code().is_capacity()),
            (!wait.reason.is_capacity()).then_some(wait.reason),
            wait.limit,
        )
    };
    left.namespace == right.namespace
        && left.limit == right.limit
        && left.amount == right.amount
        && left.priority == right.priority
        && left.position.is_some() == right.position.is_some()
        && reason(left) == reason(right)
}

/// Returns the row of a search result, including its state.
pub(super) fn found(snapshot: &LiveSnapshot, request: &RequestInfo) -> RequestRow {
    let state = if request.view.is_gate_open() {
        request.phase.clone()
    } else {
        request_status(&snapshot.cluster, &request.view.uid)
            .unwrap_or_else(RequestStatus::unevaluated)
            .brief
    };

    RequestRow {
        state: Some(state),
        ..RequestRow::of(request, snapshot.cluster.now)
    }
}

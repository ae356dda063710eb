//! Table rows for pods, claims and Jobs in the live views.
//!
//! Adjacent identical requests with the same owner are merged, so a Job with a hundred pods takes
//! one row.

use serde::Serialize;

use super::picture::Picture;
use crate::cli::look::request::RequestRead;
use crate::cli::look::rows;
use crate::cli::look::told::told;
use crate::cli::look::words::{self, Time};
use crate::ledger::{Amount, LimitKey, LimitObject, RequestPhase, RequestState, Told, Waiter};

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
    pub(in crate::cli) count: usize,
    /// The total slots of all requests in the row. Absent for a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cli) slots: Option<u64>,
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
    fn of(read: &RequestRead) -> Self {
        let view = &read.view;
        Self {
            kind: view.kind().word(),
            namespace: view.namespace.to_string(),
            name: view.name.to_string(),
            owner: read.owner.clone().or_else(|| read.holder.clone()),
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
        words::short(self.kind, &self.name)
    }
}

/// Returns the holders of a limit or lock, oldest first.
pub(super) fn holders(picture: &Picture, limit: &LimitObject) -> Vec<RequestRow> {
    let mut people: Vec<(RequestRow, Amount, bool)> = Vec::new();
    for (lease, adopted) in rows::leases(limit) {
        let read = picture.snapshot.requests.get(&lease.uid);
        let owner = read.and_then(|read| read.owner.clone());
        let (slots, mode) = parts(lease.amount);
        let joins = |(last, amount, found): &&mut (RequestRow, Amount, bool)| {
            owner.is_some()
                && last.owner == owner
                && last.namespace == lease.namespace.as_str()
                && *amount == lease.amount
                && *found == adopted
        };
        if let Some((last, ..)) = people.last_mut().filter(joins) {
            last.add(slots);
            continue;
        }
        if people.len() >= ROWS_MAX {
            break;
        }
        let person = RequestRow {
            kind: lease.kind.word(),
            namespace: lease.namespace.to_string(),
            name: lease.name.to_string(),
            owner: owner.or_else(|| read?.holder.clone()),
            count: 1,
            slots,
            mode,
            since: Time(lease.granted_at),
            note: adopted.then(|| "adopted, exceeds capacity".to_owned()),
            ..RequestRow::default()
        };
        people.push((person, lease.amount, adopted));
    }
    people.into_iter().map(|(person, ..)| person).collect()
}

/// Splits an amount into a slot count or a lock mode.
fn parts(amount: Amount) -> (Option<u64>, Option<String>) {
    let (slots, mode) = words::parts(amount);
    (slots.map(u64::from), mode)
}

/// Returns the requests waiting for a limit or lock, or for its per-worker limits, in queue order.
pub(super) fn queue(picture: &Picture, limit: &LimitKey) -> Vec<RequestRow> {
    let waiters = picture.snapshot.ledger.waiters(limit);
    let mut people: Vec<(RequestRow, &Waiter, Option<usize>)> = Vec::new();
    for waiter in &waiters {
        let Some(read) = picture.snapshot.requests.get(&waiter.uid) else {
            continue;
        };
        let (slots, mode) = waiter.amount.map(parts).unwrap_or_default();
        let partly = picture.snapshot.is_partly_read(&waiter.limit);
        let position = waiter.position.filter(|_| !partly);
        let joins = |(last, first, _): &&mut (RequestRow, &Waiter, Option<usize>)| {
            last.owner.is_some() && last.owner == read.owner && are_alike(first, waiter)
        };
        if let Some((last, _, until)) = people.last_mut().filter(joins) {
            last.add(slots);
            *until = position;
            continue;
        }
        if people.len() >= ROWS_MAX {
            break;
        }
        let told = told(&picture.snapshot, &waiter.uid).unwrap_or_else(Told::just_come);
        let says_more = told.phase() == RequestPhase::Waiting && !told.reason().is_capacity();
        let person = RequestRow {
            slots,
            mode,
            place: position.map(|it| it.to_string()),
            note: note(waiter, limit),
            message: says_more.then_some(told.message),
            ..RequestRow::of(read)
        };
        people.push((person, waiter, position));
    }
    let rows = people.into_iter().map(|(mut person, _, until)| {
        if let (Some(from), Some(until), true) = (&person.place, until, person.count > 1) {
            person.place = Some(format!("{from}–{until}"));
        }
        person
    });
    rows.collect()
}

/// Formats the per-worker limit and the priority of a waiter, if either is notable.
fn note(waiter: &Waiter, limit: &LimitKey) -> Option<String> {
    let worker = (waiter.limit != *limit).then(|| waiter.limit.text());
    let priority = (waiter.priority != 0).then(|| format!("priority {}", waiter.priority));
    let notes: Vec<String> = worker.into_iter().chain(priority).collect();
    (!notes.is_empty()).then(|| notes.join(", "))
}

/// Returns whether two requests are waiting for the same thing for the same reason.
fn are_alike(left: &Waiter, right: &Waiter) -> bool {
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
pub(super) fn found(picture: &Picture, read: &RequestRead) -> RequestRow {
    let waits = || told(&picture.snapshot, &read.view.uid).unwrap_or_else(Told::just_come);
    RequestRow {
        state: Some(match read.view.is_gate_open() {
            true => read.phase.clone(),
            false => waits().brief,
        }),
        ..RequestRow::of(read)
    }
}

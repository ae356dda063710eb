//! Invariant 3: a pod's gate opens, or a claim is granted, only when every lease for the request's
//! current attempt and content is durable.
//!
//! A patch sent in time may arrive late, after its limit was deleted, or was re-created or changed
//! from Disabled and is not yet fenced. The recount fences such patches, so they are valid until
//! the recount completes and violations afterwards.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Rule;
use crate::change::Change;
use crate::checker::Report;
use crate::claim::Claim;
use crate::cluster_state::ClusterState;
use crate::limit::{Limit, Mode, Status};
use crate::pod::Pod;
use crate::request::{Attempt, Record, RecordedLease};
use crate::resolve::{Want, claim_wants, rates, wants};
use crate::scope::Scope;
use crate::version::ObjectRef;
use crate::violation::Invariant;

/// Judges every removal of the gate, and every grant of a claim.
pub(super) struct OpenGate {
    scope: Scope,
}

impl OpenGate {
    pub(super) fn new(scope: &Scope) -> Self {
        Self {
            scope: scope.clone(),
        }
    }

    /// What is wrong with this grant.
    fn faults(&self, world: &ClusterState, told: &Told<'_>) -> Vec<String> {
        let record = match told.record {
            None => return vec!["its gate was removed without a record of a grant".into()],
            Some(Err(why)) => {
                return vec![format!("it was opened with a record that is none: {why}")];
            }
            Some(Ok(record)) => record,
        };
        let mut faults = Vec::new();
        if told.attempt != Some(record.attempt) || record.attempt == Attempt::TimedOut {
            faults.push(format!(
                "its record is of {}, and that is not its attempt",
                record.attempt
            ));
        }
        for lease in &record.leases {
            faults.extend(self.undurable(world, told.uid, record, lease));
        }
        match &told.rates {
            Ok(rates) => faults.extend(untaken(world, told, record, rates)),
            Err(why) => faults.push(format!("it was opened although {why}")),
        }
        match &told.wants {
            Ok(wants) => faults.extend(uncovered(world, told, record, wants)),
            Err(why) => faults.push(format!("it was opened although {why}")),
        }
        faults
    }

    /// What is wrong with one lease of the record.
    fn undurable(
        &self,
        world: &ClusterState,
        uid: &str,
        record: &Record,
        lease: &RecordedLease,
    ) -> Option<String> {
        let place = &lease.limit;
        if !self.scope.covers(&place.namespace) {
            let namespace = &place.namespace;
            return Some(format!(
                "it names {place}, but this history does not cover namespace {namespace}: record it as well"
            ));
        }
        let Some(incarnation) = world.incarnation(place, &lease.limit_uid) else {
            return Some(format!(
                "it names {place} with uid {:?}, which never existed",
                lease.limit_uid
            ));
        };
        let status = &incarnation.last.status;
        if has_lease(status, uid, record, lease) {
            let overtaken =
                incarnation.deleted && world.limit(place).is_some_and(|it| it.status.fenced);
            return overtaken.then(|| {
                format!("its lease was on a former {place}, and the present one had fenced it off")
            });
        }
        // The recount removed this lease when it began, and will count the holder again when it ends.
        let held = incarnation
            .held
            .get(uid)
            .is_some_and(|held| held.entry.token == lease.token);
        // A Disabled limit let the holder through uncounted, which is right until the next recount is over.
        let was_open = lease.token == 0 && status.open && !status.fenced;
        let beginning = incarnation.last.is_open() || was_open || (!status.fenced && held);
        (!beginning).then(|| {
            let RecordedLease { amount, token, .. } = lease;
            let attempt = record.attempt;
            format!(
                "it was opened with {amount} of {place}, token {token}, {attempt}: no lease says so"
            )
        })
    }
}

impl Rule for OpenGate {
    fn check(&mut self, world: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let (place, told) = match change {
            Change::Pod(change) => {
                let told = change
                    .became(Pod::is_told)
                    .filter(|_| !report.opens_gates());
                // A pod that was created without our gate was granted nothing, unless it has a record.
                let told = told.filter(|pod| change.old.is_some() || pod.granted.is_some());
                (&change.place, told.map(|pod| Told::pod(world, pod)))
            }
            Change::Claim(change) => {
                let told = change.became(Claim::is_granted);
                (&change.place, told.map(|claim| Told::claim(world, claim)))
            }
            Change::Limit(_) | Change::Node => return,
        };
        for fault in told.iter().flat_map(|told| self.faults(world, told)) {
            report.add(Invariant::OpenGate, place, fault);
        }
    }
}

/// A holder whose gate was removed or whose claim was granted, with its request and its record.
struct Told<'a> {
    uid: &'a str,
    namespace: &'a str,
    attempt: Option<Attempt>,
    record: Option<&'a Result<Record, String>>,
    wants: Result<BTreeMap<ObjectRef, Want>, String>,
    /// What a pod takes for a rate. The record contains only what the pod holds.
    rates: Result<BTreeMap<ObjectRef, Want>, String>,
    ignores_missing: bool,
}

impl<'a> Told<'a> {
    fn pod(world: &ClusterState, pod: &'a Pod) -> Self {
        Self {
            uid: &pod.uid,
            namespace: &pod.namespace,
            attempt: pod.attempt,
            record: pod.record.as_ref(),
            wants: wants(world, pod),
            rates: rates(world, pod),
            ignores_missing: pod.ignores_missing,
        }
    }

    fn claim(world: &ClusterState, claim: &'a Claim) -> Self {
        Self {
            uid: &claim.uid,
            namespace: &claim.namespace,
            attempt: claim.attempt,
            record: claim.record.as_ref(),
            wants: claim_wants(world, claim).map(|mut wants| {
                for want in wants.values_mut() {
                    want.amount = want.amount.times(claim.copies);
                }
                wants
            }),
            rates: Ok(BTreeMap::new()),
            ignores_missing: claim.ignores_missing,
        }
    }
}

fn has_lease(status: &Status, uid: &str, record: &Record, lease: &RecordedLease) -> bool {
    status.leases.iter().any(|entry| {
        entry.uid == uid
            && entry.attempt == record.attempt
            && entry.token == lease.token
            && entry.amount == lease.amount
    })
}

/// Differences between the limits that the request names and those in the record.
fn uncovered(
    world: &ClusterState,
    told: &Told<'_>,
    record: &Record,
    wants: &BTreeMap<ObjectRef, Want>,
) -> Vec<String> {
    let mut faults = Vec::new();
    for (place, want) in wants {
        match record.lease_on(place) {
            Some(lease) if lease.amount == want.amount => {}
            Some(lease) => {
                faults.push(format!(
                    "it asks for {} of {place} and was given {}",
                    want.amount, lease.amount
                ));
            }
            None if may_be_absent(world, told, place) => {}
            // The family is gone, and the limit of its worker will go soon.
            None if told.ignores_missing && is_gone(world, want.family.as_ref()) => {}
            None if record.leases.iter().any(|it| {
                it.amount == want.amount && are_of_changed_family(world, place, &it.limit)
            }) => {}
            None => faults.push(format!(
                "it asks for {} of {place}, and its record has no lease there",
                want.amount
            )),
        }
    }
    let mut named: Vec<_> = record.leases.iter().map(|lease| &lease.limit).collect();
    named.sort_unstable();
    for pair in named.windows(2).filter(|pair| pair.first() == pair.last()) {
        faults.extend(
            pair.first()
                .map(|place| format!("its record names {place} twice")),
        );
    }
    let strange = record
        .leases
        .iter()
        .filter(|lease| !wants.contains_key(&lease.limit))
        .filter(|lease| {
            let mut wanted = wants.keys();
            !wanted.any(|place| are_of_changed_family(world, place, &lease.limit))
        });
    faults.extend(
        strange.map(|lease| format!("its record names {}, which it never asked for", lease.limit)),
    );
    faults
}

/// Rates that a pod asks for, and that no entry shows as taken.
fn untaken(
    world: &ClusterState,
    told: &Told<'_>,
    record: &Record,
    rates: &BTreeMap<ObjectRef, Want>,
) -> Vec<String> {
    let taken = |place: &ObjectRef, want: &Want| {
        let says_so = |limit: &Arc<Limit>| {
            let entry = limit.status.entry(told.uid);
            entry.is_some_and(|it| {
                it.rate && it.attempt == record.attempt && it.amount == want.amount
            })
        };
        let present = world.limit(place);
        // The gate may open after its limit was deleted, until a new limit has counted its holders.
        let counts = present.is_some_and(|it| it.status.fenced);
        present.is_some_and(says_so) || !counts && world.former(place).is_some_and(says_so)
    };
    let faults = rates
        .iter()
        .filter(|(place, want)| !taken(place, want))
        .filter(|(place, _)| !may_be_absent(world, told, place));
    faults
        .map(|(place, want)| {
            let amount = want.amount;
            format!("it takes {amount} of {place} for a rate, and no entry says so")
        })
        .collect()
}

/// Whether both belong to one family that once had another label, or was no family.
fn are_of_changed_family(world: &ClusterState, one: &ObjectRef, other: &ObjectRef) -> bool {
    let family = |place: &ObjectRef| {
        let name = place.name.rsplit_once("--").map(|(family, _)| family);
        ObjectRef::new(
            place.kind,
            place.namespace.clone(),
            name.unwrap_or(&place.name),
        )
    };
    let changed = |family| {
        world
            .places
            .get(&family)
            .is_some_and(|it| it.was_other_family)
    };
    family(one) == family(other) && changed(family(one))
}

fn is_gone(world: &ClusterState, family: Option<&ObjectRef>) -> bool {
    family.is_some_and(|family| world.limit(family).is_none())
}

/// Whether a gate may open without a lease here: the limit is missing and the request ignores that, or the limit never
/// blocks. Until the recount is over, it is enough that one of these was true before.
///
/// A recount raises no attempt in a namespace that the new limit does not serve, and
/// does not count the pods there (docs/internals/design.md 5.4). So a patch from before
/// the limit was there may still open a gate, if the request is older than the limit.
fn may_be_absent(world: &ClusterState, told: &Told<'_>, place: &ObjectRef) -> bool {
    let ignores_missing = told.ignores_missing;
    let former_was_open = || Some(world.former(place)?.status.open);
    match world.limit(place) {
        Some(limit) if limit.is_open() => true,
        Some(limit) if ignores_missing && !limit.serves(place, told.namespace) => {
            world.is_older(told.uid, limit)
        }
        Some(limit) => {
            !limit.status.fenced && was_open_or_ignored(limit, ignores_missing, former_was_open())
        }
        None => ignores_missing || former_was_open() == Some(true),
    }
}

fn was_open_or_ignored(
    limit: &Limit,
    ignores_missing: bool,
    former_was_open: Option<bool>,
) -> bool {
    let open = limit.mode != Mode::Disabled && limit.status.open;
    open || ignores_missing || former_was_open == Some(true)
}

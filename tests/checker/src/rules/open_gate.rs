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
use crate::limit::{Limit, Status};
use crate::pod::Pod;
use crate::request::{Attempt, Record, RecordedLease};
use crate::resolve::{Want, claim_wants, rates, wants};
use crate::scope::Scope;
use crate::version::ObjectRef;
use crate::violation::Invariant;

/// Checks every gate removal and every grant of a claim.
pub(super) struct OpenGate {
    scope: Scope,
}

impl OpenGate {
    pub(super) fn new(scope: &Scope) -> Self {
        Self {
            scope: scope.clone(),
        }
    }

    /// Returns the violations of this grant.
    fn faults(&self, cluster: &ClusterState, grant: &Grant<'_>) -> Vec<String> {
        let record = match grant.record {
            None => return vec!["its gate was removed without a record of a grant".into()],
            Some(Err(why)) => {
                return vec![format!("it was opened with an invalid record: {why}")];
            }
            Some(Ok(record)) => record,
        };

        let mut faults = Vec::new();
        if grant.attempt != Some(record.attempt) || record.attempt == Attempt::TimedOut {
            faults.push(format!(
                "its record is for {}, which is not its attempt",
                record.attempt
            ));
        }

        for lease in &record.leases {
            faults.extend(self.undurable(cluster, grant.uid, record, lease));
        }
        match &grant.rates {
            Ok(rates) => faults.extend(untaken(cluster, grant, record, rates)),
            Err(why) => faults.push(format!("it was opened although {why}")),
        }

        match &grant.wants {
            Ok(wants) => faults.extend(uncovered(cluster, grant, record, wants)),
            Err(why) => faults.push(format!("it was opened although {why}")),
        }
        faults
    }

    /// Checks that one lease of the record is durable.
    fn undurable(
        &self,
        cluster: &ClusterState,
        uid: &str,
        record: &Record,
        lease: &RecordedLease,
    ) -> Option<String> {
        let object_ref = &lease.limit;
        if !self.scope.covers(&object_ref.namespace) {
            let namespace = &object_ref.namespace;
            return Some(format!(
                "it names {object_ref}, but this history does not cover namespace {namespace}: record it as well"
            ));
        }

        let Some(incarnation) = cluster.incarnation(object_ref, &lease.limit_uid) else {
            return Some(format!(
                "it names {object_ref} with uid {:?}, which never existed",
                lease.limit_uid
            ));
        };

        let status = &incarnation.last.status;
        if has_lease(status, uid, record, lease) {
            let overtaken =
                incarnation.deleted && cluster.limit(object_ref).is_some_and(|it| it.status.fenced);
            return overtaken.then(|| {
                format!("its lease was on a previous incarnation of {object_ref}, and the current one had fenced it off")
            });
        }

        // The recount removed this lease when it started, and will count the holder again when it finishes.
        let held = incarnation
            .held
            .get(uid)
            .is_some_and(|held| held.entry.token == lease.token);
        // A Disabled limit admitted the holder without counting it, which is valid until the next recount finishes.
        let was_open = lease.token == 0 && status.open && !status.fenced;
        let beginning = incarnation.last.is_open() || was_open || (!status.fenced && held);
        (!beginning).then(|| {
            let RecordedLease { amount, token, .. } = lease;
            let attempt = record.attempt;
            format!(
                "it was opened with {amount} of {object_ref}, token {token}, {attempt}: no matching lease exists"
            )
        })
    }
}

impl Rule for OpenGate {
    fn check(&mut self, cluster: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let (object_ref, grant) = match change {
            Change::Pod(change) => {
                let grant = if report.opens_gates() {
                    None
                } else {
                    change.became(Pod::is_granted)
                };
                // A pod that was created without our gate was granted nothing, unless it has a record.
                let grant = grant.filter(|pod| change.old.is_some() || pod.granted.is_some());
                (
                    &change.object_ref,
                    grant.map(|pod| Grant::pod(cluster, pod)),
                )
            }
            Change::Claim(change) => {
                let grant = change.became(Claim::is_granted);
                (
                    &change.object_ref,
                    grant.map(|claim| Grant::claim(cluster, claim)),
                )
            }
            Change::Limit(_) | Change::Node => return,
        };

        for fault in grant.iter().flat_map(|grant| self.faults(cluster, grant)) {
            report.add(Invariant::OpenGate, object_ref, fault);
        }
    }
}

/// A holder whose gate was removed or whose claim was granted, with its request and its record.
struct Grant<'a> {
    uid: &'a str,
    namespace: &'a str,
    attempt: Option<Attempt>,
    record: Option<&'a Result<Record, String>>,
    wants: Result<BTreeMap<ObjectRef, Want>, String>,
    /// The rates that a pod requests. Its record lists only the slots and locks that it holds.
    rates: Result<BTreeMap<ObjectRef, Want>, String>,
    ignores_missing: bool,
}

impl<'a> Grant<'a> {
    fn pod(cluster: &ClusterState, pod: &'a Pod) -> Self {
        Self {
            uid: &pod.uid,
            namespace: &pod.namespace,
            attempt: pod.attempt,
            record: pod.record.as_ref(),
            wants: wants(cluster, pod),
            rates: rates(cluster, pod),
            ignores_missing: pod.ignores_missing,
        }
    }

    fn claim(cluster: &ClusterState, claim: &'a Claim) -> Self {
        Self {
            uid: &claim.uid,
            namespace: &claim.namespace,
            attempt: claim.attempt,
            record: claim.record.as_ref(),
            wants: claim_wants(cluster, claim).map(|mut wants| {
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
    cluster: &ClusterState,
    grant: &Grant<'_>,
    record: &Record,
    wants: &BTreeMap<ObjectRef, Want>,
) -> Vec<String> {
    let mut faults = Vec::new();
    for (object_ref, want) in wants {
        match record.lease_on(object_ref) {
            Some(lease) if lease.amount == want.amount => {}
            Some(lease) => {
                faults.push(format!(
                    "it requests {} of {object_ref} and was given {}",
                    want.amount, lease.amount
                ));
            }
            None if may_be_absent(cluster, grant, object_ref) => {}
            // The family was deleted, and its worker's limit will be deleted soon.
            None if grant.ignores_missing && is_gone(cluster, want.family.as_ref()) => {}
            None if record.leases.iter().any(|lease| {
                lease.amount == want.amount && is_substitute(cluster, lease, object_ref, want)
            }) => {}
            None => faults.push(format!(
                "it requests {} of {object_ref}, and its record has no lease there",
                want.amount
            )),
        }
    }

    let mut named: Vec<_> = record.leases.iter().map(|lease| &lease.limit).collect();
    named.sort_unstable();
    for pair in named.windows(2).filter(|pair| pair.first() == pair.last()) {
        faults.extend(
            pair.first()
                .map(|object_ref| format!("its record names {object_ref} twice")),
        );
    }

    let unrequested = record
        .leases
        .iter()
        .filter(|lease| !wants.contains_key(&lease.limit))
        .filter(|lease| {
            let mut wanted = wants.iter();
            !wanted.any(|(object_ref, want)| is_substitute(cluster, lease, object_ref, want))
        });
    faults.extend(
        unrequested
            .map(|lease| format!("its record names {}, which it never requested", lease.limit)),
    );
    faults
}

/// Reports rates that a pod requests but that have no matching entry.
fn untaken(
    cluster: &ClusterState,
    grant: &Grant<'_>,
    record: &Record,
    rates: &BTreeMap<ObjectRef, Want>,
) -> Vec<String> {
    let taken = |object_ref: &ObjectRef, want: &Want| {
        let has_take = |limit: &Arc<Limit>| {
            let entry = limit.status.entry(grant.uid);
            entry.is_some_and(|entry| {
                entry.rate && entry.attempt == record.attempt && entry.amount == want.amount
            })
        };
        let present = cluster.limit(object_ref);
        // The gate may open after its limit was deleted, until a new limit has counted its holders.
        let counts = present.is_some_and(|it| it.status.fenced);
        present.is_some_and(has_take)
            || !counts && cluster.predecessors(object_ref).into_iter().any(has_take)
    };

    let faults = rates
        .iter()
        .filter(|(object_ref, want)| !taken(object_ref, want))
        .filter(|(object_ref, _)| !may_be_absent(cluster, grant, object_ref));
    faults
        .map(|(object_ref, want)| {
            let amount = want.amount;
            format!("it takes {amount} of {object_ref} for a rate, and no matching entry exists")
        })
        .collect()
}

/// Returns `true` if a lease on another limit satisfies the request for `wanted`.
fn is_substitute(
    cluster: &ClusterState,
    lease: &RecordedLease,
    wanted: &ObjectRef,
    want: &Want,
) -> bool {
    // A Disabled family starts a pod whose worker's name is taken. `undurable` checks that it was Disabled.
    let is_from_family = lease.token == 0 && want.family.as_ref() == Some(&lease.limit);
    is_from_family && was_name_taken(cluster, wanted, &lease.limit_uid)
        || are_of_changed_family(cluster, wanted, &lease.limit)
}

/// Returns `true` if a limit that this family does not own has or had the worker's name, such as a
/// worker of a deleted family. The patch may arrive after that limit is deleted.
fn was_name_taken(cluster: &ClusterState, worker: &ObjectRef, family_uid: &str) -> bool {
    let history = cluster.limits.get(worker).into_iter();
    let mut incarnations = history.flat_map(|it| it.incarnations.values());
    incarnations.any(|it| !it.last.owners.contains(family_uid))
}

/// Returns `true` if both belong to one family that once had a different label, or was not a family.
fn are_of_changed_family(cluster: &ClusterState, one: &ObjectRef, other: &ObjectRef) -> bool {
    let family = |object_ref: &ObjectRef| {
        let name = object_ref.name.rsplit_once("--").map(|(family, _)| family);
        ObjectRef::new(
            object_ref.kind,
            object_ref.namespace.clone(),
            name.unwrap_or(&object_ref.name),
        )
    };
    let changed = |family| {
        cluster
            .limits
            .get(&family)
            .is_some_and(|it| it.was_other_family)
    };
    family(one) == family(other) && changed(family(one))
}

fn is_gone(cluster: &ClusterState, family: Option<&ObjectRef>) -> bool {
    family.is_some_and(|family| cluster.limit(family).is_none())
}

/// Whether a gate may open without a lease here: the limit is missing and the request ignores that, or the limit never
/// blocks. Until the recount finishes, it is enough that either was true earlier.
///
/// A recount does not increment attempts or count pods in a namespace that the new limit does not serve
/// (docs/internals/design.md 5.4). So a patch from before the limit existed may still open a gate, if the request is
/// older than the limit.
fn may_be_absent(cluster: &ClusterState, grant: &Grant<'_>, object_ref: &ObjectRef) -> bool {
    let ignores_missing = grant.ignores_missing;
    let predecessors = cluster.predecessors(object_ref);
    let predecessor_was_open = predecessors.iter().any(|it| it.status.open);
    match cluster.limit(object_ref) {
        Some(limit) if limit.is_open() => true,
        Some(limit) if ignores_missing && !limit.serves(object_ref, grant.namespace) => {
            cluster.is_older(grant.uid, limit)
        }
        Some(limit) => {
            !limit.status.fenced && (limit.status.open || ignores_missing || predecessor_was_open)
        }
        None => ignores_missing || predecessor_was_open,
    }
}

//! Invariant 16: each slot of a named limit is granted with a free name, and a holder's lease and
//! grant record have the same names.
//!
//! A status write is conditional on the spec it was computed from, so a new lease is checked
//! against the spec of the same version. A write may release a name and assign it again; invariant
//! 4 checks the release. Invariant 7 checks the names of running holders from their records alone.

use std::collections::BTreeMap;

use super::Rule;
use crate::candidate::Candidate;
use crate::change::{Change, LimitChange};
use crate::checker::Report;
use crate::claim::Claim;
use crate::cluster_state::ClusterState;
use crate::limit::Limit;
use crate::pod::Pod;
use crate::request::{Entry, RecordedLease};
use crate::slot_names::{NAMED_FORMAT, is_complete};
use crate::version::ObjectRef;
use crate::violation::Invariant;

/// Checks every status write, and every grant record when it is written.
///
/// An older CRD may prune the names of a lease or claim after a controller has read them. The rule
/// therefore retains the original names, and accepts either those or the current ones.
#[derive(Default)]
pub(super) struct Names {
    /// The names that each lease was granted with, by holder UID, limit and token.
    assigned: BTreeMap<(String, ObjectRef, i64), Vec<String>>,
    /// The names in each original grant record, by holder UID and limit.
    recorded: BTreeMap<(String, ObjectRef), Vec<String>>,
}

impl Rule for Names {
    fn check(&mut self, cluster: &ClusterState, change: &Change, report: &mut Report<'_>) {
        let (object_ref, faults) = match change {
            Change::Limit(change) => (&change.object_ref, self.check_status(cluster, change)),
            Change::Pod(change) if change.became(Pod::is_granted).is_some() => {
                (&change.object_ref, self.check_record(cluster, &change.uid))
            }
            Change::Claim(change) if change.became(Claim::is_granted).is_some() => {
                (&change.object_ref, self.check_record(cluster, &change.uid))
            }
            _ => return,
        };
        for fault in faults {
            report.add(Invariant::Names, object_ref, fault);
        }
    }
}

impl Names {
    fn check_status(&mut self, cluster: &ClusterState, change: &LimitChange) -> Vec<String> {
        let (Some(old), Some(new)) = (&change.old, &change.new) else {
            return Vec::new();
        };
        let mut faults = Vec::new();
        for lease in &change.fresh {
            faults.extend(check_grant(new, lease));
            if !lease.slot_names.is_empty() {
                let key = (lease.uid.clone(), change.object_ref.clone(), lease.token);
                self.assigned.insert(key, lease.slot_names.clone());
            }
        }

        if !new.is_named() || new.status.batch == old.status.batch {
            return faults;
        }
        if new.status.schema < NAMED_FORMAT {
            let schema = new.status.schema;
            faults.push(format!(
                "the limit has names, but its status was written in format {schema}"
            ));
        }

        faults.extend(duplicate_in_leases(new));
        for entry in new.status.entries() {
            let before = old.status.entry(&entry.uid);
            let before = before.filter(|it| it.token == entry.token);
            if before.is_none_or(|it| it.slot_names != entry.slot_names) {
                faults.extend(self.check_rewrite(cluster, &change.object_ref, before, entry));
            }
        }
        faults
    }

    /// Checks an entry that was added or whose names changed: the grant record decides its names.
    fn check_rewrite(
        &self,
        cluster: &ClusterState,
        object_ref: &ObjectRef,
        before: Option<&Entry>,
        entry: &Entry,
    ) -> Option<String> {
        if cluster.exempt_holders.contains(&entry.uid) {
            return None;
        }
        let holder = cluster.candidate(&entry.uid)?;
        let name = entry.holder();
        let names = &entry.slot_names;
        if !holder.is_granted() {
            let before = &before?.slot_names;
            return Some(format!(
                "the lease of {name} changed its names from {before:?} to {names:?}"
            ));
        }

        let lease = holder.record()?.lease_on(object_ref);
        let recorded = effective_names(lease.filter(|it| it.token == entry.token)?);
        let original = self.recorded.get(&(entry.uid.clone(), object_ref.clone()));
        (names != recorded && Some(names) != original).then(|| {
            format!("the lease of {name} has the names {names:?}, but its record has {recorded:?}")
        })
    }

    /// Checks a new grant record against the leases. Invariant 3 reports a missing lease.
    fn check_record(&mut self, cluster: &ClusterState, uid: &str) -> Vec<String> {
        let record = cluster.candidate(uid).and_then(Candidate::record);
        let mut faults = Vec::new();
        for lease in record.into_iter().flat_map(|record| &record.leases) {
            let object_ref = &lease.limit;
            let names = &lease.slot_names;
            if !names.is_empty() {
                let key = (uid.to_owned(), object_ref.clone());
                self.recorded.insert(key, effective_names(lease).to_vec());
            }
            let incarnation = cluster.incarnation(object_ref, &lease.limit_uid);
            let held = incarnation.and_then(|it| it.held.get(uid));
            let Some(held) = held.filter(|it| it.entry.token == lease.token) else {
                continue;
            };
            let durable = &held.entry.slot_names;
            let key = (uid.to_owned(), object_ref.clone(), lease.token);
            if names != durable && Some(names) != self.assigned.get(&key) {
                faults.push(format!(
                    "the record has the names {names:?} of {object_ref}, but the lease has {durable:?}"
                ));
            }
        }
        faults
    }
}

/// Returns the names of a record, or none if their number differs from its slots.
fn effective_names(lease: &RecordedLease) -> &[String] {
    if is_complete(&lease.slot_names, lease.amount.slots()) {
        &lease.slot_names
    } else {
        &[]
    }
}

/// Checks a newly granted lease against the version of the limit that contains it.
fn check_grant(limit: &Limit, lease: &Entry) -> Option<String> {
    let holder = lease.holder();
    let names = &lease.slot_names;
    if limit.has_lost_names() {
        return Some(format!(
            "{holder} was granted although the names of the limit were pruned"
        ));
    }
    if !limit.is_named() {
        return (!names.is_empty())
            .then(|| format!("{holder} was granted {names:?}, but the limit has no names"));
    }
    if lease.kind == "Job" {
        return Some(format!("the whole Job {holder} was granted named slots"));
    }

    if !lease.is_named() {
        let amount = lease.amount;
        return Some(format!(
            "{holder} was granted {amount} with the names {names:?}"
        ));
    }

    let others = || limit.status.entries().filter(|it| it.uid != lease.uid);
    if let Some(unnamed) = others().find(|it| !it.is_named()) {
        let unnamed = unnamed.holder();
        return Some(format!(
            "{holder} was granted while the names of {unnamed} are unknown"
        ));
    }

    let unavailable = |name: &String| {
        let why = if !limit.names_in_service().any(|it| it == name) {
            "is not in service".to_owned()
        } else if limit.paused_names.contains(name) {
            "is paused".to_owned()
        } else {
            let other = others().find(|it| it.slot_names.contains(name))?;
            format!("is held by {}", other.holder())
        };
        Some(format!("{holder} was granted {name}, which {why}"))
    };
    names.iter().find_map(unavailable).or_else(|| {
        let position = |name| limit.slot_names.iter().position(|it| it == name);
        (!names.iter().is_sorted_by_key(position))
            .then(|| format!("{holder} was granted {names:?}, which are not in list order"))
    })
}

/// Checks that no name is in `leases` twice. Only `adopted` may record a conflict.
fn duplicate_in_leases(limit: &Limit) -> Option<String> {
    let mut holders = BTreeMap::new();
    for lease in &limit.status.leases {
        for name in &lease.slot_names {
            if let Some(first) = holders.insert(name, lease) {
                let first = first.holder();
                let second = lease.holder();
                return Some(format!(
                    "the name {name} is in the leases of both {first} and {second}"
                ));
            }
        }
    }
    None
}

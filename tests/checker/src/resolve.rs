//! Resolves a request entry to the limit or lock with that name or, for a family, to the limit of
//! the pod's worker.

use std::collections::BTreeMap;

use super::claim::Claim;
use super::cluster_state::ClusterState;
use super::grammar::{Mention, is_segment};
use super::limit::Mode;
use super::pod::Pod;
use super::request::Amount;
use super::version::ObjectRef;

/// A resolved request for one limit or lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Want {
    /// The sum of all entries that name it.
    pub(super) amount: Amount,
    /// The family that the entry named.
    pub(super) family: Option<ObjectRef>,
}

/// Resolves the slots and locks that a pod requests.
pub(super) fn wants(
    cluster: &ClusterState,
    pod: &Pod,
) -> Result<BTreeMap<ObjectRef, Want>, String> {
    resolved(cluster, &pod.labels, pod.mentions.clone()?)
}

/// Resolves the rates that a pod requests.
pub(super) fn rates(
    cluster: &ClusterState,
    pod: &Pod,
) -> Result<BTreeMap<ObjectRef, Want>, String> {
    resolved(cluster, &pod.labels, pod.rates.clone()?)
}

/// Resolves a claim's request. A claim names a family's worker explicitly, not by label.
pub(super) fn claim_wants(
    cluster: &ClusterState,
    claim: &Claim,
) -> Result<BTreeMap<ObjectRef, Want>, String> {
    if claim.is_back_off {
        return Ok(BTreeMap::new());
    }
    let mut wants = resolved(cluster, &BTreeMap::new(), claim.mentions.clone()?)?;
    // A take with `minSlots` requests whatever it was granted within its range.
    let least = resolved(cluster, &BTreeMap::new(), claim.least.clone()?)?;
    for ((object_ref, want), least) in wants.iter_mut().zip(least.values()) {
        let granted = claim.record().and_then(|it| it.lease_on(object_ref));
        let range = least.amount.slots()..want.amount.slots();
        if let Some(lease) = granted.filter(|it| range.contains(&it.amount.slots())) {
            want.amount = lease.amount;
        }
    }
    Ok(wants)
}

fn resolved(
    cluster: &ClusterState,
    labels: &BTreeMap<String, String>,
    mentions: Vec<Mention>,
) -> Result<BTreeMap<ObjectRef, Want>, String> {
    let mut wants: BTreeMap<ObjectRef, Want> = BTreeMap::new();
    for (named, amount) in mentions {
        let (object_ref, family) = serving(cluster, labels, named)?;
        wants
            .entry(object_ref)
            .and_modify(|want| want.amount = want.amount.merged(amount))
            .or_insert(Want { amount, family });
    }
    Ok(wants)
}

fn serving(
    cluster: &ClusterState,
    labels: &BTreeMap<String, String>,
    named: ObjectRef,
) -> Result<(ObjectRef, Option<ObjectRef>), String> {
    // A grant may arrive after its family was deleted.
    let deleted_family = || {
        cluster
            .previous(&named)
            .filter(|it| it.family_label.is_some())
    };
    let Some(limit) = cluster.limit(&named).or_else(deleted_family) else {
        let family = family_of_missing(cluster, &named);
        return Ok((named, family));
    };
    let Some(label) = &limit.family_label else {
        return Ok((named, None));
    };

    let Some(worker) = labels.get(label) else {
        // As for any limit, a grant from its time as Disabled can arrive while it is still open.
        if limit.mode == Mode::Disabled || limit.status.open && !limit.status.fenced {
            return Ok((named, None));
        }
        // The grant may date from before this limit became a family.
        return match cluster.previous(&named) {
            Some(_) => Ok((named, None)),
            None => Err(format!(
                "label {label} is missing, so the worker of family {named} is unknown"
            )),
        };
    };
    let worker = super::worker::segment(worker);
    if !is_segment(&worker) {
        return Err(format!(
            "label {label}={worker} names no worker of family {named}"
        ));
    }

    let name = format!("{}--{worker}", named.name);
    let child = ObjectRef::new(named.kind, named.namespace.clone(), name);
    let incarnations = cluster.limits.get(&named).map(|it| &it.incarnations);
    let is_ours = |uid: &String| incarnations.is_some_and(|it| it.contains_key(uid));
    match cluster.limit(&child) {
        Some(foreign) if !foreign.has_lost_owner && !foreign.owners.iter().any(is_ours) => {
            match cluster.limit(&named) {
                Some(family) if family.mode != Mode::Disabled => {
                    Err(format!("{child} does not belong to family {named}"))
                }
                // A Disabled family starts every pod, even if its worker's name is taken.
                Some(_) | None => Ok((named, None)),
            }
        }
        _ => Ok((child, Some(named))),
    }
}

/// Returns the family that must create this missing limit, if the name is that of one of its workers.
fn family_of_missing(cluster: &ClusterState, named: &ObjectRef) -> Option<ObjectRef> {
    let (family, _) = named.name.rsplit_once("--")?;
    let family = ObjectRef::new(named.kind, named.namespace.clone(), family);
    let is_family = cluster.limit(&family)?.family_label.is_some();
    is_family.then_some(family)
}

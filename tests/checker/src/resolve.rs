//! Resolves a request entry to the limit or lock with that name or, for a family, to the limit of
//! the pod's worker.

use std::collections::BTreeMap;

use super::claim::Claim;
use super::cluster_state::ClusterState;
use super::grammar::{Mention, is_segment};
use super::pod::Pod;
use super::request::Amount;
use super::version::ObjectRef;

/// What a pod asks of one limit or lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Want {
    /// All its mentions together.
    pub(super) amount: Amount,
    /// The family that the entry named.
    pub(super) family: Option<ObjectRef>,
}

/// Resolves what a pod asks for; says why it cannot.
pub(super) fn wants(world: &ClusterState, pod: &Pod) -> Result<BTreeMap<ObjectRef, Want>, String> {
    resolved(world, &pod.labels, pod.mentions.clone()?)
}

/// Resolves what a pod takes for a rate; says why it cannot.
pub(super) fn rates(world: &ClusterState, pod: &Pod) -> Result<BTreeMap<ObjectRef, Want>, String> {
    resolved(world, &pod.labels, pod.rates.clone()?)
}

/// Resolves what a claim asks for, which names the worker of a family itself; says why it cannot.
pub(super) fn claim_wants(
    world: &ClusterState,
    claim: &Claim,
) -> Result<BTreeMap<ObjectRef, Want>, String> {
    resolved(world, &BTreeMap::new(), claim.mentions.clone()?)
}

fn resolved(
    world: &ClusterState,
    labels: &BTreeMap<String, String>,
    mentions: Vec<Mention>,
) -> Result<BTreeMap<ObjectRef, Want>, String> {
    let mut wants: BTreeMap<ObjectRef, Want> = BTreeMap::new();
    for (named, amount) in mentions {
        let (place, family) = serving(world, labels, named)?;
        wants
            .entry(place)
            .and_modify(|want| want.amount = want.amount.merged(amount))
            .or_insert(Want { amount, family });
    }
    Ok(wants)
}

fn serving(
    world: &ClusterState,
    labels: &BTreeMap<String, String>,
    named: ObjectRef,
) -> Result<(ObjectRef, Option<ObjectRef>), String> {
    // A grant may arrive after its family was deleted.
    let deleted_family = || world.former(&named).filter(|it| it.family_label.is_some());
    let Some(limit) = world.limit(&named).or_else(deleted_family) else {
        let family = family_of_missing(world, &named);
        return Ok((named, family));
    };
    let Some(label) = &limit.family_label else {
        return Ok((named, None));
    };
    let Some(worker) = labels.get(label) else {
        // The grant may be from a time when this was no family.
        return match world.former(&named) {
            Some(_) => Ok((named, None)),
            None => Err(format!(
                "no label {label} says which worker of family {named} it is for"
            )),
        };
    };
    if !is_segment(worker) {
        return Err(format!(
            "label {label}={worker} names no worker of family {named}"
        ));
    }
    let name = format!("{}--{worker}", named.name);
    let child = ObjectRef::new(named.kind, named.namespace.clone(), name);
    let incarnations = world.places.get(&named).map(|it| &it.incarnations);
    let is_ours = |uid: &String| incarnations.is_some_and(|it| it.contains_key(uid));
    match world.limit(&child) {
        Some(foreign) if !foreign.has_lost_owner && !foreign.owners.iter().any(is_ours) => {
            match world.limit(&named) {
                Some(_) => Err(format!("{child} is none of family {named}")),
                None => Ok((named, None)),
            }
        }
        _ => Ok((child, Some(named))),
    }
}

/// The family that has to create this limit. The limit is missing, and its name is that of a worker of the family.
fn family_of_missing(world: &ClusterState, named: &ObjectRef) -> Option<ObjectRef> {
    let (family, _) = named.name.rsplit_once("--")?;
    let family = ObjectRef::new(named.kind, named.namespace.clone(), family);
    let is_family = world.limit(&family)?.family_label.is_some();
    is_family.then_some(family)
}

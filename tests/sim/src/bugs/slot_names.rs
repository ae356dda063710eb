//! Seeded bugs in the assignment, adoption and recall of slot names.

use sluice::controller::transport::{Address, Kind, Object};
use sluice::ledger::testing::set_paused;
use sluice::ledger::{HolderKind, Lease, LimitKey, LimitState, Name, Parsed};

use super::Bug;
use super::memory::Memory;
use super::mutation::{IDENTITY, Mutation, status, written};

/// The bugs in this module.
pub(super) const BUGS: &[Bug] = &[
    Bug {
        name: "AssignmentIgnoresUnconfirmedAdoptions",
        mutation: Mutation {
            on_call: |call, memory| {
                written(call, |key, status| assign_from_status(key, status, memory));
            },
            ..IDENTITY
        },
    },
    Bug {
        name: "AdoptionDropsNames",
        mutation: Mutation {
            on_call: |call, memory| {
                written(call, |key, status| {
                    for lease in status.leases.iter_mut().chain(&mut status.adopted) {
                        if is_added(key, lease, memory) && is_running_pod(lease, memory) {
                            lease.slot_names = None;
                        }
                    }
                });
            },
            ..IDENTITY
        },
    },
    Bug {
        name: "ReusedClaimKeepsPausedName",
        mutation: Mutation {
            on_object: |object, _| hide_pauses_of_claims(object),
            ..IDENTITY
        },
    },
    Bug {
        name: "NamesFromUnappliedWrite",
        mutation: Mutation {
            on_object: |object, memory| {
                let Object::Limit(limit) = &*object else {
                    return;
                };
                let key = limit.key.clone();
                status(object, |status| {
                    for lease in &mut status.leases {
                        if let Some(names) = memory.first_sent_names(&key, &lease.uid) {
                            lease.slot_names = Some(names.clone());
                        }
                    }
                });
            },
            ..IDENTITY
        },
    },
];

/// Returns `true` if the last observed status has no entry for this holder.
fn is_added(key: &LimitKey, lease: &Lease, memory: &Memory) -> bool {
    let before = memory.limit(key).and_then(|limit| limit.status.read());
    before.is_some_and(|status| status.entries().all(|it| it.uid != lease.uid))
}

/// Returns `true` if the holder is a pod whose gate was observed to be open.
fn is_running_pod(lease: &Lease, memory: &Memory) -> bool {
    let at = Address {
        kind: Kind::Pod,
        namespace: Some(lease.namespace.clone()),
        name: lease.name.clone(),
    };
    memory.request(&at).is_some_and(|view| view.is_gate_open())
}

/// Gives a newly granted pod the first names that are free according to the status alone, which
/// lacks the unconfirmed adoptions.
fn assign_from_status(key: &LimitKey, status: &mut LimitState, memory: &Memory) {
    let is_grant = |lease: &Lease| {
        let is_pod = lease.kind == HolderKind::Pod;
        is_pod && is_added(key, lease, memory) && !is_running_pod(lease, memory)
    };
    let spec = memory.limit(key).and_then(|limit| limit.spec.read());
    let (Some(spec), Some(index)) = (spec, status.leases.iter().position(is_grant)) else {
        return;
    };
    let Some(assigned) = status.leases[index].slot_names.take() else {
        return;
    };
    let slots = spec.named_slots(status).into_iter();
    let free = slots.filter(|it| it.in_service && it.paused.is_none() && it.holders.is_empty());
    let names = free.map(|slot| slot.name).take(assigned.len());
    status.leases[index].slot_names = Some(names.collect());
}

/// Hides the pause of every name that a claim holds.
fn hide_pauses_of_claims(object: &mut Object) {
    let Object::Limit(limit) = object else { return };
    let leases = limit.status.read().into_iter().flat_map(|it| it.entries());
    let claims = leases.filter(|lease| lease.kind == HolderKind::Claim);
    let held: Vec<Name> = claims.flat_map(Lease::names).cloned().collect();
    if let Parsed::Read(spec) = &mut limit.spec {
        let before = spec.clone();
        for name in held {
            set_paused(spec, name.as_str(), None);
        }
        // Any edit recalls a reusable claim, so the edit must be hidden as well.
        if *spec != before {
            limit.generation -= 1;
        }
    }
}

//! Tenants with unwritable objects, which must not affect other tenants.
//!
//! Each tenant has a dedicated namespace and limit. Its requests are ordinary, but the API server
//! either rejects updates to its objects (annotations at the size limit, a policy that an old pod
//! violates, a change freeze) or does not respond (a hung webhook). These faults last until
//! [`Simulation::end_persistent_faults`], long after the nemesis stops.

use std::collections::{BTreeMap, BTreeSet};

use sluice::api::names;
use sluice::controller::transport::Kind;
use sluice::ledger::{LimitKey, LimitKind, LimitSpec, Mode, Name};

use super::owners::plain;
use super::persistent_faults::PersistentFault;
use super::{Event, SECOND, Simulation, trace_kind};
use crate::server::{Call, Pod};

/// The number of pods whose patches are rejected: more than the attempts that recounts may raise concurrently.
const FROZEN_PODS: u64 = 20;
/// The number of gates to open while the webhook hangs: more than the patches that may be in flight.
const SLOW_PODS: u64 = 80;
/// The error of a wrong `Date` header, in microseconds.
const DATE_OFF: i64 = 7_200 * SECOND as i64;

/// The state of the tenants.
#[derive(Clone, Debug, Default)]
pub(super) struct Tenant {
    /// Faults whose pods have been created.
    created: BTreeSet<PersistentFault>,
    /// Faults that have started, so that the server rejects or delays writes.
    active: BTreeSet<PersistentFault>,
    /// Whether all persistent faults have stopped.
    is_over: bool,
}

/// Returns the namespace that a fault affects.
fn namespace(fault: PersistentFault) -> Option<Name> {
    match fault {
        PersistentFault::Rejections => Some("frozen".into()),
        PersistentFault::Hanging => Some("slow".into()),
        _ => None,
    }
}

/// How the server treats a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Admission {
    Plain,
    Rejects,
    Hangs,
}

impl Simulation {
    pub(super) fn start_persistent_faults(&mut self) {
        for fault in self.plan.persistent_faults.clone() {
            let at = self.fault_rng.between(SECOND, 20 * SECOND);
            match fault {
                PersistentFault::Rejections | PersistentFault::Hanging => {
                    self.schedule(at, Event::Tenant(fault))
                }
                PersistentFault::Dates => self.schedule(at, Event::Date),
                PersistentFault::Kubelets
                | PersistentFault::Edits
                | PersistentFault::Outage
                | PersistentFault::Renewals => {}
            }
        }
    }

    /// Returns `true` if all tenant faults in the plan have started.
    pub(super) fn persistent_faults_started(&self) -> bool {
        let missing =
            |it: &&PersistentFault| namespace(**it).is_some() && !self.tenant.active.contains(*it);
        !self.plan.persistent_faults.iter().any(|it| missing(&it))
    }

    /// Restores admission and the `Date` header.
    pub(super) fn end_persistent_faults(&mut self) {
        self.tenant.active.clear();
        self.tenant.is_over = true;
        self.date_ahead = 0;
    }

    /// Whether no account can write the objects of this namespace.
    pub(super) fn has_persistent_fault(&self, name: &Name) -> bool {
        let mut active = self.tenant.active.iter();
        active.any(|it| namespace(*it).as_ref() == Some(name))
    }

    /// Returns the namespaces that exist only for persistent faults.
    pub(super) fn tenants(&self) -> impl Iterator<Item = Name> {
        self.plan
            .persistent_faults
            .iter()
            .filter_map(|it| namespace(*it))
    }

    /// How the server treats a controller's write of a tenant's pod.
    pub(super) fn admission(&self, call: &Call) -> Admission {
        let Call::Patch(at, ..) = call else {
            return Admission::Plain;
        };
        let of = |fault: PersistentFault| {
            let here = at.kind == Kind::Pod && at.namespace == namespace(fault);
            here && self.tenant.active.contains(&fault)
        };
        match (
            of(PersistentFault::Rejections),
            of(PersistentFault::Hanging),
        ) {
            (true, _) => Admission::Rejects,
            (_, true) => Admission::Hangs,
            _ => Admission::Plain,
        }
    }

    /// Creates a tenant's pods. The next call starts its fault and makes the pods grantable.
    pub(super) fn tenant_acts(&mut self, fault: PersistentFault) {
        if !self.plan.has(fault) {
            return;
        }
        let Some(namespace) = namespace(fault) else {
            return;
        };

        self.trace_event(trace_kind::TENANT, 0);
        let own = LimitKey::new(LimitKind::Limit, namespace.clone(), "own".into());
        if self.tenant.created.insert(fault) {
            self.server.set_namespace(&namespace, BTreeMap::new());
            if fault == PersistentFault::Hanging {
                let closed = LimitSpec {
                    mode: Mode::Paused,
                    ..plain(SLOW_PODS)
                };
                self.server.create_limit(&own, closed);
            }
            let pods = match fault {
                PersistentFault::Hanging => SLOW_PODS,
                _ => FROZEN_PODS,
            };
            for number in 0..pods {
                self.create_plain_pod(&namespace, &format!("{namespace}-{number}"), "own");
            }
            let delay = self.fault_rng.between(2 * SECOND, 10 * SECOND);
            self.schedule(delay, Event::Tenant(fault));
            return;
        }

        self.tenant.active.insert(fault);
        match fault {
            PersistentFault::Hanging => {
                self.server.edit_spec(&own, |spec| spec.mode = Mode::Active);
                self.reach("tenant: a webhook hangs");
            }
            _ => {
                // A new limit recounts, which raises the attempts of all requests that wait for it.
                let limit = plain(2);
                self.server.create_limit(&own, limit);
                self.reach("tenant: pod patches are rejected");
            }
        }
    }

    /// Creates a pod that requests these slots and has defaults for everything else.
    pub(super) fn create_plain_pod(
        &mut self,
        namespace: &Name,
        name: &str,
        slots: &str,
    ) -> Option<sluice::ledger::Uid> {
        let mut pod = Pod::new(namespace.clone(), name.into());
        pod.annotate(names::SLOTS, slots);
        self.server.create_pod(pod, false)
    }

    /// Makes the `Date` of responses two hours too late, or correct again.
    pub(crate) fn set_date_wrong(&mut self, is_wrong: bool) {
        self.date_ahead = if is_wrong { DATE_OFF } else { 0 };
    }

    /// Makes the `Date` of responses wrong for a few seconds, then correct again.
    pub(super) fn change_date(&mut self) {
        if self.tenant.is_over {
            return;
        }
        let right = self.date_ahead != 0;
        let delay = if right {
            self.date_ahead = 0;
            self.fault_rng.between(10 * SECOND, 60 * SECOND)
        } else {
            let ahead = self.fault_rng.one_in(2);
            self.date_ahead = if ahead { DATE_OFF } else { -DATE_OFF };
            self.reach("clock: wrong Date header");
            self.fault_rng.between(SECOND, 5 * SECOND)
        };
        self.schedule(delay, Event::Date);
    }
}

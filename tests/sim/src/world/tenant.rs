//! Tenants with unwritable objects, which must not affect other tenants.
//!
//! Each tenant has a dedicated namespace and limit. Its requests are ordinary, but the API server
//! either rejects updates to its objects (annotations at the size limit, a policy that an old pod
//! violates, a change freeze) or does not respond (a hung webhook). These faults last until
//! [`World::end_persistent_faults`], long after the nemesis stops.

use std::collections::{BTreeMap, BTreeSet};

use sluice::api::names;
use sluice::controller::transport::Kind;
use sluice::ledger::{LimitKey, LimitKind, LimitSpec, Mode, Name};

use super::owners::plain;
use super::persistent_faults::PersistentFault;
use super::{SECOND, What, World};
use crate::server::{Call, Pod};

/// How many pods take no patch: more than the attempts that recounts may raise at the same time.
const FROZEN_PODS: u64 = 20;
/// How many gates have to be opened while the webhook hangs: more than the patches that may be on their way at the same
/// time.
const SLOW_PODS: u64 = 80;
/// How far the `Date` of an answer is off, in microseconds.
const DATE_OFF: i64 = 7_200 * SECOND as i64;

/// The state of the tenants.
#[derive(Clone, Debug, Default)]
pub(super) struct Tenant {
    /// Troubles whose pods have been created.
    came: BTreeSet<PersistentFault>,
    /// Troubles that have begun, so that the server refuses or delays writes.
    troubled: BTreeSet<PersistentFault>,
    /// All troubles have ended.
    is_over: bool,
}

/// The namespace that a trouble is in.
fn namespace(trouble: PersistentFault) -> Option<Name> {
    match trouble {
        PersistentFault::Refusals => Some("frozen".into()),
        PersistentFault::Hanging => Some("slow".into()),
        _ => None,
    }
}

/// How the server treats a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Admission {
    Plain,
    Refuses,
    Hangs,
}

impl World {
    pub(super) fn start_persistent_faults(&mut self) {
        for trouble in self.plan.troubles.clone() {
            let at = self.luck.between(SECOND, 20 * SECOND);
            match trouble {
                PersistentFault::Refusals | PersistentFault::Hanging => {
                    self.schedule(at, What::Tenant(trouble))
                }
                PersistentFault::Dates => self.schedule(at, What::Date),
                PersistentFault::Kubelets
                | PersistentFault::Edits
                | PersistentFault::Outage
                | PersistentFault::Renewals => {}
            }
        }
    }

    /// Whether all troubles of tenants in the plan have begun.
    pub(super) fn persistent_faults_started(&self) -> bool {
        let missing = |it: &&PersistentFault| {
            namespace(**it).is_some() && !self.tenant.troubled.contains(*it)
        };
        !self.plan.troubles.iter().any(|it| missing(&it))
    }

    /// Admission works again, and clocks are right.
    pub(super) fn end_persistent_faults(&mut self) {
        self.tenant.troubled.clear();
        self.tenant.is_over = true;
        self.date_ahead = 0;
    }

    /// Whether no account can write the objects of this namespace.
    pub(super) fn has_persistent_fault(&self, place: &Name) -> bool {
        let mut troubled = self.tenant.troubled.iter();
        troubled.any(|it| namespace(*it).as_ref() == Some(place))
    }

    /// Namespaces that exist only for troubles.
    pub(super) fn tenants(&self) -> impl Iterator<Item = Name> {
        self.plan.troubles.iter().filter_map(|it| namespace(*it))
    }

    /// How the server treats a controller's write of a tenant's pod.
    pub(super) fn admission(&self, call: &Call) -> Admission {
        let Call::Patch(at, ..) = call else {
            return Admission::Plain;
        };
        let of = |trouble: PersistentFault| {
            let here = at.kind == Kind::Pod && at.namespace == namespace(trouble);
            here && self.tenant.troubled.contains(&trouble)
        };
        match (of(PersistentFault::Refusals), of(PersistentFault::Hanging)) {
            (true, _) => Admission::Refuses,
            (_, true) => Admission::Hangs,
            _ => Admission::Plain,
        }
    }

    /// Creates the pods of a tenant. At the next call its trouble begins, and the pods could be granted.
    pub(super) fn tenant_acts(&mut self, trouble: PersistentFault) {
        let Some(namespace) = namespace(trouble).filter(|_| self.plan.has(trouble)) else {
            return;
        };
        self.note(12, 0);
        let own = LimitKey::new(LimitKind::Limit, namespace.clone(), "own".into());
        if self.tenant.came.insert(trouble) {
            self.server.set_namespace(&namespace, BTreeMap::new());
            if trouble == PersistentFault::Hanging {
                let closed = LimitSpec {
                    mode: Mode::Paused,
                    ..plain(SLOW_PODS)
                };
                self.server.create_limit(&own, closed);
            }
            let pods = match trouble {
                PersistentFault::Hanging => SLOW_PODS,
                _ => FROZEN_PODS,
            };
            for number in 0..pods {
                self.create_plain(&namespace, &format!("{namespace}-{number}"), "own");
            }
            let pause = self.luck.between(2 * SECOND, 10 * SECOND);
            self.schedule(pause, What::Tenant(trouble));
            return;
        }
        self.tenant.troubled.insert(trouble);
        match trouble {
            PersistentFault::Hanging => {
                self.server.edit_spec(&own, |spec| spec.mode = Mode::Active);
                self.reach("tenant: a webhook hangs");
            }
            _ => {
                // A new limit recounts, which raises the attempts of all requests that wait for it.
                let limit = plain(2);
                self.server.create_limit(&own, limit);
                self.reach("tenant: pods take no patch");
            }
        }
    }

    /// Creates a pod that asks for these slots and has defaults for everything else.
    pub(super) fn create_plain(
        &mut self,
        namespace: &Name,
        name: &str,
        slots: &str,
    ) -> Option<sluice::ledger::Uid> {
        let mut pod = Pod::new(namespace.clone(), name.into());
        pod.note(names::SLOTS, slots);
        self.server.create_pod(pod, false)
    }

    /// Makes the `Date` of responses two hours too late, or correct again.
    pub(crate) fn set_date_wrong(&mut self, is_wrong: bool) {
        self.date_ahead = if is_wrong { DATE_OFF } else { 0 };
    }

    /// Makes the `Date` of answers wrong for some seconds, then right again.
    pub(super) fn change_date(&mut self) {
        if self.tenant.is_over {
            return;
        }
        let right = self.date_ahead != 0;
        let pause = if right {
            self.date_ahead = 0;
            self.luck.between(10 * SECOND, 60 * SECOND)
        } else {
            let ahead = self.luck.one_in(2);
            self.date_ahead = if ahead { DATE_OFF } else { -DATE_OFF };
            self.reach("clock: the Date of answers is wrong");
            self.luck.between(SECOND, 5 * SECOND)
        };
        self.schedule(pause, What::Date);
    }
}

//! Simulated users and third-party controllers.
//!
//! They create, edit and delete pods, and forge any field that no guard protects. Owners of limits
//! and locks are in [`super::owners`].

use std::collections::BTreeMap;

use sluice::api::names;
use sluice::ledger::Uid;

use super::persistent_faults::PersistentFault;
use super::{Event, Simulation, main_namespace, nodes, other_namespace, trace_kind};
use crate::server::{Phase, Pod, PodBehaviour};

/// The maximum number of pods. At this number, users clean up instead of creating another one.
const PODS_MAX: usize = 60;

/// The slot and lock annotations of pods.
const REQUESTS: [(&str, &str); 25] = [
    ("gpu", ""),
    ("gpu=2", ""),
    ("db", ""),
    ("gpu, db", ""),
    ("net=3", ""),
    ("db, net", ""),
    ("net", ""),
    ("fam", ""),
    ("fam, gpu", ""),
    ("fam:w2", ""),
    ("proof", ""),
    ("proof, db", ""),
    ("strict", ""),
    ("strict=2, gpu", ""),
    ("ns/gpu", ""),
    ("other/wide", ""),
    ("other/wide=2, gpu", ""),
    ("other/teams", ""),
    ("", "deploy"),
    ("", "schema:shared"),
    ("gpu", "schema"),
    ("db", "deploy, schema:shared"),
    ("net=2, net", ""),
    ("api", ""),
    ("trickle, db", ""),
];

/// The rate annotations of pods. The last one is never granted, because `net` does not refill.
const RATES: [&str; 6] = ["api", "api=2", "trickle", "api, trickle", "api=3", "net"];

/// Requests that can never be granted, and must not harm others.
const POISON: [(&str, &str); 4] = [
    ("gpu=", ""),
    ("gpu=99", ""),
    ("GPU", "deploy:both"),
    ("nobody-made-this", ""),
];

/// An action of the users.
#[derive(Clone, Copy)]
enum UserAction {
    CreatePod,
    DeletePod,
    EditRequest,
    Resize,
    FlipMode,
    DeleteLimit,
    CreateLimits,
    Touch,
    ReplaceLimit,
    EditLabels,
    Forge,
    OpenGate,
    RemoveForeignGate,
    ForceRelease,
    ChangeNamespace,
    EditFamily,
    PauseWorker,
    ForceDelete,
    Quarantine,
    ChangeDecay,
    CleanUp,
    UseClaims,
    ReportExternalUsage,
    ChangeShare,
}

/// The actions, with their weights. Changing a weight or the order changes every seed.
const ACTIONS: [(UserAction, u64); 24] = [
    (UserAction::CreatePod, 18),
    (UserAction::DeletePod, 1),
    (UserAction::EditRequest, 2),
    (UserAction::Resize, 1),
    (UserAction::FlipMode, 1),
    (UserAction::DeleteLimit, 1),
    (UserAction::CreateLimits, 2),
    (UserAction::Touch, 1),
    (UserAction::ReplaceLimit, 1),
    (UserAction::EditLabels, 1),
    (UserAction::Forge, 1),
    (UserAction::OpenGate, 1),
    (UserAction::RemoveForeignGate, 1),
    (UserAction::ForceRelease, 1),
    (UserAction::ChangeNamespace, 1),
    (UserAction::EditFamily, 1),
    (UserAction::ForceDelete, 1),
    (UserAction::Quarantine, 2),
    (UserAction::ChangeDecay, 1),
    (UserAction::CleanUp, 1),
    (UserAction::UseClaims, 12),
    (UserAction::ReportExternalUsage, 1),
    (UserAction::PauseWorker, 1),
    (UserAction::ChangeShare, 1),
];

/// The request of a new pod.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewPod {
    /// Usually one of [`REQUESTS`].
    Random,
    /// One of [`POISON`].
    Poison,
}

/// The controller-owned field that a user writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Forgery {
    RemoveLabel,
    SetAttempt,
    SetGrant,
}

impl Simulation {
    /// Creates the initial objects.
    pub(super) fn create_initial_objects(&mut self) {
        for number in 0..3 {
            self.server.set_node(&nodes::node_name(number), false);
        }
        self.server.set_namespace(
            &main_namespace(),
            BTreeMap::from([("team".into(), "a".into())]),
        );
        self.server
            .set_namespace(&other_namespace(), BTreeMap::new());
        for (key, spec) in self.manifests() {
            self.server.create_limit(&key, spec);
        }
        if self.plan.user_interval_ms > 0 {
            self.create_pod(NewPod::Poison);
            self.create_pod(NewPod::Poison);
        }
    }

    pub(super) fn users_act(&mut self) {
        if self.calm || self.plan.user_interval_ms == 0 {
            return;
        }
        self.trace_event(trace_kind::USER, 0);
        match self.random_action() {
            UserAction::Forge | UserAction::OpenGate | UserAction::Quarantine
                if self.plan.is_orderly => {}
            UserAction::CreatePod => self.create_pod(NewPod::Random),
            UserAction::DeletePod => self.delete_pod(),
            UserAction::EditRequest => self.edit_request(),
            UserAction::Resize => self.resize(),
            UserAction::ChangeShare => self.change_share(),
            UserAction::FlipMode => self.flip_mode(),
            UserAction::DeleteLimit => self.delete_limit(),
            UserAction::CreateLimits => self.create_limits(),
            UserAction::Touch => self.touch(),
            UserAction::ReplaceLimit => self.replace_limit(),
            UserAction::EditLabels => self.edit_labels(),
            UserAction::Forge => self.forge(),
            UserAction::OpenGate => self.open_gate_manually(),
            UserAction::RemoveForeignGate => self.remove_foreign_gate(),
            UserAction::ForceRelease => self.release_manually(),
            UserAction::ChangeNamespace => self.change_namespace(),
            UserAction::PauseWorker => self.pause_worker(),
            UserAction::EditFamily => self.edit_family(),
            UserAction::ForceDelete => self.force_delete(),
            UserAction::Quarantine => self.quarantine(),
            UserAction::ChangeDecay => self.change_decay(),
            UserAction::CleanUp => self.clean_up(),
            UserAction::UseClaims => self.claimants_act(),
            UserAction::ReportExternalUsage => self.report_external_usage(),
        }

        self.name_owners_act();
        self.startup_owners_act();
        if self.plan.has_holds && self.rng.one_in(8) {
            self.start_hold();
        }
        let delay = self.about_ms(self.plan.user_interval_ms);
        self.schedule(delay, Event::Users);
    }

    fn random_action(&mut self) -> UserAction {
        let mut rolled = self
            .rng
            .roll(ACTIONS.iter().map(|(_, weight)| weight).sum());
        for (action, weight) in ACTIONS {
            if rolled < weight {
                return action;
            }
            rolled -= weight;
        }
        UserAction::CleanUp
    }

    /// Picks how a new pod behaves on its node.
    fn random_behaviour(&mut self) -> PodBehaviour {
        if !self.plan.has(PersistentFault::Kubelets) {
            return PodBehaviour::Plain;
        }
        let behaviours = [
            PodBehaviour::Plain,
            PodBehaviour::Plain,
            PodBehaviour::Init,
            PodBehaviour::InitFails,
            PodBehaviour::Rejected,
            PodBehaviour::Debugged,
        ];
        self.fault_rng.one_of(&behaviours)
    }

    fn random_pod(&mut self, which: impl Fn(&Pod) -> bool) -> Option<Uid> {
        // Tenant pods are excluded: their patches are rejected, so they would retain other tenants' slots (`AbortRefused`).
        let is_tenants = |pod: &Pod| self.tenants().any(|it| it == pod.namespace);
        let found = self.server.pods_that(|pod| which(pod) && !is_tenants(pod));
        self.rng.pick(&found).cloned()
    }

    fn create_pod(&mut self, new_pod: NewPod) {
        let tenants: Vec<_> = self.tenants().collect();
        let others = self.server.pods().map(|seen| &seen.pod.namespace);
        if others.filter(|it| !tenants.contains(it)).count() >= PODS_MAX {
            self.clean_up();
            return;
        }

        self.pods = self.pods.saturating_add(1);
        let poison = new_pod == NewPod::Poison || self.rng.one_in(30);
        let (slots, locks) = if poison {
            self.rng.one_of(&POISON)
        } else {
            self.rng.one_of(&REQUESTS)
        };
        let rates = self.random_rates(slots);

        // Half of the pods with a rate hold no slots. A pod that requests a rate of `net` never runs, so it must not occupy
        // a worker's limit.
        let holds = rates.is_empty() || (rates != "net" && self.rng.one_in(2));
        let namespace = if self.rng.one_in(8) {
            other_namespace()
        } else {
            main_namespace()
        };

        // Some names are used again.
        let number = if self.rng.one_in(6) {
            self.rng.roll(8)
        } else {
            100 + self.pods
        };
        let mut pod = Pod {
            created: self.server.clock(),
            priority: i32::try_from(self.rng.roll(3)).unwrap_or(0),
            ..Pod::new(namespace, format!("pod-{number}").into())
        };
        let annotations = [
            (names::SLOTS, if holds { slots } else { "" }),
            (names::LOCKS, if holds { locks } else { "" }),
            (names::RATE_LIMITS, rates),
        ];

        for (annotation, text) in annotations {
            if !text.is_empty() {
                pod.annotate(annotation, text);
            }
        }

        if !self.rng.one_in(10) {
            let worker = format!("w{}", 1 + self.rng.roll(3));
            pod.labels.insert(names::WORKER.to_owned(), worker);
        }

        if self.rng.one_in(10) {
            let timeout = format!("{}s", self.rng.between(2, 60));
            pod.annotate(names::TIMEOUT, &timeout);
            let on_timeout = if self.rng.one_in(3) { "Wait" } else { "Fail" };
            pod.annotate(names::ON_TIMEOUT, on_timeout);
        }

        if self.rng.one_in(6) {
            pod.annotate(names::IF_MISSING, "Ignore");
        }
        if self.rng.one_in(15) {
            pod.gates.push("example.com/other".to_owned());
        }

        if self.rng.one_in(12) {
            pod.finalizers.push("example.com/theirs".to_owned());
        }
        pod.behaviour = self.random_behaviour();
        pod.readiness = self.random_readiness();
        let past = self.rng.one_in(20);
        if past {
            self.reach("users: a pod bypassed admission");
        }
        self.server.create_pod(pod, past);
    }

    /// Sometimes a rate besides these slots, but of another limit: no pod may both hold slots of a limit and take from it.
    fn random_rates(&mut self, slots: &str) -> &'static str {
        let rates = self.rng.one_of(&RATES);
        let other = !slots.contains("api") && !slots.contains("trickle") && !slots.contains("net");
        if self.rng.one_in(4) && other {
            rates
        } else {
            ""
        }
    }

    fn delete_pod(&mut self) {
        if let Some(uid) = self.random_pod(|pod| !pod.deleting) {
            self.server.delete_pod(&uid);
            self.reach("users: deleted a pod");
        }
    }

    fn force_delete(&mut self) {
        if let Some(uid) = self.random_pod(|pod| pod.phase == Phase::Running) {
            self.server.force_delete_pod(&uid);
            self.reach("users: force-deleted a running pod");
        }
    }

    /// A user edits a request. Without the mutating policy, an earlier value must not recur (a documented gap), so trailing
    /// spaces make each value distinct.
    fn edit_request(&mut self) {
        let Some(uid) = self.random_pod(|pod| pod.has_request()) else {
            return;
        };
        let number = self.pods;
        let (mut slots, mut locks) = self.rng.one_of(&REQUESTS);
        let rates = self.random_rates(slots);
        if rates == "net" {
            (slots, locks) = ("", "");
        }

        let raises = self.server.setup.raises;
        let edited = self.server.edit_pod_as_user(&uid, |pod| {
            let annotations = [
                (names::SLOTS, slots),
                (names::LOCKS, locks),
                (names::RATE_LIMITS, rates),
            ];
            for (annotation, text) in annotations {
                let blanks = if raises { 0 } else { 1 + number as usize % 40 };
                if text.is_empty() {
                    pod.annotations.remove(annotation);
                } else {
                    pod.annotate(annotation, &format!("{text}{}", " ".repeat(blanks)));
                }
            }
        });
        self.reach(if edited {
            "users: edited a request"
        } else {
            "guard: denied an edit"
        });
    }

    fn edit_labels(&mut self) {
        // The same gap: without the policy, an earlier worker must not recur.
        let worker = if self.server.setup.raises {
            format!("w{}", 1 + self.rng.roll(3))
        } else {
            format!("w{}", 10 + self.outcome.events)
        };
        if let Some(uid) = self.random_pod(|pod| pod.has_request()) {
            self.server.edit_pod_as_user(&uid, |pod| {
                pod.labels.insert(names::WORKER.to_owned(), worker);
            });
            self.reach("users: changed a worker label");
        }
    }

    /// A user writes a controller-owned field. Guards deny that.
    fn forge(&mut self) {
        let Some(uid) = self.random_pod(|pod| pod.has_request()) else {
            return;
        };
        let forgery =
            self.rng
                .one_of(&[Forgery::RemoveLabel, Forgery::SetAttempt, Forgery::SetGrant]);
        let done = self.server.edit_pod_as_user(&uid, |pod| match forgery {
            Forgery::RemoveLabel => {
                pod.labels.remove(names::MANAGED);
            }
            Forgery::SetAttempt => pod.annotate(names::ATTEMPT, "7"),
            Forgery::SetGrant => pod.annotate(names::GRANTED, "{}"),
        });
        self.reach(if done {
            "users: forged a field"
        } else {
            "guard: denied a forgery"
        });

        // A pod that has only lost our label must still be counted, so it is still checked.
        if done && forgery != Forgery::RemoveLabel {
            self.checker.exempt(&uid);
        }
    }

    fn open_gate_manually(&mut self) {
        if let Some(uid) = self.random_pod(Pod::is_gated) {
            self.server
                .edit_pod_as_user(&uid, |pod| pod.gates.retain(|gate| gate != names::GATE));
            self.reach("users: removed a gate manually");
        }
    }

    fn remove_foreign_gate(&mut self) {
        if let Some(uid) = self.random_pod(|pod| pod.gates.iter().any(|gate| gate != names::GATE)) {
            self.server
                .edit_pod_as_user(&uid, |pod| pod.gates.retain(|gate| gate == names::GATE));
            self.reach("users: removed a foreign gate");
        }
    }

    /// Deletes terminated pods, and removes third-party finalizers.
    pub(super) fn clean_up(&mut self) {
        let ended = |pod: &Pod| pod.phase.is_terminal() || pod.deleting;
        for uid in self.server.pods_that(ended) {
            self.server.edit_pod_as_user(&uid, |pod| {
                pod.finalizers.retain(|it| it == names::FINALIZER)
            });
            self.server.delete_pod(&uid);
        }
    }
}

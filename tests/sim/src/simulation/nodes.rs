//! The simulated scheduler and kubelets, which run containers and report pod status.
//!
//! [`Nodes`] is the ground truth for which containers are running, regardless of API objects. The
//! checks compare it with the limits.

use std::collections::{BTreeMap, BTreeSet};

use sluice::ledger::{Name, Uid};

use super::{Event, SECOND, Simulation, trace_kind};
use crate::server::{Container, Kubelet, Phase, PodBehaviour};

/// The number of nodes.
const NODES: u64 = 3;
/// The average time between two rounds of the kubelets, in milliseconds.
const EVERY_MS: u64 = 250;
/// The maximum time that a kubelet takes to stop the containers of a pod whose object is gone.
const ORPHAN_MAX: u64 = 40 * SECOND;

/// A running container.
#[derive(Clone, Debug)]
pub struct Running {
    /// Its node.
    pub node: Name,
    /// When it exits.
    ends: u64,
    /// Until when its init container runs.
    init_until: Option<u64>,
    /// When the kubelet stops it, because its pod's object is gone.
    orphan_until: Option<u64>,
}

/// The running containers.
#[derive(Clone, Debug, Default)]
pub struct Nodes {
    running: BTreeMap<Uid, Running>,
}

impl Nodes {
    /// Whether containers of this pod run.
    pub fn runs(&self, uid: &Uid) -> bool {
        self.running.contains_key(uid)
    }

    /// Returns all running containers.
    pub fn running(&self) -> impl Iterator<Item = (&Uid, &Running)> {
        self.running.iter()
    }

    /// Lets every container run until its pod is in `ended`.
    pub(crate) fn run_until_ended(&mut self, ended: &BTreeSet<Uid>) {
        for (uid, running) in &mut self.running {
            running.ends = if ended.contains(uid) { 0 } else { u64::MAX };
        }
    }

    /// Stops all containers on a machine that was powered off or removed.
    pub(super) fn power_off(&mut self, node: &Name) {
        self.running.retain(|_, running| running.node != *node);
    }

    /// A kubelet stops the containers of a pod that it should not run.
    pub(super) fn end(&mut self, uid: &Uid) {
        self.running.remove(uid);
    }
}

/// Name of a node.
pub(super) fn node_name(number: u64) -> Name {
    format!("node-{}", number % NODES).into()
}

/// A kubelet's next action on a pod.
enum Step {
    Bind(Name),
    /// The pod fails without having run.
    Fail,
    Start,
    /// The init container has exited, and the main container starts.
    StartMain,
    End(Phase),
    Remove,
    Nothing,
}

impl Simulation {
    pub(super) fn nodes_act(&mut self) {
        self.trace_event(trace_kind::NODE, 0);
        for uid in self.server.pods_that(|_| true) {
            if self.calm || self.rng.one_in(2) {
                self.step_pod(&uid);
            }
        }
        self.stop_orphans();
        let delay = self.about_ms(EVERY_MS);
        self.schedule(delay, Event::Nodes);
    }

    fn step_pod(&mut self, uid: &Uid) {
        match self.next_step(uid) {
            Step::Bind(node) => {
                self.server
                    .edit_pod_as_node(uid, |pod| pod.node = Some(node));
                self.reach("pod: bound");
            }
            Step::Fail => {
                let mut is_rejected = false;
                self.server.edit_pod_as_node(uid, |pod| {
                    pod.phase = Phase::Failed;
                    is_rejected = pod.node.is_some();
                });
                if is_rejected {
                    self.reach("node: a kubelet rejected a pod");
                }
            }
            Step::Start => self.start_pod(uid),
            Step::StartMain => {
                if let Some(running) = self.nodes.running.get_mut(uid) {
                    running.init_until = None;
                }
                self.server.edit_pod_as_node(uid, |pod| {
                    pod.phase = Phase::Running;
                    pod.init = Container::Terminated;
                    pod.container = Container::Running;
                });
            }
            Step::End(phase) => {
                self.nodes.running.remove(uid);
                let mut never_began = false;
                self.server.edit_pod_as_node(uid, |pod| {
                    pod.stopped();
                    pod.phase = phase;
                    never_began = pod.container == Container::Waiting;
                });
                self.reach("pod: terminated");
                if never_began {
                    self.reach("pod: terminated before its containers started");
                }
            }
            Step::Remove => self.server.remove_pod(crate::server::Writer::Node, uid),
            Step::Nothing => {}
        }
    }

    fn start_pod(&mut self, uid: &Uid) {
        let Some(pod) = self.server.pod(uid).map(|seen| seen.pod.clone()) else {
            return;
        };
        let Some(node) = pod.node.clone() else { return };
        let lasts = if self.calm {
            2 * SECOND
        } else {
            self.rng.between(SECOND, 40 * SECOND)
        };

        let init = if pod.has_init() {
            self.fault_rng.between(SECOND, 10 * SECOND)
        } else {
            0
        };

        let init_until = pod.has_init().then(|| self.now.saturating_add(init));
        let running = Running {
            node,
            ends: self.now.saturating_add(lasts).saturating_add(init),
            init_until,
            orphan_until: None,
        };
        self.nodes.running.insert(uid.clone(), running);
        self.server.edit_pod_as_node(uid, |pod| {
            pod.kubelet = Kubelet::Started;
            if pod.has_init() {
                pod.init = Container::Running;
                pod.container = Container::Waiting;
            } else {
                pod.phase = Phase::Running;
                pod.container = Container::Running;
            }
        });
    }

    fn next_step(&mut self, uid: &Uid) -> Step {
        let Some(seen) = self.server.pod(uid).cloned() else {
            return Step::Nothing;
        };
        let pod = &seen.pod;
        let is_reachable = pod
            .node
            .as_ref()
            .is_none_or(|node| self.server.node(node) == Some(false));
        if !is_reachable {
            return Step::Nothing;
        }

        if pod.phase.is_terminal() {
            // Another account wrote this phase. The kubelet reports the termination once it happens.
            let runs = self.nodes.running.get(uid);
            let over = runs.is_some_and(|it| it.ends <= self.now || pod.deleting);
            return if over {
                Step::End(pod.phase)
            } else {
                Step::Nothing
            };
        }

        let Some(running) = self.nodes.running.get(uid) else {
            return match (&pod.node, pod.phase) {
                // The pod garbage collector fails pods that are being deleted and were never scheduled.
                (None, _) if pod.deleting => Step::Fail,
                (None, _) if !pod.gates.is_empty() => Step::Nothing,
                (None, _) => {
                    let node = node_name(self.rng.any());
                    if self.server.node(&node) == Some(false) {
                        Step::Bind(node)
                    } else {
                        Step::Nothing
                    }
                }
                (Some(_), Phase::Pending) if pod.deleting => {
                    if pod.finalizers.is_empty() {
                        Step::Remove
                    } else {
                        Step::End(Phase::Failed)
                    }
                }
                (Some(_), Phase::Pending) if pod.behaviour == PodBehaviour::Rejected => Step::Fail,
                (Some(_), Phase::Pending) => Step::Start,
                // The pod was running, but its containers are gone: the machine was off in between.
                (Some(_), _) => Step::End(Phase::Failed),
            };
        };
        if pod.deleting && pod.grace_seconds.is_none() {
            return Step::End(Phase::Failed);
        }

        if let Some(until) = running.init_until {
            return match pod.behaviour {
                _ if until > self.now => Step::Nothing,
                PodBehaviour::InitFails => Step::End(Phase::Failed),
                _ => Step::StartMain,
            };
        }
        if running.ends <= self.now {
            let phase = if self.rng.one_in(4) {
                Phase::Failed
            } else {
                Phase::Succeeded
            };
            return Step::End(phase);
        }
        Step::Nothing
    }

    /// Stops containers whose pod object is gone, after a delay.
    fn stop_orphans(&mut self) {
        let orphans: Vec<Uid> = self
            .nodes
            .running
            .keys()
            .filter(|uid| {
                self.server
                    .pod(uid)
                    .is_none_or(|seen| seen.pod.node.is_none())
            })
            .cloned()
            .collect();

        for uid in orphans {
            let lasts = self
                .rng
                .between(0, if self.calm { SECOND } else { ORPHAN_MAX });
            let until = self.now.saturating_add(lasts);
            let now = self.now;
            let Some(running) = self.nodes.running.get_mut(&uid) else {
                continue;
            };
            if *running.orphan_until.get_or_insert(until) <= now {
                self.nodes.running.remove(&uid);
            }
        }
    }
}

//! The simulated scheduler and kubelets, which run containers and report pod status.
//!
//! [`Nodes`] is the ground truth for which containers are running, regardless of API objects. The
//! checks compare it with the limits.

use std::collections::{BTreeMap, BTreeSet};

use sluice::ledger::{Name, Uid};

use super::{SECOND, What, World};
use crate::server::{Container, Course, Kubelet, Phase};

/// How many nodes there are.
const NODES: u64 = 3;
/// The average time between two rounds of the kubelets, in milliseconds.
const EVERY_MS: u64 = 250;
/// How long a kubelet that finds its pod's object gone takes to stop the containers, at most.
const GHOST_MAX: u64 = 40 * SECOND;

/// A container that runs.
#[derive(Clone, Debug)]
pub struct Running {
    /// Where.
    pub node: Name,
    /// When it will end by itself.
    ends: u64,
    /// Until when its init container runs.
    init_until: Option<u64>,
    /// When the kubelet stops it, because its pod's object is gone.
    ghost_until: Option<u64>,
}

/// What really runs.
#[derive(Clone, Debug, Default)]
pub struct Nodes {
    running: BTreeMap<Uid, Running>,
}

impl Nodes {
    /// Whether containers of this pod run.
    pub fn runs(&self, uid: &Uid) -> bool {
        self.running.contains_key(uid)
    }

    /// Everything that runs.
    pub fn running(&self) -> impl Iterator<Item = (&Uid, &Running)> {
        self.running.iter()
    }

    /// Lets every container run until its pod is in `ended`.
    pub(crate) fn run_until_told(&mut self, ended: &BTreeSet<Uid>) {
        for (uid, running) in &mut self.running {
            running.ends = if ended.contains(uid) { 0 } else { u64::MAX };
        }
    }

    /// The machine is off, or gone for good: nothing runs there any more.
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

/// What a kubelet does next about a pod.
enum Step {
    Bind(Name),
    /// The pod fails without having run.
    Fail,
    Start,
    /// The init container has ended, and the main container starts.
    GoOn,
    End(Phase),
    Remove,
    Nothing,
}

impl World {
    pub(super) fn nodes_act(&mut self) {
        self.note(6, 0);
        for uid in self.server.pods_that(|_| true) {
            if self.calm || self.rng.one_in(2) {
                self.tend_pod(&uid);
            }
        }
        self.tend_ghosts();
        let pause = self.about_ms(EVERY_MS);
        self.schedule(pause, What::Nodes);
    }

    fn tend_pod(&mut self, uid: &Uid) {
        match self.next_step(uid) {
            Step::Bind(node) => {
                self.server.node_writes(uid, |pod| pod.node = Some(node));
                self.reach("pod: bound");
            }
            Step::Fail => {
                let mut is_refused = false;
                self.server.node_writes(uid, |pod| {
                    pod.phase = Phase::Failed;
                    is_refused = pod.node.is_some();
                });
                if is_refused {
                    self.reach("node: a kubelet refused a pod");
                }
            }
            Step::Start => self.start_pod(uid),
            Step::GoOn => {
                if let Some(running) = self.nodes.running.get_mut(uid) {
                    running.init_until = None;
                }
                self.server.node_writes(uid, |pod| {
                    pod.phase = Phase::Running;
                    pod.init = Container::Terminated;
                    pod.container = Container::Running;
                });
            }
            Step::End(phase) => {
                self.nodes.running.remove(uid);
                let mut never_began = false;
                self.server.node_writes(uid, |pod| {
                    pod.stopped();
                    pod.phase = phase;
                    never_began = pod.container == Container::Waiting;
                });
                self.reach("pod: ended");
                if never_began {
                    self.reach("pod: ended before its containers began");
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
            self.luck.between(SECOND, 10 * SECOND)
        } else {
            0
        };
        let init_until = pod.has_init().then(|| self.now.saturating_add(init));
        let running = Running {
            node,
            ends: self.now.saturating_add(lasts).saturating_add(init),
            init_until,
            ghost_until: None,
        };
        self.nodes.running.insert(uid.clone(), running);
        self.server.node_writes(uid, |pod| {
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
        let answers = pod
            .node
            .as_ref()
            .is_none_or(|node| self.server.node(node) == Some(false));
        if !answers {
            return Step::Nothing;
        }
        if pod.phase.is_terminal() {
            // Another account wrote this phase. The kubelet reports the end when it is true.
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
                // The pod garbage collector ends pods that are being deleted and were never scheduled.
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
                (Some(_), Phase::Pending) if pod.course == Course::Refused => Step::Fail,
                (Some(_), Phase::Pending) => Step::Start,
                // The pod was running, but its containers are gone: the machine was off in between.
                (Some(_), _) => Step::End(Phase::Failed),
            };
        };
        if pod.deleting {
            return Step::End(Phase::Failed);
        }
        if let Some(until) = running.init_until {
            return match pod.course {
                _ if until > self.now => Step::Nothing,
                Course::InitFails => Step::End(Phase::Failed),
                _ => Step::GoOn,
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

    /// Stops containers whose pods have no object any more, after some time.
    fn tend_ghosts(&mut self) {
        let ghosts: Vec<Uid> = self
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
        for uid in ghosts {
            let lasts = self
                .rng
                .between(0, if self.calm { SECOND } else { GHOST_MAX });
            let until = self.now.saturating_add(lasts);
            let now = self.now;
            let Some(running) = self.nodes.running.get_mut(&uid) else {
                continue;
            };
            if *running.ghost_until.get_or_insert(until) <= now {
                self.nodes.running.remove(&uid);
            }
        }
    }
}

//! The healing phase at the end of a simulation.
//!
//! Faults stop, and users repair everything and become inactive. Every grantable request must then
//! be granted, every running workload must finish, and terminated holders must leave nothing
//! behind.

use std::collections::BTreeSet;

use sluice::api::names;
use sluice::ledger::testing::server::entries;
use sluice::ledger::{
    Admits, Amount, Ask, HolderKind, Lease, LimitKind, LimitObject, Mention, Name, ParsedRequest,
    ReleasePolicy, Span, Uid,
};

use super::replica::Replica;
use super::{SECOND, World, nodes};
use crate::check::Violation;

/// How long each part of the healing may take, in microseconds of true time: three times the longest of 646 seeds.
const HEALED_WITHIN: u64 = 2_400 * SECOND;
/// The time between two checks whether all is done.
const LOOK_EVERY: u64 = 5 * SECOND;
/// Time in which presumed ends settle, limits of idle workers go, and audits find what no event has told.
const QUIET: u64 = 700 * SECOND;

impl World {
    pub(super) fn heal(&mut self) -> Result<(), Violation> {
        self.calm = true;
        self.put_right();
        while !self.persistent_faults_started() {
            self.pass(SECOND)?;
        }
        self.until(
            "every request that can be granted is granted, and ends",
            |world| world.waiting(),
        )?;
        self.until("every process ends, and every claim with it", |world| {
            world.open_claims()
        })?;
        if self.plan.nemesis_every_ms > 0 {
            self.probe()?;
        }
        self.end_persistent_faults();
        self.until("tenants in trouble are served after it", |world| {
            world.waiting()
        })?;
        self.pass(QUIET)?;
        self.until("no claim stays without an end", |world| world.left_claims())?;
        self.until("no lease stays for what has ended", |world| {
            world.left_over()
        })?;
        self.reach("healed");
        Ok(())
    }

    /// Runs the world until `left` finds nothing. Fails after [`HEALED_WITHIN`].
    fn until(
        &mut self,
        what: &'static str,
        left: impl Fn(&Self) -> Vec<String>,
    ) -> Result<(), Violation> {
        let begun = self.now;
        let end = begun.saturating_add(HEALED_WITHIN);
        loop {
            let left_now = left(self);
            if left_now.is_empty() {
                self.outcome
                    .healing
                    .insert(what, self.now.saturating_sub(begun));
                return Ok(());
            }
            if self.now > end {
                let about = left_now
                    .iter()
                    .filter_map(|line| line.split(' ').next().map(str::to_owned))
                    .collect();
                let what = format!(
                    "not so after {} s: {what}\n{}",
                    HEALED_WITHIN / SECOND,
                    left_now.join("\n")
                );
                let rule = "liveness";
                if !self.plan.minds(rule) {
                    return Ok(());
                }
                return Err(Violation { rule, what, about });
            }
            self.pass(LOOK_EVERY)?;
            self.clean_up();
            self.heal_holders();
            self.vouch_for_the_gone();
        }
    }

    /// Lets time go by.
    pub(crate) fn pass(&mut self, time: u64) -> Result<(), Violation> {
        let end = self.now.saturating_add(time);
        while self.now < end {
            self.step()?;
        }
        Ok(())
    }

    /// Events that wait for the end of a freeze or a partition happen now.
    fn end_pauses(&mut self) {
        let ends = |replica: &Replica| [replica.frozen_until, replica.cut_until];
        let ends: BTreeSet<u64> = self.replicas.iter().flat_map(ends).collect();
        let now = self.now;
        let queue = std::mem::take(&mut self.queue).into_iter();
        let queue = queue.map(|((at, order), what)| {
            let at = if ends.contains(&at) { now } else { at };
            ((at, order), what)
        });
        self.queue = queue.collect();
    }

    fn put_right(&mut self) {
        self.denied_pods.clear();
        self.denied_limits.clear();
        for number in 0..3 {
            self.server.set_node(&nodes::node_name(number), false);
        }
        self.end_pauses();
        for replica in &mut self.replicas {
            replica.frozen_until = 0;
            replica.cut_until = 0;
            for watch in &mut replica.watches {
                watch.silent_until = 0;
                watch.skips_next = false;
            }
        }
        let labels = [("team".into(), "a".into())].into();
        self.server.set_namespace(&super::home(), labels);
        // Neither goes by itself, so another worker would wait for its place.
        let is_by_hand = |limit: &LimitObject| match &limit.owner {
            None => limit.key.parent().is_some(),
            Some(family) => {
                let slots = limit.spec.read().map(|spec| spec.capacity);
                family.units.is_some() && family.units != slots
            }
        };
        for key in self.server.limits_that(is_by_hand) {
            self.server.delete_limit(&key);
        }
        self.name_all_manifests();
        for (key, fresh) in self.manifests() {
            if !self.server.create_limit(&key, fresh.clone()) {
                self.server.edit_spec(&key, |spec| *spec = fresh);
            }
            self.server.set_quarantine(&key, false);
            self.server.report(&key, None);
        }
        self.leave_name_paused();
        for uid in self.server.pods_that(|_| true) {
            self.server
                .person_writes(&uid, |pod| pod.gates.retain(|gate| gate == names::GATE));
        }
    }

    /// Pods that have not ended, though they could have.
    fn waiting(&self) -> Vec<String> {
        self.server
            .pods()
            .filter(|seen| !seen.pod.phase.is_terminal() && self.can_be_granted(&seen.pod.uid))
            .filter(|seen| !self.has_persistent_fault(&seen.pod.namespace))
            .map(|seen| {
                let pod = &seen.pod;
                format!(
                    "{} gates {:?} {:?} on {:?} {:?}",
                    pod.name, pod.gates, pod.phase, pod.node, pod.annotations
                )
            })
            .collect()
    }

    /// Whether a pod can run: its gate is open, or its request is well-formed and its limits exist and are large enough.
    fn can_be_granted(&self, uid: &Uid) -> bool {
        let Some(seen) = self.server.pod(uid) else {
            return false;
        };
        if !seen.pod.is_gated() {
            return true;
        }
        let timed_out =
            seen.pod.annotations.get(names::ATTEMPT).map(String::as_str) == Some(names::TIMED_OUT);
        let Ask::Wants(wants) = &seen.view.ask else {
            return false;
        };
        if timed_out || seen.view.attempt.is_none() || !self.checker.is_clean(uid) {
            return false;
        }
        let worker = seen.pod.labels.get(names::WORKER).map(String::as_str);
        self.demand_is_there(wants, &seen.pod.namespace, worker, false)
    }

    /// Whether all limits and locks of a request exist, serve the namespace and are large enough.
    pub(super) fn demand_is_there(
        &self,
        wants: &ParsedRequest,
        namespace: &Name,
        worker: Option<&str>,
        is_for_rate: bool,
    ) -> bool {
        let mut demand: std::collections::BTreeMap<_, u64> = std::collections::BTreeMap::new();
        for mention in wants.mentions.iter() {
            let spec = self
                .server
                .limit(&mention.limit)
                .and_then(|limit| limit.spec.read());
            let Some(spec) = spec else {
                // Workers' limits are made on demand.
                let family = mention
                    .limit
                    .parent()
                    .and_then(|(family, _)| self.server.limit(&family).cloned());
                if family.is_some() || wants.ignore_missing {
                    continue;
                }
                return false;
            };
            let takes = matches!(mention.amount, Amount::Rate(_));
            if spec.family.is_some() && worker.is_none()
                || (takes || is_for_rate) && spec.decay.is_none()
            {
                return false;
            }
            let admitted = match &spec.admits {
                Admits::Same => mention.limit.namespace == *namespace,
                Admits::All => true,
                Admits::Selector(_) => {
                    mention.limit.namespace == *namespace
                        // A controller for listed namespaces has no right to read labels of namespaces.
                        || !self.plan.scoped && self
                            .server
                            .namespaces()
                            .get(namespace)
                            .is_some_and(|labels| !labels.is_empty())
                }
            };
            let other = |it: &&Mention| {
                it.limit == mention.limit && matches!(it.amount, Amount::Rate(_)) != takes
            };
            if wants.mentions.iter().any(|it| other(&it)) {
                return false;
            }
            let sum = demand.entry(mention.limit.clone()).or_insert(0);
            *sum = sum.saturating_add(mention.amount.units());
            let paused = spec.paused_names().count() as u64;
            let exceeds = spec.family.is_none()
                && sum.saturating_add(paused) > spec.capacity
                && mention.limit.kind == LimitKind::Limit;
            if !admitted || exceeds {
                return false;
            }
        }
        true
    }

    /// In limits that ask for proof, an operator releases pods that ended without proof: they went while no controller
    /// looked, or without their kubelet. After faults, the operator also releases holds whose deletion no controller
    /// watched, because they would linger for a day.
    fn vouch_for_the_gone(&mut self) {
        let asks_for_proof = |limit: &LimitObject| {
            let policy = limit.spec.read().map(|spec| spec.release);
            policy == Some(ReleasePolicy::Confirmed)
        };
        let lingers_long = |lease: &Lease| {
            self.disturbed_at.is_some() && lease.linger > Some(Span::seconds(3_600))
        };
        let news = self.server.limits().filter_map(|limit| {
            let needs_proof = |lease: &Lease| {
                asks_for_proof(limit) && (lease.kind == HolderKind::Pod || lease.linger.is_none())
            };
            let gone = entries(limit)
                .filter(|lease| needs_proof(lease) || lingers_long(lease))
                .map(|lease| &lease.uid)
                .filter(|uid| self.has_ended(uid) && !self.has_proof(uid) && !self.nodes.runs(uid));
            let gone: Vec<Uid> = gone.cloned().collect();
            let is_new = gone.iter().any(|uid| !limit.released.contains(uid));
            is_new.then(|| (limit.key.clone(), gone))
        });
        for (key, gone) in news.collect::<Vec<_>>() {
            self.server.touch_limit(&key, gone);
        }
    }

    /// Whether a holder has ended: there is no claim with this uid, and no pod that has not ended.
    fn has_ended(&self, uid: &Uid) -> bool {
        let pod = self.server.pod(uid);
        self.server.claim(uid).is_none() && pod.is_none_or(|seen| seen.pod.phase.is_terminal())
    }

    /// Whether the pod's object exists and its kubelet says that the pod has ended. Then no person has to say so.
    fn has_proof(&self, uid: &Uid) -> bool {
        let seen = self.server.pod(uid);
        let proven =
            seen.is_some_and(|seen| seen.pod.is_managed() && seen.pod.is_ended_by_kubelet());
        proven && self.checker.is_clean(uid)
    }

    fn left_over(&self) -> Vec<String> {
        let left = |limit: &LimitObject| {
            let ended = entries(limit).filter(|lease| self.has_ended(&lease.uid));
            let line = |it: &Lease| format!("{} {} of {}", it.name, it.uid, limit.key);
            ended.map(line).collect::<Vec<_>>()
        };
        self.server.limits().flat_map(left).collect()
    }
}

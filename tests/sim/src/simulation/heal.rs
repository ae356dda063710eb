//! The healing phase at the end of a simulation.
//!
//! Faults stop, and users repair everything and become inactive. Every grantable request must then
//! be granted, every running workload must finish, and terminated holders must leave nothing
//! behind.

use std::collections::BTreeSet;

use sluice::api::names;
use sluice::ledger::testing::server::entries;
use sluice::ledger::{
    Admits, Amount, HolderKind, Lease, LimitKind, LimitObject, Mention, Name, ParsedRequest,
    ReleasePolicy, Span, Uid,
};

use super::{SECOND, Simulation, nodes};
use crate::check::Violation;

/// The timeout of each healing step, in microseconds of true time: three times the maximum over 646 seeds.
const HEALED_WITHIN: u64 = 2_400 * SECOND;
/// The interval between checks for completion.
const POLL_INTERVAL: u64 = 5 * SECOND;
/// Time for presumed terminations to settle, idle workers' limits to be deleted, and audits to find missed events.
const SETTLE_TIME: u64 = 700 * SECOND;

impl Simulation {
    pub(super) fn heal(&mut self) -> Result<(), Violation> {
        self.calm = true;
        self.repair_cluster();
        while !self.persistent_faults_started() {
            self.pass(SECOND)?;
        }

        self.until("every grantable request is granted and finishes", |sim| {
            sim.waiting()
        })?;
        self.until("every process and claim finishes", |sim| sim.open_claims())?;
        if self.plan.nemesis_interval_ms > 0 {
            self.probe()?;
        }

        self.end_persistent_faults();
        self.until(
            "tenants are served after their persistent faults stop",
            |sim| sim.waiting(),
        )?;
        self.pass(SETTLE_TIME)?;
        self.until("every claim is deleted", |sim| sim.left_claims())?;
        self.until("every lease of a terminated holder is removed", |sim| {
            sim.left_over()
        })?;
        if self.plan.nemesis_interval_ms > 0 {
            self.check_finished_pods_cost_nothing()?;
        }
        self.reach("healed");
        Ok(())
    }

    /// Runs the simulation until `left` returns nothing. Fails after [`HEALED_WITHIN`].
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
                    "timed out after {} s waiting until {what}\n{}",
                    HEALED_WITHIN / SECOND,
                    left_now.join("\n")
                );
                let rule = "liveness";
                if !self.plan.checks_rule(rule) {
                    return Ok(());
                }
                return Err(Violation { rule, what, about });
            }

            self.pass(POLL_INTERVAL)?;
            self.clean_up();
            self.heal_holders();
            self.release_unproven_holders();
            self.delete_released_waiters();
        }
    }

    /// An operator deletes the pods that were released before they started, as the manual advises.
    fn delete_released_waiters(&mut self) {
        let is_released = |uid: &Uid| self.server.limits().any(|it| it.released.contains(uid));
        let released = self
            .server
            .pods_that(|pod| pod.is_gated() && is_released(&pod.uid));
        for uid in released {
            self.server.delete_pod(&uid);
        }
    }

    /// Advances time.
    pub(crate) fn pass(&mut self, time: u64) -> Result<(), Violation> {
        let end = self.now.saturating_add(time);
        while self.now < end {
            self.step()?;
        }
        Ok(())
    }

    /// Reschedules to now the events that are waiting for the end of a freeze or partition.
    fn end_interruptions(&mut self) {
        let ends = self.replicas.iter().flat_map(|it| &it.interruption_ends);
        let ends: BTreeSet<u64> = ends.copied().collect();
        let now = self.now;
        let queue = std::mem::take(&mut self.queue).into_iter();
        let queue = queue.map(|((at, order), what)| {
            let at = if ends.contains(&at) { now } else { at };
            ((at, order), what)
        });
        self.queue = queue.collect();
    }

    fn repair_cluster(&mut self) {
        self.denied_pods.clear();
        self.denied_limits.clear();
        for number in 0..3 {
            self.server.set_node(&nodes::node_name(number), false);
        }

        self.end_interruptions();
        for replica in &mut self.replicas {
            replica.frozen_until = 0;
            replica.cut_until = 0;
            for watch in &mut replica.watches {
                watch.silent_until = 0;
                watch.skips_next = false;
            }
        }

        let labels = [("team".into(), "a".into())].into();
        self.server.set_namespace(&super::main_namespace(), labels);
        // Neither is deleted automatically, so it would block another worker.
        let is_manual = |limit: &LimitObject| match &limit.owner {
            None => limit.key.parent().is_some(),
            Some(family) => {
                let slots = limit.spec.read().map(|spec| spec.capacity);
                family.slots.is_some() && family.slots != slots
            }
        };

        for key in self.server.limits_that(is_manual) {
            self.server.delete_limit(&key);
        }
        self.name_all_manifests();
        self.add_startup_to_all_manifests();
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
                .edit_pod_as_user(&uid, |pod| pod.gates.retain(|gate| gate == names::GATE));
        }
    }

    /// Describes the pods that could have terminated but have not.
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
        let Ok(wants) = &seen.view.parsed else {
            return false;
        };
        if timed_out || seen.view.attempt.is_none() || !self.checker.is_clean(uid) {
            return false;
        }
        let worker = seen.pod.labels.get(names::WORKER).map(String::as_str);
        self.is_satisfiable(wants, &seen.pod.namespace, worker, false)
    }

    /// Whether all limits and locks of a request exist, serve the namespace and are large enough.
    pub(super) fn is_satisfiable(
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
                // Worker limits are created on demand.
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
                        // A namespace-scoped controller does not have permission to read namespace labels.
                        || !self.plan.scoped && self
                            .server
                            .namespaces()
                            .get(namespace)
                            .is_some_and(|labels| !labels.is_empty())
                }
            };
            let other = |other: &&Mention| {
                other.limit == mention.limit && matches!(other.amount, Amount::Rate(_)) != takes
            };
            if wants.mentions.iter().any(|it| other(&it)) {
                return false;
            }

            let sum = demand.entry(mention.limit.clone()).or_insert(0);
            *sum = sum.saturating_add(mention.amount.slots());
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

    /// In limits that require proof, an operator releases pods that terminated without proof: they were deleted while no
    /// controller was watching, or without their kubelet. After faults, the operator also releases holds whose deletion no
    /// controller watched, because they would linger for a day.
    fn release_unproven_holders(&mut self) {
        let requires_proof = |limit: &LimitObject| {
            let policy = limit.spec.read().map(|spec| spec.release);
            policy == Some(ReleasePolicy::Confirmed)
        };
        let lingers_long = |lease: &Lease| {
            self.disturbed_at.is_some() && lease.linger > Some(Span::seconds(3_600))
        };
        let releases = self.server.limits().filter_map(|limit| {
            let needs_proof = |lease: &Lease| {
                requires_proof(limit) && (lease.kind == HolderKind::Pod || lease.linger.is_none())
            };
            let gone = entries(limit)
                .filter(|lease| needs_proof(lease) || lingers_long(lease))
                .map(|lease| &lease.uid)
                .filter(|uid| self.has_ended(uid) && !self.has_proof(uid) && !self.nodes.runs(uid));
            let gone: Vec<Uid> = gone.cloned().collect();
            let is_new = gone.iter().any(|uid| !limit.released.contains(uid));
            is_new.then(|| (limit.key.clone(), gone))
        });

        for (key, gone) in releases.collect::<Vec<_>>() {
            self.server.touch_limit(&key, gone);
        }
    }

    /// Returns `true` if there is no claim and no unterminated pod with this uid.
    fn has_ended(&self, uid: &Uid) -> bool {
        let pod = self.server.pod(uid);
        self.server.claim(uid).is_none() && pod.is_none_or(|seen| seen.pod.phase.is_terminal())
    }

    /// Returns `true` if the pod's object exists and its kubelet reports its termination, so that no operator has to release
    /// it.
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

//! Checks on every version of a pod, and that the workloads actually running fit their limits.

use std::sync::Arc;

use sluice::api::names;
use sluice::ledger::{
    GrantedLease, Lease, LimitObject, LimitState, Mode, ReleasePolicy, Span, Uid,
};

use super::claims::CLOCK_PERCENT;
use super::{Checker, GroundTruth, Violation, is_gate_open, is_take, violation_of};
use crate::server::{Entry, SeenPod, Writer};
use crate::simulation::{Counts, reach};

impl Checker {
    pub(super) fn pod(
        &mut self,
        before: Option<&SeenPod>,
        now: Option<&Arc<SeenPod>>,
        entry: &Entry,
        truth: GroundTruth<'_>,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let Some(now) = now else {
            if let Some(before) = before {
                if let Some(last) = self.pods.remove(&before.pod.uid) {
                    self.gone.insert(before.pod.uid.clone(), last);
                }
                self.ended.entry(before.pod.uid.clone()).or_insert(entry.at);
            }
            return Ok(());
        };
        let uid = now.pod.uid.clone();
        self.pods.insert(uid.clone(), Arc::clone(now));
        if now.pod.phase.is_terminal() {
            self.ended.entry(uid.clone()).or_insert(entry.at);
        }

        if now.pod.deleting {
            self.deleted.entry(uid.clone()).or_insert(entry.at);
        }
        let by_user = entry.by == Writer::User;
        if is_gate_open(now) {
            self.opened.insert(uid.clone());
        }

        let Some(before) = before else {
            return Ok(());
        };
        if before.pod.is_managed() && !now.pod.is_managed() {
            self.unlabelled.insert(uid.clone());
        }

        if by_user {
            if before.pod.is_gated() && !now.pod.is_gated() {
                self.vouch(&uid);
            }
            return Ok(());
        }

        let raised =
            before.pod.annotations.get(names::ATTEMPT) != now.pod.annotations.get(names::ATTEMPT);
        if raised {
            reach(counts, "pod: attempt raised");
        }

        let fails = !before.pod.phase.is_terminal() && now.pod.phase.is_terminal();
        let controller = matches!(entry.by, Writer::Controller(_));
        if fails && controller && before.view.attempt != Some(sluice::ledger::Attempt::TimedOut) {
            let name = now.pod.name.to_string();
            let what = format!(
                "{name} is failed while its attempt is still {:?}",
                before.view.attempt
            );
            return violation_of(
                "abort: failed before the attempt is raised",
                what,
                vec![name],
            );
        }

        if fails && controller {
            reach(counts, "pod: failed for its timeout");
            self.is_failed_in_time(now, truth.server.clock().0)?;
        }

        if before.pod.is_gated() && !now.pod.is_gated() {
            reach(counts, "pod: opened");
            if self
                .lease_writers
                .get(&uid)
                .is_some_and(|writer| *writer != entry.by)
            {
                reach(counts, "recovery: completed another controller's grant");
            }
            // The gate of a pod that terminated without a node may still be opened: its containers will never run.
            let over = before.pod.phase.is_terminal() && before.pod.node.is_none();
            return if over {
                Ok(())
            } else {
                self.open_gate(before, now, truth, entry.at)
            };
        }
        Ok(())
    }

    /// Records that a user opened this gate manually, and thereby vouches for the pod's termination
    /// (docs/internals/design.md 5.3). This concerns limits that have already recorded its lease and rely on our finalizer.
    fn vouch(&mut self, uid: &Uid) {
        let relies_on_finalizer = |limit: &&Arc<LimitObject>| {
            let is_it = |lease: &Lease| lease.uid == *uid && lease.linger == Some(Span(0));
            let status = limit.status.read();
            status.is_some_and(|status| status.entries().any(is_it))
        };
        let limits = self.limits.values().filter(relies_on_finalizer);
        let vouched: Vec<_> = limits
            .map(|limit| (limit.key.clone(), uid.clone()))
            .collect();
        self.vouched.extend(vouched);
    }

    /// Checks that a pod is failed only after its timeout has passed on the server's actual clock, regardless of any `Date`
    /// header.
    fn is_failed_in_time(&self, now: &SeenPod, server_clock: u64) -> Result<(), Violation> {
        let Ok(wants) = &now.view.parsed else {
            return Ok(());
        };
        if wants.only_latest.is_some() || !self.is_clean(&now.pod.uid) {
            return Ok(());
        }
        let Some(timeout) = wants.timeout else {
            return Ok(());
        };

        let waited = server_clock.saturating_sub(now.pod.created.0);
        if waited >= timeout.0.saturating_mul(10 * CLOCK_PERCENT) {
            return Ok(());
        }

        let name = now.pod.name.to_string();
        violation_of(
            "timeout: pod failed too early",
            format!("{name} after {waited} us of {} ms", timeout.0),
            vec![name],
        )
    }

    fn open_gate(
        &self,
        before: &SeenPod,
        now: &SeenPod,
        truth: GroundTruth<'_>,
        at: u64,
    ) -> Result<(), Violation> {
        let name = now.pod.name.to_string();
        let uid = &now.pod.uid;
        if self.exempted.contains(uid) {
            return Ok(());
        }
        if !now.pod.gates.is_empty() || before.pod.gates.len() > 1 {
            return violation_of("3: our gate was not the last", name.clone(), vec![name]);
        }
        for lease in now.view.granted.iter().flat_map(|it| it.leases.iter()) {
            self.physical(lease, &name, truth, at)?;
        }
        Ok(())
    }

    /// Checks that all running holders of this limit fit into it. This applies only while the limit governs its holders: it
    /// is fenced, not Disabled, and has not been re-created since the grant.
    pub(super) fn physical(
        &self,
        newcomer: &GrantedLease,
        name: &str,
        truth: GroundTruth<'_>,
        at: u64,
    ) -> Result<(), Violation> {
        let key = &newcomer.limit;
        if is_take(newcomer.amount) {
            return Ok(());
        }
        let Some(limit) = self.limits.get(key) else {
            return Ok(());
        };
        let (Some(spec), Some(status)) = (limit.spec.read(), limit.status.read()) else {
            return Ok(());
        };

        let lease_of = |seen: &SeenPod| {
            let mut leases = seen.view.granted.as_ref()?.leases.iter();
            let lease = leases.find(|it| it.limit == *key)?;
            Some(lease.amount.slots())
        };
        let governed =
            newcomer.limit_uid == limit.uid && status.fenced && spec.mode != Mode::Disabled;
        if !governed {
            return Ok(());
        }

        let proof = spec.release == ReleasePolicy::Confirmed;
        let running: u64 = self
            .pods
            .values()
            .filter(|seen| {
                let runs = proof && truth.nodes.runs(&seen.pod.uid);
                // The server does not bind a pod that is being deleted.
                let never = seen.pod.deleting && seen.pod.node.is_none();
                is_gate_open(seen) && !never && (runs || !seen.pod.phase.is_terminal())
            })
            .filter(|seen| !self.exempted.contains(&seen.pod.uid))
            .filter(|seen| {
                let counted = status.entries().any(|it| it.uid == seen.pod.uid);
                let may_lack_lease =
                    spec.startup_timeout.is_some() || self.unlabelled.contains(&seen.pod.uid);
                counted || !may_lack_lease
            })
            .filter(|seen| !self.released.contains(&(key.clone(), seen.pod.uid.clone())))
            .filter_map(|seen| lease_of(seen))
            .sum();
        let running = running.saturating_add(self.claimed(key, truth.processes, at));
        if running > spec.capacity && running > LimitState::slots(status) {
            let what = format!("{key} runs {running} of {} with {name}", spec.capacity);
            return violation_of(
                "physical: too many running holders",
                what,
                vec![name.to_owned(), key.to_string()],
            );
        }
        Ok(())
    }
}

//! Checks on every version of a limit or lock.

use std::sync::Arc;

use sluice::ledger::{Lease, LimitKey, LimitObject, LimitState, Uid};

use super::{Checker, GroundTruth, Violation, is_gate_open, is_take, violation_of};
use crate::server::{Entry, Writer};
use crate::simulation::{Counts, reach};

impl Checker {
    pub(super) fn limit(
        &mut self,
        key: &LimitKey,
        before: Option<&LimitObject>,
        now: Option<&Arc<LimitObject>>,
        entry: &Entry,
        truth: GroundTruth<'_>,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let Some(now) = now else {
            self.limits.remove(key);
            return self.deletion(key, before, entry.by);
        };

        for uid in &now.released {
            self.released.insert((key.clone(), uid.clone()));
        }
        let new = now.status.read().cloned().unwrap_or_default();
        let old = before
            .filter(|it| it.uid == now.uid)
            .and_then(|it| it.status.read().cloned())
            .unwrap_or_default();
        let has = |status: &LimitState, uid: &Uid| status.entries().any(|it| it.uid == *uid);
        let vouched = self.vouched.iter();
        let gone = vouched.filter(|(of, uid)| of == key && has(&old, uid) && !has(&new, uid));
        self.released.extend(gone.cloned());
        if matches!(entry.by, Writer::Controller(_)) && new != old {
            self.grants(key, &old, &new, entry.by, counts)?;
            self.removals(now, (&old, &new), entry.at, truth, counts)?;
            self.count_rates(now, (&old, &new), counts);
            if new.fenced && !old.fenced {
                reach(counts, "recount: done");
            }
        }
        self.limits.insert(key.clone(), Arc::clone(now));
        Ok(())
    }

    /// A controller deletes a derived limit only when it is not held.
    fn deletion(
        &self,
        key: &LimitKey,
        before: Option<&LimitObject>,
        by: Writer,
    ) -> Result<(), Violation> {
        let held = before
            .and_then(|it| it.status.read())
            .is_some_and(|status| status.entries().next().is_some());
        if matches!(by, Writer::Controller(_)) && held {
            let what = format!("{key} is deleted while it is held");
            return violation_of(
                "family: worker limit deleted while held",
                what,
                vec![key.to_string()],
            );
        }
        Ok(())
    }

    /// Checks that a gated pod receives a lease only if no other gate blocks it.
    fn grants(
        &mut self,
        key: &LimitKey,
        old: &LimitState,
        new: &LimitState,
        by: Writer,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        for lease in new.entries() {
            if old
                .entries()
                .any(|it| it.uid == lease.uid && it.attempt == lease.attempt)
            {
                continue;
            }

            let about = vec![lease.name.to_string(), key.to_string()];
            let running = self
                .pods
                .get(&lease.uid)
                .is_some_and(|seen| is_gate_open(seen));
            if Self::is_of_claim(lease) && !self.opened.contains(&lease.uid) {
                if lease.linger.is_none() && !is_take(lease.amount) {
                    let what = format!("{key}: lease of {}", lease.name);
                    return violation_of("claim: lease without a linger", what, about);
                }
                reach(counts, "limit: granted a lease to a claim");
            }

            if running || self.opened.contains(&lease.uid) {
                reach(counts, "limit: adopted a holder");
                continue;
            }

            reach(counts, "limit: granted a lease");
            self.lease_writers.insert(lease.uid.clone(), by);
            let others = self.pods.get(&lease.uid).is_some_and(|seen| {
                seen.pod
                    .gates
                    .iter()
                    .any(|gate| gate != sluice::api::names::GATE)
            });

            // A restore may reinstate a gate that had been removed.
            if others && self.is_clean(&lease.uid) {
                let what = format!("{key} grants {} while another gate holds it", lease.name);
                return violation_of("order: not the last gate", what, about);
            }
        }
        Ok(())
    }

    /// Counts takes from rate limits, and used slots that await refill.
    fn count_rates(
        &self,
        now: &LimitObject,
        (old, new): (&LimitState, &LimitState),
        counts: &mut Counts,
    ) {
        let decays = now.spec.read().is_some_and(|spec| spec.decay.is_some());
        let is_missing_in = |status: &LimitState, lease: &Lease| {
            status.entries().all(|entry| entry.uid != lease.uid)
        };
        let refills = |lease: &Lease| {
            let is_used = self.opened.contains(&lease.uid) && is_missing_in(new, lease);
            is_used && (decays || is_take(lease.amount))
        };
        if old.entries().any(refills) {
            reach(counts, "rate: used units await refill");
        }

        let is_taken = |lease: &&Lease| is_take(lease.amount) && is_missing_in(old, lease);
        let taken = new.entries().filter(is_taken).count() as u64;
        if taken > 0 {
            *counts.entry("rate: taken").or_default() += taken;
        }

        if new.entries().any(|lease| lease.refills.is_some()) {
            reach(counts, "rate: clients hold parts");
        }
    }

    /// Checks invariant 4 against the running containers, the processes' lease state and the true time.
    fn removals(
        &self,
        now: &LimitObject,
        (old, new): (&LimitState, &LimitState),
        at: u64,
        truth: GroundTruth<'_>,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let key = &now.key;
        for lease in old.entries() {
            if let Some(left) = new.entries().find(|it| it.uid == lease.uid) {
                if Self::is_of_claim(lease) && left.amount.slots() < lease.amount.slots() {
                    self.claim_shrink(now, left, at, truth.processes, counts)?;
                }
                continue;
            }
            if Self::is_of_claim(lease) {
                self.claim_removal(now, lease, at, truth.processes, counts)?;
                continue;
            }

            let about = vec![
                lease.name.to_string(),
                lease.uid.to_string(),
                key.to_string(),
            ];
            // The attempt was raised after this lease, so the gate was never opened with it. (If a user opens a gate
            // manually, the controller finds the running pod and counts it.)
            let last = self.pods.get(&lease.uid).or(self.gone.get(&lease.uid));
            let void = last.is_some_and(|seen| {
                let opened = seen.view.granted.as_ref().map(|it| it.attempt);
                opened
                    .or(seen.view.attempt)
                    .is_some_and(|attempt| attempt > lease.attempt)
            });

            // A take from a rate limit has no holder whose termination must be proven.
            let holds = !is_take(lease.amount);
            if holds
                && !void
                && let Some(why) = self.must_stay(key, now, &lease.uid, at, truth.nodes)
            {
                let what = format!("{key} drops {} ({}), but {why}", lease.name, lease.uid);
                return violation_of("4: lease removed without evidence", what, about);
            }

            let Some(seen) = self.pods.get(&lease.uid) else {
                reach(counts, "limit: dropped the lease of a deleted pod");
                continue;
            };

            let is_startup = now
                .spec
                .read()
                .is_some_and(|it| it.startup_timeout.is_some());
            if is_startup && is_gate_open(seen) && !seen.pod.phase.is_terminal() {
                let what = if seen.view.progress.ready {
                    "startup: released a Ready pod"
                } else {
                    "startup: released a pod that is not Ready"
                };
                reach(counts, what);
                continue;
            }

            let live = seen.pod.is_gated() && !seen.pod.phase.is_terminal();
            let what = if live {
                "limit: dropped a void lease"
            } else {
                "limit: dropped the lease of a terminated pod"
            };
            reach(counts, what);
        }
        Ok(())
    }
}

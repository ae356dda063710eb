//! Simulated users that start claim-holding processes, delete claims and adopt claims by name.

use sluice::api::claim::{ClaimIfMissing, ClaimKind, ClaimLock, ClaimSlots, SlotClaimSpec};
use sluice::api::status::LockMode;
use sluice::ledger::{Name, Span, Uid};

use super::processes::{Holder, HolderState, PreviousHolder};
use super::{Event, SECOND, Simulation, main_namespace, other_namespace};
use crate::server::Writer;

/// The maximum number of concurrent processes.
const PROCESSES_MAX: usize = 14;
/// The maximum number of concurrent claims.
pub(super) const CLAIMS_MAX: usize = 40;

/// A process's request: slots (limit, number, worker), and locks (name, exclusive or not).
type Request = (
    &'static [(&'static str, i32, &'static str)],
    &'static [(&'static str, bool)],
);

const REQUESTS: [Request; 18] = [
    (&[("gpu", 1, "")], &[]),
    (&[("gpu", 2, "")], &[]),
    (&[("db", 1, "")], &[]),
    (&[("db", 1, "")], &[]),
    (&[("gpu", 1, ""), ("db", 1, "")], &[]),
    (&[("net", 3, "")], &[]),
    (&[("net", 1, "")], &[]),
    (&[("db", 1, ""), ("net", 1, "")], &[]),
    (&[("fam", 1, "w1")], &[]),
    (&[("fam", 1, "w3"), ("gpu", 1, "")], &[]),
    (&[("proof", 1, "")], &[]),
    (&[("strict", 1, "")], &[]),
    (&[("other/wide", 1, "")], &[]),
    (&[], &[("deploy", true)]),
    (&[], &[("schema", false)]),
    (&[("db", 1, "")], &[("deploy", true), ("schema", false)]),
    (&[("api", 1, "")], &[]),
    (&[("trickle", 1, ""), ("gpu", 1, "")], &[]),
];

/// Requests to rate limits. The last one is never granted, because `net` does not refill.
const RATES: [Request; 5] = [
    (&[("api", 1, "")], &[]),
    (&[("api", 2, "")], &[]),
    (&[("trickle", 1, "")], &[]),
    (&[("api", 1, ""), ("trickle", 2, "")], &[]),
    (&[("net", 1, "")], &[]),
];

/// Requests that can never be granted.
const POISON: [Request; 4] = [
    (&[("gpu", 99, "")], &[]),
    (&[("nobody-made-this", 1, "")], &[]),
    (&[("fam", 1, "")], &[]),
    (&[("GPU", 1, "")], &[]),
];

impl Simulation {
    /// Performs a random user action on claims.
    pub(super) fn claimants_act(&mut self) {
        match self.rng.roll(14) {
            0..=7 => self.create_claim(),
            8 => self.vanish(),
            9 | 10 => self.adopt(),
            11 | 12 if self.processes.all.len() < PROCESSES_MAX => self.start_duplicate(),
            _ => self.change_terms(),
        }
    }

    fn create_claim(&mut self) {
        let many = self.processes.all.len() >= PROCESSES_MAX;
        if many || self.server.claims().count() >= CLAIMS_MAX {
            return;
        }
        let number = self.holders.saturating_add(1);
        let spec = self.random_request();
        let namespace = if self.rng.one_in(10) {
            other_namespace()
        } else {
            main_namespace()
        };
        let name = format!("claim-{number}");
        self.start_holder(namespace, name.as_str().into(), spec, None);
        self.reach("claim: a process requested one");
    }

    /// Starts a process with a random clock rate, timeout and work duration.
    pub(super) fn start_holder(
        &mut self,
        namespace: Name,
        name: Name,
        spec: SlotClaimSpec,
        adopts: Option<PreviousHolder>,
    ) {
        let rate = if self.calm {
            1_000_000
        } else {
            self.rng.between(950_000, 1_050_000)
        };
        let clock = u128::from(self.now).saturating_mul(u128::from(rate)) / 1_000_000;
        let clock = u64::try_from(clock).unwrap_or(u64::MAX);
        let gives_up_at = self
            .rng
            .one_in(3)
            .then(|| clock.saturating_add(self.rng.between(SECOND, 40 * SECOND)));
        let works_for = self.rng.between(SECOND, 60 * SECOND);
        let ignores_revocation = self.rng.one_in(2);
        self.holders = self.holders.saturating_add(1);

        let number = self.holders;
        let holder = Holder {
            number,
            namespace,
            name,
            session: spec.session.clone(),
            spec,
            rate,
            asleep: 0,
            original: number,
            cloned_at: None,
            frozen_until: 0,
            cut_until: 0,
            ignores_revocation,
            state: HolderState::Creating,
            adopts,
            seen: None,
            seq: 0,
            sent: Vec::new(),
            is_outcome_unknown: false,
            first_sent: None,
            renews_first: false,
            trusts_from: 0,
            proven: None,
            renewed_at: None,
            is_renewing: false,
            is_busy: false,
            attempts: 0,
            retry_after: 0,
            gives_up_at,
            works_for,
            works_until: 0,
            uses: 0,
        };
        self.processes.dead.remove(&holder.session);
        self.processes.all.insert(number, holder);
        self.schedule(0, Event::Holder(number));
    }

    /// Starts a process in the home namespace. Its clock is exact, it never gives up waiting, and it works for `works_for`.
    /// Returns its number.
    pub(crate) fn start_plain_holder(
        &mut self,
        name: Name,
        spec: SlotClaimSpec,
        works_for: u64,
    ) -> usize {
        self.start_holder(main_namespace(), name, spec, None);
        if let Some(holder) = self.processes.all.get_mut(&self.holders) {
            holder.rate = 1_000_000;
            holder.gives_up_at = None;
            holder.works_for = works_for;
        }
        self.holders
    }

    pub(super) fn random_request(&mut self) -> SlotClaimSpec {
        let takes = self.rng.one_in(5);
        let (slots, locks) = if takes {
            self.rng.one_of(&RATES)
        } else if self.rng.one_in(15) {
            self.rng.one_of(&POISON)
        } else {
            self.rng.one_of(&REQUESTS)
        };

        let seconds = |rng: &mut crate::rng::Rng, least: u64, most: u64| {
            i32::try_from(rng.between(least, most)).unwrap_or(i32::MAX)
        };

        let lease = (!self.rng.one_in(4) && !takes).then(|| seconds(&mut self.rng, 15, 30));
        let timeout = match self.rng.roll(6) {
            0 => Some(0),
            1 | 2 => Some(seconds(&mut self.rng, 2, 40)),
            _ => None,
        };

        let max_hold = (self.rng.one_in(6) && !takes).then(|| seconds(&mut self.rng, 3, 40));
        let if_missing = match self.rng.roll(4) {
            0 => ClaimIfMissing::Wait,
            1 => ClaimIfMissing::Ignore,
            _ => ClaimIfMissing::Deny,
        };

        let priority = i32::try_from(self.rng.roll(2)).ok().map(|it| -it);
        let reusable = self.rng.one_in(3);
        let copies = (reusable && !takes && locks.is_empty() && self.rng.one_in(2))
            .then(|| seconds(&mut self.rng, 1, 4));
        SlotClaimSpec {
            kind: if takes {
                ClaimKind::RateLimit
            } else {
                ClaimKind::Concurrency
            },
            holder: "a process".to_owned(),
            slots: slots
                .iter()
                .map(|(limit, slots, worker)| ClaimSlots {
                    limit: (*limit).to_owned(),
                    slots: *slots,
                    worker: (!worker.is_empty()).then(|| (*worker).to_owned()),
                    min_slots: None,
                })
                .collect(),
            locks: locks
                .iter()
                .map(|(lock, exclusive)| ClaimLock {
                    lock: (*lock).to_owned(),
                    mode: if *exclusive {
                        LockMode::Exclusive
                    } else {
                        LockMode::Shared
                    },
                })
                .collect(),
            priority,
            timeout_seconds: timeout,
            lease_duration_seconds: lease,
            max_hold_seconds: max_hold,
            if_missing,
            reusable,
            takeover: !reusable && !takes && self.rng.one_in(2),
            copies,
            user: "somebody".to_owned(),
            session: format!("s-{}", self.holders.saturating_add(1)),
            ..SlotClaimSpec::default()
        }
    }

    fn random_claim(&mut self) -> Option<Uid> {
        let claims = self.server.claims();
        let uids: Vec<Uid> = claims.map(|it| it.claim.uid.clone()).collect();
        self.rng.pick(&uids).cloned()
    }

    /// Deletes a claim as with `kubectl delete`.
    fn vanish(&mut self) {
        if let Some(uid) = self.random_claim() {
            self.server.remove_claim(Writer::User, &uid);
            self.reach("users: deleted a claim");
        }
    }

    /// Starts a process that takes over an existing claim by name. The claim's previous holder may still be running.
    pub(crate) fn adopt(&mut self) {
        let Some(uid) = self.random_claim() else {
            return;
        };
        // The renewals of a process would drop `until`, and leave a lease of 24 hours.
        let seen = self.server.claim(&uid).cloned();
        let Some(seen) = seen.filter(|it| !it.claim.spec.is_hold()) else {
            return;
        };

        if self.rng.one_in(2) {
            let previous = self
                .processes
                .all
                .iter()
                .find(|(_, it)| it.session == seen.claim.spec.session)
                .map(|(number, _)| *number);
            if let Some(number) = previous {
                self.kill_holder(number);
                self.reach("claim: a process died, and another one adopts");
            }
        }

        let session = format!("s-{}", self.holders.saturating_add(1));
        let previous = PreviousHolder {
            session: seen.claim.spec.session.clone(),
            is_dead: false,
        };
        let spec = SlotClaimSpec {
            session,
            ..seen.claim.spec.clone()
        };
        let namespace = seen.claim.namespace.clone();
        let name = seen.claim.name.clone();
        self.start_holder(namespace, name, spec, Some(previous));
    }

    /// The owner of a limit changes the defaults for the leases of claims. They apply to later grants only.
    fn change_terms(&mut self) {
        let keys = self.server.limits_that(|_| true);
        let lease = self.rng.between(15, 40);
        let delay = self.rng.between(0, 8);
        let picked = self.rng.pick(&keys);
        if let Some(key) = picked.filter(|key| key.parent().is_none()) {
            self.server.edit_spec(key, |spec| {
                spec.lease = (lease < 36).then(|| Span::seconds(lease));
                spec.lock_delay = Span::seconds(delay);
            });
            self.reach("users: changed a limit's lease and lock delay");
        }
    }

    /// Clears all process faults. Deletes claims that have no process and would wait indefinitely.
    pub(super) fn heal_holders(&mut self) {
        for holder in self.processes.all.values_mut() {
            holder.frozen_until = 0;
            holder.cut_until = 0;
            holder.retry_after = 0;
        }

        let waits = |uid: &Uid| {
            let seen = self.server.claim(uid)?;
            seen.view.gates.ours.map(|_| seen)
        };
        let forgotten: Vec<Uid> = self
            .server
            .claims()
            .filter_map(|seen| waits(&seen.claim.uid))
            .filter(|seen| seen.claim.spec.timeout_seconds.is_none() && !seen.claim.spec.release)
            .filter(|seen| {
                let session = &seen.claim.spec.session;
                !self.processes.all.values().any(|it| it.session == *session)
            })
            .map(|seen| seen.claim.uid.clone())
            .filter(|uid| !self.claim_can_be_granted(uid))
            .collect();

        for uid in forgotten {
            self.server.remove_claim(Writer::User, &uid);
        }
    }

    /// Returns `true` if the process may keep waiting: it has no claim yet, or its claim can be granted.
    pub(super) fn can_wait_for_claim(&self, holder: &Holder) -> bool {
        let uid = holder.uid();
        uid.is_none_or(|uid| self.claim_can_be_granted(uid))
    }

    /// Returns `true` if the limits that a claim requests exist and are large enough.
    fn claim_can_be_granted(&self, uid: &Uid) -> bool {
        let Some(seen) = self.server.claim(uid) else {
            return false;
        };
        let Ok(wants) = &seen.view.parsed else {
            return false;
        };
        self.checker.is_clean(uid)
            && seen.view.attempt != Some(sluice::ledger::Attempt::TimedOut)
            && self.is_satisfiable(
                wants,
                &seen.claim.namespace,
                None,
                seen.claim.spec.kind == ClaimKind::RateLimit,
            )
    }

    /// Describes the processes and unfinished claims, one per line.
    pub(super) fn open_claims(&self) -> Vec<String> {
        let processes = self
            .processes
            .all
            .iter()
            .map(|(number, it)| format!("{} of process {number}: {:?}", it.name, it.state));
        let claims = self
            .server
            .claims()
            .filter(|seen| !seen.claim.status.phase.is_final())
            .map(|seen| format!("{} {:?}", seen.claim.name, seen.claim.status.phase));
        processes.chain(claims).collect()
    }

    /// Describes the remaining claims, one per line.
    pub(super) fn left_claims(&self) -> Vec<String> {
        let line = |seen: &std::sync::Arc<crate::server::SeenClaim>| {
            let claim = &seen.claim;
            format!("{} {} {:?}", claim.name, claim.uid, claim.status.phase)
        };
        self.server.claims().map(line).collect()
    }
}

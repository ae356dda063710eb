//! Processes that share identity with another: cloned machines, simultaneous starts, and reused
//! names or sessions.
//!
//! A clone has the original's session, claim and lease, and neither is aware of the other. Each
//! renewal has a unique pair of sequence number and timestamp, and renewals and releases are
//! conditional on the last sequence number that their process knows, so only one of the two can
//! continue. Both work until the other one finds out, so their lease state is not counted for one
//! lease duration after a clone starts running
//! ([`Processes::active_holders`](super::processes::Processes::active_holders)). This is the only
//! exemption.
//!
//! Assumes that two clones never send a renewal in the same microsecond by their clocks.

use std::ops::Range;

use sluice::api::claim::SlotClaimSpec;
use sluice::controller::transport::{Address, Kind, Subresource};

use super::processes::{Holder, HolderState};
use super::{Event, SECOND, Simulation, main_namespace};
use crate::bugs::Bug;
use crate::bugs::client_bugs::NAMES_FROM_THE_CLOCK;
use crate::server::{SeenClaim, Writer};

/// The maximum delay until a cloned machine starts, in microseconds.
const ASLEEP_MAX: u64 = 90 * SECOND;

impl Simulation {
    /// Whether this bug is seeded.
    pub(super) fn has_bug(&self, bug: &Bug) -> bool {
        self.plan.bug.is_some_and(|it| it.name == bug.name)
    }

    /// Starts a process that shares part of its identity with another.
    pub(super) fn start_duplicate(&mut self) {
        let numbers: Vec<usize> = self.processes.all.keys().copied().collect();
        let Some(number) = self.rng.pick(&numbers).copied() else {
            return;
        };
        match self.rng.roll(4) {
            0 => {
                let spec = self.random_request();
                self.fork(&spec, 2);
            }
            1 => self.use_name_of(number),
            _ => {
                let delay = self.rng.between(0, ASLEEP_MAX);
                let delay = if self.rng.one_in(2) { 0 } else { delay };
                self.clone_machine(number, delay);
            }
        }
    }

    /// Starts processes with the same request simultaneously, like forked children. Each generates its own name and session.
    /// Returns their numbers.
    pub(crate) fn fork(&mut self, spec: &SlotClaimSpec, children: usize) -> Range<usize> {
        let first = self.holders.saturating_add(1);
        for _ in 0..children {
            let number = self.holders.saturating_add(1);
            let own = if self.has_bug(&NAMES_FROM_THE_CLOCK) {
                format!("at-{}", self.now)
            } else {
                number.to_string()
            };
            let name = format!("claim-{own}");
            let spec = SlotClaimSpec {
                session: format!("s-{own}"),
                ..spec.clone()
            };
            self.start_holder(main_namespace(), name.as_str().into(), spec, None);
        }
        self.reach("claim: processes started simultaneously");
        first..first.saturating_add(children)
    }

    /// Starts a process with another's session, and possibly its name, but with a different request.
    fn use_name_of(&mut self, number: usize) {
        let Some(other) = self.processes.get(number).cloned() else {
            return;
        };
        let spec = SlotClaimSpec {
            session: other.session.clone(),
            ..self.random_request()
        };
        let own = format!("claim-{}", self.holders.saturating_add(1));
        let differs = spec.slots != other.spec.slots || spec.locks != other.spec.locks;
        let name = if differs && self.rng.one_in(2) {
            other.name
        } else {
            own.as_str().into()
        };
        self.start_holder(other.namespace, name, spec, None);
        self.reach("claim: a process reused another's session");
    }

    /// Clones the machine of a process. The clone starts after `delay`, and its clock resumes from the snapshot.
    pub(crate) fn clone_machine(&mut self, number: usize, delay: u64) {
        if let Some(holder) = self.processes.get(number).cloned() {
            self.schedule(delay, Event::Copy(Box::new(holder), self.now));
            self.fault("process: cloned", || {
                format!("process {number}, and the clone starts after {delay} us")
            });
        }
    }

    /// Starts the clone of a process that was saved at time `at`. Its connections are broken.
    pub(super) fn start_clone(&mut self, saved: Holder, at: u64) {
        if self.calm || saved.state == HolderState::Done {
            return;
        }
        self.holders = self.holders.saturating_add(1);
        let asleep = self.now.saturating_sub(at);
        let copy = Holder {
            number: self.holders,
            asleep: saved.asleep.saturating_add(asleep),
            is_outcome_unknown: saved.is_outcome_unknown || saved.is_busy,
            is_busy: false,
            is_renewing: false,
            frozen_until: 0,
            cut_until: 0,
            ..saved
        };
        let number = copy.number;
        let original = copy.original;
        self.processes.dead.remove(&copy.session);
        self.processes.all.insert(number, copy);
        self.processes.record_clone(original, self.now);
        self.schedule(0, Event::Holder(number));
        self.reach("claim: a cloned process started");
    }

    /// Seeded bug: a process observes an untracked claim with its session, and releases it.
    pub(super) fn release_stray(&mut self, about: &SeenClaim) {
        let claim = &about.claim;
        let is_stray = |it: &&Holder| it.session == claim.spec.session && it.name != claim.name;
        let other = self.processes.all.values().find(is_stray).cloned();
        if let Some(other) = other
            && !claim.spec.release
        {
            self.release_for(other.number, about);
        }
    }

    /// A process releases the claim of another one.
    pub(super) fn release_for(&mut self, by: usize, seen: &SeenClaim) -> bool {
        let at = Address {
            kind: Kind::Claim,
            namespace: Some(seen.claim.namespace.clone()),
            name: seen.claim.name.clone(),
        };
        let by = Writer::Holder(by);
        let release = self.release_of(seen);
        let released = self
            .server
            .patch_claim(by, &at, Subresource::Main, &release);
        released.is_ok()
    }
}

//! Processes that share identity with another: cloned machines, simultaneous starts, and reused
//! names or sessions.
//!
//! A clone has the original's session, claim and lease, and neither is aware of the other. Each
//! renewal has a unique pair of sequence number and timestamp, and renewals and releases are
//! conditional on the last sequence number that their process knows, so only one of the two can
//! continue. Both work until the other one finds out, so their lease state is not counted for one
//! lease duration after a clone starts running
//! ([`Processes::believers`](super::processes::Processes::believers)). This is the only exemption.
//!
//! Assumes that two clones never send a renewal in the same microsecond by their clocks.

use std::ops::Range;

use sluice::api::claim::SlotClaimSpec;
use sluice::controller::transport::{Address, Kind, Subresource};

use super::processes::{Holder, Stage};
use super::{SECOND, What, World, home};
use crate::bugs::Bug;
use crate::bugs::client_bugs::NAMES_FROM_THE_CLOCK;
use crate::server::{SeenClaim, Writer};

/// The longest time until a copy of a machine runs, in microseconds.
const ASLEEP_MAX: u64 = 90 * SECOND;

impl World {
    /// Whether this bug is seeded.
    pub(super) fn has_bug(&self, bug: &Bug) -> bool {
        self.plan.bug.is_some_and(|it| it.name == bug.name)
    }

    /// A process starts that has something of another one.
    pub(super) fn repeat(&mut self) {
        let numbers: Vec<usize> = self.processes.all.keys().copied().collect();
        let Some(number) = self.rng.pick(&numbers).copied() else {
            return;
        };
        match self.rng.roll(4) {
            0 => {
                let spec = self.some_request();
                self.fork(&spec, 2);
            }
            1 => self.use_name_of(number),
            _ => {
                let pause = self.rng.between(0, ASLEEP_MAX);
                let pause = if self.rng.one_in(2) { 0 } else { pause };
                self.copy_machine(number, pause);
            }
        }
    }

    /// Starts processes that ask for the same at the same moment, as forked children do. Each draws its own name and
    /// session. Returns their numbers.
    pub(crate) fn fork(&mut self, spec: &SlotClaimSpec, children: usize) -> Range<usize> {
        let first = self.holders.saturating_add(1);
        for _ in 0..children {
            let number = self.holders.saturating_add(1);
            let own = match self.has_bug(&NAMES_FROM_THE_CLOCK) {
                true => format!("at-{}", self.now),
                false => number.to_string(),
            };
            let name = format!("claim-{own}");
            let spec = SlotClaimSpec {
                session: format!("s-{own}"),
                ..spec.clone()
            };
            self.begin_holder(home(), name.as_str().into(), spec, None);
        }
        self.reach("claim: processes asked at the same moment");
        first..first.saturating_add(children)
    }

    /// Starts a process that uses the session of another one, and perhaps its name too, and asks for something else.
    fn use_name_of(&mut self, number: usize) {
        let Some(other) = self.processes.get(number).cloned() else {
            return;
        };
        let spec = SlotClaimSpec {
            session: other.session.clone(),
            ..self.some_request()
        };
        let own = format!("claim-{}", self.holders.saturating_add(1));
        let differs = spec.slots != other.spec.slots || spec.locks != other.spec.locks;
        let name = if differs && self.rng.one_in(2) {
            other.name
        } else {
            own.as_str().into()
        };
        self.begin_holder(other.namespace, name, spec, None);
        self.reach("claim: a process has the session of another one");
    }

    /// Copies the machine of a process. The copy begins to run after `pause`, and its clock goes on where it was.
    pub(crate) fn copy_machine(&mut self, number: usize, pause: u64) {
        if let Some(holder) = self.processes.get(number).cloned() {
            self.schedule(pause, What::Copy(Box::new(holder), self.now));
            self.fault("process: copied", || {
                format!("process {number}, and the copy runs after {pause} us")
            });
        }
    }

    /// The copy of a process that was saved at this time begins to run. Its connections are broken.
    pub(super) fn wake_copy(&mut self, saved: Holder, at: u64) {
        if self.calm || saved.stage == Stage::Over {
            return;
        }
        self.holders = self.holders.saturating_add(1);
        let asleep = self.now.saturating_sub(at);
        let copy = Holder {
            number: self.holders,
            asleep: saved.asleep.saturating_add(asleep),
            is_unanswered: saved.is_unanswered || saved.is_busy,
            is_busy: false,
            is_renewing: false,
            frozen_until: 0,
            cut_until: 0,
            ..saved
        };
        let (number, original) = (copy.number, copy.original);
        self.processes.dead.remove(&copy.session);
        self.processes.all.insert(number, copy);
        self.processes.note_copy(original, self.now);
        self.schedule(0, What::Holder(number));
        self.reach("claim: a copy of a process runs");
    }

    /// With a bug, a process sees a claim of its session that it does not follow, and releases it.
    pub(super) fn release_stray(&mut self, about: &SeenClaim) {
        let claim = &about.claim;
        let is_stray = |it: &&Holder| it.session == claim.spec.session && it.name != claim.name;
        let other = self.processes.all.values().find(is_stray).cloned();
        if let Some(other) = other.filter(|_| !claim.spec.release) {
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
        let (by, release) = (Writer::Holder(by), self.release_of(seen));
        let released = self
            .server
            .patch_claim(by, &at, Subresource::Main, &release);
        released.is_ok()
    }
}

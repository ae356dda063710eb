//! The behaviour of processes that hold claims.
//!
//! A process acts periodically, on each observed version of its claim, and on each response. Its
//! local state is in [`super::processes`], and message delivery is in [`messages`].

mod messages;

use std::sync::Arc;

use serde_json::{Value, json};
use sluice::api::claim::Renewal;
use sluice::controller::transport::{Address, Kind, PatchOperation, Subresource};

pub(super) use self::messages::Purpose;
use super::persistent_faults::PersistentFault;
use super::processes::{Holder, HolderState, PreviousHolder};
use super::tokens::left;
use super::{Event, SECOND, Simulation};
use crate::bugs::client_bugs::{
    CLONES_RENEW_IDENTICALLY, RELEASES_UNTESTED, RENEWS_UNTESTED, STRAYS_ARE_RELEASED,
    TAKEOVER_KEEPS_TOKEN,
};
use crate::server::{Call, Change, SeenClaim};

/// The average time between two actions of a process, in milliseconds.
const STEP_INTERVAL_MS: u64 = 400;
/// How long a process retains idle slots, in microseconds of its clock.
const IDLE_FOR: u64 = 5 * SECOND;
/// In one of this many actions, a process reads its claim from the server.
const LIVE_READ_ONE_IN: u64 = 20;

pub(super) fn test(path: &str, value: Value) -> PatchOperation {
    let path = path.to_owned();
    PatchOperation::Test { path, value }
}

pub(super) fn add(path: &str, value: Value) -> PatchOperation {
    let path = path.to_owned();
    PatchOperation::Add { path, value }
}

impl Simulation {
    /// Lets a process act, and schedules its next action.
    pub(super) fn step_holder(&mut self, number: usize) {
        let Some(holder) = self.processes.get(number) else {
            return;
        };
        if holder.frozen_until > self.now {
            self.schedule_at(holder.frozen_until, Event::Holder(number));
            return;
        }
        self.with_holder(number, Self::drive);
        if self.processes.get(number).map(|it| it.state) == Some(HolderState::Done) {
            self.kill_holder(number);
            return;
        }
        let delay = self.about_ms(STEP_INTERVAL_MS);
        self.schedule(delay, Event::Holder(number));
    }

    /// Calls `act` with a process, unless the process has exited.
    fn with_holder(&mut self, number: usize, act: impl FnOnce(&mut Self, &mut Holder)) {
        if let Some(mut holder) = self.processes.all.remove(&number) {
            act(self, &mut holder);
            self.processes.all.insert(number, holder);
        }
    }

    /// Advances a process's state machine.
    fn drive(&mut self, holder: &mut Holder) {
        let now = self.now;
        let calm = self.calm;
        let clock = holder.clock(now);
        if holder.has_taken() {
            // Slots of a rate limit are not held, so they can neither be lost nor released.
            holder.state = HolderState::Done;
            self.reach("claim: a process took for a rate");
            return;
        }

        holder.notice_grant(now);
        if holder.begin(now) {
            let is_last = self.has_bug(&TAKEOVER_KEEPS_TOKEN);
            self.processes.tokens.begin(holder, is_last);
            self.processes.begun.push(holder.number);
            self.reach("claim: a process started working");
        }

        match holder.state {
            HolderState::Creating => self.request_claim(holder),
            HolderState::Waiting => {
                let gives_up = holder.gives_up_at.is_some_and(|at| clock >= at);
                if gives_up && !calm || calm && !self.can_wait_for_claim(holder) {
                    holder.leave();
                    self.reach("claim: a process gave up waiting");
                } else if holder.is_granted() {
                    self.renew(holder);
                }
            }
            HolderState::Holding | HolderState::Idle => self.hold(holder),
            HolderState::Releasing => self.release_claim(holder),
            HolderState::Done => {}
        }

        if self.rng.one_in(LIVE_READ_ONE_IN) {
            self.read_claim(holder);
        }
    }

    /// A process works, or retains its idle slots for reuse, until its lease expires by its own clock.
    fn hold(&mut self, holder: &mut Holder) {
        let clock = holder.clock(self.now);
        let lost = holder.deadline().is_none_or(|at| clock >= at);
        let allowed = holder.allowed();
        let done = clock >= holder.works_until || self.calm || allowed == 0;
        if allowed < u32::MAX {
            self.reach("claim: a process received a recall");
        }

        let keeps = holder.state == HolderState::Idle;
        if !keeps {
            self.end_uses(holder, allowed);
        }

        if lost {
            holder.leave();
            self.reach("claim: a process lost its lease");
            if self.rng.one_in(2) {
                holder.state = HolderState::Done;
            }
        } else if keeps && !done && self.rng.one_in(4) {
            holder.state = HolderState::Holding;
            holder.works_until = clock.saturating_add(holder.works_for);
            self.processes.begun.push(holder.number);
            self.reach("claim: a process reused idle slots");
        } else if done && !keeps && holder.spec.reusable && allowed > 0 && !self.calm {
            holder.state = HolderState::Idle;
            holder.works_until = clock.saturating_add(IDLE_FOR);
        } else if done {
            holder.leave();
        } else {
            self.renew(holder);
        }
    }

    /// Finishes some of a process's acquisitions. Its next renewal reports that.
    fn end_uses(&mut self, holder: &mut Holder, allowed: u32) {
        let ends = self.rng.one_in(20);
        let obeys = self.rng.one_in(2);
        if holder.uses > 1 && (ends || obeys && holder.uses > allowed) {
            holder.uses = holder.uses.saturating_sub(1);
            self.reach("claim: a process needs fewer slots");
        }
    }

    fn request_claim(&mut self, holder: &mut Holder) {
        let clock = holder.clock(self.now);
        if holder.is_busy || clock < holder.retry_after || !holder.count_attempt() {
            return;
        }
        if holder.adopts.is_some() || holder.attempts.is_multiple_of(2) {
            self.read_claim(holder);
            return;
        }
        holder.first_sent.get_or_insert(clock);
        let spec = Box::new(holder.spec.clone());
        let call = Call::CreateClaim(holder.namespace.clone(), holder.name.clone(), spec);
        self.send_for_holder(holder, Purpose::Create, call);
    }

    fn read_claim(&mut self, holder: &mut Holder) {
        if !holder.is_busy && holder.state != HolderState::Done {
            let call = Call::Get(Self::address_of(holder));
            self.send_for_holder(holder, Purpose::Read, call);
        }
    }

    fn address_of(holder: &Holder) -> Address {
        Address {
            kind: Kind::Claim,
            namespace: Some(holder.namespace.clone()),
            name: holder.name.clone(),
        }
    }

    /// Sends a renewal if one is due. Each attempt has a new sequence number.
    fn renew(&mut self, holder: &mut Holder) {
        let (step, day, micros) = if self.has_bug(&CLONES_RENEW_IDENTICALLY) {
            (1, 1, 0)
        } else {
            (
                i64::try_from(self.rng.between(1, 8)).unwrap_or(1),
                self.rng.between(1, 28),
                self.rng.roll(SECOND),
            )
        };
        let (Some(lease), Some(seen)) = (holder.lease(), holder.seen.clone()) else {
            return;
        };

        let clock = holder.clock(self.now);
        let due = match holder.renewed_at.max(holder.proven) {
            _ if holder.is_renewing => false,
            _ if holder.needs_fewer() => true,
            // The first renewal confirms the grant. If a renewal fails, the process soon retries.
            None => true,
            Some(last) if holder.proven.is_none_or(|proven| proven < last) => {
                clock.saturating_sub(last) >= SECOND
            }
            Some(last) => clock.saturating_sub(last) >= lease / 3,
        };
        if !due {
            return;
        }

        holder.seq = holder
            .seq
            .max(seen.claim.spec.renew.seq)
            .saturating_add(step);
        holder.renewed_at = Some(clock);
        holder.is_renewing = true;

        // A process's wall clock may be arbitrarily wrong, so the time only distinguishes this renewal from others.
        let mut time = format!("2026-{:02}-{day:02}T00:00:00.{micros:06}Z", 1 + day % 12);
        if self.plan.has(PersistentFault::Renewals) && holder.number.is_multiple_of(3) {
            // The schema accepts more digits than readers of RFC 3339 do.
            time = time.replace('Z', "0001Z");
            self.reach("claim: an unparsable renew.time");
        }

        let renewal = Renewal {
            seq: holder.seq,
            time: Some(time),
            until: None,
        };
        let mut operations = vec![
            test("/metadata/uid", json!(seen.claim.uid.as_str())),
            test("/spec/session", json!(holder.session)),
            add("/spec/renew", json!(renewal)),
        ];
        holder.sent.push(renewal);
        if !self.has_bug(&RENEWS_UNTESTED) {
            operations.insert(2, test("/spec/renew/seq", json!(seen.claim.spec.renew.seq)));
        }

        if holder.needs_fewer() {
            operations.push(add("/spec/copies", json!(holder.uses)));
        }
        self.patch_claim(holder, Purpose::Renew, operations);
    }

    fn patch_claim(&mut self, holder: &mut Holder, why: Purpose, operations: Vec<PatchOperation>) {
        let call = Call::Patch(Self::address_of(holder), Subresource::Main, operations);
        self.send_for_holder(holder, why, call);
    }

    /// Releases the claim. The process no longer works under it.
    fn release_claim(&mut self, holder: &mut Holder) {
        let clock = holder.clock(self.now);
        if holder.is_busy || clock < holder.retry_after {
            return;
        }
        let Some(seen) = holder.seen.clone() else {
            holder.state = HolderState::Done;
            return;
        };
        // After a takeover, the previous holder may still consider its lease valid.
        if clock < holder.trusts_from || !holder.count_attempt() {
            return;
        }
        self.patch_claim(holder, Purpose::Release, self.release_of(&seen));
    }

    /// Returns the patch that releases a claim, conditional on its last observed version.
    pub(super) fn release_of(&self, seen: &SeenClaim) -> Vec<PatchOperation> {
        let uid = &seen.claim.uid;
        let spec = &seen.claim.spec;
        let mut operations = vec![
            test("/metadata/uid", json!(uid.as_str())),
            test("/spec/session", json!(spec.session)),
            add("/spec/release", json!(true)),
        ];
        if !self.has_bug(&RELEASES_UNTESTED) {
            operations.insert(2, test("/spec/renew/seq", json!(spec.renew.seq)));
        }
        operations
    }

    /// Takes a claim over from another process. The patch tests what the process has read, and contains a renewal.
    fn swap(&mut self, holder: &mut Holder, read: &Arc<SeenClaim>) {
        let uid = &read.claim.uid;
        let spec = &read.claim.spec;
        holder.adopts = Some(PreviousHolder {
            session: spec.session.clone(),
            is_dead: self.processes.are_all_dead(uid),
        });
        holder.seq = spec.renew.seq.saturating_add(1);

        let renewal = Renewal {
            seq: holder.seq,
            time: None,
            until: None,
        };
        let operations = vec![
            test("/metadata/uid", json!(uid.as_str())),
            test("/spec/session", json!(spec.session)),
            test("/spec/renew/seq", json!(spec.renew.seq)),
            test("/spec/release", json!(false)),
            add("/spec/session", json!(holder.session)),
            add("/spec/renew", json!(renewal)),
        ];
        holder.sent.push(renewal);
        self.patch_claim(holder, Purpose::Swap, operations);
    }

    /// Sends claim updates to their processes, each after a delay.
    pub(super) fn notify_holders(&mut self) {
        while let Some(entry) = self.server.log.get(self.dispatched) {
            self.dispatched = self.dispatched.saturating_add(1);
            let (before, now) = match &entry.change {
                Change::Claim { before, now } => (before.clone(), now.clone()),
                _ => continue,
            };
            let Some(about) = now.clone().or(before) else {
                continue;
            };

            if self.has_bug(&STRAYS_ARE_RELEASED) {
                self.release_stray(&about);
            }
            let claim = &about.claim;
            let guards = self.processes.guards.entry(claim.uid.clone()).or_default();
            guards.insert(claim.spec.session.clone());
            let concerned: Vec<usize> = self
                .processes
                .all
                .iter()
                .filter(|(_, it)| it.name == claim.name && it.namespace == claim.namespace)
                .filter(|(_, it)| it.state != HolderState::Creating)
                .map(|(number, _)| *number)
                .collect();

            for number in concerned {
                let most = if self.calm {
                    20_000
                } else {
                    self.plan.lag_max_us
                };
                let lag = self.rng.between(500, most);
                let is_gone = now.is_none();
                let update = Box::new((Arc::clone(&about), is_gone));
                self.schedule(lag, Event::ClaimUpdate(number, update));
            }
        }
    }

    /// Delivers a version of its claim to a process.
    pub(super) fn deliver_claim_update(
        &mut self,
        number: usize,
        update: Box<(Arc<SeenClaim>, bool)>,
    ) {
        let Some(holder) = self.processes.all.get_mut(&number) else {
            return;
        };
        let hold = holder.frozen_until.max(holder.cut_until);
        if hold > self.now {
            self.schedule_at(hold, Event::ClaimUpdate(number, update));
            return;
        }

        let (observed, is_gone) = *update;
        if holder.uid() != Some(&observed.claim.uid) {
            return;
        }

        if is_gone {
            holder.miss();
        } else {
            holder.observe(&observed);
        }
        self.with_holder(number, Self::drive);
    }

    /// Kills a process without releasing its claim.
    pub(super) fn kill_holder(&mut self, number: usize) {
        if let Some(holder) = self.processes.all.remove(&number) {
            let mut others = self.processes.all.values();
            if !others.any(|it| it.session == holder.session) {
                self.processes.dead.insert(holder.session);
            }
        }
    }
}

/// Returns `true` if a claim can be taken over: it is pending or granted, not released, and has a token left for the next
/// holder.
fn can_take_over(seen: &Arc<SeenClaim>) -> bool {
    let claim = &seen.claim;
    let has_token = !claim.spec.takeover || !claim.is_granted() || left(seen) > 0;
    !claim.spec.release && !claim.status.phase.is_final() && has_token
}

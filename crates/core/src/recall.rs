//! Asks programs for slots that they keep for their next acquisition, although other requests wait.
//!
//! A claim with [`Reuse`](super::data::Reuse) serves one acquisition after the other. When a pass finds a request
//! that lacks room, the controller writes on such a claim that its program has to give slots back after the current
//! use. That alone frees nothing: the slots are free when the program has given them back. `queue/kept.rs` chooses
//! the claim. If a limit grants nothing any more, `request/lease.rs` decides to ask for the claim.
//!
//! Each pass asks on behalf of a bounded number of requests. Tested in `testing/reuse.rs`.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use super::data::bounds::{RATE_PATIENCE, RECALL_PATIENCE, RECALLS_AT_ONCE};
use super::data::{ClaimPhase, LimitKey, Name, Uid, Units};
use super::limit::Limit;
use super::queue::{Blocked, Choice, KeptClaim, Lack, Waits};
use super::timers::Timer;

/// How many units blocked requests lack of each limit, or of the share that a namespace has of it.
type Needed = BTreeMap<(LimitKey, Option<Name>), Units>;

impl Ledger {
    /// Called after a claim was looked at. Updates the index of what programs keep, and asks the claim's program to
    /// give back what was chosen.
    pub(super) fn note_kept(&mut self, uid: &Uid) {
        let now = self.context.now.tick;
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        let view = request.view();
        let (Some(claim), Some(reuse)) = (&view.claim, view.reuse()) else {
            return;
        };
        if claim.phase == ClaimPhase::Pending {
            return;
        }
        let granted = view.granted.iter().flat_map(|it| it.leases.iter());
        let mut usable = reuse.usable();
        for key in request.held() {
            let limit = self.context.limits.get(key);
            let Some(lease) = limit.and_then(|limit| limit.lease(uid)) else {
                continue;
            };
            let kept = granted.clone().find(|kept| kept.limit == *key);
            let units = kept.map_or(lease.amount, |kept| kept.amount).units();
            let each = units.checked_div(Units::from(reuse.copies));
            let claim = KeptClaim {
                program: reuse.program.clone(),
                namespace: view.namespace.clone(),
                priority: view.priority,
                each: each.unwrap_or(units),
                copies: reuse.copies,
                allowed: reuse.allowed,
                since: now,
                asked: now,
                is_leaving: claim.phase != ClaimPhase::Granted || claim.release,
            };
            if self.context.kept.note(key, uid, claim) {
                // Other requests may have waited for slots since before this claim could be asked for.
                self.work.pass(key);
            }
            usable = usable.min(self.context.kept.usable(key, uid).unwrap_or(usable));
        }
        self.ask(uid, |request, context, actions| {
            request.recall(usable, context, actions);
        });
    }

    /// A limit would grant this claim nothing now, so its program is asked to give it back.
    ///
    /// A program that has several such claims is asked for one of them at first. It then reads its limits, and gives
    /// back the others itself. If others are still there after a while, the program is asked for each of them.
    pub(super) fn ask_back(&mut self, uid: &Uid) {
        self.note_kept(uid);
        let now = self.context.now.tick;
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        let Some(reuse) = request.view().reuse() else {
            return;
        };
        for key in request.held() {
            if let Some(at) = self.context.kept.turn(key, uid, &reuse.program, now) {
                return self.work.wake(at, Timer::Request(uid.clone()));
            }
        }
        for key in request.held() {
            self.context.kept.allow(key, uid, 0, now);
        }
    }

    /// Asks programs for slots after a pass over the queues of these limits. `blocked` has the requests that lack
    /// room, in order.
    pub(super) fn recall(&mut self, limits: &BTreeSet<LimitKey>, blocked: &[Blocked]) {
        if self.context.kept.is_empty() {
            return;
        }
        let mut needed = Needed::new();
        for key in limits {
            let excess = self.context.limits.get(key).map_or(0, Limit::excess);
            if excess > 0 {
                needed.insert((key.clone(), None), excess);
                let limit_itself = Waits {
                    program: None,
                    outranked: None,
                    within: None,
                };
                self.recall_units(key, excess, limit_itself);
            }
        }
        let mut highest = BTreeMap::new();
        for head in blocked.iter().take(RECALLS_AT_ONCE) {
            self.recall_for(head, &mut needed, &mut highest);
        }
    }

    /// Asks for what a blocked request lacks, together with the requests behind it in its queue. `needed` is what the
    /// blocked requests before it lack, and `highest` the priority of the first one that lacks each limit.
    fn recall_for(
        &mut self,
        head: &Blocked,
        needed: &mut Needed,
        highest: &mut BTreeMap<LimitKey, i32>,
    ) {
        let queues = &self.context.queues;
        let (Some(shape), Some(request)) = (
            queues.shape(head.shape).cloned(),
            self.requests.get(&head.uid),
        ) else {
            return;
        };
        let priority = request.view().priority;
        for lack in &head.lacking {
            highest.entry(lack.limit.clone()).or_insert(priority);
        }
        let waits_for = |lack: &Lack| Waits {
            program: shape.program.as_ref(),
            outranked: (highest.get(&lack.limit) > Some(&priority)).then_some(priority),
            within: lack.of_share.then_some(&shape.namespace),
        };
        // A program that reuses claims gets the slots of one acquisition at a time, so that slots are spread evenly.
        let count = match shape.program {
            Some(_) => 1,
            None => queues.length(head.shape).min(RECALLS_AT_ONCE),
        };
        let count = Units::try_from(count).unwrap_or(1);
        let units = |key: &LimitKey| shape.demand.get(key).map_or(0, |amount| amount.units());
        // If one limit stays full, slots of the others would lie idle.
        let is_in_reach = |lack: &Lack| {
            let (key, waits) = (&lack.limit, waits_for(lack));
            let reach = self.context.kept.within_reach(key, waits);
            self.soon_free(key, waits).saturating_add(reach) >= units(key)
        };
        if !head.lacking.iter().all(is_in_reach) {
            return;
        }
        for lack in &head.lacking {
            let key = &lack.limit;
            let all = needed.entry((key.clone(), lack.of_share.then(|| shape.namespace.clone())));
            let all = all.or_default();
            *all = all.saturating_add(units(key).saturating_mul(count));
            self.recall_units(key, *all, waits_for(lack));
        }
    }

    /// Units that are free for the waiting request, or on their way back.
    fn soon_free(&self, key: &LimitKey, waits: Waits<'_>) -> Units {
        let now = self.context.now.tick;
        let free = self.context.limits.get(key).map_or(0, |limit| {
            let free = limit.free(now);
            waits.within.map_or(free, |it| limit.share_left(it))
        });
        free.saturating_add(self.context.kept.coming(key, waits, now))
    }

    /// Whether this many units are free, on their way back, or come back with time soon. On a limit with decay, slots
    /// that a program gives back have to come back with time in any case.
    fn is_soon_free(&self, key: &LimitKey, needed: Units, waits: Waits<'_>) -> bool {
        let now = self.context.now.tick;
        let limit = self.context.limits.get(key);
        let by_time = limit.filter(|_| waits.within.is_none());
        let at = by_time.and_then(|limit| limit.free_at(needed));
        self.soon_free(key, waits) >= needed || at.is_some_and(|at| at <= now.after(RATE_PATIENCE))
    }

    /// Asks for claims until this many units of a limit are free or on their way back.
    fn recall_units(&mut self, key: &LimitKey, needed: Units, waits: Waits<'_>) {
        let now = self.context.now.tick;
        while !self.is_soon_free(key, needed, waits) {
            match self.context.kept.choose(key, waits, now) {
                Choice::None => return,
                Choice::NotBefore(at) => {
                    self.work.wake(at, Timer::Level(key.clone()));
                    return;
                }
                Choice::Claim(uid) => {
                    let held = self.requests.get(&uid).map(|it| it.held().clone());
                    let mut held = held.unwrap_or_default();
                    // The claim has a lease on this limit, so `held` should have the key already. Adding it makes
                    // sure that the loop ends.
                    held.insert(key.clone());
                    for key in &held {
                        self.context.kept.recall(key, &uid, waits, now);
                    }
                    self.work.request(&uid);
                    let late = now.after(RECALL_PATIENCE);
                    self.work.wake(late, Timer::Level(key.clone()));
                }
            }
        }
    }
}

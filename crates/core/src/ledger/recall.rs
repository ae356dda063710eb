//! Recalls slots that clients have pooled for their next acquisition when other requests are
//! waiting for them.
//!
//! A claim with [`Reuse`](crate::data::Reuse) serves successive acquisitions. When a queue pass
//! finds a request blocked by insufficient capacity, the controller patches such a claim to ask its
//! client to release slots after the current use. Recall is cooperative: the slots become free only
//! once the client releases them. `queue/pooled_claims.rs` chooses the claim, and
//! `request/claim_expiry.rs` recalls claims on limits that have stopped granting.
//!
//! Each pass recalls on behalf of a bounded number of requests. Tested in `ledger/tests/reuse.rs`.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use super::timers::Timer;
use crate::data::bounds::{RATE_PATIENCE, RECALL_TIMEOUT, RECALLS_PER_PASS_MAX};
use crate::data::{ClaimPhase, LimitKey, Name, Uid, Units};
use crate::limit::Limit;
use crate::queue::{Blocked, PooledClaim, RecallChoice, RecallRequester, Shortfall};

/// Units that blocked requests need, per limit or per namespace share of a limit.
type ShortfallTotals = BTreeMap<(LimitKey, Option<Name>), Units>;

impl Ledger {
    /// Updates the index of pooled claims after a claim was reconciled, and sends any recall that
    /// was chosen for it.
    pub(super) fn update_pooled(&mut self, uid: &Uid) {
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
            let granted_lease = granted
                .clone()
                .find(|granted_lease| granted_lease.limit == *key);
            let units = granted_lease
                .map_or(lease.amount, |granted_lease| granted_lease.amount)
                .units();
            let each = units.checked_div(Units::from(reuse.copies));
            let claim = PooledClaim {
                client: reuse.program.clone(),
                namespace: view.namespace.clone(),
                priority: view.priority,
                units_per_copy: each.unwrap_or(units),
                copies: reuse.copies,
                allowed: reuse.allowed,
                since: now,
                recalled_at: now,
                is_releasing: claim.phase != ClaimPhase::Granted || claim.release,
            };
            if self.context.pooled.record(key, uid, claim) {
                // Other requests may have been waiting since before this claim became recallable.
                self.work_queue.pass(key);
            }
            usable = usable.min(self.context.pooled.usable(key, uid).unwrap_or(usable));
        }
        self.with_request(uid, |request, context, actions| {
            request.recall(usable, context, actions);
        });
    }

    /// Recalls a claim because one of its limits would no longer grant it.
    ///
    /// If a client has several such claims, only one is recalled at first. The client then reads
    /// its limits and releases the others unprompted. Any that remain after a delay are recalled
    /// individually. Clients do not check slot names, so a claim with an unusable name is recalled
    /// immediately.
    pub(super) fn recall_claim(&mut self, uid: &Uid) {
        self.update_pooled(uid);
        let now = self.context.now.tick;
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        let Some(reuse) = request.view().reuse() else {
            return;
        };
        let mut limits = request
            .held()
            .iter()
            .filter_map(|key| self.context.limits.get(key));
        let is_staggered = !limits.any(|limit| limit.has_unusable_names(uid));
        for key in request.held().iter().filter(|_| is_staggered) {
            if let Some(at) = self
                .context
                .pooled
                .stagger_recall(key, uid, &reuse.program, now)
            {
                return self.work_queue.wake(at, Timer::Request(uid.clone()));
            }
        }
        for key in request.held() {
            self.context.pooled.allow(key, uid, 0, now);
        }
    }

    /// Recalls slots after a pass over the queues of `limits`. `blocked` lists the requests blocked
    /// by insufficient capacity, in grant order.
    pub(super) fn recall(&mut self, limits: &BTreeSet<LimitKey>, blocked: &[Blocked]) {
        if self.context.pooled.is_empty() {
            return;
        }
        let mut needed = ShortfallTotals::new();
        for key in limits {
            let excess = self.context.limits.get(key).map_or(0, Limit::excess);
            if excess > 0 {
                needed.insert((key.clone(), None), excess);
                let limit_itself = RecallRequester {
                    client: None,
                    priority: i32::MIN,
                    is_outranked: false,
                    within: None,
                };
                self.recall_units(key, excess, limit_itself);
            }
        }
        let mut highest = BTreeMap::new();
        for head in blocked.iter().take(RECALLS_PER_PASS_MAX) {
            self.recall_for(head, &mut needed, &mut highest);
        }
    }

    /// Recalls enough slots for a blocked request and the requests behind it in its queue.
    ///
    /// `needed` is the shortfall of the blocked requests ahead of it. `highest` is the priority of
    /// the first request blocked on each limit.
    fn recall_for(
        &mut self,
        head: &Blocked,
        needed: &mut ShortfallTotals,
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
        for shortfall in &head.shortfalls {
            highest.entry(shortfall.limit.clone()).or_insert(priority);
        }
        let requester_for = |shortfall: &Shortfall| RecallRequester {
            client: shape.client.as_ref(),
            priority,
            is_outranked: highest.get(&shortfall.limit) > Some(&priority),
            within: shortfall.of_share.then_some(&shape.namespace),
        };
        // A client that reuses claims gets slots for one acquisition at a time, which spreads slots
        // evenly.
        let count = match shape.client {
            Some(_) => 1,
            None => queues.length(head.shape).min(RECALLS_PER_PASS_MAX),
        };
        let count = Units::try_from(count).unwrap_or(1);
        let units = |key: &LimitKey| shape.demand.get(key).map_or(0, |amount| amount.units());
        // If any limit would stay full, slots recalled from the others would sit idle.
        let is_recallable = |shortfall: &Shortfall| {
            let (key, requester) = (&shortfall.limit, requester_for(shortfall));
            let recallable = self.context.pooled.recallable_units(key, requester);
            self.soon_free(key, requester).saturating_add(recallable) >= units(key)
        };
        if !head.shortfalls.iter().all(is_recallable) {
            return;
        }
        for shortfall in &head.shortfalls {
            let key = &shortfall.limit;
            let all = needed.entry((
                key.clone(),
                shortfall.of_share.then(|| shape.namespace.clone()),
            ));
            let all = all.or_default();
            *all = all.saturating_add(units(key).saturating_mul(count));
            self.recall_units(key, *all, requester_for(shortfall));
        }
    }

    /// Returns the units that are free for the requester or are about to be released.
    fn soon_free(&self, key: &LimitKey, requester: RecallRequester<'_>) -> Units {
        let now = self.context.now.tick;
        let free = self.context.limits.get(key).map_or(0, |limit| {
            let free = limit.free(now);
            requester.within.map_or(free, |it| limit.share_left(it))
        });
        free.saturating_add(self.context.pooled.pending_units(key, requester, now))
    }

    /// Returns whether `needed` units are free, about to be released, or refilled soon.
    ///
    /// On a limit with decay, slots that a client releases must be refilled anyway.
    fn is_soon_free(&self, key: &LimitKey, needed: Units, requester: RecallRequester<'_>) -> bool {
        let now = self.context.now.tick;
        let limit = self.context.limits.get(key);
        let refilling = limit.filter(|_| requester.within.is_none());
        let at = refilling.and_then(|limit| limit.free_at(needed));
        self.soon_free(key, requester) >= needed
            || at.is_some_and(|at| at <= now.after(RATE_PATIENCE))
    }

    /// Recalls claims until `needed` units of a limit are free or about to be released.
    fn recall_units(&mut self, key: &LimitKey, needed: Units, requester: RecallRequester<'_>) {
        let now = self.context.now.tick;
        while !self.is_soon_free(key, needed, requester) {
            match self.context.pooled.choose(key, requester, now) {
                RecallChoice::None => return,
                RecallChoice::NotBefore(at) => {
                    self.work_queue.wake(at, Timer::Level(key.clone()));
                    return;
                }
                RecallChoice::Claim(uid) => {
                    let held = self.requests.get(&uid).map(|it| it.held().clone());
                    let mut held = held.unwrap_or_default();
                    // The claim has a lease on this limit, so `held` should already contain the
                    // key. Inserting it guarantees that the loop terminates.
                    held.insert(key.clone());
                    for key in &held {
                        self.context.pooled.recall(key, &uid, requester, now);
                    }
                    self.work_queue.request(&uid);
                    let deadline = now.after(RECALL_TIMEOUT);
                    self.work_queue.wake(deadline, Timer::Level(key.clone()));
                }
            }
        }
    }
}

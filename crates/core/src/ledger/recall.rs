//! Recalls slots that clients have pooled for their next acquisition when other requests are
//! waiting for them.
//!
//! A claim with [`Reuse`](crate::data::Reuse) serves successive acquisitions. When a queue pass
//! finds a request blocked by insufficient capacity, the controller patches such a claim to ask its
//! client to release slots after the current use. Recall is cooperative: the slots become free only
//! once the client releases them.
//!
//! Progress depends on two rules: a request that has been blocked for a quantum recalls all pooled
//! claims of its limit, and any change to a limit recalls them too (`request/reuse.rs`). Earlier
//! recalls, for a bounded number of requests per pass, only shorten the wait. Tested in
//! `ledger/tests/reuse.rs`.
//!
//! The controller cannot observe idleness, so a new request may recall pooled claims of any
//! priority early, lowest first. A client's own pools are exempt, because the SDK releases them
//! itself. A waiting take recalls allotments only until it fits and refills in time, because every
//! further recall would waste refill. A saturated rate always has waiting requests, so its
//! allotments are only marked, and the client releases those that it underuses.

use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use super::timers::Timer;
use crate::data::bounds::{
    ALLOTMENT_RECALL_DELAY, RECALL_TIMEOUT, RECALLS_PER_PASS_MAX, REUSE_QUANTUM,
};
use crate::data::{Amount, ClaimPhase, LimitKey, Name, ReusePurpose, SlotCount, Tick, Uid, sum};
use crate::limit::Limit;
use crate::queue::{Blocked, FairShare, PooledClaim, RecallChoice, RecallRequester, Shortfall};

/// What blocked requests need, per limit or per namespace share of a limit.
type ShortfallTotals = BTreeMap<(LimitKey, Option<Name>), Need>;

/// The slots that the blocked requests up to one queue position need.
#[derive(Clone, Copy, Default)]
struct Need {
    total: SlotCount,
    /// The part that will be held.
    held: SlotCount,
    /// The largest take from a rate, or 0.
    largest_take: SlotCount,
    /// The largest amount of any kind.
    largest: SlotCount,
}

impl Need {
    /// Adds `count` requests for this amount.
    fn add(&mut self, amount: Amount, count: SlotCount) {
        let add = |to: SlotCount, slots: SlotCount| to.saturating_add(slots.saturating_mul(count));
        self.total = add(self.total, amount.slots());
        self.held = add(self.held, amount.held());
        self.largest = self.largest.max(amount.slots());
        if amount.is_rate() {
            self.largest_take = self.largest_take.max(amount.slots());
        }
    }
}

impl Ledger {
    /// Updates the index of pooled claims after a claim was reconciled, and sends any recall that
    /// was chosen for it.
    pub(super) fn update_pooled(&mut self, uid: &Uid) {
        let now = self.context.now.tick;
        let Some(request) = self.requests.get(uid) else {
            return;
        };

        let view = request.view();
        let Some(claim) = &view.claim else {
            return;
        };
        let Some(reuse) = view.reuse() else {
            return;
        };

        // An order that was withdrawn during its grant has a lease until the abort is durable. A
        // try-once request must not fail on that lease.
        if claim.phase == ClaimPhase::Pending && !claim.release {
            return;
        }

        let granted = view
            .granted
            .iter()
            .flat_map(|granted| granted.leases.iter());
        let mut allowed = reuse.allowed;
        for key in request.held() {
            let Some(lease) = self
                .context
                .limits
                .get(key)
                .and_then(|limit| limit.lease(uid))
            else {
                continue;
            };

            let granted_lease = granted
                .clone()
                .find(|granted_lease| granted_lease.limit == *key);
            let slots = granted_lease
                .map_or(lease.amount, |granted_lease| granted_lease.amount)
                .slots();
            let each = slots.checked_div(SlotCount::from(reuse.copies));
            let claim = PooledClaim {
                client: reuse.program.clone(),
                namespace: view.namespace.clone(),
                priority: view.priority,
                is_allotment: reuse.purpose == ReusePurpose::Rate,
                slots_per_copy: each.unwrap_or(slots),
                copies: reuse.copies,
                allowed: reuse.allowed,
                acknowledged: reuse.allowed,
                acknowledged_at: now,
                since: now,
                recalled_at: now,
                is_releasing: claim.phase != ClaimPhase::Granted || claim.release,
            };
            let became_recallable = self.context.pooled.record(key, uid, claim);
            if became_recallable {
                // Other requests may have been waiting since before this claim became recallable.
                self.work_queue.enqueue_pass(key);
            }
            allowed = allowed.min(self.context.pooled.allowed(key, uid).unwrap_or(allowed));
        }

        self.with_request(uid, |request, context, actions| {
            request.recall(allowed, context, actions);
        });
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
                let excess = Need {
                    total: excess,
                    held: excess,
                    ..Need::default()
                };
                needed.insert((key.clone(), None), excess);
                let limit_itself = RecallRequester {
                    client: None,
                    priority: i32::MIN,
                    is_outranked: false,
                    within: None,
                    fair_share: None,
                };
                self.recall_slots(key, excess, limit_itself);
            }
        }

        self.recall_overdue(blocked);

        let mut highest = BTreeMap::new();
        for head in blocked.iter().take(RECALLS_PER_PASS_MAX) {
            self.recall_for(head, &mut needed, &mut highest);
        }
    }

    /// Recalls the pooled claims of every limit on which a request has been blocked for a quantum,
    /// regardless of their client, count and priority.
    ///
    /// Allotments are marked without that delay. Short waits add up for a busy client, and a mark
    /// does not affect an allotment that is used.
    fn recall_overdue(&mut self, blocked: &[Blocked]) {
        let mut earliest: BTreeMap<(&LimitKey, Option<Name>), Tick> = BTreeMap::new();
        for head in blocked {
            let Some(request) = self.requests.get(&head.uid) else {
                continue;
            };
            for shortfall in &head.shortfalls {
                let due = match self
                    .context
                    .limits
                    .get(&shortfall.limit)
                    .and_then(Limit::decay)
                {
                    Some(_) => request.first_seen(),
                    None => request.first_seen().after(REUSE_QUANTUM),
                };
                let within = shortfall.of_share.then(|| request.view().namespace.clone());
                let at = earliest.entry((&shortfall.limit, within)).or_insert(due);
                *at = due.min(*at);
            }
        }

        let now = self.context.now.tick;
        for ((key, within), due) in earliest {
            let next = if due <= now {
                self.recall_all(key, within.as_ref())
            } else {
                Some(due)
            };
            if let Some(at) = next {
                self.work_queue.set_timer(at, Timer::Level(key.clone()));
            }
        }
    }

    /// Recalls the pooled claims of a limit that are old enough. Returns when to repeat that.
    fn recall_all(&mut self, key: &LimitKey, within: Option<&Name>) -> Option<Tick> {
        let now = self.context.now.tick;
        let (claims, mut next) = self.context.pooled.overdue(key, within, now);
        for (uid, allowed) in claims {
            let held = self
                .requests
                .get(&uid)
                .into_iter()
                .flat_map(|request| request.held());
            for key in held {
                self.context.pooled.allow(key, &uid, allowed, now);
            }

            self.work_queue.enqueue_request(&uid);
            // The patch may fail.
            let retry = now.after(RECALL_TIMEOUT);
            next = Some(next.map_or(retry, |next| next.min(retry)));
        }
        next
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
        let Some(shape) = queues.shape(head.shape).cloned() else {
            return;
        };
        let Some(request) = self.requests.get(&head.uid) else {
            return;
        };

        let priority = request.view().priority;
        let mut requesters = Vec::new();
        for Shortfall {
            limit, of_share, ..
        } in &head.shortfalls
        {
            let even_share = self.context.even_share(limit);
            let namespace = &shape.namespace;
            let requester = RecallRequester {
                client: shape.client.as_ref(),
                priority,
                is_outranked: *highest.entry(limit.clone()).or_insert(priority) > priority,
                within: of_share.then_some(namespace),
                fair_share: even_share.map(|even| FairShare { namespace, even }),
            };
            requesters.push((limit, requester));
        }

        // If any limit would stay full, slots recalled from the others would sit idle.
        let fits_after_recall = requesters.iter().all(|(key, requester)| {
            let requested = shape.demand.get(*key).map_or(0, |amount| amount.slots());
            self.free_after_recall(key, *requester) >= requested
        });
        // A client cannot recall its own claims. If fair sharing puts its order first, the requests
        // behind it can only proceed by recalling for it too.
        let has_fair_rate = requesters
            .iter()
            .any(|(_, requester)| requester.fair_share.is_some());
        let blocks_those_behind = shape.client.is_some() && (head.is_pinned || has_fair_rate);
        if !fits_after_recall && !blocks_those_behind {
            return;
        }

        // A client that reuses claims gets slots for one acquisition at a time, which spreads slots
        // evenly.
        let count = match shape.client {
            Some(_) => 1,
            None => queues.length(head.shape).min(RECALLS_PER_PASS_MAX),
        };
        let count = SlotCount::try_from(count).unwrap_or(1);

        for (key, requester) in requesters {
            let need = needed
                .entry((key.clone(), requester.within.cloned()))
                .or_default();
            if let Some(amount) = shape.demand.get(key) {
                need.add(*amount, count);
            }
            if fits_after_recall {
                self.recall_slots(key, *need, requester);
                self.recall_yielding(key, requester);
            }
        }
    }

    /// Returns the slots that the requester could get by recalling every claim that it may.
    fn free_after_recall(&self, key: &LimitKey, requester: RecallRequester<'_>) -> SlotCount {
        let recallable = self.context.pooled.recallable_slots(key, requester);
        // Allotments may leave the limit no rate at which its level could drain.
        let unrefilled = match self.context.limits.get(key) {
            Some(limit) if requester.within.is_none() => limit.unrefilled(self.context.now.tick),
            _ => 0,
        };
        sum([self.soon_free(key, requester), recallable, unrefilled].into_iter())
    }

    /// Returns the slots that are free for the requester or are about to be released.
    fn soon_free(&self, key: &LimitKey, requester: RecallRequester<'_>) -> SlotCount {
        let now = self.context.now.tick;
        let free = match (self.context.limits.get(key), requester.within) {
            (Some(limit), Some(namespace)) => limit.share_left(namespace),
            (Some(limit), None) => limit.free(now),
            (None, _) => 0,
        };
        free.saturating_add(self.context.pooled.pending_slots(key, requester, now))
    }

    /// Returns whether the needed slots are free, about to be released, or refilled soon.
    ///
    /// On a limit with decay, slots that a client releases must be refilled anyway. Takes can use
    /// the same slots in turn, whereas each further recall wastes refill until the slots are
    /// allotted again.
    fn is_soon_free(&self, key: &LimitKey, need: Need, requester: RecallRequester<'_>) -> bool {
        if self.soon_free(key, requester) >= need.total {
            return true;
        }
        // A refill does not enlarge a namespace's share.
        let (Some(limit), None) = (self.context.limits.get(key), requester.within) else {
            return false;
        };

        let now = self.context.now.tick;
        let delay = ALLOTMENT_RECALL_DELAY;
        let refills_all = limit
            .free_at(need.total)
            .is_some_and(|at| at <= now.after(delay));
        let releasing = self.context.pooled.pending_slots(key, requester, now);
        let concurrent = need.held.saturating_add(need.largest_take);
        refills_all || limit.refills_in_turn(concurrent, need.total, releasing, delay, now)
    }

    /// Recalls claims until the needed slots of a limit are free or about to be released.
    fn recall_slots(&mut self, key: &LimitKey, need: Need, requester: RecallRequester<'_>) {
        let now = self.context.now.tick;
        while !self.is_soon_free(key, need, requester) {
            let pooled = &self.context.pooled;
            let releasing = pooled.pending_slots(key, requester, now);
            let shared = self
                .context
                .limits
                .get(key)
                .map_or(0, |limit| limit.shared_after(releasing));
            let fits_after_refill = requester.fair_share.is_some() && shared >= need.largest;
            let choice = pooled.choose(key, requester, fits_after_refill, now);
            let was_recalled = self.apply_choice(key, choice, requester.client.is_some());
            if !was_recalled {
                return;
            }
        }
    }

    /// Recalls an allotment that the grant order would not give its client now.
    fn recall_yielding(&mut self, key: &LimitKey, requester: RecallRequester<'_>) {
        let now = self.context.now.tick;
        let choice = self.context.pooled.choose_yielding(key, requester, now);
        self.apply_choice(key, choice, true);
    }

    /// Recalls one copy of the chosen claim and returns `true`, or schedules the next attempt.
    fn apply_choice(&mut self, key: &LimitKey, choice: RecallChoice, is_paced: bool) -> bool {
        let now = self.context.now.tick;
        let uid = match choice {
            RecallChoice::None => return false,
            RecallChoice::NotBefore(at) => {
                self.work_queue.set_timer(at, Timer::Level(key.clone()));
                return false;
            }
            RecallChoice::Claim(uid) => uid,
        };
        let mut held = self
            .requests
            .get(&uid)
            .map(|claim| claim.held().clone())
            .unwrap_or_default();

        // The claim has a lease on this limit, so `held` should already contain the key. Inserting
        // it guarantees that the caller's loop terminates.
        held.insert(key.clone());
        for key in &held {
            self.context.pooled.recall(key, &uid, is_paced, now);
        }

        self.work_queue.enqueue_request(&uid);
        let deadline = now.after(RECALL_TIMEOUT);
        self.work_queue
            .set_timer(deadline, Timer::Level(key.clone()));
        true
    }
}

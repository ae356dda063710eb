//! The recall policy: which pooled claims their clients must release for other requests, and when.
//!
//! A claim with [`Reuse`](crate::data::Reuse) serves successive acquisitions. A recall asks its client
//! to release copies after their current use, and the slots are free only once it has. Every pass
//! ends with these kinds of recall, in this order:
//!
//! | kind | trigger | recalls |
//! |---|---|---|
//! | excess | a limit counts more than its slots | copies, until the excess is being released |
//! | overdue | a request has been blocked for a quantum | every claim that is as old; allotments are only marked |
//! | early | a request is among the first blocked ones | copies of other clients, until the request is about to fit |
//! | yielding | the same, on a rate limit | one allotment of a lower priority, or beyond a fair share |
//!
//! Progress depends only on overdue recalls, and on a grant becoming outdated with any change of its
//! limits (`request/reuse.rs`). The other kinds shorten the wait. Tested in `ledger/tests/reuse.rs`,
//! `ledger/tests/priority.rs` and `limit/rate/tests/allotments.rs`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::Ledger;
use super::timers::Timer;
use crate::data::bounds::{
    ALLOTMENT_RECALL_DELAY, RECALL_INTERVAL_MIN, RECALL_TIMEOUT, RECALL_TURN, RECALLS_PER_PASS_MAX,
    REUSE_QUANTUM, REUSE_QUANTUM_PER_COPY,
};
use crate::data::{Amount, LimitKey, Name, SlotCount, Span, Tick, Uid, sum};
use crate::limit::Limit;
use crate::queue::{Blocked, PooledClaim};

/// The allowed copies that mark an allotment as contended. It retains its only copy, and its client
/// releases it unless it uses it.
const CONTENDED: u32 = 1;

/// A blocked request, as it competes for one limit.
#[derive(Clone, Copy)]
struct Requester<'a> {
    key: &'a LimitKey,
    /// The request's client, if it also reuses claims.
    client: Option<&'a Name>,
    priority: i32,
    /// Whether a request of higher priority is blocked on the same limit.
    is_outranked: bool,
    /// The request's namespace, if that holds its whole share, so that only its own slots would help.
    within: Option<&'a Name>,
    /// The request's namespace and its even share, on a rate limit with fair sharing.
    fair_share: Option<(&'a Name, SlotCount)>,
}

/// What the blocked requests up to one queue position need, per limit or per namespace's share.
type Needs = BTreeMap<(LimitKey, Option<Name>), Need>;

/// The slots that several requests need.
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

/// The four kinds of recall.
impl Ledger {
    /// Recalls slots after a pass over the queues of `limits`. `blocked` lists the requests blocked
    /// by insufficient capacity, in grant order.
    pub(super) fn recall(&mut self, limits: &BTreeSet<LimitKey>, blocked: &[Blocked]) {
        if self.context.pooled.is_empty() {
            return;
        }
        let mut needs = Needs::new();
        for key in limits {
            self.recall_excess(key, &mut needs);
        }
        self.recall_overdue(blocked);

        let mut highest = BTreeMap::new();
        for head in blocked.iter().take(RECALLS_PER_PASS_MAX) {
            self.recall_early(head, &mut needs, &mut highest);
        }
    }

    fn recall_excess(&mut self, key: &LimitKey, needs: &mut Needs) {
        let excess = self.context.limits.get(key).map_or(0, Limit::excess);
        if excess == 0 {
            return;
        }
        let limit_itself = Requester {
            key,
            client: None,
            priority: i32::MIN,
            is_outranked: false,
            within: None,
            fair_share: None,
        };
        let need = needs.entry((key.clone(), None)).or_default();
        need.add(Amount::Slots(1), excess);
        self.recall_until_met(*need, limit_itself);
    }

    /// Recalls regardless of client, count and priority. Allotments are marked without the delay:
    /// short waits add up for a busy client, and a mark does not affect an allotment that is used.
    fn recall_overdue(&mut self, blocked: &[Blocked]) {
        let mut earliest: BTreeMap<(&LimitKey, Option<Name>), Tick> = BTreeMap::new();
        for head in blocked {
            let Some(request) = self.requests.get(&head.uid) else {
                continue;
            };
            for shortfall in &head.shortfalls {
                let limit = self.context.limits.get(&shortfall.limit);
                let due = match limit.and_then(Limit::decay) {
                    Some(_) => request.first_seen(),
                    None => request.first_seen().after(REUSE_QUANTUM),
                };
                let within = shortfall.of_share.then(|| request.view().namespace.clone());
                let at = earliest.entry((&shortfall.limit, within)).or_insert(due);
                *at = due.min(*at);
            }
        }

        for ((key, within), due) in earliest {
            let next = if due <= self.context.now.tick {
                self.recall_old_claims(key, within.as_ref())
            } else {
                Some(due)
            };
            if let Some(at) = next {
                self.work_queue.set_timer(at, Timer::Level(key.clone()));
            }
        }
    }

    /// Recalls the claims of a limit that have had their quantum. Returns when to repeat that.
    fn recall_old_claims(&mut self, key: &LimitKey, within: Option<&Name>) -> Option<Tick> {
        let now = self.context.now.tick;
        let pooled = &self.context.pooled;
        let copies = sum(pooled
            .claims(key, None)
            .filter(|(_, claim)| !claim.is_allotment)
            .map(|(_, claim)| claim.copies.into()));
        let quantum = Span(REUSE_QUANTUM_PER_COPY.0.saturating_mul(copies)).max(REUSE_QUANTUM);

        let recalls = pooled.claims(key, within).filter_map(|(uid, claim)| {
            let allowed = if claim.is_allotment { CONTENDED } else { 0 };
            let recall = (uid.clone(), allowed, claim.since.after(quantum));
            claim.may_retain_more_than(allowed).then_some(recall)
        });
        let mut checks = BTreeSet::new();
        for (uid, allowed, due) in Vec::from_iter(recalls) {
            if due <= now {
                self.start_recall(key, &uid, allowed);
                // The patch may fail.
                checks.insert(now.after(RECALL_TIMEOUT));
            } else {
                checks.insert(due);
            }
        }
        checks.pop_first()
    }

    /// Recalls enough slots for a blocked request and the requests behind it in its queue.
    ///
    /// `needs` is the shortfall of the blocked requests ahead of it. `highest` is the priority of
    /// the first request blocked on each limit.
    fn recall_early(
        &mut self,
        head: &Blocked,
        needs: &mut Needs,
        highest: &mut BTreeMap<LimitKey, i32>,
    ) {
        let shape = self.context.queues.shape(head.shape).cloned();
        let Some((shape, request)) = shape.zip(self.requests.get(&head.uid)) else {
            return;
        };

        let priority = request.view().priority;
        let namespace = &shape.namespace;
        let requesters = head.shortfalls.iter().filter_map(|shortfall| {
            let key = &shortfall.limit;
            let requester = Requester {
                key,
                client: shape.client.as_ref(),
                priority,
                is_outranked: *highest.entry(key.clone()).or_insert(priority) > priority,
                within: shortfall.of_share.then_some(namespace),
                fair_share: Some(namespace).zip(self.context.even_share(key)),
            };
            Some((requester, *shape.demand.get(key)?))
        });
        let requesters = Vec::from_iter(requesters);

        // If any limit would stay full, slots recalled from the others would sit idle.
        let fits_after_recall = requesters
            .iter()
            .all(|(requester, amount)| self.free_after_recall(*requester) >= amount.slots());
        // A client cannot recall its own claims. If fair sharing puts its order first, the requests
        // behind it can only proceed by recalling for it too.
        let has_fair_rate = requesters
            .iter()
            .any(|(requester, _)| requester.fair_share.is_some());
        let blocks_those_behind = shape.client.is_some() && (head.is_pinned || has_fair_rate);
        if !fits_after_recall && !blocks_those_behind {
            return;
        }

        // A client that reuses claims gets slots for one acquisition at a time, which spreads slots
        // evenly.
        let count = match shape.client {
            Some(_) => 1,
            None => self.context.queues.length(head.shape),
        };
        let count = SlotCount::try_from(count.min(RECALLS_PER_PASS_MAX)).unwrap_or(1);
        for (requester, amount) in requesters {
            let scope = (requester.key.clone(), requester.within.cloned());
            let need = needs.entry(scope).or_default();
            need.add(amount, count);
            if fits_after_recall {
                self.recall_until_met(*need, requester);
                self.recall_yielding(requester);
            }
        }
    }

    /// Recalls an allotment that the grant order would not give its client now, however soon the
    /// requester fits, because a busy allotment never ends. These recalls are paced, so an occasional
    /// request costs a busy client one allotment.
    fn recall_yielding(&mut self, requester: Requester<'_>) {
        let (pooled, key) = (&self.context.pooled, requester.key);
        let exceeds_fair_share = |claim: &PooledClaim| {
            requester.fair_share.is_some_and(|(namespace, even)| {
                let theirs = pooled.allotted(key, &claim.namespace);
                let without_claim = theirs.saturating_sub(claim.allotted());
                theirs > even && without_claim > pooled.allotted(key, namespace)
            })
        };
        let yields = |claim: &PooledClaim| {
            claim.priority < requester.priority
                || (claim.priority == requester.priority && exceeds_fair_share(claim))
        };

        let chosen = self
            .recallable(requester)
            .filter(|(_, claim)| claim.allotted() > 0 && yields(claim))
            .max_by_key(|(_, claim)| {
                let allotted = pooled.allotted(key, &claim.namespace);
                let copies = pooled.copies(key, &claim.client);
                (Reverse(claim.priority), allotted, copies)
            });
        if let Some((uid, _)) = chosen {
            self.recall_copy(key, &uid.clone(), Tick(0), true);
        }
    }
}

/// Which copies to recall for a need, and how many.
impl Ledger {
    /// Recalls copies until the needed slots are free or about to be released.
    fn recall_until_met(&mut self, need: Need, requester: Requester<'_>) {
        let is_paced = requester.client.is_some();
        while !self.is_soon_met(need, requester)
            && let Some((uid, not_before)) = self.choose(need, requester)
        {
            let was_recalled = self.recall_copy(requester.key, &uid, not_before, is_paced);
            if !was_recalled {
                return;
            }
        }
    }

    /// Chooses the claim from which to recall the next copy, and the earliest time for that.
    fn choose(&self, need: Need, requester: Requester<'_>) -> Option<(Uid, Tick)> {
        let (pooled, key) = (&self.context.pooled, requester.key);
        let is_fair_share = |claim: &PooledClaim| {
            requester.fair_share.is_some_and(|(namespace, even)| {
                claim.priority == requester.priority
                    && claim.namespace != *namespace
                    && pooled.allotted(key, &claim.namespace) <= even
            })
        };
        // Another namespace's fair share is spared if recalling it would only shorten the wait.
        let limit = self.context.limits.get(key)?;
        let fits_after_refill = limit.shared_after(self.releasing(requester)) >= need.largest;
        let is_spared = |claim: &PooledClaim| fits_after_refill && is_fair_share(claim);

        let (uid, claim) = self
            .recallable(requester)
            .filter(|(_, claim)| claim.usable() > 0 && !is_spared(claim))
            .min_by_key(|(_, claim)| {
                // Lower priorities first and fair shares last, then the richest client's oldest claim.
                let priority = claim.priority.min(requester.priority);
                let copies = pooled.copies(key, &claim.client);
                (priority, is_fair_share(claim), Reverse(copies), claim.since)
            })?;

        // Recalls spread slots evenly. A client's last copy moves only to a client that has none, and
        // only after its turn.
        let own = requester.client.map_or(0, |own| pooled.copies(key, own));
        let not_before = match pooled.copies(key, &claim.client).saturating_sub(own) {
            _ if claim.priority < requester.priority => Tick(0),
            2.. => Tick(0),
            1 if own == 0 => claim.since.after(RECALL_TURN),
            _ => return None,
        };
        Some((uid.clone(), not_before))
    }

    /// Iterates over the claims that a requester may recall.
    ///
    /// The controller cannot observe idleness, so they include higher priorities, unless one of those
    /// is waiting too. A client's own claims are exempt, because the SDK releases them itself.
    fn recallable<'a>(
        &'a self,
        requester: Requester<'a>,
    ) -> impl Iterator<Item = (&'a Uid, &'a PooledClaim)> {
        let claims = self.context.pooled.claims(requester.key, requester.within);
        claims.filter(move |(_, claim)| {
            requester.client != Some(&claim.client)
                && (!requester.is_outranked || claim.priority <= requester.priority)
        })
    }

    /// Returns the slots that clients are expected to release, and that the requester could use.
    fn releasing(&self, requester: Requester<'_>) -> SlotCount {
        let claims = self.context.pooled.claims(requester.key, requester.within);
        sum(claims.map(|(_, claim)| claim.expected_slots(self.context.now.tick)))
    }

    /// Returns the slots that are free for the requester or are about to be released.
    fn soon_free(&self, requester: Requester<'_>) -> SlotCount {
        let free = match (self.context.limits.get(requester.key), requester.within) {
            (Some(limit), Some(namespace)) => limit.share_left(namespace),
            (Some(limit), None) => limit.free(self.context.now.tick),
            (None, _) => 0,
        };
        free.saturating_add(self.releasing(requester))
    }

    /// Returns the slots that the requester could get by recalling every claim that it may.
    fn free_after_recall(&self, requester: Requester<'_>) -> SlotCount {
        let claims = self.recallable(requester);
        let recallable = sum(claims.map(|(_, claim)| claim.slots(claim.copies)));
        // Allotments may leave the limit no rate at which its level could drain.
        let unrefilled = match self.context.limits.get(requester.key) {
            Some(limit) if requester.within.is_none() => limit.unrefilled(self.context.now.tick),
            _ => 0,
        };
        sum([self.soon_free(requester), recallable, unrefilled].into_iter())
    }

    /// Returns whether the needed slots are free, about to be released, or refilled soon.
    ///
    /// On a limit with decay, slots that a client releases must be refilled anyway. Takes can use
    /// the same slots in turn, whereas each further recall wastes refill until the slots are
    /// allotted again.
    fn is_soon_met(&self, need: Need, requester: Requester<'_>) -> bool {
        if self.soon_free(requester) >= need.total {
            return true;
        }
        // A refill does not enlarge a namespace's share.
        let (Some(limit), None) = (self.context.limits.get(requester.key), requester.within) else {
            return false;
        };

        let now = self.context.now.tick;
        let delay = ALLOTMENT_RECALL_DELAY;
        let refills_all = limit
            .free_at(need.total)
            .is_some_and(|at| at <= now.after(delay));
        let releasing = self.releasing(requester);
        let concurrent = need.held.saturating_add(need.largest_take);
        refills_all || limit.refills_in_turn(concurrent, need.total, releasing, delay, now)
    }
}

/// Recording and sending recalls.
impl Ledger {
    /// Recalls one copy of a claim and returns `true`, or schedules a pass for when that is allowed.
    /// Paced recalls from one limit are [`RECALL_INTERVAL_MIN`] apart.
    fn recall_copy(&mut self, key: &LimitKey, uid: &Uid, mut at: Tick, is_paced: bool) -> bool {
        let now = self.context.now.tick;
        let pooled = &self.context.pooled;
        if is_paced {
            at = at.max(pooled.next_transfer_at(key));
        }
        if at > now {
            self.work_queue.set_timer(at, Timer::Level(key.clone()));
            return false;
        }

        let usable = pooled.get(key, uid).map_or(0, PooledClaim::usable);
        let limits = self.start_recall(key, uid, usable.saturating_sub(1));
        if is_paced {
            let next = now.after(RECALL_INTERVAL_MIN);
            for key in &limits {
                self.context.pooled.delay_transfers(key, next);
            }
        }
        let deadline = now.after(RECALL_TIMEOUT);
        self.work_queue
            .set_timer(deadline, Timer::Level(key.clone()));
        true
    }

    /// Recalls a claim of the limit `key` down to `allowed` copies. Returns all of its limits.
    fn start_recall(&mut self, key: &LimitKey, uid: &Uid, allowed: u32) -> BTreeSet<LimitKey> {
        let now = self.context.now.tick;
        // The claim's leases should include `key`. Adding it guarantees that `recall_until_met` ends.
        let mut limits = BTreeSet::from([key.clone()]);
        if let Some(claim) = self.requests.get(uid) {
            limits.extend(claim.held().iter().cloned());
        }
        for key in &limits {
            self.context.pooled.recall(key, uid, allowed, now);
        }
        self.work_queue.enqueue_request(uid);
        limits
    }

    /// Updates the index of pooled claims after a request was reconciled, and sends its recall.
    pub(super) fn update_pooled(&mut self, uid: &Uid) {
        let Some(request) = self.requests.get(uid) else {
            return;
        };

        let now = self.context.now.tick;
        for key in request.held() {
            if let Some(claim) = request.as_pooled(key, &self.context) {
                // Other requests may have been waiting since before this claim became recallable.
                if self.context.pooled.get(key, uid).is_none() {
                    self.work_queue.enqueue_pass(key);
                }
                self.context.pooled.record(key, uid, claim, now);
            }
        }

        let indexed = request.held().iter();
        let indexed = indexed.filter_map(|key| self.context.pooled.get(key, uid));
        if let Some(allowed) = indexed.map(|claim| claim.allowed).min() {
            self.with_request(uid, |request, context, actions| {
                request.recall(allowed, context, actions);
            });
        }
    }
}

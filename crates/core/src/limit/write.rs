//! Builds the next status of a limit, with group commit and optimistic concurrency.
//!
//! A limit has at most one write in flight, and changes made in the meantime are batched into the
//! next. Each write is computed from the last acknowledged status and is conditional on its
//! version, so the server rejects it if the object has changed. Grants are revalidated against the
//! status they are added to: one that no longer fits is dropped and planned again.
//!
//! An ordinary write removes the leases of terminated holders, and adds those of the requests that
//! take their slots. Each new lease gets a fencing token, which is higher than all earlier ones. The
//! second `impl` block has the rare contents: holders that were found running without a lease, and
//! the flags of a recount. Tested by the golden scenarios and in `write_outcome.rs`.
//!
//! `last_token` never decreases, and the API server does not let a limit that is over its capacity
//! raise it. Otherwise:
//!
//! - A grant raises it to the newest token. That token is also above every lease and `tokens_from`,
//!   because `last_token` can be behind, as after a restore.
//! - An adoption raises it to the running holder's token, if the limit is within its capacity.
//! - A recount raises it to the server's clock: in its first write if there are no leases, and in its
//!   last write, which also covers the tokens of all entries.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;

use super::accounting::PendingRelease;
use super::names::{FreeNames, move_conflicts_to_adopted};
use super::tokens::TokenAllocator;
use super::write_urgency::WriteUrgency;
use super::{Limit, NewLease, NextWrite, WriteContext, WritePurpose};
use crate::data::bounds::LEASES_MAX;
use crate::data::{
    Batch, Lease, LimitState, Micros, NAMES_SCHEMA, ReusePurpose, SlotCount, StatusWrite, Tick,
    Token, Uid, Version, sum,
};
use crate::messages::{ConditionInputs, describe};

/// The length of `-` followed by a 20-digit counter.
const BATCH_DIGITS: usize = 21;

/// A status write in flight.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct InFlightWrite {
    /// The write, which is resent unchanged if no response arrives.
    pub(super) write: StatusWrite,
    /// The version it was computed from.
    pub(super) base: Version,
    pub(super) adds: BTreeMap<Uid, Box<NewLease>>,
    pub(super) removes: BTreeMap<Uid, PendingRelease>,
    pub(super) purpose: WritePurpose,
    pub(super) resends: u32,
    /// Whether the response was lost and a live read must determine the outcome.
    pub(super) in_doubt: bool,
}

/// The queued changes to include in a write, and those to drop.
#[derive(Default)]
struct WriteDraft {
    adds: BTreeSet<Uid>,
    removes: BTreeSet<Uid>,
    /// Requests whose queued leases cannot be written.
    dropped: Vec<Uid>,
}

/// What the grants of one write draw from.
struct GrantBudget<'a> {
    /// The slots that are held or awaiting refill, including this write's grants so far.
    used: SlotCount,
    tokens: TokenAllocator,
    /// `None` unless the limit has slot names.
    names: Option<FreeNames<'a>>,
}

impl Limit {
    /// Returns the time until which writes are delayed, if it is in the future.
    pub(crate) fn no_write_before(&self, now: Tick) -> Option<Tick> {
        self.write.delayed_until(now)
    }

    /// Delays writes until at least `until`.
    pub(crate) fn delay_writes(&mut self, until: Tick) {
        self.write.delay(until);
    }

    /// Sets the time from which the limit may make a cosmetic write.
    pub(crate) fn set_paced_write(&mut self, at: Tick) {
        self.write.schedule_paced(at);
    }

    /// Records that the limit must be reconciled again once its write in flight, if any, completes.
    pub(crate) fn defer_reconcile_if_writing(&mut self) {
        self.write.defer_reconcile_if_in_flight();
    }

    /// Returns `true` if the limit exists, and has neither a write nor a live read in flight.
    pub(crate) fn can_start_write(&self) -> bool {
        !self.read.is_in_flight() && self.write.in_flight().is_none() && self.exists()
    }

    /// Computes the next status, and starts writing it if that is due.
    pub(crate) fn next_write(&mut self, context: &WriteContext<'_>) -> NextWrite {
        let mut result = NextWrite::default();
        let Some(mut next) = self.status().cloned() else {
            return result;
        };
        // After a backup is restored, previously issued tokens may be missing from the status. None
        // is above the clock at this process's first write, or at a recount.
        if self.tokens_from == Token::default() || context.purpose != WritePurpose::Plain {
            self.tokens_from = Token(context.latest.0);
        }

        // Releases free the capacity, and running holders take it before new grants do.
        let mut draft = WriteDraft::default();
        self.add_releases(context, &mut next, &mut draft);
        self.add_adoptions(context, &mut next, &mut draft);
        self.add_grants(context, &mut next, &mut draft);

        self.add_recount_state(context, &mut next);
        if let Some(workers) = &context.workers {
            next.workers.clone_from(workers);
        }
        self.acknowledge_pauses(context.now.server, &mut next);
        if self.is_named() {
            // An older controller would grant slots without names. This format stops it.
            next.schema = NAMES_SCHEMA;
        }
        self.add_settling(context, &mut next, &mut result);
        self.describe(context, &mut next);

        for uid in &draft.dropped {
            self.cancel(uid);
        }
        result.dropped = std::mem::take(&mut draft.dropped);

        let urgency = match context.purpose {
            WritePurpose::Plain => self.urgency(&next, context, &mut result),
            WritePurpose::Floor | WritePurpose::CountRunning => WriteUrgency::Now,
        };
        match urgency {
            WriteUrgency::Now => result.write = self.start_write(next, draft, context),
            // Only informational fields have changed, so the write waits for its turn among all
            // limits.
            WriteUrgency::Paced => match self.write.paced_at() {
                Some(at) => result.wakes.push(at),
                None => result.needs_pacing = true,
            },
            WriteUrgency::Nothing => self.write.cancel_paced(),
        }
        result
    }

    /// Lists the workers that the spec pauses, each with the time of its first listing.
    ///
    /// `sluice pause --wait` relies on this: a worker that such a status does not register has no
    /// running holder, and gets no limit until it is resumed.
    fn acknowledge_pauses(&self, now: Micros, next: &mut LimitState) {
        let family = self
            .spec()
            .filter(|_| !self.is_disabled())
            .and_then(|spec| spec.family.as_ref());
        let paused = || family.into_iter().flat_map(|family| family.paused.keys());
        if paused().eq(next.paused_workers.keys()) {
            return;
        }

        let since = |worker| next.paused_workers.get(worker).copied().unwrap_or(now);
        let acknowledged = paused().map(|worker| (worker.clone(), since(worker)));
        next.paused_workers = Arc::new(acknowledged.collect());
    }

    /// Removes the released leases from `next`, and reduces the partly released ones.
    fn add_releases(
        &self,
        context: &WriteContext<'_>,
        next: &mut LimitState,
        draft: &mut WriteDraft,
    ) {
        // In a rate limit, used slots do not become free. They raise the level, which drains over
        // time.
        let mut consumed: SlotCount = 0;
        for (uid, release) in self.removes.iter().take(self.write.batch_max()) {
            draft.removes.insert(uid.clone());
            let refills = self.decay().is_some() || release.lease.amount.is_rate();
            if release.used && refills {
                consumed = consumed.saturating_add(release.slots());
            }
        }
        next.level = self.next_level(consumed, context.now.tick);

        let apply_release = |lease: &mut Lease| {
            let retained = match self.removes.get(&lease.uid) {
                Some(release) if draft.removes.contains(&lease.uid) => release.retained,
                Some(_) | None => Some(lease.amount),
            };
            if let Some(amount) = retained {
                lease.amount = amount;
            }
            retained.is_some()
        };
        next.leases.retain_mut(apply_release);
        next.adopted.retain_mut(apply_release);
    }

    /// Adds the queued grants to `next`, and drops those that are no longer possible.
    ///
    /// The scheduling pass found capacity for each of them. Since then, the spec may have been
    /// edited, or another writer may have changed the status.
    fn add_grants(
        &self,
        context: &WriteContext<'_>,
        next: &mut LimitState,
        draft: &mut WriteDraft,
    ) {
        if self.adds.is_empty() {
            return;
        }
        // A limit that has become a family grants only through its workers.
        let is_granting =
            self.still_grants() && self.spec().is_some_and(|spec| spec.family.is_none());
        let mut budget = self.grant_budget(context, next);

        for (uid, new) in self.adds.iter().filter(|(_, new)| !new.is_adoption()) {
            if draft.adds.len() >= self.write.batch_max() {
                // The others stay queued for the next write.
                break;
            }

            if is_granting && !self.is_obsolete(uid, new, draft) && self.fits(new, &budget, next) {
                self.add_grant(new, &mut budget, context, next);
                draft.adds.insert(uid.clone());
            } else {
                draft.dropped.push(uid.clone());
            }
        }
        next.last_token = next
            .last_token
            .max(budget.tokens.last().unwrap_or_default());
    }

    /// Returns what `next` leaves for new grants.
    fn grant_budget(&self, context: &WriteContext<'_>, next: &LimitState) -> GrantBudget<'_> {
        let floor = self.token_floor(next.last_token, context.latest);
        let reusable = self
            .adds
            .values()
            .filter(|new| self.needs_token_range(new))
            .take(self.write.batch_max())
            .count();
        GrantBudget {
            used: next.slots().saturating_add(self.slots_of(next.level)),
            tokens: TokenAllocator::new(self.highest_issued(next), floor, reusable),
            names: self.free_names(next),
        }
    }

    /// Returns `true` if a queued grant must not be written, whatever the capacity.
    fn is_obsolete(&self, uid: &Uid, new: &NewLease, draft: &WriteDraft) -> bool {
        // A holder has at most one lease, so this write must remove any that it already has.
        let is_replaced = draft.removes.contains(uid) && self.is_releasing(uid);
        let is_duplicate = self.held.contains_key(uid) && !is_replaced;
        // The grant was planned before the decay was removed from the spec.
        let never_refills = new.lease.amount.is_rate() && self.decay().is_none();
        new.is_void || is_duplicate || never_refills
    }

    /// Returns `true` if the limit and the namespace's share have everything that a grant takes.
    fn fits(&self, new: &NewLease, budget: &GrantBudget<'_>, next: &LimitState) -> bool {
        let amount = new.lease.amount;
        budget.used.saturating_add(amount.slots()) <= self.usable_capacity()
            && next.leases.len() < LEASES_MAX
            && budget.tokens.can_allocate(self.needs_token_range(new))
            && budget
                .names
                .as_ref()
                .is_none_or(|names| names.covers(amount))
            && !self.exceeds_share_in(next, &new.lease.namespace, amount)
    }

    /// Takes a grant's slots, tokens and names from the budget, and adds its lease to `next`.
    fn add_grant(
        &self,
        new: &NewLease,
        budget: &mut GrantBudget<'_>,
        context: &WriteContext<'_>,
        next: &mut LimitState,
    ) {
        let amount = new.lease.amount;
        budget.used = budget.used.saturating_add(amount.slots());
        let (token, uses) = budget.tokens.allocate(self.needs_token_range(new));
        // An allotment is a client's share of a rate limit. It gets a part of the refill rate, with
        // which the client refills it locally.
        let refills = match new.reuse {
            Some(ReusePurpose::Rate) => self.available_allotment_rate(amount.slots(), next),
            Some(ReusePurpose::Hold | ReusePurpose::Takeover) | None => None,
        };
        let slot_names = budget.names.as_mut().map(|names| names.take(amount, next));

        next.leases.push(Lease {
            uses,
            slot_names,
            refills,
            ..lease_with_token(new, token, context)
        });
    }

    /// Returns `true` if a lease serves successive acquisitions, each of which needs a token.
    fn needs_token_range(&self, new: &NewLease) -> bool {
        match new.reuse {
            None | Some(ReusePurpose::Rate) => false,
            // A limit with decay must count every use, so its held slots are not pooled.
            Some(ReusePurpose::Hold) => self.decay().is_none(),
            Some(ReusePurpose::Takeover) => true,
        }
    }

    /// Returns the highest token that may have been issued.
    fn highest_issued(&self, next: &LimitState) -> Token {
        let held = next.entries().map(|lease| lease.token);
        let running = self.adds.values().filter_map(|new| new.running_token);
        let known = next.last_token.max(self.tokens_from);
        held.chain(running).fold(known, Token::max)
    }

    /// Returns the floor for new tokens: the maximum of the last token, the tokens of running
    /// holders, and the server's clock in microseconds. The clock keeps tokens increasing when a
    /// limit is recreated.
    fn token_floor(&self, last: Token, latest: Micros) -> Token {
        self.adds
            .values()
            .filter_map(|new| new.running_token)
            .map(|token| token.if_plausible(latest))
            .fold(last.max(Token(latest.0)), Token::max)
            .min(Token::MAX)
    }

    /// Fills in the informational fields of a status.
    fn describe(&self, context: &WriteContext<'_>, next: &mut LimitState) {
        let Some(cached) = self.object() else { return };
        let inputs = ConditionInputs {
            kind: self.key.kind,
            generation: cached.generation,
            deleting: cached.deleting,
            is_worker: self.is_worker_limit(),
            spec: self.spec(),
            pause_reason: self.pause_reason(),
            external: self.external_usage().map_or(0, |usage| usage.slots),
            consumed: self.slots_of(next.level),
            lacks_names: self.lacks_names(),
            quarantine: self.quarantine(),
            rejection: self.write.last_rejection(),
            rejections: self.write.rejections(),
            is_adopting: self.recount == super::RecountPhase::Adopting,
            waiting: context.waiting,
            guards_missing: context.guards_missing,
            crds_lacking: context.crds_lacking,
            now: context.now.server,
        };
        describe(&inputs, next);
        if let Some(totals) = context.totals {
            next.in_use = i64::try_from(totals.held).unwrap_or(i64::MAX);
            next.taken = Some(if inputs.decays() {
                totals.taken
            } else {
                totals.held
            });
            next.waiting = i64::try_from(totals.waiting).unwrap_or(i64::MAX);
        }
    }

    /// Marks `next` as this leader's, and moves the draft's changes from the queue to the write in
    /// flight. Returns the write to send.
    fn start_write(
        &mut self,
        mut next: LimitState,
        draft: WriteDraft,
        context: &WriteContext<'_>,
    ) -> Option<Box<StatusWrite>> {
        let cached = self.object()?;
        let uid = cached.uid.clone();
        let version = cached.version;
        let generation = cached.generation;
        let previous_batch = self.status()?.batch.clone();

        // If the response is lost, a live read recognises the write by its batch ID.
        let batch = batch_id(context);
        next.schema = next.format();
        next.epoch = context.epoch;
        next.leader = Some(context.process.clone());
        next.previous_batch = previous_batch.clone();
        next.batch = Some(batch.clone());
        self.last_computed = Some((batch.clone(), context.now.tick));

        let write = StatusWrite {
            limit: self.key.clone(),
            uid,
            guard: self.write.next_guard(version, generation, previous_batch),
            batch,
            status: Arc::new(next),
        };
        self.write.on_sent(InFlightWrite {
            write: write.clone(),
            base: version,
            adds: move_out(&mut self.adds, draft.adds),
            removes: move_out(&mut self.removes, draft.removes),
            purpose: context.purpose,
            resends: 0,
            in_doubt: false,
        });
        Some(Box::new(write))
    }
}

/// Adoptions and recounts.
///
/// A holder can be running without a lease: it bypassed admission, or its limit was `Disabled`,
/// recreated or restored. The limit then *adopts* it. A new limit *recounts*: it adopts all such
/// holders, and only then sets `fenced`, which allows it to grant.
impl Limit {
    /// Adds holders that are already running, even if they exceed the capacity: to `leases` if they
    /// all fit, and otherwise to `adopted`. A holder whose name is taken always goes to `adopted`.
    fn add_adoptions(
        &self,
        context: &WriteContext<'_>,
        next: &mut LimitState,
        draft: &mut WriteDraft,
    ) {
        let adoptions = self.draft_adoptions(context, next, draft);
        let highest_token = adoptions
            .iter()
            .map(|lease| lease.token)
            .fold(next.last_token, Token::max);

        // All or none go to `leases`, which must not grow beyond the capacity.
        let first_added = next.leases.len();
        let slots = sum(adoptions.iter().map(|lease| lease.amount.slots()));
        let list = if next.slots().saturating_add(slots) <= self.usable_capacity() {
            &mut next.leases
        } else {
            &mut next.adopted
        };
        for lease in adoptions {
            if list.len() < LEASES_MAX {
                list.push(lease);
            } else {
                // The list is full, so the adoption stays queued.
                draft.adds.remove(&lease.uid);
            }
        }

        if context.purpose == WritePurpose::CountRunning {
            self.complete_recount(highest_token, context, next);
        } else if highest_token > next.last_token && next.slots() <= self.usable_capacity() {
            // The API server does not let a limit that is over its capacity raise `last_token`.
            next.last_token = highest_token;
        }
        move_conflicts_to_adopted(next, first_added);
    }

    /// Returns the leases of the queued adoptions that can be written now, and removes the entries
    /// that they replace from `next`.
    fn draft_adoptions(
        &self,
        context: &WriteContext<'_>,
        next: &mut LimitState,
        draft: &mut WriteDraft,
    ) -> Vec<Lease> {
        let mut adoptions = Vec::new();
        for (uid, new) in &self.adds {
            let Some(token) = new.running_token else {
                continue;
            };
            if self.is_obsolete_adoption(uid, new) {
                draft.dropped.push(uid.clone());
                continue;
            }
            if new.is_unconfirmed {
                // It stays queued until a live read confirms that the holder is running.
                continue;
            }

            next.leases.retain(|other| other.uid != *uid);
            next.adopted.retain(|other| other.uid != *uid);
            adoptions.push(Lease {
                slot_names: self.adopted_names(&new.lease),
                ..lease_with_token(new, token.if_plausible(context.latest), context)
            });
            draft.adds.insert(uid.clone());
        }
        adoptions
    }

    /// Returns `true` if a queued adoption must not be written.
    fn is_obsolete_adoption(&self, uid: &Uid, new: &NewLease) -> bool {
        // The holder was found running during a write that failed, and has since terminated.
        let has_terminated = self.removes.get(uid).is_some_and(|release| {
            release.retained.is_none() && release.lease.attempt == new.lease.attempt
        });
        // The limit may have become a startup limit since the adoption was queued.
        let is_adoptable = self.adopts(new.lease.kind);
        new.is_void || has_terminated || !is_adoptable
    }

    /// Prepares the holders for the last write of a recount. `highest_token` covers the last token
    /// and this write's adoptions.
    fn complete_recount(
        &self,
        highest_token: Token,
        context: &WriteContext<'_>,
        next: &mut LimitState,
    ) {
        // If the recount reused a list, this is the first write to record the token floor.
        let floor = self.token_floor(highest_token, context.latest);
        // An earlier write may have added running holders without raising `last_token`, because the
        // limit was over its capacity.
        next.last_token = next
            .entries()
            .map(|lease| lease.token)
            .fold(floor, Token::max);

        // Move all entries to one list, so that the admission rule that forbids `leases` from
        // growing beyond the capacity has nothing to compare.
        if next.slots() > self.usable_capacity() {
            next.adopted.append(&mut next.leases);
        } else {
            next.leases.append(&mut next.adopted);
        }
    }

    /// Updates `fenced`, which records a complete recount, and `open`, which records a pass-through.
    fn add_recount_state(&self, context: &WriteContext<'_>, next: &mut LimitState) {
        match context.purpose {
            WritePurpose::Plain => self.require_recount_if_needed(next),
            WritePurpose::Floor => {
                next.fenced = false;
                // Leases exist if the limit was temporarily Disabled. Their tokens do not exceed
                // `last_token`, which a limit over its capacity is not allowed to raise.
                if next.leases.is_empty() {
                    let floor = self.token_floor(next.last_token, context.latest);
                    next.last_token = floor.max(next.last_token);
                }
            }
            WritePurpose::CountRunning => {
                next.fenced = true;
                next.open = false;
            }
        }
    }

    /// Clears `fenced` if holders may go uncounted from now on, so that any leader recounts the limit
    /// before its next grant.
    fn require_recount_if_needed(&self, next: &mut LimitState) {
        if self.is_pass_through_wanted && self.is_disabled() {
            // A request is about to start without a lease.
            next.open = true;
            next.fenced = false;
        } else if self.spec().is_some_and(|spec| spec.family.is_some()) {
            // A family counts no holders, and must recount if it becomes a plain limit. Until then,
            // no recount ends its pass-through.
            next.fenced = false;
            next.open &= self.is_disabled();
        } else if self.may_have_unknown_holders() {
            // The limit recounts when its quarantine is lifted.
            next.fenced = false;
        }
    }
}

/// Returns the lease to write, with its token and grant time.
fn lease_with_token(new: &NewLease, token: Token, context: &WriteContext<'_>) -> Lease {
    Lease {
        token,
        granted_at: context.now.server,
        ..new.lease.clone()
    }
}

/// Removes and returns the entries for `uids`, all of which must be in the map.
fn move_out<T>(from: &mut BTreeMap<Uid, T>, uids: BTreeSet<Uid>) -> BTreeMap<Uid, T> {
    if uids.len() == from.len() {
        return std::mem::take(from);
    }
    let entries = uids.into_iter().filter_map(|uid| {
        let value = from.remove(&uid)?;
        Some((uid, value))
    });
    entries.collect()
}

/// Returns the batch id: the process id and the sequence number of the write.
fn batch_id(context: &WriteContext<'_>) -> Batch {
    let process = context.process.as_str();
    let mut name = String::with_capacity(process.len().saturating_add(BATCH_DIGITS));
    let _ = write!(name, "{process}-{}", context.number);
    Batch::from(name)
}

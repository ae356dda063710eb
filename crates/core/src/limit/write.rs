//! Builds the next status of a limit, with group commit and optimistic concurrency.
//!
//! A limit has at most one write in flight, and changes made in the meantime are batched into the
//! next. Each write is computed from the last acknowledged status and is conditional on its
//! version, so the server rejects it if the object has changed. Grants are revalidated against the
//! status they are added to: one that no longer fits is dropped and planned again. Tested by the
//! golden scenarios and in `write_outcome.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;

use super::accounting::PendingRelease;
use super::names::move_conflicts_to_adopted;
use super::tokens::TokenAllocator;
use super::write_urgency::WriteUrgency;
use super::{Limit, NewLease, NextWrite, WriteContext, WritePurpose};
use crate::data::bounds::LEASES_MAX;
use crate::data::{
    Batch, Lease, LimitState, Micros, Mode, NAMES_SCHEMA, ReusePurpose, StatusWrite, Tick, Token,
    Uid, Units, Version, sum,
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

    /// Computes the next status and starts writing it if needed.
    pub(crate) fn next_write(&mut self, context: &WriteContext<'_>) -> NextWrite {
        let mut result = NextWrite::default();
        let Some(cached) = self.object() else {
            return result;
        };
        let Some(base) = self.status() else {
            return result;
        };

        let uid = cached.uid.clone();
        let version = cached.version;
        let generation = cached.generation;
        let base_batch = base.batch.clone();
        let mut next = base.clone();
        if context.purpose != WritePurpose::Plain || self.tokens_from == Token::default() {
            // After a backup is restored, previously issued tokens may be missing from the status.
            self.tokens_from = Token(context.latest.0);
        }

        let mut draft = WriteDraft::default();
        self.add_releases(context, &mut next, &mut draft);
        self.add_adoptions(context, &mut next, &mut draft);
        self.add_grants(context, &mut next, &mut draft);
        self.add_purpose(context, &mut next);
        if let Some(workers) = &context.workers {
            next.workers.clone_from(workers);
        }
        if self.is_named() {
            next.schema = NAMES_SCHEMA;
        }

        self.add_settling(context, &mut next, &mut result);
        self.describe(context, &mut next);
        for uid in &draft.dropped {
            self.cancel(uid);
        }

        result.dropped = draft.dropped;
        if context.purpose == WritePurpose::Plain {
            let urgency = self.urgency(&next, context, &mut result);
            if urgency != WriteUrgency::Now {
                if urgency == WriteUrgency::Paced {
                    result.needs_pacing = self.write.paced_at().is_none();
                    result.wakes.extend(self.write.paced_at());
                } else {
                    self.write.cancel_paced();
                }
                return result;
            }
        }

        let batch = batch_id(context);
        next.schema = next.format();
        next.epoch = context.epoch;
        next.leader = Some(context.process.clone());
        next.previous_batch = base_batch.clone();
        next.batch = Some(batch.clone());
        let guard = self.write.next_guard(version, generation, base_batch);
        self.last_computed = Some((batch.clone(), context.now.tick));
        let write = StatusWrite {
            limit: self.key.clone(),
            uid,
            guard,
            batch,
            status: Arc::new(next),
        };
        result.write = Some(Box::new(write.clone()));
        self.write.on_sent(InFlightWrite {
            write,
            base: version,
            adds: move_out(&mut self.adds, draft.adds),
            removes: move_out(&mut self.removes, draft.removes),
            purpose: context.purpose,
            resends: 0,
            in_doubt: false,
        });
        result
    }

    fn add_releases(
        &self,
        context: &WriteContext<'_>,
        next: &mut LimitState,
        draft: &mut WriteDraft,
    ) {
        let mut drained: Units = 0;
        for (uid, release) in self.removes.iter().take(self.write.batch_max()) {
            draft.removes.insert(uid.clone());
            let amount = release.lease.amount;
            let refills = self.decay().is_some() || amount.is_rate();
            if release.used && refills {
                drained = drained.saturating_add(release.units());
            }
        }

        next.level = self.next_level(drained, context.now.tick);
        let stays = |lease: &mut Lease| {
            let retained = match self.removes.get(&lease.uid) {
                Some(release) if draft.removes.contains(&lease.uid) => release.retained,
                _ => Some(lease.amount),
            };
            lease.amount = retained.unwrap_or(lease.amount);
            retained.is_some()
        };
        next.leases.retain_mut(stays);
        next.adopted.retain_mut(stays);
    }

    /// Adds holders that are already running, even if they exceed the capacity: to `leases` if they
    /// all fit, and otherwise to `adopted`. A holder whose name is taken always goes to `adopted`.
    fn add_adoptions(
        &self,
        context: &WriteContext<'_>,
        next: &mut LimitState,
        draft: &mut WriteDraft,
    ) {
        let mut floor = next.last_token;
        let mut adopted = Vec::new();
        for (uid, new) in &self.adds {
            let Some(token) = new.running_token else {
                continue;
            };
            // The holder was found running during a write that failed, and has since terminated.
            let release = self.removes.get(uid);
            let has_terminated = release
                .is_some_and(|it| it.retained.is_none() && it.lease.attempt == new.lease.attempt);

            // The limit may have become a startup limit since the adoption was queued.
            if has_terminated || new.is_void || !self.adopts(new.lease.kind) {
                draft.dropped.push(uid.clone());
                continue;
            }
            if new.is_unconfirmed {
                continue;
            }

            let token = token.if_plausible(context.latest);
            floor = floor.max(token);
            next.leases.retain(|other| other.uid != *uid);
            next.adopted.retain(|other| other.uid != *uid);
            adopted.push(Lease {
                slot_names: self.adopted_names(&new.lease),
                ..lease(new, token, context)
            });
            draft.adds.insert(uid.clone());
        }

        let first_added = next.leases.len();
        // All or none go to `leases`, which must not grow beyond the capacity.
        let more = sum(adopted.iter().map(|lease| lease.amount.units()));
        let fits = next.units().saturating_add(more) <= self.usable_capacity();
        let list = if fits {
            &mut next.leases
        } else {
            &mut next.adopted
        };
        for lease in adopted {
            if list.len() < LEASES_MAX {
                list.push(lease);
            } else {
                draft.adds.remove(&lease.uid);
            }
        }

        if context.purpose == WritePurpose::CountRunning {
            // An earlier write may have added running holders without raising `last_token`,
            // because the limit was over its capacity.
            let held = next.entries().map(|lease| lease.token);
            // If the recount reused a list, this is the first write to record the token floor.
            let start = self.token_floor(floor, context.latest);
            next.last_token = held.fold(start, Token::max);
            // Move all entries to one list, so that the admission rule that forbids `leases` from
            // growing beyond the capacity has nothing to compare.
            if next.units() > self.usable_capacity() {
                next.adopted.append(&mut next.leases);
            } else {
                next.leases.append(&mut next.adopted);
            }
        } else if floor > next.last_token && next.units() <= self.usable_capacity() {
            next.last_token = floor;
        }
        move_conflicts_to_adopted(next, first_added);
    }

    fn add_grants(
        &self,
        context: &WriteContext<'_>,
        next: &mut LimitState,
        draft: &mut WriteDraft,
    ) {
        if self.adds.is_empty() {
            return;
        }
        let is_family = self.spec().is_none_or(|spec| spec.family.is_some());
        let mut names = self.free_names(next);
        let grants = self.still_grants() && !is_family;
        let unrefilled = self.units_of(next.level);
        let mut used = next.units().saturating_add(unrefilled);
        let floor = self.token_floor(next.last_token, context.latest);
        let is_reused = |new: &NewLease| match new.reuse {
            Some(ReusePurpose::Hold) => self.decay().is_none(),
            Some(ReusePurpose::Takeover) => true,
            Some(ReusePurpose::Rate) | None => false,
        };

        let reused = self
            .adds
            .values()
            .filter(|new| is_reused(new))
            .take(self.write.batch_max());
        let mut tokens = TokenAllocator::new(self.highest_issued(next), floor, reused.count());
        for (uid, new) in &self.adds {
            if new.running_token.is_some() {
                continue;
            }
            if draft.adds.len() >= self.write.batch_max() {
                break;
            }

            let after = used.saturating_add(new.lease.amount.units());
            // The grant was planned before the decay was removed from the spec.
            let never_refills = new.lease.amount.is_rate() && self.decay().is_none();
            let is_released = draft.removes.contains(uid) && self.is_releasing(uid);
            let stays = self.held.contains_key(uid) && !is_released;
            let mut remaining = tokens;
            let (token, uses) = remaining.allocate(is_reused(new));
            let fits = after <= self.usable_capacity()
                && next.leases.len() < LEASES_MAX
                && token <= Token::MAX
                && names.as_ref().is_none_or(|it| it.covers(new.lease.amount));
            let within_share = !self.exceeds_share_in(next, &new.lease.namespace, new.lease.amount);
            if grants && fits && within_share && !stays && !never_refills && !new.is_void {
                used = after;
                tokens = remaining;
                let takes = new.reuse == Some(ReusePurpose::Rate);
                let allotment_rate =
                    takes.then(|| self.available_allotment_rate(new.lease.amount.units(), next));
                let slot_names = names.as_mut().map(|it| it.take(new.lease.amount, next));
                next.leases.push(Lease {
                    uses,
                    slot_names,
                    comes_back: allotment_rate.flatten(),
                    ..lease(new, token, context)
                });
                draft.adds.insert(uid.clone());
            } else {
                draft.dropped.push(uid.clone());
            }
        }
        next.last_token = next.last_token.max(tokens.last().unwrap_or_default());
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
        let evidence = self.adds.values().filter_map(|new| new.running_token);
        evidence
            .map(|token| token.if_plausible(latest))
            .fold(last.max(Token(latest.0)), Token::max)
            .min(Token::MAX)
    }

    fn add_purpose(&self, context: &WriteContext<'_>, next: &mut LimitState) {
        match context.purpose {
            WritePurpose::Plain
                if self.is_pass_through_wanted && self.mode() == Some(Mode::Disabled) =>
            {
                next.open = true;
                next.fenced = false;
            }
            // A family never recounts. `fenced: false` makes it do so if it becomes a plain limit.
            WritePurpose::Plain if self.spec().is_some_and(|spec| spec.family.is_some()) => {
                next.fenced = false;
                next.open &= self.is_disabled();
            }
            // `fenced: false` makes the leader recount the limit when the quarantine is lifted.
            WritePurpose::Plain if self.may_have_unknown_holders() => next.fenced = false,
            WritePurpose::Plain => {}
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

    /// Fills in the informational fields of a status.
    fn describe(&self, context: &WriteContext<'_>, next: &mut LimitState) {
        let Some(cached) = self.object() else { return };
        let inputs = ConditionInputs {
            kind: self.key.kind,
            generation: cached.generation,
            deleting: cached.deleting,
            is_worker: self.is_worker_limit(),
            spec: self.spec(),
            external: self.outside().map_or(0, |outside| outside.units),
            consumed: self.units_of(next.level),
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
}

/// Returns the lease to write, with its token and grant time.
fn lease(new: &NewLease, token: Token, context: &WriteContext<'_>) -> Lease {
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

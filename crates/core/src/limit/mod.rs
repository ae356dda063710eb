//! The state of one limit or lock: its durable status, pending changes and free capacity.
//!
//! A limit knows its holders only through their leases and never accesses a request. Requests query
//! it and queue changes. The ledger feeds it updates from the API server and polls it for its next
//! write. Its fields are private to this module.
//!
//! | module | responsibility |
//! |---|---|
//! | `mod.rs` | holders and their leases |
//! | `accounting.rs` | usage totals and queued changes |
//! | `write.rs` | the contents of the next status |
//! | `write_urgency.rs` | when a status is written |
//! | `write_outcome.rs` | handling the outcome of a write |
//! | `write_state.rs` | the write in flight, backoff and batch size |
//! | `live_read.rs` | when a live read is needed |
//! | `observed.rs` | which observation is current |
//! | `observe.rs` | applying a new version |
//! | `rate.rs` | refilling the slots of a rate limit |
//! | `names.rs` | which slot names are free, and assigning them |
//! | `name_usage.rs` | usage totals of slot names |
//! | `share.rs` | per-namespace bounds |
//! | `quarantine.rs` | why a limit has stopped granting |
//! | `family.rs` | what the leader caches about a family |
//! | `standing.rs` | whether a worker has the spec that its family prescribes |
//! | `worker.rs` | creating, updating and deleting worker limits |
//!
//! Slots are never counted from memory alone. `held` indexes a status that came from the server,
//! and `usage` adds the queued and in-flight changes. `audit.rs` recomputes both independently.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::data::bounds::LEASES_MAX;
use crate::data::{
    Batch, ExternalUsage, HolderKind, Lease, LimitKey, LimitObject, LimitSpec, LimitState, Mode,
    Name, SlotCount, Span, Tick, Token, Uid, Version,
};
use crate::messages::Conditions;

mod accounting;
mod audit;
mod family;
mod limits;
mod live_read;
mod name_usage;
mod names;
mod observe;
mod observed;
mod quarantine;
mod rate;
mod settling;
mod share;
mod standing;
mod status_diff;
mod tokens;
mod values;
mod worker;
mod write;
mod write_outcome;
mod write_state;
mod write_urgency;

pub(crate) use audit::Violation;
pub(crate) use limits::Limits;
pub(crate) use live_read::StaleReason;
pub(crate) use observed::{AcceptedDeletion, AcceptedVersion, Observation, Revision, Verdict};
pub(crate) use standing::Standing;
pub(crate) use values::{
    Applied, ConfirmedState, DesiredWorker, FamilyTotals, LimitDelta, NewLease, NextWrite,
    ReadResult, RecountPhase, Tombstone, WorkerAction, WriteContext, WriteEvidence, WriteFollowUp,
    WritePurpose,
};

use accounting::{PendingRelease, Usage};
use family::FamilyState;
use live_read::LiveRead;
use observed::Observed;
use rate::LeakyBucket;
use standing::Inherited;
use worker::WorkerState;
use write::InFlightWrite;
use write_state::WriteState;

/// Conditions that were written without the rest of the status.
#[derive(Clone, PartialEq, Eq, Debug)]
struct SentConditions {
    version: Version,
    conditions: Arc<Conditions>,
}

/// A limit or lock and its state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Limit {
    key: LimitKey,
    /// The latest version received from the server, or its deletion.
    observed: Observed,
    /// Index of the `leases` and `adopted` entries in the observed status.
    held: BTreeMap<Uid, Arc<Lease>>,
    /// Leases queued for writing. Boxed, because a `BTreeMap` allocates eleven entries at a time.
    adds: BTreeMap<Uid, Box<NewLease>>,
    /// Leases queued for removal or shrinking. Each entry applies only to the exact lease it was
    /// created for.
    removes: BTreeMap<Uid, PendingRelease>,
    write: WriteState,
    usage: Usage,
    /// The level of used slots, timed by this process's clock.
    bucket: LeakyBucket,
    /// Whether a back-off has ended, and the level has yet to be raised to fill the free slots.
    is_fill_pending: bool,
    /// The batch of the last status computed here, and the time to which its level refers.
    last_computed: Option<(Batch, Tick)>,
    /// Whether a request is waiting for the status to record a pass-through.
    is_pass_through_wanted: bool,
    read: LiveRead,
    recount: RecountPhase,
    /// The final state of the previous incarnation, if the watch delivered its deletion.
    tombstone: Option<Tombstone>,
    /// Tokens up to this one may have been issued to a holder that is missing from the status.
    tokens_from: Token,
    /// Whether the status has an epoch that no leader can have reached.
    epoch_implausible: bool,
    /// Whether the loop guard has suspended this limit.
    suspended: bool,
    /// The served namespaces that the controller cannot read.
    denied: Arc<BTreeSet<Name>>,
    /// The last conditions written without the rest of the status, and the version they were
    /// written for.
    last_conditions: Option<SentConditions>,
    /// State used only by worker limits.
    worker: WorkerState,
    /// The state that a worker limit derives from its family.
    inherited: Inherited,
    /// State used only by families.
    family: FamilyState,
    /// Requests to reconcile when this limit changes.
    named_by: BTreeSet<Uid>,
    /// Removal deadlines for the leases of vanished holders that are known only through those
    /// leases.
    settling: BTreeMap<Uid, Tick>,
    /// The linger times that leases are to get, until the status has them.
    lingers: BTreeMap<Uid, Option<Span>>,
    /// When the remaining settle times were last written to the status.
    settling_written_at: Option<Tick>,
}

impl Limit {
    fn new(key: LimitKey) -> Self {
        Self {
            key,
            observed: Observed::default(),
            held: BTreeMap::new(),
            adds: BTreeMap::new(),
            removes: BTreeMap::new(),
            write: WriteState::new(),
            usage: Usage::default(),
            bucket: LeakyBucket::EMPTY,
            is_fill_pending: false,
            last_computed: None,
            is_pass_through_wanted: false,
            read: LiveRead::default(),
            recount: RecountPhase::Needed,
            tombstone: None,
            tokens_from: Token::default(),
            epoch_implausible: false,
            suspended: false,
            denied: Arc::default(),
            last_conditions: None,
            worker: WorkerState::default(),
            inherited: Inherited::default(),
            family: FamilyState::default(),
            named_by: BTreeSet::new(),
            settling: BTreeMap::new(),
            lingers: BTreeMap::new(),
            settling_written_at: None,
        }
    }

    /// Returns `true` if an object with this name is known.
    pub(crate) fn exists(&self) -> bool {
        self.object().is_some()
    }

    /// Returns the latest known version of the object.
    pub(crate) fn object(&self) -> Option<&LimitObject> {
        self.observed.object()
    }

    pub(crate) fn spec(&self) -> Option<&LimitSpec> {
        self.object()?.spec.read()
    }

    pub(crate) fn status(&self) -> Option<&LimitState> {
        self.object()?.status.read().map(|status| &**status)
    }

    pub(crate) fn mode(&self) -> Option<Mode> {
        self.spec().map(|spec| spec.mode)
    }

    /// Returns the capacity in slots.
    pub(crate) fn capacity(&self) -> SlotCount {
        self.spec().map_or(0, |spec| spec.capacity)
    }

    pub(crate) fn is_deleting(&self) -> bool {
        self.object().is_some_and(|cached| cached.deleting)
    }

    /// Returns `true` if the limit exists and lets requests through without a lease.
    pub(crate) fn is_disabled(&self) -> bool {
        self.mode() == Some(Mode::Disabled)
    }

    /// Returns `true` if pods release their slots once they are Ready.
    pub(crate) fn is_startup_limit(&self) -> bool {
        self.spec()
            .is_some_and(|spec| spec.startup_timeout.is_some())
    }

    /// Returns `true` if a running holder of this kind gets a lease when it has none.
    pub(crate) fn adopts(&self, kind: HolderKind) -> bool {
        self.spec().is_none_or(|spec| spec.adopts(kind))
    }

    /// Returns `true` if the status records a pass-through: requests may be starting without a
    /// lease, because the limit is or was `Disabled`. The stored field is `open`.
    pub(crate) fn records_pass_through(&self) -> bool {
        self.status()
            .is_some_and(|status| status.open && !status.fenced)
    }

    /// Returns `true` if a request may start without a lease now: the limit is `Disabled`, and
    /// neither an administrator's quarantine nor an outdated worker spec overrides that.
    pub(crate) fn allows_pass_through(&self) -> bool {
        self.is_disabled()
            && self.manual_quarantine().is_none()
            && self.standing() == Standing::Current
    }

    /// Returns `true` if any controller has written the status.
    pub(crate) fn was_ever_written(&self) -> bool {
        self.status().is_none_or(|status| status.batch.is_some())
    }

    /// Returns when a response reported the creation or deletion, if the watch has not yet.
    pub(crate) fn unwatched_since(&self) -> Option<Tick> {
        self.observed.unwatched_since()
    }

    /// Returns `true` if the recount is complete, so the limit may grant.
    pub(crate) fn is_counted(&self) -> bool {
        self.recount == RecountPhase::Done
    }

    /// Returns `true` if the limit needs a recount, and nothing in its object prevents one.
    pub(crate) fn is_recounting(&self) -> bool {
        self.can_recount() && !self.is_counted()
    }

    /// Returns `false` for a family, for a missing or disabled limit, and if a list could miss holders.
    pub(crate) fn can_recount(&self) -> bool {
        let grants_slots = self.spec().is_some_and(|spec| spec.family.is_none());
        grants_slots && !self.is_disabled() && !self.may_have_unknown_holders()
    }

    /// Returns `true` if the status may be overwritten: it parses, is not from a later schema
    /// version, and has a plausible epoch.
    pub(crate) fn can_overwrite_status(&self) -> bool {
        !self.epoch_implausible
            && self
                .status()
                .is_some_and(|status| !status.has_newer_schema())
    }

    /// Returns `true` if the limit is still granting, so a queued lease can still be written.
    pub(crate) fn still_grants(&self) -> bool {
        self.mode() == Some(Mode::Active)
            && self.is_counted()
            && self.quarantine().is_none()
            && !self.is_deleting()
            && !self.lacks_names()
            && self.standing() == Standing::Current
    }

    /// Returns `true` if an administrator has released this holder, because it has terminated or its
    /// slots are to be freed regardless.
    pub(crate) fn is_released(&self, uid: &Uid) -> bool {
        self.object()
            .map(|cached| &cached.released)
            .is_some_and(|released| released.contains(uid))
    }

    /// Returns the durable lease of this holder.
    pub(crate) fn lease(&self, uid: &Uid) -> Option<&Lease> {
        self.held.get(uid).map(|lease| &**lease)
    }

    /// Returns the holders that have a durable lease.
    pub(crate) fn holders(&self) -> impl ExactSizeIterator<Item = &Uid> {
        self.held.keys()
    }

    /// Returns `true` if this holder's lease is queued for removal.
    pub(crate) fn is_releasing(&self, uid: &Uid) -> bool {
        self.removes
            .get(uid)
            .is_some_and(|release| release.retained.is_none())
    }

    /// Returns `true` if a lease for this holder is queued.
    pub(crate) fn has_queued(&self, uid: &Uid) -> bool {
        self.adds.contains_key(uid)
    }

    /// Returns `true` if slots are reserved for this holder pending confirmation that it is
    /// running.
    pub(crate) fn is_unconfirmed(&self, uid: &Uid) -> bool {
        self.adds.get(uid).is_some_and(|lease| lease.is_unconfirmed)
    }

    /// Returns `true` if the in-flight write may still create a lease for this holder.
    pub(crate) fn has_lease_in_flight(&self, uid: &Uid) -> bool {
        self.write
            .in_flight()
            .is_some_and(|in_flight| in_flight.adds.contains_key(uid))
    }

    /// Returns the reported usage outside Sluice, if any.
    pub(crate) fn external_usage(&self) -> Option<ExternalUsage> {
        self.object()?.counted_external_usage()
    }

    /// Returns the capacity minus the usage outside Sluice.
    fn usable_capacity(&self) -> SlotCount {
        let external_usage = self.external_usage().map_or(0, |usage| usage.slots);
        self.capacity().saturating_sub(external_usage)
    }

    /// Returns the slots that are free now: not held, about to be held, used outside Sluice,
    /// waiting to be refilled or paused.
    pub(crate) fn free(&self, now: Tick) -> SlotCount {
        self.usable_capacity().saturating_sub(self.unavailable(now))
    }

    /// Returns the capacity that would have to be added to grant `requested` more slots now.
    pub(crate) fn missing(&self, requested: SlotCount, now: Tick) -> SlotCount {
        let external_usage = self.external_usage().map_or(0, |usage| usage.slots);
        let used = self.unavailable(now).saturating_add(external_usage);
        used.saturating_add(requested)
            .saturating_sub(self.capacity())
    }

    /// Returns the slots that are held, about to be held, waiting to be refilled or paused.
    fn unavailable(&self, now: Tick) -> SlotCount {
        let usage = self.usage.slots.saturating_add(self.unrefilled(now));
        usage.saturating_add(self.blocked_by_names())
    }

    /// Returns the slots held in excess of the usable capacity.
    pub(crate) fn excess(&self) -> SlotCount {
        self.usage.slots.saturating_sub(self.usable_capacity())
    }

    /// Returns the UID and generation of the object, which change with every edit of its spec.
    pub(crate) fn spec_generation(&self) -> Option<(&Uid, i64)> {
        let cached = self.object()?;
        Some((&cached.uid, cached.generation))
    }

    /// Returns `true` if something outside the spec prevents a client from reusing its lease.
    pub(crate) fn forbids_reuse(&self, uid: &Uid) -> bool {
        self.has_unusable_names(uid)
            || self.is_deleting()
            || self.quarantine().is_some()
            || self.standing() != Standing::Current
    }

    /// Requests a status write that records a pass-through. Requests start without a lease only
    /// after that write.
    pub(crate) fn request_pass_through(&mut self) {
        self.is_pass_through_wanted |= !self.records_pass_through();
    }

    pub(crate) fn recount(&self) -> &RecountPhase {
        &self.recount
    }

    /// Sets the recount phase, as driven by `ledger/recount.rs`. Returns the previous phase.
    pub(crate) fn set_recount(&mut self, recount: RecountPhase) -> RecountPhase {
        std::mem::replace(&mut self.recount, recount)
    }

    /// Returns the final state of the previous incarnation, if known, which lists the holders it
    /// may have granted.
    pub(crate) fn tombstone(&self) -> Option<&Tombstone> {
        self.tombstone.as_ref()
    }

    /// Reports in the limit's condition if more holders are running than a status can list. Returns
    /// `true` if it did.
    pub(crate) fn report_if_too_many_running(&mut self, running: usize) -> bool {
        self.recompute_usage();
        let too_many = running.max(self.usage.holders) > LEASES_MAX;
        if too_many {
            let message =
                format!("{running} holders are running, more than the maximum of {LEASES_MAX}");
            self.write.report(&message);
        }
        too_many
    }

    /// Returns the requests to reconcile when this limit changes.
    pub(crate) fn named_by(&self) -> &BTreeSet<Uid> {
        &self.named_by
    }

    /// Sets whether this request is reconciled when the limit changes.
    pub(crate) fn set_named_by(&mut self, uid: &Uid, named: bool) {
        if named {
            self.named_by.insert(uid.clone());
        } else {
            self.named_by.remove(uid);
        }
    }
}

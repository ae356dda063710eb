//! The ledger's representation of one version of a limit or lock.
//!
//! The shell parses the object. A part that fails to parse becomes [`Parsed::Broken`], so that one
//! invalid object never affects the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::bounds::REPORT_OLD_AFTER;
use super::ids::{
    Amount, Attempt, Batch, Epoch, HolderKind, Name, SlotCount, Token, Uid, Version, sum,
};
use super::limit_key::{LimitKey, LimitKind};
use super::named_slots::{LeaseSlotNames, NamedSlot, NamedSlots};
use super::selector::Admits;
use super::time::{Micros, Span};

/// The result of parsing one part of an object.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Parsed<T> {
    /// The parsed value.
    Read(T),
    /// The parse error.
    Broken(Arc<str>),
}

impl<T> Parsed<T> {
    /// Returns the value, or `None` if parsing failed.
    pub fn read(&self) -> Option<&T> {
        match self {
            Self::Read(part) => Some(part),
            Self::Broken(_) => None,
        }
    }
}

/// One version of a limit or lock.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LimitObject {
    /// The kind, namespace and name.
    pub key: LimitKey,
    /// The UID of this incarnation.
    pub uid: Uid,
    /// The resource version.
    pub version: Version,
    /// The generation of the spec.
    pub generation: i64,
    /// Whether deletion has been requested.
    pub deleting: bool,
    /// The configuration set by users.
    pub spec: Parsed<LimitSpec>,
    /// The state written by controllers.
    pub status: Parsed<Arc<LimitState>>,
    /// The family that this limit is derived from, if any.
    pub owner: Option<Owner>,
    /// Holders whose leases an administrator has released by annotation.
    pub released: BTreeSet<Uid>,
    /// The administrator's reason, if the limit is quarantined by annotation. A quarantined limit
    /// grants nothing, and recounts its running holders afterwards.
    pub quarantine: Option<Arc<str>>,
    /// The reported usage outside Sluice, if any.
    pub external_usage: Option<ExternalUsage>,
    /// For a family, a warning about an override or pod label that matches no pod.
    pub unmatched_setting: Option<Arc<str>>,
}

impl LimitObject {
    /// Returns whether the spec is valid and has `perWorker`.
    pub fn is_family(&self) -> bool {
        self.spec.read().is_some_and(|spec| spec.family.is_some())
    }

    /// Returns the external usage if it counts against this limit. It does not for a family, which
    /// has no slots itself, for a rate limit or lock, which cannot be used externally, or for a
    /// named limit, because a report does not say which names are in use.
    pub fn counted_external_usage(&self) -> Option<ExternalUsage> {
        let spec = self.spec.read()?;
        let counts = self.key.kind == LimitKind::Limit
            && spec.family.is_none()
            && spec.decay.is_none()
            && spec.names.is_none();
        if counts { self.external_usage } else { None }
    }

    /// Returns when a controller first observed the current mode, by the server's clock.
    ///
    /// Returns `None` if the object has always been `Active`, if no controller has recorded the
    /// current mode yet, and for a worker limit, whose mode follows its family.
    pub fn mode_since(&self) -> Option<Micros> {
        let (mode, since) = self.recorded_mode()?;
        (mode == self.spec.read()?.mode).then_some(since)
    }

    /// Returns the mode in the `Inactive` condition, which may lag behind the spec, and its time.
    pub(crate) fn recorded_mode(&self) -> Option<(Mode, Micros)> {
        let condition = self.status.read()?.conditions.get(INACTIVE)?;
        let mode = [Mode::Active, Mode::Paused, Mode::Disabled]
            .into_iter()
            .find(|mode| *mode.as_str() == *condition.reason)?;
        Some((mode, condition.since))
    }
}

/// The most recently reported usage of a limit outside Sluice.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ExternalUsage {
    /// The number of slots in use.
    pub slots: SlotCount,
    /// The time of the measurement, by the reporter's clock.
    pub counted_at: Micros,
}

impl ExternalUsage {
    /// Formats the usage for a message, including its age if the report is stale.
    pub fn describe(&self, now: Micros) -> String {
        let usage = format!("{} used outside Sluice", self.slots);
        let age = Span(now.0.saturating_sub(self.counted_at.0) / 1000);
        if age < REPORT_OLD_AFTER {
            return usage;
        }
        format!("{usage} {} min ago", age.0 / 60_000)
    }
}

/// The owner reference of a worker limit.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Owner {
    /// The UID of the family. Empty if the limit was restored from a backup without its owner.
    pub uid: Uid,
    /// The family generation that the derived spec was computed from.
    pub generation: i64,
    /// The slots that the family assigned to this worker in that generation, if known.
    pub slots: Option<SlotCount>,
    /// The slots that a user has set, as last recorded by a controller.
    pub manual_slots: Option<SlotCount>,
    /// Whether `slots` came from an override, if that was recorded.
    pub is_overridden: Option<bool>,
}

impl Owner {
    /// Returns `true` if the worker limit was restored without its owner reference.
    pub(crate) fn is_orphaned(&self) -> bool {
        self.uid.as_str().is_empty()
    }
}

/// The operating mode of a limit or lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Mode {
    /// Grants normally.
    Active,
    /// Grants nothing new. Holders retain their slots.
    Paused,
    /// Never blocks, and does not count holders.
    Disabled,
}

impl Mode {
    /// Returns the name of the mode in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Active => "Active",
            Self::Paused => "Paused",
            Self::Disabled => "Disabled",
        }
    }
}

/// The type of the condition that records when the mode changed. Its reason is the mode.
pub(crate) const INACTIVE: &str = "Inactive";

/// The policy for overtaking a blocked request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Order {
    /// No request may overtake.
    Strict,
    /// Requests that fit may overtake until the blocked request has waited for `reserve_after`.
    Backfill {
        /// The wait time after which the blocked request reserves the slots it needs.
        reserve_after: Span,
    },
}

/// How namespaces share the slots of a limit.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Sharing {
    /// Requests are served regardless of namespace.
    FirstCome,
    /// The namespace that holds the fewest slots per weight is served first.
    Fair,
}

/// The settings of one namespace that differ from the limit's.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct NamespaceShare {
    /// The weight for fair sharing, instead of 1. Set only with [`Sharing::Fair`] and without decay.
    pub weight: Option<u64>,
    /// The maximum number of slots, instead of [`LimitSpec::namespace_max`].
    pub max: Option<SlotCount>,
}

/// The evidence required before a holder's slots are reassigned.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ReleasePolicy {
    /// Termination may be presumed, after a settling time.
    Presumed {
        /// How long termination must have been presumed.
        settle: Span,
    },
    /// Termination must be proven.
    Confirmed,
}

/// The spec of a limit or lock.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LimitSpec {
    /// The capacity in slots ([`super::ids::LOCK_SLOTS`] for a lock).
    pub capacity: SlotCount,
    /// The operating mode.
    pub mode: Mode,
    /// The user's reason for the pause. `None` unless the mode is `Paused`, and for a worker, whose
    /// reason is in its family.
    pub pause_reason: Option<Arc<str>>,
    /// The policy for overtaking a blocked request.
    pub order: Order,
    /// Whether a namespace's current usage affects the grant order.
    pub sharing: Sharing,
    /// The namespaces that the limit serves.
    pub admits: Admits,
    /// When the slots of a terminated holder are freed.
    pub release: ReleasePolicy,
    /// How long after its grace period a pod that is still terminating is presumed dead.
    pub terminating_timeout: Option<Span>,
    /// Set for a startup limit: how long a pod that is not Ready retains its slots.
    pub startup_timeout: Option<Span>,
    /// Set for a family, whose slots are held in one limit per worker.
    pub family: Option<FamilySpec>,
    /// The refill rate, if this is a limit with decay.
    pub decay: Option<Decay>,
    /// The maximum number of slots that one namespace may hold, unless it has its own.
    pub namespace_max: Option<SlotCount>,
    /// The weights and maximums of individual namespaces.
    pub namespace_shares: BTreeMap<Name, NamespaceShare>,
    /// The maximum lease duration for claims, and the default for claims that specify none.
    pub lease: Option<Span>,
    /// How long slots remain occupied after a claim's lease expires.
    pub lock_delay: Span,
    /// Idle time, with no holders and no waiting requests, after which the limit is deleted.
    /// Worker limits use their family's setting instead.
    pub idle: Option<Span>,
    /// The slot names and the paused names, if this is a named limit.
    pub names: Option<Arc<NamedSlots>>,
}

impl LimitSpec {
    /// Creates a spec with the given capacity and the API's defaults.
    pub const fn new(capacity: SlotCount) -> Self {
        Self {
            capacity,
            mode: Mode::Active,
            pause_reason: None,
            order: Order::Backfill {
                reserve_after: Span::seconds(60),
            },
            sharing: Sharing::FirstCome,
            admits: Admits::Same,
            release: ReleasePolicy::Presumed {
                settle: Span::seconds(10),
            },
            terminating_timeout: None,
            startup_timeout: None,
            family: None,
            decay: None,
            namespace_max: None,
            namespace_shares: BTreeMap::new(),
            lease: None,
            lock_delay: Span(0),
            idle: None,
            names: None,
        }
    }

    /// Returns a namespace's entry in `namespace_shares`, or an empty one.
    pub fn share_of(&self, namespace: &Name) -> NamespaceShare {
        let share = self.namespace_shares.get(namespace);
        share.copied().unwrap_or_default()
    }

    /// Returns `true` if any namespace has a weight.
    pub(crate) fn has_weights(&self) -> bool {
        self.namespace_shares
            .values()
            .any(|share| share.weight.is_some())
    }

    /// Returns the most slots that a namespace may hold, if there is such a bound.
    pub fn max_slots_of(&self, namespace: &Name) -> Option<SlotCount> {
        self.share_of(namespace).max.or(self.namespace_max)
    }

    /// Returns `true` if a running holder of this kind gets a lease when it has none.
    ///
    /// Kubernetes does not record that a pod was once Ready, so a startup limit that adopted pods
    /// would count them again after a failed probe.
    pub fn adopts(&self, kind: HolderKind) -> bool {
        self.startup_timeout.is_none() || kind != HolderKind::Pod
    }

    /// Returns the spec of a worker's limit: this family's spec with the worker's slots, mode and
    /// paused names, and without the family section.
    #[must_use]
    pub fn for_worker(&self, worker: &Name) -> Self {
        let slots = self
            .family
            .as_ref()
            .map(|family| &family.overrides)
            .and_then(|overrides| overrides.get(worker));
        let names = self.names.as_ref().map(|names| names.for_worker(worker));
        Self {
            capacity: slots.map_or(self.capacity, |slots| SlotCount::from(*slots)),
            mode: self
                .worker_pause(worker)
                .map_or(self.mode, |_| Mode::Paused),
            pause_reason: None,
            family: None,
            names: names.map(Arc::new),
            admits: self.admits.clone(),
            namespace_shares: self.namespace_shares.clone(),
            ..*self
        }
    }

    /// Returns the reason, possibly empty, if this family pauses the worker individually. A
    /// `Disabled` family pauses no worker.
    pub fn worker_pause(&self, worker: &Name) -> Option<&Arc<str>> {
        if self.mode == Mode::Disabled {
            return None;
        }
        self.family.as_ref()?.paused.get(worker)
    }

    /// Returns the number of names that are listed but not in service. For a family, these are the
    /// names that no override puts in service either.
    pub fn unused_names(&self) -> SlotCount {
        let used = self
            .family
            .iter()
            .flat_map(|family| family.overrides.values())
            .map(|slots| SlotCount::from(*slots))
            .fold(self.capacity, SlotCount::max);
        let listed = self.names.as_ref().map_or(0, |names| names.count());
        listed.saturating_sub(used)
    }

    /// Iterates over the paused names that are in service, with their reasons.
    pub fn paused_names(&self) -> impl Iterator<Item = (&Name, &Arc<str>)> {
        self.names.iter().flat_map(|names| {
            names
                .paused()
                .iter()
                .filter(|(name, _)| names.is_in_service(name, self.capacity))
        })
    }

    /// Returns the state of every listed name in list order, followed by the names that were
    /// removed from the list but are still held. The result is empty for an unnamed limit.
    pub fn named_slots(&self, status: &LimitState) -> Vec<NamedSlot> {
        let mut holders: BTreeMap<&Name, Vec<Uid>> = BTreeMap::new();
        for lease in status.entries() {
            for name in lease.names() {
                holders.entry(name).or_default().push(lease.uid.clone());
            }
        }

        let names = self.names.as_deref();
        let slot = |name: &Name, holders: Vec<Uid>| NamedSlot {
            name: name.clone(),
            in_service: names.is_some_and(|names| names.is_in_service(name, self.capacity)),
            paused: names.and_then(|names| names.paused().get(name).cloned()),
            holders,
        };

        let listed = names.into_iter().flat_map(NamedSlots::list);
        let mut slots: Vec<NamedSlot> = listed
            .map(|name| slot(name, holders.remove(name).unwrap_or_default()))
            .collect();
        slots.extend(holders.into_iter().map(|(name, uids)| slot(name, uids)));
        slots
    }
}

/// A refill rate, in slots per period.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Decay {
    /// The number of slots refilled in each period.
    pub slots: u32,
    /// The length of the period.
    pub period: Span,
}

/// The level of a leaky bucket: slots consumed and not yet refilled. Stored as a fixed-point
/// number, so that no fraction is lost.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Level {
    /// The number of parts consumed.
    pub parts: u64,
    /// The number of parts in one slot.
    pub parts_per_slot: u64,
}

/// The settings for deriving per-worker limits from a family.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct FamilySpec {
    /// The pod label that identifies the worker.
    pub label: Name,
    /// Slot counts for individual workers, by key segment. All other workers get the family's count.
    pub overrides: BTreeMap<Name, u32>,
    /// The individually paused workers, each with a reason that may be empty.
    pub paused: BTreeMap<Name, Arc<str>>,
    /// The maximum number of worker limits.
    pub workers_max: usize,
    /// Idle time, with no holders and no waiting requests, after which a worker limit is deleted.
    pub idle: Span,
}

/// Unknown fields written by a newer version, preserved as raw JSON.
pub type Extra = Option<Arc<str>>;

/// The status of a limit or lock: the durable state that controllers write.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct LimitState {
    /// The schema version, or 0 if the status was never written.
    pub schema: i64,
    /// The most recently reconciled generation of the spec.
    pub observed_generation: i64,
    /// The highest token issued so far.
    pub last_token: Token,
    /// The leadership term in which this status was written.
    pub epoch: Epoch,
    /// The leader of that term.
    pub leader: Option<Name>,
    /// The ID of the write that produced this status.
    pub batch: Option<Batch>,
    /// The ID of the preceding write.
    pub previous_batch: Option<Batch>,
    /// The limit's slot count at the time of the write, for autoscalers. `None` for a lock.
    pub slots: Option<SlotCount>,
    /// The number of slots in use, or of leases for a lock. Informational.
    pub in_use: i64,
    /// `in_use`, plus the slots not yet refilled if the limit has decay. `None` for a lock.
    pub taken: Option<SlotCount>,
    /// The number of waiting requests. Informational.
    pub waiting: i64,
    /// For a family, the workers whose limits may exist. Reference-counted, because every reconcile
    /// clones and compares the status.
    pub workers: Arc<BTreeSet<Name>>,
    /// For a family, the individually paused workers as of `observed_generation`, with the time at
    /// which each pause was first recorded. It acknowledges the pauses, and no grant depends on it.
    pub paused_workers: Arc<BTreeMap<Name, Micros>>,
    /// The leases of the current holders.
    pub leases: Vec<Lease>,
    /// Running holders that were counted although they did not fit.
    pub adopted: Vec<Lease>,
    /// Whether the recount has completed: this incarnation has counted all running holders, so it
    /// may grant.
    pub fenced: bool,
    /// Whether gates may be opening without a lease, because the limit is or was `Disabled`.
    pub open: bool,
    /// For a limit with decay, the slots consumed and not yet refilled at the time of the write.
    pub level: Option<Level>,
    /// For a named limit, the index at which the search for the next free name starts. Any value
    /// is safe.
    pub next_name: Option<u32>,
    /// Informational conditions. Reference-counted, because a status is cloned more often than its
    /// conditions change.
    pub conditions: Arc<BTreeMap<Arc<str>, Condition>>,
    /// Unknown fields.
    pub extra: Extra,
}

/// The record of one holder in a limit's status.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Lease {
    /// The UID of the holder.
    pub uid: Uid,
    /// The kind of the holder.
    pub kind: HolderKind,
    /// The namespace of the holder, for display and for live reads.
    pub namespace: Name,
    /// The name of the holder, for display and for live reads.
    pub name: Name,
    /// The amount granted.
    pub amount: Amount,
    /// The fencing token.
    pub token: Token,
    /// The number of acquisitions that the lease covers. Each has a separate token, and `token` is
    /// the last.
    pub uses: u32,
    /// The holder's own refill rate, if it has an allotment of the limit's rate.
    pub refills: Option<Decay>,
    /// The attempt that the lease was granted for.
    pub attempt: Attempt,
    /// The time of the grant. Informational.
    pub granted_at: Micros,
    /// How long the lease remains if its holder vanishes without releasing it. If the holder is
    /// already gone, the remaining time.
    pub linger: Option<Span>,
    /// The names of the slots, if a named limit granted them.
    pub slot_names: Option<LeaseSlotNames>,
    /// Unknown fields.
    pub extra: Extra,
}

impl Lease {
    /// Returns the names of the slots, which is empty if the lease has none.
    pub fn names(&self) -> &[Name] {
        self.slot_names.as_deref().unwrap_or_default()
    }

    /// Returns `true` if the lease has a name for each of its slots.
    pub(crate) fn is_named(&self) -> bool {
        SlotCount::try_from(self.names().len()) == Ok(self.amount.slots())
    }
}

/// A status condition of a limit or lock.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Condition {
    /// Whether the condition is true.
    pub is_true: bool,
    /// A machine-readable CamelCase reason.
    pub reason: Arc<str>,
    /// A human-readable message.
    pub message: Arc<str>,
    /// The spec generation that the condition was computed for.
    pub generation: i64,
    /// When `is_true` last changed.
    pub since: Micros,
}

impl LimitState {
    /// Returns the total slots of `leases` and `adopted`.
    pub fn slots(&self) -> SlotCount {
        sum(self.entries().map(|lease| lease.amount.slots()))
    }

    /// Returns the slots of pooled claims and rate allotments. `is_reused` reports whether a
    /// claim's client may reuse it.
    pub(crate) fn pooled(&self, is_reused: impl Fn(&Uid) -> bool) -> SlotCount {
        let is_pooled = |lease: &&Lease| lease.uses > 1 || lease.refills.is_some();
        sum(self
            .entries()
            .filter(is_pooled)
            .filter(|lease| is_reused(&lease.uid))
            .map(|lease| lease.amount.slots()))
    }

    /// Returns the slots that are held, excluding those consumed for a rate.
    pub fn held(&self) -> SlotCount {
        sum(self.entries().map(|lease| lease.amount.held()))
    }

    /// Iterates over `leases` and `adopted`.
    pub fn entries(&self) -> impl Iterator<Item = &Lease> {
        self.leases.iter().chain(&self.adopted)
    }
}

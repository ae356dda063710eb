//! The checker's view of one version of a limit or lock.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::request::{Amount, Entry, text};
use super::slot_names::read_spec_names;
use super::version::{Kind, ObjectRef};

const RELEASE: &str = "sluice.dev/release";
const OUTSIDE: &str = "sluice.dev/outside";
const PARENT: &str = "sluice.dev/parent-generation";
const WORKER_LABEL: &str = "sluice.dev/worker";
/// `maxWorkers`, if the spec does not have it.
const WORKERS_MAX: usize = 100;
/// `startup.timeoutSeconds`, if the spec does not have it.
const STARTUP_SECONDS: i64 = 600;

/// One version of a limit or lock.
#[derive(Clone, Debug, PartialEq)]
pub struct Limit {
    pub kind: Kind,
    pub uid: String,
    /// Capacity of a limit. For a lock, only the modes of its holders matter.
    pub slots: i64,
    /// The names of the slots in list order, with a range expanded. Empty for an unnamed limit.
    pub slot_names: Vec<String>,
    /// The keys of `spec.pausedNames`.
    pub paused_names: BTreeSet<String>,
    /// How many of these slots are used outside Sluice, as last reported.
    pub outside: i64,
    /// How many of these slots the holders of one namespace may have, unless it has its own maximum.
    pub namespace_max: Option<i64>,
    /// The `maxSlots` of individual namespaces.
    pub max_by_namespace: BTreeMap<String, i64>,
    /// Whether the queue order depends on each namespace's usage.
    pub is_fair: bool,
    pub mode: Mode,
    /// Set for a family: the pod label that names the worker.
    pub family_label: Option<String>,
    /// Maximum number of workers of a family.
    pub workers_max: usize,
    /// The key segments of the workers in `spec.pausedWorkers`.
    pub paused_workers: BTreeSet<String>,
    /// UIDs of its owners.
    pub owners: BTreeSet<String>,
    /// Whether it was restored from a backup without its owner. Its family recognises it by its annotation.
    pub has_lost_owner: bool,
    pub allows: Allows,
    /// Whether slots are freed only with proof that their holder has terminated.
    pub confirmed: bool,
    /// Whether a pod that stays terminating is presumed dead. A history has no times, so the simulation checks the delay.
    pub has_terminating_timeout: bool,
    /// The timeout, if this is a startup limit.
    pub startup_seconds: Option<i64>,
    /// The longest lease that it grants to a claim, if its owner has set one.
    pub lease_seconds: Option<i64>,
    /// Holders that an operator released by annotation.
    pub released: BTreeSet<String>,
    /// The refill rate, if it is a rate limit.
    pub decay: Option<Decay>,
    pub status: Status,
}

/// A refill rate: `slots` per `seconds`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decay {
    pub slots: i64,
    pub seconds: i64,
}

impl Decay {
    pub(super) fn read(decay: &Value) -> Option<Self> {
        decay.is_object().then(|| Self {
            slots: decay["slots"].as_i64().unwrap_or(1),
            seconds: decay["perSeconds"].as_i64().unwrap_or(1),
        })
    }
}

/// Slots that were used and not yet refilled, in fractional units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level {
    pub units: i64,
    pub units_per_slot: i64,
}

impl Level {
    /// No slots.
    pub(super) const EMPTY: Self = Self {
        units: 0,
        units_per_slot: 1,
    };
}

/// Whether a limit grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Active,
    Paused,
    Disabled,
}

/// Which namespaces it serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allows {
    Same,
    All,
    /// Selected by labels of namespaces, which a history does not contain.
    Selected,
}

/// The status, which controllers write.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Status {
    /// The format version, or 0 if the status was never written.
    pub schema: i64,
    pub last_token: i64,
    /// Number of the leader's term.
    pub epoch: i64,
    /// The leader of that term.
    pub leader: Option<String>,
    pub batch: Option<String>,
    pub previous_batch: Option<String>,
    pub fenced: bool,
    pub open: bool,
    pub leases: Vec<Entry>,
    pub adopted: Vec<Entry>,
    pub level: Option<Level>,
    /// Number of entries that could not be parsed.
    pub unreadable: usize,
}

impl Limit {
    /// Returns how many slots the holders of a namespace may have, if that is bounded.
    pub(crate) fn max_of(&self, namespace: &str) -> Option<i64> {
        let own = self.max_by_namespace.get(namespace);
        own.copied().or(self.namespace_max)
    }

    pub(super) fn read(kind: Kind, object: &Value) -> Self {
        let metadata = &object["metadata"];
        let spec = &object["spec"];
        let family = &spec["perWorker"];
        let workers_max = family["maxWorkers"].as_u64();
        let released = metadata["annotations"][RELEASE].as_str();
        let released = released.into_iter().flat_map(|uids| uids.split(','));
        let owners = metadata["ownerReferences"].as_array().into_iter().flatten();
        let paused = spec["pausedNames"].as_object().into_iter().flatten();
        let paused_workers = spec["pausedWorkers"].as_object().into_iter().flatten();
        let shares = spec["namespaceShares"].as_object().into_iter().flatten();
        let is_derived = metadata["annotations"][PARENT].is_string();
        Self {
            kind,
            has_lost_owner: is_derived && metadata["ownerReferences"].is_null(),
            uid: text(&metadata["uid"]),
            slots: spec["slots"].as_i64().unwrap_or(0),
            slot_names: read_spec_names(&spec["slotNames"]),
            paused_names: paused.map(|(name, _)| name.clone()).collect(),
            outside: outside(kind, object),
            namespace_max: spec["maxSlotsPerNamespace"].as_i64(),
            max_by_namespace: shares
                .filter_map(|(name, share)| Some((name.clone(), share["maxSlots"].as_i64()?)))
                .collect(),
            is_fair: spec["sharing"] == "Fair",
            mode: match spec["mode"].as_str() {
                Some("Paused") => Mode::Paused,
                Some("Disabled") => Mode::Disabled,
                _ => Mode::Active,
            },
            family_label: family.is_object().then(|| {
                let label = family["podLabel"].as_str();
                label.unwrap_or(WORKER_LABEL).to_owned()
            }),
            workers_max: workers_max.map_or(WORKERS_MAX, |most| {
                usize::try_from(most).unwrap_or(usize::MAX)
            }),
            paused_workers: paused_workers
                .map(|(worker, _)| super::worker::segment(worker))
                .collect(),
            owners: owners.map(|owner| text(&owner["uid"])).collect(),
            allows: match spec["allowedNamespaces"]["from"].as_str() {
                Some("All") => Allows::All,
                Some("Selector") => Allows::Selected,
                _ => Allows::Same,
            },
            confirmed: spec["releasePolicy"] == "Confirmed",
            has_terminating_timeout: spec["terminatingTimeoutSeconds"].is_number(),
            startup_seconds: spec["startup"].is_object().then(|| {
                let timeout = spec["startup"]["timeoutSeconds"].as_i64();
                timeout.unwrap_or(STARTUP_SECONDS)
            }),
            lease_seconds: spec["leaseDurationSeconds"].as_i64(),
            released: released
                .map(|uid| uid.trim().to_owned())
                .filter(|uid| !uid.is_empty())
                .collect(),
            decay: Decay::read(&spec["decay"]),
            status: Status::read(&object["status"]),
        }
    }

    /// Whether it serves a namespace, or may serve it: labels of namespaces are not known here.
    pub(super) fn may_serve(&self, object_ref: &ObjectRef, namespace: &str) -> bool {
        self.allows != Allows::Same || object_ref.namespace == namespace
    }

    /// Whether it certainly serves a namespace.
    pub(super) fn serves(&self, object_ref: &ObjectRef, namespace: &str) -> bool {
        self.allows == Allows::All || object_ref.namespace == namespace
    }

    /// Whether it never blocks, and its status is marked `open`: gates may open without a lease.
    pub(super) fn is_open(&self) -> bool {
        self.mode == Mode::Disabled && self.status.open
    }
}

/// Returns the external usage. It applies only to plain limits: no family, decay or slot names.
fn outside(kind: Kind, object: &Value) -> i64 {
    let spec = &object["spec"];
    let counts = kind == Kind::Limit
        && spec["perWorker"].is_null()
        && spec["decay"].is_null()
        && spec["slotNames"].is_null();
    if !counts {
        return 0;
    }

    let reported = object["metadata"]["annotations"][OUTSIDE].as_str();
    let number = reported.and_then(|it| it.split(' ').next());
    number.and_then(|it| it.parse().ok()).unwrap_or(0)
}

impl Status {
    fn read(status: &Value) -> Self {
        let non_empty = |field: &str| {
            let non_empty = status[field]
                .as_str()
                .filter(|non_empty| !non_empty.is_empty());
            non_empty.map(ToOwned::to_owned)
        };

        let mut unreadable = 0;
        let mut entries = |list: &str| -> Vec<Entry> {
            let all = status[list].as_array().map_or(&[][..], Vec::as_slice);
            let readable: Vec<_> = all.iter().filter_map(Entry::read).collect();
            unreadable += all.len() - readable.len();
            readable
        };

        let leases = entries("leases");
        let adopted = entries("adopted");
        let level = &status["level"];
        Self {
            schema: status["schema"].as_i64().unwrap_or(0),
            last_token: status["lastToken"].as_i64().unwrap_or(0),
            epoch: status["epoch"].as_i64().unwrap_or(0),
            leader: non_empty("leader"),
            batch: non_empty("batch"),
            previous_batch: non_empty("previousBatch"),
            fenced: status["fenced"] == true,
            open: status["open"] == true,
            leases,
            adopted,
            level: level.is_object().then(|| Level {
                units: level["units"].as_i64().unwrap_or(0),
                units_per_slot: level["unitsPerSlot"].as_i64().unwrap_or(1),
            }),
            unreadable,
        }
    }

    /// Leases and adopted holders.
    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.leases.iter().chain(&self.adopted)
    }

    pub(super) fn entry(&self, uid: &str) -> Option<&Entry> {
        self.entries().find(|entry| entry.uid == uid)
    }

    /// Slots of leases and adopted holders together; for a lock, the number of holders.
    pub(super) fn held(&self) -> i64 {
        slots(self.entries())
    }

    /// Slots of leases alone.
    pub(super) fn leased(&self) -> i64 {
        slots(self.leases.iter())
    }

    /// Returns `true` if a lock has an exclusive holder and another holder.
    pub(super) fn has_mode_conflict(&self) -> bool {
        self.entries().count() > 1
            && self
                .entries()
                .any(|entry| entry.amount == Amount::Exclusive)
    }
}

fn slots<'a>(entries: impl Iterator<Item = &'a Entry>) -> i64 {
    entries.fold(0_i64, |sum, entry| sum.saturating_add(entry.amount.slots()))
}

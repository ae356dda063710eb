//! The `ConcurrencyLimit` kind: a counting semaphore and its holders.
//!
//! The doc comments on the fields are user documentation: they become the descriptions in
//! `crds/concurrencylimits.yaml` and `docs/api.md`. The generated CRD is tested in `crds.rs`, and
//! against a real API server in `tests/it/crds.rs`.

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::key::quoted;
use crate::names;
use crate::rules::{self, SchemaRule};
use crate::slot_names::{
    BadSlotNames, MAX_PAUSE_REASON_LENGTH, MAX_PAUSED_NAMES, MAX_SLOT_NAME_LENGTH, MAX_SLOT_NAMES,
    SlotNames, check_paused,
};
use crate::spec::{
    AllowedNamespaces, MAX_PAUSED_WORKERS, MAX_SECONDS, MAX_SLOTS, MIN_LEASE_DURATION_SECONDS,
    Mode, Order, ReleasePolicy, Sharing, default_settle_seconds,
};
use crate::status::ConcurrencyLimitStatus;

pub use crate::spec::{Decay, MAX_WORKERS};

/// The default `maxWorkers`.
pub const DEFAULT_MAX_WORKERS: i32 = 100;
/// The default `idleSeconds`.
pub const DEFAULT_IDLE_SECONDS: i32 = 600;
/// The default `slots`, which matches the default `replicas` of a Deployment.
pub const DEFAULT_SLOTS: i32 = 1;
/// The default `reserveAfterSeconds`.
pub const DEFAULT_RESERVE_AFTER_SECONDS: i32 = 60;
/// The default `startup.timeoutSeconds`.
const DEFAULT_STARTUP_TIMEOUT_SECONDS: i32 = 600;
/// The maximum `reserveAfterSeconds`: a week, which exceeds the longest jobs of most clusters.
pub const MAX_RESERVE_AFTER_SECONDS: i32 = 604_800;
/// The maximum number of entries in `namespaceShares`.
pub const MAX_NAMESPACE_SHARES: usize = 64;
/// The maximum `weight` of a namespace.
pub const MAX_WEIGHT: i32 = 100;

/// Desired configuration of a `ConcurrencyLimit`.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "sluice.dev",
    version = "v1alpha1",
    kind = "ConcurrencyLimit",
    plural = "concurrencylimits",
    shortname = "climit",
    category = "sluice",
    namespaced,
    status = "ConcurrencyLimitStatus",
    derive = "PartialEq",
    doc = "ConcurrencyLimit is a pool of slots shared by pods. A pod that requests slots is not \
         scheduled until they are granted. Annotations refer to the limit `gpu--worker-1` as \
         `gpu:worker-1`.",
    scale(
        spec_replicas_path = ".spec.slots",
        status_replicas_path = ".status.slots",
        label_selector_path = ".status.selector"
    ),
    printcolumn(name = "Slots", type_ = "integer", json_path = ".spec.slots"),
    printcolumn(name = "In-Use", type_ = "integer", json_path = ".status.taken"),
    printcolumn(name = "Waiting", type_ = "integer", json_path = ".status.waiting"),
    printcolumn(name = "Mode", type_ = "string", json_path = ".spec.mode"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    // A family's slots are per worker, and its usage is a total.
    printcolumn(name = "Per-Worker", type_ = "string", json_path = ".spec.perWorker.podLabel"),
    // The last report of `sluice report`, with its time, so that a stale report is recognizable.
    printcolumn(name = "Outside", type_ = "string", json_path = ".metadata.annotations.sluice\\.dev/outside", priority = 1),
    printcolumn(name = "Names", type_ = "string", json_path = ".spec.slotNames", priority = 1),
    printcolumn(name = "Paused-Names", type_ = "string", json_path = ".spec.pausedNames", priority = 1),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].reason", priority = 1),
    printcolumn(name = "Worker", type_ = "string", json_path = ".metadata.labels.sluice\\.dev/worker", priority = 1),
    validation = &rules::NAME_IS_KEY,
    validation = &rules::SELECTOR_GIVEN,
    validation = &rules::NO_OVERCOMMIT,
    validation = &rules::STATUS_STAYS,
    validation = &rules::NAMED_SEGMENT_FITS,
    validation = &rules::NAMES_NEED_FORMAT
)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = rules::at(&[
    &rules::SLOTS_WITHIN_NAMES,
    &rules::NAMES_NEED_HOLDERS,
    &rules::NAMES_STAY,
    &rules::PAUSED_KEYS_APPLY,
    &rules::TIMEOUT_PRESUMES,
    &rules::STARTUP_ALONE,
    &rules::STARTUP_STAYS,
    &rules::PAUSED_WORKERS_APPLY,
    &rules::WEIGHTS_NEED_FAIR,
])))]
pub struct ConcurrencyLimitSpec {
    /// Number of slots. Defaults to 1. Lowering it never evicts running pods; new grants stop until
    /// usage is within the limit. Omit it from manifests if an autoscaler sets it.
    #[serde(default = "default_slots")]
    #[schemars(range(min = 0, max = MAX_SLOTS))]
    pub slots: i32,
    /// Names of the slots: a list of distinct names, or one inclusive range such as `0..3`. Each
    /// granted slot has one name, and no two holders share a name. The first `slots` names are in
    /// service, so set `slots` too. A name consists of letters and digits, separated by a single
    /// `-`, `_` or `.`. Once set, this field can be edited but not removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(min = 1, max = MAX_SLOT_NAMES),
        inner(length(max = MAX_SLOT_NAME_LENGTH)),
        extend(
            "x-kubernetes-list-type" = "atomic",
            "x-kubernetes-validations" = rules::at(&[
                &rules::NAMES_VALID,
                &rules::NAMES_RANGE_BOUNDED,
                &rules::NAMES_DISTINCT,
            ]),
        )
    )]
    pub slot_names: Vec<String>,
    /// Slot names that are not granted, each with a reason. The current holder keeps a paused name.
    /// With `perWorker`, the key `WORKER:NAME` pauses a name for one worker, and `NAME` for all.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "paused_names_schema")]
    pub paused_names: BTreeMap<String, String>,
    /// Operating mode. `Active` (default) grants free slots. `Paused` stops new grants; holders
    /// keep their slots. `Disabled` lets every pod start and does not count holders.
    #[serde(default)]
    pub mode: Mode,
    /// Reason for the pause, which is displayed to the users who wait for this limit. Ignored
    /// unless `mode` is `Paused`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = MAX_PAUSE_REASON_LENGTH))]
    pub pause_reason: String,
    /// If set, each worker gets a separate limit with `slots` slots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_worker: Option<PerWorker>,
    /// Workers that get no new grants, by the value of the pod label, each with a reason. Holders
    /// keep their slots. Requires `perWorker`, and has no effect with `mode: Disabled`. Omit it
    /// from manifests, so that applying them retains the entries of `sluice pause`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "paused_workers_schema")]
    pub paused_workers: BTreeMap<String, String>,
    /// Queueing policy among waiting pods of equal priority. With `Backfill` (default), a pod that
    /// fits can overtake a blocked pod until that pod has waited `reserveAfterSeconds`. With
    /// `Strict`, no pod overtakes another.
    #[serde(default)]
    pub order: Order,
    /// Seconds after which a blocked pod can no longer be overtaken and free slots are reserved for
    /// it. Applies only to `order: Backfill`.
    #[serde(default = "default_reserve_after_seconds")]
    #[schemars(range(min = 0, max = MAX_RESERVE_AFTER_SECONDS))]
    pub reserve_after_seconds: i32,
    /// Fairness policy among waiting pods of equal priority. With `FirstCome` (default), the oldest
    /// pod is next. With `Fair`, the next pod is from the namespace that holds the fewest slots per
    /// weight. Namespaces that hold equally many take turns. With `decay`, they share the rate
    /// equally.
    #[serde(default)]
    pub sharing: Sharing,
    /// Namespaces whose pods can use this limit. Defaults to the limit's namespace only.
    #[serde(default)]
    pub allowed_namespaces: AllowedNamespaces,
    /// Policy for a pod that is gone, although its termination is unconfirmed, as after a force
    /// deletion. `Presumed` (default) releases its slots after `settleSeconds`. `Confirmed` retains
    /// them until termination is confirmed or an administrator releases them. A pod on a lost node
    /// is not gone yet, and retains its slots; see `terminatingTimeoutSeconds`.
    #[serde(default)]
    pub release_policy: ReleasePolicy,
    /// Seconds to wait before releasing the slots of a pod that is gone, if its termination is
    /// unconfirmed. If the pod was already terminating, they start when its grace period ends, or
    /// after one hour. Applies only to `releasePolicy: Presumed`.
    #[serde(default = "default_settle_seconds")]
    #[schemars(range(min = 0, max = MAX_SECONDS))]
    pub settle_seconds: i32,
    /// Seconds after its grace period at which a pod that is still terminating, as on a lost node,
    /// is presumed dead and released. The pod may still be running. If unset, it holds until it
    /// terminates or its Node is deleted. Does not apply to whole Jobs, and is not allowed with
    /// `releasePolicy: Confirmed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "i32", range(min = 0, max = MAX_SECONDS))]
    pub terminating_timeout_seconds: Option<i32>,
    /// If set, this is a startup limit: a pod releases its slots when it first becomes Ready, and
    /// is not counted again. Not allowed with `decay`, `perWorker`, `slotNames` or
    /// `releasePolicy: Confirmed`. Once set, this field can be edited but not removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub startup: Option<Startup>,
    /// Refill rate. If set, this is a rate limit. Held slots start to refill after they are
    /// released.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decay: Option<Decay>,
    /// Maximum number of slots that the pods and claims of one namespace can hold in total.
    /// Defaults to all slots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_SLOTS))]
    pub max_slots_per_namespace: Option<i32>,
    /// Weights and maximums of individual namespaces, by name. They do not allow a namespace to use
    /// the limit; see `allowedNamespaces`. With `perWorker`, they apply to each worker.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend(
        "maxProperties" = MAX_NAMESPACE_SHARES,
        "x-kubernetes-validations" = rules::at(&[&rules::SHARE_KEYS_VALID]),
    ))]
    pub namespace_shares: BTreeMap<String, NamespaceShare>,
    /// Maximum and default number of seconds that a claim's grant lasts without a renewal. A dead
    /// client blocks others for that long, unless it requested a shorter lease. If unset, a claim
    /// gets 60 and can request up to 3600.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = MIN_LEASE_DURATION_SECONDS, max = MAX_SECONDS))]
    pub lease_duration_seconds: Option<i32>,
    /// Seconds that slots remain in use after a claim's lease expires, so that the holder's
    /// in-flight requests can complete.
    #[serde(default)]
    #[schemars(range(min = 0, max = MAX_SECONDS))]
    pub lock_delay_seconds: i32,
}

/// Weight and maximum of one namespace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NamespaceShare {
    /// Weight of the namespace. Defaults to 1. A free slot goes to the waiting namespace with the
    /// fewest held slots per weight. Nothing is reserved or preempted. Requires `sharing: Fair`,
    /// and is not allowed with `decay`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_WEIGHT))]
    pub weight: Option<i32>,
    /// Maximum number of slots that the namespace can hold. Replaces `maxSlotsPerNamespace`, and
    /// can be higher or lower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_SLOTS))]
    pub max_slots: Option<i32>,
}

/// Configuration of the per-worker limits of a family.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PerWorker {
    /// Pod label whose value is the worker's name. A pod without this label keeps waiting.
    #[serde(default = "default_pod_label")]
    #[schemars(length(min = 1, max = 317))]
    pub pod_label: String,
    /// Number of slots for individual workers, by the value of the pod label. Overrides `spec.slots`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "overrides_schema")]
    pub overrides: BTreeMap<String, i32>,
    /// Maximum number of active workers. A new worker replaces the one that has been idle longest,
    /// or waits if none is idle.
    #[serde(default = "default_max_workers")]
    #[schemars(range(min = 1, max = MAX_WORKERS))]
    pub max_workers: i32,
    /// Seconds without holders or waiting pods after which a worker's limit is deleted.
    #[serde(default = "default_idle_seconds")]
    #[schemars(range(min = 0, max = MAX_SECONDS))]
    pub idle_seconds: i32,
}

impl Default for PerWorker {
    fn default() -> Self {
        Self {
            pod_label: default_pod_label(),
            overrides: BTreeMap::new(),
            max_workers: DEFAULT_MAX_WORKERS,
            idle_seconds: DEFAULT_IDLE_SECONDS,
        }
    }
}

/// Configuration of a startup limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Startup {
    /// State in which a pod releases its slots. The only value is `Ready`.
    pub until: StartupEnd,
    /// Seconds after its grant at which a pod that is not Ready releases its slots. The pod is not
    /// stopped.
    #[serde(default = "default_startup_timeout_seconds")]
    #[schemars(range(min = 1, max = MAX_SECONDS))]
    pub timeout_seconds: i32,
}

/// The state of a pod that completes its startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub enum StartupEnd {
    /// The pod's `Ready` condition is true.
    Ready,
}

impl Startup {
    /// Returns a configuration that counts a pod until it is Ready, for at most this many seconds.
    pub const fn until_ready(timeout_seconds: i32) -> Self {
        Self {
            until: StartupEnd::Ready,
            timeout_seconds,
        }
    }
}

impl Default for ConcurrencyLimitSpec {
    fn default() -> Self {
        Self::with_slots(DEFAULT_SLOTS)
    }
}

impl ConcurrencyLimitSpec {
    /// Returns a spec with the given number of slots and defaults for all other fields.
    pub fn with_slots(slots: i32) -> Self {
        Self {
            slots,
            slot_names: Vec::new(),
            paused_names: BTreeMap::new(),
            mode: Mode::default(),
            pause_reason: String::new(),
            per_worker: None,
            paused_workers: BTreeMap::new(),
            order: Order::default(),
            reserve_after_seconds: DEFAULT_RESERVE_AFTER_SECONDS,
            sharing: Sharing::default(),
            allowed_namespaces: AllowedNamespaces::default(),
            release_policy: ReleasePolicy::default(),
            settle_seconds: default_settle_seconds(),
            terminating_timeout_seconds: None,
            startup: None,
            decay: None,
            max_slots_per_namespace: None,
            namespace_shares: BTreeMap::new(),
            lease_duration_seconds: None,
            lock_delay_seconds: 0,
        }
    }

    /// Returns a spec with one slot for each name, and defaults for all other fields.
    ///
    /// The entries are names, or one range such as `0..3`. Invalid entries are reported later, by
    /// [`Self::checked_names`] or the API server. Without entries, the limit has no slots.
    pub fn with_names(entries: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let slot_names: Vec<String> = entries.into_iter().map(Into::into).collect();
        let slots = SlotNames::parse(&slot_names).map_or(0, |names| names.count());
        Self {
            slot_names,
            ..Self::with_slots(slots)
        }
    }

    /// Parses `slotNames` and checks it against the other fields, including `pausedNames`. Returns
    /// `None` if the limit has no names. [`crate::slot_names::check_key`] checks its key.
    pub fn checked_names(&self) -> Result<Option<SlotNames>, BadSlotNames> {
        if self.slot_names.is_empty() {
            return match self.paused_names.keys().next() {
                Some(key) => Err(BadSlotNames::PausedWithoutNames { entry: quoted(key) }),
                None => Ok(None),
            };
        }

        let parsed = SlotNames::parse(&self.slot_names)?;
        let names = parsed.names().len();
        if self.decay.is_some() {
            return Err(BadSlotNames::RateLimit);
        }
        if self.mode == Mode::Disabled {
            return Err(BadSlotNames::Disabled);
        }

        if self.slots > parsed.count() {
            let slots = self.slots;
            return Err(BadSlotNames::TooManySlots { slots, names });
        }
        let mut overrides = self
            .per_worker
            .iter()
            .flat_map(|per_worker| &per_worker.overrides);
        if let Some((worker, &slots)) = overrides.find(|(_, slots)| **slots > parsed.count()) {
            let worker = quoted(worker);
            return Err(BadSlotNames::TooManyWorkerSlots {
                worker,
                slots,
                names,
            });
        }

        check_paused(&self.paused_names, self.per_worker.is_some())?;
        Ok(Some(parsed))
    }
}

fn default_slots() -> i32 {
    DEFAULT_SLOTS
}

fn default_reserve_after_seconds() -> i32 {
    DEFAULT_RESERVE_AFTER_SECONDS
}

fn default_startup_timeout_seconds() -> i32 {
    DEFAULT_STARTUP_TIMEOUT_SECONDS
}

fn default_pod_label() -> String {
    names::WORKER.to_owned()
}

fn default_max_workers() -> i32 {
    DEFAULT_MAX_WORKERS
}

fn default_idle_seconds() -> i32 {
    DEFAULT_IDLE_SECONDS
}

fn paused_names_schema(_: &mut SchemaGenerator) -> Schema {
    reasons_schema(MAX_PAUSED_NAMES, &rules::PAUSED_KEYS_VALID)
}

fn paused_workers_schema(_: &mut SchemaGenerator) -> Schema {
    reasons_schema(MAX_PAUSED_WORKERS, &rules::PAUSED_WORKERS_VALID)
}

/// Returns the schema of a map from a paused name or worker to the reason.
fn reasons_schema(max_entries: usize, key_rule: &SchemaRule) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": max_entries,
        // Without the default, the API server would drop an entry whose reason is null.
        "additionalProperties": {"type": "string", "maxLength": MAX_PAUSE_REASON_LENGTH, "default": ""},
        "x-kubernetes-validations": rules::at(&[key_rule]),
    })
}

/// Returns the schema of `overrides`. The derive macro has no attribute for bounds on map values.
fn overrides_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": MAX_WORKERS,
        "additionalProperties": {"type": "integer", "format": "int32", "minimum": 0, "maximum": MAX_SLOTS},
    })
}

//! The status of a limit or lock: its persistent ledger.
//!
//! Limits and locks share one record, [`LedgerStatus`], and differ only in the amount that a lease
//! holds: a number of slots ([`SlotCount`]) or a lock mode ([`LockHold`]). Only the controller
//! writes the status, always as a whole and conditional on the resourceVersion that it read.
//!
//! Unknown fields are preserved in `extra`, which is not part of the schema, so that an older
//! controller never erases a newer controller's data. Timestamps are informational; no decision
//! depends on them. `tests/it/crds.rs` tests these types against a real API server.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::request::{MAX_ENTRIES, MAX_WEIGHT};
use crate::rules;
use crate::slot_names::{MAX_GRANTED_NAMES, MAX_SLOT_NAME_LENGTH, MAX_SLOT_NAMES};
use crate::spec::{Decay, MAX_PAUSED_WORKERS, MAX_SECONDS, MAX_SLOTS, MAX_WORKERS};

/// The status schema version that the first release can read. A status that uses newer features has
/// a higher `schema`.
pub const STATUS_SCHEMA: i32 = 1;
/// A label selector that matches no pod, because it requires a label to be both present and absent.
pub const NO_PODS: &str = "sluice.dev/none,!sluice.dev/none";
/// The maximum token. Integers up to this value are exact in every JSON parser.
pub const MAX_TOKEN: i64 = 1 << 52;
/// The maximum number of leases of one object, and separately of adopted holders.
pub const MAX_LEASES: usize = 1000;
/// The maximum number of slots in one lease, reached if every entry of an annotation names the same
/// limit. The lease of a running pod must be recorded even if it exceeds the limit's slots.
pub const MAX_LEASE_SLOTS: i64 = MAX_ENTRIES as i64 * MAX_WEIGHT as i64;
/// The maximum number of acquisitions that can use one lease.
pub const MAX_USES: i32 = 1_000_000;
/// The maximum length of a UID.
pub const MAX_UID_LENGTH: usize = 64;
/// The maximum epoch.
pub const MAX_EPOCH: i64 = 1 << 52;
/// The maximum length of a leader ID.
pub const MAX_LEADER_LENGTH: usize = 64;
/// The maximum length of a batch ID.
pub const MAX_BATCH_LENGTH: usize = 64;

/// The maximum time that a lease remains after its claim disappears, in seconds. It covers 1.05
/// times the maximum lease duration plus the maximum lock delay.
pub const MAX_LINGER_SECONDS: i32 = 3 * MAX_SECONDS;
/// The maximum level and the maximum units per slot. Integers up to this value are exact in every
/// JSON parser.
pub const MAX_LEVEL: i64 = 1 << 52;

/// Fields that are unknown to this version.
pub type Extra = BTreeMap<String, Value>;

/// Current state of a limit or lock. Written by the controller.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(
    rename_all = "camelCase",
    default,
    bound(deserialize = "A: Deserialize<'de>")
)]
#[schemars(extend("x-kubernetes-validations" = rules::at(&[
    &rules::TOKENS_WITHIN_LAST,
    &rules::ONE_LEASE_EACH,
    &rules::BATCH_CHAIN,
    &rules::HOLDERS_BY_BATCH,
    &rules::ONE_LEADER,
])))]
pub struct LedgerStatus<A> {
    /// Schema version of this status; 0 before the first write. A controller does not modify
    /// objects with a newer version than it supports.
    #[schemars(range(min = 0))]
    pub schema: i32,
    /// Generation of the spec that the conditions describe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Highest fencing token issued so far. Never decreases.
    #[schemars(
        range(min = 0, max = MAX_TOKEN),
        extend("x-kubernetes-validations" = rules::at(&[&rules::TOKEN_NEVER_BACK]))
    )]
    pub last_token: i64,
    /// Number of the leadership term in which this status was written. Never decreases.
    #[schemars(
        range(min = 0, max = MAX_EPOCH),
        extend("x-kubernetes-validations" = rules::at(&[&rules::EPOCH_NEVER_BACK]))
    )]
    pub epoch: i64,
    /// Identity of the controller process that was the leader in that term.
    #[schemars(length(max = MAX_LEADER_LENGTH))]
    pub leader: String,
    /// ID of the write that produced this status.
    #[schemars(length(max = MAX_BATCH_LENGTH))]
    pub batch: String,
    /// ID of the preceding write.
    #[schemars(length(max = MAX_BATCH_LENGTH))]
    pub previous_batch: String,
    /// Number of slots in use for a limit, or number of holders for a lock. Includes adopted
    /// holders.
    /// For a family, the total over its workers.
    #[schemars(range(min = 0))]
    pub in_use: i32,
    /// Number of waiting requests. Can lag by five seconds, or longer when many limits change.
    /// For a family, the total over its workers.
    #[schemars(range(min = 0))]
    pub waiting: i32,
    /// Whether the initial recount of already running pods is complete. Nothing is granted until it
    /// is.
    pub fenced: bool,
    /// Whether pods may have started without being counted because of `mode: Disabled`. Nothing is
    /// granted until they are counted.
    pub open: bool,
    /// Leases of the current holders.
    #[schemars(length(max = MAX_LEASES), extend("default" = [], "x-kubernetes-list-type" = "atomic"))]
    pub leases: Vec<Lease<A>>,
    /// Holders that were found running but exceed the capacity. Nothing is granted while this list
    /// is not empty.
    #[schemars(length(max = MAX_LEASES), extend("default" = [], "x-kubernetes-list-type" = "atomic"))]
    pub adopted: Vec<Lease<A>>,
    /// Current conditions: `Ready` (true even if all slots are in use), `Saturated`,
    /// `OverCommitted`, `Quarantined`, `Unguarded` and `Inactive`.
    #[schemars(
        length(max = 16),
        extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"])
    )]
    pub conditions: Vec<Condition>,
    /// Unknown fields, preserved on write.
    #[serde(flatten)]
    #[schemars(skip)]
    pub extra: Extra,
}

/// Current state of a `ConcurrencyLimit`. Written by the controller.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
#[schemars(transform = add_name_rule)]
pub struct ConcurrencyLimitStatus {
    /// The fields that limits and locks share.
    #[serde(flatten)]
    pub ledger: LedgerStatus<SlotCount>,
    /// Effective number of slots: the value of `spec.slots` when this status was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = MAX_SLOTS))]
    pub slots: Option<i32>,
    /// Number of slots that were held or not yet refilled when this status was written. Without
    /// `decay`, it equals `inUse`. Displayed by `kubectl get`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub taken: Option<i32>,
    /// Label selector that matches no pod. Autoscalers require a selector to scale the number of
    /// slots.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), extend("default" = NO_PODS))]
    pub selector: Option<String>,
    /// Workers whose limits exist or are being created.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_WORKERS), extend("x-kubernetes-list-type" = "atomic"))]
    pub workers: Vec<ReservedWorker>,
    /// Entries of `spec.pausedWorkers` that the controller enforces. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused_workers: Option<PausedWorkers>,
    /// Consumed capacity that has not been refilled yet. Set only for a limit with `decay`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub level: Option<Level>,
    /// Index in the slot names at which the search for the next free name starts, so that names are
    /// granted round-robin. Set only for a limit with `slotNames`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = MAX_SLOT_NAMES))]
    pub next_name: Option<i32>,
}

/// The controller's acknowledgement of a family's `spec.pausedWorkers`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PausedWorkers {
    /// Generation of the spec that `since` describes. If it differs from
    /// `status.observedGeneration`, the status was written by an older controller, which does not
    /// pause workers.
    pub observed_generation: i64,
    /// Time at which a controller first observed each pause, by the last segment of the worker's
    /// key.
    #[schemars(extend("maxProperties" = MAX_PAUSED_WORKERS))]
    pub since: BTreeMap<String, Time>,
}

/// Appends the rule for slot names to the rules of [`LedgerStatus`], which `extend` would replace.
fn add_name_rule(status: &mut Schema) {
    if let Some(Value::Array(shared)) = status.get_mut("x-kubernetes-validations") {
        shared.push(rules::validation(&rules::ONE_LEASE_PER_NAME));
    }
}

/// The leaky bucket level of a limit with `decay` when the status was written: capacity that is
/// consumed but not held.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Level {
    /// Consumed capacity in fixed-point units, which avoid rounding errors. One slot is
    /// `unitsPerSlot` units.
    #[schemars(range(min = 0, max = MAX_LEVEL))]
    pub units: i64,
    /// Number of units per slot.
    #[schemars(range(min = 1, max = MAX_LEVEL))]
    pub units_per_slot: i64,
    /// Unknown fields, preserved on write.
    #[serde(flatten)]
    #[schemars(skip)]
    pub extra: Extra,
}

/// Status of a `Lock`.
pub type LockStatus = LedgerStatus<LockHold>;

/// A record of the slots or lock granted to one holder.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = omit_names_without_slots)]
pub struct Lease<A> {
    /// UID of the holder. This identifies the holder; the name is informational.
    #[schemars(length(min = 1, max = MAX_UID_LENGTH))]
    pub uid: String,
    /// Kind of the holder. Omitted for pods, to keep a status with up to 1000 leases small.
    #[serde(default, skip_serializing_if = "HolderKind::is_pod")]
    pub kind: HolderKind,
    /// Namespace of the holder. Omitted if it is the namespace of the limit or lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub namespace: Option<String>,
    /// Name of the holder.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// The number of slots or the lock mode.
    #[serde(flatten)]
    pub amount: A,
    /// Names of the slots, one for each. Set only for a limit with `slotNames`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = MAX_GRANTED_NAMES),
        inner(length(max = MAX_SLOT_NAME_LENGTH)),
        extend("x-kubernetes-list-type" = "atomic")
    )]
    pub slot_names: Vec<String>,
    /// Fencing token. Higher than the token of every earlier lease for this key.
    #[schemars(range(min = 0, max = MAX_TOKEN))]
    pub token: i64,
    /// Number of consecutive acquisitions that the client can use this lease for; `token` belongs
    /// to the last one. Omitted if 1.
    #[serde(default = "one_use", skip_serializing_if = "is_one_use")]
    #[schemars(range(min = 1, max = MAX_USES))]
    pub uses: i32,
    /// Attempt of the request that the lease belongs to. Omitted for the first attempt, 0.
    #[serde(default, skip_serializing_if = "is_first")]
    #[schemars(range(min = 0))]
    pub attempt: i64,
    /// Time at which the lease was granted.
    pub granted_at: Time,
    /// Seconds that the slots remain in use after the claim is deleted without being released, or after
    /// a terminating pod is force-deleted. Once the holder is gone, the number of seconds remaining.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = MAX_LINGER_SECONDS))]
    pub linger_seconds: Option<i32>,
    /// Unknown fields, preserved on write.
    #[serde(flatten)]
    #[schemars(skip)]
    pub extra: Extra,
}

/// Removes `slotNames` from the schema of a lock's lease, which has no slots.
fn omit_names_without_slots(lease: &mut Schema) {
    if let Some(Value::Object(fields)) = lease.get_mut("properties")
        && !fields.contains_key("slots")
    {
        fields.remove("slotNames");
    }
}

/// Lease on slots of a limit.
pub type SlotLease = Lease<SlotCount>;
/// Lease on a lock.
pub type LockLease = Lease<LockHold>;

/// The slots that a lease holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SlotCount {
    /// Number of slots.
    #[schemars(range(min = 1, max = MAX_LEASE_SLOTS))]
    pub slots: i32,
    /// Whether the slots are consumed from a limit with `decay` rather than held. They are moved to
    /// `level` after the request is granted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rate: bool,
    /// Share of the limit's rate that is allotted to the holder: the rate at which the holder's
    /// slots refill.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comes_back: Option<Decay>,
}

/// The mode in which a lease holds a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LockHold {
    /// Lock mode. `Exclusive` allows no other holders. `Shared` allows other shared holders.
    pub mode: LockMode,
}

/// The mode in which a lock is held.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
pub enum LockMode {
    /// Other shared holders are allowed.
    Shared,
    /// No other holders are allowed.
    Exclusive,
}

/// The kind of a holder.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
pub enum HolderKind {
    /// A pod.
    #[default]
    Pod,
    /// A `SlotClaim`.
    Claim,
    /// A `Job`, on behalf of all its pods.
    Job,
}

impl HolderKind {
    fn is_pod(&self) -> bool {
        *self == Self::Pod
    }
}

fn one_use() -> i32 {
    1
}

#[allow(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn is_one_use(uses: &i32) -> bool {
    *uses == 1
}

#[allow(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn is_first(attempt: &i64) -> bool {
    *attempt == 0
}

/// A worker of a family.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReservedWorker {
    /// Name of the worker: the last segment of its limit's key.
    #[schemars(length(min = 1, max = 253))]
    pub worker: String,
    /// Unknown fields, preserved on write.
    #[serde(flatten)]
    #[schemars(skip)]
    pub extra: Extra,
}

impl<A> Default for LedgerStatus<A> {
    fn default() -> Self {
        Self {
            schema: 0,
            observed_generation: None,
            last_token: 0,
            epoch: 0,
            leader: String::new(),
            batch: String::new(),
            previous_batch: String::new(),
            in_use: 0,
            waiting: 0,
            fenced: false,
            open: false,
            leases: Vec::new(),
            adopted: Vec::new(),
            conditions: Vec::new(),
            extra: Extra::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ConcurrencyLimit, Lock};
    use serde_json::json;

    fn lease() -> Value {
        json!({
            "uid": "u1", "kind": "Claim", "namespace": "team", "name": "p1", "slots": 2, "token": 41, "attempt": 1,
            "grantedAt": "2026-11-21T10:00:00Z", "renewedBy": {"future": [1, 2]},
        })
    }

    #[test]
    fn newer_status_round_trips() {
        let status = json!({
            "schema": 1, "observedGeneration": 3, "lastToken": 41, "batch": "b2", "previousBatch": "b1", "inUse": 2,
            "waiting": 5, "fenced": true, "open": false, "leases": [lease()], "adopted": [lease()], "conditions": [],
            "epoch": 7, "leader": "x", "term": {"id": "x"}, "workers": [{"worker": "w1", "since": "later"}],
        });
        let read: ConcurrencyLimitStatus = serde_json::from_value(status.clone()).unwrap();
        assert_eq!(
            (read.ledger.last_token, read.ledger.leases[0].amount.slots),
            (41, 2)
        );
        assert_eq!(read.workers[0].worker, "w1");
        assert_eq!(read.ledger.extra.keys().collect::<Vec<_>>(), ["term"]);
        assert_eq!(serde_json::to_value(&read).unwrap(), status);
    }

    #[test]
    fn lock_keeps_modes_and_unknown_fields() {
        let lease = json!({
            "uid": "u", "name": "p", "mode": "Shared", "token": 1, "grantedAt": "2026-11-21T10:00:00Z",
            "slots": 3,
        });
        let read: LockStatus =
            serde_json::from_value(json!({"leases": [lease], "workers": []})).unwrap();
        assert_eq!(read.leases[0].amount.mode, LockMode::Shared);
        // Default values are not written.
        assert_eq!(
            (read.leases[0].kind, read.leases[0].attempt),
            (HolderKind::Pod, 0)
        );
        assert_eq!(serde_json::to_value(&read.leases[0]).unwrap(), lease);
        assert!(read.extra.contains_key("workers"));
    }

    #[test]
    fn missing_fields_use_schema_defaults() {
        let limit: ConcurrencyLimit = serde_json::from_value(json!({
            "apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit", "metadata": {"name": "gpu"},
            "spec": {"slots": 3}, "status": {},
        }))
        .unwrap();
        assert_eq!(limit.spec, crate::ConcurrencyLimitSpec::with_slots(3));
        assert_eq!(limit.status, Some(ConcurrencyLimitStatus::default()));
        let lock: Lock = serde_json::from_value(json!({
            "apiVersion": "sluice.dev/v1alpha1", "kind": "Lock", "metadata": {"name": "l"}, "spec": {},
        }))
        .unwrap();
        assert_eq!(lock.spec, crate::LockSpec::default());
    }

    #[test]
    fn malformed_status_is_an_error() {
        for status in [
            json!({"leases": [{}]}),
            json!({"lastToken": "x"}),
            json!({"leases": 1}),
            json!([]),
        ] {
            assert!(
                serde_json::from_value::<ConcurrencyLimitStatus>(status.clone()).is_err(),
                "{status}"
            );
        }
    }
}

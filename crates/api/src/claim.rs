//! The `SlotClaim` kind: a process's request for slots and locks, and its outcome.
//!
//! A pod carries its request in annotations. A process creates a claim instead if it does not run
//! in a dedicated pod, or needs slots for only part of its lifetime. The holder writes and renews
//! the spec; only the controller writes the status.
//!
//! The doc comments on the fields are user documentation: they become the descriptions in
//! `crds/slotclaims.yaml` and `docs/api.md`. The generated CRD is tested in `crds.rs`, and against
//! a real API server in `tests/it/crds.rs`.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::{CustomResource, CustomResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::granted::{GrantedKind, GrantedLease, MAX_GRANTED_LEASES};
use crate::key::{MAX_NAME_LENGTH, MAX_NAMESPACE_LENGTH};
use crate::request::{MAX_ENTRIES, MAX_ONLY_LATEST_LENGTH, MAX_WEIGHT};
use crate::rules;
use crate::slot_names::{MAX_GRANTED_NAMES, MAX_SLOT_NAME_LENGTH};
use crate::spec::{Decay, MAX_SECONDS};
use crate::status::{LockMode, MAX_LEASE_SLOTS, MAX_TOKEN, MAX_UID_LENGTH, MAX_USES};
use crate::via::{MAX_VIA_LENGTH, Via};

pub use crate::spec::MIN_LEASE_DURATION_SECONDS;

/// The default `leaseDurationSeconds`, used if neither the claim nor its limits set one.
pub const DEFAULT_LEASE_DURATION_SECONDS: i32 = 60;
/// The maximum lease duration of a claim with `renew.until`, in seconds: 24 hours.
pub const MAX_HOLD_SECONDS: i32 = 86_400;
/// The `status.reason` of a granted claim whose `renew.until` the controller enforces.
pub const HOLD_REASON: &str = "Hold";
/// The maximum wait or hold time of a claim, in seconds: one year.
pub const MAX_CLAIM_SECONDS: i32 = 31_536_000;
/// The maximum priority of a claim, as for a user-defined PriorityClass. The minimum is its
/// negation.
pub const MAX_PRIORITY: i32 = 1_000_000_000;
/// The maximum length of `spec.holder`.
pub const MAX_HOLDER_LENGTH: usize = 256;
/// The maximum length of a user name.
pub const MAX_USER_LENGTH: usize = 512;
/// The maximum length of a session ID, which is also used as a label value.
pub const MAX_SESSION_LENGTH: usize = 63;
/// The maximum length of a key with a namespace prefix.
pub const MAX_QUALIFIED_KEY_LENGTH: usize = MAX_NAMESPACE_LENGTH + 1 + MAX_NAME_LENGTH;
/// The maximum number of acquisitions that can use one claim concurrently.
pub const MAX_COPIES: i32 = 10_000;
/// The maximum `renew.seq`.
pub const MAX_SEQ: i64 = 1 << 52;
/// The maximum increase of `renew.seq` in one renewal.
pub const MAX_SEQ_STEP: i64 = 1_000;
/// The maximum length of `renew.time` and `renew.until`.
pub const MAX_TIME_LENGTH: usize = 35;
/// Pattern of `renew.time` and `renew.until`.
pub const TIME_PATTERN: &str = r"^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?(Z|[+-][0-9]{2}:[0-9]{2})$";
/// Pattern of `onlyLatest`.
pub const ONLY_LATEST_PATTERN: &str = r"^[a-z0-9]+([-.][a-z0-9]+)*$";
/// The maximum length of `status.message`.
pub const MAX_MESSAGE_LENGTH: usize = 1024;

/// The request of a `SlotClaim`. Immutable, except for `session`, `user`, `copies`, `renew` and
/// `release`.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "sluice.dev",
    version = "v1alpha1",
    kind = "SlotClaim",
    plural = "slotclaims",
    shortname = "sclaim",
    category = "sluice",
    namespaced,
    status = "SlotClaimStatus",
    derive = "PartialEq",
    doc = "SlotClaim is a client's request for slots and locks. The client renews it while \
         working, and sets spec.release when it is done.",
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reason"),
    printcolumn(name = "Limit", type_ = "string", json_path = ".spec.slots[0].limit"),
    printcolumn(name = "Lock", type_ = "string", json_path = ".spec.locks[0].lock"),
    printcolumn(name = "Holder", type_ = "string", json_path = ".spec.holder"),
    printcolumn(name = "User", type_ = "string", json_path = ".spec.user", priority = 1),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    // A string, because a column of type date displays a future time as invalid.
    printcolumn(name = "Until", type_ = "string", json_path = ".spec.renew.until"),
    // Displays the first grant that has names.
    printcolumn(name = "Names", type_ = "string", json_path = ".status.grants[*].slotNames", priority = 1),
    validation = &rules::CLAIM_STAYS,
    validation = &rules::CLAIM_ASKS,
    validation = &rules::CLAIM_RATE_HAS_NO_LOCKS,
    validation = &rules::CLAIM_COPIES_REUSABLE,
    validation = &rules::CLAIM_MIN_SLOTS,
    validation = &rules::CLAIM_BACK_OFF,
    validation = &rules::CLAIM_RENEWS_FORWARD,
    validation = &rules::CLAIM_RELEASED_FOR_GOOD,
    validation = &rules::CLAIM_FINAL,
    validation = &rules::CLAIM_ATTEMPT_NEVER_BACK
)]
#[serde(rename_all = "camelCase", default)]
pub struct SlotClaimSpec {
    /// Human-readable description of the holder, such as a host, a run or a purpose.
    #[schemars(length(max = MAX_HOLDER_LENGTH))]
    pub holder: String,
    /// Limits to acquire, with the number of slots of each. Entries for the same limit are summed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_ENTRIES), extend("default" = [], "x-kubernetes-list-type" = "atomic"))]
    pub slots: Vec<ClaimSlots>,
    /// Locks to acquire.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_ENTRIES), extend("default" = [], "x-kubernetes-list-type" = "atomic"))]
    pub locks: Vec<ClaimLock>,
    /// Type of the request. With `Concurrency` (default), slots are held until they are released or
    /// lost. With `RateLimit`, slots are consumed from limits with `decay` and refill over time.
    /// `BackOff` suspends such limits for as long as the claim is granted.
    pub kind: ClaimKind,
    /// Queue priority; higher values go first. As for pods, values above 0 are capped at the
    /// maximum that an administrator allows.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = -MAX_PRIORITY, max = MAX_PRIORITY))]
    pub priority: Option<i32>,
    /// Maximum number of seconds to wait before the claim becomes `TimedOut`. With 0, the claim
    /// times out unless it can be granted immediately.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = MAX_CLAIM_SECONDS))]
    pub timeout_seconds: Option<i32>,
    /// Seconds that a grant lasts without a renewal, up to the maximum that its limits and locks
    /// allow. Defaults to their shortest `leaseDurationSeconds`, or 60 if none is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = MIN_LEASE_DURATION_SECONDS, max = MAX_SECONDS))]
    pub lease_duration_seconds: Option<i32>,
    /// Seconds after the grant at which the claim is revoked, even if it is renewed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_CLAIM_SECONDS))]
    pub max_hold_seconds: Option<i32>,
    /// Action if a limit or lock does not exist or is too small when the claim is created: `Deny`
    /// (default), `Wait`, or `Ignore` (continue without those that do not exist).
    pub if_missing: ClaimIfMissing,
    /// Group name, such as `deploy-shop`. Among the claims and pods in this namespace with the same
    /// name, only the newest keeps waiting. Older waiting claims are `Denied` with reason
    /// `Superseded`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = MAX_ONLY_LATEST_LENGTH), extend("pattern" = ONLY_LATEST_PATTERN))]
    pub only_latest: Option<String>,
    /// Pod that the holder runs in. If set, the claim lasts as long as that pod and needs no
    /// renewals.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod_ref: Option<PodReference>,
    /// User that created the claim, verified by an admission policy. Only this user can change or
    /// delete the claim, or transfer it by setting this field to another user.
    #[schemars(length(max = MAX_USER_LENGTH))]
    pub user: String,
    /// Random ID of the holder's process and attempt. A process takes over the claim by writing its
    /// own ID, and the previous holder then loses it.
    #[schemars(length(max = MAX_SESSION_LENGTH))]
    pub session: String,
    /// Whether the client can reuse the grant for consecutive acquisitions. The client releases the
    /// slots when it no longer needs them, or when the controller recalls them
    /// (`status.allowedCopies`). With `kind: RateLimit` and a single limit, the claim is allotted a
    /// share of the rate (`status.comesBack`).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub reusable: bool,
    /// Whether another process can take over the claim by name. The grant then includes several
    /// fencing tokens (`status.uses`), so that each holder has a higher token than the previous
    /// one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub takeover: bool,
    /// Number of acquisitions that can use the grant concurrently, each with all of `slots`.
    /// Defaults to 1. The claim waits for the slots of one acquisition, and gets more only if they
    /// are free at that time (`status.copies`). While the claim is granted, the client can lower
    /// this number to release slots. Requires `reusable`; not allowed with locks or
    /// `kind: RateLimit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_COPIES))]
    pub copies: Option<i32>,
    /// Most recent renewal.
    pub renew: Renewal,
    /// Set to true to release the slots. This cannot be undone.
    pub release: bool,
}

impl SlotClaimSpec {
    /// Returns the number of acquisitions that can use the claim concurrently. While the claim is
    /// pending, this is the requested number. Afterwards, it is the number of granted copies that
    /// the client retains.
    pub fn copies_in(&self, status: &SlotClaimStatus) -> u32 {
        let requested = self.copies.unwrap_or(1);
        let copies = match status.phase {
            ClaimPhase::Pending => requested,
            _ => requested.min(status.copies.unwrap_or(1)),
        };
        u32::try_from(copies).unwrap_or(1).max(1)
    }

    /// Returns whether the claim is a hold: `renew.until` is set and applies to it.
    pub fn is_hold(&self) -> bool {
        self.renew.until.is_some()
            && self.pod_ref.is_none()
            && !self.reusable
            && self.kind == ClaimKind::Concurrency
    }

    /// Returns the end time of a hold, or `None` if the claim is not a hold or `renew.until` is not
    /// a valid timestamp.
    pub fn hold_until(&self) -> Option<Timestamp> {
        if !self.is_hold() {
            return None;
        }
        self.renew.until.as_deref()?.parse().ok()
    }
}

/// A request for slots of one limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClaimSlots {
    /// Key of the limit, such as `gpu`, `gpu:worker-1` or `licences/matlab`.
    #[schemars(length(min = 1, max = MAX_QUALIFIED_KEY_LENGTH))]
    pub limit: String,
    /// Number of slots.
    #[serde(default = "one_slot")]
    #[schemars(range(min = 1, max = MAX_WEIGHT))]
    pub slots: i32,
    /// Worker of a family: any label value. `limit: gpu, worker: worker-1` is equivalent to `gpu:worker-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = MAX_NAME_LENGTH))]
    pub worker: Option<String>,
    /// Fewest slots that a `RateLimit` claim accepts. If the limit can never have all of `slots`
    /// free beside its current holders, the claim takes as many as it can have, but at least this
    /// number. `status.grants` reports the amount. Not allowed with `reusable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "i32", range(min = 1, max = MAX_WEIGHT))]
    pub min_slots: Option<u32>,
}

impl Default for ClaimSlots {
    fn default() -> Self {
        Self {
            limit: String::new(),
            slots: one_slot(),
            worker: None,
            min_slots: None,
        }
    }
}

/// A request for one lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClaimLock {
    /// Key of the lock, such as `deploy` or `team/schema`.
    #[schemars(length(min = 1, max = MAX_QUALIFIED_KEY_LENGTH))]
    pub lock: String,
    /// Lock mode. `Exclusive` (default) allows no other holders. `Shared` allows other shared
    /// holders.
    #[serde(default = "exclusive")]
    pub mode: LockMode,
}

/// The type of a claim's request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ClaimKind {
    /// Slots are held until they are released or lost.
    #[default]
    Concurrency,
    /// Slots are consumed once and refill over time.
    RateLimit,
    /// The limits, which must have `decay`, are suspended until the claim is released or lost.
    BackOff,
}

/// The action if a claim's limit or lock does not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ClaimIfMissing {
    /// The claim waits until the object is created.
    Wait,
    /// The claim is denied.
    #[default]
    Deny,
    /// The entry is ignored.
    Ignore,
}

/// A reference to a pod in the claim's namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodReference {
    /// Name of the pod.
    #[schemars(length(min = 1, max = MAX_NAME_LENGTH))]
    pub name: String,
    /// UID of the pod.
    #[schemars(length(min = 1, max = MAX_UID_LENGTH))]
    pub uid: String,
}

/// A lease renewal. Every attempt to renew has a distinct sequence number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Renewal {
    /// Sequence number of the renewal. Never decreases, and increases by at most 1000 per update.
    #[schemars(range(min = 0, max = MAX_SEQ))]
    pub seq: i64,
    /// Time at which the renewal was sent according to the holder's clock, such as
    /// `2026-01-31T09:30:00Z`. Informational only.
    // Not `format: date-time`: the API server accepts timestamps in that format that CEL or the
    // controller cannot parse, and a claim that cannot be parsed cannot be revoked. A plain string
    // is compared without parsing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = MAX_TIME_LENGTH), extend("pattern" = TIME_PATTERN))]
    pub time: Option<String>,
    /// Time on the API server's clock at which the holder gives up its slots, such as
    /// `2026-01-31T18:00:00Z`. It only shortens the lease. If it is set, limits without
    /// `leaseDurationSeconds` allow a lease of 24 hours instead of 1 hour. Ignored with `podRef`,
    /// `reusable` and `kind: RateLimit`.
    // A plain string, for the same reason as `time`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = MAX_TIME_LENGTH), extend("pattern" = TIME_PATTERN))]
    pub until: Option<String>,
}

/// Current state of a `SlotClaim`. Written by the controller.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SlotClaimStatus {
    /// Phase of the claim: `Pending` while it is waiting and `Granted` while it holds its slots.
    /// `Denied`, `TimedOut`, `Revoked` and `Released` are final. The slots of a `Revoked` claim can
    /// remain in use for some time, because its holder may not have noticed yet.
    pub phase: ClaimPhase,
    /// Attempt number. Raising it invalidates all earlier grants to the claim. 2^32 means that the
    /// request was abandoned.
    #[schemars(range(min = 0, max = LAST_ATTEMPT))]
    pub attempt: i64,
    /// Machine-readable CamelCase reason for the phase.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 64))]
    pub reason: String,
    /// Human-readable explanation of the reason.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = MAX_MESSAGE_LENGTH))]
    pub message: String,
    /// Number of requests ahead of this claim in the queue when `message` was written.
    /// Informational: it is not updated as the queue advances, and counting stops at 1000. Absent
    /// if the claim is not queued.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "i32", range(min = 0))]
    pub ahead: Option<u32>,
    /// Limit or lock that `reason` refers to, such as the one that blocked a `Pending` claim when
    /// `message` was written. Absent if the reason refers to none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<LimitReference>,
    /// Limits and locks granted to each acquisition. Entries for the same limit are merged.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_GRANTED_LEASES), extend("default" = [], "x-kubernetes-list-type" = "atomic"))]
    pub grants: Vec<ClaimGrant>,
    /// Number of consecutive acquisitions that can use the grant. Each has a separate fencing
    /// token: `grants` contains the tokens of the last, and those of the first are lower by
    /// `uses` - 1. Omitted if 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_USES))]
    pub uses: Option<i32>,
    /// Rate at which the granted slots refill for the client. All of them are available initially.
    /// Set only for a `RateLimit` claim with `spec.reusable`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comes_back: Option<Decay>,
    /// Number of acquisitions that can use the grant concurrently, fixed at grant time. Omitted
    /// if 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_COPIES))]
    pub copies: Option<i32>,
    /// Number of copies that the client can retain. Set when another request is waiting for the
    /// slots, or when a limit has changed. After its current acquisitions finish, the client lowers
    /// `spec.copies` to this number, or releases the claim if it is 0. For a share of a rate, 1
    /// asks the client to release it unless it uses it. Set only for a claim with `spec.reusable`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = MAX_COPIES))]
    pub allowed_copies: Option<i32>,
    /// Seconds that the grant lasts without a renewal, fixed at grant time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = MIN_LEASE_DURATION_SECONDS, max = MAX_SECONDS))]
    pub lease_duration_seconds: Option<i32>,
    /// Seconds that the slots remain in use after the lease expires, fixed at grant time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = MAX_SECONDS))]
    pub lock_delay_seconds: Option<i32>,
    /// Time at which the claim was granted. Informational only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub granted_at: Option<Time>,
    /// Time at which the grant would expire if it were never renewed. Informational only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Time>,
}

/// The maximum attempt, which means that the request was permanently abandoned.
pub const LAST_ATTEMPT: i64 = 1 << 32;

/// Identifies a limit or lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LimitReference {
    /// Kind of the object.
    pub kind: GrantedKind,
    /// Namespace of the object.
    #[schemars(length(max = MAX_NAMESPACE_LENGTH))]
    pub namespace: String,
    /// Key of the object.
    #[schemars(length(max = MAX_NAME_LENGTH))]
    pub key: String,
    /// Whether the key of a missing limit belongs to a lock, or that of a missing lock to a limit.
    /// Set only with reason `LimitNotFound`, unless `message` suggests a different key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_kind_exists: Option<bool>,
}

/// A limit or lock granted to a claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClaimGrant {
    /// Kind of the object.
    pub kind: GrantedKind,
    /// Namespace of the object.
    #[schemars(length(max = MAX_NAMESPACE_LENGTH))]
    pub namespace: String,
    /// Key of the object.
    #[schemars(length(max = MAX_NAME_LENGTH))]
    pub key: String,
    /// UID of the object.
    #[schemars(length(max = MAX_UID_LENGTH))]
    pub uid: String,
    /// Number of slots. Set only for a limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_LEASE_SLOTS))]
    pub slots: Option<i32>,
    /// Names of the slots, one for each. Set only for a limit with `slotNames`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = MAX_GRANTED_NAMES),
        inner(length(max = MAX_SLOT_NAME_LENGTH)),
        extend("x-kubernetes-list-type" = "atomic")
    )]
    pub slot_names: Vec<String>,
    /// Whether the slots were consumed from a limit with `decay`. They are not held, and refill
    /// over time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rate: bool,
    /// Lock mode. Set only for a lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<LockMode>,
    /// Fencing token, or 0 if the limit was disabled and did not count the claim. For a reusable
    /// grant, this is the token of the last use.
    #[schemars(range(min = 0, max = MAX_TOKEN))]
    pub token: i64,
    /// How the claim reached the limit: `key` for a worker of a family, or `plain`. The controller
    /// uses it to count the claim if the family becomes a plain limit. Set only if the key has
    /// several segments.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "Via::deserialize_if_known"
    )]
    #[schemars(with = "String", length(max = MAX_VIA_LENGTH))]
    pub via: Option<Via>,
}

/// Phase of a claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ClaimPhase {
    /// The claim is waiting.
    #[default]
    Pending,
    /// The holder has the requested slots and locks.
    Granted,
    /// The request was rejected.
    Denied,
    /// The timeout expired before the claim was granted.
    TimedOut,
    /// The lease expired, or the claim was forcibly revoked.
    Revoked,
    /// The holder released the claim.
    Released,
}

impl ClaimPhase {
    /// Returns whether the phase is final.
    pub fn is_final(self) -> bool {
        !matches!(self, Self::Pending | Self::Granted)
    }
}

impl ClaimGrant {
    /// Converts the grant to the form used in a pod's annotation. Returns `None` if the grant is
    /// invalid.
    pub fn lease(&self) -> Option<GrantedLease> {
        let lease = GrantedLease {
            kind: self.kind,
            namespace: self.namespace.clone(),
            key: self.key.clone(),
            uid: self.uid.clone(),
            slots: match self.slots {
                Some(slots) => Some(u32::try_from(slots).ok()?),
                None => None,
            },
            slot_names: self.slot_names.clone(),
            mode: self.mode,
            token: self.token,
            via: self.via,
        };
        lease.mention().is_ok().then_some(lease)
    }
}

/// Returns the CRD. The schema defaults `status`, so a new claim is displayed as `Pending` and
/// patches can test its status.
pub fn crd() -> CustomResourceDefinition {
    let mut crd = SlotClaim::crd();
    for version in &mut crd.spec.versions {
        let root = version
            .schema
            .as_mut()
            .and_then(|schema| schema.open_api_v3_schema.as_mut());
        let Some(parts) = root.and_then(|root| root.properties.as_mut()) else {
            continue;
        };

        if let Some(status) = parts.get_mut("status") {
            status.default = Some(JSON(serde_json::json!({})));
            status.nullable = None;
        }
    }
    crd
}

fn one_slot() -> i32 {
    1
}

fn exclusive() -> LockMode {
    LockMode::Exclusive
}

#[cfg(test)]
#[path = "claim_tests.rs"]
mod tests;

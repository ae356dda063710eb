//! `SlotClaim`: the request of a process for slots and locks, and what became of it.
//!
//! A pod carries its request in annotations; a process that is no pod of its own, or wants slots for a part of
//! its life only, writes a claim. The holder writes the spec and renews it; the controller alone writes the
//! status. The doc comments of the fields are user documentation: they become the descriptions in
//! `crds/slotclaims.yaml` and the rows of `docs/api.md`. Nothing here decides anything. Tested through the
//! generated CRD (`crds.rs`) and against a real server (`tests/it/crds.rs`).

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, CustomResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::granted::{GrantedKind, GrantedLease, MAX_GRANTED_LEASES};
use crate::key::{MAX_NAME_LENGTH, MAX_NAMESPACE_LENGTH};
use crate::request::{MAX_ENTRIES, MAX_ONLY_LATEST_LENGTH, MAX_WEIGHT};
use crate::rules;
use crate::spec::{Decay, MAX_SECONDS};
use crate::status::{LockMode, MAX_LEASE_SLOTS, MAX_TOKEN, MAX_UID_LENGTH, MAX_USES};

pub use crate::spec::MIN_LEASE_DURATION_SECONDS;

/// `leaseDurationSeconds` if neither the claim nor a limit that it names sets it.
pub const DEFAULT_LEASE_DURATION_SECONDS: i32 = 60;
/// Longest time that a claim waits or holds, in seconds: a year.
pub const MAX_CLAIM_SECONDS: i32 = 31_536_000;
/// Highest priority of a claim. The lowest is the same number below 0. A PriorityClass of users has the same bounds.
pub const MAX_PRIORITY: i32 = 1_000_000_000;
/// Longest description of a holder, in characters.
pub const MAX_HOLDER_LENGTH: usize = 256;
/// Longest name of a user, in characters.
pub const MAX_USER_LENGTH: usize = 512;
/// Longest id of a session, in characters: it is a label's value too.
pub const MAX_SESSION_LENGTH: usize = 63;
/// Longest key with a namespace before it, in characters.
pub const MAX_QUALIFIED_KEY_LENGTH: usize = MAX_NAMESPACE_LENGTH + 1 + MAX_NAME_LENGTH;
/// Most acquisitions that may use one claim at once.
pub const MAX_COPIES: i32 = 10_000;
/// Highest `renew.seq`.
pub const MAX_SEQ: i64 = 1 << 52;
/// Most that one renewal may raise `renew.seq` by.
pub const MAX_SEQ_STEP: i64 = 1_000;
/// Longest `renew.time`, in characters.
pub const MAX_TIME_LENGTH: usize = 35;
/// Pattern of `renew.time`.
pub const TIME_PATTERN: &str = r"^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?(Z|[+-][0-9]{2}:[0-9]{2})$";
/// Pattern of `onlyLatest`.
pub const ONLY_LATEST_PATTERN: &str = r"^[a-z0-9]+([-.][a-z0-9]+)*$";
/// Longest message of a claim's status, in characters.
pub const MAX_MESSAGE_LENGTH: usize = 1024;

/// Spec of a `SlotClaim`. All of it but `session`, `copies`, `renew` and `release` stays as it was created.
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
    doc = "Asks for slots and locks for a program. The program renews it while it works, and sets spec.release when it is done.",
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reason"),
    printcolumn(name = "Limit", type_ = "string", json_path = ".spec.slots[0].limit"),
    printcolumn(name = "Lock", type_ = "string", json_path = ".spec.locks[0].lock"),
    printcolumn(name = "Holder", type_ = "string", json_path = ".spec.holder"),
    printcolumn(name = "User", type_ = "string", json_path = ".spec.user", priority = 1),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = &rules::CLAIM_STAYS,
    validation = &rules::CLAIM_ASKS,
    validation = &rules::CLAIM_RATE_HAS_NO_LOCKS,
    validation = &rules::CLAIM_COPIES_REUSABLE,
    validation = &rules::CLAIM_RENEWS_FORWARD,
    validation = &rules::CLAIM_RELEASED_FOR_GOOD,
    validation = &rules::CLAIM_FINAL,
    validation = &rules::CLAIM_ATTEMPT_NEVER_BACK
)]
#[serde(rename_all = "camelCase", default)]
pub struct SlotClaimSpec {
    /// A description of the holder, such as a host, a run or a purpose.
    #[schemars(length(max = MAX_HOLDER_LENGTH))]
    pub holder: String,
    /// Limits, and how many slots of each. Several entries of one limit add up.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_ENTRIES), extend("default" = [], "x-kubernetes-list-type" = "atomic"))]
    pub slots: Vec<ClaimSlots>,
    /// Locks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_ENTRIES), extend("default" = [], "x-kubernetes-list-type" = "atomic"))]
    pub locks: Vec<ClaimLock>,
    /// `Concurrency` (default): held until released or lost. `RateLimit`: taken from limits with `decay`, never
    /// held; they come back with time.
    pub kind: ClaimKind,
    /// Place in the queue; higher is earlier. Capped as for pods: above 0 only as far as the operator allows.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = -MAX_PRIORITY, max = MAX_PRIORITY))]
    pub priority: Option<i32>,
    /// Seconds of waiting after which the claim is `TimedOut`. 0 tries once.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = MAX_CLAIM_SECONDS))]
    pub timeout_seconds: Option<i32>,
    /// Seconds that a grant lasts without a renewal, no longer than its limits and locks allow. By default the shortest
    /// `leaseDurationSeconds` of them, else 60.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = MIN_LEASE_DURATION_SECONDS, max = MAX_SECONDS))]
    pub lease_duration_seconds: Option<i32>,
    /// Seconds after which the claim is revoked, even if it is renewed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_CLAIM_SECONDS))]
    pub max_hold_seconds: Option<i32>,
    /// What to do if a limit or lock does not exist or is too small when the claim arrives: `Deny` (default), `Wait`, or
    /// `Ignore` (continue without those that do not exist).
    pub if_missing: ClaimIfMissing,
    /// A name such as `deploy-shop`. Of the claims and pods of this namespace with the same name, only the newest waits. Older ones that
    /// wait are `Denied` with the reason `Superseded`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = MAX_ONLY_LATEST_LENGTH), extend("pattern" = ONLY_LATEST_PATTERN))]
    pub only_latest: Option<String>,
    /// The pod that the holder runs in. The claim then lasts as long as that pod, without renewals.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod_ref: Option<PodReference>,
    /// The user that created the claim, which a policy checks. Only that user can change or delete it, and hand it over by
    /// writing another user here.
    #[schemars(length(max = MAX_USER_LENGTH))]
    pub user: String,
    /// Random id of the process and attempt. A process that takes over the claim writes its own id, and the previous holder
    /// has lost it.
    #[schemars(length(max = MAX_SESSION_LENGTH))]
    pub session: String,
    /// True if the program may use the grant for one acquisition after the other. It gives the slots back when it has no use for
    /// them, and when the controller asks for them (`status.allowedCopies`). With `kind: RateLimit` and one limit, the claim gets a part
    /// of the rate (`status.comesBack`).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub reusable: bool,
    /// True if another process may take over the claim by its name. The grant then has several fencing tokens (`status.uses`), so that
    /// each holder has a higher one than the holder before it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub takeover: bool,
    /// How many acquisitions can use the grant at once, each with all of `slots`. By default one. The claim waits for the slots of
    /// one acquisition, and gets those of more if they are free at once (`status.copies`). While the claim is granted, the program can lower
    /// this number to give slots back. Only with `reusable`, without locks, and not with `kind: RateLimit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_COPIES))]
    pub copies: Option<i32>,
    /// The last renewal.
    pub renew: Renewal,
    /// Set to true to release the slots. This cannot be undone.
    pub release: bool,
}

impl SlotClaimSpec {
    /// Returns how many acquisitions can use a claim with this status at once. While the claim waits, this is the
    /// number that was asked for. Afterwards it is how many of the granted ones its program keeps.
    pub fn copies_in(&self, status: &SlotClaimStatus) -> u32 {
        let asked = self.copies.unwrap_or(1);
        let copies = match status.phase {
            ClaimPhase::Pending => asked,
            _ => asked.min(status.copies.unwrap_or(1)),
        };
        u32::try_from(copies).unwrap_or(1).max(1)
    }
}

/// Slots of one limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClaimSlots {
    /// Key of the limit, as in `gpu`, `gpu:worker-1` or `licences/matlab`.
    #[schemars(length(min = 1, max = MAX_QUALIFIED_KEY_LENGTH))]
    pub limit: String,
    /// How many slots.
    #[serde(default = "one_slot")]
    #[schemars(range(min = 1, max = MAX_WEIGHT))]
    pub slots: i32,
    /// Worker of a family: `limit: gpu, worker: worker-1` is `gpu:worker-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = MAX_NAME_LENGTH))]
    pub worker: Option<String>,
}

/// One lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClaimLock {
    /// Key of the lock, as in `deploy` or `team/schema`.
    #[schemars(length(min = 1, max = MAX_QUALIFIED_KEY_LENGTH))]
    pub lock: String,
    /// `Exclusive` (default): alone. `Shared`: together with other shared holders.
    #[serde(default = "exclusive")]
    pub mode: LockMode,
}

/// What a claim is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ClaimKind {
    /// Held until released or lost.
    #[default]
    Concurrency,
    /// Taken once; comes back with time.
    RateLimit,
}

/// What a limit or lock that does not exist means to a claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ClaimIfMissing {
    /// It waits until it exists.
    Wait,
    /// The claim is denied.
    #[default]
    Deny,
    /// The entry is left out.
    Ignore,
}

/// A pod of the claim's namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodReference {
    /// Its name.
    #[schemars(length(min = 1, max = MAX_NAME_LENGTH))]
    pub name: String,
    /// Its UID.
    #[schemars(length(min = 1, max = MAX_UID_LENGTH))]
    pub uid: String,
}

/// A renewal: every try has a number of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Renewal {
    /// Number of the attempt to renew. It never falls, and rises by at most 1,000 at once.
    #[schemars(range(min = 0, max = MAX_SEQ))]
    pub seq: i64,
    /// When it was sent by the holder's clock, as in `2026-01-31T09:30:00Z`. Only for display.
    // No `format: date-time`: the server's check of that takes times that CEL or this program cannot read, and whatever
    // cannot read a claim cannot revoke it. As a plain string it is compared as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = MAX_TIME_LENGTH), extend("pattern" = TIME_PATTERN))]
    pub time: Option<String>,
}

/// What became of a claim.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SlotClaimStatus {
    /// `Pending` waits, `Granted` holds. `Denied`, `TimedOut`, `Revoked` and `Released` are final; the slots of a
    /// `Revoked` one can stay taken for a while, because its holder may not know yet.
    pub phase: ClaimPhase,
    /// Raising this number makes all earlier grants of the claim void. 2^32: the claim has given up.
    #[schemars(range(min = 0, max = LAST_ATTEMPT))]
    pub attempt: i64,
    /// The reason for this phase, in one word.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 64))]
    pub reason: String,
    /// The reason in one or two sentences.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = MAX_MESSAGE_LENGTH))]
    pub message: String,
    /// What was granted to each acquisition, several entries of one limit merged.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_GRANTED_LEASES), extend("default" = [], "x-kubernetes-list-type" = "atomic"))]
    pub grants: Vec<ClaimGrant>,
    /// How many acquisitions may use the grant, one after the other. Each has its own fencing token: those of the
    /// last one are in `grants`, those of the first one are lower by `uses` - 1. Absent: for one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_USES))]
    pub uses: Option<i32>,
    /// How fast the granted slots become available to the program again. All of them are available at first. Only for a claim of kind
    /// `RateLimit` with `spec.reusable`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comes_back: Option<Decay>,
    /// How many acquisitions can use the grant at once, fixed when the claim was granted. Absent: one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_COPIES))]
    pub copies: Option<i32>,
    /// How many acquisitions can use the grant from now on. Set when another request waits for the slots, or when the limit grants
    /// nothing now. After the current uses, the program lowers `spec.copies` to this number. At 0 it releases the claim. Only for a
    /// claim with `spec.reusable`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = MAX_COPIES))]
    pub allowed_copies: Option<i32>,
    /// Seconds that the grant lasts without a renewal, fixed when the claim was granted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = MIN_LEASE_DURATION_SECONDS, max = MAX_SECONDS))]
    pub lease_duration_seconds: Option<i32>,
    /// Seconds that the slots stay taken after the lease has expired, fixed when the claim was granted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = MAX_SECONDS))]
    pub lock_delay_seconds: Option<i32>,
    /// When it was granted. Only for display.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub granted_at: Option<Time>,
    /// When the grant would have ended without any renewal. Only for display.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Time>,
}

/// The queue position in the status of a `SlotClaim`.
///
/// It is deserialized from the same object as [`SlotClaimStatus`]. A new field in that type would
/// break applications that build it with a struct literal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ClaimQueueStatus {
    /// The number of requests ahead in the queue when `status.message` was written. `None` if the
    /// claim is not queued, or if the controller or the CRD predates this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ahead: Option<u32>,
}

/// Returns the schema of [`ClaimQueueStatus::ahead`].
fn ahead_schema() -> JSONSchemaProps {
    let description = "Number of requests ahead of this claim in the queue when `message` was written. \
        Informational: it is not updated as the queue advances, and counting stops at 1000. \
        Absent if the claim is not queued.";
    JSONSchemaProps {
        description: Some(description.to_owned()),
        type_: Some("integer".to_owned()),
        format: Some("int32".to_owned()),
        minimum: Some(0.0),
        ..JSONSchemaProps::default()
    }
}

/// Highest attempt. It means that the claim was given up for good.
pub const LAST_ATTEMPT: i64 = 1 << 32;

/// One limit or lock that was granted to a claim.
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
    /// How many slots, of a limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_LEASE_SLOTS))]
    pub slots: Option<i32>,
    /// Taken from a limit with `decay`: nothing is held, and the slots come back with time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rate: bool,
    /// How, of a lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<LockMode>,
    /// Fencing token; 0 if the limit was disabled and did not count it. Of a grant that is reused: that of the last use.
    #[schemars(range(min = 0, max = MAX_TOKEN))]
    pub token: i64,
}

/// Phase of a claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ClaimPhase {
    /// It waits.
    #[default]
    Pending,
    /// Its holder has what it asked for.
    Granted,
    /// It was refused when it arrived.
    Denied,
    /// It waited as long as it was willing to.
    TimedOut,
    /// It was taken away: it expired, or by force.
    Revoked,
    /// Its holder has given it back.
    Released,
}

impl ClaimPhase {
    /// Returns whether the phase is final.
    pub fn is_final(self) -> bool {
        !matches!(self, Self::Pending | Self::Granted)
    }
}

impl ClaimGrant {
    /// Returns the grant in the form that a pod's annotation has; `None` if no controller would have written it.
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
            mode: self.mode,
            token: self.token,
        };
        lease.mention().is_ok().then_some(lease)
    }
}

/// Returns the CRD. By the schema's default, every claim has a status from its creation on. So people see that it is
/// Pending, and a patch can test the status.
pub fn crd() -> CustomResourceDefinition {
    let mut crd = SlotClaim::crd();
    for version in &mut crd.spec.versions {
        let schema = version.schema.as_mut();
        let root = schema.and_then(|schema| schema.open_api_v3_schema.as_mut());
        let status = root
            .and_then(|root| root.properties.as_mut())
            .and_then(|properties| properties.get_mut("status"));
        if let Some(status) = status {
            status.default = Some(JSON(serde_json::json!({})));
            status.nullable = None;
            let fields = status.properties.get_or_insert_default();
            fields.insert("ahead".to_owned(), ahead_schema());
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

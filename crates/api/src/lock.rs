//! The `Lock` kind: a readers-writer lock.
//!
//! The doc comments on the fields are user documentation: they become the descriptions in
//! `crds/locks.yaml` and `docs/api.md`. The generated CRD is tested in `crds.rs`, and against a
//! real API server in `tests/it/crds.rs`.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::claim::MIN_LEASE_DURATION_SECONDS;
use crate::rules;
use crate::slot_names::MAX_PAUSE_REASON_LENGTH;
use crate::spec::{
    AllowedNamespaces, MAX_SECONDS, Mode, Order, ReleasePolicy, default_settle_seconds,
};
use crate::status::LockStatus;

/// Desired configuration of a `Lock`.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "sluice.dev",
    version = "v1alpha1",
    kind = "Lock",
    plural = "locks",
    shortname = "slock",
    category = "sluice",
    namespaced,
    status = "LockStatus",
    derive = "PartialEq",
    doc = "Lock is a lock that one pod holds exclusively or several pods share. Annotations \
         refer to the lock `tag--etl` as `tag:etl`.",
    printcolumn(name = "In-Use", type_ = "integer", json_path = ".status.inUse"),
    printcolumn(name = "Waiting", type_ = "integer", json_path = ".status.waiting"),
    printcolumn(name = "Mode", type_ = "string", json_path = ".spec.mode"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = &rules::NAME_IS_LOCK_KEY,
    validation = &rules::SELECTOR_GIVEN,
    validation = &rules::NO_TWO_EXCLUSIVE,
    validation = &rules::STATUS_STAYS
)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("x-kubernetes-validations" = rules::at(&[&rules::TIMEOUT_PRESUMES])))]
pub struct LockSpec {
    /// Operating mode. `Active` (default) grants the lock when it is available. `Paused` stops new
    /// grants; holders keep the lock. `Disabled` lets every pod start and does not count holders.
    pub mode: Mode,
    /// Reason for the pause, which is displayed to the users who wait for this lock. Ignored unless
    /// `mode` is `Paused`.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = MAX_PAUSE_REASON_LENGTH))]
    pub pause_reason: String,
    /// Queueing policy among waiting pods of equal priority. With `Backfill` (default), a pod can
    /// overtake a blocked pod. With `Strict`, no pod overtakes another. In both cases, shared
    /// requests wait behind an earlier exclusive request.
    pub order: Order,
    /// Namespaces whose pods can use this lock. Defaults to the lock's namespace only.
    pub allowed_namespaces: AllowedNamespaces,
    /// Policy for a pod that is gone, although its termination is unconfirmed, as after a force
    /// deletion. `Presumed` (default) releases the lock after `settleSeconds`. `Confirmed` retains
    /// it until termination is confirmed or an administrator releases it. A pod on a lost node is
    /// not gone yet, and retains the lock; see `terminatingTimeoutSeconds`.
    pub release_policy: ReleasePolicy,
    /// Seconds to wait before releasing the lock of a pod that is gone, if its termination is
    /// unconfirmed. If the pod was already terminating, they start when its grace period ends, or
    /// after one hour. Applies only to `releasePolicy: Presumed`.
    #[schemars(range(min = 0, max = MAX_SECONDS))]
    pub settle_seconds: i32,
    /// Seconds after its grace period at which a pod that is still terminating, as on a lost node,
    /// is presumed dead and released. The pod may still be running. If unset, it holds until it
    /// terminates or its Node is deleted. Does not apply to whole Jobs, and is not allowed with
    /// `releasePolicy: Confirmed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "i32", range(min = 0, max = MAX_SECONDS))]
    pub terminating_timeout_seconds: Option<i32>,
    /// Maximum and default number of seconds that a claim's grant lasts without a renewal. A dead
    /// client blocks others for that long, unless it requested a shorter lease. If unset, a claim
    /// gets 60 and can request up to 3600.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = MIN_LEASE_DURATION_SECONDS, max = MAX_SECONDS))]
    pub lease_duration_seconds: Option<i32>,
    /// Seconds that the lock remains held after a claim's lease expires, so that the holder's
    /// in-flight requests can complete.
    #[schemars(range(min = 0, max = MAX_SECONDS))]
    pub lock_delay_seconds: i32,
    /// Seconds without holders or waiting requests after which the controller deletes the lock.
    /// Intended for locks that clients create on demand. By default, a lock is never deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_SECONDS))]
    pub idle_seconds: Option<i32>,
}

impl Default for LockSpec {
    fn default() -> Self {
        Self {
            mode: Mode::default(),
            pause_reason: String::new(),
            order: Order::default(),
            allowed_namespaces: AllowedNamespaces::default(),
            release_policy: ReleasePolicy::default(),
            settle_seconds: default_settle_seconds(),
            terminating_timeout_seconds: None,
            lease_duration_seconds: None,
            lock_delay_seconds: 0,
            idle_seconds: None,
        }
    }
}

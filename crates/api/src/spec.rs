//! Spec types shared by limits and locks, with the defaults that the API server applies.
//!
//! The generated CRDs are tested in `crds.rs`, and against a real API server in `tests/it/crds.rs`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The maximum number of slots of a limit.
pub const MAX_SLOTS: i32 = 1_000_000;
/// The maximum duration in a spec, in seconds: one day.
pub const MAX_SECONDS: i32 = 86_400;
/// The maximum number of workers in a family.
pub const MAX_WORKERS: i32 = 1000;
/// The maximum number of entries in `spec.pausedWorkers`.
pub const MAX_PAUSED_WORKERS: usize = 1000;
/// The minimum lease duration of a claim, in seconds.
pub const MIN_LEASE_DURATION_SECONDS: i32 = 15;
/// The default `settleSeconds`.
pub const DEFAULT_SETTLE_SECONDS: i32 = 10;

/// A refill rate: `slots` slots every `perSeconds` seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Decay {
    /// Number of slots refilled per period.
    #[schemars(range(min = 1, max = MAX_SLOTS))]
    pub slots: i32,
    /// Length of the period in seconds.
    #[serde(default = "one_second")]
    #[schemars(range(min = 1, max = MAX_SECONDS))]
    pub per_seconds: i32,
}

fn one_second() -> i32 {
    1
}

/// The operating mode of a limit or lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Mode {
    /// Grants requests that fit.
    #[default]
    Active,
    /// Stops new grants. Holders keep their slots.
    Paused,
    /// Never blocks a request and does not count holders.
    Disabled,
}

/// The queueing policy among waiting requests of equal priority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Order {
    /// No request overtakes a blocked request.
    Strict,
    /// A request that fits can overtake one that does not.
    #[default]
    Backfill,
}

/// The fairness policy between namespaces, among waiting requests of equal priority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Sharing {
    /// The oldest request is next, regardless of its namespace's usage.
    #[default]
    FirstCome,
    /// The next request is from the namespace that holds the fewest slots per weight.
    Fair,
}

/// The evidence of a holder's termination that is required to release its slots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ReleasePolicy {
    /// Presumed termination is enough, after `settleSeconds`.
    #[default]
    Presumed,
    /// Termination must be confirmed.
    Confirmed,
}

/// The namespaces whose pods can use a limit or lock.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AllowedNamespaces {
    /// How namespaces are selected. `Same` (default) allows only the object's namespace. `All`
    /// allows every namespace. `Selector` allows the object's namespace and those whose labels
    /// match `selector`.
    #[serde(default)]
    pub from: FromNamespaces,
    /// Label selector for the allowed namespaces. Required with `from: Selector` and denied
    /// otherwise. An empty selector matches every namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<LabelSelector>,
}

/// The way in which allowed namespaces are selected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum FromNamespaces {
    /// Only the namespace of the limit or lock.
    #[default]
    Same,
    /// All namespaces.
    All,
    /// The object's namespace and those with matching labels.
    Selector,
}

pub(super) fn default_settle_seconds() -> i32 {
    DEFAULT_SETTLE_SECONDS
}

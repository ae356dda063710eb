//! The Kubernetes API of Sluice: custom resources, annotations and validation rules.
//!
//! - [`key`]: the names of limits and locks, and their mapping to object names.
//! - [`request`], [`duration`]: the grammar of a pod's request annotations.
//! - [`rate`]: the grammar of rates such as `100/min`.
//! - [`names`]: every annotation, label, gate and finalizer.
//! - [`granted`]: the annotations that the controller writes on a pod.
//! - [`claim`]: the `SlotClaim` kind, through which a process requests slots.
//! - [`limit`], [`lock`], [`spec`], [`status`], [`conditions`]: the `ConcurrencyLimit` and `Lock`
//!   kinds.
//! - [`Lossless`]: replaces an object without dropping the fields that its type lacks.
//! - [`slot_names`]: the grammar of slot names, and how a holder receives them.
//! - [`rules`]: the CEL validation rules that the API server enforces.
//! - [`served`]: detection of outdated CRDs.
//! - `crds` (feature `generate`): the generator of `crds/*.yaml`.
//!
//! This crate contains only data types and parsers. It does no I/O, reads no clock and makes no
//! grant decisions. The ledger does not use these types; the controller converts between the two.
//!
//! In addition to the unit and property tests, `tests/data/cases/annotations.yaml` tests the grammar,
//! and `tests/it/crds.rs` tests the CRDs against a real API server.

pub mod claim;
pub mod conditions;
pub mod duration;
pub mod granted;
pub mod key;
pub mod limit;
pub mod lock;
mod lossless;
pub mod names;
pub mod rate;
pub mod request;
pub mod rules;
pub mod served;
pub mod slot_names;
pub mod spec;
pub mod status;
#[doc(hidden)]
pub mod text;
mod via;
pub mod worker;

#[cfg(feature = "generate")]
pub mod crds;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, JSONSchemaPropsOrArray,
};
use kube::CustomResourceExt;

pub use claim::{
    ClaimGrant, ClaimIfMissing, ClaimKind, ClaimLock, ClaimPhase, ClaimSlots, PodReference,
    Renewal, SlotClaim, SlotClaimSpec, SlotClaimStatus,
};
pub use conditions::{ConditionReason, ConditionType};
pub use granted::{AttemptText, BadRecord, Granted, GrantedKind, GrantedLease};
pub use key::{BadKey, Key, QualifiedKey};
pub use limit::{
    ConcurrencyLimit, ConcurrencyLimitSpec, Decay, NamespaceShare, PerWorker, Startup, StartupEnd,
};
pub use lock::{Lock, LockSpec};
pub use lossless::Lossless;
pub use rate::{BadRate, Rate};
pub use request::{Amount, BadAnnotation, IfMissing, Mention, MentionKind, OnTimeout, RequestSpec};
pub use slot_names::{BadSlotNames, SlotNames};
pub use spec::{AllowedNamespaces, FromNamespaces, Mode, Order, ReleasePolicy, Sharing};
pub use status::{
    ConcurrencyLimitStatus, HolderKind, Lease, LedgerStatus, Level, LockHold, LockLease, LockMode,
    LockStatus, PausedWorkers, ReservedWorker, SlotCount, SlotLease,
};
pub use via::Via;

/// Returns the CRDs of all kinds.
pub fn all_crds() -> Vec<CustomResourceDefinition> {
    let mut crds = vec![
        default_spec(ConcurrencyLimit::crd()),
        default_spec(Lock::crd()),
        claim::crd(),
    ];

    let versions = crds.iter_mut().flat_map(|crd| &mut crd.spec.versions);
    for root in versions.filter_map(|version| version.schema.as_mut()?.open_api_v3_schema.as_mut())
    {
        rules::explain_colon_in_name(root);
        if let Some(spec) = root
            .properties
            .as_mut()
            .and_then(|fields| fields.get_mut("spec"))
        {
            forbid_null_objects(spec);
        }
    }
    crds
}

/// Removes `nullable` from every object in a schema.
///
/// Server-side apply turns an object into null when it removes the object's last field, as it does
/// with the defaults in `perWorker: {}` (<https://github.com/kubernetes/kubernetes/issues/135841>).
/// A nullable schema would store that null, which means that the object is not set.
fn forbid_null_objects(schema: &mut JSONSchemaProps) {
    if schema.type_.as_deref() == Some("object") {
        schema.nullable = None;
    }

    for field in schema
        .properties
        .iter_mut()
        .flat_map(|fields| fields.values_mut())
    {
        forbid_null_objects(field);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(item)) = &mut schema.items {
        forbid_null_objects(item);
    }
}

/// Defaults `spec` to `{}`, so that an object can be created without one. Every field of the spec
/// must have a default.
fn default_spec(mut crd: CustomResourceDefinition) -> CustomResourceDefinition {
    for version in &mut crd.spec.versions {
        let Some(root) = version
            .schema
            .as_mut()
            .and_then(|schema| schema.open_api_v3_schema.as_mut())
        else {
            continue;
        };
        // Editors and linters validate a manifest without applying defaults.
        root.required = None;
        if let Some(spec) = root
            .properties
            .as_mut()
            .and_then(|fields| fields.get_mut("spec"))
        {
            spec.default = Some(JSON(serde_json::json!({})));
        }
    }
    crd
}

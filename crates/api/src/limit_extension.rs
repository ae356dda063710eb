//! Fields of a limit's and a lock's spec that [`ConcurrencyLimitSpec`](crate::ConcurrencyLimitSpec)
//! and [`LockSpec`](crate::LockSpec) cannot represent.
//!
//! A new field in those types would break applications that build them with a struct literal. These
//! types are read from the same JSON object.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, ValidationRule,
};
use serde::{Deserialize, Serialize};

use crate::rules::TIMEOUT_PRESUMES;
use crate::spec::MAX_SECONDS;

/// The newer fields of a `ConcurrencyLimit`'s spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct ConcurrencyLimitSpecExtension {
    /// Seconds after its grace period at which a pod that is still terminating loses its slots.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terminating_timeout_seconds: Option<i32>,
}

/// The newer fields of a `Lock`'s spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct LockSpecExtension {
    /// Seconds after its grace period at which a pod that is still terminating loses the lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terminating_timeout_seconds: Option<i32>,
}

/// Adds the fields of the extensions to the schema of a limit's or lock's spec.
pub(crate) fn extend_schema(spec: &mut JSONSchemaProps) {
    let description = "Seconds after its grace period at which a pod that is still terminating, as on a lost node, is \
        presumed dead and released. The pod may still be running. If unset, it holds until it terminates or its Node is \
        deleted. Does not apply to whole Jobs, and is not allowed with `releasePolicy: Confirmed`.";
    let timeout = JSONSchemaProps {
        description: Some(description.to_owned()),
        type_: Some("integer".to_owned()),
        format: Some("int32".to_owned()),
        minimum: Some(0.0),
        maximum: Some(f64::from(MAX_SECONDS)),
        ..JSONSchemaProps::default()
    };
    let fields = spec.properties.get_or_insert_default();
    fields.insert("terminatingTimeoutSeconds".to_owned(), timeout);
    let rules = spec.x_kubernetes_validations.get_or_insert_default();
    rules.push(ValidationRule {
        rule: TIMEOUT_PRESUMES.cel.to_owned(),
        message: Some(TIMEOUT_PRESUMES.message.to_owned()),
        ..ValidationRule::default()
    });
}

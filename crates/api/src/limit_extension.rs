//! Fields of a limit's and a lock's spec that [`ConcurrencyLimitSpec`](crate::ConcurrencyLimitSpec)
//! and [`LockSpec`](crate::LockSpec) cannot represent.
//!
//! A new field in those types would break applications that build them with a struct literal. These
//! types are read from the same JSON object.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSON, JSONSchemaProps, ValidationRule,
};
use serde::{Deserialize, Serialize};

use crate::rules::{STARTUP_ALONE, STARTUP_STAYS, SchemaRule, TIMEOUT_PRESUMES};
use crate::spec::MAX_SECONDS;

/// The default `startup.timeoutSeconds`.
const DEFAULT_STARTUP_TIMEOUT_SECONDS: i32 = 600;

/// The newer fields of a `ConcurrencyLimit`'s spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct ConcurrencyLimitSpecExtension {
    /// Seconds after its grace period at which a pod that is still terminating loses its slots.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terminating_timeout_seconds: Option<i32>,
    /// If set, a pod holds its slots only while it is starting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub startup: Option<Startup>,
}

/// The configuration of a startup limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Startup {
    /// The state in which a pod releases its slots.
    pub until: StartupEnd,
    /// Seconds after its grant at which a pod releases its slots even if it is still starting.
    #[serde(default = "default_startup_timeout_seconds")]
    pub timeout_seconds: i32,
}

/// The state of a pod that completes its startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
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

const fn default_startup_timeout_seconds() -> i32 {
    DEFAULT_STARTUP_TIMEOUT_SECONDS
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

/// Adds the fields of [`ConcurrencyLimitSpecExtension`] to the schema of a limit's spec.
pub(crate) fn extend_limit_schema(spec: &mut JSONSchemaProps) {
    extend_lock_schema(spec);
    let rules = [&STARTUP_ALONE, &STARTUP_STAYS];
    add_field(spec, "startup", startup_schema(), &rules);
}

/// Adds the fields of [`LockSpecExtension`] to the schema of a lock's spec.
pub(crate) fn extend_lock_schema(spec: &mut JSONSchemaProps) {
    let description = "Seconds after its grace period at which a pod that is still terminating, \
         as on a lost node, is presumed dead and released. The pod may still be running. If \
         unset, it holds until it terminates or its Node is deleted. Does not apply to whole \
         Jobs, and is not allowed with `releasePolicy: Confirmed`.";
    let timeout = seconds_schema(description, 0);
    add_field(
        spec,
        "terminatingTimeoutSeconds",
        timeout,
        &[&TIMEOUT_PRESUMES],
    );
}

fn startup_schema() -> JSONSchemaProps {
    let until = JSONSchemaProps {
        enum_: Some(vec![JSON("Ready".into())]),
        ..schema(
            "string",
            "State in which a pod releases its slots. The only value is `Ready`.",
        )
    };

    let description = "Seconds after its grant at which a pod that is not Ready releases its slots. The pod is not \
        stopped.";
    let timeout = JSONSchemaProps {
        default: Some(JSON(DEFAULT_STARTUP_TIMEOUT_SECONDS.into())),
        ..seconds_schema(description, 1)
    };

    let fields = [
        ("until".to_owned(), until),
        ("timeoutSeconds".to_owned(), timeout),
    ];
    let description = "If set, this is a startup limit: a pod releases its slots when it first becomes Ready, and is \
        not counted again. Not allowed with `decay`, `perWorker`, `slotNames` or `releasePolicy: Confirmed`. Once set, \
        this field can be edited but not removed.";
    JSONSchemaProps {
        properties: Some(fields.into()),
        required: Some(vec!["until".to_owned()]),
        ..schema("object", description)
    }
}

fn seconds_schema(description: &str, minimum: i32) -> JSONSchemaProps {
    JSONSchemaProps {
        format: Some("int32".to_owned()),
        minimum: Some(f64::from(minimum)),
        maximum: Some(f64::from(MAX_SECONDS)),
        ..schema("integer", description)
    }
}

fn schema(kind: &str, description: &str) -> JSONSchemaProps {
    JSONSchemaProps {
        description: Some(description.to_owned()),
        type_: Some(kind.to_owned()),
        ..JSONSchemaProps::default()
    }
}

fn add_field(
    spec: &mut JSONSchemaProps,
    name: &str,
    field: JSONSchemaProps,
    rules: &[&SchemaRule],
) {
    spec.properties
        .get_or_insert_default()
        .insert(name.to_owned(), field);

    spec.x_kubernetes_validations
        .get_or_insert_default()
        .extend(rules.iter().map(|rule| ValidationRule {
            rule: rule.cel.to_owned(),
            message: Some(rule.message.to_owned()),
            ..ValidationRule::default()
        }));
}

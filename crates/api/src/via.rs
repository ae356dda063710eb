//! The `via` field of a granted lease: how the request reached a limit whose key could be a worker's.
//!
//! It is not a field of [`GrantedLease`](crate::GrantedLease) or [`ClaimGrant`](crate::ClaimGrant),
//! because a new field would break applications that build those types with a struct literal.

use std::fmt;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray,
};
use serde::Serialize;
use serde_json::Value;

/// The name of the field.
const FIELD: &str = "via";
/// The maximum length of the field. It leaves space for the values of later versions.
const LENGTH_MAX: i64 = 32;

/// How a request reached the limit that granted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Via {
    /// `plain`: the limit was not a worker's.
    Plain,
    /// `key`: the request named a worker in its key.
    Key,
    /// `label:HASH`: the family's `podLabel`, which had this hash, selected the worker.
    Label(u32),
}

impl Via {
    /// Reads the field of each lease in a list. A missing or unknown value is `None`.
    pub fn read_all(leases: &Value) -> Vec<Option<Self>> {
        leases
            .as_array()
            .into_iter()
            .flatten()
            .map(|lease| Self::parse(lease[FIELD].as_str()?))
            .collect()
    }

    fn parse(text: &str) -> Option<Self> {
        match text {
            "plain" => Some(Self::Plain),
            "key" => Some(Self::Key),
            _ => {
                let hash = text.strip_prefix("label:")?;
                u32::from_str_radix(hash, 16).ok().map(Self::Label)
            }
        }
    }
}

impl fmt::Display for Via {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain => formatter.write_str("plain"),
            Self::Key => formatter.write_str("key"),
            Self::Label(hash) => write!(formatter, "label:{hash:08x}"),
        }
    }
}

impl Serialize for Via {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A lease of a pod or claim, serialized with its `via` field.
#[derive(Clone, Debug, Serialize)]
pub struct WithVia<T> {
    /// The other fields.
    #[serde(flatten)]
    pub lease: T,
    /// The field, which is omitted if the key cannot be a worker's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub via: Option<Via>,
}

/// Adds the field to the schema of a claim's `status.grants`.
pub(crate) fn extend_schema(grants: &mut JSONSchemaProps) {
    let Some(JSONSchemaPropsOrArray::Schema(grant)) = &mut grants.items else {
        return;
    };

    let description = "How the claim reached the limit: `key` for a worker of a family, or `plain`. The \
        controller uses it to count the claim if the family becomes a plain limit. Set only if the key \
        has several segments.";
    let schema = JSONSchemaProps {
        description: Some(description.to_owned()),
        type_: Some("string".to_owned()),
        max_length: Some(LENGTH_MAX),
        ..JSONSchemaProps::default()
    };

    grant
        .properties
        .get_or_insert_default()
        .insert(FIELD.to_owned(), schema);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_value_round_trips() {
        let all = [
            None,
            Some(Via::Plain),
            Some(Via::Key),
            Some(Via::Label(0xab)),
        ];
        let leases = json!(all.map(|via| WithVia {
            lease: json!({}),
            via
        }));
        let expected = json!([{}, {"via": "plain"}, {"via": "key"}, {"via": "label:000000ab"}]);
        assert_eq!(leases, expected);
        assert_eq!(Via::read_all(&leases), all);
    }

    #[test]
    fn unknown_value_is_absent() {
        let leases = json!([{"via": "node"}, {"via": "label:xyz"}, {"via": 1}, {"via": {}}, 7]);
        assert_eq!(Via::read_all(&leases), [None; 5]);
    }
}

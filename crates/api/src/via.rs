//! The `via` field of a granted lease: how the request reached a limit whose key could be a worker's.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// The maximum length of the field. It leaves space for the values of later versions.
pub(crate) const MAX_VIA_LENGTH: usize = 32;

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
    /// Deserializes the field. An unknown value, which a later version may write, is `None`.
    pub(crate) fn deserialize_if_known<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Self>, D::Error> {
        let value = Value::deserialize(deserializer)?;
        Ok(value.as_str().and_then(Self::parse))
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{ClaimGrant, GrantedLease};

    fn lease_json() -> Value {
        json!({
            "kind": "ConcurrencyLimit", "namespace": "a", "key": "gpu:w", "uid": "u", "slots": 1,
            "token": 1,
        })
    }

    /// Reads a lease as a pod's and as a claim's, and checks what each type writes back.
    fn assert_read(stored: &Value, via: Option<Via>, written: &Value) {
        let lease = GrantedLease::deserialize(stored).unwrap();
        let grant = ClaimGrant::deserialize(stored).unwrap();
        assert_eq!(lease.via, via);
        assert_eq!(grant.lease().as_ref(), Some(&lease));
        assert_eq!(&json!(lease), written);
        assert_eq!(&json!(grant), written);
    }

    #[test]
    fn every_value_round_trips() {
        let mut stored = lease_json();
        assert_read(&stored, None, &stored);
        for (text, via) in [
            ("plain", Via::Plain),
            ("key", Via::Key),
            ("label:000000ab", Via::Label(0xab)),
        ] {
            stored["via"] = json!(text);
            assert_read(&stored, Some(via), &stored);
        }
    }

    #[test]
    fn unknown_value_is_absent() {
        for unknown in [
            json!("node"),
            json!("label:xyz"),
            json!(1),
            json!({}),
            json!(null),
        ] {
            let mut stored = lease_json();
            stored["via"] = unknown;
            assert_read(&stored, None, &lease_json());
        }
    }
}

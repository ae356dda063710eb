//! The location that a live view displays.

use crate::api::worker;
use crate::convert;
use crate::ledger::{HolderKind, LimitKey, LimitKind, Name, SEGMENT_SEPARATOR};

/// The location that a view displays.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) enum Route {
    /// All limits and locks.
    #[default]
    All,
    Limit(LimitKey),
    Request(HolderKind, Name, Name),
    /// A search for objects whose name contains this string.
    Search(String),
}

impl Route {
    /// Returns the route of one object. `kind` is `limit`, `lock`, `pod`, `claim` or `job`.
    pub(crate) fn object(kind: &str, namespace: &str, name: &str) -> Option<Self> {
        let limit = |kind| {
            let name = worker::with_segments(name).replace(':', SEGMENT_SEPARATOR);
            Self::Limit(convert::limit_key(kind, namespace.into(), &name))
        };
        let request = |kind| Self::Request(kind, namespace.into(), name.into());
        Some(match kind {
            "limit" => limit(LimitKind::Limit),
            "lock" => limit(LimitKind::Lock),
            "pod" => request(HolderKind::Pod),
            "claim" => request(HolderKind::Claim),
            "job" => request(HolderKind::Job),
            _ => return None,
        })
    }
}

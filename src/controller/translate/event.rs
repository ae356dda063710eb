//! Converts the structured fields of an event, which restate its message for programs.
//!
//! `related` is the limit or lock that blocks the request. It has no UID, because the reader may not
//! have permission to read that object, and the message has none. The annotation
//! [`OLD_PODS`](names::OLD_PODS) has the old pods. Events of earlier controllers have neither.

#[cfg(feature = "cli")]
use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ObjectReference;
use serde::{Deserialize, Serialize};

use crate::api::claim::LimitReference;
#[cfg(feature = "cli")]
use crate::api::granted::GrantedKind;
use crate::api::names;
use crate::convert;
use crate::ledger::{BlockingPods, LimitKey, LimitKind, Shortage};
#[cfg(feature = "cli")]
use crate::ledger::{SEGMENT_SEPARATOR, Workload};

/// The value of the annotation.
#[derive(Serialize, Deserialize)]
struct OldPodsWire {
    kind: String,
    name: String,
    limit: LimitReference,
    #[serde(with = "ShortageWire")]
    shortage: Shortage,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Shortage")]
enum ShortageWire {
    Own,
    LongRunning,
    Temporary,
}

const fn api_kind(kind: LimitKind) -> &'static str {
    match kind {
        LimitKind::Limit => "ConcurrencyLimit",
        LimitKind::Lock => "Lock",
    }
}

/// Returns the value of `related`.
pub(crate) fn related(limit: &LimitKey) -> ObjectReference {
    ObjectReference {
        api_version: Some(names::API_VERSION.to_owned()),
        kind: Some(api_kind(limit.kind).to_owned()),
        namespace: Some(limit.namespace.to_string()),
        name: Some(limit.name.to_string()),
        ..ObjectReference::default()
    }
}

/// Returns the value of the annotation.
pub(crate) fn old_pods_annotation(pods: &BlockingPods) -> String {
    let wire = OldPodsWire {
        kind: pods.workload.kind.to_string(),
        name: pods.workload.name.to_string(),
        limit: convert::limit_reference(&pods.limit),
        shortage: pods.shortage,
    };
    serde_json::json!(wire).to_string()
}

/// Parses `related`. Returns `None` unless it is a limit or lock.
#[cfg(feature = "cli")]
pub(crate) fn read_related(related: ObjectReference) -> Option<LimitKey> {
    let kind = [LimitKind::Limit, LimitKind::Lock]
        .into_iter()
        .find(|kind| related.kind.as_deref() == Some(api_kind(*kind)))?;
    Some(convert::limit_key(
        kind,
        related.namespace?.into(),
        &related.name?,
    ))
}

/// Parses the annotation. Returns `None` if it is absent, or has a value that this version does not know.
#[cfg(feature = "cli")]
pub(crate) fn read_old_pods(annotations: &BTreeMap<String, String>) -> Option<BlockingPods> {
    let wire: OldPodsWire = serde_json::from_str(annotations.get(names::OLD_PODS)?).ok()?;
    Some(BlockingPods {
        workload: Workload {
            kind: wire.kind.into(),
            name: wire.name.into(),
        },
        limit: referenced_limit(&wire.limit),
        shortage: wire.shortage,
    })
}

/// Returns the key of the limit or lock that the annotation, or a claim's status, refers to.
#[cfg(feature = "cli")]
pub(crate) fn referenced_limit(reference: &LimitReference) -> LimitKey {
    let kind = match reference.kind {
        GrantedKind::ConcurrencyLimit => LimitKind::Limit,
        GrantedKind::Lock => LimitKind::Lock,
    };
    let name = reference.key.replace(':', SEGMENT_SEPARATOR);
    convert::limit_key(kind, reference.namespace.as_str().into(), &name)
}

#[cfg(all(test, feature = "cli"))]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_have_only_names_and_are_read_back() {
        let worker = LimitKey::new(LimitKind::Limit, "shared".into(), "gpu--w1".into());
        assert_eq!(
            json!(related(&worker)),
            json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit", "namespace": "shared", "name": "gpu--w1"})
        );

        for limit in [worker.other_kind(), worker] {
            assert_eq!(read_related(related(&limit)), Some(limit.clone()));
            let pods = BlockingPods {
                workload: Workload {
                    kind: "Deployment".into(),
                    name: "web".into(),
                },
                limit,
                shortage: Shortage::LongRunning,
            };
            let value = old_pods_annotation(&pods);
            let read = |value: String| read_old_pods(&[(names::OLD_PODS.to_owned(), value)].into());
            assert_eq!(read(value.replace("LongRunning", "InventedLater")), None);
            assert_eq!(read(value), Some(pods));
        }
    }
}

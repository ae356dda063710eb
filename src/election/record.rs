//! Converts between a Lease object and the election record that it stores.
//!
//! The fields have client-go's semantics (`holderIdentity`, `leaseDurationSeconds`, `acquireTime`,
//! `renewTime`, `leaseTransitions`), and the epoch is stored in an annotation. Fields written by
//! others are preserved.

use k8s_openapi::jiff::Timestamp;
use serde_json::{Map, Value, json};

/// The Lease annotation that stores the epoch.
pub const EPOCH_ANNOTATION: &str = "sluice.dev/epoch";

/// The Lease annotation that publishes the leader's `--max-priority` as `EPOCH:PRIORITY`, or `EPOCH:` if
/// it has none. An older leader preserves the annotation, so it is valid only in its own term.
const PRIORITY_MAX_ANNOTATION: &str = "sluice.dev/max-priority";

/// The leader election record stored in the Lease.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    /// The leader's identity. Empty if the last leader released the Lease.
    pub holder: String,
    /// How long other candidates wait after observing a change to the record, in seconds.
    pub duration_seconds: u32,
    /// When the holder acquired the Lease, in microseconds since the Unix epoch. Informational.
    pub acquired_micros: i64,
    /// When the holder last renewed the Lease, in microseconds since the Unix epoch. Informational.
    pub renewed_micros: i64,
    /// Number of times the holder has changed.
    pub transitions: u32,
    /// The term number, or 0 if the Lease has none.
    pub epoch: u64,
}

/// One version of the Lease.
#[derive(Clone, PartialEq, Debug)]
pub struct LeaseObject {
    /// The `resourceVersion`.
    pub version: u128,
    /// The election record.
    pub record: Record,
    /// The full object as read, so that a write preserves other fields. Null in simulations.
    pub rest: Value,
}

impl LeaseObject {
    /// Returns the highest priority to which the leader of this term lets a request raise itself, if it
    /// has published that. It is `i32::MIN` if no request can.
    pub fn priority_max(&self) -> Option<i32> {
        let text = self.rest["metadata"]["annotations"][PRIORITY_MAX_ANNOTATION].as_str()?;
        match text.strip_prefix(&format!("{}:", self.record.epoch))? {
            "" => Some(i32::MIN),
            priority => priority.parse().ok(),
        }
    }
}

/// An error for a Lease that cannot be parsed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "failed to parse the Lease: metadata.resourceVersion {0:?} is not a number; delete the \
     Lease so that it is recreated"
)]
pub struct Unreadable(String);

/// Parses a Lease. Missing or invalid fields are treated as empty, so a Lease without a valid
/// holder is unowned.
pub fn read(rest: Value) -> Result<LeaseObject, Unreadable> {
    let text = |pointer: &str| {
        rest.pointer(pointer)
            .and_then(Value::as_str)
            .unwrap_or_default()
    };
    let number = |pointer: &str| {
        let number = rest.pointer(pointer).and_then(Value::as_u64);
        u32::try_from(number.unwrap_or(0)).unwrap_or(u32::MAX)
    };
    let micros = |pointer: &str| {
        text(pointer)
            .parse::<Timestamp>()
            .map_or(0, Timestamp::as_microsecond)
    };
    let version = text("/metadata/resourceVersion");
    let version = version
        .parse()
        .map_err(|_| Unreadable(version.to_owned()))?;
    let epoch = rest
        .pointer("/metadata/annotations")
        .and_then(|annotations| annotations.get(EPOCH_ANNOTATION))
        .and_then(Value::as_str)
        .and_then(|epoch| epoch.parse().ok())
        .unwrap_or(0);
    let record = Record {
        holder: text("/spec/holderIdentity").to_owned(),
        duration_seconds: number("/spec/leaseDurationSeconds"),
        acquired_micros: micros("/spec/acquireTime"),
        renewed_micros: micros("/spec/renewTime"),
        transitions: number("/spec/leaseTransitions"),
        epoch,
    };
    Ok(LeaseObject {
        version,
        record,
        rest,
    })
}

/// Builds the Lease to write: `record` applied on top of `base`, or a new object if there is no
/// base. `priority_max` is the writer's `--max-priority`.
pub fn manifest(
    namespace: &str,
    name: &str,
    base: Option<&LeaseObject>,
    record: &Record,
    priority_max: Option<i32>,
) -> Value {
    let mut metadata = match base {
        Some(base) => object(base.rest.get("metadata")),
        None => Map::new(),
    };
    metadata.insert("namespace".to_owned(), json!(namespace));
    metadata.insert("name".to_owned(), json!(name));
    if let Some(base) = base {
        metadata.insert(
            "resourceVersion".to_owned(),
            json!(base.version.to_string()),
        );
    }
    let mut annotations = object(metadata.get("annotations"));
    annotations.insert(EPOCH_ANNOTATION.to_owned(), json!(record.epoch.to_string()));
    let priority = priority_max.map_or_else(String::new, |priority| priority.to_string());
    let published = format!("{}:{priority}", record.epoch);
    annotations.insert(PRIORITY_MAX_ANNOTATION.to_owned(), json!(published));
    metadata.insert("annotations".to_owned(), Value::Object(annotations));
    let mut spec = object(base.and_then(|base| base.rest.get("spec")));
    spec.insert("holderIdentity".to_owned(), json!(record.holder));
    // The API rejects a duration of zero.
    let duration_seconds = record.duration_seconds.max(1);
    spec.insert("leaseDurationSeconds".to_owned(), json!(duration_seconds));
    spec.insert("acquireTime".to_owned(), time(record.acquired_micros));
    spec.insert("renewTime".to_owned(), time(record.renewed_micros));
    spec.insert("leaseTransitions".to_owned(), json!(record.transitions));
    json!({
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": metadata,
        "spec": spec,
    })
}

fn object(value: Option<&Value>) -> Map<String, Value> {
    value
        .and_then(Value::as_object)
        .cloned()
        .unwrap_or_default()
}

fn time(micros: i64) -> Value {
    let time = Timestamp::from_microsecond(micros).unwrap_or(Timestamp::UNIX_EPOCH);
    json!(format!("{time:.6}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_lease_written_by_client_go() {
        let lease = json!({
            "metadata": {"name": "l", "resourceVersion": "42"},
            "spec": {"holderIdentity": "pod-1_5f0c", "leaseDurationSeconds": 15, "leaseTransitions": 3,
                     "acquireTime": "2026-11-21T10:00:00.000000Z", "renewTime": "2026-11-21T10:00:07.500000Z"},
        });
        let read = read(lease).unwrap();
        assert_eq!(read.version, 42);
        assert_eq!(
            read.record,
            Record {
                holder: "pod-1_5f0c".to_owned(),
                duration_seconds: 15,
                acquired_micros: 1_795_255_200_000_000,
                renewed_micros: 1_795_255_207_500_000,
                transitions: 3,
                epoch: 0,
            }
        );
    }

    #[test]
    fn write_preserves_foreign_fields_and_base_version() {
        let lease = json!({
            "metadata": {"name": "l", "namespace": "ns", "resourceVersion": "42", "labels": {"a": "b"},
                         "annotations": {"x": "y"}, "uid": "u"},
            "spec": {"holderIdentity": "old", "strategy": "OldestEmulationVersion"},
        });
        let base = read(lease).unwrap();
        let record = Record {
            holder: "new".to_owned(),
            duration_seconds: 15,
            acquired_micros: 1_795_255_200_000_000,
            renewed_micros: 1_795_255_200_000_001,
            transitions: 4,
            epoch: 7,
        };
        let written = manifest("ns", "l", Some(&base), &record, Some(10));
        assert_eq!(
            written,
            json!({
                "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
                "metadata": {"name": "l", "namespace": "ns", "resourceVersion": "42", "labels": {"a": "b"},
                             "annotations": {"x": "y", "sluice.dev/epoch": "7", "sluice.dev/max-priority": "7:10"}, "uid": "u"},
                "spec": {"holderIdentity": "new", "leaseDurationSeconds": 15, "leaseTransitions": 4,
                         "acquireTime": "2026-11-21T10:00:00.000000Z", "renewTime": "2026-11-21T10:00:00.000001Z",
                         "strategy": "OldestEmulationVersion"},
            })
        );
        assert_eq!(read(written).unwrap().record, record);
        let created = manifest("ns", "l", None, &record, None);
        assert_eq!(created.pointer("/metadata/resourceVersion"), None);
    }

    #[test]
    fn maximum_priority_is_valid_only_in_the_term_that_wrote_it() {
        let record = Record {
            epoch: 1,
            ..Record::default()
        };
        for (written, expected) in [(Some(10), 10), (Some(-3), -3), (None, i32::MIN)] {
            let mut lease = manifest("ns", "l", None, &record, written);
            lease["metadata"]["resourceVersion"] = "1".into();
            assert_eq!(read(lease.clone()).unwrap().priority_max(), Some(expected));

            lease["metadata"]["annotations"][EPOCH_ANNOTATION] = "11".into();
            assert_eq!(read(lease).unwrap().priority_max(), None);
        }
    }

    #[test]
    fn lease_with_invalid_fields_has_no_holder() {
        let lease = json!({"metadata": {"resourceVersion": "1", "annotations": {"sluice.dev/epoch": "many"}},
                           "spec": {"leaseDurationSeconds": -3, "renewTime": "soon"}});
        assert_eq!(read(lease).unwrap().record, Record::default());
        assert!(read(json!({})).is_err());
    }
}

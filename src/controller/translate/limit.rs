//! Converts a limit or lock to the ledger's [`LimitObject`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kube::api::DynamicObject;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::parse_guard::{MetaWire, Wire};
use super::pod::version;
use super::status;
use crate::api::{names, worker};
use crate::client::convert;
use crate::convert::{limit_key, limit_spec, lock_spec, named_lock};
use crate::ledger::{ExternalUsage, LimitKind, LimitObject, LimitSpec, Name, Owner, Parsed, Uid};

/// Maximum number of uids read from the release annotation.
pub(crate) const RELEASES_MAX: usize = 1_000;
/// Maximum number of characters displayed from an administrator's quarantine reason.
const QUARANTINE_CHARS_MAX: usize = 200;

/// The subset of a limit or lock that the controller deserializes. Spec and status are parsed
/// separately because either may be invalid.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct LimitWire {
    metadata: MetaWire,
    spec: Option<Box<RawValue>>,
    status: Option<Box<RawValue>>,
}

impl Wire for LimitWire {
    const KIND_NAME: &'static str = "limit or lock";

    fn metadata(&self) -> &MetaWire {
        &self.metadata
    }
}

/// Converts a limit or lock from a dynamic object.
pub fn limit(kind: LimitKind, object: DynamicObject) -> LimitObject {
    // This cannot fail: the metadata of a `DynamicObject` is already well typed.
    let wire = serde_json::to_value(object).and_then(serde_json::from_value);
    limit_of(kind, wire.unwrap_or_default())
}

/// Like [`limit`], from the wire type. An invalid spec or status is replaced by its error message.
pub(crate) fn limit_of(kind: LimitKind, wire: LimitWire) -> LimitObject {
    let meta = wire.metadata;
    let spec = wire.spec.as_ref().map_or("null", |raw| raw.get());
    let status = wire.status.as_ref().map_or("null", |raw| raw.get());
    let namespace: Name = meta.namespace.as_str().into();
    let (external_usage, usage_error) = match external_usage(&meta) {
        Ok(external_usage) => (external_usage, None),
        Err(why) => (None, Some(why)),
    };
    let readable = |spec| usage_error.map_or(spec, |why| Parsed::Broken(why.into()));
    let spec = readable(to_parsed(read_spec(kind, spec)));
    let unmatched_setting = spec.read().and_then(|spec| {
        let family = spec.family.as_ref()?;
        let overrides = family.overrides.keys().map(Name::as_str);
        worker::unmatched_setting(&meta.name, family.label.as_str(), overrides).map(Arc::from)
    });
    let key = limit_key(kind, namespace.clone(), &meta.name);
    LimitObject {
        key: named_lock(
            key,
            meta.annotations.get(names::LOCK_NAME).map(String::as_str),
        ),
        uid: meta.uid.as_str().into(),
        version: version(&meta.resource_version),
        generation: meta.generation,
        deleting: meta.deletion_timestamp.is_some(),
        spec,
        status: to_parsed(status::read(kind, status, &namespace).map(Arc::new)),
        owner: owner(&meta),
        released: released(&meta),
        quarantine: quarantine_reason(&meta),
        external_usage,
        unmatched_setting,
    }
}

fn read_spec(kind: LimitKind, json: &str) -> Result<LimitSpec, String> {
    match kind {
        LimitKind::Limit => limit_spec(serde_json::from_str(json).map_err(text)?),
        LimitKind::Lock => lock_spec(serde_json::from_str(json).map_err(text)?),
    }
}

fn to_parsed<T>(read: Result<T, String>) -> Parsed<T> {
    match read {
        Ok(to_parsed) => Parsed::Read(to_parsed),
        Err(why) => Parsed::Broken(why.into()),
    }
}

fn text(error: serde_json::Error) -> String {
    error.to_string()
}

/// Returns the family that owns a worker's limit.
///
/// Backups are often restored without owner references, in which case only the annotation
/// identifies it as a worker limit.
fn owner(meta: &MetaWire) -> Option<Owner> {
    let annotation = |key| meta.annotations.get(key);
    let generation = annotation(names::PARENT_GENERATION)?.parse().ok()?;
    let owners = &meta.owner_references;
    let uid = match owners.iter().find(|reference| {
        reference.kind == "ConcurrencyLimit" && reference.controller == Some(true)
    }) {
        Some(reference) => reference.uid.as_str(),
        None if owners.is_empty() => "",
        None => return None,
    };
    Some(Owner {
        uid: uid.into(),
        generation,
        slots: annotation(names::PARENT_SLOTS).and_then(|text| text.parse().ok()),
        is_overridden: annotation(names::PARENT_OVERRIDE).and_then(|text| text.parse().ok()),
        manual_slots: annotation(names::MANUAL_SLOTS).and_then(|text| text.parse().ok()),
    })
}

/// Returns the administrator's quarantine reason, truncated for display.
fn quarantine_reason(meta: &MetaWire) -> Option<Arc<str>> {
    let reason = meta.annotations.get(names::QUARANTINE)?;
    let truncated: String = reason.chars().take(QUARANTINE_CHARS_MAX).collect();
    Some(if truncated.is_empty() {
        "no reason given".into()
    } else {
        truncated.into()
    })
}

/// Parses the reported usage outside Sluice. An invalid value is an error, and must not count as 0.
fn external_usage(meta: &MetaWire) -> Result<Option<ExternalUsage>, String> {
    let Some(text) = meta.annotations.get(names::OUTSIDE) else {
        return Ok(None);
    };
    let read = text.split_once(' ').and_then(|(slots, counted_at)| {
        Some(ExternalUsage {
            slots: slots.parse::<u32>().ok()?.into(),
            counted_at: convert::micros(counted_at.trim().parse().ok()?)?,
        })
    });
    let truncated: String = text.chars().take(QUARANTINE_CHARS_MAX).collect();
    read.map(Some).ok_or_else(|| {
        format!(
            "invalid {} annotation {truncated:?}: expected a number and a timestamp, such as \
             \"18 2026-12-23T19:30:00Z\"",
            names::OUTSIDE
        )
    })
}

fn released(meta: &MetaWire) -> BTreeSet<Uid> {
    let uids = meta
        .annotations
        .get(names::RELEASE)
        .map(String::as_str)
        .unwrap_or_default()
        .split(',')
        .map(str::trim);
    uids.filter(|uid| !uid.is_empty())
        .take(RELEASES_MAX)
        .map(Uid::from)
        .collect()
}

/// Converts labels to the ledger's representation.
pub(crate) fn label_map(labels: Option<BTreeMap<String, String>>) -> BTreeMap<Name, Name> {
    labels
        .into_iter()
        .flatten()
        .map(|(key, value)| (Name::from(key), Name::from(value)))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::child_manifest;
    use super::*;
    use crate::ledger::FamilyRef;

    fn read(spec: Value) -> LimitObject {
        let object = serde_json::from_value(json!({
            "apiVersion": names::API_VERSION, "kind": "ConcurrencyLimit",
            "metadata": {"name": "gpu", "namespace": "ns", "uid": "u", "resourceVersion": "7", "generation": 3,
                         "annotations": {"sluice.dev/release": "a, b", "sluice.dev/quarantine": "é".repeat(300)}},
            "spec": spec,
        }))
        .unwrap();
        limit(LimitKind::Limit, object)
    }

    #[test]
    fn invalid_spec_yields_message_and_other_fields_parse() {
        let object = read(json!({"slots": "many"}));
        let Parsed::Broken(why) = &object.spec else {
            panic!("{object:?}")
        };
        assert!(why.contains("many"), "{why}");
        assert_eq!(object.status, Parsed::Read(Default::default()));
        assert_eq!(object.released, ["a".into(), "b".into()].into());
        let reason = object.quarantine.unwrap();
        assert_eq!(reason.chars().count(), QUARANTINE_CHARS_MAX);
    }

    #[test]
    fn worker_spec_round_trips() {
        let spec = json!({
            "slots": 3, "mode": "Paused", "order": "Strict", "releasePolicy": "Confirmed",
            "allowedNamespaces": {"from": "Selector", "selector": {
                "matchLabels": {"team": "a"}, "matchExpressions": [{"key": "x", "operator": "Exists"}]}},
        });
        let Parsed::Read(spec) = read(spec).spec else {
            panic!()
        };
        let family = FamilyRef {
            name: "gpu".into(),
            uid: "u".into(),
            generation: 3,
            slots: 2,
            manual_slots: None,
            is_overridden: true,
        };
        let key = limit_key(LimitKind::Limit, "ns".into(), "gpu--w");
        let manifest = child_manifest(&key, &family, &spec);
        let child = limit(LimitKind::Limit, serde_json::from_value(manifest).unwrap());
        assert_eq!(child.spec, Parsed::Read(spec));
        assert_eq!(
            child.owner,
            Some(Owner {
                uid: "u".into(),
                generation: 3,
                slots: Some(2),
                manual_slots: None,
                is_overridden: Some(true),
            })
        );
    }
}

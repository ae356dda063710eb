//! Converts a limit or lock to the ledger's [`LimitObject`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use kube::api::DynamicObject;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::guarded::{MetaWire, Wire};
use super::pod::version;
use super::status;
use crate::api::names;
use crate::convert::{limit_spec, lock_spec};
use crate::ledger::{LimitKey, LimitKind, LimitObject, Micros, Name, Outside, Owner, Parsed, Uid};

/// Maximum number of uids read from the release annotation.
pub(crate) const RELEASES_MAX: usize = 1_000;
/// Maximum number of characters displayed from an operator's quarantine reason.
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
    const WORD: &'static str = "limit or lock";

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
    let spec = wire.spec.as_ref().map_or("null", |it| it.get());
    let status = wire.status.as_ref().map_or("null", |it| it.get());
    let namespace: Name = meta.namespace.as_str().into();
    let (outside, unreadable) = match outside(&meta) {
        Ok(outside) => (outside, None),
        Err(why) => (None, Some(why)),
    };
    let readable = |spec| unreadable.map_or(spec, |why| Parsed::Broken(why.into()));
    LimitObject {
        key: LimitKey::new(kind, namespace.clone(), meta.name.as_str().into()),
        uid: meta.uid.as_str().into(),
        version: version(&meta.resource_version),
        generation: meta.generation,
        deleting: meta.deletion_timestamp.is_some(),
        spec: readable(match kind {
            LimitKind::Limit => part(
                serde_json::from_str(spec)
                    .map_err(text)
                    .and_then(limit_spec),
            ),
            LimitKind::Lock => part(serde_json::from_str(spec).map_err(text).and_then(lock_spec)),
        }),
        status: part(status::read(kind, status, &namespace).map(Arc::new)),
        owner: owner(&meta),
        released: released(&meta),
        set_aside: set_aside(&meta),
        outside,
    }
}

fn part<T>(read: Result<T, String>) -> Parsed<T> {
    match read {
        Ok(part) => Parsed::Read(part),
        Err(why) => Parsed::Broken(why.into()),
    }
}

fn text(error: serde_json::Error) -> String {
    error.to_string()
}

/// Returns the family that owns a worker's limit.
///
/// Backups are often restored without owner references, in which case only the annotation
/// identifies the limit as derived.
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
        units: annotation(names::PARENT_SLOTS).and_then(|text| text.parse().ok()),
    })
}

/// Returns the operator's quarantine reason, truncated for display.
fn set_aside(meta: &MetaWire) -> Option<Arc<str>> {
    let said = meta.annotations.get(names::QUARANTINE)?;
    let shown: String = said.chars().take(QUARANTINE_CHARS_MAX).collect();
    Some(if shown.is_empty() {
        "no reason given".into()
    } else {
        shown.into()
    })
}

/// Parses the reported usage outside Sluice. An invalid value is an error, and must not count as 0.
fn outside(meta: &MetaWire) -> Result<Option<Outside>, String> {
    let Some(text) = meta.annotations.get(names::OUTSIDE) else {
        return Ok(None);
    };
    let read = text.split_once(' ').and_then(|(units, counted_at)| {
        let counted_at: Timestamp = counted_at.trim().parse().ok()?;
        Some(Outside {
            units: units.parse::<u32>().ok()?.into(),
            counted_at: Micros(u64::try_from(counted_at.as_microsecond()).ok()?),
        })
    });
    let shown: String = text.chars().take(QUARANTINE_CHARS_MAX).collect();
    read.map(Some).ok_or_else(|| {
        format!(
            "invalid {} annotation {shown:?}: expected a number and a timestamp, such as \"18 2026-12-23T19:30:00Z\"",
            names::OUTSIDE
        )
    })
}

fn released(meta: &MetaWire) -> BTreeSet<Uid> {
    let annotation = meta.annotations.get(names::RELEASE);
    let uids = annotation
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
    fn a_broken_spec_becomes_a_message_and_the_rest_is_read() {
        let object = read(json!({"slots": "many"}));
        let Parsed::Broken(why) = &object.spec else {
            panic!("{object:?}")
        };
        assert!(why.contains("many"), "{why}");
        assert_eq!(object.status, Parsed::Read(Default::default()));
        assert_eq!(object.released, ["a".into(), "b".into()].into());
        let said = object.set_aside.unwrap();
        assert_eq!(said.chars().count(), QUARANTINE_CHARS_MAX);
    }

    #[test]
    fn a_derived_spec_reads_back_as_it_was_written() {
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
            units: 2,
        };
        let key = LimitKey::new(LimitKind::Limit, "ns".into(), "gpu--w".into());
        let manifest = child_manifest(&key, &family, &spec);
        let child = limit(LimitKind::Limit, serde_json::from_value(manifest).unwrap());
        assert_eq!(child.spec, Parsed::Read(spec));
        assert_eq!(
            child.owner,
            Some(Owner {
                uid: "u".into(),
                generation: 3,
                units: Some(2),
            })
        );
    }
}

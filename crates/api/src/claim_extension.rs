//! Parts of a `SlotClaim`'s spec that `SlotClaimSpec` cannot
//! represent.
//!
//! A new field or variant in that type would break applications that build it with a struct literal
//! or match on it. These types are read from and written to the same JSON object.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSON, JSONSchemaProps, JSONSchemaPropsOrArray,
};
use serde_json::{Value, json};

use crate::request::MAX_WEIGHT;

/// The `spec.kind` of a back-off.
const BACK_OFF: &str = "BackOff";
/// The field of an entry in `spec.slots` that makes its amount flexible.
const MIN_SLOTS: &str = "minSlots";

/// The additional parts of a claim's spec.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClaimSpecExtension {
    /// Whether `kind` is `BackOff`. Such a claim is renewed and released like one of kind
    /// `Concurrency`, and `ClaimKind` reads it as that.
    pub is_back_off: bool,
    /// The extensions of the entries in `slots`, in the same order. Empty if no entry has one.
    pub slots: Vec<ClaimSlotsExtension>,
}

/// The additional parts of an entry in a claim's `spec.slots`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClaimSlotsExtension {
    /// The fewest slots that a take accepts.
    pub min_slots: Option<u32>,
}

impl ClaimSpecExtension {
    /// Returns the extension of a back-off.
    pub fn back_off() -> Self {
        Self {
            is_back_off: true,
            ..Self::default()
        }
    }

    /// Returns the extension of a take, with the `minSlots` of each entry.
    pub fn with_min_slots(entries: impl IntoIterator<Item = Option<u32>>) -> Self {
        let entry = |min_slots| ClaimSlotsExtension { min_slots };
        let mut slots: Vec<_> = entries.into_iter().map(entry).collect();
        if slots.iter().all(|entry| entry.min_slots.is_none()) {
            slots = Vec::new();
        }
        Self {
            slots,
            ..Self::default()
        }
    }

    /// Returns whether the claim needs no extension.
    pub fn is_empty(&self) -> bool {
        !self.is_back_off && self.slots.is_empty()
    }

    /// Reads the extension from a claim's `spec`. An invalid `minSlots` is ignored.
    pub fn read(spec: &Value) -> Self {
        let entries = spec["slots"].as_array().into_iter().flatten();
        let min_slots = |entry: &Value| u32::try_from(entry[MIN_SLOTS].as_u64()?).ok();
        Self {
            is_back_off: spec["kind"] == BACK_OFF,
            ..Self::with_min_slots(entries.map(|entry| min_slots(entry).filter(|least| *least > 0)))
        }
    }

    /// Adds the extension to a serialized `SlotClaimSpec`.
    pub fn write(&self, spec: &mut Value) {
        if self.is_back_off
            && let Some(kind) = spec.get_mut("kind")
        {
            *kind = json!(BACK_OFF);
        }

        let entries = spec.get_mut("slots").and_then(Value::as_array_mut);
        for (entry, extension) in entries.into_iter().flatten().zip(&self.slots) {
            if let (Some(entry), Some(min_slots)) = (entry.as_object_mut(), extension.min_slots) {
                entry.insert(MIN_SLOTS.to_owned(), json!(min_slots));
            }
        }
    }
}

/// Adds the extension to the schema of `spec`.
pub(crate) fn extend_schema(spec: &mut JSONSchemaProps) {
    let fields = spec.properties.get_or_insert_default();
    if let Some(kind) = fields.get_mut("kind") {
        kind.enum_
            .get_or_insert_default()
            .push(JSON(json!(BACK_OFF)));
    }

    let entry = fields
        .get_mut("slots")
        .and_then(|slots| slots.items.as_mut());
    if let Some(JSONSchemaPropsOrArray::Schema(entry)) = entry {
        entry
            .properties
            .get_or_insert_default()
            .insert(MIN_SLOTS.to_owned(), min_slots_schema());
    }
}

fn min_slots_schema() -> JSONSchemaProps {
    let description = "Fewest slots that a `RateLimit` claim accepts. If the limit can never have all of `slots` \
        free beside its current holders, the claim takes as many as it can have, but at least this number. \
        `status.grants` reports the amount. Not allowed with `reusable`.";
    JSONSchemaProps {
        description: Some(description.to_owned()),
        type_: Some("integer".to_owned()),
        format: Some("int32".to_owned()),
        minimum: Some(1.0),
        maximum: Some(f64::from(MAX_WEIGHT)),
        ..JSONSchemaProps::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::claim::{ClaimKind, SlotClaimSpec};

    #[test]
    fn extension_survives_a_round_trip_beside_the_typed_spec() {
        let plain = json!({"slots": [{"limit": "a", "slots": 9}, {"limit": "b"}]});
        let spec: SlotClaimSpec = serde_json::from_value(plain.clone()).unwrap();
        assert!(ClaimSpecExtension::read(&plain).is_empty());
        for extension in [
            ClaimSpecExtension::back_off(),
            ClaimSpecExtension::with_min_slots([Some(2), None]),
        ] {
            let mut object = json!(spec);
            extension.write(&mut object);
            assert_eq!(ClaimSpecExtension::read(&object), extension);
            let read: SlotClaimSpec = serde_json::from_value(object).unwrap();
            assert_eq!((read.kind, &read), (ClaimKind::Concurrency, &spec));
        }
    }
}

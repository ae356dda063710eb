//! Detects outdated CRDs by comparing the installed schemas with those of this version.
//!
//! An older CRD drops unknown fields, and rejects unknown enum values and values above its bounds.
//! Only such differences are reported: validation rules and descriptions are ignored, and so are
//! additions in newer CRDs. This module does no I/O.

use serde_json::Value;

use crate::all_crds;
use crate::text::truncated_list;

/// The path of the OpenAPI document for Sluice's kinds, which every authenticated user can read.
pub const DOCUMENT: &str = "/openapi/v3/apis/sluice.dev/v1alpha1";
/// The maximum number of fields to list in a message. The rest are only counted.
const LISTED_MAX: usize = 5;
/// The schema keywords that set upper bounds.
const BOUNDS: [&str; 4] = ["maximum", "maxItems", "maxLength", "maxProperties"];
/// Fields that an older CRD may prune without harm, because their readers have a fallback.
const INFORMATIONAL: [&str; 3] = [
    "SlotClaim.status.ahead",
    "SlotClaim.status.limit",
    "SlotClaim.status.grants[].via",
];

/// Describes the schema features that are missing from an OpenAPI document. Returns an empty string
/// if there are none.
pub fn document_lacks(document: &Value) -> String {
    let schemas = document["components"]["schemas"].as_object();
    let schema_of = |kind: &str| {
        let mut all = schemas.into_iter().flatten();
        let has_kind = |schema: &Value| {
            schema["x-kubernetes-group-version-kind"]
                .as_array()
                .is_some_and(|kinds| kinds.iter().any(|served| served["kind"] == kind))
        };
        all.find(|(_, schema)| has_kind(schema))
            .map(|(_, schema)| schema)
    };

    let mut missing = Vec::new();
    for crd in all_crds() {
        // A kind that is not installed at all is reported by its watch.
        if let Some(served) = schema_of(&crd.spec.names.kind) {
            missing.extend(missing_features(
                &serde_json::to_value(&crd).unwrap_or_default(),
                served,
            ));
        }
    }
    truncated_list(&missing, LISTED_MAX)
}

/// Describes the schema features that are missing from an installed CRD. Returns an empty string if
/// there are none.
pub fn crd_lacks(ours: &Value, served: &Value) -> String {
    truncated_list(missing_features(ours, schema(served)), LISTED_MAX)
}

fn schema(crd: &Value) -> &Value {
    &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
}

fn missing_features(crd: &Value, served: &Value) -> Vec<String> {
    let kind = crd["spec"]["names"]["kind"].as_str().unwrap_or_default();
    let mut found = Vec::new();
    for part in ["spec", "status"] {
        let ours = &schema(crd)["properties"][part];
        compare(
            &format!("{kind}.{part}"),
            ours,
            &served["properties"][part],
            &mut found,
        );
    }

    found.retain(|path| !INFORMATIONAL.contains(&path.as_str()));
    found
}

/// Compares two schemas recursively. The depth is bounded by our schema.
fn compare(path: &str, ours: &Value, served: &Value, found: &mut Vec<String>) {
    if served.is_null() {
        found.push(path.to_owned());
        return;
    }

    let list = |schema: &Value, name: &str| schema[name].as_array().cloned().unwrap_or_default();
    let known = list(served, "enum");
    for value in list(ours, "enum") {
        if !known.is_empty() && !known.contains(&value) {
            found.push(format!("{path}: {}", value.as_str().unwrap_or_default()));
        }
    }

    let ours_required = list(ours, "required");
    for name in list(served, "required") {
        if !ours_required.contains(&name) {
            let name = name.as_str().unwrap_or_default();
            found.push(format!("{path} without {name}"));
        }
    }

    let is_narrower = |bound: &&str| match (ours[*bound].as_f64(), served[*bound].as_f64()) {
        (Some(ours), Some(served)) => served < ours,
        (None, Some(_)) => true,
        (_, None) => false,
    };
    if let Some(bound) = BOUNDS.into_iter().find(is_narrower) {
        found.push(format!("the {bound} of {path}"));
    }

    for (name, property) in ours["properties"].as_object().into_iter().flatten() {
        let served = &served["properties"][name];
        compare(&format!("{path}.{name}"), property, served, found);
    }
    for inner in ["items", "additionalProperties"] {
        if ours[inner].is_object() {
            compare(&format!("{path}[]"), &ours[inner], &served[inner], found);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn limits() -> Value {
        serde_json::to_value(&all_crds()[0]).unwrap()
    }

    #[test]
    fn equal_or_newer_crd_lacks_nothing() {
        let (ours, mut newer) = (limits(), limits());
        assert_eq!(crd_lacks(&ours, &ours), "");
        let spec = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties";
        newer.pointer_mut(spec).unwrap()["colour"] = json!({"type": "string"});
        assert_eq!(crd_lacks(&ours, &newer), "");
        assert_eq!(crd_lacks(&newer, &ours), "ConcurrencyLimit.spec.colour");
    }

    #[test]
    fn crd_without_informational_fields_is_not_outdated() {
        let ours = serde_json::to_value(crate::claim::crd()).unwrap();
        let mut older = ours.clone();
        let status = "/spec/versions/0/schema/openAPIV3Schema/properties/status/properties";
        let fields = older.pointer_mut(status).unwrap().as_object_mut().unwrap();
        assert!(fields.remove("ahead").is_some());
        assert!(fields.remove("limit").is_some());
        assert_eq!(crd_lacks(&ours, &older), "");
    }

    #[test]
    fn crd_that_prunes_slot_names_is_outdated() {
        let (ours, mut older) = (limits(), limits());
        let spec = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties";
        let fields = older.pointer_mut(spec).unwrap().as_object_mut().unwrap();
        fields.retain(|name, _| !name.ends_with("Names"));
        let missing = "ConcurrencyLimit.spec.pausedNames, ConcurrencyLimit.spec.slotNames";
        assert_eq!(crd_lacks(&ours, &older), missing);
    }

    #[test]
    fn values_rejected_by_an_older_crd_are_listed() {
        let (ours, mut older) = (limits(), limits());
        let root = "/spec/versions/0/schema/openAPIV3Schema/properties";
        let mut at = |path: &str, name: &str, value: Value| {
            older.pointer_mut(&format!("{root}{path}")).unwrap()[name] = value;
        };
        at("/spec/properties/slots", "maximum", json!(10));
        at("/spec/properties/order", "enum", json!(["Strict"]));
        at(
            "/status/properties/leases/items",
            "required",
            json!(["uid", "kind"]),
        );
        let missing = crd_lacks(&ours, &older);
        assert_eq!(
            missing,
            "ConcurrencyLimit.spec.order: Backfill, the maximum of ConcurrencyLimit.spec.slots, \
             ConcurrencyLimit.status.leases[] without kind"
        );
    }
}

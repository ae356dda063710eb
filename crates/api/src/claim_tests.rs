//! Property test: every spec that the schema accepts can be deserialized. The controller could not
//! revoke a claim that the API server accepts but the controller cannot parse.

use std::collections::BTreeMap;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

/// The `date-time` values that Kubernetes accepts, based on its regular expression, which does not
/// bound the fraction.
const DATE_TIME: &str = "[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|1[0-9])[Tt]([01][0-9]):([0-5][0-9]):([0-5][0-9])(\\.[0-9]{1,12})?([Zz]|\\+01:00)";

/// Generates values that a structural schema accepts.
fn accepted_values(schema: &Value) -> BoxedStrategy<Value> {
    let bound = |name: &str, default: i64| schema[name].as_f64().map_or(default, |it| it as i64);
    let value = match schema["type"].as_str().unwrap() {
        "boolean" => any::<bool>().prop_map(Value::from).boxed(),
        "integer" => {
            let (min, max) = (bound("minimum", i64::MIN), bound("maximum", i64::MAX));
            prop_oneof![Just(min), Just(max), min..=max]
                .prop_map(Value::from)
                .boxed()
        }
        "string" => accepted_strings(schema),
        "array" => {
            let max = usize::try_from(bound("maxItems", 0).min(3)).unwrap();
            let items = prop::collection::vec(accepted_values(&schema["items"]), 0..=max);
            items.prop_map(Value::from).boxed()
        }
        "object" => accepted_objects(schema),
        other => panic!("cannot generate values of type {other}"),
    };
    match schema["nullable"].as_bool() {
        Some(true) => prop_oneof![1 => Just(Value::Null), 4 => value].boxed(),
        _ => value,
    }
}

fn accepted_strings(schema: &Value) -> BoxedStrategy<Value> {
    let regex = match (&schema["enum"], &schema["pattern"], &schema["format"]) {
        (Value::Array(variants), ..) => return prop::sample::select(variants.clone()).boxed(),
        (_, Value::String(pattern), _) => pattern.trim_matches(['^', '$']).to_owned(),
        (.., Value::String(format)) if format == "date-time" => DATE_TIME.to_owned(),
        (.., Value::Null) => ".{1,20}".to_owned(),
        other => panic!("cannot generate values for {other:?}"),
    };
    let strings = proptest::string::string_regex(&regex).unwrap();
    strings.prop_map(Value::from).boxed()
}

/// Generates objects with all required fields and any subset of the optional ones.
fn accepted_objects(schema: &Value) -> BoxedStrategy<Value> {
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    let fields = schema["properties"].as_object().unwrap().iter();
    let fields: Vec<_> = fields
        .map(|(name, schema)| {
            let value = accepted_values(schema);
            let value = if required.contains(&json!(name)) {
                value.prop_map(Some).boxed()
            } else {
                prop::option::of(value).boxed()
            };
            (Just(name.clone()), value)
        })
        .collect();
    let objects = fields.prop_map(|fields| {
        let present = fields
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        json!(present.collect::<BTreeMap<String, Value>>())
    });
    objects.boxed()
}

fn spec() -> BoxedStrategy<Value> {
    let crd = serde_json::to_value(crd()).unwrap();
    accepted_values(&crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"])
}

proptest! {
    #[test]
    fn every_schema_valid_spec_deserializes(spec in spec()) {
        let parsed = SlotClaimSpec::deserialize(&spec);
        prop_assert!(parsed.is_ok(), "{spec}: {parsed:?}");
    }
}

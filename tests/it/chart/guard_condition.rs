//! Checks that the match condition of the "guard" policy covers every field that it validates.
//!
//! The condition skips updates that change none of the fields that it compares, so a validation of
//! any other field would never run.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::helm::rendered;
use super::render::NEWEST;

/// Returns the fields that an expression reads, such as `metadata.labels`. Other uses of the object
/// appear as shorter paths.
fn fields(expression: &Value) -> BTreeSet<String> {
    let text = expression.as_str().unwrap().replace('?', "");
    let paths = text.split(|it: char| !it.is_alphanumeric() && it != '.');
    let paths = paths.filter_map(|path| {
        let mut segments = path.split('.');
        let is_object = matches!(segments.next(), Some("object" | "oldObject"));
        is_object.then(|| segments.take(2).collect::<Vec<_>>().join("."))
    });
    paths.collect()
}

/// Returns the fields that the policy validates for users, but whose changes it skips.
fn skipped_fields(spec: &Value) -> Vec<String> {
    let [condition] = spec["matchConditions"].as_array().unwrap().as_slice() else {
        panic!("expected one match condition");
    };
    let condition = condition["expression"].as_str().unwrap().replace('?', "");
    // The cage has no such restriction, and `confirms` and `isExempt` only exempt changes of other fields.
    let is_cage = |it: &Value| {
        it["expression"]
            .as_str()
            .unwrap()
            .starts_with("!variables.caged")
    };
    let all = ["variables", "validations"].map(|list| spec[list].as_array().unwrap());
    let checked = all.into_iter().flatten();
    let is_exemption = |it: &Value| it["name"] == "confirms" || it["name"] == "isExempt";
    let checked = checked.filter(|it| !is_cage(it) && !is_exemption(it));
    let read: BTreeSet<String> = checked.flat_map(|it| fields(&it["expression"])).collect();
    assert!(read.contains("metadata.annotations"), "{read:?}");
    let is_compared = |it: &String| condition.contains(&format!("object.{it} != oldObject.{it}"));
    read.into_iter().filter(|it| !is_compared(it)).collect()
}

#[tokio::test]
async fn guard_validates_no_field_that_its_condition_skips() {
    let objects = rendered(NEWEST, &[]).await;
    let is_guard = |it: &&Value| {
        it["kind"] == "ValidatingAdmissionPolicy" && it["metadata"]["name"] == "sluice-guard"
    };
    let mut spec = objects.iter().find(is_guard).unwrap()["spec"].clone();
    assert_eq!(skipped_fields(&spec), [""; 0]);

    let added = json!({"expression": "!variables.guarded || !has(object.spec.?nodeName)"});
    spec["validations"].as_array_mut().unwrap().push(added);
    assert_eq!(skipped_fields(&spec), ["spec.nodeName"]);
}

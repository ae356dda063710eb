//! Extracts the names that the tables must list from the SDK's source and the CRD schemas.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

/// Returns the lines of all source files of the SDK.
fn sdk_lines() -> Vec<String> {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/client/src");
    let mut lines = Vec::new();
    for entry in walkdir::WalkDir::new(sources) {
        let path = entry.unwrap().into_path();
        if path.extension().is_some_and(|it| it == "rs") {
            lines.extend(
                std::fs::read_to_string(path)
                    .unwrap()
                    .lines()
                    .map(str::to_owned),
            );
        }
    }
    lines
}

/// Returns the identifier after one of these prefixes, on each line of the top-level blocks with this first line.
fn members(lines: &[String], header: &str, prefixes: &[&str]) -> Vec<String> {
    let starts = (0..lines.len()).filter(|index| lines[*index].starts_with(header));
    let bodies = starts.flat_map(|start| lines[start..].iter().take_while(|line| *line != "}"));
    let declared = bodies.filter_map(|line| prefixes.iter().find_map(|it| line.strip_prefix(it)));
    let identifier = |rest: &str| {
        rest.chars()
            .take_while(|it| it.is_alphanumeric() || *it == '_')
            .collect()
    };
    declared.map(identifier).collect()
}

/// Returns the public methods of these types and traits, as `Type::method`.
pub(super) fn public_methods(types: &[&str]) -> BTreeSet<String> {
    let (lines, mut methods) = (sdk_lines(), BTreeSet::new());
    for name in types {
        let inherent = members(
            &lines,
            &format!("impl {name} {{"),
            &["    pub fn ", "    pub async fn ", "    pub const fn "],
        );
        let declared = members(
            &lines,
            &format!("pub trait {name}:"),
            &["    fn ", "    async fn "],
        );
        methods.extend(
            inherent
                .iter()
                .chain(&declared)
                .map(|it| format!("{name}::{it}")),
        );
    }
    methods
}

/// Returns the fields of `Draft`, which holds the options of a request.
pub(super) fn draft_fields() -> BTreeSet<String> {
    members(
        &sdk_lines(),
        "pub(crate) struct Draft {",
        &["    pub(crate) "],
    )
    .into_iter()
    .collect()
}

/// Returns the paths of all spec fields, as `Kind.field.field`. A namespace selector counts as one field.
pub(super) fn spec_fields() -> BTreeSet<String> {
    let mut fields = BTreeSet::new();
    for crd in sluice::api::all_crds() {
        let schema = serde_json::to_value(&crd.spec.versions[0].schema).unwrap();
        collect_leaves(
            &schema["openAPIV3Schema"]["properties"]["spec"],
            crd.spec.names.kind,
            &mut fields,
        );
    }
    fields
}

fn collect_leaves(schema: &Value, path: String, leaves: &mut BTreeSet<String>) {
    let properties = schema.get("items").unwrap_or(schema)["properties"].as_object();
    let Some(properties) = properties.filter(|_| !path.ends_with(".selector")) else {
        leaves.insert(path);
        return;
    };
    for (name, schema) in properties {
        collect_leaves(schema, format!("{path}.{name}"), leaves);
    }
}

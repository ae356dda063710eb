//! Checks that the generator changes every mutable spec field while holders are running.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use sluice_reference_model::{Action, Generator, Model, Request, Scope, State};

const CRDS: [&str; 3] = [
    include_str!("../../../crds/concurrencylimits.yaml"),
    include_str!("../../../crds/locks.yaml"),
    include_str!("../../../crds/slotclaims.yaml"),
];

/// The fields that the generator does not edit, by kind, with the reason.
const EXCLUDED: [(&str, &str, &str); 6] = [
    ("ConcurrencyLimit", "startup.until", "it has only one value"),
    (
        "ConcurrencyLimit",
        "allowedNamespaces.selector.matchExpressions",
        "the ledger receives matchLabels in this form",
    ),
    (
        "Lock",
        "allowedNamespaces.selector.matchExpressions",
        "the ledger receives matchLabels in this form",
    ),
    (
        "SlotClaim",
        "renew.seq renew.time renew.until release",
        "the driver renews and releases claims, as their clients would",
    ),
    (
        "SlotClaim",
        "session user copies",
        "takeovers and pools are the SDK's protocol, which tests/sdk-sim checks",
    ),
    (
        "SlotClaim",
        "slots locks kind ifMissing holder reusable takeover priority podRef.name podRef.uid \
         timeoutSeconds onlyLatest leaseDurationSeconds maxHoldSeconds",
        "it is immutable",
    ),
];

/// Adds the paths of the fields in a schema that have no fields themselves.
fn add_fields(schema: &Value, path: &str, fields: &mut BTreeSet<String>) {
    let Some(properties) = schema["properties"].as_object() else {
        fields.insert(path.to_owned());
        return;
    };
    for (name, schema) in properties {
        add_fields(schema, &format!("{path}.{name}"), fields);
    }
}

/// Returns the value of a field, given its path with the kind.
fn value_of<'a>(spec: &'a Value, path: &str) -> &'a Value {
    path.split('.')
        .skip(1)
        .fold(spec, |value, name| &value[name])
}

/// An edit of a limit or lock that has a holder.
struct Edit {
    kind: &'static str,
    old: Value,
    new: Value,
}

/// Returns the edits of a history in which every request starts.
fn edits(seed: u64) -> Vec<Edit> {
    let mut generator = Generator::new(seed, Scope::Everything);
    let mut model = Model::default();
    let mut specs = BTreeMap::new();
    let mut running: BTreeMap<String, Request> = BTreeMap::new();
    let mut edits = Vec::new();
    let mut actions = generator.install();
    for _ in 0..40 {
        for action in actions {
            model.apply(&action);
            match action {
                Action::Create(key, spec) => drop(specs.insert(key, spec)),
                Action::Submit(request) => drop(running.insert(request.name.clone(), request)),
                Action::Finish(name) => drop(running.remove(&name)),
                Action::Edit(key, new) => {
                    let mut entries = running.values().flat_map(|request| &request.entries);
                    let is_held = entries.any(|entry| entry.key == key);
                    let is_lock = key.starts_with("lock/");
                    let kind = if is_lock { "Lock" } else { "ConcurrencyLimit" };
                    let old = specs.insert(key, new.clone()).unwrap_or_default();
                    edits.extend(is_held.then_some(Edit { kind, old, new }));
                }
                _ => {}
            }
        }

        let started = State::Started {
            names: BTreeMap::new(),
            is_ready: false,
        };
        let states = running.keys().map(|name| (name.clone(), started.clone()));
        model.observe(&states.collect());
        actions = generator.change(&model);
        actions.extend(generator.traffic(&model));
    }
    edits
}

#[test]
fn every_spec_field_is_generated_or_excluded() {
    let mut fields = BTreeSet::new();
    for crd in CRDS {
        let crd: Value = serde_yaml::from_str(crd).unwrap();
        let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let kind = crd["spec"]["names"]["kind"].as_str().unwrap();
        add_fields(&schema["properties"]["spec"], kind, &mut fields);
    }
    for (kind, paths, reason) in EXCLUDED {
        for path in paths.split_whitespace() {
            let exists = fields.remove(&format!("{kind}.{path}"));
            assert!(
                exists,
                "{kind} has no {path}, which is excluded because {reason}"
            );
        }
    }

    for edit in (0..1_000).flat_map(edits) {
        fields.retain(|path| {
            let is_changed = value_of(&edit.old, path) != value_of(&edit.new, path);
            !(is_changed && path.split('.').next() == Some(edit.kind))
        });
        if fields.is_empty() {
            return;
        }
    }
    panic!("edit these fields in src/generate/specs.rs, or exclude them with a reason: {fields:?}");
}

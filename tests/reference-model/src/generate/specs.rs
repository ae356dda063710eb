//! Random specs, and edits of their fields. `tests/fields.rs` compares those fields with the CRDs.

use serde_json::{Value, json};

use super::{Generator, LOCK, POD_LABELS, Scope};
use crate::action::Action;
use crate::request::{GUEST_LABEL, Namespace};

/// A duration that outlasts every history, in seconds.
const DAY: u64 = 86_400;
/// The number of edits that distinguish a new spec from the defaults.
const INITIAL_EDITS: usize = 3;

/// The path of a field, and the values that an edit may give it. A null removes the field.
type Field = (&'static str, Value);

/// Returns the spec of a plain limit.
pub(super) fn plain(slots: u64) -> Value {
    json!({"slots": slots, "mode": "Active"})
}

impl Generator {
    pub(super) fn create(&mut self, key: &str) -> Action {
        let mut spec = plain(self.rng.u64(1..=3));
        if key == LOCK {
            spec = json!({"mode": "Active"});
        } else if !self.one_in(3) {
            spec["perWorker"] = self.per_worker();
        }
        for _ in 0..INITIAL_EDITS {
            spec = self.edit(key, &spec);
        }
        Action::Create(key.to_owned(), spec)
    }

    /// Returns the spec with one field changed.
    pub(super) fn edit(&mut self, key: &str, spec: &Value) -> Value {
        let mut fields = self.common_fields();
        if key == LOCK {
            fields.push(("idleSeconds", json!([null, DAY])));
        } else {
            // These decide the most, so most edits change them.
            for _ in 0..3 {
                fields.extend(self.family_fields());
            }
            fields.extend(self.limit_fields());
        }

        loop {
            let (path, values) = self.one_of(&fields);
            let value = self.one_of(values.as_array().map_or(&[][..], Vec::as_slice));
            let mut edited = spec.clone();
            set(&mut edited, path, value);
            if edited != *spec && is_valid(spec, &edited) {
                return edited;
            }
        }
    }

    fn common_fields(&mut self) -> Vec<Field> {
        let [label, value] = GUEST_LABEL;
        let value = self.one_of(&[value, "other"]);
        let mut allowed = vec![json!(null), json!({"from": "All"}), json!({"from": "All"})];
        if self.scope == Scope::Everything {
            allowed.push(json!({"from": "Selector", "selector": {"matchLabels": {label: value}}}));
        }
        vec![
            ("mode", json!(["Active", "Paused", "Disabled"])),
            ("pauseReason", json!([null, "maintenance"])),
            ("allowedNamespaces", json!(allowed)),
            ("order", json!(["Backfill", "Strict"])),
            ("releasePolicy", json!(["Presumed", "Confirmed"])),
            ("settleSeconds", json!([0, 5])),
            ("terminatingTimeoutSeconds", json!([null, 30])),
            ("leaseDurationSeconds", json!([null, 600])),
            ("lockDelaySeconds", json!([0, 5])),
        ]
    }

    fn family_fields(&mut self) -> Vec<Field> {
        vec![
            ("mode", json!(["Active", "Active", "Paused", "Disabled"])),
            ("mode", json!(["Active"])),
            ("slots", json!([0, 1, 1, 2, 2, 3, 3])),
            ("perWorker", json!([null, self.per_worker()])),
            ("perWorker.podLabel", json!(POD_LABELS)),
            ("perWorker.maxWorkers", json!([1, 2, 3, 5])),
            (
                "perWorker.overrides",
                json!([null, {"a": 0}, {"a": 2}, {"a": 2, "b": 3}]),
            ),
            (
                "pausedWorkers",
                json!([null, null, {"a": "maintenance"}, {"b": "", "own": ""}]),
            ),
        ]
    }

    fn limit_fields(&self) -> Vec<Field> {
        let seconds = match self.scope {
            Scope::Everything => json!([1, DAY]),
            Scope::Pods => json!([DAY]),
        };
        let timeouts = match self.scope {
            Scope::Everything => json!([20, DAY]),
            Scope::Pods => json!([DAY]),
        };
        let decay = json!({"slots": 1, "perSeconds": seconds[0]});
        let (home, guest) = (Namespace::Home.name(), Namespace::Guest.name());
        let shares = match self.scope {
            Scope::Everything => json!([
                null,
                {home: {"maxSlots": 1}},
                {home: {"maxSlots": 3}, guest: {"maxSlots": 1}},
                {home: {"weight": 3}, guest: {"weight": 2, "maxSlots": 2}},
            ]),
            // A control plane generates the names of its namespaces.
            Scope::Pods => json!([null]),
        };
        vec![
            ("perWorker.idleSeconds", json!([0, 2, 600])),
            ("reserveAfterSeconds", json!([0, 60, DAY])),
            ("sharing", json!(["FirstCome", "Fair"])),
            ("maxSlotsPerNamespace", json!([null, 1, 2])),
            ("namespaceShares", shares),
            ("decay", json!([null, decay])),
            ("decay", json!([decay])),
            ("decay.slots", json!([1, 2])),
            ("decay.perSeconds", seconds),
            ("slotNames", json!([["x", "y", "z"], ["z", "w", "x", "y"]])),
            (
                "pausedNames",
                json!([null, {"x": ""}, {"a:x": "", "y": ""}]),
            ),
            (
                "startup",
                json!([{"until": "Ready", "timeoutSeconds": timeouts[0]}]),
            ),
            ("startup.timeoutSeconds", timeouts),
        ]
    }

    fn per_worker(&mut self) -> Value {
        json!({
            "podLabel": self.one_of(&POD_LABELS),
            "maxWorkers": self.one_of(&[1, 2, 3, 5]),
            "idleSeconds": self.one_of(&[2, 600]),
        })
    }
}

/// Sets or removes a field, unless the object that would contain it is absent.
fn set(spec: &mut Value, path: &str, value: Value) {
    let (object, field) = match path.split_once('.') {
        Some((parent, field)) => (spec.get_mut(parent), field),
        None => (Some(spec), path),
    };
    let Some(object) = object.and_then(Value::as_object_mut) else {
        return;
    };
    if value.is_null() {
        object.remove(field);
    } else {
        object.insert(field.to_owned(), value);
    }
}

/// Returns `true` if the API server accepts an edit, by the rules in docs/api.md.
fn is_valid(old: &Value, new: &Value) -> bool {
    let has = |field: &str| !new[field].is_null();
    let is_removed = |field: &str| !old[field].is_null() && !has(field);
    let is_confirmed = new["releasePolicy"] == "Confirmed";
    let mut paused = new["pausedNames"].as_object().into_iter().flatten();
    let mut shares = new["namespaceShares"].as_object().into_iter().flatten();
    let has_weight = shares.any(|(_, share)| !share["weight"].is_null());

    let violations = [
        has_weight && (new["sharing"] != "Fair" || has("decay")),
        has("slotNames") && (has("decay") || new["mode"] == "Disabled"),
        has("pausedNames") && !has("slotNames"),
        paused.any(|(key, _)| key.contains(':')) && !has("perWorker"),
        has("pausedWorkers") && !has("perWorker"),
        has("terminatingTimeoutSeconds") && is_confirmed,
        has("startup") && (has("decay") || has("perWorker") || has("slotNames") || is_confirmed),
        is_removed("slotNames") || is_removed("startup"),
    ];
    !violations.contains(&true)
}

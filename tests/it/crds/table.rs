//! Loads the test cases in `tests/data/cases/*_rules.yaml`, and expands their shorthand.

use serde::Deserialize;
use serde_json::{Value, json};

/// A test case. The YAML files document the fields.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Case {
    pub(super) story: String,
    pub(super) rule: Option<String>,
    /// Omitted in the tables of claims and slot names, which have one kind each.
    #[serde(default)]
    pub(super) kinds: Vec<Kind>,
    pub(super) name: Option<String>,
    pub(super) spec: Option<Value>,
    #[serde(default)]
    pub(super) steps: Vec<Value>,
    pub(super) verdict: Verdict,
    pub(super) message: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Limit,
    Lock,
    Claim,
}

impl Kind {
    pub(super) const ALL: [Self; 3] = [Self::Limit, Self::Lock, Self::Claim];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Verdict {
    Accepted,
    Refused,
}

pub(super) fn cases() -> Vec<Case> {
    let read =
        |text| -> Vec<Case> { serde_yaml::from_str(text).expect("failed to parse the case table") };
    let mut cases = read(include_str!("../../data/cases/crd_rules.yaml"));
    for mut case in read(include_str!("../../data/cases/claim_rules.yaml")) {
        case.kinds = vec![Kind::Claim];
        cases.push(case);
    }
    cases.extend(name_cases());
    cases.extend(serde_json::from_value::<Vec<Case>>(largest_pause_cases()).unwrap());
    cases
}

/// Returns the cases for limits with slot names.
pub(super) fn name_cases() -> Vec<Case> {
    let mut cases: Vec<Case> =
        serde_yaml::from_str(include_str!("../../data/cases/name_rules.yaml")).unwrap();
    cases.extend(serde_json::from_value::<Vec<Case>>(largest_name_cases()).unwrap());
    for case in &mut cases {
        case.kinds = vec![Kind::Limit];
    }
    cases
}

/// Returns the cases that are too large for the table. The server cancels a rule that exceeds its
/// cost budget at run time, even if the estimate was accepted.
fn largest_name_cases() -> Value {
    let names: Vec<String> = (0..1000).map(|index| format!("{index:063}")).collect();
    let spec = json!({"slots": 1000, "slotNames": names});
    let mut family = spec.clone();
    family["perWorker"]["overrides"] = names.iter().map(|worker| (worker.as_str(), 1000)).collect();
    let paused = |name| (format!("{}:{name}", "w".repeat(253)), "r".repeat(200));
    family["pausedNames"] = names.iter().map(paused).collect();
    let leases = |distinct: usize| {
        let leases = (0..1000).map(|index| format!("u{index}@1+{}", names[index % distinct]));
        json!([{"schema": 3, "lastToken": 1, "leases": leases.collect::<Value>()}])
    };
    let too_many: Value = (0..1001).map(|index| index.to_string()).collect();
    json!([
        {"story": "the largest spec", "rule": "paused-keys-valid", "spec": family, "verdict": "accepted"},
        {"story": "1001 names", "spec": {"slotNames": too_many}, "verdict": "refused", "message": "at most 1000 items"},
        {"story": "a reason of 201 characters", "verdict": "refused", "message": "spec.pausedNames.a: Too long",
         "spec": {"slotNames": ["a"], "pausedNames": {"a": "r".repeat(201)}}},
        {"story": "a reason of 200 multi-byte characters", "verdict": "accepted",
         "spec": {"slotNames": ["a"], "pausedNames": {"a": "é".repeat(200)}}},
        {"story": "1000 named leases", "rule": "one-lease-per-name", "spec": spec, "steps": leases(1000),
         "verdict": "accepted"},
        {"story": "one duplicate in 1000 leases", "rule": "one-lease-per-name", "spec": spec, "steps": leases(999),
         "verdict": "refused"},
    ])
}

/// Returns the cases at the bounds of `pausedWorkers` and `pauseReason`.
fn largest_pause_cases() -> Value {
    let family = |workers: usize, name_length: usize, reason_length: usize| {
        let entry = |index| (format!("{index:0name_length$}"), "r".repeat(reason_length));
        json!({"perWorker": {}, "pausedWorkers": (0..workers).map(entry).collect::<Value>()})
    };
    json!([
        {"story": "the most paused workers", "rule": "paused-workers-valid", "kinds": ["limit"],
         "spec": family(1000, 253, 200), "verdict": "accepted"},
        {"story": "a worker of 254 characters", "rule": "paused-workers-valid", "kinds": ["limit"],
         "spec": family(1, 254, 0), "verdict": "refused"},
        {"story": "1001 paused workers", "kinds": ["limit"], "spec": family(1001, 4, 0),
         "verdict": "refused", "message": "spec.pausedWorkers: Too many"},
        {"story": "a worker's reason of 201 characters", "kinds": ["limit"], "spec": family(1, 1, 201),
         "verdict": "refused", "message": "spec.pausedWorkers.0: Too long"},
        {"story": "a pauseReason of 201 characters", "kinds": ["limit", "lock"],
         "spec": {"pauseReason": "r".repeat(201)}, "verdict": "refused", "message": "spec.pauseReason: Too long"},
    ])
}

/// Applies a JSON merge patch, which is the step format of the claim table.
pub(super) fn merge(value: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else {
        *value = patch.clone();
        return;
    };
    if !value.is_object() {
        *value = json!({});
    }
    for (name, change) in fields {
        if change.is_null() {
            value.as_object_mut().unwrap().remove(name);
        } else {
            merge(&mut value[name], change);
        }
    }
}

/// Expands the table's shorthand for a status.
pub(super) fn status(kind: Kind, step: &Value) -> Value {
    let mut status = step.clone();
    status["schema"] = step.get("schema").cloned().unwrap_or(json!(1));
    for list in ["leases", "adopted"] {
        status[list] = match &step[list] {
            Value::String(many) => {
                let (count, from) = many.split_once(" from ").unwrap();
                let (count, from): (u32, u32) = (count.parse().unwrap(), from.parse().unwrap());
                (from..from + count)
                    .map(|number| lease(kind, &format!("u{number:035}@1")))
                    .collect()
            }
            short => short
                .as_array()
                .into_iter()
                .flatten()
                .map(|l| lease(kind, l.as_str().unwrap()))
                .collect(),
        };
    }
    status
}

fn lease(kind: Kind, short: &str) -> Value {
    let mut parts = short.split('+');
    let (holder, token) = parts.next().unwrap().split_once('@').unwrap();
    let names: Vec<&str> = parts.collect();
    let (uid, amount) = holder
        .split_once('=')
        .map_or((holder, None), |(uid, amount)| (uid, Some(amount)));
    let mut lease = json!({
        "uid": uid, "kind": "Pod", "name": format!("pod-{uid}"), "token": token.parse::<i64>().unwrap(),
        "attempt": 0, "grantedAt": "2026-11-21T10:00:00Z",
    });
    match kind {
        Kind::Limit => lease["slots"] = json!(amount.unwrap_or("1").parse::<i64>().unwrap()),
        Kind::Lock => lease["mode"] = json!(amount.unwrap_or("Shared")),
        Kind::Claim => unreachable!("a claim has no leases"),
    }
    if !names.is_empty() {
        lease["slotNames"] = json!(names);
    }
    lease
}

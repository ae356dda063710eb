//! Rollback compatibility: the previous version must be able to read what this version writes.
//!
//! Each value is validated against that version's CRDs (`tests/data/compatibility`), which describe
//! exactly what its types can parse. This also shows that a server with those CRDs accepts the
//! value.
//!
//! Adding a field fails these tests until you decide how older versions handle it
//! (docs/internals/design.md, "Formats").

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::claim::claim_operations;
use super::status_json;
use crate::api::claim::{
    ClaimIfMissing, ClaimKind, ClaimLock, ClaimSlots, PodReference, Renewal, SlotClaimSpec,
};
use crate::api::status::LockMode;
use crate::controller::transport::PatchOperation;
use crate::ledger::{
    Amount, Attempt, ClaimAction, ClaimPhase, Condition, Decay, Epoch, GrantedLease, HolderKind,
    Lease, LeaseTerms, Level, LimitKey, LimitKind, LimitState, Micros, RevokeReason, Span, Token,
};

/// Returns the previous version's schema for a kind.
fn previous_version_schema(plural: &str) -> Value {
    let text = match plural {
        "concurrencylimits" => {
            include_str!("../../../tests/data/compatibility/0c84debd/crds/concurrencylimits.yaml")
        }
        "locks" => include_str!("../../../tests/data/compatibility/0c84debd/crds/locks.yaml"),
        _ => include_str!("../../../tests/data/compatibility/0c84debd/crds/slotclaims.yaml"),
    };
    let crd: Value = serde_yaml::from_str(text).unwrap();
    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"].clone()
}

/// Returns the parts of `value` that a reader with this schema would reject or drop.
fn incompatibilities(path: &str, schema: &Value, value: &Value) -> Vec<String> {
    let mut found = Vec::new();
    let mut report = |problem: String| found.push(format!("{path} {problem}: {value}"));
    let within = |size: f64, min_key: &str, max_key: &str| {
        schema[min_key].as_f64().is_none_or(|it| size >= it)
            && schema[max_key].as_f64().is_none_or(|it| size <= it)
    };
    let is_valid = match (schema["type"].as_str().unwrap(), value) {
        ("object", Value::Object(_)) | ("boolean", Value::Bool(_)) => true,
        ("array", Value::Array(items)) => within(items.len() as f64, "minItems", "maxItems"),
        ("string", Value::String(text)) => {
            let size = text.chars().count() as f64;
            let variants = schema["enum"].as_array();
            within(size, "minLength", "maxLength")
                && variants.is_none_or(|variants| variants.contains(value))
        }
        ("integer", Value::Number(number)) => {
            number.is_i64() && within(number.as_f64().unwrap(), "minimum", "maximum")
        }
        _ => false,
    };
    if !is_valid {
        report("cannot be read".to_owned());
    }
    for name in schema["required"].as_array().into_iter().flatten() {
        let name = name.as_str().unwrap();
        let has_default = !schema["properties"][name]["default"].is_null();
        if value.get(name).is_none() && !has_default {
            report(format!("lacks {name}"));
        }
    }
    for (name, inner) in value.as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        let others = &schema["additionalProperties"];
        match schema["properties"].get(name) {
            Some(schema) => found.extend(incompatibilities(&path, schema, inner)),
            None if others.is_object() => found.extend(incompatibilities(&path, others, inner)),
            None => found.push(format!("{path} is dropped")),
        }
    }
    for inner in value.as_array().into_iter().flatten() {
        found.extend(incompatibilities(
            &format!("{path}[]"),
            &schema["items"],
            inner,
        ));
    }
    found
}

pub(super) fn lease(amount: Amount) -> Lease {
    Lease {
        uid: "u".into(),
        kind: HolderKind::Pod,
        namespace: "ns".into(),
        name: "p".into(),
        amount,
        token: Token(1),
        uses: 1,
        refills: None,
        attempt: Attempt::Number(0),
        granted_at: Micros(0),
        linger: None,
        slot_names: None,
        extra: None,
    }
}

/// Returns a lease that uses every feature.
fn full(amount: Amount) -> Lease {
    Lease {
        kind: HolderKind::Claim,
        namespace: "other".into(),
        uses: 100,
        refills: Some(Decay {
            slots: 2,
            period: Span::seconds(1),
        }),
        attempt: Attempt::TimedOut,
        linger: Some(Span::seconds(63)),
        ..lease(amount)
    }
}

/// Lists every field explicitly, so that adding a field is a compile error here.
fn state(kind: LimitKind, leases: Vec<Lease>) -> LimitState {
    let condition = Condition {
        is_true: true,
        reason: "Granting".into(),
        message: "m".into(),
        generation: 1,
        since: Micros(0),
    };
    let mut state = LimitState {
        schema: 0,
        observed_generation: 2,
        last_token: Token(9),
        epoch: Epoch(3),
        leader: Some("p".into()),
        batch: Some("p-2".to_owned().into()),
        previous_batch: Some("p-1".to_owned().into()),
        slots: (kind == LimitKind::Limit).then_some(3),
        in_use: 1,
        taken: (kind == LimitKind::Limit).then_some(2),
        waiting: 1,
        workers: BTreeSet::from(["w".into()]).into(),
        paused_workers: Default::default(),
        adopted: leases.clone(),
        leases,
        fenced: true,
        open: false,
        next_name: None,
        level: Some(Level {
            parts: 1,
            parts_per_slot: 1_000,
        }),
        conditions: BTreeMap::from([("Ready".into(), condition)]).into(),
        extra: None,
    };
    state.schema = state.format();
    state
}

#[test]
fn previous_version_reads_format_1_status() {
    let slots = [Amount::Slots(2), Amount::Rate(2)];
    let locks = [Amount::Shared, Amount::Exclusive];
    for (kind, plural, amounts) in [
        (LimitKind::Limit, "concurrencylimits", slots),
        (LimitKind::Lock, "locks", locks),
    ] {
        let schema = &previous_version_schema(plural)["status"];
        let leases = amounts.iter().flat_map(|it| [lease(*it), full(*it)]);
        for state in [state(kind, leases.collect()), LimitState::default()] {
            assert!(
                state.schema <= 1,
                "other states are written in a later format"
            );
            let status = status_json(kind, &state, &"ns".into());
            let incompatibilities = incompatibilities(plural, schema, &status);
            assert!(incompatibilities.is_empty(), "{incompatibilities:#?}");
        }
    }
}

#[test]
fn status_has_the_lowest_format_and_previous_version_reads_it() {
    let plain = lease(Amount::Slots(1));
    let job = Lease {
        kind: HolderKind::Job,
        ..plain.clone()
    };
    let named = Lease {
        slot_names: Some(["amber".into()].into()),
        ..plain.clone()
    };
    let path = "concurrencylimits";
    let schema = &previous_version_schema(path)["status"];
    for (lease, next_name, format) in [(plain, None, 1), (job, None, 2), (named, Some(1), 3)] {
        let state = LimitState {
            next_name,
            ..state(LimitKind::Limit, vec![lease])
        };
        let status = status_json(LimitKind::Limit, &state, &"ns".into());
        assert_eq!(status["schema"], format);
        let incompatibilities = incompatibilities(path, schema, &status);
        assert!(incompatibilities.is_empty(), "{incompatibilities:#?}");
    }
}

#[test]
fn previous_version_reads_claims() {
    let spec = SlotClaimSpec {
        holder: "h".to_owned(),
        slots: vec![ClaimSlots {
            limit: "gpu".to_owned(),
            slots: 2,
            worker: Some("w".to_owned()),
            min_slots: None,
        }],
        locks: vec![ClaimLock {
            lock: "deploy".to_owned(),
            mode: LockMode::Shared,
        }],
        kind: ClaimKind::RateLimit,
        priority: Some(-1),
        timeout_seconds: Some(0),
        lease_duration_seconds: Some(15),
        max_hold_seconds: Some(1),
        if_missing: ClaimIfMissing::Ignore,
        pod_ref: Some(PodReference {
            name: "p".to_owned(),
            uid: "u".to_owned(),
        }),
        user: "me".to_owned(),
        only_latest: None,
        session: "s".to_owned(),
        reusable: true,
        takeover: false,
        copies: Some(3),
        renew: Renewal {
            seq: 1,
            time: Some("2026-11-21T10:00:00Z".to_owned()),
            until: None,
        },
        release: false,
    };
    let schema = previous_version_schema("slotclaims");
    for spec in [spec, SlotClaimSpec::default()] {
        let incompatibilities = incompatibilities("spec", &schema["spec"], &json!(spec));
        assert!(incompatibilities.is_empty(), "{incompatibilities:#?}");
    }
    for action in actions() {
        // Some patches write only part of the status, so apply the operations to build one.
        let mut status = json!({});
        for operation in claim_operations(&action) {
            match operation {
                PatchOperation::Add { path, value } if path == "/status" => status = value,
                PatchOperation::Add { path, value } => {
                    status[path.trim_start_matches("/status/")] = value;
                }
                PatchOperation::Remove { path } => {
                    let fields = status.as_object_mut().unwrap();
                    fields.remove(path.trim_start_matches("/status/"));
                }
                PatchOperation::Test { .. } => {}
            }
        }
        let incompatibilities = incompatibilities("status", &schema["status"], &status);
        assert!(incompatibilities.is_empty(), "{incompatibilities:#?}");
    }
}

/// Returns one action of each kind.
fn actions() -> Vec<ClaimAction> {
    let attempt = Attempt::Number(0);
    let grant = |amount, copies, refills| ClaimAction::Grant {
        attempt,
        leases: vec![GrantedLease {
            limit: LimitKey::new(LimitKind::Limit, "ns".into(), "gpu--w".into()),
            limit_uid: "l".into(),
            amount,
            token: Token(9),
            slot_names: None,
            via: None,
        }],
        terms: LeaseTerms {
            lease: Span::seconds(60),
            lock_delay: Span::seconds(5),
        },
        at: Micros(0),
        uses: 100,
        copies,
        refills,
        is_hold: false,
    };
    let decay = Decay {
        slots: 2,
        period: Span::seconds(1),
    };
    vec![
        grant(Amount::Slots(3), 3, Some(decay)),
        grant(Amount::Rate(1), 1, None),
        ClaimAction::Explain {
            attempt,
            reason: "WaitingForSlots",
            message: "m".into(),
            ahead: Some(1),
            limit: None,
            other_kind_exists: None,
        },
        ClaimAction::Recall { allowed: 0 },
        ClaimAction::RaiseAttempt {
            from: attempt,
            to: Attempt::TimedOut,
        },
        ClaimAction::Refuse {
            from: attempt,
            phase: ClaimPhase::Denied,
            reason: "LimitNotFound",
            message: "m".into(),
            ahead: Some(1),
            limit: None,
            other_kind_exists: None,
        },
        ClaimAction::Revoke {
            seq: 1,
            reason: RevokeReason::Expired,
            message: "m".into(),
        },
        ClaimAction::Finish {
            from: ClaimPhase::Granted,
            attempt,
        },
    ]
}

#[test]
fn schema_check_detects_incompatibilities() {
    let schema = &previous_version_schema("concurrencylimits")["status"];
    let bad = json!({"schema": 1, "colour": "red", "leases": [{"uid": "u", "kind": "Node", "slots": 1, "token": "x",
        "grantedAt": "2026-11-21T10:00:00Z"}]});
    let found = incompatibilities("status", schema, &bad);
    let starts = [
        "status.colour is dropped",
        "status.leases[] lacks name",
        "status.leases[].kind cannot be read",
        "status.leases[].token cannot be read",
    ];
    assert_eq!(found.len(), starts.len(), "{found:#?}");
    for start in starts {
        assert!(found.iter().any(|it| it.starts_with(start)), "{found:#?}");
    }
}

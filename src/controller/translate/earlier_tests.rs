//! Backward compatibility: this version must read what the first format 1 version stored.
//!
//! The fixtures are the limits, locks, claims and pods of a cluster that used every feature,
//! recorded by `tests/testenv/rollback`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::patch::granted_lease;
use super::{claim, limit, pod, status_json};
use crate::api::{Granted, names};
use crate::ledger::{
    ClaimOptions, Command, Effect, Epoch, Ledger, LimitKind, MemoryBounds, Micros, Now, Options,
    Parsed, RequestView, Tick, Uid,
};

const STORED: &str = include_str!("../../../tests/data/compatibility/4aa6088/stored.jsonl");

fn objects(kind: &str) -> Vec<Value> {
    let all = STORED.lines().map(|it| serde_json::from_str(it).unwrap());
    let found: Vec<Value> = all.filter(|it: &Value| it["kind"] == kind).collect();
    assert!(!found.is_empty(), "the fixture has no {kind}");
    found
}

fn read<T: serde::de::DeserializeOwned>(object: &Value) -> T {
    serde_json::from_value(object.clone()).unwrap()
}

fn requests() -> Vec<RequestView> {
    let pods = objects("Pod");
    let pods = pods.iter().map(|it| pod(read(it), None));
    let claims = objects("SlotClaim");
    let claims = claims.iter().map(|it| claim(read(it), None));
    pods.chain(claims).collect()
}

#[test]
fn stored_statuses_round_trip_unchanged() {
    for (kind, kind_name) in [
        (LimitKind::Limit, "ConcurrencyLimit"),
        (LimitKind::Lock, "Lock"),
    ] {
        for object in objects(kind_name) {
            let limit = limit(kind, read(&object));
            let Parsed::Read(status) = &limit.status else {
                panic!("{limit:?}")
            };
            assert!(matches!(limit.spec, Parsed::Read(_)), "{limit:?}");
            let rewritten = status_json(kind, status, &limit.key.namespace);
            assert_eq!(rewritten, object["status"]);
        }
    }
}

#[test]
fn stored_grant_records_round_trip_byte_for_byte() {
    let mut records = 0;
    for object in objects("Pod") {
        let Some(stored) = object["metadata"]["annotations"][names::GRANTED].as_str() else {
            continue;
        };
        let granted = pod(read(&object), None).granted.unwrap();
        let rewritten = Granted {
            leases: granted.leases.iter().map(granted_lease).collect(),
            ..Granted::parse(stored).unwrap()
        };
        assert_eq!(rewritten.render().unwrap(), stored);
        assert_eq!(rewritten.slot_name_annotations().count(), 0);
        records += 1;
    }
    assert!(records >= 3, "only {records} records");
}

#[test]
fn takeover_preserves_existing_leases() {
    let now = |tick| Now {
        tick: Tick(tick),
        server: Micros(2_000_000_000_000_000),
    };
    let mut ledger = Ledger::new(Options {
        process: "next".into(),
        events: false,
        claims: ClaimOptions::default(),
        spares_etcd: true,
        memory: MemoryBounds::default(),
    });
    let mut held = BTreeSet::new();
    for (kind, kind_name) in [
        (LimitKind::Limit, "ConcurrencyLimit"),
        (LimitKind::Lock, "Lock"),
    ] {
        for object in objects(kind_name) {
            let limit = limit(kind, read(&object));
            let status = limit.status.read().unwrap();
            held.extend(
                status
                    .entries()
                    .map(|it| (limit.key.clone(), it.uid.clone())),
            );
            ledger.handle(now(1), Command::LimitSeen(Box::new(limit)));
        }
    }
    for request in requests() {
        ledger.handle(now(1), Command::RequestSeen(Box::new(request)));
    }
    let epoch = ledger.epoch_needed();
    assert!(epoch > Epoch(1), "the fixture has a previous leader");
    ledger.handle(now(1), Command::Lead { epoch });
    for summary in ledger.limits() {
        let is_quarantined = summary.key.name.as_str() == "aside";
        assert_eq!(summary.quarantined, is_quarantined, "{}", summary.key);
    }
    let mut holders: BTreeSet<Uid> = held.iter().map(|(_, uid)| uid.clone()).collect();
    holders.retain(|uid| requests().iter().any(|it| it.uid == *uid));
    assert!(holders.len() >= 12, "only {} holders", holders.len());
    for seconds in 1..60 {
        ledger.handle(now(seconds * 1_000), Command::Tick);
        while let Some(effect) = ledger.poll_effect() {
            let Effect::WriteStatus(write) = effect else {
                continue;
            };
            for (_, uid) in held.iter().filter(|(key, _)| *key == write.limit) {
                let mut entries = write.status.entries();
                assert!(
                    entries.any(|it| it.uid == *uid),
                    "{uid} lost {}",
                    write.limit
                );
            }
        }
    }
}

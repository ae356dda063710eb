//! Backward compatibility: this version must read what earlier versions stored, in every format.
//!
//! The fixtures are the limits, locks, claims, Jobs and pods of clusters that ran those versions. See
//! "Earlier versions" in `tests/README.md`.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::patch::granted_lease;
use super::{claim, job, limit, pod, status_json};
use crate::api::{Granted, names};
use crate::ledger::{
    ClaimOptions, Command, Effect, Epoch, Ledger, LimitKey, LimitKind, LimitObject, MemoryBounds,
    Micros, Name, Now, Options, Parsed, Reason, RequestView, Span, Tick, Uid, Via,
};

/// Has only format 1.
const FIRST: &str = "4aa6088";
/// The versions with whole Jobs (format 2).
const WITH_JOBS: [&str; 4] = ["875cd32a", "45e3d8f9", "06be7f7e", "0c84debd"];
/// The versions with named slots (format 3) and holds.
const WITH_NAMES: [&str; 3] = ["45e3d8f9", "06be7f7e", "0c84debd"];
/// Has back-offs, but neither maps the names of workers nor records `via`.
const BEFORE_VIA: &str = "06be7f7e";
const WITH_VIA: &str = "0c84debd";

/// The objects that one version stored.
struct Recording {
    commit: &'static str,
    objects: Vec<Value>,
}

impl Recording {
    fn of(commit: &'static str) -> Self {
        let root = env!("CARGO_MANIFEST_DIR");
        let path = format!("{root}/tests/data/compatibility/{commit}/stored.jsonl");
        let text = std::fs::read_to_string(path).unwrap();
        let objects = text.lines().map(|line| serde_json::from_str(line).unwrap());
        Self {
            commit,
            objects: objects.collect(),
        }
    }

    fn all() -> impl Iterator<Item = Self> {
        [FIRST].into_iter().chain(WITH_JOBS).map(Self::of)
    }

    /// Returns each limit and lock, as stored and as read.
    fn limits(&self) -> impl Iterator<Item = (&Value, LimitObject)> {
        self.objects.iter().filter_map(|object| {
            let kind = match object["kind"].as_str().unwrap() {
                "ConcurrencyLimit" => LimitKind::Limit,
                "Lock" => LimitKind::Lock,
                _ => return None,
            };
            Some((object, limit(kind, read(object))))
        })
    }

    /// Returns each pod, Job and claim, as stored and as read.
    fn requests(&self) -> impl Iterator<Item = (&Value, RequestView)> {
        self.objects.iter().filter_map(|object| {
            let view = match object["kind"].as_str().unwrap() {
                "Pod" => pod(read(object), None),
                "Job" => job(read(object), 0, None),
                "SlotClaim" => claim(read(object), None),
                _ => return None,
            };
            Some((object, view))
        })
    }

    fn limit(&self, name: &str) -> LimitObject {
        let mut limits = self.limits().map(|(_, limit)| limit);
        limits.find(|limit| limit.key == key(name)).unwrap()
    }

    fn request(&self, name: &str) -> RequestView {
        let mut views = self.requests().map(|(_, view)| view);
        views.find(|view| view.name.as_str() == name).unwrap()
    }

    /// Returns the ledger of a controller that has just taken over these objects.
    fn take_over(&self) -> Ledger {
        let mut ledger = Ledger::new(Options {
            process: "next".into(),
            events: false,
            claims: ClaimOptions::default(),
            spares_etcd: true,
            memory: MemoryBounds::default(),
        });
        for kind in [LimitKind::Limit, LimitKind::Lock] {
            let limits = self.limits().map(|(_, limit)| limit);
            let listed = Command::LimitsListed {
                kind,
                scope: None,
                objects: limits.filter(|limit| limit.key.kind == kind).collect(),
            };
            ledger.handle(now(1), listed);
        }
        for (_, request) in self.requests() {
            ledger.handle(now(1), Command::RequestSeen(Box::new(request)));
        }

        let epoch = ledger.epoch_needed();
        assert!(epoch > Epoch(1), "{} has a previous leader", self.commit);
        ledger.handle(now(1), Command::Lead { epoch });
        ledger
    }
}

fn read<T: serde::de::DeserializeOwned>(object: &Value) -> T {
    serde_json::from_value(object.clone()).unwrap()
}

/// Lets the ledger evaluate its requests, and returns its effects.
fn reconcile(ledger: &mut Ledger) -> Vec<Effect> {
    std::iter::from_fn(|| ledger.poll_effect()).collect()
}

fn key(name: &str) -> LimitKey {
    LimitKey::new(LimitKind::Limit, "team".into(), name.into())
}

fn now(tick: u64) -> Now {
    Now {
        tick: Tick(tick),
        server: Micros(2_000_000_000_000_000),
    }
}

#[test]
fn stored_statuses_round_trip_unchanged() {
    let mut formats = BTreeSet::new();
    for recording in Recording::all() {
        for (object, limit) in recording.limits() {
            let Parsed::Read(status) = &limit.status else {
                panic!("{limit:?}")
            };
            assert!(matches!(limit.spec, Parsed::Read(_)), "{limit:?}");
            let rewritten = status_json(limit.key.kind, status, &limit.key.namespace);
            // The API server adds this field, as a default of the CRD.
            let mut stored = object["status"].clone();
            stored.as_object_mut().unwrap().remove("selector");
            assert_eq!(rewritten, stored, "{}", recording.commit);
            formats.insert(status.schema);
        }
    }
    assert_eq!(formats, BTreeSet::from([1, 2, 3]));
}

#[test]
fn stored_grant_records_round_trip_byte_for_byte() {
    let mut records = 0;
    for (object, view) in Recording::of(FIRST).requests() {
        let Some(stored) = object["metadata"]["annotations"][names::GRANTED].as_str() else {
            continue;
        };
        let granted = view.granted.unwrap();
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
fn stored_grants_are_read_whole() {
    for recording in Recording::all() {
        let mut grants = 0;
        for (object, view) in recording.requests() {
            let stored = match object["metadata"]["annotations"][names::GRANTED].as_str() {
                Some(record) => serde_json::from_str::<Value>(record).unwrap()["leases"].take(),
                None => object["status"]["grants"].clone(),
            };
            for (index, stored) in stored.as_array().into_iter().flatten().enumerate() {
                let lease = &view.granted.as_ref().unwrap().leases[index];
                let mut rewritten = json!(granted_lease(lease));
                if view.claim.is_some() && lease.amount.is_rate() {
                    rewritten["rate"] = json!(true);
                }
                // A claim records the slots of one copy.
                let mut stored = stored.clone();
                if let Some(copies) = object["status"]["copies"].as_u64() {
                    stored["slots"] = json!(stored["slots"].as_u64().unwrap() * copies);
                }
                assert_eq!(rewritten, stored, "{} {}", recording.commit, view.name);
                grants += 1;
            }
        }
        assert!(grants > 0, "{} has no grant", recording.commit);
    }
}

#[test]
fn takeover_preserves_existing_leases() {
    for recording in Recording::all() {
        let mut held = BTreeSet::new();
        for (_, limit) in recording.limits() {
            let leases = limit.status.read().unwrap().entries();
            held.extend(leases.map(|lease| (limit.key.clone(), lease.uid.clone())));
        }
        let requests: BTreeSet<Uid> = recording.requests().map(|(_, view)| view.uid).collect();
        let holders: BTreeSet<Uid> = held.iter().map(|(_, uid)| uid.clone()).collect();
        let holders = holders.intersection(&requests).count();
        let expected = if recording.commit == FIRST { 12 } else { 1 };
        assert!(holders >= expected, "only {holders} holders");

        let mut ledger = recording.take_over();
        for summary in ledger.limits() {
            let is_quarantined = summary.key.name.as_str() == "aside";
            assert_eq!(summary.quarantined, is_quarantined, "{}", summary.key);
        }
        for seconds in 1..60 {
            ledger.handle(now(seconds * 1_000), Command::Tick);
            while let Some(effect) = ledger.poll_effect() {
                let Effect::WriteStatus(write) = effect else {
                    continue;
                };
                for (_, uid) in held.iter().filter(|(key, _)| *key == write.limit) {
                    let mut entries = write.status.entries();
                    assert!(
                        entries.any(|lease| lease.uid == *uid),
                        "{uid} lost {}",
                        write.limit
                    );
                }
            }
        }
    }
}

#[test]
fn whole_jobs_keep_running_and_waiting() {
    for recording in WITH_JOBS.map(Recording::of) {
        let mut ledger = recording.take_over();
        reconcile(&mut ledger);
        let whole = ledger.limits().find(|limit| limit.key == key("whole"));
        assert_eq!(whole.unwrap().in_use, 1);
        assert!(recording.request("running").is_gate_open());
        let waiters = ledger.waiters(&key("whole"));
        let waiters: Vec<&str> = waiters.iter().map(|job| job.name.as_str()).collect();
        assert_eq!(waiters, ["waiting"], "{}", recording.commit);
    }
}

#[test]
fn slot_names_keep_their_holders() {
    for recording in WITH_NAMES.map(Recording::of) {
        let slots = recording.take_over().named_slots(&key("ports"));
        let mut holders: Vec<Vec<Uid>> = slots.into_iter().map(|slot| slot.holders).collect();
        let mut expected =
            ["named", "named", "named-claim"].map(|name| vec![recording.request(name).uid]);
        holders.sort();
        expected.sort();
        assert_eq!(holders, expected, "{}", recording.commit);
    }
}

/// The CRDs of an earlier version pruned the names of `lost`.
#[test]
fn limit_without_its_names_grants_nothing() {
    for recording in WITH_NAMES.map(Recording::of) {
        let mut ledger = recording.take_over();
        let newcomer = json!({
            "metadata": {"namespace": "team", "name": "new", "uid": "new", "resourceVersion": "1"},
            "spec": {"slots": [{"limit": "lost"}]},
        });
        let newcomer = claim(read(&newcomer), None);
        ledger.handle(now(2), Command::RequestSeen(Box::new(newcomer)));
        reconcile(&mut ledger);
        let status = ledger.request_status(&"new".into(), |_| true).unwrap();
        assert_eq!(status.reason, Reason::NamesMissing);
    }
}

#[test]
fn hold_keeps_its_end_time() {
    for recording in WITH_NAMES.map(Recording::of) {
        let mut requests = recording.requests();
        let is_hold = |object: &Value| object["status"]["reason"] == "Hold";
        let (object, hold) = requests.find(|(object, _)| is_hold(object)).unwrap();
        let until: jiff::Timestamp = read(&object["spec"]["renew"]["until"]);
        let until = Micros(until.as_microsecond().unsigned_abs());
        assert_eq!(hold.claim.unwrap().until, Some(until));
    }
}

#[test]
fn back_offs_debts_and_timeouts_are_read() {
    for recording in [BEFORE_VIA, WITH_VIA].map(Recording::of) {
        assert!(recording.request("back-off").claim.unwrap().is_back_off);
        assert_eq!(recording.request("debt").claim.unwrap().min_slots, [1]);
        let spec = |name| recording.limit(name).spec.read().unwrap().clone();
        assert_eq!(spec("gpu").terminating_timeout, Some(Span::seconds(900)));
        assert!(spec("warmup").startup_timeout.is_some());
    }
}

#[test]
fn grants_of_workers_are_read_with_and_without_via() {
    let via = |commit, name| Recording::of(commit).request(name).granted.unwrap().leases[0].via;
    assert_eq!(via(BEFORE_VIA, "small"), None);
    assert_eq!(via(BEFORE_VIA, "by-key"), None);
    assert!(matches!(via(WITH_VIA, "small"), Some(Via::Label(_))));
    assert_eq!(via(WITH_VIA, "by-key"), Some(Via::Key));
}

/// The pod `big` has the worker `big_co`, for which the earlier of these versions left it waiting.
#[test]
fn worker_names_map_to_the_stored_limit() {
    let mapped = key("gpu--big-co-4322f781");
    let granted = Recording::of(WITH_VIA).request("big").granted.unwrap();
    assert_eq!(granted.leases[0].limit, mapped);

    let recording = Recording::of(BEFORE_VIA);
    assert!(!recording.request("big").is_gate_open());
    let effects = reconcile(&mut recording.take_over());
    let registers_worker = |effect: &Effect| match effect {
        Effect::WriteStatus(write) => write
            .status
            .workers
            .contains(&Name::from("big-co-4322f781")),
        _ => false,
    };
    assert!(effects.iter().any(registers_worker), "{effects:#?}");
}

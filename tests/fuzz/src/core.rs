//! Fuzzes the ledger with arbitrary events. The ledger must not panic or livelock, and its internal
//! state must stay consistent.
//!
//! The responses do not come from a server, so the resulting grants may be meaningless. Other tests
//! check the protocol invariants against well-behaved servers.

use std::sync::Arc;

use serde_json::{Value, json};
use sluice::controller::translate;
use sluice::ledger::audit;
use sluice::ledger::{
    ChildOutcome, ClaimOptions, Command, Effect, Epoch, Found, HolderKind, JobPodList, JobPods,
    Ledger, LimitKind, LimitObject, MemoryBounds, Micros, Now, Options, PatchOutcome, RequestView,
    Tick, Uid, WriteOutcome,
};

/// A single event that produces this many effects indicates a livelock.
const EFFECTS_MAX: usize = 10_000;
/// Maximum number of effects that are awaiting a response.
const PENDING_MAX: usize = 64;

/// Bytes from which random choices are made, one after another. When none are left, every choice is 0.
struct Choices<'a>(&'a [u8]);

impl Choices<'_> {
    fn of(&mut self, sides: u8) -> u8 {
        let Some((first, rest)) = self.0.split_first() else {
            return 0;
        };
        self.0 = rest;
        first % sides
    }

    fn one<T: Copy, const N: usize>(&mut self, all: [T; N]) -> T {
        all[usize::from(self.of(N as u8))]
    }
}

/// Decodes the bytes into events and feeds them to the ledger.
pub fn core(data: &[u8]) {
    let mut choices = Choices(data);
    let mut ledger = Ledger::new(Options {
        process: "fuzz".into(),
        events: true,
        claims: ClaimOptions::default(),
        spares_etcd: true,
        memory: MemoryBounds {
            namespace: 16,
            total: 64,
        },
    });
    let mut pending: Vec<Effect> = Vec::new();
    let (mut tick, mut version) = (1_u64, 1_u64);
    while !choices.0.is_empty() {
        tick += u64::from(choices.of(8)).pow(4);
        version += u64::from(choices.of(3));
        let now = Now {
            tick: Tick(tick),
            server: Micros(1_700_000_000_000_000 + tick * 1000),
        };
        let Some(command) = command(&mut choices, version, &mut pending) else {
            continue;
        };
        ledger.handle(now, command);
        let mut effects = 0;
        while let Some(effect) = ledger.poll_effect() {
            effects += 1;
            assert!(
                effects < EFFECTS_MAX,
                "livelock: one event produced too many effects"
            );
            if pending.len() < PENDING_MAX {
                pending.push(effect);
            }
        }
        let mut own = audit::audit(&ledger);
        own.retain(|it| it.invariant == 0);
        assert!(own.is_empty(), "{own:?}");
    }
}

fn command(choices: &mut Choices<'_>, version: u64, pending: &mut Vec<Effect>) -> Option<Command> {
    Some(match choices.of(14) {
        0 | 1 => Command::LimitSeen(Box::new(limit(choices, version))),
        2 => Command::LimitDeleted(Box::new(limit(choices, version))),
        3 | 4 => Command::RequestSeen(Box::new(request(choices, version))),
        5 => Command::RequestRelisted(Box::new(request(choices, version))),
        6 => Command::RequestVanished(Box::new(request(choices, version))),
        7 => Command::RequestsRelisted {
            kind: choices.one([HolderKind::Pod, HolderKind::Claim, HolderKind::Job]),
            scope: None,
            present: [request(choices, version).uid].into(),
        },
        8 => Command::Lead {
            epoch: Epoch(choices.of(4).into()),
        },
        9 => Command::Tick,
        10 => Command::NamespaceSeen {
            name: choices.one(["a", "b"]).into(),
            labels: (choices.of(2) == 0).then(Default::default),
        },
        11 => Command::GuardsSeen {
            missing: Arc::from(choices.one(["", "guard"])),
        },
        _ if pending.is_empty() => return None,
        _ => {
            let at = usize::from(choices.of(u8::MAX)) % pending.len();
            return respond(pending.swap_remove(at), choices, version);
        }
    })
}

/// Generates a random, well-formed response to an effect.
fn respond(effect: Effect, choices: &mut Choices<'_>, version: u64) -> Option<Command> {
    Some(match effect {
        Effect::WriteStatus(write) => {
            let outcome = match choices.of(7) {
                0..=2 => {
                    let mut object = limit(choices, version);
                    object.key = write.limit.clone();
                    object.uid = write.uid.clone();
                    object.status = sluice::ledger::Parsed::Read(Arc::clone(&write.status));
                    WriteOutcome::Applied(Box::new(object))
                }
                3 => WriteOutcome::Conflict,
                4 => WriteOutcome::Invalid("a rule".to_owned()),
                5 => WriteOutcome::NotFound,
                _ => WriteOutcome::Unknown,
            };
            Command::StatusWritten {
                limit: write.limit,
                batch: write.batch,
                outcome,
            }
        }
        Effect::ReadLimit(key) => {
            let mut object = limit(choices, version);
            object.key = key.clone();
            Command::LimitRead {
                limit: key,
                found: found(choices, object),
            }
        }
        Effect::Patch(patch) => {
            let (uid, kind) = (patch.uid.clone(), patch.kind());
            let outcome = patched(choices, &uid, version);
            Command::RequestPatched {
                uid,
                patch: kind,
                outcome,
            }
        }
        Effect::ReadRequest { uid, .. } => {
            let view = version_of(&uid, choices, version);
            Command::RequestRead {
                uid,
                found: found(choices, view),
            }
        }
        Effect::ListRequests { ticket } => Command::RequestsListed {
            ticket,
            listed: (choices.of(4) > 0).then(|| vec![request(choices, version)]),
        },
        Effect::ReadNode(node) => {
            let out_of_service = choices.one([None, Some(false), Some(true)]);
            Command::NodeRead {
                node,
                out_of_service,
            }
        }
        Effect::WriteChild(write) => {
            let outcome = match choices.of(3) {
                0 => {
                    let mut object = limit(choices, version);
                    object.key = write.limit().clone();
                    ChildOutcome::Written(Box::new(object))
                }
                1 => ChildOutcome::Deleted,
                _ => ChildOutcome::Doubtful("no response".to_owned()),
            };
            Command::ChildWritten {
                limit: write.limit().clone(),
                outcome,
            }
        }
        Effect::DeleteClaim(deletion) => {
            let outcome = patched(choices, &deletion.uid, version);
            Command::ClaimDeleted {
                uid: deletion.uid,
                outcome,
            }
        }
        Effect::ReadHolderPod { uid, .. } => Command::HolderPodRead {
            stall: None,
            uid,
            found: Found::Absent,
        },
        Effect::DiagnoseJob { job, .. } => Command::JobDiagnosed { job, stall: None },
        Effect::ReadJobPods { job, .. } => Command::JobPodsRead {
            job,
            pods: choices.one([None, Some(false), Some(true)]).map(|is_live| {
                let live = is_live.then(|| "pod".into()).into_iter().collect();
                JobPods {
                    list: JobPodList {
                        live,
                        ..JobPodList::default()
                    }
                    .into(),
                    versions: Vec::new(),
                }
            }),
        },
        Effect::Event(_) | Effect::DescribeLimit(_) => return None,
    })
}

fn found<T>(choices: &mut Choices<'_>, object: T) -> Found<Box<T>> {
    match choices.of(3) {
        0 => Found::Absent,
        1 => Found::Unknown,
        _ => Found::Present(Box::new(object)),
    }
}

fn patched(choices: &mut Choices<'_>, uid: &Uid, version: u64) -> PatchOutcome {
    match choices.of(4) {
        0 => {
            let view = version_of(uid, choices, version);
            PatchOutcome::Applied(Box::new(view))
        }
        1 => PatchOutcome::Refused("a policy".to_owned()),
        2 => PatchOutcome::Gone,
        _ => PatchOutcome::Unknown,
    }
}

/// One of a few limits and locks, in a random state.
fn limit(choices: &mut Choices<'_>, version: u64) -> LimitObject {
    let name = choices.one(["x", "y", "y--w"]);
    let mode = choices.one(["Active", "Active", "Paused", "Disabled"]);
    let from = choices.one(["Same", "All"]);
    let mut spec =
        json!({"slots": choices.of(4), "mode": mode, "allowedNamespaces": {"from": from}});
    match choices.of(6) {
        0 => spec["perWorker"] = json!({}),
        1 => spec["decay"] = json!({"slots": 1}),
        2 => spec["maxSlotsPerNamespace"] = json!(1),
        3 => spec["sharing"] = json!("Fair"),
        _ => {}
    }
    let counted = choices.of(2) == 0;
    let mut status =
        json!({"schema": 1, "fenced": counted, "open": !counted && mode == "Disabled"});
    if choices.of(3) == 0 {
        let holder = format!("u{}", choices.of(3));
        status["lastToken"] = json!(7);
        status["leases"] = json!([{"uid": holder, "kind": "Pod", "name": "p", "slots": 1, "token": 7, "attempt": "0",
            "grantedAt": "2026-01-01T00:00:00Z"}]);
    }
    let object = json!({
        "apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit",
        "metadata": {"name": name, "namespace": "a", "uid": format!("{name}{}", choices.of(2)), "generation": choices.of(3),
            "resourceVersion": version.to_string()},
        "spec": spec, "status": status,
    });
    translate::limit(LimitKind::Limit, read(object))
}

/// One of a few pods and claims, in a random state.
fn request(choices: &mut Choices<'_>, version: u64) -> RequestView {
    let number = choices.of(4);
    numbered(number, choices, version)
}

/// Another version of the same pod or claim, because two objects never have the same uid.
fn version_of(uid: &Uid, choices: &mut Choices<'_>, version: u64) -> RequestView {
    let number = uid.as_str().trim_start_matches('u').parse();
    numbered(number.unwrap_or_default(), choices, version)
}

fn numbered(number: u8, choices: &mut Choices<'_>, version: u64) -> RequestView {
    let namespace = ["a", "b"][usize::from(number % 2)];
    let metadata = json!({"name": format!("r{number}"), "namespace": namespace, "uid": format!("u{number}"),
        "resourceVersion": version.to_string(), "creationTimestamp": "2026-01-01T00:00:00Z"});
    if number == 3 {
        let phase = choices.one(["Pending", "Granted", "Revoked", "Released"]);
        let object = json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "SlotClaim", "metadata": metadata,
            "spec": {"user": "u", "slots": [{"limit": "a/x"}], "release": choices.of(3) == 0},
            "status": {"phase": phase, "attempt": choices.of(3)}});
        return translate::claim(read(object), None);
    }
    let mut object = json!({"metadata": metadata, "spec": {}, "status": {}});
    let slots = choices.one(["a/x", "a/x=2, a/y", "a/y", "a/y:w", "a/x=9", "?"]);
    object["metadata"]["labels"] = json!({"sluice.dev/managed": "true", "sluice.dev/worker": "w"});
    object["metadata"]["annotations"] =
        json!({"sluice.dev/slots": slots, "sluice.dev/attempt": choices.of(3).to_string()});
    if choices.of(3) > 0 {
        object["spec"]["schedulingGates"] = json!([{"name": "sluice.dev/slots"}]);
    }
    if choices.of(4) == 0 {
        object["status"] = json!({"phase": "Succeeded", "containerStatuses": [{"state": {"terminated": {"exitCode": 0}}}]});
    }
    translate::pod(read(object), None)
}

/// Deserializes a generated object. All of them are well-formed.
#[allow(
    clippy::expect_used,
    reason = "a fuzz target reports failures by panicking"
)]
fn read<T: serde::de::DeserializeOwned>(object: Value) -> T {
    serde_json::from_value(object).expect("failed to deserialize a generated object")
}

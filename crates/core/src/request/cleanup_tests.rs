//! Tests that the finalizer, which preserves the proof of termination, stays until every limit has
//! freed the pod's slots.

use std::collections::VecDeque;

use crate::testing::helpers::follower;
use crate::testing::server::limit;
use crate::testing::{limit_spec, pod};
use crate::*;

/// Returns a limit that requires proof of termination, with the given status.
fn licence(version: u128, last_token: u64, leases: Vec<Lease>) -> LimitObject {
    let spec = LimitSpec {
        release: ReleasePolicy::Confirmed,
        ..limit_spec(1)
    };
    let status = LimitState {
        schema: 1,
        last_token: Token(last_token),
        leases,
        fenced: true,
        ..LimitState::default()
    };
    LimitObject {
        status: Parsed::Read(status.into()),
        ..server::created(
            limit("licence"),
            "uid-licence".into(),
            Version(version),
            spec,
        )
    }
}

/// Returns the lease of pod `a`.
fn lease(linger: Option<Span>) -> Lease {
    Lease {
        uid: "uid-a".into(),
        kind: HolderKind::Pod,
        namespace: "ns".into(),
        name: "a".into(),
        amount: Amount::Slots(1),
        token: Token(7),
        uses: 1,
        refills: None,
        attempt: Attempt::Number(0),
        granted_at: Micros(1),
        linger,
        slot_names: None,
        extra: None,
    }
}

/// Returns a pod that was granted token 7 and whose termination is confirmed.
fn terminated_pod() -> RequestView {
    let mut view = pod("a", "licence=1");
    view.gates.ours = None;
    view.node = Some("node-1".into());
    view.finalizer = true;
    view.finalizers = ["sluice.dev/confirm-end".into()].into();
    view.granted = Some(Granted {
        attempt: Attempt::Number(0),
        leases: [GrantedLease {
            limit: limit("licence"),
            limit_uid: "uid-licence".into(),
            amount: Amount::Slots(1),
            token: Token(7),
            slot_names: None,
            via: None,
        }]
        .into(),
    });
    view.progress = Progress {
        phase: PodPhase::Terminal,
        containers: Containers::AllTerminated,
        ..Progress::default()
    };
    view
}

/// Returns the effects of a controller that has observed this limit and the terminated pod.
fn effects(limit: LimitObject) -> Vec<Effect> {
    let mut ledger = follower();
    let now = Now {
        tick: Tick(1),
        server: Micros(1_000_000),
    };
    for command in [
        Command::LimitSeen(Box::new(limit)),
        Command::RequestSeen(Box::new(terminated_pod())),
        Command::Lead { epoch: Epoch(1) },
    ] {
        ledger.handle(now, command);
    }
    std::iter::from_fn(|| ledger.poll_effect()).collect()
}

fn strips(effects: &[Effect]) -> bool {
    effects
        .iter()
        .any(|it| matches!(it, Effect::Patch(patch) if patch.kind() == PatchKind::StripFinalizer))
}

#[test]
fn finalizer_stays_while_the_cached_limit_may_be_stale() {
    let behind = effects(licence(3, 6, Vec::new()));
    assert!(!strips(&behind), "{behind:?}");
    assert!(
        behind.iter().any(|it| matches!(it, Effect::ReadLimit(_))),
        "{behind:?}"
    );
    // These versions are newer than the removal of the lease.
    assert!(strips(&effects(licence(5, 7, Vec::new()))));
    assert!(strips(&effects(licence(6, 9, Vec::new()))));
}

#[test]
fn finalizer_stays_while_the_lease_exists() {
    let emitted = effects(licence(4, 7, vec![lease(None)]));
    assert!(!strips(&emitted), "{emitted:?}");
    assert!(
        emitted
            .iter()
            .any(|it| matches!(it, Effect::WriteStatus(_))),
        "{emitted:?}"
    );
}

/// Applies a status write and returns the server's response.
fn written(limit: &mut LimitObject, write: StatusWrite) -> Command {
    limit.version.0 += 1;
    limit.status = Parsed::Read(write.status);
    Command::StatusWritten {
        limit: write.limit,
        batch: write.batch,
        outcome: WriteOutcome::Applied(Box::new(limit.clone())),
    }
}

fn holders(limit: &LimitObject) -> Vec<String> {
    let status = limit.status.read().unwrap();
    status.entries().map(|it| it.uid.to_string()).collect()
}

/// Starts a controller with this lease in the status and its pod gone. Returns the holders that
/// remain.
fn holders_after_startup(lease: Lease) -> Vec<String> {
    let mut ledger = follower();
    let mut limit = licence(4, 7, vec![lease]);
    let mut commands = VecDeque::from([
        Command::LimitSeen(Box::new(limit.clone())),
        Command::Lead { epoch: Epoch(1) },
    ]);
    for second in 1..100 {
        let now = Now {
            tick: Tick(second * 1_000),
            server: Micros(second * 1_000_000),
        };
        ledger.handle(now, commands.pop_front().unwrap_or(Command::Tick));
        while let Some(effect) = ledger.poll_effect() {
            match effect {
                Effect::ReadRequest { uid, .. } => commands.push_back(Command::RequestRead {
                    uid,
                    found: Found::Absent,
                }),
                Effect::WriteStatus(write) => commands.push_back(written(&mut limit, *write)),
                _ => {}
            }
        }
    }
    holders(&limit)
}

#[test]
fn zero_linger_proves_that_a_vanished_pod_terminated() {
    assert!(holders_after_startup(lease(Some(Span(0)))).is_empty());
    // An older controller wrote this lease, or its pod has no finalizer.
    assert_eq!(holders_after_startup(lease(None)), ["uid-a"]);
}

#[test]
fn unconfirmed_slots_are_freed_when_the_request_changes() {
    let mut ledger = follower();
    // The gate was opened manually, so only the annotations specify what the pod holds.
    let runs = |version, slots: &str| {
        let mut view = pod("a", slots);
        view.version = Version(version);
        view.gates.ours = None;
        Command::RequestSeen(Box::new(view))
    };
    let mut limit = licence(1, 0, Vec::new());
    let mut commands = VecDeque::from([
        Command::LimitSeen(Box::new(limit.clone())),
        Command::Lead { epoch: Epoch(1) },
        runs(2, "licence=1"),
        runs(3, "other=1"),
        Command::RequestSeen(Box::new(pod("b", "licence=1"))),
    ]);
    while let Some(command) = commands.pop_front() {
        let now = Now {
            tick: Tick(1),
            server: Micros(1_000_000),
        };
        ledger.handle(now, command);
        // Respond only to writes, so it remains unknown whether the pod is still running.
        while let Some(effect) = ledger.poll_effect() {
            if let Effect::WriteStatus(write) = effect {
                commands.push_back(written(&mut limit, *write));
            }
        }
    }
    assert_eq!(holders(&limit), ["uid-b"]);
}

//! Tests for limits that are deleted, or wrongly considered deleted.

use crate::testing::harness::Harness;
use crate::testing::helpers::{harness, holders, is_gate_open, submit, terminate};
use crate::testing::limit_spec;
use crate::testing::server::limit;
use crate::*;

/// Delivers a command, and responds with 404 to the writes and reads of limits that it causes.
fn handle_with_wrong_404s(harness: &mut Harness, command: Command) {
    let ledger = &mut harness.controllers[0].ledger;
    let now = ledger.context.now;
    ledger.handle(now, command);
    while let Some(effect) = ledger.poll_effect() {
        let response = match effect {
            Effect::WriteStatus(write) => Command::StatusWritten {
                limit: write.limit,
                batch: write.batch,
                outcome: WriteOutcome::NotFound,
            },
            Effect::ReadLimit(limit) => Command::LimitRead {
                limit,
                found: Found::Absent,
            },
            other => harness.server.execute(&other).unwrap_or(Command::Tick),
        };
        ledger.handle(now, response);
    }
}

fn audit(harness: &mut Harness) {
    let audited = Command::LimitsAudited {
        kind: LimitKind::Limit,
        scope: None,
        present: harness.server.limits.keys().cloned().collect(),
    };
    let ledger = &mut harness.controllers[0].ledger;
    ledger.handle(ledger.context.now, audited);
    harness.settle_seconds(1);
}

fn has_entry(harness: &Harness) -> bool {
    let limits = &harness.controllers[0].ledger.context.limits;
    limits.get(&limit("db")).is_some()
}

/// Returns a cluster whose controller considers the limit `db` deleted, and a pod that fits in it.
fn wrongly_deleted() -> (Harness, Uid) {
    let mut harness = harness(&[("db", 2)]);
    submit(&mut harness, "ns", "running", "db=1");
    harness.settle_seconds(15);

    let waiting = submit(&mut harness, "ns", "waiting", "db=1");
    let view = Box::new(harness.server.pods[&waiting].clone());
    handle_with_wrong_404s(&mut harness, Command::RequestSeen(view));
    harness.settle_seconds(1);
    assert!(!is_gate_open(&harness, &waiting));
    (harness, waiting)
}

/// Like [`wrongly_deleted`], but the repeated read gets a 404 too.
fn wrongly_deleted_twice() -> (Harness, Uid) {
    let (mut harness, waiting) = wrongly_deleted();
    harness.tick += 15_000;
    let ledger = &mut harness.controllers[0].ledger;
    ledger.context.now.tick = Tick(harness.tick);
    handle_with_wrong_404s(&mut harness, Command::Tick);
    harness.settle_seconds(30);
    assert!(!is_gate_open(&harness, &waiting));
    (harness, waiting)
}

fn assert_repaired(harness: &mut Harness, waiting: &Uid) {
    let excess = submit(harness, "ns", "excess", "db=1");
    harness.settle_seconds(2);
    assert!(is_gate_open(harness, waiting));
    assert!(!is_gate_open(harness, &excess));
    assert_eq!(holders(harness, "db").len(), 2);
}

#[test]
fn deletion_that_the_watch_does_not_confirm_is_read_again() {
    let (mut harness, waiting) = wrongly_deleted();
    harness.settle_seconds(10);
    assert_repaired(&mut harness, &waiting);
}

#[test]
fn audit_repairs_a_wrong_deletion() {
    let (mut harness, waiting) = wrongly_deleted_twice();
    audit(&mut harness);
    assert_repaired(&mut harness, &waiting);
}

#[test]
fn repair_survives_failed_reads_of_a_limit_that_no_request_names() {
    let mut harness = harness(&[]);
    harness.server.create_limit(limit("db"), limit_spec(1));
    harness.server.log.clear();

    let ledger = &mut harness.controllers[0].ledger;
    let now = ledger.context.now;
    let audited = |present: &[LimitKey]| Command::LimitsAudited {
        kind: LimitKind::Limit,
        scope: None,
        present: present.iter().cloned().collect(),
    };
    ledger.handle(now, audited(&[limit("db")]));
    assert_eq!(ledger.poll_effect(), Some(Effect::ReadLimit(limit("db"))));
    let failed = Command::LimitRead {
        limit: limit("db"),
        found: Found::Unknown,
    };
    ledger.handle(now, failed);
    harness.settle_seconds(5);

    let status = harness.server.limits[&limit("db")].status.read();
    assert!(status.is_some_and(|status| status.fenced));
}

#[test]
fn edit_repairs_a_wrong_deletion() {
    let (mut harness, waiting) = wrongly_deleted_twice();
    let edited = harness.server.limits[&limit("db")].clone();
    harness.server.put_limit(edited);
    assert_repaired(&mut harness, &waiting);
}

#[test]
fn audit_drops_the_tombstone_of_a_limit_that_no_request_names() {
    let mut harness = harness(&[("db", 1)]);
    let holder = submit(&mut harness, "ns", "holder", "db=1");
    harness.settle_seconds(1);
    harness.server.delete_limit(&limit("db"));
    harness.settle_seconds(1);
    audit(&mut harness);
    assert!(has_entry(&harness), "the holder still names the limit");

    terminate(&mut harness, &holder);
    harness.settle_seconds(1);
    audit(&mut harness);

    assert!(!has_entry(&harness));
}

/// A follower does not index the limits that requests name.
#[test]
fn follower_retains_a_tombstone_while_a_grant_may_be_in_flight() {
    let mut harness = harness(&[("db", 1)]);
    let holder = submit(&mut harness, "ns", "holder", "db=1");
    let gated = Box::new(harness.server.pods[&holder].clone());
    harness.settle_seconds(1);
    let last = Box::new(harness.server.limits[&limit("db")].clone());
    let running = Box::new(harness.server.pods[&holder].clone());

    let mut follower = crate::testing::helpers::follower();
    let mut has_tombstone_after = |command| {
        let audited = Command::LimitsAudited {
            kind: LimitKind::Limit,
            scope: None,
            present: [].into(),
        };
        follower.handle(Now::default(), command);
        if follower.context.limits.existing(&limit("db")).is_none() {
            follower.handle(Now::default(), audited);
        }
        let entry = follower.context.limits.get(&limit("db"));
        entry.is_some_and(|it| it.tombstone().is_some())
    };

    assert!(!has_tombstone_after(Command::RequestSeen(gated)));
    assert!(!has_tombstone_after(Command::LimitSeen(last.clone())));
    assert!(has_tombstone_after(Command::LimitDeleted(last)));
    assert!(!has_tombstone_after(Command::RequestSeen(running)));
}

//! Tests for when a new limit needs its own list of all requests, and how few writes it costs
//! otherwise.

use crate::testing::harness::Harness;
use crate::testing::helpers::follower;
use crate::testing::helpers::{edit, holders, is_gate_open, status};
use crate::testing::server::limit;
use crate::testing::server::{Change, Entry, Server};
use crate::testing::{claim, limit_spec, pod};
use crate::*;

/// Returns a fault-free cluster whose controller has recounted one limit, and therefore has a list
/// of all requests.
fn harness() -> Harness {
    let mut harness = Harness::new(1, 0, 1);
    create(&mut harness, "first");
    assert_eq!(harness.lists, 1);
    harness
}

fn create(harness: &mut Harness, name: &str) {
    harness.server.create_limit(limit(name), limit_spec(1));
    harness.settle_seconds(1);
}

/// Creates a pod that requests these slots, and asserts that it starts.
fn holder(harness: &mut Harness, name: &str, slots: &str) -> Uid {
    let uid = harness.server.put_pod(pod(name, slots)).uid;
    harness.settle_seconds(1);
    assert!(is_gate_open(harness, &uid), "{name} is still waiting");
    uid
}

fn writes_of(harness: &Harness, name: &str) -> usize {
    let of_limit =
        |entry: &&Entry| matches!(&entry.change, Change::Limit { key, .. } if *key == limit(name));
    harness.server.log.iter().filter(of_limit).count()
}

#[test]
fn new_limit_reuses_the_last_list_and_costs_one_write() {
    let mut harness = harness();
    for number in 0..20 {
        create(&mut harness, &format!("next-{number}"));
    }
    assert_eq!(harness.lists, 1);
    // The creation of the limit, and the status write that fences it.
    assert_eq!(writes_of(&harness, "next-7"), 2);
    holder(&mut harness, "a", "next-7=1");
}

#[test]
fn limit_deleted_while_held_needs_a_fresh_list() {
    let mut harness = harness();
    create(&mut harness, "gpu");
    holder(&mut harness, "runs", "gpu=1");
    harness.server.delete_limit(&limit("gpu"));
    harness.settle_seconds(1);
    create(&mut harness, "gpu");
    harness.settle_seconds(10);
    assert_eq!(harness.lists, 2);
    assert_eq!(holders(&harness, "gpu"), ["runs"]);
}

#[test]
fn previously_disabled_limit_needs_a_fresh_list() {
    let mut harness = harness();
    create(&mut harness, "gpu");
    edit(&mut harness, "gpu", |spec| spec.mode = Mode::Disabled);
    harness.settle_seconds(1);
    holder(&mut harness, "runs", "gpu=1");
    harness.server.delete_limit(&limit("gpu"));
    create(&mut harness, "gpu");
    harness.settle_seconds(10);
    assert_eq!(harness.lists, 2);
    assert_eq!(holders(&harness, "gpu"), ["runs"]);
}

/// Executes the ledger's effects and delivers all changes until it requests a list. Returns the
/// response to that list without delivering it.
fn until_listed(
    ledger: &mut Ledger,
    server: &mut Server,
    delivered: &mut usize,
) -> Option<Command> {
    let now = Now {
        tick: Tick(1_000),
        server: Micros(1_000_000),
    };
    loop {
        if let Some(entry) = server.log.get(*delivered) {
            *delivered += 1;
            if let Some(event) = entry.change.watch_event() {
                ledger.handle(now, event);
            }
        } else {
            let effect = ledger.poll_effect()?;
            let response = server.execute(&effect);
            if matches!(effect, Effect::ListRequests { .. }) {
                return response;
            }
            if let Some(response) = response {
                ledger.handle(now, response);
            }
        }
    }
}

#[test]
fn stale_list_does_not_resurrect_a_deleted_claim() {
    let mut server = Server::default();
    let mut delivered = 0;
    let mut ledger = follower();
    ledger.handle(Now::default(), Command::Lead { epoch: Epoch(1) });
    server.create_limit(limit("gpu"), limit_spec(1));
    let deleted = server.put_pod(claim("deleted", "gpu=1")).uid;
    let listed = until_listed(&mut ledger, &mut server, &mut delivered).unwrap();
    server.delete_pod(&deleted);
    assert!(until_listed(&mut ledger, &mut server, &mut delivered).is_none());
    ledger.handle(Now::default(), listed);
    assert_eq!(ledger.request_state(&deleted), None);
    let next = server.put_pod(claim("next", "gpu=1")).uid;
    until_listed(&mut ledger, &mut server, &mut delivered);
    assert!(server.pods[&next].is_gate_open());
}

#[test]
fn recount_voids_a_grant_to_a_namespace_that_is_no_longer_admitted() {
    let mut harness = harness();
    create(&mut harness, "gpu");
    holder(&mut harness, "runs", "gpu=1");
    let mut view = pod("foreign", "gpu=1");
    view.namespace = "team".into();
    let foreign = harness.server.put_pod(view);
    harness.settle_seconds(1);
    // Another controller has written the pod's lease, and its gate patch is in flight.
    let mut status = status(&harness, "gpu").clone();
    status.leases[0].uid = foreign.uid.clone();
    let last = harness.server.limits.get_mut(&limit("gpu")).unwrap();
    last.status = Parsed::Read(status.into());
    harness.server.delete_limit(&limit("gpu"));

    create(&mut harness, "gpu");
    harness.settle_seconds(10);

    assert!(harness.server.pods[&foreign.uid].attempt > foreign.attempt);
}

fn handle(harness: &mut Harness, command: Command) {
    let ledger = &mut harness.controllers[0].ledger;
    ledger.handle(ledger.context.now, command);
}

/// Removes a pod from the server without a watch event.
fn lose_deletion(harness: &mut Harness, uid: &Uid) {
    harness.server.pods.remove(uid).unwrap();
}

#[test]
fn new_leaders_list_repairs_lost_events_and_is_reused() {
    let mut harness = Harness::new(1, 0, 1);
    handle(&mut harness, Command::RefreshRequests);
    harness.settle_seconds(1);
    create(&mut harness, "gpu");
    assert_eq!(harness.lists, 1);

    let deleted = holder(&mut harness, "deleted", "gpu=1");
    lose_deletion(&mut harness, &deleted);
    let missed = harness.server.put_pod(pod("missed", "gpu=1")).uid;
    harness.server.log.pop();
    harness.settle_seconds(120);
    assert_eq!(holders(&harness, "gpu"), ["deleted"]);

    handle(&mut harness, Command::RefreshRequests);
    harness.settle_seconds(120);
    assert!(is_gate_open(&harness, &missed));
}

#[test]
fn only_a_limit_with_a_new_name_shares_a_new_leaders_list() {
    for is_recreated in [false, true] {
        let mut server = Server::default();
        let mut delivered = 0;
        let mut ledger = follower();
        if is_recreated {
            server.create_limit(limit("gpu"), limit_spec(1));
        }
        ledger.handle(Now::default(), Command::Lead { epoch: Epoch(1) });
        ledger.handle(Now::default(), Command::RefreshRequests);
        let listed = until_listed(&mut ledger, &mut server, &mut delivered).unwrap();

        server.delete_limit(&limit("gpu"));
        server.create_limit(limit("gpu"), limit_spec(1));
        let waiting = server.put_pod(pod("waiting", "gpu=1")).uid;
        assert!(until_listed(&mut ledger, &mut server, &mut delivered).is_none());
        assert!(!server.pods[&waiting].is_gate_open());

        ledger.handle(Now::default(), listed);
        let second_list = until_listed(&mut ledger, &mut server, &mut delivered);
        assert_eq!(second_list.is_some(), is_recreated);
        assert_eq!(server.pods[&waiting].is_gate_open(), !is_recreated);
    }
}

#[test]
fn pod_that_an_audit_lacks_is_read_once() {
    let mut harness = Harness::new(1, 0, 1);
    harness.server.create_limit(limit("gpu"), limit_spec(2));
    holder(&mut harness, "runs", "gpu=1");
    let deleted = holder(&mut harness, "deleted", "gpu=1");
    lose_deletion(&mut harness, &deleted);

    harness.traffic = Some(Vec::new());
    let audited = Command::RequestsAudited {
        kind: HolderKind::Pod,
        scope: None,
        present: [].into(),
    };
    handle(&mut harness, audited);
    harness.settle_seconds(120);
    assert_eq!(holders(&harness, "gpu"), ["runs"]);

    let traffic = harness.traffic.iter().flatten();
    let reads = traffic.filter(|it| matches!(it, Effect::ReadRequest { .. }));
    assert_eq!(reads.count(), 2);
}

#[test]
fn pod_that_a_follower_found_is_counted_before_the_first_grant() {
    for is_patchable in [true, false] {
        let mut harness = harness();
        create(&mut harness, "gpu");
        harness.controllers.clear();
        let mut bypassed = pod("bypassed", "gpu=1");
        bypassed.gates.ours = None;
        bypassed.managed = false;
        let bypassed = harness.server.put_pod(bypassed);
        if !is_patchable {
            harness.unpatchable.push(bypassed.uid.clone());
        }

        let mut ledger = follower();
        let now = Now {
            tick: Tick(harness.tick),
            server: harness.server.clock,
        };
        ledger.handle(now, Command::RequestFound(Box::new(bypassed.clone())));
        assert_eq!(ledger.poll_effect(), None);
        // Lists of the labelled pods can finish at any time after the search.
        let relisted = Command::RequestsRelisted {
            kind: HolderKind::Pod,
            scope: None,
            present: [].into(),
        };
        let audited = Command::RequestsAudited {
            kind: HolderKind::Pod,
            scope: None,
            present: [].into(),
        };
        for command in [relisted, audited] {
            ledger.handle(now, command);
            assert_eq!(ledger.poll_effect(), None);
        }
        let mut controller = harness.start();
        controller.ledger = ledger;
        let waiting = harness.server.put_pod(pod("waiting", "gpu=1")).uid;
        harness.wake(controller);

        harness.settle_seconds(30);
        assert!(!is_gate_open(&harness, &waiting));
        assert_eq!(holders(&harness, "gpu"), ["bypassed"]);
        assert_eq!(harness.server.pods[&bypassed.uid].managed, is_patchable);
    }
}

//! Tests `spec.pausedWorkers` and `spec.pauseReason`.

use super::overtakers::message;
use crate::testing::harness::Harness;
use crate::testing::helpers::{edit, harness_with_specs, is_gate_open, status, terminate};
use crate::testing::scenario::spec;
use crate::testing::server::limit;
use crate::testing::{helpers, set_worker_paused};
use crate::*;

/// Returns a cluster with the families `gpu` and `net`, each with two workers of one slot, and the
/// plain limit `db`, which is granted in strict order.
fn cluster() -> Harness {
    let family = || spec("1", &["family=worker"]);
    let db = spec("1", &["strict"]);
    harness_with_specs([("gpu", family()), ("net", family()), ("db", db)])
}

fn submit(harness: &mut Harness, slots: &str) -> Uid {
    let name = format!("p{}", harness.server.version);
    let uid = helpers::submit(harness, "ns", &name, slots);
    harness.settle_seconds(1);
    uid
}

fn set_pause(harness: &mut Harness, worker: &str, reason: Option<&str>) {
    edit(harness, "gpu", |spec| {
        set_worker_paused(spec, worker, reason)
    });
    harness.settle_seconds(1);
}

fn has_limit(harness: &Harness, name: &str) -> bool {
    harness.server.limits.contains_key(&limit(name))
}

#[test]
fn drain_starts_nothing_on_its_worker_and_delays_no_other() {
    let mut harness = cluster();
    let holder = submit(&mut harness, "gpu:a");
    let backlog = submit(&mut harness, "gpu:a, db");
    set_pause(&mut harness, "a", Some("kernel"));
    let other = submit(&mut harness, "gpu:b, db");
    assert!(is_gate_open(&harness, &other));

    let ready = &status(&harness, "gpu--a").conditions["Ready"];
    assert_eq!((ready.is_true, &*ready.reason), (true, "Paused"));
    assert!(ready.message.ends_with(r#"(reason: "kernel")"#));

    // The pause outlasts the worker's limit, and the controller.
    terminate(&mut harness, &holder);
    terminate(&mut harness, &other);
    harness.settle_seconds(30);
    assert!(!has_limit(&harness, "gpu--a"));
    harness.crash(0);
    harness.settle_seconds(5);
    assert_eq!(
        message(&harness, &backlog),
        r#"limit ns/gpu:a is paused (reason: "kernel"); to resume, run `sluice resume gpu:a -n ns`"#
    );

    set_pause(&mut harness, "a", None);
    assert!(is_gate_open(&harness, &backlog));
}

#[test]
fn requests_of_a_paused_worker_occupy_no_worker_of_any_family() {
    let mut harness = cluster();
    set_pause(&mut harness, "a", Some(""));
    let paused = submit(&mut harness, "gpu:a, net:a");
    assert!(!has_limit(&harness, "gpu--a") && !has_limit(&harness, "net--a"));

    let others = ["gpu:b, net:b", "gpu:c, net:c"].map(|slots| submit(&mut harness, slots));
    assert!(others.iter().all(|uid| is_gate_open(&harness, uid)));
    assert!(message(&harness, &paused).starts_with("limit ns/gpu:a is paused; "));
    harness.settle_seconds(10);
    assert_eq!(status(&harness, "gpu").waiting, 1);

    terminate(&mut harness, &others[0]);
    harness.settle_seconds(1);
    assert!(has_limit(&harness, "gpu--b"), "it evicted an idle worker");
    set_pause(&mut harness, "a", None);
    assert!(is_gate_open(&harness, &paused));
}

#[test]
fn drained_worker_gives_its_entry_to_a_waiting_one() {
    let mut harness = cluster();
    let holder = submit(&mut harness, "gpu:a");
    submit(&mut harness, "gpu:a");
    submit(&mut harness, "gpu:b");
    let waiting = submit(&mut harness, "gpu:c");
    set_pause(&mut harness, "a", Some(""));
    assert!(!is_gate_open(&harness, &waiting));

    terminate(&mut harness, &holder);
    harness.settle_seconds(1);
    assert!(is_gate_open(&harness, &waiting));
}

#[test]
fn status_acknowledges_each_pause_with_its_first_time() {
    let mut harness = cluster();
    let acknowledged = |harness: &Harness| (*status(harness, "gpu").paused_workers).clone();
    edit(&mut harness, "gpu", |spec| {
        set_worker_paused(spec, "a", Some(""))
    });
    harness.drain();
    let first = acknowledged(&harness);
    assert_eq!(first, [("a".into(), harness.server.clock)].into());

    harness.settle_seconds(5);
    harness.crash(0);
    set_pause(&mut harness, "b", Some(""));
    let both = acknowledged(&harness);
    assert!(both["a"] == first["a"] && both["b"] > first["a"]);

    set_pause(&mut harness, "b", None);
    assert_eq!(acknowledged(&harness), first);
}

#[test]
fn acknowledgement_lists_a_busy_worker_whose_limit_was_deleted() {
    let mut harness = cluster();
    submit(&mut harness, "gpu:a");
    let mut spec = harness.server.limits[&limit("gpu")]
        .spec
        .read()
        .unwrap()
        .clone();
    harness.server.delete_limit(&limit("gpu"));
    harness.server.delete_limit(&limit("gpu--a"));
    set_worker_paused(&mut spec, "a", Some(""));
    harness.server.create_limit(limit("gpu"), spec);

    harness.crash(0);
    while harness.step() {
        let family = status(&harness, "gpu");
        assert!(family.paused_workers.is_empty() || family.workers.contains("a"));
    }
    harness.settle_seconds(6);
    assert!(status(&harness, "gpu").paused_workers.contains_key("a"));
    assert_eq!(status(&harness, "gpu--a").held(), 1);
}

#[test]
fn disabled_family_pauses_no_worker() {
    let mut harness = cluster();
    set_pause(&mut harness, "a", Some(""));
    let waiting = submit(&mut harness, "gpu:a");
    edit(&mut harness, "gpu", |spec| spec.mode = Mode::Disabled);
    harness.settle_seconds(5);
    assert!(is_gate_open(&harness, &waiting));
    assert!(status(&harness, "gpu").paused_workers.is_empty());
}

#[test]
fn plain_limit_with_the_name_of_a_paused_worker_grants() {
    let mut harness = cluster();
    harness.server.create_limit(limit("gpu--a"), spec("1", &[]));
    set_pause(&mut harness, "a", Some(""));
    let pod = submit(&mut harness, "gpu:a");
    assert!(is_gate_open(&harness, &pod));
}

#[test]
fn reason_is_escaped_and_reaches_only_the_namespaces_that_are_served() {
    let suffix = r#"(reason: "run 'this'\n")"#;
    for (admits, is_shared) in [(Admits::All, true), (Admits::Same, false)] {
        let mut harness = cluster();
        edit(&mut harness, "db", |spec| {
            spec.mode = Mode::Paused;
            spec.pause_reason = Some("run `this`\n".into());
            spec.admits = admits;
        });
        let own = submit(&mut harness, "db");
        let guest = helpers::submit(&mut harness, "guest", "guest", "db");
        harness.settle_seconds(10);

        assert!(message(&harness, &own).contains(suffix));
        assert_eq!(message(&harness, &guest).contains("this'"), is_shared);
        for condition in ["Ready", "Inactive"] {
            let condition = &status(&harness, "db").conditions[condition];
            assert!(condition.message.ends_with(suffix), "{condition:?}");
        }
        let is_pause = |event: &&String| event.starts_with("Paused ");
        assert!(
            harness
                .events
                .iter()
                .find(is_pause)
                .unwrap()
                .contains(suffix)
        );
    }
}

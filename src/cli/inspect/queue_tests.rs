//! Tests for the rows of `sluice queue`.

use serde_json::{Value, json};

use super::*;
use crate::cli::args::target;
use crate::cli::fixtures::{self, limit, lock, snapshot, waiting};
use crate::cli::query::read::claims;

fn slots(text: &str) -> Value {
    json!({"sluice.dev/slots": text})
}

fn rows_of(snapshot: &Snapshot, key: &str) -> Vec<QueueRow> {
    let key = target::parse(key, false, "team").unwrap();
    queue(snapshot, &snapshot.waiters(&key))
}

/// Renders the queue of `gpu` without colours.
fn table_at(snapshot: &Snapshot, width: Option<usize>) -> String {
    let key = target::parse("gpu", false, "team").unwrap();
    let waiters = snapshot.waiters(&key);
    let items = queue(snapshot, &waiters);
    let rows: Vec<_> = items.iter().zip(&waiters).collect();
    anstream::adapter::strip_str(&table(snapshot.now, &key, &rows, width)).to_string()
}

/// Returns the position, name and reason of each row.
fn summaries(snapshot: &Snapshot, key: &str) -> Vec<String> {
    let rows = rows_of(snapshot, key).into_iter();
    let summaries = rows.map(|it| {
        let position = it.position.map_or("-".to_owned(), |it| it.to_string());
        format!("{position} {} {}", it.name, it.reason)
    });
    summaries.collect()
}

#[test]
fn queue_is_sorted_by_priority_then_age_then_uid() {
    let gpu = limit("gpu", json!({"slots": 1}), &[("holder", 1)]);
    let mut urgent = waiting("urgent", 5, slots("gpu"));
    urgent.data["spec"]["priority"] = 9.into();
    let mut low_priority = waiting("humble", 1, slots("gpu"));
    low_priority
        .metadata
        .annotations
        .as_mut()
        .unwrap()
        .insert("sluice.dev/priority".to_owned(), "-3".to_owned());
    let pods = [
        waiting("late", 4, slots("gpu")),
        low_priority,
        waiting("twin-b", 2, slots("gpu")),
        waiting("twin-a", 2, slots("gpu")),
        urgent,
    ];
    assert_eq!(
        summaries(&snapshot(&[gpu], &pods), "gpu"),
        [
            "1 urgent WaitingForSlots",
            "2 twin-a WaitingForSlots",
            "3 twin-b WaitingForSlots",
            "4 late WaitingForSlots",
            "5 humble WaitingForSlots",
        ]
    );
}

#[test]
fn ungrantable_request_has_no_position() {
    let gpu = limit("gpu", json!({"slots": 2}), &[("holder", 2)]);
    let mut gated = waiting("gated", 1, slots("gpu"));
    gated.data["spec"]["schedulingGates"] =
        json!([{"name": "sluice.dev/slots"}, {"name": "other"}]);
    let pods = [
        gated,
        waiting("next", 2, slots("gpu")),
        waiting("missing", 3, slots("gpu, nowhere")),
        waiting("huge", 4, slots("gpu=3")),
    ];
    let found = snapshot(&[gpu], &pods);
    assert_eq!(
        summaries(&found, "gpu"),
        [
            "1 next WaitingForSlots",
            "- gated OtherGates",
            "- missing LimitNotFound",
            "- huge ExceedsLimit",
        ]
    );
    assert_eq!(summaries(&found, "nowhere"), ["- missing LimitNotFound"]);
}

#[test]
fn row_names_the_blocking_limit() {
    let gpu = limit("gpu", json!({"slots": 9}), &[]);
    let db = limit("db", json!({"slots": 1}), &[("holder", 1)]);
    let pods = [
        waiting("both", 1, slots("gpu, db")),
        waiting("fits", 2, slots("gpu")),
    ];
    let found = snapshot(&[gpu, db], &pods);
    let rows = rows_of(&found, "gpu");
    assert_eq!(
        rows[0].message,
        "limit team/db is full; 1 of 1 slots are held, 0 ahead; held in this namespace by \
         holder"
    );
    assert_eq!(rows[0].brief, "limit team/db is full");
    assert_eq!(
        (rows[1].state, rows[1].reason.as_ref()),
        ("Granting", "Granting")
    );
}

#[test]
fn family_shows_worker_queues() {
    let family = limit("gpu", json!({"slots": 1, "perWorker": {}}), &[]);
    let mut child = limit("gpu--a", json!({"slots": 1}), &[("holder", 1)]);
    child.metadata.owner_references = Some(
        serde_json::from_value(json!([{
            "apiVersion": "sluice.dev/v1alpha1", "kind": "ConcurrencyLimit", "name": "gpu",
            "uid": "uid-ConcurrencyLimit-gpu", "controller": true,
        }]))
        .unwrap(),
    );
    let annotations = [("sluice.dev/parent-generation".to_owned(), "1".to_owned())];
    child.metadata.annotations = Some(annotations.into());
    let on = |name: &str, minute, worker: Option<&str>| {
        let mut pod = waiting(name, minute, slots("gpu"));
        if let Some(worker) = worker {
            let labels = pod.metadata.labels.as_mut().unwrap();
            labels.insert("sluice.dev/worker".to_owned(), worker.to_owned());
        }
        pod
    };
    let pods = [
        on("first", 1, Some("a")),
        on("lost", 2, None),
        on("second", 3, Some("a")),
    ];
    let found = snapshot(&[family, child], &pods);
    assert_eq!(
        summaries(&found, "gpu"),
        [
            "1 first WaitingForSlots",
            "2 second WaitingForSlots",
            "- lost WorkerUnknown",
        ]
    );
    let child = summaries(&found, "gpu:a");
    assert_eq!(child.len(), 2, "{child:?}");
}

#[test]
fn lock_and_paused_limit_queues_show_reasons() {
    let door = lock("door", json!({}), &[("holder", "Shared")]);
    let gpu = limit("gpu", json!({"slots": 9, "mode": "Paused"}), &[]);
    let pods = [
        waiting("alone", 1, json!({"sluice.dev/locks": "door"})),
        waiting("shared", 2, json!({"sluice.dev/locks": "door:shared"})),
        waiting("calm", 3, slots("gpu")),
    ];
    let found = snapshot(&[door, gpu], &pods);
    let rows = rows_of(&found, "lock/door");
    let modes: Vec<_> = rows
        .iter()
        .map(|it| (it.mode.as_deref().unwrap(), it.reason.as_ref()))
        .collect();
    assert_eq!(
        modes,
        [
            ("exclusive", "WaitingForSlots"),
            ("shared", "SlotsReserved")
        ]
    );
    assert_eq!(summaries(&found, "gpu"), ["1 calm LimitPaused"]);
}

/// A request counts only towards the limit that blocks it, not every limit that it names. Metrics
/// and live views use these numbers.
#[test]
fn request_counts_only_towards_blocking_limit() {
    let gpu = limit("gpu", json!({"slots": 2}), &[("holder", 2)]);
    let idle = limit("arnold", json!({"slots": 5}), &[]);
    let paused = limit("still", json!({"slots": 5, "mode": "Paused"}), &[]);
    let mut gated = waiting("gated", 1, slots("gpu"));
    gated.data["spec"]["schedulingGates"] =
        json!([{"name": "sluice.dev/slots"}, {"name": "kueue.x-k8s.io/admission"}]);
    let pods = [
        gated,
        waiting("both", 3, slots("gpu, arnold=4")),
        waiting("second", 2, slots("gpu=2")),
        waiting("calm", 4, slots("still=3, arnold")),
    ];
    let found = snapshot(&[gpu, idle, paused], &pods);
    let waits = found.waits().by_limit;
    let totals: Vec<_> = waits
        .iter()
        .map(|(key, requests)| (key.text(), requests.len()))
        .collect();
    assert_eq!(totals, [("gpu".to_owned(), 2), ("still".to_owned(), 1)]);
    let arrivals = waits
        .values()
        .next()
        .unwrap()
        .iter()
        .map(|request| request.view.arrival);
    assert_eq!(
        format::time(arrivals.min().unwrap()),
        "2026-11-21T10:02:00Z"
    );
}

#[test]
fn client_with_pooled_slots_queues_behind_later_pod() {
    let pooled = |name, minute, phase| {
        let spec = json!({
            "slots": [{"limit": "gpu", "slots": 1}], "reusable": true, "session": "s", "user": "u",
        });
        let grant = json!({
            "kind": "ConcurrencyLimit", "namespace": "team", "key": "gpu", "uid": "uid-ConcurrencyLimit-gpu", "slots": 1,
            "token": 1,
        });
        let grants = if phase == "Granted" {
            vec![grant]
        } else {
            Vec::new()
        };
        let status = json!({"phase": phase, "attempt": 0, "copies": 1, "grants": grants});
        fixtures::claim(name, minute, spec, status)
    };
    let mut gpu = limit("gpu", json!({"slots": 1}), &[("keeps", 1)]);
    gpu.data["status"]["leases"][0]["kind"] = "Claim".into();
    let requests = [
        pooled("keeps", 1, "Granted"),
        pooled("wants-more", 2, "Pending"),
        waiting("pod", 3, slots("gpu")),
    ];
    for claim in &requests[..2] {
        assert!(request::affects_order(&claims::read(claim.clone()).view));
    }
    let found = snapshot(&[gpu], &requests);
    let names = rows_of(&found, "gpu").into_iter().map(|it| it.name);
    assert_eq!(names.collect::<Vec<_>>(), ["pod", "wants-more"]);
}

/// The current time in these tests is 10:10.
#[test]
fn overtakable_request_shows_overtakers_and_deadline() {
    let spec = json!({"slots": 3, "reserveAfterSeconds": 300});
    let limits = [
        limit("gpu", spec, &[("holder", 2)]),
        limit("db", json!({"slots": 1}), &[("holder", 1)]),
    ];
    let key = target::parse("gpu", false, "team").unwrap();
    for (requested, minute, by, until) in [
        (
            "gpu=2",
            8,
            json!("SamePriority"),
            json!("2026-11-21T10:13:00Z"),
        ),
        ("gpu=2", 1, Value::Null, Value::Null),
        ("gpu, db", 8, json!("AnyPriority"), Value::Null),
    ] {
        let found = snapshot(&limits, &[waiting("pod", minute, slots(requested))]);
        let waiters = found.waiters(&key);
        let rows = queue(&found, &waiters);
        let row = json!(rows[0]);
        assert_eq!(
            [&row["overtakableBy"], &row["overtakableUntil"]],
            [&by, &until],
            "{row}"
        );
        let text = table_at(&found, None);
        assert_eq!(text.contains("priority until "), !until.is_null(), "{text}");
        assert_eq!(
            text.contains("by any priority while blocked"),
            by == "AnyPriority",
            "{text}"
        );
    }
}

#[test]
fn narrow_table_has_each_message_once_below_it() {
    let gpu = limit("gpu", json!({"slots": 1}), &[("holder", 1)]);
    let pods = [
        waiting("simulate-cg5r8", 1, slots("gpu")),
        waiting("simulate-b64z6", 2, slots("gpu")),
    ];
    let found = snapshot(&[gpu], &pods);

    let complete = "\
POSITION   NAME             WANTS   PRIORITY   WAITING   BLOCKED-BY
1          simulate-cg5r8   1       0          9m        WaitingForSlots: limit team/gpu is full
2          simulate-b64z6   1       0          8m        WaitingForSlots: limit team/gpu is full
";
    assert_eq!(table_at(&found, None), complete);
    assert_eq!(table_at(&found, Some(96)), complete);
    let narrow = "\
POSITION   NAME             WANTS   PRIORITY   WAITING   BLOCKED-BY
1          simulate-cg5r8   1       0          9m        WaitingForSlots
2          simulate-b64z6   1       0          8m        WaitingForSlots

WaitingForSlots: limit team/gpu is full
";
    assert_eq!(table_at(&found, Some(95)), narrow);
    assert_eq!(table_at(&found, Some(80)), narrow);
}

#[test]
fn table_fits_80_columns_and_names_what_it_omits() {
    let gpu = limit(
        "gpu",
        json!({"slots": 3, "reserveAfterSeconds": 300}),
        &[("holder", 2)],
    );
    let script = json!({"slots": [{"limit": "gpu", "slots": 2}], "user": "u", "holder": "ana@build-17: ./nightly-import.sh --all"});
    let script = fixtures::claim(
        "run-x7k2p",
        9,
        script,
        json!({"phase": "Pending", "attempt": 0}),
    );

    // 63 characters are the maximum for the pod of a Job.
    for length in 1..=63 {
        let name = "p".repeat(length);
        let requests = [
            waiting(&name, 8, slots("gpu=2")),
            waiting("huge", 7, slots("gpu=9")),
            script.clone(),
        ];
        let found = snapshot(std::slice::from_ref(&gpu), &requests);
        let narrow = table_at(&found, Some(80));

        assert!(narrow.lines().all(|line| line.len() <= 80), "{narrow}");
        let complete = table_at(&found, None);
        let headers = complete.lines().next().unwrap().split_whitespace();
        for word in headers.chain([&name, "claim/run-x7k2p", "ExceedsLimit: "]) {
            assert!(narrow.contains(word), "{word}: {narrow}");
        }
    }
}

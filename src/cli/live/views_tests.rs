//! Tests for the live views.

use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::history::History;
use super::limit_row::LiveLimitRow;
use super::live_snapshot::LiveSnapshot;
use super::problems::ProblemRow;
use super::rates::ObservedLimit;
use super::request::RequestDetail;
use super::request_row::RequestRow;
use super::route::Route;
use super::views::{All, Limit, View, commands, view};
use crate::api::names::LOCK_NAME;
use crate::cli::fixtures::{self, NOW, limit, live_snapshot, lock, waiting};
use crate::cli::query::model::leases;
use crate::cli::query::model::request::Statement;
use crate::cli::query::model::visibility::{Listing, Visibility};
use crate::cli::query::read::controller_health::{ControllerHealth, Controllers};
use crate::cli::query::read::snapshot::{Observed, Snapshot};
use crate::cli::query::report::rows;
use crate::ledger::{HolderKind, LimitKey, LimitKind, Micros};

fn slots(text: &str) -> Value {
    json!({"sluice.dev/slots": text})
}

/// Returns a waiting pod owned by a Job.
fn of_job(job: &str, name: &str, minute: u32, requested: &str) -> DynamicObject {
    let mut pod = waiting(name, minute, slots(requested));
    pod.metadata.owner_references = serde_json::from_value(json!([
        {"apiVersion": "batch/v1", "kind": "Job", "name": job, "uid": "u", "controller": true}
    ]))
    .unwrap();
    pod
}

fn all(snapshot: &LiveSnapshot) -> All {
    match view(snapshot, &Route::All, None) {
        View::All(all) => all,
        other => panic!("{other:?}"),
    }
}

fn limit_view(snapshot: &LiveSnapshot, name: &str) -> Limit {
    let key = LimitKey::new(LimitKind::Limit, "team".into(), name.into());
    match view(snapshot, &Route::Limit(key), None) {
        View::Limit(limit) => *limit,
        other => panic!("{other:?}"),
    }
}

fn why(snapshot: &LiveSnapshot, name: &str) -> RequestDetail {
    let pod = Route::Request(HolderKind::Pod, "team".into(), name.into());
    match view(snapshot, &pod, None) {
        View::Why(why) => *why,
        other => panic!("{other:?}"),
    }
}

#[test]
fn limit_counts_only_requests_it_blocks() {
    let limits = [
        limit("gpu", json!({"slots": 2}), &[("holder", 2)]),
        limit("arnold", json!({"slots": 5}), &[]),
        limit("still", json!({"slots": 5, "mode": "Paused"}), &[]),
        lock("door", json!({}), &[("inside", "Exclusive")]),
    ];
    let pods = [
        waiting("both", 3, slots("gpu, arnold")),
        waiting("calm", 2, slots("still")),
    ];
    let all = all(&live_snapshot(&limits, &pods));
    let line = |row: &LiveLimitRow| {
        let held = row.in_use.unwrap();
        let waiting = row.blocked;
        format!(
            "{} {held} {waiting} [{}] [{}]",
            row.key, row.state, row.tone
        )
    };
    let lines: Vec<_> = all.limits.iter().map(line).collect();
    assert_eq!(
        lines,
        [
            "still 0 1 [Paused] [notable]",
            "gpu 2 1 [Full] []",
            "arnold 0 0 [] []",
            "door 1 0 [] []",
        ]
    );
    assert_eq!((all.waiting, all.trouble.len(), all.more), (2, 1, 0));
    assert_eq!(all.trouble[0].command, "sluice resume still -n team");
    assert_eq!(all.since, all.limits[0].since);
}

#[test]
fn total_includes_requests_that_are_in_no_queue() {
    let limits = [limit("full", json!({"slots": 1}), &[("holder", 1)])];
    let pods = [
        waiting("missing-limit", 1, slots("db")),
        waiting("too-large", 2, slots("full=8")),
        waiting("invalid", 3, slots("GPU!")),
        waiting("queued", 4, slots("full")),
    ];
    let all = all(&live_snapshot(&limits, &pods));
    assert_eq!(all.waiting, 4);
    assert_eq!(all.since, Some(all.trouble[0].first.since));
}

#[test]
fn stuck_request_is_listed_with_suggested_command() {
    let limits = [
        limit("gpu", json!({"slots": 2}), &[]),
        limit("full", json!({"slots": 1}), &[("a", 1)]),
    ];
    let pods = [
        waiting("lost-1", 1, slots("db")),
        waiting("lost-2", 2, slots("db")),
        waiting("huge", 3, slots("gpu=8")),
        waiting("odd", 4, slots("GPU!")),
        waiting("patient", 5, slots("full")),
    ];
    let snapshot = live_snapshot(&limits, &pods);
    let all = all(&snapshot);
    let problems: Vec<_> = all
        .trouble
        .iter()
        .map(|it| (it.who.as_str(), it.reason.as_str(), it.command.as_str()))
        .collect();
    assert_eq!(
        problems,
        [
            (
                "2 pods and claims in team",
                "LimitNotFound",
                "sluice why lost-1 -n team"
            ),
            // Raising the limit for everyone is not a fix for one oversized request.
            ("pod team/huge", "ExceedsLimit", "sluice why huge -n team"),
            ("pod team/odd", "BadAnnotation", "sluice why odd -n team"),
        ]
    );
    assert_eq!(why(&snapshot, "lost-1").answer.command, None);
    let huge = why(&snapshot, "huge").answer;
    assert_eq!(huge.command, None);
    let requested = "requested 8 slots of limit team/gpu, which has 2; request fewer";
    assert!(huge.message.starts_with(requested), "{}", huge.message);
    assert_eq!(why(&snapshot, "patient").answer.command, None);
}

/// A second limit under a misspelled name would protect nothing.
#[test]
fn typo_suggests_correction_instead_of_new_limit() {
    let objects = [
        limit("checkout-db", json!({"slots": 2}), &[]),
        lock("deploy", json!({}), &[]),
    ];
    let lock = |name: &str| json!({"sluice.dev/locks": name});
    for (requested, hint) in [
        (slots("chekout-db"), "did you mean checkout-db?"),
        (slots("checkout-db:2"), "write checkout-db=2"),
        (slots("2"), "write NAME=2"),
        (slots("deploy"), "a lock with that name exists"),
        (lock("checkout-db"), "a limit with that name exists"),
    ] {
        let pods = [waiting("a", 1, requested)];
        let snapshot = live_snapshot(&objects, &pods);
        let explanation = why(&snapshot, "a").answer;
        assert_eq!(explanation.reason, "LimitNotFound");
        assert!(
            explanation.message.contains(hint),
            "{}",
            explanation.message
        );
        assert_eq!(explanation.command, None);
        assert_eq!(all(&snapshot).trouble[0].command, "sluice why a -n team");
    }
}

#[test]
fn view_warns_once_about_missing_controller() {
    let full = limit("full", json!({"slots": 1}), &[("a", 1)]);
    let pods = [
        waiting("lost", 1, slots("db")),
        waiting("patient", 2, slots("full")),
    ];
    let mut snapshot = live_snapshot(&[full], &pods);
    let no_leader = ControllerHealth::NoLeader(Some(Micros(1_795_255_800_000_000)));
    for (served, health, reason, command) in [
        (&["team"][..], no_leader, "NoController", "`sluice check`"),
        (
            &["other"],
            ControllerHealth::Unknown,
            "NamespaceNotServed",
            "`sluice ungate-all --namespaces team`",
        ),
    ] {
        snapshot.cluster.controllers = Controllers::for_test(&[(served, health)]);
        let warnings = snapshot.warnings(None);
        assert!(
            matches!(&warnings[..], [only] if only.contains(command)),
            "{warnings:?}"
        );
        // The outage is reported once, and not repeated in the problem list.
        let all = all(&snapshot);
        let repeats = |it: &&ProblemRow| it.reason == reason;
        assert_eq!(all.trouble.iter().find(repeats), None);
        assert_eq!(all.limits[0].state, reason);
        assert_eq!(why(&snapshot, "patient").answer.reason, reason);
    }
}

/// Without access to the Deployments or the Lease, the outage is inferred from the requests.
#[test]
fn controller_outage_is_inferred_from_requests() {
    let mut free = limit("free", json!({"slots": 1}), &[]);
    free.data["status"]["waiting"] = 0.into();
    let pods = [
        waiting("first", 1, slots("free")),
        waiting("next", 2, slots("free")),
    ];
    let snapshot = live_snapshot(&[free], &pods);
    assert_eq!(snapshot.warnings(None), [""; 0]);
    let problems = all(&snapshot).trouble;
    let problems: Vec<_> = problems
        .iter()
        .map(|it| (&*it.who, &*it.first.name, &*it.command))
        .collect();
    assert_eq!(
        problems,
        [("All waiting requests", "first", "sluice check")]
    );
}

/// Only events reveal that the API server rejects the update that starts a pod.
#[test]
fn rejected_pod_updates_are_listed_as_problems() {
    let gpu = limit("gpu", json!({"slots": 1}), &[("holder", 1)]);
    let pods = [
        waiting("later", 2, slots("gpu")),
        waiting("first", 1, slots("gpu")),
        waiting("calm", 3, slots("gpu")),
    ];
    let mut snapshot = live_snapshot(&[gpu], &pods);
    for (name, reason) in [
        ("later", "RevealRefused"),
        ("first", "RevealRefused"),
        ("calm", "WaitingForSlots"),
    ] {
        let event = Statement::new(reason, "policy 'labels' denied it");
        let uid = format!("uid-{name}");
        snapshot
            .cluster
            .events
            .insert(uid.as_str().into(), event.into());
    }
    let problems = all(&snapshot).trouble;
    let problems: Vec<_> = problems.iter().map(|it| (&*it.who, &*it.message)).collect();
    let expected = ("2 pods and claims in team", "policy 'labels' denied it");
    assert_eq!(problems, [expected]);
}

#[test]
fn adjacent_pods_of_a_job_share_a_row() {
    let gpu = limit("gpu", json!({"slots": 1}), &[("holder", 1)]);
    let mut urgent = of_job("frames", "urgent", 9, "gpu");
    urgent.data["spec"]["priority"] = 7.into();
    let pods = [
        of_job("frames", "a", 1, "gpu"),
        of_job("frames", "b", 2, "gpu"),
        of_job("frames", "c", 3, "gpu"),
        of_job("other", "d", 4, "gpu=1"),
        waiting("alone", 5, slots("gpu, nowhere")),
        urgent,
    ];
    let limit = limit_view(&live_snapshot(&[gpu], &pods), "gpu");
    let row = |it: &RequestRow| {
        let position = it.place.as_deref().unwrap_or("-");
        let (owner, slots) = (it.owner.as_deref().unwrap_or("-"), it.slots.unwrap());
        format!("{position} {} ({owner}) {} {slots}", it.name, it.count)
    };
    let rows: Vec<_> = limit.queue.iter().map(row).collect();
    assert_eq!(
        rows,
        [
            "1 urgent (Job frames) 1 1",
            "2–4 a (Job frames) 3 3",
            "5 d (Job other) 1 1",
            "- alone (-) 1 1",
        ]
    );
    assert_eq!(limit.queue[0].note.as_deref(), Some("priority 7"));
    assert_eq!(limit.queue[1].message, None);
    let missing = limit.queue[3].message.as_deref().unwrap();
    assert!(missing.contains("team/nowhere does not exist"), "{missing}");
    let holders: Vec<_> = limit.holders.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(holders, ["holder"]);
    let commands: Vec<_> = limit.changes.iter().map(|it| it.1.as_str()).collect();
    assert_eq!(
        commands,
        ["sluice set slots gpu 2 -n team", "sluice pause gpu -n team",]
    );
}

#[test]
fn pod_view_matches_sluice_why() {
    let gpu = limit("gpu", json!({"slots": 1}), &[("holder", 1)]);
    let pods = [of_job("frames", "a", 1, "gpu")];
    let snapshot = live_snapshot(&[gpu], &pods);
    let why = why(&snapshot, "a");
    assert_eq!(why.headline(), "Pod team/a has been waiting for 9m");
    assert_eq!(why.owner.as_deref(), Some("Job frames"));
    assert_eq!(why.answer.reason, "WaitingForSlots");
    let brief = [
        "waiting for 1 slot of gpu",
        "1 of 1 in use",
        "next in the queue",
    ];
    assert_eq!(why.brief, brief);
    assert_eq!(why.holders[0].name, "holder");
    let gone = Route::Request(HolderKind::Claim, "team".into(), "a".into());
    assert!(matches!(view(&snapshot, &gone, None), View::Gone { .. }));
    assert_eq!(
        commands(&snapshot, &gone, None),
        ["sluice why claim/a -n team"]
    );
}

#[test]
fn search_finds_limits_pods_and_jobs() {
    let gpu = limit("gpu", json!({"slots": 1}), &[("holder", 1)]);
    let pods = [
        of_job("Frames", "a", 1, "gpu"),
        waiting("gpu-test", 2, slots("gpu")),
    ];
    let snapshot = live_snapshot(&[gpu], &pods);
    let search = |text: &str, namespace| {
        let requested = Route::Search(text.to_owned());
        let View::Found(found) = view(&snapshot, &requested, namespace) else {
            panic!("{text}");
        };
        let limits = found.limits.iter().map(|it| it.key.clone());
        let requests = found.requests.iter().map(|it| it.name.clone());
        limits.chain(requests).collect::<Vec<_>>()
    };
    assert_eq!(search("GPU", None), ["gpu", "gpu-test"]);
    for text in ["job frames", "job/frames", "jobs.batch/FRAMES", "pod/a"] {
        assert_eq!(search(text, None), ["a"], "{text}");
    }
    assert_eq!(search("climit/gpu", None), ["gpu"]);
    assert_eq!(search("gpu", Some("other")), Vec::<String>::new());
}

#[test]
fn rate_limit_usage_decreases_with_refill() {
    let mut api = limit(
        "api",
        json!({"slots": 5, "decay": {"slots": 1, "perSeconds": 10}}),
        &[],
    );
    api.data["status"]["level"] = json!({"units": 50_000, "unitsPerSlot": 10_000});
    let observed = ObservedLimit::new(fixtures::read(&api), NOW);
    let used = |seconds: u64| leases::used(&observed.as_of(Micros(NOW.0 + seconds * 1_000_000)));
    assert_eq!([0, 9, 10, 25, 90].map(used), [5, 5, 4, 3, 0]);
}

#[test]
fn limits_needing_an_operator_are_listed_as_problems() {
    let condition = |kind: &str, reason: &str| {
        json!([{"type": kind, "status": "True", "reason": reason, "message": "why",
            "lastTransitionTime": "2026-11-21T09:00:00Z"}])
    };
    let mut limits = ["frozen", "crowded", "waited-for"].map(|name| {
        let mut limit = limit(name, json!({"slots": 1}), &[("a", 2)]);
        limit.data["status"]["conditions"] = condition("OverCommitted", "HoldersKept");
        limit
    });
    limits[0].data["status"]["conditions"] = condition("Quarantined", "NotUnderstood");
    let pods = [waiting("patient", 5, slots("waited-for"))];
    let all = all(&live_snapshot(&limits, &pods));
    let problems = all.trouble.iter();
    let problems: Vec<_> = problems
        .map(|it| (it.who.as_str(), it.command.as_str()))
        .collect();
    assert_eq!(
        problems,
        [
            ("limit team/frozen", "sluice get frozen -n team"),
            ("limit team/waited-for", "sluice holders waited-for -n team"),
        ]
    );
}

#[test]
fn only_workers_are_merged_into_family_row() {
    let limits = [
        limit("gpu", json!({"slots": 2, "perWorker": {}}), &[]),
        fixtures::worker("gpu--a", json!({"slots": 2}), &[("holder", 1)]),
        limit("gpu--taken", json!({"slots": 7}), &[]),
        limit("db", json!({"slots": 4}), &[]),
        limit("db--reports", json!({"slots": 1}), &[("report", 1)]),
    ];
    let snapshot = live_snapshot(&limits, &[]);
    let line =
        |row: &LiveLimitRow| format!("{} {} of {:?}", row.key, row.in_use.unwrap(), row.slots);
    let lines: Vec<_> = all(&snapshot).limits.iter().map(line).collect();
    assert_eq!(
        lines,
        [
            "db 0 of Some(4)",
            "db:reports 1 of Some(1)",
            "gpu 1 of Some(2)",
            "gpu:taken 0 of Some(7)"
        ]
    );
    assert!(limit_view(&snapshot, "db").holders.is_empty());
    let family = limit_view(&snapshot, "gpu");
    assert_eq!(family.holders[0].note.as_deref(), Some("gpu:a"));
    assert_eq!(line(&family.workers[0]), "gpu:a 1 of Some(2)");
    let View::Found(found) = view(&snapshot, &Route::Search("gpu".to_owned()), None) else {
        panic!();
    };
    assert_eq!(line(&found.limits[0]), "gpu 1 of Some(2)");
}

#[test]
fn limit_view_lists_the_shares_that_differ() {
    let shares = json!({"a": {"weight": 3, "maxSlots": 2}, "b": {}, "c": {"maxSlots": 1}});
    let spec = json!({"slots": 3, "sharing": "Fair", "namespaceShares": shares});
    let gpu = fixtures::limit("gpu", spec, &[]);
    let view = limit_view(&live_snapshot(&[gpu], &[]), "gpu");
    assert_eq!(view.shares, ["a (weight 3, at most 2)", "c (at most 1)"]);
}

#[test]
fn named_limit_view_has_names_pauses_and_matching_commands() {
    let spec = json!({"slots": 3, "slotNames": ["a", "b", "c"], "pausedNames": {"c": "disk full"}});
    let env = fixtures::named_limit("env", spec, &[("one", &["a"]), ("two", &["b"])]);
    let pods = ["one", "two"].map(|name| of_job("e2e", name, 1, "env"));
    let view = limit_view(&live_snapshot(&[env], &pods), "env");
    assert_eq!(view.line.state, "1 name paused");
    assert_eq!(view.slot_names.as_deref(), Some("a, b, c"));
    assert_eq!(view.paused_names[0].describe(), "c (disk full)");
    // Pods of one Job would share a row in an unnamed limit.
    let names: Vec<_> = view
        .holders
        .iter()
        .map(|it| it.slot_names.as_deref())
        .collect();
    assert_eq!(names, [Some("a"), Some("b")]);
    // Every name is in service, so the API server would reject another slot.
    assert_eq!(view.changes[0].1, "sluice set names env NAMES -n team");
}

#[test]
fn paused_names_are_a_problem_only_if_they_block_a_request() {
    let spec = json!({"slots": 2, "slotNames": ["a", "b"], "pausedNames": {"b": ""}});
    let env = [fixtures::named_limit("env", spec, &[])];
    assert_eq!(all(&live_snapshot(&env, &[])).trouble, []);

    let snapshot = live_snapshot(&env, &[waiting("pod", 1, slots("env=2"))]);
    let problems = all(&snapshot).trouble;
    assert_eq!(problems[0].command, "sluice resume env --name b -n team");
}

#[test]
fn name_reasons_have_suggestions() {
    let named = |paused: Value| json!({"slots": 2, "slotNames": ["a", "b"], "pausedNames": paused});
    for (env, reason, command) in [
        (
            fixtures::named_limit("env", named(json!({"b": ""})), &[]),
            "NamesPaused",
            "sluice resume env --name b -n team",
        ),
        (
            limit("env", named(json!({})), &[("old", 1)]),
            "UnnamedHolders",
            "sluice holders env -n team",
        ),
        (
            fixtures::named_limit("env", json!({"slots": 2}), &[]),
            "NamesMissing",
            "sluice set names env NAMES -n team",
        ),
    ] {
        let snapshot = live_snapshot(&[env], &[waiting("pod", 1, slots("env=2"))]);
        let explanation = why(&snapshot, "pod").answer;
        assert_eq!(
            (&*explanation.reason, explanation.command.as_deref()),
            (reason, Some(command))
        );
    }
}

#[test]
fn hashed_lock_is_displayed_and_found_by_its_name() {
    let name = "feature/ABC\n12";
    let key = crate::cli::args::lock_name::hashed(name, "team").unwrap();
    let pod = waiting("deploy", 1, json!({"sluice.dev/locks": key.text()}));
    let mut lock = lock(key.name.as_str(), json!({}), &[("holder", "Exclusive")]);
    lock.metadata.annotations = Some([(LOCK_NAME.to_owned(), name.to_owned())].into());
    let snapshot = live_snapshot(&[lock], &[pod]);
    let message = why(&snapshot, "deploy").answer.message;
    let held = r#"lock "feature/ABC\n12" in namespace team is held"#;
    assert!(message.starts_with(held), "{message}");
    let row = all(&snapshot).limits.remove(0);
    assert_eq!((row.label.as_str(), &row.key), (name, &key.text()));
    let detail = why(&snapshot, "deploy").answer.limits.remove(0);
    assert_eq!(detail.lock_name.as_deref(), Some(name));
    match view(
        &snapshot,
        &Route::Search("lock/feature/abc".to_owned()),
        None,
    ) {
        View::Found(found) => assert_eq!(found.limits, [row]),
        other => panic!("{other:?}"),
    }
}

#[test]
fn family_row_counts_the_workers_without_a_free_slot() {
    // Each worker is its number of slots, and the number that is held.
    for (workers, expected) in [
        (&[][..], "0 workers"),
        (&[(2, 1), (2, 0)], "2 workers"),
        (&[(2, 2), (2, 1), (4, 2)], "1 of 3 workers full"),
        (&[(2, 2), (1, 2)], "2 of 2 workers full"),
        (&[(0, 1), (2, 0)], "1 of 2 workers drained"),
        (&[(0, 0), (2, 2), (2, 0)], "1 of 3 workers full, 1 drained"),
    ] {
        let mut limits = vec![limit("gpu", json!({"slots": 2, "perWorker": {}}), &[])];
        for (index, (slots, held)) in workers.iter().enumerate() {
            let pod = format!("pod-{index}");
            let holders = Vec::from_iter((*held > 0).then_some((pod.as_str(), *held)));
            let name = format!("gpu--{index}");
            limits.push(fixtures::worker(&name, json!({"slots": slots}), &holders));
        }
        assert_eq!(all(&live_snapshot(&limits, &[])).limits[0].state, expected);
    }
}

#[test]
fn every_command_of_a_worker_or_family_states_its_scope() {
    // A named limit cannot be disabled.
    for (mode, names, count) in [
        ("Active", &["a", "b"][..], 6),
        ("Paused", &["a", "b"], 6),
        ("Disabled", &[], 2),
    ] {
        let spec = json!({"slots": 1, "slotNames": names, "mode": mode});
        let mut family = fixtures::named_limit("gpu", spec.clone(), &[]);
        family.data["spec"]["perWorker"] = json!({});
        let mut worker = fixtures::worker("gpu--w", spec, &[]);
        worker.data["status"]["schema"] = 3.into();
        let snapshot = live_snapshot(&[family, worker], &[]);

        let page = limit_view(&snapshot, "gpu--w");
        assert_eq!(page.changes.len(), count, "{:#?}", page.changes);
        for (description, command) in &page.changes {
            let scope = if command.contains(" gpu:w ") {
                "this worker"
            } else {
                "all workers of gpu"
            };
            assert!(description.ends_with(scope), "{description}: {command}");
        }
        let names_family = page
            .message
            .map(|message| message.starts_with("the whole family gpu is "));
        assert_eq!(names_family, (mode != "Active").then_some(true));

        for (description, command) in limit_view(&snapshot, "gpu").changes {
            let is_scoped =
                description.contains("all workers") || description.contains("each worker");
            assert!(is_scoped, "{description}: {command}");
        }
    }
}

#[test]
fn long_queue_counts_the_requests_that_it_omits() {
    let pods: Vec<_> = (0..214)
        .map(|index| waiting(&format!("pod-{index}"), 1, slots("gpu")))
        .collect();
    let gpu = [limit("gpu", json!({"slots": 1}), &[("holder", 1)])];
    let view = limit_view(&live_snapshot(&gpu, &pods), "gpu");
    assert_eq!(
        (view.queue.len(), view.more_waiting, view.more_holders),
        (200, 14, 0)
    );
}

#[test]
fn pause_is_stated_once_and_not_in_each_row() {
    let limits = [
        fixtures::paused_at_nine(limit("db", json!({"slots": 1}), &[])),
        limit("gpu", json!({"slots": 1}), &[]),
    ];
    let snapshot = live_snapshot(&limits, &[waiting("pod", 1, slots("db, gpu"))]);
    assert_eq!(limit_view(&snapshot, "db").queue[0].message, None);
    let elsewhere = limit_view(&snapshot, "gpu")
        .queue
        .remove(0)
        .message
        .unwrap();
    assert!(elsewhere.contains("team/db is paused"), "{elsewhere}");
}

#[test]
fn only_idle_active_locks_on_demand_are_folded() {
    let on_demand = json!({"idleSeconds": 3600});
    let mut locks = [
        lock("idle", on_demand.clone(), &[]),
        lock("held", on_demand.clone(), &[("holder", "Exclusive")]),
        fixtures::paused_at_nine(lock("paused", on_demand, &[])),
        lock("permanent", json!({}), &[]),
    ];
    for lock in &mut locks {
        lock.data["status"]["waiting"] = 0.into();
    }
    let all = all(&live_snapshot(&locks, &[]));
    let keys: Vec<&str> = all.limits.iter().map(|row| row.key.as_str()).collect();
    assert_eq!((keys, all.idle), (vec!["held", "paused", "permanent"], 1));
}

/// An older controller's event does not name its limit.
#[test]
fn request_for_several_unread_limits_is_not_blamed_on_a_guess() {
    let pods = [
        waiting("one", 1, slots("closed/db")),
        waiting("two", 2, slots("closed/db, closed/gpu")),
    ];
    let mut cluster = fixtures::snapshot(&[], &pods);
    for uid in ["uid-one", "uid-two"] {
        let event = Statement::new("WaitingForSlots", "full");
        cluster.events.insert(uid.into(), event.into());
    }
    fixtures::restrict(
        &mut cluster,
        &[("team", Listing::Read), ("closed", Listing::Denied)],
    );

    let snapshot = LiveSnapshot::new(cluster, History::default());
    let View::All(all) = view(&snapshot, &Route::All, Some("team")) else {
        panic!();
    };
    let rows: Vec<_> = all
        .limits
        .iter()
        .map(|row| (&*row.key, row.blocked, &*row.state))
        .collect();
    assert_eq!(rows, [("db", 1, "Full"), ("gpu", 0, "Not readable")]);
    assert_eq!((all.waiting, all.unqueued), (2, 1));
}

#[test]
fn pause_has_its_reason_also_for_a_worker_without_a_limit() {
    let workers = json!({"busy": "new driver", "idle": "new disk"});
    let limits = [
        limit(
            "db",
            json!({"slots": 1, "mode": "Paused", "pauseReason": "failover"}),
            &[],
        ),
        limit(
            "resumed",
            json!({"slots": 1, "pauseReason": "failover"}),
            &[],
        ),
        limit(
            "gpu",
            json!({"slots": 1, "perWorker": {}, "pausedWorkers": workers}),
            &[],
        ),
        fixtures::worker(
            "gpu--busy",
            json!({"slots": 1, "mode": "Paused"}),
            &[("a", 1)],
        ),
        fixtures::worker("gpu--other", json!({"slots": 1}), &[]),
    ];
    let snapshot = live_snapshot(&limits, &[]);
    for (name, state, reason) in [
        ("db", "Paused", Some("failover")),
        ("resumed", "", None),
        ("gpu", "2 workers paused", None),
        ("gpu--busy", "Paused", Some("new driver")),
        ("gpu--idle", "Paused", Some("new disk")),
        ("gpu--other", "", None),
    ] {
        let row = limit_view(&snapshot, name).line;
        assert_eq!(
            (&*row.state, row.pause_reason.as_deref()),
            (state, reason),
            "{name}"
        );
    }

    let rows = limits.map(|object| rows::limit(&fixtures::read(&object)));
    let table = rows::limit_table(&rows, false);
    assert_eq!(table.matches("failover").count(), 1, "{table}");
    assert!(
        table.contains("busy (new driver), idle (new disk)"),
        "{table}"
    );
}

fn search(snapshot: &LiveSnapshot, text: &str) -> Vec<String> {
    let View::Found(found) = view(snapshot, &Route::Search(text.to_owned()), None) else {
        panic!("{text}");
    };
    let limits = found.limits.into_iter().map(|row| row.label);
    limits
        .chain(found.requests.into_iter().map(|row| row.name))
        .collect()
}

/// Returns the view of a member of `team`, who cannot read the namespace `closed`.
fn of_member(mut cluster: Snapshot) -> LiveSnapshot {
    let listings = [("team", Listing::Read), ("closed", Listing::Denied)];
    fixtures::restrict(&mut cluster, &listings);
    LiveSnapshot::new(cluster, History::default())
}

#[test]
fn request_that_would_be_granted_is_waiting_but_needs_no_attention() {
    let gpu = limit("gpu", json!({"slots": 3}), &[("crashing", 1)]);
    let mut crashing = waiting("crashing", 0, slots("gpu"));
    fixtures::start(&mut crashing);
    crashing.data["status"]["containerStatuses"] =
        json!([{"name": "c", "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]);
    // A stuck holder is a problem only if the controller reports a queue.
    for (status, has_problem) in [(0, false), (1, true)] {
        let mut gpu = gpu.clone();
        gpu.data["status"]["waiting"] = status.into();
        let pods = [crashing.clone(), waiting("new", 10, slots("gpu"))];
        let all = all(&live_snapshot(&[gpu], &pods));
        assert_eq!(
            (all.waiting, all.unqueued, all.limits[0].blocked),
            (1, 0, 1)
        );
        assert_eq!(!all.trouble.is_empty(), has_problem, "{:?}", all.trouble);
    }
}

#[test]
fn status_has_the_total_only_of_a_queue_that_is_partly_listed() {
    let shared = json!({"slots": 1, "allowedNamespaces": {"from": "All"}});
    let mut limits = [
        fixtures::paused_at_nine(limit("shared", shared, &[])),
        limit("private", json!({"slots": 1}), &[]),
    ];
    for limit in &mut limits {
        limit.data["status"]["waiting"] = 3.into();
    }
    let pods = [waiting("own", 1, slots("shared"))];
    assert_eq!(all(&live_snapshot(&limits, &pods)).waiting, 1);

    let snapshot = of_member(fixtures::snapshot(&limits, &pods));
    let all = all(&snapshot);
    assert_eq!((all.waiting, all.since), (3, None));
    let [pause] = &all.trouble[..] else {
        panic!("{:?}", all.trouble);
    };
    assert!(pause.message.ends_with("blocks 3 requests"), "{pause:?}");
    let page = limit_view(&snapshot, "shared");
    assert_eq!((page.line.blocked, page.queue.len()), (3, 1));
    assert!(page.remarks[0].contains("2 waiting requests"), "{page:?}");
}

#[test]
fn pause_of_an_unread_limit_is_one_problem() {
    let pods = [
        waiting("one", 1, slots("closed/db")),
        waiting("two", 2, slots("closed/db, closed/gpu")),
    ];
    let mut cluster = fixtures::snapshot(&[], &pods);
    let event = Statement {
        limit: Some(LimitKey::new(
            LimitKind::Limit,
            "closed".into(),
            "db".into(),
        )),
        ..Statement::new("LimitPaused", "paused")
    };
    for uid in ["uid-one", "uid-two"] {
        cluster.events.insert(uid.into(), event.clone().into());
    }
    let problems = all(&of_member(cluster)).trouble;
    let subjects: Vec<&str> = problems.iter().map(|problem| &*problem.who).collect();
    assert_eq!(subjects, ["2 pods and claims in team"]);
}

#[test]
fn order_has_a_note_unless_the_maximum_priority_is_known() {
    let urgent = json!({"sluice.dev/slots": "gpu", "sluice.dev/priority": "5"});
    let pods = [
        waiting("routine", 1, slots("gpu")),
        waiting("urgent", 2, urgent),
    ];
    for (priority_max, first, note) in [
        (None, "routine", None),
        (Some(3), "urgent", Some("priority 3")),
    ] {
        let gpu = limit("gpu", json!({"slots": 1}), &[("holder", 1)]);
        let cluster = Snapshot::new(Observed {
            limits: vec![fixtures::read(&gpu)],
            requests: pods.iter().map(|pod| fixtures::pod(pod).into()).collect(),
            visibility: Visibility::complete(),
            now: NOW,
            priority_max,
            ..Observed::default()
        });
        let has_note = cluster.visibility.notes.concat().contains("--max-priority");
        assert_eq!(has_note, priority_max.is_none());

        let queue = limit_view(&LiveSnapshot::new(cluster, History::default()), "gpu").queue;
        assert_eq!((&*queue[0].name, queue[0].note.as_deref()), (first, note));
    }
}

#[test]
fn worker_that_was_paused_while_idle_has_a_row_with_its_queue() {
    let spec = json!({"slots": 1, "perWorker": {}, "pausedWorkers": {"big-co-4322f781": "disk"}});
    let pods = [waiting("pod", 1, slots("gpu:big-co-4322f781"))];
    let snapshot = live_snapshot(&[limit("gpu", spec, &[])], &pods);
    let family = limit_view(&snapshot, "gpu");
    let [row] = &family.workers[..] else {
        panic!("{family:?}");
    };
    assert_eq!((&*row.label, &*row.state), ("gpu:big_co", "Paused"));
    assert_eq!((row.blocked, family.line.blocked), (1, 1));
    assert_eq!(search(&snapshot, "big_co"), ["gpu:big_co"]);
}

#[test]
fn search_finds_object_names_missing_locks_and_exactly_one_owner() {
    let limits = [
        limit("gpu", json!({"slots": 1, "perWorker": {}}), &[]),
        fixtures::worker("gpu--w1", json!({"slots": 1}), &[]),
    ];
    let pods = [
        waiting("pod", 1, json!({"sluice.dev/locks": "door"})),
        of_job("sim", "a", 1, "gpu"),
        of_job("sim2", "b", 1, "gpu"),
    ];
    let snapshot = live_snapshot(&limits, &pods);
    assert_eq!(search(&snapshot, "gpu--w1"), ["gpu:w1"]);
    assert_eq!(search(&snapshot, "door"), ["door"]);
    assert_eq!(search(&snapshot, "Job sim"), ["a"]);
    assert_eq!(search(&snapshot, "sim"), ["a", "b"]);
}

#[test]
fn pod_is_reported_as_missing_only_after_a_read() {
    let mut snapshot = live_snapshot(&[], &[]);
    let route = Route::Request(HolderKind::Pod, "team".into(), "a".into());
    let is_missing = |snapshot: &LiveSnapshot| match view(snapshot, &route, None) {
        View::Gone { message } => message.contains("does not exist"),
        other => panic!("{other:?}"),
    };
    assert!(!is_missing(&snapshot));
    snapshot.searched.insert(route.clone());
    assert!(is_missing(&snapshot));
}

#[test]
fn deleted_limit_is_not_explained_as_a_typo() {
    let lease = json!({"kind": "ConcurrencyLimit", "namespace": "team", "key": "gpus", "uid": "u", "slots": 1, "token": 1});
    let record = json!({"attempt": 0, "leases": [lease]}).to_string();
    let mut holder = waiting(
        "holder",
        0,
        json!({"sluice.dev/slots": "gpus", "sluice.dev/granted": record}),
    );
    fixtures::start(&mut holder);
    let similar = [limit("gpu", json!({"slots": 1}), &[])];

    let pods = [waiting("pod", 1, slots("gpus")), holder];
    for (pods, expected) in [
        (&pods[..1], "did you mean gpu?"),
        (&pods[..], "it was deleted"),
    ] {
        let problem = all(&live_snapshot(&similar, pods)).trouble.remove(0);
        assert!(problem.message.contains(expected), "{problem:?}");
    }
}

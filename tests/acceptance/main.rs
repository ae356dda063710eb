//! Sluice's main features, on a real API server. Read these tests first.
//!
//! The control plane is the demo's, with `install.yaml` applied. Each test has a dedicated namespace and controller, and acts
//! as a user would. Only the nodes are fake: a pod runs until the test terminates it, or for the time in `RUN_FOR`.
//!
//! `finish` checks every version that etcd has stored, so a limit that was exceeded for a moment fails the test. `tests/it`
//! covers the details of each feature.
#![cfg(test)]

mod demo;
mod namespace;

use serde_json::json;
use sluice_testenv::{EXIT_CODE, RUN_FOR};

use namespace::{LIMIT, LOCK, Namespace, annotation, condition, grant_record, is_gated};

const SLOTS: &str = "sluice.dev/slots";
const LOCKS: &str = "sluice.dev/locks";
const WORKER: &str = "sluice.dev/worker";

// Limits

#[tokio::test]
async fn annotated_pod_is_gated_until_its_lease_is_in_the_status() {
    let ns = Namespace::create("gate").await;
    ns.create_limit("gpu", json!({"slots": 1})).await;

    let first = ns.create_pod("first", json!({SLOTS: "gpu"})).await;
    assert!(is_gated(&first), "admission adds the gate");
    ns.wait_for_phase("first", "Running").await;
    let limit = ns.get(LIMIT, "gpu").await;
    assert_eq!(
        limit["status"]["leases"][0]["uid"],
        first["metadata"]["uid"]
    );

    ns.create_pod("second", json!({SLOTS: "gpu"})).await;
    let unrelated = ns.create_pod("unrelated", json!({})).await;
    assert!(!is_gated(&unrelated));
    ns.wait_for_usage(LIMIT, "gpu", 1, 1).await;
    ns.assert_gated("second").await;

    ns.terminate_pod("first").await;
    ns.wait_for_phase("second", "Running").await;
    ns.wait_for_holders(LIMIT, "gpu", &["second"]).await;
    ns.finish().await;
}

#[tokio::test]
async fn repeated_entries_for_one_limit_add_up() {
    let ns = Namespace::create("mentions").await;
    ns.create_limit("gpu", json!({"slots": 3})).await;
    let request = format!("gpu, {}/gpu=2", ns.name());
    ns.create_pod("a", json!({SLOTS: request})).await;

    let pod = ns.wait_for_grant("a").await;
    assert_eq!(grant_record(&pod)["leases"].as_array().unwrap().len(), 1);
    let status = &ns.get(LIMIT, "gpu").await["status"];
    assert_eq!(status["leases"][0]["name"], "a");
    assert_eq!(status["leases"][0]["slots"], 3);
    assert_eq!(status["inUse"], 3);
    ns.finish().await;
}

#[tokio::test]
async fn failed_pod_releases_its_slot() {
    let ns = Namespace::create("fails").await;
    ns.create_limit("gpu", json!({"slots": 1})).await;
    let failing = json!({SLOTS: "gpu", RUN_FOR: "10ms", EXIT_CODE: "1"});
    ns.create_pod("a", failing).await;
    ns.create_pod("b", json!({SLOTS: "gpu", RUN_FOR: "10ms"}))
        .await;

    ns.wait_for_phase("a", "Failed").await;
    ns.wait_for_phase("b", "Succeeded").await;
    ns.finish().await;
}

#[tokio::test]
async fn limit_grows_by_kubectl_scale() {
    let ns = Namespace::create("grow").await;
    ns.create_limit("gpu", json!({"slots": 1})).await;
    for name in ["a", "b", "c", "d"] {
        ns.create_pod(name, json!({SLOTS: "gpu"})).await;
    }
    ns.wait_for_usage(LIMIT, "gpu", 1, 3).await;

    ns.run_kubectl("scale climit/gpu --replicas=3");
    ns.wait_for_usage(LIMIT, "gpu", 3, 1).await;
    ns.finish().await;
}

#[tokio::test]
async fn shrinking_a_limit_evicts_no_pod() {
    let ns = Namespace::create("shrink").await;
    ns.create_limit("gpu", json!({"slots": 3})).await;
    for name in ["a", "b", "c"] {
        ns.create_pod(name, json!({SLOTS: "gpu"})).await;
        ns.wait_for_phase(name, "Running").await;
    }
    ns.create_pod("d", json!({SLOTS: "gpu"})).await;

    ns.run_kubectl("scale climit/gpu --replicas=1");
    ns.wait_for(LIMIT, "gpu", "over-committed", |limit| {
        condition(limit, "OverCommitted") == Some("HoldersKept") && limit["status"]["waiting"] == 1
    })
    .await;

    ns.terminate_pod("a").await;
    ns.wait_for_holders(LIMIT, "gpu", &["b", "c"]).await;
    ns.terminate_pod("b").await;
    ns.wait_for_holders(LIMIT, "gpu", &["c"]).await;
    ns.assert_gated("d").await;
    ns.wait_for(LIMIT, "gpu", "within its capacity", |limit| {
        condition(limit, "OverCommitted").is_none()
    })
    .await;

    ns.terminate_pod("c").await;
    ns.wait_for_grant("d").await;
    ns.finish().await;
}

// Locks

#[tokio::test]
async fn lock_is_held_by_one_pod_at_a_time() {
    let ns = Namespace::create("mutex").await;
    ns.create_lock("door").await;
    let pods = ["a", "b", "c", "d", "e", "f"];
    for name in pods {
        ns.create_pod(name, json!({LOCKS: "door", RUN_FOR: "20ms"}))
            .await;
    }
    for name in pods {
        ns.wait_for_phase(name, "Succeeded").await;
    }

    let history = ns.finish().await;
    assert_eq!(history.grants, 6);
    assert_eq!(history.limits.values().next().unwrap().highest_running, 1);
}

#[tokio::test]
async fn lock_requested_twice_uses_the_stronger_mode() {
    let ns = Namespace::create("stronger").await;
    ns.create_lock("tag--etl").await;
    let both_modes = json!({LOCKS: "tag:etl:shared, tag:etl:exclusive"});
    ns.create_pod("a", both_modes).await;

    let pod = ns.wait_for_grant("a").await;
    assert_eq!(grant_record(&pod)["leases"][0]["key"], "tag:etl");
    let lock = ns.get(LOCK, "tag--etl").await;
    assert_eq!(lock["status"]["leases"][0]["mode"], "Exclusive");

    ns.create_pod("b", json!({LOCKS: "tag:etl:shared"})).await;
    ns.wait_for_usage(LOCK, "tag--etl", 1, 1).await;
    ns.assert_gated("b").await;
    ns.finish().await;
}

#[tokio::test]
async fn opposite_orders_do_not_deadlock() {
    let ns = Namespace::create("opposite").await;
    ns.create_limit("left", json!({"slots": 1})).await;
    ns.create_limit("right", json!({"slots": 1})).await;
    ns.create_lock("door").await;
    let orders = ["left, right", "right, left"].repeat(4);
    for (index, slots) in orders.iter().enumerate() {
        let request = json!({SLOTS: slots, LOCKS: "door", RUN_FOR: "10ms"});
        ns.create_pod(&format!("pod-{index}"), request).await;
    }

    for index in 0..orders.len() {
        ns.wait_for_phase(&format!("pod-{index}"), "Succeeded")
            .await;
    }
    ns.finish().await;
}

#[tokio::test]
async fn pod_is_annotated_with_its_tokens() {
    let ns = Namespace::create("tokens").await;
    ns.create_limit("gpu", json!({"slots": 1})).await;
    ns.create_lock("door").await;
    let request = json!({SLOTS: "gpu", LOCKS: "door", RUN_FOR: "10ms"});
    ns.create_pod("a", request).await;
    let first = ns.wait_for_grant("a").await;
    let lock = ns.get(LOCK, "door").await;
    let expected = format!("door={}", lock["status"]["lastToken"]);
    assert_eq!(
        annotation(&first, "sluice.dev/lock-tokens"),
        Some(&*expected)
    );

    ns.create_pod("b", json!({SLOTS: "gpu"})).await;
    let second = ns.wait_for_grant("b").await;
    assert_eq!(annotation(&second, "sluice.dev/lock-tokens"), None);
    let [earlier, later] = [first, second].map(|pod| {
        let tokens = annotation(&pod, "sluice.dev/tokens").unwrap();
        tokens.strip_prefix("gpu=").unwrap().parse::<i64>().unwrap()
    });
    assert!(later > earlier);
    ns.finish().await;
}

// Workers

#[tokio::test]
async fn family_creates_one_limit_per_worker() {
    let ns = Namespace::create("family").await;
    let spec = json!({"slots": 2, "perWorker": {"overrides": {"big": 3}}});
    ns.create_limit("build", spec).await;
    for index in 0..4 {
        for worker in ["small", "big"] {
            let name = format!("{worker}-{index}");
            ns.create_labelled_pod(&name, json!({WORKER: worker}), json!({SLOTS: "build"}))
                .await;
        }
    }

    for (name, slots, waiting) in [("build--small", 2, 2), ("build--big", 3, 1)] {
        let limit = ns.wait_for_usage(LIMIT, name, slots, waiting).await;
        assert_eq!(limit["spec"]["slots"], slots);
        let owner = &limit["metadata"]["ownerReferences"][0];
        assert_eq!(owner["name"], "build");
        assert!(owner["blockOwnerDeletion"].is_null());
    }
    let family = ns.wait_for_usage(LIMIT, "build", 5, 3).await;
    assert_eq!(condition(&family, "Ready"), Some("Family"));
    assert_eq!(family["status"]["workers"].as_array().unwrap().len(), 2);
    ns.finish().await;
}

#[tokio::test]
async fn worker_is_named_by_label_or_by_key() {
    let ns = Namespace::create("family-key").await;
    let spec = json!({"slots": 1, "perWorker": {"podLabel": "example.com/machine"}});
    ns.create_limit("build", spec).await;
    let labels = json!({"example.com/machine": "m1"});
    ns.create_labelled_pod("by-label", labels, json!({SLOTS: "build"}))
        .await;
    ns.wait_for_grant("by-label").await;

    ns.create_pod("same-worker", json!({SLOTS: "build:m1"}))
        .await;
    ns.create_pod("other-worker", json!({SLOTS: "build:m2"}))
        .await;
    let pod = ns.wait_for_grant("other-worker").await;
    assert_eq!(grant_record(&pod)["leases"][0]["key"], "build:m2");
    ns.wait_for_usage(LIMIT, "build--m1", 1, 1).await;
    ns.assert_gated("same-worker").await;
    ns.finish().await;
}

#[tokio::test]
async fn gpu_example_queues_its_third_pod() {
    let ns = Namespace::create("example").await;
    ns.run_kubectl("apply -f examples/gpu.yaml");
    ns.wait_for_holders(LIMIT, "gpu--worker-1", &["render", "train"])
        .await;
    ns.wait_for_holders(LOCK, "dataset", &["train"]).await;
    ns.assert_gated("evaluate").await;

    ns.run_kubectl("delete pod train --wait=false");
    ns.wait_for_phase("evaluate", "Running").await;
    ns.finish().await;
}

// Failures

#[tokio::test]
async fn restarted_controller_catches_up() {
    let mut ns = Namespace::create("restart").await;
    ns.create_limit("gpu", json!({"slots": 2})).await;
    ns.create_limit("db", json!({"slots": 1})).await;
    for name in ["finished", "deleted"] {
        ns.create_pod(name, json!({SLOTS: "gpu"})).await;
        ns.wait_for_phase(name, "Running").await;
    }
    for name in ["edited", "withdrawn"] {
        ns.create_pod(name, json!({SLOTS: "gpu"})).await;
    }
    ns.wait_for_usage(LIMIT, "gpu", 2, 2).await;

    ns.kill_controller();
    ns.terminate_pod("finished").await;
    ns.wait_for_phase("finished", "Succeeded").await;
    ns.run_kubectl("delete pod deleted withdrawn");
    ns.run_kubectl("annotate --overwrite pod edited sluice.dev/slots=db");
    ns.create_pod("new", json!({SLOTS: "gpu=2"})).await;
    ns.assert_gated("edited").await;

    ns.start_controller().await;
    ns.wait_for_grant("edited").await;
    let pod = ns.wait_for_grant("new").await;
    assert_eq!(grant_record(&pod)["leases"][0]["slots"], 2);
    ns.finish().await;
}

#[tokio::test]
async fn denial_names_the_invalid_entry() {
    let ns = Namespace::create("denied").await;
    let long = "x".repeat(300) + "_";
    let truncated = format!("\"{}...\"", "x".repeat(64));
    for (key, value, entry) in [
        (SLOTS, "db=1, gPu, licences/matlab", "\"gPu\""),
        (SLOTS, "gpu=1,, db", "\"\""),
        (SLOTS, "a\nb", "\"a\\nb\""),
        (SLOTS, &long, &truncated),
        (LOCKS, "deploy, a:shared:shared", "\"a:shared:shared\""),
        ("sluice.dev/timeout", "10 m", "\"10 m\""),
        // The name ends with an invisible character.
        (SLOTS, "gpu\u{200b}", "invisible"),
    ] {
        let created = ns.try_create_pod("bad", json!({}), json!({key: value}));
        let denial = created.await.unwrap_err();
        assert!(denial.contains("'sluice-request'"), "{denial}");
        assert!(denial.contains(entry), "{denial}");
    }
}

// Commands

#[tokio::test]
async fn command_runs_with_tokens_and_keeps_its_exit_code() {
    let ns = Namespace::create("run").await;
    ns.create_limit("gpu", json!({"slots": 3})).await;
    ns.create_limit("db", json!({"slots": 1})).await;
    ns.create_lock("deploy").await;

    let script = "echo $SLUICE_CLAIM $SLUICE_TOKENS $SLUICE_LOCK_TOKENS; read -r line; exit 7";
    let request = "run --slots gpu=2,db --lock deploy --holder me -- sh -c";
    let mut command = ns.spawn_sluice(request, script);
    let line = command.read_line().await;
    let variables: Vec<&str> = line.split([' ', ',']).collect();

    for (key, slots) in [("gpu", Some(2)), ("db", Some(1)), ("lock/deploy", None)] {
        let output = ns.run_sluice(&format!("holders {key} -o json"));
        let holders: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let [holder] = holders["items"].as_array().unwrap().as_slice() else {
            panic!("expected one holder of {key}: {holders}");
        };
        assert_eq!(holder["name"], variables[0]);
        assert_eq!(holder["holder"], "me");
        assert_eq!(holder["slots"].as_u64(), slots);
        let token = format!("{}={}", key.trim_start_matches("lock/"), holder["token"]);
        assert!(variables.contains(&token.as_str()), "{token} in {line}");
    }
    assert!(variables[3].starts_with("deploy="), "{line}");

    assert_eq!(command.close_stdin_and_wait().await, Some(7));
    ns.wait_for_holders(LIMIT, "gpu", &[]).await;
    ns.wait_for_holders(LOCK, "deploy", &[]).await;
    ns.run_kubectl(&format!(
        "wait --for=delete --timeout=60s slotclaim/{}",
        variables[0]
    ));
    ns.finish().await;
}

#[tokio::test]
async fn rate_limit_command_enforces_the_rate() {
    let ns = Namespace::create("rate").await;
    let spec = json!({"slots": 2, "decay": {"slots": 1, "perSeconds": 3600}});
    ns.create_limit("api", spec).await;

    let exit_codes = ["api", "api", "api", "missing"].map(|limit| {
        let output = ns.run_sluice(&format!("rate-limit {limit} --timeout 0"));
        output.status.code().unwrap()
    });
    assert_eq!(exit_codes, [0, 0, 124, 123]);

    let output = ns.run_sluice("rate-limit lock/gpu");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success());
    assert!(stderr.contains("only limits can have a rate"), "{stderr}");
    ns.finish().await;
}

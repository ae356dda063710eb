//! Startup limits. A fake kubelet reports a pod Ready as soon as it runs, as a real one does for a
//! pod without a readiness probe. `tests/e2e/test_startup.py` has slow probes.

use serde_json::json;

use crate::support::{Fixture, PodFacts as _};

#[tokio::test]
async fn unschedulable_pod_times_out_and_unblocks_the_next() {
    let fixture = Fixture::new("startup-timeout").await;
    let created = fixture.run_sluice("create warmup --slots 1 --until-ready");
    assert!(
        created.ends_with("with 1 slot for starting pods\n"),
        "{created}"
    );
    fixture
        .pod("stuck")
        .slots("warmup")
        .fits_no_node()
        .create()
        .await;
    fixture.wait_for_granted("stuck").await;
    fixture
        .create_deployment("web", 3, fixture.pod("web").slots("warmup"))
        .await;
    fixture.pod("next").slots("warmup").create().await;
    fixture.wait_for_queue_length("warmup", 4).await;
    let why = fixture.run_sluice("why next");
    let rule = "a pod releases its slots when it is Ready, or after 10m";
    assert!(
        why.contains("held by starting pods") && why.contains(rule),
        "{why}"
    );

    fixture
        .edit_limit("warmup", json!({"startup": {"timeoutSeconds": 5}}))
        .await;
    let event = fixture.wait_for_event("stuck", "StartupTimeout").await;
    assert!(event.starts_with("pod was not Ready within 5s"), "{event}");
    fixture.run_kubectl("rollout status deployment/web --timeout=60s");
    fixture.wait_for_running("next").await;
    fixture.wait_for_holders("warmup", []).await;
    let why = fixture.run_sluice("why next");
    assert!(why.contains("is running: SlotsGranted"), "{why}");
    assert!(why.contains("counts pods only during startup"), "{why}");
    for kind in ["ready", "timeout"] {
        fixture
            .wait_for_metric(&format!("sluice_releases_total{{kind=\"{kind}\"}}"))
            .await;
    }
    let log = std::fs::read_to_string(fixture.controllers()[0].log()).unwrap();
    assert!(
        log.lines()
            .any(|it| it.contains("sluice::history") && it.contains("\"ready\""))
    );

    // Ready pods hold nothing, so the surge pod does not wait for them.
    fixture.run_kubectl("rollout restart deployment/web");
    fixture.run_kubectl("rollout status deployment/web --timeout=60s");
    fixture.run_kubectl("delete deployment web");
    fixture.finish().await;
}

#[tokio::test]
async fn replica_that_waits_for_its_siblings_gets_no_advice_to_scale_down() {
    let fixture = Fixture::new("startup-advice").await;
    fixture
        .create_ready_limit_with("warmup", json!({"startup": {"until": "Ready"}}))
        .await;
    fixture
        .create_deployment("web", 2, fixture.pod("web").slots("warmup").fits_no_node())
        .await;
    fixture.wait_for_held_and_waiting("warmup", 1, 1).await;
    let why = fixture.run_sluice("why deploy/web");
    assert!(
        why.contains("is full") && !why.contains("capacity for only"),
        "{why}"
    );
    fixture.run_kubectl("delete deployment web");
    fixture.finish().await;
}

/// A StatefulSet deletes the old pod first, so it is down while the replacement waits.
#[tokio::test]
async fn stateful_set_replacement_with_a_higher_priority_starts_first() {
    let fixture = Fixture::new("startup-stateful").await;
    fixture
        .create_ready_limit_with("warmup", json!({"startup": {"until": "Ready"}}))
        .await;
    let class = fixture.create_priority_class("database", 10).await;
    let template = fixture
        .pod("db")
        .slots("warmup")
        .label("app", "db")
        .restarts();
    let mut template = template.priority_class(&class).template();
    template["spec"]["restartPolicy"] = "Always".into();
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"},
        "spec": {"selector": {"matchLabels": {"app": "db"}}, "template": template}});
    fixture.apply_json(set).await;
    fixture.run_kubectl("rollout status statefulset/db --timeout=60s");
    for name in ["starting", "older"] {
        fixture
            .pod(name)
            .slots("warmup")
            .fits_no_node()
            .create()
            .await;
        fixture.wait_for_holders("warmup", ["starting"]).await;
    }
    fixture.run_kubectl("rollout restart statefulset/db");
    fixture.wait_for_held_and_waiting("warmup", 1, 2).await;
    assert!(fixture.get_pod("db-0").await.is_gated());
    fixture.delete_pod("starting").await;
    fixture.wait_for_holders("warmup", ["older"]).await;
    assert_eq!(fixture.get_pod("db-0").await.phase(), "Running");
    fixture.run_kubectl("delete statefulset db");
    fixture.finish().await;
}

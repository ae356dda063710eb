//! Tests the denial of, and the warning about, a Deployment whose rolling updates an exclusive lock deadlocks.

use serde_json::{Value, json};

use super::cluster::{PolicyCluster, assert_denied, workload};
use super::manifests::restored;
use crate::support::run_to_exit;

const ADVICE: &str = r#"Set "maxUnavailable: 100%""#;

fn deployment(replicas: u32, locks: &str, strategy: &Value) -> Value {
    let metadata = json!({"annotations": {"sluice.dev/locks": locks}});
    let mut deployment = workload("Deployment", "web", &metadata);
    deployment["spec"]["replicas"] = replicas.into();
    deployment["spec"]["strategy"] = strategy.clone();
    deployment
}

fn rolling(surge: impl Into<Value>, unavailable: impl Into<Value>) -> Value {
    json!({"rollingUpdate": {"maxSurge": surge.into(), "maxUnavailable": unavailable.into()}})
}

#[tokio::test]
async fn deployment_that_can_never_roll_out_is_denied_unless_restored() {
    let cluster = PolicyCluster::with_warnings("hint-rollout").await;
    let default = json!({});
    for (replicas, locks, strategy, warns) in [
        (1, "leader", default.clone(), true),
        (4, "leader", default.clone(), true),
        (
            1,
            "schema:shared, infra/leader:exclusive",
            default.clone(),
            true,
        ),
        (1, "leader", rolling(1, 0), true),
        (1, "leader", rolling("1%", "99%"), true),
        (2, "leader", rolling(0, 1), true),
        (2, "leader", rolling(0, "25%"), true),
        (3, "leader", rolling(1, "67%"), true),
        (1, "leader", json!({"type": "Recreate"}), false),
        (1, "leader", rolling(0, 1), false),
        (1, "leader", rolling(1, 1), false),
        (1, "leader", rolling(0, "25%"), false),
        (1, "leader", rolling("0%", "25%"), false),
        (2, "leader", rolling(1, 3), false),
        (3, "leader", rolling("25%", "100%"), false),
        (0, "leader", default.clone(), true),
        (0, "leader", rolling(1, 1), false),
        (2, "leader:shared, schema:shared", default, false),
    ] {
        let deployment = deployment(replicas, locks, &strategy);
        let warnings = cluster.apply_warnings(&restored(&deployment));
        let row = format!("{replicas} {locks} {strategy}: {warnings}");
        assert_eq!(warnings.contains(ADVICE), warns, "{row}");
        assert_eq!(warnings.lines().count(), usize::from(warns), "{row}");

        let created = cluster.create_dry_run(&deployment).await;
        if warns {
            assert_denied("template", created, ADVICE);
        } else {
            created.expect(&row);
        }
    }

    for (kind, key) in [
        ("Deployment", "sluice.dev/slots"),
        ("StatefulSet", "sluice.dev/locks"),
        ("DaemonSet", "sluice.dev/locks"),
    ] {
        let object = workload(kind, "web", &json!({"annotations": {key: "leader"}}));
        assert_eq!(cluster.apply_warnings(&object), "", "{kind}");
    }
}

#[tokio::test]
async fn update_repeats_the_warning_only_if_it_concerns_the_rollout() {
    let cluster = PolicyCluster::with_warnings("hint-rollout-update").await;
    cluster.store(&deployment(1, "leader", &json!({}))).await;
    let restart = json!({"metadata": {"annotations": {"example.com/restarted": "1"}}});
    let recreate = json!({"type": "Recreate", "rollingUpdate": null});
    for (edit, warns) in [
        (json!({"spec": {"template": restart}}), true),
        (json!({"spec": {"replicas": 2}}), true),
        (json!({"spec": {"strategy": rolling(2, 0)}}), true),
        (json!({"spec": {"strategy": recreate}}), false),
        (json!({"spec": {"replicas": 0}}), false),
        (json!({"spec": {"minReadySeconds": 5}}), false),
        (json!({"metadata": {"labels": {"team": "a"}}}), false),
    ] {
        let arguments = ["patch", "deploy/web", "--type=merge", "--dry-run=server"];
        let mut kubectl = cluster.plane.kubectl(&arguments).unwrap();
        kubectl.args(["-n", &cluster.namespace, "-p", &edit.to_string()]);
        let output = run_to_exit(&mut kubectl);
        assert_eq!(output.code, Some(0), "{edit}: {}", output.stderr);
        assert_eq!(output.stderr.contains(ADVICE), warns, "{edit}");
    }
}

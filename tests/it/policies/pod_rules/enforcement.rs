//! Tests that a pod that misses a rule with `podSelector: {}` is denied, and that changing the rules denies no other.

use serde_json::json;
use sluice_testenv::ControlPlane;

use super::kubectl;
use crate::chart::helm::wait_for;
use crate::policies::cluster::{GATE, assert_denied, create_dry, expect_denial, pod};

/// Deletes the object of this kind that applies the table's rules, and checks which pods are denied without it.
pub(super) async fn missed_rule_is_denied(plane: &ControlPlane, kind: &str) {
    kubectl(plane, &format!("delete {kind} sluice-gate"));
    let dev = plane.client_as("dev", &[]).unwrap();
    let plain = pod("plain", json!({}));
    wait_for("the tenant's pod to be denied", async || {
        expect_denial("request", create_dry(&dev, "tenant", &plain).await)
    })
    .await;

    let with_record = |record: &str, key: &str, request: &str| {
        let annotations = json!({"sluice.dev/rules": record, format!("sluice.dev/{key}"): request});
        let labels = json!({"sluice.dev/managed": "true"});
        let mut pod = pod("pod", json!({"annotations": annotations, "labels": labels}));
        pod["spec"]["schedulingGates"] = json!([{"name": GATE}]);
        pod
    };
    for missed in [
        plain.clone(),
        with_record("tenants=shared/batch", "slots", "db"),
        with_record("tenants=shared/batch, tenants=db", "slots", "db"),
        with_record("tenants-2=shared/batch", "slots", "shared/batch"),
    ] {
        let created = create_dry(&dev, "tenant", &missed).await;
        assert_denied("request", created, "the pod rule tenants (chart value");
    }

    let mover = pod("mover", json!({"labels": {"created-by": "volsync"}}));
    let mut controller = plain.clone();
    controller["spec"]["serviceAccountName"] = "sluice".into();
    for (namespace, pod) in [
        // Another version of the rule has added these entries.
        (
            "tenant",
            with_record("tenants=old", "slots", "db, tenant/old=2"),
        ),
        (
            "tenant",
            with_record("tenants=a:exclusive", "locks", "lock/a"),
        ),
        (
            "tenant",
            with_record("tenants=a:shared", "locks", "a:shared"),
        ),
        ("tenant", with_record("tenants=api", "rate-limits", "api")),
        ("plain", mover),
        ("plain", plain.clone()),
        ("kube-system", plain),
        ("sluice-system", controller),
    ] {
        let created = create_dry(&dev, namespace, &pod).await;
        created.unwrap_or_else(|error| panic!("{namespace} {pod}: {error}"));
    }
}

mod long {
    use sluice_testenv::Options;

    use super::*;
    use crate::chart::helm::{Helm, NAMESPACE};
    use crate::policies::pod_rules::expect_request;
    use crate::policies::replicas::Replicas;

    async fn add_edit_and_remove_a_rule(mechanism: &str) {
        let options = Options::default().without_scheduler();
        let plane = ControlPlane::start(options).await.unwrap();
        let helm = Helm::on(&plane).await;
        let policy = format!(r#"admission.policy="{mechanism}""#);
        helm.install(&[&policy]).await.unwrap();
        plane.namespace_named("tenant").await.unwrap();
        let mut bound = pod("bound", json!({}));
        bound["spec"]["nodeName"] = "node-1".into();

        let mut generations = Vec::new();
        for limit in [Some("first"), Some("second"), None] {
            let rules = limit.map(|limit| {
                json!({"name": "tenants", "podSelector": {}, "slots": [limit], "nodeNamePolicy": "Skip",
                    "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "tenant"}}})
            });
            let rules = format!("admission.podRules={}", json!(Vec::from_iter(rules)));
            // No pod runs here, so a rollout would never replace the old ones.
            let delete = format!("delete deployment sluice -n {NAMESPACE} --cascade=foreground");
            kubectl(&plane, &delete);
            helm.upgrade(&[&policy, &rules]).await.unwrap();
            let _replicas = match mechanism {
                "webhook" => Some(Replicas::start(&plane).await),
                _ => None,
            };

            expect_request(&plane, limit).await;
            create_dry(&plane.client(), "tenant", &bound).await.unwrap();
            let get =
                "get validatingadmissionpolicy sluice-request -o jsonpath={.metadata.generation}";
            generations.push(kubectl(&plane, get));
        }
        // The edit leaves the check unchanged, so it accepts the pods of both versions at any time.
        assert_eq!(generations, ["2", "2", "3"]);
    }

    #[tokio::test]
    async fn rule_changes_by_policy() {
        add_edit_and_remove_a_rule("enabled").await;
    }

    #[tokio::test]
    async fn rule_changes_by_webhook() {
        add_edit_and_remove_a_rule("webhook").await;
    }
}

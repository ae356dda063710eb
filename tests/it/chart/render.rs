//! Tests the rendered chart without a cluster: it passes lint, its CRDs match `crds/`, and its
//! values take effect.

use std::collections::BTreeSet;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::helm::{Helm, REGISTRY, chart, documents, rendered, rendered_with_hook};
use crate::metrics::assert_promtool_passes_with;
use crate::support::{read_repository_file, repository, words};

/// A server version that supports mutating policies.
pub(crate) const NEWEST: &str = "1.38.0";
/// The oldest supported server version.
pub(super) const OLDEST: &str = "1.33.0";
/// All values that a platform team typically sets.
pub(super) const PLATFORM: [&str; 9] = [
    r#"commonLabels={"team": "platform"}"#,
    r#"extraArgs=["--max-priority=7"]"#,
    r#"extraEnv=[{"name": "HTTPS_PROXY", "value": "http://proxy:3128"}]"#,
    r#"logLevel="debug""#,
    r#"podSecurityContext={"fsGroup": 5}"#,
    r#"imagePullSecrets=[{"name": "own"}]"#,
    r#"global={"imageRegistry": "mirror.invalid/all/", "imagePullSecrets": ["shared", {"name": "own"}]}"#,
    "networkPolicy.enabled=true",
    "rbac.openshift=true",
];

#[tokio::test]
async fn lints_strictly() {
    let helm = Helm::offline().await;
    let lint = ["lint", "--strict", "--kube-version", OLDEST, &chart()];
    helm.run(&[&lint[..], &["--set-json", REGISTRY]].concat())
        .await
        .unwrap();
}

#[tokio::test]
async fn rejects_old_servers_and_unknown_values() {
    let helm = Helm::offline().await;
    let old = helm.template("1.32.9", &[]).await.unwrap_err();
    assert!(old.contains("1.33.0"), "{old}");
    for value in [
        "contoller={}",
        r#"admission.policy="maybe""#,
        r#"controller.namespaces=["Team_A"]"#,
        r#"image.digest="latest""#,
        "controller.maxPriority=2147483648",
        "controller.endedClaimsSeconds=0",
        "controller.releasedClaimsSeconds=-1",
    ] {
        let error = helm.template(NEWEST, &[value]).await.expect_err(value);
        assert!(
            error.contains("values don't meet the specifications of the schema"),
            "{value}: {error}"
        );
    }
    let no_account_name = helm
        .template(NEWEST, &["serviceAccount.create=false"])
        .await
        .unwrap_err();
    assert!(
        no_account_name.contains("serviceAccount.name is needed"),
        "{no_account_name}"
    );
    // Without a registry, the image name would resolve to whatever a public registry has under that name.
    let no_registry = helm
        .template(NEWEST, &[r#"image.registry="""#])
        .await
        .unwrap_err();
    assert!(
        no_registry.contains("image.registry is not set") && no_registry.contains("--set"),
        "{no_registry}"
    );
}

#[tokio::test]
async fn chart_crds_match_the_repository() {
    let (ours, copies) = (
        repository().join("crds"),
        repository().join("charts/sluice/files/crds"),
    );
    let names = |directory| -> BTreeSet<_> {
        std::fs::read_dir(directory)
            .unwrap()
            .map(|entry| entry.unwrap().file_name())
            .collect()
    };
    assert_eq!(
        names(&ours),
        names(&copies),
        "copy crds/*.yaml to charts/sluice/files/crds/"
    );
    let objects = rendered(NEWEST, &[]).await;
    for name in names(&ours) {
        let (ours, copy) = (ours.join(&name), copies.join(&name));
        let text = std::fs::read_to_string(&ours).unwrap();
        assert_eq!(
            text,
            std::fs::read_to_string(&copy).unwrap(),
            "copy {} to {}",
            ours.display(),
            copy.display()
        );
        let crd: Value = serde_yaml::from_str(&text).unwrap();
        let rendered_crd = objects.iter().find(|o| {
            is(
                o,
                "CustomResourceDefinition",
                crd["metadata"]["name"].as_str().unwrap(),
            )
        });
        let rendered_crd =
            rendered_crd.unwrap_or_else(|| panic!("{} is not rendered", crd["metadata"]["name"]));
        // Typed, because 1000000 and 1000000.0 are the same maximum.
        let spec = |crd: &Value| CustomResourceDefinition::deserialize(crd).unwrap().spec;
        assert!(
            spec(rendered_crd) == spec(&crd),
            "{} is rendered with another spec",
            crd["metadata"]["name"]
        );
        let annotations = &rendered_crd["metadata"]["annotations"];
        assert_eq!(annotations["helm.sh/resource-policy"], "keep");
        assert_eq!(
            annotations["argocd.argoproj.io/sync-options"],
            "Prune=false"
        );
    }
    let not_retained = rendered(NEWEST, &["crds.keep=false"]).await;
    assert!(
        !serde_json::to_string(&not_retained)
            .unwrap()
            .contains("helm.sh/resource-policy")
    );
    let without = rendered(NEWEST, &["crds.install=false"]).await;
    assert!(!kinds(&without).contains("CustomResourceDefinition"));
}

/// kubectl ignores Helm's annotations, so it would run a hook during the install.
#[tokio::test]
async fn output_of_helm_template_has_no_hook() {
    for version in [OLDEST, NEWEST] {
        for values in [&[][..], &[r#"controller.namespaces=["a"]"#]] {
            for object in rendered(version, values).await {
                let metadata = &object["metadata"];
                assert_ne!(object["kind"], "Job", "{metadata}");
                assert!(
                    metadata["annotations"]["helm.sh/hook"].is_null(),
                    "{metadata}"
                );
            }
        }
    }
}

#[tokio::test]
async fn disabled_features_are_not_rendered() {
    let off = [
        "admission.guards=false",
        "cleanup.ungateOnUninstall=false",
        "metrics.service=false",
        "flowSchema.enabled=false",
    ];
    let bare = rendered_with_hook(NEWEST, &off).await;
    for kind in [
        "ValidatingAdmissionPolicy",
        "ValidatingAdmissionPolicyBinding",
        "Job",
        "Service",
        "FlowSchema",
    ] {
        assert!(!kinds(&bare).contains(kind), "{kind}");
    }
}

#[tokio::test]
async fn controller_gets_flags_and_a_restricted_pod() {
    let all = [
        r#"controller.namespaces=["a","b"]"#,
        "controller.maxPriority=0",
        "controller.endedClaimsSeconds=7",
        "controller.maxRequestsPerNamespace=9",
        "controller.releasedClaimsSeconds=1000000",
        "controller.reuseClaims=false",
        r#"image.tag="v9""#,
    ];
    let objects = rendered_with_hook(NEWEST, &all).await;
    let deployment = find(&objects, "Deployment", "sluice");
    assert_eq!(deployment["spec"]["replicas"], 2);
    assert_eq!(deployment["spec"]["strategy"]["type"], "RollingUpdate");
    let template = &deployment["spec"]["template"];
    let spread = &template["spec"]["topologySpreadConstraints"];
    assert_eq!(spread[0]["topologyKey"], "kubernetes.io/hostname");
    assert_eq!(spread[0]["matchLabelKeys"], json!(["pod-template-hash"]));
    let selected = &spread[0]["labelSelector"]["matchLabels"];
    assert_eq!(*selected, deployment["spec"]["selector"]["matchLabels"]);
    let budget = find(&objects, "PodDisruptionBudget", "sluice");
    assert_eq!(budget["spec"]["selector"]["matchLabels"], *selected);
    let container = &deployment["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["image"], "registry.invalid/sluice:v9");
    let expected = "controller --log-format json --metrics-addr [::]:9090 --health-addr [::]:8080 \
                    --lease-namespace sluice-system --lease-name sluice --namespaces a,b --max-priority=0 \
                    --ended-claims-seconds=7 --max-requests-per-namespace=9 --released-claims-seconds=1000000 \
                    --reuse-claims=false";
    assert_eq!(container["args"], json!(words(expected)));
    let alone = rendered_with_hook(NEWEST, &["controller.replicas=1"]).await;
    assert!(!kinds(&alone).contains("PodDisruptionBudget"));
    let by_default = rendered_with_hook(NEWEST, &[]).await;
    let container =
        &find(&by_default, "Deployment", "sluice")["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(
        container["args"].as_array().unwrap().len(),
        15,
        "{}",
        container["args"]
    );
    for (kind, name) in [("Deployment", "sluice"), ("Job", "sluice-cleanup")] {
        let spec = &find(&by_default, kind, name)["spec"]["template"]["spec"];
        assert_eq!(spec["securityContext"]["runAsNonRoot"], true, "{kind}");
        assert_eq!(
            spec["securityContext"]["seccompProfile"]["type"], "RuntimeDefault",
            "{kind}"
        );
        let container = &spec["containers"][0]["securityContext"];
        assert_eq!(container["allowPrivilegeEscalation"], false, "{kind}");
        assert_eq!(container["readOnlyRootFilesystem"], true, "{kind}");
        assert_eq!(
            container["capabilities"],
            json!({"drop": ["ALL"]}),
            "{kind}"
        );
        assert!(
            spec["containers"][0]["resources"]["requests"].is_object(),
            "{kind}"
        );
    }
}

/// Each platform value reaches the controller's pod, and the uninstall hook's pod where it applies to both.
#[tokio::test]
async fn platform_values_reach_the_pods() {
    let objects = rendered_with_hook(NEWEST, &PLATFORM).await;
    for object in &objects {
        let labels = &object["metadata"]["labels"];
        assert_eq!(labels["team"], "platform", "{}", object["metadata"]["name"]);
    }
    let deployment = find(&objects, "Deployment", "sluice");
    let selector = &deployment["spec"]["selector"]["matchLabels"];
    assert_eq!(selector["team"], Value::Null, "a selector cannot change");
    let hook = find(&objects, "Job", "sluice-cleanup");
    for object in [deployment, hook] {
        let template = &object["spec"]["template"];
        assert_eq!(template["metadata"]["labels"]["team"], "platform");
        let spec = &template["spec"];
        let security = json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}, "fsGroup": 5});
        assert_eq!(spec["securityContext"], security);
        let secrets = json!([{"name": "own"}, {"name": "shared"}]);
        assert_eq!(spec["imagePullSecrets"], secrets);
        let image = spec["containers"][0]["image"].as_str().unwrap();
        assert!(image.starts_with("mirror.invalid/all/sluice:"), "{image}");
    }
    let container = &deployment["spec"]["template"]["spec"]["containers"][0];
    let arguments = container["args"].as_array().unwrap();
    assert_eq!(arguments.last().unwrap(), "--max-priority=7");
    let variables = container["env"].as_array().unwrap();
    for variable in [
        json!({"name": "SLUICE_LOG", "value": "debug"}),
        json!({"name": "HTTPS_PROXY", "value": "http://proxy:3128"}),
    ] {
        assert!(variables.contains(&variable), "{variable}");
    }
    let network = &find(&objects, "NetworkPolicy", "sluice")["spec"];
    for protocol in ["UDP", "TCP"] {
        let allowed = network["egress"][0]["ports"].as_array().unwrap();
        assert!(allowed.contains(&json!({"port": 53, "protocol": protocol})));
    }
    let selected = network["podSelector"]["matchLabels"].as_object().unwrap();
    for object in [deployment, hook] {
        let labels = &object["spec"]["template"]["metadata"]["labels"];
        assert!(selected.iter().all(|(key, value)| labels[key] == *value));
    }
    for name in ["sluice", "sluice-cleanup"] {
        let role = &find(&objects, "ClusterRole", name)["rules"];
        let used = json!({"apiGroups": ["security.openshift.io"], "resources": ["securitycontextconstraints"],
            "verbs": ["use"]});
        assert!(role.as_array().unwrap().contains(&used), "{name}");
    }
}

/// With the Prometheus operator, the ServiceMonitor selects the Service, and the alerts query metrics that exist.
#[tokio::test]
async fn prometheus_finds_the_metrics_and_gets_alerts() {
    let values = [
        "metrics.serviceMonitor=true",
        "metrics.alerts=true",
        r#"metrics.runbookUrl="https://wiki.example/sluice""#,
        "metrics.dashboard=true",
        r#"metrics.metricRelabelings=[{"action": "drop", "sourceLabels": ["name"], "regex": "a.*"}]"#,
        r#"metrics.operatorLabels={"release": "prometheus"}"#,
    ];
    let objects = rendered(NEWEST, &values).await;
    let monitor = find(&objects, "ServiceMonitor", "sluice");
    let service = find(&objects, "Service", "sluice-metrics");
    let selected = monitor["spec"]["selector"]["matchLabels"].as_object();
    let labels = &service["metadata"]["labels"];
    assert!(
        selected
            .unwrap()
            .iter()
            .all(|(key, value)| labels[key] == *value)
    );
    let port = &monitor["spec"]["endpoints"][0]["port"];
    assert_eq!(*port, service["spec"]["ports"][0]["name"]);
    assert_eq!(
        monitor["spec"]["endpoints"][0]["metricRelabelings"],
        json!([{"action": "drop", "sourceLabels": ["name"], "regex": "a.*"}])
    );

    let dashboard = find(&objects, "ConfigMap", "sluice-dashboard");
    assert_eq!(dashboard["metadata"]["labels"]["grafana_dashboard"], "1");
    let parsed: Value =
        serde_json::from_str(dashboard["data"]["sluice.json"].as_str().unwrap()).unwrap();
    assert!(!parsed["panels"].as_array().unwrap().is_empty());

    let rule = find(&objects, "PrometheusRule", "sluice");
    for object in [monitor, rule] {
        assert_eq!(object["metadata"]["labels"]["release"], "prometheus");
    }
    let documented = read_repository_file("docs/metrics.md");
    let rules = rule["spec"]["groups"][0]["rules"].as_array().unwrap();
    for rule in rules {
        let runbook_url = rule["annotations"]["runbook_url"].as_str().unwrap();
        assert!(runbook_url.starts_with("https://wiki.example/sluice#sluice"));
        let query = rule["expr"].as_str().unwrap();
        let words = query.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
        let metrics: Vec<&str> = words.filter(|it| it.starts_with("sluice_")).collect();
        assert!(!metrics.is_empty(), "{query}");
        for metric in metrics {
            assert!(documented.contains(&format!("`{metric}`")), "{metric}");
        }
        let restricted = query.matches(r#"{service="sluice-metrics""#).count();
        assert_eq!(restricted, query.matches("sluice_").count(), "{query}");
    }
}

/// Another scrape job may not add the label `service`, so the rules must not require it.
#[tokio::test]
async fn alerts_without_a_service_monitor_are_unrestricted() {
    let objects = rendered(NEWEST, &["metrics.alerts=true"]).await;
    let file = read_repository_file("charts/sluice/files/alerts.yaml");
    let rules: Value = serde_yaml::from_str(&file).unwrap();
    assert_eq!(find(&objects, "PrometheusRule", "sluice")["spec"], rules);
}

/// An alert about a limit or a request must retain that object's namespace.
#[tokio::test]
async fn alerts_about_the_controller_have_the_namespace_of_the_release() {
    let values = "image.registry=registry.invalid,metrics.alerts=true";
    let arguments = [
        "template",
        "sluice",
        &chart(),
        "--kube-version",
        NEWEST,
        "--namespace",
        "2024",
        "--set",
        values,
    ];
    let objects = documents(&Helm::offline().await.run(&arguments).await.unwrap());

    let file = read_repository_file("charts/sluice/files/alerts.yaml");
    assert_eq!(file.matches("namespace: sluice-system").count(), 7);
    let rules: Value = serde_yaml::from_str(&file.replace("sluice-system", "'2024'")).unwrap();
    assert_eq!(find(&objects, "PrometheusRule", "sluice")["spec"], rules);
}

#[tokio::test]
async fn each_release_alerts_for_itself() {
    let mut rules = Vec::new();
    for name in ["down", "up"] {
        let fullname = format!("fullnameOverride={name:?}");
        let values = [
            "metrics.serviceMonitor=true",
            "metrics.alerts=true",
            &fullname,
        ];
        let objects = rendered(NEWEST, &values).await;
        find(&objects, "Service", &format!("{name}-metrics"));
        rules.push(find(&objects, "PrometheusRule", name)["spec"].clone());
    }

    let tests = json!({"tests": [{
        "interval": "1m",
        "input_series": [
            {"series": r#"sluice_leader{service="down-metrics"}"#, "values": "1x4 stale"},
            {"series": r#"sluice_leader{service="up-metrics"}"#, "values": "1x20"},
            {"series": r#"sluice_unguarded{service="up-metrics"}"#, "values": "1x20"},
        ],
        "promql_expr_test": [{
            "expr": r#"count by (alertname, service) (ALERTS{alertstate="firing"})"#,
            "eval_time": "15m",
            "exp_samples": [
                {"labels": r#"{alertname="SluiceNoLeader",service="down-metrics"}"#, "value": 1},
                {"labels": r#"{alertname="SluiceUnguarded",service="up-metrics"}"#, "value": 1},
            ],
        }],
    }]});
    assert_promtool_passes_with(tests, &rules);
}

/// OpenShift assigns each namespace a range of user IDs, and rejects pods that request an ID outside it.
#[tokio::test]
async fn no_pod_sets_a_user_id() {
    let objects = rendered_with_hook(NEWEST, &[]).await;
    let text = serde_json::to_string(&objects).unwrap();
    assert!(!text.contains("runAsUser") && !text.contains("runAsGroup"));
}

/// Returns the kinds of these objects.
fn kinds(objects: &[Value]) -> BTreeSet<&str> {
    objects
        .iter()
        .map(|object| object["kind"].as_str().unwrap())
        .collect()
}

/// Returns the object with this kind and name.
pub(super) fn find<'a>(objects: &'a [Value], kind: &str, name: &str) -> &'a Value {
    objects
        .iter()
        .find(|object| is(object, kind, name))
        .unwrap_or_else(|| panic!("no {kind} {name}"))
}

fn is(object: &Value, kind: &str, name: &str) -> bool {
    object["kind"] == kind && object["metadata"]["name"] == name
}

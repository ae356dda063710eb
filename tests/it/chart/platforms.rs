//! Tests platform integration: use as a subchart, platform labels and pod settings, EKS and GKE.

use serde_json::{Value, json};

use super::helm::{Helm, LOOKUPS, REGISTRY, chart, documents, rendered_with_hook};
use super::render::{NEWEST, OLDEST, find};

/// The pod templates of the controller and of the uninstall hook, which must be all that the chart has.
fn pods(objects: &[Value]) -> [&Value; 2] {
    let templates = objects.iter().map(|it| &it["spec"]["template"]);
    let templates: Vec<&Value> = templates.filter(|it| it.is_object()).collect();
    templates.try_into().unwrap()
}

#[tokio::test]
async fn works_as_an_aliased_subchart_with_a_condition_and_globals() {
    let helm = Helm::connected().await;
    let parent = tempfile::tempdir().unwrap();
    let write = |name: &str, content: Value| {
        std::fs::write(parent.path().join(name), content.to_string()).unwrap();
    };
    std::fs::create_dir(parent.path().join("charts")).unwrap();
    std::os::unix::fs::symlink(chart(), parent.path().join("charts/sluice")).unwrap();
    write(
        "Chart.yaml",
        json!({"apiVersion": "v2", "name": "platform", "version": "1.0.0", "dependencies": [
            {"name": "sluice", "version": "*", "alias": "job_Limits", "condition": "job_Limits.enabled"}]}),
    );
    write(
        "values.yaml",
        json!({"global": {"imageRegistry": "mirror.invalid", "imagePullSecrets": null, "domain": "example.com"},
            "job_Limits": {"enabled": true, "commonLabels": null, "image": {"tag": 20_260_301}}}),
    );
    let parent = parent.path().to_str().unwrap();
    let template = [
        "template",
        "platform",
        parent,
        "--kube-version",
        OLDEST,
        LOOKUPS,
    ];
    let objects = documents(&helm.run(&template).await.unwrap());
    find(&objects, "Service", "platform-job-limits-webhook");
    for pod in pods(&objects) {
        let image = &pod["spec"]["containers"][0]["image"];
        assert_eq!(image, "mirror.invalid/sluice:20260301");
    }
    let disabled = [&template[..], &["--set", "job_Limits.enabled=false"]].concat();
    assert!(documents(&helm.run(&disabled).await.unwrap()).is_empty());
}

/// A release name or namespace such as `789` must not become a YAML number.
#[tokio::test]
async fn numeric_names_stay_strings() {
    let (helm, chart) = (Helm::connected().await, chart());
    let mut arguments = vec!["template", "789", &chart, "--namespace=456", LOOKUPS];
    arguments.extend(["--kube-version", OLDEST, "--set-json", REGISTRY]);
    arguments.push("--set-string=nameOverride=789,serviceAccount.name=789");
    arguments.push("--set=networkPolicy.enabled=true,metrics.serviceMonitor=true");
    let objects = documents(&helm.run(&arguments).await.unwrap());
    let deployment = find(&objects, "Deployment", "789");
    assert_eq!(deployment["metadata"]["namespace"], "456");
    for object in &objects {
        let mut pending = vec![object];
        while let Some(value) = pending.pop() {
            assert!(*value != 789 && *value != 456, "{object}");
            pending.extend(value.as_array().into_iter().flatten());
            pending.extend(value.as_object().into_iter().flat_map(|it| it.values()));
        }
    }
}

#[tokio::test]
async fn colliding_labels_annotations_and_variables_appear_once() {
    let digest = format!("sha256:{}", "ab".repeat(32));
    let values = [
        r#"commonLabels={"app.kubernetes.io/part-of": "platform", "app.kubernetes.io/component": "controller", "team": 7}"#,
        r#"controller.podLabels={"app.kubernetes.io/name": "sluice", "team": true}"#,
        r#"controller.podAnnotations={"kubectl.kubernetes.io/default-container": "proxy", "openshift.io/required-scc": "own"}"#,
        r#"extraEnv=[{"name": "SLUICE_LOG", "value": 4}]"#,
        "rbac.openshift=true",
        &format!(r#"image.tag="v9@{digest}""#),
    ];
    let objects = rendered_with_hook(NEWEST, &values).await;
    for object in &objects {
        let labels = &object["metadata"]["labels"];
        assert_eq!(labels["app.kubernetes.io/part-of"], "sluice");
        assert_eq!(labels["team"], "7");
    }
    let expected = [("controller", "proxy"), ("cleanup", "ungate-all")];
    for (pod, (component, container)) in pods(&objects).into_iter().zip(expected) {
        let labels = json!({"app.kubernetes.io/name": "sluice", "app.kubernetes.io/instance": "sluice",
            "app.kubernetes.io/component": component, "app.kubernetes.io/part-of": "platform", "team": "true"});
        let annotations = json!({"kubectl.kubernetes.io/default-container": container, "openshift.io/required-scc": "own"});
        let metadata = json!({"labels": labels, "annotations": annotations});
        assert_eq!(pod["metadata"], metadata);
        let container = &pod["spec"]["containers"][0];
        let image = format!("registry.invalid/sluice:v9@{digest}");
        assert_eq!(container["image"], image);
        let mut log = container["env"].as_array().unwrap().clone();
        log.retain(|it| it["name"] == "SLUICE_LOG");
        assert_eq!(log, [json!({"name": "SLUICE_LOG", "value": "4"})]);
    }
}

#[tokio::test]
async fn values_that_cannot_work_are_rejected() {
    let helm = Helm::offline().await;
    let host = "controller.hostNetwork=true";
    for (values, expected) in [
        (&["enabled=false"][..], "condition: sluice.enabled"),
        (
            &[r#"commonLabels={"app.kubernetes.io/name": "other"}"#],
            "commonLabels: cannot change app.kubernetes.io/name",
        ),
        (
            &[r#"commonLabels={"rbac.authorization.k8s.io/aggregate-to-view": true}"#],
            "use rbac.aggregate",
        ),
        (
            &[r#"controller.podAnnotations={"sluice.dev/slots": "gpu"}"#],
            "controller.podAnnotations: cannot set sluice.dev/slots",
        ),
        (&["image.tag=1.10"], "at '/image/tag'"),
        (&[host], "port 10250 is already used by the kubelet"),
        (&["webhook.port=9090"], "already used by metrics.port"),
        (
            &[host, "networkPolicy.enabled=true"],
            "networkPolicy.enabled cannot be combined",
        ),
    ] {
        let error = helm.template(OLDEST, values).await.unwrap_err();
        assert!(error.contains(expected), "{values:?}: {error}");
    }
}

#[tokio::test]
async fn every_pod_gets_the_pod_level_values() {
    let nodes = json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
        {"matchExpressions": [{"key": "pool", "operator": "Exists"}]}]}});
    let apart =
        json!({"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "zone"}]});
    let apparmor = "container.apparmor.security.beta.kubernetes.io";
    let controller = json!({
        "podAnnotations": {"linkerd.io/inject": "disabled", (format!("{apparmor}/controller")): "runtime/default"},
        "podLabels": {"sidecar.istio.io/inject": false},
        "priorityClassName": "critical",
        "nodeSelector": {"generation": 5},
        "tolerations": [{"key": "generation", "value": 5}],
        "affinity": {"nodeAffinity": nodes, "podAntiAffinity": apart},
        "resources": {"limits": {"cpu": 0.5}},
    });
    let objects = rendered_with_hook(NEWEST, &[&format!("controller={controller}")]).await;
    for pod in pods(&objects) {
        let (metadata, spec) = (&pod["metadata"], &pod["spec"]);
        let container = &spec["containers"][0];
        let profile = format!("{apparmor}/{}", container["name"].as_str().unwrap());
        assert_eq!(metadata["annotations"][profile], "runtime/default");
        assert_eq!(metadata["annotations"]["linkerd.io/inject"], "disabled");
        assert_eq!(metadata["labels"]["sidecar.istio.io/inject"], "false");
        assert_eq!(spec["priorityClassName"], "critical");
        assert_eq!(
            spec["nodeSelector"],
            json!({"generation": "5", "kubernetes.io/os": "linux"})
        );
        assert_eq!(spec["tolerations"][0]["value"], "5");
        assert_eq!(spec["affinity"]["nodeAffinity"], nodes);
        assert_eq!(container["resources"]["limits"]["cpu"], "0.5");
    }
    let anti_affinity = pods(&objects).map(|it| it["spec"]["affinity"].get("podAntiAffinity"));
    assert_eq!(anti_affinity, [Some(&apart), None]);
    let hook = find(&objects, "Job", "sluice-cleanup");
    assert_eq!(hook["spec"]["ttlSecondsAfterFinished"], 300);
}

#[tokio::test]
async fn host_network_uses_the_configured_ports() {
    let values = [
        r#"controller={"hostNetwork": true, "healthPort": 9441}"#,
        "metrics.port=9442",
        "webhook.port=9443",
    ];
    let objects = rendered_with_hook(OLDEST, &values).await;
    for pod in pods(&objects) {
        assert_eq!(pod["spec"]["hostNetwork"], true);
        assert_eq!(pod["spec"]["dnsPolicy"], "ClusterFirstWithHostNet");
    }
    let deployment = &find(&objects, "Deployment", "sluice")["spec"];
    let in_place = json!({"maxSurge": 0, "maxUnavailable": 1});
    assert_eq!(deployment["strategy"]["rollingUpdate"], in_place);
    let container = &deployment["template"]["spec"]["containers"][0];
    let (arguments, ports) = (container["args"].to_string(), &container["ports"]);
    for (name, port) in [("health", 9441), ("metrics", 9442), ("webhook", 9443)] {
        assert!(arguments.contains(&format!(r#""--{name}-addr","[::]:{port}""#)));
        let declared = json!({"name": name, "containerPort": port});
        assert!(ports.as_array().unwrap().contains(&declared), "{name}");
    }
}

/// The version's suffix `-gke` has the same effect, but `helm template` drops it from `--kube-version`.
#[tokio::test]
async fn gke_gets_no_binding_to_all_authenticated_users_by_default() {
    let (helm, chart) = (Helm::offline().await, chart());
    let gke = "--api-versions=networking.gke.io/v1";
    let own = r#"--set-json=rbac.leaseReaders=[{"kind": "Group", "name": "developers"}]"#;
    for (flags, expected) in [
        (&[][..], Some("system:authenticated")),
        (&[gke], None),
        (&[gke, own], Some("developers")),
        (&["--set=rbac.leaseReaders=null"], None),
    ] {
        let mut arguments = vec!["template", "sluice", &chart, "--kube-version", NEWEST];
        arguments.extend(["--set-json", REGISTRY]);
        arguments.extend(flags);
        let objects = documents(&helm.run(&arguments).await.unwrap());
        let binding = objects.iter().find(|it| {
            it["kind"] == "RoleBinding" && it["metadata"]["name"] == "sluice-lease-reader"
        });
        let subject = binding.map(|it| it["subjects"][0]["name"].as_str().unwrap());
        assert_eq!(subject, expected, "{flags:?}");
    }
}

#[tokio::test]
async fn gke_gets_flow_schemas_only_on_request() {
    let (helm, chart) = (Helm::offline().await, chart());
    let gke = "--api-versions=networking.gke.io/v1";
    for (flags, expected) in [
        (&[][..], 2),
        (&[gke], 0),
        (&[gke, "--set=flowSchema.enabled=true"], 2),
    ] {
        let mut arguments = vec!["template", "sluice", &chart, "--kube-version", NEWEST];
        arguments.extend(["--set-json", REGISTRY]);
        arguments.extend(flags);
        let objects = documents(&helm.run(&arguments).await.unwrap());
        let schemas = objects.iter().filter(|it| it["kind"] == "FlowSchema");
        assert_eq!(schemas.count(), expected, "{flags:?}");
    }
}

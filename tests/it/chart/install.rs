//! Tests that `install.yaml` and its variant for older servers match the chart and install with
//! `kubectl apply` alone.

use std::process::Command;

use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::core::v1::Pod;
use kube::api::Api;
use serde_json::{Value, json};
use sluice_testenv::{ControlPlane, Options};

use super::helm::{Helm, NAMESPACE, rendered, wait_for};
use super::helm_cluster::wait_until_gating;
use super::render::{NEWEST, find};
use crate::support::{Output, Shell, repository, run_to_exit};

/// For Kubernetes 1.36 and later.
const NEWER: &str = "install.yaml";
/// For Kubernetes 1.33 to 1.35.
const OLDER: &str = "install-before-1.36.yaml";
const SHOP_RULE: &str = r#"admission.podRules=[{"name": "shop", "namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "shop"}}, "slots": ["gpu"]}]"#;
/// The warning of `sluice check` between the two steps that replace the webhook.
const BOTH: &str = "both the mutating policies and the webhook";
/// Prints a pod that [`SHOP_RULE`] selects.
const CREATE_SHOP_POD: &str = "kubectl run p --image=none -l app=shop --dry-run=server -o yaml";

/// `SLUICE_BLESS=1` regenerates the files.
#[tokio::test]
async fn install_manifests_match_the_chart() {
    let helm = Helm::offline().await;
    for (file, arguments) in [(NEWER, &[][..]), (OLDER, &["--before-1.36"])] {
        let mut script = Command::new(repository().join("release/install-yaml"));
        script.args(arguments).env("HELM", helm.program());
        let manifest = run_to_exit(&mut script).expect_success(file);
        let path = repository().join(file);
        if std::env::var_os("SLUICE_BLESS").is_some() {
            std::fs::write(&path, &manifest).unwrap();
        }
        assert!(
            std::fs::read(&path).unwrap() == manifest.as_bytes(),
            "{file} is out of date: run `SLUICE_BLESS=1 tests/run --test it chart::install`"
        );
    }
}

/// docs/upgrading.md applies these objects first.
#[tokio::test]
async fn component_label_selects_exactly_the_mutating_policies() {
    for object in rendered(NEWEST, &[]).await {
        let kind = object["kind"].as_str().unwrap();
        let component = &object["metadata"]["labels"]["app.kubernetes.io/component"];
        let is_mutating = kind.starts_with("MutatingAdmissionPolicy");
        assert_eq!(
            component == "mutation",
            is_mutating,
            "{}",
            object["metadata"]
        );
    }
}

/// Applies a manifest file. Returns kubectl's stderr if any object failed to apply.
fn apply(plane: &ControlPlane, file: &str) -> Result<(), String> {
    let path = repository().join(file).display().to_string();
    let mut apply = plane.kubectl(&["apply", "-f", &path]).unwrap();
    let Output { code, stderr, .. } = run_to_exit(&mut apply);
    (code == Some(0)).then_some(()).ok_or(stderr)
}

/// `kubectl apply` deletes no objects, and neither does Argo CD by default.
#[tokio::test]
async fn policies_replace_the_webhook_without_pruning() {
    let bare = Options::default()
        .without_scheduler()
        .without_controller_manager();
    let plane = ControlPlane::start(bare).await.unwrap();
    plane.namespace_named(NAMESPACE).await.unwrap();
    let team = plane.namespace("team").await.unwrap();
    let (shell, pods) = (
        Shell::open(&plane, &team).await,
        Api::<Pod>::namespaced(plane.client(), &team),
    );
    let webhook = rendered(NEWEST, &[SHOP_RULE, r#"admission.policy="webhook""#]).await;
    let policies = rendered(NEWEST, &[SHOP_RULE]).await;
    let file = plane.directory().join("manifest.json");
    let apply = async |flag: &str, objects: &[Value]| {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        std::fs::write(&file, list.to_string()).unwrap();
        shell
            .run(&format!("kubectl apply {flag} -f {}", file.display()))
            .await;
    };
    let prints = async |command: &str, expected: &str| {
        wait_for(expected, async || {
            let output = shell.run(&format!("{command} 2>&1; true")).await;
            output.contains(expected).then_some(()).ok_or(output)
        })
        .await;
    };
    let configuration = [find(&webhook, "MutatingWebhookConfiguration", "sluice-gate").clone()];
    for flag in ["--server-side --force-conflicts", "--server-side=false"] {
        apply(flag, &webhook).await;
        // The controller becomes a field manager when it injects its certificate.
        let patch =
            json!([{"op": "add", "path": "/webhooks/0/clientConfig/caBundle", "value": "eA=="}]);
        shell
            .run(&format!(
                "kubectl patch mutatingwebhookconfiguration sluice-gate --type=json -p '{patch}'"
            ))
            .await;
        prints(CREATE_SHOP_POD, "failed calling webhook").await;
        let staged = format!("{flag} -l app.kubernetes.io/component=mutation");
        apply(&staged, &policies).await;
        prints("sluice check", BOTH).await;
        apply(flag, &policies).await;
        prints(CREATE_SHOP_POD, "schedulingGates").await;
        assert!(!shell.run("sluice check || true").await.contains(BOTH));
        wait_until_gating(&pods).await;
    }
    apply("", &configuration).await;
    let fix = "kubectl delete mutatingwebhookconfiguration sluice-gate";
    prints("sluice check", fix).await;
    shell.run(fix).await;
    prints(CREATE_SHOP_POD, "schedulingGates").await;

    // Self-heal restores a binding while `switch-off` is running.
    let mut binding = [find(
        &policies,
        "ValidatingAdmissionPolicyBinding",
        "sluice-request",
    )
    .clone()];
    binding[0]["metadata"]["annotations"] = json!({"argocd.argoproj.io/tracking-id": "sluice"});
    apply("", &binding).await;
    let heal = async {
        shell
            .run("kubectl wait --for=delete validatingadmissionpolicybinding/sluice-request")
            .await;
        apply("", &binding).await;
    };
    let (output, ()) = tokio::join!(shell.run("! sluice switch-off 2>&1"), heal);
    assert!(
        output.contains("Argo CD manages") && output.contains("was recreated"),
        "{output}"
    );
}

/// API servers load policies once per second. Without the webhook, a pod could miss its rule in that time.
#[tokio::test]
async fn helm_removes_the_webhook_one_upgrade_after_it_adds_the_policies() {
    let bare = Options::default()
        .without_scheduler()
        .without_controller_manager();
    let plane = ControlPlane::start(bare).await.unwrap();
    let team = plane.namespace("team").await.unwrap();
    let (helm, shell) = (Helm::on(&plane).await, Shell::open(&plane, &team).await);
    let parts = async || {
        let kinds = "deployment,service,networkpolicy,mutatingwebhookconfiguration,mutatingadmissionpolicybinding";
        let command = format!("kubectl get {kinds} -n {NAMESPACE} -o yaml");
        let objects = shell.run(&command).await;
        [
            "name: gate.sluice.dev",
            "--webhook-addr",
            "targetPort: webhook",
            "- port: webhook",
            "policyName: sluice-gate",
        ]
        .map(|part| objects.contains(part))
    };
    let values = [SHOP_RULE, "networkPolicy.enabled=true"];
    let webhook = [&values[..], &[r#"admission.policy="webhook""#]].concat();
    helm.install(&webhook).await.unwrap();
    assert_eq!(parts().await, [true, true, true, true, false]);

    let notes = helm.upgrade(&values).await.unwrap();
    assert_eq!(parts().await, [true; 5]);
    assert!(notes.contains("Repeat the upgrade"), "{notes}");

    // Helm would delete the Service before the configuration.
    for has_service in [true, false, false] {
        let notes = helm.upgrade(&values).await.unwrap();
        assert_eq!(parts().await, [false, false, has_service, false, true]);
        assert!(!notes.contains("webhook"), "{notes}");
    }
    let pod = shell.run(CREATE_SHOP_POD).await;
    assert!(pod.contains("schedulingGates"), "{pod}");
}

mod long {
    use super::*;
    use crate::chart::routes::HELM_4;

    /// On an older server, only the unsupported kinds fail to apply, and kubectl's error names the correct file. Applying that file
    /// completes the partial install.
    #[tokio::test]
    async fn old_server_error_names_the_right_manifest() {
        let options = Options::default().emulated_version("1.35");
        let bare = options.without_scheduler().without_controller_manager();
        let plane = ControlPlane::start(bare).await.unwrap();
        let stderr = apply(&plane, NEWER).unwrap_err();
        assert!(stderr.contains(OLDER), "{stderr}");
        apply(&plane, OLDER).unwrap();
        let hooks: Api<MutatingWebhookConfiguration> = Api::all(plane.client());
        let hook = hooks.get("sluice-gate").await.unwrap();
        assert_eq!(hook.webhooks.unwrap_or_default().len(), 6);
    }

    /// kubectl still owns the entries after the switch, so a server-side apply cannot remove them.
    #[tokio::test]
    async fn helm_4_removes_a_webhook_that_kubectl_has_applied() {
        let program = sluice_testenv::assets::helm_version(HELM_4).await.unwrap();
        let bare = Options::default()
            .without_scheduler()
            .without_controller_manager();
        let plane = ControlPlane::start(bare).await.unwrap();
        let team = plane.namespace("team").await.unwrap();
        let shell = Shell::open(&plane, &team).await;
        shell.install("helm", &format!("exec '{}' \"$@\"", program.display()));
        apply(&plane, OLDER).unwrap();
        let staged = "-l app.kubernetes.io/component=mutation";
        shell
            .run(&format!("kubectl apply -f {NEWER} {staged}"))
            .await;

        let release = format!(
            "sluice charts/sluice -n {NAMESPACE} --set image.registry=localhost --force-conflicts"
        );
        let parts = async || {
            let get = format!(
                "kubectl get deployment,mutatingwebhookconfiguration -n {NAMESPACE} -o yaml"
            );
            let objects = shell.run(&get).await;
            ["- --webhook-addr", "name: gate.sluice.dev"].map(|part| objects.contains(part))
        };
        shell
            .run(&format!("helm install {release} --take-ownership"))
            .await;
        assert_eq!(parts().await, [true; 2]);
        for _ in 0..2 {
            shell.run(&format!("helm upgrade {release}")).await;
            assert_eq!(parts().await, [false; 2]);
        }
        wait_until_gating(&Api::namespaced(plane.client(), &team)).await;
    }

    #[tokio::test]
    async fn works_on_an_empty_cluster() {
        let bare = Options::default()
            .without_scheduler()
            .without_controller_manager();
        let plane = ControlPlane::start(bare).await.unwrap();
        apply(&plane, NEWER).unwrap();
        let team = plane.namespace("team").await.unwrap();
        let pods: Api<Pod> = Api::namespaced(plane.client(), &team);
        wait_until_gating(&pods).await;
    }
}

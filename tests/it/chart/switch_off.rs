//! Tests `sluice switch-off` with each gating mechanism, while no controller is running.

use kube::api::PostParams;

use super::helm::{NAMESPACE, RELEASE, wait_for};
use super::helm_cluster::{HelmCluster, requesting_pod, wait_until_gating};
use crate::support::{Output, PodFacts as _, SLUICE, Shell, dry_run, run_to_exit};

impl HelmCluster {
    /// Switches Sluice off, and checks that it deleted `kind` and that new pods start.
    async fn switch_off(&self, kind: &str, pod: &str) {
        let mut command = std::process::Command::new(&*SLUICE);
        command
            .arg("switch-off")
            .env("KUBECONFIG", self.plane.kubeconfig());
        let Output {
            code,
            stdout: printed,
            stderr,
        } = run_to_exit(&mut command);
        assert_eq!(code, Some(0), "{printed}{stderr}");
        let restore = format!("helm upgrade {RELEASE} CHART -n {NAMESPACE}");
        for part in [
            &format!("{kind} sluice-gate deleted"),
            "still limited: scripts",
            &restore,
        ] {
            assert!(printed.contains(part), "no {part:?} in {printed}");
        }
        let (pods, pod) = (self.pods(), requesting_pod(pod, "gpu"));
        assert!(
            !pods
                .create(&PostParams::default(), &pod)
                .await
                .unwrap()
                .is_gated()
        );
    }
}

#[tokio::test]
async fn switch_off_starts_waiting_and_new_pods() {
    let cluster = HelmCluster::start().await;
    cluster.helm.install(&[]).await.unwrap();
    cluster.create_first_waiting_pod().await;
    cluster
        .switch_off("MutatingAdmissionPolicyBinding", "second")
        .await;
    cluster.wait_for_running("first").await;
}

#[tokio::test]
async fn way_back_under_flux_does_not_use_helm() {
    let cluster = HelmCluster::start().await;
    cluster.helm.install(&[]).await.unwrap();
    cluster.create_first_waiting_pod().await;
    let flux = "helm.toolkit.fluxcd.io/name=gate helm.toolkit.fluxcd.io/namespace=flux-system";
    let kinds = "deployments,mutatingwebhookconfigurations,mutatingadmissionpolicybindings,\
                 validatingadmissionpolicybindings";
    cluster.kubectl(&format!("label {kinds} --all -n {NAMESPACE} {flux}"));

    let shell = Shell::open(&cluster.plane, &cluster.team).await;
    // The second run finds nothing to delete.
    for command in [
        "sluice switch-off",
        "sluice switch-off",
        "! sluice check -o json",
    ] {
        let printed = shell.run(command).await;
        assert!(
            printed.contains("`flux reconcile helmrelease gate -n flux-system --force`")
                && !printed.contains("helm upgrade")
                && !printed.contains("install the chart"),
            "{command}: {printed}"
        );
    }
}

mod long {
    use super::*;
    use crate::chart::running_release::{run_hook, wait_for_hook_pod};

    #[tokio::test]
    async fn enforcing_rule_ends_with_switch_off_and_uninstall_under_both_mechanisms() {
        let cluster = HelmCluster::start().await;
        let shell = Shell::open(&cluster.plane, &cluster.team).await;
        let rule = serde_json::json!([{"name": "tenants", "podSelector": {}, "slots": ["gpu"],
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": cluster.team}}}]);
        let rule = format!("admission.podRules={rule}");
        let webhook = [&rule, r#"admission.policy="webhook""#];
        let expect_pod = async |expected: &str| {
            let create = "kubectl run p --image=none --dry-run=server \
                          -o 'jsonpath=gates:{.spec.schedulingGates}.' 2>&1 || true";
            wait_for(expected, async || {
                let output = shell.run(create).await;
                output.contains(expected).then_some(()).ok_or(output)
            })
            .await;
        };
        let add_policies = async || {
            cluster.helm.upgrade(&[&rule]).await.unwrap();
            expect_pod("failed calling webhook").await;
            let check = shell.run("sluice check || true").await;
            assert!(check.contains("both the mutating policies and"), "{check}");
        };

        cluster.helm.install(&webhook).await.unwrap();
        add_policies().await;
        shell.run("sluice switch-off").await;
        expect_pod("gates:.").await;

        cluster.helm.upgrade(&webhook).await.unwrap();
        add_policies().await;
        let mut uninstall = cluster.helm.start(&["uninstall", RELEASE, "-n", NAMESPACE]);
        let hook = wait_for_hook_pod(&cluster.plane.client()).await;
        run_hook(&cluster.plane, &hook).await;
        assert!(uninstall.wait().await.unwrap().success());
        expect_pod("gates:.").await;
    }

    #[tokio::test]
    async fn switch_off_fails_if_it_cannot_find_what_gates_pods() {
        let cluster = HelmCluster::start().await;
        cluster.helm.install(&[]).await.unwrap();
        cluster.create_first_waiting_pod().await;
        cluster.kubectl(&format!("delete deployment {RELEASE} -n {NAMESPACE}"));
        let kinds = "mutatingadmissionpolicybindings,mutatingwebhookconfigurations";
        cluster.kubectl(&format!("label {kinds} --all app.kubernetes.io/part-of-"));

        let shell = Shell::open(&cluster.plane, &cluster.team).await;
        let output = shell.run("! sluice switch-off 2>&1").await;
        let (_, error) = output.split_once("still gated").expect(&output);
        shell.run(error.split('`').nth(1).unwrap()).await;
        shell.run("sluice switch-off").await;
    }

    #[tokio::test]
    async fn switch_off_detects_policies_and_the_webhook() {
        let cluster = HelmCluster::start().await;
        cluster.helm.install(&[]).await.unwrap();
        cluster.create_first_waiting_pod().await;
        cluster
            .switch_off("MutatingAdmissionPolicyBinding", "second")
            .await;
        cluster.wait_for_running("first").await;

        cluster.helm.upgrade(&[]).await.unwrap();
        wait_until_gating(&cluster.pods()).await;
        cluster
            .helm
            .upgrade(&[r#"admission.policy="webhook""#])
            .await
            .unwrap();
        wait_for("the webhook to deny pods", async || {
            let created = cluster
                .pods()
                .create(&dry_run(), &requesting_pod("probe", "gpu"))
                .await;
            let error = created.err().ok_or("admitted")?.to_string();
            error
                .contains("failed calling webhook")
                .then_some(())
                .ok_or(error)
        })
        .await;
        cluster
            .switch_off("MutatingWebhookConfiguration", "third")
            .await;
    }
}

//! Tests that every documented way to install Sluice enforces a limit, also when it is repeated.

use sluice_testenv::{assets, wait_for_validating_policies};

use super::helm::{Helm, NAMESPACE};
use super::running_release::{
    RunningRelease, fixture, run_hook, start_cluster, wait_for_running_pod,
};
use crate::support::transcript::{documented_output, has_shape};
use crate::support::{PodFacts as _, Shell, read_repository_file};

pub(super) const HELM_4: &str = "4.3.3";
/// Replaces the labels that platform teams usually set.
const KUSTOMIZATION: &str = "{resources: [install.yaml], labels: [{includeSelectors: true, pairs: \
    {app.kubernetes.io/part-of: platform, app.kubernetes.io/managed-by: kustomize, team: ops}}]}";

#[derive(Clone, Copy, PartialEq)]
enum Route {
    Helm3,
    Helm4,
    ClientSideApply,
    ServerSideApply,
    HelmTemplate,
    Kustomize,
}

impl Route {
    /// Returns the commands that install Sluice, and that apply it again.
    fn commands(self) -> [String; 2] {
        let manifest = documented("docs/install.md", "sed ");
        let apply = match self {
            Self::Helm3 | Self::Helm4 => {
                return [
                    documented("docs/install.md", "helm install sluice charts/"),
                    documented("docs/upgrading.md", "helm upgrade "),
                ];
            }
            Self::ClientSideApply => manifest,
            Self::ServerSideApply => format!("{manifest} --server-side"),
            Self::HelmTemplate => {
                let create = documented("docs/install.md", "kubectl create namespace ");
                let apply = documented("docs/install.md", "helm template ");
                return [format!("{create} && {apply}"), apply];
            }
            Self::Kustomize => format!(
                "cp install.yaml ~ && echo '{KUSTOMIZATION}' >~/kustomization.yaml && kubectl apply -k ~"
            ),
        };
        [apply.clone(), apply]
    }
}

/// Returns the first command of a page that starts with `prefix`.
fn documented(page: &str, prefix: &str) -> String {
    let text = read_repository_file(page).replace("\\\n", "");
    let line = text.lines().find(|line| line.starts_with(prefix));
    line.expect(prefix).to_owned()
}

/// Runs a command of the install page, and compares its output with the page.
async fn assert_prints_as_documented(shell: &Shell, command: &str) {
    let expected = documented_output("docs/install.md", command);
    let output = shell.run(command).await;
    assert!(has_shape(&output, &expected), "{command}: {output}");
}

async fn assert_enforces_limits(route: Route) {
    let (audit, plane, nodes) = start_cluster().await;
    let helm = Helm::on(&plane).await;
    let program = match route {
        Route::Helm4 => assets::helm_version(HELM_4).await.unwrap(),
        _ => helm.program().to_owned(),
    };
    let shell = Shell::open(&plane, "default").await;
    shell.install("helm", &format!("exec '{}' \"$@\"", program.display()));

    assert_prints_as_documented(&shell, "sluice check --pre").await;
    let [install, reapply] = route.commands();
    shell.run(&install).await;
    let list_jobs =
        format!("kubectl get jobs -n {NAMESPACE} -o 'jsonpath={{.items[*].metadata.name}}'");
    let jobs = shell.run(&list_jobs).await;
    for job in jobs.split_whitespace() {
        let pod = wait_for_running_pod(&plane.client(), &format!("job-name={job}")).await;
        run_hook(&plane, &pod).await;
    }
    assert_nothing_configured(&shell.run(&reapply).await);

    wait_for_validating_policies(&plane.client()).await.unwrap();
    let release =
        RunningRelease::with_controller(fixture(1, plane, nodes).await, helm, audit).await;
    let team = &release.fixture;
    team.create_ready_limit("gpu", 1).await;
    team.pod("first").ungated().slots("gpu").create().await;
    team.wait_for_granted("first").await;
    let second = team.pod("second").ungated().slots("gpu").create().await;
    assert!(second.is_gated());
    team.wait_for_held_and_waiting("gpu", 1, 1).await;
    assert_prints_as_documented(&shell, "sluice check").await;

    shell.run("sluice switch-off").await;
    team.wait_for_running("second").await;
    let third = team.pod("third").ungated().slots("gpu").create().await;
    assert!(!third.is_gated());
}

/// kubectl reports every PodDisruptionBudget as configured, because it always replaces the selector.
fn assert_nothing_configured(output: &str) {
    let is_changed =
        |line: &&str| line.ends_with(" configured") && !line.starts_with("poddisruptionbudget");
    let changed: Vec<&str> = output.lines().filter(is_changed).collect();
    assert!(changed.is_empty(), "{changed:#?}");
}

#[tokio::test]
async fn helm_3() {
    assert_enforces_limits(Route::Helm3).await;
}

mod long {
    use super::*;

    #[tokio::test]
    async fn client_side_apply() {
        assert_enforces_limits(Route::ClientSideApply).await;
    }

    #[tokio::test]
    async fn helm_template() {
        assert_enforces_limits(Route::HelmTemplate).await;
    }

    #[tokio::test]
    async fn server_side_apply() {
        assert_enforces_limits(Route::ServerSideApply).await;
    }

    #[tokio::test]
    async fn helm_4() {
        assert_enforces_limits(Route::Helm4).await;
    }

    #[tokio::test]
    async fn kustomize_with_its_own_labels() {
        assert_enforces_limits(Route::Kustomize).await;
    }
}

//! Tests that `install.yaml` and its variant for older servers match the chart and install with
//! `kubectl apply` alone.

use std::process::Command;

use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::core::v1::Pod;
use kube::api::Api;
use sluice_testenv::{ControlPlane, Options};

use super::helm::Helm;
use super::stage::pods_are_gated;
use crate::support::repository;
use crate::support::tools::run_to_exit;

/// For Kubernetes 1.36 and later.
const NEWER: &str = "install.yaml";
/// For Kubernetes 1.33 to 1.35.
const OLDER: &str = "install-before-1.36.yaml";

/// `SLUICE_BLESS=1` writes them anew.
#[tokio::test]
async fn they_are_what_the_chart_installs() {
    let helm = Helm::offline().await;
    for (file, arguments) in [(NEWER, &[][..]), (OLDER, &["--before-1.36"])] {
        let script = Command::new(repository().join("release/install-yaml"))
            .args(arguments)
            .env("HELM", helm.program())
            .output()
            .unwrap();
        let complaint = String::from_utf8_lossy(&script.stderr);
        assert!(script.status.success(), "{complaint}");
        let path = repository().join(file);
        if std::env::var_os("SLUICE_BLESS").is_some() {
            std::fs::write(&path, &script.stdout).unwrap();
        }
        assert!(
            std::fs::read(&path).unwrap() == script.stdout,
            "{file} is out of date: run `SLUICE_BLESS=1 cargo test --test it chart::install`"
        );
    }
}

/// Applies one of them; the error if not all of it could be applied.
fn apply(plane: &ControlPlane, file: &str) -> Result<(), String> {
    let path = repository().join(file).display().to_string();
    let mut apply = plane.kubectl(&["apply", "-f", &path]).unwrap();
    let (code, _, complaint) = run_to_exit(&mut apply);
    (code == Some(0)).then_some(()).ok_or(complaint)
}

/// What an older server does not know is all that is missing, and kubectl names the file that it needs. That one puts right
/// what the other has begun.
#[tokio::test]
#[ignore = "takes long: .ci/long runs it"]
async fn an_older_server_says_which_file_it_needs() {
    let options = Options::default().emulated_version("1.35");
    let bare = options.without_scheduler().without_controller_manager();
    let plane = ControlPlane::start(bare).await.unwrap();
    let complaint = apply(&plane, NEWER).unwrap_err();
    assert!(complaint.contains(OLDER), "{complaint}");
    apply(&plane, OLDER).unwrap();
    let hooks: Api<MutatingWebhookConfiguration> = Api::all(plane.client());
    let hook = hooks.get("sluice-gate").await.unwrap();
    assert_eq!(hook.webhooks.unwrap_or_default().len(), 5);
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
    pods_are_gated(&pods).await;
}

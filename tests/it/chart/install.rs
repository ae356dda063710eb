//! Tests that `install.yaml` and its variant for older servers match the chart and install with
//! `kubectl apply` alone.

use std::process::Command;

use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::core::v1::Pod;
use kube::api::Api;
use sluice_testenv::{ControlPlane, Options};

use super::helm::Helm;
use super::helm_cluster::wait_until_gating;
use crate::support::repository;
use crate::support::tools::run_to_exit;

/// For Kubernetes 1.36 and later.
const NEWER: &str = "install.yaml";
/// For Kubernetes 1.33 to 1.35.
const OLDER: &str = "install-before-1.36.yaml";

/// `SLUICE_BLESS=1` regenerates the files.
#[tokio::test]
async fn install_manifests_match_the_chart() {
    let helm = Helm::offline().await;
    for (file, arguments) in [(NEWER, &[][..]), (OLDER, &["--before-1.36"])] {
        let script = Command::new(repository().join("release/install-yaml"))
            .args(arguments)
            .env("HELM", helm.program())
            .output()
            .unwrap();
        let stderr = String::from_utf8_lossy(&script.stderr);
        assert!(script.status.success(), "{stderr}");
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

/// Applies a manifest file. Returns kubectl's stderr if any object failed to apply.
fn apply(plane: &ControlPlane, file: &str) -> Result<(), String> {
    let path = repository().join(file).display().to_string();
    let mut apply = plane.kubectl(&["apply", "-f", &path]).unwrap();
    let (code, _, stderr) = run_to_exit(&mut apply);
    (code == Some(0)).then_some(()).ok_or(stderr)
}

/// On an older server, only the unsupported kinds fail to apply, and kubectl's error names the correct file. Applying that file
/// completes the partial install.
#[tokio::test]
#[ignore = "long"]
async fn old_server_error_names_the_right_manifest() {
    let options = Options::default().emulated_version("1.35");
    let bare = options.without_scheduler().without_controller_manager();
    let plane = ControlPlane::start(bare).await.unwrap();
    let stderr = apply(&plane, NEWER).unwrap_err();
    assert!(stderr.contains(OLDER), "{stderr}");
    apply(&plane, OLDER).unwrap();
    let hooks: Api<MutatingWebhookConfiguration> = Api::all(plane.client());
    let hook = hooks.get("sluice-gate").await.unwrap();
    assert_eq!(hook.webhooks.unwrap_or_default().len(), 5);
}

#[tokio::test]
#[ignore = "full"]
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

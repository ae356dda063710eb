//! Tests behaviour that other suites do not cover: the `up` command, process cleanup and startup
//! error messages.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use k8s_openapi::api::core::v1::Service;
use kube::Api;
use rustix::process::{Pid, Signal, kill_process};
use sluice_testenv::{Component, ControlPlane, Error, Options, eventually};

use crate::{POLL, TIMEOUT};

fn up() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sluice-testenv"));
    command.arg("up");
    command
}

/// Spawns the command and waits until it prints the kubeconfig path.
fn start(mut command: Command) -> (Child, PathBuf) {
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap())
        .read_line(&mut line)
        .unwrap();
    let kubeconfig = line.trim().strip_prefix("export KUBECONFIG=").unwrap();
    (child, kubeconfig.into())
}

/// Returns the IDs of a process's children, which run the control plane.
fn components(parent: u32) -> Vec<u32> {
    let is_component = |id: &u32| {
        let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).unwrap_or_default();
        let fields = stat.rsplit_once(") ").map_or("", |(_, fields)| fields);
        fields.split(' ').nth(1) == Some(&parent.to_string())
    };
    std::fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| entry.unwrap().file_name().to_str()?.parse().ok())
        .filter(is_component)
        .collect()
}

async fn all_gone(ids: &[u32]) {
    eventually("all components to exit", TIMEOUT, POLL, async || {
        let gone = |id: &u32| !Path::new(&format!("/proc/{id}")).exists();
        ids.iter().all(gone).then_some(())
    })
    .await
    .unwrap();
}

fn bare() -> Options {
    Options::default()
        .without_scheduler()
        .without_controller_manager()
}

mod long {
    use super::*;

    #[tokio::test]
    #[ignore = "needs the pinned Kubernetes; .ci/long runs it"]
    async fn components_exit_when_parent_is_killed() {
        let (mut child, kubeconfig) = start(up());
        let ids = components(child.id());
        assert_eq!(
            ids.len(),
            4,
            "etcd, the API server, the controllers, the scheduler"
        );
        child.kill().unwrap();
        child.wait().unwrap();
        all_gone(&ids).await;
        // The killed process could not remove its directory. Without this, the next run would.
        let directory = kubeconfig.parent().unwrap();
        let _ = std::fs::remove_dir_all(directory);
    }

    #[tokio::test]
    #[ignore = "needs the pinned Kubernetes; .ci/long runs it"]
    async fn ctrl_c_stops_components_and_cleans_up() {
        let (mut child, kubeconfig) = start(up());
        let ids = components(child.id());
        let id = Pid::from_raw(child.id().try_into().unwrap()).unwrap();
        kill_process(id, Signal::INT).unwrap();
        assert!(child.wait().unwrap().success());
        all_gone(&ids).await;
        assert!(!kubeconfig.parent().unwrap().exists());
    }

    #[tokio::test]
    #[ignore = "needs the pinned Kubernetes; .ci/long runs it"]
    async fn setup_envtest_binaries_work_without_go() {
        let directory = tempfile::tempdir().unwrap();
        let kubectl = sluice_testenv::assets::kubectl().await.unwrap();
        let written = sluice_testenv::assets::write_envtest_programs(directory.path()).await;
        written.unwrap();
        let mut command = up();
        command
            .env("PATH", directory.path())
            .env("SLUICE_TESTENV_CACHE", directory.path())
            .env("KUBEBUILDER_ASSETS", directory.path());
        let (mut child, kubeconfig) = start(command);
        let output = Command::new(&kubectl)
            .args(["get", "nodes", "-o", "name"])
            .env("KUBECONFIG", &kubeconfig)
            .output()
            .unwrap();
        let nodes = String::from_utf8(output.stdout).unwrap();
        assert_eq!(nodes, "node/node-1\nnode/node-2\nnode/node-3\n");

        let ids = components(child.id());
        assert_eq!(ids.len(), 4, "etcd and the API server, each with its guard");
        child.kill().unwrap();
        child.wait().unwrap();
        all_gone(&ids).await;
        let _ = std::fs::remove_dir_all(kubeconfig.parent().unwrap());
    }

    #[test]
    #[ignore = "needs the pinned Kubernetes; .ci/long runs it"]
    fn missing_binaries_produce_one_line_of_advice() {
        let empty = tempfile::tempdir().unwrap();
        let output = up()
            .env("PATH", empty.path())
            .env("SLUICE_TESTENV_CACHE", empty.path())
            .env_remove("KUBEBUILDER_ASSETS")
            .output()
            .unwrap();
        assert!(!output.status.success());
        let message = String::from_utf8(output.stderr).unwrap();
        assert_eq!(message.lines().count(), 1, "{message}");
        assert!(message.contains("install Go") && message.contains("KUBEBUILDER_ASSETS"));
    }

    #[tokio::test]
    #[ignore = "needs the pinned Kubernetes; .ci/long runs it"]
    async fn control_plane_uses_loopback_and_cleans_up() {
        let plane = ControlPlane::start(bare()).await.unwrap();
        // Traffic sent to a Service address must not leave this machine.
        let services: Api<Service> = Api::namespaced(plane.client(), "default");
        let service = eventually("the API server's Service", TIMEOUT, POLL, async || {
            services.get_opt("kubernetes").await.unwrap()
        });
        let address = service.await.unwrap().spec.unwrap().cluster_ip.unwrap();
        let address: std::net::IpAddr = address.parse().unwrap();
        assert!(address.is_loopback(), "{address}");

        let directory = plane.directory().to_owned();
        let ids: Vec<u32> = Component::ALL
            .into_iter()
            .filter_map(|component| plane.process_id(component))
            .collect();
        assert_eq!(ids.len(), 2);
        plane.pause(Component::ApiServer).unwrap();
        drop(plane);
        assert!(!directory.exists());
        for id in ids {
            assert!(!Path::new(&format!("/proc/{id}")).exists());
        }
    }

    #[tokio::test]
    #[ignore = "needs the pinned Kubernetes; .ci/long runs it"]
    async fn startup_error_names_component_and_log() {
        let options = bare().apiserver_argument("--no-such-flag");
        let error = ControlPlane::start(options).await.err().unwrap();
        let Error::Died {
            component,
            log,
            tail,
            ..
        } = &error
        else {
            panic!("unexpected {error}");
        };
        assert_eq!(*component, Component::ApiServer);
        assert!(tail.contains("unknown flag: --no-such-flag"), "{tail}");
        assert!(log.is_file(), "the log must be kept: {}", log.display());
        std::fs::remove_dir_all(log.parent().unwrap()).unwrap();
    }
}

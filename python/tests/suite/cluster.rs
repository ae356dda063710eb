//! A control plane with a running controller, for tests that acquire slots from a cluster.

use std::path::PathBuf;
use std::time::Duration;

use sluice_testenv::{ControlPlane, Options, eventually};
use tokio::sync::watch;

use crate::controller::run_controller;

/// The timeout for kubectl to discover new CRDs, which normally takes about a second.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between attempts.
const POLL: Duration = Duration::from_millis(100);

/// A control plane and its controller. Both stop on drop.
pub(crate) struct Cluster {
    plane: ControlPlane,
    /// Dropping this sender stops the controller.
    stop: watch::Sender<bool>,
}

impl Cluster {
    /// Starts the control plane and the controller.
    pub(crate) async fn start() -> Self {
        let cluster = Self::without_sluice().await;
        cluster.install_crds().await;
        cluster.start_controller();
        cluster
    }

    /// Starts only the control plane.
    pub(crate) async fn without_sluice() -> Self {
        let options = Options::default().without_scheduler();
        let plane = ControlPlane::start(options.without_controller_manager());
        Self {
            plane: plane.await.unwrap_or_else(|error| panic!("{error}")),
            stop: watch::Sender::new(false),
        }
    }

    pub(crate) async fn install_crds(&self) {
        let plane = &self.plane;
        plane.install_crds().await.unwrap();
        // The tests use kubectl, which also needs the kinds in API discovery. That can lag behind serving them.
        let kinds = ["get", "concurrencylimits,locks.sluice.dev,slotclaims", "-A"];
        let discovered = async || {
            let output = plane.kubectl(&kinds).unwrap().output().unwrap();
            output.status.success().then_some(())
        };
        eventually("kubectl to discover the CRDs", TIMEOUT, POLL, discovered)
            .await
            .unwrap();
    }

    pub(crate) fn start_controller(&self) {
        let stopped = self.stop.subscribe();
        let kubeconfig = self.plane.kubeconfig();
        tokio::spawn(async move { run_controller(&kubeconfig, stopped).await.unwrap() });
    }

    /// Returns the environment variables that a test process needs to use this cluster.
    pub(crate) fn variables(&self) -> [(&'static str, PathBuf); 3] {
        let kubectl = self.plane.kubectl(&[]).unwrap();
        [
            ("KUBECONFIG", self.plane.kubeconfig()),
            ("SLUICE_KUBECTL", kubectl.get_program().into()),
            // kubectl is too short-lived to need garbage collection.
            ("GOGC", "off".into()),
        ]
    }
}

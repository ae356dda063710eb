//! A control plane with a running controller, for tests that acquire slots from a cluster.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use sluice_testenv::{ControlPlane, Options, run_controller};
use tokio::sync::watch;

use crate::environment::{PACKAGE, run};

/// The timeout for the server to start serving new CRDs, which normally takes about a second.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A control plane and its controller. Both stop on drop.
pub(crate) struct Cluster {
    plane: ControlPlane,
    /// Dropping this sender stops the controller.
    _stop: watch::Sender<bool>,
}

impl Cluster {
    /// Starts the control plane and the controller.
    pub(crate) async fn start() -> Self {
        let options = Options::default().without_scheduler();
        let plane = ControlPlane::start(options.without_controller_manager());
        let plane = plane.await.unwrap_or_else(|error| panic!("{error}"));
        let crds = Path::new(PACKAGE).join("../crds");
        let crds = crds.to_str().unwrap();
        run(&mut plane
            .kubectl(&["apply", "--server-side", "-f", crds])
            .unwrap());
        let begun = Instant::now();
        let kinds = ["get", "concurrencylimits,locks.sluice.dev,slotclaims", "-A"];
        while !plane
            .kubectl(&kinds)
            .unwrap()
            .output()
            .unwrap()
            .status
            .success()
        {
            assert!(begun.elapsed() < TIMEOUT, "our kinds are not served");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let (stop, stopped) = watch::channel(false);
        let kubeconfig = plane.kubeconfig();
        tokio::spawn(async move { run_controller(&kubeconfig, stopped).await.unwrap() });
        Self { plane, _stop: stop }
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

//! An in-process controller for demos and tests that do not target the controller itself.
//!
//! Requires the `controller` feature, so that the rest of this crate compiles without Sluice.

use std::path::Path;

use kube::Config;
use kube::config::{KubeConfigOptions, Kubeconfig};
use sluice::controller::{self, KubeTransport};
use tokio::sync::watch;

/// The error of a controller that could not start or ended by itself.
pub type ControllerError = Box<dyn std::error::Error + Send + Sync>;

/// Runs a controller for all namespaces, with the settings of a new installation and without ports, until `stop` is true or
/// its sender is gone.
///
/// # Errors
/// When the kubeconfig cannot be used, or the controller ends by itself.
pub async fn run_controller(
    kubeconfig: &Path,
    stop: watch::Receiver<bool>,
) -> Result<(), ControllerError> {
    let kubeconfig = Kubeconfig::read_from(kubeconfig)?;
    let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
    let (client, clock) = sluice::client::connect_with(config)?;
    let settings = controller::Config {
        namespaces: Vec::new(),
        metrics_address: None,
        health_address: None,
        priority_max: None,
        events: true,
        claims: sluice::ledger::ClaimOptions::default(),
        memory: sluice::ledger::MemoryBounds::default(),
        guards: Vec::new(),
        process: None,
        election: None,
        also_ready: None,
    };
    let transport = KubeTransport::new(client, clock, None);
    Ok(controller::run(settings, transport, stop).await?)
}

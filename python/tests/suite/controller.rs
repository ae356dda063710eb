//! An in-process controller.

use std::path::Path;

use sluice::controller::{self, KubeTransport};
use tokio::sync::watch;

/// The error from a controller that failed to start or exited unexpectedly.
pub(crate) type ControllerError = Box<dyn std::error::Error + Send + Sync>;

/// Runs a controller for all namespaces, with default settings and no listening ports, until `stop` is true or its sender is
/// dropped.
///
/// # Errors
/// When the kubeconfig is invalid, or the controller exits unexpectedly.
pub(crate) async fn run_controller(
    kubeconfig: &Path,
    stop: watch::Receiver<bool>,
) -> Result<(), ControllerError> {
    let config = sluice::client::configuration_of(Some(kubeconfig), None).await?;
    let (client, clock) = sluice::client::connect_with(config)?;
    let settings = controller::Config {
        namespaces: Vec::new(),
        metrics_address: None,
        metrics_access: None,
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

//! Connection errors.

use std::io;

use super::WouldDeadlock;
#[cfg(feature = "cluster")]
use super::{CredentialsError, KubeconfigError};

/// An error connecting a client.
///
/// ```
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use sluice::client::Client;
///
/// match Client::try_default().await {
///     Ok(client) => println!("claims in {}", client.namespace()),
///     Err(why) => eprintln!("{why}"),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// Neither a kubeconfig nor an in-cluster configuration was found.
    #[cfg(feature = "cluster")]
    #[error("no API server is configured: set KUBECONFIG, or run inside a cluster ({0})")]
    NoConfiguration(#[from] kube::config::InferConfigError),
    /// The kubeconfig is unreadable or invalid.
    #[cfg(feature = "cluster")]
    #[error(transparent)]
    Kubeconfig(#[from] KubeconfigError),
    /// The user's credentials could not be obtained.
    #[cfg(feature = "cluster")]
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// No client could be built from the configuration.
    #[cfg(feature = "cluster")]
    #[error("failed to create a client for the configured API server: {0}")]
    Unusable(#[from] kube::Error),
    /// The I/O thread could not be started.
    #[error("failed to start the client's I/O thread: {0}")]
    NoThread(io::Error),
    /// The builder has no configuration, kube client or store.
    #[error("nothing to connect to: pass a configuration, a client or a store to the builder")]
    NothingGiven,
    /// A blocking wait was attempted on a client's I/O thread.
    #[error(transparent)]
    WouldDeadlock(#[from] WouldDeadlock),
}

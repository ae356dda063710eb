//! API requests for holds, with retries, and the API server's time.
//!
//! Every write has a precondition or a fixed name, so it is safe to repeat after a lost response.

use crate::cli::api_error;
use crate::cli::args::{Scope, Server};
use crate::cli::error::{CliError, with_exit_code};
use crate::cli::exit;
use crate::client::store::{ClaimVersion, Retry, ServerStartup, StoreError};
use crate::client::{AcquireError, Cluster, Store as _};
use crate::ledger::Micros;

/// Maximum number of responses to read until two agree on the server's time.
const CLOCK_READS_MAX: usize = 10;

/// The claims of the current namespace.
pub(super) struct Claims {
    pub(super) store: Cluster,
    pub(super) server: Server,
    scope: Scope,
}

impl Claims {
    pub(super) async fn open(scope: &Scope, startup: ServerStartup) -> Result<Self, CliError> {
        // Waits for the credentials, on which `Cluster::connect` would block.
        let server = scope.open().await?;
        let (config, namespace) = scope.config().await?;
        Ok(Self {
            store: Cluster::connect(config, Some(namespace))?.with_startup(startup),
            server,
            scope: scope.clone(),
        })
    }

    pub(super) fn namespace(&self) -> &str {
        &self.server.namespace
    }

    /// Sends a request with retries.
    pub(super) async fn retry<T, F>(&self, request: impl FnMut() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        Retry::DEFAULT.send(&self.store, request).await
    }

    /// Reads a claim, or returns `None` if it does not exist.
    pub(super) async fn get(&self, name: &str) -> Result<Option<ClaimVersion>, CliError> {
        self.retry(|| self.store.get(name))
            .await
            .map_err(|error| failed(&format!("failed to read claim/{name}"), error))
    }

    /// Returns the authenticated user name.
    pub(super) async fn user(&self) -> Result<String, CliError> {
        self.retry(|| self.store.user())
            .await
            .map_err(|error| failed("failed to determine your user name", error))
    }

    /// Returns the API server's time, which is at most a second behind.
    pub(super) async fn now(&self) -> Result<Micros, CliError> {
        const WHAT: &str = "failed to read the API server's time";
        // A new clock, because an existing one is behind if this machine was suspended.
        let Server { client, clock, .. } = self.scope.open().await?;
        for _ in 0..CLOCK_READS_MAX {
            let read = self.retry(|| async {
                match client.apiserver_version().await {
                    // An error response has a date too.
                    Ok(_) | Err(kube::Error::Api(_)) => Ok(()),
                    Err(error) => Err(StoreError::Unknown(api_error::describe(&error))),
                }
            });
            read.await.map_err(|error| failed(WHAT, error))?;
            if let micros @ 1.. = clock.agreed_micros() {
                return Ok(Micros(micros));
            }
        }

        Err(with_exit_code(
            exit::FAILED,
            format!(
                "{WHAT}: its responses have no Date header; check the proxy in front of the server"
            ),
        ))
    }
}

/// Converts the error of the operation `what`.
pub(super) fn failed(what: &str, error: StoreError) -> CliError {
    let (code, cause) = match error {
        StoreError::Forbidden(denied) => {
            (exit::REFUSED, AcquireError::Forbidden(denied).to_string())
        }
        StoreError::Invalid(message) => (exit::USAGE, message),
        StoreError::Refused(message) => (exit::REFUSED, message),
        error => (exit::FAILED, error.to_string()),
    };
    with_exit_code(code, format!("{what}: {cause}"))
}

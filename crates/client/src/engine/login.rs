//! The first login of a client whose credential plugin has not run yet.
//!
//! All callers share one run of the plugin. It outlasts their timeouts, so that a retry can succeed,
//! and is cancelled when the client closes.

use std::sync::Arc;
use std::time::Duration;

use super::Engine;
use crate::data::{AcquireError, login_timed_out, login_timeout};

impl Engine {
    /// Returns whether requests must wait for [`Engine::log_in`].
    pub(crate) fn needs_login(&self) -> bool {
        self.store.pending_login().is_some()
    }

    /// Waits for the first credentials, on behalf of a caller with this timeout.
    pub(crate) async fn log_in(
        self: &Arc<Self>,
        timeout: Option<Duration>,
    ) -> Result<(), AcquireError> {
        let Some(plugin) = self.store.pending_login() else {
            return Ok(());
        };

        self.check_process()?;
        let login = self.logins.join((), run_login(Arc::clone(self)));
        let login = login.ok_or(AcquireError::Closed)?;

        let Some(allowed) = timeout.map(login_timeout) else {
            return login.await;
        };
        tokio::select! {
            biased;
            result = login => result,
            () = self.sleep(allowed) => {
                Err(AcquireError::Unavailable(login_timed_out(plugin, allowed)))
            }
        }
    }
}

async fn run_login(engine: Arc<Engine>) -> Result<(), AcquireError> {
    let mut closing = engine.closing();
    let login = engine.call_store(|store| async move {
        tokio::select! {
            biased;
            _ = closing.wait_for(|closed| *closed) => Err(AcquireError::Closed),
            result = store.log_in() => result.map_err(|error| error.for_request("login")),
        }
    });
    login.await.unwrap_or(Err(AcquireError::Closed))
}

//! The login of a client that has no valid credentials, for the first time or after they expired.
//!
//! All callers share one run of the plugin. It outlasts their timeouts, so that a retry can succeed.
//! After [`PLUGIN_TIMEOUT`] it is killed, as soon as the callers that were waiting then have left.
//! Tested by `tests/workloads/tests/login`.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, RwLock};

use super::Engine;
use crate::data::{AcquireError, PLUGIN_TIMEOUT, login_timed_out, login_timeout};
use crate::store::Retry;

/// The delay after the first failure of a plugin. It doubles with each further one.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The state that the callers of a login share.
#[derive(Default)]
pub(super) struct Login {
    /// Held by the task that runs the plugin, so that there is at most one.
    running: Arc<Mutex<()>>,
    /// Shared by the waiting callers. The task acquires it exclusively to abandon a run. The lock
    /// is fair, so later callers cannot keep a hung plugin alive.
    waiters: RwLock<()>,
}

impl Engine {
    /// Returns whether requests must wait for [`Engine::log_in`].
    pub(crate) fn needs_login(&self) -> bool {
        self.store.pending_login().is_some()
    }

    /// Waits for valid credentials, on behalf of a caller with this timeout.
    pub(crate) async fn log_in(
        self: &Arc<Self>,
        timeout: Option<Duration>,
    ) -> Result<(), AcquireError> {
        self.log_in_within(timeout.map(login_timeout), Retry::within(timeout))
            .await
    }

    /// Waits for valid credentials for at most `allowed`, and restarts a plugin that fails.
    pub(crate) async fn log_in_within(
        self: &Arc<Self>,
        allowed: Option<Duration>,
        retry: Retry,
    ) -> Result<(), AcquireError> {
        let Some(plugin) = self.store.pending_login() else {
            return Ok(());
        };
        self.check_process()?;

        let mut last_error = None;
        let login = self.retry_login(retry, &mut last_error);
        let Some(allowed) = allowed else {
            return login.await;
        };
        tokio::select! {
            biased;
            result = login => result,
            () = self.sleep(allowed) => {
                let timed_out = || AcquireError::Unavailable(login_timed_out(plugin, allowed));
                Err(last_error.unwrap_or_else(timed_out))
            }
        }
    }

    async fn retry_login(
        self: &Arc<Self>,
        retry: Retry,
        last_error: &mut Option<AcquireError>,
    ) -> Result<(), AcquireError> {
        let started = self.now();
        let mut closing = self.closing();
        let mut delay = RETRY_DELAY;
        loop {
            let Err(error) = self.join_login().await else {
                return Ok(());
            };
            let left = retry
                .window()
                .saturating_sub(self.now().at_most_since(started));
            if left.is_zero() || !error.is_retryable() {
                return Err(error);
            }

            *last_error = Some(error);
            tokio::select! {
                biased;
                _ = closing.wait_for(|closed| *closed) => return Err(AcquireError::Closed),
                () = self.sleep(delay.min(left)) => delay *= 2,
            }
        }
    }

    /// Waits for the run in progress, and starts another unless that has succeeded.
    async fn join_login(self: &Arc<Self>) -> Result<(), AcquireError> {
        let _waiting = self.login.waiters.read().await;
        let running = Arc::clone(&self.login.running).lock_owned().await;
        if !self.needs_login() {
            return Ok(());
        }

        let engine = Arc::clone(self);
        let login = self.call_store(|_| async move {
            let _running = running;
            engine.run_plugin().await
        });
        login.await.flatten().unwrap_or(Err(AcquireError::Closed))
    }

    /// Runs the plugin. Returns `None` if the client closes, or if the run is abandoned.
    async fn run_plugin(&self) -> Option<Result<(), AcquireError>> {
        let mut closing = self.closing();
        let abandoned = async {
            tokio::time::sleep(PLUGIN_TIMEOUT).await;
            drop(self.login.waiters.write().await);
        };
        tokio::select! {
            biased;
            _ = closing.wait_for(|closed| *closed) => None,
            result = self.store.log_in() => Some(result.map_err(|error| error.for_request("login"))),
            () = abandoned => None,
        }
    }
}

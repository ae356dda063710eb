//! The login of a client that has no valid credentials, for the first time or after they expired.
//!
//! All callers share one run of the plugin. It outlasts their timeouts, so that a retry can succeed.
//! After [`PLUGIN_TIMEOUT`] it is killed, as soon as the callers that were waiting then have left.
//! Tested by `tests/workloads/tests/login`.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use tokio::sync::mpsc;

use super::Engine;
use crate::data::{AcquireError, PLUGIN_TIMEOUT, locked, login_timed_out, login_timeout};
use crate::store::Retry;

/// The delay after the first failure of a plugin. It doubles with each further one.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The state that the callers of a login share.
#[derive(Default)]
pub(super) struct Login {
    current: Mutex<Option<PluginRun>>,
}

/// A handle to the task that runs the plugin. Each waiting caller has a clone and holds no lock, so
/// a caller that is not being polled delays no other.
#[derive(Clone)]
struct PluginRun {
    outcome: Shared<BoxFuture<'static, Outcome>>,
    /// The plugin is killed when the last clone is dropped. Callers that arrive after
    /// [`PLUGIN_TIMEOUT`] get none, so they cannot keep a hung plugin alive.
    keep_alive: Option<mpsc::Sender<Infallible>>,
}

#[derive(Clone)]
enum Outcome {
    Finished(Result<(), AcquireError>),
    Abandoned,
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

    /// Like [`Retry::run`], but needs no runtime, and backs off for longer between runs of a process.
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

    /// Waits for the result of the run in progress. Starts a run if there is none, or if it is abandoned.
    async fn join_login(self: &Arc<Self>) -> Result<(), AcquireError> {
        while self.needs_login() {
            let PluginRun {
                outcome,
                keep_alive: _keep_alive,
            } = locked(&self.login.current)
                .get_or_insert_with(|| self.spawn_plugin())
                .clone();
            if let Outcome::Finished(result) = outcome.await {
                return result;
            }
        }
        Ok(())
    }

    fn spawn_plugin(self: &Arc<Self>) -> PluginRun {
        let (keep_alive, callers) = mpsc::channel(1);
        let engine = Arc::clone(self);
        let task = self.handle.spawn(async move {
            let outcome = engine.run_plugin(callers).await;
            *locked(&engine.login.current) = None;
            outcome
        });

        let outcome = task.map(|it| it.unwrap_or(Outcome::Finished(Err(AcquireError::Closed))));
        PluginRun {
            outcome: outcome.boxed().shared(),
            keep_alive: Some(keep_alive),
        }
    }

    async fn run_plugin(&self, mut callers: mpsc::Receiver<Infallible>) -> Outcome {
        let mut closing = self.closing();
        let abandoned = async {
            tokio::time::sleep(PLUGIN_TIMEOUT).await;
            if let Some(run) = locked(&self.login.current).as_mut() {
                run.keep_alive = None;
            }
            callers.recv().await;
        };

        let result = tokio::select! {
            biased;
            _ = closing.wait_for(|closed| *closed) => Err(AcquireError::Closed),
            result = self.store.log_in() => result.map_err(|error| error.for_request("login")),
            () = abandoned => return Outcome::Abandoned,
        };
        Outcome::Finished(result)
    }
}

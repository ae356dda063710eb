//! How long a call waits for a login, and when it proceeds without one. The store owns the plugin.
//!
//! "Connections" in docs/client-reference.md has the rule. Tested by `tests/sdk-sim/tests/login`.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::{Instant, sleep, timeout};

use super::Engine;
use crate::data::{AcquireError, LoginFailure, locked, login_timed_out, login_timeout};
use crate::store::{Retry, Store};

/// The delay after the first failure of a plugin. It doubles with each further one.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long after the timeout of a first login a call proceeds.
const PROCEED_DELAY: Duration = Duration::from_secs(5);
/// When a call proceeds during a refresh, which normally finishes before any call needs it.
pub(super) const REFRESH_OVERDUE_AFTER: Duration = Duration::from_secs(10);

/// Returns whether requests are waiting for a plugin that has not failed.
pub(super) fn is_logging_in(store: &dyn Store) -> bool {
    store.pending_login().is_some() && store.login_failure().is_none()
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
        self.wait_for_login(timeout, Duration::ZERO, None).await
    }

    /// Like [`Engine::log_in`], but also returns once [`Engine::proceeds_in`] is zero.
    pub(crate) async fn log_in_or_proceed(
        self: &Arc<Self>,
        timeout: Option<Duration>,
    ) -> Result<(), AcquireError> {
        match self.proceeds_in(timeout) {
            Some(Duration::ZERO) => Ok(()),
            delay => self.wait_for_login(timeout, Duration::ZERO, delay).await,
        }
    }

    /// Logs in and calls `attempt` with the time spent so far. Repeats both if another login makes it fail.
    pub(crate) async fn with_login<T, F: Future<Output = T>>(
        self: &Arc<Self>,
        timeout: Option<Duration>,
        attempt: impl Fn(Duration) -> F,
        is_unavailable: impl Fn(&T) -> bool,
    ) -> Result<T, AcquireError> {
        let started = Instant::now();
        let mut spent = Duration::ZERO;
        loop {
            if self.needs_login() {
                self.wait_for_login(timeout, spent, None).await?;
                spent = started.elapsed();
            }
            let result = attempt(spent).await;
            if !is_unavailable(&result) || !is_logging_in(&*self.store) {
                return Ok(result);
            }
            spent = started.elapsed();
        }
    }

    /// Returns how much longer a call with this timeout waits for a login before it proceeds, if it ever does.
    pub(crate) fn proceeds_in(&self, timeout: Option<Duration>) -> Option<Duration> {
        let allowed = if is_logging_in(&*self.store) && self.health.is_outage() {
            Duration::ZERO
        } else if self.store.has_logged_in() {
            REFRESH_OVERDUE_AFTER
        } else {
            login_timeout(timeout?).saturating_add(PROCEED_DELAY)
        };
        Some(allowed.saturating_sub(self.overdue_login_age().unwrap_or_default()))
    }

    /// Returns the age of the login in progress, if a call has proceeded without it.
    pub(crate) fn overdue_login_age(&self) -> Option<Duration> {
        let since = (*locked(&self.overdue_login))?;
        is_logging_in(&*self.store).then(|| since.elapsed())
    }

    /// Records that a call proceeds without a login for which it has waited `since` then.
    pub(super) fn mark_login_overdue(&self, since: Instant) {
        match &mut *locked(&self.overdue_login) {
            Some(earliest) => return *earliest = since.min(*earliest),
            unset => *unset = Some(since),
        }
        let plugin = self.store.pending_login().unwrap_or_default();
        tracing::warn!(target: "sluice::client", outage = "login", "credential plugin {plugin} has not finished; proceeding without slots until it does");

        // Calls that proceed send no request, so nothing else would restart a hung plugin.
        let store = Arc::clone(&self.store);
        let overdue = Arc::clone(&self.overdue_login);
        let closing = self.closing();
        self.spawn(async move {
            while is_logging_in(&*store) && matches!(closing.has_changed(), Ok(false)) {
                let _ = tokio::join!(timeout(RETRY_DELAY, store.user()), sleep(RETRY_DELAY));
            }
            *locked(&overdue) = None;
        });
    }

    /// Waits on the I/O thread, so that the caller needs no runtime.
    async fn wait_for_login(
        self: &Arc<Self>,
        timeout: Option<Duration>,
        spent: Duration,
        proceeds_in: Option<Duration>,
    ) -> Result<(), AcquireError> {
        let Some(plugin) = self.store.pending_login() else {
            return Ok(());
        };
        self.check_process()?;

        let allowed = timeout.map_or(Duration::MAX, login_timeout);
        let mut error = AcquireError::Unavailable(login_timed_out(plugin, allowed));
        let mut closing = self.closing();
        let engine = Arc::clone(self);
        let wait = async move {
            let started = Instant::now();
            let proceeds = async {
                sleep(proceeds_in.unwrap_or_default()).await;
                if proceeds_in.is_some() && is_logging_in(&*engine.store) {
                    engine.mark_login_overdue(started);
                    return true;
                }
                sleep(allowed.saturating_sub(spent + started.elapsed())).await;
                false
            };
            let may_continue = tokio::select! {
                biased;
                _ = closing.wait_for(|closed| *closed) => return Err(AcquireError::Closed),
                () = engine.retry_login(Retry::within(timeout), &mut error) => false,
                proceeds = proceeds => proceeds,
            };
            if may_continue || !engine.needs_login() {
                Ok(())
            } else {
                Err(error)
            }
        };
        let (task, result) = wait.remote_handle();
        self.spawn(task);
        result.await
    }

    /// Like [`Retry::run`], but backs off for longer between runs of a process.
    async fn retry_login(&self, retry: Retry, last_error: &mut AcquireError) {
        let started = Instant::now();
        let mut delay = RETRY_DELAY;
        while self.needs_login() {
            let Err(error) = self.store.log_in().await else {
                continue;
            };
            *last_error = error.for_request("login");
            let left = retry.window().saturating_sub(started.elapsed());
            let is_permanent = self.store.login_failure() == Some(LoginFailure::Permanent);
            // After a 401, the request reports the rejection instead.
            if left.is_zero() || is_permanent || !self.needs_login() {
                return;
            }
            sleep(delay.min(left)).await;
            delay *= 2;
        }
    }
}

//! Credential cache with refresh-ahead, and the only owner of a plugin's runs.
//!
//! - A plugin runs once per process for all connections that share a kubeconfig entry. It runs again
//!   before its credentials expire, and when the server rejects them.
//! - A run is a task that requests and callers join, so their timeouts do not end it. It is killed when
//!   its client closes, or after [`PLUGIN_TIMEOUT`] once the callers that were waiting then have left.
//! - Credential files are reread every minute, and when the server rejects their contents.
//! - Credentials stay in use until they expire, even during a refresh or after it has failed.
//!
//! kube's own login is not used: it cannot kill a plugin, refreshes neither a certificate nor a rejected
//! token, and blocks every request during a refresh, so leases would expire.

use std::convert::Infallible;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared, join_all};
use jiff::Timestamp;
use kube::config::AuthInfo;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::exec_plugin::{Plugin, PluginError};
use super::static_credentials::{self, AuthMaterial, StaticCredentialsError};
use crate::data::{CredentialsError, LoginFailure, PLUGIN_TIMEOUT, locked};

/// Plugin credentials are refreshed when a third of their lifetime remains, but at most this long
/// before they expire.
const REFRESH_LEAD_MAX: Duration = Duration::from_secs(300);
/// How often credential files are reread.
const FILE_REREAD_INTERVAL: Duration = Duration::from_secs(60);
/// Delay before retrying a failed refresh while the old credentials are still valid.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum interval before another refresh after a failure, or after fresh credentials were rejected.
const REFRESH_COOLDOWN: Duration = Duration::from_secs(1);
/// Maximum number of plugins cached per process.
const PLUGINS_MAX: usize = 64;

/// The cause of a failed refresh.
#[derive(Debug, thiserror::Error)]
enum RefreshError {
    #[error(transparent)]
    Static(#[from] StaticCredentialsError),
    #[error("credential plugin {0}")]
    Plugin(#[from] PluginError),
    #[error("the client is closed")]
    Closed,
}

type Refreshed = Result<Arc<CachedCredentials>, CredentialsError>;

/// A listener that is notified before refreshed credentials are used.
pub(crate) trait BeforeRenewal: Send + Sync {
    /// Called before `next` replaces `before`. Both stay valid until the future completes.
    fn renewed(
        self: Arc<Self>,
        before: Arc<CachedCredentials>,
        next: Arc<CachedCredentials>,
    ) -> BoxFuture<'static, ()>;
}

/// One generation of credentials, used until the next refresh.
#[derive(Debug, Default)]
pub(crate) struct CachedCredentials {
    pub(super) material: AuthMaterial,
    refresh_at: Option<Timestamp>,
    expires_at: Option<Timestamp>,
    /// When they replaced credentials that the server had rejected.
    replaced_at: Option<Instant>,
    /// Set from a 401 until the refresh has a result, or the server accepts them again.
    pub(super) is_rejected: AtomicBool,
}

impl CachedCredentials {
    /// Returns whether both present the same credentials to the server.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.material == other.material
    }
}

#[derive(Clone)]
pub(super) enum Source {
    Static(Arc<AuthInfo>),
    Plugin(Arc<dyn Plugin>),
}

/// One client's handle to the credentials of a kubeconfig user.
#[derive(Clone)]
pub(crate) struct Credentials {
    source: Source,
    state: Arc<Mutex<State>>,
    closed: CancellationToken,
}

#[derive(Default)]
struct State {
    cached: Option<Arc<CachedCredentials>>,
    /// The latest result of a run, if it is a failure.
    failed: Option<Failed>,
    run: Option<Run>,
    listeners: Vec<Weak<dyn BeforeRenewal>>,
}

struct Failed {
    at: Instant,
    error: CredentialsError,
    kind: LoginFailure,
}

/// A handle to the task of a refresh.
#[derive(Clone)]
struct Run {
    /// `None` if the run was killed.
    result: Shared<BoxFuture<'static, Option<Refreshed>>>,
    /// Each waiting caller has a clone. After [`PLUGIN_TIMEOUT`], new callers get none.
    keep_alive: Option<mpsc::Sender<Infallible>>,
    /// The token of the client that started it.
    closed: CancellationToken,
}

/// Plugin credentials by kubeconfig entry. The key includes the process ID, so a forked child runs
/// the plugin again.
static PLUGINS: Mutex<Vec<(String, Arc<Mutex<State>>)>> = Mutex::new(Vec::new());

impl Credentials {
    /// Returns the credentials of `user`. Users with the same plugin entry share them.
    pub(crate) fn of(user: &AuthInfo) -> Self {
        let Some(exec) = static_credentials::plugin(user) else {
            return Self::new(Source::Static(Arc::new(user.clone())));
        };

        let mut credentials = Self::new(Source::Plugin(Arc::new(exec.clone())));
        let key = json!([std::process::id(), exec, exec.cluster, exec.drop_env]).to_string();
        let mut plugins = locked(&PLUGINS);
        match plugins.iter().find(|(known, _)| *known == key) {
            Some((_, state)) => credentials.state = Arc::clone(state),
            None => plugins.insert(0, (key, Arc::clone(&credentials.state))),
        }
        plugins.truncate(PLUGINS_MAX);
        credentials
    }

    pub(super) fn new(source: Source) -> Self {
        Self {
            source,
            state: Arc::default(),
            closed: CancellationToken::new(),
        }
    }

    /// Reads credentials that need no plugin, so that an invalid file fails the connection.
    pub(super) fn read_static(&self) -> Result<(), CredentialsError> {
        if matches!(self.source, Source::Static(_)) {
            let read = pollster::block_on(self.fetch(false)).map_err(CredentialsError::new)?;
            self.state().cached = Some(Arc::new(read));
        }
        Ok(())
    }

    /// Registers a listener that is notified before refreshed credentials are used.
    pub(crate) fn subscribe(&self, listener: Weak<dyn BeforeRenewal>) {
        let listeners = &mut self.state().listeners;
        listeners.retain(|listener| listener.strong_count() > 0);
        listeners.push(listener);
    }

    /// Returns valid credentials for a request, and starts a background refresh if one is due.
    pub(crate) async fn current(&self) -> Refreshed {
        let Some(cached) = self.valid() else {
            return self.refresh(false).await;
        };
        if cached.is_rejected.load(Relaxed) || self.due_in() == Some(Duration::ZERO) {
            let _ = self.join(false);
        }
        Ok(cached)
    }

    /// Returns the time until the next refresh, if one is scheduled.
    pub(crate) fn due_in(&self) -> Option<Duration> {
        let due = self.last()?.refresh_at?;
        let left = Duration::try_from(due.duration_since(self.now())).unwrap_or_default();
        let failed_ago = self
            .state()
            .failed
            .as_ref()
            .map(|failure| failure.at.elapsed());
        Some(left.max(RETRY_INTERVAL.saturating_sub(failed_ago.unwrap_or(RETRY_INTERVAL))))
    }

    /// Returns the plugin's command if the credentials are missing, expired or rejected.
    pub(crate) fn pending_plugin(&self) -> Option<&str> {
        let Source::Plugin(plugin) = &self.source else {
            return None;
        };
        let is_pending = self
            .valid()
            .is_none_or(|cached| cached.is_rejected.load(Relaxed));
        is_pending.then(|| plugin.command())
    }

    /// Returns how the plugin has failed, unless it has succeeded since.
    pub(crate) fn failure(&self) -> Option<LoginFailure> {
        Some(self.state().failed.as_ref()?.kind)
    }

    /// Returns credentials to replace those that the server rejected, if there are others.
    pub(super) async fn replace_rejected(
        &self,
        rejected: &Arc<CachedCredentials>,
    ) -> Option<Arc<CachedCredentials>> {
        if let Some(newer) = self.last().filter(|last| !Arc::ptr_eq(last, rejected)) {
            return Some(newer);
        }
        let age = rejected.replaced_at.map(|at| at.elapsed());
        if age.is_some_and(|age| age < REFRESH_COOLDOWN) || self.recent_error().is_some() {
            return None;
        }

        rejected.is_rejected.store(true, Relaxed);
        let next = self.refresh(false).await.ok()?;
        (!next.is_same(rejected)).then_some(next)
    }

    /// Returns the latest credentials, even if they have expired.
    pub(crate) fn last(&self) -> Option<Arc<CachedCredentials>> {
        self.state().cached.clone()
    }

    /// Kills a plugin that this client has started, and starts no other.
    pub(crate) async fn close(&self) {
        self.closed.cancel();
        let run = self.state().run.clone();
        if let Some(run) = run.filter(|run| run.closed.is_cancelled()) {
            run.result.await;
        }
    }

    /// Waits for the result of a run. Unlike a request, a caller keeps a slow plugin alive.
    pub(crate) async fn refresh(&self, is_caller: bool) -> Refreshed {
        loop {
            let run = self.join(is_caller)?;
            let _keep_alive = run.keep_alive.filter(|_| is_caller);
            if let Some(result) = run.result.await {
                return result;
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }

    fn now(&self) -> Timestamp {
        match &self.source {
            Source::Plugin(plugin) => plugin.now(),
            Source::Static(_) => Timestamp::now(),
        }
    }

    pub(super) fn valid(&self) -> Option<Arc<CachedCredentials>> {
        self.last()
            .filter(|cached| cached.expires_at.is_none_or(|at| at > self.now()))
    }

    fn recent_error(&self) -> Option<CredentialsError> {
        let state = self.state();
        let failed = state.failed.as_ref()?;
        (failed.at.elapsed() < REFRESH_COOLDOWN).then(|| failed.error.clone())
    }

    /// Returns the run in progress, or starts one on the current runtime.
    fn join(&self, is_caller: bool) -> Result<Run, CredentialsError> {
        if self.closed.is_cancelled() {
            return Err(CredentialsError::new(RefreshError::Closed));
        }
        if let Some(error) = self.recent_error() {
            return Err(error);
        }

        let mut state = self.state();
        state
            .run
            .take_if(|run| run.result.clone().now_or_never().is_some());
        // After the first login, a command can own the terminal.
        let may_prompt = is_caller && state.cached.is_none();
        let start = || {
            let (keep_alive, callers) = mpsc::channel(1);
            let task = tokio::spawn(self.clone().run(may_prompt, callers));
            Run {
                result: task.map(Result::unwrap_or_default).boxed().shared(),
                keep_alive: Some(keep_alive),
                closed: self.closed.clone(),
            }
        };
        Ok(state.run.get_or_insert_with(start).clone())
    }

    async fn run(
        self,
        may_prompt: bool,
        mut callers: mpsc::Receiver<Infallible>,
    ) -> Option<Refreshed> {
        let hung = async {
            sleep(PLUGIN_TIMEOUT).await;
            self.state().run.as_mut()?.keep_alive = None;
            callers.recv().await
        };
        let fetched = tokio::select! {
            biased;
            () = self.closed.cancelled() => return None,
            fetched = self.fetch(may_prompt) => fetched,
            _ = hung => return None,
        };
        match fetched {
            Ok(next) => self
                .closed
                .run_until_cancelled(self.store(next))
                .await
                .map(Ok),
            Err(cause) => Some(Err(self.record_failure(cause))),
        }
    }

    async fn fetch(&self, may_prompt: bool) -> Result<CachedCredentials, RefreshError> {
        let mut next = CachedCredentials::default();
        match &self.source {
            Source::Static(user) => {
                next.material = match static_credentials::read(user) {
                    Ok(material) => material,
                    // Some applications delete the token file after startup.
                    Err(error) => self.last().ok_or(error)?.material.clone(),
                };
                if static_credentials::uses_files(user) {
                    next.expires_at = self.now().checked_add(FILE_REREAD_INTERVAL).ok();
                }
            }
            Source::Plugin(plugin) => {
                let output = plugin.run(may_prompt).await?;
                next.material = static_credentials::from_plugin(
                    output.token.as_deref(),
                    output.client_certificate_data,
                    output.client_key_data,
                )?;
                // An expiry in the past indicates clock skew, so only the server can reject them.
                if let Some(until) = output
                    .expiration_timestamp
                    .filter(|until| until.0 > self.now())
                {
                    let lifetime = until.0.duration_since(self.now()).unsigned_abs();
                    next.refresh_at = until.0.checked_sub(REFRESH_LEAD_MAX.min(lifetime / 3)).ok();
                    next.expires_at = Some(until.0);
                }
            }
        }
        Ok(next)
    }

    /// Notifies the listeners while the previous credentials still work, then replaces those.
    async fn store(&self, mut next: CachedCredentials) -> Arc<CachedCredentials> {
        let was_rejected = self
            .last()
            .is_some_and(|cached| cached.is_rejected.load(Relaxed));
        next.replaced_at = was_rejected.then(Instant::now);
        let next = Arc::new(next);

        if let Some(before) = self
            .last()
            .filter(|before| !was_rejected && !before.is_same(&next))
        {
            let listeners = self.state().listeners.clone();
            let alive = listeners.iter().filter_map(Weak::upgrade);
            join_all(
                alive.map(|listener| listener.renewed(Arc::clone(&before), Arc::clone(&next))),
            )
            .await;
        }

        let mut state = self.state();
        state.cached = Some(Arc::clone(&next));
        state.failed = None;
        next
    }

    fn record_failure(&self, cause: RefreshError) -> CredentialsError {
        let kind = match &cause {
            RefreshError::Plugin(error) if error.is_transient() => LoginFailure::Transient,
            _ => LoginFailure::Permanent,
        };
        let error = CredentialsError::new(cause);
        self.state().failed = Some(Failed {
            at: Instant::now(),
            error: error.clone(),
            kind,
        });

        // Requests continue with these credentials, so none of them returns the error.
        if let Some(cached) = self.valid() {
            cached.is_rejected.store(false, Relaxed);
            warn!(target: "sluice::client", %error, "failed to refresh credentials");
        }
        error
    }
}

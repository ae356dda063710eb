//! Credential cache with refresh-ahead.
//!
//! - An exec plugin runs once per process for all connections that share a kubeconfig entry. It
//!   runs again before its credentials expire, and when the server rejects them.
//! - Credential files are reread every minute, and when the server rejects their contents.
//! - Valid credentials stay in use during a refresh. If the refresh fails, they are used until they
//!   expire.
//!
//! This module never contacts the server.

use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use futures::future::BoxFuture;
use jiff::Timestamp;
use kube::config::AuthInfo;
use serde_json::json;
use tokio::sync::{OwnedMutexGuard, oneshot};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::exec_plugin::{Plugin, PluginError};
use super::static_credentials::{self, AuthMaterial, StaticCredentialsError};
use crate::data::{CredentialsError, PLUGIN_TIMEOUT, locked, login_timed_out, login_timeout};

/// Plugin credentials are refreshed when a third of their lifetime remains, but at most this long
/// before they expire.
const REFRESH_LEAD_MAX: Duration = Duration::from_secs(300);
/// How often credential files are reread.
const FILE_REREAD_INTERVAL: Duration = Duration::from_secs(60);
/// Delay before retrying a failed refresh while the old credentials are still valid.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum interval before another refresh after a failure, or after fresh credentials were
/// rejected.
const REFRESH_COOLDOWN: Duration = Duration::from_secs(1);
/// Maximum number of plugins cached per process.
const PLUGINS_MAX: usize = 64;

/// Receives the result of a refresh.
type RefreshReceiver = oneshot::Receiver<Result<(), CredentialsError>>;

/// The cause of a failed refresh.
#[derive(Debug, thiserror::Error)]
enum RefreshError {
    #[error(transparent)]
    Static(#[from] StaticCredentialsError),
    #[error("credential plugin {0}")]
    Plugin(#[from] PluginError),
    #[error("{}", login_timed_out(.plugin, *.allowed))]
    LoginTimeout { plugin: String, allowed: Duration },
    #[error("failed to start the credential refresh thread: {0}")]
    NoThread(std::io::Error),
}

fn thread_exited() -> CredentialsError {
    RefreshError::NoThread(std::io::Error::other("the thread exited unexpectedly")).into()
}

impl From<RefreshError> for CredentialsError {
    fn from(reason: RefreshError) -> Self {
        Self::new(reason)
    }
}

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
#[derive(Debug)]
pub(crate) struct CachedCredentials {
    pub(super) material: AuthMaterial,
    obtained_at: Instant,
    /// When to refresh (`refresh_at`), and when the credentials expire (`expires_at`).
    refresh_at: Option<Timestamp>,
    expires_at: Option<Timestamp>,
    /// Whether they were obtained because the server rejected the previous ones.
    after_rejection: bool,
}

impl CachedCredentials {
    /// Returns whether both present the same credentials to the server.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.material == other.material
    }
}

/// The reason for a refresh.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trigger {
    /// A caller is waiting for the login, and decides when to abandon it.
    Caller,
    /// The credentials have expired, or are about to.
    Expiry,
    /// The server has rejected the credentials.
    Rejection,
}

pub(super) enum Source {
    Static(Box<AuthInfo>),
    Plugin(Arc<dyn Plugin>),
}

/// The credentials of one kubeconfig user.
pub(crate) struct Credentials {
    source: Source,
    inner: Mutex<CredentialsState>,
    /// Held during a refresh, so that only one task refreshes at a time.
    refresh_lock: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct CredentialsState {
    cached: Option<Arc<CachedCredentials>>,
    failed: Option<(Instant, CredentialsError)>,
    listeners: Vec<Weak<dyn BeforeRenewal>>,
}

/// Plugin credentials by kubeconfig entry. The key includes the process ID, so a forked child runs
/// the plugin again.
static PLUGINS: Mutex<Vec<(String, Arc<Credentials>)>> = Mutex::new(Vec::new());

impl Credentials {
    /// Returns the credentials of `user`. Users with the same plugin entry share them.
    pub(super) fn of(user: &AuthInfo) -> Arc<Self> {
        let Some(exec) = static_credentials::plugin(user) else {
            return Self::new(Source::Static(Box::new(user.clone())));
        };

        let cluster = &exec.cluster;
        let key = json!([std::process::id(), exec, cluster, exec.drop_env]).to_string();
        let mut plugins = locked(&PLUGINS);
        if let Some((_, known)) = plugins.iter().find(|(of, _)| *of == key) {
            return Arc::clone(known);
        }

        if plugins.len() >= PLUGINS_MAX {
            plugins.remove(0);
        }
        let new = Self::new(Source::Plugin(Arc::new(exec.clone())));
        plugins.push((key, Arc::clone(&new)));
        new
    }

    pub(super) fn new(source: Source) -> Arc<Self> {
        Arc::new(Self {
            source,
            inner: Mutex::default(),
            refresh_lock: Arc::default(),
        })
    }

    /// Registers a listener that is notified before refreshed credentials are used.
    pub(crate) fn subscribe(&self, listener: Weak<dyn BeforeRenewal>) {
        let listeners = &mut self.inner().listeners;
        listeners.retain(|listener| listener.strong_count() > 0);
        listeners.push(listener);
    }

    /// Returns valid credentials, and starts a background refresh if one is due.
    pub(crate) async fn current(
        self: &Arc<Self>,
    ) -> Result<Arc<CachedCredentials>, CredentialsError> {
        if let Some(cached) = self.valid() {
            if self.due_in().is_some_and(|due| due.is_zero())
                && let Ok(refresh_lock) = Arc::clone(&self.refresh_lock).try_lock_owned()
            {
                let this = Arc::clone(self);
                tokio::spawn(async move {
                    if let Err(error) = this.refresh(refresh_lock, Trigger::Expiry).await {
                        warn!(target: "sluice::client", %error, "failed to refresh credentials");
                    }
                });
            }
            return Ok(cached);
        }
        self.obtain(Trigger::Expiry).await
    }

    /// Obtains valid credentials, without a timeout. Dropping the future kills the plugin.
    pub(crate) async fn log_in(&self) -> Result<(), CredentialsError> {
        self.obtain(Trigger::Caller).await.map(drop)
    }

    async fn obtain(&self, trigger: Trigger) -> Result<Arc<CachedCredentials>, CredentialsError> {
        let refresh_lock = Arc::clone(&self.refresh_lock).lock_owned().await;
        match self.valid() {
            Some(cached) => Ok(cached),
            None => self.refresh(refresh_lock, trigger).await,
        }
    }

    /// Returns the time until the next refresh, if one is scheduled.
    pub(crate) fn due_in(&self) -> Option<Duration> {
        let inner = self.inner();
        let due = inner.cached.as_ref()?.refresh_at?;
        let left = Duration::try_from(due.duration_since(self.now())).unwrap_or_default();
        let failed = inner.failed.as_ref().map(|(at, _)| at.elapsed());
        let backoff = failed.map_or(Duration::ZERO, |ago| RETRY_INTERVAL.saturating_sub(ago));
        Some(left.max(backoff))
    }

    /// Returns the plugin's command if there are no valid credentials.
    pub(crate) fn pending_plugin(&self) -> Option<&str> {
        let Source::Plugin(exec) = &self.source else {
            return None;
        };
        if self.valid().is_some() {
            return None;
        }
        Some(exec.command())
    }

    /// Blocks until valid credentials are available, on behalf of a caller with this timeout.
    pub(super) fn ready(
        self: &Arc<Self>,
        timeout: Option<Duration>,
    ) -> Result<(), CredentialsError> {
        if self.valid().is_some() {
            return Ok(());
        }

        let (thread, mut receiver) = self.refresh_on_thread(timeout)?;
        let _ = thread.join();
        receiver.try_recv().unwrap_or_else(|_| Err(thread_exited()))
    }

    /// Like [`Credentials::ready`], but asynchronous. Unlike `current`, does not require a runtime.
    pub(super) async fn wait_ready(
        self: &Arc<Self>,
        timeout: Option<Duration>,
    ) -> Result<(), CredentialsError> {
        if self.valid().is_some() {
            return Ok(());
        }

        let (_, receiver) = self.refresh_on_thread(timeout)?;
        receiver.await.unwrap_or_else(|_| Err(thread_exited()))
    }

    /// Obtains valid credentials on a dedicated thread. Dropping the receiver cancels the refresh.
    fn refresh_on_thread(
        self: &Arc<Self>,
        timeout: Option<Duration>,
    ) -> Result<(JoinHandle<()>, RefreshReceiver), CredentialsError> {
        let this = Arc::clone(self);
        let (mut sender, receiver) = oneshot::channel();
        let thread = std::thread::Builder::new().name("sluice-login".to_owned());

        let spawned = thread.spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            let done = match runtime {
                Ok(runtime) => runtime.block_on(async {
                    tokio::select! {
                        biased;
                        done = this.log_in_within(timeout) => done,
                        () = sender.closed() => Ok(()),
                    }
                }),
                Err(error) => Err(RefreshError::NoThread(error).into()),
            };
            let _ = sender.send(done);
        });
        Ok((spawned.map_err(RefreshError::NoThread)?, receiver))
    }

    async fn log_in_within(
        self: &Arc<Self>,
        timeout: Option<Duration>,
    ) -> Result<(), CredentialsError> {
        let (Source::Plugin(exec), Some(timeout)) = (&self.source, timeout) else {
            return self.log_in().await;
        };

        let allowed = login_timeout(timeout);
        let Ok(result) = tokio::time::timeout(allowed, self.log_in()).await else {
            let plugin = exec.command().to_owned();
            return Err(RefreshError::LoginTimeout { plugin, allowed }.into());
        };
        result
    }

    /// Returns credentials to replace those that the server rejected, or `None` if there are no
    /// others.
    pub(super) async fn replace_rejected(
        self: &Arc<Self>,
        rejected: &Arc<CachedCredentials>,
    ) -> Option<Arc<CachedCredentials>> {
        if matches!(&self.source, Source::Static(user) if !static_credentials::uses_files(user)) {
            return None;
        }

        let refresh_lock = Arc::clone(&self.refresh_lock).lock_owned().await;
        let held = self.inner().cached.clone();
        if let Some(newer) = held.filter(|held| !Arc::ptr_eq(held, rejected)) {
            return Some(newer);
        }
        if rejected.after_rejection && rejected.obtained_at.elapsed() < REFRESH_COOLDOWN {
            return None;
        }

        match self.refresh(refresh_lock, Trigger::Rejection).await {
            Ok(next) => Some(next).filter(|next| next.material != rejected.material),
            Err(error) => {
                warn!(target: "sluice::client", %error, "the server rejected the credentials, \
                     and refreshing them failed");
                None
            }
        }
    }

    /// Returns the latest credentials, even if they have expired.
    pub(crate) fn last(&self) -> Option<Arc<CachedCredentials>> {
        self.inner().cached.clone()
    }

    fn now(&self) -> Timestamp {
        match &self.source {
            Source::Plugin(plugin) => plugin.now(),
            Source::Static(_) => Timestamp::now(),
        }
    }

    fn inner(&self) -> MutexGuard<'_, CredentialsState> {
        locked(&self.inner)
    }

    fn valid(&self) -> Option<Arc<CachedCredentials>> {
        let held = self.inner().cached.clone();
        held.filter(|cached| {
            cached
                .expires_at
                .is_none_or(|expires_at| expires_at > self.now())
        })
    }

    /// Refreshes the credentials. On failure, the requests that were waiting for the lock get the
    /// same error.
    async fn refresh(
        &self,
        refresh_lock: OwnedMutexGuard<()>,
        trigger: Trigger,
    ) -> Result<Arc<CachedCredentials>, CredentialsError> {
        let rejected = trigger == Trigger::Rejection;
        let (before, failed) = {
            let inner = self.inner();
            (inner.cached.clone(), inner.failed.clone())
        };
        if let Some((at, error)) = failed
            && at.elapsed() < REFRESH_COOLDOWN
        {
            return Err(error);
        }

        let fetched = match &self.source {
            Source::Static(user) => static_credentials::read(user)
                .map(|material| (material, None))
                .map_err(RefreshError::from),
            Source::Plugin(exec) => run_plugin(exec.as_ref(), trigger, before.is_none()).await,
        };
        let (material, until) = match fetched {
            Ok(fetched) => fetched,
            // The previous credentials may still work: some applications delete the token file
            // after startup.
            Err(_) if matches!(self.source, Source::Static(_)) && before.is_some() => {
                let last = before.as_ref().map(|it| it.material.clone());
                (last.unwrap_or_default(), None)
            }
            Err(reason) => {
                let error = CredentialsError::from(reason);
                self.inner().failed = Some((Instant::now(), error.clone()));
                return Err(error);
            }
        };

        let (refresh_at, expires_at) = match &self.source {
            Source::Static(user) if static_credentials::uses_files(user) => {
                (None, self.now().checked_add(FILE_REREAD_INTERVAL).ok())
            }
            Source::Static(_) => (None, None),
            Source::Plugin(_) => refresh_schedule(self.now(), until),
        };
        let next = Arc::new(CachedCredentials {
            material,
            obtained_at: Instant::now(),
            refresh_at,
            expires_at,
            after_rejection: rejected,
        });

        if let Some(before) = before.filter(|before| !rejected && before.material != next.material)
        {
            self.notify_listeners(&before, &next).await;
        }

        let mut inner = self.inner();
        inner.cached = Some(Arc::clone(&next));
        inner.failed = None;
        drop(refresh_lock);
        Ok(next)
    }

    async fn notify_listeners(
        &self,
        before: &Arc<CachedCredentials>,
        next: &Arc<CachedCredentials>,
    ) {
        let listeners: Vec<_> = self
            .inner()
            .listeners
            .iter()
            .filter_map(Weak::upgrade)
            .collect();

        let listeners = listeners
            .into_iter()
            .map(|listener| listener.renewed(Arc::clone(before), Arc::clone(next)));
        futures::future::join_all(listeners).await;
    }
}

/// Runs a plugin. Only a caller's first login may prompt, because a command can own the terminal later.
async fn run_plugin(
    exec: &dyn Plugin,
    trigger: Trigger,
    is_first: bool,
) -> Result<(AuthMaterial, Option<Timestamp>), RefreshError> {
    debug!(target: "sluice::client", plugin = exec.command(), "running credential plugin");
    let output = if trigger == Trigger::Caller {
        exec.run(is_first).await?
    } else {
        let result = tokio::time::timeout(PLUGIN_TIMEOUT, exec.run(false)).await;
        result.map_err(|_| RefreshError::LoginTimeout {
            plugin: exec.command().to_owned(),
            allowed: PLUGIN_TIMEOUT,
        })??
    };

    let material = static_credentials::from_plugin(
        output.token.as_deref(),
        output.client_certificate_data,
        output.client_key_data,
    )?;
    Ok((material, output.expiration_timestamp.map(|until| until.0)))
}

/// Returns when to refresh plugin credentials and when they expire. Credentials that have already
/// expired indicate clock skew, and are used until the server rejects them.
fn refresh_schedule(
    now: Timestamp,
    until: Option<Timestamp>,
) -> (Option<Timestamp>, Option<Timestamp>) {
    let lifetime = until.and_then(|until| Duration::try_from(until.duration_since(now)).ok());
    match lifetime.filter(|lifetime| !lifetime.is_zero()) {
        Some(lifetime) => (
            now.checked_add(lifetime - REFRESH_LEAD_MAX.min(lifetime / 3))
                .ok(),
            until,
        ),
        None => (None, None),
    }
}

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
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use http::HeaderValue;
use jiff::Timestamp;
use kube::config::{AuthInfo, ExecConfig};
use serde_json::json;
use tokio::sync::{OwnedMutexGuard, oneshot};
use tracing::{debug, warn};

use super::given::{self, GivenError};
use super::plugin::{self, PluginError};
use crate::data::{CredentialsError, locked};

/// Plugin credentials are refreshed when a third of their lifetime remains, but at most this long
/// before they expire.
const LEAD_MAX: Duration = Duration::from_secs(300);
/// How often credential files are reread.
const READ_EVERY: Duration = Duration::from_secs(60);
/// Timeout for a plugin refresh. The first run has no timeout, because it may prompt the user.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay before retrying a failed refresh while the old credentials are still valid.
const RETRY_EVERY: Duration = Duration::from_secs(10);
/// Minimum interval before another refresh after a failure, or after fresh credentials were
/// rejected.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of plugins cached per process.
const PLUGINS_MAX: usize = 64;

/// Receives the result of a refresh.
type Answer = oneshot::Receiver<Result<(), CredentialsError>>;

/// The cause of a failed refresh.
#[derive(Debug, thiserror::Error)]
enum Reason {
    #[error(transparent)]
    Given(#[from] GivenError),
    #[error("credential plugin {0}")]
    Plugin(#[from] PluginError),
    #[error("the credential plugin timed out after {} s", REFRESH_TIMEOUT.as_secs())]
    Late,
    #[error("failed to start the credential refresh thread: {0}")]
    NoThread(std::io::Error),
}

fn broken() -> CredentialsError {
    Reason::NoThread(std::io::Error::other("the thread exited unexpectedly")).into()
}

impl From<Reason> for CredentialsError {
    fn from(reason: Reason) -> Self {
        Self::new(reason)
    }
}

/// The credentials that are presented to the server.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Shown {
    pub(super) authorization: Option<HeaderValue>,
    pub(super) certificate: Option<Certificate>,
}

/// A client certificate and its key, as base64-encoded PEM like in a kubeconfig.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Certificate {
    pub(super) certificate: String,
    pub(super) key: String,
}

impl std::fmt::Debug for Certificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Certificate")
    }
}

/// A listener that is notified before refreshed credentials are used.
pub(crate) trait BeforeRenewal: Send + Sync {
    /// Called before `next` replaces `before`. Both stay valid until the future completes.
    fn renewed(self: Arc<Self>, before: Arc<Proof>, next: Arc<Proof>) -> BoxFuture<'static, ()>;
}

/// One generation of credentials, used until the next refresh.
#[derive(Debug)]
pub(crate) struct Proof {
    pub(super) shown: Shown,
    since: Instant,
    /// When to refresh (`refresh_at`), and when the credentials expire (`expires_at`).
    due: Option<Timestamp>,
    over: Option<Timestamp>,
    /// Whether they were obtained because the server rejected the previous ones.
    after_refusal: bool,
}

impl Proof {
    /// Returns whether both present the same credentials to the server.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.shown == other.shown
    }
}

enum Source {
    Given(Box<AuthInfo>),
    Plugin(Box<ExecConfig>),
}

/// The credentials of one kubeconfig user.
pub(crate) struct Credentials {
    source: Source,
    inner: Mutex<Inner>,
    /// Held during a refresh, so that only one task refreshes at a time.
    turn: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct Inner {
    proof: Option<Arc<Proof>>,
    failed: Option<(Instant, CredentialsError)>,
    told: Vec<Weak<dyn BeforeRenewal>>,
}

/// Plugin credentials by kubeconfig entry. The key includes the process ID, so a forked child runs
/// the plugin again.
static PLUGINS: Mutex<Vec<(String, Arc<Credentials>)>> = Mutex::new(Vec::new());

impl Credentials {
    /// Returns the credentials of `user`. Users with the same plugin entry share them.
    pub(super) fn of(user: &AuthInfo) -> Arc<Self> {
        let Some(exec) = given::plugin(user) else {
            return Self::new(Source::Given(Box::new(user.clone())));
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
        let new = Self::new(Source::Plugin(Box::new(exec.clone())));
        plugins.push((key, Arc::clone(&new)));
        new
    }

    fn new(source: Source) -> Arc<Self> {
        Arc::new(Self {
            source,
            inner: Mutex::default(),
            turn: Arc::default(),
        })
    }

    /// Registers a listener that is notified before refreshed credentials are used.
    pub(crate) fn tell(&self, listener: Weak<dyn BeforeRenewal>) {
        let told = &mut self.inner().told;
        told.retain(|listener| listener.strong_count() > 0);
        told.push(listener);
    }

    /// Returns valid credentials, and starts a background refresh if one is due.
    pub(crate) async fn current(self: &Arc<Self>) -> Result<Arc<Proof>, CredentialsError> {
        if let Some(proof) = self.valid() {
            if self.due_in().is_some_and(|due| due.is_zero())
                && let Ok(turn) = Arc::clone(&self.turn).try_lock_owned()
            {
                let this = Arc::clone(self);
                tokio::spawn(async move {
                    if let Err(error) = this.obtain(turn, false).await {
                        warn!(target: "sluice::client", %error, "failed to refresh credentials");
                    }
                });
            }
            return Ok(proof);
        }
        let turn = Arc::clone(&self.turn).lock_owned().await;
        match self.valid() {
            Some(proof) => Ok(proof),
            None => self.obtain(turn, false).await,
        }
    }

    /// Returns the time until the next refresh, if one is scheduled.
    pub(crate) fn due_in(&self) -> Option<Duration> {
        let inner = self.inner();
        let due = inner.proof.as_ref()?.due?;
        let left = Duration::try_from(due.duration_since(Timestamp::now())).unwrap_or_default();
        let failed = inner.failed.as_ref().map(|(at, _)| at.elapsed());
        let pause = failed.map_or(Duration::ZERO, |ago| RETRY_EVERY.saturating_sub(ago));
        Some(left.max(pause))
    }

    /// Blocks until valid credentials are available.
    pub(super) fn ready(self: &Arc<Self>) -> Result<(), CredentialsError> {
        if self.valid().is_some() {
            return Ok(());
        }
        let (thread, mut answer) = self.ask_apart()?;
        let _ = thread.join();
        answer.try_recv().unwrap_or_else(|_| Err(broken()))
    }

    /// Waits until valid credentials are available. Unlike `current`, does not require a runtime.
    pub(super) async fn obtained(self: &Arc<Self>) -> Result<(), CredentialsError> {
        if self.valid().is_some() {
            return Ok(());
        }
        let (_, answer) = self.ask_apart()?;
        answer.await.unwrap_or_else(|_| Err(broken()))
    }

    /// Obtains valid credentials on a dedicated thread. Dropping the receiver cancels the refresh.
    fn ask_apart(self: &Arc<Self>) -> Result<(JoinHandle<()>, Answer), CredentialsError> {
        let this = Arc::clone(self);
        let (mut tell, answer) = oneshot::channel();
        let thread = std::thread::Builder::new().name("sluice-login".to_owned());
        let asked = thread.spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            let done = match runtime {
                Ok(runtime) => runtime.block_on(async {
                    tokio::select! {
                        biased;
                        done = this.current() => done.map(drop),
                        () = tell.closed() => Ok(()),
                    }
                }),
                Err(error) => Err(Reason::NoThread(error).into()),
            };
            let _ = tell.send(done);
        });
        Ok((asked.map_err(Reason::NoThread)?, answer))
    }

    /// Returns credentials to replace those that the server rejected, or `None` if there are no
    /// others.
    pub(super) async fn instead_of(self: &Arc<Self>, refused: &Arc<Proof>) -> Option<Arc<Proof>> {
        if matches!(&self.source, Source::Given(user) if !given::changes(user)) {
            return None;
        }
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let held = self.inner().proof.clone();
        if let Some(newer) = held.filter(|held| !Arc::ptr_eq(held, refused)) {
            return Some(newer);
        }
        if refused.after_refusal && refused.since.elapsed() < PAUSE {
            return None;
        }
        match self.obtain(turn, true).await {
            Ok(next) => Some(next).filter(|next| next.shown != refused.shown),
            Err(error) => {
                warn!(target: "sluice::client", %error, "the server rejected the credentials, and refreshing them failed");
                None
            }
        }
    }

    /// Returns the latest credentials, even if they have expired.
    pub(super) fn last(&self) -> Option<Arc<Proof>> {
        self.inner().proof.clone()
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        locked(&self.inner)
    }

    fn valid(&self) -> Option<Arc<Proof>> {
        let held = self.inner().proof.clone();
        held.filter(|proof| proof.over.is_none_or(|over| over > Timestamp::now()))
    }

    /// Refreshes the credentials. On failure, the requests that were waiting for the lock get the
    /// same error.
    async fn obtain(
        &self,
        turn: OwnedMutexGuard<()>,
        refused: bool,
    ) -> Result<Arc<Proof>, CredentialsError> {
        let (before, failed) = {
            let inner = self.inner();
            (inner.proof.clone(), inner.failed.clone())
        };
        if let Some((at, error)) = failed
            && at.elapsed() < PAUSE
        {
            return Err(error);
        }
        let asked = match &self.source {
            Source::Given(user) => given::read(user)
                .map(|shown| (shown, None))
                .map_err(Reason::from),
            Source::Plugin(exec) => ask(exec, before.is_none()).await,
        };
        let (shown, until) = match asked {
            Ok(asked) => asked,
            // The previous credentials may still work: some applications delete the token file
            // after startup.
            Err(_) if matches!(self.source, Source::Given(_)) && before.is_some() => {
                let last = before.as_ref().map(|it| it.shown.clone());
                (last.unwrap_or_default(), None)
            }
            Err(reason) => {
                let error = CredentialsError::from(reason);
                self.inner().failed = Some((Instant::now(), error.clone()));
                return Err(error);
            }
        };
        let (due, over) = match &self.source {
            Source::Given(user) if given::changes(user) => (None, later(READ_EVERY)),
            Source::Given(_) => (None, None),
            Source::Plugin(_) => times(until),
        };
        let next = Arc::new(Proof {
            shown,
            since: Instant::now(),
            due,
            over,
            after_refusal: refused,
        });
        if let Some(before) = before.filter(|before| !refused && before.shown != next.shown) {
            self.hand_over(&before, &next).await;
        }
        let mut inner = self.inner();
        (inner.proof, inner.failed) = (Some(Arc::clone(&next)), None);
        drop(turn);
        Ok(next)
    }

    async fn hand_over(&self, before: &Arc<Proof>, next: &Arc<Proof>) {
        let told: Vec<_> = self.inner().told.iter().filter_map(Weak::upgrade).collect();
        let told = told
            .into_iter()
            .map(|listener| listener.renewed(Arc::clone(before), Arc::clone(next)));
        futures::future::join_all(told).await;
    }
}

/// Runs a plugin. The `first` run has no timeout and may prompt the user.
async fn ask(exec: &ExecConfig, first: bool) -> Result<(Shown, Option<Timestamp>), Reason> {
    debug!(target: "sluice::client", plugin = exec.command, "running credential plugin");
    let running = plugin::run(exec, first);
    let given = match first {
        true => running.await?,
        false => {
            let within = tokio::time::timeout(REFRESH_TIMEOUT, running).await;
            within.map_err(|_| Reason::Late)??
        }
    };
    let shown = given::shown(
        given.token.as_deref(),
        given.client_certificate_data,
        given.client_key_data,
    )?;
    Ok((shown, given.expiration_timestamp.map(|until| until.0)))
}

/// Returns when to refresh plugin credentials and when they expire. Credentials that have already
/// expired indicate clock skew, and are used until the server rejects them.
fn times(until: Option<Timestamp>) -> (Option<Timestamp>, Option<Timestamp>) {
    let now = Timestamp::now();
    let life = until.and_then(|until| Duration::try_from(until.duration_since(now)).ok());
    match life.filter(|life| !life.is_zero()) {
        Some(life) => (later(life - LEAD_MAX.min(life / 3)), until),
        None => (None, None),
    }
}

fn later(after: Duration) -> Option<Timestamp> {
    Timestamp::now().checked_add(after).ok()
}

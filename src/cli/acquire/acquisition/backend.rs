//! Adapter between the SDK and `sluice run`, `lock`, `acquire`, `hold` and `rate-limit`.
//!
//! Translates command-line requests into SDK requests. [`super::acquire_error`] translates the
//! SDK's errors.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use kube::Config;
use tokio::sync::{Mutex, OnceCell};

use super::held::{Held, RELEASE_TIMEOUT};
use super::keys::key;
use super::outage::IfUnavailable;
use super::request_args::{ValidatedRequest, limit_key};
use super::warnings::{self, Warn};
use super::{acquire_error, name_variables, nested};
use crate::api::key::Key;
use crate::api::request::{Amount, MentionKind};
use crate::api::worker;
use crate::cli::args::{Scope, Server};
use crate::cli::error::{CliError, with_exit_code};
use crate::cli::exit;
use crate::cli::output;
use crate::cli::output::table::printable;
use crate::cli::poll;
use crate::cli::query::read::limits;
use crate::client::store::Wanted;
use crate::client::store::{Retryable as _, ServerStartup};
use crate::client::{Client, Health, OnDemandLock, Pod, Request, TryAcquireError};

/// Delay before any progress is displayed, since most requests are granted immediately.
pub(super) const INITIAL_DELAY: Duration = Duration::from_secs(1);

/// Timeout for closing the client if the API server is not responding. Its claims are left to
/// expire.
const OUTAGE_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Minimum time allowed for connecting, so that a short `--timeout` does not fail where
/// `--timeout 0` succeeds. It covers one `Retry-After` of a second.
const CONNECT_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// How long the reads that identify families are retried.
const READ_RETRY_WINDOW: Duration = Duration::from_secs(30);

/// How often a waiting command checks that a controller is running. Infrequent, because many
/// commands may be waiting concurrently.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Acquires slots for a subcommand.
///
/// Connects lazily on the first request, so that `--timeout` and signals can interrupt a slow
/// login.
pub(crate) struct Backend {
    scope: Scope,
    config: Config,
    namespace: String,
    pod: Option<Pod>,
    warn: Warn,
    connected: OnceCell<Connected>,
    /// The request, once its worker is resolved.
    resolved: OnceLock<ValidatedRequest>,
    /// Whether the command has already waited for its release, so that closing need not.
    was_release_awaited: Arc<AtomicBool>,
    /// The time of the last controller health check, and its warning if no controller is running.
    controller_warning: Mutex<Option<(Instant, Option<String>)>>,
}

/// The level of detail in an explanation of why a request is waiting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Detail {
    /// Includes the request and the claim names of all holders.
    Full,
    /// For a terminal status line: omits the request, and the long, random claim names of holders
    /// that have a description.
    Brief,
}

struct Connected {
    client: Client,
    server: Server,
    logged_in_at: OnceLock<Instant>,
}

impl Backend {
    /// Creates a backend. If `pod` is set, slots are held for the lifetime of that pod. `warn`
    /// displays warnings about options.
    pub(crate) async fn open(
        scope: &Scope,
        pod: Option<Pod>,
        warn: Warn,
    ) -> Result<Self, CliError> {
        warnings::forward_from_sdk(warn);
        let (config, namespace) = scope.config().await?;
        Ok(Self {
            scope: scope.clone(),
            config,
            namespace,
            pod,
            warn,
            connected: OnceCell::new(),
            resolved: OnceLock::new(),
            was_release_awaited: Arc::default(),
            controller_warning: Mutex::default(),
        })
    }

    async fn connected(&self) -> Result<&Connected, CliError> {
        let connect = || async {
            // A command acquires once, and a pooled claim's lease has another token than its use.
            let mut builder = Client::builder()
                .config(self.config.clone())
                .own_claims()
                .namespace(self.namespace.clone());
            if let Some(pod) = &self.pod {
                builder = builder.pod(pod.clone());
            }

            Ok::<_, CliError>(Connected {
                client: builder.build_before_login()?,
                server: self.scope.open_before_login().await?,
                logged_in_at: OnceLock::new(),
            })
        };
        self.connected.get_or_try_init(connect).await
    }

    /// Returns the namespace in which claims are created.
    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns the state that the command's other connections must share with its client.
    pub(crate) async fn server_startup(&self) -> Result<ServerStartup, CliError> {
        Ok(self.connected().await?.client.server_startup().clone())
    }

    /// Returns the SDK's form of a prepared request.
    pub(crate) async fn request(&self, request: &ValidatedRequest) -> Result<Request, CliError> {
        Ok(sdk_request(&self.connected().await?.client, request))
    }

    /// Acquires slots and locks, waiting until they are granted.
    pub(crate) async fn acquire(&self, request: &ValidatedRequest) -> Result<Held, CliError> {
        let request = self.prepare(request).await?;
        let connected = self.connected().await?;

        let sdk_request = sdk_request(&connected.client, &request);
        let result = if request.timeout == Some(Duration::ZERO) {
            sdk_request.try_acquire().await
        } else {
            sdk_request.acquire().await.map_err(TryAcquireError::from)
        };

        match result {
            Ok(slots) => {
                if let Some((requested, (_, lease))) = request.lease.zip(slots.lease())
                    && lease < requested
                {
                    (self.warn)(&format!(
                        "--lease is lowered from {} s to {} s, the maximum that a requested \
                         limit or lock allows (spec.leaseDurationSeconds)",
                        requested.as_secs(),
                        lease.as_secs()
                    ));
                }

                // On failure, dropping the guard releases the slots, and `close` waits for that.
                let name_variables =
                    name_variables::build(&request.mentions, &slots.names_by_segment())?;
                Ok(Held {
                    grace: request.outage.grace_for(&connected.server, &slots).await?,
                    on_loss: request.outage.on_loss,
                    slots,
                    name_variables,
                    namespace: self.namespace().to_owned(),
                    was_release_awaited: Arc::clone(&self.was_release_awaited),
                })
            }
            Err(error) => {
                Err(acquire_error::to_cli_error(&connected.server, &request, error).await)
            }
        }
    }

    /// Consumes slots from a rate limit.
    pub(crate) async fn take(&self, request: &ValidatedRequest) -> Result<(), CliError> {
        let request = self.prepare(request).await?;
        let connected = self.connected().await?;

        let mut rate = connected.client.rate_limit(Vec::<String>::new());
        for mention in &request.mentions {
            if let Amount::Slots(slots) | Amount::Rate(slots) = mention.amount {
                rate = rate.slots(key(mention), slots);
            }
        }
        rate = rate
            .holder(request.holder.clone())
            .if_missing(request.if_missing)
            .if_unavailable(request.outage.if_unavailable.into());
        if let Some(priority) = request.priority {
            rate = rate.priority(priority);
        }

        let result = match request.timeout {
            Some(Duration::ZERO) => rate.try_acquire().await,
            Some(timeout) => rate
                .timeout(timeout)
                .deduct(request.spent)
                .acquire()
                .await
                .map_err(Into::into),
            None => rate.acquire().await.map_err(Into::into),
        };
        match result {
            Ok(()) => Ok(()),
            Err(error) => {
                Err(acquire_error::to_cli_error(&connected.server, &request, error).await)
            }
        }
    }

    /// Connects, and returns the request with its worker resolved and the elapsed time recorded.
    pub(crate) async fn prepare(
        &self,
        request: &ValidatedRequest,
    ) -> Result<ValidatedRequest, CliError> {
        let started = Instant::now();
        self.log_in(request).await?;

        let preparing = async {
            let connected = self.connected().await?;
            let resolved = self.resolve_worker(request.clone()).await?;
            self.resolved.get_or_init(|| resolved.clone());
            let nested = nested::warning(&connected.server, &resolved).await;
            for warning in resolved.warnings.iter().chain(&nested) {
                (self.warn)(warning);
            }
            Ok::<_, CliError>(resolved)
        };
        let mut prepared = if request.outage.if_unavailable == IfUnavailable::Proceed {
            let client = &self.connected().await?.client;
            tokio::select! {
                prepared = preparing => prepared?,
                // The request proceeds immediately, so it needs no worker.
                Ok(()) = client.wait_for_outage() => request.clone(),
            }
        } else if let Some(timeout) = request.timeout.filter(|timeout| !timeout.is_zero()) {
            let remaining = timeout.saturating_sub(started.elapsed());
            let allowed = remaining.max(CONNECT_TIMEOUT_MIN);
            let prepared = tokio::time::timeout(allowed, preparing).await;
            prepared.map_err(|_| {
                let message = format!(
                    "{request}: timed out connecting to the API server {} after {:.1} s",
                    self.config.cluster_url,
                    started.elapsed().as_secs_f64()
                );
                with_exit_code(exit::FAILED, message)
            })??
        } else {
            preparing.await?
        };

        prepared.spent = started.elapsed();
        Ok(prepared)
    }

    /// Connects, and waits for a credential plugin.
    async fn log_in(&self, request: &ValidatedRequest) -> Result<(), CliError> {
        let connected = self.connected().await?;
        if let Err(error) = sdk_request(&connected.client, request).log_in().await {
            return Err(with_exit_code(exit::FAILED, format!("{request}: {error}")));
        }
        connected.logged_in_at.get_or_init(Instant::now);
        Ok(())
    }

    /// Replaces each family in the request with the worker's limit. Other limits are unchanged, as
    /// they are for pods with a worker label.
    async fn resolve_worker(
        &self,
        mut request: ValidatedRequest,
    ) -> Result<ValidatedRequest, CliError> {
        let Connected { client, server, .. } = self.connected().await?;
        let is_explicit = request.worker.is_some();
        let from_environment = || Some(client.worker(None).ok()?.name().to_owned());
        let Some(worker) = request.worker.take().or_else(from_environment) else {
            return Ok(request);
        };

        let mut is_used = false;
        let retry_window = match (request.timeout, request.outage.if_unavailable) {
            (Some(Duration::ZERO), IfUnavailable::Fail) => CONNECT_TIMEOUT_MIN,
            _ => READ_RETRY_WINDOW,
        };
        let started = Instant::now();
        let deadline = started + retry_window;
        // The user may lack only this permission, so retries of a denial must leave time to acquire.
        let denial_window = request.timeout.unwrap_or(Duration::MAX) / 2;
        for mention in request.mentions.iter_mut() {
            if mention.kind() == MentionKind::Lock {
                continue;
            }

            let key = limit_key(mention, self.namespace());
            let read = async || {
                let found = limits::find(server, &key).await;
                client.server_startup().observe(&found);
                match found {
                    Ok(found) => Ok(found.as_ref().is_some_and(limits::is_family)),
                    Err(error) if error.is_denial() && started.elapsed() >= denial_window => {
                        Ok(is_explicit)
                    }
                    Err(error) => Err(error),
                }
            };
            let is_family = match poll::retry(deadline, read).await {
                Ok(is_family) => is_family,
                Err(error) if error.is_transient() => return Err(error),
                // Without permission to read the limit, only `--worker` implies that it is a family.
                Err(_) => is_explicit,
            };
            if is_family {
                mention.key = worker_key(&mention.key, &worker)?;
                is_used = true;
            }
        }

        if !is_explicit {
            request.worker_from_environment = Some(worker);
        } else if !is_used {
            request.warnings.push(format!(
                "--worker {worker} has no effect, because no requested limit has perWorker"
            ));
        }
        Ok(request)
    }

    /// Explains in one line why a request is still waiting. Empty if the reason is not known yet.
    pub(crate) async fn explain_wait(
        &self,
        request: &ValidatedRequest,
        waited: Duration,
        detail: Detail,
    ) -> String {
        // Stay silent for now: a credential plugin may be prompting on the terminal.
        let is_ready = |connected: &&Connected| {
            connected
                .logged_in_at
                .get()
                .is_some_and(|at| at.elapsed() >= INITIAL_DELAY)
        };
        let connected = self.connected.get();
        let Some(Connected { server, .. }) = connected.filter(is_ready) else {
            return String::new();
        };

        let request = self.resolved.get().unwrap_or(request);
        let prefix = match detail {
            Detail::Full => format!("waiting for {request}"),
            Detail::Brief => "waiting".to_owned(),
        };

        let mut controller_warning = self.controller_warning.lock().await;
        if controller_warning
            .as_ref()
            .is_none_or(|(checked_at, _)| checked_at.elapsed() >= HEALTH_CHECK_INTERVAL)
        {
            *controller_warning = Some((
                Instant::now(),
                acquire_error::controller_warning(server, request).await,
            ));
        }
        if let Some((_, Some(reason))) = &*controller_warning {
            return format!("{prefix}: {reason}");
        }

        let reason = self.obstacles(request, waited, detail).await;
        // Holder descriptions come from other users and must be escaped.
        printable(&format!("{prefix}: {reason}"))
    }

    /// Describes the usage and holders of the requested limits and locks. Empty until connected.
    pub(crate) async fn obstacles(
        &self,
        request: &ValidatedRequest,
        waited: Duration,
        detail: Detail,
    ) -> String {
        let connected = self
            .connected
            .get()
            .filter(|connected| connected.logged_in_at.get().is_some());
        let Some(Connected { client, .. }) = connected else {
            return String::new();
        };

        let wanted = request.mentions.iter().map(|mention| Wanted {
            lock: mention.kind() == MentionKind::Lock,
            key: key(mention),
        });
        // The claim of a joined hold belongs to another command.
        let claim = request.id.as_deref().map(str::to_owned);
        let names = request.on_demand.values();
        let (wanted, on_demand) = (wanted.collect(), names.map(OnDemandLock::new).collect());
        match detail {
            Detail::Full => client.obstacles_of(wanted, on_demand, waited, claim).await,
            Detail::Brief => {
                client
                    .brief_obstacles_of(wanted, on_demand, waited, claim)
                    .await
            }
        }
    }

    /// Closes the client, waiting for in-flight releases.
    pub(crate) async fn close(self) {
        let Some(Connected { client, .. }) = self.connected.into_inner() else {
            return;
        };

        // The warning about the outage has covered a claim that cannot be released.
        let is_reported = client.health() != Health::Healthy;
        let can_release =
            client.is_server_responding() && !self.was_release_awaited.load(Ordering::Relaxed);
        let timeout = if can_release {
            RELEASE_TIMEOUT
        } else {
            OUTAGE_CLOSE_TIMEOUT
        };

        let report = client.close(timeout).await;
        if !report.is_clean() && !is_reported {
            output::print_stderr(format_args!(
                "timed out releasing {}; the slots are freed when the lease expires",
                [report.held, report.unreleased].concat().join(", ")
            ));
        }
    }
}

fn worker_key(family: &Key, name: &str) -> Result<Key, CliError> {
    let invalid =
        |reason: String| CliError::Usage(format!("--worker {}: {reason}", printable(name)));
    let segment = worker::segment(name).map_err(|error| invalid(error.to_string()))?;
    family
        .child(&segment)
        .map_err(|error| invalid(error.to_string()))
}

/// Builds the equivalent SDK request.
fn sdk_request(client: &Client, request: &ValidatedRequest) -> Request {
    let mut sdk_request = client.request();
    for mention in &request.mentions {
        let key = key(mention);
        if let Some(lock) = request.on_demand_lock(mention) {
            sdk_request = sdk_request.lock_on_demand(lock);
            continue;
        }
        sdk_request = match mention.amount {
            // Arguments never contain rates; `sluice rate-limit` uses `take` instead.
            Amount::Slots(slots) | Amount::Rate(slots) => sdk_request.slots(key, slots),
            Amount::Exclusive => sdk_request.lock(key),
            Amount::Shared => sdk_request.lock_shared(key),
        };
    }

    sdk_request = sdk_request
        .holder(request.holder.clone())
        .if_missing(request.if_missing)
        .on_loss(request.outage.on_loss.into())
        .if_unavailable(request.outage.if_unavailable.into());
    if let Some(timeout) = request.timeout {
        sdk_request = sdk_request.timeout(timeout).deduct(request.spent);
    }
    if let Some(lease) = request.lease {
        sdk_request = sdk_request.lease(lease);
    }
    if let Some(priority) = request.priority {
        sdk_request = sdk_request.priority(priority);
    }
    if let Some(name) = &request.only_latest {
        sdk_request = sdk_request.only_latest(name);
    }
    sdk_request
}

//! An HTTP client that authenticates each request, and retries once with refreshed credentials
//! after a 401.
//!
//! A 401 means that the server did nothing, so the retry is safe. A client certificate is bound to
//! a connection: after it rotates, new requests use a new connection pool and in-flight requests
//! keep the old one.
//!
//! Dead connections are handled here for all callers. Reads and [`Repeatable`] writes are hedged,
//! and a watch never reuses a connection.
//!
//! kube's `auth_layer` runs a plugin three times per client and cannot kill it, refreshes neither
//! certificates nor a rejected token, and stalls every request during a refresh, so leases expire.

use std::error::Error;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::TryFutureExt as _;
use http::header::{AUTHORIZATION, CONNECTION};
use http::{HeaderValue, Method, Request, StatusCode};
use kube::client::Body;
use kube::{Client, Config};
use tokio::runtime::Handle;
use tokio::time::Instant;
use tower::{BoxError, Service as _, ServiceExt as _};

use super::connector::{HttpResponse, HttpService, connect};
use super::credentials::{CachedCredentials, Credentials};
use super::hedge::{Hedge, Verb};
use super::static_credentials::{AuthMaterial, Certificate, impersonation};
use super::tls::Tls;
use crate::cluster::apiserver::Repeatable;
use crate::data::locked;

/// A request that is abandoned after waiting at least this long invalidates its connection pool.
const STALE_AFTER: Duration = Duration::from_secs(2);

/// The bounds on the connections that a client has besides one for each request in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PoolBounds {
    /// The maximum number of idle connections in a pool.
    idle_max: usize,
    /// The maximum number of requests that have copies, which also bounds the load added to a failing server.
    hedged_max: usize,
}

impl PoolBounds {
    /// For the controller and the CLI, which need their open files for nothing else.
    pub(crate) const OPERATOR: Self = Self {
        idle_max: 256,
        hedged_max: 32,
    };
    /// For each of the two pools of an SDK client, whose application may have only 256 open files.
    pub(crate) const SDK: Self = Self {
        idle_max: 32,
        hedged_max: 8,
    };
}

/// The server did not respond in time.
#[derive(Debug, thiserror::Error)]
#[error("{server} did not respond within {} s", .within.as_secs())]
struct ResponseTimeout {
    server: http::Uri,
    within: Duration,
}

/// A request failed before it had a response.
#[derive(Debug, thiserror::Error)]
#[error("request to {server} failed: {}", root_cause(.source.as_ref()))]
struct ConnectionFailed {
    server: http::Uri,
    source: BoxError,
}

/// Returns the innermost error. The outer ones only name the layers of the HTTP client.
fn root_cause<'a>(mut error: &'a (dyn Error + 'static)) -> &'a dyn Error {
    while let Some(source) = error.source() {
        error = source;
    }
    error
}

/// A connection pool that concurrent requests share.
type Connections = Arc<tokio::sync::Mutex<HttpService>>;

/// Builds a connection pool.
pub(super) type Connector =
    Box<dyn Fn(&Config, Option<&Certificate>) -> kube::Result<HttpService> + Send + Sync>;

/// The current connection pool and its certificate.
type Pool = Mutex<Option<(Option<Certificate>, Connections)>>;

/// Connections to one server as one user.
pub(crate) struct AuthClient {
    /// The client configuration. Credentials live in `credentials` instead, except those of an auth
    /// provider.
    config: Config,
    credentials: Credentials,
    connector: Connector,
    pool: Pool,
    /// The pool for watches, which close their connections and share at most TLS sessions.
    watch_pool: Pool,
    hedge: Hedge,
    /// The runtime that clients are bound to.
    runtime: Handle,
    /// Timeout for receiving the response headers.
    response_timeout: Option<Duration>,
}

/// Recognises a list by its page size or selector.
fn read_verb(uri: &http::Uri) -> Verb {
    let mut names = uri
        .query()
        .unwrap_or_default()
        .split('&')
        .filter_map(|parameter| parameter.split('=').next());
    let is_watch = names.clone().any(|name| name == "watch");
    if !is_watch && names.any(|name| matches!(name, "limit" | "labelSelector" | "fieldSelector")) {
        return Verb::List;
    }
    Verb::Get
}

impl AuthClient {
    /// Creates a client that is bound to the current runtime. Fails if no connection pool can be
    /// built from the latest credentials.
    pub(super) fn open(
        config: Config,
        credentials: Credentials,
        response_timeout: Option<Duration>,
        bounds: PoolBounds,
    ) -> kube::Result<Arc<Self>> {
        let material = credentials.last().map(|cached| cached.material.clone());
        let tls = Tls::new(&config)?;
        let connector: Connector = Box::new(move |config, certificate| {
            connect(config, &tls.with_certificate(certificate)?, bounds.idle_max)
        });
        let mut auth = Self::new(config, credentials, connector, bounds);
        auth.response_timeout = response_timeout;
        auth.connections(&auth.pool, &material.unwrap_or_default())?;
        Ok(Arc::new(auth))
    }

    pub(super) fn new(
        mut config: Config,
        credentials: Credentials,
        connector: Connector,
        bounds: PoolBounds,
    ) -> Self {
        if config.auth_info.auth_provider.is_none() {
            config.auth_info = impersonation(config.auth_info);
        }

        Self {
            config,
            connector,
            pool: Pool::default(),
            watch_pool: Pool::default(),
            hedge: Hedge::new(bounds.hedged_max),
            runtime: Handle::current(),
            response_timeout: None,
            credentials,
        }
    }

    pub(crate) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Sends a request with the current credentials.
    pub(super) async fn send(
        self: Arc<Self>,
        request: Request<Body>,
    ) -> Result<HttpResponse, BoxError> {
        let cached = self.credentials.current().await?;
        let retry = clone_request(&request);
        let response = self.send_with(&cached, request).await?;
        if response.status().is_success() {
            cached.is_rejected.store(false, Ordering::Relaxed);
        }
        if response.status() != StatusCode::UNAUTHORIZED {
            return Ok(response);
        }

        let Some(retry) = retry else {
            return Ok(response);
        };
        match self.credentials.replace_rejected(&cached).await {
            Some(newer) => self.send_with(&newer, retry).await,
            None => Ok(response),
        }
    }

    /// Returns a client that keeps using these credentials, even after a refresh.
    pub(crate) fn pinned_client(self: &Arc<Self>, cached: &Arc<CachedCredentials>) -> Client {
        let auth = Arc::clone(self);
        let cached = Arc::clone(cached);
        let service = tower::service_fn(move |request| {
            let auth = Arc::clone(&auth);
            let cached = Arc::clone(&cached);
            async move { auth.send_with(&cached, request).await }
        });

        let _inside = self.runtime.enter();
        Client::new(service, self.config.default_namespace.clone())
    }

    async fn send_with(
        &self,
        cached: &CachedCredentials,
        mut request: Request<Body>,
    ) -> Result<HttpResponse, BoxError> {
        if let Some(authorization) = &cached.material.authorization {
            request
                .headers_mut()
                .insert(AUTHORIZATION, authorization.clone());
        }

        let sent = self
            .send_hedged(&cached.material, request)
            .map_err(|source| {
                let server = self.config.cluster_url.clone();
                BoxError::from(ConnectionFailed { server, source })
            });

        let Some(within) = self.response_timeout else {
            return sent.await;
        };
        match tokio::time::timeout(within, sent).await {
            Ok(response) => response,
            Err(_) => Err(Box::new(ResponseTimeout {
                server: self.config.cluster_url.clone(),
                within,
            })),
        }
    }

    async fn send_hedged(
        &self,
        material: &AuthMaterial,
        mut request: Request<Body>,
    ) -> Result<HttpResponse, BoxError> {
        let mut pool = &self.pool;
        let mut query = request.uri().query().unwrap_or_default().split('&');
        if query.any(|parameter| parameter == "watch=true") {
            pool = &self.watch_pool;
            request
                .headers_mut()
                .insert(CONNECTION, HeaderValue::from_static("close"));
        }

        let pooled = &self.connections(pool, material)?;
        let mut pending = Pending {
            pool,
            connections: pooled,
            since: Some(Instant::now()),
        };

        // A GET that upgrades its connection can execute a command.
        let is_read = request.method() == Method::GET
            && !request.headers().contains_key(http::header::UPGRADE);
        let verb = if is_read {
            read_verb(request.uri())
        } else {
            Verb::Write
        };
        let is_repeatable = is_read || request.extensions().get::<Repeatable>().is_some();

        let response = if is_repeatable && request.body().try_clone().is_some() {
            let attempt = move |is_copy: bool| {
                let request = clone_request(&request);
                async move {
                    let request = request.ok_or("the request body is a stream")?;
                    if !is_copy {
                        return send(pooled, request).await;
                    }
                    let connections = self.new_connections(material)?;
                    let response = send(&connections, request).await?;
                    // The other idle connections are probably dead too.
                    if let Some((_, current)) = &mut *locked(pool)
                        && Arc::ptr_eq(current, pooled)
                    {
                        *current = connections;
                    }
                    Ok(response)
                }
            };
            self.hedge.send(verb, attempt).await
        } else {
            send(pooled, request).await
        };
        pending.since = None;

        // A new connection may reach a healthy server. A 500 is usually a webhook's, on any server.
        if response
            .as_ref()
            .is_ok_and(|response| response.status().as_u16() > 500)
        {
            locked(pool).take_if(|(_, current)| Arc::ptr_eq(current, pooled));
        }
        response
    }

    /// Returns the connection pool for this certificate.
    fn connections(&self, pool: &Pool, material: &AuthMaterial) -> kube::Result<Connections> {
        let mut pool = locked(pool);
        if let Some((certificate, connections)) = &*pool
            && *certificate == material.certificate
        {
            return Ok(Arc::clone(connections));
        }

        let connections = self.new_connections(material)?;
        *pool = Some((material.certificate.clone(), Arc::clone(&connections)));
        Ok(connections)
    }

    fn new_connections(&self, material: &AuthMaterial) -> kube::Result<Connections> {
        let connections = (self.connector)(&self.config, material.certificate.as_ref())?;
        Ok(Arc::new(tokio::sync::Mutex::new(connections)))
    }
}

/// Drop guard for an in-flight request. Discards the connection pool if the request is abandoned
/// after [`STALE_AFTER`].
///
/// When a server or load balancer disappears without closing its connections, all idle connections
/// are dead. Each would otherwise cost another timeout, even after the server has recovered.
struct Pending<'a> {
    pool: &'a Pool,
    connections: &'a Connections,
    since: Option<Instant>,
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if self
            .since
            .is_some_and(|since| since.elapsed() >= STALE_AFTER)
        {
            locked(self.pool).take_if(|(_, pool)| Arc::ptr_eq(pool, self.connections));
        }
    }
}

impl std::fmt::Debug for AuthClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AuthClient")
            .field("server", &self.config.cluster_url)
            .finish_non_exhaustive()
    }
}

async fn send(connections: &Connections, request: Request<Body>) -> Result<HttpResponse, BoxError> {
    let response = connections.lock().await.ready().await?.call(request);
    response.await
}

/// Clones a request, or returns `None` if its body is a stream.
fn clone_request(request: &Request<Body>) -> Option<Request<Body>> {
    let mut cloned = Request::new(request.body().try_clone()?);
    cloned.method_mut().clone_from(request.method());
    cloned.uri_mut().clone_from(request.uri());
    cloned.headers_mut().clone_from(request.headers());
    cloned.extensions_mut().clone_from(request.extensions());
    Some(cloned)
}

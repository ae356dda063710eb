//! An HTTP client that authenticates each request, and retries once with refreshed credentials
//! after a 401.
//!
//! A 401 means that the server did nothing, so the retry is safe. A client certificate is bound to
//! a connection: after it rotates, new requests use a new connection pool and in-flight requests
//! keep the old one.

use std::cell::Cell;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::header::AUTHORIZATION;
use http::{Request, Response, StatusCode};
use kube::client::{Body, ClientBuilder, DynBody};
use kube::config::AuthInfo;
use kube::{Client, Config};
use serde_json::json;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tower::layer::layer_fn;
use tower::util::BoxService;
use tower::{BoxError, Service as _, ServiceExt as _};

use super::credentials::{Certificate, Credentials, Proof, Shown};
use super::given::impersonation;
use crate::data::locked;

/// A request that is abandoned after waiting at least this long invalidates its connection pool.
const STALE_AFTER: Duration = Duration::from_secs(2);

/// The server did not respond in time.
#[derive(Debug, thiserror::Error)]
#[error("{server} did not respond within {} s", .within.as_secs())]
struct Silent {
    server: http::Uri,
    within: Duration,
}

/// A response from the API server.
pub(super) type Answer = Response<Box<DynBody>>;

/// A connection pool for one client certificate.
type Connections = Arc<tokio::sync::Mutex<BoxService<Request<Body>, Answer, BoxError>>>;

/// Connections to one server as one user.
pub(crate) struct Door {
    /// The client configuration. Credentials live in `credentials` instead, except those of an auth
    /// provider.
    config: Config,
    credentials: Arc<Credentials>,
    /// The current connection pool and its certificate.
    newest: Mutex<Option<(Option<Certificate>, Connections)>>,
    /// The runtime that clients are bound to.
    runtime: Handle,
    /// Timeout for receiving the response headers.
    answers_within: Option<Duration>,
}

impl Door {
    /// Creates a client that is bound to the current runtime. Fails if no connection pool can be
    /// built from the latest credentials.
    pub(super) fn open(
        mut config: Config,
        credentials: Arc<Credentials>,
        answers_within: Option<Duration>,
    ) -> kube::Result<Arc<Self>> {
        config.default_retry = false;
        if config.auth_info.auth_provider.is_none() {
            config.auth_info = impersonation(config.auth_info);
        }
        let door = Self {
            config,
            newest: Mutex::new(None),
            runtime: Handle::current(),
            answers_within,
            credentials,
        };
        if let Some(proof) = door.credentials.last() {
            door.connections(&proof.shown)?;
        }
        Ok(Arc::new(door))
    }

    pub(crate) fn credentials(&self) -> &Arc<Credentials> {
        &self.credentials
    }

    /// Sends a request with the current credentials.
    pub(super) async fn send(self: Arc<Self>, request: Request<Body>) -> Result<Answer, BoxError> {
        let proof = self.credentials.current().await?;
        let again = copy(&request);
        let answer = self.ask(&proof, request).await?;
        let Some(again) = again.filter(|_| answer.status() == StatusCode::UNAUTHORIZED) else {
            return Ok(answer);
        };
        match self.credentials.instead_of(&proof).await {
            Some(newer) => self.ask(&newer, again).await,
            None => Ok(answer),
        }
    }

    /// Returns a client that keeps using these credentials, even after a refresh.
    pub(crate) fn as_who(self: &Arc<Self>, proof: &Arc<Proof>) -> Client {
        let (door, proof) = (Arc::clone(self), Arc::clone(proof));
        let service = tower::service_fn(move |request| {
            let (door, proof) = (Arc::clone(&door), Arc::clone(&proof));
            async move { door.ask(&proof, request).await }
        });
        let _inside = self.runtime.enter();
        Client::new(service, self.config.default_namespace.clone())
    }

    async fn ask(&self, proof: &Proof, mut request: Request<Body>) -> Result<Answer, BoxError> {
        if let Some(authorization) = &proof.shown.authorization {
            let headers = request.headers_mut();
            headers.insert(AUTHORIZATION, authorization.clone());
        }
        let connections = self.connections(&proof.shown)?;
        let sent = async {
            let mut pending = Pending {
                door: self,
                connections: &connections,
                since: Some(Instant::now()),
            };
            let answer = send(&connections, request).await;
            pending.since = None;
            answer
        };
        let Some(within) = self.answers_within else {
            return sent.await;
        };
        match tokio::time::timeout(within, sent).await {
            Ok(answer) => answer,
            Err(_) => Err(Box::new(Silent {
                server: self.config.cluster_url.clone(),
                within,
            })),
        }
    }

    /// Returns the connection pool for this certificate.
    fn connections(&self, shown: &Shown) -> kube::Result<Connections> {
        let mut newest = locked(&self.newest);
        if let Some((certificate, connections)) = &*newest
            && *certificate == shown.certificate
        {
            return Ok(Arc::clone(connections));
        }
        let mut config = self.config.clone();
        if let Some(Certificate { certificate, key }) = &shown.certificate {
            let user = json!({"client-certificate-data": certificate, "client-key-data": key});
            let user: AuthInfo = serde_json::from_value(user).map_err(kube::Error::SerdeError)?;
            config.auth_info.client_certificate_data = user.client_certificate_data;
            config.auth_info.client_key_data = user.client_key_data;
        }
        let connections = connect(config)?;
        *newest = Some((shown.certificate.clone(), Arc::clone(&connections)));
        Ok(connections)
    }
}

/// Drop guard for an in-flight request. Discards the connection pool if the request is abandoned
/// after [`STALE_AFTER`].
///
/// When a server or load balancer disappears without closing its connections, all idle connections
/// are dead. Each would otherwise cost another timeout, even after the server has recovered.
struct Pending<'a> {
    door: &'a Door,
    connections: &'a Connections,
    since: Option<Instant>,
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if self.since.is_some_and(|it| it.elapsed() >= STALE_AFTER) {
            locked(&self.door.newest).take_if(|(_, newest)| Arc::ptr_eq(newest, self.connections));
        }
    }
}

impl std::fmt::Debug for Door {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Door")
            .field("server", &self.config.cluster_url)
            .finish_non_exhaustive()
    }
}

/// Builds kube's connection stack without its request buffer, which the outer client already
/// provides.
fn connect(config: Config) -> kube::Result<Connections> {
    let made = Cell::new(None);
    let keep = layer_fn(|connections| made.set(Some(connections)));
    ClientBuilder::try_from(config)?.with_layer(&keep);
    let none = || kube::Error::Service("kube did not build a connection pool".into());
    let connections = made.take().ok_or_else(none)?;
    Ok(Arc::new(tokio::sync::Mutex::new(connections)))
}

async fn send(connections: &Connections, request: Request<Body>) -> Result<Answer, BoxError> {
    let answer = connections.lock().await.ready().await?.call(request);
    answer.await
}

/// Clones a request, or returns `None` if its body is a stream.
fn copy(request: &Request<Body>) -> Option<Request<Body>> {
    let mut copy = Request::new(request.body().try_clone()?);
    copy.method_mut().clone_from(request.method());
    copy.uri_mut().clone_from(request.uri());
    copy.headers_mut().clone_from(request.headers());
    copy.extensions_mut().clone_from(request.extensions());
    Some(copy)
}

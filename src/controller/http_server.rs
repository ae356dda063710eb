//! HTTP endpoints for metrics and health probes.
//!
//! `/healthz` succeeds while the reconciler keeps completing passes, and `/readyz` once all watches
//! have completed their initial list. Each port serves only its own paths. With a
//! [`MetricsAccess`], `/metrics` requires TLS and a bearer token.
//!
//! Each port has a dedicated thread and runtime, so `/healthz` can report a reconciler that is blocking
//! its thread. Clients are untrusted: the connection count, header size and header read time are
//! limited, and probes are served even during a connection flood. Tested by
//! `tests/it/faults/hung.rs`.

use std::net::SocketAddr;

use futures::FutureExt as _;
use http::request::Parts;
use http::{HeaderMap, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use jiff::Timestamp;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;
use tracing::{debug, error, info, warn};

use super::metrics::Metrics;
use super::metrics_access::{Decision, MetricsAccess};
use crate::certificate::{Certificate, CertificateError, RENEW_AFTER};
use crate::election::Heartbeat;
use crate::listener::{HEADER_TIMEOUT, accept, bounded_http, listen};

/// Content type of `/metrics` responses.
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The first byte that a TLS client sends.
const TLS_HANDSHAKE_RECORD: u8 = 0x16;
/// The name in the certificate of the metrics port. Scrapers connect by IP address, and do not
/// verify it.
const METRICS_HOST: &str = "sluice-metrics";

type Reply = Result<Response<Full<Bytes>>, http::Error>;

/// The set of paths served on a port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Endpoint {
    /// `/metrics`.
    Metrics,
    /// `/healthz` and `/readyz`.
    Health,
}

impl Endpoint {
    /// Returns the name used in messages.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Metrics => "metrics",
            Self::Health => "health",
        }
    }
}

/// How a port accepts connections.
enum Port {
    Health,
    PublicMetrics,
    SecureMetrics(Identity, MetricsAccess),
}

/// The responses that one connection can get.
#[derive(Clone)]
enum Route {
    Health,
    PublicMetrics,
    SecureMetrics(MetricsAccess),
    /// Plain HTTP on a port that uses TLS.
    TlsRequired,
}

/// The self-signed certificate of the metrics port.
struct Identity {
    tls: TlsAcceptor,
    renew_at: Instant,
}

impl Identity {
    fn generate() -> Result<Self, CertificateError> {
        Ok(Self {
            tls: Certificate::new(METRICS_HOST, Timestamp::now())?
                .server
                .into(),
            renew_at: Instant::now() + RENEW_AFTER,
        })
    }

    /// Replaces the certificate if its renewal is due, and returns the acceptor that serves it.
    fn renew_if_due(&mut self) -> TlsAcceptor {
        if Instant::now() >= self.renew_at {
            match Self::generate() {
                Ok(renewed) => *self = renewed,
                Err(error) => warn!(%error, "failed to renew the metrics certificate; will retry"),
            }
        }
        self.tls.clone()
    }
}

/// State from which the endpoints build their responses.
#[derive(Clone)]
pub(super) struct EndpointState {
    pub(super) metrics: Metrics,
    pub(super) metrics_access: Option<MetricsAccess>,
    pub(super) ready: watch::Receiver<bool>,
    pub(super) also_ready: Option<watch::Receiver<bool>>,
    pub(super) heartbeat: Heartbeat,
}

impl EndpointState {
    /// Returns why the probe at `path` fails, or `None` if it succeeds.
    fn probe_failure(&self, path: &str) -> Option<String> {
        let is_ready = |ready: &watch::Receiver<bool>| *ready.borrow();
        match path {
            "/healthz" if !self.heartbeat.is_fresh() => Some(format!(
                "the reconciler is hung: its last pass completed {} s ago; save this \
                 controller's log and restart it\n",
                self.heartbeat.age().as_secs()
            )),
            "/readyz" if !is_ready(&self.ready) => Some(
                "the watches have not completed their initial sync; check that the CRDs are \
                 installed and the roles are bound\n"
                    .to_owned(),
            ),
            "/readyz" if !self.also_ready.as_ref().is_none_or(is_ready) => Some(
                "API servers do not trust the webhook certificate yet; check the log if this \
                 persists\n"
                    .to_owned(),
            ),
            _ => None,
        }
    }
}

/// Handle to a server thread. Dropping it stops the thread.
pub(super) struct ServerHandle {
    _shutdown: oneshot::Sender<()>,
}

/// Binds an address and serves it on a dedicated thread.
pub(super) fn serve(
    endpoint: Endpoint,
    at: SocketAddr,
    state: EndpointState,
) -> std::io::Result<ServerHandle> {
    let port = match (endpoint, &state.metrics_access) {
        (Endpoint::Health, _) => Port::Health,
        (Endpoint::Metrics, None) => Port::PublicMetrics,
        (Endpoint::Metrics, Some(access)) => {
            let identity = Identity::generate().map_err(std::io::Error::other)?;
            Port::SecureMetrics(identity, access.clone())
        }
    };
    let listener = listen(at)?;
    let secure = matches!(port, Port::SecureMetrics(..));
    info!(address = %listener.local_addr()?, secure, "serving {}", endpoint.name());

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let (shutdown_tx, shutdown_rx) = oneshot::channel();
    std::thread::Builder::new()
        .name(format!("sluice-{}", endpoint.name()))
        .spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = shutdown_rx => {}
                    () = serve_all(listener, port, state) => {}
                }
            });
        })?;
    Ok(ServerHandle {
        _shutdown: shutdown_tx,
    })
}

/// Serves connections until this future is dropped.
async fn serve_all(listener: std::net::TcpListener, mut port: Port, state: EndpointState) {
    let listener = match TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => return error!(%error, "failed to serve on the bound address"),
    };
    accept(listener, |stream| {
        let state = state.clone();
        match &mut port {
            Port::Health => serve_http(stream, Route::Health, state).boxed(),
            Port::PublicMetrics => serve_http(stream, Route::PublicMetrics, state).boxed(),
            Port::SecureMetrics(identity, access) => {
                serve_tls(stream, identity.renew_if_due(), access.clone(), state).boxed()
            }
        }
    })
    .await;
}

async fn serve_tls(
    stream: TcpStream,
    tls: TlsAcceptor,
    access: MetricsAccess,
    state: EndpointState,
) {
    let mut first = [0];
    let Ok(Ok(1)) = timeout(HEADER_TIMEOUT, stream.peek(&mut first)).await else {
        return debug!("connection closed without a request");
    };
    // A TLS alert would not show a scraper's operator what to change.
    if first != [TLS_HANDSHAKE_RECORD] {
        return serve_http(stream, Route::TlsRequired, state).await;
    }

    match timeout(HEADER_TIMEOUT, tls.accept(stream)).await {
        Ok(Ok(stream)) => serve_http(stream, Route::SecureMetrics(access), state).await,
        Ok(Err(error)) => debug!(%error, "TLS handshake failed"),
        Err(_) => debug!("TLS handshake timed out"),
    }
}

async fn serve_http(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    route: Route,
    state: EndpointState,
) {
    let service = service_fn(move |request: Request<Incoming>| {
        let (route, state) = (route.clone(), state.clone());
        let (head, _body) = request.into_parts();
        async move { respond(&state, &route, &head).await }
    });
    if let Err(error) = bounded_http()
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service)
        .await
    {
        debug!(%error, "connection closed with an error");
    }
}

async fn respond(state: &EndpointState, route: &Route, request: &Parts) -> Reply {
    match (route, request.uri.path()) {
        (Route::SecureMetrics(access), "/metrics") => {
            let decision = match bearer_token(&request.headers) {
                Some(token) => access.decide(token).await,
                None => Some(Decision::Unauthenticated),
            };
            metrics_if_allowed(state, decision).await
        }
        (Route::PublicMetrics, "/metrics") => metrics(state).await,
        (Route::Health, path @ ("/healthz" | "/readyz")) => match state.probe_failure(path) {
            Some(probe_failure) => plain(StatusCode::SERVICE_UNAVAILABLE, &probe_failure),
            None => plain(StatusCode::OK, "ok\n"),
        },
        (Route::SecureMetrics(_) | Route::PublicMetrics, _) => {
            plain(StatusCode::NOT_FOUND, "this port serves /metrics\n")
        }
        (Route::Health, _) => {
            let text = "this port serves /healthz and /readyz\n";
            plain(StatusCode::NOT_FOUND, text)
        }
        (Route::TlsRequired, _) => {
            let text = "this port requires TLS; scrape it with https and a bearer token\n";
            plain(StatusCode::BAD_REQUEST, text)
        }
    }
}

/// Returns the token in the `Authorization` header. The API server would reject the review of an
/// empty one, which would count as an outage.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let mut words = value.split_ascii_whitespace();
    match (words.next(), words.next()) {
        (Some(scheme), token) if scheme.eq_ignore_ascii_case("bearer") => token,
        _ => None,
    }
}

async fn metrics_if_allowed(state: &EndpointState, decision: Option<Decision>) -> Reply {
    match decision {
        Some(Decision::Allowed) => metrics(state).await,
        Some(Decision::Unauthenticated) => Response::builder()
            .status(StatusCode::UNAUTHORIZED)
            .header(header::WWW_AUTHENTICATE, "Bearer")
            .header(header::CONTENT_TYPE, "text/plain")
            .body(
                "cannot read metrics without a valid bearer token; send a ServiceAccount's\n"
                    .into(),
            ),
        Some(Decision::Forbidden { user }) => {
            let text = format!(
                "{user} does not have permission to get /metrics; bind the ClusterRole \
                 sluice-metrics-reader to it with a ClusterRoleBinding\n"
            );
            plain(StatusCode::FORBIDDEN, &text)
        }
        None => {
            let text = "failed to review the token; see the controller's log\n";
            plain(StatusCode::SERVICE_UNAVAILABLE, text)
        }
    }
}

async fn metrics(state: &EndpointState) -> Reply {
    let text = state.metrics.scrape().await;
    Response::builder()
        .header(header::CONTENT_TYPE, OPEN_METRICS)
        .body(text.into())
}

fn plain(status: StatusCode, text: &str) -> Reply {
    Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, "text/plain")
        .body(text.to_owned().into())
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpStream;
    use std::time::Duration;

    use super::*;
    use crate::listener::{BUFFER_BYTES_MAX, CONNECTIONS_MAX};

    /// Number of idle connections to open: ten times the per-port limit.
    const FLOOD: usize = 10 * CONNECTIONS_MAX;

    fn start(endpoint: Endpoint) -> (SocketAddr, ServerHandle) {
        let reserved = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = reserved.local_addr().unwrap();
        drop(reserved);
        let state = EndpointState {
            metrics: Metrics::new(),
            metrics_access: None,
            ready: watch::channel(true).1,
            also_ready: None,
            heartbeat: Heartbeat::begin(),
        };
        (address, serve(endpoint, address, state).unwrap())
    }

    fn connect(address: SocketAddr) -> TcpStream {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(4 * HEADER_TIMEOUT)).unwrap();
        stream
    }

    fn get(address: SocketAddr, path: &str) -> String {
        let mut stream = connect(address);
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    #[test]
    fn each_port_serves_its_own_paths() {
        let (health, _health) = start(Endpoint::Health);
        let (metrics, _metrics) = start(Endpoint::Metrics);
        assert!(get(health, "/readyz").starts_with("HTTP/1.1 200"));
        assert!(get(health, "/metrics").starts_with("HTTP/1.1 404"));
        assert!(get(metrics, "/metrics").starts_with("HTTP/1.1 200"));
        assert!(get(metrics, "/healthz").starts_with("HTTP/1.1 404"));
    }

    #[test]
    fn only_a_bearer_token_is_reviewed() {
        for (value, token) in [
            ("Bearer abc", Some("abc")),
            ("bearer  abc ", Some("abc")),
            ("Bearer ", None),
            ("Basic abc", None),
            ("abc", None),
        ] {
            let headers = HeaderMap::from_iter([(header::AUTHORIZATION, value.parse().unwrap())]);
            assert_eq!(bearer_token(&headers), token, "{value}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn certificate_is_renewed_daily() {
        let mut identity = Identity::generate().unwrap();
        let first = identity.renew_if_due();
        for (hours, is_renewed) in [(23, false), (1, true)] {
            tokio::time::advance(Duration::from_secs(hours * 3_600)).await;
            let current = identity.renew_if_due();
            let is_first = std::sync::Arc::ptr_eq(first.config(), current.config());
            assert_eq!(is_first, !is_renewed);
        }
    }

    #[test]
    fn oversized_headers_are_rejected() {
        let (address, _server) = start(Endpoint::Health);
        let mut stream = connect(address);
        let long = "x".repeat(2 * BUFFER_BYTES_MAX);
        // The server may close the connection before the whole request is written.
        let _ = write!(stream, "GET /healthz HTTP/1.1\r\nX-Long: {long}\r\n\r\n");
        let mut response = Vec::new();
        let _ = stream.read_to_end(&mut response);
        assert!(!response.starts_with(b"HTTP/1.1 200"));
    }

    mod timed {
        use super::*;

        #[test]
        #[ignore = "asserts a latency; tests/run runs it"]
        fn probes_succeed_during_idle_connection_flood() {
            let (address, _server) = start(Endpoint::Health);
            let mut idle: Vec<TcpStream> = (0..FLOOD).map(|_| connect(address)).collect();
            assert!(get(address, "/healthz").starts_with("HTTP/1.1 200"));
            // The oldest connections were evicted well before their header timeout.
            let started = std::time::Instant::now();
            for stream in idle.iter_mut().take(FLOOD - CONNECTIONS_MAX) {
                let result = stream.read(&mut [0]);
                assert!(!matches!(result, Ok(1..)), "{result:?}");
            }
            assert!(started.elapsed() < HEADER_TIMEOUT);
        }
    }
}

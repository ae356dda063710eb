//! HTTP endpoints for metrics and health probes.
//!
//! `/healthz` succeeds while the reconciler keeps completing passes, and `/readyz` once all watches
//! have completed their initial list. Each port serves only its own paths.
//!
//! Each port has a dedicated thread and runtime, so `/healthz` can report a reconciler that is blocking
//! its thread. Clients are untrusted: the connection count, header size and header read time are
//! limited, and probes are served even during a connection flood. Tested by
//! `tests/it/faults/hung.rs`.

use std::net::SocketAddr;
use std::time::Duration;

use http::{Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tracing::{debug, error, info};

use super::metrics::Metrics;
use crate::election::Heartbeat;
use crate::listener::{accept, listen};

/// Content type of `/metrics` responses.
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// Maximum buffer size per connection.
const BUFFER_BYTES_MAX: usize = 16 << 10;
/// Timeout for reading a request's headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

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

/// State from which the endpoints build their responses.
#[derive(Clone)]
pub(super) struct EndpointState {
    pub(super) metrics: Metrics,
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
    let listener = listen(at)?;
    info!(address = %listener.local_addr()?, "serving {}", endpoint.name());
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
                    () = serve_all(listener, endpoint, state) => {}
                }
            });
        })?;
    Ok(ServerHandle {
        _shutdown: shutdown_tx,
    })
}

/// Serves connections until this future is dropped.
async fn serve_all(listener: std::net::TcpListener, endpoint: Endpoint, state: EndpointState) {
    match TcpListener::from_std(listener) {
        Ok(listener) => {
            accept(listener, |stream| {
                connection(stream, endpoint, state.clone())
            })
            .await;
        }
        Err(error) => error!(%error, "failed to serve on the bound address"),
    }
}

async fn connection(stream: TcpStream, endpoint: Endpoint, state: EndpointState) {
    let service = service_fn(move |request: Request<Incoming>| {
        let state = state.clone();
        let path = request.uri().path().to_owned();
        async move { respond(&state, endpoint, &path).await }
    });
    if let Err(error) = hyper::server::conn::http1::Builder::new()
        .timer(hyper_util::rt::TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(BUFFER_BYTES_MAX)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service)
        .await
    {
        debug!(%error, "connection closed with an error");
    }
}

async fn respond(
    state: &EndpointState,
    endpoint: Endpoint,
    path: &str,
) -> Result<Response<Full<Bytes>>, http::Error> {
    let plain = |status, text: &str| (status, "text/plain", text.to_owned());
    let (status, content_type, body) = match (endpoint, path) {
        (Endpoint::Metrics, "/metrics") => {
            (StatusCode::OK, OPEN_METRICS, state.metrics.scrape().await)
        }
        (Endpoint::Health, "/healthz" | "/readyz") => match state.probe_failure(path) {
            Some(probe_failure) => plain(StatusCode::SERVICE_UNAVAILABLE, &probe_failure),
            None => plain(StatusCode::OK, "ok\n"),
        },
        (Endpoint::Metrics, _) => plain(StatusCode::NOT_FOUND, "this port serves /metrics\n"),
        (Endpoint::Health, _) => {
            let text = "this port serves /healthz and /readyz\n";
            plain(StatusCode::NOT_FOUND, text)
        }
    };
    Response::builder()
        .status(status)
        .header(http::header::CONTENT_TYPE, content_type)
        .body(Full::new(Bytes::from(body)))
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpStream;

    use super::*;
    use crate::listener::CONNECTIONS_MAX;

    /// Number of idle connections to open: ten times the per-port limit.
    const FLOOD: usize = 10 * CONNECTIONS_MAX;

    fn start(endpoint: Endpoint) -> (SocketAddr, ServerHandle) {
        let reserved = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = reserved.local_addr().unwrap();
        drop(reserved);
        let state = EndpointState {
            metrics: Metrics::new(),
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

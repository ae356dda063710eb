//! The HTTPS server for [`super::review`], with connection, time and size limits.
//!
//! Only HTTP/1.1 is needed, which API servers use for webhooks behind a Service.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use http::header::{CONNECTION, CONTENT_TYPE, HeaderValue};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tracing::{debug, warn};

use super::PodRules;
use super::review::{self, ReviewError};
use crate::listener::next;

/// Maximum number of concurrent connections. Further connections wait to be accepted.
const CONNECTIONS_MAX: usize = 512;
/// Maximum body size. An object can be 3 MiB, and an update includes both the old and the new
/// object.
const BODY_BYTES_MAX: usize = 8 << 20;
/// Timeout for the TLS handshake, and for reading a request body.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Idle connection timeout. API servers close idle connections after 90 seconds. This is longer
/// because closing from the webhook's side could race with a request and fail it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// The TLS configuration to serve, once a certificate is available.
pub(super) type Identity = Option<Arc<ServerConfig>>;

/// Serves until this future is dropped, which also closes all connections.
pub(super) async fn serve(
    listener: TcpListener,
    identity: watch::Receiver<Identity>,
    stopping: watch::Receiver<bool>,
    rules: Arc<PodRules>,
) {
    let mut connections = JoinSet::new();
    loop {
        let stream = next(&listener).await;
        let identity = identity.borrow().clone();
        if let Some(identity) = identity {
            connections.spawn(connection(
                stream,
                identity,
                stopping.clone(),
                Arc::clone(&rules),
            ));
        }
        while connections.try_join_next().is_some() {}
        if connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
        }
    }
}

async fn connection(
    stream: TcpStream,
    identity: Arc<ServerConfig>,
    stopping: watch::Receiver<bool>,
    rules: Arc<PodRules>,
) {
    let handshake = TlsAcceptor::from(identity).accept(stream);
    let stream = match tokio::time::timeout(CLIENT_TIMEOUT, handshake).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            return debug!(%error, "TLS handshake failed; the client may not trust the certificate");
        }
        Err(_) => return debug!("TLS handshake timed out"),
    };
    let service = service_fn(|request| {
        let (stopping, rules) = (*stopping.borrow(), Arc::clone(&rules));
        async move {
            let mut response = respond(&rules, request).await;
            if stopping {
                // Make the API server reconnect, so that its next request can reach another
                // replica.
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(CONNECTION, close);
            }
            Ok::<_, Infallible>(response)
        }
    });
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = served.await {
        debug!(%error, "connection closed with an error");
    }
}

async fn respond(rules: &PodRules, request: Request<Incoming>) -> Response<Full<Bytes>> {
    let path = request.uri().path().to_owned();
    let body = Limited::new(request.into_body(), BODY_BYTES_MAX).collect();
    let (status, kind, body) = match tokio::time::timeout(CLIENT_TIMEOUT, body).await {
        Ok(Ok(body)) => match review::respond(rules, &path, &body.to_bytes()) {
            Ok(respond) => (StatusCode::OK, "application/json", respond),
            Err(error) => {
                warn!(%path, %error, "failed to handle admission review");
                let status = match error {
                    ReviewError::UnknownPath(_) | ReviewError::UnknownRule(_) => {
                        StatusCode::NOT_FOUND
                    }
                    ReviewError::InvalidReview(_) => StatusCode::BAD_REQUEST,
                    ReviewError::Serialize(_) => StatusCode::INTERNAL_SERVER_ERROR,
                };
                (status, "text/plain", error.to_string().into_bytes())
            }
        },
        Ok(Err(error)) => {
            let text = format!("failed to read the request body: {error}");
            (StatusCode::BAD_REQUEST, "text/plain", text.into_bytes())
        }
        Err(_) => {
            let text = b"timed out reading the request body".to_vec();
            (StatusCode::REQUEST_TIMEOUT, "text/plain", text)
        }
    };
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static(kind);
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

// Only Linux can shut down a listening socket.
#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use std::net::Shutdown;
    use std::os::fd::OwnedFd;
    use std::sync::mpsc;

    use super::*;

    /// Every accept fails, as it does when the process is out of file descriptors. The paused clock
    /// only advances while the runtime is idle, so a busy loop would never finish.
    #[test]
    fn accept_loop_backs_off_after_errors() {
        let (done, is_done) = mpsc::channel();
        std::thread::spawn(move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_all().start_paused(true).build().unwrap();
            runtime.block_on(async {
                let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
                listener.set_nonblocking(true).unwrap();
                let socket = OwnedFd::from(listener.try_clone().unwrap());
                let socket = std::net::TcpStream::from(socket);
                socket.shutdown(Shutdown::Both).unwrap();
                let listener = TcpListener::from_std(listener).unwrap();
                let (identity, stopping) = (watch::channel(None).1, watch::channel(false).1);
                let serving = serve(listener, identity, stopping, Arc::default());
                let served = tokio::time::timeout(Duration::from_secs(60), serving).await;
                assert!(served.is_err());
            });
            done.send(()).unwrap();
        });
        let finished = is_done.recv_timeout(Duration::from_secs(10));
        finished.expect("the accept loop never sleeps");
    }
}

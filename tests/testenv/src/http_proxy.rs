//! The shared parts of plain HTTP proxies in front of the API server. Each proxy adds its own faults.
//!
//! Requests are buffered, so that a proxy can delay or repeat them. Responses are streamed, so watches work.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::header::{ACCEPT_ENCODING, CONNECTION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};

use crate::control_plane::ControlPlane;
use crate::error::{Error, Result};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Listens on a free loopback port, and returns the listener with a kubeconfig for it.
///
/// The listener belongs to the caller's runtime. Use [`Listener`](crate::Listener) if the test blocks that runtime.
///
/// # Errors
/// When no port is free, or the kubeconfig cannot be written.
pub async fn bind(plane: &ControlPlane) -> Result<(TcpListener, PathBuf)> {
    let failed = || Error::io("listen for a proxy");
    let listener = TcpListener::bind("127.0.0.1:0").await.map_err(failed())?;
    let address = listener.local_addr().map_err(failed())?;
    let kubeconfig = plane.kubeconfig_through(&format!("http://{address}"))?;
    Ok((listener, kubeconfig))
}

/// Passes each new connection and its peer's address to `on_connection`, until the future is dropped.
pub async fn accept(listener: TcpListener, mut on_connection: impl FnMut(TcpStream, SocketAddr)) {
    loop {
        match listener.accept().await {
            Ok((client, from)) => on_connection(client, from),
            // The process is temporarily out of file descriptors. The client retries.
            Err(_) => tokio::task::yield_now().await,
        }
    }
}

/// Serves one connection until it closes.
///
/// If `respond` fails, the connection closes without a response. If the client disconnects, `respond` is cancelled.
pub fn serve<F, B, E>(
    client: TcpStream,
    respond: impl Fn(Request<Bytes>) -> F + Send + Sync + 'static,
) -> BoxFuture<'static, ()>
where
    F: Future<Output = std::result::Result<Response<B>, E>> + Send + 'static,
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    E: Into<BoxError> + 'static,
{
    let respond = Arc::new(respond);
    let service = service_fn(move |request: Request<Incoming>| {
        let respond = Arc::clone(&respond);
        async move {
            let (head, body) = request.into_parts();
            let body = body.collect().await?.to_bytes();
            let response = respond(Request::from_parts(head, body)).await;
            response.map_err(Into::<BoxError>::into)
        }
    });

    let connection = http1::Builder::new().serve_connection(TokioIo::new(client), service);
    // Errors are expected: responses are dropped on purpose, and clients are killed.
    connection.map(drop).boxed()
}

/// Sends a request with the credentials of `upstream`, without reading the response body.
///
/// The response is uncompressed and has no fixed length, so a proxy can edit its body.
///
/// # Errors
/// When no response arrives.
pub async fn forward(
    upstream: &kube::Client,
    mut request: Request<Bytes>,
) -> kube::Result<Response<kube::client::Body>> {
    // Each connection sets these headers itself.
    let framing = [CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING];
    for name in framing.iter().chain(&[HOST, ACCEPT_ENCODING]) {
        request.headers_mut().remove(name);
    }

    let mut response = upstream.send(request.map(Into::into)).await?;
    for name in framing {
        response.headers_mut().remove(name);
    }
    Ok(response)
}

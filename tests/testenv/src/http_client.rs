//! A minimal HTTP/1.1 client for local servers: no TLS, and one connection per request.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use http::header::{CONNECTION, HOST, HeaderValue};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// The default timeout for a whole request, including the response body.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Sends a request unchanged, and returns as soon as the response head arrives. The body is streamed.
///
/// # Errors
/// When the connection fails or the response is invalid.
pub async fn stream(
    address: SocketAddr,
    request: Request<Bytes>,
) -> io::Result<Response<Incoming>> {
    let socket = TokioIo::new(TcpStream::connect(address).await?);
    let handshake = hyper::client::conn::http1::handshake(socket).await;
    let (mut sender, connection) = handshake.map_err(io::Error::other)?;
    // The task exits once the response is read or dropped. Its errors are also reported through the response.
    tokio::spawn(connection);
    let response = sender.send_request(request.map(Full::new)).await;
    response.map_err(io::Error::other)
}

/// Sends a request and reads the whole response. The `Host` header defaults to `localhost`.
///
/// # Errors
/// When the connection fails, the response is invalid, or `timeout` elapses.
pub async fn send(
    address: SocketAddr,
    mut request: Request<String>,
    timeout: Duration,
) -> io::Result<Response<String>> {
    let headers = request.headers_mut();
    headers
        .entry(HOST)
        .or_insert(HeaderValue::from_static("localhost"));
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    let exchange = async {
        let (head, body) = stream(address, request.map(Bytes::from))
            .await?
            .into_parts();
        let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
        let body = String::from_utf8_lossy(&body).into_owned();
        Ok(Response::from_parts(head, body))
    };
    tokio::time::timeout(timeout, exchange).await?
}

/// Sends a `GET` request with the default [`TIMEOUT`].
///
/// # Errors
/// When the path is invalid, or [`send`] fails.
pub async fn get(address: SocketAddr, path: &str) -> io::Result<Response<String>> {
    let request = Request::get(path).body(String::new());
    send(address, request.map_err(io::Error::other)?, TIMEOUT).await
}

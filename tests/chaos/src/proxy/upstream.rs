//! The proxy's connection to the API server, authenticated as a dedicated user. Never retries a
//! request that the server may have received.

use std::time::Duration;

use http::{HeaderMap, Method, Request, Response};
use hyper::body::Bytes;
use kube::Client;
use sluice_testenv::{ControlPlane, Error, Result, http_proxy};

use super::Cut;

/// Timeout for non-watch requests.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// A request as the client sent it. It can be sent several times.
#[derive(Clone, Debug)]
pub(super) struct BufferedRequest {
    pub(super) method: Method,
    pub(super) target: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl BufferedRequest {
    /// The path without the query.
    pub(super) fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or_default()
    }

    pub(super) fn is_watch(&self) -> bool {
        let query = self.target.split_once('?').map_or("", |(_, query)| query);
        query
            .split('&')
            .any(|pair| matches!(pair, "watch=true" | "watch=1"))
    }

    pub(super) fn is_write(&self) -> bool {
        self.method != Method::GET
    }

    /// Formats the request for the log.
    pub(super) fn describe(&self) -> String {
        format!("{} {}", self.method, self.target)
    }
}

/// The connection to the API server.
pub(super) struct Upstream(Client);

impl Upstream {
    pub(super) fn new(plane: &ControlPlane, user: &str) -> Result<Self> {
        let mut config = plane.config();
        // A watch may be silent for a long time.
        config.read_timeout = None;
        config.auth_info.impersonate = Some(user.to_owned());
        config.auth_info.impersonate_groups = Some(vec!["system:masters".to_owned()]);
        let client = Client::try_from(config);
        client
            .map(Self)
            .map_err(Error::request("create the proxy's client"))
    }

    /// Sends a request without reading the response body.
    pub(super) async fn open(
        &self,
        sent: &BufferedRequest,
    ) -> Result<Response<kube::client::Body>, Cut> {
        let mut request = Request::new(sent.body.clone());
        *request.method_mut() = sent.method.clone();
        *request.uri_mut() = sent.target.parse().map_err(|_| Cut)?;
        *request.headers_mut() = sent.headers.clone();
        http_proxy::forward(&self.0, request).await.map_err(|_| Cut)
    }

    /// Sends a request and waits for the complete response.
    pub(super) async fn send(&self, sent: &BufferedRequest) -> Result<Response<Bytes>, Cut> {
        let response = async { read_body(self.open(sent).await?).await };
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, response).await;
        response.map_err(|_| Cut)?
    }
}

/// Reads the rest of a response.
pub(super) async fn read_body(
    response: Response<kube::client::Body>,
) -> Result<Response<Bytes>, Cut> {
    let (head, body) = response.into_parts();
    let body = body.collect_bytes().await.map_err(|_| Cut)?;
    Ok(Response::from_parts(head, body))
}

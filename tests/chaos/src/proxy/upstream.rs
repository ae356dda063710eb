//! The proxy's connection to the API server, authenticated as a dedicated user. Never retries a
//! request that the server may have received.

use std::time::Duration;

use http::header::{ACCEPT_ENCODING, CONNECTION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING};
use http::{HeaderMap, Method, Request, Response};
use hyper::body::Bytes;
use kube::Client;
use sluice_testenv::{ControlPlane, Error, Result};

use super::Cut;

/// The longest time that the server may take for an answer that is no watch.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// A request as the client sent it. It can be sent several times.
#[derive(Clone, Debug)]
pub(super) struct Sent {
    pub(super) method: Method,
    pub(super) target: String,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Sent {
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

    /// The request in a log.
    pub(super) fn line(&self) -> String {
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
            .map_err(Error::request("make the client of a proxy"))
    }

    /// Sends a request. The answer's body is read later.
    pub(super) async fn open(&self, sent: &Sent) -> Result<Response<kube::client::Body>, Cut> {
        let mut headers = sent.headers.clone();
        // Without compression, because the proxy has to find the single events. The connection sets the other headers
        // itself.
        for name in [
            HOST,
            CONNECTION,
            CONTENT_LENGTH,
            TRANSFER_ENCODING,
            ACCEPT_ENCODING,
        ] {
            headers.remove(name);
        }
        let mut request = Request::new(sent.body.clone().into());
        *request.method_mut() = sent.method.clone();
        *request.uri_mut() = sent.target.parse().map_err(|_| Cut)?;
        *request.headers_mut() = headers;
        let mut response = self.0.send(request).await.map_err(|_| Cut)?;
        for name in [CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING] {
            response.headers_mut().remove(name);
        }
        Ok(response)
    }

    /// Sends a request and waits for the whole answer.
    pub(super) async fn send(&self, sent: &Sent) -> Result<Response<Bytes>, Cut> {
        let answer = async { whole(self.open(sent).await?).await };
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, answer).await;
        answer.map_err(|_| Cut)?
    }
}

/// Waits for the rest of an answer.
pub(super) async fn whole(answer: Response<kube::client::Body>) -> Result<Response<Bytes>, Cut> {
    let (head, body) = answer.into_parts();
    let body = body.collect_bytes().await.map_err(|_| Cut)?;
    Ok(Response::from_parts(head, body))
}

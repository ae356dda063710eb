//! The responses that a proxy sends in place of the API server's.

use http::Response;
use http::header::{CONTENT_TYPE, LOCATION, RETRY_AFTER};
use hyper::body::Bytes;
use serde_json::json;

/// A response to a request that did not reach the API server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyResponse {
    /// Traefik's response for a backend without endpoints.
    Plain404,
    /// Teleport's response for a cluster without an agent: a `Status` without details.
    Status404,
    /// A `Status` that names the proxy's own record of the cluster.
    Named404,
    /// A 401.
    Unauthorized,
    /// A 403.
    Forbidden,
    /// A 429 with `Retry-After`.
    Throttled,
    /// A 503 with an HTML body and `Retry-After`.
    Unavailable,
    /// A 502.
    BadGateway,
    /// A 302 to a login page.
    Redirect,
    /// A 200 with an HTML body.
    LoginPage,
    /// A 200 with a JSON body.
    LoginPrompt,
}

impl ProxyResponse {
    pub(crate) const ALL: [Self; 11] = [
        Self::Plain404,
        Self::Status404,
        Self::Named404,
        Self::Unauthorized,
        Self::Forbidden,
        Self::Throttled,
        Self::Unavailable,
        Self::BadGateway,
        Self::Redirect,
        Self::LoginPage,
        Self::LoginPrompt,
    ];

    pub(crate) fn build(self) -> Response<Bytes> {
        let status = |code: u16, reason: &str| {
            json!({"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code,
                "reason": reason, "message": "cluster \"production\" is not available"})
        };
        let html = |title: &str| format!("<html><body><h1>{title}</h1></body></html>");
        let (code, body) = match self {
            Self::Plain404 => (404, "404 page not found\n".to_owned()),
            Self::Status404 => (404, status(404, "NotFound").to_string()),
            Self::Named404 => {
                let mut status = status(404, "NotFound");
                status["details"] = json!({"kind": "clusters", "name": "production"});
                (404, status.to_string())
            }
            Self::Unauthorized => (401, status(401, "Unauthorized").to_string()),
            Self::Forbidden => (403, status(403, "Forbidden").to_string()),
            Self::Throttled => (429, "too many requests".to_owned()),
            Self::Unavailable => (503, html("Service Unavailable")),
            Self::BadGateway => (502, html("Bad Gateway")),
            Self::Redirect => (302, String::new()),
            Self::LoginPage => (200, html("Sign in")),
            Self::LoginPrompt => (200, json!({"login": "/sso"}).to_string()),
        };

        let content_type = match body.chars().next() {
            Some('{') => "application/json",
            Some('<') => "text/html",
            _ => "text/plain",
        };
        let response = Response::builder()
            .status(code)
            .header(CONTENT_TYPE, content_type);
        let response = match self {
            Self::Throttled | Self::Unavailable => response.header(RETRY_AFTER, 1),
            Self::Redirect => response.header(LOCATION, "/login"),
            _ => response,
        };
        response.body(body.into()).unwrap_or_default()
    }
}

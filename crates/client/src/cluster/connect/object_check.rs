//! Keeps kube from mistaking a proxy's JSON response for that of an API server.
//!
//! Any JSON object parses as kube's `DynamicObject`, so after a login prompt, a command would report a
//! write that never reached the API server. Only small responses of a known length are checked, which
//! leaves watches, logs and large lists unbuffered.
//!
//! Any JSON object also parses as a `Status`, with code 0 and no message, so errors are rewritten.

use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{Request, Response};
use kube::Client;
use kube::client::Body;
use kube::core::Status;
use serde_json::Value;

use crate::cluster::apiserver::{JSON, status_of};

/// The size of the largest response that is checked.
const CHECKED_BYTES_MAX: usize = 64 * 1024;

/// Returns a client whose errors all have a code and a message. It reports a success that is not a
/// Kubernetes object as a 502, which callers retry.
pub(super) fn wrap(client: Client) -> Client {
    let namespace = client.default_namespace().to_owned();
    let service = tower::service_fn(move |request| send(client.clone(), request));
    Client::new(service, namespace)
}

async fn send(client: Client, request: Request<Body>) -> kube::Result<Response<Body>> {
    let uri = request.uri();
    let is_watch = uri
        .query()
        .is_some_and(|query| query.contains("watch=true"));
    let expects_object = uri.path().starts_with("/api") && !is_watch;

    let response = client.send(request).await?;
    if response.status().is_client_error() || response.status().is_server_error() {
        return with_status_body(response).await;
    }
    if !expects_object || !response.status().is_success() || !is_small_json(&response) {
        return Ok(response);
    }

    let (parts, body) = response.into_parts();
    let body = body.collect_bytes().await?;
    let document = serde_json::from_slice::<Value>(&body);
    if document.is_ok_and(|document| document["kind"].is_string()) {
        return Ok(Response::from_parts(parts, body.into()));
    }

    let message = "the response is not a Kubernetes object; check that you are logged in to the \
                   proxy in front of the API server";
    Err(kube::Error::Api(
        Status::failure(message, "").with_code(502).boxed(),
    ))
}

async fn with_status_body(response: Response<Body>) -> kube::Result<Response<Body>> {
    let (mut parts, body) = response.into_parts();
    let status = status_of(&parts, &body.collect_bytes().await?);
    let body = serde_json::to_vec(&status).map_err(kube::Error::SerdeError)?;
    parts.headers.remove(CONTENT_LENGTH);
    Ok(Response::from_parts(parts, body.into()))
}

fn is_small_json(response: &Response<Body>) -> bool {
    let header = |name| response.headers().get(name)?.to_str().ok();
    let length = header(CONTENT_LENGTH).and_then(|length| length.parse::<usize>().ok());
    header(CONTENT_TYPE).is_some_and(|content_type| content_type.starts_with(JSON))
        && length.is_some_and(|length| length <= CHECKED_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::mock::mock_client;
    use crate::store::Retryable as _;

    async fn get(path: &str, body: &'static str) -> kube::Result<String> {
        let client = mock_client(move |_| (200, body));
        let request = Request::get(path).body(Vec::new()).unwrap();
        wrap(client).request_text(request).await
    }

    #[tokio::test]
    async fn login_prompt_is_a_transient_error() {
        let result = get("/api/v1/nodes/a", r#"{"login":"/sso"}"#).await;
        assert!(result.unwrap_err().is_transient());
    }

    #[tokio::test]
    async fn every_denial_has_its_code_and_its_cause() {
        for body in [
            r#"{"kind":"Status","code":403,"message":"no access"}"#,
            r#"{"Code":{"Status":403},"Message":"no access"}"#,
            r#"{"error":{"message":"no access"}}"#,
            r#"{"code":7,"message":"no access"}"#,
            "no access",
        ] {
            let client = wrap(mock_client(move |_| (403, body)));
            let request = Request::get("/api/v1/nodes").body(Vec::new()).unwrap();
            let error = client.request_text(request).await.unwrap_err();
            assert!(
                matches!(&error, kube::Error::Api(status)
                    if status.code == 403 && status.message.contains("no access")),
                "{body}: {error:?}"
            );
            assert!(!error.is_outage(), "{body}");
        }
    }

    #[tokio::test]
    async fn responses_of_an_api_server_are_unchanged() {
        for (path, body) in [
            ("/api/v1/nodes/a", r#"{"kind":"Node"}"#),
            ("/api/v1/nodes?watch=true", r#"{"type":"BOOKMARK"}"#),
            ("/version", r#"{"major":"1"}"#),
        ] {
            assert_eq!(get(path, body).await.unwrap(), body);
        }
    }
}

//! Sends one request to an API server, and says what the answer means. The controller and the SDK both use it.
//!
//! Each request is sent once. The caller decides whether to try again, because it knows what the request was for.

use std::time::Duration;

use http::{Method, Response};
use kube::Client;
use kube::client::Body;
use kube::core::Status;
use kube::core::response::StatusDetails;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Media type of objects.
pub const JSON: &str = "application/json";
/// Media type of a patch that is a list of operations (RFC 6902).
pub const JSON_PATCH: &str = "application/json-patch+json";
/// Media type of a patch that is a part of an object (RFC 7386).
pub const MERGE_PATCH: &str = "application/merge-patch+json";

/// Longest `Retry-After` that is respected, in seconds. API servers ask for up to 32.
const RETRY_AFTER_MAX_SECONDS: u32 = 60;

/// Sends one request.
pub async fn call<B: Serialize + ?Sized, T: DeserializeOwned>(
    client: &Client,
    method: Method,
    path: &str,
    content_type: &str,
    body: Option<&B>,
) -> kube::Result<T> {
    read(send(client, method, path, content_type, body).await?).await
}

/// Sends one request, and returns the response before its body is read.
pub(super) async fn send<B: Serialize + ?Sized>(
    client: &Client,
    method: Method,
    path: &str,
    content_type: &str,
    body: Option<&B>,
) -> kube::Result<Response<Body>> {
    let body = match body {
        Some(body) => serde_json::to_vec(body).map_err(kube::Error::SerdeError)?,
        None => Vec::new(),
    };
    let request = http::Request::builder()
        .method(method)
        .uri(path)
        .header(http::header::CONTENT_TYPE, content_type)
        .header(http::header::ACCEPT, JSON)
        .body(Body::from(body))
        .map_err(kube::Error::HttpError)?;
    client.send(request).await
}

/// Reads an answer. `kube` does the same, but ignores `Retry-After`, which an overloaded server may send only as a
/// header.
pub(super) async fn read<T: DeserializeOwned>(response: Response<Body>) -> kube::Result<T> {
    let (parts, body) = response.into_parts();
    let body = body.collect_bytes().await?;
    if !parts.status.is_client_error() && !parts.status.is_server_error() {
        return parse(&body).map_err(kube::Error::SerdeError);
    }
    // Proxies and overloaded servers answer in plain text.
    let plain = |_| Status::failure(String::from_utf8_lossy(&body).trim(), "");
    let mut status = serde_json::from_slice(&body).unwrap_or_else(plain);
    if status.code == 0 {
        status.code = parts.status.as_u16();
    }
    let seconds = parts.headers.get(http::header::RETRY_AFTER);
    let seconds = seconds.and_then(|it| it.to_str().ok()?.parse().ok());
    if let Some(seconds) = seconds {
        let none = || StatusDetails {
            name: String::new(),
            group: String::new(),
            kind: String::new(),
            uid: String::new(),
            causes: Vec::new(),
            retry_after_seconds: seconds,
        };
        let details = status.details.get_or_insert_with(none);
        details.retry_after_seconds = seconds;
    }
    Err(kube::Error::Api(status.boxed()))
}

/// Reads JSON. It is faster to check once that all of it is UTF-8 than to check each string.
pub fn parse<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    match std::str::from_utf8(json) {
        Ok(text) => serde_json::from_str(text),
        // The error says where the invalid text is.
        Err(_) => serde_json::from_slice(json),
    }
}

/// How long to wait before the next request, if the server answered 429 (overloaded). The server rejects such a request
/// before it does anything about it, and asks for a longer pause if the client comes back too early.
pub fn retry_after(status: &Status) -> Option<Duration> {
    let asked = status
        .details
        .as_ref()
        .map_or(0, |it| it.retry_after_seconds);
    let seconds = asked.clamp(1, RETRY_AFTER_MAX_SECONDS);
    (status.code == 429).then(|| Duration::from_secs(seconds.into()))
}

/// What an error says about the request. Only [`Outcome::Unknown`] leaves open whether the request was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// There is an object of that name already.
    Exists,
    /// The object, its kind or its namespace does not exist.
    NotFound,
    /// The object has changed meanwhile.
    Conflict,
    /// The object breaks a rule of the server, or a test in the patch failed.
    Invalid,
    /// The caller may not do this.
    Forbidden,
    /// The request itself is wrong.
    Rejected,
    /// The server is overloaded and has not looked at the request. [`retry_after`] says how long to wait.
    Busy,
    /// There was no answer, or the answer does not say whether the request was applied.
    Unknown,
}

/// What an error means for the request that caused it, with the server's message.
pub fn outcome(error: kube::Error) -> (Outcome, String) {
    let status = match error {
        kube::Error::Api(status) => status,
        other => return (Outcome::Unknown, other.to_string()),
    };
    let outcome = match status.code {
        401 | 403 => Outcome::Forbidden,
        404 => Outcome::NotFound,
        409 if status.reason == "AlreadyExists" => Outcome::Exists,
        409 => Outcome::Conflict,
        422 => Outcome::Invalid,
        429 => Outcome::Busy,
        // A timeout does not say whether the request was applied.
        408 => Outcome::Unknown,
        400..=499 => Outcome::Rejected,
        // The server may answer 5xx after it has applied the request.
        _ => Outcome::Unknown,
    };
    (outcome, status.message.clone())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_status_code_has_its_outcome() {
        let table = [
            (400, "BadRequest", Outcome::Rejected),
            (401, "Unauthorized", Outcome::Forbidden),
            (403, "Forbidden", Outcome::Forbidden),
            (404, "NotFound", Outcome::NotFound),
            (408, "Timeout", Outcome::Unknown),
            (409, "AlreadyExists", Outcome::Exists),
            (409, "Conflict", Outcome::Conflict),
            (413, "RequestEntityTooLarge", Outcome::Rejected),
            (422, "Invalid", Outcome::Invalid),
            (429, "TooManyRequests", Outcome::Busy),
            (500, "InternalError", Outcome::Unknown),
            (504, "Timeout", Outcome::Unknown),
        ];
        for (code, reason, expected) in table {
            let status =
                json!({"code": code, "reason": reason, "message": "m", "status": "Failure"});
            let error = kube::Error::Api(Box::new(serde_json::from_value(status).unwrap()));
            assert_eq!(outcome(error), (expected, "m".to_owned()), "{code}");
        }
    }

    /// Reads an answer with this status code, `Retry-After` and body. Returns the outcome, the message and the pause in
    /// seconds.
    async fn rejected(code: u16, after: &str, body: &str) -> (Outcome, String, Option<u64>) {
        let mut response = Response::new(Body::from(body.as_bytes().to_vec()));
        *response.status_mut() = http::StatusCode::from_u16(code).unwrap();
        if !after.is_empty() {
            let headers = response.headers_mut();
            headers.insert(http::header::RETRY_AFTER, after.parse().unwrap());
        }
        let Err(error) = read::<serde_json::Value>(response).await else {
            panic!("{code} is no error");
        };
        let kube::Error::Api(status) = &error else {
            panic!("{error}");
        };
        let pause = retry_after(status).map(|it| it.as_secs());
        let (outcome, message) = outcome(error);
        (outcome, message, pause)
    }

    #[tokio::test]
    async fn an_overloaded_server_says_when_to_come_back() {
        let plain = "Too many requests, please try again later.";
        let status =
            r#"{"kind":"Status","code":429,"message":"m","details":{"retryAfterSeconds":3}}"#;
        for (code, after, body, outcome, message, pause) in [
            (429, "32", plain, Outcome::Busy, plain, Some(32)),
            (429, "", status, Outcome::Busy, "m", Some(3)),
            (429, "", plain, Outcome::Busy, plain, Some(1)),
            (429, "86400", plain, Outcome::Busy, plain, Some(60)),
            (
                503,
                "5",
                "from a proxy",
                Outcome::Unknown,
                "from a proxy",
                None,
            ),
            (404, "", "{}", Outcome::NotFound, "", None),
        ] {
            let found = rejected(code, after, body).await;
            assert_eq!(
                found,
                (outcome, message.to_owned(), pause),
                "{code} {after}"
            );
        }
    }
}

//! Fault injection for unary (non-watch) requests.

use std::sync::Arc;
use std::time::Duration;

use futures::stream;
use http::Response;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, DATE, HeaderValue, RETRY_AFTER};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Bytes, Frame};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::fault::Fault;
use super::state::State;
use super::upstream::BufferedRequest;
use super::{Body, Cut, body, reset};
use crate::fault_log::FaultKind;

/// The `Retry-After` of a 429 response, in seconds.
const RETRY_AFTER_SECONDS: &str = "1";
/// How far a wrong `Date` is ahead or behind.
const DATE_OFF: SignedDuration = SignedDuration::from_hours(2);

/// Forwards the request and its response, with a fault if one is drawn.
pub(super) async fn forward(
    state: &Arc<State>,
    sent: BufferedRequest,
) -> Result<Response<Body>, Cut> {
    let line = sent.describe();
    let record = |kind| state.record(kind, &line);
    let upstream = &state.upstream;
    let Some(fault) = state.draw(sent.is_write()) else {
        return Ok(upstream.send(&sent).await?.map(body));
    };
    let response = match fault {
        Fault::DelayBefore(time) => {
            record(FaultKind::Delayed);
            tokio::time::sleep(time).await;
            upstream.send(&sent).await?
        }
        Fault::DelayAfter(time) => {
            record(FaultKind::Delayed);
            let response = upstream.send(&sent).await?;
            tokio::time::sleep(time).await;
            response
        }
        Fault::DropBefore => {
            record(FaultKind::DroppedBefore);
            return Err(Cut);
        }
        Fault::DropAfter => {
            upstream.send(&sent).await?;
            record(FaultKind::DroppedAfter);
            return Err(Cut);
        }
        Fault::Late(time) => {
            later(state, sent, time, FaultKind::ExecutedLate);
            return Err(Cut);
        }
        Fault::Duplicate { second } => {
            let responses = [upstream.send(&sent).await?, upstream.send(&sent).await?];
            record(FaultKind::Duplicated);
            let [first, other] = responses;
            if second { other } else { first }
        }
        Fault::DuplicateLate(time) => {
            let response = upstream.send(&sent).await?;
            later(state, sent, time, FaultKind::DuplicatedLate);
            response
        }
        Fault::Reject(code) => {
            record(FaultKind::Rejected(code));
            return rejection(code);
        }
        Fault::WrongDate { ahead } => {
            let mut response = upstream.send(&sent).await?;
            record(FaultKind::WrongDate);
            response.headers_mut().insert(DATE, date(ahead)?);
            response
        }
        Fault::Truncate => {
            let response = upstream.send(&sent).await?;
            record(FaultKind::Truncated);
            return Ok(truncated(response));
        }
    };
    Ok(response.map(body))
}

/// A wrong `Date` header, two hours ahead or behind (RFC 9110).
fn date(ahead: bool) -> Result<HeaderValue, Cut> {
    let now = Timestamp::now();
    let wrong = if ahead {
        now + DATE_OFF
    } else {
        now - DATE_OFF
    };
    let text = wrong.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string();
    HeaderValue::from_str(&text).map_err(|_| Cut)
}

/// Sends a request after this delay, even if its client has died. Drops it if a new generation starts first.
fn later(state: &Arc<State>, sent: BufferedRequest, time: Duration, kind: FaultKind) {
    let state = Arc::clone(state);
    let mut generation = state.generation.subscribe();
    tokio::spawn(async move {
        let send = async {
            tokio::time::sleep(time).await;
            if state.upstream.send(&sent).await.is_ok() {
                state.record(kind, &sent.describe());
            }
        };
        tokio::select! {
            biased;
            _ = generation.changed() => {}
            () = send => {}
        }
    });
}

/// Returns a response with the correct `Content-Length` whose body is interrupted halfway.
fn truncated(mut response: Response<Bytes>) -> Response<Body> {
    let length = HeaderValue::from(response.body().len());
    response.headers_mut().insert(CONTENT_LENGTH, length);
    response.map(|body| {
        let half = body.slice(..body.len() / 2);
        let parts = [Ok(Frame::data(half)), Err(reset())];
        StreamBody::new(stream::iter(parts)).boxed_unsync()
    })
}

/// Builds an error response that did not come from the server.
pub(super) fn rejection(code: u16) -> Result<Response<Body>, Cut> {
    let reason = match code {
        409 => "Conflict",
        410 => "Expired",
        422 => "Invalid",
        429 => "TooManyRequests",
        503 => "ServiceUnavailable",
        504 => "Timeout",
        _ => "InternalError",
    };
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "message": "chaos: the server never saw this request", "reason": reason, "code": code,
    });
    let mut response = Response::builder().status(code);
    if code == 429 {
        response = response.header(RETRY_AFTER, RETRY_AFTER_SECONDS);
    }
    let response = response.header(CONTENT_TYPE, "application/json");
    response.body(body(status.to_string())).map_err(|_| Cut)
}

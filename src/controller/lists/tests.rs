//! Tests which requests a list sends to a server that fails.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::TryStreamExt as _;
use kube::api::DynamicObject;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::*;
use crate::controller::transport::Kind;
use crate::controller::wire::resource;
use crate::mock_api_server::slow_mock_client;

/// The request that the server expects, and its response.
#[derive(Clone)]
struct Exchange {
    /// `stream`, `unpaged`, or `page` followed by the continue token.
    request: &'static str,
    code: u16,
    body: String,
    delay: Duration,
}

fn ok(request: &'static str, body: String) -> Exchange {
    Exchange {
        request,
        code: 200,
        body,
        delay: Duration::ZERO,
    }
}

fn failed(request: &'static str, code: u16) -> Exchange {
    let mut status = json!({"kind": "Status", "status": "Failure", "code": code});
    if code == 429 {
        status["details"] = json!({"retryAfterSeconds": 7});
    }
    Exchange {
        code,
        ..ok(request, status.to_string())
    }
}

fn claim(name: char) -> Value {
    json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "SlotClaim",
        "metadata": {"name": name, "resourceVersion": "5"}})
}

/// Returns a stream of claims with one-letter names, without its closing bookmark.
fn added(names: &str) -> String {
    let event = |name| format!("{{\"type\":\"ADDED\",\"object\":{}}}\n", claim(name));
    names.chars().map(event).collect()
}

fn stream(names: &str) -> Exchange {
    let mut mark = claim('-');
    mark["metadata"]["annotations"] = json!({"k8s.io/initial-events-end": "true"});
    let end = format!("{{\"type\":\"BOOKMARK\",\"object\":{mark}}}\n");
    ok("stream", added(names) + &end)
}

fn page(request: &'static str, names: &str, next: &str) -> Exchange {
    let items: Vec<Value> = names.chars().map(claim).collect();
    let metadata = json!({"resourceVersion": "5", "continue": next});
    let body = format!(r#"{{"metadata":{metadata},"items":{}}}"#, json!(items));
    ok(request, body)
}

/// Cuts a response off within its last object.
fn truncated(mut exchange: Exchange) -> Exchange {
    exchange.body.truncate(exchange.body.len() - 10);
    exchange
}

fn describe(query: &str) -> String {
    let value = |key| query.split('&').find_map(|it| it.strip_prefix(key));
    assert!(value("resourceVersion=").is_none_or(str::is_empty));
    if value("sendInitialEvents=").is_some() {
        return "stream".to_owned();
    }
    let Some(limit) = value("limit=") else {
        return "unpaged".to_owned();
    };
    assert!(limit.parse::<u32>().unwrap() >= 2_000);
    format!("page{}", value("continue=").unwrap_or_default())
}

/// Returns a mock API that expects exactly these requests.
fn server(exchanges: &[Exchange]) -> Api<DynamicObject> {
    let exchanges = Arc::new(Mutex::new(VecDeque::from(exchanges.to_vec())));
    let client = slow_mock_client(move |request| {
        let exchange = exchanges.lock().unwrap().pop_front().unwrap();
        let query = request.uri().query().unwrap_or_default();
        assert_eq!(describe(query), exchange.request);
        async move {
            tokio::time::sleep(exchange.delay).await;
            (exchange.code, exchange.body)
        }
    });
    Api::all_with(client, &resource(Kind::Claim))
}

/// Renders the events of a watch up to the end of its initial list. `!` is an error.
async fn watched(exchanges: &[Exchange]) -> String {
    let seconds = WatchSeconds::shortest();
    let mut watch = watch(server(exchanges), Config::default(), seconds);
    let mut rendered = String::new();
    loop {
        match watch.next().await.unwrap() {
            Ok(Event::Init) => rendered += "[",
            Ok(Event::InitApply(claim)) => rendered += &claim.metadata.name.unwrap(),
            Ok(Event::InitDone) => return rendered + "]",
            Ok(Event::Apply(_) | Event::Delete(_)) => panic!("after {rendered}"),
            Err(Error::InitialListFailed(kube::Error::Service(error))) => panic!("{error}"),
            Err(_) => rendered += "!",
        }
    }
}

async fn listed(exchanges: &[Exchange], bytes: ByteCount) -> Result<String, Failure> {
    let api = server(exchanges);
    let claims = list(&api, Config::default(), Method::Streamed, bytes);
    let names = claims.map_ok(|claim| claim.metadata.name.unwrap());
    names.try_collect().await
}

#[tokio::test(start_paused = true)]
async fn broken_stream_is_repeated_before_an_unpaged_list() {
    assert_eq!(watched(&[stream("ab")]).await, "[ab]");
    for broken in [ok("stream", added("x")), truncated(stream("x"))] {
        assert_eq!(watched(&[broken.clone(), stream("ab")]).await, "[x[ab]");
        let twice = [broken.clone(), broken, page("unpaged", "ab", "")];
        assert_eq!(watched(&twice).await, "[x[x[ab]");
    }
}

#[tokio::test(start_paused = true)]
async fn server_that_cannot_stream_gets_one_unpaged_list() {
    let error = json!({"type": "ERROR", "object": {"kind": "Status", "code": 500}});
    let silent = Exchange {
        delay: Duration::from_secs(3_600),
        ..stream("x")
    };
    for first in [
        failed("stream", 422),
        ok("stream", format!("{error}\n")),
        ok("stream", "<html>".to_owned()),
        silent,
    ] {
        assert_eq!(watched(&[first, page("unpaged", "ab", "")]).await, "[ab]");
    }
}

#[tokio::test(start_paused = true)]
async fn stream_outlasts_the_servers_queue() {
    let queued = Exchange {
        delay: Duration::from_secs(15),
        ..stream("ab")
    };
    assert_eq!(watched(&[queued]).await, "[ab]");
}

#[tokio::test(start_paused = true)]
async fn failed_page_is_repeated_with_its_token() {
    let started = Instant::now();
    let exchanges = [
        failed("stream", 422),
        truncated(page("unpaged", "xy", "")),
        truncated(page("page", "xy", "2")),
        page("page", "a", "2"),
        failed("page2", 429),
        failed("page2", 404),
        failed("page2", 502),
        ok("page2", "<html>".to_owned()),
        page("page2", "", "3"),
        page("page3", "b", ""),
    ];
    assert_eq!(watched(&exchanges).await, "[x[x[ab]");
    assert!(started.elapsed() >= Duration::from_secs(7));
}

#[tokio::test(start_paused = true)]
async fn outage_is_reported_and_does_not_leave_the_list_with_pages() {
    let outage = ["stream", "unpaged", "page"].map(|request| failed(request, 503));
    let exchanges = [outage.to_vec(), vec![failed("stream", 404), stream("ab")]];
    assert_eq!(watched(&exchanges.concat()).await, "[![![ab]");
}

#[tokio::test(start_paused = true)]
async fn list_is_complete_or_an_error() {
    let bytes = ByteCount::default();
    let exchanges = [
        ok("stream", added("x")),
        ok("stream", added("y")),
        page("unpaged", "ab", ""),
    ];
    assert_eq!(listed(&exchanges, bytes.clone()).await.unwrap(), "xyab");
    let sent: usize = exchanges.iter().map(|it| it.body.len()).sum();
    assert_eq!(bytes.get(), sent as u64);

    let expired = [
        failed("stream", 422),
        failed("unpaged", 504),
        page("page", "a", "2"),
        failed("page2", 410),
    ];
    assert!(listed(&expired, bytes).await.is_err());
}

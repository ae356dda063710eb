//! Tests the warnings of a team's page about its watches.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use http::{Request, Response};
use hyper::body::Bytes;
use kube::client::Body;
use serde_json::{Value, json};
use sluice_testenv::{Page, http_proxy};

use super::live::Payloads;
use crate::support::{Fixture, TIMEOUT_SECONDS};

/// A proxy that acts as a member of the team.
struct Proxy {
    upstream: kube::Client,
    throttles_lock_watches: AtomicBool,
    event_lists: AtomicUsize,
}

impl Proxy {
    async fn respond(self: Arc<Self>, request: Request<Bytes>) -> kube::Result<Response<Body>> {
        let path = request.uri().path();
        let is_watch = request
            .uri()
            .query()
            .is_some_and(|query| query.contains("watch=true"));
        if path.ends_with("/locks")
            && is_watch
            && self.throttles_lock_watches.load(Ordering::SeqCst)
        {
            let status = json!({"kind": "Status", "status": "Failure", "code": 429});
            let body = Body::from(status.to_string().into_bytes());
            return Ok(Response::builder().status(429).body(body).unwrap());
        }
        if path.ends_with("/events") && !is_watch {
            self.event_lists.fetch_add(1, Ordering::SeqCst);
        }
        http_proxy::forward(&self.upstream, request).await
    }
}

/// Returns the payloads up to the first that matches.
async fn until(payloads: &mut Payloads, is_last: impl Fn(&Value) -> bool) -> Vec<Value> {
    let mut received = Vec::new();
    let receive = async {
        while !received.last().is_some_and(&is_last) {
            received.push(payloads.next().await);
        }
    };
    let result = tokio::time::timeout(Duration::from_secs(TIMEOUT_SECONDS), receive).await;
    assert!(result.is_ok(), "{received:#?}");
    received
}

// Starting the page blocks its thread, while the proxy must respond.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn resumed_watch_clears_its_warning_and_a_compaction_causes_none() {
    let fixture = Fixture::builder("live-watches")
        .on_api_server()
        .await
        .start()
        .await;
    fixture.create_ready_limit("db", 1).await;
    let ours = "concurrencylimits.sluice.dev,locks.sluice.dev,slotclaims.sluice.dev";
    fixture.run_kubectl(&format!(
        "create role member --verb=get,list,watch --resource=pods,events,jobs,{ours}"
    ));
    fixture.run_kubectl("create rolebinding member --role=member --user=member");

    let plane = fixture.plane();
    let proxy = Arc::new(Proxy {
        upstream: plane.client_as("member", &[]).unwrap(),
        throttles_lock_watches: AtomicBool::new(true),
        event_lists: AtomicUsize::new(0),
    });
    let (listener, kubeconfig) = http_proxy::bind(plane).await.unwrap();
    let serving = Arc::clone(&proxy);
    tokio::spawn(http_proxy::accept(listener, move |client, _| {
        let proxy = Arc::clone(&serving);
        tokio::spawn(http_proxy::serve(client, move |request| {
            Arc::clone(&proxy).respond(request)
        }));
    }));
    let page = Page::open(fixture.sluice_command("ui").env("KUBECONFIG", kubeconfig)).unwrap();
    let mut payloads = Payloads::open(&page, "").await;

    until(&mut payloads, |payload| {
        payload["fault"] == "locks may be out of date"
    })
    .await;
    proxy.throttles_lock_watches.store(false, Ordering::SeqCst);
    until(&mut payloads, |payload| payload["fault"].is_null()).await;

    let lists = proxy.event_lists.load(Ordering::SeqCst);
    let is_listed_again = async || {
        // The write moves etcd's revision past that of the event watch.
        fixture.run_kubectl("create configmap write");
        fixture.run_kubectl("delete configmap write");
        plane
            .compact(plane.revision().await.unwrap())
            .await
            .unwrap();
        proxy.event_lists.load(Ordering::SeqCst) > lists
    };
    fixture
        .wait_for("the event watch to expire", is_listed_again)
        .await;

    fixture.create_ready_limit("later", 1).await;
    let is_updated = |payload: &Value| payload["shown"]["limits"].to_string().contains("later");
    for payload in until(&mut payloads, is_updated).await {
        assert!(!payload.to_string().contains("out of date"), "{payload}");
    }
}

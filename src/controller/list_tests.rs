//! Tests when relists, audits, sweeps and the initial search send their requests, with the
//! real transport and in virtual time.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt as _;
use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use http_body_util::StreamBody;
use hyper::body::{Bytes, Frame};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};

use super::KubeTransport;
use super::checks::policy_check::Admission;
use super::metrics::Metrics;
use super::sweep::Sweeper;
use super::sweep::initial_search;
use super::transport::{ByteCount, Kind};
use super::watches;
use super::watches::context::{ReconcilerMessage, Scope, WatchContext};
use super::watches::list_budget::{BudgetedList, ListBudget};
use crate::ledger::{Command, Uid};

const MINUTE: Duration = Duration::from_secs(60);

/// A request that the test has yet to respond to.
struct Request {
    method: http::Method,
    uri: String,
    response: oneshot::Sender<(u16, UnboundedReceiver<String>)>,
}

impl Request {
    /// Starts the response, and returns the sender of its body.
    fn start(self, code: u16) -> UnboundedSender<String> {
        let (sender, body) = unbounded();
        let _ = self.response.send((code, body));
        sender
    }

    fn respond(self, code: u16, body: &Value) {
        let _ = self.start(code).unbounded_send(body.to_string());
    }

    fn fail(self, code: u16) {
        let details = json!({"kind": "objects"});
        let status = json!({"kind": "Status", "code": code, "details": details});
        self.respond(code, &status);
    }

    fn respond_with_page(self, items: &[Value], token: &str) {
        let metadata = json!({"resourceVersion": "9", "continue": token});
        self.respond(200, &json!({"metadata": metadata, "items": items}));
    }

    fn respond_with_stream(self, items: &[Value]) {
        finish_stream(&self.start(200), items);
    }
}

fn send_event(body: &UnboundedSender<String>, kind: &str, object: &Value) {
    let line = format!("{{\"type\":\"{kind}\",\"object\":{object}}}\n");
    body.unbounded_send(line).unwrap();
}

fn finish_stream(body: &UnboundedSender<String>, items: &[Value]) {
    for item in items {
        send_event(body, "ADDED", item);
    }
    let mut mark = object("mark", 9);
    mark["metadata"]["annotations"] = json!({"k8s.io/initial-events-end": "true"});
    send_event(body, "BOOKMARK", &mark);
}

/// Returns an object that parses as a running pod with a request, and as a limit.
fn object(name: &str, version: u32) -> Value {
    let metadata = json!({"name": name, "namespace": "ns", "uid": name,
        "resourceVersion": version.to_string(), "annotations": {"sluice.dev/slots": "db"}});
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata,
        "spec": {"slots": 1}, "status": {"phase": "Running"}})
}

/// A mock API server and reconciler. It responds to watch requests automatically.
struct Cluster {
    context: WatchContext,
    leader_since: watch::Sender<Option<Instant>>,
    requests: mpsc::UnboundedReceiver<Request>,
    /// The body of the latest watch request.
    watch: Arc<Mutex<Option<UnboundedSender<String>>>>,
    messages: mpsc::Receiver<ReconcilerMessage>,
}

impl Cluster {
    fn new() -> Self {
        let (request_sender, requests) = mpsc::unbounded_channel();
        let watch = Arc::new(Mutex::new(None));
        let latest_watch = Arc::clone(&watch);
        let service = tower::service_fn(move |request: http::Request<kube::client::Body>| {
            let (response, started) = oneshot::channel();
            let request = Request {
                method: request.method().clone(),
                uri: request.uri().to_string(),
                response,
            };
            if request.uri.contains("watch=true") && !request.uri.contains("sendInitialEvents") {
                let previous = latest_watch.lock().unwrap().replace(request.start(200));
                // Closing another kind's watch would make it reconnect in a loop.
                std::mem::forget(previous);
            } else {
                let _ = request_sender.send(request);
            }
            async move {
                let (code, body) = started.await?;
                let frames = body.map(|it| Ok::<_, Infallible>(Frame::data(Bytes::from(it))));
                let response = http::Response::builder().status(code);
                Ok::<_, tower::BoxError>(response.body(StreamBody::new(frames))?)
            }
        });

        let client = kube::Client::new(service, "ns");
        let (reconciler, messages) = mpsc::channel(100);
        let (leader_since, leader_since_rx) = watch::channel(None);
        let context = WatchContext {
            transport: Arc::new(KubeTransport::new(client, Default::default(), None)),
            reconciler,
            metrics: Metrics::new(),
            budget: ListBudget::default(),
            searched_bytes: ByteCount::default(),
            leader_since: leader_since_rx,
            rollback: Arc::default(),
        };
        Self {
            context,
            leader_since,
            requests,
            watch,
            messages,
        }
    }

    fn lead(&self) {
        self.leader_since.send_replace(Some(Instant::now()));
    }

    /// Starts a watch whose list contains `items`.
    async fn start_watch(&mut self, kind: Kind, items: &[Value]) {
        let (listed, listed_rx) = oneshot::channel();
        tokio::spawn(watches::watch(
            self.context.clone(),
            kind,
            Scope::default(),
            listed,
        ));
        let list = self.request(MINUTE, "sendInitialEvents").await;
        list.respond_with_stream(items);
        timeout(MINUTE, listed_rx).await.unwrap().unwrap();
        while self.messages.try_recv().is_ok() {}
    }

    /// Returns the next request, which must arrive `within` this time and contain `text`.
    async fn request(&mut self, within: Duration, text: &str) -> Request {
        let request = timeout(within, self.requests.recv()).await;
        let request = request.expect(text).unwrap();
        assert!(request.uri.contains(text), "{} lacks {text}", request.uri);
        request
    }

    async fn assert_no_request(&mut self, duration: Duration) {
        if let Ok(request) = timeout(duration, self.requests.recv()).await {
            panic!("unexpected request {}", request.unwrap().uri);
        }
    }

    async fn message(&mut self) -> ReconcilerMessage {
        let message = timeout(MINUTE, self.messages.recv()).await;
        message.unwrap().unwrap()
    }

    async fn command(&mut self) -> Command {
        match self.message().await {
            ReconcilerMessage::Command(command) => command,
            other => panic!("{other:?}"),
        }
    }

    fn emit(&self, kind: &str, object: &Value) {
        send_event(self.watch.lock().unwrap().as_ref().unwrap(), kind, object);
    }
}

const ACTIVE_PODS: &str = "status.phase%21%3DSucceeded";
const UNLABELLED: &str = "managed%21%3Dtrue";

#[tokio::test(start_paused = true)]
async fn relist_neither_stops_the_watch_nor_undoes_its_events() {
    let mut cluster = Cluster::new();
    cluster.lead();
    let pods = [object("deleted", 1), object("lost", 2)];
    cluster.start_watch(Kind::Pod, &pods).await;
    let relist = cluster.request(13 * MINUTE, ACTIVE_PODS).await.start(200);

    cluster.emit("DELETED", &object("deleted", 10));
    assert!(matches!(
        cluster.command().await,
        Command::RequestVanished(_)
    ));
    cluster.emit("ADDED", &object("new", 11));
    assert!(matches!(cluster.command().await, Command::RequestSeen(_)));

    finish_stream(&relist, &[object("deleted", 1), object("missed", 3)]);
    let command = cluster.command().await;
    assert!(matches!(&command, Command::RequestRelisted(it) if it.name.as_str() == "missed"));
    let Command::RequestsAudited { present, .. } = cluster.command().await else {
        panic!("the relist did not finish");
    };
    assert_eq!(present, ["deleted", "missed", "new"].map(Uid::from).into());
    cluster.assert_no_request(7 * MINUTE).await;
}

#[tokio::test(start_paused = true)]
async fn only_the_leader_relists_and_within_the_budget() {
    let mut cluster = Cluster::new();
    cluster.start_watch(Kind::Pod, &[]).await;
    cluster.assert_no_request(30 * MINUTE).await;

    cluster.lead();
    cluster.assert_no_request(7 * MINUTE).await;
    cluster.request(6 * MINUTE, ACTIVE_PODS).await.fail(404);
    let relist = cluster.request(MINUTE, ACTIVE_PODS).await;

    // Together, the two lists use the budget of 30 minutes.
    let mut large = object("large", 1);
    large["padding"] = "x".repeat(10_000_000).into();
    relist.respond_with_stream(&[large]);
    let budget = &cluster.context.budget;
    budget.record(BudgetedList::Sweep, 90_000_000);
    cluster.assert_no_request(30 * MINUTE).await;
    cluster.request(MINUTE, ACTIVE_PODS).await;
}

#[tokio::test(start_paused = true)]
async fn audit_restarts_other_watches_only_after_a_rollback() {
    let mut cluster = Cluster::new();
    cluster.start_watch(Kind::Pod, &[]).await;
    cluster.start_watch(Kind::Limit, &[object("db", 5)]).await;
    let audit = async |cluster: &mut Cluster| {
        let request = cluster.request(13 * MINUTE, "/concurrencylimits").await;
        assert!(!request.uri.contains("watch"), "the watch was restarted");
        request
    };

    audit(&mut cluster).await.fail(404);
    audit(&mut cluster)
        .await
        .respond_with_page(&[object("db", 5)], "");
    let command = cluster.command().await;
    assert!(matches!(command, Command::LimitsAudited { present, .. } if present.len() == 1));

    audit(&mut cluster)
        .await
        .respond_with_page(&[object("db", 6)], "");
    let restart = cluster.request(MINUTE, "/concurrencylimits").await;
    restart.respond_with_stream(&[object("db", 6)]);

    audit(&mut cluster)
        .await
        .respond_with_page(&[object("db", 4)], "");
    let first = cluster.request(MINUTE, "sendInitialEvents").await;
    let second = cluster.request(MINUTE, "sendInitialEvents").await;
    assert_ne!(first.uri.contains("/pods"), second.uri.contains("/pods"));
}

#[tokio::test(start_paused = true)]
async fn sweep_retries_pages_and_lists_excluded_namespaces_separately() {
    let mut cluster = Cluster::new();
    let context = cluster.context.clone();
    let relist = BudgetedList::Relist(Kind::Pod, None);
    context.budget.record(relist, 201_000_000);
    let (_admission, admission) = watch::channel(Admission {
        excluded_namespaces: Some(vec!["kube-system".into()]),
        ..Admission::default()
    });
    let (ready, ready_rx) = watch::channel(false);
    tokio::spawn(Sweeper::new(context, vec![Scope::default()]).run(ready_rx, admission));
    ready.send_replace(true);
    cluster.assert_no_request(30 * MINUTE).await;

    cluster.lead();
    cluster
        .request(MINUTE, UNLABELLED)
        .await
        .respond_with_page(&[], "2");
    for code in [429, 404, 401, 403, 502] {
        cluster.request(MINUTE, "continue=2").await.fail(code);
    }
    let pod = object("bypassed", 1);
    let page = cluster.request(MINUTE, "continue=2").await;
    page.respond_with_page(std::slice::from_ref(&pod), "");

    let patch = cluster.request(MINUTE, "/pods/bypassed").await;
    assert_eq!(patch.method, "PATCH");
    patch.fail(403);
    cluster
        .request(MINUTE, "/pods/bypassed")
        .await
        .respond(200, &pod);
    assert!(matches!(cluster.command().await, Command::RequestFound(_)));
    cluster
        .request(MINUTE, "/v1/jobs")
        .await
        .respond_with_page(&[], "");

    for _ in 0..6 {
        cluster.assert_no_request(9 * MINUTE).await;
        for path in ["/kube-system/pods", "/kube-system/jobs"] {
            cluster
                .request(2 * MINUTE, path)
                .await
                .respond_with_page(&[], "");
        }
    }
    cluster.request(MINUTE, "/v1/pods").await;
}

#[tokio::test(start_paused = true)]
async fn initial_search_reports_unlabelled_pods_despite_an_outage() {
    let mut cluster = Cluster::new();
    let context = cluster.context.clone();
    let search =
        tokio::spawn(async move { initial_search::run(&context, &Scope::default()).await });

    let outage_ends = Instant::now() + 5 * MINUTE;
    while Instant::now() < outage_ends {
        cluster.request(MINUTE, UNLABELLED).await.fail(503);
    }
    let pod = object("bypassed", 1);
    let page = cluster.request(MINUTE, UNLABELLED).await;
    page.respond_with_page(std::slice::from_ref(&pod), "");
    let read = cluster.request(MINUTE, "/pods/bypassed").await;
    assert_eq!(read.method, "GET");
    read.respond(200, &pod);
    cluster.request(MINUTE, "/jobs").await.fail(403);

    assert!(matches!(cluster.command().await, Command::RequestFound(_)));
    timeout(MINUTE, search).await.unwrap().unwrap();
}

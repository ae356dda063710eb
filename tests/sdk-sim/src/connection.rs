//! The network between a real kube client and the HTTP interface of the modelled server.

use std::convert::Infallible;
use std::fmt::Display;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use http::header::{AUTHORIZATION, RETRY_AFTER};
use http::{Method, Request, Response};
use http_body_util::StreamBody;
use hyper::body::{Bytes, Frame};
use kube::client::{AuthError, Body};
use serde_json::Value;
use sluice::api::names;
use sluice_client::{Client, ClientBuilder, ScriptedPlugin};
use sluice_sim::server::{ApiRequest, Writer};
use tokio::runtime::Handle;
use tokio::time::sleep;
use tower::BoxError;

use crate::cluster::{Cluster, GUEST_NAMESPACE};
use crate::fault::{Failure, FaultPlan};
use crate::limit_spec::NAMESPACE;
use crate::proxy_response::ProxyResponse;
use crate::workload::Process;

/// When the real transport sends a copy of a request.
const HEDGE_AFTER: Duration = Duration::from_secs(1);

/// A response body. Each event of a watch is one chunk.
type Chunks = BoxStream<'static, Bytes>;

/// The connection of one process to the simulated cluster.
#[derive(Debug)]
pub struct Connection {
    cluster: Cluster,
    writer: Writer,
    namespace: &'static str,
    reads_limits: bool,
    stalled: Option<(Duration, Duration)>,
    /// Processes with the same address find each other's idle-claims files.
    address: String,
    is_cut: AtomicBool,
    is_refused: AtomicBool,
    degradation: Mutex<Degradation>,
    plan: Mutex<FaultPlan>,
    /// Watches that started before the latest increment deliver nothing.
    watch_epoch: AtomicUsize,
    /// Each request that is waiting for its response has a clone.
    in_flight: Arc<()>,
    in_flight_peak: AtomicUsize,
}

/// How a working connection is impaired.
#[derive(Clone, Copy, Debug, Default)]
pub struct Degradation {
    /// The additional delay of each request.
    pub delay: Duration,
    /// If set, every request gets a 429 with this `Retry-After`.
    pub retry_after: Option<Duration>,
    /// A request with this `Authorization` header gets a 401.
    pub revoked: Option<&'static str>,
    /// A request for one of these resources gets a 403.
    pub denied: &'static [&'static str],
}

impl Connection {
    /// Connects the process with this index.
    pub fn new(
        cluster: &Cluster,
        index: usize,
        process: &Process,
        run_id: impl Display,
    ) -> Arc<Self> {
        let namespace = if process.is_guest {
            GUEST_NAMESPACE
        } else {
            NAMESPACE
        };
        Arc::new(Self {
            cluster: cluster.clone(),
            writer: Writer::Holder(index),
            namespace,
            reads_limits: process.reads_limits || !process.is_guest,
            stalled: process.stalled,
            address: format!("{run_id}/{}", process.host),
            is_cut: AtomicBool::new(false),
            is_refused: AtomicBool::new(false),
            degradation: Mutex::default(),
            plan: Mutex::default(),
            watch_epoch: AtomicUsize::new(0),
            in_flight: Arc::default(),
            in_flight_peak: AtomicUsize::new(0),
        })
    }

    /// Returns a kube client that sends its requests through this connection.
    pub fn kube_client(self: &Arc<Self>) -> kube::Client {
        let connection = Arc::clone(self);
        let service = tower::service_fn(move |request| {
            let connection = Arc::clone(&connection);
            async move {
                let response = connection.send(request).await?;
                let frame = |chunk| Ok::<_, Infallible>(Frame::data(chunk));
                Ok::<_, BoxError>(response.map(|chunks| StreamBody::new(chunks.map(frame))))
            }
        });
        kube::Client::new(service, self.namespace)
    }

    /// Returns a builder for an SDK client with its real store on this connection, in virtual time.
    pub fn builder(self: &Arc<Self>, plugin: Option<Arc<ScriptedPlugin>>) -> ClientBuilder {
        let clock = self.cluster.server_clock();
        let store =
            sluice_client::Cluster::simulated(self.kube_client(), &self.address, clock, plugin);
        Client::builder()
            .store(Arc::new(store))
            .clock(Arc::new(self.cluster.clone()))
            .runtime(Handle::current())
    }

    /// Returns the impairment of all requests.
    pub fn degradation(&self) -> MutexGuard<'_, Degradation> {
        self.degradation
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the planned fault, and the requests so far.
    pub fn plan(&self) -> MutexGuard<'_, FaultPlan> {
        self.plan.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops all further requests.
    pub(crate) fn cut(&self) {
        self.is_cut.store(true, Ordering::Relaxed);
    }

    /// Sets whether requests fail immediately, as while the API server restarts.
    pub fn set_refused(&self, is_refused: bool) {
        self.is_refused.store(is_refused, Ordering::Relaxed);
    }

    /// Stops the open watches without an error, as if the server's end of the connection were closed.
    pub fn silence_watches(&self) {
        self.watch_epoch.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of requests whose verb and plural start with `operation`.
    pub fn count(&self, operation: &str) -> usize {
        let requests = &self.plan().requests;
        requests
            .iter()
            .filter(|request| request.operation.starts_with(operation))
            .count()
    }

    /// Returns the highest number of requests that were waiting for their responses together.
    pub fn in_flight_peak(&self) -> usize {
        self.in_flight_peak.load(Ordering::Relaxed)
    }

    async fn send(self: Arc<Self>, request: Request<Body>) -> Result<Response<Chunks>, BoxError> {
        let in_flight = Arc::clone(&self.in_flight);
        self.in_flight_peak
            .fetch_max(Arc::strong_count(&in_flight) - 1, Ordering::Relaxed);

        let (head, body) = request.into_parts();
        let body = body.collect_bytes().await?;
        assert_session_is_labelled(&body);
        let request = Arc::new(ApiRequest::parse(&head, &body));
        let is_create = request.method == Method::POST && request.plural == "slotclaims";
        let sent = self.cluster.elapsed();

        let degradation = *self.degradation();
        let response =
            if self.is_cut.load(Ordering::Relaxed) || self.is_refused.load(Ordering::Relaxed) {
                Err("connection refused".into())
            } else if let Some(delay) = degradation.retry_after {
                let mut response = whole(ProxyResponse::Throttled.build());
                response
                    .headers_mut()
                    .insert(RETRY_AFTER, delay.as_secs().into());
                Ok(response)
            } else if degradation
                .revoked
                .is_some_and(|header| head.headers[AUTHORIZATION] == header)
            {
                Ok(self.replace(ProxyResponse::Unauthorized).await)
            } else if degradation.denied.contains(&request.plural.as_str()) {
                Ok(self.replace(ProxyResponse::Forbidden).await)
            } else {
                self.send_with_fault(request).await
            };

        let is_success = response.as_ref().is_ok_and(|it| it.status().is_success());
        if is_create && (!is_success || self.cluster.elapsed() >= sent + HEDGE_AFTER) {
            self.cluster.record_doubtful_create();
        }
        response
    }

    async fn send_with_fault(
        self: &Arc<Self>,
        request: Arc<ApiRequest>,
    ) -> Result<Response<Chunks>, BoxError> {
        let delay = self.cluster.reordering() + self.degradation().delay;
        // A request still arrives if its caller has given up.
        let deliver = |delay| tokio::spawn(Arc::clone(self).deliver(Arc::clone(&request), delay));
        let Some(failure) = self.plan().on_request(&request) else {
            return Ok(deliver(delay).await?);
        };

        match failure {
            Failure::Replaced(response) => Ok(self.replace(response).await),
            Failure::Truncated => Ok(deliver(delay).await?.map(|chunks| {
                let halves = chunks.map(|chunk| chunk.slice(..chunk.len() / 2));
                halves.take(1).boxed()
            })),
            Failure::EndsEarly => Ok(deliver(delay).await?.map(|chunks| chunks.take(1).boxed())),
            Failure::NoCredentials => {
                Err(AuthError::AuthExecStart(io::Error::other("mock plugin")).into())
            }
            Failure::NotApplied => Err("connection reset".into()),
            Failure::ResponseLost => {
                deliver(delay).await?;
                Err("connection reset".into())
            }
            Failure::Late(late) => {
                deliver(late);
                Ok(deliver(HEDGE_AFTER).await?)
            }
        }
    }

    /// Responds in place of the server, after a round trip.
    async fn replace(&self, response: ProxyResponse) -> Response<Chunks> {
        self.cluster
            .request(false, move |_| whole(response.build()))
            .await
    }

    async fn deliver(
        self: Arc<Self>,
        request: Arc<ApiRequest>,
        delay: Duration,
    ) -> Response<Chunks> {
        if !delay.is_zero() {
            sleep(delay).await;
        }
        self.cluster.unstalled(self.stalled).await;

        let is_read = request.method == Method::GET;
        let response = if request.is_watch() {
            Response::new(Arc::clone(&self).watch(request).await)
        } else if is_read && !self.reads_limits && request.namespace == NAMESPACE {
            self.replace(ProxyResponse::Forbidden).await
        } else {
            let writer = self.writer;
            let is_write = !is_read && request.plural != "selfsubjectreviews";
            whole(
                self.cluster
                    .request(is_write, move |server| server.respond(writer, &request))
                    .await,
            )
        };
        self.cluster.unstalled(self.stalled).await;
        response
    }

    /// Streams the initial events if they are requested, then all changes until the timeout.
    async fn watch(self: Arc<Self>, request: Arc<ApiRequest>) -> Chunks {
        let seconds = request.parameter("timeoutSeconds").parse().unwrap_or(1_800);
        let epoch = self.watch_epoch.load(Ordering::Relaxed);
        let sent = Arc::clone(&request);
        let (initial, position) = self
            .cluster
            .request(false, move |server| server.start_watch(&sent))
            .await;
        let changes = self
            .cluster
            .changes_from(position, move |_, entry| request.watch_event(entry));

        let deliver = move |event: String| {
            let connection = Arc::clone(&self);
            async move {
                if connection.watch_epoch.load(Ordering::Relaxed) != epoch {
                    std::future::pending::<()>().await;
                }
                connection.cluster.unstalled(connection.stalled).await;
                Bytes::from(event)
            }
        };
        let events = stream::iter(initial).chain(changes);
        events
            .take_until(sleep(Duration::from_secs(seconds)))
            .then(deliver)
            .boxed()
    }
}

/// Checks that a write of a claim's session also sets the label by which that session watches its claims.
/// Polling would hide a wrong label.
fn assert_session_is_labelled(body: &[u8]) {
    let claim: Value = serde_json::from_slice(body).unwrap_or_default();
    if let Some(session) = claim.pointer("/spec/session") {
        assert_eq!(
            claim["metadata"]["labels"][names::SESSION],
            *session,
            "wrong session label"
        );
    }
}

fn whole(response: Response<impl Into<Bytes>>) -> Response<Chunks> {
    response.map(|body| stream::iter([body.into()]).boxed())
}

//! The proxy between the controller and the in-memory API server, which injects one fault.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use http::{Request, Response};
use http_body_util::StreamBody;
use hyper::body::Frame;
use kube::client::Body;
use tokio::time::{Instant, sleep};

use super::scenario::NAMESPACE;
use super::server::{ApiRequest, Chunks, respond};
use super::store::Store;
use crate::support::ProxyResponse;

/// The time that a request takes to reach the server.
const LATENCY: Duration = Duration::from_millis(10);
/// Every name that a scenario chooses is shorter.
const RANDOM_NAME_BYTES_MIN: usize = 16;
const MINUTE: Duration = Duration::from_secs(60);

/// Identifies a request across runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RequestId {
    pub(super) verb: String,
    pub(super) plural: String,
    pub(super) name: String,
    /// The number of earlier requests with the same verb and object.
    pub(super) repetition: usize,
}

/// How a request fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// The request is not forwarded.
    Replaced(ProxyResponse),
    /// The request is applied, and the response ends halfway through its first chunk.
    Truncated,
    /// The request is applied, and a stream ends after its first event.
    EndsEarly,
}

/// Which requests fail, starting with the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    Once,
    /// Those for the same kind, for a minute.
    Kind,
    /// All, for a minute.
    Everything,
}

#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub(super) first: RequestId,
    pub(super) failure: Failure,
    pub(super) extent: Extent,
}

/// The planned fault, and the requests so far.
#[derive(Default)]
pub(super) struct Proxy {
    fault: Option<Fault>,
    repetitions: BTreeMap<RequestId, usize>,
    pub(super) requests: Vec<RequestId>,
    /// When the fault ends, once it has started.
    pub(super) ends_at: Option<Instant>,
    /// Added to the latency of every request.
    pub(super) delay: Duration,
}

impl Proxy {
    pub(super) fn new(fault: Option<Fault>) -> Self {
        Self {
            fault,
            ..Self::default()
        }
    }

    /// Records a request, and returns its failure.
    fn on_request(&mut self, request: &ApiRequest) -> Option<Failure> {
        let mut id = RequestId {
            verb: request.verb().to_owned(),
            plural: request.plural.clone(),
            // The SDK's claims have random names.
            name: if request.name.len() > RANDOM_NAME_BYTES_MIN {
                String::new()
            } else {
                request.name.clone()
            },
            repetition: 0,
        };
        let count = self.repetitions.entry(id.clone()).or_default();
        id.repetition = *count;
        *count += 1;
        self.requests.push(id.clone());

        let fault = self.fault.as_ref()?;
        if id == fault.first {
            let duration = match fault.extent {
                Extent::Once => Duration::ZERO,
                Extent::Kind | Extent::Everything => MINUTE,
            };
            self.ends_at = Some(Instant::now() + duration);
            return Some(fault.failure);
        }
        let is_affected = fault.extent == Extent::Everything || id.plural == fault.first.plural;
        (is_affected && Instant::now() < self.ends_at?).then_some(fault.failure)
    }
}

/// Returns a client that reaches `store` through `proxy`.
pub(super) fn client(store: &Arc<Mutex<Store>>, proxy: &Arc<Mutex<Proxy>>) -> kube::Client {
    let store = Arc::clone(store);
    let proxy = Arc::clone(proxy);
    let service = tower::service_fn(move |request: Request<Body>| {
        let store = Arc::clone(&store);
        let proxy = Arc::clone(&proxy);
        async move {
            let (head, body) = request.into_parts();
            let request = ApiRequest::parse(&head, &body.collect_bytes().await?);
            let delay = proxy.lock().unwrap().delay;
            sleep(LATENCY + delay).await;

            let failure = proxy.lock().unwrap().on_request(&request);
            let response = forward(&store, request, failure);
            let frame = |chunk| Ok::<_, Infallible>(Frame::data(chunk));
            Ok::<_, kube::Error>(response.map(|chunks| StreamBody::new(chunks.map(frame))))
        }
    });
    kube::Client::new(service, NAMESPACE)
}

fn forward(
    store: &Arc<Mutex<Store>>,
    request: ApiRequest,
    failure: Option<Failure>,
) -> Response<Chunks> {
    match failure {
        None => respond(store, request),
        Some(Failure::Replaced(response)) => {
            response.build().map(|body| stream::iter([body]).boxed())
        }
        Some(Failure::Truncated) => respond(store, request).map(|chunks| {
            let halves = chunks.map(|chunk| chunk.slice(..chunk.len() / 2));
            halves.take(1).boxed()
        }),
        Some(Failure::EndsEarly) => respond(store, request).map(|chunks| chunks.take(1).boxed()),
    }
}

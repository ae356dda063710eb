//! Selects the requests of a connection that fail, and how.

use std::collections::BTreeMap;
use std::time::Duration;

use sluice_sim::server::ApiRequest;
use tokio::time::Instant;

use crate::proxy_response::ProxyResponse;

/// Every name that a scenario chooses is shorter.
const RANDOM_NAME_BYTES_MIN: usize = 16;
/// How many repetitions of one request a proxy fails. Renewals and watches repeat indefinitely.
const REPETITIONS_MAX: usize = 4;
const MINUTE: Duration = Duration::from_secs(60);

/// Identifies a request across runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId {
    /// The verb and the plural, such as `GET pods`.
    pub operation: String,
    name: String,
    /// The number of earlier requests with the same verb and object.
    repetition: usize,
}

impl RequestId {
    /// Returns the first request of this operation for a claim of the SDK, or for a collection.
    pub fn first(operation: &str) -> Self {
        Self {
            operation: operation.to_owned(),
            name: String::new(),
            repetition: 0,
        }
    }

    /// Returns whether this is one of the first few requests with its verb and object.
    pub fn is_early(&self) -> bool {
        self.repetition < REPETITIONS_MAX
    }
}

/// How a request fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The request is not forwarded.
    Replaced(ProxyResponse),
    /// The request is applied, and the response ends halfway through its first chunk.
    Truncated,
    /// The request is applied, and a stream ends after its first event.
    EndsEarly,
    /// The credential plugin fails.
    NoCredentials,
    /// The connection closes before the request is applied.
    NotApplied,
    /// The connection closes after the request is applied.
    ResponseLost,
    /// The transport's copy gets the response, and the original is delivered after this long.
    Late(Duration),
}

impl Failure {
    /// Returns the failures that a proxy causes.
    pub fn of_proxies() -> Vec<Self> {
        let replaced = ProxyResponse::ALL.map(Self::Replaced);
        [&replaced[..], &[Self::Truncated, Self::EndsEarly]].concat()
    }
}

/// Which requests fail, starting with the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// No others.
    Once,
    /// Those for the same kind, for a minute.
    Kind,
    /// All, for a minute.
    Everything,
}

/// The fault of one run.
#[derive(Clone, Debug)]
pub struct Fault {
    /// The first request that fails.
    pub first: RequestId,
    /// How it fails.
    pub failure: Failure,
    /// Which later requests fail too.
    pub extent: Extent,
}

impl Fault {
    /// Returns each combination of a request, a failure that can affect it, and an extent.
    pub fn all(requests: &[RequestId], failures: &[Failure], extents: &[Extent]) -> Vec<Self> {
        let mut faults = Vec::new();
        for request in requests {
            let is_watch = matches!(
                request.operation.split_once(' '),
                Some(("STREAM" | "WATCH", _))
            );
            for &failure in failures {
                if is_watch || failure != Failure::EndsEarly {
                    faults.extend(extents.iter().map(|&extent| Self {
                        first: request.clone(),
                        failure,
                        extent,
                    }));
                }
            }
        }
        faults
    }
}

/// The planned fault, and the requests so far.
#[derive(Debug, Default)]
pub struct FaultPlan {
    fault: Option<Fault>,
    repetitions: BTreeMap<RequestId, usize>,
    /// The requests in the order in which they were sent.
    pub requests: Vec<RequestId>,
    /// When the fault ends, once it has started.
    pub ends_at: Option<Instant>,
}

impl FaultPlan {
    /// Returns a plan that counts requests from now on.
    pub fn new(fault: Option<Fault>) -> Self {
        Self {
            fault,
            ..Self::default()
        }
    }

    /// Records a request, and returns its failure.
    pub(crate) fn on_request(&mut self, request: &ApiRequest) -> Option<Failure> {
        let mut id = RequestId::first(&format!("{} {}", request.verb(), request.plural));
        if request.name.len() <= RANDOM_NAME_BYTES_MIN {
            id.name.clone_from(&request.name);
        }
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
        let (_, plural) = fault.first.operation.split_once(' ')?;
        let is_affected = fault.extent == Extent::Everything || request.plural == plural;
        (is_affected && Instant::now() < self.ends_at?).then_some(fault.failure)
    }
}

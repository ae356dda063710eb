//! A plain HTTP proxy in front of `kubectl proxy` that disturbs selected requests.
//!
//! Unlike [`crate::support::Proxy`], it can read the traffic. Response bodies are streamed, so watches work.

use std::io::{self, BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use http::header::DATE;
use http::{HeaderMap, Method, Request, Response};
use http_body_util::{Either, Full};
use hyper::body::{Bytes, Incoming};
use jiff::SignedDuration;
use jiff::fmt::rfc2822::{DateTimeParser, DateTimePrinter};
use sluice_testenv::{http_client, http_proxy};

use crate::support::tools::Process;
use crate::support::{Listener, ProxyResponse, TestNamespace};

/// The faults to inject. Methods refer to requests for Sluice's kinds.
#[derive(Default)]
pub(super) struct Faults {
    /// Each entry drops the response to one request with this method, after the server applied it.
    pub(super) lose: Vec<&'static str>,
    /// Requests with this method are held back until the field is cleared.
    pub(super) stall: Option<&'static str>,
    /// The number of requests that were held back.
    pub(super) stalled: usize,
    /// The offset added to every `Date` header.
    pub(super) clock_offset: SignedDuration,
    /// The method and path of each request so far, of any kind.
    pub(super) requests: Vec<String>,
    /// The index in `requests` of the one request that fails, and its fault.
    pub(super) once: Option<(usize, Fault)>,
    /// Whether a request with [`Fault::Late`] has been received, but has no response yet.
    pub(super) is_late_request_pending: bool,
    /// The delay before each write of any kind. A write whose client disconnects is cancelled.
    pub(super) write_delay: Duration,
    /// A restart that starts with the next request.
    pub(super) restart: Option<Restart>,
}

/// The failures of a restarting API server. The first request is always refused.
#[derive(Clone, Copy)]
pub(super) struct Restart {
    refuses_for: Duration,
    /// For how long after that it denies requests for Sluice's kinds.
    denies_for: Duration,
    started: Option<Instant>,
}

impl Restart {
    pub(super) fn new(refuses_for: Duration, denies_for: Duration) -> Self {
        Self {
            refuses_for,
            denies_for,
            started: None,
        }
    }

    fn on_request(&mut self, is_sluice: bool) -> Option<Fault> {
        let is_first = self.started.is_none();
        let elapsed = self.started.get_or_insert_with(Instant::now).elapsed();
        if is_first || elapsed < self.refuses_for {
            return Some(Fault::ClosedBefore);
        }
        let is_denied = is_sluice && elapsed < self.refuses_for + self.denies_for;
        is_denied.then_some(Fault::Replaced(ProxyResponse::Forbidden))
    }
}

/// How one request fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Replaced(ProxyResponse),
    ClosedBefore,
    ClosedAfter,
    /// The request is delivered shortly after the transport's copy.
    Late,
}

pub(super) struct HttpProxy {
    faults: Arc<Mutex<Faults>>,
    pub(super) kubeconfig: PathBuf,
    _listener: Listener,
    _kubectl: Process,
}

impl HttpProxy {
    pub(super) fn start(namespace: &TestNamespace) -> Self {
        let mut kubectl = namespace.plane().kubectl(&["proxy", "--port=0"]).unwrap();
        let mut kubectl = Process::start(kubectl.env_remove("GOGC").stdout(Stdio::piped()));
        let mut line = String::new();
        let stdout = kubectl.child().stdout.as_mut().unwrap();
        BufReader::new(stdout).read_line(&mut line).unwrap();
        let upstream = line.split_whitespace().last().unwrap().parse().unwrap();

        let faults = Arc::<Mutex<Faults>>::default();
        let shared = Arc::clone(&faults);
        let listener = Listener::start(move |client| {
            let faults = Arc::clone(&shared);
            http_proxy::serve(client, move |request| {
                respond(request, upstream, Arc::clone(&faults))
            })
        })
        .unwrap();

        let url = format!("http://{}", listener.address());
        let kubeconfig = namespace.plane().kubeconfig_through(&url).unwrap();
        Self {
            faults,
            kubeconfig,
            _listener: listener,
            _kubectl: kubectl,
        }
    }

    pub(super) fn faults(&self) -> MutexGuard<'_, Faults> {
        self.faults.lock().unwrap()
    }

    /// Returns a `sluice` command that connects through this proxy.
    pub(super) fn sluice(&self, namespace: &TestNamespace, line: &str) -> Command {
        let mut command = namespace.sluice_command(line);
        command.env("KUBECONFIG", &self.kubeconfig);
        command
    }
}

async fn respond(
    request: Request<Bytes>,
    upstream: SocketAddr,
    faults: Arc<Mutex<Faults>>,
) -> io::Result<Response<Either<Incoming, Full<Bytes>>>> {
    if request.method() != Method::GET {
        let delay = faults.lock().unwrap().write_delay;
        tokio::time::sleep(delay).await;
    }
    // hyper cancels this future if the client disconnects, but a request that was sent must still reach the server.
    tokio::spawn(forward(request, upstream, faults)).await?
}

/// Forwards one request. On an error, hyper closes the client's connection without a response.
async fn forward(
    request: Request<Bytes>,
    upstream: SocketAddr,
    faults: Arc<Mutex<Faults>>,
) -> io::Result<Response<Either<Incoming, Full<Bytes>>>> {
    let faults = || faults.lock().unwrap();
    let is_sluice = request.uri().path().starts_with("/apis/sluice.dev/");
    let method = request.method().clone();
    let matches = |wanted: &str| is_sluice && method == wanted;

    let fault = {
        let mut faults = faults();
        let index = faults.requests.len();
        faults.requests.push(format!("{method} {}", request.uri()));
        faults
            .once
            .take_if(|(target, _)| *target == index)
            .map(|(_, fault)| fault)
            .or_else(|| faults.restart.as_mut()?.on_request(is_sluice))
    };
    match fault {
        Some(Fault::Replaced(response)) => {
            return Ok(response.build().map(|body| Either::Right(body.into())));
        }
        Some(Fault::ClosedBefore) => return Err(io::Error::other("request dropped on purpose")),
        Some(Fault::Late) => {
            faults().is_late_request_pending = true;
            tokio::time::sleep(Duration::from_millis(1_200)).await;
        }
        Some(Fault::ClosedAfter) | None => {}
    }

    let is_stalled = || faults().stall.is_some_and(matches);
    if is_stalled() {
        faults().stalled += 1;
    }
    while is_stalled() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let loses_response = {
        let lose = &mut faults().lose;
        let index = lose.iter().position(|method| matches(method));
        index.map(|index| lose.remove(index)).is_some()
    };

    let response = http_client::stream(upstream, request).await;
    if fault == Some(Fault::Late) {
        faults().is_late_request_pending = false;
    }
    let mut response = response?;
    if loses_response || fault == Some(Fault::ClosedAfter) {
        return Err(io::Error::other("response dropped on purpose"));
    }
    shift_date(response.headers_mut(), faults().clock_offset);
    Ok(response.map(Either::Left))
}

fn shift_date(headers: &mut HeaderMap, offset: SignedDuration) {
    if let Some(date) = headers.get_mut(DATE) {
        let time = DateTimeParser::new()
            .parse_timestamp(date.as_bytes())
            .unwrap()
            + offset;
        let shifted = DateTimePrinter::new().timestamp_to_rfc9110_string(&time);
        *date = shifted.unwrap().parse().unwrap();
    }
}

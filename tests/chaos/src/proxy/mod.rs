//! A fault-injecting proxy between one controller and the real API server.
//!
//! Each controller has a dedicated proxy that authenticates as a distinct user, so the server can
//! distinguish the controllers. The proxy never fabricates object state: the only responses it
//! generates are rejections and failures, and it may drop events but never invents them. `tests.rs`
//! tests it against a real control plane.

mod fault;
mod state;
#[cfg(test)]
mod tests;
mod unary;
mod upstream;
mod watch;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use fastrand::Rng;
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use sluice_testenv::{ControlPlane, Result, http_proxy};
use tokio::net::TcpStream;
use tokio::task::AbortHandle;

pub(crate) use self::state::LinkState;
use self::state::State;
use self::upstream::{BufferedRequest, Upstream};
use crate::fault_log::{FaultKind, FaultLog};

type Body = UnsyncBoxBody<Bytes, std::io::Error>;

/// The connection is closed without a response.
#[derive(Debug, thiserror::Error)]
#[error("the connection is cut")]
struct Cut;

/// A complete body.
fn body(bytes: impl Into<Bytes>) -> Body {
    let body = Full::new(bytes.into());
    body.map_err(|never| match never {}).boxed_unsync()
}

/// The error that terminates an interrupted body.
fn reset() -> std::io::Error {
    std::io::ErrorKind::ConnectionReset.into()
}

/// A proxy that serves until it is dropped.
pub(crate) struct Proxy {
    state: Arc<State>,
    kubeconfig: PathBuf,
    listener: AbortHandle,
}

impl Proxy {
    /// Starts a proxy for the controller of this name.
    pub(crate) async fn start(
        plane: &ControlPlane,
        name: &str,
        fault_log: FaultLog,
        rng: Rng,
    ) -> Result<Self> {
        let (listener, kubeconfig) = http_proxy::bind(plane).await?;
        let upstream = Upstream::new(plane, name)?;
        let state = Arc::new(State::new(name.to_owned(), upstream, fault_log, rng));

        let shared = Arc::clone(&state);
        let task = tokio::spawn(http_proxy::accept(listener, move |stream, from| {
            on_connection(&shared, stream, from);
        }));
        Ok(Self {
            state,
            kubeconfig,
            listener: task.abort_handle(),
        })
    }

    /// The kubeconfig of the server behind this proxy.
    pub(crate) fn kubeconfig(&self) -> &std::path::Path {
        &self.kubeconfig
    }

    /// Cuts the connection to the server, or restores it.
    pub(crate) fn set_link(&self, link: LinkState) {
        self.state.link.send_replace(link);
    }

    /// Drops all in-flight requests.
    pub(crate) fn new_generation(&self) {
        self.state
            .generation
            .send_modify(|generation| *generation = generation.saturating_add(1));
    }

    /// Records that the client restarted, so it has missed no events.
    pub(crate) fn new_client(&self) {
        self.state.forget();
    }

    /// Stops all faults. Watchers that missed an event are forced to relist. A real server never drops an event
    /// permanently, so controllers have no other way to learn of it.
    pub(crate) fn heal(&self) {
        self.state.heal();
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.new_generation();
        self.listener.abort();
    }
}

fn on_connection(state: &Arc<State>, stream: TcpStream, from: SocketAddr) {
    if *state.link.borrow() == LinkState::Cut {
        state.record(FaultKind::CutOff, &format!("connection from {from}"));
        return;
    }
    tokio::spawn(serve(stream, Arc::clone(state)));
}

async fn serve(stream: TcpStream, state: Arc<State>) {
    let mut generation = state.generation.subscribe();
    let respond = move |request| handle(Arc::clone(&state), request);
    tokio::select! {
        biased;
        _ = generation.changed() => {}
        () = http_proxy::serve(stream, respond) => {}
    }
}

async fn handle(state: Arc<State>, request: Request<Bytes>) -> Result<Response<Body>, Cut> {
    let (head, body) = request.into_parts();
    let target = head.uri.path_and_query().map_or("/", |it| it.as_str());
    let sent = BufferedRequest {
        target: target.to_owned(),
        method: head.method,
        headers: head.headers,
        body,
    };
    state.fault_log.request();
    check_link(&state, &sent).await?;
    if sent.is_watch() {
        watch::forward(&state, sent).await
    } else {
        unary::forward(&state, sent).await
    }
}

/// Fails if the link is not open. If it is silent, first waits for the silence to end.
async fn check_link(state: &State, sent: &BufferedRequest) -> Result<(), Cut> {
    let mut link = state.link.subscribe();
    let now = *link.borrow_and_update();
    if now == LinkState::Open {
        return Ok(());
    }
    state.record(FaultKind::CutOff, &sent.describe());
    if now == LinkState::Silent {
        let _ = link.wait_for(|link| *link != LinkState::Silent).await;
    }
    Err(Cut)
}

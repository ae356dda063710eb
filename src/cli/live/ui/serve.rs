//! The UI's HTTP server. Serves static files, and streams views to each open page as NDJSON.
//!
//! Tested in a browser by `tests/it/cli/ui/mod.rs`.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::stream;
use http::header::CONTENT_TYPE;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::auth::{HEADERS, authorize};
use super::routes::parse_route;
use crate::cli::live::detail_loader::DetailLoader;
use crate::cli::live::live_snapshot::{LiveSnapshot, SnapshotPublisher, Staleness};
use crate::cli::live::route::Route;
use crate::cli::live::views::{View, commands, view};
use crate::cli::live::watches::Live;
use crate::cli::output::format;
use crate::cli::output::table::printable;
use crate::ledger::manual;
use crate::listener::{accept, bounded_http};

/// The interval after which an idle stream sends an empty line as a keepalive.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// The minimum interval between two views on one stream.
const VIEW_INTERVAL: Duration = Duration::from_secs(1);

/// The section whose address is a prefix of all addresses in the manual.
const ANY_PAGE: &str = "";

type Body = UnsyncBoxBody<Bytes, Infallible>;

/// State shared by all connections.
pub(super) struct UiServer {
    pub(super) live: Arc<Live>,
    pub(super) snapshots: SnapshotPublisher,
    pub(super) token: String,
    /// The namespace to display, or `None` for all.
    pub(super) namespace: Option<String>,
}

/// The JSON payload of one view.
#[derive(Serialize)]
struct ViewPayload<'a> {
    /// The time that the view reflects.
    now: String,
    /// Whether the view is stale, in which case `now` may be long past.
    old: bool,
    /// The reason why the view is stale or only partly live.
    fault: Option<&'a str>,
    place: &'a str,
    /// The address of the manual. The page links only to addresses below it.
    manual: String,
    /// Equivalent CLI commands.
    same: &'a [String],
    /// Reasons why nothing is being granted, displayed at the top.
    warnings: &'a [String],
    /// Whether one of the warnings is that no leader is elected, which becomes the headline.
    leaderless: bool,
    notes: &'a [String],
    shown: &'a View,
}

impl UiServer {
    /// Serves connections until the future is dropped.
    pub(super) async fn serve(self, listener: TcpListener) {
        let server = Arc::new(self);
        accept(listener, |stream| Arc::clone(&server).connection(stream)).await;
    }

    async fn connection(self: Arc<Self>, stream: TcpStream) {
        let service = service_fn(move |request: Request<Incoming>| {
            let server = Arc::clone(&self);
            async move { server.handle(&request) }
        });

        // Browsers may close the connection at any time, so errors are ignored.
        let _ = bounded_http()
            .serve_connection(TokioIo::new(stream), service)
            .await;
    }

    fn handle(
        self: &Arc<Self>,
        request: &Request<Incoming>,
    ) -> Result<Response<Body>, http::Error> {
        let uri = request.uri();
        let allowed = authorize(request.method(), uri.path(), request.headers(), &self.token);
        let route = match allowed {
            Err(status) => return plain(status),
            Ok(Some((content_type, text))) => {
                let body = Full::new(Bytes::from_static(text.as_bytes()));
                return respond(StatusCode::OK, content_type, body.boxed_unsync());
            }
            Ok(None) => parse_route(uri.path()),
        };

        match route {
            Some(route) => {
                let lines = StreamBody::new(Arc::clone(self).lines(route));
                respond(StatusCode::OK, "application/x-ndjson", lines.boxed_unsync())
            }
            None => plain(StatusCode::NOT_FOUND),
        }
    }

    /// Streams the requested view: one line initially, and one after each change.
    fn lines(
        self: Arc<Self>,
        route: Route,
    ) -> impl futures::Stream<Item = Result<Frame<Bytes>, Infallible>> {
        let page = ViewStream {
            details: DetailLoader::new(Arc::clone(&self.live)),
            snapshots: self.snapshots.subscribe(),
            route,
            server: self,
            last: None,
            next: Instant::now(),
        };
        stream::unfold(page, async |mut page| {
            let line = page.line().await?;
            Some((Ok(Frame::data(line.into())), page))
        })
    }

    fn scope(&self) -> String {
        match &self.namespace {
            Some(namespace) => format!("{}, namespace {namespace}", self.live.cluster),
            None => format!("{}, all namespaces", self.live.cluster),
        }
    }
}

/// The stream state of one open page.
struct ViewStream {
    server: Arc<UiServer>,
    snapshots: watch::Receiver<Option<Arc<LiveSnapshot>>>,
    route: Route,
    /// The last view sent, with its warnings, notes and staleness.
    last: Option<(View, [Vec<String>; 2], Option<Staleness>)>,
    /// The earliest time to send the next view.
    next: Instant,
    details: DetailLoader,
}

impl ViewStream {
    /// Waits for the next line. Returns `None` once the snapshot publisher has stopped.
    async fn line(&mut self) -> Option<String> {
        let keepalive = sleep(KEEPALIVE_INTERVAL);
        tokio::pin!(keepalive);
        if self.last.is_none() {
            // Send the latest snapshot immediately, although it may be old if no page was open
            // before.
            self.snapshots.mark_changed();
        }

        loop {
            tokio::select! {
                biased;
                changed = self.snapshots.changed() => changed.ok()?,
                () = &mut keepalive => return Some("\n".to_owned()),
            }
            sleep_until(self.next).await;
            let Some(snapshot) = self.snapshots.borrow_and_update().clone() else {
                continue;
            };

            self.details.load(&self.route, &snapshot);
            let shown = view(&snapshot, &self.route, self.server.namespace.as_deref());
            let warnings = snapshot.warnings(self.server.namespace.as_deref());
            let notes = snapshot.cluster.visibility.notes.clone();
            let new = (shown, [warnings, notes], snapshot.staleness.clone());
            if self.last.as_ref() == Some(&new) {
                continue;
            }

            self.next = Instant::now() + VIEW_INTERVAL;
            let (shown, [warnings, notes], fault) = self.last.insert(new);
            let now = self.server.live.now();
            let (now, fault) = match fault {
                Some(Staleness::Stale(_)) => (
                    snapshot.cluster.now,
                    Some("No response from the API server"),
                ),
                Some(Staleness::Partial(what)) => (now, Some(what.as_str())),
                None => (now, None),
            };

            let payload = ViewPayload {
                now: format::time(now),
                old: matches!(snapshot.staleness, Some(Staleness::Stale(_))),
                fault,
                place: &self.server.scope(),
                manual: manual(ANY_PAGE),
                same: &commands(&snapshot, &self.route, self.server.namespace.as_deref()),
                warnings,
                leaderless: snapshot.is_leaderless(self.server.namespace.as_deref()),
                notes,
                shown,
            };

            // Serializing strings and numbers cannot fail.
            let mut payload = serde_json::to_value(&payload).unwrap_or_default();
            escape(&mut payload);
            return Some(format!("{payload}\n"));
        }
    }
}

/// Escapes the control characters of every string, since any of them may contain a user's text.
fn escape(value: &mut Value) {
    match value {
        Value::String(text) => *text = printable(text),
        Value::Array(items) => items.iter_mut().for_each(escape),
        Value::Object(fields) => fields.values_mut().for_each(escape),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn respond(
    status: StatusCode,
    content_type: &str,
    body: Body,
) -> Result<Response<Body>, http::Error> {
    let builder = Response::builder()
        .status(status)
        .header(CONTENT_TYPE, content_type);
    let with_all = HEADERS.iter().fold(builder, |builder, (name, value)| {
        builder.header(*name, *value)
    });
    with_all.body(body)
}

fn plain(status: StatusCode) -> Result<Response<Body>, http::Error> {
    let text = match status {
        StatusCode::FORBIDDEN => {
            "this page is only accessible from this machine; use the link printed by `sluice ui`\n"
        }
        StatusCode::UNAUTHORIZED => {
            "missing or invalid token; use the link printed by `sluice ui`\n"
        }
        StatusCode::METHOD_NOT_ALLOWED => "this page is read-only\n",
        _ => "not found\n",
    };
    let body = Full::new(Bytes::from_static(text.as_bytes()));
    respond(status, "text/plain; charset=utf-8", body.boxed_unsync())
}

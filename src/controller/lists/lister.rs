//! Runs one list to its end, retrying and falling back as client-go does.
//!
//! | method | used | after a failure |
//! |---|---|---|
//! | streaming list | first, because the server then buffers nothing | repeated if it broke off |
//! | unpaged list | if the server cannot stream: before Kubernetes 1.34, or etcd 3.5.13 | not repeated |
//! | pages | last, for a list that outlasts a request's timeout | repeated with the same token |
//!
//! Pages are large, because the server reads all remaining objects for each, and a slow list
//! outlives both its token and the version from which its watch starts.

use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{AsyncBufReadExt as _, StreamExt as _, TryStreamExt as _};
use http::{HeaderValue, header};
use kube::api::{ListParams, WatchEvent, WatchParams};
use kube::core::{ListMeta, Request};
use kube::runtime::watcher::Config;
use kube::{Api, Client, Error};
use tracing::debug;

use super::page::{Body, PageItem, PageReader};
use super::{Listable, watch_params};
use crate::apiserver::retry_after;
use crate::backoff::Backoff;
use crate::controller::transport::ByteCount;
use crate::controller::wire::responds_within;

/// Timeout for a page, or for the next object of one.
pub(in crate::controller) const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the first item of a streaming list. API Priority and Fairness queues a request for
/// up to 15 s.
const FIRST_ITEM_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for each further item of a streaming list.
const ITEM_TIMEOUT: Duration = Duration::from_secs(8);
/// Objects per page.
const PAGE_SIZE: u32 = 5_000;
/// How often a streaming list that broke off is repeated. A burst of events can end one.
const STREAM_RETRIES_MAX: u32 = 1;
/// How often a page is repeated. With the backoff, this covers an outage of over a minute.
const PAGE_RETRIES_MAX: u32 = 12;
const PAGE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));
/// The annotation on the bookmark that ends a streaming list.
const LIST_END: &str = "k8s.io/initial-events-end";

/// A way to request a list.
#[derive(Clone, Copy, Debug)]
pub(in crate::controller) enum Method {
    Streamed,
    Unpaged,
    Paged { page_size: u32 },
}

/// An item of a list.
pub(super) enum Listed<K> {
    /// The list starts, or starts again.
    Start,
    Object(K),
    /// The list is complete at this version.
    End(String),
}

/// The unread part of a response.
enum Response {
    Events(BoxStream<'static, std::io::Result<String>>),
    Page(Box<PageReader<Body>>),
}

/// A list in progress.
pub(super) struct Lister {
    client: Client,
    path: String,
    selector: Config,
    bytes: ByteCount,
    method: Method,
    response: Option<Response>,
    /// The continue token of the current page, unless that is the first.
    token: Option<String>,
    /// Whether an object was returned since the list last started.
    has_objects: bool,
    /// The number of times that the current stream or page was repeated.
    retries: u32,
    backoff: Backoff,
}

impl Lister {
    pub(super) fn new<K: Listable>(
        api: &Api<K>,
        selector: Config,
        method: Method,
        bytes: ByteCount,
    ) -> Self {
        Self {
            client: api.clone().into_client(),
            path: api.resource_url().to_owned(),
            selector,
            bytes,
            method,
            response: None,
            token: None,
            has_objects: false,
            retries: 0,
            backoff: PAGE_BACKOFF,
        }
    }

    /// Returns the items from [`Listed::Start`] to [`Listed::End`] or an error.
    pub(super) fn into_stream<K: Listable>(self) -> BoxStream<'static, kube::Result<Listed<K>>> {
        let items = stream::unfold(Some(self), |lister| async {
            let mut lister = lister?;
            let item = lister.next().await;
            if matches!(item, Ok(Listed::End(_)) | Err(_)) {
                return Some((item, None));
            }
            Some((item, Some(lister)))
        });
        stream::iter([Ok(Listed::Start)]).chain(items).boxed()
    }

    /// Returns the next item. After an error, the caller must back off and start a new list.
    pub(super) async fn next<K: Listable>(&mut self) -> kube::Result<Listed<K>> {
        loop {
            let timeout = self.timeout();
            let error = match responds_within(timeout, self.read()).await {
                Ok(Some(item)) => {
                    self.has_objects = true;
                    return Ok(item);
                }
                Ok(None) => continue,
                Err(error) => error,
            };

            self.response = None;
            let Some(delay) = self.on_error(&error) else {
                return Err(error);
            };
            debug!(path = self.path, %error, method = ?self.method, "list failed; retrying");
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            if self.token.is_none() && std::mem::take(&mut self.has_objects) {
                return Ok(Listed::Start);
            }
        }
    }

    fn timeout(&self) -> Duration {
        match self.method {
            Method::Streamed if self.has_objects => ITEM_TIMEOUT,
            Method::Streamed => FIRST_ITEM_TIMEOUT,
            Method::Unpaged | Method::Paged { .. } => LIST_TIMEOUT,
        }
    }

    /// Chooses the next request, and returns the delay before it. Returns `None` if the list has
    /// failed.
    fn on_error(&mut self, error: &Error) -> Option<Duration> {
        let mut code = None;
        let mut delay = Duration::ZERO;
        if let Error::Api(status) = error {
            code = Some(status.code);
            delay = retry_after(status).unwrap_or_default();
        }

        let is_broken = matches!(error, Error::ReadEvents(_));
        match (self.method, code) {
            // The snapshot has expired, and a newer token would make the list inconsistent.
            (Method::Paged { .. }, Some(410)) => return None,
            (Method::Paged { .. }, _) => {
                // Before any progress, the caller's retry can use a cheaper method.
                let has_progress = self.has_objects || self.token.is_some();
                if !has_progress || self.retries == PAGE_RETRIES_MAX {
                    return None;
                }
                self.retries += 1;
                delay = delay.max(self.backoff.pause(0.5));
            }
            // Another method would get the same response.
            (_, Some(404 | 429)) | (Method::Unpaged, Some(401 | 403)) => return None,
            (Method::Streamed, _) if is_broken && self.retries < STREAM_RETRIES_MAX => {
                self.retries += 1;
            }
            // A server that cannot stream may report any kind of error, or none.
            (Method::Streamed, _) => self.method = Method::Unpaged,
            (Method::Unpaged, _) => {
                self.retries = 0;
                self.method = Method::Paged {
                    page_size: PAGE_SIZE,
                };
            }
        }
        Some(delay)
    }

    /// Reads the next item, after sending a request if necessary. Returns `None` between pages.
    async fn read<K: Listable>(&mut self) -> kube::Result<Option<Listed<K>>> {
        let response = match self.response.take() {
            Some(response) => response,
            None => self.send().await?,
        };
        match self.response.insert(response) {
            Response::Events(lines) => next_event(lines, &self.bytes).await.map(Some),
            Response::Page(page) => match page.next().await? {
                PageItem::Object(object) => Ok(Some(Listed::Object(object))),
                PageItem::End(metadata) => Ok(self.on_page_end(metadata)),
            },
        }
    }

    fn on_page_end<K>(&mut self, metadata: ListMeta) -> Option<Listed<K>> {
        self.response = None;
        self.retries = 0;
        self.backoff = PAGE_BACKOFF;
        self.token = metadata.continue_.filter(|token| !token.is_empty());
        if self.token.is_some() {
            return None;
        }
        Some(Listed::End(metadata.resource_version.unwrap_or_default()))
    }

    async fn send(&mut self) -> kube::Result<Response> {
        let request = self.request().map_err(Error::BuildRequest)?;
        let body = Box::pin(self.client.request_stream(request).await?);
        if matches!(self.method, Method::Streamed) {
            return Ok(Response::Events(body.lines().boxed()));
        }
        let page = PageReader::new(body as Body, self.bytes.clone());
        Ok(Response::Page(Box::new(page)))
    }

    /// Builds the next request. It omits `resourceVersion`, which makes the list consistent.
    fn request(&self) -> Result<http::Request<Vec<u8>>, kube::core::request::Error> {
        let collection = Request::new(&self.path);
        let limit = match self.method {
            Method::Streamed => {
                let params = watch_params(&self.selector, WatchParams::streaming_lists());
                let mut request = collection.watch(&params, "")?;
                // kube cannot decode a compressed watch.
                let identity = HeaderValue::from_static("identity");
                request
                    .headers_mut()
                    .insert(header::ACCEPT_ENCODING, identity);
                return Ok(request);
            }
            Method::Unpaged => None,
            Method::Paged { page_size } => Some(page_size),
        };
        collection.list(&ListParams {
            label_selector: self.selector.label_selector.clone(),
            field_selector: self.selector.field_selector.clone(),
            limit,
            continue_token: self.token.clone(),
            ..ListParams::default()
        })
    }
}

/// Reads the next item of a streaming list. Fails with [`Error::ReadEvents`] if it broke off.
async fn next_event<K: Listable>(
    lines: &mut BoxStream<'static, std::io::Result<String>>,
    bytes: &ByteCount,
) -> kube::Result<Listed<K>> {
    let ended_early = || Error::ReadEvents(std::io::ErrorKind::UnexpectedEof.into());
    loop {
        let line = lines
            .try_next()
            .await
            .map_err(Error::ReadEvents)?
            .ok_or_else(ended_early)?;
        bytes.add(line.len() + 1);

        return match serde_json::from_str(&line) {
            Ok(WatchEvent::Added(object) | WatchEvent::Modified(object)) => {
                Ok(Listed::Object(object))
            }
            Ok(WatchEvent::Bookmark(mark)) if mark.metadata.annotations.contains_key(LIST_END) => {
                Ok(Listed::End(mark.metadata.resource_version))
            }
            Ok(WatchEvent::Bookmark(_) | WatchEvent::Deleted(_)) => continue,
            Ok(WatchEvent::Error(status)) => Err(Error::Api(status.boxed())),
            Err(error) if error.is_eof() => Err(ended_early()),
            Err(error) => Err(Error::SerdeError(error)),
        };
    }
}

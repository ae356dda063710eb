//! Runs one list to its end, retrying and falling back as client-go does.
//!
//! | method | used | after a failure |
//! |---|---|---|
//! | unpaged list | first, because the server encodes it item by item | not repeated |
//! | pages | for a list that outlasts a request's timeout | repeated with the same token |
//!
//! Pages are large, because the server reads all remaining objects for each, and a slow list
//! outlives both its token and the version from which its watch starts.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use kube::api::ListParams;
use kube::core::{ListMeta, Request};
use kube::runtime::watcher::Config;
use kube::{Api, Client, Error};
use tracing::debug;

use super::Listable;
use super::page::{Body, PageItem, PageReader};
use crate::apiserver::retry_after;
use crate::backoff::Backoff;
use crate::controller::transport::ByteCount;
use crate::controller::wire::responds_within;

/// Timeout for a page, or for the next object of one.
pub(in crate::controller) const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// Objects per page.
const PAGE_SIZE: u32 = 5_000;
/// How often a page is repeated. With the backoff, this covers an outage of over a minute.
const PAGE_RETRIES_MAX: u32 = 12;
const PAGE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));

/// A way to request a list.
#[derive(Clone, Copy, Debug)]
pub(super) enum Method {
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

/// A list in progress.
pub(super) struct Lister {
    client: Client,
    path: String,
    selector: Config,
    bytes: ByteCount,
    method: Method,
    /// The unread part of the response.
    response: Option<PageReader<Body>>,
    /// The continue token of the current page, unless that is the first.
    token: Option<String>,
    /// Whether an object was returned since the list last started.
    has_objects: bool,
    /// The number of times that the current page was repeated.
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
            let error = match responds_within(LIST_TIMEOUT, self.read()).await {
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

    /// Chooses the next request, and returns the delay before it. Returns `None` if the list has
    /// failed.
    fn on_error(&mut self, error: &Error) -> Option<Duration> {
        let mut code = None;
        let mut delay = Duration::ZERO;
        if let Error::Api(status) = error {
            code = Some(status.code);
            delay = retry_after(status).unwrap_or_default();
        }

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
            (Method::Unpaged, Some(401 | 403 | 404 | 429)) => return None,
            (Method::Unpaged, _) => {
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
        match self.response.insert(response).next().await? {
            PageItem::Object(object) => Ok(Some(Listed::Object(object))),
            PageItem::End(metadata) => Ok(self.on_page_end(metadata)),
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

    async fn send(&mut self) -> kube::Result<PageReader<Body>> {
        let request = self.request().map_err(Error::BuildRequest)?;
        let body = Box::pin(self.client.request_stream(request).await?);
        Ok(PageReader::new(body as Body, self.bytes.clone()))
    }

    /// Builds the next request. It omits `resourceVersion`, which makes the list consistent.
    fn request(&self) -> Result<http::Request<Vec<u8>>, kube::core::request::Error> {
        let limit = match self.method {
            Method::Unpaged => None,
            Method::Paged { page_size } => Some(page_size),
        };
        Request::new(&self.path).list(&ListParams {
            label_selector: self.selector.label_selector.clone(),
            field_selector: self.selector.field_selector.clone(),
            limit,
            continue_token: self.token.clone(),
            ..ListParams::default()
        })
    }
}

//! Lists all objects of a kind, to start a watch or to recount the holders of a new limit.
//!
//! Uses streaming lists (`sendInitialEvents`, enabled by default since Kubernetes 1.34) where
//! available. They buffer one object at a time and take linear time. Other servers need pagination.
//! Pages must be small enough that a page of maximum-size objects fits in memory, and the API
//! server reads all remaining objects for each page, so 100,000 objects take a minute. Tested by
//! `tests/it/listing.rs`.

use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use kube::Api;
use kube::api::{ApiResource, ListParams, WatchEvent, WatchParams};
use kube::core::DynamicResourceScope;
use kube::runtime::watcher;
use kube::runtime::watcher::{Config, Error, Event};
use serde::de::DeserializeOwned;
use tracing::debug;

use super::transport::Failure;
use super::watch_backoff::with_backoff;
use super::wire::{after_retry_delay, within};

/// Timeout for the next page or item of a list.
pub(super) const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// Objects per page. An object can be 1.5 MB, and a full page must fit in memory.
pub(super) const PAGE_SIZE: u32 = 50;
/// Server-side timeout of one watch request, after which the watch resumes with a new request.
const WATCH_TIMEOUT_SECONDS: u32 = 60;
/// The annotation on the bookmark that ends a streaming list.
const LIST_END: &str = "k8s.io/initial-events-end";

/// A resource type that can be listed and watched.
pub(crate) trait Listable:
    kube::Resource<DynamicType = ApiResource, Scope = DynamicResourceScope>
    + Clone
    + DeserializeOwned
    + std::fmt::Debug
    + Send
    + 'static
{
}

impl<K> Listable for K where
    K: kube::Resource<DynamicType = ApiResource, Scope = DynamicResourceScope>
        + Clone
        + DeserializeOwned
        + std::fmt::Debug
        + Send
        + 'static
{
}

/// Lists all objects, then watches for changes.
///
/// The list may be slightly stale, so an object that is missing from it needs a live read before it
/// counts as deleted.
pub(super) fn watch<K: Listable>(
    api: Api<K>,
    selector: Config,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    let config = selector.clone().timeout(WATCH_TIMEOUT_SECONDS);
    let streamed = watcher(api.clone(), config.streaming_lists());
    let mut is_listing = false;
    let streamed = with_backoff(streamed).take_while(move |event| {
        let keep_streaming = match event {
            // The previous list was interrupted and this one may be too, for example by the watch
            // timeout. Fall back to pagination.
            Ok(Event::Init) => !std::mem::replace(&mut is_listing, true),
            Err(Error::WatchStartFailed(error)) => !is_unsupported(error),
            Ok(Event::InitDone) => {
                is_listing = false;
                true
            }
            Ok(Event::InitApply(_) | Event::Apply(_) | Event::Delete(_)) | Err(_) => true,
        };
        std::future::ready(keep_streaming)
    });
    streamed.chain(watch_newest(api, selector)).boxed()
}

/// Like [`watch`], but starts with a paginated list that is as consistent as a read from etcd.
pub(super) fn watch_newest<K: Listable>(
    api: Api<K>,
    selector: Config,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    watch_pages(api, selector, PAGE_SIZE)
}

/// Like [`watch_newest`], with a custom page size for objects small enough to allow larger pages.
///
/// This is faster than a streaming list, which costs the API server twice the CPU time and finishes
/// up to a second late.
pub(crate) fn watch_pages<K: Listable>(
    api: Api<K>,
    selector: Config,
    page_size: u32,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    let config = selector.timeout(WATCH_TIMEOUT_SECONDS).page_size(page_size);
    with_backoff(watcher(api, config)).boxed()
}

/// Returns whether `error` means that streaming lists are unsupported or disabled.
fn is_unsupported(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if matches!(status.code, 400 | 422))
}

/// Lists all objects, as consistently as a read from etcd. `read` extracts the part of each object
/// to retain.
///
/// Falls back to pagination if the stream fails, as client-go does. Some servers accept streaming
/// lists but cannot serve them, for example with etcd older than 3.5.13, and this can surface as
/// any kind of error.
pub(super) async fn list<K: Listable, T: Send>(
    api: &Api<K>,
    labels: Option<&str>,
    read: impl Fn(K) -> Option<T> + Send + Sync,
) -> Result<Vec<T>, Failure> {
    match list_stream(api, labels, &read).await {
        Err(Failure::Unknown(why) | Failure::Refused(why) | Failure::Invalid(why)) => {
            debug!(%why, "streaming list failed; falling back to pagination");
            list_pages(api, labels, &read).await
        }
        listed => listed,
    }
}

async fn list_stream<K: Listable, T: Send>(
    api: &Api<K>,
    labels: Option<&str>,
    read: &(impl Fn(K) -> Option<T> + Send + Sync),
) -> Result<Vec<T>, Failure> {
    // Omitting resourceVersion requests a consistent list.
    let mut params = WatchParams::streaming_lists();
    params.label_selector = labels.map(str::to_owned);
    let mut listed = Vec::new();
    let mut events = match within(LIST_TIMEOUT, api.watch(&params, "")).await? {
        Ok(events) => events.boxed(),
        Err(error) => return Err(after_retry_delay(error).await),
    };
    loop {
        match within(LIST_TIMEOUT, events.try_next()).await? {
            Ok(Some(WatchEvent::Added(object) | WatchEvent::Modified(object))) => {
                listed.extend(read(object));
            }
            Ok(Some(WatchEvent::Bookmark(mark)))
                if mark.metadata.annotations.contains_key(LIST_END) =>
            {
                return Ok(listed);
            }
            Ok(Some(WatchEvent::Bookmark(_) | WatchEvent::Deleted(_))) => {}
            Ok(Some(WatchEvent::Error(status))) => {
                return Err(after_retry_delay(kube::Error::Api(status.boxed())).await);
            }
            Ok(None) => return Err(Failure::Unknown("the list stream ended early".to_owned())),
            Err(error) => return Err(after_retry_delay(error).await),
        }
    }
}

async fn list_pages<K: Listable, T: Send>(
    api: &Api<K>,
    labels: Option<&str>,
    read: &(impl Fn(K) -> Option<T> + Send + Sync),
) -> Result<Vec<T>, Failure> {
    let mut params = ListParams::default().limit(PAGE_SIZE);
    params.label_selector = labels.map(str::to_owned);
    let mut listed = Vec::new();
    loop {
        let page = match within(LIST_TIMEOUT, api.list(&params)).await? {
            Ok(page) => page,
            Err(error) => return Err(after_retry_delay(error).await),
        };
        listed.extend(page.items.into_iter().filter_map(read));
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => params = params.continue_token(&token),
            None => return Ok(listed),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::sync::{Arc, Mutex};

    use http::{Request, Response, StatusCode};
    use kube::api::DynamicObject;
    use kube::client::Body;
    use serde_json::{Value, json};

    use super::*;
    use crate::controller::transport::Kind;
    use crate::controller::wire::resource;

    fn claim(name: &str) -> Value {
        json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "SlotClaim",
            "metadata": {"name": name, "resourceVersion": "5"}})
    }

    fn added(name: &str) -> String {
        format!(r#"{{"type":"ADDED","object":{}}}"#, claim(name)) + "\n"
    }

    fn end() -> String {
        let mut mark = claim("");
        mark["metadata"]["annotations"] = json!({(LIST_END): "true"});
        format!(r#"{{"type":"BOOKMARK","object":{mark}}}"#) + "\n"
    }

    fn page(name: &str, next: &str) -> String {
        json!({"apiVersion": "sluice.dev/v1alpha1", "kind": "SlotClaimList", "items": [claim(name)],
            "metadata": {"resourceVersion": "5", "continue": next}})
        .to_string()
    }

    /// Returns a mock API that sends these responses in order, then hangs.
    fn server(responses: &[(u16, String)]) -> Api<DynamicObject> {
        let responses = Arc::new(Mutex::new(VecDeque::from(responses.to_vec())));
        let service = tower::service_fn(move |request: Request<Body>| {
            let reply = responses.lock().unwrap().pop_front();
            async move {
                let Some((code, text)) = reply else {
                    return std::future::pending().await;
                };
                let is_streaming = request.uri().query().unwrap().contains("sendInitialEvents");
                assert_eq!(is_streaming, !text.contains("List\""), "{}", request.uri());
                let mut response = Response::new(Body::from(text.into_bytes()));
                *response.status_mut() = StatusCode::from_u16(code).unwrap();
                Ok::<_, std::convert::Infallible>(response)
            }
        });
        let client = kube::Client::new(service, "default");
        Api::all_with(client, &resource(Kind::Claim))
    }

    fn unsupported() -> (u16, String) {
        let status = json!({"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": 422,
            "reason": "Invalid", "message": "sendInitialEvents is forbidden for watch"});
        (422, status.to_string())
    }

    /// Renders the events of a watch up to the end of its initial list.
    async fn rendered(responses: &[(u16, String)]) -> String {
        let mut watch = watch(server(responses), Config::default());
        let mut rendered = String::new();
        loop {
            match watch.next().await.unwrap().unwrap() {
                Event::Init => rendered += "[",
                Event::InitApply(claim) => rendered += &claim.metadata.name.unwrap(),
                Event::InitDone => return rendered + "]",
                Event::Apply(_) | Event::Delete(_) => panic!("after {rendered}"),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn watch_falls_back_from_streaming_to_paged_list() {
        let stream = (200, added("a") + &added("b") + &end());
        assert_eq!(rendered(&[stream]).await, "[ab]");
        let pages = [(200, page("a", "more")), (200, page("b", ""))];
        let without = [vec![unsupported()], pages.to_vec()].concat();
        assert_eq!(rendered(&without).await, "[ab]");
        // An interrupted streaming list is not retried.
        let broken = (200, added("a"));
        let broken = [vec![broken.clone(), broken], pages.to_vec()].concat();
        assert_eq!(rendered(&broken).await, "[a[ab]");
    }

    /// Returns a stream that starts and then fails, as with an old etcd.
    fn failing() -> (u16, String) {
        let status = json!({"kind": "Status", "status": "Failure", "code": 500,
            "message": "etcd watch progress notify is not supported"});
        let event = json!({"type": "ERROR", "object": status});
        (200, added("x") + &event.to_string() + "\n")
    }

    #[tokio::test(start_paused = true)]
    async fn list_is_complete_or_an_error() {
        let listed = async |responses: Vec<(u16, String)>| {
            let name = |claim: DynamicObject| claim.metadata.name;
            let names = list(&server(&responses), None, name).await;
            names.map(|names| names.concat())
        };
        let stream = (200, added("a") + &added("b") + &end());
        assert_eq!(listed(vec![stream]).await.unwrap(), "ab");
        let pages = [(200, page("a", "more")), (200, page("b", ""))];
        let broken = (200, added("x"));
        for reply in [unsupported(), failing(), broken.clone()] {
            let responses = [vec![reply], pages.to_vec()].concat();
            assert_eq!(listed(responses).await.unwrap(), "ab");
        }
        assert!(listed(vec![broken, pages[0].clone()]).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn watch_uses_paged_list_after_stream_error() {
        let responses = [failing(), failing(), (200, page("a", ""))];
        let mut watch = watch(server(&responses), Config::default());
        let mut listed = Vec::new();
        loop {
            match watch.next().await.unwrap() {
                Ok(Event::Init) => listed.clear(),
                Ok(Event::InitApply(claim)) => listed.extend(claim.metadata.name),
                Ok(Event::InitDone) => break,
                Ok(_) | Err(_) => {}
            }
        }
        assert_eq!(listed, ["a"]);
    }
}

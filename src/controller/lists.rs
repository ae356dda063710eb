//! Lists all objects of a kind, to start a watch or to recount the holders of a new limit.
//!
//! Uses streaming lists (`sendInitialEvents`, enabled by default since Kubernetes 1.34) where
//! available. They buffer one object at a time and take linear time. Other servers need pagination.
//! Pages must be small enough that a page of maximum-size objects fits in memory, and the API
//! server reads all remaining objects for each page, so 100,000 objects take a minute. Tested by
//! `tests/it/listing.rs`.

use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use kube::Api;
use kube::api::{ListParams, WatchEvent, WatchParams};
use kube::runtime::watcher::{self, Config, Error, Event};
use tracing::debug;

use super::page;
use super::short_watch::{self, WatchSeconds};
use super::transport::Failure;
use super::watch_backoff::with_backoff;
pub(crate) use super::wire::Listable;
use super::wire::{after_retry_delay, responds_within};

/// Timeout for the next page of a list.
pub(super) const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// Objects per page. An object can be 1.5 MB, and a full page must fit in memory.
const PAGE_SIZE: u32 = 50;
/// Timeout for the next item of a streaming list. A slower server gets paginated lists instead.
const ITEM_TIMEOUT: Duration = Duration::from_secs(8);
/// The annotation on the bookmark that ends a streaming list.
const LIST_END: &str = "k8s.io/initial-events-end";

/// An item of a list.
enum Listed<K> {
    /// The list starts, or starts again with pagination.
    Start,
    Object(K),
    /// The list is complete at this version.
    End(String),
}

/// A list, which ends with [`Listed::End`] or an error.
type Listing<K> = BoxStream<'static, kube::Result<Listed<K>>>;

/// Lists all objects, then watches for changes. Only the selectors of the `Config` apply.
pub(super) fn watch<K: Listable>(
    api: Api<K>,
    selector: Config,
    seconds: WatchSeconds,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    list_and_watch(api, selector, seconds, streamed)
}

/// Like [`watch`], but starts with a paginated list.
pub(super) fn watch_newest<K: Listable>(
    api: Api<K>,
    selector: Config,
    seconds: WatchSeconds,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    list_and_watch(api, selector, seconds, |api, selector| {
        paginated(api, selector, PAGE_SIZE)
    })
}

/// Like [`watch_newest`], with a custom page size for objects small enough to allow larger pages.
///
/// This is faster than a streaming list, which costs the API server twice the CPU time and finishes
/// up to a second late.
#[cfg(feature = "cli")]
pub(crate) fn watch_pages<K: Listable>(
    api: Api<K>,
    selector: Config,
    page_size: u32,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    list_and_watch(
        api,
        selector,
        WatchSeconds::shortest(),
        move |api, selector| paginated(api, selector, page_size),
    )
}

/// kube's watcher cannot do this, because it has one timeout for a streaming list and its watches.
fn list_and_watch<K: Listable>(
    api: Api<K>,
    selector: Config,
    seconds: WatchSeconds,
    list: impl Fn(Api<K>, &Config) -> Listing<K> + Send + 'static,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    let watched = api.clone();
    let params = watch_params(&selector, WatchParams::default());
    let lists = stream::repeat_with(move || list(api.clone(), &selector)).flatten();
    let events = lists.flat_map(move |listed| {
        let (event, version) = match listed {
            Ok(Listed::Start) => (Ok(Event::Init), None),
            Ok(Listed::Object(object)) => (Ok(Event::InitApply(object)), None),
            Ok(Listed::End(version)) => (Ok(Event::InitDone), Some(version)),
            Err(error) => (Err(Error::InitialListFailed(error)), None),
        };
        let changes = version.map(|version| {
            short_watch::changes(watched.clone(), params.clone(), version, seconds.clone()).boxed()
        });
        stream::iter([event]).chain(stream::iter(changes).flatten())
    });
    with_backoff(events.boxed()).boxed()
}

fn watch_params(selector: &Config, params: WatchParams) -> WatchParams {
    WatchParams {
        label_selector: selector.label_selector.clone(),
        field_selector: selector.field_selector.clone(),
        ..params
    }
}

/// The objects of a list, which is complete if the stream ends without an error.
pub(super) type Objects<K> = BoxStream<'static, Result<K, Failure>>;

/// Lists all objects, as consistently as a read from etcd. If a streaming list breaks off, its
/// objects are followed by a complete paginated list.
pub(super) fn list<K: Listable>(api: Api<K>, labels: Option<&str>) -> Objects<K> {
    let selector = labels.map_or_else(Config::default, |it| Config::default().labels(it));
    objects(streamed(api, &selector))
}

/// Like [`list`], but with pagination, which needs no new connection.
pub(super) fn list_pages<K: Listable>(api: Api<K>) -> Objects<K> {
    objects(paginated(api, &Config::default(), PAGE_SIZE))
}

fn objects<K: Listable>(listing: Listing<K>) -> Objects<K> {
    let objects = stream::try_unfold(listing, |mut listing| async move {
        loop {
            return match listing.next().await {
                Some(Ok(Listed::Start)) => continue,
                Some(Ok(Listed::Object(object))) => Ok(Some((object, listing))),
                Some(Ok(Listed::End(_))) => Ok(None),
                Some(Err(error)) => Err(after_retry_delay(error).await),
                None => Err(Failure::Unknown("the list ended early".to_owned())),
            };
        }
    });
    objects.boxed()
}

/// Streams a list, and falls back to pagination if that fails, as client-go does. Some servers accept
/// streaming lists but cannot serve them, for example with etcd older than 3.5.13, and this can
/// surface as any kind of error.
fn streamed<K: Listable>(api: Api<K>, selector: &Config) -> Listing<K> {
    let mut fallback = Some(paginated(api.clone(), selector, PAGE_SIZE));
    let params = watch_params(selector, WatchParams::streaming_lists());
    // Omitting resourceVersion requests a consistent list, which a server without etcd cannot serve.
    let events = stream::once(async move { api.watch(&params, "").await.map(|it| it.boxed()) });
    let items = stream::try_unfold(Some(events.try_flatten().boxed()), |events| async {
        let Some(mut events) = events else {
            return Ok(None);
        };
        let item = next_item(&mut events).await?;
        let events = matches!(item, Listed::Object(_)).then_some(events);
        Ok(Some((item, events)))
    });

    let items = items.enumerate().flat_map(move |(index, item)| match item {
        Err(why) if !matches!(&why, kube::Error::Api(it) if matches!(it.code, 404 | 429)) => {
            debug!(%why, "streaming list failed; falling back to pagination");
            // Without an object to discard, the list need not start again.
            stream::iter(fallback.take())
                .flatten()
                .skip(usize::from(index == 0))
                .left_stream()
        }
        item => stream::iter([item]).right_stream(),
    });
    stream::iter([Ok(Listed::Start)]).chain(items).boxed()
}

async fn next_item<K: Listable>(
    events: &mut BoxStream<'static, kube::Result<WatchEvent<K>>>,
) -> kube::Result<Listed<K>> {
    loop {
        return match responds_within(ITEM_TIMEOUT, events.try_next()).await? {
            Some(WatchEvent::Added(object) | WatchEvent::Modified(object)) => {
                Ok(Listed::Object(object))
            }
            Some(WatchEvent::Bookmark(mark))
                if mark.metadata.annotations.contains_key(LIST_END) =>
            {
                Ok(Listed::End(mark.metadata.resource_version))
            }
            Some(WatchEvent::Bookmark(_) | WatchEvent::Deleted(_)) => continue,
            Some(WatchEvent::Error(status)) => Err(kube::Error::Api(status.boxed())),
            None => Err(kube::Error::Service("the list stream ended early".into())),
        };
    }
}

fn paginated<K: Listable>(api: Api<K>, selector: &Config, page_size: u32) -> Listing<K> {
    let first = ListParams {
        label_selector: selector.label_selector.clone(),
        field_selector: selector.field_selector.clone(),
        ..ListParams::default().limit(page_size)
    };
    let pages = stream::try_unfold(Some((api, first)), |next| async {
        let Some((api, params)) = next else {
            return kube::Result::Ok(None);
        };
        let mut objects = Vec::new();
        let read = page::list(&api, &params, |object| objects.push(object));
        let metadata = responds_within(LIST_TIMEOUT, read).await?;
        let token = metadata.continue_.filter(|token| !token.is_empty());
        let next = token.map(|it| (api, params.continue_token(&it)));
        let version = metadata.resource_version.unwrap_or_default();
        let end = next.is_none().then_some(Listed::End(version));
        let items = objects.into_iter().map(Listed::Object).chain(end);
        Ok::<_, kube::Error>(Some((stream::iter(items.map(Ok)), next)))
    });
    stream::iter([Ok(Listed::Start)])
        .chain(pages.try_flatten())
        .boxed()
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
        let mut watch = watch(
            server(responses),
            Config::default(),
            WatchSeconds::shortest(),
        );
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
        let broken = [vec![broken], pages.to_vec()].concat();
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
            let names = list(server(&responses), None).map_ok(|claim| claim.metadata.name.unwrap());
            names.try_collect::<String>().await
        };
        let stream = (200, added("a") + &added("b") + &end());
        assert_eq!(listed(vec![stream]).await.unwrap(), "ab");
        let pages = [(200, page("a", "more")), (200, page("b", ""))];
        let broken = (200, added("x"));
        for (reply, expected) in [
            (unsupported(), "ab"),
            (failing(), "xab"),
            (broken.clone(), "xab"),
        ] {
            let responses = [vec![reply], pages.to_vec()].concat();
            assert_eq!(listed(responses).await.unwrap(), expected);
        }
        assert!(listed(vec![broken, pages[0].clone()]).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn watch_uses_paged_list_after_stream_error() {
        let responses = [failing(), (200, page("a", ""))];
        let mut watch = watch(
            server(&responses),
            Config::default(),
            WatchSeconds::shortest(),
        );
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

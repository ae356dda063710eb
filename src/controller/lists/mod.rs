//! Lists all objects of a kind, to start a watch, to audit one, or to recount the holders of a new
//! limit.
//!
//! Every list is as consistent as a read from etcd, and holds one object in memory at a time.
//! `lister` chooses the requests. Tested by `tests/it/listing.rs`.
//!
//! kube's watcher buffers whole pages, so one tenant's large pods could exhaust the controller's
//! memory. Its list also has no timeout, and a restored etcd causes no relist.

mod lister;
pub(super) mod metadata;
pub(crate) mod page;
#[cfg(test)]
mod tests;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use kube::Api;
use kube::api::WatchParams;
use kube::runtime::watcher::{self, Config, Error, Event};

use super::transport::{ByteCount, Failure};
pub(crate) use super::wire::Listable;
use super::wire::after_retry_delay;
use super::wire::short_watch::{self, OnStart, WatchSeconds};
use super::wire::watch_backoff::with_backoff;
pub(super) use lister::{LIST_TIMEOUT, Method};
use lister::{Listed, Lister};

/// Lists all objects, then watches for changes. Only the selectors of the `Config` apply.
pub(super) fn watch<K: Listable>(
    api: Api<K>,
    selector: Config,
    seconds: WatchSeconds,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    list_and_watch(api, selector, seconds, Method::Streamed, None)
}

/// Like [`watch`], but starts with an ordinary list, which is faster for few objects.
pub(super) fn watch_newest<K: Listable>(
    api: Api<K>,
    selector: Config,
    seconds: WatchSeconds,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    list_and_watch(api, selector, seconds, Method::Unpaged, None)
}

/// Like [`watch`], but starts with a paginated list, and reports each accepted watch request.
///
/// This is faster than a streaming list, which costs the API server twice the CPU time and finishes
/// up to a second late.
#[cfg(feature = "cli")]
pub(crate) fn watch_pages<K: Listable>(
    api: Api<K>,
    selector: Config,
    page_size: u32,
    on_start: OnStart,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    let method = Method::Paged { page_size };
    list_and_watch(
        api,
        selector,
        WatchSeconds::shortest(),
        method,
        Some(on_start),
    )
}

fn list_and_watch<K: Listable>(
    api: Api<K>,
    selector: Config,
    seconds: WatchSeconds,
    method: Method,
    on_start: Option<OnStart>,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    let watched = api.clone();
    let params = watch_params(&selector, WatchParams::default());
    let lists = stream::repeat_with(move || {
        Lister::new(&api, selector.clone(), method, ByteCount::default()).into_stream()
    });
    let events = lists.flatten().flat_map(move |listed| {
        let (event, version) = match listed {
            Ok(Listed::Start) => (Ok(Event::Init), None),
            Ok(Listed::Object(object)) => (Ok(Event::InitApply(object)), None),
            Ok(Listed::End(version)) => (Ok(Event::InitDone), Some(version)),
            Err(error) => (Err(Error::InitialListFailed(error)), None),
        };
        let changes = version.map(|version| {
            short_watch::changes(
                watched.clone(),
                params.clone(),
                version,
                seconds.clone(),
                on_start.clone(),
            )
            .boxed()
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

/// Passes each object of an ordinary list to `visit`, and returns the list's version. Objects of an
/// interrupted attempt may precede the complete list.
pub(super) async fn visit<K: Listable>(
    api: &Api<K>,
    selector: Config,
    mut visit: impl FnMut(K) -> Result<(), Failure>,
) -> Result<String, Failure> {
    let mut lister = Lister::new(api, selector, Method::Unpaged, ByteCount::default());
    loop {
        match lister.next().await {
            Ok(Listed::Start) => {}
            Ok(Listed::Object(object)) => visit(object)?,
            Ok(Listed::End(version)) => return Ok(version),
            Err(error) => return Err(after_retry_delay(error).await),
        }
    }
}

/// Streams the changes since a list's version. Ends if the server no longer has them.
pub(super) fn changes_since<K: Listable>(
    api: Api<K>,
    selector: &Config,
    version: String,
) -> BoxStream<'static, watcher::Result<Event<K>>> {
    let params = watch_params(selector, WatchParams::default());
    let changes = short_watch::changes(api, params, version, WatchSeconds::shortest(), None);
    with_backoff(changes.boxed()).boxed()
}

/// The objects of a list, which is complete if the stream ends without an error.
pub(super) type Objects<K> = BoxStream<'static, Result<K, Failure>>;

/// Lists all objects, starting with `method`, and adds the size of the responses to `bytes`.
/// Objects of an interrupted attempt may precede the complete list.
pub(super) fn list<K: Listable>(
    api: &Api<K>,
    selector: Config,
    method: Method,
    bytes: ByteCount,
) -> Objects<K> {
    let lister = Lister::new(api, selector, method, bytes);
    let objects = stream::try_unfold(lister, |mut lister| async move {
        loop {
            return match lister.next().await {
                Ok(Listed::Start) => continue,
                Ok(Listed::Object(object)) => Ok(Some((object, lister))),
                Ok(Listed::End(_)) => Ok(None),
                Err(error) => Err(after_retry_delay(error).await),
            };
        }
    });
    objects.boxed()
}

//! A watch that consists of short requests, each resuming where the previous one ended.
//!
//! A watch on a frozen API server, or on one that has lost etcd, looks like a quiet cluster. The
//! client opens a new connection for each watch request, so such a server delays events only until
//! the next one. Tested by `tests/it/faults/api_servers.rs`.
//!
//! This assumes that the load balancer removes a server that is not ready.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use kube::api::{WatchEvent, WatchParams};
use kube::runtime::watcher::{self, Error, Event};
use kube::{Api, ResourceExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{Listable, responds_within};
use crate::controller::config::WATCH_SECONDS_MIN;
use crate::election::changed;

/// How long a request may be silent after its timeout.
const END_MARGIN: Duration = Duration::from_secs(1);
/// Timeout for the response headers. API Priority and Fairness queues a request for up to 15 s.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// The minimum interval between requests, for a proxy that ends each immediately.
const START_INTERVAL: Duration = Duration::from_millis(100);
/// After no server has responded for this long, etcd may have been restored from a backup. A watch
/// from a version that does not exist yet reports no error, so only a list reveals that.
const OUTAGE_MIN: Duration = Duration::from_secs(3);

/// The average duration of a watch request. A change also ends the current request.
#[derive(Clone)]
pub(in crate::controller) struct WatchSeconds(pub(in crate::controller) watch::Receiver<u32>);

impl WatchSeconds {
    pub(in crate::controller) fn fixed(seconds: u32) -> Self {
        Self(watch::channel(seconds).1)
    }

    pub(in crate::controller) fn shortest() -> Self {
        Self::fixed(WATCH_SECONDS_MIN)
    }

    /// Returns the next timeout. It varies, so that watches do not reconnect together.
    fn next(&mut self) -> u32 {
        let average = *self.0.borrow_and_update();
        let jitter = average / 8;
        fastrand::u32(average - jitter..=average + jitter)
    }
}

/// A callback for each watch request that the server accepts. A quiet kind has no event that would
/// show its recovery from an error.
pub(crate) type OnStart = Arc<dyn Fn() + Send + Sync>;

struct ShortWatch<K> {
    on_start: Option<OnStart>,
    seconds: WatchSeconds,
    api: Api<K>,
    params: WatchParams,
    /// The version to resume from, or `None` if the caller must list again.
    version: Option<String>,
    events: BoxStream<'static, kube::Result<WatchEvent<K>>>,
    /// When the server should end the current request.
    ends_at: Instant,
    next_start: Instant,
    unreachable_since: Option<Instant>,
}

/// Streams the changes after `version`. Ends when the caller must list again. The caller backs off
/// after an error.
pub(in crate::controller) fn changes<K: Listable>(
    api: Api<K>,
    params: WatchParams,
    version: String,
    seconds: WatchSeconds,
    on_start: Option<OnStart>,
) -> impl Stream<Item = watcher::Result<Event<K>>> + Send {
    let watch = ShortWatch {
        on_start,
        seconds,
        api,
        params,
        version: Some(version),
        events: stream::empty().boxed(),
        ends_at: Instant::now(),
        next_start: Instant::now(),
        unreachable_since: None,
    };
    stream::unfold(watch, async |mut watch| Some((watch.next().await?, watch)))
}

impl<K: Listable> ShortWatch<K> {
    async fn next(&mut self) -> Option<watcher::Result<Event<K>>> {
        loop {
            self.version.as_ref()?;
            let deadline = self.ends_at.max(Instant::now()) + END_MARGIN;
            let event = tokio::select! {
                biased;
                () = changed(&mut self.seconds.0) => None,
                event = timeout_at(deadline, self.events.next()) => event.unwrap_or(None),
            };
            let error = match event {
                None => match self.start().await {
                    Ok(()) => continue,
                    Err(error) => error,
                },
                Some(Ok(WatchEvent::Added(object) | WatchEvent::Modified(object))) => {
                    self.version = object
                        .resource_version()
                        .filter(|version| !version.is_empty());
                    return Some(Ok(Event::Apply(object)));
                }
                Some(Ok(WatchEvent::Deleted(object))) => {
                    self.version = object
                        .resource_version()
                        .filter(|version| !version.is_empty());
                    return Some(Ok(Event::Delete(object)));
                }
                // The watch cache sends one shortly before each timeout. Events are not cached, so
                // their version expires when etcd is compacted.
                Some(Ok(WatchEvent::Bookmark(mark))) => {
                    self.version = Some(mark.metadata.resource_version);
                    continue;
                }
                Some(Ok(WatchEvent::Error(status))) => kube::Error::Api(status.boxed()),
                Some(Err(error)) => error,
            };
            if matches!(&error, kube::Error::Api(status) if status.code == 410) {
                self.version = None;
            }
            return Some(Err(Error::WatchFailed(error)));
        }
    }

    async fn start(&mut self) -> kube::Result<()> {
        self.events = stream::empty().boxed();
        sleep_until(self.next_start).await;
        self.next_start = Instant::now() + START_INTERVAL;
        let seconds = self.seconds.next();
        let params = self.params.clone().timeout(seconds);
        let version = self.version.clone().unwrap_or_default();
        let started = responds_within(START_TIMEOUT, self.api.watch(&params, &version)).await;
        if matches!(&started, Ok(_) | Err(kube::Error::Api(_))) && !is_server_error(&started) {
            self.unreachable_since = None;
        } else if self
            .unreachable_since
            .get_or_insert_with(Instant::now)
            .elapsed()
            >= OUTAGE_MIN
        {
            self.version = None;
        }

        self.events = started?.boxed();
        if let Some(on_start) = &self.on_start {
            on_start();
        }
        self.ends_at = Instant::now() + Duration::from_secs(seconds.into());
        Ok(())
    }
}

fn is_server_error<T>(result: &kube::Result<T>) -> bool {
    matches!(result, Err(kube::Error::Api(status)) if status.code >= 500)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use http::{Request, Response};
    use http_body_util::StreamBody;
    use hyper::body::{Bytes, Frame};
    use kube::api::DynamicObject;
    use kube::client::Body;
    use serde_json::json;

    use super::*;
    use crate::controller::transport::Kind;
    use crate::controller::wire::resource;
    use crate::controller::wire::watch_backoff::with_backoff;

    /// Watches a server that sends one event per request and then goes silent, and finally refuses
    /// connections. Returns the second and version of each request until the watch ends.
    async fn requests(events: &'static [&str], seconds: WatchSeconds) -> Vec<(u64, String)> {
        let (started, (sender, requests)) = (Instant::now(), mpsc::channel());
        let mut events = events.iter().zip(2..);
        let server = tower::service_fn(move |request: Request<Body>| {
            let (_, version) = request
                .uri()
                .query()
                .unwrap()
                .split_once("resourceVersion=")
                .unwrap();
            sender
                .send((started.elapsed().as_secs(), version.to_owned()))
                .unwrap();
            let response = events.next().map(|(kind, version)| {
                let object = json!({"apiVersion": "v1", "kind": "Any", "code": 410,
                    "metadata": {"resourceVersion": version.to_string()}});
                let line = Bytes::from(format!("{{\"type\":\"{kind}\",\"object\":{object}}}\n"));
                let frames = stream::iter([Ok::<_, tower::BoxError>(Frame::data(line))]);
                Response::new(StreamBody::new(frames.chain(stream::pending())))
            });
            std::future::ready(response.ok_or("connection refused"))
        });
        let api =
            Api::<DynamicObject>::all_with(kube::Client::new(server, "ns"), &resource(Kind::Claim));
        with_backoff(changes(
            api,
            WatchParams::default(),
            "1".to_owned(),
            seconds,
            None,
        ))
        .count()
        .await;
        requests.try_iter().collect()
    }

    #[tokio::test(start_paused = true)]
    async fn silent_watch_resumes_until_its_version_expires() {
        let requests = requests(
            &["ADDED", "BOOKMARK", "DELETED", "ERROR"],
            WatchSeconds::shortest(),
        )
        .await;
        assert!(
            requests.iter().map(|it| &it.1).eq(["1", "2", "3", "4"]),
            "{requests:?}"
        );
        assert!(
            requests
                .windows(2)
                .all(|it| (8..=10).contains(&(it[1].0 - it[0].0)))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn new_leader_does_not_wait_for_the_end_of_a_long_watch() {
        let (seconds, receiver) = watch::channel(120);
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_secs(30)).await;
            seconds.send_replace(WATCH_SECONDS_MIN);
        });
        let requests = requests(&["ADDED", "ADDED", "ERROR"], WatchSeconds(receiver)).await;
        assert_eq!(requests[1], (30, "2".to_owned()));
        assert!(requests[2].0 <= 40, "{requests:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn outage_requires_a_list() {
        assert_eq!(
            requests(&[], WatchSeconds::shortest())
                .await
                .last()
                .unwrap()
                .0,
            OUTAGE_MIN.as_secs()
        );
    }
}

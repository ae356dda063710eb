//! A proxy that repeats pods in lists, and counts requests and response bytes.
//!
//! One machine cannot run an API server with 150,000 realistic pods. The copies appear only in
//! lists, so they cannot be read or granted.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{AsyncBufReadExt as _, StreamExt as _, TryStreamExt as _};
use http::{Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Bytes, Frame};
use kube::client::Body;
use serde_json::Value;
use sluice_testenv::{ControlPlane, http_proxy};
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::{Error, Result};

/// Marks where the copies of an object differ.
const PLACEHOLDER: &str = "@COPY@";
const EXPIRED: &str = "{\"type\":\"ERROR\",\"object\":{\"kind\":\"Status\",\"code\":410}}\n";

type Chunks = BoxStream<'static, Result<Bytes>>;

/// A number of requests, and the size of their response bodies.
#[derive(Clone, Copy, Default)]
pub(super) struct Traffic {
    pub(super) requests: f64,
    pub(super) bytes: f64,
}

impl Traffic {
    pub(super) fn since(self, earlier: Self) -> Self {
        Self {
            requests: self.requests - earlier.requests,
            bytes: self.bytes - earlier.bytes,
        }
    }

    /// Returns the hourly traffic if this traffic recurs at `interval`.
    pub(super) fn per_hour(self, interval: Duration) -> Self {
        let hours = interval.as_secs_f64() / 3600.0;
        Self {
            requests: self.requests / hours,
            bytes: self.bytes / hours,
        }
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            requests: self.requests + other.requests,
            bytes: self.bytes + other.bytes,
        }
    }
}

/// What has passed through a proxy.
#[derive(Clone, Copy, Default)]
pub(super) struct Counters {
    /// Watches after their initial list, and writes.
    pub(super) continuous: Traffic,
    pub(super) policy_reads: Traffic,
    /// Periodic lists of the pods that have not finished.
    pub(super) relists: Traffic,
    /// Cluster-wide lists of unlabelled pods.
    pub(super) sweeps: Traffic,
    pub(super) other_reads: Traffic,
    /// Complete streaming lists of pods.
    pub(super) streamed_lists: usize,
    /// Complete paginated lists of pods, such as sweeps.
    pub(super) paginated_lists: usize,
}

pub(super) struct Proxy {
    upstream: kube::Client,
    /// How often each pod appears in a list, by its name.
    counts: Mutex<BTreeMap<&'static str, usize>>,
    counters: Mutex<Counters>,
    expiry: watch::Sender<()>,
    pub(super) kubeconfig: PathBuf,
}

impl Proxy {
    /// Starts a proxy on the loopback interface, which runs until the benchmark exits.
    pub(super) async fn start(
        upstream: kube::Client,
        counts: BTreeMap<&'static str, usize>,
        plane: &ControlPlane,
    ) -> Result<Arc<Self>> {
        let (listener, kubeconfig) = http_proxy::bind(plane).await?;
        let proxy = Arc::new(Self {
            upstream,
            counts: Mutex::new(counts),
            counters: Mutex::default(),
            expiry: watch::Sender::new(()),
            kubeconfig,
        });

        let shared = Arc::clone(&proxy);
        tokio::spawn(http_proxy::accept(listener, move |client, _| {
            Arc::clone(&shared).on_connection(client);
        }));
        Ok(proxy)
    }

    pub(super) fn counters(&self) -> MutexGuard<'_, Counters> {
        self.counters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets how often the pod with this name appears in later lists.
    pub(super) fn set_count(&self, name: &'static str, count: usize) {
        self.counts().insert(name, count);
    }

    fn counts(&self) -> MutexGuard<'_, BTreeMap<&'static str, usize>> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn open_pod_watches(&self) -> usize {
        self.expiry.receiver_count()
    }

    /// Ends the open pod watches with 410, which makes their clients list again.
    pub(super) fn expire_pod_watches(&self) {
        self.expiry.send_replace(());
    }

    fn on_connection(self: Arc<Self>, client: TcpStream) {
        // This fails only if the client has already disconnected.
        let _ = client.set_nodelay(true);
        let respond = move |request| Arc::clone(&self).respond(request);
        tokio::spawn(http_proxy::serve(client, respond));
    }

    async fn respond(
        self: Arc<Self>,
        request: Request<Bytes>,
    ) -> Result<Response<StreamBody<BoxStream<'static, Result<Frame<Bytes>>>>>> {
        let (mut head, body) = request.into_parts();
        let uri = head.uri.clone();
        let query = uri.query().unwrap_or_default();
        let is_streamed = query.contains("sendInitialEvents=true");
        let is_watch = query.contains("watch=true") && !is_streamed;
        let class: fn(&mut Counters) -> &mut Traffic = if is_watch || head.method != "GET" {
            |it| &mut it.continuous
        } else if uri.path().contains("admissionpolic") {
            |it| &mut it.policy_reads
        } else if query.contains("status.phase") {
            |it| &mut it.relists
        } else if uri.path() == "/api/v1/pods" && query.contains("managed%21%3D") {
            |it| &mut it.sweeps
        } else {
            |it| &mut it.other_reads
        };
        class(&mut self.counters()).requests += 1.0;

        let lists_pods = head.method == "GET" && uri.path().ends_with("/pods");
        if lists_pods {
            let unpaged = query
                .split('&')
                .filter(|it| !it.starts_with("limit=") && !it.starts_with("continue="));
            head.uri = format!("{}?{}", uri.path(), Vec::from_iter(unpaged).join("&")).parse()?;
        }
        let response = http_proxy::forward(&self.upstream, Request::from_parts(head, body)).await?;
        let (head, body) = response.into_parts();

        let chunks = if !lists_pods || !head.status.is_success() {
            body.into_data_stream().map_err(Error::from).boxed()
        } else if is_streamed {
            Arc::clone(&self).streamed_list(body)
        } else if is_watch {
            self.expirable_watch(body)
        } else {
            self.page(&body.collect_bytes().await?, query)?
        };
        let frames = chunks.map_ok(move |chunk| {
            class(&mut self.counters()).bytes += chunk.len() as f64;
            Frame::data(chunk)
        });
        Ok(Response::from_parts(head, StreamBody::new(frames.boxed())))
    }

    fn streamed_list(self: Arc<Self>, body: Body) -> Chunks {
        let events =
            lines(body).and_then(|line| async move { Ok(serde_json::from_str::<Value>(&line)?) });
        let copies = events.map_ok(move |event| {
            if event["type"] == "BOOKMARK" {
                self.counters().streamed_lists += 1;
            }
            let template = self.template(&event["object"]);
            let kind = event["type"].to_string();
            stream::iter(0..template.count).map(move |index| {
                Ok(format!("{{\"type\":{kind},\"object\":{}}}\n", template.copy(index)).into())
            })
        });
        copies.try_flatten().boxed()
    }

    fn expirable_watch(&self, body: Body) -> Chunks {
        let state = (lines(body), self.expiry.subscribe());
        let events = stream::unfold(state, |(mut lines, mut expiry)| async move {
            let line = tokio::select! {
                line = lines.next() => line?.map(|line| line + "\n"),
                _ = expiry.changed() => Ok(EXPIRED.to_owned()),
            };
            Some((line.map(Bytes::from), (lines, expiry)))
        });
        events.boxed()
    }

    /// Returns one page of a complete list. The continue token is an offset.
    fn page(&self, list: &[u8], query: &str) -> Result<Chunks> {
        let number = |key: &str| {
            query
                .split('&')
                .find_map(|it| it.strip_prefix(key)?.parse().ok())
        };
        let offset: usize = number("continue=").unwrap_or(0);
        let limit: usize = number("limit=").unwrap_or(usize::MAX);
        let mut list: Value = serde_json::from_slice(list)?;
        let pods = list["items"].as_array().into_iter().flatten();
        let templates: Vec<Template> = pods.map(|pod| self.template(pod)).collect();

        let mut items = Vec::new();
        let mut total = 0;
        for template in &templates {
            let indexes = (offset.saturating_sub(total)..template.count).take(limit - items.len());
            items.extend(indexes.map(|index| template.copy(index)));
            total += template.count;
        }
        if offset + items.len() < total {
            list["metadata"]["continue"] = (offset + items.len()).to_string().into();
        } else {
            self.counters().paginated_lists += 1;
        }
        let page = format!(
            "{{\"metadata\":{},\"items\":[{}]}}",
            list["metadata"],
            items.join(",")
        );
        Ok(stream::iter([Ok(page.into())]).boxed())
    }

    fn template(&self, pod: &Value) -> Template {
        let text = |field: &str| pod["metadata"][field].as_str().unwrap_or_default();
        let count = self.counts().get(text("name")).copied();
        let mut marked = pod.clone();
        if count.is_some() {
            marked["metadata"]["name"] =
                format!("warehouse-nightly-load-{}-{PLACEHOLDER}", text("name")).into();
            marked["metadata"]["uid"] = format!("{PLACEHOLDER}{}", &text("uid")[8..]).into();
        }
        Template {
            parts: marked
                .to_string()
                .split(PLACEHOLDER)
                .map(str::to_owned)
                .collect(),
            count: count.unwrap_or(1),
        }
    }
}

/// The JSON of an object, split at its placeholders.
struct Template {
    parts: Vec<String>,
    count: usize,
}

impl Template {
    fn copy(&self, index: usize) -> String {
        self.parts.join(&format!("{index:08x}"))
    }
}

fn lines(body: Body) -> BoxStream<'static, Result<String>> {
    let bytes = body
        .into_data_stream()
        .map_err(std::io::Error::other)
        .boxed();
    bytes.into_async_read().lines().map_err(Error::from).boxed()
}

//! Watches the pods of a namespace, as the controller does, and records when each gate is observed open.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::TryStreamExt as _;
use kube::Client;
use kube::api::{ListParams, WatchEvent};
use serde::Deserialize;
use sluice::api::names;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinHandle;

use super::Result;
use super::cluster::BenchCluster;

/// Longest time to wait for the next gate to open.
const TIMEOUT: Duration = Duration::from_secs(180);

/// A gate that was observed open.
pub(super) struct Opened {
    pub(super) pod: String,
    pub(super) at: Instant,
}

pub(super) struct Observer {
    opened: UnboundedReceiver<Opened>,
    task: JoinHandle<()>,
}

/// The pod fields that the observer reads.
#[derive(Clone, Deserialize)]
struct Seen {
    metadata: SeenMetadata,
    #[serde(default)]
    spec: SeenSpec,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SeenMetadata {
    name: String,
    resource_version: String,
    deletion_timestamp: Option<String>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct SeenSpec {
    scheduling_gates: Vec<serde::de::IgnoredAny>,
}

impl Observer {
    /// Watches from now on.
    pub(super) async fn start(cluster: &BenchCluster, namespace: &str) -> Result<Self> {
        let mut version = current_version(cluster, namespace).await?;
        let (sender, opened) = unbounded_channel();
        let (client, namespace) = (cluster.client.clone(), namespace.to_owned());
        let task = tokio::spawn(async move {
            let mut known = BTreeSet::new();
            // The server closes the watch of a client that reads too slowly. A new watch then continues from the last
            // version.
            while let Ok(request) = watch_request(&namespace, &version) {
                let Ok(events) = client.request_events::<Seen>(request).await else {
                    return;
                };
                let mut events = std::pin::pin!(events);
                while let Ok(Some(event)) = events.try_next().await {
                    let at = Instant::now();
                    let WatchEvent::Modified(pod) = event else {
                        continue;
                    };
                    version = pod.metadata.resource_version;
                    let open = pod.spec.scheduling_gates.is_empty();
                    let alive = pod.metadata.deletion_timestamp.is_none();
                    if open && alive && known.insert(pod.metadata.name.clone()) {
                        let pod = pod.metadata.name;
                        let _ = sender.send(Opened { pod, at });
                    }
                }
            }
        });
        Ok(Self { opened, task })
    }

    /// The next gate that opens.
    pub(super) async fn next(&mut self) -> Result<Opened> {
        tokio::time::timeout(TIMEOUT, self.opened.recv())
            .await
            .map_err(|_| format!("no gate opened for {TIMEOUT:?}"))?
            .ok_or_else(|| "the benchmark's own watch has closed".into())
    }

    /// The next `count` gates, in the order in which they open.
    pub(super) async fn next_many(&mut self, count: usize) -> Result<Vec<Opened>> {
        let mut opened = Vec::with_capacity(count);
        while opened.len() < count {
            opened.push(self.next().await?);
        }
        Ok(opened)
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A watch whose events are discarded. Where no controller runs, it gives the API server the same work as a controller's
/// watch.
pub(super) struct SilentWatch(JoinHandle<()>);

impl SilentWatch {
    pub(super) async fn start(cluster: &BenchCluster, namespace: &str) -> Result<Self> {
        let version = current_version(cluster, namespace).await?;
        let request = watch_request(namespace, &version)?;
        // A dedicated client, as the controller has.
        let client: Client = cluster.plane.client();
        Ok(Self(tokio::spawn(async move {
            if let Ok(body) = client.request_stream(request).await {
                let _ = futures::io::copy(body, &mut futures::io::sink()).await;
            }
        })))
    }
}

impl Drop for SilentWatch {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The current resource version, from which a watch delivers only new events.
async fn current_version(cluster: &BenchCluster, namespace: &str) -> Result<String> {
    let pods = cluster.pods(namespace);
    let now = pods.list(&ListParams::default().limit(1)).await?;
    Ok(now.metadata.resource_version.unwrap_or_default())
}

/// The watch of pods with Sluice's label, from this version on.
fn watch_request(namespace: &str, version: &str) -> Result<http::Request<Vec<u8>>> {
    let label = names::MANAGED.replace('/', "%2F");
    let path = format!(
        "/api/v1/namespaces/{namespace}/pods?watch=true&timeoutSeconds=3600&allowWatchBookmarks=true\
         &resourceVersion={version}&labelSelector={label}%3D{}",
        names::MANAGED_VALUE
    );
    Ok(http::Request::get(path).body(Vec::new())?)
}

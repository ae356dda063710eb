//! A pod watch that reports when pods are bound to a node.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::TryStreamExt as _;
use kube::ResourceExt as _;
use kube::runtime::{WatchStreamExt as _, watcher};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinHandle;

use super::Result;
use super::cluster::BenchCluster;

/// The longest wait for the next binding.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The pods of one namespace, in the order in which they are bound.
pub(super) struct Bindings {
    bound: UnboundedReceiver<String>,
    task: JoinHandle<()>,
}

impl Bindings {
    pub(super) fn watch(cluster: &BenchCluster, namespace: &str) -> Self {
        let (sender, bound) = unbounded_channel();
        // Waiting pods are filtered out, so that their updates cost the benchmark nothing.
        let config = watcher::Config::default().fields("spec.nodeName!=");
        let pods = watcher(cluster.pods(namespace), config).applied_objects();
        let task = tokio::spawn(async move {
            let mut known = BTreeSet::new();
            let mut pods = std::pin::pin!(pods);
            while let Ok(Some(pod)) = pods.try_next().await {
                if known.insert(pod.name_any()) {
                    let _ = sender.send(pod.name_any());
                }
            }
        });
        Self { bound, task }
    }

    /// Returns the name of the next pod that is bound.
    pub(super) async fn next(&mut self) -> Result<String> {
        tokio::time::timeout(TIMEOUT, self.bound.recv())
            .await
            .map_err(|_| format!("no pod was bound for {TIMEOUT:?}"))?
            .ok_or_else(|| "the benchmark's pod watch failed".into())
    }
}

impl Drop for Bindings {
    fn drop(&mut self) {
        self.task.abort();
    }
}

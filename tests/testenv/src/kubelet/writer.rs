//! The fake kubelet's API writes, with bounded concurrency and retries while the API server is
//! unavailable.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::{Api, Client};
use serde_json::Value;
use tokio::sync::Semaphore;

use super::view::Identity;

/// The maximum number of writes in flight, across all nodes.
const IN_FLIGHT: usize = 32;
/// The maximum number of attempts per write. With this backoff, it covers an API server outage of about five minutes.
const ATTEMPTS: u32 = 320;
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// A kubelet's write to a pod.
#[derive(Clone, Copy, Debug)]
enum Write<'a> {
    Report(&'a Value),
    Delete,
}

/// Sends the writes of all kubelets.
#[derive(Clone)]
pub(super) struct Writer {
    client: Client,
    permits: Arc<Semaphore>,
}

impl Writer {
    pub(super) fn new(client: Client) -> Self {
        Self {
            client,
            permits: Arc::new(Semaphore::new(IN_FLIGHT)),
        }
    }

    /// Patches a pod's status. The patch names the pod's uid, so it never reaches a successor of the same name.
    pub(super) async fn report(&self, pod: &Identity, status: &Value) {
        self.write_with_retries(pod, Write::Report(status)).await;
    }

    /// Deletes a pod that has stopped, as a kubelet does: grace period 0, this uid only.
    pub(super) async fn delete(&self, pod: &Identity) {
        self.write_with_retries(pod, Write::Delete).await;
    }

    async fn attempt(&self, pod: &Identity, write: Write<'_>) -> kube::Result<()> {
        let api = Api::<Pod>::namespaced(self.client.clone(), &pod.namespace);
        match write {
            Write::Report(status) => api
                .patch_status(
                    &pod.name,
                    &PatchParams::default(),
                    &Patch::Strategic(status),
                )
                .await
                .map(drop),
            Write::Delete => {
                let params = DeleteParams {
                    grace_period_seconds: Some(0),
                    preconditions: Some(Preconditions {
                        uid: Some(pod.uid.clone()),
                        ..Preconditions::default()
                    }),
                    ..DeleteParams::default()
                };
                api.delete(&pod.name, &params).await.map(drop)
            }
        }
    }

    /// Retries until the write succeeds, the pod is gone, or the server rejects it permanently. Conflicts are retried (another
    /// uid has the name, or the server gave up under contention). The caller stops when the watch reports that the pod is gone.
    async fn write_with_retries(&self, pod: &Identity, write: Write<'_>) {
        let mut backoff = INITIAL_BACKOFF;
        for _ in 0..ATTEMPTS {
            let permit = self.permits.acquire().await;
            let result = self.attempt(pod, write).await;
            drop(permit);
            match result {
                Ok(()) => return,
                Err(kube::Error::Api(status)) if status.code == 404 => return,
                Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422) => {
                    tracing::warn!(namespace = pod.namespace, name = pod.name, ?write, %status, "kubelet write rejected");
                    return;
                }
                Err(error) => {
                    tracing::debug!(namespace = pod.namespace, name = pod.name, ?write, %error, "kubelet write failed; retrying");
                    tokio::time::sleep(backoff).await;
                    backoff = (backoff * 2).min(MAX_BACKOFF);
                }
            }
        }
        tracing::warn!(
            namespace = pod.namespace,
            name = pod.name,
            ?write,
            "kubelet write failed; giving up"
        );
    }
}

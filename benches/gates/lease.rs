//! Watches the Lease of the controllers, to find out when the Lease of a killed leader expired.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::TryStreamExt as _;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use kube::api::{WatchEvent, WatchParams};
use tokio::task::JoinHandle;

use super::Result;
use super::cluster::BenchCluster;

/// A version of the Lease.
#[derive(Clone)]
struct Renewal {
    holder: String,
    expires_at: Instant,
}

pub(super) struct LeaseWatch {
    renewals: Arc<Mutex<Vec<Renewal>>>,
    task: JoinHandle<()>,
}

impl LeaseWatch {
    /// Watches the one Lease of a namespace from now on.
    pub(super) async fn start(cluster: &BenchCluster, namespace: &str) -> Result<Self> {
        let leases: Api<Lease> = Api::namespaced(cluster.client.clone(), namespace);
        let renewals = Arc::<Mutex<Vec<Renewal>>>::default();
        let now = leases.list(&Default::default()).await?;
        let version = now.metadata.resource_version.unwrap_or_default();
        let seen = Arc::clone(&renewals);
        let task = tokio::spawn(async move {
            let Ok(events) = leases.watch(&WatchParams::default(), &version).await else {
                return;
            };
            let mut events = std::pin::pin!(events);
            while let Ok(Some(event)) = events.try_next().await {
                let at = Instant::now();
                let (WatchEvent::Added(lease) | WatchEvent::Modified(lease)) = event else {
                    continue;
                };
                let spec = lease.spec.unwrap_or_default();
                let seconds = spec.lease_duration_seconds.unwrap_or_default();
                let lasts = Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
                if let Ok(mut seen) = seen.lock() {
                    seen.push(Renewal {
                        holder: spec.holder_identity.unwrap_or_default(),
                        expires_at: at + lasts,
                    });
                }
            }
        });
        Ok(Self { renewals, task })
    }

    /// When the Lease of the previous leader expired, as every other candidate computes it.
    pub(super) fn expired_at(&self) -> Result<Instant> {
        let renewals = self.renewals.lock().map_err(|error| error.to_string())?;
        let current = renewals.last().ok_or("the Lease was not renewed")?;
        let mut previous = renewals.iter().rev();
        let last = previous.find(|it| it.holder != current.holder);
        Ok(last.ok_or("the Lease never changed holder")?.expires_at)
    }
}

impl Drop for LeaseWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

//! Sends the lists that [`shared_limits`](super::shared_limits) schedules.

use std::sync::Arc;
use std::time::Duration;

use super::rates::ObservedLimit;
use super::watches::Live;
use crate::cli::query::model::visibility::{Coverage, Part};
use crate::cli::query::read::limits::has_namespace_selector;
use crate::cli::query::read::shared;
use crate::ledger::Name;

/// How long a snapshot waits for a poll. A slower one appears in a later snapshot.
const POLL_WAIT_MAX: Duration = Duration::from_secs(2);

impl Live {
    /// Polls the parts that are due, and waits briefly for the responses.
    pub(super) async fn refresh_shared_limits(self: &Arc<Self>) {
        if self.visibility.limits == Coverage::Cluster {
            return;
        }
        let due = {
            let mut cache = self.cache.lock();
            if cache.stale_reason().is_some() {
                return;
            }
            let requests: Vec<_> = cache.requests().cloned().collect();
            cache.shared.start_polls(&requests, &self.visibility.limits)
        };
        if due.is_empty() {
            return;
        }

        let live = Arc::clone(self);
        let polls = tokio::spawn(async move {
            futures::future::join_all(due.iter().map(|part| live.poll(part))).await;
            live.read_own_labels().await;
            live.changed.send_replace(());
        });
        let _ = tokio::time::timeout(POLL_WAIT_MAX, polls).await;
    }

    async fn poll(&self, part: &Part) {
        let listed = shared::read(&self.client, &self.clock, part).await;
        let observed = listed.map(|limits| {
            let observe = |limit| ObservedLimit::new(limit, self.now());
            limits.into_iter().map(observe).collect()
        });
        self.cache.lock().shared.record(part, observed);
    }

    /// Reads the labels of the current namespace, if a polled limit selects by labels and the user
    /// cannot watch all namespaces.
    async fn read_own_labels(&self) {
        let has_selector = |limit: &ObservedLimit| has_namespace_selector(limit.observed());
        if !self.visibility.lacks_labels || !self.cache.lock().shared.limits().any(has_selector) {
            return;
        }

        if let Some(labels) = shared::labels_of(&self.client, &self.namespace).await {
            let key = (Name::from(""), self.namespace.as_str().into());
            self.cache.lock().labels.insert(key, labels);
        }
    }
}

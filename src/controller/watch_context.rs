//! The state that watches and periodic lists share, and their messages to the reconciler.

use std::sync::Arc;

use tokio::sync::mpsc::Sender;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::kube_transport::SharedTransport;
use super::list_budget::ListBudget;
use super::metrics::Metrics;
use super::transport::ByteCount;
use crate::ledger::Command;

/// A message to the reconciler.
#[derive(Debug)]
pub(super) enum ReconcilerMessage {
    /// A command for the ledger.
    Command(Command),
    /// One watch has completed its initial list, or an initial search has finished.
    InitialListDone,
}

/// The state that all watches share.
#[derive(Clone)]
pub(super) struct WatchContext {
    pub(super) transport: SharedTransport,
    pub(super) reconciler: Sender<ReconcilerMessage>,
    pub(super) metrics: Metrics,
    pub(super) budget: ListBudget,
    /// The size of the initial searches, which is also that of a sweep.
    pub(super) searched_bytes: ByteCount,
    /// When this process became the leader.
    pub(super) leader_since: watch::Receiver<Option<Instant>>,
    /// Restarts every watch. After a restore, a watch waits silently for a version that does not
    /// exist yet.
    pub(super) rollback: Arc<Notify>,
}

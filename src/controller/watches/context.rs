//! The state that watches and periodic lists share, and their messages to the reconciler.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio::sync::mpsc::Sender;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::list_budget::ListBudget;
use crate::controller::kube_transport::SharedTransport;
use crate::controller::metrics::Metrics;
use crate::controller::transport::ByteCount;
use crate::ledger::{Command, Name};

/// A message to the reconciler.
#[derive(Debug)]
pub(in crate::controller) enum ReconcilerMessage {
    /// A command for the ledger.
    Command(Command),
    /// All objects of one scope have been delivered, or the ledger knows why they cannot be.
    ScopeSynced,
}

/// The cluster, or one listed namespace.
#[derive(Clone, Default)]
pub(in crate::controller) struct Scope {
    pub(in crate::controller) namespace: Option<Name>,
    /// Notified when the API server denies a list or a watch that the controller needs.
    pub(in crate::controller) denied: Arc<Notify>,
    /// Whether sweeps must skip the namespace. It is searched when it becomes readable again.
    pub(in crate::controller) is_unreadable: Arc<AtomicBool>,
}

/// The state that all watches share.
#[derive(Clone)]
pub(in crate::controller) struct WatchContext {
    pub(in crate::controller) transport: SharedTransport,
    pub(in crate::controller) reconciler: Sender<ReconcilerMessage>,
    pub(in crate::controller) metrics: Metrics,
    pub(in crate::controller) budget: ListBudget,
    /// The size of the initial searches, which is also that of a sweep.
    pub(in crate::controller) searched_bytes: ByteCount,
    /// When this process became the leader.
    pub(in crate::controller) leader_since: watch::Receiver<Option<Instant>>,
    /// Restarts every watch. After a restore, a watch waits silently for a version that does not
    /// exist yet.
    pub(in crate::controller) rollback: Arc<Notify>,
}

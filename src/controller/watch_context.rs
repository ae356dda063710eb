//! The state that watches and periodic lists share, and their messages to the reconciler.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio::sync::mpsc::Sender;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::kube_transport::SharedTransport;
use super::list_budget::ListBudget;
use super::metrics::Metrics;
use super::transport::ByteCount;
use crate::ledger::{Command, Name};

/// A message to the reconciler.
#[derive(Debug)]
pub(super) enum ReconcilerMessage {
    /// A command for the ledger.
    Command(Command),
    /// All objects of one scope have been delivered, or the ledger knows why they cannot be.
    ScopeSynced,
}

/// The cluster, or one listed namespace.
#[derive(Clone, Default)]
pub(super) struct Scope {
    pub(super) namespace: Option<Name>,
    /// Notified when the API server denies a list or a watch that the controller needs.
    pub(super) denied: Arc<Notify>,
    /// Whether sweeps must skip the namespace. It is searched when it becomes readable again.
    pub(super) is_unreadable: Arc<AtomicBool>,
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

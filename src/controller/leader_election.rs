//! Connects the controller to [`crate::election`]: accesses the Lease through the transport and
//! publishes the mandate (the permission to write).
//!
//! With leader election disabled, the controller leads immediately, in the lowest epoch that lets
//! it write every status.

use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::BoxStream;
use serde_json::Value;
use tokio::sync::mpsc::Receiver;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::config::Election;
use super::events::EventSender;
use super::kube_transport::SharedTransport;
use super::transport::{Address, Failure, Kind, NewEvent, Regarding};
use crate::election::{
    Candidate, Heartbeat, LeaseFailure, LeaseNews, LeaseObject, LeaseStore, Loss, MandateSeen,
    Record, stand,
};
use crate::ledger::{Epoch, Micros, Name};

/// A [`LeaseStore`] backed by the transport.
struct TransportLeaseStore {
    transport: SharedTransport,
    at: Address,
}

fn lease_failure(failure: Failure) -> LeaseFailure {
    match failure {
        // A deleted Lease counts as a concurrent change.
        Failure::Conflict(message) | Failure::NotFound(message) => LeaseFailure::Conflict(message),
        other => LeaseFailure::Failed(other.to_string()),
    }
}

#[async_trait]
impl LeaseStore for TransportLeaseStore {
    async fn get(&self) -> Result<Option<LeaseObject>, LeaseFailure> {
        self.transport
            .get_lease(&self.at)
            .await
            .map_err(lease_failure)
    }

    async fn create(&self, record: &Record) -> Result<LeaseObject, LeaseFailure> {
        self.transport
            .create_lease(&self.at, record)
            .await
            .map_err(lease_failure)
    }

    async fn replace(
        &self,
        base: &LeaseObject,
        record: &Record,
    ) -> Result<LeaseObject, LeaseFailure> {
        self.transport
            .replace_lease(&self.at, base, record)
            .await
            .map_err(lease_failure)
    }

    fn watch(&self) -> BoxStream<'static, LeaseNews> {
        self.transport.watch_lease(&self.at)
    }

    fn wall_micros(&self) -> i64 {
        i64::try_from(self.transport.server_micros()).unwrap_or(i64::MAX)
    }
}

/// This controller's participation in the leader election.
pub(super) struct Candidacy {
    /// The permission to write, present while this controller is the leader.
    pub(super) mandate: MandateSeen,
    /// The election task, which returns why the candidacy ended. It runs separately from the reconciler
    /// so that a long pass cannot delay Lease renewal.
    task: JoinSet<Loss>,
    leave: watch::Sender<bool>,
}

impl Candidacy {
    /// Joins the election. The controller does not become leader until `warm` is true.
    pub(super) fn start(
        election: &Election,
        process: &str,
        transport: &SharedTransport,
        heartbeat: Heartbeat,
        warm: watch::Receiver<bool>,
        required_epoch: watch::Receiver<u64>,
    ) -> Self {
        let store = TransportLeaseStore {
            transport: Arc::clone(transport),
            at: address(election),
        };
        let (mandate, mandate_rx) = watch::channel(None);
        let (leave, leave_rx) = watch::channel(false);
        let identity = match &election.host {
            Some(host) => format!("{host}_{process}"),
            None => process.to_owned(),
        };
        let candidate = Candidate {
            identity,
            timing: election.timing,
            warm,
            needed: required_epoch,
            leave: leave_rx,
            heartbeat,
            mandate,
        };

        let mut task = JoinSet::new();
        task.spawn(stand(store, candidate));
        Self {
            mandate: MandateSeen::new(mandate_rx),
            task,
            leave,
        }
    }

    /// Waits for the candidacy to end and returns the reason, or `None` if the election task
    /// failed.
    pub(super) async fn ended(&mut self) -> Option<Loss> {
        self.task.join_next().await?.ok()
    }

    /// Leaves the election and releases the Lease, so the next leader does not have to wait for it
    /// to expire.
    pub(super) async fn leave(&mut self) {
        self.leave.send_replace(true);
        self.ended().await;
    }
}

/// Emits an event on the Lease when this controller becomes leader, and whenever its term is
/// raised.
///
/// The term is raised after the Lease is deleted or a status with a later term is observed.
pub(super) async fn announce(
    transport: SharedTransport,
    at: Address,
    process: Name,
    mut terms: Receiver<Epoch>,
    events: EventSender,
) {
    let mut next_event = ("LeaderElected", "became the leader");
    while let Some(Epoch(epoch)) = terms.recv().await {
        let (reason, verb) =
            std::mem::replace(&mut next_event, ("TermRaised", "remains the leader"));
        // `kubectl describe` only finds the event if it carries the Lease's uid.
        let Ok(Some(lease)) = transport.get_lease(&at).await else {
            continue;
        };
        let uid = lease.rest.pointer("/metadata/uid").and_then(Value::as_str);
        let event = NewEvent {
            namespace: at.namespace.clone().unwrap_or_else(|| "".into()),
            regarding: Regarding::Lease(at.name.clone(), uid.unwrap_or_default().into()),
            warning: false,
            reason,
            note: format!("controller {process} {verb} in term {epoch}"),
            limit: None,
            old_pods: None,
            time: events.allocate_time(Micros(transport.server_micros()), Epoch(epoch)),
        };
        events.enqueue_new(event);
    }
}

/// Returns the address of the election Lease.
pub(super) fn address(election: &Election) -> Address {
    Address {
        kind: Kind::Lease,
        namespace: Some(election.namespace.as_str().into()),
        name: election.name.as_str().into(),
    }
}

/// Waits for the candidacy to end. Never completes if there is none.
pub(super) async fn ended(candidacy: &mut Option<Candidacy>) -> Option<Loss> {
    match candidacy {
        Some(candidacy) => candidacy.ended().await,
        None => std::future::pending().await,
    }
}

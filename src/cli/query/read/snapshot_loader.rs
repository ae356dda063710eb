//! Reads a [`Snapshot`] for one request, one queue or the cluster: first its objects, then the events
//! that [`basis`](super::basis) needs. Tested in `objects_tests.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::controller_health::Controllers;
use super::events;
use super::objects::Query;
use super::reach::Reach;
use super::snapshot::Snapshot;
use crate::cli::args::Server;
use crate::cli::error::CliError;
use crate::cli::query::model::request::RequestInfo;
use crate::ledger::{
    HolderKind, LimitKey, Micros, Name, Reason, RequestState, RequestView, Span, Uid,
};

/// The time within which a healthy controller grants free slots.
const GRANTED_WITHIN: Span = Span::seconds(3);

impl Snapshot {
    /// Reads everything that explains one request. `related` is another that the caller has read.
    pub(crate) async fn read_request(
        server: &Server,
        request: &RequestInfo,
        related: Option<RequestInfo>,
        priority_max: Option<i32>,
    ) -> Result<Self, CliError> {
        let query = Query {
            server,
            keys: &request.limit_keys().cloned().collect(),
            priority_max,
        };
        let extra = [request.clone()].into_iter().chain(related).collect();
        let mut snapshot = Self::read_with(query, Reach::Namespaces, extra).await?;

        let subject = has_wait_events(&request.view).then(|| event_target(&request.view));
        snapshot.events = events::of_requests(&server.client, subject).await;
        Ok(snapshot)
    }

    /// Reads everything that explains the queue of one limit or lock.
    pub(crate) async fn read_queue(
        server: &Server,
        key: &LimitKey,
        priority_max: Option<i32>,
    ) -> Result<Self, CliError> {
        let query = Query {
            server,
            keys: &BTreeSet::from([key.clone()]),
            priority_max,
        };
        let mut snapshot = Self::read_with(query, Reach::Namespaces, Vec::new()).await?;

        let waiters = snapshot.waiters(key);
        let waiters: BTreeSet<&Uid> = waiters.iter().map(|waiter| &waiter.uid).collect();
        snapshot
            .list_needed_events(server, |uid| waiters.contains(uid))
            .await;
        let overdue: Vec<(Uid, Name)> = snapshot
            .gated_pods_and_jobs()
            .filter(|view| waiters.contains(&view.uid) && snapshot.is_overdue(view))
            .filter(|view| !snapshot.needs_statement(&view.uid))
            .map(event_target)
            .collect();
        let of_overdue = events::of_requests(&server.client, overdue).await;
        snapshot.events.extend(of_overdue);
        Ok(snapshot)
    }

    /// Reads everything that explains the requests of all namespaces, or else of the current one.
    /// `unlabelled` are the pods that its lists would omit.
    pub(crate) async fn read_cluster(
        server: &Server,
        unlabelled: Vec<RequestInfo>,
    ) -> Result<Self, CliError> {
        let query = Query {
            server,
            keys: &BTreeSet::new(),
            priority_max: None,
        };
        let mut snapshot = Self::read_with(query, Reach::Cluster, unlabelled).await?;

        let listed = snapshot.list_needed_events(server, |_| true).await;
        let others: BTreeMap<Uid, Name> = snapshot
            .gated_pods_and_jobs()
            .filter(|view| !listed.contains(&view.namespace))
            .map(event_target)
            .collect();
        if !others.is_empty() {
            let of_rejected = events::of_rejected(&server.client, &server.namespace, &others).await;
            snapshot.events.extend(of_rejected);
        }
        Ok(snapshot)
    }

    /// Reads at least as far as `reach`.
    pub(super) async fn read_with(
        query: Query<'_>,
        reach: Reach,
        extra: Vec<RequestInfo>,
    ) -> Result<Self, CliError> {
        let server = query.server;
        let controllers = Controllers::read(&server.client, &server.clock);
        let (objects, controllers) = tokio::join!(query.read(reach), controllers);
        let mut observed = objects?;
        observed.requests.extend(extra.into_iter().map(Arc::new));
        observed.controllers = controllers;
        observed.now = Micros(server.clock.micros());
        observed.priority_max = query.priority_max;
        Ok(Self::new(observed))
    }

    /// Lists the events of each namespace in which a selected request needs the controller's
    /// statement. Returns those namespaces.
    async fn list_needed_events(
        &mut self,
        server: &Server,
        is_selected: impl Fn(&Uid) -> bool,
    ) -> BTreeSet<Name> {
        let namespaces: BTreeSet<Name> = self
            .gated_pods_and_jobs()
            .filter(|view| is_selected(&view.uid) && self.needs_statement(&view.uid))
            .map(|view| view.namespace.clone())
            .collect();
        for namespace in &namespaces {
            match events::of_namespace(&server.client, namespace).await {
                Ok(events) => self.events.extend(events),
                Err(error) => self.visibility.notes.push(error.to_string()),
            }
        }
        namespaces
    }

    fn gated_pods_and_jobs(&self) -> impl Iterator<Item = &RequestView> {
        self.requests
            .values()
            .map(|request| &request.view)
            .filter(|view| has_wait_events(view))
    }

    /// Returns whether a request should have left the queue by now, because nothing visible blocks
    /// it. Only the controller's events can then explain the delay.
    fn is_overdue(&self, view: &RequestView) -> bool {
        let is_blocked = match self.ledger.request_state(&view.uid) {
            Some(RequestState::Waiting(Some(cause))) => cause.code() != Reason::LimitPending,
            Some(RequestState::Waiting(None)) | None => true,
            Some(RequestState::Granting | RequestState::Aborting | RequestState::Held) => false,
        };
        !is_blocked && self.now.since(view.arrival) >= GRANTED_WITHIN
    }
}

/// Returns whether events explain why a request has not started. A claim has its status instead.
fn has_wait_events(view: &RequestView) -> bool {
    view.kind() != HolderKind::Claim && !view.is_gate_open()
}

fn event_target(view: &RequestView) -> (Uid, Name) {
    (view.uid.clone(), view.namespace.clone())
}

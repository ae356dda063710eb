//! Simulated watches. Each replays the server's log from its own position, with delays, in chunks,
//! and with a relist after a disconnect.

use sluice::controller::transport::{Kind, Object, Watched};
use sluice::election::LeaseNews;
use sluice::ledger::{LimitObject, Name};

use super::{Event, Simulation, trace_kind};
use crate::server::{Change, Server, limit_kind};
use crate::transport::{Feed, OpenedWatch};

/// The maximum number of events in one delivery.
const CHUNK_MAX: u64 = 6;

/// One watch of a process.
pub(super) struct Watch {
    kind: Kind,
    scope: Option<Name>,
    feed: Feed,
    /// Its position in the log; `None` if it must start with a list.
    position: Option<usize>,
    /// Whether a delivery is scheduled.
    scheduled: bool,
    /// Nothing is delivered until then.
    pub(super) silent_until: u64,
    /// Whether its next event is dropped.
    pub(super) skips_next: bool,
}

impl Watch {
    /// Simulates a lost connection or a compacted log position. The watch restarts with a list.
    pub(super) fn disconnect(&mut self) {
        self.position = None;
    }

    /// Returns a short description of the watch.
    pub(super) fn describe(&self) -> String {
        format!("{:?} at {:?}", self.kind, self.position)
    }

    /// Whether the process has stopped listening.
    fn is_closed(&self) -> bool {
        match &self.feed {
            Feed::Objects(events) => events.is_closed(),
            Feed::Lease(events) => events.is_closed(),
        }
    }

    fn sees(&self, change: &Change) -> bool {
        concerns(self.kind, self.scope.as_ref(), change)
    }
    /// Sends the watch event for a change. Returns the number of events sent.
    fn send_event(&self, server: &Server, change: &Change) -> usize {
        let closed = match (&self.feed, change) {
            (Feed::Lease(events), Change::Lease(lease)) => {
                let update = lease.clone().map_or(LeaseNews::Doubt, LeaseNews::Seen);
                events.send(update).is_err()
            }
            (Feed::Objects(events), change) => match watched(server, change) {
                Some(event) => events.send(event).is_err(),
                None => return 0,
            },
            (Feed::Lease(_), _) => return 0,
        };
        usize::from(!closed)
    }
}

/// Whether a change concerns a watch of this kind and scope.
fn concerns(kind: Kind, scope: Option<&Name>, change: &Change) -> bool {
    let within = |namespace: &Name| scope.is_none_or(|scope| scope == namespace);
    match (kind, change) {
        (_, Change::Limit { key, .. }) => {
            limit_kind(kind) == Some(key.kind) && within(&key.namespace)
        }
        (Kind::Pod, Change::Pod { before, now }) => {
            let pod = now.as_ref().or(before.as_ref());
            pod.is_some_and(|seen| within(&seen.pod.namespace))
        }
        (Kind::Claim, Change::Claim { before, now }) => {
            let claim = now.as_ref().or(before.as_ref());
            claim.is_some_and(|seen| within(&seen.claim.namespace))
        }
        (Kind::Namespace, Change::Namespace(_)) | (Kind::Lease, Change::Lease(_)) => true,
        _ => false,
    }
}

/// Returns the event that a watch of this kind and scope delivers for a change.
pub fn watch_event(
    server: &Server,
    kind: Kind,
    scope: Option<&Name>,
    change: &Change,
) -> Option<Watched> {
    concerns(kind, scope, change)
        .then(|| watched(server, change))
        .flatten()
}

impl Simulation {
    pub(super) fn open_watch(&mut self, replica_id: usize, incarnation: u64, opened: OpenedWatch) {
        let lag = self.rng.between(500, self.plan.latency_max_us);
        let watches = &mut self.replicas[replica_id].watches;
        watches.push(Watch {
            kind: opened.kind,
            scope: opened.scope,
            feed: opened.feed,
            position: None,
            scheduled: true,
            silent_until: 0,
            skips_next: false,
        });
        let index = watches.len() - 1;
        self.schedule(lag, Event::Watch(replica_id, incarnation, index));
    }

    /// Delays the events of a controller's watches of one kind.
    pub(crate) fn silence(&mut self, replica_id: usize, kind: Kind, lasts: u64) {
        let until = self.now.saturating_add(lasts);
        let watches = self.replicas[replica_id].watches.iter_mut();
        for watch in watches.filter(|watch| watch.kind == kind) {
            watch.silent_until = until;
        }
    }

    /// Schedules deliveries for watches with pending events.
    pub(super) fn wake_watches(&mut self) {
        let length = self.server.log.len();
        for replica_id in 0..self.replicas.len() {
            let incarnation = self.replicas[replica_id].incarnation;
            for index in 0..self.replicas[replica_id].watches.len() {
                let lag_max = if self.calm {
                    20_000
                } else {
                    self.plan.lag_max_us
                };
                let watch = &mut self.replicas[replica_id].watches[index];
                if !watch.scheduled
                    && !watch.is_closed()
                    && watch.position.is_none_or(|position| position < length)
                {
                    watch.scheduled = true;
                    let lag = self.rng.between(500, lag_max);
                    self.schedule(lag, Event::Watch(replica_id, incarnation, index));
                }
            }
        }
    }

    /// Delivers the next chunk of a watch.
    pub(super) fn deliver_watch(&mut self, replica_id: usize, incarnation: u64, index: usize) {
        if !self.is_alive(replica_id, incarnation) {
            return;
        }
        let now = self.now;
        let replica = &mut self.replicas[replica_id];
        let hold = replica.frozen_until.max(replica.cut_until);
        let watch = &mut replica.watches[index];
        let hold = hold.max(watch.silent_until).max(self.unavailable_until);
        if hold > now {
            self.schedule_at(hold, Event::Watch(replica_id, incarnation, index));
            return;
        }

        watch.scheduled = false;
        let sent = match watch.position {
            None => self.deliver_list(replica_id, index),
            Some(position) => self.deliver_changes(replica_id, index, position),
        };
        if sent > 0 {
            self.trace_event(trace_kind::WATCH, index as u64);
            self.run_process(replica_id);
        }
    }

    /// Delivers a list of all objects. Returns the number of events.
    fn deliver_list(&mut self, replica_id: usize, index: usize) -> usize {
        // A list is not in the order of the writes.
        self.checker.watch_gap();
        let length = self.server.log.len();
        let watch = &mut self.replicas[replica_id].watches[index];
        watch.position = Some(length);
        let events = match &watch.feed {
            Feed::Objects(events) => events,
            Feed::Lease(events) => {
                let update = self
                    .server
                    .lease()
                    .cloned()
                    .map_or(LeaseNews::Doubt, LeaseNews::Seen);
                let _ = events.send(update);
                return 1;
            }
        };
        let objects = self.server.list(watch.kind, watch.scope.as_ref());
        let count = objects.len();
        let list = [Watched::Listing]
            .into_iter()
            .chain(objects.into_iter().map(Watched::Listed))
            .chain([Watched::ListEnd]);

        for event in list {
            // The process may have closed it.
            let _ = events.send(event);
        }
        count.saturating_add(2)
    }

    fn deliver_changes(&mut self, replica_id: usize, index: usize, position: usize) -> usize {
        let most = usize::try_from(self.rng.between(1, CHUNK_MAX)).unwrap_or(1);
        let watch = &mut self.replicas[replica_id].watches[index];
        let mut sent = 0;
        let mut at = position;
        while let Some(entry) = self.server.log.get(at) {
            if sent >= most {
                break;
            }
            at = at.saturating_add(1);
            if !watch.sees(&entry.change) {
                continue;
            }
            if std::mem::take(&mut watch.skips_next) {
                self.checker.watch_gap();
                continue;
            }
            sent = sent.saturating_add(watch.send_event(&self.server, &entry.change));
        }
        watch.position = Some(at);
        sent
    }
}

/// Converts a change to a watch event.
fn watched(server: &Server, change: &Change) -> Option<Watched> {
    let limit = |limit: &LimitObject| Object::Limit(Box::new(limit.clone()));
    match change {
        Change::Limit { now: Some(now), .. } => Some(Watched::Seen(limit(now))),
        Change::Limit { before, .. } => before.as_ref().map(|last| Watched::Gone(limit(last))),
        Change::Pod { now: Some(now), .. } if now.pod.is_managed() => {
            Some(Watched::Seen(now.object()))
        }
        // If the label was removed, the watch delivers a deletion with the current object.
        Change::Pod { before, now } => {
            let last = before.as_ref().filter(|it| it.pod.is_managed())?;
            Some(Watched::Gone(now.as_ref().unwrap_or(last).object()))
        }
        Change::Claim { now: Some(now), .. } => Some(Watched::Seen(now.object())),
        Change::Claim { before, .. } => before.as_ref().map(|last| Watched::Gone(last.object())),
        Change::Namespace(name) => {
            let labels = server.namespaces().get(name)?;
            Some(Watched::Seen(Object::Namespace(
                name.clone(),
                labels.clone(),
            )))
        }
        Change::Job { .. } | Change::Lease(_) | Change::Restored => None,
    }
}

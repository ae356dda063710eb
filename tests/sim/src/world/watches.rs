//! Simulated watches. Each replays the server's log from its own position, with delays, in chunks,
//! and with a relist after a disconnect.

use sluice::controller::transport::{Kind, Object, Watched};
use sluice::election::LeaseNews;
use sluice::ledger::{LimitObject, Name};

use super::{What, World};
use crate::server::{Change, Server, limit_kind};
use crate::transport::{Feed, OpenedWatch};

/// The most events in one delivery.
const CHUNK_MAX: u64 = 6;

/// One watch of a process.
pub(super) struct Watching {
    kind: Kind,
    scope: Option<Name>,
    feed: Feed,
    /// How much of the log it has shown; `None`: it has to begin with a list.
    shown: Option<usize>,
    /// A delivery is on its way.
    scheduled: bool,
    /// Nothing is shown until then.
    pub(super) silent_until: u64,
    /// The next change that concerns it is never shown.
    pub(super) skips_next: bool,
}

impl Watching {
    /// The connection is lost, or the watch's position in the log was compacted. The watch begins anew with a list.
    pub(super) fn break_off(&mut self) {
        self.shown = None;
    }

    /// The watch in a few words.
    pub(super) fn tell(&self) -> String {
        format!("{:?} at {:?}", self.kind, self.shown)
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
    /// Sends what the watch shows of a change. Returns how many events that is.
    fn tell_of(&self, server: &Server, change: &Change) -> usize {
        let closed = match (&self.feed, change) {
            (Feed::Lease(events), Change::Lease(lease)) => {
                let news = lease.clone().map_or(LeaseNews::Doubt, LeaseNews::Seen);
                events.send(news).is_err()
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

/// What a watch of this kind and scope shows of a change.
pub fn shown(
    server: &Server,
    kind: Kind,
    scope: Option<&Name>,
    change: &Change,
) -> Option<Watched> {
    concerns(kind, scope, change)
        .then(|| watched(server, change))
        .flatten()
}

impl World {
    pub(super) fn open_watch(&mut self, place: usize, life: u64, opened: OpenedWatch) {
        let lag = self.rng.between(500, self.plan.latency_max_us);
        let watches = &mut self.replicas[place].watches;
        watches.push(Watching {
            kind: opened.kind,
            scope: opened.scope,
            feed: opened.feed,
            shown: None,
            scheduled: true,
            silent_until: 0,
            skips_next: false,
        });
        let index = watches.len() - 1;
        self.schedule(lag, What::Show(place, life, index));
    }

    /// A controller's watches of a kind show nothing for a while.
    pub(crate) fn silence(&mut self, place: usize, kind: Kind, lasts: u64) {
        let until = self.now.saturating_add(lasts);
        let watches = self.replicas[place].watches.iter_mut();
        for watch in watches.filter(|watch| watch.kind == kind) {
            watch.silent_until = until;
        }
    }

    /// Schedules deliveries for watches that have something to show.
    pub(super) fn wake_watches(&mut self) {
        let length = self.server.log.len();
        for place in 0..self.replicas.len() {
            let life = self.replicas[place].life;
            for index in 0..self.replicas[place].watches.len() {
                let lag_max = if self.calm {
                    20_000
                } else {
                    self.plan.lag_max_us
                };
                let watch = &mut self.replicas[place].watches[index];
                if !watch.scheduled
                    && !watch.is_closed()
                    && watch.shown.is_none_or(|shown| shown < length)
                {
                    watch.scheduled = true;
                    let lag = self.rng.between(500, lag_max);
                    self.schedule(lag, What::Show(place, life, index));
                }
            }
        }
    }

    /// A watch shows its next piece.
    pub(super) fn show(&mut self, place: usize, life: u64, index: usize) {
        if !self.is_alive(place, life) {
            return;
        }
        let now = self.now;
        let replica = &mut self.replicas[place];
        let hold = replica.frozen_until.max(replica.cut_until);
        let watch = &mut replica.watches[index];
        let hold = hold.max(watch.silent_until).max(self.away_until);
        if hold > now {
            self.schedule_at(hold, What::Show(place, life, index));
            return;
        }
        watch.scheduled = false;
        let told = match watch.shown {
            None => self.show_list(place, index),
            Some(shown) => self.show_changes(place, index, shown),
        };
        if told > 0 {
            self.note(2, index as u64);
            self.run_process(place);
        }
    }

    /// Shows a list of all objects. Returns how many events that is.
    fn show_list(&mut self, place: usize, index: usize) -> usize {
        // A list is not in the order of the writes.
        self.checker.watch_gap();
        let length = self.server.log.len();
        let watch = &mut self.replicas[place].watches[index];
        watch.shown = Some(length);
        let events = match &watch.feed {
            Feed::Objects(events) => events,
            Feed::Lease(events) => {
                let news = self
                    .server
                    .lease()
                    .cloned()
                    .map_or(LeaseNews::Doubt, LeaseNews::Seen);
                let _ = events.send(news);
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

    fn show_changes(&mut self, place: usize, index: usize, shown: usize) -> usize {
        let most = usize::try_from(self.rng.between(1, CHUNK_MAX)).unwrap_or(1);
        let watch = &mut self.replicas[place].watches[index];
        let mut told = 0;
        let mut at = shown;
        while let Some(entry) = self.server.log.get(at) {
            if told >= most {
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
            told = told.saturating_add(watch.tell_of(&self.server, &entry.change));
        }
        watch.shown = Some(at);
        told
    }
}

/// How a watch shows a change.
fn watched(server: &Server, change: &Change) -> Option<Watched> {
    let limit = |limit: &LimitObject| Object::Limit(Box::new(limit.clone()));
    match change {
        Change::Limit { now: Some(now), .. } => Some(Watched::Seen(limit(now))),
        Change::Limit { before, .. } => before.as_ref().map(|last| Watched::Gone(limit(last))),
        Change::Pod { now: Some(now), .. } if now.pod.is_managed() => {
            Some(Watched::Seen(now.object()))
        }
        // Where the label went, the watch shows a deletion, with the object as it is now.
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
        Change::Lease(_) | Change::Restored => None,
    }
}

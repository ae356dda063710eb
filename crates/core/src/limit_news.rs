//! Handles watch events, live reads and write responses for limits and locks.
//!
//! `limit/observe.rs`, `limit/write_outcome.rs` and `limit/live_read.rs` update the limit itself.
//! This module only propagates the result to the affected requests and limits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Ledger;
use super::data::bounds::OPEN_GATE_REFUSED_PARK;
use super::data::{
    Admits, Batch, ChildOutcome, Effect, Found, Lease, LimitKey, LimitKind, LimitObject, Mode,
    Name, Uid, WriteOutcome,
};
use super::limit::{Answered, Changes, Doubt, Former, Limit, Purpose, Reading, Recount, Shown};
use super::messages::{Cause, Notice};
use super::request::Request;
use super::timers::Timer;

impl Ledger {
    /// Handles a version delivered by the watch.
    pub(super) fn limit_shown(&mut self, object: LimitObject) {
        let (key, uid) = (object.key.clone(), object.uid.clone());
        self.limit_seen(object);
        let limit = self.context.limits.get_mut(&key);
        if limit.is_some_and(|limit| limit.note_shown(&uid)) {
            self.work.write(&key);
        }
    }

    /// Handles a version from the watch or from a response.
    pub(super) fn limit_seen(&mut self, object: LimitObject) {
        let key = object.key.clone();
        if self.apply_newer(object) {
            self.look_at_limit(&key);
        }
    }

    /// Applies a version if it is newer than the cached one. Returns `true` if it was applied.
    fn apply_newer(&mut self, object: LimitObject) -> bool {
        let known = self.context.limits.get(&object.key);
        if known.is_some_and(|limit| !limit.is_news(&object)) {
            return false;
        }
        let key = object.key.clone();
        let existed = known.is_some_and(Limit::exists);
        let limits = &mut self.context.limits;
        let family_set_aside = limits.family_set_aside(&object);
        let changes = limits.at(&key).see(
            object,
            family_set_aside,
            self.term.horizon(),
            &self.options.process,
            self.context.now.tick,
        );
        self.note_epoch(&key);
        let limit = self.context.limits.get(&key);
        let lets_through = limit.is_some_and(|it| it.is_disabled() || it.is_open());
        if existed && changes.is_reshaped || lets_through {
            self.recounts.note_change(&key);
        }
        self.follow_changes(&key, changes);
        true
    }

    /// Propagates the changes of a limit to the affected requests and limits.
    fn follow_changes(&mut self, key: &LimitKey, changes: Changes) {
        for uid in changes.left {
            self.lease_left(key, &uid);
            self.work.request(&uid);
        }
        for lease in changes.came {
            self.lease_came(key, &lease);
            self.work.request(&lease.uid);
        }
        for uid in changes.shrunk {
            if let Some(request) = self.requests.get_mut(&uid) {
                request.look_anew(self.context.now.tick);
            }
        }
        self.work.requests(changes.changed);
        if changes.quarantine && self.leads() {
            self.tell_quarantine(key);
        }
        if changes.set_aside {
            self.pass_on_quarantine(key);
        }
        if changes.is_reshaped {
            self.invalidate_references(key);
            if !changes.is_other {
                self.look_at_workers_holders(key);
            }
        }
        if changes.concerns_all {
            self.look_at_requests_of(key);
            if let Some(limit) = self.context.limits.get(key) {
                self.work.requests(limit.holders().cloned());
            }
            self.look_at_limit(key);
        }
    }

    fn lease_came(&mut self, key: &LimitKey, lease: &Lease) {
        let now = self.context.now.tick;
        let tenants = &mut self.tenants;
        let new = || {
            let request = Request::unresolved(lease, now);
            tenants.change(&lease.namespace, 0, request.weight());
            Box::new(request)
        };
        let request = self.requests.entry(lease.uid.clone()).or_insert_with(new);
        request.lease_came(key);
    }

    fn lease_left(&mut self, key: &LimitKey, uid: &Uid) {
        self.context.kept.forget(key, uid);
        let Some(request) = self.requests.get_mut(uid) else {
            return;
        };
        request.lease_left(key, self.context.now.tick);
        // The request was known only through its leases, and the last one is gone.
        if request.is_unresolved() && request.held().is_empty() {
            self.drop_request(uid);
        }
    }

    /// Forces every request that names the limit to be resolved again.
    fn invalidate_references(&mut self, key: &LimitKey) {
        let Some(limit) = self.context.limits.get(key) else {
            return;
        };
        for uid in limit.named_by() {
            if let Some(request) = self.requests.get_mut(uid) {
                request.forget_resolution();
            }
            self.work.request(uid);
        }
    }

    pub(super) fn limit_deleted(&mut self, last: &LimitObject) {
        let known = self.context.limits.uid(&last.key);
        if known.is_none_or(|uid| *uid == last.uid) {
            let former = last.status.read().map(|status| Former::of(status));
            self.limit_gone(&last.key, former);
        }
    }

    /// Handles the disappearance of a limit object.
    fn limit_gone(&mut self, key: &LimitKey, former: Option<Former>) {
        let held = self
            .context
            .limits
            .get(key)
            .map_or(0, |it| it.holders().len());
        if held > 0 && self.leads() {
            self.stats.gone_while_held = self.stats.gone_while_held.saturating_add(1);
            self.tell_limit(key, Notice::GoneWhileHeld(held));
        }
        self.forget_incarnation(key, former);
    }

    fn forget_incarnation(&mut self, key: &LimitKey, former: Option<Former>) {
        // Nothing changes if the object did not exist before. Requests waiting for a live read keep
        // waiting.
        let Some(limit) = self.context.limits.get_mut(key).filter(|it| it.exists()) else {
            return;
        };
        // A fenced limit that had no holders when it was deleted has no grants in flight.
        let is_over = |it: &Former| it.narrow && it.holders.is_empty();
        if !former.as_ref().is_some_and(is_over) {
            self.recounts.note_change(key);
        }
        let changes = limit.vanish(former);
        self.follow_changes(key, changes);
        self.context.limits.forget_if_idle(key);
    }

    pub(super) fn limits_listed(
        &mut self,
        kind: LimitKind,
        scope: Option<&Name>,
        objects: Vec<LimitObject>,
    ) {
        // Limits may have been created and deleted while the watch was down.
        self.recounts.forget_list();
        let present: BTreeSet<&LimitKey> = objects.iter().map(|object| &object.key).collect();
        let is_missing = |(key, limit): &(&LimitKey, &Limit)| {
            let listed = key.kind == kind && scope.is_none_or(|scope| key.namespace == *scope);
            listed && limit.exists() && !present.contains(key)
        };
        let missing = self.context.limits.iter().filter(is_missing);
        let missing: Vec<LimitKey> = missing.map(|(key, _)| key.clone()).collect();
        for key in missing {
            // The list may be older than the cache, so a live read must confirm the deletion.
            if let Some(limit) = self.context.limits.get_mut(&key) {
                limit.doubt(Doubt::Listed);
            }
            self.work.write(&key);
        }
        for object in objects {
            let limit = self.context.limits.get_mut(&object.key);
            if limit.is_some_and(|limit| limit.is_doubted_by(&object)) {
                self.work.write(&object.key);
            }
            self.limit_seen(object);
        }
    }

    pub(super) fn limit_read(&mut self, key: &LimitKey, found: Found<Box<LimitObject>>) {
        let now = self.context.now.tick;
        let Some(limit) = self.context.limits.get_mut(key) else {
            return;
        };
        match limit.read_ended(found, now) {
            Reading::Nothing => {}
            Reading::Restored(object) => self.limit_restored(*object),
            Reading::Present(object, asked) => {
                let spec = object.spec.read();
                let disabled = spec.is_some_and(|spec| spec.mode == Mode::Disabled);
                let status = object.status.read();
                let says_so = status.is_some_and(|status| status.open && !status.fenced);
                self.end_doubt(key, *object);
                let open = disabled && says_so;
                self.confirm(key, asked, Shown::Present { open });
            }
            Reading::Absent(asked) => {
                self.limit_gone(key, None);
                if let Some(limit) = self.context.limits.get_mut(key) {
                    limit.note_absence();
                }
                self.confirm(key, asked, Shown::Absent);
            }
        }
        self.look_at_limit(key);
    }

    /// Passes the result of a live read to the requests that were waiting for it.
    fn confirm(&mut self, key: &LimitKey, asked: BTreeSet<Uid>, shown: Shown) {
        for uid in asked {
            if let Some(request) = self.requests.get_mut(&uid) {
                request.limit_confirmed(key, shown);
                self.work.request(&uid);
            }
        }
    }

    /// Applies the version returned by a live read. If the outcome of a write is unknown, this
    /// version reveals whether the write was applied.
    fn end_doubt(&mut self, key: &LimitKey, object: LimitObject) {
        let limit = self.context.limits.get(key);
        let applied = limit.and_then(|limit| limit.was_applied(&object));
        if applied == Some(true) {
            self.status_applied(key, object);
            return;
        }
        self.limit_seen(object);
        if applied == Some(false)
            && let Some(limit) = self.context.limits.get_mut(key)
        {
            limit.requeue();
            self.work.limit(key);
        }
    }

    /// Handles a restored backup, detected when a live read returns a version older than the one
    /// cached when the read started.
    ///
    /// The older version replaces the cached one, and running holders are recounted.
    fn limit_restored(&mut self, object: LimitObject) {
        let key = object.key.clone();
        self.recounts.forget_list();
        self.stats.pasts_restored = self.stats.pasts_restored.saturating_add(1);
        self.forget_incarnation(&key, None);
        self.limit_seen(object);
        if let Some(limit) = self.context.limits.get_mut(&key) {
            limit.set_recount(Recount::Needed);
        }
        self.look_at_limit(&key);
        self.tell_limit(&key, Notice::BackupRestored);
    }

    pub(super) fn status_written(&mut self, key: &LimitKey, batch: &Batch, outcome: WriteOutcome) {
        let Some(limit) = self.context.limits.get_mut(key) else {
            return;
        };
        let stats = &mut self.stats;
        let counter = match outcome {
            WriteOutcome::Conflict => Some(&mut stats.conflicts),
            WriteOutcome::Invalid(_) => Some(&mut stats.invalid),
            WriteOutcome::Unknown => Some(&mut stats.unknown),
            WriteOutcome::Applied(_)
            | WriteOutcome::NotFound
            | WriteOutcome::Refused(_)
            | WriteOutcome::Busy => None,
        };
        let answered = limit.answered(batch, outcome, self.context.now.tick);
        if let Some(counter) = counter
            && !matches!(answered, Answered::Nothing)
        {
            *counter = counter.saturating_add(1);
        }
        match answered {
            Answered::Nothing => {}
            Answered::Applied(object) => self.status_applied(key, *object),
            Answered::Again(write) => self.work.effect(Effect::WriteStatus(write)),
            Answered::Read => self.work.write(key),
            Answered::Requeued => self.work.limit(key),
            Answered::Rejected(uid, message) => {
                if let Some(request) = self.requests.get_mut(&uid) {
                    let until = self.context.now.tick.after(OPEN_GATE_REFUSED_PARK);
                    let why = format!("lease on {key}: {message}");
                    request.hold_back(until, Cause::RevealRefused(why.into()));
                    self.work.wake(until, Timer::Request(uid.clone()));
                    self.work.request(&uid);
                }
                self.work.limit(key);
            }
        }
    }

    fn status_applied(&mut self, key: &LimitKey, object: LimitObject) {
        let now = self.context.now.tick;
        let limit = self.context.limits.get_mut(key);
        let Some(applied) = limit.and_then(|limit| limit.applied(&object, now)) else {
            return;
        };
        let leases = object.status.read().map_or(0, |it| it.entries().count());
        if self.options.spares_etcd
            && let Some(limit) = self.context.limits.get_mut(key)
        {
            limit.delay_writes(self.turns.after(leases, now));
        }
        self.work.requests(applied.holders);
        if applied.opened {
            self.look_at_requests_of(key);
        }
        self.apply_newer(object);
        match applied.purpose {
            Purpose::Plain => {}
            Purpose::Floor => self.floor_written(key),
            Purpose::CountRunning => self.stats.recounts = self.stats.recounts.saturating_add(1),
        }
        if !applied.settled {
            self.look_at_limit(key);
        }
    }

    /// Handles the response to creating, updating or deleting a worker limit.
    pub(super) fn worker_written(&mut self, key: &LimitKey, outcome: ChildOutcome) {
        let now = self.context.now.tick;
        let Some(limit) = self.context.limits.get_mut(key) else {
            return;
        };
        if limit.worker_written(&outcome, now) {
            let former = limit.status().map(Former::of);
            self.limit_gone(key, former);
        }
        if let ChildOutcome::Written(object) = outcome {
            self.limit_seen(*object);
        }
        self.look_at_limit(key);
    }

    /// Updates the labels of a namespace, which may determine which limits admit it.
    pub(super) fn namespace_seen(&mut self, name: &Name, labels: Option<BTreeMap<Name, Name>>) {
        let namespaces = &mut self.context.namespaces;
        if namespaces.get(name) == labels.as_ref() {
            return;
        }
        match labels {
            Some(labels) => namespaces.insert(name.clone(), labels),
            None => namespaces.remove(name),
        };
        for (_, limit) in self.context.limits.iter() {
            let admits = limit.spec().map(|spec| &spec.admits);
            if !matches!(admits, Some(Admits::Selector(_))) {
                continue;
            }
            for uid in limit.named_by() {
                let request = self.requests.get_mut(uid);
                if let Some(request) = request.filter(|it| it.view().namespace == *name) {
                    request.forget_resolution();
                    self.work.request(uid);
                }
            }
        }
    }

    pub(super) fn guards_seen(&mut self, missing: Arc<str>) {
        if self.guards_missing.as_ref() != Some(&missing) {
            self.guards_missing = Some(missing);
            self.describe_all();
        }
    }

    pub(super) fn crds_seen(&mut self, lacking: Arc<str>) {
        if self.crds_lacking.as_ref() != Some(&lacking) {
            self.crds_lacking = Some(lacking);
            self.describe_all();
        }
    }

    fn describe_all(&mut self) {
        for key in self.context.limits.keys() {
            self.work.write(key);
        }
    }
}

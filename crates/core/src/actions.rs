//! Applies the [`Action`]s that requests return.
//!
//! This is the only place where a request's decision changes limits and queues. The module itself
//! decides only which objects to enqueue after each action.

use std::collections::BTreeSet;

use super::Ledger;
use super::data::bounds::{BATCH_CHANGES_MAX, NODE_CHECK_EVERY};
use super::data::{
    ClaimAction, ClaimView, Effect, LimitKey, Name, RequestAction, RequestPatch, RequestView, Uid,
};
use super::limit::{Doubt, NewLease};
use super::messages::Notice;
use super::queue::Place;
use super::request::{Action, Ground, Release};
use super::timers::Timer;

impl Ledger {
    pub(super) fn carry_out(&mut self, uid: &Uid, action: Action) {
        match action {
            Action::Take(key, lease) => {
                if lease.runs_with.is_some() {
                    self.work.pass(&key);
                }
                self.take(uid, &key, lease);
                self.work.write(&key);
            }
            Action::GiveBack(key, release) => self.give_back(uid, &key, release),
            Action::Shrink(key, keeps) => {
                let limit = self.context.limits.get_mut(&key);
                if limit.is_some_and(|limit| limit.shrink(uid, keeps)) {
                    self.work.limit(&key);
                }
            }
            Action::Look(key) => self.work.limit(&key),
            Action::Cancel(key) => {
                if let Some(limit) = self.context.limits.get_mut(&key) {
                    limit.cancel(uid);
                }
                self.work.limit(&key);
            }
            Action::Void(key) => {
                if let Some(limit) = self.context.limits.get_mut(&key) {
                    limit.void(uid);
                }
            }
            Action::Confirm(key) => {
                self.context.limits.at(&key).confirm_anew(uid);
                self.work.write(&key);
            }
            Action::StillConfirm(key) => {
                let limit = self.context.limits.get_mut(&key);
                if limit.is_some_and(|limit| limit.confirm(uid)) {
                    self.work.write(&key);
                }
            }
            Action::OpenUp(key) => {
                self.context.limits.at(&key).open_up();
                self.work.write(&key);
            }
            Action::Doubt(key) => {
                self.context
                    .limits
                    .at(&key)
                    .doubt_unless_reading(Doubt::Record);
                self.work.limit(&key);
            }
            Action::SettleUntil(key, at) => {
                self.context.limits.at(&key).settle_until(uid, at);
                self.work.write(&key);
            }
            Action::Move(state) => self.move_to(uid, state),
            Action::Start(shape) => {
                self.move_in_queue(uid, Place::Granting(shape));
            }
            Action::References(limits) => self.index_references(uid, limits),
            Action::Patch(action) => self.patch(uid, action),
            Action::AskBack => self.ask_back(uid),
            Action::Read => self.reads.want(uid),
            Action::ReadNode(node) => self.ask_about(node),
            Action::Outside(effect) => self.work.effect(effect),
            Action::Aborted => {
                self.stats.aborts = self.stats.aborts.saturating_add(1);
                self.free_recount(uid);
            }
            Action::FreeRecount => self.free_recount(uid),
            Action::Granted(waited) => {
                self.stats.grants = self.stats.grants.saturating_add(1);
                if self.stats.waits.len() < BATCH_CHANGES_MAX {
                    self.stats.waits.push(waited);
                }
                let claim = self
                    .requests
                    .get(uid)
                    .and_then(|it| it.view().claim.as_ref());
                if claim.is_some_and(ClaimView::has_shorter_lease) {
                    self.stats.leases_shortened = self.stats.leases_shortened.saturating_add(1);
                }
                self.note_replaced(uid);
            }
            Action::Tell(news) => {
                self.tell_request(uid, news);
            }
            Action::WakeAt(at) => self.work.wake(at, Timer::Request(uid.clone())),
            Action::Again => self.work.request(uid),
            Action::Forget => self.forget(uid),
        }
    }

    /// Uses up the replacement credit of a service after one of its pods was granted slots.
    fn note_replaced(&mut self, uid: &Uid) {
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        for key in request.held() {
            let lease = self.context.limits.get(key).and_then(|it| it.lease(uid));
            let units = lease.map_or(0, |lease| lease.amount.held());
            self.context.vacant.fill(key, request.view(), units);
        }
    }

    /// Queues a lease. The caller must enqueue the limit.
    pub(super) fn take(&mut self, uid: &Uid, key: &LimitKey, lease: NewLease) {
        let runs_with = lease.runs_with.filter(|_| !lease.is_doubtful);
        self.context.limits.at(key).take(uid.clone(), lease);
        let Some(token) = runs_with else {
            return;
        };
        self.stats.adoptions = self.stats.adoptions.saturating_add(1);
        // A token too far ahead of the server's clock is implausible, so the holder is counted
        // without it.
        if token.believed(self.context.latest) != token {
            self.stats.tokens_disbelieved = self.stats.tokens_disbelieved.saturating_add(1);
            self.tell_limit(key, Notice::TokenDisbelieved(key.clone(), token));
        }
    }

    fn give_back(&mut self, uid: &Uid, key: &LimitKey, release: Release) {
        let Some(limit) = self.context.limits.get_mut(key) else {
            return;
        };
        if release.ground != Ground::Void {
            limit.cancel(uid);
        }
        let units = limit.lease(uid).map_or(0, |lease| lease.amount.held());
        if !limit.give_back(uid, release.used) {
            return;
        }
        self.work.limit(key);
        let counter = match release.ground {
            Ground::Rate => return,
            Ground::Void => &mut self.stats.releases_void,
            Ground::Confirmed => &mut self.stats.releases_confirmed,
            Ground::Presumed => &mut self.stats.releases_presumed,
            Ground::Forced => &mut self.stats.releases_forced,
        };
        *counter = counter.saturating_add(1);
        let request = self.requests.get_mut(uid);
        let Some(request) = request.filter(|_| release.ground != Ground::Void) else {
            return;
        };
        if let Some(held) = request.stop_holding(self.context.now.tick)
            && self.stats.holds.len() < BATCH_CHANGES_MAX
        {
            self.stats.holds.push(held);
        }
        let now = self.context.now.tick;
        self.context.vacant.leave(key, request.view(), units, now);
        let view = request.view();
        let news = match release.ground {
            Ground::Presumed => Notice::Freed(view.kind(), name_of(view)),
            Ground::Forced => Notice::FreedByOperator(name_of(view)),
            Ground::Void | Ground::Rate | Ground::Confirmed => return,
        };
        self.tell_limit(key, news);
    }

    /// Re-resolves a request if its resolution may be stale, and updates its queue state.
    pub(super) fn place(&mut self, uid: &Uid) {
        let Some(request) = self.requests.get_mut(uid) else {
            return;
        };
        let Some(resolved) = request.resolve_anew(&self.context) else {
            return;
        };
        let (shape, named, workers) = resolved.into_parts();
        self.index_references(uid, named);
        for (family, worker) in workers {
            self.want_worker(&family, &worker);
        }
        let state = match shape {
            Ok(shape) => {
                let id = self.context.queues.open(shape);
                let request = self.requests.get(uid);
                request.map_or(Place::NotWaiting, |request| request.place_for(id))
            }
            Err(cause) => Place::Unresolvable(cause),
        };
        self.move_to(uid, state);
    }

    /// Changes the queue state of a request, and enqueues the limits whose queues it leaves or
    /// joins.
    pub(super) fn move_to(&mut self, uid: &Uid, state: Place) {
        let (joined, goes) = (state.shape(), state == Place::NotWaiting);
        let Some(old) = self.move_in_queue(uid, state) else {
            return;
        };
        let ends = goes && matches!(old, Place::Granting(_));
        // A departing request may have reserved slots that others are waiting for. An arriving
        // request may be grantable now.
        let joined = joined.filter(|id| Some(*id) != old.shape());
        for id in old.shape().into_iter().chain(joined) {
            let Some(shape) = self.context.queues.shape(id) else {
                continue;
            };
            for key in shape.demand.keys() {
                // A completed grant changes nothing for a limit: the request was not blocking
                // others, its lease is already written, and only worker limits are deleted when no
                // request needs them.
                let limit = self.context.limits.existing(key);
                if ends && limit.is_some_and(|it| !it.is_of_worker() && !it.has_queued(uid)) {
                    continue;
                }
                self.work.limit(key);
                // A worker limit that was deleted while idle may be needed again.
                if let Some((family, _)) = self.context.limits.family_above(key) {
                    self.work.write(&family);
                }
            }
        }
    }

    /// Changes the queue state of a request without enqueuing any work.
    ///
    /// Returns the previous state, whose queue still exists, or `None` if the state is unchanged.
    pub(super) fn move_in_queue(&mut self, uid: &Uid, state: Place) -> Option<Place> {
        let request = self.requests.get_mut(uid)?;
        if *request.place() == state {
            return None;
        }
        self.context.queues.enter(&state);
        let old = request.set_place(state);
        self.context.queues.leave(&old);
        Some(old)
    }

    /// Updates the index from each limit to the requests that name it.
    fn index_references(&mut self, uid: &Uid, named: BTreeSet<LimitKey>) {
        let Some(request) = self.requests.get_mut(uid) else {
            return;
        };
        if *request.named() == named {
            return;
        }
        let old = request.set_named(BTreeSet::new());
        for key in old.difference(&named) {
            if let Some(limit) = self.context.limits.get_mut(key) {
                limit.set_named_by(uid, false);
                // Slots are reserved for an unconfirmed holder only while it names the limit.
                if limit.is_doubtful(uid) {
                    limit.cancel(uid);
                    self.work.limit(key);
                }
            }
            self.context.limits.forget_if_idle(key);
        }
        for key in named.difference(&old) {
            self.context.limits.at(key).set_named_by(uid, true);
        }
        request.set_named(named);
    }

    fn patch(&mut self, uid: &Uid, action: RequestAction) {
        let Some(request) = self.requests.get(uid) else {
            return;
        };
        if matches!(action, RequestAction::Claim(ClaimAction::Revoke { .. })) {
            self.stats.claims_revoked = self.stats.claims_revoked.saturating_add(1);
        }
        let view = request.view();
        self.work.effect(Effect::Patch(Box::new(RequestPatch {
            uid: uid.clone(),
            namespace: view.namespace.clone(),
            name: view.name.clone(),
            kind: view.kind(),
            action,
        })));
    }

    /// Checks whether a node is out of service, with one read shared by all requests on that node.
    fn ask_about(&mut self, node: Name) {
        let now = self.context.now.tick;
        self.nodes_asked
            .retain(|_, asked| now.since(*asked) < NODE_CHECK_EVERY);
        if !self.nodes_asked.contains_key(&node) {
            self.nodes_asked.insert(node.clone(), now);
            self.work.effect(Effect::ReadNode(node));
        }
    }

    /// Removes a request from memory.
    pub(super) fn drop_request(&mut self, uid: &Uid) {
        self.context.newest.forget(uid);
        if let Some(request) = self.requests.remove(uid) {
            let namespace = &request.view().namespace;
            self.tenants.change(namespace, request.weight(), 0);
        }
    }

    /// Removes a finished request, which holds no slots and can no longer be granted, from memory
    /// and from all indexes.
    pub(super) fn forget(&mut self, uid: &Uid) {
        self.move_to(uid, Place::NotWaiting);
        self.free_recount(uid);
        self.index_references(uid, BTreeSet::new());
        self.reads.forget(uid);
        self.drop_request(uid);
        self.work.forget(uid);
    }
}

/// Formats a holder's name for use in events.
fn name_of(view: &RequestView) -> String {
    let kind = view.kind().word();
    format!("{kind} {}/{} ({})", view.namespace, view.name, view.uid)
}

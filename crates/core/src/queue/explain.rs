//! Determines why a request is waiting, and builds the message for users.
//!
//! This module is read-only. An obstacle is any cause other than insufficient capacity. A request
//! with an obstacle reserves nothing and blocks no other request.

use super::context::effective_demand;
use super::{Context, QueueState, Shape, ShapeId};
use crate::data::bounds::REQUEST_NAMES_MAX;
use crate::data::{
    Amount, LimitKey, LimitKind, Mode, Name, RequestView, SlotCount, Uid, is_misspelt,
};
use crate::limit::{Limit, Standing};
use crate::messages::{
    Ahead, Cause, Holders, WaitContext, WaitMessage, explain, how_to_resume, in_namespace,
    misspelt, names_suffix, not_per_worker, other_kind, own_maximum, reason_suffix,
    retained_workers, too_large, was_deleted,
};

/// The maximum number of names compared with a missing name. Bounded, because requests can
/// reference any number of missing limits.
const COMPARED_MAX: usize = 10_000;
/// The maximum number of other namespaces searched for a missing name. A search costs more than a
/// comparison.
const SEARCHED_MAX: usize = 1_000;

impl Context {
    /// Returns the cause that prevents granting this shape regardless of free capacity. `resuming`
    /// is a request that may already have leases from an earlier leader.
    pub(crate) fn obstacle(&self, shape: &Shape, resuming: Option<&Uid>) -> Option<Cause> {
        let mut first = None;
        let mut names: SlotCount = 0;
        for (key, amount) in &shape.demand {
            let limit = self.limits.requestable(key);
            let cause = match limit {
                Some(limit) => self.limit_obstacle(shape, key, *amount, limit, resuming),
                None => self.absence_obstacle(shape, key),
            };
            if let Some(cause) = cause {
                if cause.needs_attention() {
                    return Some(cause);
                }
                first.get_or_insert(cause);
            }

            if limit.is_some_and(Limit::is_named) {
                names = names.saturating_add(amount.slots());
                if names > REQUEST_NAMES_MAX {
                    return Some(Cause::TooManyNames(key.clone()));
                }
            }
        }
        first
    }

    fn absence_obstacle(&self, shape: &Shape, key: &LimitKey) -> Option<Cause> {
        if let Some((family, worker)) = self.limits.parent_family(key) {
            // No worker gets a limit for a request that needs a paused one.
            return Some(match self.paused_worker(shape) {
                Some(paused) => Cause::Paused(paused.clone()),
                None => self.limits.missing_worker_cause(&family, &worker, key),
            });
        }
        (!shape.ignore_missing).then(|| Cause::NotFound(key.clone()))
    }

    fn limit_obstacle(
        &self,
        shape: &Shape,
        key: &LimitKey,
        amount: Amount,
        limit: &Limit,
        resuming: Option<&Uid>,
    ) -> Option<Cause> {
        if limit.quarantine().is_some() {
            return Some(Cause::Quarantined(key.clone()));
        }
        let spec = limit.spec()?;
        let has_lease = resuming.is_some_and(|uid| limit.lease(uid).is_some());
        // The pause applies even while the worker's limit is outdated or being deleted.
        if !has_lease && self.limits.is_paused_worker(key) {
            return Some(Cause::Paused(key.clone()));
        }
        // The family recreates a worker that it is deleting, if a request waits for it.
        if limit.is_being_rewritten() && key.parent().is_some() {
            return Some(Cause::ChildPending(key.clone()));
        }
        if limit.is_deleting() || limit.is_being_rewritten() {
            return Some(Cause::Deleting(key.clone()));
        }
        if spec.family.is_some() && spec.mode != Mode::Disabled {
            return Some(Cause::ChildPending(key.clone()));
        }
        if let Some(cause) = self.standing_obstacle(key, limit) {
            return Some(cause);
        }

        match spec.mode {
            Mode::Disabled => return None,
            Mode::Paused if !has_lease => return Some(Cause::Paused(key.clone())),
            Mode::Paused | Mode::Active => {}
        }
        if shape.is_for_rate(amount) && spec.decay.is_none() {
            return Some(Cause::NoDecay(key.clone()));
        }
        if limit.exceeds_share(&shape.namespace, amount) {
            return Some(Cause::ExceedsShare(key.clone()));
        }

        if amount.slots() > spec.capacity {
            return Some(Cause::ExceedsLimit(key.clone()));
        }
        let is_backing_off =
            limit.is_fill_pending() || self.back_off_of(key, &shape.namespace).is_some();
        if is_backing_off && !has_lease {
            return Some(Cause::BackingOff(key.clone()));
        }
        match limit.names_obstacle(amount, has_lease) {
            Some(Cause::NamesMissing(_)) => Some(self.missing_names_cause(key)),
            Some(cause) => Some(cause),
            None => (!limit.is_counted()).then(|| Cause::NotCounted(key.clone())),
        }
    }

    /// Returns the cause for a worker limit whose spec is not authoritative.
    fn standing_obstacle(&self, key: &LimitKey, limit: &Limit) -> Option<Cause> {
        match limit.standing() {
            Standing::Current => return None,
            Standing::Former => return Some(Cause::NotFound(key.clone())),
            Standing::Disowned => return Some(Cause::Deleting(key.clone())),
            Standing::Outdated => {}
        }

        if let Some((family, _)) = key.parent()
            && self.limits.family(&family).is_none()
        {
            // The family's spec is invalid.
            return Some(Cause::Quarantined(family));
        }
        Some(match limit.update_rejection() {
            Some(message) => Cause::ChildRefused(key.clone(), message.clone()),
            None => Cause::ChildPending(key.clone()),
        })
    }

    /// Returns the cause for a limit that lacks its names. A worker limit receives them from its
    /// family, so only the family can need attention.
    fn missing_names_cause(&self, key: &LimitKey) -> Cause {
        match self.family_of(key) {
            Some((family_key, family)) if family.has_lost_names() => {
                Cause::NamesMissing(family_key)
            }
            Some(_) | None => Cause::NamesMissing(key.clone()),
        }
    }

    /// Returns the family of a worker limit.
    fn family_of(&self, key: &LimitKey) -> Option<(LimitKey, &Limit)> {
        self.limits
            .get(key)
            .filter(|limit| limit.is_worker_limit())?;
        let (family, _) = self.limits.parent_family(key)?;
        let limit = self.limits.get(&family)?;
        Some((family, limit))
    }

    /// Returns the end of a waiting message, with the limit's paused and unused names.
    fn names_suffix(&self, key: &LimitKey, limit: &Limit) -> String {
        let Some(spec) = limit.spec() else {
            return String::new();
        };
        if !limit.is_named() {
            return String::new();
        }
        let family = self.family_of(key).and_then(|(_, family)| family.spec());
        names_suffix(spec, family.unwrap_or(spec))
    }

    /// Returns a cause if this shape requests a rate from a limit without decay. If a worker's
    /// limit is missing or outdated, checks its family.
    pub(crate) fn without_decay(&self, shape: &Shape) -> Option<Cause> {
        let mut rates = shape
            .demand
            .iter()
            .filter(|(_, amount)| shape.is_for_rate(**amount));
        let limit_without_decay = rates.find_map(|(key, _)| {
            let key = match self.limits.requestable(key) {
                Some(limit) if limit.standing() == Standing::Current => key.clone(),
                Some(_) | None => self.limits.parent_family(key)?.0,
            };
            let spec = self.limits.get(&key)?.spec()?;
            (spec.decay.is_none() && spec.mode != Mode::Disabled).then_some(key)
        });
        limit_without_decay.map(Cause::NoDecay)
    }

    /// Returns the cause that blocks this shape even at the front of the order: an obstacle or
    /// insufficient capacity.
    pub(crate) fn shape_cause(&self, shape: &Shape) -> Option<Cause> {
        if let Some(cause) = self.obstacle(shape, None) {
            return Some(cause);
        }
        if let Some(cause) = self.share_exhausted(shape) {
            return Some(cause);
        }

        let now = self.now.tick;
        let limits = || {
            effective_demand(shape, self)
                .filter_map(move |(key, amount)| Some((key, amount, self.limits.get(key)?)))
        };
        let insufficient = limits().find(|(_, amount, limit)| limit.free(now) < amount.slots());
        if let Some((key, ..)) = insufficient {
            return Some(Cause::NoRoom(key.clone()));
        }
        let full = limits().find(|(.., limit)| limit.lease_capacity_left() == 0);
        full.map(|(key, ..)| Cause::LeasesFull(key.clone()))
    }

    /// Returns the cause that blocks a shape's queue: either the shape's own cause, or a limit for
    /// which other requests are ahead.
    pub(crate) fn queue_cause(&self, id: ShapeId) -> Option<Cause> {
        let shape = self.queues.shape(id)?;
        self.shape_cause(shape).or_else(|| {
            let first = self.sort_key(id, self.queues.head(id)?);
            let keys = || effective_demand(shape, self).map(|(key, _)| key);
            let reserved = keys().find(|key| self.has_ahead(key, &first));
            // The head is about to be granted, and the rest of the queue is waiting behind it.
            let reserved = reserved.or_else(|| keys().next())?;
            Some(Cause::Reserved(reserved.clone()))
        })
    }

    /// Returns the limit that blocks a shape's queue.
    pub(crate) fn blocking_limit(&self, id: ShapeId) -> Option<LimitKey> {
        let demand = &self.queues.shape(id)?.demand;
        // Fast path: most requests reference a single limit, and then every cause refers to that
        // limit.
        if let (1, Some((only, _))) = (demand.len(), demand.first_key_value())
            && self.limits.requestable(only).is_some()
        {
            return Some(only.clone());
        }
        self.queue_cause(id)?.limit().cloned()
    }

    /// Returns the limit that blocked a shape's queue in the last pass over it. A new leader may have
    /// had none.
    pub(crate) fn last_blocking_limit(&self, id: ShapeId) -> Option<LimitKey> {
        let queue = self.queues.by_shape.get(&id)?;
        let first = || queue.shape.demand.keys().next().cloned();
        let recorded = queue.blocked_on.clone();
        recorded.or_else(|| self.blocking_limit(id)).or_else(first)
    }

    /// Returns why a request in this state is waiting, or `None` if it is not waiting or is about
    /// to be granted.
    pub(crate) fn wait_cause(&self, state: &QueueState) -> Option<Cause> {
        let (id, rank) = match state {
            QueueState::Unresolvable(cause) | QueueState::Ineligible(_, cause) => {
                return Some(cause.clone());
            }
            QueueState::Granting(_) | QueueState::NotWaiting => return None,
            QueueState::Queued(id, rank) => (*id, rank),
        };
        let cause = self.queue_cause(id)?;
        let sort_key = self.sort_key(id, rank);
        let is_next = matches!(&cause, Cause::Reserved(key) if !self.has_ahead(key, &sort_key));
        (!is_next).then_some(cause)
    }

    /// Returns a cause if one more request of this shape would exceed its namespace's share of a
    /// limit.
    pub(crate) fn share_exhausted(&self, shape: &Shape) -> Option<Cause> {
        let full = shape.demand.iter().find(|(key, amount)| {
            self.limits
                .requestable(key)
                .filter(|limit| !limit.is_disabled())
                .is_some_and(|limit| limit.share_left(&shape.namespace) < amount.held())
        });
        full.map(|(key, _)| Cause::NamespaceFull(key.clone()))
    }

    /// Returns `true` if this shape cannot be granted until a limit changes. No other request waits
    /// behind such a shape.
    pub(crate) fn never_fits(&self, shape: &Shape) -> bool {
        let Some(cause) = self.obstacle(shape, None) else {
            return false;
        };
        match cause {
            Cause::NotFound(_)
            | Cause::ExceedsLimit(_)
            | Cause::ExceedsShare(_)
            | Cause::NoDecay(_)
            | Cause::NamesPaused(_)
            | Cause::TooManyNames(_) => true,
            Cause::Unsettled
            | Cause::NoRoom(_)
            | Cause::Reserved(_)
            | Cause::Paused(_)
            | Cause::BackingOff(_)
            | Cause::UnnamedHolders(_)
            | Cause::NamesMissing(_)
            | Cause::NamespaceFull(_)
            | Cause::Forbidden(_)
            | Cause::PodsOnly(_)
            | Cause::NamedForPods(_)
            | Cause::StartupForPods(_)
            | Cause::Deleting(_)
            | Cause::NotCounted(_)
            | Cause::Quarantined(_)
            | Cause::LeasesFull(_)
            | Cause::WorkerUnknown(..)
            | Cause::TooManyWorkers(_)
            | Cause::ChildPending(_)
            | Cause::ChildRefused(..)
            | Cause::NameTaken(_)
            | Cause::TooManyRequests
            | Cause::ForeignGate
            | Cause::BadAnnotation(_)
            | Cause::RequestDeleting
            | Cause::RevealRefused(_)
            | Cause::TimedOut
            | Cause::Superseded
            | Cause::Endless => false,
        }
    }

    /// Returns `true` if requests of this shape have a queue position, because they need no action
    /// from a user. A paused limit retains its positions: they are the order after it resumes.
    pub(crate) fn has_position(&self, shape: &Shape) -> bool {
        let Some(cause) = self.obstacle(shape, None) else {
            return true;
        };
        match cause {
            Cause::NotFound(_)
            | Cause::ExceedsLimit(_)
            | Cause::ExceedsShare(_)
            | Cause::NoDecay(_)
            | Cause::NamesPaused(_)
            | Cause::NamesMissing(_)
            | Cause::TooManyNames(_)
            | Cause::Forbidden(_)
            | Cause::PodsOnly(_)
            | Cause::NamedForPods(_)
            | Cause::StartupForPods(_)
            | Cause::Quarantined(_)
            | Cause::LeasesFull(_)
            | Cause::WorkerUnknown(..)
            | Cause::TooManyWorkers(_)
            | Cause::ChildRefused(..)
            | Cause::NameTaken(_)
            | Cause::TooManyRequests
            | Cause::BadAnnotation(_)
            | Cause::RevealRefused(_)
            | Cause::Endless => false,
            Cause::Unsettled
            | Cause::NoRoom(_)
            | Cause::Reserved(_)
            | Cause::Paused(_)
            | Cause::BackingOff(_)
            | Cause::UnnamedHolders(_)
            | Cause::NamespaceFull(_)
            | Cause::Deleting(_)
            | Cause::NotCounted(_)
            | Cause::ChildPending(_)
            | Cause::ForeignGate
            | Cause::RequestDeleting
            | Cause::TimedOut
            | Cause::Superseded => true,
        }
    }

    /// Returns the holders that a message about `cause` names to a request in `namespace`.
    pub(crate) fn holders(&self, cause: &Cause, namespace: &Name) -> Holders<'_> {
        let (Cause::NoRoom(key) | Cause::Reserved(key) | Cause::NamespaceFull(key)) = cause else {
            return Holders::default();
        };
        self.limits
            .get(key)
            .and_then(Limit::status)
            .map_or_else(Holders::default, |status| {
                Holders::select(status, namespace, &self.holder_details, self.now.tick)
            })
    }

    /// Returns a "did you mean" hint for a limit or lock that does not exist. Creating a duplicate
    /// under the wrong name would protect nothing.
    pub(crate) fn suggestion(&self, missing: &LimitKey, namespace: &Name) -> Option<String> {
        if let Some(slots) = missing.meant_as_slots() {
            return Some(slots);
        }
        let is_usable = |key: &LimitKey| self.is_usable(key, namespace);
        let other = missing.other_kind();
        if is_usable(&other) {
            return Some(other_kind(&other));
        }

        let mut elsewhere = self.limits.namesakes(missing, SEARCHED_MAX);
        if let Some(found) = elsewhere.find(|key| is_usable(key)) {
            return Some(in_namespace(found, namespace));
        }

        if missing.kind == LimitKind::Lock
            && let Some((lock, _)) = missing.parent()
            && is_usable(&lock)
        {
            return Some(lock.mode_hint(namespace));
        }

        if let Some(plain) = missing.intended_family()
            && is_usable(&plain)
            && self.limits.family(&plain).is_none()
        {
            return Some(not_per_worker(&plain, namespace));
        }

        let mut similar = self
            .limits
            .siblings(missing)
            .take(COMPARED_MAX)
            .filter(|key| is_misspelt(missing.name.as_str(), key.name.as_str()));
        similar
            .find(|key| is_usable(key))
            .map(|key| misspelt(key, namespace))
    }

    /// Returns whether a limit exists and serves `namespace`. Only then may a hint disclose its name.
    fn is_usable(&self, key: &LimitKey, namespace: &Name) -> bool {
        self.limits.requestable(key).is_some() && self.serves(key, namespace)
    }

    /// Returns the message for a limit or lock that does not exist.
    fn explain_missing(&self, missing: &LimitKey, request: &RequestView) -> WaitMessage {
        let tombstone = self.limits.get(missing).and_then(Limit::tombstone);
        let (text, other_kind_exists) = match self.suggestion(missing, &request.namespace) {
            _ if tombstone.is_some() => (was_deleted(missing), Some(false)),
            Some(suggestion) => {
                let is_other_kind = missing.meant_as_slots().is_none()
                    && self.is_usable(&missing.other_kind(), &request.namespace);
                let text = format!("{missing} does not exist; {suggestion}");
                (text, is_other_kind.then_some(true))
            }
            None => {
                let cause = Cause::NotFound(missing.clone());
                (cause.sentence_for(request.kind()), Some(false))
            }
        };
        WaitMessage {
            limit: Some(missing.clone()),
            other_kind_exists,
            ..text.into()
        }
    }

    /// Returns the message for a paused limit or a full family, if other limits determine the fix.
    fn with_hint(&self, cause: &Cause, namespace: &Name) -> Option<String> {
        if let Cause::TooManyWorkers(family) = cause {
            let unused = self.retaining_workers.range(family.worker_range());
            let retained = unused
                .filter(|key| key.worker_in(family).is_some())
                .filter_map(|key| Some((key, self.limits.get(key)?.retained_state(self.now)?)));
            let retained = retained_workers(retained, namespace)?;
            return Some(format!("{}; {retained}", cause.sentence()));
        }
        let Cause::Paused(key) = cause else {
            return None;
        };

        let (paused, reason) = self.pause_of(key);
        let reason = reason_suffix(reason);
        Some(format!(
            "{}{reason}; {}",
            cause.sentence(),
            how_to_resume(&paused)
        ))
    }

    /// Returns the limit or worker to resume, and the reason for the pause of `key`.
    fn pause_of(&self, key: &LimitKey) -> (LimitKey, Option<&str>) {
        let parent = self.limits.parent_family(key);
        let Some((family, worker)) = parent.filter(|_| !self.limits.is_user_limit(key)) else {
            return (
                key.clone(),
                self.limits.get(key).and_then(Limit::pause_reason),
            );
        };

        let limit = self.limits.get(&family);
        let reason = limit.and_then(|limit| limit.worker_pause_reason(&worker));
        let is_family_paused = limit.and_then(Limit::mode) == Some(Mode::Paused);
        let paused = if is_family_paused {
            family
        } else {
            key.clone()
        };
        (paused, reason.map(|reason| &**reason))
    }

    /// Returns a message that explains `cause` with the current numbers.
    pub(crate) fn explain(
        &self,
        state: &QueueState,
        request: &RequestView,
        cause: &Cause,
    ) -> WaitMessage {
        let holders = self.holders(cause, &request.namespace);
        let ahead = self.ahead_of(state, cause);
        self.explain_among(state, request, cause, &holders, ahead, None)
    }

    /// Returns the requests ahead of one that is queued for a full or reserved limit.
    pub(crate) fn ahead_of(&self, state: &QueueState, cause: &Cause) -> Option<Ahead> {
        let (QueueState::Queued(id, rank), Cause::NoRoom(key) | Cause::Reserved(key)) =
            (state, cause)
        else {
            return None;
        };
        Some(self.ahead(key, *id, rank))
    }

    /// Like [`explain`](Self::explain), with the queue position `ahead`, if it is known. `reserver`
    /// describes the request that holds the reservation.
    pub(crate) fn explain_among(
        &self,
        state: &QueueState,
        request: &RequestView,
        cause: &Cause,
        holders: &Holders<'_>,
        ahead: Option<Ahead>,
        reserver: Option<String>,
    ) -> WaitMessage {
        if let Cause::NotFound(missing) = cause {
            return self.explain_missing(missing, request);
        }

        let namespace = &request.namespace;
        let blame = |text: String| WaitMessage {
            limit: cause.limit().cloned(),
            ..text.into()
        };
        if let Some(message) = self.with_hint(cause, namespace) {
            return blame(message);
        }

        if let Cause::BackingOff(key) = cause
            && let Some(back_off) = self.back_off_of(key, namespace)
        {
            // The names of another namespace's claims are not disclosed.
            let claim = if back_off.namespace == *namespace {
                format!("claim {}", back_off.name)
            } else {
                "a claim in another namespace".to_owned()
            };
            return blame(format!("{} ({claim})", cause.sentence()));
        }

        let totals = holders.totals();
        let holders = holders.suffix(cause.limit());
        let spec = cause.limit().and_then(|key| self.limits.get(key)?.spec());
        let own_max = spec.and_then(|spec| spec.share_of(namespace).max);
        let about_own_max = own_max.and_then(|max| own_maximum(cause, namespace, max));
        if let Cause::NamespaceFull(_) = cause {
            let sentence = about_own_max.unwrap_or_else(|| cause.sentence());
            let text = format!("{sentence}{holders}");
            return WaitMessage {
                summary: Some(sentence),
                ..blame(text)
            };
        }
        let (Cause::NoRoom(key)
        | Cause::Reserved(key)
        | Cause::ExceedsLimit(key)
        | Cause::NamesPaused(key)) = cause
        else {
            return blame(about_own_max.unwrap_or_else(|| cause.sentence_for(request.kind())));
        };

        let Some(limit) = self.limits.get(key) else {
            return blame(cause.sentence());
        };
        let requested = state
            .shape()
            .and_then(|id| self.queues.shape(id))
            .and_then(|shape| shape.demand.get(key));
        let suffix = self.names_suffix(key, limit);
        if let Cause::NamesPaused(_) = cause {
            return blame(format!("{}{suffix}", cause.sentence()));
        }
        if let Cause::ExceedsLimit(_) = cause {
            let text =
                requested.map(|requested| too_large(key, requested.slots(), limit.capacity()));
            let text = text.unwrap_or_else(|| cause.sentence());
            return blame(format!("{text}{suffix}"));
        }

        let is_fair = limit.shares_held_slots();
        let wait_context = WaitContext {
            kind: key.kind,
            capacity: limit.capacity(),
            decay: limit.decay(),
            startup_timeout: limit.spec().and_then(|spec| spec.startup_timeout),
            consumed: limit.unrefilled(self.now.tick),
            external_usage: limit.external_usage().map(|usage| (usage, self.now.server)),
            holders: totals,
            taken: limit.taken(),
            paused: limit.blocked_by_names(),
            requested: requested.map_or(0, |amount| amount.slots()),
            ahead,
            reserver,
            own: is_fair.then(|| limit.taken_by(namespace)),
            weight: spec
                .filter(|spec| spec.has_weights())
                .map(|spec| spec.share_of(namespace).weight.unwrap_or(1)),
        };

        let mut message = explain(cause, &wait_context);
        message.text.extend([holders, suffix]);
        message
    }
}

#[cfg(test)]
mod tests {
    use crate::data::{
        Admits, Amount, LimitKey, LimitKind, LimitSpec, Mode, Operator, Requirement,
    };
    use crate::testing::harness::Harness;
    use crate::testing::helpers::add_mention;
    use crate::testing::random::family;
    use crate::testing::{limit_spec, lock, pod};

    #[test]
    fn paused_worker_is_resumed_through_its_family() {
        let mut harness = Harness::new(1, 0, 1);
        let key = LimitKey::new(LimitKind::Limit, "ns".into(), "gpu".into());
        let spec = LimitSpec {
            mode: Mode::Paused,
            family: Some(family("worker")),
            ..limit_spec(1)
        };
        harness.server.create_limit(key, spec);
        let uid = harness.server.put_pod(pod("a", "gpu:w")).uid;
        harness.settle_seconds(1);
        let status = harness.controllers[0]
            .ledger
            .request_status(&uid, |_| true)
            .unwrap();
        let advice = "is paused; to resume, run `sluice resume gpu -n ns`";
        assert!(status.message.ends_with(advice), "{}", status.message);
    }

    #[test]
    fn unknown_lock_mode_suggests_the_modes() {
        let mut harness = Harness::new(1, 0, 1);
        harness
            .server
            .create_limit(lock("schema"), limit_spec(crate::LOCK_SLOTS));
        let mut view = pod("a", "");
        if let Ok(wants) = &mut view.parsed {
            add_mention(wants, lock("schema--read"), Amount::Exclusive);
        }
        let uid = harness.server.put_pod(view).uid;
        harness.settle_seconds(1);
        let message = harness
            .ledger()
            .request_status(&uid, |_| true)
            .unwrap()
            .message;
        assert!(
            message.ends_with("write schema:shared or schema:exclusive"),
            "{message}"
        );
    }

    #[test]
    fn own_namespace_is_not_advised_as_a_prefix() {
        let mut harness = crate::testing::helpers::harness(&[("matlab", 1)]);
        let mut view = pod("a", "");
        if let Ok(wants) = &mut view.parsed {
            let key = LimitKey::new(LimitKind::Limit, "licences".into(), "matlab".into());
            add_mention(wants, key, Amount::Slots(1));
        }
        let uid = harness.server.put_pod(view).uid;
        harness.settle_seconds(1);
        assert_eq!(
            harness
                .ledger()
                .request_status(&uid, |_| true)
                .unwrap()
                .message,
            "limit licences/matlab does not exist; matlab, without a namespace, is another limit that exists"
        );
    }

    #[test]
    fn foreign_limit_is_suggested_only_to_admitted_namespaces() {
        let gold = Requirement {
            label: "tier".into(),
            operator: Operator::Exists,
        };
        let nothing = "limit ns/matlab does not exist; correct the name if it is wrong; create it if it is new, or run without it (sluice.dev/if-missing: Ignore)";
        let found = "limit ns/matlab does not exist; limit platform/matlab exists and serves \
             this namespace: write platform/matlab to use it";
        for (admits, expected) in [
            (Admits::All, found),
            (Admits::Same, nothing),
            (Admits::Selector(vec![gold]), nothing),
        ] {
            let mut harness = Harness::new(1, 0, 1);
            // A limit with the same name sorts first, but serves only its own namespace.
            for (namespace, admits) in [("closed", Admits::Same), ("platform", admits)] {
                let key = LimitKey::new(LimitKind::Limit, namespace.into(), "matlab".into());
                let spec = LimitSpec {
                    admits,
                    ..limit_spec(1)
                };
                harness.server.create_limit(key, spec);
            }
            let uid = harness.server.put_pod(pod("a", "matlab")).uid;
            harness.settle_seconds(1);
            let status = harness.controllers[0]
                .ledger
                .request_status(&uid, |_| true)
                .unwrap();
            assert_eq!(status.message, expected);
        }
    }
}

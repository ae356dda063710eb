//! Answers questions from outside: which limits exist, which requests wait, in which order, and for what. Changes
//! nothing.
//!
//! The command line fills a ledger with what it has read from the server, and asks that ledger. So it shows the same
//! order and causes that the controller uses, and has no rules of its own. Tested through the command line
//! (`src/cli/look`).

mod answers;

use std::collections::BTreeMap;

use super::Ledger;
use super::data::{
    Admits, Amount, Ask, End, LimitKey, LimitState, Micros, Name, RequestPatch, Uid, Units,
};
use super::messages::{Cause, Reason, RequestPhase, Told};
use super::queue::{Place, ShapeId, Turn};
use super::request::{Request, Stage, Uncounted};
pub use answers::{LimitSummary, RequestState, Trouble, Wait, Waiter};

impl Ledger {
    /// All limits and locks that exist, in order.
    pub fn limits(&self) -> impl Iterator<Item = LimitSummary> + '_ {
        let is_reused = move |uid: &Uid| {
            let request = self.requests.get(uid);
            request.is_none_or(|request| request.view().reuse().is_some())
        };
        let all = self.context.limits.iter();
        let existing = all.filter(|(_, limit)| limit.exists());
        existing.map(move |(key, limit)| {
            let status = limit.status();
            LimitSummary {
                key: key.clone(),
                capacity: limit.capacity(),
                per_worker: limit.spec().is_some_and(|spec| spec.family.is_some()),
                in_use: limit.in_use(self.context.now.tick),
                outside: limit.outside(),
                kept: status.map_or(0, |status| status.kept(is_reused)),
                oldest_grant: status.and_then(|it| it.entries().map(|it| it.granted_at).min()),
                waiting: self.context.queues.waiting(key),
                fenced: status.is_some_and(|status| status.fenced),
                quarantined: limit.quarantine().is_some(),
            }
        })
    }

    /// Every waiting request, with its cause. A request that waits only for others before it has a cause too.
    fn causes(&self) -> impl Iterator<Item = (&Request, Cause)> {
        // Requests of one shape share their cause, and there are far fewer shapes.
        let mut by_shape: BTreeMap<ShapeId, Option<Cause>> = BTreeMap::new();
        self.requests.values().filter_map(move |request| {
            let cause = match request.place() {
                Place::NotWaiting | Place::Granting(_) => return None,
                Place::Unresolvable(cause) | Place::Ineligible(_, cause) => cause.clone(),
                Place::Queued(id, _) => {
                    let cause = by_shape.entry(*id);
                    let cause = cause.or_insert_with(|| self.context.why_queue(*id));
                    cause.clone()?
                }
            };
            Some((&**request, cause))
        })
    }

    /// How many requests wait, by reason ([`Cause::reason`]). A request that waits only for others before it counts
    /// as waiting for slots.
    pub fn waiting_by_reason(&self) -> BTreeMap<&'static str, usize> {
        let mut reasons = BTreeMap::new();
        for (_, cause) in self.causes() {
            let is_next = matches!(cause, Cause::Reserved(_));
            let reason = if is_next {
                Reason::WaitingForSlots.as_str()
            } else {
                cause.reason()
            };
            let count: &mut usize = reasons.entry(reason).or_default();
            *count = count.saturating_add(1);
        }
        reasons
    }

    /// Requests that cannot start until a user or an operator acts, by namespace and cause.
    pub fn troubles(&self) -> Vec<Trouble> {
        let mut troubles: BTreeMap<(&Name, &'static str, Option<LimitKey>), Trouble> =
            BTreeMap::new();
        for (request, cause) in self.causes().filter(|(_, cause)| cause.needs_attention()) {
            let (view, reason) = (request.view(), cause.reason());
            let limit = cause.limit().cloned();
            let group = troubles.entry((&view.namespace, reason, limit.clone()));
            let group = group.or_insert_with(|| Trouble::of(view, reason, limit));
            group.add(view);
        }
        troubles.into_values().collect()
    }

    /// The former name of [`Ledger::troubles`].
    #[deprecated(note = "it is called `troubles`")]
    pub fn stuck(&self) -> Vec<Trouble> {
        self.troubles()
    }

    /// The requests that wait because of each limit or lock. A request in a queue counts only for the limit that its
    /// cause names, not for others that it names. A request that is in no queue does not count.
    pub fn waits(&self) -> BTreeMap<LimitKey, Wait> {
        let mut waits: BTreeMap<LimitKey, Wait> = BTreeMap::new();
        for (id, shape, requests, since) in self.context.queues.all() {
            let cause = self.context.why_queue(id);
            let Some(key) = cause.as_ref().and_then(Cause::limit) else {
                continue;
            };
            let lacks_room = matches!(cause, Some(Cause::NoRoom(_) | Cause::Reserved(_)));
            let each = match shape.demand.get(key).filter(|_| lacks_room) {
                Some(amount @ (Amount::Slots(_) | Amount::Rate(_))) => amount.units(),
                Some(Amount::Shared | Amount::Exclusive) | None => 0,
            };
            let slots = each.saturating_mul(Units::try_from(requests).unwrap_or(Units::MAX));
            let wait = waits.entry(key.clone()).or_insert(Wait {
                requests: 0,
                since,
                slots: 0,
            });
            wait.requests = wait.requests.saturating_add(requests);
            wait.since = wait.since.min(since);
            wait.slots = wait.slots.saturating_add(slots);
        }
        waits
    }

    /// What each namespace holds of the limits and locks that serve several namespaces: slots, or holders of a lock.
    pub fn held_by_namespace(&self) -> BTreeMap<LimitKey, BTreeMap<Name, Units>> {
        let all = self.context.limits.iter();
        let shared = all.filter(|(_, limit)| {
            let spec = limit.spec().filter(|_| limit.exists());
            spec.is_some_and(|spec| spec.admits != Admits::Same)
        });
        let held = shared.map(|(key, limit)| {
            let mut by_namespace: BTreeMap<Name, Units> = BTreeMap::new();
            for lease in limit.status().into_iter().flat_map(LimitState::entries) {
                let units = match lease.amount {
                    Amount::Slots(_) | Amount::Rate(_) => lease.amount.units(),
                    Amount::Shared | Amount::Exclusive => 1,
                };
                let sum = by_namespace.entry(lease.namespace.clone()).or_default();
                *sum = sum.saturating_add(units);
            }
            (key.clone(), by_namespace)
        });
        held.collect()
    }

    /// An admission policy of the release is known to be missing: pods may start without their slots.
    pub fn is_unguarded(&self) -> bool {
        let missing = self.guards_missing.as_deref();
        missing.is_some_and(|missing| !missing.is_empty())
    }

    /// How far a request has come; `None` when it is not followed.
    pub fn request_state(&self, uid: &Uid) -> Option<RequestState> {
        let request = self.requests.get(uid).filter(|it| !it.is_unresolved())?;
        Some(self.state_of(request))
    }

    fn state_of(&self, request: &Request) -> RequestState {
        match request.stage() {
            Stage::Waiting => RequestState::Waiting(self.context.why(request.place())),
            Stage::Granting => RequestState::Granting,
            Stage::Aborting => RequestState::Aborting,
            Stage::Held => RequestState::Held,
        }
    }

    /// How many requests are followed, including holders of which only a lease is known.
    pub fn requests_len(&self) -> usize {
        self.requests.len()
    }

    /// The requests that wait for a limit, or for the limit of one of its workers: first those in a queue, in their
    /// order, then the others.
    pub fn waiters(&self, key: &LimitKey) -> Vec<Waiter> {
        let Some(limit) = self.context.limits.get(key) else {
            return Vec::new();
        };
        let workers = self.context.limits.workers(key).map(|(key, _)| key);
        let turns = std::iter::once(key).chain(workers);
        let turns = turns.flat_map(|key| self.context.in_turn(key));
        let turns: BTreeMap<Uid, Turn> = turns.map(|it| (it.0.uid().clone(), it.0)).collect();
        // A request that is being granted has left its queue, so only its rank counts.
        let turn = |request: &Request| {
            let turn = turns.get(&request.view().uid).cloned();
            turn.unwrap_or_else(|| Turn::outside(request.rank()))
        };
        let named_by = limit.named_by().iter();
        let mut waiting: Vec<(bool, Turn, &Request)> = named_by
            .filter_map(|uid| self.requests.get(uid))
            .filter(|it| !it.view().is_gate_open() && it.end_seen() == End::Live)
            .map(|it| (!self.in_queue(it), turn(it), &**it))
            .collect();
        waiting.sort_by(|left, right| (left.0, &left.1).cmp(&(right.0, &right.1)));
        let mut counted: BTreeMap<LimitKey, usize> = BTreeMap::new();
        let waiters = waiting.into_iter().map(|(outside, _, request)| {
            let (served_by, amount) = self.share(request, key);
            let position = (!outside).then(|| {
                let count = counted.entry(served_by.clone()).or_default();
                *count = count.saturating_add(1);
                *count
            });
            let view = request.view();
            Waiter {
                kind: view.kind(),
                uid: view.uid.clone(),
                namespace: view.namespace.clone(),
                name: view.name.clone(),
                priority: view.priority,
                arrival: view.arrival,
                limit: served_by,
                amount,
                position,
                state: self.state_of(request),
            }
        });
        waiters.collect()
    }

    /// What a request takes from which limits and locks, as far as that is known.
    pub fn demand(&self, uid: &Uid) -> Vec<(LimitKey, Amount)> {
        let request = self.requests.get(uid);
        request.map_or_else(Vec::new, |request| self.demand_of(request))
    }

    fn demand_of(&self, request: &Request) -> Vec<(LimitKey, Amount)> {
        let shape = request.place().shape();
        let shape = shape.and_then(|id| self.context.queues.shape(id));
        let demand = shape.into_iter().flat_map(|shape| &shape.demand);
        demand.map(|(key, amount)| (key.clone(), *amount)).collect()
    }

    /// When a request came.
    pub fn arrival(&self, uid: &Uid) -> Option<Micros> {
        self.requests.get(uid).map(|it| it.view().arrival)
    }

    /// The limits and locks that a request names, as they are written.
    pub fn names(&self, uid: &Uid) -> Vec<LimitKey> {
        let ask = self.requests.get(uid).map(|request| &request.view().ask);
        let Some(Ask::Wants(wants)) = ask else {
            return Vec::new();
        };
        wants.mentions.iter().map(|it| it.limit.clone()).collect()
    }

    /// What users are told about a request; events and the statuses of claims say the same. `None`: it is not
    /// followed. `knows_all` says whether this ledger knows all requests of a limit. Only then the text says how many
    /// are ahead.
    pub fn told(&self, uid: &Uid, knows_all: impl Fn(&LimitKey) -> bool) -> Option<Told> {
        let request = self.requests.get(uid).filter(|it| !it.is_unresolved())?;
        Some(match self.state_of(request) {
            RequestState::Waiting(cause) => {
                let cause = cause.unwrap_or(Cause::Unsettled);
                let (place, namespace) = (request.place(), &request.view().namespace);
                let knows_all = cause.limit().is_none_or(knows_all);
                let reserver = self.reserver(request, &cause).filter(|_| knows_all);
                let message = self
                    .context
                    .explain_among(place, namespace, &cause, knows_all, reserver);
                Told::waiting(&cause, message)
            }
            RequestState::Granting => Told::under_way(
                RequestPhase::Granting,
                "its slots are free; they are being granted",
            ),
            RequestState::Aborting => Told::under_way(
                RequestPhase::Aborting,
                "its previous grant is being cancelled",
            ),
            RequestState::Held => Told::under_way(RequestPhase::Held, "it has what it asked for"),
        })
    }

    /// Returns the value of `status.ahead` for a patch that this ledger has just emitted: the
    /// number of requests ahead of the claim when the message in the patch was composed.
    pub fn ahead_for(&self, patch: &RequestPatch) -> Option<u32> {
        self.requests.get(&patch.uid)?.reported_ahead()
    }

    /// For whom room is reserved that this request lacks. Requests of other namespaces are not named.
    pub(super) fn reserver(&self, request: &Request, cause: &Cause) -> Option<String> {
        let Cause::Reserved(key) = cause else {
            return None;
        };
        let (turn, shape) = self.context.in_turn(key).next()?;
        let first = self.requests.get(turn.uid())?.view();
        if first.uid == request.view().uid {
            return None;
        }
        if first.namespace != request.view().namespace {
            return Some("a request of another namespace".to_owned());
        }
        let (kind, name) = (first.kind().word(), &first.name);
        Some(match shape.demand.get(key) {
            Some(Amount::Slots(slots) | Amount::Rate(slots)) => {
                format!("{kind} {name}, which asks for {slots}")
            }
            Some(Amount::Shared | Amount::Exclusive) | None => {
                format!("{kind} {name}")
            }
        })
    }

    /// Whether a limit or lock serves requests of this namespace.
    pub fn serves(&self, limit: &LimitKey, namespace: &Name) -> bool {
        self.context.serves(limit, namespace)
    }

    /// Whether a limit or lock that does not exist may be a mistake of this namespace in the name or kind of another.
    pub fn is_mistaken(&self, missing: &LimitKey, namespace: &Name) -> bool {
        self.context.meant(missing, namespace).is_some()
    }

    /// Where a running holder will count that no limit names: it came past admission, or its gate was removed by
    /// hand.
    pub fn uncounted(&self, uid: &Uid) -> Option<Uncounted> {
        let request = self.requests.get(uid)?;
        Some(request.uncounted(&self.context))
    }

    /// It has a place in the queue: it can be granted as soon as there is room.
    fn in_queue(&self, request: &Request) -> bool {
        match request.place() {
            Place::Queued(id, _) => {
                let shape = self.context.queues.shape(*id);
                shape.is_some_and(|shape| !self.context.never_fits(shape))
            }
            Place::Granting(_) => true,
            Place::NotWaiting | Place::Unresolvable(_) | Place::Ineligible(..) => false,
        }
    }

    /// The limit that a request takes from when it names this one, and how much.
    fn share(&self, request: &Request, named: &LimitKey) -> (LimitKey, Option<Amount>) {
        let taken = self.demand_of(request).into_iter().find(|(key, _)| {
            key == named || key.parent().is_some_and(|(family, _)| family == *named)
        });
        if let Some((key, amount)) = taken {
            return (key, Some(amount));
        }
        let Ask::Wants(wants) = &request.view().ask else {
            return (named.clone(), None);
        };
        let amounts = wants.mentions.iter().filter(|it| it.limit == *named);
        let amount = amounts
            .map(|it| it.amount)
            .reduce(|sum, more| sum.merge(more).unwrap_or(sum));
        (named.clone(), amount)
    }
}

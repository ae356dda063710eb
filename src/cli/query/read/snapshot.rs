//! Everything that determines grant order, loaded into a dry-run ledger.
//!
//! Queue order and wait reasons come from the same ledger code that the controller runs. The ledger
//! is fed the objects and made leader, and its effects are discarded. A request that it would grant
//! immediately is reported as being granted. [`snapshot_loader`](super::snapshot_loader) reads it.
//!
//! That ledger takes a limit that was not read for a missing one, so it is private to this layer.
//! Views query it through [`basis`](super::basis) and [`questions`](super::questions).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::controller_health::Controllers;
use super::events::Events;
use super::family::family_key;
use super::reach::root;
use crate::cli::query::model::leases;
use crate::cli::query::model::request::{RequestInfo, affects_order};
use crate::cli::query::model::visibility::{Coverage, HiddenRequests, Listing, Visibility};
use crate::controller::translate::effective_priority;
use crate::ledger::{
    Admits, ClaimOptions, Command, Ledger, LimitKey, LimitKind, LimitObject, MemoryBounds, Micros,
    Name, Now, Options, RequestState, Tick, Uid, Via,
};

/// Labels by namespace.
pub(crate) type Labels = Vec<(Name, BTreeMap<Name, Name>)>;

/// What a snapshot knows about one limit or lock.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LimitLookup<'a> {
    Read(&'a LimitObject),
    /// Its namespace was listed, and has none of that name.
    Absent,
    Unread(Unread),
}

/// Why a limit or lock is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Unread {
    /// The API server denied the list. Only this justifies advice about a role.
    Denied,
    /// Its namespace was not listed.
    NotRead,
}

impl Unread {
    /// Returns a clause such as `you do not have permission to read limit a/b`.
    pub(crate) fn describe(self, key: &LimitKey) -> String {
        match self {
            Self::Denied => format!("you do not have permission to read {key}"),
            Self::NotRead => format!("{key} was not read"),
        }
    }
}

/// The objects that were listed or watched, and what the user could not read.
#[derive(Clone, Default)]
pub(crate) struct Observed {
    pub(crate) limits: Vec<LimitObject>,
    pub(crate) labels: Labels,
    /// The pods, claims and Jobs. Of two versions of one object, the later entry counts.
    pub(crate) requests: Vec<Arc<RequestInfo>>,
    pub(crate) events: Events,
    pub(crate) controllers: Controllers,
    /// By default no limit counts as read, so that none is mistaken for a missing one.
    pub(crate) visibility: Visibility,
    /// The time of the read, on the server's clock.
    pub(crate) now: Micros,
    /// The user's `--max-priority`, which overrides the value in the Lease.
    pub(crate) priority_max: Option<i32>,
}

impl Observed {
    /// Raises the priorities of requests as far as their controller allows. Adds a note if that is unknown.
    fn raise_priorities(&mut self) {
        let mut is_order_uncertain = false;
        for request in &mut self.requests {
            let Some(raised) = request.raised_priority else {
                continue;
            };
            let namespace = request.view.namespace.as_str();
            let max = self
                .priority_max
                .or(self.controllers.priority_max(namespace));
            is_order_uncertain |= max.is_none() && !request.view.is_gate_open();

            let view = &mut Arc::make_mut(request).view;
            view.priority = effective_priority(view.priority, Some(raised), max);
        }

        if is_order_uncertain {
            self.visibility.notes.push(
                "some requests set a higher priority than their PriorityClass (or than 0, for a \
                 claim); the order shown ignores this unless you pass the controller's \
                 --max-priority"
                    .to_owned(),
            );
        }
    }
}

/// The cluster state at one point in time.
pub(crate) struct Snapshot {
    pub(super) ledger: Ledger,
    pub(crate) limits: BTreeMap<LimitKey, LimitObject>,
    /// The time of the read, on the server's clock.
    pub(crate) now: Micros,
    /// The health of the controllers.
    pub(crate) controllers: Controllers,
    /// The gaps in this snapshot that are due to missing permissions.
    pub(crate) visibility: Visibility,
    /// The pods, claims and Jobs that were read.
    pub(crate) requests: BTreeMap<Uid, Arc<RequestInfo>>,
    /// The latest events of the requests that need them.
    pub(crate) events: Events,
    /// The limits of the workers of each family.
    workers: BTreeMap<LimitKey, Vec<LimitKey>>,
    /// The namespaces whose labels were read.
    pub(super) labelled: BTreeSet<Name>,
    /// The limits and families that have a waiting request which also names an unread limit. The
    /// ledger does not queue that request.
    incomplete_queues: BTreeSet<LimitKey>,
    /// The limits and locks on which the ledger has granted a request that has no stored lease.
    pub(super) dry_grants: BTreeSet<LimitKey>,
    /// The limits, locks and families that have granted a request, and so are known to have existed.
    grantors: BTreeSet<LimitKey>,
}

impl Snapshot {
    /// Loads the objects into a new ledger.
    pub(crate) fn new(mut observed: Observed) -> Self {
        observed.raise_priorities();
        let limits: BTreeMap<LimitKey, LimitObject> = observed
            .limits
            .into_iter()
            .map(|limit| (limit.key.clone(), limit))
            .collect();
        let requests = observed
            .requests
            .into_iter()
            .map(|request| (request.view.uid.clone(), request))
            .collect();
        let labelled = observed
            .labels
            .iter()
            .map(|(name, _)| name.clone())
            .collect();
        let leased: BTreeSet<Uid> = limits
            .values()
            .flat_map(leases::entries)
            .map(|(lease, _)| lease.uid.clone())
            .collect();

        let mut snapshot = Self {
            ledger: dry_run(&limits, &requests, &leased, observed.labels, observed.now),
            limits,
            now: observed.now,
            controllers: observed.controllers,
            visibility: observed.visibility,
            requests,
            events: observed.events,
            workers: BTreeMap::new(),
            labelled,
            incomplete_queues: BTreeSet::new(),
            dry_grants: BTreeSet::new(),
            grantors: BTreeSet::new(),
        };
        snapshot.workers = snapshot.find_workers();
        snapshot.incomplete_queues = snapshot.find_incomplete_queues();
        snapshot.dry_grants = snapshot.find_dry_grants(&leased);
        snapshot.grantors = snapshot.find_grantors();
        snapshot
    }

    fn find_workers(&self) -> BTreeMap<LimitKey, Vec<LimitKey>> {
        let mut workers: BTreeMap<LimitKey, Vec<LimitKey>> = BTreeMap::new();
        for limit in self.limits.values() {
            if let Some(family) = family_key(limit) {
                workers.entry(family).or_default().push(limit.key.clone());
            }
        }
        workers
    }

    fn find_incomplete_queues(&self) -> BTreeSet<LimitKey> {
        self.requests
            .values()
            .filter(|request| !request.view.is_gate_open())
            .filter(|request| self.unread_limit(&request.view.uid).is_some())
            .flat_map(|request| request.limit_keys().map(root))
            .collect()
    }

    fn find_dry_grants(&self, leased: &BTreeSet<Uid>) -> BTreeSet<LimitKey> {
        self.requests
            .keys()
            .filter(|uid| !leased.contains(*uid) && self.is_granting(uid))
            .flat_map(|uid| self.ledger.demand(uid))
            .map(|(key, _)| key)
            .collect()
    }

    fn find_grantors(&self) -> BTreeSet<LimitKey> {
        let grants = self
            .requests
            .values()
            .flat_map(|request| &request.view.granted);
        let mut grantors = BTreeSet::new();
        for lease in grants.flat_map(|granted| granted.leases.iter()) {
            grantors.insert(lease.limit.clone());
            if lease.via != Some(Via::Plain) {
                grantors.extend(lease.limit.parent().map(|(family, _)| family));
            }
        }
        grantors
    }

    /// Returns whether a limit or lock is absent, although it has granted a request.
    pub(crate) fn was_deleted(&self, key: &LimitKey) -> bool {
        matches!(self.limit(key), LimitLookup::Absent) && self.grantors.contains(key)
    }

    /// Returns whether the ledger has started to grant a request. The controller need not have.
    fn is_granting(&self, uid: &Uid) -> bool {
        self.ledger.request_state(uid) == Some(RequestState::Granting)
    }

    /// Returns a limit or lock, or why the snapshot does not have it.
    pub(crate) fn limit(&self, key: &LimitKey) -> LimitLookup<'_> {
        match self.visibility.limits.of(key) {
            Some(Listing::Read) => self
                .limits
                .get(key)
                .map_or(LimitLookup::Absent, LimitLookup::Read),
            Some(Listing::Denied) => LimitLookup::Unread(Unread::Denied),
            None => LimitLookup::Unread(Unread::NotRead),
        }
    }

    /// Returns `key` with its alias, if its limit or lock was read.
    pub(crate) fn aliased<'a>(&'a self, key: &'a LimitKey) -> &'a LimitKey {
        self.limits.get(key).map_or(key, |limit| &limit.key)
    }

    /// Returns why it is unknown whether a limit or lock exists, if it is.
    pub(crate) fn unread(&self, key: &LimitKey) -> Option<Unread> {
        match self.limit(key) {
            LimitLookup::Unread(why) => Some(why),
            LimitLookup::Read(_) | LimitLookup::Absent => None,
        }
    }

    /// Returns the limits and locks that a request names. A family is not resolved to its worker.
    pub(crate) fn named_limits(&self, uid: &Uid) -> Vec<LimitKey> {
        self.requests
            .get(uid)
            .map_or_else(Vec::new, |request| request.named_keys().cloned().collect())
    }

    /// Returns a limit or lock that a request names and that was not read, if any.
    pub(crate) fn unread_limit(&self, uid: &Uid) -> Option<(LimitKey, Unread)> {
        if self.has_searched_cluster() {
            return None;
        }
        self.named_limits(uid).into_iter().find_map(|key| {
            let why = self.unread(&key)?;
            Some((key, why))
        })
    }

    /// Returns whether the limits and locks of all namespaces were read. Otherwise a missing one may
    /// be a shared one without its namespace, so no message may advise creating or ignoring it.
    pub(crate) fn has_searched_cluster(&self) -> bool {
        self.visibility.limits == Coverage::Cluster
    }

    /// Returns the family of a per-worker limit. Returns `None` for any other limit, even if its
    /// name has the same form.
    pub(crate) fn family_of(&self, limit: &LimitKey) -> Option<&LimitObject> {
        let family = self.limits.get(&limit.parent()?.0)?;
        family.is_family().then_some(family)
    }

    /// Iterates over the limits of a family's workers.
    pub(crate) fn workers(
        &self,
        family: &LimitKey,
    ) -> impl Iterator<Item = &LimitObject> + use<'_> {
        self.workers
            .get(family)
            .into_iter()
            .flatten()
            .filter_map(|worker| self.limits.get(worker))
    }

    /// Returns a limit or lock, followed by its workers if it is a family.
    pub(crate) fn with_workers(&self, key: &LimitKey) -> Vec<&LimitObject> {
        self.limits
            .get(key)
            .into_iter()
            .chain(self.workers(key))
            .collect()
    }

    /// Returns whether the queue of `limit` may be incomplete because the user cannot read all
    /// requests, or all of their limits.
    pub(crate) fn is_partly_read(&self, limit: &LimitKey) -> bool {
        self.may_have_hidden_requests(limit)
            || (!self.incomplete_queues.is_empty() && self.incomplete_queues.contains(&root(limit)))
    }

    /// Returns whether `limit` may have requests that the user cannot list.
    pub(super) fn may_have_hidden_requests(&self, limit: &LimitKey) -> bool {
        let spec = self.limits.get(limit).and_then(|limit| limit.spec.read());
        match self.visibility.hidden {
            HiddenRequests::Nothing => false,
            HiddenRequests::OtherNamespaces => spec.is_some_and(|spec| spec.admits != Admits::Same),
            HiddenRequests::All => true,
        }
    }
}

/// Feeds the objects into a new ledger, makes it the leader and discards its effects. `leased` are the
/// requests that have a stored lease.
fn dry_run(
    limits: &BTreeMap<LimitKey, LimitObject>,
    requests: &BTreeMap<Uid, Arc<RequestInfo>>,
    leased: &BTreeSet<Uid>,
    labels: Labels,
    now: Micros,
) -> Ledger {
    let mut ledger = Ledger::new(Options {
        process: "sluice-look".into(),
        events: false,
        claims: ClaimOptions::default(),
        spares_etcd: false,
        memory: MemoryBounds::NONE,
    });
    let at = Now {
        tick: Tick(0),
        server: now,
    };

    let mut send = |command| ledger.handle(at, command);
    for (name, labels) in labels {
        let labels = Some(labels);
        send(Command::NamespaceSeen { name, labels });
    }
    for kind in [LimitKind::Limit, LimitKind::Lock] {
        let of_kind = limits.values().filter(|limit| limit.key.kind == kind);
        send(Command::LimitsListed {
            kind,
            scope: None,
            objects: of_kind.cloned().collect(),
        });
    }

    for request in requests.values() {
        // A finished holder counts by its lease, until the controller has removed that.
        if !affects_order(&request.view) && leased.contains(&request.view.uid) {
            continue;
        }
        let mut view = request.view.clone();
        // Only some holders are loaded, so `unhealthy` reports the problems of all of them.
        view.progress.stall = None;
        if let Some(job) = &mut view.job {
            job.suspended = false;
        }
        send(Command::RequestSeen(Box::new(view)));
    }

    let epoch = ledger.epoch_needed();
    ledger.handle(at, Command::Lead { epoch });
    ledger.revoke_initial_credit();
    while ledger.poll_effect().is_some() {}
    ledger
}

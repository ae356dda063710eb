//! A one-time read of everything that determines grant order, loaded into a dry-run ledger.
//!
//! Queue order and wait reasons come from the same ledger code that the controller runs. The ledger
//! is fed the objects and made leader, and its effects are discarded. A request that it would grant
//! immediately is reported as being granted. [`objects`](super::objects) reads the objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::controller_health::Controllers;
use super::objects::{Labels, Objects, Query};
use super::reach::Reach;
use super::{events, loaded};
use crate::cli::args::Server;
use crate::cli::error::CliError;
use crate::cli::query::model::lock_names::LockNames;
use crate::cli::query::model::request::{EventSummary, LatestEvent, RequestInfo};
use crate::cli::query::model::visibility::{HiddenRequests, Visibility};
use crate::ledger::{
    Admits, ClaimOptions, Command, Ledger, LimitKey, LimitKind, LimitObject, MemoryBounds, Micros,
    Name, Now, Options, Reason, RequestView, Tick, Uid,
};

/// The cluster state at one point in time.
pub(in crate::cli) struct Snapshot {
    pub(in crate::cli) ledger: Ledger,
    pub(in crate::cli) limits: BTreeMap<LimitKey, LimitObject>,
    /// The names of the hashed locks among `limits`.
    pub(in crate::cli) lock_names: LockNames,
    /// The time of the read, on the server's clock.
    pub(in crate::cli) now: Micros,
    /// The health of the controllers.
    pub(in crate::cli) controllers: Controllers,
    /// The gaps in this snapshot that are due to missing permissions.
    pub(in crate::cli) visibility: Visibility,
    /// The pods, claims and Jobs that were read.
    pub(in crate::cli) requests: BTreeMap<Uid, Arc<RequestInfo>>,
    /// The latest event of each request, where loaded.
    pub(in crate::cli) events: BTreeMap<Uid, LatestEvent>,
}

impl Snapshot {
    /// Reads everything that affects the queues of the limits and locks `keys`. `extra` holds
    /// requests that the caller has already read.
    pub(in crate::cli) async fn read(
        server: &Server,
        keys: &BTreeSet<LimitKey>,
        extra: Vec<RequestInfo>,
        priority_max: Option<i32>,
    ) -> Result<Self, CliError> {
        let query = Query {
            server,
            keys,
            priority_max,
        };
        Self::read_with(query, Reach::Namespaces, extra).await
    }

    /// Reads the limits, locks and requests of all namespaces, or else of the current one.
    pub(in crate::cli) async fn read_cluster(server: &Server) -> Result<Self, CliError> {
        let query = Query {
            server,
            keys: &BTreeSet::new(),
            priority_max: None,
        };
        Self::read_with(query, Reach::Cluster, Vec::new()).await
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
        let Objects {
            limits,
            lock_names,
            labels,
            mut requests,
            mut visibility,
        } = objects?;
        requests.extend(extra);

        let is_uncertain =
            |request: &RequestInfo| request.raises_priority && !request.view.is_gate_open();
        if requests.iter().any(is_uncertain) {
            visibility.notes.push(
                "some requests set a higher priority than their PriorityClass (or than 0, for a \
                 claim); the order shown ignores this unless you pass the controller's \
                 --max-priority"
                    .to_owned(),
            );
        }

        let now = Micros(server.clock.micros());
        let views = requests
            .iter()
            .map(|request| request.view.clone())
            .collect();
        let requests = requests.into_iter().map(Arc::new);
        Ok(Self {
            lock_names,
            controllers,
            visibility,
            requests: requests
                .map(|request| (request.view.uid.clone(), request))
                .collect(),
            ..Self::of(limits, views, labels, now)
        })
    }

    /// Loads the latest controller event of each pod. Each pod costs one API request.
    pub(in crate::cli) async fn load_events(
        &mut self,
        server: &Server,
        pods: impl IntoIterator<Item = (Uid, Name)>,
    ) {
        let reported_status = events::last(&server.client, pods).await;
        self.events.extend(reported_status);
    }

    /// Feeds the objects into a new ledger and discards its effects.
    pub(in crate::cli) fn of(
        found: Vec<LimitObject>,
        requests: Vec<RequestView>,
        labels: Labels,
        now: Micros,
    ) -> Self {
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

        let limits: BTreeMap<LimitKey, LimitObject> = found
            .into_iter()
            .map(|limit| (limit.key.clone(), limit))
            .collect();
        for kind in [LimitKind::Limit, LimitKind::Lock] {
            let of_kind = limits.values().filter(|limit| limit.key.kind == kind);
            send(Command::LimitsListed {
                kind,
                scope: None,
                objects: of_kind.cloned().collect(),
            });
        }

        for mut view in requests {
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

        Self {
            ledger,
            limits,
            lock_names: LockNames::default(),
            now,
            controllers: Controllers::default(),
            visibility: Visibility::default(),
            requests: BTreeMap::new(),
            events: BTreeMap::new(),
        }
    }

    /// Returns the last status that a controller reported for a request, in an event or in the
    /// request's status.
    pub(in crate::cli) fn reported_status(&self, uid: &Uid) -> Option<&EventSummary> {
        let in_status = || self.requests.get(uid)?.reported.as_ref();
        let in_event = self.events.get(uid).map(|event| &event.summary);
        in_event.or_else(in_status)
    }

    /// Returns the controller's message about a missing limit or lock, if the user cannot read
    /// limits cluster-wide. The controller may know of a match in another namespace.
    pub(in crate::cli) fn missing_limit_message(
        &self,
        uid: &Uid,
        missing: &LimitKey,
    ) -> Option<&str> {
        self.visibility.readable_namespaces.as_ref()?;
        let (reason, message) = self.reported_status(uid)?;

        // The report may predate an edit of the request. Neither events nor claim statuses have a
        // field for the limit, but every `LimitNotFound` message starts with it.
        let is_match = Reason::parse(reason) == Reason::LimitNotFound
            && message.starts_with(&format!("{missing} "));
        is_match.then_some(message.as_str())
    }

    /// Returns the family of a per-worker limit. Returns `None` for any other limit, even if its
    /// name has the same form.
    pub(in crate::cli) fn family_of(&self, limit: &LimitKey) -> Option<&LimitObject> {
        let family = self.limits.get(&limit.parent()?.0)?;
        family.spec.read()?.family.is_some().then_some(family)
    }

    /// Returns a limit or lock, followed by its workers if it is a family.
    pub(in crate::cli) fn with_workers(&self, key: &LimitKey) -> Vec<&LimitObject> {
        let workers = self
            .limits
            .values()
            .filter(|limit| loaded::family_key(limit).as_ref() == Some(key));
        self.limits.get(key).into_iter().chain(workers).collect()
    }

    /// Returns whether the limits and locks in the namespace of `limit` were read.
    pub(in crate::cli) fn has_read(&self, limit: &LimitKey) -> bool {
        self.visibility
            .readable_namespaces
            .as_ref()
            .is_none_or(|readable_namespaces| {
                readable_namespaces.contains(limit.namespace.as_str())
            })
    }

    /// Returns whether the queue of `limit` may be incomplete because the user cannot read all
    /// requests.
    pub(in crate::cli) fn is_partly_read(&self, limit: &LimitKey) -> bool {
        let spec = self.limits.get(limit).and_then(|limit| limit.spec.read());
        match self.visibility.hidden {
            HiddenRequests::Nothing => false,
            HiddenRequests::OtherNamespaces => spec.is_some_and(|spec| spec.admits != Admits::Same),
            HiddenRequests::All => true,
        }
    }
}

//! A modelled API server: a versioned log of all durable state, and the requests that modify it.
//!
//! Limits and locks are stored in the core's in-memory API server ([`objects`]). Pods and claims
//! mirror their JSON form, because controllers and holders send JSON patches and the simulation
//! also covers JSON translation.
//!
//! The model stores and rejects the same writes as the real server. It implements conditional
//! writes, patch `test` operations, the status subresource, CRD validation rules, admission,
//! finalizers and owner-based garbage collection. It knows nothing about ledgers and leaves
//! invariants to `check`. The same contract tests run against the model and a real control plane.

pub mod claim;
mod claims;
mod http;
mod jobs;
mod patch;
pub mod pod;
mod requests;
mod slot_names;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;
use sluice::api::names;
use sluice::election::LeaseObject;
use sluice::ledger::testing::describe::limit_line;
use sluice::ledger::testing::server as objects;
use sluice::ledger::{LimitKey, LimitObject, Micros, Name, Uid};

pub use self::claim::{Claim, ClaimRule, SeenClaim};
pub use self::http::ApiRequest;
pub use self::pod::{Container, Kubelet, Phase, Pod, PodBehaviour, Readiness, SeenPod};
pub(crate) use self::requests::limit_kind;
pub use self::requests::{ATTEMPT, Call, Reply};
pub use sluice::ledger::testing::rules::{Rule, Rules};

/// The author of a change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Writer {
    /// A controller, by its replica index.
    Controller(usize),
    /// A user or a third-party controller.
    User,
    /// A process that holds claims, by its number.
    Holder(usize),
    /// A kubelet, the scheduler, the pod garbage collector.
    Node,
    /// The server itself.
    Server,
}

/// One durable change.
#[derive(Clone, Debug)]
pub enum Change {
    /// A limit or lock changed.
    Limit {
        /// The key of the limit or lock.
        key: LimitKey,
        /// The previous version.
        before: Option<Arc<LimitObject>>,
        /// The new version.
        now: Option<Arc<LimitObject>>,
    },
    /// A pod changed.
    Pod {
        /// The previous version.
        before: Option<Arc<SeenPod>>,
        /// The new version.
        now: Option<Arc<SeenPod>>,
    },
    /// A claim changed.
    Claim {
        /// The previous version.
        before: Option<Arc<SeenClaim>>,
        /// The new version.
        now: Option<Arc<SeenClaim>>,
    },
    /// A Job changed.
    Job {
        /// The previous version.
        before: Option<Value>,
        /// The new version.
        now: Option<Value>,
    },
    /// A namespace's labels changed.
    Namespace(Name),
    /// The Lease changed; `None` if it was deleted.
    Lease(Option<LeaseObject>),
    /// The server was restored from a snapshot.
    Restored,
}

/// A log entry.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The true time, in microseconds.
    pub at: u64,
    /// The server's resource version after the change.
    pub version: u128,
    /// The author.
    pub by: Writer,
    /// The change.
    pub change: Change,
}

/// Labels of a namespace.
pub type Labels = BTreeMap<Name, Name>;

/// Everything that is durable.
#[derive(Clone, Debug, Default)]
struct State {
    /// Limits and locks, and the counters for versions and uids.
    objects: objects::Server,
    pods: BTreeMap<Uid, Arc<SeenPod>>,
    by_name: BTreeMap<(Name, Name), Uid>,
    claims: BTreeMap<(Name, Name), Arc<SeenClaim>>,
    jobs: BTreeMap<String, Value>,
    namespaces: BTreeMap<Name, Labels>,
    nodes: BTreeMap<Name, bool>,
    lease: Option<LeaseObject>,
}

/// A copy of everything that was durable at one moment.
#[derive(Clone, Debug)]
pub struct Snapshot(State);

/// A write that a CRD rule rejected.
#[derive(Clone, Debug)]
pub struct Rejection {
    /// A controller wrote it, although no correct controller does.
    pub is_bug: bool,
    /// A description of the writer, the write and the violated rule.
    pub what: String,
    /// The object that was written.
    pub name: Name,
}

/// The server's configuration.
#[derive(Clone, Copy, Debug, Default)]
pub struct Setup {
    /// Which of the CRDs' rules it enforces.
    pub rules: Rules,
    /// The guard policies are installed.
    pub guards: bool,
    /// A mutating policy raises the attempt in the same write as an edit of the request (Kubernetes 1.36).
    pub raises: bool,
}

/// The server.
#[derive(Debug, Default)]
pub struct Server {
    /// True time in microseconds since the simulation began.
    pub now: u64,
    /// How far the server's own clock is ahead of true time, in microseconds.
    pub clock_ahead: u64,
    /// Every durable change so far.
    pub log: Vec<Entry>,
    /// Writes that rules rejected.
    pub rejections: Vec<Rejection>,
    /// The configuration.
    pub setup: Setup,
    state: State,
    /// The events and the controllers that wrote them, by namespace and name.
    events: BTreeMap<(Name, String), (usize, sluice::controller::transport::NewEvent)>,
}

impl Server {
    /// An empty server.
    pub fn new(setup: Setup) -> Self {
        let mut state = State::default();
        state.objects.rules = setup.rules;
        Self {
            setup,
            state,
            ..Self::default()
        }
    }

    /// The server's clock.
    pub fn clock(&self) -> Micros {
        Micros(pod::EPOCH_SECONDS * 1_000_000 + self.now + self.clock_ahead)
    }

    /// All limits and locks.
    pub fn limits(&self) -> impl Iterator<Item = &LimitObject> {
        self.state.objects.limits.values()
    }

    /// A limit or lock.
    pub fn limit(&self, key: &LimitKey) -> Option<&LimitObject> {
        self.state.objects.limits.get(key)
    }

    /// All pods.
    pub fn pods(&self) -> impl Iterator<Item = &Arc<SeenPod>> {
        self.state.pods.values()
    }

    /// The limits and locks for which `which` is true.
    pub fn limits_that(&self, which: impl Fn(&LimitObject) -> bool) -> Vec<LimitKey> {
        let limits = self.limits().filter(|limit| which(limit));
        limits.map(|limit| limit.key.clone()).collect()
    }

    /// The pods for which `which` is true.
    pub fn pods_that(&self, which: impl Fn(&Pod) -> bool) -> Vec<Uid> {
        let pods = self.pods().filter(|seen| which(&seen.pod));
        pods.map(|seen| seen.pod.uid.clone()).collect()
    }

    /// A pod.
    pub fn pod(&self, uid: &Uid) -> Option<&Arc<SeenPod>> {
        self.state.pods.get(uid)
    }

    /// Labels of namespaces.
    pub fn namespaces(&self) -> &BTreeMap<Name, Labels> {
        &self.state.namespaces
    }

    /// The Lease of the election.
    pub fn lease(&self) -> Option<&LeaseObject> {
        self.state.lease.as_ref()
    }

    /// Deletes the Lease as a user.
    pub fn delete_lease(&mut self) {
        if self.state.lease.take().is_some() {
            self.next_version();
            self.record(Writer::User, Change::Lease(None));
        }
    }

    /// Nodes, and whether each is out of service.
    pub fn nodes(&self) -> &BTreeMap<Name, bool> {
        &self.state.nodes
    }

    /// Whether a node is out of service; `None` when it does not exist.
    pub fn node(&self, node: &Name) -> Option<bool> {
        self.state.nodes.get(node).copied()
    }

    /// Adds or changes a node.
    pub fn set_node(&mut self, node: &Name, out_of_service: bool) {
        self.state.nodes.insert(node.clone(), out_of_service);
    }

    /// Removes a node.
    pub fn delete_node(&mut self, node: &Name) {
        self.state.nodes.remove(node);
    }

    /// Sets the labels of a namespace.
    pub fn set_namespace(&mut self, name: &Name, labels: Labels) {
        self.state.namespaces.insert(name.clone(), labels);
        self.next_version();
        self.record(Writer::User, Change::Namespace(name.clone()));
    }

    /// A copy of everything that is durable now.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot(self.state.clone())
    }

    /// Restores a snapshot. With `bump`, versions keep increasing, as after `etcdutl snapshot restore --bump-revision`.
    /// Without it, the server reuses versions.
    pub fn restore(&mut self, snapshot: Snapshot, bump: bool) {
        let before = std::mem::replace(&mut self.state, snapshot.0).objects;
        if bump {
            self.state.objects.version = before.version.saturating_add(1_000_000);
        }
        self.state.objects.uids = before.uids;
        self.record(Writer::Server, Change::Restored);
    }

    fn version(&self) -> u128 {
        self.state.objects.version
    }

    fn next_version(&mut self) -> u128 {
        self.state.objects.next_version().0
    }

    fn record(&mut self, by: Writer, change: Change) {
        self.log.push(Entry {
            at: self.now,
            version: self.version(),
            by,
            change,
        });
    }

    /// Deletes the limits whose family is gone, as the garbage collector does. Returns how many there were.
    pub fn collect_orphans(&mut self) -> usize {
        let uids: BTreeSet<&Uid> = self.limits().map(|limit| &limit.uid).collect();
        let orphans = self.limits_that(|limit| {
            let owner = limit.owner.as_ref();
            owner.is_some_and(|owner| !uids.contains(&owner.uid))
        });
        for key in &orphans {
            self.on_limits(Writer::Server, |it| it.delete_limit(key));
        }
        orphans.len()
    }

    /// The last entries of the log that concern any of these names, a line each.
    pub fn transcript(&self, most: usize, about: &[String]) -> String {
        let lines: Vec<String> = self
            .log
            .iter()
            .map(line)
            .filter(|line| {
                about.is_empty() || about.iter().any(|name| line.contains(name.as_str()))
            })
            .collect();
        let skip = lines.len().saturating_sub(most);
        lines.get(skip..).unwrap_or_default().join("\n")
    }
}

/// Formats a log entry.
fn line(entry: &Entry) -> String {
    let at = format!("{:>9.3} s {:?}", entry.at as f64 / 1e6, entry.by);
    match &entry.change {
        Change::Limit { now: Some(now), .. } => format!("{at}: {}", limit_line(now)),
        Change::Limit { key, now: None, .. } => format!("{at}: {key} deleted"),
        Change::Pod { now: Some(now), .. } => {
            let pod = &now.pod;
            let note = |key: &str| pod.annotations.get(key).map_or("-", String::as_str);
            format!(
                "{at}: pod {} {} v{} {:?} {:?} on {} gates {:?} attempt {} slots {} locks {} managed {} deleting {} granted {}",
                pod.name,
                pod.uid,
                pod.version,
                pod.phase,
                pod.container,
                pod.node.as_ref().map_or("-", Name::as_str),
                pod.gates,
                note(names::ATTEMPT),
                note(names::SLOTS),
                note(names::LOCKS),
                pod.is_managed(),
                pod.deleting,
                note(names::GRANTED),
            )
        }
        Change::Pod { before, .. } => {
            let name = before
                .as_ref()
                .map_or("?", |before| before.pod.name.as_str());
            format!("{at}: pod {name} is gone")
        }
        Change::Claim { now: Some(now), .. } => {
            let Claim { spec, status, .. } = &now.claim;
            let grants: Vec<String> = status
                .grants
                .iter()
                .map(|grant| {
                    let token = grant.token % 1_000_000_000_000;
                    let names = &grant.slot_names;
                    format!("{} t{token} [{}]", grant.key, names.join(","))
                })
                .collect();
            format!(
                "{at}: claim {} {} v{} {:?} {} attempt {} session {} seq {} until {:?} release {} lease {:?}/{:?} wait {:?} hold {:?} {:?} slots {:?} locks {:?} grants {grants:?}",
                now.claim.name,
                now.claim.uid,
                now.claim.version,
                status.phase,
                status.reason,
                status.attempt,
                spec.session,
                spec.renew.seq,
                spec.renew.until,
                spec.release,
                spec.lease_duration_seconds,
                status.lease_duration_seconds,
                spec.timeout_seconds,
                spec.max_hold_seconds,
                spec.if_missing,
                spec.slots,
                spec.locks,
            )
        }
        Change::Claim { before, .. } => {
            let name = before
                .as_ref()
                .map_or("?", |before| before.claim.name.as_str());
            format!("{at}: claim {name} is gone")
        }
        Change::Job { now, .. } => format!("{at}: Job {now:?}"),
        Change::Namespace(name) => format!("{at}: labels of namespace {name} changed"),
        Change::Lease(lease) => {
            let record = lease.as_ref().map(|lease| &lease.record);
            format!(
                "{at}: Lease {:?} epoch {:?}",
                record.map(|it| &it.holder),
                record.map(|it| it.epoch)
            )
        }
        Change::Restored => format!("{at}: RESTORED from a snapshot"),
    }
}

//! The controller's only interface to the API server: get, list, watch, create, replace, status
//! replace, JSON patch and delete.
//!
//! All cluster access goes through [`Transport`], so a simulated server can replace a real one. A
//! transport exchanges typed objects and plain data, never retries, and classifies errors as
//! [`Failure`]. `kube_transport` implements it for real servers, and `faults` adds fault injection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::Value;

use super::config::POLICY_CHECK_INTERVAL;
pub use super::event_time::EventTime;
use crate::election::{LeaseNews, LeaseObject, Record};
use crate::ledger::{
    BlockingPods, ChildWrite, ClaimDeletion, HolderKind, JobPodList, JobPods, LimitKey, LimitKind,
    LimitObject, Micros, Name, RequestView, StatusWrite, Uid,
};

/// The kinds of object that the controller reads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Kind {
    /// `ConcurrencyLimit`.
    Limit,
    /// `Lock`.
    Lock,
    /// A `Pod` with the managed label.
    Pod,
    /// `SlotClaim`.
    Claim,
    /// A `Job` with the managed label.
    Job,
    /// `Namespace`.
    Namespace,
    /// `Node`.
    Node,
    /// A validating or mutating admission policy. Lists contain only enforced policies.
    Policy,
    /// The leader election `Lease`.
    Lease,
}

impl Kind {
    /// Returns the metric label value.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Limit => "limit",
            Self::Lock => "lock",
            Self::Pod => "pod",
            Self::Claim => "claim",
            Self::Job => "job",
            Self::Namespace => "namespace",
            Self::Node => "node",
            Self::Policy => "policy",
            Self::Lease => "lease",
        }
    }
}

impl From<LimitKind> for Kind {
    fn from(kind: LimitKind) -> Self {
        match kind {
            LimitKind::Limit => Self::Limit,
            LimitKind::Lock => Self::Lock,
        }
    }
}

impl From<HolderKind> for Kind {
    fn from(kind: HolderKind) -> Self {
        match kind {
            HolderKind::Pod => Self::Pod,
            HolderKind::Claim => Self::Claim,
            HolderKind::Job => Self::Job,
        }
    }
}

/// A reference to an object.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Address {
    /// The object's kind.
    pub kind: Kind,
    /// The object's namespace, or `None` if it is cluster-scoped.
    pub namespace: Option<Name>,
    /// The object's name.
    pub name: Name,
}

impl Address {
    /// Returns the address of a limit or lock.
    pub(super) fn of_limit(limit: &LimitKey) -> Self {
        Self {
            kind: limit.kind.into(),
            namespace: Some(limit.namespace.clone()),
            name: limit.name.clone(),
        }
    }

    /// Returns the address of a namespace.
    pub(super) fn of_namespace(name: &Name) -> Self {
        Self {
            kind: Kind::Namespace,
            namespace: None,
            name: name.clone(),
        }
    }

    /// Returns the address of a pod, claim or Job.
    pub(super) fn of_request(kind: HolderKind, namespace: &Name, name: &Name) -> Self {
        Self {
            kind: kind.into(),
            namespace: Some(namespace.clone()),
            name: name.clone(),
        }
    }
}

/// A parsed object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Object {
    /// A limit or lock.
    Limit(Box<LimitObject>),
    /// A pod, claim or Job.
    Request(Box<RequestView>),
    /// A namespace with its labels.
    Namespace(Name, BTreeMap<Name, Name>),
    /// A node.
    Node {
        /// Whether an administrator has confirmed, with the out-of-service taint, that nothing is
        /// running on the node.
        out_of_service: bool,
    },
    /// An enforced admission policy.
    Policy(Policy),
    /// An object whose contents are irrelevant.
    Other,
}

/// An admission policy, together with a binding that enforces it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Policy {
    /// The policy's name.
    pub name: Name,
    /// Changes when the policy or its binding is edited or recreated.
    pub revision: String,
    /// When the later of the two was created.
    pub created: Micros,
    /// If set, the policy ensures that requests get the managed label in all other namespaces.
    pub excluded_namespaces: Option<Vec<Name>>,
}

impl From<&str> for Policy {
    fn from(name: &str) -> Self {
        Self {
            name: name.into(),
            revision: String::new(),
            created: Micros(0),
            excluded_namespaces: None,
        }
    }
}

/// The total size of response bodies. Clones share one count.
#[derive(Clone, Debug, Default)]
pub struct ByteCount(Arc<AtomicU64>);

impl ByteCount {
    /// Adds `bytes` to the count.
    pub fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Returns the count.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The objects of a list.
pub type ObjectStream<'a> = BoxStream<'a, Result<Object, Failure>>;

/// A watch event.
///
/// A list starts with [`Watched::Listing`], delivers each object as [`Watched::Listed`], and ends
/// with [`Watched::ListEnd`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Watched {
    /// A new full list has started.
    Listing,
    /// An object in the list.
    Listed(Object),
    /// The list is complete.
    ListEnd,
    /// An object was added or modified.
    Seen(Object),
    /// An object was deleted or no longer matches the watch. Holds its last version.
    Gone(Object),
    /// A watch error or an object that failed to parse. Holds the error message.
    Broken(String),
    /// The controller does not have permission to list or watch the kind. Holds the error message.
    Denied(String),
}

/// A failed API call. Only with [`Failure::Unknown`] may the call have been applied.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Failure {
    /// 404: the object does not exist.
    #[error("{0} does not exist")]
    NotFound(String),
    /// 409: the object was modified concurrently or already exists.
    #[error("conflict: {0}")]
    Conflict(String),
    /// 422: a validation rule or a patch `test` operation failed.
    #[error("rejected as invalid: {0}")]
    Invalid(String),
    /// Any other rejection.
    #[error("rejected: {0}")]
    Refused(String),
    /// 429: the server is overloaded. The `Retry-After` delay has already elapsed.
    #[error("the API server is overloaded: {0}")]
    Busy(String),
    /// No response, or one that does not establish whether the request was applied.
    #[error("no response: {0}")]
    Unknown(String),
}

/// The target of a patch.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Subresource {
    /// The main resource.
    Main,
    /// The `status` subresource.
    Status,
}

/// A JSON patch operation (RFC 6902).
#[derive(Clone, PartialEq, Debug, serde::Serialize)]
#[serde(tag = "op", rename_all = "lowercase")]
pub enum PatchOperation {
    /// Fails the patch unless `path` has this value. `null` requires the key to be absent.
    Test {
        /// JSON pointer to the value.
        path: String,
        /// The expected value.
        value: Value,
    },
    /// Sets a value.
    Add {
        /// JSON pointer to the value.
        path: String,
        /// The new value.
        value: Value,
    },
    /// Removes a value.
    Remove {
        /// JSON pointer to the value.
        path: String,
    },
}

/// A Kubernetes event to create.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewEvent {
    /// Namespace of the involved object.
    pub namespace: Name,
    /// The involved object.
    pub regarding: Regarding,
    /// Whether the type is `Warning` rather than `Normal`.
    pub warning: bool,
    /// The CamelCase reason.
    pub reason: &'static str,
    /// The human-readable message.
    pub note: String,
    /// The limit or lock that the message names as the cause of a wait.
    pub limit: Option<LimitKey>,
    /// The old pods that the message names.
    pub old_pods: Option<BlockingPods>,
    /// When the event occurred.
    pub time: EventTime,
}

impl NewEvent {
    /// Returns the name of the event's object, which is unique in its namespace.
    pub fn name(&self) -> String {
        let object = match &self.regarding {
            Regarding::Request(_, name, _) | Regarding::Lease(name, _) => name,
            Regarding::Limit(key, _) => &key.name,
        };
        self.time.name(object.as_str())
    }
}

/// The object that an event refers to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Regarding {
    /// A pod, claim or Job.
    Request(HolderKind, Name, Uid),
    /// A limit or lock.
    Limit(LimitKey, Uid),
    /// The leader election Lease.
    Lease(Name, Uid),
}

/// The API server operations that the controller needs. Calls are never retried.
#[async_trait]
pub trait Transport: Send + Sync + 'static {
    /// Reads one object, bypassing caches. Returns `None` if it does not exist.
    async fn get(&self, at: &Address) -> Result<Option<Object>, Failure>;

    /// Performs a consistent list of a kind, in one namespace or cluster-wide.
    async fn list(&self, kind: Kind, namespace: Option<&Name>) -> Result<Vec<Object>, Failure>;

    /// Like [`Self::list`], but yields each object as it arrives. The list is complete if the stream
    /// ends without an error. Objects of an earlier, interrupted attempt may precede it.
    fn stream_list<'a>(&'a self, kind: Kind, namespace: Option<&'a Name>) -> ObjectStream<'a> {
        let objects = futures::stream::once(self.list(kind, namespace))
            .map_ok(|objects| futures::stream::iter(objects.into_iter().map(Ok)));
        Box::pin(objects.try_flatten())
    }

    /// Like [`Self::stream_list`], but may omit finished pods. Adds the size of the responses to
    /// `bytes`.
    fn list_active<'a>(
        &'a self,
        kind: Kind,
        namespace: Option<&'a Name>,
        _bytes: &ByteCount,
    ) -> ObjectStream<'a> {
        self.stream_list(kind, namespace)
    }

    /// Watches all objects of a kind. The stream never ends, and relists whenever necessary.
    fn watch(&self, kind: Kind, namespace: Option<&Name>) -> BoxStream<'static, Watched>;

    /// Sets how long the requests of [`Self::watch`] last. The default suits simulated servers.
    fn set_watch_seconds(&self, _seconds: u32) {}

    /// Yields whenever an admission policy may have changed. The default makes the controller poll.
    fn policy_changes(&self) -> BoxStream<'static, ()> {
        let ticks = futures::stream::repeat(POLICY_CHECK_INTERVAL);
        Box::pin(ticks.then(tokio::time::sleep))
    }

    /// Creates, updates or deletes a worker limit, subject to the preconditions in `write`.
    async fn write_child(&self, write: &ChildWrite) -> Result<Option<Object>, Failure>;

    /// Replaces a status, subject to the precondition in `write.guard`.
    async fn replace_status(&self, write: &StatusWrite) -> Result<Object, Failure>;

    /// Patches an object.
    async fn patch(
        &self,
        at: &Address,
        subresource: Subresource,
        operations: &[PatchOperation],
    ) -> Result<Object, Failure>;

    /// Deletes a claim if it is still at the given version.
    async fn delete_claim(&self, deletion: &ClaimDeletion) -> Result<(), Failure>;

    /// Creates an event. Repeating the call creates no second event, and fails with
    /// [`Failure::Conflict`].
    async fn create_event(&self, event: &NewEvent) -> Result<(), Failure>;

    /// Returns one page of metadata for the pods without the managed label, and the continue token.
    /// Adds the size of the response to `bytes`.
    async fn page_pods(
        &self,
        namespace: Option<&Name>,
        after: Option<String>,
        bytes: &ByteCount,
    ) -> Result<(Vec<PodMetadata>, Option<String>), Failure>;

    /// Like [`Self::page_pods`], for Jobs. The default suits simulated servers without Jobs.
    async fn page_jobs(
        &self,
        _namespace: Option<&Name>,
        _after: Option<String>,
        _bytes: &ByteCount,
    ) -> Result<(Vec<PodMetadata>, Option<String>), Failure> {
        Ok((Vec::new(), None))
    }

    /// Performs a consistent list of a Job's pods, and finds the last versions of those that were
    /// removed since `previous`.
    async fn list_job_pods(
        &self,
        _namespace: &Name,
        _job: &Uid,
        _previous: &JobPodList,
    ) -> Result<JobPods, Failure> {
        Ok(JobPods::default())
    }

    /// Returns a human-readable list of the required fields that the installed CRDs lack, or an
    /// empty string. The default suits simulated servers without CRDs.
    async fn crds_lacking(&self) -> Result<String, Failure> {
        Ok(String::new())
    }

    /// Reads the election Lease, bypassing caches. Returns `None` if it does not exist.
    async fn get_lease(&self, at: &Address) -> Result<Option<LeaseObject>, Failure>;

    /// Creates the Lease.
    async fn create_lease(&self, at: &Address, record: &Record) -> Result<LeaseObject, Failure>;

    /// Replaces the Lease if it is still at the version of `base`.
    async fn replace_lease(
        &self,
        at: &Address,
        base: &LeaseObject,
        record: &Record,
    ) -> Result<LeaseObject, Failure>;

    /// Watches the Lease. The stream never ends.
    fn watch_lease(&self, at: &Address) -> BoxStream<'static, LeaseNews>;

    /// Returns the server's time in microseconds since the Unix epoch, as estimated from its
    /// responses.
    fn server_micros(&self) -> u64;
}

/// The metadata that the sweep for unlabelled pods and Jobs needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PodMetadata {
    /// The object's namespace.
    pub namespace: Name,
    /// The object's name.
    pub name: Name,
    /// The object's uid.
    pub uid: Uid,
    /// Whether the object requests slots or locks.
    pub asks: bool,
    /// Whether the object has the managed label.
    pub managed: bool,
    /// Whether the object has any labels. If not, a patch must create the label map.
    pub labelled: bool,
    /// Whether the object is the mirror of a static pod, which is never gated.
    pub mirror: bool,
}

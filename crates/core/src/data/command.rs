//! The ledger's inputs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::ids::{Batch, Epoch, HolderKind, Name, Uid};
use super::limit_key::{LimitKey, LimitKind};
use super::limit_object::LimitObject;
use super::request_view::{End, RequestView};

/// An external event for the ledger to handle.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// The watch delivered a version of a limit or lock.
    LimitSeen(Box<LimitObject>),
    /// The watch delivered the deletion of a limit or lock, with its final state.
    LimitDeleted(Box<LimitObject>),
    /// The watch relisted all limits or all locks.
    LimitsListed {
        /// The kind that was listed.
        kind: LimitKind,
        /// The namespace that was listed, or `None` for all namespaces.
        scope: Option<Name>,
        /// The listed objects. A missing object is probably deleted, which a live read must
        /// confirm.
        objects: Vec<LimitObject>,
    },
    /// A periodic list of all limits or all locks has confirmed that their watch lost no event.
    LimitsAudited {
        /// The kind that was listed.
        kind: LimitKind,
        /// The namespace that was listed, or `None` for all namespaces.
        scope: Option<Name>,
        /// The objects that exist according to the events delivered so far.
        present: BTreeSet<LimitKey>,
    },
    /// The watch delivered a version of a request.
    RequestSeen(Box<RequestView>),
    /// A request left the watch in this state. This does not prove deletion, because a user may
    /// have removed our label.
    RequestVanished(Box<RequestView>),
    /// One item of a relist of requests. A version older than the known one may indicate a restore
    /// from backup.
    RequestRelisted(Box<RequestView>),
    /// A relist is complete. Each item was delivered as [`Command::RequestRelisted`].
    RequestsRelisted {
        /// The kind that was listed.
        kind: HolderKind,
        /// The namespace that was listed, or `None` for all namespaces.
        scope: Option<Name>,
        /// The listed requests. A missing request may be deleted, which a live read must confirm.
        present: BTreeSet<Uid>,
    },
    /// A relist that ran beside the watch is complete. It may omit finished requests, so no recount
    /// reuses it. Its items were delivered as [`Command::RequestRelisted`].
    RequestsAudited {
        /// The kind that was listed.
        kind: HolderKind,
        /// The namespace that was listed, or `None` for all namespaces.
        scope: Option<Name>,
        /// The requests that the list or, meanwhile, the watch delivered. The others are read live.
        present: BTreeSet<Uid>,
    },
    /// A sweep found a request that lacks our label, and that the watch therefore does not cover.
    RequestFound(Box<RequestView>),
    /// Requests a list of all requests for a new leader. It repairs the events that this process
    /// missed as a follower, and the recounts of new limits reuse it.
    RefreshRequests,
    /// The watch delivered a namespace or its deletion.
    NamespaceSeen {
        /// The name of the namespace.
        name: Name,
        /// The namespace's labels, or `None` if it was deleted.
        labels: Option<BTreeMap<Name, Name>>,
    },
    /// The controller's access to one of its listed namespaces has changed.
    NamespaceAccessChanged {
        /// The name of the namespace.
        name: Name,
        /// The new access.
        access: NamespaceAccess,
    },
    /// The result of checking the admission policies.
    GuardsSeen {
        /// Comma-separated policies that are not enforced. Empty if all are.
        missing: Arc<str>,
    },
    /// The result of checking that the installed CRDs are up to date.
    CrdsSeen {
        /// Comma-separated list of what the CRDs lack. Empty if they are up to date.
        lacking: Arc<str>,
    },
    /// This process is the leader and all watches have synced, so the ledger may start making
    /// decisions. Sent again when the epoch is raised.
    Lead {
        /// The number of the leadership term.
        epoch: Epoch,
    },
    /// An outage may have blocked the renewals of claims, so their holders get time to renew.
    SuspendExpiry {
        /// The time before which no lease expires.
        until: super::Tick,
    },
    /// A status write completed.
    StatusWritten {
        /// The limit that was written.
        limit: LimitKey,
        /// The ID of the write.
        batch: Batch,
        /// The result of the write.
        outcome: WriteOutcome,
    },
    /// A live read of a limit completed.
    LimitRead {
        /// The limit that was read.
        limit: LimitKey,
        /// The result of the read.
        found: Found<Box<LimitObject>>,
    },
    /// A patch of a request completed.
    RequestPatched {
        /// The UID of the request.
        uid: Uid,
        /// The kind of patch.
        patch: PatchKind,
        /// The result of the patch.
        outcome: PatchOutcome,
    },
    /// A live read of a request completed. An object with the same name but another UID counts as
    /// absent.
    RequestRead {
        /// The UID of the request.
        uid: Uid,
        /// The result of the read.
        found: Found<Box<RequestView>>,
    },
    /// One item of the list for [`super::Effect::ListRequests`].
    RequestListed {
        /// The correlation ID from the effect.
        ticket: u64,
        /// The listed version.
        view: Box<RequestView>,
    },
    /// The end of the response to [`super::Effect::ListRequests`].
    RequestsListed {
        /// The correlation ID from the effect.
        ticket: u64,
        /// The items of the consistent list that were not delivered as [`Command::RequestListed`], or
        /// `None` if the list failed.
        listed: Option<Vec<RequestView>>,
    },
    /// A live read of a node completed.
    NodeRead {
        /// The name of the node.
        node: Name,
        /// Whether the node is deleted or tainted out-of-service, so that nothing runs on it.
        /// `None` if the read failed.
        out_of_service: Option<bool>,
    },
    /// The creation, update or deletion of a worker limit completed.
    ChildWritten {
        /// The worker limit.
        limit: LimitKey,
        /// The result of the write.
        outcome: ChildOutcome,
    },
    /// The deletion of a finished claim completed.
    ClaimDeleted {
        /// The UID of the claim.
        uid: Uid,
        /// The result of the deletion.
        outcome: PatchOutcome,
    },
    /// A live read of the pod in a claim's `spec.podRef` completed.
    HolderPodRead {
        /// The UID of the claim.
        uid: Uid,
        /// The pod's termination state. A pod with another UID counts as absent.
        found: Found<End>,
        /// The pod's stall, and the time from which it applies.
        stall: Option<(super::Stall, super::Micros)>,
    },
    /// A list of a Job's pods completed.
    JobPodsRead {
        /// The UID of the Job.
        job: Uid,
        /// The pods, or `None` if the list failed.
        pods: Option<super::JobPods>,
    },
    /// A list of the pods of a Job that may be stuck completed.
    JobDiagnosed {
        /// The UID of the Job.
        job: Uid,
        /// The result of [`super::Stall::of_pods`], or `None` if the list failed.
        stall: Option<(super::Stall, super::Micros)>,
    },
    /// Time has passed.
    Tick,
}

/// What a controller knows about the contents of a namespace that it serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NamespaceAccess {
    /// All its objects have been delivered, and are being watched.
    Readable,
    /// The API server has reported that the namespace does not exist.
    Absent,
    /// The namespace may exist, but the controller does not have permission to read it.
    Denied,
}

/// The result of a status write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WriteOutcome {
    /// The write was applied. Contains the object from the response.
    Applied(Box<LimitObject>),
    /// The write was rejected because the object changed or a test operation of the patch failed.
    Conflict,
    /// The write failed validation (422). Contains the server's message.
    Invalid(String),
    /// The object does not exist.
    NotFound,
    /// The write was rejected for another reason, such as 403 or 413. Contains the server's
    /// message.
    Refused(String),
    /// The API server is overloaded and did not apply the write. Its `Retry-After` delay has
    /// already elapsed.
    Busy,
    /// There was no conclusive response. The write may have been applied, and may still be applied
    /// later.
    Unknown,
}

/// The result of a live read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Found<T> {
    /// The object exists.
    Present(T),
    /// The object does not exist.
    Absent,
    /// The read timed out or was rejected, which proves nothing.
    Unknown,
}

/// The purpose of a request patch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum PatchKind {
    /// Removes the gate and writes the grant record.
    OpenGate,
    /// Raises the attempt.
    RaiseAttempt,
    /// Removes our finalizer.
    StripFinalizer,
    /// Restores our label.
    Label,
    /// Sets the phase to `Failed` after a timeout.
    Fail,
    /// Revokes a claim.
    Revoke,
    /// Recalls the slots of a pooled claim.
    Recall,
    /// Marks a claim as released.
    Finish,
    /// Records on a claim why it is waiting.
    Explain,
}

/// The result of a request patch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PatchOutcome {
    /// The patch was applied. Contains the object from the response.
    Applied(Box<RequestView>),
    /// The patch was rejected by a failed test operation or by a policy. The message is
    /// informational.
    Refused(String),
    /// The object does not exist (404), or has another UID.
    Gone,
    /// See [`WriteOutcome::Busy`].
    Busy,
    /// There was no response. The patch may have been applied, and may still be applied later.
    Unknown,
}

/// The result of a write to a worker limit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChildOutcome {
    /// The write was applied. Contains the object from the response.
    Written(Box<LimitObject>),
    /// The limit was deleted.
    Deleted,
    /// The write was rejected or a precondition failed, so the object must be read again.
    Doubtful(String),
    /// There was no response. The write may have been applied.
    Unknown,
}

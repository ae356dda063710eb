//! The ledger's outputs (sans-I/O). The shell, which is the I/O code around the ledger, executes
//! these effects and makes no decisions.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::claim_view::{ClaimPhase, LeaseTerms, RevokeReason};
use super::command::PatchKind;
use super::ids::{Attempt, Batch, HolderKind, Name, SlotCount, Uid, Version};
use super::job_view::JobSize;
use super::limit_key::LimitKey;
use super::limit_object::{Condition, Decay, LimitSpec, LimitState};
use super::request_view::{GrantedLease, RequestText, Workload};
use super::time::Micros;

/// An I/O operation for the shell to execute.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Writes a status. Completed by [`super::Command::StatusWritten`].
    WriteStatus(Box<StatusWrite>),
    /// Writes only the conditions of a limit whose status is otherwise left untouched. Best effort.
    DescribeLimit(Box<LimitConditions>),
    /// Reads a limit live. Completed by [`super::Command::LimitRead`].
    ReadLimit(LimitKey),
    /// Patches a pod, claim or Job. Completed by [`super::Command::RequestPatched`].
    Patch(Box<RequestPatch>),
    /// Reads a pod, claim or Job live. Completed by [`super::Command::RequestRead`].
    ReadRequest {
        /// The UID of the request.
        uid: Uid,
        /// The kind of the object.
        kind: HolderKind,
        /// The namespace of the object.
        namespace: Name,
        /// The name of the object.
        name: Name,
    },
    /// Takes a consistent list of all pods, claims and Jobs. Completed by
    /// [`super::Command::RequestsListed`].
    ListRequests {
        /// A correlation ID, echoed in the response.
        ticket: u64,
    },
    /// Reads a node live. Completed by [`super::Command::NodeRead`].
    ReadNode(Name),
    /// Creates, updates or deletes a worker limit. Completed by [`super::Command::ChildWritten`].
    WriteChild(Box<ChildWrite>),
    /// Deletes a finished claim. Completed by [`super::Command::ClaimDeleted`].
    DeleteClaim(Box<ClaimDeletion>),
    /// Reads the pod in a claim's `spec.podRef`. Completed by [`super::Command::HolderPodRead`].
    ReadHolderPod {
        /// The UID of the claim.
        uid: Uid,
        /// The namespace of the pod.
        namespace: Name,
        /// The name of the pod.
        name: Name,
        /// The UID of the pod. A pod with the same name but another UID counts as absent.
        pod: Uid,
    },
    /// Lists the pods of a Job that was deleted, or whose pods are stopping. Completed by
    /// [`super::Command::JobPodsRead`].
    ReadJobPods {
        /// The UID of the Job, which its pods carry in a label.
        job: Uid,
        /// The namespace of the Job.
        namespace: Name,
        /// The previous list, which is empty if there was none.
        previous: Arc<super::JobPodList>,
    },
    /// Lists the pods of a Job to find out whether it is stuck. Completed by
    /// [`super::Command::JobDiagnosed`].
    DiagnoseJob {
        /// The UID of the Job, which its pods carry in a label.
        job: Uid,
        /// The namespace of the Job.
        namespace: Name,
    },
    /// Emits a Kubernetes event. Best effort.
    Event(Box<Event>),
}

/// A conditional deletion of a claim.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClaimDeletion {
    /// The UID of the claim.
    pub uid: Uid,
    /// The namespace of the claim.
    pub namespace: Name,
    /// The name of the claim.
    pub name: Name,
    /// The last observed version. The claim is deleted only if it is still at this version.
    pub version: Version,
}

/// A conditional write of a limit's status.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StatusWrite {
    /// The limit to write.
    pub limit: LimitKey,
    /// The UID of its incarnation.
    pub uid: Uid,
    /// The precondition.
    pub guard: Guard,
    /// The ID of this write.
    pub batch: Batch,
    /// The complete new status.
    pub status: Arc<LimitState>,
}

/// A write of only the conditions, for a limit whose status is unparsable or was written by a newer
/// version.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LimitConditions {
    /// The limit to write.
    pub limit: LimitKey,
    /// The UID of its incarnation.
    pub uid: Uid,
    /// The expected resource version.
    pub version: Version,
    /// The complete set of conditions.
    pub conditions: Arc<BTreeMap<Arc<str>, Condition>>,
}

/// The precondition of a status write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Guard {
    /// The resource version that the status was computed from.
    Version(Version),
    /// The UID, generation and batch that the status was computed from. Used for objects that
    /// another writer keeps modifying.
    Tested {
        /// The generation of the spec.
        generation: i64,
        /// The batch of the status.
        batch: Option<Batch>,
    },
}

/// A patch of a pod, claim or Job. Every patch tests the UID.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestPatch {
    /// The UID of the object.
    pub uid: Uid,
    /// The namespace of the object.
    pub namespace: Name,
    /// The name of the object.
    pub name: Name,
    /// The kind of the object.
    pub kind: HolderKind,
    /// The change to apply.
    pub action: RequestAction,
}

impl RequestPatch {
    /// Returns the purpose of this patch.
    pub fn kind(&self) -> PatchKind {
        match self.action {
            RequestAction::OpenGate(_) => PatchKind::OpenGate,
            RequestAction::RaiseAttempt { .. } => PatchKind::RaiseAttempt,
            RequestAction::StripFinalizer { .. } => PatchKind::StripFinalizer,
            RequestAction::Label { .. } => PatchKind::Label,
            RequestAction::Fail { .. } => PatchKind::Fail,
            RequestAction::Claim(ClaimAction::Grant { .. }) => PatchKind::OpenGate,
            RequestAction::Claim(ClaimAction::RaiseAttempt { .. } | ClaimAction::Refuse { .. }) => {
                PatchKind::RaiseAttempt
            }
            RequestAction::Claim(ClaimAction::Revoke { .. }) => PatchKind::Revoke,
            RequestAction::Claim(ClaimAction::Recall { .. }) => PatchKind::Recall,
            RequestAction::Claim(ClaimAction::Explain { .. }) => PatchKind::Explain,
            RequestAction::Claim(ClaimAction::Finish { .. }) => PatchKind::Finish,
        }
    }
}

/// The change that a [`RequestPatch`] applies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RequestAction {
    /// Tests the attempt, the gate and all inputs of the decision, then removes the gate and writes
    /// the grant record.
    OpenGate(Box<OpenGate>),
    /// Tests the attempt and the gate, then raises the attempt.
    RaiseAttempt {
        /// The observed value of the annotation.
        from: Option<Name>,
        /// The index of our gate in the list.
        gate: u32,
        /// The new attempt.
        to: Attempt,
    },
    /// Removes our finalizer.
    StripFinalizer {
        /// The observed list of finalizers.
        finalizers: Arc<[Name]>,
    },
    /// Restores our label.
    Label {
        /// Whether the object has any labels.
        labelled: bool,
    },
    /// Tests that the attempt is final, then sets the phase to `Failed`. A Job is instead resumed
    /// with no pods and a one-second deadline, so that the Job controller fails it.
    Fail {
        /// A CamelCase reason.
        reason: &'static str,
        /// A human-readable message.
        message: Arc<str>,
    },
    /// Patches the status of a claim.
    Claim(ClaimAction),
}

/// A change to a claim's status. Renewal and release are the only mutable parts of a claim's spec,
/// so the rest of the spec is not tested.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClaimAction {
    /// Tests the `Pending` phase and the attempt, then writes `Granted` and the grant record.
    Grant {
        /// The attempt being granted.
        attempt: Attempt,
        /// The granted leases, covering all copies.
        leases: Vec<GrantedLease>,
        /// The lease terms.
        terms: LeaseTerms,
        /// The time on the API server's clock. Informational.
        at: Micros,
        /// The total number of acquisitions that may use the claim.
        uses: u32,
        /// The number of acquisitions that may use the claim concurrently.
        copies: u32,
        /// For a rate allotment, its refill rate.
        refills: Option<Decay>,
        /// Whether the claim is a hold. The status tells the holder that its end time is enforced.
        is_hold: bool,
    },
    /// Tests the `Pending` phase and the attempt, then records why the claim is waiting.
    Explain {
        /// The observed attempt.
        attempt: Attempt,
        /// A CamelCase reason.
        reason: &'static str,
        /// A human-readable message.
        message: Arc<str>,
        /// The number of requests ahead, if the message states it.
        ahead: Option<u32>,
        /// The limit or lock that the message refers to.
        limit: Option<LimitKey>,
        /// If it is missing, whether the other kind has its key. `None` if the message suggests a
        /// different key.
        other_kind_exists: Option<bool>,
    },
    /// Tests the `Granted` phase, then asks the client to release slots once their current
    /// acquisitions finish.
    Recall {
        /// The number of copies that the client may retain.
        allowed: u32,
    },
    /// Tests the `Pending` phase and the attempt, then raises the attempt.
    RaiseAttempt {
        /// The observed attempt.
        from: Attempt,
        /// The new attempt.
        to: Attempt,
    },
    /// Tests the `Pending` phase and the attempt, then writes the final attempt and a terminal
    /// phase.
    Refuse {
        /// The observed attempt.
        from: Attempt,
        /// `Denied` or `TimedOut`.
        phase: ClaimPhase,
        /// A CamelCase reason.
        reason: &'static str,
        /// A human-readable message.
        message: Arc<str>,
        /// The number of requests ahead, if the message states it.
        ahead: Option<u32>,
        /// The limit or lock that the message refers to.
        limit: Option<LimitKey>,
        /// If it is missing, whether the other kind has its key. `None` if the message suggests a
        /// different key.
        other_kind_exists: Option<bool>,
    },
    /// Tests the `Granted` phase and the latest observed renewal, then writes `Revoked`.
    Revoke {
        /// The sequence number of the latest observed renewal.
        seq: u64,
        /// The reason, which determines whether the holder may still be using its slots.
        reason: RevokeReason,
        /// A human-readable message.
        message: Arc<str>,
    },
    /// Tests the phase, then writes `Released`.
    Finish {
        /// The observed phase.
        from: ClaimPhase,
        /// The observed attempt.
        attempt: Attempt,
    },
}

/// The preconditions and contents of the patch that opens a gate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OpenGate {
    /// The annotations that the grant was based on. The patch tests that they are unchanged.
    pub text: Arc<RequestText>,
    /// The worker labels that the grant was based on. The patch tests that they are unchanged.
    pub labels: Vec<(Name, Option<Name>)>,
    /// The labels that a whole Job has only in its pod template.
    pub inherited_labels: Vec<Name>,
    /// The size of a whole Job. The patch records it, and tests that it is unchanged.
    pub job_size: Option<JobSize>,
    /// The attempt being granted.
    pub attempt: Attempt,
    /// The granted leases.
    pub leases: Vec<GrantedLease>,
    /// The current finalizers, if ours must be added because a limit requires proof of termination.
    pub finalizers: Option<Arc<[Name]>>,
    /// Whether every lease that requires proof records that the pod vanishes only after it has
    /// terminated. If so, confirmation can be left to the kubelet.
    pub is_confirmed_by_kubelet: bool,
}

/// A write to a worker limit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChildWrite {
    /// Creates the limit.
    Create {
        /// The key of the worker limit.
        limit: LimitKey,
        /// The owning family.
        family: FamilyRef,
        /// The desired spec.
        spec: LimitSpec,
    },
    /// Updates the limit's spec. It ignores the resource version, so status writes cannot stall it.
    Update {
        /// The key of the worker limit.
        limit: LimitKey,
        /// The UID of its incarnation.
        uid: Uid,
        /// The expected generation of the limit.
        generation: i64,
        /// The expected family generation of its last update.
        parent_generation: i64,
        /// Whether the limit was restored without its owner reference, which this write adds back.
        is_lost: bool,
        /// The owning family.
        family: FamilyRef,
        /// The desired spec.
        spec: LimitSpec,
    },
    /// Deletes the limit if the preconditions hold.
    Delete {
        /// The key of the worker limit.
        limit: LimitKey,
        /// The UID of its incarnation.
        uid: Uid,
        /// The expected resource version.
        version: Version,
    },
}

impl ChildWrite {
    /// Returns the key of the worker limit.
    pub fn limit(&self) -> &LimitKey {
        match self {
            Self::Create { limit, .. }
            | Self::Update { limit, .. }
            | Self::Delete { limit, .. } => limit,
        }
    }
}

/// A reference from a worker limit to its family.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FamilyRef {
    /// The name of the family.
    pub name: Name,
    /// The UID of the family.
    pub uid: Uid,
    /// The family generation that the derived spec was computed from.
    pub generation: i64,
    /// The slots that the family assigns to this worker. The spec differs if a user has overridden
    /// them.
    pub slots: SlotCount,
    /// The slots that a user has set on this worker's limit.
    pub manual_slots: Option<SlotCount>,
    /// Whether `slots` comes from an override.
    pub is_overridden: bool,
}

/// A Kubernetes event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    /// The involved object.
    pub about: About,
    /// Whether the event's type is `Warning`.
    pub warning: bool,
    /// A CamelCase reason.
    pub reason: &'static str,
    /// A human-readable message.
    pub note: String,
    /// The limit or lock that the message names as the cause of a request's wait.
    pub limit: Option<LimitKey>,
    /// The old pods that the message names.
    pub old_pods: Option<BlockingPods>,
    /// Whether it reports that a pod or Job fails without running. No later event makes up for it.
    pub is_failure: bool,
}

/// The old pods of a waiting pod's own workload, which hold a limit or lock that it does not fit into.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlockingPods {
    /// Their Deployment, StatefulSet or DaemonSet.
    pub workload: Workload,
    /// The limit or lock that they hold.
    pub limit: LimitKey,
    /// What else leaves too few slots.
    pub shortage: Shortage,
}

/// What leaves too few slots for the new pod of a rollout, from the most lasting to the least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Shortage {
    /// The pods of its own workload, even if the limit had no other user.
    Own,
    /// Those pods together with other long-running workloads, external usage or paused names.
    LongRunning,
    /// Holders that finish.
    Temporary,
}

/// The involved object of an event (`regarding` in the Kubernetes API).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum About {
    /// A pod, claim or Job.
    Request {
        /// The kind of the object.
        kind: HolderKind,
        /// The UID of the object.
        uid: Uid,
        /// The namespace of the object.
        namespace: Name,
        /// The name of the object.
        name: Name,
    },
    /// A limit or lock.
    Limit {
        /// The key of the limit.
        key: LimitKey,
        /// The UID of its incarnation.
        uid: Uid,
    },
}

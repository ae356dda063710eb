//! The ledger's representation of one version of a pod, claim or Job.
//!
//! The shell parses the object. The raw annotations are retained as well, because the patch that
//! opens the gate tests their exact values.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use super::bounds::{GRANT_OVERDUE_AFTER, PROGRESS_WITHIN, REQUEST_NAMES_MAX};
use super::claim_view::{ClaimPhase, ClaimView, Reuse};
use super::ids::{Amount, Attempt, HolderKind, Name, Token, Uid, Version};
use super::job_view::JobView;
use super::labels::Labels;
use super::limit_key::LimitKey;
use super::named_slots::LeaseSlotNames;
use super::stall::Stall;
use super::time::{Micros, Span};

/// One version of a request.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RequestView {
    /// The UID of the pod, claim or Job.
    pub uid: Uid,
    /// The namespace of the object.
    pub namespace: Name,
    /// The name of the object, for messages and for addressing writes.
    pub name: Name,
    /// The resource version.
    pub version: Version,
    /// The creation time, which determines the queue position.
    pub arrival: Micros,
    /// The priority. Higher values are served first.
    pub priority: i32,
    /// The requested slots and locks.
    pub parsed: Result<ParsedRequest, InvalidRequest>,
    /// The raw annotations.
    pub text: Arc<RequestText>,
    /// All labels, because a family may use any of them as its worker label.
    pub labels: Arc<Labels>,
    /// How `labels` select workers, or `None` if each is the object's own and a valid key segment.
    pub worker_labels: Option<Arc<WorkerLabels>>,
    /// The workload that controls a pod, according to its owner reference.
    pub owner: Option<Arc<Workload>>,
    /// Whether the object has the label that the watch selects.
    pub managed: bool,
    /// The attempt, or `None` if the annotation is invalid.
    pub attempt: Option<Attempt>,
    /// The scheduling gates.
    pub gates: Gates,
    /// The grant record.
    pub granted: Option<Granted>,
    /// Whether deletion has been requested.
    pub deleting: bool,
    /// All finalizers, because a patch tests the whole list.
    pub finalizers: Arc<[Name]>,
    /// Whether our finalizer is present.
    pub finalizer: bool,
    /// The node that the pod is bound to.
    pub node: Option<Name>,
    /// The status fields that indicate termination.
    pub progress: Progress,
    /// Set if the object is a `SlotClaim`.
    pub claim: Option<ClaimView>,
    /// Set if the object is a `Job` that requests slots for all of its pods.
    pub job: Option<JobView>,
    /// A warning about a misspelt annotation key of a pod.
    pub unknown_annotation: Option<Name>,
}

/// The controller of a pod, in the pod's namespace. A ReplicaSet is resolved to its Deployment.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Workload {
    /// The kind, such as `Deployment`.
    pub kind: Name,
    /// The name of the object.
    pub name: Name,
}

/// The exceptions among the labels of a request.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct WorkerLabels {
    /// The key segment for each label whose value is not one.
    pub segments: Labels,
    /// The labels that a whole Job has only in its pod template.
    pub inherited: BTreeSet<Name>,
}

/// The raw annotations of a request. A field is `None` if its annotation is absent.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct RequestText {
    /// The requested slots.
    pub slots: Option<Name>,
    /// The requested locks.
    pub locks: Option<Name>,
    /// The rate limits to consume from.
    pub rates: Option<Name>,
    /// The policy for a limit that does not exist.
    pub if_missing: Option<Name>,
    /// The attempt.
    pub attempt: Option<Name>,
}

/// A request that cannot be parsed. The message identifies the invalid entry.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct InvalidRequest(pub Arc<str>);

/// A valid, parsed request.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ParsedRequest {
    /// The limits as written, before families are resolved and duplicates are merged.
    pub mentions: Arc<[Mention]>,
    /// Whether to ignore a limit that does not exist instead of waiting for it.
    pub ignore_missing: bool,
    /// The timeout, measured from the request's arrival.
    pub timeout: Option<Span>,
    /// Whether to stop waiting after the timeout (`Fail`) or only report it (`Wait`).
    pub fail_on_timeout: bool,
    /// Whether to deny the request on arrival if one of its limits does not exist or is too small.
    pub deny_missing: bool,
    /// The `only-latest` key. Of the requests in a namespace that share it, only the newest may
    /// wait.
    pub only_latest: Option<Name>,
}

/// One entry of a request as the user wrote it, such as `gpu=2`. Resolution replaces a family with
/// one of its workers, and merges the mentions of one limit.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Mention {
    /// The referenced limit.
    pub limit: LimitKey,
    /// The requested amount.
    pub amount: Amount,
}

/// The scheduling gates of a pod.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Gates {
    /// The index of our gate in the list.
    pub ours: Option<u32>,
    /// Whether the pod has other gates.
    pub others: bool,
}

/// The grant record, written when the gate opens. From then on it takes precedence over the
/// annotations.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Granted {
    /// The attempt that was granted.
    pub attempt: Attempt,
    /// The leases that were granted.
    pub leases: Arc<[GrantedLease]>,
}

/// One lease in a grant record.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct GrantedLease {
    /// The limit that granted the lease.
    pub limit: LimitKey,
    /// The UID of that limit's incarnation.
    pub limit_uid: Uid,
    /// The amount granted.
    pub amount: Amount,
    /// The fencing token.
    pub token: Token,
    /// The names of the slots, if a named limit granted them.
    pub slot_names: Option<LeaseSlotNames>,
    /// How the request reached the limit. `None` if the key cannot be a worker's, or if an earlier
    /// release wrote the record.
    pub via: Option<Via>,
}

/// How a request reached the limit that granted it. The grant record stores this, so that the holder
/// is counted in the right limit after its family has changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Via {
    /// The limit was not a worker's.
    Plain,
    /// The request named a worker in its key.
    Key,
    /// The family's `podLabel`, which had this hash, selected the worker.
    Label(u32),
}

impl Via {
    /// Hashes a label with 32-bit FNV-1a, because 64 label names would not fit in a grant record.
    pub(crate) fn label(label: &Name) -> Self {
        let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        Self::Label(label.as_str().bytes().fold(0x811c_9dc5, step))
    }
}

impl GrantedLease {
    /// Returns the names if there is a distinct one for each slot. A holder with any other record
    /// counts as unnamed.
    pub(crate) fn valid_names(&self) -> Option<&LeaseSlotNames> {
        self.slot_names.as_ref().filter(|names| {
            let slots = self.amount.slots();
            slots <= REQUEST_NAMES_MAX
                && u64::try_from(names.len()) == Ok(slots)
                && (slots == 1 || names.iter().collect::<BTreeSet<_>>().len() == names.len())
        })
    }
}

/// The phase of a pod.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum PodPhase {
    /// `Pending`, `Running` or `Unknown`.
    #[default]
    Live,
    /// `Succeeded` or `Failed`.
    Terminal,
}

/// The combined state of a pod's containers of all kinds, according to its status.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Containers {
    /// No kubelet has reported a state.
    #[default]
    Unreported,
    /// Some containers are running, or may still start.
    SomeNotTerminated,
    /// Every container has terminated, or never started in a pod that its kubelet has terminated.
    AllTerminated,
    /// The kubelet rejected the pod and reports no containers. After a restart, a kubelet may
    /// reject a pod that it was running, and only then kill its containers.
    Refused,
}

/// The termination state of a holder's processes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum End {
    /// The processes may be running.
    Live,
    /// The processes have probably exited, but there is no proof.
    Presumed,
    /// The processes have exited, and none can start again.
    Confirmed,
}

/// The fields of a pod's status that indicate readiness, termination or a stall.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Progress {
    /// The phase of the pod.
    pub phase: PodPhase,
    /// The state of its containers.
    pub containers: Containers,
    /// Whether the pod's `Ready` condition is true.
    pub ready: bool,
    /// Whether the pod has a `DisruptionTarget` condition with reason `DeletionByPodGC`, meaning
    /// that the phase was not written by a kubelet.
    pub by_pod_gc: bool,
    /// The grace period of a pod that is being deleted.
    pub grace: Span,
    /// Set if the pod or Job makes no progress, or will count as such from `stall_from`.
    pub stall: Option<Stall>,
    /// The time before which the state in `stall` is still normal, or [`Micros::NEVER`] if the
    /// object does not record when it began.
    pub stall_from: Micros,
}

impl RequestView {
    /// Creates the view of a claim in its first attempt, without a grant record.
    ///
    /// The gate and `deleting` are derived from `claim`. The version, arrival time and priority are
    /// zero. The fields that only pods and Jobs use are empty and shared, so a call does not
    /// allocate once they are initialized.
    pub fn for_claim(
        uid: Uid,
        namespace: Name,
        name: Name,
        parsed: Result<ParsedRequest, InvalidRequest>,
        claim: ClaimView,
    ) -> Self {
        static TEXT: LazyLock<Arc<RequestText>> = LazyLock::new(Arc::default);
        static LABELS: LazyLock<Arc<Labels>> = LazyLock::new(Arc::default);
        static FINALIZERS: LazyLock<Arc<[Name]>> = LazyLock::new(Arc::default);

        Self {
            uid,
            namespace,
            name,
            version: Version(0),
            arrival: Micros(0),
            priority: 0,
            parsed,
            text: Arc::clone(&TEXT),
            labels: Arc::clone(&LABELS),
            worker_labels: None,
            owner: None,
            managed: true,
            attempt: Some(Attempt::Number(0)),
            gates: Gates {
                ours: (claim.phase == ClaimPhase::Pending).then_some(0),
                others: false,
            },
            granted: None,
            deleting: claim.counts_as_deleting(),
            finalizers: Arc::clone(&FINALIZERS),
            finalizer: false,
            node: None,
            progress: Progress::default(),
            claim: Some(claim),
            job: None,
            unknown_annotation: None,
        }
    }

    /// Returns the key segment of the worker that a label selects.
    pub(crate) fn worker(&self, label: &str) -> Option<&str> {
        self.worker_labels
            .as_ref()
            .and_then(|labels| labels.segments.get(label))
            .or_else(|| self.labels.get(label))
    }

    /// Discards the request's contents to save memory, and marks it invalid with `message`.
    pub(crate) fn discard_contents(&mut self, message: String) {
        self.parsed = Err(InvalidRequest(message.into()));
        self.labels = Arc::default();
        self.worker_labels = None;
        if let Some(claim) = &mut self.claim {
            claim.description = None;
            claim.user = None;
        }
        self.text = Arc::new(RequestText {
            attempt: self.text.attempt.clone(),
            ..RequestText::default()
        });
    }

    /// Returns `true` if the gate is open: a pod may run, a claim is no longer waiting, or a Job
    /// was resumed.
    pub fn is_gate_open(&self) -> bool {
        self.gates.ours.is_none()
    }

    /// Returns `true` if the controller must still write to the object after it has finished, to
    /// remove our finalizer or to delete the claim.
    pub fn needs_cleanup(&self) -> bool {
        self.finalizer || self.claim.is_some()
    }

    /// Returns the reuse settings, if this is a reusable claim.
    pub fn reuse(&self) -> Option<&Reuse> {
        self.claim.as_ref()?.reuse.as_ref()
    }

    /// Returns the kind of the object.
    pub fn kind(&self) -> HolderKind {
        match (&self.claim, &self.job) {
            (Some(_), _) => HolderKind::Claim,
            (None, Some(_)) => HolderKind::Job,
            (None, None) => HolderKind::Pod,
        }
    }

    /// Returns why this holder makes no progress, according to this version alone.
    pub fn stall(&self, now: Micros) -> Option<Stall> {
        let (stall, from) = self.stall_after_grant(Micros(0))?;
        (self.is_gate_open() && from <= now).then_some(stall)
    }

    /// Returns the state of a holder that was granted at this time, and the time from which it counts as a stall.
    pub fn stall_after_grant(&self, granted_at: Micros) -> Option<(Stall, Micros)> {
        if !self.is_gate_open() {
            let from = granted_at.after(GRANT_OVERDUE_AFTER);
            return self.claim.is_none().then_some((Stall::NotStarted, from));
        }
        if self.job.is_some_and(|job| job.suspended) && self.end() == End::Live {
            return Some((Stall::Suspended, Micros(0)));
        }

        let stall = self.progress.stall?;
        let from = self.progress.stall_from;
        // `PodScheduled` is already false while a pod is gated.
        Some(if stall == Stall::Unschedulable {
            (stall, from.max(granted_at.after(PROGRESS_WITHIN)))
        } else {
            (stall, from)
        })
    }
}

impl Stall {
    /// Returns the stall of a whole Job with these pods, and the time from which it applies.
    ///
    /// A Job makes progress as long as any of its live pods does, but it cannot finish while one is on
    /// a lost node.
    pub fn of_pods<'a>(pods: impl Iterator<Item = &'a RequestView>) -> Option<(Self, Micros)> {
        let live = pods.filter(|pod| pod.end() == End::Live);
        let stalls: Vec<Option<(Self, Micros)>> = live
            .map(|pod| Some((pod.progress.stall?, pod.progress.stall_from)))
            .collect();
        if let Some(lost) = stalls
            .iter()
            .flatten()
            .find(|(stall, _)| *stall == Self::NodeLost)
        {
            return Some(*lost);
        }

        let stalls: Vec<(Self, Micros)> = stalls.into_iter().collect::<Option<_>>()?;
        let from = stalls.iter().map(|(_, from)| *from).max()?;
        Some((
            stalls
                .iter()
                .map(|(stall, _)| *stall)
                .min_by_key(|stall| (!stall.is_unreachable(), *stall))?,
            from,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(phase: ClaimPhase, release: bool) -> RequestView {
        let claim = ClaimView {
            phase,
            release,
            ..ClaimView::default()
        };
        let parsed = Ok(ParsedRequest::default());
        RequestView::for_claim("uid".into(), "ns".into(), "c".into(), parsed, claim)
    }

    #[test]
    fn only_a_released_pending_claim_counts_as_deleting() {
        use ClaimPhase::{Denied, Granted, Pending, Released, Revoked, TimedOut};
        assert!(view(Pending, true).deleting);
        assert!(!view(Pending, false).deleting);
        for release in [false, true] {
            assert!(!view(Pending, release).is_gate_open());
            for phase in [Granted, Denied, TimedOut, Revoked, Released] {
                let view = view(phase, release);
                assert!(!view.deleting && view.is_gate_open(), "{view:?}");
            }
        }
    }

    #[test]
    fn claims_share_their_empty_fields() {
        let [one, other] = [false, true].map(|release| view(ClaimPhase::Pending, release));
        assert!(Arc::ptr_eq(&one.text, &other.text));
        assert!(Arc::ptr_eq(&one.labels, &other.labels));
        assert!(Arc::ptr_eq(&one.finalizers, &other.finalizers));
    }
}

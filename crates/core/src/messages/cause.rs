//! The cause of a wait, with its machine-readable reason and its message.

use std::sync::Arc;

use super::Reason;
use super::named_slots::{NAMES_MISSING, UNNAMED_HOLDERS};
use crate::data::bounds::REQUEST_NAMES_MAX;
use crate::data::{HolderKind, LimitKey, LimitKind, Name};

/// Advice for an oversized request. Raising the limit comes second, because the limit protects a
/// resource and applies to every request.
pub(super) const REQUEST_FEWER: &str =
    "request fewer, or raise spec.slots of that limit, for all its users";

/// Advice for a whole Job that a limit cannot serve. Nothing would resume a Job that was edited.
const MOVE_TO_TEMPLATE: &str =
    "move the annotation to spec.template.metadata of the Job, and recreate the Job";

/// Why a request cannot be granted now.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Cause {
    /// The request is new, or its previous attempt is still being cleaned up.
    Unsettled,
    /// The limit is full.
    NoRoom(LimitKey),
    /// The limit has free slots, but they are reserved for a request that precedes this one.
    Reserved(LimitKey),
    /// The limit does not exist.
    NotFound(LimitKey),
    /// The request is larger than the limit.
    ExceedsLimit(LimitKey),
    /// The request is larger than the limit's share per namespace.
    ExceedsShare(LimitKey),
    /// The request needs a rate limit, but the limit's slots do not refill.
    NoDecay(LimitKey),
    /// The limit is paused.
    Paused(LimitKey),
    /// A client's back-off suspends the rate limit.
    BackingOff(LimitKey),
    /// The request needs more slots than the limit has unpaused names.
    NamesPaused(LimitKey),
    /// The limit has slot names, but a holder has none, so any name may be in use.
    UnnamedHolders(LimitKey),
    /// The limit, or its family, has lost its slot names in a rollback.
    NamesMissing(LimitKey),
    /// With the slots of this limit, the request needs more names than one request may hold.
    TooManyNames(LimitKey),
    /// The namespace already holds its share of the limit.
    NamespaceFull(LimitKey),
    /// The limit does not serve this namespace.
    Forbidden(LimitKey),
    /// The limit requires proof that each pod has terminated, which a whole Job cannot provide.
    PodsOnly(LimitKey),
    /// The limit has slot names, which a whole Job cannot pass to its pods.
    NamedForPods(LimitKey),
    /// The limit counts pods until they are Ready, and a whole Job has no readiness.
    StartupForPods(LimitKey),
    /// The limit is being deleted.
    Deleting(LimitKey),
    /// The limit is new, and its running holders are being counted.
    NotCounted(LimitKey),
    /// The limit is quarantined; see its conditions for the reason.
    Quarantined(LimitKey),
    /// The limit's status cannot store another lease.
    LeasesFull(LimitKey),
    /// The pod's worker label is missing, empty or too long.
    WorkerUnknown(LimitKey, Name, Arc<str>),
    /// The family has reached its maximum number of workers.
    TooManyWorkers(LimitKey),
    /// The worker limit does not exist yet, or is outdated.
    ChildPending(LimitKey),
    /// Creating or updating the worker limit failed with this message and will be retried.
    ChildRefused(LimitKey, Arc<str>),
    /// Another object has the worker limit's name.
    NameTaken(LimitKey),
    /// The memory quota for requests is exhausted, for the namespace or in total.
    TooManyRequests,
    /// The pod has other scheduling gates. Slots are granted once only Sluice's gate remains.
    ForeignGate,
    /// The annotations are invalid.
    BadAnnotation(Arc<str>),
    /// The pod is being deleted.
    RequestDeleting,
    /// The API server rejects a write that the request needs: the patch that opens its gate, the
    /// patch that ends its attempt, or the status with its lease.
    RevealRefused(Arc<str>),
    /// The request timed out.
    TimedOut,
    /// A newer request with the same `only-latest` name replaced this one.
    Superseded,
    /// The ledger detected a reconcile loop and suspended the request temporarily.
    Endless,
}

impl Cause {
    /// Returns the cause for a pod or Job that the annotation `sluice.dev/release` of `limit` lists.
    pub(crate) fn released_while_gated(limit: &LimitKey) -> Self {
        let message = format!(
            "it was released from {limit} by force (annotation sluice.dev/release), so it would \
             run uncounted; delete it, and create it again. A Job counts a deleted pod towards its \
             backoffLimit"
        );
        Self::BadAnnotation(message.into())
    }

    /// Returns the name of the reason, in CamelCase.
    pub const fn reason(&self) -> &'static str {
        self.code().as_str()
    }

    /// Returns whether a user or administrator must act before the request can be granted.
    pub const fn needs_attention(&self) -> bool {
        self.code().needs_attention()
    }

    /// Returns the machine-readable reason.
    pub const fn code(&self) -> Reason {
        match self {
            Self::Unsettled => Reason::Pending,
            Self::NoRoom(_) => Reason::WaitingForSlots,
            Self::Reserved(_) => Reason::SlotsReserved,
            Self::NotFound(_) => Reason::LimitNotFound,
            // Clients already handle this reason, and these causes mean the same to them.
            Self::ExceedsLimit(_) | Self::ExceedsShare(_) | Self::TooManyNames(_) => {
                Reason::ExceedsLimit
            }
            Self::NoDecay(_) => Reason::NoDecay,
            Self::Paused(_) => Reason::LimitPaused,
            Self::BackingOff(_) => Reason::BackingOff,
            Self::NamesPaused(_) => Reason::NamesPaused,
            Self::UnnamedHolders(_) => Reason::UnnamedHolders,
            Self::NamesMissing(_) => Reason::NamesMissing,
            Self::NamespaceFull(_) => Reason::NamespaceFull,
            Self::Forbidden(_) => Reason::NamespaceNotAllowed,
            Self::PodsOnly(_) | Self::NamedForPods(_) | Self::StartupForPods(_) => Reason::PodsOnly,
            Self::Deleting(_) => Reason::LimitDeleting,
            Self::NotCounted(_) => Reason::LimitNotCounted,
            Self::Quarantined(_) => Reason::LimitQuarantined,
            Self::LeasesFull(_) => Reason::LeasesFull,
            Self::WorkerUnknown(..) => Reason::WorkerUnknown,
            Self::TooManyWorkers(_) => Reason::TooManyWorkers,
            Self::ChildPending(_) => Reason::LimitPending,
            Self::ChildRefused(..) => Reason::LimitNotCreated,
            Self::NameTaken(_) => Reason::NameTaken,
            Self::TooManyRequests => Reason::TooManyRequests,
            Self::ForeignGate => Reason::OtherGates,
            Self::BadAnnotation(_) => Reason::BadAnnotation,
            Self::RequestDeleting => Reason::Deleting,
            Self::RevealRefused(_) => Reason::RevealRefused,
            Self::TimedOut => Reason::SlotTimeout,
            Self::Superseded => Reason::Superseded,
            Self::Endless => Reason::ControllerError,
        }
    }

    /// Returns the limit or lock that the cause refers to.
    pub const fn limit(&self) -> Option<&LimitKey> {
        match self {
            Self::NoRoom(limit)
            | Self::Reserved(limit)
            | Self::NotFound(limit)
            | Self::ExceedsLimit(limit)
            | Self::ExceedsShare(limit)
            | Self::NoDecay(limit)
            | Self::Paused(limit)
            | Self::BackingOff(limit)
            | Self::NamesPaused(limit)
            | Self::UnnamedHolders(limit)
            | Self::NamesMissing(limit)
            | Self::TooManyNames(limit)
            | Self::NamespaceFull(limit)
            | Self::Forbidden(limit)
            | Self::PodsOnly(limit)
            | Self::NamedForPods(limit)
            | Self::StartupForPods(limit)
            | Self::Deleting(limit)
            | Self::NotCounted(limit)
            | Self::Quarantined(limit)
            | Self::LeasesFull(limit)
            | Self::WorkerUnknown(limit, ..)
            | Self::TooManyWorkers(limit)
            | Self::ChildPending(limit)
            | Self::ChildRefused(limit, _)
            | Self::NameTaken(limit) => Some(limit),
            Self::Unsettled
            | Self::TooManyRequests
            | Self::ForeignGate
            | Self::BadAnnotation(_)
            | Self::RequestDeleting
            | Self::RevealRefused(_)
            | Self::TimedOut
            | Self::Superseded
            | Self::Endless => None,
        }
    }

    /// Like [`Cause::sentence`], but words it for a claim, which has no annotations or labels, if
    /// `kind` is one.
    pub(crate) fn sentence_for(&self, kind: HolderKind) -> String {
        match (kind, self) {
            (HolderKind::Claim, Self::NotFound(limit)) => not_found(limit, "spec.ifMissing"),
            (HolderKind::Claim, Self::NoDecay(limit)) => no_decay(limit),
            (HolderKind::Claim, Self::WorkerUnknown(limit, ..)) => per_worker(limit),
            (HolderKind::Claim | HolderKind::Pod | HolderKind::Job, _) => self.sentence(),
        }
    }

    /// Returns the message without usage figures, which only the queue can supply.
    pub fn sentence(&self) -> String {
        match self {
            Self::Unsettled => {
                "the request is new, or its previous attempt is still being cleaned up".to_owned()
            }
            Self::NoRoom(limit) => match limit.kind {
                LimitKind::Limit => format!("{limit} has insufficient capacity"),
                LimitKind::Lock => format!("{limit} is held"),
            },
            Self::Reserved(limit) => {
                format!("capacity in {limit} is reserved for another request")
            }
            Self::NotFound(limit) => not_found(limit, "sluice.dev/if-missing"),
            Self::ExceedsLimit(limit) => {
                format!("requested more slots than {limit} has; {REQUEST_FEWER}")
            }
            Self::ExceedsShare(limit) => format!(
                "requested more slots of {limit} than one namespace may hold; request fewer, or \
                 raise spec.maxSlotsPerNamespace, which changes the share of every namespace"
            ),
            Self::NoDecay(limit) => format!("{}, or use sluice.dev/slots", no_decay(limit)),
            Self::Paused(limit) => format!("{limit} is paused"),
            Self::BackingOff(limit) => {
                format!("{limit} is suspended until a client's back-off ends")
            }
            Self::NamesPaused(limit) => format!(
                "requested more slots than {limit} has unpaused names; resume a name, or \
                 request fewer"
            ),
            Self::UnnamedHolders(limit) => format!("{limit} {UNNAMED_HOLDERS}"),
            Self::NamesMissing(limit) => format!("{limit} {NAMES_MISSING}"),
            Self::TooManyNames(limit) => format!(
                "requested more than {REQUEST_NAMES_MAX} named slots in total, including those \
                 of {limit}; request fewer"
            ),
            Self::NamedForPods(limit) => format!(
                "{limit} has slot names, which a whole Job cannot pass to its pods; {MOVE_TO_TEMPLATE}"
            ),
            Self::StartupForPods(limit) => format!(
                "{limit} counts pods until they are Ready (spec.startup), and a whole Job has \
                 no readiness; {MOVE_TO_TEMPLATE}"
            ),
            Self::NamespaceFull(limit) => format!(
                "this namespace has reached its share of {limit}; see its spec.maxSlotsPerNamespace"
            ),
            Self::Forbidden(limit) => {
                format!("{limit} does not serve this namespace; see its spec.allowedNamespaces")
            }
            Self::PodsOnly(limit) => format!(
                "{limit} releases slots only with proof that each pod has terminated \
                 (spec.releasePolicy: Confirmed), which a whole Job cannot provide; {MOVE_TO_TEMPLATE}"
            ),
            Self::Deleting(limit) => format!("{limit} is being deleted"),
            Self::NotCounted(limit) => {
                format!("{limit} is new; running pods are being counted")
            }
            Self::Quarantined(limit) => format!(
                "{limit} is quarantined; see its conditions for \
                 the reason"
            ),
            Self::LeasesFull(limit) => {
                format!(
                    "{limit} has reached the maximum number of holders that one object can \
                     store; split the limit"
                )
            }
            Self::WorkerUnknown(limit, label, why) => {
                format!("{}, but the pod's label {label} {why}", per_worker(limit))
            }
            Self::TooManyWorkers(limit) => {
                format!(
                    "{limit} has reached its maximum number of workers \
                     (spec.perWorker.maxWorkers); wait until one is idle, or raise the maximum"
                )
            }
            Self::ChildPending(limit) => format!("{limit} is being created or updated"),
            Self::ChildRefused(limit, why) => format!(
                "failed to create or update {limit} (object {}); Sluice will retry: {why}",
                limit.name
            ),
            Self::NameTaken(limit) => format!(
                "cannot create the limit for this worker: another object is named {}; rename or \
                 delete that object",
                limit.name
            ),
            Self::TooManyRequests => {
                "this namespace has too many waiting pods and claims, or they name too many \
                 limits; this request joins the queue when others have left it"
                    .to_owned()
            }
            Self::ForeignGate => {
                "the pod has other scheduling gates; Sluice grants slots once its own gate is \
                 the only one left"
                    .to_owned()
            }
            Self::BadAnnotation(why) => format!("the request is invalid: {why}"),
            Self::RequestDeleting => "the request is being deleted".to_owned(),
            Self::RevealRefused(why) => {
                format!("the API server rejected the controller's update: {why}")
            }
            Self::TimedOut => "the request timed out".to_owned(),
            Self::Superseded => "superseded by a newer request with the same name (annotation \
                 sluice.dev/only-latest, or spec.onlyLatest of a claim)"
                .to_owned(),
            Self::Endless => {
                "the controller detected a reconcile loop on this object and retries it every \
                 minute. This is a bug in Sluice"
                    .to_owned()
            }
        }
    }
}

fn no_decay(limit: &LimitKey) -> String {
    format!("{limit} has no spec.decay, so its slots would never refill; add spec.decay")
}

fn per_worker(limit: &LimitKey) -> String {
    format!("{limit} has separate slots for each worker")
}

/// Returns the message for a missing limit or lock. `option` is the request's way to ignore it.
fn not_found(limit: &LimitKey, option: &str) -> String {
    if let Some(meant) = limit.meant_as_slots() {
        return format!("{limit} does not exist; {meant}");
    }

    format!(
        "{}; correct the name if it is wrong; create it if it is new, or run without it \
         ({option}: Ignore)",
        does_not_exist(limit)
    )
}

/// Returns the message for a limit or lock that is known to have existed, so its name is correct.
pub fn was_deleted(limit: &LimitKey) -> String {
    format!("{limit} does not exist; it was deleted, and its requests wait until it is recreated")
}

/// Returns the statement that a limit or lock does not exist, without advice.
pub fn does_not_exist(limit: &LimitKey) -> String {
    match limit.intended_family() {
        Some(family) => format!(
            "{limit} does not exist, nor does a limit {} with spec.perWorker",
            family.text()
        ),
        None => format!("{limit} does not exist"),
    }
}

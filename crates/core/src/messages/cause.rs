//! Why a request waits: one cause at a time, in words for programs and for people.

use std::sync::Arc;

use super::Reason;
use crate::data::{LimitKey, LimitKind, Name};

/// What helps a request that is too large. The limit protects something, so it is not raised for one request.
pub(super) const ASK_FOR_FEWER: &str =
    "ask for fewer, or raise spec.slots, which changes the limit for all";

/// Why a request is not granted now.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Cause {
    /// It is new, or its previous attempt is still being cleaned up.
    Unsettled,
    /// The limit is full.
    NoRoom(LimitKey),
    /// There is room, but a request ahead has reserved it.
    Reserved(LimitKey),
    /// The limit does not exist.
    NotFound(LimitKey),
    /// It asks for more than the limit has.
    ExceedsLimit(LimitKey),
    /// It asks for more than one namespace may hold of the limit.
    ExceedsShare(LimitKey),
    /// It asks for a rate, but slots of the limit do not come back with time.
    NoDecay(LimitKey),
    /// The limit is paused.
    Paused(LimitKey),
    /// Its namespace holds as many of the limit's slots as it may.
    NamespaceFull(LimitKey),
    /// The limit does not serve this namespace.
    Forbidden(LimitKey),
    /// The limit wants proof that each pod has ended, which a whole Job cannot give.
    PodsOnly(LimitKey),
    /// The limit is being deleted.
    Deleting(LimitKey),
    /// The limit is new: its running holders are being counted.
    NotCounted(LimitKey),
    /// The limit cannot be used as it stands; its conditions say why.
    Quarantined(LimitKey),
    /// The limit has as many leases as a status can hold.
    LeasesFull(LimitKey),
    /// The pod has no label that names the worker, or one that no key can contain.
    WorkerUnknown(LimitKey, Name, Arc<str>),
    /// The family has as many workers as it may.
    TooManyWorkers(LimitKey),
    /// The derived limit does not exist yet.
    ChildPending(LimitKey),
    /// The derived limit could not be created, for this reason; it is tried again.
    ChildRefused(LimitKey, Arc<str>),
    /// Another object has the derived limit's name.
    NameTaken(LimitKey),
    /// The requests of its namespace, or all of them, take as much memory as they may.
    TooManyRequests,
    /// Other gates hold the pod; its slots are taken when ours is the last.
    ForeignGate,
    /// The annotations cannot be read.
    BadAnnotation(Arc<str>),
    /// The pod is being deleted.
    RequestDeleting,
    /// The API server refuses what the controller has to write for the request: the patch that opens its gate, the patch that
    /// ends its attempt, or its lease.
    RevealRefused(Arc<str>),
    /// Its timeout has passed.
    TimedOut,
    /// A newer request of the same name has taken its place.
    Superseded,
    /// The ledger was stuck in a loop over it, and ignores it for a while.
    Endless,
}

impl Cause {
    /// One CamelCase word.
    pub const fn reason(&self) -> &'static str {
        self.code().as_str()
    }

    /// Returns the machine-readable reason.
    pub const fn code(&self) -> Reason {
        self.kind().0
    }

    /// A user or an operator has to do something before the request can be granted.
    pub const fn needs_attention(&self) -> bool {
        self.kind().1
    }

    /// Its reason, and whether it needs attention.
    const fn kind(&self) -> (Reason, bool) {
        match self {
            Self::Unsettled => (Reason::Pending, false),
            Self::NoRoom(_) => (Reason::WaitingForSlots, false),
            Self::Reserved(_) => (Reason::SlotsReserved, false),
            Self::NotFound(_) => (Reason::LimitNotFound, true),
            // Programs know this reason, and it means the same to them.
            Self::ExceedsLimit(_) | Self::ExceedsShare(_) => (Reason::ExceedsLimit, true),
            Self::NoDecay(_) => (Reason::NoDecay, true),
            Self::Paused(_) => (Reason::LimitPaused, false),
            Self::NamespaceFull(_) => (Reason::NamespaceFull, false),
            Self::Forbidden(_) => (Reason::NamespaceNotAllowed, true),
            Self::PodsOnly(_) => (Reason::PodsOnly, true),
            Self::Deleting(_) => (Reason::LimitDeleting, false),
            Self::NotCounted(_) => (Reason::LimitNotCounted, false),
            Self::Quarantined(_) => (Reason::LimitQuarantined, true),
            Self::LeasesFull(_) => (Reason::LeasesFull, true),
            Self::WorkerUnknown(..) => (Reason::WorkerUnknown, true),
            Self::TooManyWorkers(_) => (Reason::TooManyWorkers, true),
            Self::ChildPending(_) => (Reason::LimitPending, false),
            Self::ChildRefused(..) => (Reason::LimitNotCreated, true),
            Self::NameTaken(_) => (Reason::NameTaken, true),
            Self::TooManyRequests => (Reason::TooManyRequests, true),
            Self::ForeignGate => (Reason::OtherGates, false),
            Self::BadAnnotation(_) => (Reason::BadAnnotation, true),
            Self::RequestDeleting => (Reason::Deleting, false),
            Self::RevealRefused(_) => (Reason::RevealRefused, true),
            Self::TimedOut => (Reason::SlotTimeout, false),
            Self::Superseded => (Reason::Superseded, false),
            Self::Endless => (Reason::ControllerError, true),
        }
    }

    /// The limit or lock that it is about.
    pub const fn limit(&self) -> Option<&LimitKey> {
        match self {
            Self::NoRoom(limit)
            | Self::Reserved(limit)
            | Self::NotFound(limit)
            | Self::ExceedsLimit(limit)
            | Self::ExceedsShare(limit)
            | Self::NoDecay(limit)
            | Self::Paused(limit)
            | Self::NamespaceFull(limit)
            | Self::Forbidden(limit)
            | Self::PodsOnly(limit)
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

    /// One sentence, without the numbers that only the queue knows.
    pub fn sentence(&self) -> String {
        match self {
            Self::Unsettled => {
                "just created, or its previous attempt is still being cleaned up".to_owned()
            }
            Self::NoRoom(limit) => match limit.kind {
                LimitKind::Limit => format!("{limit} has no room"),
                LimitKind::Lock => format!("{limit} is held"),
            },
            Self::Reserved(limit) => {
                format!("room in {limit} is reserved for a request that goes before it")
            }
            Self::NotFound(limit) => match limit.meant_as_slots() {
                Some(meant) => format!("{limit} does not exist; {meant}"),
                None => format!(
                    "{limit} does not exist; create it, or run without it (if-missing: Ignore)"
                ),
            },
            Self::ExceedsLimit(limit) => {
                format!("it asks for more slots than {limit} has; {ASK_FOR_FEWER}")
            }
            Self::ExceedsShare(limit) => format!(
                "it asks for more slots of {limit} than one namespace may hold; ask for fewer, or raise spec.maxSlotsPerNamespace, which changes the share of all"
            ),
            Self::NoDecay(limit) => format!(
                "{limit} has no spec.decay, so its slots would never come back; add spec.decay, or use sluice.dev/slots"
            ),
            Self::Paused(limit) => format!("{limit} is paused"),
            Self::NamespaceFull(limit) => format!(
                "this namespace may hold no more slots of {limit}; see its spec.maxSlotsPerNamespace"
            ),
            Self::Forbidden(limit) => {
                format!("{limit} does not serve this namespace; see its spec.allowedNamespaces")
            }
            Self::PodsOnly(limit) => format!(
                "{limit} releases slots only with proof that each pod has ended (spec.releasePolicy: Confirmed), and a whole Job has no such proof; write the annotation into spec.template.metadata of the Job"
            ),
            Self::Deleting(limit) => format!("{limit} is being deleted"),
            Self::NotCounted(limit) => {
                format!("{limit} is new; the pods that already run are being counted")
            }
            Self::Quarantined(limit) => format!("{limit} is quarantined; its conditions say why"),
            Self::LeasesFull(limit) => {
                format!("{limit} has as many holders as one object can store; split the limit")
            }
            Self::WorkerUnknown(limit, label, why) => {
                format!("{limit} has separate slots for each worker, but the pod's label {label} {why}")
            }
            Self::TooManyWorkers(limit) => {
                format!("{limit} has as many workers as its spec.perWorker.maxWorkers allows")
            }
            Self::ChildPending(limit) => format!("{limit} is being created"),
            Self::ChildRefused(limit, why) => format!(
                "{limit} (object {}) could not be created; Sluice will try again: {why}",
                limit.name
            ),
            Self::NameTaken(limit) => format!(
                "the limit of this worker cannot be created, because another object is called {}; rename or delete that one",
                limit.name
            ),
            Self::TooManyRequests => {
                "this namespace has too many waiting pods and claims, or they name too many limits; this one joins the queue when others have left it"
                    .to_owned()
            }
            Self::ForeignGate => {
                "the pod has other scheduling gates; Sluice takes slots when its own gate is the last one"
                    .to_owned()
            }
            Self::BadAnnotation(why) => format!("the request is invalid: {why}"),
            Self::RequestDeleting => "it is being deleted".to_owned(),
            Self::RevealRefused(why) => {
                format!("the API server refuses to let the controller update it: {why}")
            }
            Self::TimedOut => "it waited longer than its timeout".to_owned(),
            Self::Superseded => {
                "a newer request of the same name has taken its place (annotation sluice.dev/only-latest; of a claim, spec.onlyLatest)"
                    .to_owned()
            }
            Self::Endless => {
                "the controller got stuck on this object. This is a bug in Sluice; it tries again every minute"
                    .to_owned()
            }
        }
    }
}

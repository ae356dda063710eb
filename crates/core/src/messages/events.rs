//! Messages of Kubernetes events on limits, pods and claims.
//!
//! `ledger/event_recorder.rs` decides whether to emit an event.

use super::conditions::mode_effect;
use super::text::duration;
use super::{Cause, NO_PODS, NameConflict, Quarantine, WaitMessage, how_to_resume, reason_suffix};
use crate::data::{BlockingPods, HolderKind, LimitKey, Mode, Span, Token};

/// The content of an event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum EventMessage {
    /// A request is waiting, with its cause, its message and the old pods that the message names.
    Waiting(Cause, String, Option<BlockingPods>),
    /// Some requests waiting for this limit did not get an individual event.
    ManyWaiting(LimitKey, usize),
    /// A request that had a waiting event was granted after this many seconds.
    Granted(HolderKind, u64),
    /// A request timed out, with this message.
    TimedOut(WaitMessage),
    /// A pod or Job fails without running, because it timed out or was superseded.
    GaveUp(Cause, WaitMessage),
    /// The API server rejected the patch that raises an attempt, with this message.
    AbortRefused(String),
    /// The request was edited after its grant, which has no effect.
    EditedTooLate,
    /// A pod has an annotation key that resembles one of Sluice's, as this message explains.
    UnknownAnnotation(String),
    /// A Job that holds slots is suspended.
    Suspended,
    /// A Job that holds slots has no pods.
    NoPods,
    /// The API server rejected the patch that marks a Job as failed, with this message.
    FailRefused(String),
    /// This holder's slots were released without proof of its termination.
    Freed(HolderKind, String),
    /// This holder's slots were released at an administrator's request.
    FreedByOperator(String),
    /// The slots of a pod that stayed terminating were released.
    FreedTerminating(String),
    /// A pod was not Ready within the timeout of this startup limit.
    StartupTimeout(LimitKey, Span),
    /// A running pod has an implausibly high token.
    ImplausibleToken(LimitKey, Token),
    /// An adopted holder has a slot name that another holder has too.
    NameConflict(NameConflict),
    /// A setting of a family matches no pod, as this message explains.
    UnmatchedSetting(String),
    /// A user's edit of a worker limit was reverted.
    EditReverted { family: LimitKey, worker: LimitKey },
    /// A limit was deleted while it had this many holders.
    GoneWhileHeld(usize),
    /// A restored backup reverted a limit to an older version.
    BackupRestored,
    /// A limit entered quarantine.
    Quarantined(Quarantine),
    /// A limit left quarantine.
    QuarantineEnded,
    /// The mode of a limit, lock or family changed to this one, with the reason for a pause.
    ModeChanged(LimitKey, Mode, Option<String>),
}

impl EventMessage {
    /// The reason of [`Self::Granted`].
    pub(crate) const GRANTED_REASON: &str = "SlotsGranted";

    /// Returns whether the event's type is `Warning`.
    pub(crate) const fn is_warning(&self) -> bool {
        self.kind().1
    }

    /// Returns whether the event reports that a pod or Job fails without running.
    pub(crate) const fn is_failure(&self) -> bool {
        matches!(self, Self::GaveUp(..))
    }

    /// Returns the event's reason, in CamelCase.
    pub(crate) const fn reason(&self) -> &'static str {
        self.kind().0
    }

    /// Returns the reason and whether the event is a warning.
    const fn kind(&self) -> (&'static str, bool) {
        match self {
            Self::Waiting(cause, ..) => (cause.reason(), cause.needs_attention()),
            Self::GaveUp(cause, _) => (cause.reason(), true),
            Self::ManyWaiting(..) => ("ManyWaiting", false),
            Self::Granted(..) => (Self::GRANTED_REASON, false),
            Self::TimedOut(_) => ("SlotTimeout", true),
            Self::AbortRefused(_) => ("AbortRefused", true),
            Self::EditedTooLate => ("RequestSettled", true),
            Self::UnknownAnnotation(_) => ("UnknownAnnotation", true),
            Self::Suspended => ("SlotsKept", true),
            Self::NoPods => ("NoPods", true),
            Self::FailRefused(_) => ("FailRefused", true),
            Self::Freed(HolderKind::Claim, _) => ("ClaimEnded", true),
            Self::Freed(HolderKind::Pod | HolderKind::Job, _) => ("PresumedRelease", true),
            Self::FreedTerminating(_) => ("PresumedRelease", true),
            Self::StartupTimeout(..) => ("StartupTimeout", true),
            Self::FreedByOperator(_) => ("ForcedRelease", true),
            Self::ImplausibleToken(..) => ("TokenDisbelieved", true),
            Self::NameConflict(_) => ("NameConflict", true),
            Self::UnmatchedSetting(_) => ("UnmatchedSetting", true),
            Self::EditReverted { .. } => ("EditReverted", true),
            Self::GoneWhileHeld(_) => ("GoneWhileHeld", true),
            Self::BackupRestored => ("BackupRestored", true),
            Self::Quarantined(_) => ("Quarantined", true),
            Self::QuarantineEnded => ("QuarantineEnded", false),
            Self::ModeChanged(_, Mode::Active, _) => ("Activated", false),
            Self::ModeChanged(_, Mode::Paused, _) => ("Paused", false),
            Self::ModeChanged(_, Mode::Disabled, _) => ("Disabled", false),
        }
    }

    /// Returns the limit or lock that the message names as the cause of a wait.
    pub(crate) fn limit(&self) -> Option<&LimitKey> {
        if let Self::Waiting(cause, ..) = self {
            cause.limit()
        } else if let Self::TimedOut(message) | Self::GaveUp(_, message) = self {
            message.limit.as_ref()
        } else {
            None
        }
    }

    /// Returns the old pods that the message names.
    pub(crate) fn old_pods(&self) -> Option<&BlockingPods> {
        let Self::Waiting(_, _, old_pods) = self else {
            return None;
        };
        old_pods.as_ref()
    }

    /// Returns the event's message.
    pub(crate) fn note(self) -> String {
        match self {
            Self::TimedOut(message) | Self::GaveUp(_, message) => message.text,
            Self::Waiting(_, note, _)
            | Self::UnknownAnnotation(note)
            | Self::UnmatchedSetting(note) => note,
            Self::EditReverted { family, worker } => format!(
                "reverted an edit, because every field except spec.slots follows {family}; edit \
                 that limit instead. To pause only this worker, run `sluice pause {} -n {}`",
                worker.short(),
                worker.namespace
            ),
            Self::ManyWaiting(key, waiting) => format!(
                "{waiting} pods and claims are waiting for {key}; events for some of them were \
                 suppressed"
            ),
            Self::Granted(kind, seconds) => {
                let suffix = match kind {
                    HolderKind::Pod => "; the pod can be scheduled",
                    HolderKind::Claim => "",
                    HolderKind::Job => "; the Job can start",
                };
                format!("granted after {seconds} s{suffix}")
            }
            Self::AbortRefused(message) => format!(
                "failed to cancel this grant: the API server rejected the update of \
                 sluice.dev/attempt: {message}. Its slots remain allocated until the update \
                 succeeds, or until you delete it. A Job counts a deleted pod towards its \
                 backoffLimit"
            ),
            Self::EditedTooLate => {
                "the request was edited after it was granted; the edit has no effect".to_owned()
            }
            Self::Suspended => {
                "the Job is suspended but keeps its slots until it finishes; resume it, or \
                 delete it to release them"
                    .to_owned()
            }
            Self::NoPods => format!(
                "the Job has its slots, but {NO_PODS}. It keeps its slots until it finishes or \
                 is deleted"
            ),
            Self::FailRefused(message) => format!(
                "the Job timed out waiting for slots, but the API server rejected the patch to \
                 mark it failed: {message}. It remains suspended"
            ),
            Self::Freed(HolderKind::Claim, holder) => format!(
                "released the slots of {holder} without a release by the holder: the lease \
                 expired, or the claim was revoked or deleted"
            ),
            Self::Freed(HolderKind::Pod | HolderKind::Job, holder) => format!(
                "released the slots of {holder} without confirmation that the pod terminated: \
                 no controller was running at the time, the pod was force-deleted, or its \
                 kubelet did not report the termination"
            ),
            Self::FreedTerminating(holder) => format!(
                "released the slots of {holder}, which was still terminating after its grace \
                 period and spec.terminatingTimeoutSeconds; it may still be running on its node"
            ),
            Self::StartupTimeout(key, timeout) => format!(
                "pod was not Ready within {}; released its slots of {key}. The pod was not stopped",
                duration(timeout)
            ),
            Self::FreedByOperator(holder) => format!(
                "released the slots of {holder} at an administrator's request (annotation \
                 sluice.dev/release)"
            ),
            Self::ImplausibleToken(key, token) => format!(
                "a running pod has token {} for {key}, which is implausibly high; the pod is \
                 counted, but its token is ignored",
                token.0
            ),
            Self::NameConflict(conflict) => conflict.to_string(),
            Self::GoneWhileHeld(holders) => {
                let plural = if holders == 1 { "" } else { "s" };
                format!(
                    "deleted while it had {holders} holder{plural}. Holders keep running, and \
                 waiting pods keep waiting. If you recreate it, the running holders are counted \
                 before anything is granted"
                )
            }
            Self::BackupRestored => {
                "the API server returned an older version than before, so a backup was \
                 restored. Running pods are counted before anything is granted"
                    .to_owned()
            }
            Self::Quarantined(why) => {
                let why = why.message();
                format!("{why}. Nothing is granted here until then; other limits are not affected")
            }
            Self::QuarantineEnded => {
                "quarantine ended; grants resume once running pods are counted".to_owned()
            }
            Self::ModeChanged(key, mode, reason) => mode_changed(&key, mode, reason.as_deref()),
        }
    }
}

/// Returns the message for a new mode, with the command that restores `Active`.
fn mode_changed(key: &LimitKey, mode: Mode, reason: Option<&str>) -> String {
    let reason = reason_suffix(reason);
    let change = format!(
        "mode set to {}: {}{reason}",
        mode.as_str(),
        mode_effect(mode)
    );
    match mode {
        Mode::Active => change,
        Mode::Paused | Mode::Disabled => format!("{change}; {}", how_to_resume(key)),
    }
}

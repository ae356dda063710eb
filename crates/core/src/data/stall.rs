//! The causes for which a holder retains its slots without doing its work.
//!
//! Events, metrics and the CLI all classify holders through [`RequestView::stall`], and take the
//! wording from `messages/stall.rs`. No decision about slots depends on a stall.

use super::bounds::PROGRESS_WITHIN;
use super::request_view::{End, RequestView};
use super::time::Micros;

/// The reason that a holder makes no progress.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Stall {
    /// A container keeps crashing.
    CrashLoopBackOff,
    /// An image cannot be pulled.
    ImagePull,
    /// A container cannot be created, for example because a Secret is missing.
    ContainerConfig,
    /// The pod's node has stopped reporting.
    NodeLost,
    /// The pod fits no node.
    Unschedulable,
    /// The pod has a node but starts no container, for example because a volume is missing.
    NotStarted,
    /// The main container has terminated, and another container keeps the pod running.
    SidecarOnly,
    /// The pod's grace period has elapsed, and its kubelet has not reported its termination.
    NotTerminating,
    /// The pod has terminated or vanished without confirmation from its kubelet.
    Unconfirmed,
    /// The Job was suspended after its grant.
    Suspended,
    /// The Job is unfinished and has no pod.
    NoPods,
    /// The claim was deleted without a release.
    ClaimDeleted,
}

impl Stall {
    /// Returns the name of the cause, as in metric labels.
    pub const fn name(self) -> &'static str {
        match self {
            Self::CrashLoopBackOff => "CrashLoopBackOff",
            Self::ImagePull => "ImagePull",
            Self::ContainerConfig => "ContainerConfig",
            Self::NodeLost => "NodeLost",
            Self::Unschedulable => "Unschedulable",
            Self::NotStarted => "NotStarted",
            Self::SidecarOnly => "SidecarOnly",
            Self::NotTerminating => "NotTerminating",
            Self::Unconfirmed => "Unconfirmed",
            Self::Suspended => "Suspended",
            Self::NoPods => "NoPods",
            Self::ClaimDeleted => "ClaimDeleted",
        }
    }

    /// Returns `true` if the holder's containers may be running on a node that does not respond.
    /// Deleting such a holder frees nothing.
    pub const fn is_unreachable(self) -> bool {
        matches!(
            self,
            Self::NodeLost | Self::NotTerminating | Self::Unconfirmed
        )
    }

    /// Returns the stall of a whole Job with these pods, and the time from which it applies.
    ///
    /// A Job makes progress as long as any of its live pods does, but it cannot finish while one is on
    /// a lost node.
    pub fn of_pods<'a>(pods: impl Iterator<Item = &'a RequestView>) -> Option<(Self, Micros)> {
        let live = pods.filter(|pod| pod.end() == End::Live);
        let stalls = live.map(|pod| Some((pod.progress.stall?, pod.progress.stall_from)));
        let stalls: Vec<Option<(Self, Micros)>> = stalls.collect();
        if let Some(lost) = stalls.iter().flatten().find(|it| it.0 == Self::NodeLost) {
            return Some(*lost);
        }

        let stalls: Vec<(Self, Micros)> = stalls.into_iter().collect::<Option<_>>()?;
        let from = stalls.iter().map(|it| it.1).max()?;
        let stalls = stalls.iter().map(|it| it.0);
        Some((stalls.min_by_key(|it| (!it.is_unreachable(), *it))?, from))
    }
}

impl RequestView {
    /// Returns why this holder makes no progress, according to this version alone.
    pub fn stall(&self, now: Micros) -> Option<Stall> {
        let (stall, from) = self.stall_after_grant(Micros(0))?;
        (from <= now).then_some(stall)
    }

    /// Returns the state of a holder that was granted at this time, and the time from which it counts as a stall.
    pub fn stall_after_grant(&self, granted_at: Micros) -> Option<(Stall, Micros)> {
        if !self.is_gate_open() {
            return None;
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

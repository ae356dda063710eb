//! Describes why a holder is stuck.
//!
//! An event outlasts the state that it reports, and the ledger has read neither the holder's node
//! nor its template. Messages therefore refer to `sluice why` for the fix.

use super::text::duration;
use crate::data::{Lease, LimitKey, LimitKind, Name, Stall};

/// The location of a stall, as far as the caller has read it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StallLocation {
    /// The affected pod.
    pub pod: Option<Name>,
    /// That pod's node, if it is not ready.
    pub lost_node: Option<Name>,
}

impl Stall {
    /// Returns the problem as a message states it.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::CrashLoopBackOff => "CrashLoopBackOff",
            Self::ImagePull => "cannot pull its image",
            Self::ContainerConfig => "cannot create its container",
            Self::NodeLost => "its node is not responding",
            Self::Unschedulable => "cannot be scheduled",
            Self::NotStarted => "has not started its containers",
            Self::SidecarOnly => "is kept running only by a sidecar",
            Self::NotTerminating => "was deleted, but its kubelet has not reported its termination",
            Self::Unconfirmed => "has terminated without confirmation from its kubelet",
            Self::Suspended => "suspended",
            Self::NoPods => "has no running pod",
            Self::ClaimDeleted => "was deleted without a release",
        }
    }

    /// Returns the command that explains how to free the slots of a stuck holder.
    pub fn command(self, limit: &LimitKey) -> String {
        let prefix = match limit.kind {
            LimitKind::Limit => "climit/",
            LimitKind::Lock => "",
        };
        format!(
            "sluice why {prefix}{} -n {}",
            limit.short(),
            limit.namespace
        )
    }

    /// Formats [`Self::command`] as an instruction.
    pub fn remedy(self, limit: &LimitKey) -> String {
        format!("for the fix, run `{}`", self.command(limit))
    }
}

impl Lease {
    /// Returns the longest time for which a pod or Job that is gone retains this lease, such as
    /// `released within 45s`.
    pub fn describe_release(&self) -> Option<String> {
        let linger = self.linger.filter(|linger| linger.0 > 0)?;
        Some(format!("released within {}", duration(linger)))
    }

    /// Returns the longest time for which a deleted claim retains this lease, such as
    /// `expires within 3h 59m`.
    pub fn describe_expiry(&self) -> Option<String> {
        let minutes = self.linger?.0.div_ceil(60_000);
        Some(match minutes / 60 {
            0 => format!("expires within {minutes}m"),
            hours => format!("expires within {hours}h {}m", minutes % 60),
        })
    }
}

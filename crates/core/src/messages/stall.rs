//! Describes why a holder is stuck, and how to free its slots.

use crate::data::{HolderKind, Lease, LimitKey, Stall};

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

    /// Returns the command that frees the slots of `lease`.
    pub fn command(self, limit: &LimitKey, lease: &Lease) -> String {
        let (kind, name, namespace) = (lease.kind.word(), &lease.name, &lease.namespace);
        let reason = if self.is_unreachable() {
            "containers have stopped"
        } else if self == Self::ClaimDeleted {
            "claim was deleted"
        } else if lease.kind == HolderKind::Claim {
            "holder is stuck"
        } else {
            return format!("kubectl delete {kind} {name} -n {namespace}");
        };
        // A StatefulSet reuses pod names, so a name could select the successor by the time the
        // command runs.
        format!(
            "sluice release {} -n {} --holder {} --force --reason '{reason}'",
            limit.short(),
            limit.namespace,
            lease.uid
        )
    }

    /// Returns the advice that goes with [`Self::command`].
    pub fn remedy(self, limit: &LimitKey, lease: &Lease) -> String {
        let advice = if self.is_unreachable() {
            "make sure that its containers have stopped, then"
        } else if self == Self::ClaimDeleted {
            "make sure that its work has stopped, then"
        } else if self == Self::Suspended {
            "resume it, or"
        } else {
            "fix it, or"
        };
        format!("{advice} run `{}`", self.command(limit, lease))
    }
}

impl Lease {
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

//! Describes why a holder is stuck, and how to free its slots.

use crate::data::{HolderKind, Lease, LimitKey, LimitKind, Name, Stall};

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

    /// Returns what to do first, and the command that frees the slots of `lease`.
    ///
    /// A released holder is never counted again, so only one that cannot restart is released. Any
    /// other is terminated instead.
    pub fn steps(
        self,
        limit: &LimitKey,
        lease: &Lease,
        at: &StallLocation,
    ) -> (&'static str, String) {
        const STOPPED: &str = "make sure that its containers have stopped, then";

        let kind = lease.kind.word();
        let name = &lease.name;
        let namespace = &lease.namespace;
        let target = format!("{} -n {}", limit.short(), limit.namespace);

        if let Some(node) = &at.lost_node {
            let taint = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";
            return (
                "restore the node, or power it off and taint it until it is repaired, deleting any pod that remains:",
                format!("kubectl taint node {node} {taint}"),
            );
        }

        let is_unconfirmed = self.is_unreachable() && self != Self::NodeLost;
        match (lease.kind, &at.pod) {
            _ if self == Self::ClaimDeleted => lease.release_steps(limit, "claim was deleted"),
            (HolderKind::Pod, _) if is_unconfirmed => (
                STOPPED,
                lease.release_command(limit, "containers have stopped"),
            ),
            (_, Some(pod)) if is_unconfirmed => (
                STOPPED,
                format!("kubectl delete pod {pod} -n {namespace} --force"),
            ),
            (HolderKind::Claim, Some(pod)) if !self.is_unreachable() => (
                "fix it, or",
                format!("kubectl delete pod {pod} -n {namespace}"),
            ),
            (HolderKind::Pod | HolderKind::Job, _) if !self.is_unreachable() => {
                let advice = if self == Self::Suspended {
                    "resume it, or"
                } else {
                    "fix it, or"
                };
                (
                    advice,
                    format!("kubectl delete {kind} {name} -n {namespace}"),
                )
            }
            _ if limit.kind == LimitKind::Lock => ("for the fix,", format!("sluice why {target}")),
            _ => ("for the fix,", format!("sluice why climit/{target}")),
        }
    }

    /// Returns the command of [`Self::steps`] if the location is unknown.
    pub fn command(self, limit: &LimitKey, lease: &Lease) -> String {
        self.steps(limit, lease, &StallLocation::default()).1
    }

    /// Returns the advice that goes with [`Self::command`].
    pub fn remedy(self, limit: &LimitKey, lease: &Lease) -> String {
        self.remedy_at(limit, lease, &StallLocation::default())
    }

    /// Formats [`Self::steps`] as one instruction.
    pub fn remedy_at(self, limit: &LimitKey, lease: &Lease, at: &StallLocation) -> String {
        let (advice, command) = self.steps(limit, lease, at);
        format!("{advice} run `{command}`")
    }
}

impl Lease {
    /// Returns the precondition of a forced release, and its command.
    pub fn release_steps(&self, limit: &LimitKey, reason: &str) -> (&'static str, String) {
        (
            "make sure that its work has stopped, then",
            self.release_command(limit, reason),
        )
    }

    fn release_command(&self, limit: &LimitKey, reason: &str) -> String {
        // A StatefulSet reuses pod names, so a name could select the successor by the time the
        // command runs.
        format!(
            "sluice release {} -n {} --holder {} --force --reason '{reason}'",
            limit.short(),
            limit.namespace,
            self.uid
        )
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

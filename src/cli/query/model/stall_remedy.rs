//! Advice on how to free the slots of a stuck holder.
//!
//! A command is suggested in two cases: for a holder that nothing recreates, and for one whose
//! end no controller can observe. Otherwise the outcome depends on a template or on the state of
//! a machine, so the advice names the options. Tested in `tests/it/cli/unhealthy.rs`.

use super::health::Problem;
use crate::cli::command_line::{CommandLine, changes, manual};
use crate::ledger::{HolderKind, Lease, LimitKey, Stall};

/// The advice for a stuck holder.
pub(in crate::cli) struct Remedy {
    /// An imperative, which contains `command`.
    pub(in crate::cli) advice: String,
    pub(in crate::cli) command: Option<CommandLine>,
}

impl Remedy {
    pub(in crate::cli) fn of(
        stall: Stall,
        problem: &Problem,
        limit: &LimitKey,
        lease: &Lease,
    ) -> Self {
        if problem.location.lost_node.is_some() {
            return Self::dead_holder(
                "restore the node, or power it off and mark it out of service",
            );
        }
        if stall == Stall::Unconfirmed && lease.kind == HolderKind::Pod {
            return Self::release(limit, lease, "containers have stopped");
        }
        if stall == Stall::ClaimDeleted || stall.is_unreachable() {
            return Self::dead_holder("wait, or force its release once its work has stopped");
        }

        let (kind, name) = match (lease.kind, &problem.location.pod) {
            (HolderKind::Claim, Some(pod)) => (HolderKind::Pod, pod),
            (kind, _) => (kind, &lease.name),
        };
        let fix = match stall {
            Stall::Suspended => "resume it",
            _ => "fix it",
        };
        let word = kind.word();
        let options = match &problem.owner {
            None => {
                let command = changes::delete(kind, name.as_str(), lease.namespace.as_str());
                return Self {
                    advice: format!("{fix}, or discard its unfinished work with `{command}`"),
                    command: Some(command),
                };
            }
            Some(job) if problem.is_owned_by_job => format!(
                "{fix}, or delete {job}, which stops all its pods. If you delete only the pod, the \
                 Job repeats its work in a new one"
            ),
            Some(owner) => format!(
                "{fix}, or delete the {word}, which stops its work. {owner} creates the next one \
                 from its template, so correct any fault there first"
            ),
        };
        Self::options(&options, manual("runbook.md#sluiceholderstuck"))
    }

    /// Returns the forced release of a holder whose end no controller can observe.
    pub(in crate::cli) fn release(limit: &LimitKey, lease: &Lease, reason: &str) -> Self {
        let command = changes::force_release(limit, lease, reason);
        Self {
            advice: format!(
                "make sure that its work has stopped, or that will overlap with the next holder, \
                 then run `{command}`"
            ),
            command: Some(command),
        }
    }

    /// Returns options for a holder whose work may have stopped, or may continue unobserved.
    fn dead_holder(options: &str) -> Self {
        Self::options(options, manual("runbook.md#release-a-dead-holder"))
    }

    fn options(options: &str, link: String) -> Self {
        Self {
            advice: format!("{options}; see {link}"),
            command: None,
        }
    }
}

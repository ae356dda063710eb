//! Advice on how to free the slots of a stuck holder.
//!
//! A command is suggested in two cases: for a holder that nothing recreates, and for one whose
//! end no controller can observe. If the outcome depends on a template, the advice names the
//! options, and if it depends on the state of a machine, only the manual's section. Tested in
//! `tests/it/cli/why/unhealthy.rs`.

use super::diagnosis::Diagnosis;
use super::health::HolderProblem;
use crate::cli::command_line::{CommandLine, changes};
use crate::ledger::{HolderKind, Lease, LimitKey, Stall, manual};

/// The advice for a stuck holder.
pub(crate) struct Remedy {
    /// The options, one of which contains `command`, and the link.
    pub(crate) advice: Diagnosis,
    pub(crate) command: Option<CommandLine>,
}

impl Remedy {
    pub(crate) fn of(
        stall: Stall,
        problem: &HolderProblem,
        limit: &LimitKey,
        lease: &Lease,
    ) -> Self {
        if problem.location.lost_node.is_some() {
            return Self::dead_holder();
        }
        if stall == Stall::Unconfirmed && lease.kind == HolderKind::Pod {
            return Self::release(limit, lease, "containers have stopped");
        }
        if stall == Stall::ClaimDeleted || stall.is_unreachable() {
            return Self::dead_holder();
        }

        let (kind, name) = match (lease.kind, &problem.location.pod) {
            (HolderKind::Claim, Some(pod)) => (HolderKind::Pod, pod),
            (kind, _) => (kind, &lease.name),
        };
        let word = kind.word();
        let fix = match stall {
            Stall::Suspended => format!("resume {word} {name}"),
            _ => "fix the cause".to_owned(),
        };
        let deletion = match &problem.owner {
            None => {
                let command = changes::delete(kind, name.as_str(), lease.namespace.as_str());
                let discard = format!("discard the unfinished work with `{command}`");
                return Self::with_command(vec![fix, discard], command);
            }
            Some(job) if problem.is_owned_by_job => format!(
                "delete {job}, which stops all its pods. Deleting only a pod counts towards its \
                 backoffLimit"
            ),
            Some(owner) => format!(
                "delete the {word}, which stops its work. {owner} creates the next one from its \
                 template, so correct that first"
            ),
        };
        Self::with_link(vec![fix, deletion], manual("runbook.md#sluiceholderstuck"))
    }

    /// Returns the forced release of a holder whose end no controller can observe.
    pub(crate) fn release(limit: &LimitKey, lease: &Lease, reason: &str) -> Self {
        let command = changes::force_release(limit, lease, reason);
        let option = format!(
            "make sure that the work of {} has stopped, or it will overlap with the next holder, \
             then run `{command}`",
            lease.name
        );
        Self::with_command(vec![option], command)
    }

    /// Returns only the link for a holder whose work may have stopped, or may continue unobserved.
    fn dead_holder() -> Self {
        Self::with_link(Vec::new(), manual("runbook.md#release-a-dead-holder"))
    }

    fn with_command(options: Vec<String>, command: CommandLine) -> Self {
        Self {
            advice: Diagnosis {
                options,
                ..Diagnosis::default()
            },
            command: Some(command),
        }
    }

    fn with_link(options: Vec<String>, link: String) -> Self {
        Self {
            advice: Diagnosis {
                facts: Vec::new(),
                options,
                link: Some(link),
            },
            command: None,
        }
    }
}

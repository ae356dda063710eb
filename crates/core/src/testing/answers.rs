//! Simulated API server failures: rejected, overloaded and lost responses.

use super::super::*;

pub(super) fn is_write(effect: &Effect) -> bool {
    matches!(
        effect,
        Effect::WriteStatus(_) | Effect::Patch(_) | Effect::WriteChild(_) | Effect::DeleteClaim(_)
    )
}

/// Returns the response to a write that an admission policy denies.
pub(super) fn refused(effect: &Effect) -> Option<Command> {
    let denied = PatchOutcome::Refused("denied by a policy".to_owned());
    answered(effect, WriteOutcome::Refused("403".to_owned()), denied)
}

/// Returns the response of an overloaded server that did not apply the write.
pub(super) fn overloaded(effect: &Effect) -> Option<Command> {
    answered(effect, WriteOutcome::Busy, PatchOutcome::Busy)
}

/// Returns a response with `status_outcome` for a status write, or `request_outcome` for a write to
/// a pod or claim.
pub(super) fn answered(
    effect: &Effect,
    of_status: WriteOutcome,
    of_request: PatchOutcome,
) -> Option<Command> {
    let mut answer = unanswered(effect)?;
    match &mut answer {
        Command::StatusWritten { outcome, .. } => *outcome = of_status,
        Command::RequestPatched { outcome, .. } | Command::ClaimDeleted { outcome, .. } => {
            *outcome = of_request;
        }
        _ => {}
    }
    Some(answer)
}

/// Returns the command that a controller receives when the response to `effect` is lost.
pub(super) fn unanswered(effect: &Effect) -> Option<Command> {
    Some(match effect {
        Effect::WriteStatus(write) => Command::StatusWritten {
            limit: write.limit.clone(),
            batch: write.batch.clone(),
            outcome: WriteOutcome::Unknown,
        },
        Effect::ReadLimit(key) => Command::LimitRead {
            limit: key.clone(),
            found: Found::Unknown,
        },
        Effect::Patch(patch) => Command::RequestPatched {
            uid: patch.uid.clone(),
            patch: patch.kind(),
            outcome: PatchOutcome::Unknown,
        },
        Effect::ReadRequest { uid, .. } => Command::RequestRead {
            uid: uid.clone(),
            found: Found::Unknown,
        },
        Effect::ListRequests { ticket } => Command::RequestsListed {
            ticket: *ticket,
            listed: None,
        },
        Effect::DeleteClaim(deletion) => Command::ClaimDeleted {
            uid: deletion.uid.clone(),
            outcome: PatchOutcome::Unknown,
        },
        Effect::ReadHolderPod { uid, .. } => Command::HolderPodRead {
            uid: uid.clone(),
            found: Found::Unknown,
        },
        Effect::ReadJobPods { job, .. } => Command::JobPodsRead {
            job: job.clone(),
            running: None,
        },
        Effect::ReadNode(node) => Command::NodeRead {
            node: node.clone(),
            out_of_service: None,
        },
        Effect::WriteChild(write) => Command::ChildWritten {
            limit: write.limit().clone(),
            outcome: ChildOutcome::Unknown,
        },
        Effect::Event(_) | Effect::DescribeLimit(_) => return None,
    })
}

//! Simulated API server failures: rejected, overloaded and lost responses.

use super::super::*;

pub(super) fn is_write(effect: &Effect) -> bool {
    matches!(
        effect,
        Effect::WriteStatus(_) | Effect::Patch(_) | Effect::WriteChild(_) | Effect::DeleteClaim(_)
    )
}

/// Returns the response to a write that an admission policy denies.
pub(super) fn rejected_response(effect: &Effect) -> Option<Command> {
    let denied = PatchOutcome::Refused("denied by a policy".to_owned());
    response_with(effect, WriteOutcome::Refused("403".to_owned()), denied)
}

/// Returns the response of an overloaded server that did not apply the write.
pub(super) fn overloaded_response(effect: &Effect) -> Option<Command> {
    response_with(effect, WriteOutcome::Busy, PatchOutcome::Busy)
}

/// Returns a response with `status_outcome` for a status write, or `request_outcome` for a write to
/// a pod or claim.
pub(super) fn response_with(
    effect: &Effect,
    status_outcome: WriteOutcome,
    request_outcome: PatchOutcome,
) -> Option<Command> {
    let mut response = lost_response(effect)?;
    match &mut response {
        Command::StatusWritten { outcome, .. } => *outcome = status_outcome,
        Command::RequestPatched { outcome, .. } | Command::ClaimDeleted { outcome, .. } => {
            *outcome = request_outcome;
        }
        _ => {}
    }
    Some(response)
}

/// Returns the command that a controller receives when the response to `effect` is lost.
pub(super) fn lost_response(effect: &Effect) -> Option<Command> {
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
            stall: None,
            uid: uid.clone(),
            found: Found::Unknown,
        },
        Effect::DiagnoseJob { job, .. } => Command::JobDiagnosed {
            job: job.clone(),
            stall: None,
        },
        Effect::ReadJobPods { job, .. } => Command::JobPodsRead {
            job: job.clone(),
            pods: None,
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

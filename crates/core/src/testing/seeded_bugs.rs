//! Seeded bugs for the random histories.
//!
//! Each one breaks an assumption of the histories or a rule for controllers, and the checker must
//! detect it (`tests/histories`).

use super::super::*;

/// How long a controller with [`SeededBug::SilenceFrees`] waits for a client with pooled slots.
const SILENCE_TIMEOUT: Span = Span::seconds(5);

/// A bug injected into a history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SeededBug {
    /// Controllers assume that the pods of a deleted Job have terminated.
    OrphanedPodsIgnored,
    /// Controllers free a client's pooled slots after a short time without renewals.
    SilenceFrees,
    /// Controllers settle a force-deleted pod without waiting for its first grace period.
    GraceIgnored,
    /// All controllers share one id, so their batch ids can collide.
    IdsRepeat,
    /// The server's clock, from which the tokens of a new limit start, is frozen.
    ClockFrozen,
}

impl SeededBug {
    /// All bugs except the first, each with a substring of the expected violation.
    pub(super) const OTHERS: [(Self, &str); 4] = [
        (Self::GraceIgnored, "during its grace period"),
        (Self::SilenceFrees, "after its last renewal"),
        (Self::IdsRepeat, "without a new batch"),
        (Self::ClockFrozen, "was issued before"),
    ];
}

/// Removes the grace period of a pod, as a controller with [`SeededBug::GraceIgnored`] would read it.
pub(super) fn hide_grace_period(mut command: Command) -> Command {
    if let Command::RequestSeen(view) | Command::RequestVanished(view) = &mut command {
        view.progress.grace = Span(0);
    }
    command
}

/// Shortens the lease of a reusable claim, as a controller with [`SeededBug::SilenceFrees`] would
/// read it.
pub(super) fn shorten_lease(mut command: Command) -> Command {
    if let Command::RequestSeen(view) = &mut command
        && let Some(claim) = &mut view.claim
        && claim.reuse.is_some()
        && let Some(terms) = &mut claim.terms
    {
        terms.lease = SILENCE_TIMEOUT;
    }
    command
}

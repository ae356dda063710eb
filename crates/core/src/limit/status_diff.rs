//! Classifies the difference between two statuses of a limit, which determines how long the write
//! can wait.
//!
//! This module only compares. `write.rs` decides whether to write.

use std::sync::Arc;

use crate::data::LimitState;
use crate::messages::SATURATED;

/// The most urgent difference between the next status and the last one, ignoring the level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StatusDiff {
    Nothing,
    /// Only the number of waiting requests differs.
    WaitingCount,
    /// Only informational fields differ.
    Cosmetic,
    /// Holders, tokens or other fields that controllers rely on differ. The write cannot wait.
    Holders,
}

impl StatusDiff {
    pub(super) fn between(base: &LimitState, next: &LimitState, decays: bool) -> Self {
        // Destructure exhaustively, so that a new field cannot be overlooked.
        let LimitState {
            schema,
            observed_generation,
            last_token,
            epoch,
            leader,
            batch,
            previous_batch,
            // Changes only together with the generation.
            slots: _,
            in_use,
            // Derived from the holders and the level.
            taken: _,
            waiting,
            workers,
            paused_workers,
            leases,
            adopted,
            fenced,
            open,
            level: _,
            // Changes only together with the leases.
            next_name: _,
            conditions,
            extra,
        } = base;

        let same_holders = *leases == next.leases
            && *adopted == next.adopted
            && *last_token == next.last_token
            && *fenced == next.fenced
            && *open == next.open
            && *schema == next.schema
            && *epoch == next.epoch
            && *leader == next.leader
            && *batch == next.batch
            && *previous_batch == next.previous_batch
            && *extra == next.extra
            // `sluice pause --wait` is waiting for this acknowledgement.
            && *paused_workers == next.paused_workers
            // A worker that is no longer needed may stay in the status for a while.
            && (Arc::ptr_eq(workers, &next.workers) || next.workers.is_subset(workers));

        let same_cosmetic = *in_use == next.in_use
            && *observed_generation == next.observed_generation
            && (*conditions == next.conditions || (decays && conditions_match(base, next)))
            && *workers == next.workers;
        match (same_holders, same_cosmetic, *waiting == next.waiting) {
            (false, _, _) => Self::Holders,
            (true, false, _) => Self::Cosmetic,
            (true, true, false) => Self::WaitingCount,
            (true, true, true) => Self::Nothing,
        }
    }
}

/// Returns `true` if the conditions are equal, ignoring the one derived from the level.
fn conditions_match(base: &LimitState, next: &LimitState) -> bool {
    let is_derived = |kind: &str| kind == SATURATED;
    let base = base.conditions.iter().filter(|(kind, _)| !is_derived(kind));
    let next = next.conditions.iter().filter(|(kind, _)| !is_derived(kind));
    base.eq(next)
}

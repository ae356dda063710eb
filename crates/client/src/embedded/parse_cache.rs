//! Single-entry cache of the limits and locks that a claim's spec mentions.

use std::sync::Arc;

use sluice_api::claim::{ClaimKind, ClaimLock, ClaimSlots, SlotClaimSpec};
use sluice_core::Mention;

/// The most recently parsed request. Consecutive claims are often identical, and then need no
/// parsing.
#[derive(Debug)]
pub(super) struct ParseCache {
    slots: Vec<ClaimSlots>,
    locks: Vec<ClaimLock>,
    kind: ClaimKind,
    pub(super) mentions: Arc<[Mention]>,
}

impl ParseCache {
    pub(super) fn new(spec: &SlotClaimSpec, mentions: Arc<[Mention]>) -> Self {
        Self {
            slots: spec.slots.clone(),
            locks: spec.locks.clone(),
            kind: spec.kind,
            mentions,
        }
    }

    pub(super) fn matches(&self, spec: &SlotClaimSpec) -> bool {
        (&self.slots, &self.locks, self.kind) == (&spec.slots, &spec.locks, spec.kind)
    }
}

//! The engine's bookkeeping: which task manages each claim, which claims are finished, and which
//! limits exist.
//!
//! Queried by the claim watch and by orphan cleanup. Tested by `tests/it/sdk`.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::Engine;
use super::claim_update::ClaimUpdate;
use super::registry::RegistryEntry;
use crate::data::{Stamp, Wanted};
use crate::holder::HolderState;

/// Maximum number of limits cached as existing, for `create_if_missing`.
const KNOWN_LIMITS_MAX: usize = 4_096;
/// Maximum number of unfinished takeovers to remember. Any others wait a whole lease again.
const TAKEOVERS_MAX: usize = 4_096;

/// A takeover that was cancelled during its wait for the previous holder.
#[derive(Clone, Debug)]
pub(crate) struct UnfinishedTakeover {
    pub(crate) uid: String,
    /// The claim's renewal sequence number at that time.
    pub(crate) seq: i64,
    /// When the wait started.
    pub(crate) since: Stamp,
}

impl Engine {
    /// Records a takeover of the named claim, so that the next acquisition can resume its wait.
    pub(crate) fn record_unfinished_takeover(&self, name: &str, takeover: UnfinishedTakeover) {
        let takeovers = &mut self.inner().takeovers;
        if takeovers.len() >= TAKEOVERS_MAX {
            takeovers.clear();
        }
        takeovers.insert(name.to_owned(), takeover);
    }

    /// Returns the last unfinished takeover of the named claim.
    pub(crate) fn unfinished_takeover(&self, name: &str) -> Option<UnfinishedTakeover> {
        self.inner().takeovers.get(name).cloned()
    }

    /// Returns the update channel of the task that manages the named claim, if any.
    pub(crate) fn update_sender(
        &self,
        name: &str,
    ) -> Option<Arc<watch::Sender<Option<ClaimUpdate>>>> {
        let inner = self.inner();
        inner
            .names
            .get(name)
            .map(|entry| Arc::clone(&entry.updates))
    }

    /// Returns the state of the acquisition that owns the named claim, if any.
    pub(crate) fn holder_state(&self, name: &str) -> Option<Arc<HolderState>> {
        let inner = self.inner();
        inner
            .names
            .get(name)
            .map(|entry| Arc::clone(&entry.holder_state))
    }

    /// Wakes the named claim's task because it has something to send.
    pub(crate) fn wake_task(&self, name: &str) {
        if let Some(sender) = self.update_sender(name) {
            // Re-delivers the last known version.
            sender.send_modify(|sender| {
                sender.get_or_insert(ClaimUpdate::NeedsRead);
            });
        }
    }

    /// Returns the name of a claim of this client that requests exactly `wanted`, if any.
    pub(crate) fn claim_for(&self, wanted: &[Wanted]) -> Option<String> {
        let inner = self.inner();
        let matches = |entry: &RegistryEntry| {
            entry
                .plan
                .as_ref()
                .is_some_and(|plan| plan.wanted() == wanted)
        };
        let oldest = inner
            .names
            .iter()
            .filter(|(_, entry)| matches(entry))
            .min_by_key(|(_, entry)| entry.task);
        oldest.map(|(name, _)| name.clone())
    }

    /// Returns the update channels of all claim tasks.
    pub(crate) fn update_senders(&self) -> Vec<Arc<watch::Sender<Option<ClaimUpdate>>>> {
        let inner = self.inner();
        let mut entries: Vec<&RegistryEntry> = inner.names.values().collect();
        // Sort to keep simulations deterministic.
        entries.sort_by_key(|entry| entry.task);
        entries
            .iter()
            .map(|entry| Arc::clone(&entry.updates))
            .collect()
    }

    /// Returns the number of claims that have a task.
    pub(crate) fn claim_count(&self) -> usize {
        self.inner().names.len()
    }

    /// Returns whether any acquisition is waiting for its grant.
    pub(crate) fn has_waiting(&self) -> bool {
        let inner = self.inner();
        inner
            .tasks
            .values()
            .any(|holder_state| holder_state.is_waiting())
    }

    /// Records that a create of this name, or a copy of it, may still be applied.
    pub(crate) fn record_in_doubt(&self, name: &str) {
        self.inner().in_doubt.insert(name);
    }

    /// Returns whether a create of this name has an unknown outcome.
    pub(crate) fn is_in_doubt(&self, name: &str) -> bool {
        self.inner().in_doubt.contains(name)
    }

    /// Returns whether this claim came from a create with an unknown outcome, is not finished, and
    /// has neither a task nor an orphan search. Other claims with our session may belong to a clone
    /// of this process.
    pub(crate) fn is_stray(&self, name: &str, uid: &str) -> bool {
        let inner = self.inner();
        inner.in_doubt.contains(name)
            && !inner.names.contains_key(name)
            && !inner.orphans.contains(name)
            && !inner.done.contains(uid)
            && !inner.untouchable.contains(uid)
    }

    /// Returns whether this claim is excluded from the search for lost creates: it is finished, or this
    /// client must not modify it.
    pub(crate) fn is_excluded(&self, uid: &str) -> bool {
        let inner = self.inner();
        inner.done.contains(uid) || inner.untouchable.contains(uid)
    }

    /// Records that a claim was released or deleted.
    pub(crate) fn record_done(&self, uid: &str) {
        self.idle_claims.remove(uid);
        self.inner().done.insert(uid);
    }

    /// Records that this client must not release a claim.
    pub(crate) fn mark_untouchable(&self, uid: &str) {
        self.inner().untouchable.insert(uid);
    }

    /// Registers an orphan search for the named claim. Returns false if one is already running.
    pub(crate) fn add_orphan(&self, name: &str) -> bool {
        self.inner().orphans.insert(name.to_owned())
    }

    /// Unregisters the orphan search for the named claim.
    pub(crate) fn remove_orphan(&self, name: &str) {
        self.inner().orphans.remove(name);
        self.notify_change();
    }

    /// Records that the delayed grant of a take has arrived. Returns the time since the previous one.
    pub(crate) fn record_delayed_take(&self) -> Option<Duration> {
        let now = self.now();
        let previous = self.inner().delayed_take_at.replace(now)?;
        Some(now.at_most_since(previous))
    }

    /// Returns whether a limit is known to exist.
    pub(crate) fn knows_limit(&self, key: &str) -> bool {
        self.inner().known_limits.contains(key)
    }

    /// Records that a limit is missing.
    pub(crate) fn forget_limit(&self, key: &str) {
        self.inner().known_limits.remove(key);
    }

    /// Records that a limit exists. Returns `false` if that was already known.
    pub(crate) fn record_limit(&self, key: &str) -> bool {
        let known = &mut self.inner().known_limits;
        let is_new = !known.contains(key);
        if known.len() < KNOWN_LIMITS_MAX {
            known.insert(key.to_owned());
        }
        is_new
    }
}

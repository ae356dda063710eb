//! The engine's bookkeeping: which task manages each claim, which claims are finished, and which
//! limits exist.
//!
//! Queried by the claim watch and by orphan cleanup. Tested by `tests/it/sdk`.

use std::sync::Arc;

use tokio::sync::watch;

use super::Engine;
use super::news::ClaimNews;
use super::registry::Named;
use crate::data::Wanted;

/// Maximum number of limits cached as existing, for `create_if_missing`.
const KNOWN_LIMITS_MAX: usize = 4_096;

impl Engine {
    /// Returns the update channel of the task that manages the named claim, if any.
    pub(crate) fn follower(&self, name: &str) -> Option<Arc<watch::Sender<Option<ClaimNews>>>> {
        let inner = self.inner();
        inner.names.get(name).map(|named| Arc::clone(&named.news))
    }

    /// Wakes the named claim's task because it has something to send.
    pub(crate) fn wake_follower(&self, name: &str) {
        if let Some(news) = self.follower(name) {
            // Re-delivers the last known version.
            news.send_modify(|news| {
                news.get_or_insert(ClaimNews::Look);
            });
        }
    }

    /// Returns the name of a claim of this client that requests exactly `wanted`, if any.
    pub(crate) fn asks_with(&self, wanted: &[Wanted]) -> Option<String> {
        let inner = self.inner();
        let asks = |named: &Named| named.plan.as_ref().is_some_and(|it| it.wanted() == wanted);
        let mut claims = inner.names.iter();
        claims
            .find(|(_, named)| asks(named))
            .map(|(name, _)| name.clone())
    }

    /// Returns the update channels of all claim tasks.
    pub(crate) fn followers(&self) -> Vec<Arc<watch::Sender<Option<ClaimNews>>>> {
        let inner = self.inner();
        let mut named: Vec<&Named> = inner.names.values().collect();
        // Sort to keep simulations deterministic.
        named.sort_by_key(|it| it.task);
        named.iter().map(|it| Arc::clone(&it.news)).collect()
    }

    /// Returns the number of claims that have a task.
    pub(crate) fn claim_count(&self) -> usize {
        self.inner().names.len()
    }

    /// Returns whether any acquisition is waiting for its grant.
    pub(crate) fn has_waiting(&self) -> bool {
        let inner = self.inner();
        inner.tasks.values().any(|hold| hold.waits())
    }

    /// Records that a create of this name got no response and may still be applied.
    pub(crate) fn note_no_answer(&self, name: &str) {
        self.inner().unanswered.insert(name);
    }

    /// Returns whether a create of this name has an unknown outcome.
    pub(crate) fn had_no_answer(&self, name: &str) -> bool {
        self.inner().unanswered.contains(name)
    }

    /// Returns whether this claim came from a create with an unknown outcome, is not finished, and
    /// has neither a task nor an orphan search. Other claims with our session may belong to a clone
    /// of this process.
    pub(crate) fn is_stray(&self, name: &str, uid: &str) -> bool {
        let inner = self.inner();
        inner.unanswered.contains(name)
            && !inner.names.contains_key(name)
            && !inner.orphans.contains(name)
            && !inner.done.contains(uid)
            && !inner.left_alone.contains(uid)
    }

    /// Returns whether this claim is finished, or this client must not modify it.
    pub(crate) fn is_settled(&self, uid: &str) -> bool {
        let inner = self.inner();
        inner.done.contains(uid) || inner.left_alone.contains(uid)
    }

    /// Records that a claim was released or deleted.
    pub(crate) fn note_done(&self, uid: &str) {
        self.record.remove(uid);
        self.inner().done.insert(uid);
    }

    /// Records that this client must not release a claim.
    pub(crate) fn leave_alone(&self, uid: &str) {
        self.inner().left_alone.insert(uid);
    }

    /// Registers an orphan search for the named claim. Returns false if one is already running.
    pub(crate) fn add_orphan(&self, name: &str) -> bool {
        self.inner().orphans.insert(name.to_owned())
    }

    /// Unregisters the orphan search for the named claim.
    pub(crate) fn remove_orphan(&self, name: &str) {
        self.inner().orphans.remove(name);
        self.note_change();
    }

    /// Returns whether a limit is known to exist.
    pub(crate) fn knows_limit(&self, key: &str) -> bool {
        self.inner().known_limits.contains(key)
    }

    /// Records whether a limit exists.
    pub(crate) fn note_limit(&self, key: &str, exists: bool) {
        let known = &mut self.inner().known_limits;
        if !exists {
            known.remove(key);
        } else if known.len() < KNOWN_LIMITS_MAX {
            known.insert(key.to_owned());
        }
    }
}

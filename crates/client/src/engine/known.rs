//! What a client remembers: which task follows which claim, which claims have ended, and which limits there are.
//!
//! The watch of claims and the search for stray claims ask here. Tested by `tests/it/sdk`.

use std::sync::Arc;

use tokio::sync::watch;

use super::Engine;
use super::news::ClaimNews;
use super::registry::Named;
use crate::data::Wanted;

/// Most limits that are remembered to exist, for `create_if_missing`.
const KNOWN_LIMITS_MAX: usize = 4_096;

impl Engine {
    /// The channel to the task that follows the claim of this name, if there is one.
    pub(crate) fn follower(&self, name: &str) -> Option<Arc<watch::Sender<Option<ClaimNews>>>> {
        let inner = self.inner();
        inner.names.get(name).map(|named| Arc::clone(&named.news))
    }

    /// Wakes the task of this claim, because it has something to send.
    pub(crate) fn wake_follower(&self, name: &str) {
        if let Some(news) = self.follower(name) {
            // Sends the last known version again.
            news.send_modify(|news| {
                news.get_or_insert(ClaimNews::Look);
            });
        }
    }

    /// Name of the claim with which this client asks for exactly this, if there is one.
    pub(crate) fn asks_with(&self, wanted: &[Wanted]) -> Option<String> {
        let inner = self.inner();
        let asks = |named: &Named| named.plan.as_ref().is_some_and(|it| it.wanted() == wanted);
        let mut claims = inner.names.iter();
        claims
            .find(|(_, named)| asks(named))
            .map(|(name, _)| name.clone())
    }

    /// The channels to all tasks that follow a claim.
    pub(crate) fn followers(&self) -> Vec<Arc<watch::Sender<Option<ClaimNews>>>> {
        let inner = self.inner();
        let mut named: Vec<&Named> = inner.names.values().collect();
        // A fixed order lets a simulation replay.
        named.sort_by_key(|it| it.task);
        named.iter().map(|it| Arc::clone(&it.news)).collect()
    }

    /// Returns the number of claims that tasks are following.
    pub(crate) fn claim_count(&self) -> usize {
        self.inner().names.len()
    }

    /// Whether an acquisition waits for its grant.
    pub(crate) fn has_waiting(&self) -> bool {
        let inner = self.inner();
        inner.tasks.values().any(|hold| hold.waits())
    }

    /// Remembers that a create of this name got no answer, so that it may make a claim later.
    pub(crate) fn note_no_answer(&self, name: &str) {
        self.inner().unanswered.insert(name);
    }

    /// Whether a create of this name got no answer.
    pub(crate) fn had_no_answer(&self, name: &str) -> bool {
        self.inner().unanswered.contains(name)
    }

    /// Whether a create without an answer has made this claim, and nothing takes care of it: no task, no search, and it has
    /// not ended. Other claims of our session may belong to a copy of this process.
    pub(crate) fn is_stray(&self, name: &str, uid: &str) -> bool {
        let inner = self.inner();
        inner.unanswered.contains(name)
            && !inner.names.contains_key(name)
            && !inner.orphans.contains(name)
            && !inner.done.contains(uid)
            && !inner.left_alone.contains(uid)
    }

    /// Whether this claim has ended, or this client must not touch it.
    pub(crate) fn is_settled(&self, uid: &str) -> bool {
        let inner = self.inner();
        inner.done.contains(uid) || inner.left_alone.contains(uid)
    }

    /// Remembers that a claim was released, or is gone.
    pub(crate) fn note_done(&self, uid: &str) {
        self.record.remove(uid);
        self.inner().done.insert(uid);
    }

    /// Remembers that this client must not release a claim.
    pub(crate) fn leave_alone(&self, uid: &str) {
        self.inner().left_alone.insert(uid);
    }

    /// Remembers that a search for the claim of this name runs. False if one runs already.
    pub(crate) fn add_orphan(&self, name: &str) -> bool {
        self.inner().orphans.insert(name.to_owned())
    }

    /// The search for the claim of this name has ended.
    pub(crate) fn remove_orphan(&self, name: &str) {
        self.inner().orphans.remove(name);
        self.note_change();
    }

    /// Whether a limit is known to exist.
    pub(crate) fn knows_limit(&self, key: &str) -> bool {
        self.inner().known_limits.contains(key)
    }

    /// Remembers whether a limit exists.
    pub(crate) fn note_limit(&self, key: &str, exists: bool) {
        let known = &mut self.inner().known_limits;
        if !exists {
            known.remove(key);
        } else if known.len() < KNOWN_LIMITS_MAX {
            known.insert(key.to_owned());
        }
    }
}

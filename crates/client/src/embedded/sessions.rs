//! Pending watch notifications for each session.
//!
//! Changes to the same claim are coalesced, so the size is bounded by the number of claims.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use tokio::sync::Notify;

use super::stored_claim::StoredClaim;

/// The watched sessions.
#[derive(Debug, Default)]
pub(super) struct Sessions(HashMap<String, Session>);

/// A watched session.
#[derive(Debug, Default)]
struct Session {
    /// Names of the claims that changed, with their UIDs.
    changed: BTreeMap<String, String>,
    wake: Arc<Notify>,
}

impl Sessions {
    /// Starts watching a session, and returns the notifier for its changes.
    pub(super) fn open(&mut self, session: &str) -> Arc<Notify> {
        let session = self.0.entry(session.to_owned()).or_default();
        Arc::clone(&session.wake)
    }

    /// Stops watching a session.
    pub(super) fn close(&mut self, session: &str) {
        self.0.remove(session);
    }

    /// Records that a claim was changed or deleted.
    pub(super) fn record_change(&mut self, stored: &StoredClaim) {
        if stored.holder.is_none()
            && let Some(session) = self.0.get_mut(&stored.spec.session)
        {
            let name = stored.view.name.to_string();
            session.changed.insert(name, stored.view.uid.to_string());
            session.wake.notify_one();
        }
    }

    /// Returns the claims that have changed since the last call.
    pub(super) fn take(&mut self, session: &str) -> BTreeMap<String, String> {
        self.0
            .get_mut(session)
            .map(|session| std::mem::take(&mut session.changed))
            .unwrap_or_default()
    }
}

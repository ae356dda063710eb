//! Inline guards: guards with no background task, which release their slots on the thread that
//! drops them.
//!
//! They are used for in-process stores, and for acquisitions that borrow a pooled claim
//! (`crates/client/src/reuse`). Lock order: first the guard, then its backing claim. Tested by
//! `tests/embedded.rs` and `tests/it/sdk/reuse.rs`.

use std::fmt;
use std::sync::{Arc, Weak};

use super::{EventKind, Events, Hold, Intent};
use crate::data::{Loss, ReleaseError, Stamp, Token};
use crate::store::{DirectId, Holder, Store};

/// A callback that applies the final [`Intent`] to the slots. It is called once, without holding
/// the guard's state lock.
pub(super) struct End(Box<dyn FnOnce(Intent) + Send + Sync>);

/// The state of a guard with no background task.
pub(crate) struct Lent {
    pub(crate) under: Under,
    /// Human-readable description of the request.
    pub(crate) shown: String,
    pub(crate) since: Stamp,
    pub(crate) events: Arc<Events>,
}

/// The claim that backs an inline guard.
#[derive(Clone, Debug)]
pub(crate) enum Under {
    /// A claim in an in-process store.
    Store(DirectId, Arc<dyn Store>),
    /// A pooled claim.
    Claim {
        hold: Arc<Hold>,
        /// Index of the copy that the guard uses.
        place: usize,
        /// The number of uses left after this one. The claim stores the tokens for its last use, so
        /// this is subtracted from them.
        later: u32,
    },
}

impl Lent {
    /// Returns the backing pooled claim, if any.
    pub(super) fn claim(&self) -> Option<&Arc<Hold>> {
        match &self.under {
            Under::Store(..) => None,
            Under::Claim { hold, .. } => Some(hold),
        }
    }

    pub(super) fn uid(&self) -> String {
        match &self.under {
            Under::Store(id, _) => id.as_str().to_owned(),
            Under::Claim { hold, .. } => hold.uid(),
        }
    }

    pub(super) fn tokens(&self) -> Vec<Token> {
        match &self.under {
            Under::Store(id, store) => {
                let store = store.direct();
                store.map(|store| store.tokens(id)).unwrap_or_default()
            }
            Under::Claim { hold, later, .. } => {
                let mut tokens = hold.tokens();
                for token in &mut tokens {
                    token.token = token.token.saturating_sub(i64::from(*later));
                }
                tokens
            }
        }
    }
}

impl fmt::Debug for Lent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InlineGuard")
            .field("backing", &self.under)
            .field("description", &self.shown)
            .finish_non_exhaustive()
    }
}

impl Hold {
    /// Marks the slots as held through an inline guard. `on_release` is called with the final
    /// intent when the guard is gone.
    pub(crate) fn begin_lent(
        self: &Arc<Self>,
        lent: Lent,
        end: impl FnOnce(Intent) + Send + Sync + 'static,
    ) {
        let claim = lent.claim().cloned();
        if let Under::Claim { hold, place, .. } = &lent.under {
            self.set_name(hold.name());
            hold.set_user(*place, Arc::downgrade(self));
        }
        let intent = {
            let mut state = self.state();
            state.lent = Some(Arc::new(lent));
            state.end = Some(End(Box::new(end)));
            state.intent.value
        };
        if intent != Intent::Keep {
            // The client was closed in the meantime.
            self.end_lent(intent);
        }
        // The claim may have been lost before this guard was registered as a user.
        if let Some(loss) = claim.and_then(|claim| claim.loss()) {
            self.lost(loss);
        }
    }

    /// Returns the backing pooled claim, if any.
    pub(super) fn claim_used(&self) -> Option<Arc<Self>> {
        self.state().lent.as_ref()?.claim().cloned()
    }

    /// Returns whether any acquisition is using this pooled claim.
    pub(crate) fn is_in_use(&self) -> bool {
        let state = self.state();
        state.users.iter().any(|user| user.strong_count() > 0)
    }

    /// Records which guard is using this copy of the claim.
    fn set_user(&self, place: usize, user: Weak<Self>) {
        let users = &mut self.state().users;
        if users.len() <= place {
            users.resize(place.saturating_add(1), Weak::new());
        }
        if let Some(known) = users.get_mut(place) {
            *known = user;
        }
    }

    /// Applies the final intent of an inline guard.
    pub(super) fn end_lent(&self, intent: Intent) {
        let (lent, end, is_lost) = {
            let mut state = self.state();
            let is_lost = state.lost.value.is_some();
            (state.lent.clone(), state.end.take(), is_lost)
        };
        let (Some(lent), Some(end)) = (lent, end) else {
            return;
        };
        if let Under::Claim { hold, place, .. } = &lent.under {
            hold.set_user(*place, Weak::new());
        }
        (end.0)(intent);
        let follows = self.acquired_event();
        if intent == Intent::Release && follows != 0 && !is_lost {
            let kind = || {
                let held = self.now().at_most_since(lent.since);
                EventKind::Released { held, follows }
            };
            let (events, uid) = (&lent.events, lent.uid());
            events.emit(self.name(), Some(&uid), &lent.shown, kind);
        }
        self.end(Ok(()));
    }
}

impl fmt::Debug for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnRelease")
    }
}

impl Holder for Hold {
    fn lost(&self, loss: Loss) {
        let lent = self.state().lent.clone();
        if !self.tell_lost(loss.clone()) {
            return;
        }
        let claim = self.name().to_owned();
        let told = loss.clone();
        self.end(Err(ReleaseError::Lost { claim, loss: told }));
        let Some(lent) = lent else { return };
        let kind = EventKind::Lost {
            loss,
            held: self.now().at_most_since(lent.since),
            follows: self.acquired_event(),
        };
        let (events, uid) = (&lent.events, lent.uid());
        events.tell(self.name(), Some(&uid), &lent.shown, kind);
    }
}

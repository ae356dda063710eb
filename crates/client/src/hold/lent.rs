//! A guard without a background task. Dropping it gives the slots back on the caller's thread.
//!
//! There are two kinds: guards of a store in the same process, and guards that use a kept claim one after the other
//! (`crates/client/src/reuse`). Locks are always taken in this order: first the guard, then the claim that it uses.
//! Tested by `tests/embedded.rs` and `tests/it/sdk/reuse.rs`.

use std::fmt;
use std::sync::{Arc, Weak};

use super::{EventKind, Events, Hold, Intent};
use crate::data::{Loss, ReleaseError, Stamp, Token};
use crate::store::{DirectId, Holder, Store};

/// Carries out what is to be done with the slots when their guard has ended. It is called once, and without a lock on the
/// guard's state.
pub(super) struct End(Box<dyn FnOnce(Intent) + Send + Sync>);

/// What a guard without a task holds.
pub(crate) struct Lent {
    pub(crate) under: Under,
    /// What was asked for, as a text for people.
    pub(crate) shown: String,
    pub(crate) since: Stamp,
    pub(crate) events: Arc<Events>,
}

/// The claim behind a guard.
#[derive(Clone, Debug)]
pub(crate) enum Under {
    /// A claim of a store in the same process.
    Store(DirectId, Arc<dyn Store>),
    /// A claim that the program keeps for reuse.
    Claim {
        hold: Arc<Hold>,
        /// Number of the copy that the guard uses.
        place: usize,
        /// How many uses of the claim are left after this one. The claim has the tokens of its last use; earlier uses have
        /// lower ones.
        later: u32,
    },
}

impl Lent {
    /// The kept claim that it uses, if any.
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
        f.debug_struct("Lent")
            .field("under", &self.under)
            .field("shown", &self.shown)
            .finish_non_exhaustive()
    }
}

impl Hold {
    /// The slots are held from now on. When the guard has ended, `end` carries out what is to be done with them.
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
            // The client was closed meanwhile.
            self.end_lent(intent);
        }
        // The claim may have been lost before this guard was entered as its user.
        if let Some(loss) = claim.and_then(|claim| claim.loss()) {
            self.lost(loss);
        }
    }

    /// The kept claim that it uses, if any.
    pub(super) fn claim_used(&self) -> Option<Arc<Self>> {
        self.state().lent.as_ref()?.claim().cloned()
    }

    /// For a kept claim: whether an acquisition uses it now.
    pub(crate) fn is_in_use(&self) -> bool {
        let state = self.state();
        state.users.iter().any(|user| user.strong_count() > 0)
    }

    /// Sets the guard that uses this copy of the claim from now on.
    fn set_user(&self, place: usize, user: Weak<Self>) {
        let users = &mut self.state().users;
        if users.len() <= place {
            users.resize(place.saturating_add(1), Weak::new());
        }
        if let Some(known) = users.get_mut(place) {
            *known = user;
        }
    }

    /// Carries out the intent.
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
        f.write_str("End")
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

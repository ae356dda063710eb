//! State that a guard shares with its task on the I/O thread: the lease, what to do with the claim, and how it ended.
//!
//! At every check, the guard compares the lease with the clock. So it notices in time that the lease is over, even if the
//! I/O thread does not run. The task changes the lease. Neither waits for the other. Guards without a task of their own are
//! in `lent`.
//!
//! | file | what |
//! |---|---|
//! | `lease` | whether a holder may still believe that it holds: a pure state machine over the times it is given |
//! | `lent` | guards without a task |
//! | `successor` | an acquisition that takes over the claim of another one |
//! | `tracker` | the acquisitions of a scope |
//! | `events` | what programs learn: acquired, released, timed out, lost |

mod events;
mod lease;
mod lent;
mod successor;
mod tracker;

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::watch;

use crate::data::{Belief, Clock, Loss, ReleaseError, Stamp, Token, Wanted, locked};
use crate::store::Holder as _;
use sluice_api::Decay;

pub use events::{Event, EventKind};
pub(crate) use events::{Events, Listener};
pub(crate) use lease::{ClaimLease, Numbers, Origin};
use lent::End;
pub(crate) use lent::{Lent, Under};
pub(crate) use successor::Successor;
pub(crate) use tracker::Tracker;

/// What to do with an acquisition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Intent {
    /// Acquire the slots, or keep them.
    #[default]
    Keep,
    /// Release the slots, or stop waiting for them.
    Release,
    /// Leave the claim as it is, without renewals.
    Detach,
    /// Leave the claim to the acquisition that has taken it over.
    Yield,
}

/// A value whose changes can be watched. The channel is created when it is first needed, which is rare.
#[derive(Debug, Default)]
struct LazyWatch<T> {
    value: T,
    watched: Option<watch::Sender<T>>,
}

impl<T: Clone> LazyWatch<T> {
    fn set(&mut self, value: T) {
        if let Some(watched) = &self.watched {
            watched.send_replace(value.clone());
        }
        self.value = value;
    }

    fn watch(&mut self) -> watch::Receiver<T> {
        let value = &self.value;
        let watched = self
            .watched
            .get_or_insert_with(|| watch::Sender::new(value.clone()));
        watched.subscribe()
    }
}

/// What was granted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Grant {
    pub(crate) tokens: Vec<Token>,
    /// The tokens by which the limits and locks know the claim: the highest ones of its grant.
    pub(crate) known_by: Vec<i64>,
    /// How many acquisitions may use it in all.
    pub(crate) uses: u32,
    /// How many acquisitions may use it at the same time.
    pub(crate) copies: u32,
    /// How its slots come back with time, if it is a part of a rate limit.
    pub(crate) comes_back: Option<Decay>,
    /// Limits and locks that were asked for and do not exist, if the request ignores that.
    pub(crate) missing: Vec<Wanted>,
    /// When the I/O thread notified the caller; `None` if the caller did not have to wait.
    pub(crate) notified_at: Option<Stamp>,
}

/// What is known of an acquisition.
#[derive(Debug, Default)]
struct State {
    uid: String,
    lease: Option<ClaimLease>,
    grant: Grant,
    /// The guard has ended: it holds nothing from then on.
    stopped: bool,
    acquired_event: u64,
    /// Set if the acquisition has no task of its own.
    lent: Option<Arc<Lent>>,
    /// Ends a guard without a task, until it is called.
    end: Option<End>,
    /// For a kept claim: the acquisitions that use it now, by the number of their copy.
    users: Vec<Weak<Hold>>,
    intent: LazyWatch<Intent>,
    /// The program has given up the guard, or never had it.
    left: LazyWatch<bool>,
    /// Acquisitions of this client that wait for this one to end, and then take its claim over.
    successors: usize,
    lost: LazyWatch<Option<Loss>>,
    ended: LazyWatch<Option<Result<(), ReleaseError>>>,
}

/// One acquisition, from its begin to its end.
#[derive(Debug)]
pub(crate) struct Hold {
    clock: Arc<dyn Clock>,
    /// Name of its claim, once it has one.
    name: OnceLock<Arc<str>>,
    /// It has a claim of its own.
    is_own: bool,
    /// The claim is kept for reuse by several acquisitions.
    is_kept: bool,
    state: Mutex<State>,
}

impl Hold {
    pub(crate) fn new(clock: Arc<dyn Clock>, name: Arc<str>) -> Self {
        Self {
            name: name.into(),
            ..Self::named_later(clock)
        }
    }

    /// The state of an acquisition with a dedicated claim, whose name is set later by [`Hold::set_name`].
    pub(crate) fn named_later(clock: Arc<dyn Clock>) -> Self {
        Self {
            is_own: true,
            ..Self::unnamed(clock)
        }
    }

    /// The state of an acquisition without a claim of its own.
    pub(crate) fn unnamed(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            name: OnceLock::new(),
            is_own: false,
            is_kept: false,
            state: Mutex::default(),
        }
    }

    /// Marks the claim as kept for reuse.
    pub(crate) fn kept(self) -> Self {
        Self {
            is_kept: true,
            ..self
        }
    }

    /// Whether it holds the slots of a claim that no other acquisition uses.
    pub(crate) fn holds_alone(&self) -> bool {
        let holds = || matches!(self.belief(), Some(Belief::Held | Belief::Suspect));
        self.is_own && !self.is_kept && holds()
    }

    /// Whether the claim is kept for reuse.
    pub(crate) fn is_kept(&self) -> bool {
        self.is_kept
    }

    fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }

    /// Time by the client's clock.
    pub(crate) fn now(&self) -> Stamp {
        self.clock.now()
    }

    /// Whether the acquisition still waits for its grant.
    pub(crate) fn waits(&self) -> bool {
        let state = self.state();
        !state.stopped && state.lease.is_none() && state.lent.is_none()
    }

    /// Whether the slots are held now. `None` before they are granted, and once the guard has ended.
    pub(crate) fn belief(&self) -> Option<Belief> {
        let mut state = self.state();
        if state.stopped {
            return None;
        }
        if state.lost.value.is_some() {
            return Some(Belief::Lost);
        }
        if let Some(lent) = &state.lent {
            let claim = lent.claim().cloned();
            drop(state);
            // When the kept claim is lost, its `belief` tells this guard too.
            return claim.map_or(Some(Belief::Held), |claim| claim.belief());
        }
        let now = self.now();
        let belief = state.lease.as_mut()?.belief(now);
        let loss = state.lease.as_ref().and_then(ClaimLease::loss).cloned();
        drop(state);
        if let Some(loss) = loss {
            self.tell_lost(loss);
        }
        belief
    }

    /// How the slots were lost, if they are lost by now.
    pub(crate) fn loss(&self) -> Option<Loss> {
        self.belief();
        self.state().lost.value.clone()
    }

    /// Receives the loss.
    pub(crate) fn losses(&self) -> watch::Receiver<Option<Loss>> {
        self.state().lost.watch()
    }

    /// Marks the slots as lost.
    pub(crate) fn lose(&self, loss: Loss) {
        if let Some(lease) = self.state().lease.as_mut() {
            lease.lose(loss.clone());
        }
        self.tell_lost(loss);
    }

    fn tell_lost(&self, loss: Loss) -> bool {
        let mut state = self.state();
        let first = state.lost.value.is_none();
        if first {
            state.lost.set(Some(loss.clone()));
        }
        let users = match first {
            true => state.users.clone(),
            false => Vec::new(),
        };
        drop(state);
        for user in users.iter().filter_map(Weak::upgrade) {
            user.lost(loss.clone());
        }
        first
    }

    /// Sets the UID of its claim.
    pub(crate) fn set_uid(&self, uid: &str) {
        uid.clone_into(&mut self.state().uid);
    }

    /// Sets the name of its claim. Only the first call has an effect.
    pub(crate) fn set_name(&self, name: &str) {
        self.name.get_or_init(|| name.into());
    }

    /// Name of its claim.
    pub(crate) fn name(&self) -> &str {
        self.name.get().map_or("", |name| name)
    }

    /// UID of its claim; empty before it has one.
    pub(crate) fn uid(&self) -> String {
        let state = self.state();
        match &state.lent {
            Some(lent) => lent.uid(),
            None => state.uid.clone(),
        }
    }

    /// Reads or changes what was granted.
    pub(crate) fn grant<T>(&self, work: impl FnOnce(&mut Grant) -> T) -> T {
        work(&mut self.state().grant)
    }

    /// Limits and locks that were asked for and do not exist, if the request ignores that.
    pub(crate) fn missing(&self) -> Vec<Wanted> {
        match self.claim_used() {
            Some(claim) => claim.missing(),
            None => self.grant(|it| it.missing.clone()),
        }
    }

    /// How many acquisitions the controller lets use the claim at the same time.
    pub(crate) fn allowed(&self) -> u32 {
        self.lease(|lease, _| lease.allowed()).unwrap_or(u32::MAX)
    }

    /// Whether the controller asks for the whole claim.
    pub(crate) fn is_recalled(&self) -> bool {
        self.allowed() == 0
    }

    /// Reads or changes the lease, which is `None` until the claim is granted.
    pub(crate) fn with_lease<T>(&self, work: impl FnOnce(&mut Option<ClaimLease>) -> T) -> T {
        work(&mut self.state().lease)
    }

    /// Works on the lease, if there is one. For an acquisition that uses a kept claim, this is the claim's lease.
    pub(crate) fn lease<T>(&self, work: impl FnOnce(&mut ClaimLease, Stamp) -> T) -> Option<T> {
        if let Some(claim) = self.claim_used() {
            return claim.lease(work);
        }
        let now = self.now();
        self.state().lease.as_mut().map(|lease| work(lease, now))
    }

    /// Fencing tokens of the granted slots.
    pub(crate) fn tokens(&self) -> Vec<Token> {
        let state = self.state();
        match state.lent.clone() {
            None => state.grant.tokens.clone(),
            Some(lent) => {
                drop(state);
                lent.tokens()
            }
        }
    }

    /// Number of the event that reported the acquisition; 0 if there was none.
    pub(crate) fn acquired_event(&self) -> u64 {
        self.state().acquired_event
    }

    /// Remembers the number of the event that reported the acquisition.
    pub(crate) fn set_acquired_event(&self, id: u64) {
        self.state().acquired_event = id;
    }

    /// How long the slots were held.
    pub(crate) fn held_for(&self) -> Duration {
        self.lease(|lease, now| lease.held_for(now))
            .unwrap_or_default()
    }

    /// Ends the guard: it holds nothing from here on, and its task carries out the intent. The first intent counts.
    pub(crate) fn intend(&self, intent: Intent) {
        let (first, is_lent) = {
            let mut state = self.state();
            state.stopped = true;
            state.left.set(true);
            let intent = match intent {
                Intent::Release if state.successors > 0 => Intent::Yield,
                intent => intent,
            };
            let first = state.intent.value == Intent::Keep;
            if first {
                state.intent.set(intent);
            }
            (first, state.lent.is_some())
        };
        if first && is_lent {
            self.end_lent(intent);
        }
    }

    /// Marks the slots as lost and releases them, even if the program still has the guard.
    pub(crate) fn lose_and_release(&self, loss: Loss) {
        self.tell_lost(loss);
        self.intend(Intent::Release);
    }

    /// What to do with the acquisition.
    pub(crate) fn intent(&self) -> Intent {
        self.state().intent.value
    }

    /// Receives changes of the intent.
    pub(crate) fn intents(&self) -> watch::Receiver<Intent> {
        self.state().intent.watch()
    }

    /// Records how the acquisition ended. Its task does nothing more for it.
    pub(crate) fn end(&self, result: Result<(), ReleaseError>) {
        let mut state = self.state();
        if state.ended.value.is_none() {
            state.ended.set(Some(result));
        }
    }

    /// Waits for the end of the acquisition. If it used a kept claim that is being released, waits for that release too.
    pub(crate) async fn ended(&self) -> Result<(), ReleaseError> {
        let mut ended = self.state().ended.watch();
        let result = match ended.wait_for(Option::is_some).await {
            Ok(result) => result.clone(),
            Err(_) => None,
        };
        let claim = self.claim_used().filter(|it| it.intent() != Intent::Keep);
        match (result, claim) {
            (Some(Err(error)), _) => Err(error),
            (_, Some(claim)) => Box::pin(claim.ended()).await,
            (_, None) => Ok(()),
        }
    }
}

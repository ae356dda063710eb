//! The state that a guard shares with its task on the I/O thread: the lease, the guard's intent,
//! and the final result.
//!
//! The task updates the lease, and the guard compares it with the clock on every check. Neither
//! waits for the other, so the guard detects expiry on time even if the I/O thread is stalled.
//!
//! | module | purpose |
//! |---|---|
//! | `lease` | pure state machine that decides whether the lease is valid |
//! | `continuation` | guards whose work continues after their lease has expired |
//! | `retention` | whether a claim is still renewed after its lease has expired |
//! | `inline_guard` | guards with no background task |
//! | `successor` | takeover of a claim by another acquisition of the same client |
//! | `scope_tracker` | the acquisitions made in a scope |
//! | `events` | acquired, released, timed-out and lost events |

mod continuation;
mod events;
mod inline_guard;
mod lease;
mod retention;
mod scope_tracker;
mod successor;

use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::{Notify, watch};

use crate::data::{
    Clock, GrantedNames, LeaseState, Loss, ReleaseError, Stamp, Token, Wanted, locked,
};
use crate::store::Holder as _;
use sluice_api::Decay;

use continuation::Continuation;
pub use events::{Event, EventKind};
pub(crate) use events::{EventSink, Listener};
use inline_guard::OnRelease;
pub(crate) use inline_guard::{BackingClaim, InlineGuard};
pub(crate) use lease::{
    ClaimLease, Origin, RenewalSequence, lease_validity, renewal_backoff, renewal_interval,
    renewal_timeout,
};
pub use retention::Retention;
pub(crate) use scope_tracker::ScopeTracker;
pub(crate) use successor::Successor;

/// What the guard wants done with its claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Intent {
    /// Acquire the slots, or keep holding them.
    #[default]
    Keep,
    /// Release the slots, or stop waiting for them.
    Release,
    /// Stop renewing the claim, but do not release it.
    Detach,
    /// Leave the claim to the acquisition that is taking it over.
    Yield,
}

/// A watchable value. The channel is allocated lazily, because most values are never watched.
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
        self.watched
            .get_or_insert_with(|| watch::Sender::new(value.clone()))
            .subscribe()
    }
}

/// The details of a grant.
#[derive(Clone, Debug, Default)]
pub(crate) struct Grant {
    pub(crate) tokens: Vec<Token>,
    pub(crate) slot_names: GrantedNames,
    /// The tokens recorded for the claim in its limits and locks, which are the highest of the
    /// granted range.
    pub(crate) recorded_tokens: Vec<i64>,
    /// The total number of acquisitions that may use the claim.
    pub(crate) uses: u32,
    /// The number of acquisitions that may use the claim concurrently.
    pub(crate) copies: u32,
    /// The refill rate, if the claim is an allotment of a rate limit.
    pub(crate) refill: Option<Decay>,
    /// Requested limits and locks that do not exist, if the request ignores missing ones.
    pub(crate) missing: Vec<Wanted>,
    /// When the slots were granted to this client; `None` if the caller did not have to wait.
    pub(crate) granted_at: Option<Stamp>,
    /// How long a network stall delayed the grant of a take before that.
    pub(crate) transit: Duration,
}

/// The mutable state of a [`HolderState`].
#[derive(Debug, Default)]
struct MutableState {
    uid: String,
    lease: Option<ClaimLease>,
    grant: Grant,
    /// Whether the guard is gone, after which it holds nothing.
    stopped: bool,
    acquired_event: Option<u64>,
    /// Set if the acquisition has no background task.
    inline: Option<Arc<InlineGuard>>,
    /// The release callback of an inline guard, until it is called.
    on_release: Option<OnRelease>,
    /// For a pooled claim, the acquisitions using it, indexed by copy.
    users: Vec<Weak<HolderState>>,
    intent: LazyWatch<Intent>,
    /// Whether the application has given up the guard, or never received it.
    given_up: LazyWatch<bool>,
    /// The number of acquisitions by this client that are waiting to take over the claim.
    successors: usize,
    /// Set once the work has started, if it continues after the lease has expired.
    continuation: Option<Continuation>,
    lost: LazyWatch<Option<Loss>>,
    /// Whether the guard has returned the loss to the application.
    is_loss_reported: bool,
    retention: Retention,
    finished: Option<Result<(), ReleaseError>>,
}

/// The shared state of one acquisition.
#[derive(Debug)]
pub(crate) struct HolderState {
    clock: Arc<dyn Clock>,
    /// The claim name, once it is known.
    name: OnceLock<Arc<str>>,
    /// Whether the acquisition has a dedicated claim.
    is_dedicated: bool,
    /// Whether the claim is pooled for reuse by several acquisitions.
    is_pooled: bool,
    state: Mutex<MutableState>,
    /// Notified when the acquisition finishes. A watch channel would wake its waiters in random order.
    on_finish: Notify,
}

impl HolderState {
    pub(crate) fn new(clock: Arc<dyn Clock>, name: Arc<str>) -> Self {
        Self {
            name: name.into(),
            ..Self::named_later(clock)
        }
    }

    /// Creates the state for an acquisition with a dedicated claim, to be named later by
    /// [`HolderState::set_name`].
    pub(crate) fn named_later(clock: Arc<dyn Clock>) -> Self {
        Self {
            is_dedicated: true,
            ..Self::unnamed(clock)
        }
    }

    /// Creates the state for an acquisition without a dedicated claim.
    pub(crate) fn unnamed(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            name: OnceLock::new(),
            is_dedicated: false,
            is_pooled: false,
            state: Mutex::default(),
            on_finish: Notify::new(),
        }
    }

    /// Marks the claim as pooled.
    pub(crate) fn pooled(self) -> Self {
        Self {
            is_pooled: true,
            ..self
        }
    }

    /// Returns whether the slots are held through a claim that no other acquisition uses.
    pub(crate) fn holds_alone(&self) -> bool {
        let holds = || {
            matches!(
                self.lease_state(),
                Some(LeaseState::Held | LeaseState::Suspect)
            )
        };
        self.is_dedicated && !self.is_pooled && holds()
    }

    /// Returns whether the claim is pooled.
    pub(crate) fn is_pooled(&self) -> bool {
        self.is_pooled
    }

    fn state(&self) -> MutexGuard<'_, MutableState> {
        locked(&self.state)
    }

    /// Returns the current time on the client's clock.
    pub(crate) fn now(&self) -> Stamp {
        self.clock.now()
    }

    /// Returns whether the acquisition is still waiting for its grant.
    pub(crate) fn is_waiting(&self) -> bool {
        let state = self.state();
        !state.stopped && state.lease.is_none() && state.inline.is_none()
    }

    /// Returns the state of the lease, or `None` before the slots are held and after the guard is
    /// gone.
    pub(crate) fn lease_state(&self) -> Option<LeaseState> {
        let mut state = self.state();
        if state.stopped {
            return None;
        }
        if state.lost.value.is_some() {
            return Some(LeaseState::Lost);
        }

        if let Some(inline) = &state.inline {
            let claim = inline.claim().cloned();
            drop(state);
            // If the pooled claim has been lost, this call also notifies this guard.
            return claim.map_or(Some(LeaseState::Held), |claim| claim.lease_state());
        }

        let now = self.now();
        if let Some(continuation) = state.continuation {
            let lease_state = state.lease.as_mut().and_then(|lease| lease.state(now));
            drop(state);
            return Some(self.continued_state(continuation, lease_state, now));
        }

        let lease = state.lease.as_mut()?;
        let lease_state = lease.state(now);
        // Before that, the task may still queue the request again.
        let loss = if lease.was_valid() {
            lease.loss().cloned()
        } else {
            None
        };
        drop(state);

        if let Some(loss) = loss {
            self.notify_lost(loss);
        }
        lease_state
    }

    /// Checks the lease and returns how the slots were lost, if they were.
    pub(crate) fn loss(&self) -> Option<Loss> {
        self.lease_state();
        self.state().lost.value.clone()
    }

    /// Returns why the latest renewal failed, unless one has been acknowledged since.
    pub(crate) fn renewal_error(&self) -> Option<String> {
        self.lease(|lease, _| lease.last_error().map(str::to_owned))?
    }

    /// Formats a loss, followed by the error of the last renewal if that failed.
    pub(crate) fn describe_loss(&self, loss: impl Display) -> String {
        match self.renewal_error() {
            Some(error) => format!("{loss}; the last renewal failed ({error})"),
            None => loss.to_string(),
        }
    }

    /// Subscribes to the loss of the slots.
    pub(crate) fn losses(&self) -> watch::Receiver<Option<Loss>> {
        self.state().lost.watch()
    }

    /// Marks the slots as lost.
    pub(crate) fn lose(&self, loss: Loss) {
        if let Some(lease) = self.state().lease.as_mut() {
            lease.lose(loss.clone());
        }
        self.notify_lost(loss);
    }

    fn notify_lost(&self, loss: Loss) -> bool {
        let mut state = self.state();
        let first = state.lost.value.is_none();
        if first {
            state.lost.set(Some(loss.clone()));
        }
        let users = if first {
            state.users.clone()
        } else {
            Vec::new()
        };
        drop(state);

        for user in users.iter().filter_map(Weak::upgrade) {
            user.lost(loss.clone());
        }
        first
    }

    /// Sets the claim's UID.
    pub(crate) fn set_uid(&self, uid: &str) {
        uid.clone_into(&mut self.state().uid);
    }

    /// Forgets the UID of a claim that has ended, before another one is created.
    pub(crate) fn clear_uid(&self) {
        self.state().uid.clear();
    }

    /// Sets the claim's name. Only the first call has an effect.
    pub(crate) fn set_name(&self, name: &str) {
        self.name.get_or_init(|| name.into());
    }

    /// Returns the claim's name.
    pub(crate) fn name(&self) -> &str {
        self.name.get().map_or("", |name| name)
    }

    /// Returns the claim's UID, which is empty until the claim exists.
    pub(crate) fn uid(&self) -> String {
        let state = self.state();
        match &state.inline {
            Some(inline) => inline.uid(),
            None => state.uid.clone(),
        }
    }

    /// Calls `f` with the grant.
    pub(crate) fn grant<T>(&self, f: impl FnOnce(&mut Grant) -> T) -> T {
        f(&mut self.state().grant)
    }

    /// Returns the requested limits and locks that do not exist, if the request ignores missing
    /// ones.
    pub(crate) fn missing(&self) -> Vec<Wanted> {
        match self.backing_claim() {
            Some(claim) => claim.missing(),
            None => self.grant(|grant| grant.missing.clone()),
        }
    }

    /// Returns the number of concurrent uses that the controller allows.
    pub(crate) fn allowed(&self) -> u32 {
        self.lease(|lease, _| lease.allowed()).unwrap_or(u32::MAX)
    }

    /// Calls `f` with the lease, which is `None` until the claim is granted.
    pub(crate) fn with_lease<T>(&self, f: impl FnOnce(&mut Option<ClaimLease>) -> T) -> T {
        f(&mut self.state().lease)
    }

    /// Calls `f` with the lease, if there is one. An acquisition that borrows a pooled claim uses
    /// that claim's lease.
    pub(crate) fn lease<T>(&self, f: impl FnOnce(&mut ClaimLease, Stamp) -> T) -> Option<T> {
        if let Some(claim) = self.backing_claim() {
            return claim.lease(f);
        }
        let now = self.now();
        self.state().lease.as_mut().map(|lease| f(lease, now))
    }

    /// Returns the fencing tokens of the granted slots.
    pub(crate) fn tokens(&self) -> Vec<Token> {
        let state = self.state();
        match state.inline.clone() {
            None => state.grant.tokens.clone(),
            Some(inline) => {
                drop(state);
                inline.tokens()
            }
        }
    }

    /// Returns the names of the granted slots.
    pub(crate) fn slot_names(&self) -> GrantedNames {
        let inline = self.state().inline.clone();
        match inline {
            None => self.grant(|grant| grant.slot_names.clone()),
            Some(inline) => inline.slot_names(),
        }
    }

    /// Returns the ID of the `Acquired` event, if a `Released` or `Lost` event will follow it.
    pub(crate) fn acquired_event(&self) -> Option<u64> {
        self.state().acquired_event
    }

    /// Records the ID of the `Acquired` event.
    pub(crate) fn set_acquired_event(&self, id: u64) {
        self.state().acquired_event = Some(id);
    }

    /// Returns how long the slots have been held.
    pub(crate) fn held_for(&self) -> Duration {
        self.lease(|lease, now| lease.held_for(now))
            .unwrap_or_default()
    }

    /// Sets the guard's final intent for its task to apply. The guard holds nothing from now on.
    /// The first intent wins.
    pub(crate) fn set_intent(&self, intent: Intent) {
        let (first, is_inline) = {
            let mut state = self.state();
            state.stopped = true;
            state.given_up.set(true);

            let intent = match intent {
                Intent::Release if state.successors > 0 => Intent::Yield,
                intent => intent,
            };
            let first = state.intent.value == Intent::Keep;
            if first {
                state.intent.set(intent);
            }
            (first, state.inline.is_some())
        };

        if first && is_inline {
            self.end_inline(intent);
        }
    }

    /// Marks the slots as lost and releases them, even if the application still has the guard.
    pub(crate) fn lose_and_release(&self, loss: Loss) {
        self.notify_lost(loss);
        self.set_intent(Intent::Release);
    }

    /// Returns the current intent.
    pub(crate) fn intent(&self) -> Intent {
        self.state().intent.value
    }

    /// Subscribes to changes of the intent.
    pub(crate) fn intents(&self) -> watch::Receiver<Intent> {
        self.state().intent.watch()
    }

    /// Records the final result of the acquisition. Only the first call has an effect.
    pub(crate) fn finish(&self, result: Result<(), ReleaseError>) {
        self.state().finished.get_or_insert(result);
        self.on_finish.notify_waiters();
    }

    /// Waits for the acquisition to finish. If it borrowed a pooled claim that is being released,
    /// waits for that release too.
    pub(crate) async fn finished(&self) -> Result<(), ReleaseError> {
        let result = loop {
            let notified = self.on_finish.notified();
            if let Some(result) = self.state().finished.clone() {
                break result;
            }
            notified.await;
        };

        let claim = self
            .backing_claim()
            .filter(|claim| claim.intent() != Intent::Keep);
        match (result, claim) {
            (Err(error), _) => Err(error),
            (_, Some(claim)) => Box::pin(claim.finished()).await,
            (_, None) => Ok(()),
        }
    }
}

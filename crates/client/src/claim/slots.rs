//! The RAII guard for acquired slots.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::data::{
    ClaimRef, Health, LeaseState, Loss, NameError, NameQuery, OnDemandLock, ReleaseError, Token,
    Wanted,
};
use crate::engine::Engine;
use crate::holder::{HolderState, Intent, Retention};
use sluice_api::worker::with_segments;

/// How long the end of a block waits for its release, which continues in the background.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(3);

/// An RAII guard for acquired slots and locks.
///
/// The slots are held until the guard is released or dropped, or until they are lost, for example
/// because the lease could not be renewed. Use [`check`](Slots::check) or [`lost`](Slots::lost) to
/// detect a loss. Until the guard has reported an expired lease, the client still tries to renew the
/// claim, which keeps other holders out if the controller has not freed the slots yet.
///
/// Dropping the guard never blocks: the client's I/O thread releases the slots in the background.
/// Call [`release`](Slots::release) to wait for the acknowledgement.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// let slots = client.concurrency("matlab").acquire().await?;
/// println!("kubectl get sclaim {}", slots.claim().unwrap_or_default());
/// for step in ["read", "write"] {
///     slots.check()?;     // only reads the clock
///     println!("{step}");
/// }
/// slots.release().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "the slots are released as soon as this guard is dropped"]
pub struct Slots {
    held: Option<SlotsInner>,
    is_bypassed: bool,
}

struct SlotsInner {
    holder_state: Arc<HolderState>,
    engine: Arc<Engine>,
    /// Whether other acquisitions may use the same claim.
    may_share: bool,
}

impl Slots {
    /// Creates the guard for an empty request.
    pub(crate) fn empty() -> Self {
        Self {
            held: None,
            is_bypassed: false,
        }
    }

    /// Creates the guard for a request that proceeds without slots.
    pub(crate) fn bypassed() -> Self {
        Self {
            held: None,
            is_bypassed: true,
        }
    }

    /// Creates the guard for an acquisition, which may not have been granted yet.
    pub(crate) fn new(holder_state: Arc<HolderState>, engine: Arc<Engine>) -> Self {
        Self {
            held: Some(SlotsInner {
                holder_state,
                engine,
                may_share: false,
            }),
            is_bypassed: false,
        }
    }

    /// Marks the claim as possibly shared with other acquisitions.
    pub(crate) fn shared(mut self) -> Self {
        if let Some(held) = &mut self.held {
            held.may_share = true;
        }
        self
    }

    /// Returns whether the request proceeded without slots because of an outage. Such a guard has no
    /// claim, tokens or names. See [`Request::if_unavailable`](crate::Request::if_unavailable).
    pub fn is_bypassed(&self) -> bool {
        self.is_bypassed
    }

    /// Returns the fencing tokens, one for each limit and lock.
    pub fn tokens(&self) -> Vec<Token> {
        self.held
            .as_ref()
            .map(|held| held.holder_state.tokens())
            .unwrap_or_default()
    }

    /// Returns the fencing token for the limit or lock with this key, or for the [`OnDemandLock`]
    /// with this name. For a worker's limit, the key of its family suffices if only one is held.
    pub fn token(&self, key: &str) -> Option<i64> {
        let tokens = self.tokens();
        let find = |key: &str| tokens.iter().find(|token| token.key == key);
        let found = find(key).or_else(|| find(&OnDemandLock::new(key).key().ok()?));
        if let Some(token) = found.or_else(|| find(&with_segments(key))) {
            return Some(token.token);
        }

        let is_worker = |token: &&Token| {
            !token.lock
                && token
                    .key
                    .rsplit_once(':')
                    .is_some_and(|(family, _)| family == key)
        };
        let mut workers = tokens.iter().filter(is_worker);
        let first = workers.next()?;
        workers.next().is_none().then_some(first.token)
    }

    /// Returns the name of the slot that is held of a limit with slot names.
    ///
    /// No other holder has this name while the slots are held. `key` is interpreted as in
    /// [`names`](Slots::names).
    ///
    /// # Errors
    ///
    /// Returns [`NameError::Several`] if more than one name is held, and otherwise fails like
    /// [`names`](Slots::names).
    ///
    /// # Examples
    ///
    /// ```
    /// use sluice::client::{Client, Limits};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let client = Client::embedded(Limits::new().named("staging", ["amber", "birch"]))?;
    /// let slots = client.concurrency("staging").acquire().await?;
    /// assert_eq!(slots.name("staging")?, "amber");
    /// # Ok(())
    /// # }
    /// ```
    pub fn name(&self, key: &str) -> Result<String, NameError> {
        match <[String; 1]>::try_from(self.names(key)?) {
            Ok([name]) => Ok(name),
            Err(names) => Err(NameError::Several {
                key: key.to_owned(),
                names,
            }),
        }
    }

    /// Returns the names of the slots that are held of a limit, in the order of its `slotNames`.
    ///
    /// The result is never empty. It does not change while the slots are held, even if a name is
    /// paused or removed, or the claim is resumed or taken over.
    ///
    /// `key` is a full key, such as `gpu:worker-1` or `shared/gpu`, or its leading segments, such
    /// as `gpu`. If it is not the full key of a named limit, the names of all limits that start
    /// with it are concatenated in key order.
    ///
    /// # Errors
    ///
    /// Fails if no such limit was requested, if it granted no names or was skipped because it does
    /// not exist, or if the slots have been lost.
    ///
    /// # Examples
    ///
    /// ```
    /// use sluice::client::{Client, Limits};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let client = Client::embedded(Limits::new().named_family("gpu", ["0..3"]))?;
    /// let slots = client.worker("worker-1")?.concurrency("gpu").occupy(2).acquire().await?;
    /// assert_eq!(slots.names("gpu")?.join(","), "0,1");
    /// # Ok(())
    /// # }
    /// ```
    pub fn names(&self, key: &str) -> Result<Vec<String>, NameError> {
        let held = self.held.as_ref();
        let key = with_segments(key);
        let query = NameQuery::new(
            &key,
            held.map_or("", |held| held.engine.store().namespace()),
        );
        let found = held.and_then(|held| held.holder_state.slot_names().find(&query));
        let found = found.ok_or_else(|| query.error(&self.tokens(), &self.missing()));
        // Checked last, because an in-process store forgets the grant of a lost claim.
        self.check().map_err(NameError::Lost)?;
        found
    }

    /// Returns all granted names by the first segment of their limit's key, as a pod receives them
    /// in its annotations. Limits without slot names have no entry.
    ///
    /// Unlike [`names`](Slots::names), this does not check that the slots are still held.
    ///
    /// # Examples
    ///
    /// ```
    /// # use sluice::client::{Client, Limits, Wait as _};
    /// let client = Client::embedded(Limits::new().named("env:eu", ["amber"]).slots("db", 5))?;
    /// let names = client.concurrency(["env:eu", "db"]).acquire().wait()?.names_by_segment();
    /// assert_eq!(names["env"], ["amber"]);
    /// assert!(!names.contains_key("db"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn names_by_segment(&self) -> BTreeMap<String, Vec<String>> {
        self.holder_state()
            .map(|holder_state| holder_state.slot_names())
            .unwrap_or_default()
            .by_segment()
    }

    /// Returns the requested limits and locks that do not exist.
    ///
    /// This is empty unless the request used
    /// [`ClaimIfMissing::Ignore`](sluice_api::claim::ClaimIfMissing::Ignore). [`Slots::tokens`]
    /// lists the ones that were granted.
    pub fn missing(&self) -> Vec<Wanted> {
        self.held
            .as_ref()
            .map(|held| held.holder_state.missing())
            .unwrap_or_default()
    }

    /// Returns the name of the claim, as listed by `kubectl get sclaim`, or `None` if the request
    /// was empty.
    pub fn claim(&self) -> Option<String> {
        self.held
            .as_ref()
            .map(|held| held.holder_state.name().to_owned())
    }

    /// Returns the UID of the claim, or `None` if the request was empty.
    pub fn uid(&self) -> Option<String> {
        self.held.as_ref().map(|held| held.holder_state.uid())
    }

    /// Returns the current state of the lease.
    pub fn state(&self) -> LeaseState {
        let state = self.unreported_state();
        if let (LeaseState::Lost, Some(holder_state)) = (state, self.holder_state()) {
            holder_state.mark_loss_reported();
        }
        state
    }

    /// Like [`Slots::state`], for a reader that will not stop the work.
    fn unreported_state(&self) -> LeaseState {
        match &self.held {
            None => LeaseState::Held,
            Some(held) => held.holder_state.lease_state().unwrap_or(LeaseState::Lost),
        }
    }

    /// Sets how long the claim is renewed after its lease has expired.
    #[doc(hidden)]
    pub fn set_retention(&self, retention: Retention) {
        if let Some(holder_state) = self.holder_state() {
            holder_state.set_retention(retention);
        }
    }

    /// Releases the claim if the slots are lost, so that the holder can acquire them again.
    #[doc(hidden)]
    pub fn release_if_lost(&self) {
        if let (LeaseState::Lost, Some(holder_state)) = (self.state(), self.holder_state()) {
            holder_state.set_intent(Intent::Release);
        }
    }

    /// Returns the time left on the lease if no further renewal succeeds, and the full lease
    /// duration.
    ///
    /// Use this to stop external work before the slots are lost. Returns `None` if there is no
    /// lease, as for an empty request.
    pub fn lease(&self) -> Option<(Duration, Duration)> {
        // A caller that finds no time left knows of the loss.
        self.state();
        self.holder_state()?
            .lease(|lease, now| (lease.changes_in(now), lease.duration()))
    }

    /// Returns why the latest renewal failed, or `None` if one has succeeded since.
    ///
    /// This explains [`LeaseState::Suspect`] and [`Loss::Expired`]. The message is human-readable.
    pub fn renewal_error(&self) -> Option<String> {
        self.holder_state()?.renewal_error()
    }

    /// Formats a loss of these slots, followed by [`Slots::renewal_error`].
    #[doc(hidden)]
    pub fn describe_loss(&self, loss: impl fmt::Display) -> String {
        match self.holder_state() {
            Some(holder_state) => holder_state.describe_loss(loss),
            None => loss.to_string(),
        }
    }

    /// Checks that the slots are still held.
    ///
    /// Call this immediately before each step that must not run without the slots. It only reads
    /// the clock and sends no request.
    ///
    /// # Errors
    ///
    /// Returns the cause if the slots have been lost.
    pub fn check(&self) -> Result<(), Loss> {
        match (&self.held, self.state()) {
            (Some(held), LeaseState::Lost) => Err(held.holder_state.loss().unwrap_or(Loss::Closed)),
            _ => Ok(()),
        }
    }

    /// Returns a future that completes with the cause when the slots are lost.
    ///
    /// The future does not borrow the guard. If the guard is released first, the future never
    /// completes.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let slots = sluice::client::Client::embedded([("matlab", 2)])?.concurrency("matlab").acquire().await?;
    /// let lost = slots.lost();    // may outlive the guard
    /// tokio::spawn(async move { eprintln!("{}", lost.await) });
    /// # Ok(())
    /// # }
    /// ```
    pub fn lost(&self) -> impl Future<Output = Loss> + Send + Sync + 'static + use<> {
        let watched = self
            .holder_state()
            .map(|holder_state| (holder_state.losses(), Arc::downgrade(holder_state)));
        async move {
            if let Some((mut losses, holder_state)) = watched
                && let Ok(Some(loss)) = losses
                    .wait_for(Option::is_some)
                    .await
                    .map(|loss| loss.clone())
            {
                if let Some(holder_state) = holder_state.upgrade() {
                    holder_state.mark_loss_reported();
                }
                return loss;
            }
            std::future::pending().await
        }
    }

    /// Releases the slots and waits for the acknowledgement.
    ///
    /// # Errors
    ///
    /// Returns [`ReleaseError::Lost`] if the slots had already been lost, and
    /// [`ReleaseError::Unavailable`] if the release was not acknowledged in time.
    ///
    /// # Cancel safety
    ///
    /// The slots are released even if the future is dropped.
    pub async fn release(self) -> Result<(), ReleaseError> {
        let Some(held) = &self.held else {
            return Ok(());
        };
        let holder_state = Arc::clone(&held.holder_state);
        if let Err(loss) = self.check() {
            holder_state.set_intent(Intent::Release);
            return Err(ReleaseError::Lost {
                claim: holder_state.name().to_owned(),
                loss,
            });
        }

        drop(self);
        holder_state.finished().await
    }

    /// Like dropping the guard, but returns a future that waits up to three seconds for the release's
    /// write. Returns `None` if the slots are pooled or embedded, or during a known outage.
    #[doc(hidden)]
    pub fn start_release(self) -> Option<BoxFuture<'static, ()>> {
        let held = self
            .held
            .as_ref()
            .filter(|held| held.holder_state.holds_alone())?;
        if held.engine.store().direct().is_some() {
            return None;
        }
        let is_outage = held.engine.reported_health() != Health::Healthy
            || !held.engine.responsiveness().is_responding()
            || self.state() != LeaseState::Held;
        if is_outage {
            return None;
        }

        let engine = Arc::clone(&held.engine);
        let holder_state = Arc::clone(&held.holder_state);
        Some(Box::pin(async move {
            tokio::select! {
                biased;
                _ = holder_state.finished() => {}
                () = engine.sleep(RELEASE_WAIT_MAX) => {}
            }
        }))
    }

    /// Consumes the guard without releasing the slots, and returns a reference to the claim.
    ///
    /// The claim is no longer renewed. It stays granted until its lease expires, unless a process
    /// takes it over with [`Client::resume`](crate::Client::resume).
    ///
    /// # Errors
    ///
    /// Returns the guard if the claim may be shared with other acquisitions by this client. To
    /// prevent that, use [`Request::own_claim`](crate::Request::own_claim) or
    /// [`Request::id`](crate::Request::id).
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
    /// let slots = client.concurrency("matlab").own_claim().acquire().await?;
    /// let claim = slots.detach();     // held until the lease expires or another process resumes it
    /// # Ok(())
    /// # }
    /// ```
    pub fn detach(self) -> Result<ClaimRef, Self> {
        let Some(held) = self.held.as_ref().filter(|held| !held.may_share) else {
            return Err(self);
        };
        if held.holder_state.continues_on_loss() {
            tracing::warn!(target: "sluice::client", "on_loss does not apply to a resumed \
                 claim; use a longer lease instead");
        }

        held.engine.mark_untouchable(&held.holder_state.uid());
        held.holder_state.set_intent(Intent::Detach);
        Ok(ClaimRef {
            namespace: held.engine.store().namespace().to_owned(),
            name: held.holder_state.name().to_owned(),
            uid: held.holder_state.uid(),
            session: held.engine.session().to_owned(),
        })
    }

    /// Reduces the claim to this many copies.
    pub(crate) fn reduce_copies(&self, copies: u32) {
        if let Some(held) = &self.held {
            held.holder_state
                .lease(|lease, _| lease.reduce_copies(copies));
            held.engine.wake_task(held.holder_state.name());
        }
    }

    /// Returns the state that this guard shares with the I/O thread.
    pub(crate) fn holder_state(&self) -> Option<&Arc<HolderState>> {
        self.held.as_ref().map(|held| &held.holder_state)
    }
}

impl Drop for Slots {
    fn drop(&mut self) {
        if let Some(held) = &self.held {
            let engine = &held.engine;
            let holder_state = &held.holder_state;
            if engine.idle_claims.is_enabled() && holder_state.holds_alone() {
                // The process may exit before the release is sent.
                engine
                    .idle_claims
                    .add(&holder_state.uid(), holder_state.name());
            }
            holder_state.set_intent(Intent::Release);
        }
    }
}

impl fmt::Debug for Slots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Slots")
            .field("claim", &self.claim())
            .field("state", &self.unreported_state())
            .finish_non_exhaustive()
    }
}

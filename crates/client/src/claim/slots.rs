//! The RAII guard for acquired slots.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::data::{ClaimRef, LeaseState, Loss, ReleaseError, Token, Wanted};
use crate::engine::Engine;
use crate::hold::{Hold, Intent};

/// An RAII guard for acquired slots and locks.
///
/// The slots are held until the guard is released or dropped, or until they are lost, for example
/// because the lease could not be renewed. Use [`check`](Slots::check) or [`lost`](Slots::lost) to
/// detect a loss.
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
}

struct SlotsInner {
    hold: Arc<Hold>,
    engine: Arc<Engine>,
    /// Whether other acquisitions may use the same claim.
    may_share: bool,
}

impl Slots {
    /// Creates the guard for an empty request.
    pub(crate) fn empty() -> Self {
        Self { held: None }
    }

    /// Creates the guard for an acquisition, which may not have been granted yet.
    pub(crate) fn new(hold: Arc<Hold>, engine: Arc<Engine>) -> Self {
        Self {
            held: Some(SlotsInner {
                hold,
                engine,
                may_share: false,
            }),
        }
    }

    /// Marks the claim as possibly shared with other acquisitions.
    pub(crate) fn shared(mut self) -> Self {
        if let Some(held) = &mut self.held {
            held.may_share = true;
        }
        self
    }

    /// Returns the fencing tokens, one for each limit and lock.
    pub fn tokens(&self) -> Vec<Token> {
        let held = self.held.as_ref();
        held.map(|held| held.hold.tokens()).unwrap_or_default()
    }

    /// Returns the fencing token for the limit or lock with this key.
    pub fn token(&self, key: &str) -> Option<i64> {
        let found = self.tokens().into_iter().find(|token| token.key == key);
        found.map(|token| token.token)
    }

    /// Returns the requested limits and locks that do not exist.
    ///
    /// This is empty unless the request used
    /// [`ClaimIfMissing::Ignore`](sluice_api::claim::ClaimIfMissing::Ignore). [`Slots::tokens`]
    /// lists the ones that were granted.
    pub fn missing(&self) -> Vec<Wanted> {
        let held = self.held.as_ref();
        held.map(|held| held.hold.missing()).unwrap_or_default()
    }

    /// Returns the name of the claim, as listed by `kubectl get sclaim`, or `None` if the request
    /// was empty.
    pub fn claim(&self) -> Option<String> {
        self.held.as_ref().map(|held| held.hold.name().to_owned())
    }

    /// Returns the UID of the claim, or `None` if the request was empty.
    pub fn uid(&self) -> Option<String> {
        self.held.as_ref().map(|held| held.hold.uid())
    }

    /// Returns the current state of the lease.
    pub fn state(&self) -> LeaseState {
        match &self.held {
            None => LeaseState::Held,
            Some(held) => held.hold.lease_state().unwrap_or(LeaseState::Lost),
        }
    }

    /// Returns the time left on the lease if no further renewal succeeds, and the full lease
    /// duration.
    ///
    /// Use this to stop external work before the slots are lost. Returns `None` if there is no
    /// lease, as for an empty request.
    pub fn lease(&self) -> Option<(Duration, Duration)> {
        let hold = self.hold()?;
        hold.lease(|lease, now| (lease.changes_in(now), lease.duration()))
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
            (Some(held), LeaseState::Lost) => Err(held.hold.loss().unwrap_or(Loss::Closed)),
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
        let losses = self.held.as_ref().map(|held| held.hold.losses());
        async move {
            if let Some(mut losses) = losses
                && let Ok(loss) = losses.wait_for(Option::is_some).await
                && let Some(loss) = loss.clone()
            {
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
        let hold = Arc::clone(&held.hold);
        if let Err(loss) = self.check() {
            hold.set_intent(Intent::Release);
            return Err(ReleaseError::Lost {
                claim: hold.name().to_owned(),
                loss,
            });
        }
        drop(self);
        hold.finished().await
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
        held.engine.mark_untouchable(&held.hold.uid());
        held.hold.set_intent(Intent::Detach);
        Ok(ClaimRef {
            namespace: held.engine.store().namespace().to_owned(),
            name: held.hold.name().to_owned(),
            uid: held.hold.uid(),
            session: held.engine.session().to_owned(),
        })
    }

    /// Reduces the claim to this many copies.
    pub(crate) fn reduce_copies(&self, copies: u32) {
        if let Some(held) = &self.held {
            held.hold.lease(|lease, _| lease.reduce_copies(copies));
            held.engine.wake_task(held.hold.name());
        }
    }

    /// Returns the state that this guard shares with the I/O thread.
    pub(crate) fn hold(&self) -> Option<&Arc<Hold>> {
        self.held.as_ref().map(|held| &held.hold)
    }
}

impl Drop for Slots {
    fn drop(&mut self) {
        if let Some(held) = &self.held {
            let (engine, hold) = (&held.engine, &held.hold);
            if engine.idle_claims.is_enabled() && hold.holds_alone() {
                // The process may exit before the release is sent.
                engine.idle_claims.add(&hold.uid(), hold.name());
            }
            hold.set_intent(Intent::Release);
        }
    }
}

impl fmt::Debug for Slots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Slots")
            .field("claim", &self.claim())
            .field("state", &self.state())
            .finish_non_exhaustive()
    }
}

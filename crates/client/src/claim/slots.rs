//! The guard of acquired slots, and the reference to detached ones.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::data::{Belief, ClaimRef, Loss, ReleaseError, Token, Wanted};
use crate::engine::Engine;
use crate::hold::{Hold, Intent};

/// Slots and locks that are held until this guard is released or dropped, or until they are lost.
///
/// Dropping the guard never blocks: the SDK's own thread releases the slots. [`Slots::release`] waits until the release
/// is acknowledged.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
/// let slots = client.concurrency("matlab").acquire().await?;
/// println!("kubectl get sclaim {}", slots.claim().unwrap_or_default());
/// for step in ["read", "write"] {
///     slots.check()?;     // reads a clock, sends nothing
///     println!("{step}");
/// }
/// slots.release().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "the slots are released when this is dropped"]
pub struct Slots {
    held: Option<Guarded>,
}

struct Guarded {
    hold: Arc<Hold>,
    engine: Arc<Engine>,
    /// Other acquisitions may use the same claim.
    may_share: bool,
}

impl Slots {
    /// The guard of a request that asks for nothing.
    pub(crate) fn nothing() -> Self {
        Self { held: None }
    }

    /// The guard of an acquisition, which may not have been granted yet.
    pub(crate) fn of(hold: Arc<Hold>, engine: Arc<Engine>) -> Self {
        Self {
            held: Some(Guarded {
                hold,
                engine,
                may_share: false,
            }),
        }
    }

    /// Notes that other acquisitions may use the same claim.
    pub(crate) fn shared(mut self) -> Self {
        if let Some(held) = &mut self.held {
            held.may_share = true;
        }
        self
    }

    /// The fencing tokens, one for each limit and lock.
    pub fn tokens(&self) -> Vec<Token> {
        let held = self.held.as_ref();
        held.map(|held| held.hold.tokens()).unwrap_or_default()
    }

    /// The fencing token of a limit or lock, by its key.
    pub fn token(&self, key: &str) -> Option<i64> {
        let found = self.tokens().into_iter().find(|token| token.key == key);
        found.map(|token| token.token)
    }

    /// Limits and locks that were asked for and do not exist. Always empty, unless the request was made with
    /// [`ClaimIfMissing::Ignore`](sluice_api::claim::ClaimIfMissing::Ignore). [`Slots::tokens`] has what was granted.
    pub fn missing(&self) -> Vec<Wanted> {
        let held = self.held.as_ref();
        held.map(|held| held.hold.missing()).unwrap_or_default()
    }

    /// Name of the claim, for `kubectl get sclaim`; `None` if the request asked for nothing.
    pub fn claim(&self) -> Option<String> {
        self.held.as_ref().map(|held| held.hold.name().to_owned())
    }

    /// UID of the claim.
    pub fn uid(&self) -> Option<String> {
        self.held.as_ref().map(|held| held.hold.uid())
    }

    /// What the holder may assume about its slots at this moment.
    pub fn state(&self) -> Belief {
        match &self.held {
            None => Belief::Held,
            Some(held) => held.hold.belief().unwrap_or(Belief::Lost),
        }
    }

    /// How long the slots are held from now on if no further renewal is acknowledged, and how long their lease is. For
    /// callers that have to stop something else in time. `None` if the request asked for nothing.
    pub fn lease(&self) -> Option<(Duration, Duration)> {
        let hold = self.hold()?;
        hold.lease(|lease, now| (lease.changes_in(now), lease.duration()))
    }

    /// Fails if the slots are lost. Call it right before every step that must not be done without the slots. It reads
    /// the clock, and sends nothing.
    pub fn check(&self) -> Result<(), Loss> {
        match (&self.held, self.state()) {
            (Some(held), Belief::Lost) => Err(held.hold.loss().unwrap_or(Loss::Closed)),
            _ => Ok(()),
        }
    }

    /// Waits until the slots are lost, and says how. The future may outlive the guard; then it never completes.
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

    /// Releases the slots, and waits until the release is acknowledged. Dropping the future releases them all the same.
    pub async fn release(self) -> Result<(), ReleaseError> {
        let Some(held) = &self.held else {
            return Ok(());
        };
        let hold = Arc::clone(&held.hold);
        if let Err(loss) = self.check() {
            hold.intend(Intent::Release);
            return Err(ReleaseError::Lost {
                claim: hold.name().to_owned(),
                loss,
            });
        }
        drop(self);
        hold.ended().await
    }

    /// Ends the guard without releasing anything. The claim stays granted until its lease expires, or until another
    /// process resumes it.
    ///
    /// # Errors
    ///
    /// Returns the guard if other acquisitions of the program may use the same claim. To avoid that, make the request
    /// with [`Request::own_claim`](crate::Request::own_claim) or an id.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let client = sluice::client::Client::embedded([("matlab", 2)])?;
    /// let slots = client.concurrency("matlab").own_claim().acquire().await?;
    /// let claim = slots.detach();     // held until its lease runs out, or another process resumes it
    /// # Ok(())
    /// # }
    /// ```
    pub fn detach(self) -> Result<ClaimRef, Self> {
        let Some(held) = self.held.as_ref().filter(|held| !held.may_share) else {
            return Err(self);
        };
        held.engine.leave_alone(&held.hold.uid());
        held.hold.intend(Intent::Detach);
        Ok(ClaimRef {
            namespace: held.engine.store().namespace().to_owned(),
            name: held.hold.name().to_owned(),
            uid: held.hold.uid(),
            session: held.engine.session().to_owned(),
        })
    }

    /// Notes that only this many acquisitions still need the claim.
    pub(crate) fn keep(&self, copies: u32) {
        if let Some(held) = &self.held {
            held.hold.lease(|lease, _| lease.keep(copies));
            held.engine.wake_follower(held.hold.name());
        }
    }

    /// The state that this guard shares with the client's thread.
    pub(crate) fn hold(&self) -> Option<&Arc<Hold>> {
        self.held.as_ref().map(|held| &held.hold)
    }
}

impl Drop for Slots {
    fn drop(&mut self) {
        if let Some(held) = &self.held {
            let (engine, hold) = (&held.engine, &held.hold);
            if engine.record.is_enabled() && hold.holds_alone() {
                // The process may exit before the release is sent.
                engine.record.add(&hold.uid(), hold.name());
            }
            hold.intend(Intent::Release);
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

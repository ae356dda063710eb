//! The embedded store: requests are function calls, and a dedicated thread handles deadlines.
//!
//! The requests are implemented in `requests`, `in_process`, `watch` and `limit_status`.

use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::limits::{EmbeddedError, Limits, checked, place};
use super::world::{Losses, World};
use crate::convert::{limit_spec, lock_spec};
use crate::data::locked;
use sluice_api::limit::ConcurrencyLimitSpec;
use sluice_core::{LimitKind, LimitSpec, Micros, Now, Tick};

/// Namespace of all embedded limits, locks and claims.
pub(super) const NAMESPACE: &str = "embedded";
/// Maximum time that the timer thread sleeps before checking whether it is still needed.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// An in-process store of limits, locks and claims.
///
/// [`Client::embedded`] creates one together with a client. To change limits later, or to share the
/// store among clients, create it first and pass it to [`ClientBuilder::store`]:
///
/// ```
/// use sluice::client::{Client, Embedded};
/// use std::sync::Arc;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let embedded = Arc::new(Embedded::new([("matlab", 1)])?);
/// let client = Client::builder().store(embedded.clone()).connect().await?;
/// embedded.set_slots("matlab", 2)?;
/// let both = client.request().slots("matlab", 2).acquire().await?;
/// # drop(both);
/// # Ok(())
/// # }
/// ```
pub struct Embedded {
    pub(super) shared: Arc<Shared>,
}

/// State shared by callers, the timer thread and watches.
pub(super) struct Shared {
    inner: Mutex<Inner>,
    wake: Condvar,
    started: Instant,
    started_at: Duration,
}

/// The server and the timer thread's state.
pub(super) struct Inner {
    pub(super) world: World,
    /// When the timer thread will wake unless it is notified.
    sleeps_until: Tick,
    closed: bool,
}

impl Embedded {
    /// Creates a store with these limits and locks.
    pub fn new(limits: impl Into<Limits>) -> Result<Self, EmbeddedError> {
        let limits = limits.into();
        let started_at = SystemTime::now().duration_since(UNIX_EPOCH);
        let shared = Shared {
            inner: Mutex::new(Inner {
                world: World::new(Now::default()),
                sleeps_until: Tick(0),
                closed: false,
            }),
            wake: Condvar::new(),
            started: Instant::now(),
            started_at: started_at.unwrap_or_default(),
        };
        let now = shared.now();
        let mut inner = locked(&shared.inner);
        inner.world.advance(now);
        for (key, spec) in limits.limits {
            let at = place(LimitKind::Limit, &key)?;
            let spec = checked(LimitKind::Limit, &key, limit_spec(spec))?;
            inner.world.create_limit(at, spec);
        }
        for (key, spec) in limits.locks {
            let at = place(LimitKind::Lock, &key)?;
            let spec = checked(LimitKind::Lock, &key, lock_spec(spec))?;
            inner.world.create_limit(at, spec);
        }
        inner.world.settle();
        drop(inner);
        let shared = Arc::new(shared);
        let of_thread = Arc::downgrade(&shared);
        std::thread::Builder::new()
            .name("sluice-embedded".to_owned())
            .spawn(move || keep_time(&of_thread))?;
        Ok(Self { shared })
    }

    /// Changes the number of slots of a limit. Lowering it below the number held does not revoke
    /// any slots.
    pub fn set_slots(&self, key: &str, slots: u32) -> Result<(), EmbeddedError> {
        let slots = u64::from(slots);
        self.change(key, |spec| spec.capacity = slots)
    }

    /// Replaces the spec of a limit.
    pub fn set_limit(&self, key: &str, spec: ConcurrencyLimitSpec) -> Result<(), EmbeddedError> {
        let spec = checked(LimitKind::Limit, key, limit_spec(spec))?;
        self.change(key, |now| *now = spec)
    }

    /// Allows a single request to take up to `most` slots of a [`by_minute`](super::by_minute)
    /// limit, even though that exceeds its burst. With `None`, the limit denies such requests like
    /// any other.
    #[doc(hidden)]
    pub fn set_most(&self, key: &str, most: Option<u32>) -> Result<(), EmbeddedError> {
        let at = place(LimitKind::Limit, key)?;
        self.shared.with(|world| world.set_most(at, most));
        Ok(())
    }

    fn change(&self, key: &str, change: impl FnOnce(&mut LimitSpec)) -> Result<(), EmbeddedError> {
        let at = place(LimitKind::Limit, key)?;
        self.shared.with(|world| {
            let spec = world.limit(&at).and_then(|limit| limit.spec.read());
            let Some(mut spec) = spec.cloned() else {
                return Err(EmbeddedError::Missing {
                    key: key.to_owned(),
                });
            };
            change(&mut spec);
            world.edit_limit(&at, spec);
            Ok(())
        })
    }
}

impl Drop for Embedded {
    fn drop(&mut self) {
        self.shared.lock().closed = true;
        self.shared.wake.notify_all();
    }
}

impl fmt::Debug for Embedded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Embedded").finish_non_exhaustive()
    }
}

impl Shared {
    pub(super) fn lock(&self) -> MutexGuard<'_, Inner> {
        locked(&self.inner)
    }

    fn now(&self) -> Now {
        let elapsed = self.started.elapsed();
        let server = self.started_at.saturating_add(elapsed);
        Now {
            tick: Tick(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)),
            server: Micros(u64::try_from(server.as_micros()).unwrap_or(u64::MAX)),
        }
    }

    /// Runs `work` on the server, applies the ledger's effects, and notifies holders that lost
    /// their slots.
    pub(super) fn with<T>(&self, work: impl FnOnce(&mut World) -> T) -> T {
        let settled = |world: &mut World| {
            if world.is_put_off() {
                world.settle();
            }
            work(world)
        };
        self.with_after(settled, |_, done| done)
    }

    /// Like [`Self::with`], but then runs `after` to read the ledger's decision.
    pub(super) fn with_after<T, U>(
        &self,
        work: impl FnOnce(&mut World) -> T,
        after: impl FnOnce(&mut World, T) -> U,
    ) -> U {
        let mut inner = self.enter();
        let done = work(&mut inner.world);
        inner.world.settle();
        let done = after(&mut inner.world, done);
        tell(self.leave(inner));
        done
    }

    /// Locks the server and advances its clock to the current time.
    pub(super) fn enter(&self) -> MutexGuard<'_, Inner> {
        let mut inner = self.lock();
        let now = self.now();
        inner.world.advance(now);
        inner
    }

    /// Unlocks the server, waking the timer thread if the next deadline has moved earlier.
    pub(super) fn leave(&self, mut inner: MutexGuard<'_, Inner>) -> Losses {
        let losses = inner.world.take_losses();
        let deadline = inner.world.deadline();
        if deadline.is_some_and(|at| at < inner.sleeps_until) {
            inner.sleeps_until = Tick(0);
            self.wake.notify_one();
        }
        losses
    }
}

/// Notifies holders that lost their slots. The server must be unlocked.
pub(super) fn tell(losses: Losses) {
    for (holder, loss) in losses {
        holder.lost(loss);
    }
}

/// The timer thread: runs the server at its deadlines until the store is dropped.
fn keep_time(shared: &Weak<Shared>) {
    while let Some(shared) = shared.upgrade() {
        let mut inner = shared.lock();
        if inner.closed {
            return;
        }
        let now = shared.now();
        let due = inner.world.deadline();
        if due.is_some_and(|at| at <= now.tick) {
            inner.world.advance(now);
            inner.world.tick();
            let losses = inner.world.take_losses();
            drop(inner);
            tell(losses);
            continue;
        }
        let left = due.map(|at| Duration::from_millis(at.0.saturating_sub(now.tick.0)));
        inner.sleeps_until = due.unwrap_or(Tick(u64::MAX));
        let sleep = left.map_or(SLEEP_MAX, |left| left.min(SLEEP_MAX));
        let woken = shared.wake.wait_timeout(inner, sleep);
        drop(woken.unwrap_or_else(PoisonError::into_inner));
    }
}

//! The embedded store: requests are function calls, and a dedicated thread handles deadlines.
//!
//! The requests are implemented in `requests`, `in_process`, `watch` and `limit_status`.

use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::limits::{EmbeddedError, Limits, check_update, checked, checked_spec, ledger_key};
use super::server::{EmbeddedServer, Losses};
use crate::convert::lock_spec;
use crate::data::locked;
use crate::store::ServerStartup;
use sluice_api::limit::ConcurrencyLimitSpec;
use sluice_core::{LimitKind, LimitSpec, Micros, Now, Tick};

/// Maximum time that the timer thread sleeps before checking whether it is still needed.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// An in-process store of limits, locks and claims.
///
/// [`Client::embedded`](crate::Client::embedded) creates one together with a client. To change
/// limits later, or to share the store among clients, create it first and pass it to
/// [`ClientBuilder::store`](crate::ClientBuilder::store):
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
    pub(super) shared: Arc<EmbeddedShared>,
    pub(super) startup: ServerStartup,
}

/// State shared by callers, the timer thread and watches.
pub(super) struct EmbeddedShared {
    inner: Mutex<EmbeddedState>,
    wake: Condvar,
    started: Instant,
    started_at: Duration,
}

/// The server and the timer thread's state.
pub(super) struct EmbeddedState {
    pub(super) server: EmbeddedServer,
    /// When the timer thread will wake unless it is notified.
    sleeps_until: Tick,
    closed: bool,
}

impl Embedded {
    /// Creates a store with these limits and locks.
    pub fn new(limits: impl Into<Limits>) -> Result<Self, EmbeddedError> {
        let limits = limits.into();
        let started_at = SystemTime::now().duration_since(UNIX_EPOCH);
        let shared = EmbeddedShared {
            inner: Mutex::new(EmbeddedState {
                server: EmbeddedServer::new(Now::default()),
                sleeps_until: Tick(0),
                closed: false,
            }),
            wake: Condvar::new(),
            started: Instant::now(),
            started_at: started_at.unwrap_or_default(),
        };

        let now = shared.now();
        let mut inner = locked(&shared.inner);
        inner.server.advance(now);

        for (key, spec) in limits.limits {
            let at = ledger_key(LimitKind::Limit, &key)?;
            let spec = spec
                .map_err(|why| why.to_string())
                .and_then(|spec| checked_spec(&key, spec));
            let spec = checked(LimitKind::Limit, &key, spec)?;
            inner.server.create_limit(at, spec);
        }
        for (key, spec) in limits.locks {
            let at = ledger_key(LimitKind::Lock, &key)?;
            let spec = checked(LimitKind::Lock, &key, lock_spec(spec))?;
            inner.server.create_limit(at, spec);
        }
        inner.server.flush();
        drop(inner);

        let shared = Arc::new(shared);
        let weak = Arc::downgrade(&shared);
        std::thread::Builder::new()
            .name("sluice-embedded".to_owned())
            .spawn(move || run_timers(&weak))?;
        Ok(Self {
            shared,
            startup: ServerStartup::default(),
        })
    }

    /// Changes the number of slots of a limit. Lowering it below the number held does not revoke
    /// any slots.
    ///
    /// A limit with slot names serves its first `slots` names, and cannot have more slots than
    /// names.
    pub fn set_slots(&self, key: &str, slots: u32) -> Result<(), EmbeddedError> {
        let slots = u64::from(slots);
        self.change(key, |spec| spec.capacity = slots)
    }

    /// Replaces the spec of a limit. As on a cluster, its slot names can be changed or paused, but
    /// not all removed.
    ///
    /// ```
    /// use sluice::client::{Embedded, LimitTemplate, Limits};
    ///
    /// let embedded = Embedded::new(Limits::new().named("staging", ["amber", "birch"]))?;
    /// let mut spec = LimitTemplate::with_names(["amber", "birch"]);
    /// spec.paused_names.insert("amber".into(), "disk full".into());
    /// embedded.set_limit("staging", spec)?;
    /// # Ok::<(), sluice::client::EmbeddedError>(())
    /// ```
    pub fn set_limit(&self, key: &str, spec: ConcurrencyLimitSpec) -> Result<(), EmbeddedError> {
        let spec = checked(LimitKind::Limit, key, checked_spec(key, spec))?;
        self.change(key, |now| *now = spec)
    }

    /// Allows a single request to take up to `most` slots of a [`by_minute`](super::by_minute)
    /// limit, even though that exceeds its burst. With `None`, the limit denies such requests like
    /// any other.
    #[doc(hidden)]
    pub fn set_most(&self, key: &str, most: Option<u32>) -> Result<(), EmbeddedError> {
        let at = ledger_key(LimitKind::Limit, key)?;
        self.shared.with(|server| server.set_most(at, most));
        Ok(())
    }

    fn change(&self, key: &str, change: impl FnOnce(&mut LimitSpec)) -> Result<(), EmbeddedError> {
        let at = ledger_key(LimitKind::Limit, key)?;
        self.shared.with(|server| {
            let Some(old) = server.limit(&at).and_then(|limit| limit.spec.read()) else {
                return Err(EmbeddedError::Missing {
                    key: key.to_owned(),
                });
            };

            let mut spec = old.clone();
            change(&mut spec);
            let spec = checked(LimitKind::Limit, key, check_update(old, spec))?;
            server.edit_limit(&at, spec);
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

impl EmbeddedShared {
    pub(super) fn lock(&self) -> MutexGuard<'_, EmbeddedState> {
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
    pub(super) fn with<T>(&self, work: impl FnOnce(&mut EmbeddedServer) -> T) -> T {
        let flush_and_run = |server: &mut EmbeddedServer| {
            if server.has_deferred() {
                server.flush();
            }
            work(server)
        };
        self.with_after(flush_and_run, |_, done| done)
    }

    /// Like [`Self::with`], but then runs `after` to read the ledger's decision.
    pub(super) fn with_after<T, U>(
        &self,
        work: impl FnOnce(&mut EmbeddedServer) -> T,
        after: impl FnOnce(&mut EmbeddedServer, T) -> U,
    ) -> U {
        let mut inner = self.enter();
        let done = work(&mut inner.server);
        inner.server.flush();
        let done = after(&mut inner.server, done);
        notify_losses(self.leave(inner));
        done
    }

    /// Locks the server and advances its clock to the current time.
    pub(super) fn enter(&self) -> MutexGuard<'_, EmbeddedState> {
        let mut inner = self.lock();
        let now = self.now();
        inner.server.advance(now);
        inner
    }

    /// Unlocks the server, waking the timer thread if the next deadline has moved earlier.
    pub(super) fn leave(&self, mut inner: MutexGuard<'_, EmbeddedState>) -> Losses {
        let losses = inner.server.take_losses();
        if inner
            .server
            .deadline()
            .is_some_and(|at| at < inner.sleeps_until)
        {
            inner.sleeps_until = Tick(0);
            self.wake.notify_one();
        }
        losses
    }
}

/// Notifies holders that lost their slots. The server must be unlocked.
pub(super) fn notify_losses(losses: Losses) {
    for (holder, loss) in losses {
        holder.lost(loss);
    }
}

/// The timer thread: runs the server at its deadlines until the store is dropped.
fn run_timers(shared: &Weak<EmbeddedShared>) {
    while let Some(shared) = shared.upgrade() {
        let mut inner = shared.lock();
        if inner.closed {
            return;
        }

        let now = shared.now();
        let due = inner.server.deadline();
        if due.is_some_and(|at| at <= now.tick) {
            inner.server.advance(now);
            inner.server.tick();
            let losses = inner.server.take_losses();
            drop(inner);
            notify_losses(losses);
            continue;
        }

        let left = due.map(|at| Duration::from_millis(at.0.saturating_sub(now.tick.0)));
        inner.sleeps_until = due.unwrap_or(Tick(u64::MAX));
        let sleep = left.map_or(SLEEP_MAX, |left| left.min(SLEEP_MAX));
        let woken = shared.wake.wait_timeout(inner, sleep);
        drop(woken.unwrap_or_else(PoisonError::into_inner));
    }
}

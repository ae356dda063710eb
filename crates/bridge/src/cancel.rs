//! Hierarchical cancellation tokens with deadlines.
//!
//! Cancellation is cooperative: code checks a [`Cancel`] and is never interrupted. Children inherit
//! cancellation and deadlines from their parents. Deadlines are immutable and use the monotonic
//! clock. Each node points to its parent, and stores the wakers of all threads and tasks waiting on
//! it or its descendants.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    task::Waker,
    time::{Duration, Instant},
};

use crate::error::CallError;
use crate::sync::{lock, with_local};

thread_local! {
    static CURRENT: RefCell<Option<Cancel>> = const { RefCell::new(None) };
}

/// The next listener ID.
static NEXT_LISTENER_ID: AtomicU64 = AtomicU64::new(0);

/// A cancellation token with an optional deadline. Clones share the same state.
///
/// A call inherits the [`Cancel`] of its enclosing call (see [`Cancel::current`]), so cancelling
/// the outer call also cancels the inner one. Cancellation is cooperative: a closure must call
/// [`check`], and a future on the I/O thread is dropped at its next await point.
///
/// ```
/// use sluice_bridge::{call_with, Cancel, CallError, WorkerThread};
///
/// let worker = WorkerThread::start("counter")?;
/// let cancel = Cancel::new();
/// let counting = call_with(&worker, &cancel, || -> Result<(), CallError> {
///     loop {
///         Cancel::current().check()?;
///         std::thread::yield_now();
///     }
/// });
/// cancel.cancel();
/// assert_eq!(counting.result(), Err(CallError::Cancelled));
/// # Ok::<(), std::io::Error>(())
/// ```
///
/// [`check`]: Cancel::check
#[derive(Clone)]
pub struct Cancel {
    node: Arc<Node>,
}

struct Node {
    parent: Option<Cancel>,
    deadline: Option<Instant>,
    state: Mutex<NodeState>,
}

impl Drop for Node {
    /// Drops the ancestors iteratively. The chain is as long as calls are nested, so recursion
    /// could overflow the stack.
    fn drop(&mut self) {
        let mut ancestor = self.parent.take();
        while let Some(Cancel { node }) = ancestor {
            ancestor = Arc::into_inner(node).and_then(|mut node| node.parent.take());
        }
    }
}

#[derive(Default)]
struct NodeState {
    cancelled: bool,
    shields: usize,
    /// One waker for each thread or task waiting on this node or a descendant.
    listeners: BTreeMap<u64, Waker>,
}

impl Cancel {
    /// Creates a [`Cancel`] with no deadline and no parent.
    pub fn new() -> Cancel {
        Cancel::node(None, None)
    }

    /// Creates a [`Cancel`] with a deadline.
    pub fn until(deadline: Instant) -> Cancel {
        Cancel::node(None, Some(deadline))
    }

    /// Creates a [`Cancel`] that expires after `duration`. If that overflows the clock, there is no
    /// deadline.
    pub fn within(duration: Duration) -> Cancel {
        Cancel::node(None, Instant::now().checked_add(duration))
    }

    /// Creates a child, which is cancelled with this token but can also be cancelled independently.
    #[must_use]
    pub fn child(&self) -> Cancel {
        Cancel::node(Some(self.clone()), None)
    }

    /// Creates a child with its own deadline. The earlier of the two deadlines applies.
    #[must_use]
    pub fn child_within(&self, duration: Duration) -> Cancel {
        Cancel::node(Some(self.clone()), Instant::now().checked_add(duration))
    }

    fn node(parent: Option<Cancel>, deadline: Option<Instant>) -> Cancel {
        let state = Mutex::default();
        Cancel {
            node: Arc::new(Node {
                parent,
                deadline,
                state,
            }),
        }
    }

    /// Returns the [`Cancel`] of the running call, or a new one outside of any call.
    ///
    /// ```
    /// use sluice_bridge::{io_thread, Cancel};
    /// use std::time::Duration;
    ///
    /// let cancel = Cancel::within(Duration::from_secs(60));
    /// let inner = io_thread().run_with(&cancel, async { Cancel::current().deadline() });
    /// assert_eq!(inner, Ok(cancel.deadline()));
    /// ```
    pub fn current() -> Cancel {
        CURRENT
            .try_with(|current| current.borrow().clone())
            .unwrap_or_default()
            .unwrap_or_default()
    }

    /// Runs `body` with `cancel` as the current [`Cancel`].
    pub(super) fn with_current<R>(cancel: Option<Cancel>, body: impl FnOnce() -> R) -> R {
        with_local(&CURRENT, cancel, body)
    }

    /// Returns the earliest deadline of this token and its ancestors.
    pub fn deadline(&self) -> Option<Instant> {
        self.chain().filter_map(|cancel| cancel.node.deadline).min()
    }

    /// Signals all work using this [`Cancel`], or one of its descendants, to stop.
    pub fn cancel(&self) {
        lock(&self.node.state).cancelled = true;
        self.wake();
    }

    /// Returns whether [`check`](Cancel::check) would fail.
    pub fn is_cancelled(&self) -> bool {
        self.check().is_err()
    }

    /// Returns an error if the work should stop.
    ///
    /// # Errors
    ///
    /// Returns [`CallError::Cancelled`] or [`CallError::TimedOut`] from the nearest token, starting
    /// with this one, that is cancelled or expired. Never fails while shielded.
    pub fn check(&self) -> Result<(), CallError> {
        for Cancel { node } in self.chain() {
            let state = lock(&node.state);
            if state.shields > 0 {
                return Ok(());
            }
            if state.cancelled {
                return Err(CallError::Cancelled);
            }
            if node
                .deadline
                .is_some_and(|deadline| deadline <= Instant::now())
            {
                return Err(CallError::TimedOut);
            }
        }
        Ok(())
    }

    /// Defers cancellation of this token and its descendants until the guard is dropped.
    ///
    /// Use this for work that must not stop halfway. Any cancellation or deadline that occurred in
    /// the meantime takes effect on drop.
    pub fn shield(&self) -> Shield {
        lock(&self.node.state).shields += 1;
        Shield {
            cancel: self.clone(),
        }
    }

    /// Returns the earliest deadline that is still in the future.
    ///
    /// Call this before `check`, so that a deadline that passes between the two calls is not
    /// missed.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let now = Instant::now();
        self.chain()
            .filter_map(|cancel| cancel.node.deadline)
            .filter(|deadline| *deadline > now)
            .min()
    }

    /// Registers `waker` to be woken on every state change, until the returned guard is dropped.
    pub(super) fn listen(&self, waker: &Waker) -> ListenerGuard {
        let id = NEXT_LISTENER_ID.fetch_add(1, Ordering::Relaxed);
        for Cancel { node } in self.chain() {
            let previous = lock(&node.state).listeners.insert(id, waker.clone());
            debug_assert!(previous.is_none(), "listener IDs are unique");
        }
        ListenerGuard {
            cancel: self.clone(),
            id,
        }
    }

    fn wake(&self) {
        let listeners: Vec<Waker> = lock(&self.node.state).listeners.values().cloned().collect();
        for waker in listeners {
            waker.wake();
        }
    }

    /// Iterates over this token and its ancestors.
    fn chain(&self) -> impl Iterator<Item = &Cancel> {
        std::iter::successors(Some(self), |cancel| cancel.node.parent.as_ref())
    }
}

impl Default for Cancel {
    fn default() -> Cancel {
        Cancel::new()
    }
}

impl fmt::Debug for Cancel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cancel")
            .field("check", &self.check())
            .field("deadline", &self.deadline())
            .finish()
    }
}

/// A guard that defers cancellation while it is alive. See [`Cancel::shield`].
///
/// ```
/// use sluice_bridge::Cancel;
///
/// let cancel = Cancel::new();
/// let shield = cancel.shield();
/// cancel.cancel();
/// assert_eq!(cancel.check(), Ok(()));
/// drop(shield);
/// assert!(cancel.is_cancelled());
/// ```
#[must_use = "the shield is removed when this guard is dropped"]
#[derive(Debug)]
pub struct Shield {
    cancel: Cancel,
}

impl Drop for Shield {
    fn drop(&mut self) {
        lock(&self.cancel.node.state).shields -= 1;
        self.cancel.wake();
    }
}

/// A waker's registration with a [`Cancel`] and all of its ancestors. Unregisters on drop.
pub(super) struct ListenerGuard {
    cancel: Cancel,
    id: u64,
}

impl Drop for ListenerGuard {
    fn drop(&mut self) {
        for Cancel { node } in self.cancel.chain() {
            let waker = lock(&node.state).listeners.remove(&self.id);
            drop(waker);
        }
    }
}

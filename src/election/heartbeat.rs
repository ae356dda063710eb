//! A watchdog for the controller's reconciler.
//!
//! The reconciler beats after each pass. The election renews the Lease, and `/healthz` succeeds, only
//! while the last beat is recent. An infinite loop in the reconciler therefore ends its process's
//! leadership, even though the other tasks keep running. Tested in `task_tests` and, with a real
//! process, in `tests/it/faults/hung.rs`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// Time without a completed pass after which the reconciler is considered hung. An idle reconciler still
/// completes one pass per second.
pub const HUNG_AFTER: Duration = Duration::from_secs(10);

/// The time of the reconciler's last completed pass, shared between tasks.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    start: Instant,
    /// Milliseconds since `start`.
    last: Arc<AtomicU64>,
}

impl Heartbeat {
    /// Creates a heartbeat whose first beat is now.
    pub fn begin() -> Self {
        Self {
            start: Instant::now(),
            last: Arc::default(),
        }
    }

    /// Records a completed pass.
    pub fn beat(&self) {
        let now = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last.store(now, Ordering::Relaxed);
    }

    /// Returns the time since the last completed pass.
    pub fn age(&self) -> Duration {
        let last = Duration::from_millis(self.last.load(Ordering::Relaxed));
        self.start.elapsed().saturating_sub(last)
    }

    /// Returns whether the reconciler has completed a pass within [`HUNG_AFTER`].
    pub fn is_fresh(&self) -> bool {
        self.age() < HUNG_AFTER
    }
}

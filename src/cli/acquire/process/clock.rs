//! A system-wide monotonic clock, for deadlines that are sent between processes.
//!
//! Unlike the wall clock, it cannot be set. On Linux it keeps running while the machine is
//! suspended.

use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// A reading of the system-wide clock, in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct SystemInstant(pub(crate) u64);

/// Returns the current time. If the clock cannot be read, returns the maximum value so that all
/// deadlines count as passed.
pub(crate) fn now() -> SystemInstant {
    #[cfg(target_os = "linux")]
    let clock = ClockId::CLOCK_BOOTTIME;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::CLOCK_MONOTONIC;

    let millis = clock_gettime(clock).ok().and_then(|time| {
        let seconds = u64::try_from(time.tv_sec()).ok()?;
        let nanos = u64::try_from(time.tv_nsec()).ok()?;
        seconds.checked_mul(1_000)?.checked_add(nanos / 1_000_000)
    });
    SystemInstant(millis.unwrap_or(u64::MAX))
}

impl SystemInstant {
    /// Returns this moment plus `time`, saturating on overflow.
    pub(crate) fn after(self, time: Duration) -> Self {
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(millis))
    }

    /// Returns this moment minus `time`, saturating at zero.
    pub(crate) fn before(self, time: Duration) -> Self {
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Self(self.0.saturating_sub(millis))
    }

    /// Returns the time from `now` until this moment, or zero if it has passed.
    pub(crate) fn saturating_since(self, now: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(now.0))
    }
}

//! Measures elapsed time conservatively, using both a monotonic clock and the wall clock.
//!
//! A monotonic clock may stop while the machine is suspended (Linux's `CLOCK_BOOTTIME` does not),
//! and the wall clock may be set back. A holder therefore uses the longer of the two intervals, so
//! that it never works past the expiry of its lease. A process that waits for a previous holder to
//! stop uses the shorter one. Tests supply their own clock.

use std::fmt::Debug;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// One reading of both clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// Time since an arbitrary origin. Never decreases, but on some systems does not advance during
    /// a suspend.
    pub monotonic: Duration,
    /// Time since the Unix epoch. This clock can be adjusted.
    pub wall: Duration,
}

impl Stamp {
    /// Returns an upper bound on the time elapsed since `earlier`.
    pub fn at_most_since(self, earlier: Self) -> Duration {
        let (monotonic, wall) = self.both_since(earlier);
        monotonic.max(wall)
    }

    /// Returns a lower bound on the time elapsed since `earlier`.
    pub fn at_least_since(self, earlier: Self) -> Duration {
        let (monotonic, wall) = self.both_since(earlier);
        monotonic.min(wall)
    }

    fn both_since(self, earlier: Self) -> (Duration, Duration) {
        (
            self.monotonic.saturating_sub(earlier.monotonic),
            self.wall.saturating_sub(earlier.wall),
        )
    }
}

/// A source of time.
pub trait Clock: Debug + Send + Sync + 'static {
    /// Reads both clocks.
    fn now(&self) -> Stamp;
}

/// The system's clocks.
#[derive(Clone, Copy, Debug)]
pub struct SystemClock(Started);

/// The origin of the monotonic clock. Linux needs none, because it counts from boot.
#[cfg(target_os = "linux")]
type Started = ();
#[cfg(not(target_os = "linux"))]
type Started = std::time::Instant;

impl SystemClock {
    /// Returns the time since boot, including suspends.
    #[cfg(target_os = "linux")]
    fn monotonic(self) -> Duration {
        use rustix::time::{ClockId, clock_gettime};
        let time = clock_gettime(ClockId::Boottime);
        let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
        let nanoseconds = u32::try_from(time.tv_nsec).unwrap_or(0);
        Duration::new(seconds, nanoseconds)
    }

    /// Returns the time since this clock was created.
    #[cfg(not(target_os = "linux"))]
    fn monotonic(self) -> Duration {
        self.0.elapsed()
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        #[cfg(target_os = "linux")]
        let started = ();
        #[cfg(not(target_os = "linux"))]
        let started = std::time::Instant::now();
        Self(started)
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Stamp {
        Stamp {
            monotonic: self.monotonic(),
            wall: SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default(),
        }
    }
}

/// Returns `None` for [`Duration::MAX`], the usual way to write "no timeout".
pub(crate) fn finite(time: Duration) -> Option<Duration> {
    (time != Duration::MAX).then_some(time)
}

/// Sleeps for `time`, or forever if it is `None`.
pub(crate) async fn sleep(time: Option<Duration>) {
    match time {
        Some(time) => tokio::time::sleep(time).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(monotonic: u64, wall: u64) -> Stamp {
        Stamp {
            monotonic: Duration::from_secs(monotonic),
            wall: Duration::from_secs(wall),
        }
    }

    #[test]
    fn suspend_counts_for_holders_but_not_waiters() {
        let (before, after) = (stamp(10, 1_000), stamp(11, 4_600));
        assert_eq!(after.at_most_since(before), Duration::from_secs(3_600));
        assert_eq!(after.at_least_since(before), Duration::from_secs(1));
    }

    #[test]
    fn wall_clock_rewind_hides_no_time_from_a_holder() {
        let (before, after) = (stamp(10, 5_000), stamp(70, 1_000));
        assert_eq!(after.at_most_since(before), Duration::from_secs(60));
        assert_eq!(after.at_least_since(before), Duration::ZERO);
    }

    /// Compares with `/proc/uptime`, which includes suspends.
    #[cfg(target_os = "linux")]
    #[test]
    fn monotonic_clock_includes_suspends() {
        let up = std::fs::read_to_string("/proc/uptime").unwrap();
        let up: f64 = up.split(' ').next().unwrap().parse().unwrap();
        let reported = SystemClock::default().now().monotonic.as_secs_f64();
        assert!((reported - up).abs() < 5.0, "{reported} and {up}");
    }

    #[test]
    fn system_clock_advances() {
        let clock = SystemClock::default();
        let first = clock.now();
        std::thread::sleep(Duration::from_millis(50));
        let elapsed = clock.now().monotonic - first.monotonic;
        assert!(elapsed >= Duration::from_millis(40), "{elapsed:?}");
    }
}

//! Paces status writes: bounds the rate of cosmetic writes and the bandwidth of large statuses.
//!
//! Both bounds are shared by all limits. A cosmetic write changes only informational fields. Such
//! changes are not delayed if a grant or release is being written anyway.
//!
//! A status is written whole and etcd retains old versions for minutes, so a busy limit with a
//! thousand holders could fill etcd. A large status is therefore followed by a delay, and the next
//! write batches all changes made during it.

use crate::data::bounds::{
    LARGE_STATUS_LEASES, LEASE_BYTES, SHOWN_AFTER, SHOWN_BURST, SHOWN_EVERY, STATUS_BYTES_PER_MS,
    STATUS_BYTES_PER_MS_ALL,
};
use crate::data::{Span, Tick};

/// The burst allowance of large statuses: how far ahead of their shared rate they may run.
const LARGE_BURST: Span = Span::seconds(2);

/// Virtual clocks for the two write rates.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct WritePacer {
    /// When the last cosmetic write would have been scheduled without the burst allowance.
    cosmetic: Tick,
    /// The time until which the bandwidth for large statuses is spent.
    large: Tick,
}

impl WritePacer {
    /// Schedules a cosmetic write and returns its time.
    ///
    /// If there have been few such writes recently, the delay is short. A grant or release is
    /// usually written during the delay and carries the change.
    pub(super) fn schedule_cosmetic(&mut self, now: Tick) -> Tick {
        self.cosmetic = self.cosmetic.max(now).after(SHOWN_EVERY);
        let ahead = Span(SHOWN_EVERY.0.saturating_mul(SHOWN_BURST));
        Tick(self.cosmetic.0.saturating_sub(ahead.0)).max(now.after(SHOWN_AFTER))
    }

    /// Accounts for a written status with this many leases. Returns when the limit may write again.
    pub(super) fn record_write(&mut self, leases: usize, now: Tick) -> Tick {
        let excess = leases.saturating_sub(LARGE_STATUS_LEASES);
        if excess == 0 {
            return now;
        }
        let bytes = u64::try_from(excess)
            .unwrap_or(u64::MAX)
            .saturating_mul(LEASE_BYTES);
        self.large = self
            .large
            .max(now)
            .after(Span(bytes / STATUS_BYTES_PER_MS_ALL));
        let all = Tick(self.large.0.saturating_sub(LARGE_BURST.0));
        now.after(Span(bytes / STATUS_BYTES_PER_MS)).max(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_beyond_the_burst_are_paced() {
        let mut pacer = WritePacer::default();
        let scheduled: Vec<u64> = (0..100)
            .map(|_| pacer.schedule_cosmetic(Tick(5_000)).0)
            .collect();
        let soon = 5_000 + SHOWN_AFTER.0;
        let in_burst = scheduled.iter().filter(|at| **at == soon).count();
        let meanwhile = SHOWN_AFTER.0 / SHOWN_EVERY.0;
        assert_eq!(u64::try_from(in_burst), Ok(SHOWN_BURST + meanwhile));
        assert!(scheduled.is_sorted());
        assert_eq!(scheduled[99], 5_000 + (100 - SHOWN_BURST) * SHOWN_EVERY.0);
        assert_eq!(
            pacer.schedule_cosmetic(Tick(60_000)),
            Tick(60_000 + SHOWN_AFTER.0)
        );
    }

    #[test]
    fn large_writes_are_paced_per_limit_and_globally() {
        let mut pacer = WritePacer::default();
        assert_eq!(pacer.record_write(LARGE_STATUS_LEASES, Tick(7)), Tick(7));
        let alone = pacer.record_write(1_000, Tick(10_000)).0 - 10_000;
        assert_eq!(alone, 900 * LEASE_BYTES / STATUS_BYTES_PER_MS);
        // With many concurrent limits, each write waits for the shared bandwidth.
        let last = (0..100)
            .map(|_| pacer.record_write(1_000, Tick(10_000)))
            .max();
        let bytes = 101 * 900 * LEASE_BYTES;
        let all = 10_000 + bytes / STATUS_BYTES_PER_MS_ALL - LARGE_BURST.0;
        assert_eq!(last, Some(Tick(all)));
    }
}

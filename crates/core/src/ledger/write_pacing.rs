//! Paces status writes: bounds the rate of cosmetic writes and the bandwidth of large statuses.
//!
//! Both bounds are shared by all limits. A cosmetic write changes only informational fields. Such
//! changes are not delayed if a grant or release is being written anyway.
//!
//! A status is written whole and etcd retains old versions for minutes, so a busy limit with a
//! thousand holders could fill etcd. A large status is therefore followed by a delay, and the next
//! write batches all changes made during it. Validating such a status also costs the API server
//! hundreds of milliseconds, so a steady trickle of changes is batched for longer than a burst.

use std::collections::BTreeMap;

use crate::data::bounds::{
    INFO_WRITE_BURST, INFO_WRITE_DELAY, INFO_WRITE_INTERVAL, LARGE_STATUS_LEASES, LEASE_BYTES,
    LEASES_MAX, STATUS_BYTES_PER_MS, STATUS_BYTES_PER_MS_ALL,
};
use crate::data::{LimitKey, Span, Tick};

/// The burst allowance of large statuses: how far ahead of their shared rate they may run.
const LARGE_BURST: Span = Span::seconds(2);

/// The sustained interval between trickling writes of one limit, per lease beyond a small status.
const TRICKLE_INTERVAL_PER_LEASE: Span = Span(2);
/// The number of such writes that may exceed that rate.
const TRICKLE_BURST: u64 = 8;
/// A write is part of a burst if it changes at least one in this many leases.
const BURST_SHARE: usize = 25;

/// Virtual clocks for the two write rates.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct WritePacer {
    /// When the last cosmetic write would have been scheduled without the burst allowance.
    cosmetic: Tick,
    /// The time until which the bandwidth for large statuses is spent.
    large: Tick,
    /// The time until which the rate of trickling writes is spent, for recently written limits.
    trickles: BTreeMap<LimitKey, Tick>,
}

impl WritePacer {
    /// Schedules a cosmetic write and returns its time.
    ///
    /// If there have been few such writes recently, the delay is short. A grant or release is
    /// usually written during the delay and carries the change.
    pub(super) fn schedule_cosmetic(&mut self, now: Tick) -> Tick {
        self.cosmetic = self.cosmetic.max(now).after(INFO_WRITE_INTERVAL);
        let ahead = Span(INFO_WRITE_INTERVAL.0.saturating_mul(INFO_WRITE_BURST));
        Tick(self.cosmetic.0.saturating_sub(ahead.0)).max(now.after(INFO_WRITE_DELAY))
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

    /// Accounts for a write that changed `changes` of a limit's leases. Returns when the limit may
    /// write again.
    pub(super) fn record_changes(
        &mut self,
        key: &LimitKey,
        changes: usize,
        leases: usize,
        now: Tick,
    ) -> Tick {
        let excess = leases.min(LEASES_MAX).saturating_sub(LARGE_STATUS_LEASES);
        if excess == 0 {
            return now;
        }
        self.trickles.retain(|_, spent| *spent > now);
        if changes.saturating_mul(BURST_SHARE) >= leases {
            self.trickles.remove(key);
            return now;
        }

        let excess = u64::try_from(excess).unwrap_or(u64::MAX);
        let interval = Span(TRICKLE_INTERVAL_PER_LEASE.0.saturating_mul(excess));
        let spent = self.trickles.entry(key.clone()).or_insert(now);
        *spent = spent.after(interval);
        let allowance = Span(interval.0.saturating_mul(TRICKLE_BURST));
        now.after(spent.since(now).minus(allowance).min(interval))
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
        let soon = 5_000 + INFO_WRITE_DELAY.0;
        let in_burst = scheduled.iter().filter(|at| **at == soon).count();
        let meanwhile = INFO_WRITE_DELAY.0 / INFO_WRITE_INTERVAL.0;
        assert_eq!(u64::try_from(in_burst), Ok(INFO_WRITE_BURST + meanwhile));
        assert!(scheduled.is_sorted());
        assert_eq!(
            scheduled[99],
            5_000 + (100 - INFO_WRITE_BURST) * INFO_WRITE_INTERVAL.0
        );
        assert_eq!(
            pacer.schedule_cosmetic(Tick(60_000)),
            Tick(60_000 + INFO_WRITE_DELAY.0)
        );
    }

    #[test]
    fn only_a_steady_trickle_on_a_large_limit_waits_and_under_two_seconds() {
        let key = crate::testing::server::limit("gpu");
        for (case, changes, leases, idle, expected) in [
            ("trickle", 18, 1_000, 0, 1_800),
            ("burst", 100, 1_000, 0, 0),
            ("idle", 2, 1_000, 5_000, 0),
            ("small", 2, 100, 0, 0),
        ] {
            let mut pacer = WritePacer::default();
            let mut now = Tick(1);
            let mut delays = Vec::new();
            for _ in 0..30 {
                let next = pacer.record_changes(&key, changes, leases, now);
                delays.push(next.since(now).0);
                now = next.after(Span(idle));
            }
            assert_eq!(delays[..8], [0; 8], "{case}");
            assert_eq!(delays.iter().max(), Some(&expected), "{case}");
        }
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

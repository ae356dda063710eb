//! Decides when the next sweep is due.
//!
//! While all policies are enforced, only an administrator's edit can leave a request unlabelled
//! outside the excluded namespaces. Full sweeps may then be as rare as the budget requires, and
//! partial sweeps cover those namespaces in between.

use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

use crate::controller::checks::policy_check::Admission;
use crate::controller::config::{
    POLICY_CHANGE_SWEEP_DELAY, SWEEP_DELAY_FACTOR, SWEEP_INTERVAL, UNGUARDED_SWEEP_INTERVAL,
};

/// How long the initial search replaces a new leader's sweep. A rollout takes less.
const SEARCH_REUSED_FOR: Duration = Duration::from_secs(60);

/// The objects that a sweep covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Extent {
    /// All served namespaces.
    Full,
    /// The namespaces that admission excludes.
    Partial,
}

/// The times of a leader's sweeps.
pub(super) struct Schedule {
    last_full: Option<FullSweep>,
    /// The end of the last sweep of either extent, or the start of the first term.
    idle_since: Instant,
}

struct FullSweep {
    period: Range<Instant>,
    was_unguarded: bool,
}

impl Schedule {
    fn new(now: Instant) -> Self {
        Self {
            last_full: None,
            idle_since: now,
        }
    }

    /// Creates the schedule of a new leader. Its first sweep is due immediately, unless it has just
    /// finished its initial search.
    pub(super) fn after_search(search: Range<Instant>, now: Instant) -> Self {
        let mut schedule = Self::new(now);
        if now < search.end + SEARCH_REUSED_FOR {
            schedule.record_sweep(Extent::Full, &Admission::default(), search);
        }
        schedule
    }

    pub(super) fn record_sweep(
        &mut self,
        extent: Extent,
        admission: &Admission,
        period: Range<Instant>,
    ) {
        self.idle_since = period.end;
        if extent == Extent::Full {
            self.last_full = Some(FullSweep {
                period,
                was_unguarded: admission.is_unguarded,
            });
        }
    }

    /// Returns the time and extent of the next sweep. `affordable` is the budget's interval.
    pub(super) fn next(&self, admission: &Admission, affordable: Duration) -> (Instant, Extent) {
        let full = self.next_full(admission, affordable);
        let partial = self.idle_since + SWEEP_INTERVAL;
        if full <= partial {
            return (full, Extent::Full);
        }
        (partial, Extent::Partial)
    }

    fn next_full(&self, admission: &Admission, affordable: Duration) -> Instant {
        let Some(last) = &self.last_full else {
            return self.idle_since;
        };
        // Without a policy, pods can start unlabelled. Once it is back, those from the gap must be
        // found without waiting for a whole interval.
        if admission.is_unguarded != last.was_unguarded {
            return last.period.end;
        }

        let mut interval = SWEEP_INTERVAL;
        if admission.is_unguarded {
            // The cap keeps one very slow sweep, on a suspended machine for example, from
            // postponing the next by hours.
            let duration = last.period.end - last.period.start;
            let delay = duration.saturating_mul(SWEEP_DELAY_FACTOR);
            interval = delay.clamp(UNGUARDED_SWEEP_INTERVAL, SWEEP_INTERVAL);
        } else if admission.excluded_namespaces.is_some() {
            // Partial sweeps cover the namespaces without admission, so `affordable` may space out
            // the full sweeps, whose cost grows with the cluster.
            interval = interval.max(affordable);
        }

        let periodic = last.period.end + interval;
        let Some(changed_at) = admission.changed_at else {
            return periodic;
        };
        let applied_at = changed_at + POLICY_CHANGE_SWEEP_DELAY;
        if applied_at <= last.period.start {
            return periodic;
        }
        // Continuous changes must not postpone the sweep indefinitely.
        periodic
            .min(applied_at)
            .min(last.period.end + SWEEP_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use super::Extent::{Full, Partial};
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    fn guarded() -> Admission {
        Admission {
            excluded_namespaces: Some(Vec::new()),
            ..Admission::default()
        }
    }

    /// Returns the second and extent of the next sweeps, which take no time.
    fn sweeps<const N: usize>(
        schedule: &mut Schedule,
        start: Instant,
        admission: &Admission,
        affordable: Duration,
    ) -> [(u64, Extent); N] {
        std::array::from_fn(|_| {
            let (due, extent) = schedule.next(admission, affordable);
            schedule.record_sweep(extent, admission, due..due);
            ((due - start).as_secs(), extent)
        })
    }

    fn first_sweeps<const N: usize>(
        admission: &Admission,
        affordable: Duration,
    ) -> [(u64, Extent); N] {
        let start = Instant::now();
        sweeps(&mut Schedule::new(start), start, admission, affordable)
    }

    #[test]
    fn only_full_sweeps_of_a_large_guarded_cluster_become_rarer() {
        let large = [(0, Full), (600, Partial), (1_200, Partial), (1_800, Full)];
        assert_eq!(first_sweeps(&guarded(), HOUR / 2), large);

        let ten_minutes = [(0, Full), (600, Full), (1_200, Full)];
        assert_eq!(first_sweeps(&guarded(), HOUR / 60), ten_minutes);
        assert_eq!(first_sweeps(&Admission::default(), HOUR), ten_minutes);

        let unguarded = Admission {
            is_unguarded: true,
            ..guarded()
        };
        assert_eq!(
            first_sweeps(&unguarded, HOUR),
            [(0, Full), (5, Full), (10, Full)]
        );
    }

    #[test]
    fn new_leader_sweeps_unless_it_has_just_searched() {
        let start = Instant::now();
        for (elected, expected) in [(10, 600), (120, 120)] {
            let elected = start + Duration::from_secs(elected);
            let mut schedule = Schedule::after_search(start..start, elected);
            let first = sweeps(&mut schedule, start, &guarded(), Duration::ZERO);
            assert_eq!(first, [(expected, Full)]);
        }
    }

    #[test]
    fn policy_change_causes_one_sweep() {
        let start = Instant::now();
        let mut schedule = Schedule::new(start);
        let mut admission = guarded();
        assert_eq!(sweeps(&mut schedule, start, &admission, HOUR), [(0, Full)]);

        admission.changed_at = Some(start + Duration::from_secs(2));
        let expected = [(12, Full), (612, Partial)];
        assert_eq!(sweeps(&mut schedule, start, &admission, HOUR), expected);
    }
}
